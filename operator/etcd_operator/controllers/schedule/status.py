"""Computes the status of an EtcdBackupSchedule from one observation.

The passage of time alone changes the status only when the user needs to know, such as when a backup is overdue.
"""

from datetime import datetime, timedelta

from etcd_operator.api import BackupSummary, Condition, EtcdBackupScheduleStatus, Quantity
from etcd_operator.controllers.schedule.plan.runs import MOST_IN_VAIN, Waits, coming, too_old_at
from etcd_operator.controllers.schedule.state.observation import Made, Observation
from etcd_operator.controllers.schedule.state.timetable import Timetable
from etcd_operator.core.kube.conditions import ConditionState, conditions

#: How far back the sizes of snapshots are compared.
TREND = timedelta(days=7)


def status(seen: Observation, timetable: Timetable, waits: Waits | None) -> EtcdBackupScheduleStatus:
    """Build the status of a schedule with a valid spec."""
    up_to_date = _up_to_date(seen, timetable, waits)
    last = seen.last_good
    return EtcdBackupScheduleStatus(
        observed_generation=seen.schedule.metadata.generation,
        summary=_summary(seen, up_to_date),
        last_schedule_time=_last_moment(seen),
        next_schedule_time=coming(seen, timetable),
        last_backup=_backup(last) if last else None,
        size_trend=trend(seen.good),
        conditions=_conditions(seen, up_to_date, _degraded(seen, up_to_date)),
    )


def unusable(observed: Observation, cause: str) -> EtcdBackupScheduleStatus:
    """Build the status of a schedule with an invalid spec. Fields about earlier backups are preserved."""
    message = f"{cause}; no backup begins until that is corrected"
    degraded = ConditionState(type="Degraded", status="True", reason="InvalidSpec", message=message)
    unknown = ConditionState(type="UpToDate", status="Unknown", reason="InvalidSpec", message=message)
    update = {
        "observed_generation": observed.schedule.metadata.generation,
        "summary": f"Invalid: {cause}",
        "next_schedule_time": None,
        "conditions": _conditions(observed, unknown, degraded),
    }
    return observed.schedule.status.model_copy(update=update)


def trend(good: tuple[Made, ...]) -> str | None:
    """Compare the newest snapshot's size with the oldest from the week before it. None with fewer than two."""
    sized = [backup for backup in good if backup.bytes]
    recent = [backup for backup in sized if timedelta() <= sized[-1].created - backup.created <= TREND]
    if len(recent) < 2:
        return None
    span = recent[-1].created - recent[0].created
    minutes = round(span.total_seconds() / 60)
    age = f"{span.days}d" if span.days else f"{minutes // 60}h" if minutes >= 60 else f"{minutes}m"
    return f"{recent[-1].bytes / recent[0].bytes - 1:+.1%} in {age}"


def _up_to_date(observed: Observation, timetable: Timetable, blocked_run: Waits | None) -> ConditionState:
    """Build the UpToDate condition, which reports whether a recent backup is available to restore."""
    stale_at = too_old_at(observed, timetable)
    limit = observed.schedule.spec.max_backup_age
    if stale_at is not None and stale_at <= observed.at:
        last = f"the last good backup is {_named(observed.good[-1])}" if observed.good else "there is no good backup"
        limit_note = f"spec.maxBackupAge is {limit}" if limit else f"{MOST_IN_VAIN} runs have brought none since"
        return ConditionState(
            type="UpToDate",
            status="False",
            reason="TooOld",
            message=f"{last}, and {limit_note}{_why_none(observed, blocked_run)}",
        )
    if not observed.good:
        message = f"there is no good backup yet{_why_none(observed, blocked_run)}"
        return ConditionState(type="UpToDate", status="Unknown", reason="NoBackupYet", message=message)
    message = f"the last good backup is {_named(observed.good[-1])}"
    return ConditionState(type="UpToDate", status="True", reason="Recent", message=message)


def _why_none(observed: Observation, blocked_run: Waits | None) -> str:
    """Return a message suffix that explains why no good backups are taken, or "" if the cause is unknown."""
    if observed.schedule.spec.suspend:
        return "; spec.suspend is true: no backup begins"
    if problem := _waiting(observed) or _failed_last(observed):
        return f"; {problem}"
    return f"; {blocked_run.why}" if blocked_run else ""


def _degraded(observed: Observation, up_to_date: ConditionState) -> ConditionState:
    """Build the Degraded condition, which is True when the user needs to act."""
    if up_to_date.status == "False":
        return ConditionState(type="Degraded", status="True", reason=up_to_date.reason, message=up_to_date.message)
    if wait_message := _waiting(observed):
        return ConditionState(type="Degraded", status="True", reason="BackupWaiting", message=wait_message)
    if failure := _failed_last(observed):
        return ConditionState(type="Degraded", status="True", reason="BackupFailed", message=failure)
    if observed.good and (last := observed.good[-1]).untried:
        message = f"EtcdBackup {last.name}: {last.untried}"
        return ConditionState(type="Degraded", status="True", reason="BackupUntried", message=message)
    return ConditionState(type="Degraded", status="False", reason="AsExpected", message="nothing needs a person")


def _waiting(observed: Observation) -> str:
    """Return why the newest backup cannot start, or "" if it has started."""
    newest = observed.running[-1] if observed.running else None
    return f"EtcdBackup {newest.name} has not begun: {newest.waiting}" if newest and newest.waiting else ""


def _failed_last(observed: Observation) -> str:
    """Return why the last finished backup is not good, or "" if it is good."""
    finished_backups = [backup for backup in observed.backups if not backup.running and not backup.going]
    return (
        f"EtcdBackup {finished_backups[-1].name} failed: {finished_backups[-1].why}"
        if finished_backups and not finished_backups[-1].good
        else ""
    )


def _summary(observed: Observation, up_to_date: ConditionState) -> str:
    state = _state(observed)
    if up_to_date.status == "False":
        return f"{state}; the last good backup is too old" if observed.good else f"{state}; there is no good backup"
    return f"{state}; the last backup failed" if _failed_last(observed) else state


def _state(observed: Observation) -> str:
    if observed.schedule.spec.suspend:
        return "Suspended"
    if not observed.running:
        return "Waiting"
    wait_message = observed.running[-1].waiting
    return f"Waiting: {wait_message}" if wait_message else "Backing up"


def _last_moment(observed: Observation) -> datetime | None:
    """Return the scheduled time of the last run. Future times come from a wrong clock and are ignored."""
    times = (observed.schedule.status.last_schedule_time, *(candidate.scheduled for candidate in observed.backups))
    return max((candidate for candidate in times if candidate is not None and candidate <= observed.at), default=None)


def _backup(backup: Made) -> BackupSummary:
    size = Quantity.from_bytes(backup.bytes) if backup.bytes else None
    return BackupSummary(name=backup.name, time=backup.created, size=size)


def _named(backup: Made) -> str:
    return f"{backup.name} of {backup.created:%Y-%m-%d %H:%M} UTC"


def _conditions(observed: Observation, *states: ConditionState) -> tuple[Condition, ...]:
    metadata = observed.schedule.metadata
    return conditions(states, observed.schedule.status.conditions, generation=metadata.generation, at=observed.at)
