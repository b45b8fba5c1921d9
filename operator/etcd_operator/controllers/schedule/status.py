"""Computes the status of an EtcdBackupSchedule from one observation.

The passage of time alone changes the status only when the user needs to know, such as when a backup is overdue.
"""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.api.base import Condition
from etcd_operator.api.encryption import KEY_COMMANDS
from etcd_operator.api.schedule import BackupSummary, EtcdBackupScheduleStatus
from etcd_operator.api.units import Quantity
from etcd_operator.controllers.schedule.plan.catalog import Pause, describe_pause, describe_shared_store, find_pause
from etcd_operator.controllers.schedule.plan.expiry import expired_after
from etcd_operator.controllers.schedule.plan.recorder import describe_last_window
from etcd_operator.controllers.schedule.plan.replay_check import last_test_result
from etcd_operator.controllers.schedule.plan.rules import locked_backups
from etcd_operator.controllers.schedule.plan.runs import MAX_FAILED_RUNS, catch_up_deadline, next_run_time, too_old_at
from etcd_operator.controllers.schedule.plan.store_check import store_check_record
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, without
from etcd_operator.controllers.schedule.state.recording import outdated_base, recovery_windows
from etcd_operator.core.backup.etcd_access import describe_missing
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.replay_support import describe_unsupported_replay
from etcd_operator.core.kube.conditions import ConditionState, conditions
from etcd_operator.core.problem import Problem, count_of, sentences
from etcd_operator.core.store.segments import segment_folder
from etcd_operator.core.timetable import Timetable

#: How far back the sizes of snapshots are compared.
TREND_WINDOW = timedelta(days=7)
_OUTDATED_USERS_MESSAGE = "Until the next base backup, a restore undoes the latest change of users or roles."
_PLAIN_TEXT_MESSAGE = (
    f"Backups store every Secret in plain text. {KEY_COMMANDS} Add the public key to spec.encryption.recipients."
    " To keep storing plain text, set spec.allowUnencrypted to true."
)


def build_status(
    observed: Observation, timetable: Timetable, run_problem: Problem | None, *helper_problems: Problem | None
) -> EtcdBackupScheduleStatus:
    """Build the status of a schedule with a valid spec.

    A schedule is Ready before its first run and while it is suspended, so that neither blocks a GitOps rollout.

    Args:
        run_problem: Why a due run has not started.
        helper_problems: Those of the store's test, the recorder, the test of its segments and retention, in that order.
    """
    pending = [problem for problem in (*helper_problems, observed.restore_rejection) if problem]
    pause = find_pause(observed)
    problem = _find_problem(observed, run_problem, pause) or next(
        (item for item in pending if not item.transient), None
    )
    up_to_date = _up_to_date_condition(observed, timetable, problem or run_problem)
    if up_to_date.status == "False":
        problem = Problem(reason=up_to_date.reason, message=up_to_date.message)
    degraded = ConditionState("Degraded", "False", ScheduleReason.AS_EXPECTED, "")
    locks = _describe_locks(locked_backups(observed, timetable))
    warning = describe_shared_store(observed)
    outdated = outdated_base(observed)
    users = _OUTDATED_USERS_MESSAGE if outdated else ""
    summary = sentences(warning, up_to_date.message, describe_last_window(observed), users, locks)
    internal = {"expired_after": expired_after(observed), "outdated_base": outdated}
    reason = ScheduleReason.STORE_SHARED if warning else ScheduleReason.SCHEDULED
    ready = ConditionState("Ready", "True", reason, summary)
    phase = "Active"
    if pending:
        ready = ConditionState("Ready", "False", pending[0].reason, pending[0].message)
    if problem:
        degraded = ConditionState("Degraded", "True", problem.reason, problem.message)
        ready = ConditionState("Ready", "False", problem.reason, problem.message)
        phase = "Degraded"
    elif risk := _encryption_problem(observed):  # It stays Ready, so that an upgrade blocks no GitOps rollout.
        degraded = ConditionState("Degraded", "True", risk.reason, risk.message)
        ready = replace(ready, message=sentences(risk.message, ready.message))
        phase = "Degraded"
    if observed.is_suspended:
        reason = ScheduleReason.SUSPENDED if observed.schedule.spec.suspend else ScheduleReason.CLUSTER_HIBERNATED
        ready = ConditionState("Ready", "True", reason, up_to_date.message)
        phase = "Suspended"
    return EtcdBackupScheduleStatus(
        observed_generation=observed.schedule.metadata.generation,
        phase=phase,
        message=ready.message,
        last_schedule_time=observed.last_schedule_time,
        next_schedule_time=next_run_time(observed, timetable),
        last_backup=_backup_summary(observed.good_backups[-1]) if observed.good_backups else None,
        held_backups=_held_summaries(observed, pause) or None,
        recovery_windows=recovery_windows(observed) or None,
        last_replay_test=last_test_result(observed),
        internal=store_check_record(observed).model_copy(update=internal),
        size_trend=size_trend(observed.good_backups),
        conditions=_conditions(observed, up_to_date, degraded, ready),
    )


