"""Tests for the status of an EtcdBackupSchedule."""

from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.api.catalog import StoredPoint
from etcd_operator.controllers.schedule.plan.catalog import Pause, describe_pause
from etcd_operator.controllers.schedule.status import build_status, size_trend
from etcd_operator.core.timetable import Timetable
from support.schedules import NOW, make_backup, protected_etcd, schedule_observation


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ({}, None),
        ({0: 100}, None),
        ({0.5: 100, 0: 150}, "+50.0% in 30m"),
        ({5: 100, 3: 0, 0: 100}, "+0.0% in 5h"),
        ({5: 100, 0: 0}, None),
        ({24 * 8: 10, 24 * 7: 200, 24: 300, 0: 175}, "-12.5% in 7d"),
    ],
    ids=["none", "one", "two", "unknown size", "known size", "older than a week"],
)
def test_size_trend_compares_newest_to_oldest_within_week(sizes: dict[float, int], expected: str | None) -> None:
    assert (
        size_trend(tuple(make_backup(NOW - timedelta(hours=age), snapshot_bytes=size) for age, size in sizes.items()))
        == expected
    )


@pytest.mark.parametrize(
    ("kind", "command"), [("EtcdCluster", "restore -n ns a"), ("UnmanagedEtcd", "snapshot -n ns a a.db")]
)
def test_paused_retention_offers_a_command_that_accepts_the_kind(kind: str, command: str) -> None:
    point = StoredPoint(cluster_id="e0", last_time=NOW, time=NOW, backup="old", revision=7)
    message = describe_pause(schedule_observation(clusterRef={"kind": kind, "name": "a"}), Pause(histories=(point,)))
    assert f"`kubectl etcd {command} --schedule a --from old --at 7`" in message


@pytest.mark.parametrize(
    ("version", "is_continuous", "is_ready"), [("3.7.5", True, True), ("3.8.0", False, True), ("3.8.0", True, False)]
)
def test_schedule_is_not_ready_if_its_recording_cannot_be_replayed(
    version: str, is_continuous: bool, is_ready: bool
) -> None:
    observed = schedule_observation(make_backup(), continuous={"enabled": is_continuous}, allowUnencrypted=True)
    observed = replace(observed, cluster=protected_etcd(version=version))
    status = build_status(observed, Timetable(observed.schedule.spec.schedule, "UTC"), None)
    assert status.phase == ("Active" if is_ready else "Degraded")
    assert ("cannot replay" in (status.message or "")) is not is_ready
    assert status.next_schedule_time
