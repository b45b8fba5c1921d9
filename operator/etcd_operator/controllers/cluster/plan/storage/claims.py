"""What the members' volumes tell of the data on them, and whether they go with the EtcdCluster.

Pure. Volumes outlive everything else that there is of an etcd, so the last record of it is theirs.
"""

from collections.abc import Mapping
from datetime import datetime

from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Delete, Plan, SetOwner, Step
from etcd_operator.controllers.cluster.plan.membership.changes import missing_members, told_through, wanted_members
from etcd_operator.controllers.cluster.plan.storage.expansion import cannot_grow
from etcd_operator.controllers.cluster.plan.storage.retention import keeps_old_data, old_data, put_aside, reserve
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owner_reference
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import (
    MEMBER,
    MEMBER_REMOVED,
    annotations,
    has_data_of_other_cluster,
    is_terminating,
    owner_uids,
    volume_records,
)
from etcd_operator.controllers.cluster.state.records.formats import VOLUME_RECORDS, unreadable_keys
from etcd_operator.core.backup.restore_history import format_history
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import is_satisfied


def record_volumes(state: ClusterState) -> Plan | None:
    """Write on each volume whose data it holds, once the member on it has answered as one of this etcd cluster."""
    desired = state.desired
    if not desired.bootstrapped or not state.membership.confirmed:
        return None
    steps = [step for each in state.membership.members if (step := _volume_record(state, desired, each, {n.MEMBERS}))]
    return Plan(steps=tuple(steps)) if steps else None


def record_members_on_volumes(state: ClusterState) -> Plan | None:
    """Write on each volume who the members are now, once a change of them is complete: adoption starts just those."""
    desired = state.desired
    joining = any(desired.member_record(member).joining for member in desired.members)
    if not desired.bootstrapped or not state.membership.confirmed or joining:
        return None
    steps = [step for each in state.membership.members if (step := _volume_record(state, desired, each, set()))]
    return Plan(steps=tuple(steps)) if steps else None


def _volume_record(state: ClusterState, desired: DesiredCluster, member: MemberState, later: set[str]) -> Step | None:
    """The step that records the member on its volume; a difference in `later` alone is none."""
    claim = state.observed.objects.claims.get(desired.names.claim(member.name))
    if claim is None or is_terminating(claim) or not member.healthy or not member.answer or not member.answer.status:
        return None
    wanted = volume_annotations(desired, member.name, hex_id(member.answer.status.member_id))
    labels = n.object_labels(desired.names.name)
    found, metadata = annotations(claim), claim["metadata"]
    if has_data_of_other_cluster(claim, desired.cluster_id) or unreadable_keys(found, VOLUME_RECORDS):
        return None
    right = all(found.get(key) == value for key, value in wanted.items() if key not in later or key not in found)
    if right and is_satisfied(labels, metadata.get("labels")):
        return None
    reason = f"member {member.name} serves from this volume"
    if not cannot_grow(state, claim):  # one that is replaced by a larger one keeps nothing
        wanted |= put_aside(found, wanted[n.INCARNATION], state.observed.at)
    return Annotate.of("PersistentVolumeClaim", claim, reason, annotations=wanted, labels=labels)


def volume_annotations(desired: DesiredCluster, member: str, member_id: str) -> dict[str, str]:
    """What a claim tells of the member whose data is on its volume."""
    return {
        n.ORIGIN: desired.names.origin,
        n.CLUSTER_ID: desired.cluster_id,
        n.MEMBER_ID: member_id,
        n.MEMBER_STATE: MEMBER,
        n.INCARNATION: desired.member_record(member).directory_id,
        n.MEMBERS: ",".join(desired.members),
        n.ETCD_VERSION: desired.spec.version,
        # Whose the authorities are is no matter of the data: they are rotated.
        n.TLS_MODES: f"{'Managed' if desired.peer_tls else 'Off'}/{'Managed' if desired.client_tls else 'Off'}",
        **({n.RESTORES: format_history(desired.restore_history)} if desired.restore_history else {}),
    }


def retire_volumes_of_removed_members(state: ClusterState) -> Plan | None:
    """The volumes of members that were scaled away go, or stay and say so, as spec.storage.deletionPolicy asks.

    Only once etcd's own list has no such member; what holds the data of another etcd cluster is never touched.
    """
    if told_through(state) is None or missing_members(state):
        return None
    listed = {member.name for member in state.membership.members if member.listed}
    steps = [
        step
        for name, claim in state.observed.objects.claims.items()
        if (member := state.desired.names.member_of_claim(name))
        and member not in {*listed, *wanted_members(state)}
        and not is_terminating(claim)
        and (step := _retirement(state, member, claim))
    ]
    return Plan(steps=tuple(steps)) if steps else None


