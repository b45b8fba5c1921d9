"""Detects steady state, in which a reconcile does not need to read other bindings.

This is safe because no other binding can take a prefix that is in use or a workload that is already configured.
"""

from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm_config import configured
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation


def rests(observed: Observation) -> bool:
    """Return whether the binding has no pending writes and no problems."""
    desired = client_config.wiring(observed)
    if observed.binding.metadata.deletion_timestamp or desired is None or rules.obstacle(observed, desired) is not None:
        return False
    if observed.binding.status.arguments != desired.arguments:
        return False
    if observed.control_plane is not None:
        config_map = observed.control_plane.configuration or {}
        return kubeadm.move(observed, desired) is None and configured(config_map, desired, observed.identity) is None
    return observed.workload is None or client_config.wiring_patch(observed, desired) is None
