"""Builds the Deployment of a helper that runs until it is deleted, and that serves a report to the operator."""

from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.kube.names import SETTINGS_DIGEST, Manifest
from etcd_operator.core.kube.views import Workload

#: By default, a pod stays on a failed node for five minutes. A kube-apiserver compacts the history after that time.
_NODE_FAILURE_TOLERATIONS = [
    {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 20}
    for taint in ("not-ready", "unreachable")
]


def with_report_port(container: Manifest) -> Manifest:
    """Add the port of the report, and the probes that use it."""
    return {
        **container,
        "ports": [{"name": "progress", "containerPort": PROGRESS_PORT}],
        "livenessProbe": liveness_probe(PROGRESS_PORT),
        "readinessProbe": {"tcpSocket": {"port": "progress"}, "periodSeconds": 5},
    }


def liveness_probe(port: int) -> Manifest:
    """Build a probe that waits for the report. A TCP probe would pass while the process is frozen."""
    program = f"import socket; socket.create_connection(('127.0.0.1', {port})).recv(1)"
    return {"exec": {"command": ["python3", "-S", "-c", program]}, "periodSeconds": 30, "timeoutSeconds": 10}


def helper_deployment(metadata: Manifest, selector: dict[str, str], pod: Manifest) -> Manifest:
    """Build a Deployment with one replica of the pod. A rollout starts the new pod first."""
    tolerations = [*pod["spec"].get("tolerations", ()), *_NODE_FAILURE_TOLERATIONS]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {
            "replicas": 1,
            "revisionHistoryLimit": 1,
            "minReadySeconds": 5,  # The new pod needs this time to catch up.
            "selector": {"matchLabels": selector},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
            "template": {"metadata": pod["metadata"], "spec": {**pod["spec"], "tolerations": tolerations}},
        },
    }


def is_up_to_date(live: Workload | None, settings_digest: str) -> bool:
    """Whether the Deployment need not be applied. Doing so fits its resources into a LimitRange that has changed."""
    if live is None or not live.owners or live.replicas != 1 or live.condition("ReplicaFailure").status == "True":
        return False
    return live.annotations.get(SETTINGS_DIGEST) == settings_digest
