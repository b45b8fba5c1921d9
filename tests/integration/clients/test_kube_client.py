"""Tests the Kubernetes client against a real API server: server-side apply, preconditions, and RBAC."""

from typing import Any

import pytest

from etcd_operator.clients.kube import client as client_module
from etcd_operator.clients.kube.client import ABSENT_VERSION, Kube
from etcd_operator.clients.kube.errors import Conflict, Forbidden, Invalid, NotFound
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.resources import CONFIGMAPS, ETCDCLUSTERS, EVENTS, PODS, SECRETS, STATEFULSETS
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.core.kube.conditions import status_manifest
from integration.api_server import ApiServer
from integration.support import MakeUser, open_kube
from support.builders import make_applied


def config_map(namespace: str, name: str = "a", **data: str) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace, "labels": {"test": name}},
        "data": data,
    }


def cluster(namespace: str, name: str = "a", **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": ETCDCLUSTERS.api_version,
        "kind": "EtcdCluster",
        "metadata": {"name": name, "namespace": namespace},
        "spec": spec,
    }


async def test_apply_creates_updates_and_prunes_idempotently(kube: Kube, namespace: str) -> None:
    created = await kube.apply(config_map(namespace, one="1", two="2"))
    same = await kube.apply(config_map(namespace, one="1", two="2"))
    assert same["metadata"]["resourceVersion"] == created["metadata"]["resourceVersion"]
    changed = await kube.apply(config_map(namespace, one="one"))
    assert changed["data"] == {"one": "one"}


async def test_apply_with_the_absent_version_only_creates(kube: Kube, namespace: str) -> None:
    manifest = config_map(namespace, one="1")
    manifest["metadata"]["resourceVersion"] = ABSENT_VERSION
    await kube.apply(manifest)
    with pytest.raises(Conflict):
        await kube.apply(manifest)
    assert (await kube.apply(config_map(namespace, two="2")))["data"] == {"two": "2"}


async def test_status_of_a_changed_object_is_rejected_with_its_old_version(kube: Kube, namespace: str) -> None:
    created = await kube.apply(cluster(namespace))
    manifest = status_manifest(created, {"message": "New."})
    manifest["metadata"]["resourceVersion"] = created["metadata"]["resourceVersion"]
    await kube.apply_status(manifest)
    with pytest.raises(Conflict):
        await kube.apply_status({**manifest, "status": {"message": "Old."}})


async def test_apply_keeps_foreign_fields_and_restores_owned_fields(kube: Kube, namespace: str) -> None:
    await kube.apply(config_map(namespace, ours="1"))
    foreign = {"data": {"ours": "changed", "theirs": "2"}}
    await kube._send(
        "patch",
        "PATCH",
        CONFIGMAPS.path(namespace, "a"),
        query={"fieldManager": "somebody"},
        body=foreign,
        content_type="application/merge-patch+json",
    )
    restored = await kube.apply(config_map(namespace, ours="1"))
    assert restored["data"] == {"ours": "1", "theirs": "2"}


@pytest.mark.parametrize(
    "incompatible", [{"containrs": []}, {"containers": "none"}], ids=["unknown field", "wrong type"]
)
async def test_schema_violation_raises_invalid(kube: Kube, namespace: str, incompatible: dict[str, Any]) -> None:
    manifest = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "a", "namespace": namespace},
        "spec": incompatible,
    }
    with pytest.raises(Invalid, match=next(iter(incompatible))):
        await kube.apply(manifest)


async def test_dry_run_validates_without_writing(kube: Kube, namespace: str) -> None:
    manifest = stateful_set(make_applied())
    manifest["metadata"] |= {"namespace": namespace, "ownerReferences": []}
    await kube.apply(manifest, dry_run=True)
    assert await kube.get(STATEFULSETS, namespace, "a") is None
    manifest["spec"]["template"]["spec"]["restartPolicy"] = "Never"
    with pytest.raises(Invalid, match="restartPolicy: Unsupported value"):
        await kube.apply(manifest, dry_run=True)


