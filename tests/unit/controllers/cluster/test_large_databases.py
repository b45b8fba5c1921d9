"""A member that needs minutes for its data is reported as busy, and is neither restarted nor given up."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.prober import Prober
from etcd_operator.controllers.cluster.controller.disk_monitor import SAMPLE_INTERVAL, DiskMonitor
from etcd_operator.controllers.cluster.operations.healing.grace_period import remediation_due_at
from etcd_operator.controllers.cluster.operations.recovery.preconditions import quorum_loss_advice
from etcd_operator.controllers.cluster.operations.restore.progress import is_in_cutover
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.fleet import rollout_timeout
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.expected_outages import is_outage_planned
from etcd_operator.core.etcd.model import MemberMetrics, Timings
from etcd_operator.core.kube.names import Manifest
from support.builders import NOW, answer, edited, make_applied, make_state, member_id, no_response, observation
from support.plans import plan_for
from support.status import status_for
from unit.controllers.cluster.operations.builders import apply_next_plan, with_changed_option
from unit.controllers.cluster.operations.healing.builders import with_unhealthy_interval, with_unhealthy_member
from unit.controllers.cluster.operations.restore.builders import restored

GIB = 2**30


def large_cluster(size_bytes: int = 6 * GIB) -> Observation:
    observed, applied = observation(options={"quotaBackendBytes": "8Gi"}), make_applied()
    sizes: dict[str, Any] = {"db_size": size_bytes, "db_size_in_use": size_bytes}
    return replace(observed, answers={name: answer(applied, name, **sizes) for name in observed.answers})


def before_startup_probe(observed: Observation, member: str = "a-1", *, minutes: int = 60) -> Observation:
    """Let the member load its database, which it began `minutes` ago."""

    def edit(pod: Manifest) -> None:
        pod["status"]["containerStatuses"][0]["started"] = False

    created = (NOW - timedelta(minutes=minutes)).isoformat()
    return edited(with_unhealthy_member(observed, member, created=created), "pods", member, edit)


def hung(observed: Observation) -> Observation:
    """Let a-1 stop responding after it was ready."""

    def edit(pod: Manifest) -> None:
        pod["status"]["conditions"][0]["lastTransitionTime"] = (NOW - timedelta(minutes=30)).isoformat()

    return edited(with_unhealthy_member(observed), "pods", "a-1", edit)


def all_loading(observed: Observation, minutes: int) -> Observation:
    for member in ("a-0", "a-1", "a-2"):
        observed = before_startup_probe(observed, member, minutes=minutes)
    return observed


def lagging(observed: Observation) -> Observation:
    """Let a-1 respond again, but lack many entries."""
    leader = answer(make_applied(), "a-0", raft_index=10**6, raft_applied_index=10**6, db_size=6 * GIB)
    behind = replace(answer(make_applied(), "a-1"), linearizable=False, error=no_response().error)
    return replace(hung(observed), answers={**observed.answers, "a-0": leader, "a-1": behind})


async def with_samples(observed: Observation, *samples: dict[str, Any] | None) -> Observation:
    """Let a-1 be silent while the operator reads these metrics from it, one after the other. None is a timeout."""
    observed, monitor = hung(observed), DiskMonitor()
    for number, fields in enumerate(samples, 1 - len(samples)):
        metrics = MemberMetrics(
            member_id=member_id(make_applied(), "a-1"),
            has_leader=True,
            log_syncs=Timings(),
            database_commits=Timings(),
            **(fields or {}),
        )
        result = {} if fields is None else {"a-1": metrics}

        async def read(_: Mapping[str, str], result: dict[str, MemberMetrics] = result) -> dict[str, MemberMetrics]:
            return result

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
        ([receiving(3 * GIB), None], "snapshot (50%)."),
        ([receiving(3 * GIB), *[None] * 8], "failed its health check: the request timed out."),
    ],
    ids=["new pod", "old pod", "recreated pod", "unknown start", "no counter", "applying", "ended", "busy", "frozen"],
)
async def test_status_tells_a_snapshot_transfer_from_a_failure(samples: list[Any], expected: str) -> None:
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
    observed = with_unhealthy_interval(hung(large_cluster()), since=NOW - timedelta(minutes=3))
    assert plan_for(observed).rule == "restart_hung_member"


@pytest.mark.parametrize(("minutes", "is_due"), [(10, False), (40, True)])
@pytest.mark.parametrize("condition", [lagging, with_unhealthy_member], ids=["lagging", "not ready yet"])
def test_member_keeps_its_time_after_it_has_loaded_the_data(
    condition: Callable[[Observation], Observation], minutes: int, is_due: bool
) -> None:
    state = make_state(with_unhealthy_interval(condition(large_cluster()), since=NOW - timedelta(minutes=minutes)))
    due_at = remediation_due_at(state, state.membership.members[1])
    assert due_at is not None
    assert (due_at <= NOW) == is_due


@pytest.mark.parametrize(("minutes", "is_expected"), [(30, True), (40, False)])
def test_no_recovery_is_offered_while_the_members_load_their_data(minutes: int, is_expected: bool) -> None:
    advice = quorum_loss_advice(make_state(all_loading(large_cluster(), minutes)))
    assert ("returns without a recovery" in (advice or "")) == is_expected


@pytest.mark.parametrize(("minutes", "is_expected"), [(10, True), (12, False)])
def test_restored_members_that_never_finish_loading_are_reported(minutes: int, is_expected: bool) -> None:
    observed = all_loading(restored(since=(NOW - timedelta(minutes=minutes)).isoformat()), minutes)
    assert is_in_cutover(make_state(observed)) == is_expected


@pytest.mark.parametrize(("minutes", "is_planned"), [(5, True), (40, False)])
def test_rolling_restart_is_not_degraded_while_a_member_loads(minutes: int, is_planned: bool) -> None:
    observed = with_changed_option()
    for _ in range(2):  # These plans update the file of a-1, and the pod template.
        observed = apply_next_plan(observed)
    state = make_state(before_startup_probe(observed, minutes=minutes))
    assert is_outage_planned(state, state.membership.members[1]) == is_planned


@pytest.mark.parametrize(("size_bytes", "minutes"), [(2**20, 15), (6 * GIB, 90)])
def test_time_for_an_operator_rollout_grows_with_the_data(size_bytes: int, minutes: int) -> None:
    assert rollout_timeout(status_for(make_state(large_cluster(size_bytes)))) == timedelta(minutes=minutes)


@pytest.mark.parametrize(("quota", "minutes"), [("2Gi", 10), ("8Gi", 34)])
def test_startup_probe_grows_with_the_quota(quota: str, minutes: int) -> None:
    (etcd,) = stateful_set(make_applied(options={"quotaBackendBytes": quota}))["spec"]["template"]["spec"]["containers"]
    assert etcd["startupProbe"]["periodSeconds"] * etcd["startupProbe"]["failureThreshold"] == 60 * minutes
