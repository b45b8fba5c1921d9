"""`helm install --wait` and `kubectl wait` on the operator's kinds, with a real API server."""

import asyncio
import json
import signal
from pathlib import Path

import pytest
import yaml

from devtools.helm import Helm, HelmError
from devtools.project import ROOT
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.core.kube.names import Manifest
from integration.kubectl import Kubectl
from integration.operator_process import Start, start
from integration.support import until

__all__ = ["start"]  # a fixture

pytestmark = pytest.mark.slow

NOW = "2026-01-01T00:00:00Z"
SAMPLES = {
    "EtcdCluster": "etcdcluster-minimal",
    "EtcdBackup": "etcdbackup-s3",
    "EtcdBackupSchedule": "etcdbackupschedule",
    "EtcdRestore": "etcdrestore",
    "EtcdKeyRestore": "etcdkeyrestore",
    "ApiServerBinding": "apiserverbinding-hosted",
    "EtcdMigration": "etcdmigration",
    "UnmanagedEtcd": "unmanagedetcd",
}


def sample(kind: str) -> Manifest:
    documents = yaml.safe_load_all((ROOT / f"deploy/samples/{SAMPLES[kind]}.yaml").read_text())
    manifest = next(document for document in documents if document["kind"] == kind)
    return {**manifest, "metadata": {"name": "sample"}}


@pytest.fixture
def chart(tmp_path: Path) -> Path:
    """Return a chart with one object of each kind."""
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: app, version: 1.0.0}")
    (tmp_path / "templates/all.yaml").write_text(yaml.safe_dump_all(map(sample, OWN_KINDS)))
    return tmp_path


async def install(kubeconfig: Path, namespace: str, chart: Path) -> str:
    """Install or upgrade the release, and return Helm's error, or "" if all objects were ready."""
    arguments = ("upgrade", "--install", "app", chart, f"--namespace={namespace}", "--wait", "--timeout=5s")
    try:
        await asyncio.to_thread(Helm(kubeconfig).run, *arguments)
    except HelmError as error:
        return str(error)
    return ""


async def test_helm_waits_until_every_kind_is_ready(
    admin_kubeconfig: Path, kube: Kube, namespace: str, chart: Path, start: Start
) -> None:
    kubectl = Kubectl(admin_kubeconfig, namespace)
    error = await install(admin_kubeconfig, namespace, chart)
    assert [kind for kind in OWN_KINDS if f"{kind}/{namespace}/sample" not in error] == [], error
    assert "timed out" in kubectl("wait", "etcd/sample", "--for=condition=Ready", "--timeout=1s").stderr

    async def has_processed_all() -> bool:
        objects = [await kube.get(resource, namespace, "sample") or {} for resource in OWN_KINDS.values()]
        return all(raw["status"]["observedGeneration"] == raw["metadata"]["generation"] for raw in objects)

    operator = await start(admin_kubeconfig, "integration.real_operator", AGENT_IMAGE="operator:1")
    await until(has_processed_all, seconds=60, every=0.5)
    error = await install(admin_kubeconfig, namespace, chart)  # No pod runs, so nothing becomes ready.
    assert [kind for kind in OWN_KINDS if f"{kind}/{namespace}/sample" not in error] == [], error
    assert json.loads(kubectl.ok("get", "etcd/sample", "--output=json"))["status"]["message"] in error

    await operator.end(signal.SIGKILL)
    ready = {"type": "Ready", "status": "True", "reason": "Test", "message": "", "lastTransitionTime": NOW}
    for resource in OWN_KINDS.values():
        await kube.patch(resource, namespace, "sample", {"status": {"conditions": [ready]}}, subresource="status")
    assert await install(admin_kubeconfig, namespace, chart) == ""
