"""Detects steady state, in which a binding can be reconciled from the watch cache."""

from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation


def is_steady(observed: Observation) -> bool:
    """Return whether the binding has no pending writes and no problems."""
    desired = client_config.desired_client_config(observed)
    if desired is None or rules.find_problem(observed, desired) is not None:
        return False
    if observed.binding.status.arguments != desired.arguments:
        return False
    if observed.control_plane is not None:
        return (
            kubeadm.plan_node_step(observed, desired) is None
            and kubeadm_config_patch(observed.kubeadm_config, desired, observed.identity) is None
        )
    return observed.workload is None or client_config.workload_patch(observed, desired) is None
