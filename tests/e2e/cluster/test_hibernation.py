"""Hibernation and resume through the plugin."""

import pytest

from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd, Manifest

pytestmark = pytest.mark.slow


def identity(etcd: Etcd) -> tuple[str, list[str], list[str]]:
    status = etcd.status()
    volumes = sorted(claim["spec"]["volumeName"] for claim in etcd.claims().values())
    return status["clusterID"], [member["id"] for member in status["members"]], volumes


def resource(etcd: Etcd, kind: str, **spec: object) -> Manifest:
    metadata = {"name": etcd.name, "namespace": etcd.namespace}
    spec = {"clusterRef": {"name": etcd.name}, **spec}
    return {"apiVersion": "externaletcd.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}


def wait_phase(etcd: Etcd, plural: str, phase: str) -> None:
    etcd.wait_phase(plural, etcd.name, phase, timeout=120)


def test_cluster_hibernates_only_if_forced_and_resumes_with_its_data(etcd: Etcd) -> None:
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    etcd.create(proxy={"replicas": 1})
    etcd.cluster.apply(resource(etcd, "ApiServerBinding", target={"manual": {}}))
    store = {"volume": {"claimName": "backups"}}
    etcd.cluster.apply(resource(etcd, "EtcdBackupSchedule", schedule="0 0 29 2 *", store=store))
    wait_phase(etcd, "etcdclusters", "Ready")
    wait_phase(etcd, "apiserverbindings", "Manual")
    plugin.run("ctl", "a", "--", "put", "key", "kept")
    before = identity(etcd)

    refused = plugin.try_run("hibernate", "a", "--yes", "--timeout", "1m")
    assert refused.returncode == 1
    assert f"ApiServerBinding {etcd.namespace}/a" in refused.stderr
    assert etcd.condition("Available")["status"] == "True"

    plugin.run("hibernate", "a", "--allow-disruption", "--yes", "--timeout", "2m")
    pods = etcd.cluster.list("pods", etcd.namespace)
    assert not [pod["metadata"]["name"] for pod in pods if pod["status"]["phase"] not in ("Succeeded", "Failed")]
    assert identity(etcd) == before
    wait_phase(etcd, "etcdbackupschedules", "Suspended")
    wait_phase(etcd, "apiserverbindings", "Pending")

    plugin.run("resume", "a", "--timeout", "3m")
    assert identity(etcd) == before
    assert plugin.run("ctl", "a", "--", "get", "key", "--print-value-only").strip() == "kept"
    wait_phase(etcd, "etcdbackupschedules", "Active")
    wait_phase(etcd, "apiserverbindings", "Manual")
    assert "QuorumLost" not in etcd.event_reasons()
