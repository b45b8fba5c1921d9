"""After an operator upgrade, clusters restart in order and within the limit, and only after their status says so."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.state.fleet import PLACE_TIMEOUT, ROLLOUT_TIMEOUT
from etcd_operator.core.kube import names as n
from etcd_operator.runtime.controller import Key
from model.scenarios.builders import MEMORY, condition, run, run_until, spec, steady_cluster
from model.simulator.fleet import Fleet
from model.simulator.operator import Fault
from model.simulator.world import World
from support.fakes.upgrades import break_member_pod, change_member_config, change_member_pod

CURRENT, PENDING, FAILED = "TemplatesCurrent", "RolloutPending", "RolloutFailed"
IN_PROGRESS, DEFERRED = "RolloutInProgress", "RolloutDeferred"


class Scenario(Fleet):
    """A fleet that records its rollouts. It reconciles in reverse order, so that luck cannot produce the right one."""

    def __init__(self, **specs: EtcdClusterSpec) -> None:
        super().__init__(specs)
        self.start_order: list[str] = []
        self.most_started = 0
        self.writes: list[str] = []
        self.fault: Fault | None = None
        #: Clusters that the operator cannot reconcile.
        self.neglected: set[str] = set()
        self._initial_pods = {name: pod_uids(world) for name, world in self.worlds.items()}

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            for name in sorted(self.worlds.keys() - self.neglected, reverse=True):
                self.writes += self.reconcile(name, {1: self.fault} if self.fault else None)
                started = [name for name, world in self.worlds.items() if "startedAt" in rollout(world)]
                self.start_order += [name for name in started if name not in self.start_order]
                self.most_started = max(self.most_started, len(started))
            self.tick()

    def run_until(self, **reasons: str) -> None:
        """Run at least one second, and until these clusters have these reasons in their UpToDate conditions."""
        for _ in range(300):
            self.run(1)
            if reasons.items() <= self.reasons.items():
                return
        raise AssertionError(f"expected {reasons}, got {self.reasons}")

    @property
    def reasons(self) -> dict[str, str]:
        return {name: condition(world, "UpToDate")["reason"] for name, world in self.worlds.items() if world.cluster}

    @property
    def replaced_pods(self) -> dict[str, int]:
        return {name: len(self._initial_pods[name] - pod_uids(world)) for name, world in self.worlds.items()}

    def message(self, name: str) -> str:
        return condition(self.worlds[name], "UpToDate")["message"]

    def annotate(self, name: str, key: str, value: str = "") -> None:
        """Annotate a cluster, by default with the revision of its rollout."""
        world = self.worlds[name]
        world.edit("EtcdCluster", "a", {"metadata": {"annotations": {key: value or rollout(world)["id"]}}})


Start = Callable[..., Scenario]


@pytest.fixture
def start() -> Iterator[Start]:
    scenarios = []

    def start_scenario(**specs: EtcdClusterSpec) -> Scenario:
        scenarios.append(Scenario(**specs))
        return scenarios[-1]

    yield start_scenario
    for scenario in scenarios:
        scenario.close()


def pod_uids(world: World) -> set[str]:
    return {pod["metadata"]["uid"] for pod in world.store.all("Pod")}


def rollout(world: World) -> dict[str, Any]:
    return dict((world.cluster or {}).get("status", {}).get("operatorRollout", {}))


def pods_with_new_template(world: World) -> int:
    return sum("terminationMessagePath" in pod["spec"]["containers"][0] for pod in world.store.all("Pod"))


def files_with_new_config(world: World) -> int:
    return sum(
        "interval: 6000000000" in text for text in (world.store.get("ConfigMap", "a-config") or {})["data"].values()
    )


@pytest.mark.parametrize(
    "fault",
    [pytest.param(None, marks=pytest.mark.slow), "crash after", pytest.param("fail after", marks=pytest.mark.slow)],
)
def test_clusters_restart_one_at_a_time_in_order(
    start: Start, monkeypatch: pytest.MonkeyPatch, fault: Fault | None
) -> None:
    fleet = start(a=spec(1), b=spec(), c=spec(1))
    fleet.annotate("b", n.ROLLOUT_ORDER, "-1")
    change_member_pod(monkeypatch)
    change_member_config(monkeypatch)
    fleet.fault = fault
    fleet.run_until(b=IN_PROGRESS)
    fleet.run_until(a=CURRENT, b=CURRENT, c=CURRENT)
    assert (fleet.start_order, fleet.most_started) == (["b", "a", "c"], 1)
    for world in fleet.worlds.values():
        assert pods_with_new_template(world) == files_with_new_config(world) == world.size
        # Writes that keep failing are reported as a failure.
        assert fault == "fail after" or not any(FAILED in event for event in world.operator.events)
    assert fault or fleet.lists == 1


def test_upgrade_without_template_change_writes_and_lists_nothing(start: Start) -> None:
    fleet = start(a=spec(tls=True), b=spec(1))
    fleet.run(5)
    assert (fleet.writes, fleet.lists, fleet.reasons) == ([], 0, {"a": CURRENT, "b": CURRENT})


@pytest.mark.slow
def test_in_memory_cluster_is_updated_without_failure(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(storage=MEMORY))
    change_member_pod(monkeypatch)
    fleet.run_until(a=CURRENT)
    assert pods_with_new_template(fleet.worlds["a"]) == 3
    assert not any(FAILED in event for event in fleet.worlds["a"].operator.events)


def test_limit_allows_concurrent_rollouts(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1), c=spec(1))
    fleet.settings = {"rollout_max_concurrent": 2}
    fleet.restart_operator()
    change_member_config(monkeypatch)
    fleet.run_until(a=CURRENT, b=CURRENT, c=CURRENT)
    assert (fleet.start_order[-1], fleet.most_started) == ("c", 2)


def test_failure_stops_the_fleet_until_the_cluster_is_skipped(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(), b=spec(1))
    break_member_pod(monkeypatch)
    fleet.run_until(a=FAILED)
    fleet.settings = {"rollout_max_concurrent": 2}
    fleet.restart_operator()
    fleet.run(15)
    assert (fleet.reasons, fleet.replaced_pods) == ({"a": FAILED, "b": PENDING}, {"a": 1, "b": 0})
    assert "failed rollout of an EtcdCluster in another namespace" in fleet.message("b")
    fleet.annotate("a", n.SKIP_ROLLOUT)
    fleet.run_until(a="RolloutSkipped", b=IN_PROGRESS)
    fleet.run(15)
    assert fleet.worlds["a"].steady_state_problem() is None
    assert fleet.replaced_pods["a"] == 1


def test_operator_rollback_repairs_the_failed_cluster(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(), b=spec(1))
    break_member_pod(monkeypatch)
    fleet.run_until(a=FAILED)
    monkeypatch.undo()
    fleet.restart_operator()
    fleet.run_until(a=CURRENT, b=CURRENT)
    assert fleet.worlds["a"].steady_state_problem() is None
    assert fleet.replaced_pods == {"a": 1, "b": 0}


@pytest.mark.slow
def test_corrected_operator_continues_the_rollout(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(), b=spec(1))
    break_member_pod(monkeypatch)
    fleet.run_until(a=FAILED)
    monkeypatch.undo()
    change_member_pod(monkeypatch)
    fleet.restart_operator()
    fleet.run_until(a=CURRENT, b=CURRENT)
    assert (fleet.replaced_pods, fleet.most_started) == ({"a": 3, "b": 1}, 1)


@pytest.mark.slow
def test_rejected_pod_is_reverted_and_stops_the_fleet(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(), b=spec(1))
    world = fleet.worlds["a"]
    world.kubernetes.admits = lambda pod: "terminationMessagePath" not in pod["spec"]["containers"][0]
    change_member_pod(monkeypatch)
    fleet.run(60)
    assert fleet.reasons == {"a": FAILED, "b": PENDING}
    assert len(world.etcd.processes) == 3
    world.kubernetes.admits = lambda pod: True
    fleet.annotate("a", n.RESTART, "again")
    fleet.run_until(a=CURRENT, b=CURRENT)


def test_manual_mode_restarts_only_the_approved_cluster(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1))
    fleet.settings = {"rollout_mode": "Manual"}
    fleet.restart_operator()
    change_member_pod(monkeypatch)
    fleet.run(5)
    assert condition(fleet.worlds["b"], "Ready")["status"] == "True"
    fleet.annotate("b", n.APPROVE_ROLLOUT)
    fleet.run_until(a="RolloutAwaitingApproval", b=CURRENT)
    assert fleet.replaced_pods == {"a": 0, "b": 1}
    # The approval does not apply to the next upgrade, and waiting costs no requests.
    change_member_config(monkeypatch)
    fleet.run(3)
    fleet.writes.clear()
    fleet.run(3)
    assert fleet.reasons["b"] == "RolloutAwaitingApproval"
    assert (fleet.writes, fleet.lists, fleet.worlds["b"].operator.kube.reads) == ([], 0, 0)


@pytest.mark.parametrize(
    "disturb",
    [
        lambda world: world.delete("Pod", "a-1"),
        lambda world: world.wipe("a-1"),
        pytest.param(lambda world: world.apply(spec(5)), marks=pytest.mark.slow),
        pytest.param(lambda world: world.delete("ConfigMap", "a-config"), marks=pytest.mark.slow),
        pytest.param(lambda world: world.delete("StatefulSet", "a"), marks=pytest.mark.slow),
    ],
    ids=["deleted pod", "lost data", "scale-up", "deleted ConfigMap", "deleted StatefulSet"],
)
def test_waiting_cluster_heals_with_its_previous_templates(
    start: Start, monkeypatch: pytest.MonkeyPatch, disturb: Callable[[World], None]
) -> None:
    fleet = start(a=spec())
    fleet.settings = {"rollout_mode": "Manual"}
    fleet.restart_operator()
    change_member_pod(monkeypatch)
    change_member_config(monkeypatch)
    world = fleet.worlds["a"]
    disturb(world)
    world.settle()
    assert pods_with_new_template(world) == files_with_new_config(world) == 0
    assert fleet.reasons == {"a": "RolloutAwaitingApproval"}


def test_requested_change_does_not_wait_for_a_stopped_fleet(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1))
    change_member_pod(monkeypatch)
    fleet.run_until(a=IN_PROGRESS)
    fleet.worlds["a"].apply(spec(1, paused=True))
    fleet.run_until(a=FAILED, b=PENDING)
    assert "spec.paused" in fleet.message("a")
    fleet.worlds["b"].apply(spec(1, options={"snapshotCount": 5}))
    fleet.run_until(a=FAILED, b=CURRENT)
    assert pods_with_new_template(fleet.worlds["b"]) == 1


def test_paused_and_broken_clusters_are_passed_over(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1), c=spec(1))
    fleet.worlds["a"].apply(spec(1, paused=True))
    fleet.worlds["b"].wipe("a-0")
    fleet.run(2)
    change_member_pod(monkeypatch)
    fleet.run_until(a=DEFERRED, b=DEFERRED, c=CURRENT)
    assert fleet.replaced_pods == {"a": 0, "b": 0, "c": 1}
    fleet.worlds["a"].apply(spec(1))
    fleet.run_until(a=CURRENT)


def test_end_of_a_rollout_queues_the_next_cluster(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1), c=spec(1))
    controller = fleet.worlds["a"].operator.controller
    first = Key("EtcdCluster", "a", "a")
    change_member_pod(monkeypatch)
    fleet.run_until(a=IN_PROGRESS)
    assert not controller.dependents(first)
    fleet.neglected = {"b", "c"}
    fleet.run_until(a=CURRENT)
    assert controller.dependents(first) == [Key("EtcdCluster", "b", "a")]
    fleet.neglected = set()
    fleet.run_until(b=IN_PROGRESS)
    assert not controller.dependents(first)


def test_cluster_that_is_not_reconciled_loses_its_place(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1))
    fleet.neglected = {"a"}
    change_member_pod(monkeypatch)
    fleet.run(5)
    assert fleet.reasons["b"] == PENDING
    fleet.tick(PLACE_TIMEOUT.total_seconds())
    fleet.run_until(b=CURRENT)


def test_abandoned_rollout_is_reported_and_ends_with_its_cluster(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1), b=spec(1))
    change_member_pod(monkeypatch)
    fleet.run_until(a=IN_PROGRESS)
    fleet.neglected = {"a"}
    fleet.restart_operator()
    fleet.tick(ROLLOUT_TIMEOUT.total_seconds())
    fleet.run(3)
    assert "failed rollout of an EtcdCluster in another namespace" in fleet.message("b")
    fleet.worlds["a"].delete("EtcdCluster", "a")
    fleet.run_until(b=CURRENT)


def test_no_rollout_starts_while_the_clusters_cannot_be_listed(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = start(a=spec(1))
    fleet.list_error = Forbidden(status=403, reason="Forbidden", message="denied")
    change_member_pod(monkeypatch)
    fleet.run(5)
    assert "cannot list the EtcdClusters" in fleet.message("a")
    assert (fleet.lists, fleet.replaced_pods) == (1, {"a": 0})
    fleet.list_error = None
    fleet.run_until(a=CURRENT)


def test_no_pod_restarts_before_the_status_is_written(monkeypatch: pytest.MonkeyPatch) -> None:
    world = steady_cluster(members=1)
    change_member_pod(monkeypatch)
    run(world, 1)
    world.operator.kube.denied["apply status"] = Forbidden(status=403, reason="Forbidden", message="denied")
    assert set(run(world, 10)) == {"apply status"}
    world.close()


def test_cluster_that_could_not_bootstrap_gets_the_corrected_template(monkeypatch: pytest.MonkeyPatch) -> None:
    break_member_pod(monkeypatch)
    world = World()
    world.apply(spec(1))
    run_until(world, lambda: bool(world.store.all("Pod")))
    monkeypatch.undo()
    world.operator.restart()
    world.settle()
    world.close()
