"""Builders for observations of a cluster with the proxy enabled."""

from typing import Any

from etcd_operator.controllers.cluster.operations.order import derive_state
from etcd_operator.controllers.cluster.resources.network_policies import network_policies
from etcd_operator.controllers.cluster.resources.proxy import (
    members_service,
    proxy_deployment,
    proxy_disruption_budget,
    proxy_secret,
)
from etcd_operator.controllers.cluster.resources.services import client_service
from etcd_operator.controllers.cluster.state.applied.operator_rollout import proxy_config_map_with_source
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest, helper_labels
from support.builders import EARLIER, LOGIN, live, observation, with_object

FIELD_BY_KIND = {
    "Secret": "secrets",
    "ConfigMap": "config_maps",
    "Service": "services",
    "Deployment": "deployments",
    "PodDisruptionBudget": "disruption_budgets",
    "NetworkPolicy": "network_policies",
}


def proxied(*, ready: int = 2, through_proxy: bool = True, **proxy: Any) -> Observation:
    """Build a cluster in steady state with two proxy pods, of which `ready` are ready."""
    observed = observation(proxy={"enabled": True, **proxy})
    applied = derive_state(observed).applied
    manifests = (
        proxy_secret(applied, LOGIN),
        proxy_config_map_with_source(applied),
        members_service(applied),
        proxy_deployment(applied, LOGIN),
        proxy_disruption_budget(applied),
        *network_policies(applied),
        client_service(applied, through_proxy=through_proxy),
    )
    for manifest in manifests:
        if manifest is not None:
            observed = with_object(observed, FIELD_BY_KIND[manifest["kind"]], live(with_hash(manifest)))
    for number in range(2):
        observed = with_object(observed, "other_pods", proxy_pod(number, ready=number < ready))
    return observed


def with_proxy_config(observed: Observation) -> Observation:
    """Update the proxy ConfigMap, which is the first proxy object to be written after any spec change."""
    config = proxy_config_map_with_source(derive_state(observed).applied)
    assert config is not None
    return with_object(observed, "config_maps", live(with_hash(config)))


def proxy_pod(number: int, *, ready: bool = True, waiting: str = "", created: str = EARLIER) -> Manifest:
    """Build a proxy pod. `waiting` is the container's waiting reason, or "" if it is running."""
    state = {"waiting": {"reason": waiting, "message": "reported by the kubelet"}} if waiting else {"running": {}}
    return {
        "kind": "Pod",
        "metadata": {
            "name": f"a-proxy-{number}",
            "namespace": "ns",
            "uid": f"uid-proxy-{number}",
            "labels": helper_labels("a", "proxy"),
            "creationTimestamp": created,
        },
        "spec": {"containers": [{"name": "haproxy", "image": "docker.io/library/haproxy:3.0"}]},
        "status": {
            "phase": "Running",
            "podIP": f"10.0.1.{number}",
            "conditions": [{"type": "Ready", "status": "True" if ready else "False"}],
            "containerStatuses": [{"name": "haproxy", "state": state}],
        },
    }
