"""Whether a binding has all that it asks for, so that nothing but its own objects needs to be looked at.

Pure. Who runs with a prefix, or wired a workload, keeps it: another binding can change nothing about that.
"""

from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm_config import configured
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation


def rests(observed: Observation) -> bool:
    """Whether nothing is to be written for it, nor anything in its way."""
    wanted = client_config.wiring(observed)
    if observed.binding.metadata.deletion_timestamp or wanted is None or rules.obstacle(observed, wanted) is not None:
        return False
    if observed.binding.status.arguments != wanted.arguments:
        return False
    if observed.control_plane is not None:
        known = observed.control_plane.configuration or {}
        return kubeadm.move(observed, wanted) is None and configured(known, wanted, observed.identity) is None
    return observed.workload is None or client_config.wiring_patch(observed, wanted) is None