def build_invalid_status(observed: Observation, cause: str) -> EtcdBackupScheduleStatus:
    """Build the status of a schedule with an invalid spec. Fields about earlier backups are preserved."""
    message = f"No backups are scheduled. {cause}"
    up_to_date = ConditionState("UpToDate", "Unknown", ScheduleReason.INVALID_SPEC, message)
    degraded = ConditionState("Degraded", "True", ScheduleReason.INVALID_SPEC, message)
    ready = ConditionState("Ready", "False", ScheduleReason.INVALID_SPEC, message)
    update = {
        "observed_generation": observed.schedule.metadata.generation,
        "phase": "Invalid",
        "message": message,
        "next_schedule_time": None,
        "recovery_windows": recovery_windows(observed) or None,
        "conditions": _conditions(observed, up_to_date, degraded, ready),
    }
    return observed.schedule.status.model_copy(update=update)


def size_trend(good: tuple[BackupRecord, ...]) -> str | None:
    """Compare the newest snapshot's size with the oldest from the week before it. None with fewer than two."""
    sized = [backup for backup in good if backup.snapshot_bytes]
    recent = [backup for backup in sized if timedelta() <= sized[-1].created_at - backup.created_at <= TREND_WINDOW]
    if len(recent) < 2:
        return None
    span = recent[-1].created_at - recent[0].created_at
    growth = recent[-1].snapshot_bytes / recent[0].snapshot_bytes - 1
    if span.days:
        return f"{growth:+.1%} in {span.days}d"
    minutes = round(span.total_seconds() / 60)
    return f"{growth:+.1%} in {minutes // 60}h" if minutes >= 60 else f"{growth:+.1%} in {minutes}m"


def _up_to_date_condition(observed: Observation, timetable: Timetable, cause: Problem | None) -> ConditionState:
    """Build the UpToDate condition, which reports whether a recent backup is available to restore."""
    message = "No backup has succeeded yet."
    if observed.good_backups:
        last = observed.good_backups[-1]
        message = f"The last successful backup is {last.name}, taken at {last.created_at:%Y-%m-%d %H:%M} UTC."
    if observed.schedule.spec.suspend:
        message += " No backups start while spec.suspend is true."
    elif observed.cluster.is_down_for_hibernation:
        message += f" No backups start while EtcdCluster {observed.schedule.spec.cluster_ref.name} is hibernated."
    elif cause:
        message += f" {cause.message}"
    stale_at = too_old_at(observed, timetable)
    if stale_at is not None and stale_at <= observed.at:
        if observed.cluster.is_down_for_hibernation or catch_up_deadline(observed):
            return ConditionState("UpToDate", "Unknown", ScheduleReason.CLUSTER_HIBERNATED, message)
        max_age = observed.schedule.spec.max_backup_age
        limit = f"spec.maxBackupAge is {max_age}" if max_age else f"{MAX_FAILED_RUNS} runs failed or were missed"
        message = f"A backup is overdue ({limit}). {message}"
        return ConditionState("UpToDate", "False", ScheduleReason.BACKUP_OVERDUE, message)
    if not observed.good_backups:
        return ConditionState("UpToDate", "Unknown", ScheduleReason.NO_BACKUP_YET, message)
    return ConditionState("UpToDate", "True", ScheduleReason.RECENT_BACKUP, message)


