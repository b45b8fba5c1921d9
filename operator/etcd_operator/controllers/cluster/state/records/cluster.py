"""What the objects themselves record: a cluster's foundation, the proof of its bootstrap, whose data a volume holds.

Pure. The proof that bootstrap succeeded stands in the status, on the StatefulSet, on the ConfigMap and on every
volume, so that losing any of them cannot cause a second bootstrap.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.state.observation import Named, Observation
from etcd_operator.controllers.cluster.state.records.formats import (
    CONFIGURATION_RECORDS,
    VOLUME_RECORDS,
    parse_revisions,
    parse_spec,
    unreadable_keys,
)
from etcd_operator.core.backup.restore_history import ABANDONED_SUFFIX, former_cluster_ids, split_history
from etcd_operator.core.kube.names import (
    APPLIED_SPEC,
    CLUSTER_ID,
    ETCD_VERSION,
    FORMER_ID,
    INCARNATION,
    LOG_INDEX,
    LOG_VERSION,
    MEMBER_ID,
    MEMBER_STATE,
    MEMBERS,
    MOST_MEMBERS,
    RECORDED_AT,
    RESTART,
    RESTORES,
    REVISION,
    REVISIONS,
    TLS_MODES,
    Manifest,
    Names,
)

#: The state of a volume whose member is in the member list, as far as the operator knows.
MEMBER = "member"
#: The state of a volume whose member was removed from etcd's list: its data is kept and is nobody's any more.
MEMBER_REMOVED = "removed"


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterRecord:
    """What was founded: the incarnation that bootstraps, and the spec that it runs."""

    bootstrap_id: str
    spec: EtcdClusterSpec
    cluster_id: str
    recorded_at: str
    revision: str
    restart: str
    log_version: str
    log_index: int
    revisions: dict[str, EtcdClusterSpec]


@dataclass(frozen=True, kw_only=True, slots=True)
class VolumeRecord:
    """Whose data a volume holds; `members` are all members of that cluster when it was written."""

    member: str
    cluster_id: str
    member_id: str
    directory_id: str
    members: tuple[str, ...]
    version: str
    tls_modes: tuple[str, str] | None


def annotations(manifest: Manifest | None) -> dict[str, str]:
    return ((manifest or {}).get("metadata") or {}).get("annotations") or {}


def owner_uids(manifest: Manifest) -> list[str]:
    """The EtcdClusters that own an object."""
    owners = manifest["metadata"].get("ownerReferences") or []
    return [owner["uid"] for owner in owners if owner.get("kind") == "EtcdCluster"]


def is_leftover(observed: Observation, manifest: Manifest | None) -> bool:
    """Whether an object belongs to an EtcdCluster of this name that was deleted: it goes, and proves nothing here."""
    owners = owner_uids(manifest) if manifest else []
    return bool(owners) and observed.cluster.metadata.uid not in owners


def timestamp(moment: datetime | None) -> str:
    """Whole seconds in UTC, as Kubernetes writes them; empty for none."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ") if moment else ""


def is_terminating(manifest: Manifest | None) -> bool:
    return manifest is not None and bool(manifest["metadata"].get("deletionTimestamp"))


def foundation_on(manifest: Manifest | None) -> ClusterRecord | None:
    """The foundation that a StatefulSet or ConfigMap records; `None` where it records none that can be read."""
    found = annotations(manifest)
    if not found.get(INCARNATION) or not found.get(APPLIED_SPEC):
        return None
    if unreadable_keys(found, CONFIGURATION_RECORDS):
        return None
    return ClusterRecord(
        bootstrap_id=found[INCARNATION],
        spec=parse_spec(found[APPLIED_SPEC]),
        cluster_id=found.get(CLUSTER_ID, ""),
        recorded_at=found.get(RECORDED_AT, ""),
        revision=found.get(REVISION, ""),
        restart=found.get(RESTART, ""),
        log_version=found.get(LOG_VERSION, ""),
        log_index=int(found.get(LOG_INDEX) or 0),
        revisions=parse_revisions(found.get(REVISIONS) or "{}"),
    )


