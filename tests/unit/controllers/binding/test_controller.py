"""Tests for the binding controller with a fake API server.

etcd responses are stubbed. The end-to-end tests use real clusters.
"""

import json
from typing import Any

import pytest

from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.core.apiserver.served_data import ApiServer
from etcd_operator.core.kube.names import BINDING_FINALIZER, Manifest
from etcd_operator.runtime.controller import Key
from unit.controllers.binding.fakes import (
    ACCESS,
    KEY,
    URL,
    FakeKube,
    ReconcileRunner,
    arguments,
    binding,
    bound_reason,
    cluster,
    deployment,
    kube,
    reconcile,
    secret,
)

__all__ = ["kube", "reconcile"]  # fixtures


@pytest.mark.parametrize(("target", "kind"), [("deployment", "Deployment"), ("statefulSet", "StatefulSet")])
def test_status_is_written_before_single_workload_patch(
    kube: FakeKube, reconcile: ReconcileRunner, target: str, kind: str
) -> None:
    kube.put(kind, "api", deployment("--v=2"))
    kube.put("ApiServerBinding", "b", binding(target={target: {"name": "api"}}))
    reconcile(8)
    record = ApiServer.of(kube.named("ApiServerBinding", "b")).record_name
    switch = [f"apply ConfigMap {record}", "status b", f"patch {kind} api", "status b"]
    assert kube.writes == [*switch, f"patch ConfigMap {record}", "status b"]
    assert [event.split(":")[0] for event in kube.events] == ["Checking", "Configured", "Bound"]
    assert arguments(kube, kind)[:2] == ["--v=2", f"--etcd-servers={URL}"]
    assert bound_reason(kube) == "Bound"


