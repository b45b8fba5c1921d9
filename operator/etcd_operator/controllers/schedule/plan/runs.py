"""When a schedule's next backup begins, and what it waits for.

Pure. Nothing is remembered but what the API server has: the moments for which there are EtcdBackups, and the last one
that the status told.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.controllers.schedule.state.observation import CLOCKS_DIFFER, Made, Observation
from etcd_operator.controllers.schedule.state.timetable import Timetable

#: So many runs in a row without a good backup are too many, where the user set no limit.
MOST_IN_VAIN = 3
#: Every schedule has had a moment within that time, but for those of leap days.
A_YEAR = timedelta(days=366)


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """A backup that is to begin now, for that moment, in the place of those."""

    moment: datetime
    replaces: tuple[Made, ...] = ()


@dataclass(frozen=True, slots=True)
class Waits:
    """A backup that is due and does not begin yet, or not any more; why."""

    why: str


def due(observed: Observation, timetable: Timetable) -> Run | Waits | None:
    """What is to begin now: one run however many were missed, for the last of their moments."""
    spec, until = observed.schedule.spec, observed.at - observed.delay
    moment = None if spec.suspend else timetable.last(_handled(observed), until)
    if moment is None:
        return None
    if spec.starting_deadline and (until - moment).total_seconds() > spec.starting_deadline.total_seconds():
        return Waits(f"the run of {moment:%Y-%m-%d %H:%M} UTC was left out: spec.startingDeadline was over")
    return _beside(observed.running, moment, spec.concurrency_policy)


def _beside(running: tuple[Made, ...], moment: datetime, policy: str) -> Run | Waits:
    """The run, judged by those that have not ended.

    One that only waits goes whatever the policy: what it waits for may have been corrected in the schedule since, and
    never comes.
    """
    at_work = [each for each in running if not each.waiting]
    if not at_work or policy == "Allow":
        return Run(moment=moment, replaces=tuple(each for each in running if each.waiting))
    names = ", ".join(each.name for each in at_work)
    if policy == "Forbid":
        return Waits(f"the next backup waits for {names}")
    if any(each.replaces for each in at_work):
        return Waits(f"the next backup waits for {names}, which took the place of one that had not ended either")
    return Run(moment=moment, replaces=running)


def _handled(observed: Observation) -> datetime:
    """Up to when nothing is missed. Times that are yet to come are a wrong clock's, and count for nothing."""
    begun = observed.schedule.metadata.creation_timestamp or observed.at
    if (
        begun > observed.at + CLOCKS_DIFFER
    ):  # the operator's clock is behind, and may stay so: that is no reason to wait
        begun = observed.at - A_YEAR
    known = (begun, observed.schedule.status.last_schedule_time, *(each.scheduled for each in observed.backups))
    return max((each for each in known if each is not None and each <= observed.at), default=observed.at)


def too_old_at(observed: Observation, timetable: Timetable) -> datetime | None:
    """When the last good backup is, or was, older than it may be; the schedule's own age counts where there is none.

    How old one is whose time is yet to come nobody knows: the last before it counts. Where the user set no limit, a run
    that has neither failed nor succeeded counts as one in vain when the next one is due.
    """
    times = [each.created for each in observed.good if each.created <= observed.at + CLOCKS_DIFFER]
    begun = times[-1] if times else observed.schedule.metadata.creation_timestamp or observed.at
    if limit := observed.schedule.spec.max_backup_age:
        return begun + timedelta(seconds=limit.total_seconds())
    since = [
        each for each in observed.backups if begun < each.created <= observed.at + CLOCKS_DIFFER and not each.going
    ]
    if sum(not each.running for each in since) >= MOST_IN_VAIN:
        return observed.at
    moment: datetime | None = begun
    for _ in range(MOST_IN_VAIN + 1):
        moment = timetable.next(moment) if moment else None
    return moment


def coming(observed: Observation, timetable: Timetable) -> datetime | None:
    """The moment of the next run; `None` where none is to come."""
    return (
        None
        if observed.schedule.spec.suspend
        else timetable.next(max(_handled(observed), observed.at - observed.delay))
    )


def next_look(observed: Observation, timetable: Timetable) -> float | None:
    """Seconds until time alone changes something; `None` where it never does."""
    moment, old = coming(observed, timetable), too_old_at(observed, timetable)
    moments = [each for each in (moment and moment + observed.delay, old) if each is not None and each > observed.at]
    # A little later, as a moment is over only then.
    return (min(moments) - observed.at).total_seconds() + 0.01 if moments else None
