"""A Prometheus on the host that scrapes the local cluster with the chart's PodMonitors and alert rules.

The Prometheus Operator translates these objects into the configuration.
"""

import base64
import gzip
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import requests
import yaml

from devtools.kube import Cluster, Manifest, Timeout
from integration.etcd_processes import free_ports
from localcluster.build import programs
from localcluster.progress import Progress
from support.monitoring import render

INTERVAL = "3s"
MONITORING_PLURALS = ("prometheuses", "podmonitors", "servicemonitors", "probes", "prometheusrules")


@dataclass(frozen=True)
class Prometheus:
    """A client for the query API."""

    address: str

    def query(self, expression: str) -> list[Manifest]:
        """Return the series of an instant query, except those whose value is NaN."""
        response = requests.get(f"http://{self.address}/api/v1/query", params={"query": expression}, timeout=30)
        assert response.status_code not in (400, 422), f"{expression}: {response.text}"
        response.raise_for_status()
        return [series for series in response.json()["data"]["result"] if series["value"][1] != "NaN"]

    def wait(self, expression: str, *, timeout: float = 90) -> list[Manifest]:
        """Return the series of a query as soon as there are any. Raises Timeout."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            with suppress(requests.RequestException):  # Prometheus may still be starting.
                if result := self.query(expression):
                    return result
            time.sleep(1)
        raise Timeout(f"No result for {expression}. Targets and alerts: {self.query('up or ALERTS')}")


@contextmanager
def run_prometheus_operator(cluster: Cluster) -> Iterator[None]:
    """Run the Prometheus Operator on the host. Afterward, delete its CRDs."""
    program, folder = programs.prometheus_operator(Progress()), programs.prometheus_operator_crds(Progress())
    crds = [f"--filename={folder}/monitoring.coreos.com_{plural}.yaml" for plural in MONITORING_PLURALS]
    cluster.kubectl("apply", "--server-side", *crds)
    cluster.kubectl("wait", "--for=condition=Established", *crds)
    command = [str(program), f"--web.listen-address=127.0.0.1:{free_ports(1)[0]}"]
    with subprocess.Popen(command, env=os.environ | {"KUBECONFIG": str(cluster.kubeconfig)}) as process:
        try:
            yield
        finally:
            process.kill()
            cluster.kubectl("delete", *crds)


def generate_config(cluster: Cluster, namespace: str) -> tuple[Manifest, dict[str, str]]:
    """Return the configuration and the rule files that the Prometheus Operator generates from the chart's objects."""
    pod_monitors = render("PodMonitor", podMonitors={"enabled": True, "interval": INTERVAL})
    everything = ("podMonitorSelector", "podMonitorNamespaceSelector", "ruleSelector", "ruleNamespaceSelector")
    # There is no image for a pod, so the host runs the server.
    spec = {"replicas": 0, "evaluationInterval": INTERVAL, "scrapeInterval": INTERVAL}
    server = {
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "Prometheus",
        "metadata": {"name": "test", "namespace": namespace},
        "spec": spec | {selector: {} for selector in everything},
    }
    with run_prometheus_operator(cluster):
        cluster.apply(*pod_monitors, *render("PrometheusRule"), server)
        secret = cluster.wait_for_one(
            lambda live: len(_config_in(live).get("scrape_configs") or ()) == len(pod_monitors),
            "secrets",
            namespace,
            "prometheus-test",
            what="the Prometheus Operator accepts every PodMonitor",
        )
        rules = cluster.wait_for_one(
            lambda live: bool(live.get("data")),
            "configmaps",
            namespace,
            "prometheus-test-rulefiles-0",
            what="the Prometheus Operator accepts the PrometheusRule",
        )
    return _config_in(secret), rules["data"]


def _config_in(secret: Manifest) -> Manifest:
    """Decode the configuration, and expand its variables as the reloader in a Prometheus pod does."""
    text = gzip.decompress(base64.b64decode(secret["data"]["prometheus.yaml.gz"])).decode()
    return yaml.safe_load(text.replace("$(SHARD)", "0").replace("$(POD_NAME)", "test")) or {}


@contextmanager
def run_prometheus(cluster: Cluster, namespace: str, folder: Path) -> Iterator[Prometheus]:
    """Run Prometheus with its configuration and data in `folder`. Its custom resource is in `namespace`."""
    program = programs.prometheus(Progress()) / "prometheus"
    config, rule_files = generate_config(cluster, namespace)
    for job in config["scrape_configs"]:
        job["kubernetes_sd_configs"][0]["kubeconfig_file"] = str(cluster.kubeconfig)
    for name, content in rule_files.items():
        (folder / name).write_text(content)
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(config | {"rule_files": list(rule_files)}))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    options = ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen([program, *options], cwd=folder) as process:
        try:
            yield Prometheus(address)
        finally:
            process.kill()
