"""Determines the members: from etcd's member list if a quorum confirms it, otherwise from the stored records.

The member list is the source of truth, so the next reconcile detects and completes an interrupted membership change.
A member that is added after bootstrap uses its ID as its directory name, so it never opens another member's data.
"""

from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.records import MemberRecord
from etcd_operator.controllers.cluster.state.diagnosis import diagnose_pod
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import (
    read_cluster_record,
    recorded_members,
    stored_records,
)
from etcd_operator.controllers.cluster.state.records.volumes import VolumeRecord, old_data
from etcd_operator.core.etcd.model import Member, MemberList, hex_id
from etcd_operator.core.kube.views import KubeObject

MemberRecords = dict[str, MemberRecord]


def member_list(observed: Observation, cluster_id: str) -> tuple[MemberList | None, bool]:
    """Return etcd's member list and whether a quorum confirmed it. Lists from other etcd clusters are ignored."""
    answers = [answer for answer in observed.answers.values() if answer.members]
    for answer in sorted(answers, key=lambda answer: not answer.linearizable):
        assert answer.members
        if not cluster_id or hex_id(answer.members.cluster_id) == cluster_id:
            return answer.members, answer.linearizable
    return None, False


def read_member_records(manifest: KubeObject | None) -> MemberRecords:
    """Read the member records of one object. Return {} if they are absent or unreadable."""
    record = read_cluster_record(manifest)
    return record.members if record else {}


def compute_member_records(
    observed: Observation, base: AppliedCluster, volumes: Mapping[str, VolumeRecord]
) -> MemberRecords:
    """Compute the member records of a bootstrapped cluster. `base` supplies the initial members."""
    recorded = next((record.members for record in stored_records(observed) if record.members), {})
    records = _merge_member_sources(observed, base, volumes, recorded)
    if not base.in_memory:
        return {name: _with_claim(record, recorded.get(name), volumes.get(name)) for name, record in records.items()}
    return {name: _with_pod(observed, base, name, record, recorded.get(name)) for name, record in records.items()}


def _with_claim(record: MemberRecord, recorded: MemberRecord | None, volume: VolumeRecord | None) -> MemberRecord:
    """Carry over the stored UID of the member's claim. Only the claim has it if the EtcdCluster was recreated."""
    if recorded is not None and recorded.member_id == record.member_id and recorded.claim:
        return replace(record, claim=recorded.claim)
    if volume is not None and volume.member_id == record.member_id:
        return replace(record, claim=volume.claim_uid)
    return record


def _with_pod(
    observed: Observation, base: AppliedCluster, name: str, record: MemberRecord, recorded: MemberRecord | None
) -> MemberRecord:
    """Record which pod has the member's in-memory data, once that pod responds with the member's identity."""
    pod, answer = observed.objects.pods.get(name), observed.answers.get(name)
    report = answer.status if answer else None
    if pod and report and (hex_id(report.cluster_id), hex_id(report.member_id)) == (base.cluster_id, record.member_id):
        return replace(record, pod=pod.uid)
    if recorded is not None and recorded.member_id == record.member_id:
        return replace(record, pod=recorded.pod)
    return record


def _merge_member_sources(
    observed: Observation, base: AppliedCluster, volumes: Mapping[str, VolumeRecord], recorded: MemberRecords
) -> MemberRecords:
    etcd_list, confirmed = member_list(observed, base.cluster_id)
    by_name = {
        name: member for member in (etcd_list.members if etcd_list else ()) if (name := _member_name(base, member))
    }
    if by_name and confirmed:
        return {
            name: _with_rollout_progress(
                _record_from_list_entry(name, member, base, recorded.get(name), volumes.get(name)), recorded.get(name)
            )
            for name, member in by_name.items()
        }
    if recorded:
        return {
            name: _updated_from_volume(observed, record, volumes.get(name), by_name.get(name))
            for name, record in recorded.items()
        }
    # The initial members are the last resort, because one of them may have been removed since. A removed member must
    # not start on its old data again.
    members = {*by_name, *recorded_members(base.names, volumes.values(), base.cluster_id)} or {*base.members}
    stored = {name: MemberRecord(directory_id=v.directory_id, member_id=v.member_id) for name, v in volumes.items()}
    return {name: stored.get(name, MemberRecord(directory_id=base.bootstrap_id)) for name in members}


def _updated_from_volume(
    observed: Observation, record: MemberRecord, volume: VolumeRecord | None, list_entry: Member | None
) -> MemberRecord:
    """Return the record of the member on the volume if that member has replaced the one in `record`.

    The cluster record can be the outdated one, for example after someone has applied manifests that were exported
    earlier. During a member replacement, however, the volume's record is the outdated one, so a difference alone proves
    nothing. A member that is taken from the volume is never marked as joining. It therefore cannot start on an empty
    directory (invariant 2 in ARCHITECTURE.md).
    """
    # Only a member that was added after bootstrap uses its ID as the name of its directory.
    if volume is None or volume.member_id == record.member_id or volume.directory_id != volume.member_id:
        return record
    is_initial_member = record.directory_id != record.member_id
    claim = observed.objects.claims[observed.names.claim(volume.member)]
    is_retired = record.directory_id in old_data(claim.annotations)
    # A member list without a quorum can be outdated. It counts only if the recorded member has no data.
    pod = observed.objects.pods.get(volume.member)
    problem = diagnose_pod(pod, observed.warning_events, observed.at) if pod else None
    has_no_data = not record.joining and problem is not None and problem.reason == Reason.DATA_MISSING
    is_volume_listed = list_entry is not None and hex_id(list_entry.id) == volume.member_id
    if is_initial_member or is_retired or (has_no_data and is_volume_listed):
        return replace(record, directory_id=volume.directory_id, member_id=volume.member_id, joining=False)
    return record


def _member_name(base: AppliedCluster, member: Member) -> str:
    """Return the member's pod name, or "" if it is not ours. An unstarted member has only a peer URL and no name."""
    host = member.peer_urls[0].rpartition("://")[2].partition(".")[0] if member.peer_urls else ""
    name = host if base.peer_url(host) in member.peer_urls else member.name
    return name if base.names.ordinal(name) is not None else ""


def _record_from_list_entry(
    name: str, member: Member, base: AppliedCluster, recorded: MemberRecord | None, volume: VolumeRecord | None
) -> MemberRecord:
    member_id = hex_id(member.id)
    if not member.started and base.initial_member_id(name) == member_id:
        # The member was restored from a backup and is about to start.
        return MemberRecord(directory_id=base.bootstrap_id, member_id=member_id)
    if not member.started:
        return MemberRecord(directory_id=member_id, member_id=member_id, joining=True)
    if volume is not None and volume.member_id == member_id:
        return MemberRecord(directory_id=volume.directory_id, member_id=member_id)
    if recorded is not None and recorded.member_id == member_id:
        return MemberRecord(directory_id=recorded.directory_id, member_id=member_id)
    if base.initial_member_id(name) == member_id:
        return MemberRecord(directory_id=base.bootstrap_id, member_id=member_id)
    if recorded is not None and not recorded.member_id:
        return MemberRecord(directory_id=recorded.directory_id, member_id=member_id)
    return MemberRecord(directory_id=member_id, member_id=member_id)


def _with_rollout_progress(record: MemberRecord, recorded: MemberRecord | None) -> MemberRecord:
    """Carry over the stored rollout progress, unless a new member has taken this name."""
    if recorded is None or (recorded.member_id and recorded.member_id != record.member_id):
        return record
    return replace(record, template_hash=recorded.template_hash, outdated_pod=recorded.outdated_pod)
