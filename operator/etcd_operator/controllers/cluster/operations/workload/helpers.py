"""Replaces the helper pods that cannot start and have old settings, because a pod's spec is immutable."""

from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.records.cluster import is_owned
from etcd_operator.core.helper.settings import has_outdated_settings, helper_settings
from etcd_operator.core.helper.status import has_started


def delete_outdated_helper_pods(state: ClusterState) -> Plan | None:
    """Delete the helper pods that have not started and have old settings. The rule that needs a pod recreates it."""
    return Plan.if_any(
        Delete.of(pod, "The pod has not started, and the settings for helper pods have changed.")
        for pod in state.observed.objects.other_pods.values()
        if is_owned(state.observed, pod)
        and not pod.is_terminating  # On a lost node, a repeated deletion would block all later rules.
        and not has_started(pod)
        and has_outdated_settings(pod, helper_settings(state.applied.spec))
    )
