"""Workloads in a hosted API server, and what its controller manager does to them."""

import contextlib
import time
from collections.abc import Callable
from typing import Any, TypeVar

import requests

from devtools.hosted import HostedApiServer
from e2e.framework.cluster import Manifest

T = TypeVar("T")
CONTROLLER_MANAGER = "kube-controller-manager"


def call(server: HostedApiServer, method: str, path: str, **options: Any) -> Manifest:
    """Send one request to a ready API server. Raises requests.RequestException, or StopIteration if there is none."""
    response = server.request(next(iter(server.pods().values())), method, path, timeout=30, **options)
    response.raise_for_status()
    manifest: Manifest = response.json()
    return manifest


def eventually(server: HostedApiServer, read: Callable[[], T], what: str) -> T:
    """Return the first true result. The API server may be reconnecting, and its controllers electing a leader."""
    deadline = time.monotonic() + 120 * server.cluster.timeout_factor()
    while time.monotonic() < deadline:
        with contextlib.suppress(requests.RequestException, StopIteration):
            if result := read():
                return result
        time.sleep(0.5)
    raise AssertionError(f"timed out waiting for {what}")


def workload_uids(server: HostedApiServer, namespace: str) -> dict[str, str]:
    """Return the UIDs of the Deployments, ReplicaSets and pods that are not being deleted, by resource and name."""
    uids = {}
    for group, resource in (("apis/apps/v1", "deployments"), ("apis/apps/v1", "replicasets"), ("api/v1", "pods")):
        for item in call(server, "GET", f"/{group}/namespaces/{namespace}/{resource}")["items"]:
            if "deletionTimestamp" not in item["metadata"]:
                uids[f"{resource}/{item['metadata']['name']}"] = item["metadata"]["uid"]
    return uids


def deploy(server: HostedApiServer, namespace: str, count: int = 1) -> dict[str, str]:
    """Create a namespace with Deployments of one pod. Return `workload_uids` once the controllers have created it."""

    def create(path: str, body: Manifest) -> None:
        def send() -> bool:
            address = next(iter(server.pods().values()))
            return server.request(address, "POST", path, json=body).status_code in (201, 409)

        eventually(server, send, f"the creation of {body['metadata']['name']}")

    create("/api/v1/namespaces", {"metadata": {"name": namespace}})
    for number in range(count):
        labels = {"app": f"web-{number}"}
        pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
        body = {"metadata": {"name": labels["app"]}, "spec": {"selector": {"matchLabels": labels}, "template": pod}}
        create(f"/apis/apps/v1/namespaces/{namespace}/deployments", body)
    eventually(server, lambda: len(workload_uids(server, namespace)) == 3 * count, f"the pods in {namespace}")
    return workload_uids(server, namespace)


def wait_for_garbage_collector(server: HostedApiServer) -> None:
    """Wait until the garbage collector has worked through its queue, which it shows by deleting a newer orphan."""
    path, name = "/api/v1/namespaces/default/configmaps", f"orphan-{time.monotonic_ns()}"
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": name}
    body = {"metadata": {"generateName": f"{name}-", "ownerReferences": [owner]}}
    orphan = eventually(server, lambda: call(server, "POST", path, json=body), "a write")["metadata"]["name"]
    query = {"fieldSelector": f"metadata.name={orphan}"}
    eventually(server, lambda: not call(server, "GET", path, params=query)["items"], "the garbage collector")


def controller_pods(server: HostedApiServer) -> set[str]:
    """Return the UIDs of the controller manager's pods."""
    pods = server.cluster.list("pods", server.namespace, labels=f"app={CONTROLLER_MANAGER}")
    return {pod["metadata"]["uid"] for pod in pods}
