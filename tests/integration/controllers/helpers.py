"""Creates objects in a real API server for the tests of bindings."""

import base64
from typing import Any

from etcd_operator.api.base import API_VERSION
from etcd_operator.clients.kube.client import Kube
from etcd_operator.core.kube.names import Manifest


async def create(kube: Kube, kind: str, namespace: str, name: str, **fields: Any) -> Manifest:
    version = {"Deployment": "apps/v1", "EtcdCluster": API_VERSION, "ApiServerBinding": API_VERSION}.get(kind, "v1")
    metadata = {"name": name, "namespace": namespace, "labels": {"app": name}}
    return await kube.create({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})


async def set_status(kube: Kube, live: Manifest, status: Manifest) -> None:
    metadata = {key: live["metadata"][key] for key in ("name", "namespace")}
    await kube.apply_status({"apiVersion": live["apiVersion"], "kind": live["kind"], "metadata": metadata} | status)


async def serve(kube: Kube, namespace: str, name: str, port: int, phase: str = "Running", **pod: Any) -> Manifest:
    """Create a pod that listens on `port`, and return a Service that maps port 2379 to it."""
    container = {"name": "etcd", "image": "etcd", "ports": [{"name": "client", "containerPort": port}]}
    live = await create(kube, "Pod", namespace, name, spec={"containers": [container], **pod})
    status = {"phase": phase, "podIP": "127.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}
    await set_status(kube, live, {"status": status})
    spec = {"selector": {"app": name}, "ports": [{"port": 2379, "targetPort": "client"}]}
    return await create(kube, "Service", namespace, name, spec=spec)


def encoded(data: dict[str, bytes]) -> dict[str, str]:
    return {key: base64.b64encode(value).decode() for key, value in data.items()}
