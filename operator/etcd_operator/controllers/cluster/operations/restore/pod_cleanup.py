"""Deletes the staging pods and the relay pod when they are of no more use. `staging` creates them again if needed."""

from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan
from etcd_operator.controllers.cluster.operations.restore.relay import clean_up_relay
from etcd_operator.controllers.cluster.operations.restore.rollback import is_crash_looping
from etcd_operator.controllers.cluster.operations.restore.volumes import (
    next_retry_time,
    node_of_volume,
    staging_pod_mark,
    staging_volume_of,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import UNAVAILABLE_NODE_STATES
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import has_failed
from etcd_operator.core.kube.views import Pod

_DONE = "The staging pod is no longer needed."


def clean_up_staging_pods(state: ClusterState) -> Plan | None:
    """Delete staging and relay pods that are obsolete, failed or on the wrong node, so that they block nothing."""
    steps = [*clean_up_relay(state)]
    for pod in state.observed.objects.other_pods.values():
        if not task_of(pod, Purpose.RESTORE):
            continue
        reason, force = _deletion_reason(state, pod)
        if reason and (force or not pod.is_terminating):
            steps.append(Delete.of(pod, reason, grace_seconds=0 if force else None, is_silent=reason == _DONE))
    return Plan.if_any(steps)


def _deletion_reason(state: ClusterState, pod: Pod) -> tuple[str | None, bool]:
    """Return why a staging pod must be deleted (`None` to keep it), and whether to force the deletion."""
    applied, restore = state.applied, state.applied.restore
    if restore is None or restore.phase != "Staging" or applied.is_recovering:
        return _DONE, False
    member = next((name for name in restore.members if applied.names.staging_pod(name) == pod.name), "")
    claim = state.observed.claim_of(member)
    node_unavailable = state.observed.placement_of(member).pod_node_state in UNAVAILABLE_NODE_STATES
    if claim is None or claim.is_terminating or task_of(pod, Purpose.RESTORE) != staging_pod_mark(restore, claim):
        force = node_unavailable or state.observed.is_claim_terminating(member)
        return "The pod belongs to an earlier restore attempt or to a replaced volume.", force
    node = node_of_volume(state, member)
    if node and pod.node not in ("", node):
        return f"Member {member} has moved to another node.", node_unavailable
    failed = has_failed(pod) or is_crash_looping(pod)
    can_retry = failed and not staging_volume_of(state, restore, member).permanent
    if can_retry and state.observed.at >= next_retry_time(pod, restore, state.observed.at):
        return "Staging failed and will be retried.", False
    return None, False
