"""Keeps the copies of the client certificate current while a problem prevents all other changes.

The copies are the Secret for an EtcdCluster in another namespace, and the files on the nodes of a kubeadm cluster. A
renewal changes no argument and restarts no API server. An API server therefore loads a new CA bundle at its next start.
"""

from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.control_plane import check_node_conflict
from etcd_operator.controllers.binding.plan.secret_copy import sync_secret_copy
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.steps import Apply, Step


def plan_renewal(observed: Observation, desired: EtcdClientConfig | None) -> tuple[Step, ...]:
    """Return the next steps of a renewal. Only a binding that was accepted before, and is not refused now, has any."""
    if desired is None or observed.served_data is None or rules.is_access_refused(observed, desired):
        return ()
    if observed.control_plane is not None:
        is_accepted = observed.binding.status.target_uid == observed.control_plane.uid
        if not is_accepted or check_node_conflict(observed, desired):
            return ()
        step = kubeadm.plan_renewal_step(observed, desired)
        return (step,) if step else ()
    if observed.secret_copy is None and not rules.is_using_prefix(observed):
        return ()
    copy = sync_secret_copy(observed, desired)
    return (copy,) if isinstance(copy, Apply) else ()
