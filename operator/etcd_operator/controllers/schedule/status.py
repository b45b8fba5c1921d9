"""The status of an EtcdBackupSchedule, from one observation.

Pure. Nothing in it changes with time alone but what a person must hear of.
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
    """Everything that was observed of a schedule whose spec can be used."""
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


def unusable(observed: Observation, why: str) -> EtcdBackupScheduleStatus:
    """What is told while no backup can begin; what there is already stays told."""
    message = f"{why}; no backup begins until that is corrected"
    told = ConditionState(type="Degraded", status="True", reason="InvalidSpec", message=message)
    unknown = ConditionState(type="UpToDate", status="Unknown", reason="InvalidSpec", message=message)
    update = {
        "observed_generation": observed.schedule.metadata.generation,
        "summary": f"Invalid: {why}",
        "next_schedule_time": None,
        "conditions": _conditions(observed, unknown, told),
    }
    return observed.schedule.status.model_copy(update=update)


def trend(good: tuple[Made, ...]) -> str | None:
    """How the size of the newest snapshot compares to that of one a week before, or the oldest since then."""
    sized = [each for each in good if each.bytes]
    since = [each for each in sized if timedelta() <= sized[-1].created - each.created <= TREND]
    if len(since) < 2:
        return None
    span = since[-1].created - since[0].created
    minutes = round(span.total_seconds() / 60)
    age = f"{span.days}d" if span.days else f"{minutes // 60}h" if minutes >= 60 else f"{minutes}m"
    return f"{since[-1].bytes / since[0].bytes - 1:+.1%} in {age}"


def _up_to_date(observed: Observation, timetable: Timetable, waits: Waits | None) -> ConditionState:
    """Whether an etcd that is lost now would come back as it was not long ago."""
    old = too_old_at(observed, timetable)
    limit = observed.schedule.spec.max_backup_age
    if old is not None and old <= observed.at:
        last = f"the last good backup is {_named(observed.good[-1])}" if observed.good else "there is no good backup"
        allowed = f"spec.maxBackupAge is {limit}" if limit else f"{MOST_IN_VAIN} runs have brought none since"
        return ConditionState(
            type="UpToDate",
            status="False",
            reason="TooOld",
            message=f"{last}, and {allowed}{_why_none(observed, waits)}",
        )
    if not observed.good:
        message = f"there is no good backup yet{_why_none(observed, waits)}"
        return ConditionState(type="UpToDate", status="Unknown", reason="NoBackupYet", message=message)
    message = f"the last good backup is {_named(observed.good[-1])}"
    return ConditionState(type="UpToDate", status="True", reason="Recent", message=message)


def _why_none(observed: Observation, waits: Waits | None) -> str:
    """What keeps good backups from coming, as far as it is known."""
    if observed.schedule.spec.suspend:
        return "; spec.suspend is true: no backup begins"
    if problem := _waiting(observed) or _failed_last(observed):
        return f"; {problem}"
    return f"; {waits.why}" if waits else ""


def _degraded(observed: Observation, up_to_date: ConditionState) -> ConditionState:
    """Whether a person is needed."""
    if up_to_date.status == "False":
        return ConditionState(type="Degraded", status="True", reason=up_to_date.reason, message=up_to_date.message)
    if waiting := _waiting(observed):
        return ConditionState(type="Degraded", status="True", reason="BackupWaiting", message=waiting)
    if failed := _failed_last(observed):
        return ConditionState(type="Degraded", status="True", reason="BackupFailed", message=failed)
    if observed.good and (last := observed.good[-1]).untried:
        message = f"EtcdBackup {last.name}: {last.untried}"
        return ConditionState(type="Degraded", status="True", reason="BackupUntried", message=message)
    return ConditionState(type="Degraded", status="False", reason="AsExpected", message="nothing needs a person")


def _waiting(observed: Observation) -> str:
    """What keeps the newest backup from beginning; empty where it has begun."""
    newest = observed.running[-1] if observed.running else None
    return f"EtcdBackup {newest.name} has not begun: {newest.waiting}" if newest and newest.waiting else ""


def _failed_last(observed: Observation) -> str:
    """Why the last backup that ended is not good; empty where it is."""
    ended = [each for each in observed.backups if not each.running and not each.going]
    return f"EtcdBackup {ended[-1].name} failed: {ended[-1].why}" if ended and not ended[-1].good else ""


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
    waiting = observed.running[-1].waiting
    return f"Waiting: {waiting}" if waiting else "Backing up"


def _last_moment(observed: Observation) -> datetime | None:
    """What the last run was for; a moment that is yet to come was a wrong clock's."""
    moments = (observed.schedule.status.last_schedule_time, *(each.scheduled for each in observed.backups))
    return max((each for each in moments if each is not None and each <= observed.at), default=None)


def _backup(each: Made) -> BackupSummary:
    size = Quantity.from_bytes(each.bytes) if each.bytes else None
    return BackupSummary(name=each.name, time=each.created, size=size)


def _named(each: Made) -> str:
    return f"{each.name} of {each.created:%Y-%m-%d %H:%M} UTC"


def _conditions(observed: Observation, *told: ConditionState) -> tuple[Condition, ...]:
    metadata = observed.schedule.metadata
    return conditions(told, observed.schedule.status.conditions, generation=metadata.generation, at=observed.at)
