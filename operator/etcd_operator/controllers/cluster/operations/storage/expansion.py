"""Expands the claims in place after `spec.storage.size` increases.

The operator requests the new size on every claim. The API server's response shows whether the StorageClass supports
expansion, so the operator needs no permission to read StorageClasses. If it does not, `replacement` takes over.
"""

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Delete, ExpandVolume, Plan, Step
from etcd_operator.controllers.cluster.operations.membership.changes import missing_members
from etcd_operator.controllers.cluster.operations.storage.volume_change import (
    cannot_expand,
    desired_size,
    member_claims,
    recent_rejection,
    small_claims,
    waits_for_spec,
)
from etcd_operator.controllers.cluster.state.applied.volume_sizes import claim_capacity, requested_class, wanted_storage
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.names import FULL_AT_CAPACITY
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.problem import sentences

#: Claim conditions that report a failed expansion.
RESIZE_ERRORS = {"ControllerResizeError", "NodeResizeError"}
#: Values in a claim's allocatedResourceStatuses that mean that the expansion can never succeed.
INFEASIBLE_RESIZE_STATUSES = {"ControllerResizeInfeasible", "NodeResizeInfeasible"}


def expand_volumes(state: ClusterState) -> Plan | None:
    """Request the new size on every undersized claim, unless the API server recently rejected it."""
    if waits_for_spec(state):
        return None
    return Plan.if_any(
        expand_claim(state, claim)
        for member, claim in small_claims(state).items()
        if member not in missing_members(state) and claim.is_bound and recent_rejection(state, claim) is None
    )


def restart_members_on_expanded_volumes(state: ClusterState) -> Plan | None:
    """Restart the members that a full volume has stopped, once the volume has been expanded.

    The restart is safe, because these members serve no clients. Without it, the kubelet would wait for up to five
    minutes before it restarts the container. Some drivers also resize the file system only when a new pod mounts it.
    """
    steps: list[Step] = []
    claims = member_claims(state)
    for member in state.membership.members:
        pod, claim = member.active_pod, claims.get(member.name)
        capacity = claim_capacity(claim) if claim else None
        if pod is None or claim is None or capacity is None or not member.is_disk_full or cannot_expand(state, claim):
            continue
        if FULL_AT_CAPACITY not in pod.annotations:
            steps.append(Annotate.of(pod, "Its volume is full.", annotations={FULL_AT_CAPACITY: str(capacity.bytes)}))
        elif member.cannot_run and (
            pod.annotations[FULL_AT_CAPACITY] != str(capacity.bytes) or _awaits_mount(claim, pod)
        ):
            steps.append(Delete.of(pod, "Its volume was full and has been expanded."))
    return Plan.if_any(steps)


def _awaits_mount(claim: Claim, pod: Pod) -> bool:
    """Whether the volume was expanded after the pod mounted it, and its file system has not been resized yet."""
    pending = claim.condition("FileSystemResizePending")
    return pending.status == "True" and pending.changed_at is not None and pod.created_at < pending.changed_at


def expand_claim(state: ClusterState, claim: Claim) -> ExpandVolume:
    size = desired_size(state)
    request = f"{wanted_storage(state.observed).size_or_default.bytes}/{requested_class(claim)}"
    reason = f"Expanding {claim.name} to {size}."
    return ExpandVolume(claim=claim.name, uid=claim.uid, size=size, request=request, reason=reason)


def resize_failure(claim: Claim) -> str | None:
    """Return the expansion failure that Kubernetes reports on the claim, or `None` if there is none."""
    status, name = claim.status, claim.name
    for condition in claim.conditions:
        if condition.type in RESIZE_ERRORS and condition.status == "True":
            return f"The expansion of PersistentVolumeClaim {name} failed: {sentences(condition.message)}"
    if (status.get("allocatedResourceStatuses") or {}).get("storage") in INFEASIBLE_RESIZE_STATUSES:
        return f"PersistentVolumeClaim {name} cannot be expanded. Check its events."
    return None


def resize_progress(claim: Claim) -> str:
    conditions = [c for c in claim.conditions if c.status == "True"]
    message = next((c.message or c.type for c in reversed(conditions)), "Waiting for the storage driver.")
    return f"PersistentVolumeClaim {claim.name}: {message}"
