"""Kills the operator at each write while it binds, rebinds, or reverts a kubeadm control plane.

The real controller runs against two fake API servers. Simulated kubelets advance one step per reconcile.
Simulated agents change manifests with the real agent's code.
"""

import itertools
from collections.abc import Callable

import pytest

from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name
from etcd_operator.core.apiserver.task import Result
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.kube.names import Manifest
from unit.controllers.binding.kubeadm_world import (
    NODES,
    CrashPoint,
    Killed,
    Scenario,
    StopCondition,
    Tenant,
    create_binding,
    delete_binding,
    is_bound,
)

MEMBERS = tuple(f"https://192.0.2.{index + 1}:3000{index}" for index in range(3))


def switch_to_member_endpoints(scenario: Scenario) -> None:
    scenario.bind(deletionPolicy="Revert", endpoints="Members")


def is_bound_to_members(scenario: Scenario) -> bool:
    return scenario.is_bound_to(*MEMBERS)


@pytest.mark.merge
@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("after", [False, True], ids=["before a write", "after a write"])
@pytest.mark.parametrize(
    ("already_bound", "begin", "done"),
    [
        (False, create_binding, is_bound),
        (True, switch_to_member_endpoints, is_bound_to_members),
        (True, delete_binding, Scenario.is_reverted),
    ],
    ids=["first rollout", "changed endpoints", "revert"],
)
def test_rollout_finishes_after_crash_at_any_write(
    monkeypatch: pytest.MonkeyPatch,
    already_bound: bool,
    begin: Callable[[Scenario], None],
    done: StopCondition,
    after: bool,
) -> None:
    initial = Scenario(monkeypatch=monkeypatch)
    if already_bound:
        create_binding(initial)
        initial.run_operator(CrashPoint(), is_bound)
    begin(initial)
    for write_index in itertools.count():
        scenario = initial.clone()
        try:
            scenario.run_operator(CrashPoint(at=write_index, after=after), done)
        except Killed:
            scenario.run_operator(CrashPoint(), done)
        else:
            break
        assert scenario.secrets() == []
    assert write_index > 3 * len(NODES), "too few writes were exercised"


class TenantWithCleaner(Tenant):
    """Deletes each pod as soon as all of its containers have exited. Any further container runs for one more tick."""

    def __init__(self) -> None:
        super().__init__()
        self.runs = 0
        self.result = Result(result="Applied")

    def tick(self) -> None:
        for node, pod in self.agents().items():
            if pod.get("status"):
                del self.objects["Pod", KUBE_SYSTEM, agent_name(node)]
        super().tick()

    def _end(self, node: str, pod: Manifest) -> None:
        self.runs += 1
        super()._end(node, pod)
        status = self.agents()[node]["status"]
        status["phase"] = "Running"
        terminated = status["containerStatuses"][0]["state"]["terminated"]
        terminated["message"] = Succeeded(self.result.model_dump(by_alias=True)).to_json()
        if len(pod["spec"]["containers"]) == 1:
            del self.objects["Pod", KUBE_SYSTEM, agent_name(node)]


def after_reconciles(count: int) -> StopCondition:
    counter = itertools.count()
    return lambda _: next(counter) == count


def test_each_agent_runs_once_despite_a_cleaner(monkeypatch: pytest.MonkeyPatch) -> None:
    tenant = TenantWithCleaner()
    scenario = Scenario(monkeypatch=monkeypatch, tenant=tenant)
    create_binding(scenario)
    scenario.run_operator(CrashPoint(), after_reconciles(40))
    assert is_bound(scenario)
    assert tenant.runs == len(NODES)


def test_agents_are_replaced_despite_a_cleaner(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch, tenant=TenantWithCleaner())

    def change_when_bound(scenario: Scenario) -> bool:
        if is_bound(scenario):
            switch_to_member_endpoints(scenario)
        return is_bound_to_members(scenario)

    create_binding(scenario)
    scenario.run_operator(CrashPoint(), change_when_bound)


def test_failed_agent_is_reported_and_not_repeated_despite_a_cleaner(monkeypatch: pytest.MonkeyPatch) -> None:
    tenant = TenantWithCleaner()
    tenant.result = Result(result="Refused", reason="AgentFailed", message="The disk is full.")
    scenario = Scenario(monkeypatch=monkeypatch, tenant=tenant)
    create_binding(scenario)
    scenario.run_operator(CrashPoint(), after_reconciles(20))
    assert "The disk is full." in scenario.host.named("ApiServerBinding", "b")["status"]["message"]
    assert tenant.runs == 1


def test_failed_agent_is_repeated_when_its_completed_pod_is_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)

    def fail_and_delete_first_agent(scenario: Scenario) -> bool:
        agent = scenario.tenant.agents().get("n1", {})
        if agent.get("status") and (step := next(steps, None)) == "fail":
            agent["status"]["containerStatuses"][0]["state"]["terminated"]["message"] = ""
        elif agent.get("status") and step == "delete":
            del scenario.tenant.objects["Pod", KUBE_SYSTEM, agent_name("n1")]
        return is_bound(scenario)

    steps = iter(("fail", "wait", "delete"))
    create_binding(scenario)
    scenario.run_operator(CrashPoint(), fail_and_delete_first_agent)
