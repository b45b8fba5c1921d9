"""Three commands undo a bad `kubectl apply` in a kubeadm cluster, whose controllers and kubelet keep running."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import pass_a_moment, start_recording
from e2e.framework.cluster import Cluster, Etcd, Manifest
from e2e.framework.tenant import Tenant
from localcluster import cluster as localcluster
from localcluster import versions
from support.encryption import KEY_FILE, RECIPIENT, identity_secret

pytestmark = pytest.mark.slow

NAME = "revert"
TYPES = "configmaps,secrets,services,deployments,roles,widgets"
SHOP = "--kube-namespace=shop"
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


def manifest(api_version: str, kind: str, name: str, **fields: Any) -> Manifest:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def deployment(name: str, *, is_broken: bool = False, **spec: Any) -> Manifest:
    image = f"gcr.io/etcd-development/etcd:v{versions.ETCD}"
    container = {"name": "app", "image": "missing:1" if is_broken else image, "imagePullPolicy": "Never"}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container | {"command": ["etcd"]}]}}
    fields = {"selector": {"matchLabels": {"app": name}}, "template": template, **spec}
    return manifest("apps/v1", "Deployment", name, spec=fields)


def release(number: int) -> list[Manifest]:
    """Return twelve objects of six kinds. In release 2, the pods of `web` cannot start."""
    objects = [deployment("web", is_broken=number == 2), deployment("db", minReadySeconds=number)]
    for name in ("web", "db"):
        rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"][:number]}
        objects += [
            manifest("v1", "ConfigMap", name, data={f"key-{number}": "value"}),
            manifest("v1", "Secret", name, stringData={"password": f"password-{number}"}),
            manifest("v1", "Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80 * number}]}),
            manifest("rbac.authorization.k8s.io/v1", "Role", name, rules=[rule]),
            manifest("example.com/v1", "Widget", name, spec={"size": number}),
        ]
    return objects


def apply(cluster: Cluster, *objects: Manifest) -> str:
    items = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    return cluster.kubectl("apply", "-n", "shop", "-f", "-", stdin=items)


def read_state(cluster: Cluster) -> dict[tuple[str, str], Manifest]:
    items = json.loads(cluster.kubectl("get", TYPES, "-n", "shop", "-ojson"))["items"]
    return {(item["kind"], item["metadata"]["name"]): item | {"metadata": None, "status": None} for item in items}


def running_pods(cluster: Cluster) -> set[tuple[str, int]]:
    cluster.kubectl("rollout", "status", "deployments", "-n", "shop", "--timeout=2m")
    pods = [pod for pod in cluster.list("pods", "shop") if pod["status"]["phase"] == "Running"]
    return {(pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"]) for pod in pods}


@pytest.fixture
def tenant(etcd: Etcd, tmp_path: Path) -> Iterator[Tenant]:
    etcd.apply(members=1, proxy={"service": {"type": "NodePort"}})
    etcd.wait_reconciled()
    etcd.wait_status(lambda status: bool(status["endpoints"].get("external")), what="an external address")
    localcluster.remove(NAME)
    try:
        yield Tenant.up(NAME, etcd, tmp_path, nodes=1, control_planes=1)
    finally:
        localcluster.remove(NAME)


def test_three_commands_undo_a_bad_apply(etcd: Etcd, tenant: Tenant, s3: S3Server, tmp_path: Path) -> None:
    cluster, plugin = tenant.cluster(), Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    (key := tmp_path / "key.txt").write_text(KEY_FILE)
    start_recording(etcd, s3, encryption={"recipients": [RECIPIENT]})
    cluster.apply(CRD, manifest("v1", "Namespace", "shop"))
    cluster.kubectl("wait", "--for=condition=Established", "crd/widgets.example.com")
    apply(cluster, *release(1), manifest("v1", "ConfigMap", "theirs", data={"owner": "team"}))
    pods, expected = running_pods(cluster), read_state(cluster)
    moment = pass_a_moment()

    apply(cluster, *release(2), manifest("v1", "ConfigMap", "stray"))
    cluster.kubectl("patch", "configmap/theirs", "-n", "shop", '--patch={"data": {"owner": "other"}}')
    expected["ConfigMap", "theirs"]["data"] = {"owner": "other"}
    flags = ("a", SHOP, f"--identity-file={key}")
    history = plugin.run("history", *flags, f"--since={moment}", f"--until={pass_a_moment()}")
    assert len(re.findall(r"(Updated|Created) +shop +\S+ +kubectl-client-side-apply", history)) == 13, history

    flags += (f"--at={moment}", "--field-manager=kubectl-client-side-apply")
    differences = plugin.try_run("diff", *flags, "-oname")
    assert (differences.returncode, len(differences.stdout.split())) == (1, 13), differences

    assert "not an API server of this etcd" in plugin.try_run("revert", *flags, "--yes").stderr
    etcd.cluster.apply(identity_secret(KEY_FILE, name="key", namespace=etcd.namespace))
    preview = plugin.try_run("restore", "a", f"--at={moment}", "--identity-secret=key", "--dry-run").stderr
    assert re.search(r"\d+ objects will be deleted, 0 will return, and 1\d will go back.*Namespaces: shop", preview), (
        preview
    )

    output = plugin.run("revert", *flags, "--delete-created", "--yes", f"--target-kubeconfig={cluster.kubeconfig}")
    assert (output.count(" reverted\n"), output.count(" deleted\n")) == (12, 1), output
    assert read_state(cluster) == expected
    assert running_pods(cluster) == pods
    assert plugin.run("diff", *flags, f"--until={pass_a_moment()}", "-oname") == ""
    assert plugin.run("verify", "a", f"--identity-file={key}").startswith("Restorable")
    assert "configured" not in apply(cluster, *(item for item in release(1) if item["kind"] != "Secret"))
