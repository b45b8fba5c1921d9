"""Tracks the old data directories on each volume, and deletes them after `spec.healing.oldDataRetention`.

A replacement, a restore or a quorum recovery gives a member a new data directory, and leaves the old one on the volume.
A claim annotation lists the old directories and when their retention began. The directories are deleted only while all
members are healthy, because users need old data when something is wrong. A cleanup pod does the deletion. That pod
never blocks other work: it is deleted as soon as another operation is needed.
"""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.common.volume_pod import CLEANUP_CONTAINER, build_cleanup_pod
from etcd_operator.controllers.cluster.operations.gates import Action, find_blocker
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.volumes import format_old_data, old_data
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.status import describe_start_problem, helper_status
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Claim, Pod, annotations_of

#: How long a cleanup pod may take before it is replaced.
CLEANUP_POD_TIMEOUT = timedelta(minutes=10)
#: The timestamp that marks a directory without a retention period, such as one that no member has ever used.
NO_RETENTION_TIMESTAMP = datetime(1970, 1, 1, tzinfo=UTC)


def retain_previous_directory(claim_annotations: Mapping[str, str], directory_id: str, at: datetime) -> dict[str, str]:
    """Return the annotation update that retains the claim's previous directory when `directory_id` becomes active."""
    retained_since, previous_id = old_data(claim_annotations), claim_annotations.get(n.DIRECTORY_ID_ANNOTATION)
    if previous_id and previous_id != directory_id:
        retained_since.setdefault(previous_id, at)
    retained_since.pop(directory_id, None)
    recorded = format_old_data(retained_since)
    return {n.OLD_DATA: recorded} if recorded != claim_annotations.get(n.OLD_DATA, "") else {}


def reserve_directory(claim_annotations: Mapping[str, str], directory_id: str) -> dict[str, str]:
    """Return the annotation update that lists a directory as old data without a retention period.

    The directory does not have to exist yet. The update is empty if the directory is already listed.
    """
    retained_since = old_data(claim_annotations)
    if directory_id in retained_since:
        return {}
    return {n.OLD_DATA: format_old_data({**retained_since, directory_id: NO_RETENTION_TIMESTAMP})}


def unexpired_directories(state: ClusterState, member: str) -> tuple[str, ...]:
    """Return the directories on the member's volume whose retention period has not expired."""
    retained_since = old_data(annotations_of(state.observed.claim_of(member)))
    return tuple(sorted(name for name, since in retained_since.items() if not _is_expired(state, since)))


def _is_expired(state: ClusterState, since: datetime) -> bool:
    retention_period = state.observed.cluster.spec.healing.retention_period
    if since == NO_RETENTION_TIMESTAMP:
        return True
    return retention_period is not None and state.observed.at - since >= retention_period


def delete_cleanup_pods(state: ClusterState) -> Plan | None:
    """Delete finished or obsolete cleanup pods, after removing the deleted directories from the claim's record.

    The deletion is forced, because a terminating pod would block the deletion of its claim. A cleanup process that
    still runs on an unreachable node is harmless.
    """
    steps: list[Step] = []
    for pod in state.observed.objects.other_pods.values():
        directories = task_of(pod, Purpose.CLEANUP)
        if not directories:
            continue
        is_done = isinstance(helper_status(pod, CLEANUP_CONTAINER), Succeeded)
        if is_done and (step := _record_deletion(state, pod, directories.split(","))):
            steps.append(step)
        elif reason := _pod_deletion_reason(state, pod, directories):
            steps.append(Delete.of(pod, reason, grace_seconds=0, is_silent=is_done))
    return Plan.if_any(steps)


def _pod_deletion_reason(state: ClusterState, pod: Pod, directories: str) -> str | None:
    """Return why a cleanup pod must be deleted, or `None` to keep it."""
    status = helper_status(pod, CLEANUP_CONTAINER)
    if isinstance(status, Succeeded):
        return "The old data was deleted."
    members_by_pod = {state.applied.names.cleanup_pod(member.name): member for member in state.membership.members}
    member = members_by_pod.get(pod.name)
    if member is None or pod.is_terminating or directories != ",".join(_directories_to_delete(state, member)):
        return "The deletion of old data is postponed."
    if pod.age(state.observed.at) > CLEANUP_POD_TIMEOUT:
        return f"The deletion of old data timed out and will be retried. {status.message or 'The pod did not finish.'}"
    return None


