"""Tests for the order of operator rollouts in large fleets."""

from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.controller.polling import (
    HEALTH_CHECK_SECONDS_PER_CLUSTER,
    JITTER_FRACTION,
    MIN_HEALTH_CHECK_SECONDS,
)
from etcd_operator.controllers.cluster.state.fleet import FleetEntry, decide_turn, next_clusters
from support.builders import NOW


@pytest.mark.parametrize("size", [10, 1400, 5000])
def test_waiting_clusters_keep_their_order_between_health_checks(size: int) -> None:
    interval = (1 + JITTER_FRACTION) * (MIN_HEALTH_CHECK_SECONDS + HEALTH_CHECK_SECONDS_PER_CLUSTER * size)
    seen_at = NOW - timedelta(seconds=interval)
    fleet = {
        ("ns", str(order)): FleetEntry(phase="Queued", order=order, started_at=None, seen_at=seen_at)
        for order in range(size)
    }
    assert next_clusters(fleet, limit=2, now=NOW) == [("ns", "0"), ("ns", "1")]
    assert [decide_turn(fleet, ("ns", name), limit=2, now=NOW).may_start for name in "012"] == [True, True, False]
