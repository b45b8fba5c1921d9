"""The observed state of an EtcdBackupSchedule, which is the only input to its rules and status."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Literal
from zlib import crc32

from etcd_operator.api.catalog import CatalogSummary
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.controllers.schedule.resources import backup_settings_digest
from etcd_operator.core.backup.known_cluster import known_cluster_of
from etcd_operator.core.backup.lineage import cluster_lineage, cluster_timeline_id
from etcd_operator.core.backup.missing import Presence
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.etcd.version import version_number
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject, Pod, Workload
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.core.problem import Problem
from etcd_operator.core.store.continuous import RecorderReport
from etcd_operator.core.store.restore_history import Acceptance, acceptances, forks
from etcd_operator.core.store.retention import AgingBackup
from etcd_operator.core.store.segments import Recording
from etcd_operator.core.store.succession import Contents, Succession, compare_backups, protect_passed_over
from etcd_operator.core.store.timelines import KnownCluster, came_with

#: How far the API server's clock can be ahead of the operator's.
MAX_CLOCK_SKEW = timedelta(minutes=10)


@dataclass(frozen=True, kw_only=True, slots=True)
class BackupRecord(AgingBackup):
    """An EtcdBackup that belongs to the schedule.

    Attributes:
        completed: The backup can be restored, although it may be unverified or corrupt.
        pending: The backup cannot start.
        stalled: A pod of the backup is rejected or cannot start. An earlier attempt may have stored data.
        retrying: An attempt failed or made no progress, and the next one has not reported progress yet.
        connecting: The current attempt has not reached the store and a member yet.
        deletion_blocked: The backup is terminating, and its stored data cannot be deleted.
        untested: The requested test restore did not run.
        snapshot_bytes: Uncompressed size.
        stored_bytes: Size in the store.
        contents: What decides whether this backup can stand in for the earlier ones.
        replaces: Names of the unfinished backups that this one replaced.
        message: The backup's status message.
        locked_until: The store refuses to delete the backup before this time.
        has_released_segments: Retention deletes the segments that follow it.
        store: See `store_identity`.
        settings_digest: See `backup_settings_digest`. None if it is unknown.
        auth_version: See `clients.etcd.auth.AuthVersionReader`.
        is_damaged: It was complete, but a restore has rejected its data.
        presence: None unless the backup is complete or its files are missing.
        accepted: See `accepted_entries`.
        catalog, orphaned_backups: What its pod found in the store.
    """

    uid: str
    resource_version: str
    completed: bool = False
    pending: bool = False
    stalled: bool = False
    retrying: bool = False
    connecting: bool = False
    deletion_blocked: bool = False
    untested: bool = False
    snapshot_bytes: int = 0
    stored_bytes: int = 0
    contents: Contents
    replaces: frozenset[str] = frozenset()
    deletion_policy: Literal["Retain", "Delete"] = "Retain"
    finalizers: tuple[str, ...] = ()
    message: str = ""
    locked_until: datetime | None = None
    completed_at: datetime | None = None
    has_released_segments: bool = False
    store: str = ""
    settings_digest: str | None = None
    recipients: tuple[str, ...] = ()
    auth_version: str = ""
    started_at: datetime | None = None
    is_damaged: bool = False
    presence: Presence | None = None
    accepted: tuple[str, ...] = ()
    catalog: CatalogSummary | None = None
    orphaned_backups: int = 0

    @property
    def taken_at(self) -> datetime:
        """The time that the store has for the backup."""
        return self.started_at or self.created_at

    @property
    def is_progressing(self) -> bool:
        is_waiting = self.pending or self.stalled or self.retrying or self.connecting
        return self.running and not self.terminating and not is_waiting

    @property
    def is_missing(self) -> bool:
        return self.presence is not None and not self.presence.is_present

    def is_locked(self, at: datetime) -> bool:
        """Return whether the store's lock lasts until that time. Its clock may be behind, so this adds a margin."""
        return self.locked_until is not None and at < self.locked_until + MAX_CLOCK_SKEW


def without(backups: Iterable[BackupRecord], excluded: Iterable[BackupRecord]) -> list[BackupRecord]:
    """Return the backups that are not excluded, in linear time. A schedule can have tens of thousands."""
    names = {backup.name for backup in excluded}
    return [backup for backup in backups if backup.name not in names]