def describe_cleanup_problem(state: ClusterState) -> str | None:
    """Return why a cleanup pod makes no progress, or `None` if no problem is known."""
    observed = state.observed
    for pod in observed.objects.other_pods.values():
        if not task_of(pod, Purpose.CLEANUP) or pod.is_terminating:
            continue
        if cause := describe_start_problem(pod, observed.warning_events, observed.at):
            return f"Pod {pod.name} cannot delete old data. {cause}"
    return None


def _record_deletion(state: ClusterState, pod: Pod, deleted: list[str]) -> Step | None:
    """Remove deleted directories from the claim's annotation. `None` if already done or if the claim was replaced."""
    volume = next(volume for volume in pod.spec["volumes"] if volume["name"] == "data")
    claim = state.observed.objects.claims.get(volume["persistentVolumeClaim"]["claimName"])
    if claim is None or claim.created_at > pod.created_at:
        return None
    retained_since = old_data(claim.annotations)
    remaining = {directory_id: since for directory_id, since in retained_since.items() if directory_id not in deleted}
    if remaining == retained_since:
        return None
    reason = f"Deleted old data ({', '.join(deleted)}). {_data_deletion_reason(state, claim, deleted)}"
    return Annotate.of(claim, reason, annotations={n.OLD_DATA: format_old_data(remaining)})


def delete_old_data(state: ClusterState) -> Plan | None:
    """Start a cleanup pod that deletes the expired directories on one volume."""
    pods = state.observed.objects.other_pods
    if not state.observed.agent_image or any(task_of(pod, Purpose.CLEANUP) for pod in pods.values()):
        return None
    for member in state.membership.members:
        directories = _directories_to_delete(state, member)
        if not directories or member.pod is None:
            continue
        node, claim = member.pod.node, state.applied.names.claim(member.name)
        manifest = build_cleanup_pod(
            state.applied, member.name, directories, node=node, image=state.observed.agent_image
        )
        cause = _data_deletion_reason(state, state.observed.objects.claims[claim], directories)
        reason = f"Deleting old data of {member.name} ({', '.join(directories)}) on {claim}. {cause}"
        return Plan.of(Apply.of(manifest, reason))
    return None


def _data_deletion_reason(state: ClusterState, claim: Claim, directories: Iterable[str]) -> str:
    retained_since = old_data(claim.annotations)
    retention_period = state.observed.cluster.spec.healing.old_data_retention
    aged = f"The retention period in spec.healing.oldDataRetention ({retention_period}) has expired."
    unused = "The data has no retention period, and no member uses it."
    causes = {unused if retained_since.get(directory) == NO_RETENTION_TIMESTAMP else aged for directory in directories}
    return " ".join(sorted(causes))


def _directories_to_delete(state: ClusterState, member: MemberState) -> tuple[str, ...]:
    """Return the directories to delete from the member's volume now. The active directory is never included."""
    applied = state.applied
    claim = member.claim
    if claim is None or member.pod is None or not _is_cleanup_safe(state, member):
        return ()
    claim_annotations, active_id = claim.annotations, applied.member_record(member.name).directory_id
    if (
        claim.is_terminating
        or claim_annotations.get(n.CLUSTER_ID) != applied.cluster_id
        or claim_annotations.get(n.DIRECTORY_ID_ANNOTATION) != active_id
    ):
        return ()
    retained_since = old_data(claim_annotations)
    return tuple(
        sorted(name for name, since in retained_since.items() if _is_expired(state, since) and name != active_id)
    )


def _is_cleanup_safe(state: ClusterState, target: MemberState) -> bool:
    """Whether nothing can need the old data. `target` may be unhealthy if its volume is full, as that may be why."""
    exempt = [target] if target.has_problem(Reason.DISK_FULL) else []
    if state.is_blocked(Scope.DATA_OPERATIONS) or find_blocker(state, Action.DELETE_OLD_DATA, exempt=exempt):
        return False
    others = (member for member in state.membership.members if member not in exempt)
    return not any(state.applied.member_record(member.name).joining for member in others)
