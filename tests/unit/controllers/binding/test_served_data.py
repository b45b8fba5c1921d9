"""Tests that a binding remembers which data its API server uses, and refuses an EtcdCluster with other data."""

from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.kube.names import CLUSTER_ID, GIVE_UP_PREVIOUS_DATA, Manifest
from unit.controllers.binding.fakes import (
    ACCESS,
    FakeKube,
    ReconcileRunner,
    arguments,
    binding,
    bound_reason,
    deployment,
    kube,
    put_cluster,
    reconcile,
    secret,
)
from unit.controllers.binding.kubeadm_world import TARGET, CrashPoint, Scenario, is_bound

__all__ = ["kube", "reconcile"]

TARGETS = [{"deployment": {"name": "api"}}, {"statefulSet": {"name": "api"}}, {"manual": {}}]


def reapply_binding(kube: FakeKube, **spec: Any) -> None:
    del kube.objects["ApiServerBinding", "ns", "b"]
    kube.put("ApiServerBinding", "b", {**binding(**spec), "metadata": {"uid": "reapplied"}})


def status(kube: FakeKube) -> Manifest:
    return dict(kube.named("ApiServerBinding", "b")["status"])


@pytest.mark.parametrize("is_reapplied", [False, True])
@pytest.mark.parametrize("target", TARGETS, ids=lambda target: next(iter(target)))
def test_recreated_cluster_is_refused(
    kube: FakeKube, reconcile: ReconcileRunner, target: Manifest, is_reapplied: bool
) -> None:
    kube.put("StatefulSet", "api", deployment())
    kube.put("ApiServerBinding", "b", binding(target=target, allowDifferentData=True))
    reconcile(5)
    put_cluster(kube, "2", uid="second")
    kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"new"}))
    if is_reapplied:
        reapply_binding(kube, target=target, allowDifferentData=True)
        kube.put("Deployment", "api", {**deployment(), "metadata": {"uid": "reapplied"}})
    kube.writes.clear()

    reconcile(5)

    assert (status(kube)["phase"], bound_reason(kube)) == ("Degraded", "ClusterIDMismatch")
    assert [condition["status"] for condition in status(kube)["conditions"]] == ["False", "False", "True"]
    assert f"{GIVE_UP_PREVIOUS_DATA}=second" in status(kube)["message"]
    assert kube.writes == ["status b"]


def test_status_remembers_the_data_if_the_config_map_is_deleted(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(5)
    del kube.objects[next(key for key in kube.objects if key[0] == "ConfigMap")]
    put_cluster(kube, "2", uid="second")

    reconcile(5)

    assert bound_reason(kube) == "ClusterIDMismatch"


@pytest.mark.parametrize("entry", ["1/replaced", "1/source"])
def test_data_that_descends_from_the_served_data_is_followed(
    kube: FakeKube, reconcile: ReconcileRunner, entry: str
) -> None:
    reconcile(5)
    put_cluster(kube, "2", entry, uid="second")

    reconcile(5)

    assert (bound_reason(kube), status(kube)["clusterID"]) == ("Bound", "2")


def test_backup_from_before_a_restore_is_the_same_data(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    put_cluster(kube, "2", "1/replaced")
    reconcile(5)
    put_cluster(kube, "3", "1/source", uid="second")

    reconcile(5)

    assert bound_reason(kube) == "Bound"


def test_backup_that_seeded_the_lost_cluster_is_other_data(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    put_cluster(kube, "2", "1/source")
    reconcile(5)
    put_cluster(kube, "3", "1/source", uid="second")

    reconcile(5)

    assert bound_reason(kube) == "ClusterIDMismatch"


def test_consent_covers_one_recreation(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(5)
    put_cluster(kube, "2", uid="second", accepted="second")
    reconcile(5)
    assert (bound_reason(kube), status(kube)["clusterID"]) == ("Bound", "2")

    put_cluster(kube, "3", uid="third", accepted="second")
    reconcile(5)

    assert bound_reason(kube) == "ClusterIDMismatch"


@pytest.mark.parametrize("change", ["", "other etcd", "other override"])
def test_consent_restarts_only_a_workload_that_uses_just_the_cluster(
    kube: FakeKube, reconcile: ReconcileRunner, change: str
) -> None:
    reconcile(5)
    template = kube.named("Deployment", "api")["spec"]["template"]
    metadata = {**template["metadata"], "creationTimestamp": "2026-11-30T00:00:00Z"}
    kube.put("Pod", "running", {**template, "metadata": metadata, "status": {}})
    if change == "other override":
        arguments(kube).append("--etcd-servers-overrides=/pods#http://old:2379")
    if change == "other etcd":
        kube.put("Deployment", "api", deployment("--etcd-servers=http://old:2379"))
    put_cluster(kube, "2", uid="second", accepted="second")

    reconcile(2)

    template = kube.named("Deployment", "api")["spec"]["template"]
    assert (CLUSTER_ID in template.get("metadata", {}).get("annotations", {})) == (not change)


def test_binding_that_never_switched_remembers_nothing(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("Deployment", "api", deployment("--etcd-servers=http://old:2379", "--etcd-servers-overrides=/events#x"))

    reconcile(5)

    assert "clusterID" not in status(kube)
    assert not [key for key in kube.objects if key[0] == "ConfigMap"]


def test_binding_explains_a_recreated_cluster_that_has_not_started(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(5)
    kube.put("EtcdCluster", "a", {"metadata": {"uid": "second"}, "spec": {}})

    reconcile(2)

    assert bound_reason(kube) == "ClusterNotReady"
    assert f"{GIVE_UP_PREVIOUS_DATA}=second" in status(kube)["message"]


def test_reapplied_kubeadm_binding_refuses_a_recreated_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    scenario.bind()
    scenario.run_operator(CrashPoint(), is_bound)
    recreated = scenario.host.named("EtcdCluster", "a")
    recreated["metadata"]["uid"] = "second"
    recreated["status"]["bootstrap"]["clusterID"] = "2222"
    reapply_binding(scenario.host, target=TARGET, allowDifferentData=True)
    scenario.tenant.writes.clear()

    scenario.run_operator(CrashPoint(), lambda _: "status" in scenario.host.named("ApiServerBinding", "b"))

    assert bound_reason(scenario.host) == "ClusterIDMismatch"
    assert [condition["status"] for condition in status(scenario.host)["conditions"]] == ["False", "False", "True"]
    assert scenario.tenant.writes == []


def test_api_server_is_not_switched_without_a_record(
    kube: FakeKube, reconcile: ReconcileRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def exceed_quota(manifest: Manifest) -> None:
        raise Forbidden(status=403, reason="Forbidden", message="exceeded quota")

    monkeypatch.setattr(kube, "apply", exceed_quota)
    reconcile(4)
    kube.writes.clear()

    reconcile(4)

    assert (bound_reason(kube), kube.writes) == ("RequestRejected", [])
    assert kube.named("Deployment", "api")["spec"] == deployment("--v=2")["spec"]
