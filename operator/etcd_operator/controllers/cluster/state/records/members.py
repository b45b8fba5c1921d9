"""Who the members are: etcd's own list where a quorum confirms it, else what the objects record.

Pure. The list is the truth and the objects follow it, so that a change of membership that was cut short at any point
is simply seen again and finished. No entry of the list is ever served from a directory of another member: one that
was added after the founding has its member ID for the directory's name.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TypeVar

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, MemberRecord, Recovery, RevertedRollout
from etcd_operator.controllers.cluster.resources.restore_records import Restore, Restored
from etcd_operator.controllers.cluster.state.diagnosis import DATA_MISSING, pod_trouble
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import (
    VolumeRecord,
    annotations,
    foundation_objects,
    foundation_on,
    recorded_members,
)
from etcd_operator.controllers.cluster.state.records.formats import (
    OPERATION_RECORDS,
    parse_members,
    parse_old_data,
    parse_recovery,
    parse_restore,
    parse_restored,
    unreadable_keys,
)
from etcd_operator.core.etcd.model import Member, MemberList, hex_id
from etcd_operator.core.kube.names import (
    OLD_DATA,
    RECOVERY,
    RESTORE,
    RESTORED,
    REVERTED_CAUSE,
    REVERTED_REVISION,
    ROSTER,
    Manifest,
)

Seats = dict[str, MemberRecord]
Record = TypeVar("Record")


def member_list(observed: Observation, cluster_id: str) -> tuple[MemberList | None, bool]:
    """etcd's member list and whether a quorum confirmed it; lists of other etcd clusters do not count."""
    answers = [answer for answer in observed.answers.values() if answer.members]
    for answer in sorted(answers, key=lambda answer: not answer.linearizable):
        assert answer.members
        if not cluster_id or hex_id(answer.members.cluster_id) == cluster_id:
            return answer.members, answer.linearizable
    return None, False


def recorded_seats(observed: Observation) -> Seats:
    """The seats that the ConfigMap records, which is what pods start from; else the StatefulSet's copy of them."""
    for manifest in foundation_objects(observed):
        if seats := seats_on(manifest):
            return seats
    return {}


def recorded_recovery(observed: Observation) -> Recovery | None:
    """The last rebuild from one member's data, as the ConfigMap records it, else the StatefulSet."""
    manifest = next((manifest for manifest in foundation_objects(observed) if manifest is not None), None)
    return _parsed(parse_recovery, annotations(manifest).get(RECOVERY, ""))


def recorded_restore(observed: Observation) -> Restore | None:
    """The restore that is prepared, as the objects record it."""
    return _parsed(parse_restore, _on_foundation(observed, RESTORE))


def recorded_restored(observed: Observation) -> Restored | None:
    """The last restore that the members were switched to, as the objects record it."""
    return _parsed(parse_restored, _on_foundation(observed, RESTORED))


def _parsed(parse: Callable[[str], Record], text: str) -> Record | None:
    """The record, or `None` if it is absent or unreadable. `preflight` blocks what depends on an unreadable one."""
    try:
        return parse(text) if text else None
    except ValueError:
        return None


def preserved_records(observed: Observation) -> dict[str, dict[str, str]]:
    """By kind, the restore and recovery annotations to write back unchanged. Empty if all of them are readable.

    Each object keeps its own values, because one of the two copies may be valid. An object that is created again gets
    the values of the other one.
    """
    copies = [
        {key: value for key, value in annotations(manifest).items() if key in OPERATION_RECORDS}
        for manifest in foundation_objects(observed)
        if foundation_on(manifest)
    ]
    if not any(unreadable_keys(records, OPERATION_RECORDS) for records in copies):
        return {}
    return {"ConfigMap": copies[0], "StatefulSet": copies[-1]}


def recorded_reverted_rollout(observed: Observation) -> RevertedRollout | None:
    """Return the rollout that the objects record as reverted."""
    revision = _on_foundation(observed, REVERTED_REVISION)
    return RevertedRollout(revision=revision, cause=_on_foundation(observed, REVERTED_CAUSE)) if revision else None


def _on_foundation(observed: Observation, key: str) -> str:
    """An annotation of the object that counts for the foundation: the ConfigMap, unless somebody stripped it."""
    manifest = next((manifest for manifest in foundation_objects(observed) if foundation_on(manifest)), None)
    return annotations(manifest).get(key, "")


def seats_on(manifest: Manifest | None) -> Seats:
    """The seats in an object's annotation; empty where there are none that can be read."""
    return _parsed(parse_members, annotations(manifest).get(ROSTER, "")) or {}


def seats(observed: Observation, base: DesiredCluster, volumes: Mapping[str, VolumeRecord]) -> Seats:
    """Every member of a founded cluster. `base` tells its founders, `volumes` whose data is where."""
    recorded = recorded_seats(observed)
    found = _seats(observed, base, volumes, recorded)
    if not base.in_memory:
        return found
    return {name: _with_pod(observed, base, name, seat, recorded.get(name)) for name, seat in found.items()}


