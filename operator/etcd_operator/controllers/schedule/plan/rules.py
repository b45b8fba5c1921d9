"""Chooses the steps of an EtcdBackupSchedule: the backup to create, and the backups to delete."""

from collections.abc import Sequence

from etcd_operator.api.cluster.restore import RestoreProgress
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.api.schedule import EtcdBackupSchedule, Retention
from etcd_operator.controllers.schedule.plan.backups import build_backup
from etcd_operator.controllers.schedule.plan.catalog import find_pause
from etcd_operator.controllers.schedule.plan.extra_bases import surplus_bases
from etcd_operator.controllers.schedule.plan.recorder import find_extra_base
from etcd_operator.controllers.schedule.plan.replay_check import untested_bases
from etcd_operator.controllers.schedule.plan.runs import Run, find_due_run, run_not_started
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, without
from etcd_operator.controllers.schedule.state.recording import present_base
from etcd_operator.core.backup.encryption import describe_invalid_recipient
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.store_access import backup_settings_problems, store_identity
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import PRUNE_SEGMENTS, STORED_BACKUP_FINALIZER
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Create, Delete, MergePatch, Plan, Step
from etcd_operator.core.store.retention import Limits, backups_before_window, expired_backups, outlived_references
from etcd_operator.core.timetable import InvalidScheduleError, Timetable

#: Poll interval while a due run waits for a restore.
RESTORE_POLL_SECONDS = 30.0


def validated_timetable(schedule: EtcdBackupSchedule) -> Timetable:
    """Return the schedule's run times. Raises `InvalidScheduleError` if its spec cannot produce a backup."""
    spec = schedule.spec
    if spec.encryption and (message := describe_invalid_recipient(spec.encryption.recipients)):
        raise InvalidScheduleError(message)
    if problems := backup_settings_problems(spec.helpers, spec.store):
        raise InvalidScheduleError(sentences(*problems))
    return Timetable(spec.schedule, spec.time_zone)


def plan_run(observed: Observation, timetable: Timetable) -> Plan:
    """Create the EtcdBackup of the run that is due, or report why that run does not start."""
    due = find_due_run(observed, timetable)
    run = due if isinstance(due, Run) else find_extra_base(observed) or due
    if not isinstance(run, Run):
        return Plan(problem=run)
    managed = observed.cluster.managed
    if managed and (restore := managed.status.restore) and _is_switching(managed.status, restore):
        problem = run_not_started(sentences("The next backup is waiting for a restore to finish.", restore.message))
        return Plan(problem=problem, requeue_after=RESTORE_POLL_SECONDS)
    manifest = build_backup(observed.schedule, run)
    name = manifest["metadata"]["name"]
    replaced = [f"EtcdBackup {name} replaces {old.name}, which has not finished. {old.message}" for old in run.replaces]
    event = Event(type="Normal", reason="BackupReplaced", message=sentences(*replaced)) if replaced else None
    return Plan(steps=(Create(manifest=manifest, event=event),))


def _is_switching(cluster: EtcdClusterStatus, restore: RestoreProgress) -> bool:
    """Whether the cluster ID is about to change, or clients cannot write to the restored data yet.

    A restore completes only with all members. The writes of the clients must not wait that long for their backup.
    """
    is_serving = restore.cluster_id is not None and cluster.is_available
    return restore.phase in ("Stopping", "Starting") and not is_serving


def obsolete_backups(observed: Observation, timetable: Timetable) -> list[BackupRecord]:
    """Return the replaced and expired backups that the store does not lock. A restore may still use them."""
    obsolete = (*observed.replaced_backups, *_expired_backups(observed, timetable))
    return [record for record in obsolete if not record.terminating and not record.is_locked(observed.at)]


def abandon_deletions(observed: Observation) -> tuple[Step, ...]:
    """Release the incomplete backups whose wrong settings also block their deletion. Those settings cannot change."""
    body = {"spec": {"deletionPolicy": "Retain"}}
    return tuple(
        MergePatch(kind="EtcdBackup", name=record.name, uid=record.uid, body=body, may_be_gone=True)
        for record in observed.misconfigured_backups
        if record.deletion_blocked and record.deletion_policy == "Delete"
    )


def locked_backups(observed: Observation, timetable: Timetable) -> list[BackupRecord]:
    """Return the expired backups that stay because the store locks them. They remain restorable until then."""
    if not any(record.is_locked(observed.at) for record in observed.backups):
        return []
    expired = _expired_backups(observed, timetable)
    return [record for record in expired if not record.terminating and record.is_locked(observed.at)]


def active_limits(observed: Observation) -> Limits | None:
    """Return the limits of retention, or None while nothing may expire."""
    spec = observed.schedule.spec
    window = spec.continuous.window
    if (spec.retention_policy is None and window is None) or observed.succession.held or find_pause(observed):
        return None
    retention = spec.retention_policy or Retention()
    ends = [item.end for item in observed.schedule.status.recovery_windows or ()]
    is_continuous = spec.continuous.enabled or None in ends  # The status may not have closed the last window yet.
    return Limits(
        keep_last=retention.keep_last,
        max_age_seconds=retention.max_age.total_seconds() if retention.max_age else None,
        tiers=spec.tiered_retention.tiers if spec.tiered_retention else {},
        is_continuous=is_continuous,
        window_seconds=window.total_seconds() if window else None,
        recorded_until=0 if is_continuous else max((end.timestamp() for end in ends if end), default=0),
    )


