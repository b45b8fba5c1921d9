"""Builds the PodDisruptionBudget of the members."""

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_metadata
from etcd_operator.core.kube.names import Manifest, selector_labels


def pod_disruption_budget(desired: DesiredCluster, max_unavailable: int = 1) -> Manifest | None:
    """Build the budget, or return `None` for a single member, which has no redundancy to protect."""
    if len(desired.members) == 1:
        return None
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": owned_metadata(desired, desired.names.disruption_budget),
        "spec": {"maxUnavailable": max_unavailable, "selector": {"matchLabels": selector_labels(desired.names.name)}},
    }
