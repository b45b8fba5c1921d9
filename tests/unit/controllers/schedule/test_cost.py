"""Planning runs on the event loop that also renews the Lease, so its work must be linear in the number of backups."""

import cProfile
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.schedule.plan.rules import (
    bases_to_release,
    expire_backup,
    obsolete_backups,
    plan_run,
    release_segments,
    validated_timetable,
)
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.controllers.schedule.status import build_status
from etcd_operator.core.store.key_ages import KeyAges
from support.schedules import NOW, backup_series
from unit.controllers.schedule.world import patched, recording_until


def long_history(count: int, changes: dict[str, Any]) -> Observation:
    """Observe hourly backups just after a switch to tiers. Every second backup has the changes."""
    backups, ages = [], KeyAges.of([1])
    for index, backup in enumerate(backup_series(count, every=timedelta(hours=1), last=NOW, etcd_version="3.6.0")):
        own = changes if index % 2 == 0 else {}
        backups.append(replace(backup, revision=100 + index, contents=replace(backup.contents, key_ages=ages), **own))
    spec = {"schedule": "@hourly", "tieredRetention": {"keepDaily": 2}, "continuous": {"window": "2h"}}
    return patched(recording_until(100 + count, *backups), spec=spec)


def count_calls(observed: Observation) -> int:
    """Count the function calls, including comparisons of backups, to plan a run, a deletion, a release and a status."""
    timetable = validated_timetable(observed.schedule)
    with cProfile.Profile() as profile:
        plan_run(observed, timetable)
        obsolete, released = obsolete_backups(observed, timetable), bases_to_release(observed, timetable)
        expire_backup(observed, obsolete[0], obsolete)
        release_segments(observed, released[0], released)
        build_status(observed, timetable, None)
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"is_extra": True},
        {"good": False, "terminating": True, "deletion_blocked": True, "settings_digest": "earlier"},
    ],
    ids=["scheduled", "extra bases", "blocked deletions"],
)
def test_work_grows_no_faster_than_the_history(changes: dict[str, Any]) -> None:
    count_calls(long_history(20, changes))  # The first call also builds Pydantic's models.
    short, medium, long = (count_calls(long_history(count, changes)) for count in (100, 200, 300))
    assert long - medium == pytest.approx(medium - short, rel=0.02)