def _expired_backups(observed: Observation, timetable: Timetable) -> tuple[BackupRecord, ...]:
    if observed.schedule.spec.retention_policy is None or (limits := active_limits(observed)) is None:
        return ()
    expired = expired_backups(observed.backups, limits, timetable, observed.succession)
    return _without_needed_bases(observed, (*expired, *surplus_bases(observed, limits, expired)))


def _without_needed_bases(observed: Observation, records: Sequence[BackupRecord]) -> tuple[BackupRecord, ...]:
    needed = (*(untested_bases(observed) or ()), present_base(observed))
    return tuple(record for record in records if record not in needed)


def bases_to_release(observed: Observation, timetable: Timetable) -> list[BackupRecord]:
    """Return the backups that still keep their segments, although they are from before the recovery window."""
    limits = active_limits(observed) if observed.has_segments else None
    if limits is None or limits.window is None:
        return []
    outside = backups_before_window(observed.backups, limits, timetable, observed.succession)
    store = store_identity(observed.schedule.spec.store)
    bases = [item for item in observed.good_backups if item.store == store and not item.has_released_segments]
    last_bases = {item.timeline_id: item for item in bases}.values()
    names = {item.name for item in outside} - {item.name for item in last_bases}
    return list(_without_needed_bases(observed, [item for item in bases if item.name in names]))


def release_segments(observed: Observation, record: BackupRecord, released: Sequence[BackupRecord]) -> Step:
    """Mark one of the `released` backups. It leaves `status.recoveryWindows` before a pod deletes its segments."""
    bases = (item for item in without(observed.good_backups, released) if not item.has_released_segments)
    own = [item.revision for item in bases if (item.timeline_id, item.store) == (record.timeline_id, record.store)]
    return _release(record, min(own, default=record.revision))


def _release(record: BackupRecord, first_needed: int) -> Step:
    body = {"metadata": {"annotations": {PRUNE_SEGMENTS: str(first_needed)}}}
    return MergePatch(kind="EtcdBackup", name=record.name, resource_version=record.resource_version, body=body)


def expire_backup(observed: Observation, record: BackupRecord, deleted: Sequence[BackupRecord]) -> tuple[Step, ...]:
    """Delete one of the `deleted` backups, with the segments that no remaining base needs."""
    if record.is_missing:  # Its files can return, and retention has not considered what they are worth.
        return (Delete(kind="EtcdBackup", name=record.name, uid=record.uid),)
    if not observed.has_segments:
        return delete_backup(record)
    remaining = [item for item in without(observed.good_backups, deleted) if item.timeline_id == record.timeline_id]
    remaining = [item for item in remaining if item.store == record.store] or remaining
    bases = [item for item in remaining if not item.has_released_segments]
    succession = observed.succession
    references = succession.references
    if record.is_extra and any(item.revision <= record.revision and item.name not in references for item in bases):
        return delete_backup(record)  # It expires before its time, which says nothing about earlier backups.
    outlived = outlived_references(bases, [record], succession)
    first_needed = min((item.revision for item in without(bases, outlived)), default=None)
    if first_needed is None:
        return delete_backup(record)
    releases = (_release(item, first_needed) for item in outlived)
    return *releases, *delete_backup(record, first_needed)


def delete_backup(record: BackupRecord, first_needed: int | None = None) -> tuple[Step, ...]:
    """Delete an EtcdBackup and its stored data. A backup that never started has no data.

    `spec.deletionPolicy` changes to Delete only now, so that deleting the namespace by mistake keeps stored data.

    Args:
        first_needed: The segments that end before this revision are deleted too.
    """
    delete = Delete(kind="EtcdBackup", name=record.name, uid=record.uid)
    if record.pending or (record.deletion_policy == "Delete" and STORED_BACKUP_FINALIZER in record.finalizers):
        return (delete,)
    finalizers = sorted({*record.finalizers, STORED_BACKUP_FINALIZER})
    annotations = {"annotations": {PRUNE_SEGMENTS: str(first_needed)}} if first_needed else {}
    body = {"metadata": {"finalizers": finalizers, **annotations}, "spec": {"deletionPolicy": "Delete"}}
    return MergePatch(kind="EtcdBackup", name=record.name, resource_version=record.resource_version, body=body), delete


def paused_for_replay(user: str) -> Problem:
    """Explain why no backup expires. `user` is the kind and name of the object that has yet to select its backup."""
    message = f"No backup expires while {user} selects its data. If it is stuck, correct or delete it."
    return Problem(reason=ScheduleReason.RETENTION_PAUSED, message=message)
