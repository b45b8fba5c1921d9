"""Tests for backup retention."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.api.schedule import Retention
from etcd_operator.controllers.schedule.plan.backups import parse_backup_record, sort_backups
from etcd_operator.controllers.schedule.plan.expiry import expiry_run
from etcd_operator.controllers.schedule.plan.rules import active_limits
from etcd_operator.controllers.schedule.state.observation import BackupRecord
from etcd_operator.core.store.retention import expired_backups as expired_by
from etcd_operator.core.store.succession import Succession
from etcd_operator.core.timetable import Timetable
from support.backups import raw_backup
from support.schedules import NOW, backup_series, make_backup, schedule_observation

LAST_3 = Retention(keep_last=3)
AN_HOUR = Retention.model_validate({"maxAge": "1h"})
BOTH = Retention.model_validate({"keepLast": 3, "maxAge": "2h"})


HALF_HOURS = Timetable("*/30 * * * *", "UTC")


def expired(backups: tuple[BackupRecord, ...], retention: Retention | None) -> tuple[BackupRecord, ...]:
    limits = active_limits(schedule_observation(retention=retention))
    return expired_by(backups, limits, HALF_HOURS, Succession()) if limits else ()


def names(backups: tuple[BackupRecord, ...]) -> list[str]:
    return [item.name[-4:] for item in backups]


@pytest.mark.parametrize(
    ("retention", "gone"),
    [
        (None, []),
        (LAST_3, ["0631", "0701", "0731"]),
        (AN_HOUR, ["0631", "0701", "0731"]),
        (BOTH, ["0631"]),
        (Retention.model_validate({"keepLast": 3, "maxAge": "336h"}), []),
        (Retention.model_validate({"keepLast": 48, "maxAge": "1h"}), []),
    ],
)
def test_backup_expires_only_when_all_limits_are_exceeded(retention: Retention | None, gone: list[str]) -> None:
    assert names(expired(backup_series(6), retention)) == gone


def test_failed_backups_do_not_expire_good_ones() -> None:
    failed = tuple(make_backup(NOW + timedelta(days=day), state="failed") for day in range(1, 60))
    assert expired((*backup_series(3), *failed), LAST_3) == ()
    assert expired((*backup_series(3), *failed), AN_HOUR) == ()


def test_old_failed_backups_expire() -> None:
    backups = (make_backup(NOW - timedelta(hours=9), state="failed"), *backup_series(3))
    assert names(expired(backups, LAST_3)) == ["0001"]


def test_running_backup_never_expires() -> None:
    assert expired((make_backup(NOW - timedelta(hours=9), state="running"), *backup_series(6)), LAST_3)[
        0
    ].name.endswith("0631")


def test_last_backup_before_a_restore_is_retained() -> None:
    former, restored = (
        backup_series(4, last=NOW - timedelta(days=9), timeline_id="former"),
        backup_series(6, timeline_id="restored"),
    )
    gone = expired((*former, *restored), LAST_3)
    assert former[-1] not in gone
    assert set(former[:-1]) < set(gone)


def test_backup_without_quorum_expires_no_others_and_is_kept_while_newest() -> None:
    backups = (*backup_series(2), make_backup(NOW + timedelta(hours=1), confirmed=False))
    assert expired(backups, Retention(keep_last=1)) == backups[:1]
    later = (*backups, make_backup(NOW + timedelta(hours=2)))
    assert expired(later, Retention(keep_last=1)) == later[:3]
    assert expired(backups[2:], Retention(keep_last=1)) == ()


def test_clock_jump_does_not_expire_all_backups() -> None:
    """A long operator outage has the same effect. The first new backup must not expire all earlier ones."""
    jumped = (*backup_series(48, last=NOW.replace(minute=0)), make_backup(NOW + timedelta(days=2000)))
    for age, gone in (("24h", 0), ("23h", 2), ("1h", 46)):
        assert len(expired(jumped, Retention.model_validate({"maxAge": age}))) == gone


@pytest.mark.parametrize("retention", [LAST_3, AN_HOUR, BOTH])
def test_future_dated_backups_do_not_expire_newer_ones(retention: Retention) -> None:
    ahead, since = backup_series(5, last=NOW + timedelta(days=2000)), backup_series(4)
    backups = sort_backups((*since, *ahead), NOW)
    assert backups == (*ahead, *since)
    kept = [item for item in backups if item not in expired(backups, retention)]
    assert tuple(kept[-3:]) == since[-3:]


states = st.sampled_from(["good", "failed", "running"])
histories = st.lists(
    st.tuples(st.integers(0, 10_000), states, st.sampled_from("xy")), max_size=40, unique_by=lambda x: x[0]
)
retentions = st.one_of(
    st.builds(Retention, keep_last=st.integers(1, 10)),
    st.integers(1, 5000).map(lambda minutes: Retention.model_validate({"maxAge": f"{minutes}m"})),
    st.tuples(st.integers(1, 10), st.integers(1, 5000)).map(
        lambda both: Retention.model_validate({"keepLast": both[0], "maxAge": f"{both[1]}m"})
    ),
)


@given(histories, retentions)
def test_each_cluster_always_retains_a_good_backup(history: list[tuple[int, str, str]], retention: Retention) -> None:
    backups = tuple(
        make_backup(NOW + timedelta(minutes=minutes), state=state, timeline_id=etcd)
        for minutes, state, etcd in sorted(history)
    )
    good = [item for item in backups if item.good]
    gone = expired(backups, retention)
    kept = [item for item in good if item not in gone]
    assert kept[-1:] == good[-1:]
    assert {item.timeline_id for item in kept} == {item.timeline_id for item in good}
    assert len(kept) >= min(len(good), retention.keep_last or 1)
    assert not any(item.running for item in gone)
    # Retention is idempotent.
    assert expired(tuple(item for item in backups if item not in gone), retention) == ()


@pytest.mark.merge
@given(st.lists(st.tuples(st.integers(-5000, 5000), st.integers(-5000, 5000)), min_size=1, max_size=20), retentions)
def test_highest_revision_is_retained_despite_clock_skew(clocks: list[tuple[int, int]], retention: Retention) -> None:
    """Each pair holds two offsets in days: the backup's creation timestamp and the operator's clock."""
    existing = [
        make_backup(NOW + timedelta(days=days), name=f"a-{number}", revision=number + 1)
        for number, (days, _) in enumerate(clocks)
    ]
    newest, most = existing[-1], min(len(existing), retention.keep_last or 1)
    for _, now in clocks:
        gone = expired(sort_backups(existing, NOW + timedelta(days=now)), retention)
        existing = [item for item in existing if item not in gone]
    assert newest in existing
    assert len(existing) >= most


@pytest.mark.parametrize("changes", [{"confirmed": False}, {"terminating": True}, {"good": False}, {"is_extra": True}])
def test_doubtful_or_extra_backup_does_not_count_toward_keep_last(changes: dict[str, Any]) -> None:
    oldest, second, *others = backup_series(4)
    assert expired((oldest, second, *others), LAST_3) == (oldest,)
    assert expired((oldest, replace(second, **changes), *others), LAST_3) == ()


@pytest.mark.parametrize("changes", [{"confirmed": False}, {"terminating": True}, {"good": False}])
def test_doubtful_backup_does_not_replace_the_last_one_of_an_earlier_cluster(changes: dict[str, Any]) -> None:
    first, second = backup_series(2, last=NOW - timedelta(days=1), timeline_id="e0")
    assert first in expired((first, second, *backup_series(3)), LAST_3)
    assert first not in expired((first, replace(second, **changes), *backup_series(3)), LAST_3)


def test_backup_does_not_age_out_without_a_newer_scheduled_one() -> None:
    assert expired(backup_series(6), AN_HOUR)
    assert not expired(backup_series(6, is_extra=True), AN_HOUR)


@pytest.mark.parametrize(("verified", "is_good"), [("Checksum", True), ("None", False), (None, False)])
def test_backup_is_good_only_if_it_was_verified(verified: str | None, is_good: bool) -> None:
    assert parse_backup_record(raw_backup() | {"status": {"phase": "Completed", "verified": verified}}).good == is_good


@pytest.mark.parametrize(("revision", "is_replaced"), [(0, True), (7, False)])
def test_running_backup_that_has_stored_data_is_not_replaced(revision: int, is_replaced: bool) -> None:
    running = make_backup(state="running", revision=revision)
    successor = make_backup(NOW, state="running", replaces=frozenset({running.name}))
    assert bool(schedule_observation(running, successor).replaced_backups) == is_replaced


@pytest.mark.merge
def test_argument_of_the_expiry_pod_fits_for_the_most_backups_that_a_rule_can_keep() -> None:
    series = backup_series(10000, has_released_segments=True)
    backups = [replace(item, contents=replace(item.contents, keys=0)) for item in series]
    observed = schedule_observation(*backups, retention={"keepLast": 10000}, continuous={"window": "1d"})
    assert max(map(len, expiry_run(observed, ()).task.arguments)) < 128 * 1024  # The limit of Linux.