@dataclass(frozen=True, kw_only=True, slots=True)
class RecorderState:
    """What was read about the recorder of a schedule with `spec.continuous`.

    Attributes:
        image: The agent's image, or "" if it is unknown.
        site: The IDs of this Kubernetes cluster. See `clients.kube.site`.
        claim: That of a volume store.
        pod, warnings: The newest pod, and its Warning events if it has not started.
        report: The response of a pod, or None if none responded.
        recording: The segments that were last reported, possibly in an earlier reconcile. None if they are unknown.
        catalog: The summary that was last reported, likewise.
    """

    image: str = ""
    site: str = ""
    operator_namespace: str = ""
    claim: KubeObject | None = None
    deployment: Workload | None = None
    pod: Pod | None = None
    warnings: tuple[WarningEvent, ...] = ()
    report: RecorderReport | None = None
    recording: Recording | None = None
    catalog: CatalogSummary | None = None


@dataclass(frozen=True, kw_only=True)
class Observation:
    """The objects that one reconcile read."""

    schedule: EtcdBackupSchedule
    raw: Manifest
    at: datetime
    #: The schedule's EtcdBackups, oldest first. See `sort_backups`.
    backups: tuple[BackupRecord, ...] = ()
    cluster: ProtectedEtcd = field(default_factory=ProtectedEtcd)
    #: The acceptances on all complete EtcdBackups in the store. They are read only if retention would otherwise pause.
    accepted: tuple[str, ...] = ()
    #: The test of the store. None if the status records its success and its pod is gone.
    store_check: StoreRun | None = None
    recorder: RecorderState = RecorderState()
    #: The test of the latest segments if it is due, and the pod of a test, which may be another one.
    replay_test: StoreRun | None = None
    replay_pod: Pod | None = None
    #: The deletion of expired orphaned backups if it can run now, and the pod of such a deletion.
    expiry: StoreRun | None = None
    expiry_pod: Pod | None = None
    #: The API server has rejected a write for that deletion in this reconcile.
    is_expiry_rejected: bool = False
    #: Why the API server would not admit the pods of a restore.
    restore_rejection: Problem | None = None
    #: Why a rebuild or a test restore could not decrypt the backups.
    key_problem: Problem | None = None

    @property
    def is_suspended(self) -> bool:
        """Whether no run starts, at the user's request or because the cluster is hibernated."""
        return self.schedule.spec.suspend or self.cluster.is_down_for_hibernation

    @property
    def has_segments(self) -> bool:
        """Whether continuous backup records, or has left something to restore."""
        return self.schedule.spec.continuous.enabled or bool(self.schedule.status.recovery_windows)

    @property
    def jitter(self) -> timedelta:
        """A fixed delay of 0 to 59 seconds after each scheduled time, derived from the schedule's UID.

        Without it, a thousand schedules with `0 * * * *` would start a thousand pods at once.
        """
        return timedelta(seconds=crc32(self.schedule.metadata.uid.encode()) % 60)

    @property
    def last_schedule_time(self) -> datetime | None:
        """The scheduled time of the last run. Future times come from a wrong clock and are ignored."""
        runs = (backup.scheduled_at for backup in self.backups if not backup.is_extra)
        times = (self.schedule.status.last_schedule_time, *runs)
        return max((time for time in times if time is not None and time <= self.at), default=None)

    @cached_property
    def good_backups(self) -> tuple[BackupRecord, ...]:
        """The restorable backups, oldest first.

        An unconfirmed backup is excluded if an earlier one has a higher revision. Without a quorum, it may come from a
        member that was days behind.
        """
        restorable, max_revisions = list[BackupRecord](), dict[str, int]()
        for backup in self.backups:
            if not backup.good or backup.terminating:
                continue
            if backup.confirmed or backup.revision >= max_revisions.get(backup.timeline_id, 0):
                restorable.append(backup)
            max_revisions[backup.timeline_id] = max(backup.revision, max_revisions.get(backup.timeline_id, 0))
        return tuple(restorable)

    @cached_property
    def base_backups(self) -> tuple[BackupRecord, ...]:
        """The good backups that a replay can use: in the present store, and not from a later minor version."""
        store, version = store_identity(self.schedule.spec.store), version_number(self.cluster.version or "")[:2]
        stored = (item for item in self.good_backups if item.store == store and not item.has_released_segments)
        return tuple(item for item in stored if not version or version_number(item.etcd_version)[:2] <= version)

    @property
    def backup_catalog(self) -> CatalogSummary | None:
        """What the last backup that listed the present store has found."""
        store = store_identity(self.schedule.spec.store)
        return next((item.catalog for item in reversed(self.backups) if item.catalog and item.store == store), None)

    @property
    def timeline_id(self) -> str:
        """The ID of the cluster's present timeline, or "" if it is unknown."""
        return cluster_timeline_id(self.cluster)

    @cached_property
    def known_cluster(self) -> KnownCluster:
        key = f"{self.schedule.metadata.namespace}/{self.schedule.spec.cluster_ref.name}"
        entries = (entry for backup in self.backups if backup.completed for entry in backup.accepted)
        return known_cluster_of(key, self.cluster, {*entries, *self.accepted})

    @property
    def accepted_at(self) -> datetime | None:
        """The last time at which the user chose the cluster's data over all that it had before."""
        choices, lineage = acceptances(self.known_cluster.history), cluster_lineage(self.cluster)
        return max((choice.time for choice in choices if choice.timeline_id in lineage), default=None)

    @property
    def stored_acceptances(self) -> list[Acceptance]:
        """The acceptances that backups have made and stored, without the choices that came with restores."""
        history = set(self.known_cluster.history).union(*(backup.contents.history for backup in self.backups))
        fork_of = {fork.child: fork for fork in forks(history)}
        choices = acceptances(self.known_cluster.history)
        return [choice for choice in choices if not came_with(choice, fork_of.get(choice.timeline_id))]

    @cached_property
    def succession(self) -> Succession:
        """How the last good backup compares with the earlier ones that may have data, since the last acceptance."""
        backups = self._comparable_backups()
        series = [replace(backup.contents, has_segments=self.has_segments) for backup in backups]
        accepted_at = self.accepted_at
        later = {backup.name for backup in backups if accepted_at and backup.taken_at >= accepted_at}
        if accepted_at is None or not later:
            return compare_backups(series)
        chosen = [contents for contents in series if contents.name in later]
        restored = self._restored_backup(series, chosen, accepted_at)
        succession = compare_backups([restored, *chosen], are_related=True) if restored else compare_backups(chosen)
        return protect_passed_over(succession, series, later)

    def _comparable_backups(self) -> list[BackupRecord]:
        """Return the backups that may have data, from the last stored acceptance up to the last good backup.

        They include the last recreated EtcdBackup, even if its lookup has not succeeded. After the loss of a
        Kubernetes cluster, it may be the only trace of the real data.
        """
        good = self.good_backups
        if not good:
            return []
        backups = self.backups[: self.backups.index(good[-1]) + 1]
        backups = tuple(backup for backup in backups if not backup.terminating and not backup.is_missing)
        lineage = cluster_lineage(self.cluster)
        if times := [choice.time for choice in self.stored_acceptances if choice.timeline_id in lineage]:
            backups = tuple(backup for backup in backups if backup.taken_at >= max(times))
        names = {backup.name for backup in good}
        names |= {backup.name for backup in backups if backup.completed and not backup.good}
        recreated = [backup for backup in backups if backup.recreated]
        if recreated and not recreated[-1].completed:
            names.add(recreated[-1].name)
        return [backup for backup in backups if backup.name in names]

    def _restored_backup(
        self, series: list[Contents], chosen: list[Contents], accepted_at: datetime
    ) -> Contents | None:
        """Return the backup that the user chose by restoring it, if all of `chosen` have that restored data."""
        for fork in forks(self.known_cluster.history):
            if fork.revision and accepted_at <= fork.time and {item.timeline_id for item in chosen} == {fork.child}:
                parents = (item for item in reversed(series) if item.timeline_id == fork.parent)
                restorable = (item for item in parents if (item.revision or 0) <= fork.revision)
                return max(restorable, key=lambda item: item.revision or 0, default=None)
        return None

    @cached_property
    def running_backups(self) -> tuple[BackupRecord, ...]:
        """Unfinished backups, except recreated ones: replacing those would delete an existing, complete backup."""
        return tuple(
            backup for backup in self.backups if backup.running and not backup.terminating and not backup.recreated
        )

    @cached_property
    def misconfigured_backups(self) -> tuple[BackupRecord, ...]:
        """Backups that have failed or are stuck, with settings that the schedule no longer has, as after a typo."""
        current = backup_settings_digest(self.schedule)
        outdated = (backup for backup in self.backups if backup.settings_digest not in (None, current))
        incomplete = (backup for backup in outdated if not backup.revision and not backup.recreated)
        return tuple(backup for backup in incomplete if not backup.is_progressing)

    @property
    def replaced_backups(self) -> tuple[BackupRecord, ...]:
        """Unfinished backups that a later run replaced, except those that are already fully stored."""
        names = {name for backup in self.backups for name in backup.replaces}
        return tuple(backup for backup in self.running_backups if backup.name in names and not backup.revision)
