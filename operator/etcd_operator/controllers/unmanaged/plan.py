"""Keeps the monitor of an UnmanagedEtcd running. Kubernetes deletes it with its owner."""

from etcd_operator.controllers.unmanaged.resources import monitor_deployment, monitor_policy
from etcd_operator.controllers.unmanaged.state import Observation
from etcd_operator.core.helper.deployment import is_up_to_date
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import SETTINGS_DIGEST
from etcd_operator.core.steps import Apply, ApplyPolicy, Step


def plan_monitor(observed: Observation) -> tuple[Step, ...]:
    """Create or update the Deployment and its NetworkPolicy."""
    live = observed.deployment
    if observed.agent is None or (live and live.is_terminating):
        return ()
    deployment = monitor_deployment(observed.etcd, observed.agent.image)
    policy = monitor_policy(observed.etcd, observed.operator_namespace)
    settings = digest({"deployment": deployment, "policy": policy})
    if is_up_to_date(live, settings):
        return ()
    deployment["metadata"]["annotations"][SETTINGS_DIGEST] = settings
    return ApplyPolicy(manifest=policy), Apply(manifest=deployment)