async def test_pod_dry_run_rejects_invalid_resources(kube: Kube, namespace: str) -> None:
    """Kubernetes 1.31 does not validate the containers of a StatefulSet, so only the pod's dry run finds this."""
    container = {"name": "etcd", "image": "etcd", "resources": {"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}}
    metadata = {"name": "a", "namespace": namespace}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}
    with pytest.raises(Invalid, match="must be less than or equal to cpu limit"):
        await kube.create(pod, dry_run=True)


async def test_apply_with_a_mismatched_uid_raises_conflict(kube: Kube, namespace: str) -> None:
    manifest = config_map(namespace, a="1")
    manifest["metadata"]["uid"] = "11111111-1111-1111-1111-111111111111"
    with pytest.raises(Conflict):
        await kube.apply(manifest)
    assert await kube.get(CONFIGMAPS, namespace, "a") is None
    await kube.apply(config_map(namespace, a="1"))
    with pytest.raises(Conflict):
        await kube.apply(manifest)


async def test_apply_status_removes_omitted_fields(kube: Kube, namespace: str) -> None:
    live = await kube.apply(cluster(namespace, members=1))
    conditions = [{"type": "Available", "status": "True", "reason": "Fine", "message": "", "lastTransitionTime": NOW}]

    def status(**fields: Any) -> dict[str, Any]:
        metadata = {"name": "a", "namespace": namespace, "uid": live["metadata"]["uid"]}
        return {"apiVersion": ETCDCLUSTERS.api_version, "kind": "EtcdCluster", "metadata": metadata, "status": fields}

    await kube.apply_status(status(leader="a-0", readyMembers=1, conditions=conditions))
    after = await kube.apply_status(status(readyMembers=0))
    assert after["status"] == {"readyMembers": 0, "observedGeneration": -1}
    assert after["spec"]["members"] == 1
    again = await kube.apply_status(status(readyMembers=0))
    assert again["metadata"]["resourceVersion"] == after["metadata"]["resourceVersion"]


async def test_apply_status_on_a_missing_object_raises_not_found(kube: Kube, namespace: str) -> None:
    with pytest.raises(NotFound):
        await kube.apply_status(cluster(namespace, "gone") | {"status": {"readyMembers": 0}})


async def test_delete_honors_the_uid(kube: Kube, namespace: str) -> None:
    live = await kube.apply(config_map(namespace))
    assert await kube.delete(CONFIGMAPS, namespace, "a", uid="22222222-2222-2222-2222-222222222222") is False
    assert await kube.get(CONFIGMAPS, namespace, "a") is not None
    assert await kube.delete(CONFIGMAPS, namespace, "a", uid=live["metadata"]["uid"]) is True
    assert await kube.delete(CONFIGMAPS, namespace, "a") is False


async def test_list_filters_paginates_and_sets_the_kind(
    kube: Kube, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(5):
        await kube.apply(config_map(namespace, f"m{number}", data="x"))
    monkeypatch.setattr(client_module, "PAGE_SIZE", 2)
    items = await kube.list(CONFIGMAPS, namespace)
    assert [item["metadata"]["name"] for item in items] == ["m0", "m1", "m2", "m3", "m4"]
    assert {(item["kind"], item["apiVersion"]) for item in items} == {("ConfigMap", "v1")}
    assert [entry["data"] for entry in await kube.list(CONFIGMAPS, namespace, labels={"test": "m3"})] == [{"data": "x"}]
    bare = await kube.list(CONFIGMAPS, namespace, metadata_only=True)
    assert sorted(await kube.names(CONFIGMAPS, namespace)) == sorted(
        (namespace, entry["metadata"]["name"]) for entry in bare
    )
    assert len(bare) == 5
    assert all("data" not in item and item["kind"] == "ConfigMap" for item in bare)
    everywhere = await kube.list(CONFIGMAPS, None, labels={"test": "m3"}, fields=f"metadata.namespace={namespace}")
    assert len(everywhere) == 1


async def test_patches_and_replace(kube: Kube, namespace: str) -> None:
    live = await kube.apply(config_map(namespace, a="1"))
    merged = await kube.patch(CONFIGMAPS, namespace, "a", {"data": {"b": "2"}})
    assert merged["data"] == {"a": "1", "b": "2"}
    with pytest.raises(Conflict) as caught:
        await kube.replace(live)
    assert not caught.value.already_exists
    with pytest.raises(Conflict) as caught:
        await kube.create(config_map(namespace))
    assert caught.value.already_exists


async def test_validation_error_names_the_field(kube: Kube, namespace: str) -> None:
    with pytest.raises(Invalid) as caught:
        await kube.apply(cluster(namespace, members=4))
    assert "spec.members" in caught.value.message
    assert caught.value.details["causes"][0]["field"].startswith("spec.members")


async def test_missing_permission_raises_forbidden(namespace: str, make_user: MakeUser) -> None:
    rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list"]}]
    limited = await open_kube(await make_user(rules, namespaces=[namespace]))
    assert await limited.list(CONFIGMAPS, namespace) == []
    with pytest.raises(Forbidden, match="secrets"):
        await limited.list(SECRETS, namespace)
    with pytest.raises(Forbidden):
        await limited.list(CONFIGMAPS, None)
    with pytest.raises(Forbidden):
        await limited.apply(config_map(namespace))
    await limited.close()


async def test_events_reference_the_involved_object(kube: Kube, namespace: str) -> None:
    live = await kube.apply(cluster(namespace, members=1))
    events = EventRecorder(kube, instance="operator-0")
    events.emit(live, "Warning", "QuorumLost", "2 of 3 members are down")
    await events.close()
    (event,) = await kube.list(EVENTS, namespace, fields=f"involvedObject.uid={live['metadata']['uid']}")
    assert (event["type"], event["reason"], event["message"]) == ("Warning", "QuorumLost", "2 of 3 members are down")
    assert event["involvedObject"]["kind"] == "EtcdCluster"


async def test_served_kinds(kube: Kube) -> None:
    assert "EtcdCluster" in await kube.served_kinds("externaletcd.io", "v1alpha1")
    assert await kube.served_kinds("nobody.example", "v1") == frozenset()


async def test_list_in_a_missing_namespace_is_empty(kube: Kube) -> None:
    assert await kube.list(PODS, "no-such-namespace") == []


async def test_user_without_roles_is_forbidden(api_server: ApiServer) -> None:
    unauthorized = await open_kube(api_server.kubeconfig("untrusted"))
    with pytest.raises(Forbidden, match="untrusted"):
        await unauthorized.list(PODS, "default")
    await unauthorized.close()


NOW = "2026-01-01T00:00:00Z"
