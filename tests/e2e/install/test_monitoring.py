"""The PodMonitors, the dashboard and the alerts, with Prometheus and the Prometheus Operator."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from string import Template

import pytest

from devtools.kube import Cluster
from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, s3_store, start_recording, wait_backup_state
from e2e.framework.cluster import Etcd, suspend_operator
from e2e.framework.prometheus import Prometheus, run_prometheus
from support.monitoring import FILES

pytestmark = pytest.mark.slow


@pytest.fixture
def prometheus(cluster: Cluster, namespace: str, tmp_path: Path) -> Iterator[Prometheus]:
    with run_prometheus(cluster, namespace, tmp_path) as running:
        yield running


def check_dashboard(prometheus: Prometheus, etcd: Etcd) -> None:
    """Check that the variables offer the cluster, and that every query of every panel has a result."""
    dashboard = json.loads((FILES / "dashboard.json").read_text())
    values = {"etcd_namespace": etcd.namespace, "etcd_cluster": etcd.name, "__rate_interval": "5m"}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            ((selector, label),) = re.findall(r"label_values\((.+), (\w+)\)", variable["query"])
            result = prometheus.wait(Template(selector).substitute(values))
            assert values[variable["name"]] in {series["metric"].get(label) for series in result}
    for panel in dashboard["panels"]:
        for target in panel.get("targets", ()):
            result = prometheus.wait(Template(target["expr"]).substitute(values))
            legend_labels = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
            assert legend_labels <= result[0]["metric"].keys(), panel["title"]


def test_dashboard_has_data_and_quorum_loss_alerts_without_operator(
    etcd: Etcd, prometheus: Prometheus, s3: S3Server
) -> None:
    labels = f'etcd_namespace="{etcd.namespace}", etcd_cluster="{etcd.name}"'
    etcd.create(proxy={"enabled": True, "replicas": 1})
    start_recording(etcd, s3)
    apply_backup(etcd, "manual", s3_store(s3))
    wait_backup_state(etcd, "manual", "Completed")
    prometheus.wait(f"count(up{{{labels}}} == 1) == 4")
    etcd.put("key", "value")
    check_dashboard(prometheus, etcd)
    last_backup = f"external_etcd_operator_last_backup_timestamp_seconds{{{labels}}}"
    (before,) = prometheus.query(last_backup)  # The standby must not export a second series.
    assert not prometheus.query(f'count_over_time(ALERTS{{{labels}, alertstate="firing"}}[1h])')

    quorum_lost = f'ALERTS{{{labels}, alertname="EtcdQuorumLost", alertstate="firing"}}'
    with suspend_operator(etcd.cluster):
        etcd.cluster.kubectl("scale", "-n", etcd.namespace, f"statefulset/{etcd.name}", "--replicas=1")
        prometheus.wait(quorum_lost, timeout=150)
        prometheus.wait('ALERTS{alertname="EtcdOperatorNoLeader"}')
        assert not prometheus.query(last_backup)
    prometheus.wait(f"external_etcd_operator_cluster_healthy_voters{{{labels}}} == 3", timeout=180)
    prometheus.wait(f"absent({quorum_lost})")
    (after,) = prometheus.wait(last_backup)
    assert after["value"][1] == before["value"][1]

    etcd.cluster.delete("etcdbackupschedules", etcd.namespace, etcd.name)
    etcd.cluster.kubectl("delete", "etcdbackups", "-n", etcd.namespace, "--all")
    etcd.delete()
    # Pending alerts remain until their lookback windows have passed.
    prometheus.wait(f'absent({{{labels}, job=~".+"}})')
