"""Compares the schedule's view with what its pods have last found in the store, and explains a pause of retention.

A report is as old as its listing. Restores and acceptances that came later are applied to it here, so that the user's
choice takes effect at once.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from etcd_operator.api.catalog import CatalogSummary, StoredPoint
from etcd_operator.controllers.schedule.plan.store_check import checked_catalog
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.core.backup.restore_history import forks
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.backup.succession import HOLD_EXPLANATION, Contents, describe_backups
from etcd_operator.core.catalog.selection import (
    LATER_WRITES_ADVICE,
    Query,
    describe_candidates,
    schedule_restore_command,
)
from etcd_operator.core.catalog.summary_status import candidate_of, held_backups, other_histories
from etcd_operator.core.continuous.segments import cluster_id_of
from etcd_operator.core.kube.names import SUPERSEDE_EARLIER_BACKUPS
from etcd_operator.core.problem import sentences

#: The time of a condition is rounded down, and a report takes time to arrive.
LISTING_MARGIN = timedelta(seconds=5)


@dataclass(frozen=True, kw_only=True, slots=True)
class Pause:
    """The data that the cluster may lack. No backup expires until the user has restored it or given it up.

    Attributes:
        histories: The other histories in the store. It has up to `omitted` more.
        stored: The backups in the store because of which `select` refuses the latest point.
        held: The EtcdBackups of the schedule that its last one cannot stand in for. They can be in any store.
    """

    histories: tuple[StoredPoint, ...] = ()
    omitted: int = 0
    stored: tuple[StoredPoint, ...] = ()
    held: tuple[Contents, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.histories or self.stored or self.held)


def find_pause(observed: Observation) -> Pause:
    held = observed.succession.held
    pause = Pause(held=held if held and not _is_superseded(observed, observed.good_backups[-1]) else ())
    catalog, known = _latest_catalog(observed), observed.known_cluster
    if catalog is None or not known.cluster_id:  # A new cluster may be about to restore one of the histories.
        return pause
    # The recorder can follow a restore before the cluster's status does.
    report = observed.recorder.report
    served_id = cluster_id_of(report.idle.timeline) if report and report.idle else ""
    others = tuple(head for head in other_histories(catalog, known) if head.cluster_id != served_id)
    return replace(pause, histories=others, omitted=catalog.omitted_histories or 0, stored=held_backups(catalog, known))


def _latest_catalog(observed: Observation) -> CatalogSummary | None:
    catalogs = (observed.backup_catalog, checked_catalog(observed), observed.recorder.catalog)
    return max(filter(None, catalogs), key=lambda catalog: catalog.time, default=None)


def _is_superseded(observed: Observation, last: BackupRecord) -> bool:
    """Whether the user has since chosen other data. Retention then waits for the next backup without a report."""
    known, accepted_at = observed.known_cluster, observed.accepted_at
    if accepted_at and last.taken_at < accepted_at:
        return True
    restores = (fork for fork in forks(known.history) if fork.child == known.cluster_id != last.cluster_id)
    return any(
        fork.revision is not None and (fork.parent != last.cluster_id or fork.revision < last.revision)
        for fork in restores
    )


def describe_pause(observed: Observation, pause: Pause) -> str:
    """Name the data that the cluster may lack, and the commands that restore it and that give it up."""
    metadata, cluster = observed.schedule.metadata, observed.schedule.spec.cluster_ref.name
    query = Query(command=schedule_restore_command(metadata.namespace, cluster, metadata.name))
    if pause.histories:
        amount = "another history" if len(pause.histories) == 1 else "other histories"
        return sentences(
            f"Retention is paused, because the store has {amount} of EtcdCluster {cluster}. A restore of the latest "
            "data would not return what the cluster has now. If the cluster has lost its data, restore it.",
            "If it is a drill, give it its own prefix or path.",
            describe_candidates(map(candidate_of, pause.histories), query, omitted=pause.omitted),
        ) + _describe_acceptance(observed, max(head.last_time for head in pause.histories), has_writer=True)
    cause = (
        _describe_held(observed, pause.held) if pause.held else f"the latest backup may lack data. {HOLD_EXPLANATION}"
    )
    if not pause.stored:
        advice = _annotate_command(observed, observed.good_backups[-1])
        return f"Retention is paused, because {cause} If data was lost, restore a backup by name.{advice}"
    omitted = max(len(pause.held) - len({point.backup for point in pause.stored}), 0)
    return sentences(
        f"Retention is paused, and a restore of the latest data is refused, because {cause}",
        "If data was lost, restore it.",
        LATER_WRITES_ADVICE if observed.has_segments else "",
        describe_candidates(map(candidate_of, pause.stored), query, omitted=omitted),
    ) + _describe_acceptance(observed, _after_last(pause.stored))


def _after_last(points: Sequence[StoredPoint]) -> datetime:
    return max(point.time for point in points) + timedelta(seconds=1)


def _describe_held(observed: Observation, held: Sequence[Contents]) -> str:
    last, cause = observed.good_backups[-1].contents, HOLD_EXPLANATION
    if all(backup.has_segments and backup.keys == 0 for backup in held):
        cause = "Keys were written and deleted in between. Only the segments have them, so restore to a time."
    retry = "" if last.key_ages else " The next backup tries again to read the key ages."
    return f"{describe_backups([last])} may lack the data of {describe_backups(held)}. {cause}{retry}"


def _describe_acceptance(observed: Observation, not_before: datetime, *, has_writer: bool = False) -> str:
    """Say how to keep the present data. An acceptance covers only what the store had at the time of its backup."""
    metadata, cluster_id = observed.schedule.metadata, observed.known_cluster.cluster_id
    last = next((backup for backup in reversed(observed.good_backups) if backup.cluster_id == cluster_id), None)
    if last and last.taken_at >= not_before:
        return _annotate_command(observed, last)
    stop = " Stop whatever still writes that history to the store." if last and has_writer else ""
    cluster = observed.schedule.spec.cluster_ref.name
    return (
        f"{stop} To keep the present data instead, take a backup with `kubectl etcd backup -n {metadata.namespace} "
        f"{cluster} --schedule {metadata.name}`, and set its annotation {SUPERSEDE_EARLIER_BACKUPS} to its "
        "status.snapshotSHA256."
    )


def _annotate_command(observed: Observation, backup: BackupRecord) -> str:
    return (
        " To keep the present data instead, and let earlier backups expire, run: "
        f"kubectl annotate -n {observed.schedule.metadata.namespace} etcdbackup {backup.name} "
        f"{SUPERSEDE_EARLIER_BACKUPS}={backup.snapshot_sha256}"
    )


def refuted_backups(observed: Observation) -> list[BackupRecord]:
    """Return the backups whose files have vanished or returned, according to the recorder. The newest is first."""
    listing = observed.recorder.report.listing if observed.recorder.report else None
    if listing is None or listing.present is None:
        return []
    present, store = set(listing.present), store_identity(observed.schedule.spec.store)
    listed_at = observed.at - timedelta(seconds=listing.age_seconds) - LISTING_MARGIN
    return [
        backup
        for backup in reversed(observed.backups)
        if backup.presence
        and backup.store == store
        and backup.presence.is_refuted(is_present=backup.presence.fingerprint in present, listed_at=listed_at)
    ]
