"""Tests for deleting a binding whose kubeadm control plane rejects requests or was replaced."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.binding import controller
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM
from unit.controllers.binding.kubeadm_nodes import URLS
from unit.controllers.binding.kubeadm_world import NODES, CrashPoint, Scenario, create_binding, delete_binding, is_bound


@pytest.fixture
def scenario(monkeypatch: pytest.MonkeyPatch) -> Scenario:
    """A binding that configured all nodes and is now being deleted."""
    scenario = Scenario(monkeypatch=monkeypatch)
    create_binding(scenario)
    scenario.run_operator(CrashPoint(), is_bound)
    delete_binding(scenario)
    scenario.host.events.clear()
    return scenario


def with_forbidden_errors(send: Callable[..., Any], *, every: int) -> Callable[..., Any]:
    """Wrap a request function so that one in `every` calls raises Forbidden."""
    calls = 0

    async def wrapper(*args: Any, **options: Any) -> Any:
        nonlocal calls
        calls += 1
        if calls % every == 0:
            raise Forbidden(status=403, reason="Forbidden", message="permission denied", details={}, request="")
        return await send(*args, **options)

    return wrapper


def is_finalized(scenario: Scenario) -> bool:
    return not scenario.host.named("ApiServerBinding", "b")["metadata"].get("finalizers")


@pytest.mark.parametrize(("method", "every"), [("list", 13), ("create", 2)])
def test_revert_retries_transient_forbidden_errors(scenario: Scenario, method: str, every: int) -> None:
    scenario.monkeypatch.setattr(
        scenario.tenant, method, with_forbidden_errors(getattr(scenario.tenant, method), every=every)
    )
    scenario.run_operator(CrashPoint(), Scenario.is_reverted)


@pytest.mark.parametrize("method", ["list", "create"])
def test_permanent_forbidden_error_does_not_block_deletion(scenario: Scenario, method: str) -> None:
    scenario.monkeypatch.setattr(controller, "FORBIDDEN_GRACE_SECONDS", 0.0)
    scenario.monkeypatch.setattr(
        scenario.tenant, method, with_forbidden_errors(getattr(scenario.tenant, method), every=1)
    )
    scenario.run_operator(CrashPoint(), is_finalized)
    assert [event.partition(":")[0] for event in scenario.host.events] == ["RevertFailed"]


def test_status_names_the_node_that_delays_the_deletion(scenario: Scenario) -> None:
    scenario.tenant.objects["Node", None, "n2"]["status"]["conditions"][0]["status"] = "False"

    def status() -> Any:
        return scenario.host.named("ApiServerBinding", "b")["status"]

    scenario.run_operator(CrashPoint(), lambda _: status()["phase"] != "Bound")
    assert all(text in status()["message"] for text in ("being deleted", "node n2", "Retain"))
    assert status()["arguments"]


def test_replaced_cluster_is_reported_as_not_restored(scenario: Scenario) -> None:
    scenario.tenant.put("Namespace", KUBE_SYSTEM, {"metadata": {"uid": "rebuilt"}}, None)
    scenario.run_operator(CrashPoint(), is_finalized)
    assert [event.partition(":")[0] for event in scenario.host.events] == ["RevertFailed"]
    assert scenario.servers() == [",".join(URLS)] * len(NODES)