def _with_pod(
    observed: Observation, base: DesiredCluster, name: str, seat: MemberRecord, recorded: MemberRecord | None
) -> MemberRecord:
    """The seat with the pod that has the member's data, once etcd answered there as just this member."""
    pod, answer = observed.objects.pods.get(name), observed.answers.get(name)
    report = answer.status if answer else None
    if pod and report and (hex_id(report.cluster_id), hex_id(report.member_id)) == (base.cluster_id, seat.member_id):
        return replace(seat, pod=pod["metadata"]["uid"])
    if recorded is not None and recorded.member_id == seat.member_id:
        return replace(seat, pod=recorded.pod)
    return seat


def _seats(observed: Observation, base: DesiredCluster, volumes: Mapping[str, VolumeRecord], recorded: Seats) -> Seats:
    listed, confirmed = member_list(observed, base.cluster_id)
    named = {name: member for member in (listed.members if listed else ()) if (name := _name(base, member))}
    if named and confirmed:
        return {
            name: _restarting(_seat(name, member, base, recorded.get(name), volumes.get(name)), recorded.get(name))
            for name, member in named.items()
        }
    if recorded:
        return {
            name: _updated_from_volume(observed, seat, volumes.get(name), named.get(name))
            for name, seat in recorded.items()
        }
    # The founders only where nothing else is known: one that was removed since must not start on its old data again.
    members = {*named, *recorded_members(base.names, volumes.values(), base.cluster_id)} or {*base.members}
    return {name: _recorded_on(volumes.get(name)) or MemberRecord(directory_id=base.bootstrap_id) for name in members}


def _updated_from_volume(
    observed: Observation, seat: MemberRecord, volume: VolumeRecord | None, listed: Member | None
) -> MemberRecord:
    """Return the member on the volume if it has replaced the recorded one, as after the import of an old export.

    During a replacement, the volume's record is the older one, so a difference alone proves nothing. The returned
    member is never joining. It therefore cannot start on an empty directory (invariant 2).
    """
    # Only a member that was added after bootstrap uses its ID as the name of its directory.
    if volume is None or volume.member_id == seat.member_id or volume.directory_id != volume.member_id:
        return seat
    is_initial_member = seat.directory_id != seat.member_id
    claim = observed.objects.claims[observed.names.claim(volume.member)]
    is_retired = seat.directory_id in parse_old_data(annotations(claim).get(OLD_DATA, ""))
    # A member list without a quorum can be outdated. It counts only if the recorded member has no data.
    pod = observed.objects.pods.get(volume.member)
    problem = pod_trouble(pod, observed.complaints, observed.at) if pod else None
    has_no_data = not seat.joining and problem is not None and problem.reason == DATA_MISSING
    is_volume_listed = listed is not None and hex_id(listed.id) == volume.member_id
    if is_initial_member or is_retired or (has_no_data and is_volume_listed):
        return replace(seat, directory_id=volume.directory_id, member_id=volume.member_id, joining=False)
    return seat


def _name(base: DesiredCluster, member: Member) -> str:
    """The name of a member of this StatefulSet, by its peer URL: one that was added has no other before it starts."""
    host = member.peer_urls[0].rpartition("://")[2].partition(".")[0] if member.peer_urls else ""
    name = host if base.peer_url(host) in member.peer_urls else member.name
    return name if base.names.ordinal(name) is not None else ""


def _seat(
    name: str, member: Member, base: DesiredCluster, recorded: MemberRecord | None, volume: VolumeRecord | None
) -> MemberRecord:
    own = hex_id(member.id)
    if not member.started and base.founding_member_id(name) == own:
        return MemberRecord(directory_id=base.bootstrap_id, member_id=own)  # restored from a backup, and about to start
    if not member.started:
        return MemberRecord(directory_id=own, member_id=own, joining=True)
    if volume is not None and volume.member_id == own:
        return MemberRecord(directory_id=volume.directory_id, member_id=own)
    if recorded is not None and recorded.member_id == own:
        return MemberRecord(directory_id=recorded.directory_id, member_id=own)
    if base.founding_member_id(name) == own:
        return MemberRecord(directory_id=base.bootstrap_id, member_id=own)
    if recorded is not None and not recorded.member_id:
        return MemberRecord(directory_id=recorded.directory_id, member_id=own)
    return MemberRecord(directory_id=own, member_id=own)


def _restarting(seat: MemberRecord, recorded: MemberRecord | None) -> MemberRecord:
    """The seat with what is recorded of its restart; a member that is new under its name has none behind it."""
    if recorded is None or (recorded.member_id and recorded.member_id != seat.member_id):
        return seat
    return replace(seat, revision=recorded.revision, outdated_pod=recorded.outdated_pod)


def _recorded_on(volume: VolumeRecord | None) -> MemberRecord | None:
    return MemberRecord(directory_id=volume.directory_id, member_id=volume.member_id) if volume else None
