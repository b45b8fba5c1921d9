"""Manifests of the DNS, storage and NetworkPolicy add-ons."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from localcluster import versions
from localcluster.host.addresses import DNS_SERVICE, SERVICES
from localcluster.nodes.balancer import api_address
from localcluster.state import ClusterState

MANIFESTS = Path(__file__).parent / "manifests"

#: How long add-on pods tolerate a failed node in a cluster with several control planes.
NODE_FAILURE_TOLERATION_SECONDS = 5


def addons(cluster: ClusterState) -> str:
    """Return the add-on manifests as YAML."""
    values = {
        "@API_ADDRESS@": api_address(cluster),
        "@API_PORT@": "6443",
        "@DNS_SERVICE@": cluster.ip_family.primary(DNS_SERVICE),
        "@SERVICES@": SERVICES,
    }
    files = ["coredns.yaml", "local-path.yaml", *(["kube-router.yaml"] if cluster.network_policies else [])]
    text = render(files, values)
    return text if cluster.control_planes == 1 else yaml.safe_dump_all(_make_highly_available(text))


def render(files: Sequence[str], values: Mapping[str, str]) -> str:
    """Join files of `MANIFESTS`, and replace their placeholders with the image names and with `values`."""
    images = {
        "@KUBE_ROUTER@": versions.KUBE_ROUTER_IMAGE,
        "@COREDNS@": versions.COREDNS_IMAGE,
        "@PROVISIONER@": versions.LOCAL_PATH_IMAGE,
        "@HELPER@": versions.BUSYBOX_IMAGE,
    }
    text = "\n---\n".join((MANIFESTS / name).read_text() for name in files)
    for placeholder, value in {**images, **values}.items():
        text = text.replace(placeholder, value)
    return text


def _make_highly_available(text: str) -> Iterator[dict[str, Any]]:
    """Adjust the manifests so that DNS and storage survive the loss of any one control plane."""
    for document in yaml.safe_load_all(text):
        if document["kind"] == "Deployment":
            pod = document["spec"]["template"]["spec"]
            toleration = {
                "operator": "Exists",
                "effect": "NoExecute",
                "tolerationSeconds": NODE_FAILURE_TOLERATION_SECONDS,
            }
            pod["tolerations"] = [
                {"operator": "Exists", "effect": "NoSchedule"},
                *({"key": f"node.kubernetes.io/{state}", **toleration} for state in ("not-ready", "unreachable")),
            ]
            if document["metadata"]["name"] == "coredns":
                document["spec"] |= {"replicas": 2, "strategy": {"rollingUpdate": {"maxUnavailable": 1}}}
                pod["affinity"] = _node_anti_affinity(document["spec"]["selector"])
        yield document


def _node_anti_affinity(selector: dict[str, Any]) -> dict[str, Any]:
    term = {"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"}
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
