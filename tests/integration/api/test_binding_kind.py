"""Tests the validation of the ApiServerBinding CRD on a real API server."""

from typing import Any

import pytest

from integration.kubectl import Kubectl, assert_rejected

Manifest = dict[str, Any]
ONE_TARGET_MESSAGE = "exactly one of deployment, statefulSet, kubeadm or manual"
KUBEADM = {"kubeconfigRef": {"name": "admin"}}


def binding(name: str, /, **spec: Any) -> Manifest:
    defaults = {"clusterRef": {"name": "a"}, "target": {"deployment": {"name": "kube-apiserver"}}}
    head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "ApiServerBinding"}
    return {**head, "metadata": {"name": name}, "spec": defaults | spec}


def override(resource: str, cluster: str) -> Manifest:
    return {"resource": resource, "clusterRef": {"name": cluster}}


@pytest.mark.parametrize(
    ("spec", "field", "message"),
    [
        ({"target": {}}, "spec.target", ONE_TARGET_MESSAGE),
        ({"target": {"manual": {}, "deployment": {"name": "x"}}}, "spec.target", ONE_TARGET_MESSAGE),
        (
            {"target": {"kubeadm": {**KUBEADM, "readyTimeout": "5s"}}},
            "spec.target.kubeadm.readyTimeout",
            "a duration between 30s and 1h",
        ),
        ({"prefix": "registry"}, "spec.prefix", "Invalid value"),
        ({"prefix": "/x/../registry"}, "spec.prefix", "Invalid value"),
        ({"endpoints": "All"}, "spec.endpoints", "supported values"),
        ({"target": {"manual": {}}, "deletionPolicy": "Revert"}, "spec.deletionPolicy", "must be Retain for a manual"),
        ({"target": {"manual": {}}, "stackedEtcd": "Retire"}, "spec.stackedEtcd", "only with spec.target.kubeadm"),
        ({"controllerSelector": {}}, "spec.controllerSelector", "an empty selector"),
        ({"controllerSelector": {"matchLabels": {}}}, "spec.controllerSelector", "an empty selector"),
        (
            {"target": {"manual": {}}, "controllerSelector": {"matchLabels": {"app": "a"}}},
            "spec.controllerSelector",
            "only with a deployment or statefulSet",
        ),
        ({"overrides": [override("events", "a")]}, "spec.overrides", "must name another EtcdCluster"),
        ({"overrides": [override("event", "e")]}, "spec.overrides[0].resource", "supported values"),
        ({"overrides": [override("pods", "e")]}, "spec.overrides[0].resource", "supported values"),
        ({"overrides": [override("events", "e"), override("events", "f")]}, "spec.overrides", "at most 1 item"),
    ],
)
def test_invalid_spec_is_rejected(kubectl: Kubectl, spec: Manifest, field: str, message: str) -> None:
    assert_rejected(kubectl.apply(binding("invalid", **spec)), field, message)


@pytest.mark.parametrize("spec", [{"prefix": "/b"}, {"clusterRef": {"name": "b"}}, {"target": {"manual": {}}}])
def test_prefix_cluster_and_target_are_immutable(kubectl: Kubectl, spec: Manifest) -> None:
    kubectl.ok("apply", "-f", "-", stdin=binding("a"))
    (field,) = spec
    result = kubectl.apply(binding("a", **spec))
    kubectl.ok("delete", "apiserverbinding", "a", "--wait=false")
    assert_rejected(result, f"spec.{field}", "delete this ApiServerBinding and create another")