def _find_problem(observed: Observation, run_problem: Problem | None, pause: Pause) -> Problem | None:
    """Return the most recent problem that needs the user's attention."""
    if run_problem and not run_problem.transient:
        return run_problem
    if observed.running_backups and observed.cluster.is_down_for_hibernation:
        return None  # The backup waits for the cluster.
    if observed.running_backups and (last := observed.running_backups[-1]).pending:
        message = f"EtcdBackup {last.name} has not started. {last.message}"
        return Problem(reason=ScheduleReason.BACKUP_PENDING, message=message)
    if observed.running_backups and (last := observed.running_backups[-1]).stalled:
        message = f"EtcdBackup {last.name} is not making progress. {last.message}"
        return Problem(reason=ScheduleReason.BACKUP_PENDING, message=message)
    finished = [backup for backup in observed.backups if not backup.running and not backup.terminating]
    if finished and not (last := finished[-1]).good:
        message = f"EtcdBackup {last.name} {'is missing' if last.is_missing else 'was not successful'}. {last.message}"
        return Problem(reason=ScheduleReason.BACKUP_FAILED, message=message)
    if pause:
        return Problem(reason=ScheduleReason.RETENTION_PAUSED, message=describe_pause(observed, pause))
    if observed.good_backups and (last := observed.good_backups[-1]).untested:
        message = f"EtcdBackup {last.name} is not fully verified. {last.message}"
        return Problem(reason=ScheduleReason.RESTORE_NOT_TESTED, message=message)
    undeletable = (backup for backup in observed.backups if backup.deletion_blocked)
    if blocked := next(iter(without(undeletable, observed.misconfigured_backups)), None):
        message = f"EtcdBackup {blocked.name} is still terminating. {blocked.message}"
        return Problem(reason=ScheduleReason.DELETION_BLOCKED, message=message)
    if not observed.cluster.exists:
        message = (
            f"{describe_missing(observed.schedule.spec.cluster_ref)} Create it, or "
            "recreate this schedule with another spec.clusterRef."
        )
        return Problem(reason=ScheduleReason.CLUSTER_NOT_FOUND, message=message)
    if observed.schedule.spec.continuous.enabled and (message := describe_unsupported_replay(observed.cluster.version)):
        return Problem(reason=ScheduleReason.REPLAY_TEST_FAILED, message=message)
    return None


def _encryption_problem(observed: Observation) -> Problem | None:
    if observed.schedule.spec.lacks_consent:
        return Problem(reason=ScheduleReason.NOT_ENCRYPTED, message=_PLAIN_TEXT_MESSAGE)
    return observed.key_problem


def _describe_locks(locked: list[BackupRecord]) -> str:
    times = [backup.locked_until for backup in locked if backup.locked_until]
    if not times:
        return ""
    stored = Quantity.from_bytes(sum(backup.stored_bytes for backup in locked))
    return (
        f"Object Lock keeps {count_of(len(locked), 'expired backup')} ({stored}B). "
        f"The next lock ends at {min(times):%Y-%m-%d %H:%M} UTC."
    )


def _held_summaries(observed: Observation, pause: Pause) -> tuple[BackupSummary, ...]:
    names, folder = {backup.name for backup in pause.held}, segment_folder(observed.schedule.metadata.name)
    own = [_backup_summary(backup) for backup in observed.backups if backup.name in names]
    last_points = {point.backup: point for point in pause.stored}  # A backup can be offered with two revisions.
    stored = [
        BackupSummary(name=point.backup or folder, time=point.time, keys=point.keys, cluster_id=point.cluster_id)
        for point in (*pause.histories, *last_points.values())
        if point.backup not in names
    ]
    return tuple(sorted((*own, *stored), key=lambda summary: summary.time))


def _backup_summary(backup: BackupRecord) -> BackupSummary:
    size = Quantity.from_bytes(backup.snapshot_bytes) if backup.snapshot_bytes else None
    keys, timeline_id = backup.contents.keys, backup.timeline_id or None
    return BackupSummary(name=backup.name, time=backup.created_at, size=size, keys=keys, cluster_id=timeline_id)


def _conditions(observed: Observation, *states: ConditionState) -> tuple[Condition, ...]:
    metadata = observed.schedule.metadata
    return conditions(states, observed.schedule.status.conditions, generation=metadata.generation, at=observed.at)
