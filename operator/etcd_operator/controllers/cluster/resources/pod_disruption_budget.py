"""How many members a drain may take at once.

Pure.
"""

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_metadata
from etcd_operator.core.kube.names import Manifest, selector_labels


def pod_disruption_budget(desired: DesiredCluster, at_once: int = 1) -> Manifest | None:
    """A budget that lets so many members go at once; `None` for a single member, which has no spare."""
    if len(desired.members) == 1:
        return None
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": owned_metadata(desired, desired.names.disruption_budget),
        "spec": {"maxUnavailable": at_once, "selector": {"matchLabels": selector_labels(desired.names.name)}},
    }
