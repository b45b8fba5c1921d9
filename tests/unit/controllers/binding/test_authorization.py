"""A binding that is not allowed affects no other binding, and learns nothing about the cluster that it names."""

from typing import Any

import pytest

from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import Key
from unit.controllers.binding.fakes import (
    ACCESS,
    URL,
    FakeKube,
    ReconcileRunner,
    binding,
    bound_reason,
    cluster,
    deployment,
    kube,
    reconcile,
    secret,
)

__all__ = ["kube", "reconcile"]

GUEST = Key("ApiServerBinding", "guest", "g")
OLDER = {"uid": "0"}
RESERVATION = {"arguments": [f"--etcd-servers={URL}", "--etcd-prefix=/registry"]}


def guest_binding(**spec: Any) -> Manifest:
    return {**binding(clusterRef={"name": "a", "namespace": "ns"}, **spec), "metadata": OLDER}


def cluster_allowing(*namespaces: str) -> Manifest:
    return {**cluster(), "spec": {"bindingNamespaces": list(namespaces)}}


@pytest.mark.parametrize("status", [{}, RESERVATION], ids=["older", "forged or former reservation"])
def test_only_allowed_binding_reserves_prefix(kube: FakeKube, reconcile: ReconcileRunner, status: Manifest) -> None:
    kube.put("ApiServerBinding", "g", {**guest_binding(target={"manual": {}}), "status": status}, "guest")
    kube.put("EtcdCluster", "a", cluster_allowing("guest"))
    reconcile(4)
    assert bound_reason(kube) == "PrefixConflict"
    assert "ApiServerBinding g in namespace guest" in kube.events[-1]
    kube.put("EtcdCluster", "a", cluster_allowing())
    reconcile(4)
    assert bound_reason(kube) == "Bound"


def test_only_allowed_binding_reserves_workload(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("ApiServerBinding", "g", {**binding(clusterRef={"name": "a", "namespace": "home"}), "metadata": OLDER})
    kube.put("EtcdCluster", "a", cluster_allowing("ns"), "home")
    reconcile(4)
    assert bound_reason(kube) == "TargetConflict"
    kube.put("EtcdCluster", "a", cluster_allowing(), "home")
    reconcile(4)
    assert bound_reason(kube) == "Bound"


def test_prefix_conflict_does_not_name_another_tenant(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("EtcdCluster", "a", cluster_allowing("guest", "rival"))
    kube.put("ApiServerBinding", "theirs", {**guest_binding(prefix="/shared/private"), "status": {}}, "rival")
    kube.put("ApiServerBinding", "g", {**guest_binding(prefix="/shared"), "metadata": {}}, "guest")
    reconcile(2, key=GUEST)
    message = kube.named("ApiServerBinding", "g", "guest")["status"]["message"]
    assert "in another namespace already uses an overlapping prefix" in message
    assert not any(word in message for word in ("theirs", "rival", "private"))


@pytest.mark.parametrize("target", [{"deployment": {"name": "api"}}, {"manual": {}}])
@pytest.mark.parametrize(
    "existing",
    [
        pytest.param(cluster_allowing("other"), id="ready"),
        pytest.param({"spec": {}}, id="new"),
        pytest.param({**cluster(), "metadata": {"deletionTimestamp": "2026-11-30T00:00:00Z"}}, id="terminating"),
        pytest.param({"spec": {"members": "many"}}, id="unparsable"),
    ],
)
def test_status_and_events_do_not_depend_on_cluster(
    kube: FakeKube, reconcile: ReconcileRunner, existing: Manifest, target: Manifest
) -> None:
    def run_guest() -> object:
        kube.events.clear()
        kube.writes.clear()
        kube.put("ApiServerBinding", "g", guest_binding(target=target), "guest")
        results = reconcile(3, key=GUEST)
        status = kube.named("ApiServerBinding", "g", "guest")["status"]
        for condition in status["conditions"]:
            assert condition.pop("lastTransitionTime")
            assert condition["reason"] == "NamespaceNotAllowed"
        return status, list(kube.events), list(kube.writes), results

    kube.put("Deployment", "api", deployment(), "guest")
    kube.put("Secret", "a-client", secret(ACCESS))
    kube.put("EtcdCluster", "a", existing)
    with_cluster = run_guest()
    del kube.objects["EtcdCluster", "ns", "a"]
    assert run_guest() == with_cluster
