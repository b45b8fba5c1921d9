"""What the members' volumes tell of the data on them, and whether they go with the EtcdCluster.

Pure. Volumes outlive everything else that there is of an etcd, so the last record of it is theirs.
"""

from collections.abc import Mapping
from datetime import datetime

from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Delete, Plan, SetOwner, Step
from etcd_operator.controllers.cluster.plan.membership.changes import missing_members, told_through, wanted_members
from etcd_operator.controllers.cluster.plan.storage.expansion import cannot_grow
from etcd_operator.controllers.cluster.plan.storage.retention import keeps_old_data, old_data, put_aside, reserve
from etcd_operator.controllers.cluster.resources.desired import Blueprint, owner_reference
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.members import SeenMember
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


def record_volumes(judged: Judged) -> Plan | None:
    """Write on each volume whose data it holds, once the member on it has answered as one of this etcd cluster."""
    plan = judged.blueprint
    if not plan.bootstrapped or not judged.membership.confirmed:
        return None
    steps = [step for each in judged.membership.members if (step := _volume_record(judged, plan, each, {n.MEMBERS}))]
    return Plan(steps=tuple(steps)) if steps else None


def record_members_on_volumes(judged: Judged) -> Plan | None:
    """Write on each volume who the members are now, once a change of them is complete: adoption starts just those."""
    plan = judged.blueprint
    joining = any(plan.seat(member).joining for member in plan.members)
    if not plan.bootstrapped or not judged.membership.confirmed or joining:
        return None
    steps = [step for each in judged.membership.members if (step := _volume_record(judged, plan, each, set()))]
    return Plan(steps=tuple(steps)) if steps else None


def _volume_record(judged: Judged, plan: Blueprint, member: SeenMember, later: set[str]) -> Step | None:
    """The step that records the member on its volume; a difference in `later` alone is none."""
    claim = judged.seen.objects.claims.get(plan.names.claim(member.name))
    if claim is None or is_terminating(claim) or not member.healthy or not member.answer or not member.answer.status:
        return None
    wanted = volume_annotations(plan, member.name, hex_id(member.answer.status.member_id))
    labels = n.object_labels(plan.names.name)
    found, metadata = annotations(claim), claim["metadata"]
    if has_data_of_other_cluster(claim, plan.cluster_id) or unreadable_keys(found, VOLUME_RECORDS):
        return None
    right = all(found.get(key) == value for key, value in wanted.items() if key not in later or key not in found)
    if right and is_satisfied(labels, metadata.get("labels")):
        return None
    reason = f"member {member.name} serves from this volume"
    if not cannot_grow(judged, claim):  # one that is replaced by a larger one keeps nothing
        wanted |= put_aside(found, wanted[n.INCARNATION], judged.seen.at)
    return Annotate.of("PersistentVolumeClaim", claim, reason, annotations=wanted, labels=labels)


def volume_annotations(plan: Blueprint, member: str, member_id: str) -> dict[str, str]:
    """What a claim tells of the member whose data is on its volume."""
    return {
        n.ORIGIN: plan.names.origin,
        n.CLUSTER_ID: plan.cluster_id,
        n.MEMBER_ID: member_id,
        n.MEMBER_STATE: MEMBER,
        n.INCARNATION: plan.seat(member).incarnation,
        n.MEMBERS: ",".join(plan.members),
        n.ETCD_VERSION: plan.spec.version,
        # Whose the authorities are is no matter of the data: they are rotated.
        n.TLS_MODES: f"{'Managed' if plan.peer_tls else 'Off'}/{'Managed' if plan.client_tls else 'Off'}",
        **({n.RESTORES: format_history(plan.restore_history)} if plan.restore_history else {}),
    }


def retire_volumes_of_removed_members(judged: Judged) -> Plan | None:
    """The volumes of members that were scaled away go, or stay and say so, as spec.storage.deletionPolicy asks.

    Only once etcd's own list has no such member; what holds the data of another etcd cluster is never touched.
    """
    if told_through(judged) is None or missing_members(judged):
        return None
    listed = {member.name for member in judged.membership.members if member.listed}
    steps = [
        step
        for name, claim in judged.seen.objects.claims.items()
        if (member := judged.blueprint.names.member_of_claim(name))
        and member not in {*listed, *wanted_members(judged)}
        and not is_terminating(claim)
        and (step := _retirement(judged, member, claim))
    ]
    return Plan(steps=tuple(steps)) if steps else None


