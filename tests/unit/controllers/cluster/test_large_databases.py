"""A member that needs minutes for its data is reported as busy, and is neither restarted nor given up."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.prober import Prober
from etcd_operator.controllers.cluster.controller.disk_monitor import SAMPLE_INTERVAL, DiskMonitor
from etcd_operator.controllers.cluster.operations.recovery.preconditions import quorum_loss_advice
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import MemberMetrics, Timings
from etcd_operator.core.kube.names import Manifest
from support.builders import NOW, answer, edited, make_applied, make_state, member_id, observation
from support.plans import plan_for
from support.status import status_for
from unit.controllers.cluster.operations.healing.test_replacement import with_unhealthy_interval, with_unhealthy_member

GIB = 2**30


def large_cluster(size_bytes: int = 6 * GIB) -> Observation:
    observed, applied = observation(options={"quotaBackendBytes": "8Gi"}), make_applied()
    sizes: dict[str, Any] = {"db_size": size_bytes, "db_size_in_use": size_bytes}
    return replace(observed, answers={name: answer(applied, name, **sizes) for name in observed.answers})


def before_startup_probe(observed: Observation, member: str = "a-1") -> Observation:
    def edit(pod: Manifest) -> None:
        pod["status"]["containerStatuses"][0]["started"] = False

    return edited(with_unhealthy_member(observed, member), "pods", member, edit)


async def with_samples(observed: Observation, *samples: dict[str, Any]) -> Observation:
    """Let a-1 be silent while the operator reads these metrics from it, one after the other."""
    observed, monitor = with_unhealthy_member(observed), DiskMonitor()
    for number, fields in enumerate(samples):
        metrics = MemberMetrics(
            member_id=member_id(make_applied(), "a-1"),
            has_leader=True,
            log_syncs=Timings(),
            database_commits=Timings(),
            **fields,
        )

        async def read(_: Mapping[str, str], metrics: MemberMetrics = metrics) -> dict[str, MemberMetrics]:
            return {"a-1": metrics}

        prober = cast(Prober, SimpleNamespace(metrics=read))
        await monitor.sample(prober, {}, observed.answers, NOW + number * SAMPLE_INTERVAL)
    return monitor.add_to(observed)


def receiving(received_bytes: int | None) -> dict[str, Any]:
    return {"is_receiving_snapshot": True, "network_received_bytes": received_bytes}


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ([receiving(3 * GIB)], "is receiving the leader's snapshot (50%)."),
        ([{"network_received_bytes": 20 * GIB}, receiving(21 * GIB), receiving(23 * GIB)], "snapshot (50%)."),
        ([{"network_received_bytes": 20 * GIB}, receiving(3 * GIB)], "snapshot (50%)."),
        ([receiving(20 * GIB)], "is receiving the leader's snapshot."),
        ([receiving(None)], "is receiving the leader's snapshot."),
        ([{"is_applying_snapshot": True}], "is loading the leader's snapshot."),
        ([receiving(GIB), {}], "failed its health check: the request timed out."),
    ],
    ids=["new pod", "old pod", "recreated pod", "unknown start", "no counter", "applying", "ended"],
)
async def test_status_tells_a_snapshot_transfer_from_a_failure(samples: list[dict[str, Any]], expected: str) -> None:
    observed = await with_samples(large_cluster(), *samples)
    assert expected in (status_for(make_state(observed)).members[1].message or "")


@pytest.mark.parametrize(
    ("size_bytes", "minutes", "is_restarted"), [(6 * GIB, 20, False), (6 * GIB, 30, True), (2**20, 3, True)]
)
@pytest.mark.parametrize("work", ["snapshot", "startup"])
async def test_time_before_a_restart_grows_with_the_data(
    work: str, size_bytes: int, minutes: int, is_restarted: bool
) -> None:
    observed = large_cluster(size_bytes)
    observed = await with_samples(observed, receiving(0)) if work == "snapshot" else before_startup_probe(observed)
    observed = with_unhealthy_interval(observed, since=NOW - timedelta(minutes=minutes))
    assert (plan_for(observed).rule == "restart_hung_member") == is_restarted


def test_member_that_hangs_is_restarted_regardless_of_the_size() -> None:
    observed = with_unhealthy_interval(with_unhealthy_member(large_cluster()), since=NOW - timedelta(minutes=3))
    assert plan_for(observed).rule == "restart_hung_member"


def test_no_recovery_is_offered_while_the_members_load_their_data() -> None:
    observed = large_cluster()
    for member in ("a-0", "a-1", "a-2"):
        observed = before_startup_probe(observed, member)
    assert "returns without a recovery" in (quorum_loss_advice(make_state(observed)) or "")


@pytest.mark.parametrize(("quota", "minutes"), [("2Gi", 10), ("8Gi", 34)])
def test_startup_probe_grows_with_the_quota(quota: str, minutes: int) -> None:
    (etcd,) = stateful_set(make_applied(options={"quotaBackendBytes": quota}))["spec"]["template"]["spec"]["containers"]
    assert etcd["startupProbe"]["periodSeconds"] * etcd["startupProbe"]["failureThreshold"] == 60 * minutes
