"""Reports why the deletion of an EtcdCluster waits."""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.deletion.rules import is_orphaned
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.problem import list_names, sentences


def deletion_condition(observed: Observation) -> ConditionState | None:
    """Return the DeletionBlocked condition, or None if no deletion waits."""
    if observed.cluster.metadata.deletion_timestamp is None or not observed.accepted_bindings:
        return None
    bindings = [name for name in observed.accepted_bindings if not name.endswith("/*")]
    unreadable = [name.removesuffix("/*") for name in observed.accepted_bindings if name.endswith("/*")]
    causes = []
    if bindings:
        causes.append(
            f"It is used by ApiServerBinding {list_names(bindings)}. Stop or move each API server, and then delete its"
            " binding. If a binding names the cluster only in spec.overrides, remove that entry instead."
        )
    if unreadable:
        causes.append(
            f"The operator cannot list the ApiServerBindings in namespace {list_names(unreadable)}. If no API server"
            " there uses the cluster, remove the namespace from spec.bindingNamespaces."
        )
    storage, advice = observed.cluster.spec.storage, ""
    if storage.medium == "Memory":
        advice = "The data is in memory, and is lost when the deletion finishes."
    elif storage.deletion_policy == "Delete":
        advice = "To keep the volumes, first set spec.storage.deletionPolicy to Retain."
    names = observed.names
    undo = (
        f"If the deletion is a mistake, run 'kubectl delete etcd {names.name} -n {names.namespace} --cascade=orphan "
        "--wait=false'. The members then keep running when it finishes, and this message shows the next step."
    )
    if is_orphaned(observed):
        advice = "The members and their volumes remain when it finishes."
        undo = "To keep using them, delete the bindings with deletionPolicy Retain, and then apply all objects again."
    message = sentences("The deletion of the EtcdCluster waits.", *causes, advice, undo)
    return ConditionState("DeletionBlocked", "True", Reason.IN_USE, message)