def _retirement(judged: Judged, member: str, claim: n.Manifest) -> Step | None:
    record, found = volume_records(judged.seen).get(member), annotations(claim)
    ours = record is not None and record.cluster_id == judged.blueprint.cluster_id
    deletes, kept = judged.blueprint.spec.storage.deletion_policy == "Delete", keeps_old_data(judged, member)
    if deletes and judged.membership.alarmed:
        return None  # what the member had may be the data that is right
    if deletes and not kept:
        # One that names an etcd has served, also where a rebuild has marked it as a removed member's.
        never_served = not found.get(n.CLUSTER_ID) and judged.blueprint.uid in owner_uids(claim)
        if not (ours or never_served or _has_had_its_time(judged, found)):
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


def _has_had_its_time(judged: Judged, found: Mapping[str, str]) -> bool:
    """Whether a removed member's volume stayed for nothing but old data; one that was to be retained did not."""
    known = found.get(n.CLUSTER_ID) == judged.blueprint.cluster_id and found.get(n.MEMBER_STATE) == MEMBER_REMOVED
    return known and found.get(n.INCARNATION) in old_data(found)


def release_volumes(judged: Judged) -> Plan | None:
    """With `deletionPolicy: Retain` volumes stay. Before all else, also while paused: a delete may come at any time."""
    if judged.blueprint.spec.storage.deletion_policy == "Delete":
        return None
    uid = judged.blueprint.uid
    steps = tuple(
        _owners(judged, claim, [owner for owner in _owners_of(claim) if owner["uid"] != uid])
        for claim in judged.seen.objects.claims.values()
        if not is_terminating(claim) and uid in owner_uids(claim)
    )
    return Plan(steps=steps) if steps else None


def own_volumes(judged: Judged) -> Plan | None:
    """With `deletionPolicy: Delete` the members' volumes go with the EtcdCluster; never one with another's data."""
    plan = judged.blueprint
    if plan.spec.storage.deletion_policy != "Delete":
        return None
    ours = owner_reference(plan.names, plan.uid) | {"controller": False}
    steps = []
    for member in dict.fromkeys((*plan.with_upcoming, *_with_new_claims(judged))):
        claim = judged.seen.objects.claims.get(plan.names.claim(member))
        if claim is None or is_terminating(claim) or plan.uid in owner_uids(claim):
            continue
        if not has_data_of_other_cluster(claim, plan.cluster_id):
            steps.append(_owners(judged, claim, [*_owners_of(claim), ours]))
    return Plan(steps=tuple(steps)) if steps else None


def _with_new_claims(judged: Judged) -> list[str]:
    """Those for whom the StatefulSet that stands has made a claim, also where they are not to be there any more."""
    live = judged.seen.objects.stateful_sets.get(judged.blueprint.names.stateful_set)
    if live is None or not judged.blueprint.bootstrapped:
        return []
    claims, names = judged.seen.objects.claims, judged.blueprint.names
    since = datetime.fromisoformat(live["metadata"]["creationTimestamp"])
    return [
        member
        for member in names.members(live["spec"].get("replicas") or 0)
        if (claim := claims.get(names.claim(member)))
        and datetime.fromisoformat(claim["metadata"]["creationTimestamp"]) >= since
    ]


def _owners_of(claim: n.Manifest) -> list[n.Manifest]:
    return claim["metadata"].get("ownerReferences") or []


def _owners(judged: Judged, claim: n.Manifest, owners: list[n.Manifest]) -> SetOwner:
    metadata = claim["metadata"]
    return SetOwner(
        claim=metadata["name"],
        uid=metadata["uid"],
        owners=tuple(tuple(owner.items()) for owner in owners),
        resource_version=metadata["resourceVersion"],
        reason=f"its fate follows spec.storage.deletionPolicy: {judged.blueprint.spec.storage.deletion_policy}",
    )
