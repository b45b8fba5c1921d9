"""Disaster recovery drills for a hosted control plane: quorum recovery, and restoring a deleted namespace."""

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta

import pytest
import requests

from devtools.hosted import CONTROLLER_SELECTOR, CONTROLLERS, LABELS, NAME, HostedApiServer
from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import (
    apply_backup,
    apply_s3_secrets,
    restore,
    s3_store,
    start_recording,
    store_of,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import Cluster, Etcd, Manifest, fresh_namespace, is_ready_pod
from e2e.framework.hosted import Binding
from e2e.framework.members import RECOVERY_TIMEOUT_SECONDS, destroy_volumes
from etcd_operator.core.kube.timestamps import timestamp

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Unverified HTTPS request")]

SHOP = "/api/v1/namespaces/shop"
CONFIG_MAPS = f"{SHOP}/configmaps"
LOAD = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/shop/deployments"
# kube-apiserver has an etcd client for each resource. After an outage, each client waits for its own gRPC backoff,
# which can be nearly as long as the outage. A request waits for the client of its resource.
RECONNECT_TIMEOUT_SECONDS = 30.0


@dataclass(kw_only=True, slots=True)
class Informer:
    """Caches a namespace's ConfigMap names like a controller. It relists only when its watch ends or expires."""

    hosted: HostedApiServer
    names: set[str] = field(default_factory=set)
    lists: int = 0
    changed: threading.Condition = field(default_factory=threading.Condition)
    _stop: threading.Event = field(default_factory=threading.Event)

    def run(self) -> None:
        while not self._stop.is_set():
            try:
                self._follow(next(iter(self.hosted.pods().values())))
            except (requests.RequestException, StopIteration, KeyError, ValueError):
                self._stop.wait(0.2)

    def _follow(self, address: str) -> None:
        listed = self.hosted.request(address, "GET", CONFIG_MAPS).json()
        self._set_names({item["metadata"]["name"] for item in listed["items"]})
        self.lists += 1
        query = {"watch": "1", "resourceVersion": listed["metadata"]["resourceVersion"], "allowWatchBookmarks": "true"}
        with self.hosted.stream(address, CONFIG_MAPS, query) as lines:
            for line in lines:
                event = json.loads(line)
                if event["type"] == "ERROR" or self._stop.is_set():
                    return
                name = {event["object"]["metadata"].get("name", "")}
                if event["type"] != "BOOKMARK":
                    self._set_names(self.names - name if event["type"] == "DELETED" else self.names | name)

    def _set_names(self, names: set[str]) -> None:
        with self.changed:
            self.names = names
            self.changed.notify_all()

    def wait(self, predicate: Callable[[set[str]], bool], timeout: float) -> None:
        with self.changed:
            assert self.changed.wait_for(lambda: predicate(self.names), timeout), self.names

    def stop(self) -> None:
        self._stop.set()


@contextmanager
def run_informer(hosted: HostedApiServer) -> Iterator[Informer]:
    informer = Informer(
        hosted=HostedApiServer(cluster=hosted.cluster.clone(), namespace=hosted.namespace, token=hosted.token)
    )
    thread = threading.Thread(target=informer.run, daemon=True, name="informer")
    thread.start()
    yield informer
    informer.stop()
    thread.join(30)


@pytest.fixture(scope="module")
def etcd(installed: Cluster) -> Iterator[Etcd]:
    with fresh_namespace(installed) as namespace:
        yield Etcd(cluster=installed, namespace=namespace, name="a")


@pytest.fixture(scope="module")
def hosted(etcd: Etcd) -> HostedApiServer:
    """A control plane of two API servers on EtcdCluster `a`, with a namespace in use."""
    etcd.apply(proxy={"resources": {"requests": {"cpu": "20m", "memory": "32Mi"}}})
    server = HostedApiServer(cluster=etcd.cluster, namespace=etcd.namespace)
    etcd.cluster.apply(*server.manifests())
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    binding.apply(controllerSelector=CONTROLLER_SELECTOR)
    binding.wait_reason("Bound", "2 of 2 instances", timeout=240)
    etcd.cluster.apply(*server.controllers())
    for name in CONTROLLERS:
        target = ("deployments", etcd.namespace, name)
        etcd.cluster.wait_for_one(
            lambda observed: observed.get("status", {}).get("readyReplicas") == 1, *target, timeout=120
        )
    send_request(server, "POST", "/api/v1/namespaces", metadata={"name": "shop"})
    for number in range(20):
        send_request(server, "POST", CONFIG_MAPS, metadata={"name": f"order-{number:02}"})
    return server


def ensure_binding(etcd: Etcd, **spec: object) -> None:
    """Apply the binding with these fields, and wait until both API servers follow it."""
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    binding.apply(**spec)
    binding.wait_reason("Bound", "2 of 2 instances", timeout=240)
    # Outdated API servers may still be terminating.
    etcd.cluster.wait_for(lambda pods: len(pods) == 2, "pods", etcd.namespace, labels=LABELS, what="two API servers")


def send_request(hosted: HostedApiServer, method: str, path: str, **body: object) -> Manifest:
    """Wait for a ready API server, and send it one request. Raises requests.RequestException."""
    pods = hosted.cluster.wait_for(
        lambda pods: any(map(is_ready_pod, pods.values())), "pods", hosted.namespace, labels=LABELS, what="a ready pod"
    )
    address = next(pod["status"]["podIP"] for pod in pods.values() if is_ready_pod(pod))
    response = hosted.request(address, method, path, json=body or None, timeout=RECONNECT_TIMEOUT_SECONDS)
    response.raise_for_status()
    manifest: Manifest = response.json()
    return manifest


def restart_counts(hosted: HostedApiServer) -> dict[str, int]:
    """Return the restart count of each API server, by pod UID."""
    return {
        pod["metadata"]["uid"]: sum(item["restartCount"] for item in pod["status"]["containerStatuses"])
        for pod in hosted.cluster.list("pods", hosted.namespace, labels=f"app={NAME}")
    }


def wait_for_controllers(hosted: HostedApiServer, name: str) -> None:
    """Wait until the controller manager has observed a Deployment. It may have to regain leadership first."""
    deadline = time.monotonic() + 60 * hosted.cluster.timeout_factor()
    query = {"watch": "1", "fieldSelector": f"metadata.name={name}"}
    while time.monotonic() < deadline:
        with (
            contextlib.suppress(requests.RequestException, StopIteration),
            hosted.stream(next(iter(hosted.pods().values())), DEPLOYMENTS, query) as lines,
        ):
            if any(json.loads(line)["object"].get("status", {}).get("observedGeneration") for line in lines):
                return
    raise AssertionError(f"no controller observed Deployment {name}")


def deployment(name: str) -> Manifest:
    labels = {"app": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    return {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, "template": pod}}


def test_api_servers_reload_their_caches_after_a_quorum_recovery(hosted: HostedApiServer, etcd: Etcd) -> None:
    ensure_binding(etcd, controllerSelector=CONTROLLER_SELECTOR)
    # After a restore, the revision is bumped already, so only the difference shows another bump.
    revision = int(send_request(hosted, "GET", CONFIG_MAPS)["metadata"]["resourceVersion"])
    with run_informer(hosted) as informer:
        informer.wait(lambda names: len(names) >= 20, timeout=30)
        destroy_volumes(etcd, "a-0", "a-1")
        etcd.wait_condition("QuorumLost", "kubectl etcd recover-quorum a --member a-2", timeout=60)
        lists = informer.lists
        etcd.patch({"spec": {"recovery": etcd.recovery_request("a-2", accept_data_loss=True)}})
        etcd.wait_reconciled(timeout=RECOVERY_TIMEOUT_SECONDS)
        Binding(cluster=etcd.cluster, namespace=etcd.namespace).wait_reason("Bound", "2 of 2 instances", timeout=120)
        created = send_request(hosted, "POST", CONFIG_MAPS, metadata={"name": "after"})
        assert max(10**9, revision + 10**6) < int(created["metadata"]["resourceVersion"]) < 10**14
        informer.wait(lambda names: {"order-19", "after"} <= names, timeout=60)
        assert informer.lists > lists
    etcd.patch({"spec": {"recovery": None}})
    send_request(hosted, "POST", DEPLOYMENTS, **deployment("recovered"))
    wait_for_controllers(hosted, "recovered")


@pytest.mark.parametrize("endpoints", ["Proxy", "Members"])
def test_restore_recovers_deleted_namespace(hosted: HostedApiServer, etcd: Etcd, s3: S3Server, endpoints: str) -> None:
    ensure_binding(etcd, endpoints=endpoints)
    apply_s3_secrets(etcd, s3)
    last = f"under-{endpoints.lower()}"
    apply_backup(etcd, last, s3_store(s3))
    wait_backup_state(etcd, last, "Completed", timeout=90)
    with run_informer(hosted) as informer:
        informer.wait(lambda names: len(names) >= 20, timeout=30)
        everything, before = set(informer.names), restart_counts(hosted)
        send_request(hosted, "DELETE", SHOP)
        informer.wait(lambda names: not names, timeout=60)

        restore(etcd, last, clusterRef={"name": "a"}, **{"from": {"backupRef": {"name": last}}})
        etcd.wait_phase("etcdrestores", last, "Completed", timeout=240)
        informer.wait(lambda names: names == everything, timeout=60)

        # The controllers must also have picked up the restored state, so they react to new objects.
        send_request(hosted, "POST", DEPLOYMENTS, **deployment(last))
        wait_for_controllers(hosted, last)
        assert restart_counts(hosted) == before, "an API server had to be restarted"


@contextmanager
def create_config_maps(hosted: HostedApiServer) -> Iterator[dict[str, datetime]]:
    """Create a ConfigMap in the namespace default five times a second. Yield when each was acknowledged."""
    client = HostedApiServer(cluster=hosted.cluster.clone(), namespace=hosted.namespace, token=hosted.token)
    acknowledged: dict[str, datetime] = {}
    stop = threading.Event()

    def create() -> None:
        while not stop.wait(0.2):
            created = send_request(client, "POST", LOAD, metadata={"generateName": "load-"})
            acknowledged[created["metadata"]["name"]] = datetime.now(UTC)

    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(create)
        try:
            yield acknowledged
        finally:
            stop.set()
        result.result()


def test_point_in_time_recovery_undoes_a_deletion(hosted: HostedApiServer, etcd: Etcd, s3: S3Server) -> None:
    start_recording(etcd, s3)
    store, plugin = store_of(etcd, s3), Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    with run_informer(hosted) as informer:
        informer.wait(lambda names: len(names) >= 20, timeout=30)
        with create_config_maps(hosted) as acknowledged:
            send_request(hosted, "POST", CONFIG_MAPS, metadata={"name": "after-the-base"})
            informer.wait(lambda names: "after-the-base" in names, timeout=30)
            everything = set(informer.names)
            time.sleep(7)
            target = (datetime.now(UTC) - timedelta(seconds=5)).replace(microsecond=0)
            send_request(hosted, "DELETE", SHOP)
            informer.wait(lambda names: not names, timeout=60)
        assert "Restorable" in plugin.run("backups", "a")

        plugin.run("restore", "a", "--at", timestamp(target), "--name=undo", "--yes")
        informer.wait(lambda names: names == everything, timeout=60)
    restored = {item["metadata"]["name"] for item in send_request(hosted, "GET", LOAD)["items"]} & acknowledged.keys()
    margin = timedelta(seconds=1)
    assert {name for name, at in acknowledged.items() if at < target - margin} <= restored
    assert restored <= {name for name, at in acknowledged.items() if at < target + margin} < acknowledged.keys()
    source = wait_restore_state(etcd, "undo", "Completed")["source"]

    with fresh_namespace(etcd.cluster) as namespace:
        new = replace(etcd, namespace=namespace)
        apply_s3_secrets(new, s3)
        fields = {"from": {"store": store, "time": timestamp(target)}}
        new.create(members=1)
        restore(new, "back", clusterRef={"name": new.name}, **fields)
        result = wait_restore_state(new, "back", "Completed")["source"]
        assert result["revision"] == source["revision"]
        keys = Plugin(etcd.cluster.kubeconfig, namespace).run("ctl", "a", "--", "get", "/", "--prefix", "--keys-only")
        assert "/configmaps/shop/after-the-base" in keys
        assert {key.rpartition("/")[2] for key in keys.split()} & acknowledged.keys() == restored
