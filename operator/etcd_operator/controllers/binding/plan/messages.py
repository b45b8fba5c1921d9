"""Fragments that the messages of a binding share."""

from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.helper.protocol import Failed, parse_result
from etcd_operator.core.kube.views import Pod

MIGRATION_HINT = (
    "To move the data of a kubeadm cluster, delete this binding and create an EtcdMigration with spec.kubeadm."
)


def target_name(binding: ApiServerBinding) -> str:
    """Return the target as kind/name, or "manual"."""
    target = binding.spec.target
    if target.deployment:
        return f"deployment/{target.deployment.name}"
    if target.kubeadm:
        return f"kubeadm/{target.kubeadm.kubeconfig_ref.name}"
    return f"statefulset/{target.stateful_set.name}" if target.stateful_set else "manual"


def cluster_name(observed: Observation) -> str:
    """Describe the EtcdCluster for a message, with its namespace if that differs from the binding's."""
    reference = observed.binding.spec.cluster_ref
    suffix = f" in namespace {reference.namespace}" if client_config.is_cross_namespace(observed) else ""
    origin = " (spec.overrides)" if observed.is_override else ""
    return f"EtcdCluster {reference.name}{suffix}{origin}"


def cluster_status_hint(observed: Observation) -> str:
    """Return a sentence with the command that shows the EtcdCluster's own obstacle."""
    namespace, name = observed.binding_summary.cluster
    return f"If this lasts, run `kubectl etcd status -n {namespace} {name}`."


def waiting_reason(pod: Pod) -> str:
    """Return why a pod cannot start or an agent restarts, as a message suffix in parentheses. Otherwise return ""."""
    for container in pod.containers:
        waiting = container.waiting
        has_other_obstacle = waiting and container.is_stuck and waiting.reason != "CrashLoopBackOff"
        report = parse_result(container.last_exit.message) if container.last_exit else None
        if isinstance(report, Failed) and not has_other_obstacle:
            return f" (last attempt: {report.message.removesuffix('.')})"
        if waiting and container.is_stuck:
            return f" ({waiting.reason}: {waiting.message})" if waiting.message else f" ({waiting.reason})"
    scheduled = pod.condition("PodScheduled")
    return f" ({scheduled.message or scheduled.reason})" if scheduled.status == "False" else ""
