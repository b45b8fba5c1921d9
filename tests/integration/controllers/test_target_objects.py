"""Tests that the limits for a kubeadm cluster accept what a real API server returns."""

from pathlib import Path

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.resources import CONFIGMAPS, NAMESPACES, PODS, SECRETS
from etcd_operator.controllers.binding.observe.target_objects import known_fields
from etcd_operator.core.kube.views import Pod


async def test_real_objects_are_accepted(admin_kubeconfig: Path, kube: Kube, namespace: str) -> None:
    base = {"apiVersion": "v1", "metadata": {"name": "a", "namespace": namespace}}
    container = {"name": "a", "image": "a", "command": ["kube-apiserver"]}
    await kube.create({**base, "kind": "Secret"})
    await kube.create({**base, "kind": "ConfigMap", "data": {"ClusterConfiguration": "a: b"}})
    await kube.create({**base, "kind": "Pod", "spec": {"containers": [container], "nodeName": "n"}})
    container_status = {"name": "a", "image": "a", "imageID": "", "state": {"terminated": {"exitCode": 1}}}
    status = {"conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": [container_status]}
    await kube.patch(PODS, namespace, "a", {"status": status}, subresource="status")
    connection = await Connection.open({"KUBECONFIG": str(admin_kubeconfig)})
    connection.untrusted = True
    guest = Kube(connection)
    try:
        (raw,) = await guest.list(PODS, namespace)
        (secret,) = await guest.list(SECRETS, namespace, metadata_only=True)
        assert await guest.list(SECRETS, namespace, labels={"a": "b"}, metadata_only=True) == []
        config_map = await guest.get(CONFIGMAPS, namespace, "a") or {}
        own_namespace = await guest.get(NAMESPACES, None, namespace) or {}
    finally:
        await guest.close()
    pod = Pod(known_fields("Pod", raw))
    assert (pod.node, pod.is_ready, pod.containers) == ("n", True, Pod(raw).containers)
    assert known_fields("Secret", secret)["metadata"]["name"] == "a"
    assert known_fields("ConfigMap", config_map)["data"] == {"ClusterConfiguration": "a: b"}
    assert known_fields("Namespace", own_namespace)["metadata"]["uid"]
