"""Tests for observing a kubeadm control plane."""

import asyncio
from typing import cast

import pytest

from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.clients.kube.client import Kube
from etcd_operator.controllers.binding.observe import control_plane
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.state.observation import ControlPlane
from etcd_operator.core.problem import Problem
from unit.clients.kube.kubeconfigs import kubeconfig
from unit.controllers.binding.builders import binding
from unit.controllers.binding.fakes import secret
from unit.controllers.binding.kubeadm_world import CONTROL_PLANE, NODES, CrashingKube, CrashPoint, Scenario

ADMIN = {"name": "admin"}


def nodes(scenario: Scenario, of: ApiServerBinding) -> list[str]:
    """Return the names of the nodes that the binding selects."""
    scenario.monkeypatch.setattr(
        control_plane, "Kube", lambda connection, **_: CrashingKube(scenario.tenant, CrashPoint())
    )
    found = asyncio.run(ControlPlanes(cast(Kube, CrashingKube(scenario.host, CrashPoint()))).observe(of))
    assert isinstance(found, ControlPlane)
    return [node.name for node in found.nodes]


def test_nodes_are_filtered_by_node_selector(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    labels = {**CONTROL_PLANE, "pool": "api"}
    scenario.tenant.put(
        "Node", "n2", {**scenario.tenant.objects["Node", None, "n2"], "metadata": {"labels": labels}}, None
    )
    scenario.tenant.put("Node", "worker", {"metadata": {"labels": {"pool": "web"}}}, None)
    assert nodes(scenario, binding(target={"kubeadm": {"kubeconfigRef": ADMIN}})) == list(NODES)
    selected = {"kubeadm": {"kubeconfigRef": ADMIN, "nodeSelector": {"pool": "api"}}}
    assert nodes(scenario, binding(target=selected)) == ["n2"]


async def test_cached_client_is_not_used_for_another_secret_key(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    scenario.host.put("Secret", "admin", secret({"kubeconfig": kubeconfig(), "other": b"invalid"}))
    monkeypatch.setattr(control_plane, "Kube", lambda connection, **_: CrashingKube(scenario.tenant, CrashPoint()))
    planes = ControlPlanes(cast(Kube, CrashingKube(scenario.host, CrashPoint())))
    assert isinstance(await planes.observe(binding(target={"kubeadm": {"kubeconfigRef": ADMIN}})), ControlPlane)
    problem = await planes.observe(binding(target={"kubeadm": {"kubeconfigRef": {**ADMIN, "key": "other"}}}))
    assert isinstance(problem, Problem)
    assert problem.reason == "KubeconfigInvalid"
