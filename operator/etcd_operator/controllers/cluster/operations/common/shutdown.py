"""Verifies that all members have stopped, and updates the ConfigMap and the StatefulSet while they are stopped.

Quorum recovery and restore both replace the member list. That is safe only after every old pod is gone.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.drift import apply_steps
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Plan, Step
from etcd_operator.controllers.cluster.operations.gates import Blocker
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.records import PendingRestore
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.views import Pod

#: How long after the end of a pod's grace period a healthy node may take to remove it.
POD_REMOVAL_DELAY = timedelta(seconds=15)


def record_applied_state(applied: AppliedCluster, reason: str, *, is_silent: bool = False) -> Plan:
    """Write the applied state to the ConfigMap, which pods start from. The next reconcile updates the StatefulSet."""
    return Plan.of(Apply.of(config_map(applied), reason, is_silent=is_silent))


def record_restore(applied: AppliedCluster, restore: PendingRestore | None, reason: str) -> Plan:
    """Record the next state of a restore in the ConfigMap. `None` cancels the restore."""
    return record_applied_state(replace(applied, restore=restore), reason)


def correct_config_map(state: ClusterState, reason: str) -> tuple[Step, ...]:
    return tuple(apply_steps(state, state.observed.objects.config_maps, [config_map(state.applied)], reason))


def correct_stateful_set(state: ClusterState, reason: str) -> tuple[Step, ...]:
    return tuple(apply_steps(state, state.observed.objects.stateful_sets, [stateful_set(state.applied)], reason))


def pods_using_member_volumes(state: ClusterState) -> list[Pod]:
    """Return every pod that has a member's name or mounts a member's volume, regardless of its owner."""
    objects, names = state.observed.objects, state.applied.names
    return [
        pod
        for pod in (*objects.pods.values(), *objects.other_pods.values())
        if any(names.member_of_claim(claim) is not None for claim in _claims_of(pod))
        or names.ordinal(pod.name) is not None
    ]


def _claims_of(pod: Pod) -> list[str]:
    volumes = pod.spec.get("volumes") or []
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


def shutdown_blocker(state: ClusterState, pods: Sequence[Pod]) -> Blocker | None:
    """Return what the shutdown is waiting for, or `None` once it is confirmed that no member runs."""
    if pods:
        return Blocker(None, " ".join(describe_stopping_pod(state, pod) for pod in pods))
    live = state.observed.stateful_set
    # The controller may still create pods until it has observed the latest spec.
    if live and live.status.get("observedGeneration", 0) < live.metadata.get("generation", 0):
        return Blocker(None, "Waiting for the StatefulSet controller to observe the scale-down.")
    return None


def describe_stopping_pod(state: ClusterState, pod: Pod) -> str:
    """Describe the progress of a pod that must terminate."""
    name, node = pod.name, pod.node
    if pod.deleted_at is None or state.observed.at < pod.deleted_at + POD_REMOVAL_DELAY:
        return f"Waiting for pod {name} to stop."
    hint = f" If node {node} is permanently shut down, delete the Node." if node else ""
    return f"Pod {name} is still terminating.{hint}"
