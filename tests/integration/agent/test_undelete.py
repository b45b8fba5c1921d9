"""The programs of an undelete, on objects that a real kube-apiserver has stored. No controller runs."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.keyspace import restore
from etcd_operator.core.keyrestore.deletions import DeletionQuery
from etcd_operator.core.keyrestore.resources import DECISIONS, is_resource
from etcd_operator.core.keyspace import election
from etcd_operator.core.keyspace.layout import KeyLayout
from etcd_operator.core.keyspace.objects import read_identity, read_object, without_owners
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.timelines import KnownCluster
from integration.agent.guest import Guest
from integration.agent.key_restore_pod import Pod, lab, values
from integration.api_server import ApiServer
from integration.continuous import Lab
from localcluster import versions

__all__ = ["lab"]

TEMPLATE = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
WORKLOAD = {"selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE}


@pytest.fixture
async def guest(lab: Lab, tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Guest]:
    folder = tmp_path / "api"
    folder.mkdir()
    flags = lab.api_server_flags()
    if version := getattr(request, "param", None):
        flags |= {"runtime-config": "api/all=true", "feature-gates": "AllAlpha=true,AllBeta=true"}
    server = ApiServer(folder, etcd=flags, version=version or versions.KUBERNETES)
    try:
        await asyncio.to_thread(server.start)
        Guest(server).kubectl("create", "namespace", "shop")
        yield Guest(server)
    finally:
        server.stop(kill=True)


async def confirm(pod: Pod) -> str:
    """Write whatever the preview offers, and return the preview."""
    preview = await pod.run()
    if "refusal" not in preview:
        assert "result" in await pod.run(preview)
    return json.dumps(preview)


@pytest.mark.parametrize(
    "guest",
    [
        pytest.param(versions.KUBERNETES, marks=pytest.mark.merge),
        pytest.param(versions.NEWEST_KUBERNETES, marks=pytest.mark.slow),
    ],
    indirect=True,
)
async def test_every_built_in_resource_has_a_decision(guest: Guest) -> None:
    undecided = []
    for line in guest.kubectl("api-resources", "--verbs=watch", "--no-headers").splitlines():
        plural, *short_names, version, _, kind = line.split()
        group = version.rpartition("/")[0]
        names = filter(None, (f"{plural}.{group}".rstrip("."), kind.lower(), *"".join(short_names).split(",")))
        undecided += [name for name in names if sum(is_resource(resource, name) for resource in DECISIONS) != 1]
    assert undecided == []


@pytest.mark.merge
async def test_protobuf_and_json_give_the_same_facts(lab: Lab, guest: Guest) -> None:
    for kind in ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"):
        guest.apply(kind, "web", WORKLOAD, "apps/v1")
    guest.apply("ReplicationController", "web", {"template": TEMPLATE})
    guest.apply("Pod", "web", TEMPLATE["spec"], labels={"app": "web"}, finalizers=["example.com/a"])
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "1", "controller": True}
    guest.apply("ConfigMap", "web", ownerReferences=[{**owner, "uid": "2", "controller": False}, owner])
    guest.kubectl("create", "service", "nodeport", "web", "--tcp=80")
    guest.kubectl("create", "ingress", "web", "--rule=shop.example.com/=web:80")
    guest.kubectl("create", "job", "web", "--image=web")
    guest.kubectl("create", "cronjob", "web", "--image=web", "--schedule=@daily")
    failed = [{"type": kind, "status": "True"} for kind in ("FailureTarget", "Failed")]
    for name, status in (
        ("pod", {"phase": "Failed"}),
        ("job", {"conditions": failed, "startTime": "2026-01-01T00:00:00Z"}),
    ):
        guest.kubectl("patch", name, "web", "--subresource=status", "-p", json.dumps({"status": status}))
    guest.kubectl("patch", "cronjob/web", "-p", '{"spec":{"suspend":true}}')
    guest.kubectl("delete", "pod/web", "--wait=false")
    host = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["a"]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [host]}]}}
    guest.bind("web", csi={"driver": "a", "volumeHandle": "vol-1"}, nodeAffinity=affinity)

    stored = await values(lab)
    locations = {key: KeyLayout(stored).locate(key) for key in stored if key.endswith(b"/web")}
    assert len(locations) == 13
    for key, location in locations.items():
        assert location is not None
        served = guest.kubectl("get", location.resource, "web", "-o", "json").encode()
        facts = read_object(stored[key], location.resource)
        assert facts is not None
        assert (location.key("web"), facts) == (key, read_object(served, location.resource))
        for value in (stored[key], served):
            assert read_object(without_owners(value), location.resource) == replace(
                facts, owner_uids=(), controller_uid=""
            )
        assert (without_owners(stored[key]) == stored[key]) == (not facts.owner_uids)
        assert facts.is_idle == (location.resource in ("pods", "jobs", "cronjobs"))

    # In an etcd of its own, each object must reveal its location. Allocators and endpoint leases are not API objects.
    for key, value in stored.items():
        expected, alone = KeyLayout(stored).locate(key), KeyLayout(())
        if expected and expected.resource not in ("ranges", "masterleases", "peerserverleases"):
            alone.learn(key, read_identity(value))
            assert (alone.locate(key) or ())[:3] == expected[:3]


@pytest.mark.slow
async def test_replaced_pod_does_not_return(lab: Lab, guest: Guest) -> None:
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": True}
    owner["uid"] = guest.apply("ReplicaSet", "web", WORKLOAD, "apps/v1")
    guest.apply("Pod", "old", TEMPLATE["spec"], ownerReferences=[owner])
    guest.apply("ConfigMap", "settings")
    pod = await Pod.for_new_backup(lab, Selection(namespaces=("shop",)))
    guest.kubectl("delete", "pod/old", "configmap/settings")
    preview = await confirm(pod)
    assert guest.names("pods") == []
    assert "These objects are missing: configmap/settings in namespace shop." in preview


@pytest.mark.slow
async def test_old_volume_of_a_moved_disk_does_not_return(lab: Lab, guest: Guest) -> None:
    guest.bind("old")
    pod = await Pod.for_new_backup(lab, Selection(resources=("persistentvolumes",)))
    guest.remove("pvc/old", "pv/old")
    guest.bind("new")
    preview = await confirm(pod)
    assert guest.names("pv") == ["persistentvolume/new"]
    assert "persistentvolume/new may have the same disk" in preview


@pytest.mark.slow
async def test_secret_of_another_namespace_does_not_return(lab: Lab, guest: Guest) -> None:
    guest.apply("Secret", "lost")
    guest.kubectl("create", "secret", "generic", "revoked", "-n", "default")
    pod = await Pod.for_new_backup(lab, Selection(namespaces=("shop",), resources=("secrets",)))
    guest.kubectl("delete", "secret/lost")
    guest.kubectl("delete", "secret/revoked", "-n", "default")
    preview = await confirm(pod)
    assert guest.names("secrets") == ["secret/lost"]
    assert "secret/lost in namespace shop" in preview


@pytest.mark.slow
async def test_object_of_a_removed_version_does_not_return(lab: Lab, guest: Guest) -> None:
    guest.define_widgets("v1beta1")
    guest.apply("Widget", "a", version="example.com/v1beta1")
    pod = await Pod.for_new_backup(lab, Selection(resources=("widgets.example.com",)))
    guest.kubectl("delete", "widget/a")
    guest.define_widgets("v1beta1", "v1")
    guest.define_widgets("v1")
    preview = await confirm(pod)
    assert json.loads(guest.kubectl("get", "--raw=/apis/example.com/v1/widgets"))["items"] == []
    assert "no longer has v1beta1" in preview


@pytest.mark.slow
@pytest.mark.parametrize("taken", ["never", "after the preview", "just before the write"])
async def test_volume_returns_only_if_its_claim_did(lab: Lab, guest: Guest, taken: str) -> None:
    guest.bind("data")
    pod = await Pod.for_new_backup(lab, Selection(objects=("pvc/data", "pv/data"), namespaces=("shop",)))
    guest.remove("pvc/data", "pv/data")
    preview, send = await pod.run(), restore.KeyRestore._send

    def create_other_claim() -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        guest.apply("PersistentVolumeClaim", "data", spec)

    async def send_too_late(*arguments: Any) -> list[bytes]:
        create_other_claim()
        return await send(*arguments)

    if taken == "after the preview":
        create_other_claim()
    elif taken != "never":
        lab.monkeypatch.setattr(restore.KeyRestore, "_send", send_too_late)
    for _attempt in range(2):
        result = (await pod.run(preview))["result"]
        assert (len(guest.names("pv")), result["keys"], len(result["skipped"])) == (
            (1, 2, 0) if taken == "never" else (0, 0, 2)
        )


async def back_up_and_begin_deletion(lab: Lab, guest: Guest) -> tuple[BackupManifest, int]:
    """Return a base, and the later revision at which the namespace shop began to terminate. A recorder must run."""
    await lab.wait_until_stored(await lab.put(b"/marker"))
    base = await lab.back_up()
    guest.apply("ConfigMap", "settings")
    guest.kubectl("delete", "namespace/shop", "--wait=false")
    return base, int(guest.kubectl("get", "namespace/shop", "-o", "jsonpath={.metadata.resourceVersion}"))


@pytest.mark.merge
async def test_recording_shows_the_revision_before_the_deletion(lab: Lab, guest: Guest) -> None:
    async with lab.recording():
        base, began = await back_up_and_begin_deletion(lab, guest)
        await lab.wait_until_stored(began)
        guest.kubectl("label", "namespace/shop", "stuck=true")
        namespace = json.loads(guest.kubectl("get", "namespace/shop", "-o", "json"))
        await lab.back_up()
        guest.kubectl("replace", "--raw=/api/v1/namespaces/shop/finalize", "-f", "-", stdin=namespace | {"spec": {}})
        selection = Selection(objects=("namespace/shop",))
        cluster = KnownCluster(key=base.cluster_key, timeline_id=base.cluster_id)
        query = Query(cluster=cluster, deletion=DeletionQuery(selection=selection, requested_at=datetime.now(UTC)))
        result = await select_point(query, lab.store)
    assert (result["name"], result["replayed_revision"], "deleted_at" in result) == (base.name, began - 1, True)

    lab.monkeypatch.setattr("etcd_operator.core.store.selection.NEXT_SEGMENT_TIMEOUT", timedelta(0))
    after_the_recording = DeletionQuery(selection=selection, requested_at=datetime.now(UTC) + timedelta(hours=1))
    assert "deleted_at" not in await select_point(Query(cluster=cluster, deletion=after_the_recording), lab.store)


@pytest.mark.slow
async def test_deletion_that_ended_while_no_recorder_ran_is_found(lab: Lab, guest: Guest) -> None:
    async with lab.recording():
        base, began = await back_up_and_begin_deletion(lab, guest)
        await lab.wait_until_stored(await lab.put(b"/marker"))
    await lab.put(b"/marker")  # The recorder stores the first revision that it catches up on by itself.
    guest.kubectl("label", "namespace/shop", "stuck=true")
    namespace = json.loads(guest.kubectl("get", "namespace/shop", "-o", "json"))
    guest.kubectl("replace", "--raw=/api/v1/namespaces/shop/finalize", "-f", "-", stdin=namespace | {"spec": {}})
    async with lab.recording():
        deletion = DeletionQuery(selection=Selection(objects=("namespace/shop",)), requested_at=datetime.now(UTC))
        await lab.wait_until_stored(await lab.put(b"/marker"))
        cluster = KnownCluster(key=base.cluster_key, timeline_id=base.cluster_id)
        result = await select_point(Query(cluster=cluster, deletion=deletion), lab.store)
    assert result["replayed_revision"] == began - 1


@pytest.mark.slow
async def test_replace_notices_a_running_api_server(lab: Lab, guest: Guest) -> None:
    lab.monkeypatch.setattr(restore, "QUIET_SECONDS", 11)  # It renews its leases every 10 seconds.
    pod = await Pod.for_new_backup(lab, Selection(prefix="/registry"), replaces=True)
    guest.apply("ConfigMap", "later")
    assert "A client has written" in (await pod.run())["refusal"]


@pytest.mark.merge
async def test_api_server_reads_the_released_lease(lab: Lab, guest: Guest) -> None:
    lab.monkeypatch.setattr(election, "DEFAULT_LEASE_SECONDS", 1)
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.000000Z")
    spec = {"holderIdentity": "node", "leaseDurationSeconds": 2, "renewTime": now, "leaseTransitions": 7}
    metadata = {"name": "kube-controller-manager", "namespace": "kube-system"}
    manifest = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
    guest.kubectl("create", "-n", "kube-system", "-f", "-", stdin=manifest)
    guest.apply("ConfigMap", "settings")
    pod = await Pod.for_new_backup(lab, Selection(objects=("configmap/settings",), namespaces=("shop",)))
    guest.kubectl("delete", "configmap/settings")

    assert '"controllers": "Elected"' in await confirm(pod)

    stored = guest.kubectl("get", "-n", "kube-system", "lease/kube-controller-manager", "-o", "json")
    released = json.loads(stored)["spec"]
    assert released["renewTime"] > now
    assert released == spec | {"holderIdentity": "", "renewTime": released["renewTime"]}