def test_host_network_workload_is_refused_without_endpointslice_permission(
    kube: FakeKube, reconcile: ReconcileRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def forbidden_list(resource: Resource, namespace: str | None, **options: Any) -> list[Manifest]:
        if resource.kind == "EndpointSlice":
            raise Forbidden(status=403, reason="Forbidden", message="no", details={}, request="list")
        return await FakeKube.list(kube, resource, namespace, **options)

    monkeypatch.setattr(kube, "list", forbidden_list)
    on_nodes = deployment("--v=2")
    on_nodes["spec"]["template"]["spec"]["hostNetwork"] = True
    kube.put("Deployment", "api", on_nodes)
    reconcile(8)
    assert (bound_reason(kube), arguments(kube)) == ("HostCluster", ["--v=2"])
    kube.put("Deployment", "api", deployment("--v=2"))
    reconcile(8)
    assert bound_reason(kube) == "Bound"


def test_steady_state_lists_only_pods(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(8, between=kube.listed.clear)
    assert kube.listed == ["Pod"]


def test_reservation_that_the_cache_missed_blocks_the_patch(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconciles = iter(range(8))

    def reserve_prefix() -> None:
        if next(reconciles) == 1:
            older = {"metadata": {"uid": "a"}, "status": {"arguments": ["--etcd-prefix=/registry"]}}
            kube.put("ApiServerBinding", "older", {**binding(target={"manual": {}}), **older})

    kube.is_watch_frozen = True
    reconcile(8, between=reserve_prefix)
    assert (bound_reason(kube), arguments(kube)) == ("PrefixConflict", ["--v=2"])


def test_repeated_overwrites_pause_drift_correction(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(3)
    kube.writes.clear()
    reconcile(12, between=lambda: kube.put("Deployment", "api", deployment("--v=2")))
    # The first replacement could be a new workload. Each later one counts as drift.
    assert kube.writes.count("patch Deployment api") == 4
    assert bound_reason(kube) == "RepeatedDrift"
    reconcile(3)
    assert bound_reason(kube) == "Bound"


def test_repeated_drift_does_not_block_ca_rotation(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(3)
    reconcile(12, between=lambda: kube.put("Deployment", "api", deployment("--v=2")))
    assert bound_reason(kube) == "RepeatedDrift"
    kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    kube.writes.clear()
    reconcile(2)
    assert "patch Deployment api" in kube.writes


def test_deleted_cluster_keeps_its_binding_and_accepts_no_new_one(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(4)
    kube.put("EtcdCluster", "a", {**cluster(), "metadata": {"deletionTimestamp": "2026-11-30T00:00:00Z"}})
    kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    kube.events.clear()
    reconcile(3)
    assert [event.split(":")[0] for event in kube.events] == ["Configured", "Updating", "Bound"]
    kube.put("ApiServerBinding", "b", binding(target={"manual": {}}))
    reconcile(3)
    assert bound_reason(kube) == "ClusterNotFound"


def test_ca_rotation_is_reported_as_rollout(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(4)
    kube.events.clear()
    kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    reconcile(3)
    assert [event.split(":")[0] for event in kube.events] == ["Configured", "Updating", "Bound"]


def test_write_that_restarts_nothing_is_not_reported_as_rollout(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(4)
    kube.events.clear()
    kube.put("ApiServerBinding", "b", {**kube.named("ApiServerBinding", "b"), **binding(deletionPolicy="Revert")})
    reconcile(3)
    assert kube.named("ApiServerBinding", "b")["metadata"]["finalizers"]
    assert (bound_reason(kube), kube.events) == ("Bound", [])


@pytest.mark.parametrize("edited", ["--etcd-servers=http://127.0.0.1:1", "--etcd-prefix=/of-another"])
def test_only_recent_drift_is_corrected_without_comparison(
    kube: FakeKube, reconcile: ReconcileRunner, edited: str
) -> None:
    reconcile(4)
    configured = list(arguments(kube))
    drifted = [edited if item.startswith(edited.partition("=")[0]) else item for item in configured]
    steps = iter([configured, drifted])
    reconcile(2, between=lambda: arguments(kube).__setitem__(slice(None), next(steps)))
    assert arguments(kube) == configured
    arguments(kube)[:] = drifted
    reconcile(2)  # A restarted operator does not know when the drift happened.
    assert edited in arguments(kube)
    assert bound_reason(kube) in ("ComparisonFailed", "DifferentData")


def test_recreated_workload_requires_data_comparison(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(4)
    another = {**deployment("--etcd-servers=http://127.0.0.1:1"), "metadata": {"uid": "another"}}
    steps = iter([kube.named("Deployment", "api"), *[another] * 3])
    reconcile(4, between=lambda: kube.put("Deployment", "api", next(steps)))
    assert arguments(kube) == ["--etcd-servers=http://127.0.0.1:1"]
    assert bound_reason(kube) in ("ComparisonFailed", "DifferentData")


@pytest.mark.parametrize("changes", [{"clusterRef": {"name": "e2"}}, {"prefix": "/of-another"}])
def test_changed_cluster_or_prefix_requires_data_comparison(
    kube: FakeKube, reconcile: ReconcileRunner, changes: dict[str, Any]
) -> None:
    other = cluster()
    other["status"] |= {
        "endpoints": {"client": "https://e2.ns.svc:2379"},
        "bootstrap": {"clusterID": "2", "id": "i"},
    }
    kube.put("EtcdCluster", "e2", other)
    kube.put("Secret", "e2-client", secret(ACCESS))
    reconcile(4)
    configured = list(arguments(kube))
    steps = iter([binding(), *[binding(**changes)] * 3])
    reconcile(4, between=lambda: kube.put("ApiServerBinding", "b", next(steps)))
    assert arguments(kube) == configured
    assert bound_reason(kube) in ("ComparisonFailed", "DifferentData")


def test_second_binding_for_workload_is_refused(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(3)
    kube.put("ApiServerBinding", "a-second", binding(clusterRef={"name": "a"}, prefix="/other"))
    before = arguments(kube)
    reconcile(4, key=Key("ApiServerBinding", "ns", "a-second"))
    assert bound_reason(kube, "a-second") == "TargetConflict"
    status = kube.named("ApiServerBinding", "a-second")["status"]
    assert "arguments" not in status
    assert {item["type"]: item["status"] for item in status["conditions"]} == {
        "Ready": "False",
        "Bound": "False",
        "Degraded": "True",
    }
    reconcile(4)
    assert arguments(kube) == before


def test_only_one_concurrent_binding_gets_prefix(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("Deployment", "second", deployment())
    kube.put("ApiServerBinding", "c", binding(target={"deployment": {"name": "second"}}))
    keys = [KEY, Key("ApiServerBinding", "ns", "c")]
    for _ in range(6):
        for key in keys:
            reconcile(1, key=key)
    assert [bound_reason(kube, "b"), bound_reason(kube, "c")] == ["Bound", "PrefixConflict"]
    assert kube.named("Deployment", "second")["spec"] == deployment()["spec"]


def test_recreated_binding_does_not_inherit_prefix(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(3)
    kube.put("EtcdCluster", "e2", json.loads(json.dumps(cluster()).replace("a.ns.svc", "e2.ns.svc")))
    kube.put("Secret", "e2-client", secret(ACCESS))
    kube.put("Deployment", "second", deployment())
    taken = binding(clusterRef={"name": "e2"}, target={"deployment": {"name": "second"}})
    kube.put("ApiServerBinding", "c", taken)
    reconcile(3, key=Key("ApiServerBinding", "ns", "c"))
    kube.put("ApiServerBinding", "b", binding(clusterRef={"name": "e2"}, allowDifferentData=True))
    before = arguments(kube)
    reconcile(3)
    assert bound_reason(kube) == "PrefixConflict"
    assert arguments(kube) == before


def test_deleting_refused_binding_leaves_workload_unchanged(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("Deployment", "api", deployment("--etcd-servers=http://long-ago:2379"))
    kube.put("ApiServerBinding", "b", binding(allowDifferentData=True))
    reconcile(4)
    before = arguments(kube)
    assert URL in before[0]
    later = {"uid": "later", "finalizers": [BINDING_FINALIZER], "deletionTimestamp": "2026-11-30T00:00:00Z"}
    kube.put(
        "ApiServerBinding", "b", {**binding(clusterRef={"name": "e2"}, deletionPolicy="Revert"), "metadata": later}
    )
    reconcile(1)
    assert not kube.named("ApiServerBinding", "b")["metadata"]["finalizers"]
    assert arguments(kube) == before


def test_extra_key_in_secret_copy_causes_no_write(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("EtcdCluster", "a", {**cluster(), "spec": {"bindingNamespaces": ["ns"]}}, "home")
    kube.put("Secret", "a-client", secret(ACCESS), "home")
    kube.put("ApiServerBinding", "b", binding(clusterRef={"name": "a", "namespace": "home"}))
    reconcile(4)
    secret_copy = kube.named("Secret", "b-etcd-client")
    assert secret_copy["type"] == "kubernetes.io/tls"
    kube.put("Secret", "b-etcd-client", {**secret_copy, "data": {**secret_copy["data"], "more": ""}})
    kube.writes.clear()
    _, *results = reconcile(4)  # A new operator first makes sure that the tenant marker exists.
    assert all(result.requeue_after for result in results)
    assert kube.writes == []


def test_certificate_in_use_is_not_replaced_for_another_cluster(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    for name in ("a", "e2"):
        kube.put("EtcdCluster", name, {**cluster(), "spec": {"bindingNamespaces": ["ns"]}}, "home")
        kube.put("Secret", f"{name}-client", secret({**ACCESS, "ca.crt": name.encode()}), "home")
    kube.put("ApiServerBinding", "b", binding(clusterRef={"name": "a", "namespace": "home"}))
    reconcile(5)
    secret_copy = kube.named("Secret", "b-etcd-client")["data"]
    kube.put("ApiServerBinding", "b", binding(clusterRef={"name": "e2", "namespace": "home"}, prefix="/x"))
    reconcile(5)
    assert kube.named("Secret", "b-etcd-client")["data"] == secret_copy
    assert bound_reason(kube) == "NameConflict"


def test_plaintext_etcd_needs_no_certificate_flags(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    kube.put("EtcdCluster", "a", cluster("http"))
    kube.put("Secret", "a-client", secret({"endpoints": b"http://a.ns.svc:2379"}))
    reconcile(4)
    assert arguments(kube) == ["--v=2", "--etcd-servers=http://a.ns.svc:2379", "--etcd-prefix=/registry"]
    assert bound_reason(kube) == "Bound"


@pytest.mark.parametrize("annotation", [None, "{"])
def test_unreadable_annotation_does_not_block_deletion(
    kube: FakeKube, reconcile: ReconcileRunner, annotation: str | None
) -> None:
    kube.put("ApiServerBinding", "b", binding(deletionPolicy="Revert"))
    reconcile(5)
    assert kube.named("ApiServerBinding", "b")["metadata"]["finalizers"]
    if annotation:
        kube.named("Deployment", "api")["metadata"]["annotations"][client_config.ORIGINAL] = annotation
    kube.named("ApiServerBinding", "b")["metadata"]["deletionTimestamp"] = "2026-11-30T00:00:00Z"
    reconcile(1)
    assert not kube.named("ApiServerBinding", "b")["metadata"]["finalizers"]
    assert (arguments(kube) == ["--v=2"]) is (annotation is None)
    assert any(event.startswith("RevertFailed" if annotation else "Reverted") for event in kube.events)


@pytest.mark.parametrize(
    ("spec", "times", "phase", "ready"),
    [
        ({}, 1, "Pending", "False"),
        ({}, 4, "Bound", "True"),
        ({"target": {"manual": {}}}, 1, "Manual", "True"),
        ({"clusterRef": {"name": "missing"}}, 1, "Pending", "False"),
        ({"target": {"deployment": {"name": "api", "container": "missing"}}}, 1, "Degraded", "False"),
    ],
)
def test_status_has_phase_and_ready_condition(
    kube: FakeKube, reconcile: ReconcileRunner, spec: dict[str, Any], times: int, phase: str, ready: str
) -> None:
    kube.put("ApiServerBinding", "b", {**binding(**spec), "metadata": {"generation": 7}})
    reconcile(times)
    status = kube.named("ApiServerBinding", "b")["status"]
    condition = next(item for item in status["conditions"] if item["type"] == "Ready")
    assert (status["phase"], condition["status"], condition["observedGeneration"]) == (phase, ready, 7)
    assert status["message"] == condition["message"]


@pytest.mark.parametrize("is_bound", [False, True])
def test_oversized_binding_of_another_tenant_delays_only_a_new_reservation(
    kube: FakeKube, reconcile: ReconcileRunner, monkeypatch: pytest.MonkeyPatch, is_bound: bool
) -> None:
    list_objects = kube.list

    async def list_or_fail(resource: Resource, namespace: str | None, **options: Any) -> list[Manifest]:
        if namespace == "tenant":
            raise TooLarge("the object huge has more than 20000 values", request="GET /tenant")
        return await list_objects(resource, namespace, **options)

    kube.put("EtcdCluster", "a", {**cluster(), "spec": {"bindingNamespaces": ["ns", "tenant"]}}, "home")
    kube.put("Secret", "a-client", secret(ACCESS), "home")
    kube.put("ApiServerBinding", "b", binding(clusterRef={"name": "a", "namespace": "home"}))
    reconcile(5 if is_bound else 0)
    monkeypatch.setattr(kube, "list", list_or_fail)
    kube.put("ApiServerBinding", "huge", {TOO_LARGE: True}, "tenant")
    kube.put("Secret", "a-client", secret({**ACCESS, "tls.crt": b"renewed"}), "home")
    reconcile(5)
    assert (bound_reason(kube) != "BindingsUnreadable") == is_bound
    assert any(URL in argument for argument in arguments(kube)) == is_bound
    assert not [event for event in kube.events if "tenant" in event or "huge" in event]