def foundation_objects(observed: Observation) -> list[Manifest | None]:
    """The objects of this EtcdCluster that record what was founded, the one that pods start from first."""
    return [
        _own(observed, observed.objects.config_maps, observed.names.config_map),
        _own(observed, observed.objects.stateful_sets, observed.names.stateful_set),
    ]


def foundation(observed: Observation) -> ClusterRecord | None:
    """The foundation of this cluster: a recorded one first, then the ConfigMap's, which is written before the rest.

    Once the status has the proof, only the incarnation that it names counts: a ConfigMap that was sent before may
    arrive after it.
    """
    config_map, stateful_set = map(foundation_on, foundation_objects(observed))
    for candidate in (config_map, stateful_set):
        if candidate and candidate.cluster_id:
            return candidate
    proven = observed.cluster.status.bootstrap
    for candidate in (config_map, stateful_set):
        if candidate and (proven is None or candidate.bootstrap_id == proven.incarnation):
            return candidate
    return None


def _own(observed: Observation, named: Named, name: str) -> Manifest | None:
    manifest = named.get(name)
    return None if is_leftover(observed, manifest) or is_superseded(observed, manifest) else manifest


def is_superseded(observed: Observation, manifest: Manifest | None) -> bool:
    """Return whether an object predates a restore or recovery that the volumes record, as an old export does.

    Its records would start the old data again, or resume an operation that has already finished.
    """
    cluster_id = annotations(manifest).get(CLUSTER_ID)
    histories = (split_history(annotations(claim).get(RESTORES, "")) for claim in observed.objects.claims.values())
    return any(cluster_id in former_cluster_ids(history) for history in histories)


def has_data_of_other_cluster(claim: Manifest, cluster_id: str) -> bool:
    """Whether a claim records another etcd cluster ID, for a current or a removed member."""
    return annotations(claim).get(CLUSTER_ID, cluster_id) != cluster_id


def volume_record(claim: Manifest, member: str) -> VolumeRecord | None:
    found = annotations(claim)
    if not found.get(CLUSTER_ID) or found.get(MEMBER_STATE) != MEMBER or not found.get(INCARNATION):
        return None
    if unreadable_keys(found, VOLUME_RECORDS):
        return None
    return VolumeRecord(
        member=member,
        cluster_id=found[CLUSTER_ID],
        member_id=found.get(MEMBER_ID, ""),
        directory_id=found[INCARNATION],
        members=tuple(filter(None, found.get(MEMBERS, "").split(","))) or (member,),
        version=found.get(ETCD_VERSION, ""),
        tls_modes=_tls_modes(found.get(TLS_MODES, "")),
    )


def _tls_modes(recorded: str) -> tuple[str, str] | None:
    peer, _, client = recorded.partition("/")
    return (peer, client) if peer and client else None


def volume_records(observed: Observation) -> dict[str, VolumeRecord]:
    """What the volumes record, by member."""
    records = {}
    for name, claim in observed.objects.claims.items():
        member = observed.names.member_of_claim(name)
        if member is None or is_leftover(observed, claim) or is_terminating(claim):
            continue
        record = volume_record(claim, member)
        if record:
            records[record.member] = record
    return records


def recorded_restore_history(observed: Observation, cluster_id: str) -> frozenset[str]:
    """Merge all copies of the restore history of the etcd cluster with this ID.

    The status contributes only abandoned requests, which are recorded there first. It may also list a restore whose
    record was lost before any member started. That restore did not take effect.
    """
    if not cluster_id:
        return frozenset()
    history = {entry for entry in observed.cluster.status.restore_history or () if entry.endswith(ABANDONED_SUFFIX)}
    for manifest in (*foundation_objects(observed), *observed.objects.claims.values()):
        if annotations(manifest).get(CLUSTER_ID) == cluster_id:
            history |= split_history(annotations(manifest).get(RESTORES, ""))
    return frozenset(history)


