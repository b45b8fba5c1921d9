"""Which backups of a schedule have had their time.

Pure. Age is the time in which backups were made since, and not that of a clock: while they fail, or the operator is
away, the same ones stay however long that lasts, and do not all go with the first new one either. So a clock that jumps
by years deletes nothing.
"""

from collections.abc import Iterator
from datetime import timedelta

from etcd_operator.api import Retention
from etcd_operator.controllers.schedule.state.observation import Made
from etcd_operator.controllers.schedule.state.timetable import Timetable


def expired(backups: tuple[Made, ...], retention: Retention | None, timetable: Timetable) -> tuple[Made, ...]:
    """Those to be deleted, of backups in order, the oldest first; of each etcd that there was, the last good one stays.

    So does the one with the highest revision, which is another one where a clock was wrong, or an etcd has lost writes.
    An EtcdCluster that was deleted by mistake and made anew is another etcd, and empty: its backups are good as well,
    and would push out all that is worth anything. One that was made without a quorum pushes out none: its member may
    have been behind for days.
    """
    if retention is None:
        return ()
    good = [each for each in backups if each.good and not each.going]
    sure = [each for each in good if each.confirmed]
    furthest = sorted(good, key=lambda each: each.revision)
    kept = {each.name for last in (good, sure, furthest) for each in {each.etcd: each for each in last}.values()}
    # A failed lookup says nothing about the stored data, which may be the last good backup of an earlier etcd.
    kept |= {backup.name for backup in backups if backup.recreated and not backup.good}
    return tuple(
        each
        for each, newer, age in reversed(list(_aged(backups, timetable)))
        if newer and not each.running and each.name not in kept and _has_had_its_time(newer, age, retention)
    )


def _aged(backups: tuple[Made, ...], timetable: Timetable) -> Iterator[tuple[Made, int, timedelta]]:
    """Each backup, the newest first, with how many good ones came after it, and its age.

    Between two good ones no more time counts than is between two runs: the longest such pause that was met so far.
    """
    newer, passed, pause = 0, timedelta(), timedelta()
    after: Made | None = None
    for each in reversed(backups):
        age = passed
        if after is not None:
            between = max(after.created - each.created, timedelta())
            if between > pause:
                pause = max(pause, timetable.pause(each.scheduled))
            age += min(between, pause)
        yield each, newer, age
        if each.good and each.confirmed and not each.going:
            newer, passed, after = newer + 1, age, each


def _has_had_its_time(newer: int, age: timedelta, retention: Retention) -> bool:
    """Whether all that is said of how long backups stay is fulfilled; newer: so many good ones came after it."""
    enough = retention.keep_last is None or newer >= retention.keep_last
    old = retention.max_age is None or age.total_seconds() > retention.max_age.total_seconds()
    return enough and old
