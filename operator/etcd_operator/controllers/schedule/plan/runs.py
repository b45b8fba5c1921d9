"""Decides when a schedule's next backup starts.

Past runs are known only from the API server: the existing EtcdBackups and `status.lastScheduleTime`.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.controllers.schedule.state.observation import CLOCKS_DIFFER, Made, Observation
from etcd_operator.controllers.schedule.state.timetable import Timetable

#: Without `spec.maxBackupAge`, a schedule is overdue after this many consecutive runs without a good backup.
MOST_IN_VAIN = 3
#: Every schedule runs at least once in this period, except schedules for leap days.
A_YEAR = timedelta(days=366)


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """A backup to start now, with its scheduled time and the unfinished backups that it replaces."""

    moment: datetime
    replaces: tuple[Made, ...] = ()


@dataclass(frozen=True, slots=True)
class Waits:
    """A run that is due but is delayed or skipped."""

    why: str


def due(observed: Observation, timetable: Timetable) -> Run | Waits | None:
    """Return the run that is due, or None. If several runs were missed, only the latest is due."""
    spec, until = observed.schedule.spec, observed.at - observed.delay
    run_time = None if spec.suspend else timetable.last(_handled(observed), until)
    if run_time is None:
        return None
    if spec.starting_deadline and (until - run_time).total_seconds() > spec.starting_deadline.total_seconds():
        return Waits(f"the run of {run_time:%Y-%m-%d %H:%M} UTC was left out: spec.startingDeadline was over")
    return _beside(observed.running, run_time, spec.concurrency_policy)


def _beside(running: tuple[Made, ...], run_time: datetime, policy: str) -> Run | Waits:
    """Apply `spec.concurrencyPolicy` to a due run.

    A backup that is still waiting to start is replaced under every policy. It could otherwise wait forever because of
    a mistake that has since been corrected in the schedule.
    """
    active = [backup for backup in running if not backup.waiting]
    if not active or policy == "Allow":
        return Run(moment=run_time, replaces=tuple(backup for backup in running if backup.waiting))
    names = ", ".join(backup.name for backup in active)
    if policy == "Forbid":
        return Waits(f"the next backup waits for {names}")
    if any(backup.replaces for backup in active):
        return Waits(f"the next backup waits for {names}, which took the place of one that had not ended either")
    return Run(moment=run_time, replaces=running)


def _handled(observed: Observation) -> datetime:
    """Return the time up to which all runs are handled. Future times come from a wrong clock and are ignored."""
    start = observed.schedule.metadata.creation_timestamp or observed.at
    # The operator's clock may be permanently behind. That must not delay backups.
    if start > observed.at + CLOCKS_DIFFER:
        start = observed.at - A_YEAR
    times = (start, observed.schedule.status.last_schedule_time, *(time.scheduled for time in observed.backups))
    return max((time for time in times if time is not None and time <= observed.at), default=observed.at)


def too_old_at(observed: Observation, timetable: Timetable) -> datetime | None:
    """Return when the last good backup becomes or became too old, or None if it never does.

    Without a good backup, the schedule's creation time is used. Backups dated in the future are ignored, because their
    age is unknown. Without `spec.maxBackupAge`, an unfinished run counts as failed when the next run is due.
    """
    times = [backup.created for backup in observed.good if backup.created <= observed.at + CLOCKS_DIFFER]
    start = times[-1] if times else observed.schedule.metadata.creation_timestamp or observed.at
    if limit := observed.schedule.spec.max_backup_age:
        return start + timedelta(seconds=limit.total_seconds())
    later_backups = [
        backup
        for backup in observed.backups
        if start < backup.created <= observed.at + CLOCKS_DIFFER and not backup.going
    ]
    if sum(not backup.running for backup in later_backups) >= MOST_IN_VAIN:
        return observed.at
    run_time: datetime | None = start
    for _ in range(MOST_IN_VAIN + 1):
        run_time = timetable.next(run_time) if run_time else None
    return run_time


def coming(observed: Observation, timetable: Timetable) -> datetime | None:
    """Return the scheduled time of the next run, or None if the schedule is suspended or has no more runs."""
    return (
        None
        if observed.schedule.spec.suspend
        else timetable.next(max(_handled(observed), observed.at - observed.delay))
    )


def next_look(observed: Observation, timetable: Timetable) -> float | None:
    """Return the seconds until the next run starts or the last backup becomes too old. None if neither is ahead."""
    run_time, stale_at = coming(observed, timetable), too_old_at(observed, timetable)
    deadlines = [
        time for time in (run_time and run_time + observed.delay, stale_at) if time is not None and time > observed.at
    ]
    # Add a margin so that the deadline has passed when the reconcile runs.
    return (min(deadlines) - observed.at).total_seconds() + 0.01 if deadlines else None