def _retirement(state: ClusterState, member: str, claim: n.Manifest) -> Step | None:
    record, found = volume_records(state.observed).get(member), annotations(claim)
    ours = record is not None and record.cluster_id == state.desired.cluster_id
    deletes, kept = state.desired.spec.storage.deletion_policy == "Delete", keeps_old_data(state, member)
    if deletes and state.membership.alarmed:
        return None  # what the member had may be the data that is right
    if deletes and not kept:
        # One that names an etcd has served, also where a rebuild has marked it as a removed member's.
        never_served = not found.get(n.CLUSTER_ID) and state.desired.uid in owner_uids(claim)
        if not (ours or never_served or _has_had_its_time(state, found)):
            return None
        reason = f"member {member} was removed, and spec.storage.deletionPolicy is Delete"
        return Delete.of("PersistentVolumeClaim", claim, reason)
    if not ours:
        return None
    marked = {n.MEMBER_STATE: MEMBER_REMOVED}
    if not deletes:
        reason = f"member {member} was removed; its volume is kept"
        return Annotate.of("PersistentVolumeClaim", claim, reason, annotations=marked)
    # What the member had last goes with the volume; what was there before was promised to stay.
    marked |= reserve(found, found[n.INCARNATION])
    reason = (
        f"member {member} was removed; its volume stays as long as {', '.join(kept)} does: spec.healing.keepOldData"
    )
    return Annotate.of("PersistentVolumeClaim", claim, reason, annotations=marked)


def _has_had_its_time(state: ClusterState, found: Mapping[str, str]) -> bool:
    """Whether a removed member's volume stayed for nothing but old data; one that was to be retained did not."""
    known = found.get(n.CLUSTER_ID) == state.desired.cluster_id and found.get(n.MEMBER_STATE) == MEMBER_REMOVED
    return known and found.get(n.INCARNATION) in old_data(found)


def release_volumes(state: ClusterState) -> Plan | None:
    """With `deletionPolicy: Retain` volumes stay. Before all else, also while paused: a delete may come at any time."""
    if state.desired.spec.storage.deletion_policy == "Delete":
        return None
    uid = state.desired.uid
    steps = tuple(
        _owners(state, claim, [owner for owner in _owners_of(claim) if owner["uid"] != uid])
        for claim in state.observed.objects.claims.values()
        if not is_terminating(claim) and uid in owner_uids(claim)
    )
    return Plan(steps=steps) if steps else None


def own_volumes(state: ClusterState) -> Plan | None:
    """With `deletionPolicy: Delete` the members' volumes go with the EtcdCluster; never one with another's data."""
    desired = state.desired
    if desired.spec.storage.deletion_policy != "Delete":
        return None
    ours = owner_reference(desired.names, desired.uid) | {"controller": False}
    steps = []
    for member in dict.fromkeys((*desired.with_upcoming, *_with_new_claims(state))):
        claim = state.observed.objects.claims.get(desired.names.claim(member))
        if claim is None or is_terminating(claim) or desired.uid in owner_uids(claim):
            continue
        if not has_data_of_other_cluster(claim, desired.cluster_id):
            steps.append(_owners(state, claim, [*_owners_of(claim), ours]))
    return Plan(steps=tuple(steps)) if steps else None


def _with_new_claims(state: ClusterState) -> list[str]:
    """Those for whom the StatefulSet that stands has made a claim, also where they are not to be there any more."""
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    if live is None or not state.desired.bootstrapped:
        return []
    claims, names = state.observed.objects.claims, state.desired.names
    since = datetime.fromisoformat(live["metadata"]["creationTimestamp"])
    return [
        member
        for member in names.members(live["spec"].get("replicas") or 0)
        if (claim := claims.get(names.claim(member)))
        and datetime.fromisoformat(claim["metadata"]["creationTimestamp"]) >= since
    ]


def _owners_of(claim: n.Manifest) -> list[n.Manifest]:
    return claim["metadata"].get("ownerReferences") or []


def _owners(state: ClusterState, claim: n.Manifest, owners: list[n.Manifest]) -> SetOwner:
    metadata = claim["metadata"]
    return SetOwner(
        claim=metadata["name"],
        uid=metadata["uid"],
        owners=tuple(tuple(owner.items()) for owner in owners),
        resource_version=metadata["resourceVersion"],
        reason=f"its fate follows spec.storage.deletionPolicy: {state.desired.spec.storage.deletion_policy}",
    )