def replaced_ids(observed: Observation) -> frozenset[str]:
    """The cluster IDs that restores have put others in the place of: a record that still has one is only late."""
    on_claims = (annotations(claim).get(FORMER_ID, "") for claim in observed.objects.claims.values())
    replaced = set(on_claims) - {""}
    for manifest in (*foundation_objects(observed), *observed.objects.claims.values()):
        replaced |= former_cluster_ids(split_history(annotations(manifest).get(RESTORES, "")))
    return frozenset(replaced)


@dataclass(frozen=True, kw_only=True, slots=True)
class Proof:
    """That this cluster was bootstrapped, and as which; empty while it was not.

    `disputes` are sentences that name records which contradict each other: then nothing is served until a
    person has decided.
    """

    cluster_id: str = ""
    recorded_at: str = ""
    disputes: tuple[str, ...] = ()


def proof(observed: Observation) -> Proof:
    """The proof of bootstrap from wherever it survived: the cluster's own objects first, then the volumes."""
    status = observed.cluster.status.bootstrap if observed.cluster.status else None
    found = foundation(observed)
    own = {
        "status.bootstrap": status.cluster_id if status else "",
        **{
            f"{kind} {name}": annotations(manifest).get(CLUSTER_ID, "")
            for kind, named, name in (
                ("StatefulSet", observed.objects.stateful_sets, observed.names.stateful_set),
                ("ConfigMap", observed.objects.config_maps, observed.names.config_map),
            )
            for manifest in [_own(observed, named, name)]
        },
    }
    volumes = {
        f"PersistentVolumeClaim {observed.names.claim(m)}": r.cluster_id for m, r in volume_records(observed).items()
    }
    replaced = replaced_ids(observed)
    for records in (own, volumes):
        told = {source: cluster_id for source, cluster_id in records.items() if cluster_id not in ("", *replaced)}
        if told and records is volumes and observed.cluster.spec.storage.medium == "Memory":
            return Proof(disputes=(_kept(told),))
        if len(set(told.values())) > 1:
            return Proof(disputes=(_dispute(told),))
        if told:
            at = (found.recorded_at if found else "") or (timestamp(status.recorded_at) if status else "")
            return Proof(cluster_id=next(iter(told.values())), recorded_at=at)
    if found is None and (left := _left_behind(observed)):
        return Proof(disputes=(left,))
    return Proof()


def _left_behind(observed: Observation) -> str:
    """What removed members of an etcd left on volumes, where no volume of its members is there; empty for nothing."""
    left = {
        name: annotations(claim)[CLUSTER_ID]
        for name, claim in observed.objects.claims.items()
        if observed.names.member_of_claim(name)
        and annotations(claim).get(MEMBER_STATE) == MEMBER_REMOVED
        and annotations(claim).get(CLUSTER_ID)
        and not (is_terminating(claim) or is_leftover(observed, claim))
    }
    if not left:
        return ""
    return (
        f"PersistentVolumeClaims {', '.join(sorted(left))} hold what removed members of etcd cluster "
        f"{', '.join(sorted(set(left.values())))} had, and no volume of its members is there; put the lost volumes "
        "back, or, to start with an empty etcd, delete these claims or give this EtcdCluster another name"
    )


def _kept(told: dict[str, str]) -> str:
    claims = ", ".join(f"{source} holds etcd cluster {cluster_id}" for source, cluster_id in told.items())
    return (
        f"volumes of an EtcdCluster of this name were kept, and spec.storage.medium is Memory ({claims}); "
        "delete them, or give this EtcdCluster another name"
    )


def _dispute(told: dict[str, str]) -> str:
    claims = ", ".join(f"{source} says {cluster_id}" for source, cluster_id in told.items())
    return f"records name different etcd clusters ({claims}); remove or rename what does not belong here"


def recorded_members(names: Names, records: Iterable[VolumeRecord], cluster_id: str) -> set[str]:
    """Every member that the volumes of this etcd cluster know of; a name that cannot be a member's does not count."""
    recorded = {
        member for record in records if record.cluster_id == cluster_id for member in (record.member, *record.members)
    }
    ordinals = {member: names.ordinal(member) for member in recorded}
    return {member for member, ordinal in ordinals.items() if ordinal is not None and ordinal < MOST_MEMBERS}
