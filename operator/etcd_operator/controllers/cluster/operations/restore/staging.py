"""Stages the data for a restore or a rollback on the members' volumes.

To stage is to write the data next to a member's current data, without using it yet. The cutover then switches the
members to the staged data (see `cutover`). Each state of a restore is recorded on the ConfigMap and the StatefulSet
before its work begins:

- Staging: Staging pods write the restored data to a new directory on each volume. The members keep serving, and other
  rules take priority. A volume that is replaced meanwhile is staged again.
- Stopping: All volumes are staged, and the members are killed. Their data is intact, and the request can be
  withdrawn.
- Switching: One ConfigMap write has switched the members to the restored cluster. Its cluster ID and member IDs
  derive from a new cluster token. The claims and the status are then updated to match.
- Starting: The members start, and normal healing applies.
- Completed: The restored data is verified.

A rollback never reactivates an old directory. It restores the retained data at a revision above any that clients have
seen. It stages only the volume of the member with the most up-to-date log, and the others join that member.

An ordinary restore adds a revision bump to etcd's revision, so that clients never see the revision decrease. A restore
for a migration keeps the backup's revisions. It requires that both the cluster and the backup are fenced.
"""

from dataclasses import replace
from datetime import datetime

from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.controllers.cluster.operations.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.operations.common.helper_pods import UNKNOWN_LOG_POSITION, last_entry
from etcd_operator.controllers.cluster.operations.common.revisions import bump_for, highest_revision
from etcd_operator.controllers.cluster.operations.common.shutdown import record_restore
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply, CreateMarker, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.membership.changes import desired_member_names
from etcd_operator.controllers.cluster.operations.restore.cutover import fail_if_forbidden, verify_restored_data
from etcd_operator.controllers.cluster.operations.restore.relay import (
    backup_access,
    clean_up_relay,
    create_relay,
    describe_relay_problem,
)
from etcd_operator.controllers.cluster.operations.restore.request import (
    MAX_STAGING_RETRY_DELAY,
    DownloadedBackup,
    StagingVolume,
    bootstrap_history_entry,
    describe_cutover_blocker,
    describe_missing_backup,
    describe_unconfirmed_fence,
    describe_unrelated_backup,
    hash_restore_request,
    next_retry_time,
    pending_restore_request,
    restore_request_problem,
    staging_pod_mark,
    staging_volume_of,
)
from etcd_operator.controllers.cluster.operations.restore.rollback import (
    is_crash_looping,
    rollback_sources,
    sort_by_log_position,
)
from etcd_operator.controllers.cluster.operations.restore.staging_pod import (
    StagingTarget,
    build_staging_pod,
    rollback_log_pod,
    rollback_pod,
)
from etcd_operator.controllers.cluster.operations.storage.retention import reserve_directory
from etcd_operator.controllers.cluster.resources.records import Restore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import UNAVAILABLE_NODE_STATES, NodeAvailability
from etcd_operator.core.apiserver.served_data import bootstrap_marker, is_other_data_accepted
from etcd_operator.core.backup.restorable import version_problem
from etcd_operator.core.backup.revision_bump import CLOCK_REVISIONS_PER_SECOND, MIN_GAP_REVISIONS
from etcd_operator.core.backup.store_access import with_identity, with_import
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import has_failed
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import sentences


def clean_up_staging_pods(state: ClusterState) -> Plan | None:
    """Delete staging and relay pods that are obsolete, failed or on the wrong node, so that they block nothing."""
    steps = [*clean_up_relay(state)]
    for pod in state.observed.objects.other_pods.values():
        if not task_of(pod, Purpose.RESTORE):
            continue
        reason, force = _deletion_reason(state, pod)
        if reason and (force or not pod.is_terminating):
            steps.append(Delete.of(pod, reason, grace_seconds=0 if force else None))
    return Plan.if_any(steps)


def _deletion_reason(state: ClusterState, pod: Pod) -> tuple[str | None, bool]:
    """Return why a staging pod must be deleted (`None` to keep it), and whether to force the deletion."""
    desired, restore = state.desired, state.desired.restore
    if restore is None or restore.phase != "Staging" or desired.is_recovering:
        return "The staging pod is no longer needed.", False
    member = next((name for name in restore.members if desired.names.staging_pod(name) == pod.name), "")
    claim = state.observed.claim_of(member)
    node_unavailable = state.observed.placement_of(member).pod_node_state in UNAVAILABLE_NODE_STATES
    if claim is None or claim.is_terminating or task_of(pod, Purpose.RESTORE) != staging_pod_mark(restore, claim):
        force = node_unavailable or state.observed.is_claim_terminating(member)
        return "The pod belongs to an earlier restore attempt or to a replaced volume.", force
    node = _node_of(state, member)
    if node and pod.node not in ("", node):
        return f"Member {member} has moved to another node.", node_unavailable
    failed = has_failed(pod) or is_crash_looping(pod)
    can_retry = failed and not staging_volume_of(state, restore, member).permanent
    if can_retry and state.observed.at >= next_retry_time(pod, restore, state.observed.at):
        return "Staging failed and will be retried.", False
    return None, False


def _node_of(state: ClusterState, member: str) -> str:
    """Return the node that has the member's volume mounted, or "" if there is none."""
    pod = state.observed.objects.pods.get(member)
    return "" if pod is None or pod.is_terminating else pod.node


def mark_bootstrap_backup(state: ClusterState) -> Plan | None:
    """Create the bootstrap marker (see `core.apiserver.served_data`) before the cluster starts.

    Without earlier API servers, a restored backup needs none: it gives the data a new etcd cluster ID, and later
    records have only that one. Retained volumes keep the ID, so a backup that they took precedence over needs one.
    """
    observed, desired = state.observed, state.desired
    source, uses = desired.spec.bootstrap.from_, observed.api_server_uses
    if source is None or uses.bootstraps is None or hash_restore_request(source) in uses.bootstraps:
        return None
    is_skipped = desired.bootstrapped and bootstrap_history_entry(source) not in desired.restore_history
    is_switching = desired.awaits_backup and desired.restore is not None and desired.restore.phase == "Stopping"
    # After consent, the records are not read.
    may_have_api_servers = bool(uses.items) or is_other_data_accepted(observed.cluster)
    if not (is_skipped or (is_switching and may_have_api_servers)):
        return None
    marker = bootstrap_marker(observed.cluster, hash_restore_request(source), uses.marker_namespace)
    return Plan.of(CreateMarker(manifest=marker, reason="Recording spec.bootstrap.from, so that it is used only once."))


def stage_restore(state: ClusterState) -> Plan | None:
    """Start or continue the requested restore, or cancel one that was withdrawn."""
    plan = _plan_staging(state)
    return plan if plan and plan.steps else None


def wait_for_restore(state: ClusterState) -> Plan | None:
    """Report what a restore is waiting for. This rule runs late, so that an unreachable store blocks no other work."""
    return _plan_staging(state) or verify_restored_data(state)


def _plan_staging(state: ClusterState) -> Plan | None:
    desired, restore, request = state.desired, state.desired.restore, pending_restore_request(state)
    if request is None:
        if restore is not None:
            return record_restore(desired, None, "The restore is canceled. The cluster's data is unchanged.")
        return Plan(waiting=describe_missing_backup(state)) if desired.awaits_backup else None
    if restore is None or restore.request_hash != hash_restore_request(request):
        return _begin(state, request)
    if restore.phase == "Failed":
        return _retry_bootstrap_restore(state, restore) if desired.awaits_backup else None
    if failure := fail_if_forbidden(state, restore, request):
        return failure
    if any(member not in _stageable_members(state, request) for member in restore.members):
        return _begin(state, request)
    if restore.rollback and not restore.source:
        return _select_rollback_source(state, restore, request)
    return _stage_volumes(state, restore, request)


def _retry_bootstrap_restore(state: ClusterState, restore: Restore) -> Plan:
    """Retry a failed bootstrap from a backup. The cluster has no other data, and the store may work again."""
    if restore.incompatible or state.observed.at - datetime.fromisoformat(restore.since) < MAX_STAGING_RETRY_DELAY:
        return Plan(waiting=restore.problem)
    retry = replace(restore, phase="Staging", since=timestamp(state.observed.at), problem="", error_code="")
    return record_restore(state.desired, retry, f"Retrying the failed restore. {restore.problem}")


def _begin(state: ClusterState, request: RestoreRequest) -> Plan | None:
    """Record a new restore and the members to stage. This replaces any restore in progress."""
    desired, problem = state.desired, restore_request_problem(state, request)
    if problem:
        if desired.restore is not None:
            reason = f"The previous restore is canceled, and the new one is rejected. {problem}"
            return record_restore(desired, None, reason)
        return Plan(waiting=problem) if desired.awaits_backup else None
    members = _stageable_members(state, request)
    if not members or not state.observed.agent_image:
        missing = "The agent image is unknown. Set AGENT_IMAGE on the operator." if members else "No volume is usable."
        return Plan(waiting=f"The restore cannot start. {missing}")
    revision = desired.restored.revision_before if desired.restored and request.rollback else request.revision or 0
    for_migration = request.for_migration and not request.rollback
    restore = Restore(
        id=request.id,
        request_hash=hash_restore_request(request),
        phase="Staging",
        since=timestamp(state.observed.at),
        rollback=request.rollback,
        for_migration=for_migration,
        directory_id=state.observed.fresh_directory_id,
        members=members,
        revision_bump=0 if for_migration else bump_for(state, revision),
        assumed_revision=revision,
    )
    if request.rollback and desired.restore and desired.restore.unreadable_directories:
        restore = replace(
            restore, unreadable_directories=desired.restore.unreadable_directories, problem=desired.restore.problem
        )
    member_names = ", ".join(members)
    reason = (
        f"Comparing the pre-restore logs of {member_names}."
        if request.rollback
        else f"Staging the backup on the volumes of {member_names}."
    )
    return record_restore(desired, restore, reason)


def _correct_bump(state: ClusterState, restore: Restore, volumes: list[StagingVolume]) -> Plan | None:
    """Stage the data again if the revision bump turns out to be too large or too small."""
    if restore.for_migration:
        return None
    revision = max((volume.backup.revision for volume in volumes if volume.backup), default=restore.assumed_revision)
    uses_default = state.observed.cluster.spec.recovery.revision_bump is None
    gap = revision + restore.revision_bump - highest_revision(state)
    bump = bump_for(state, revision)
    if revision > restore.max_source_revision:
        reason = f"The backup is at revision {revision}."
    elif gap <= (MIN_GAP_REVISIONS // 2 if uses_default else 0):
        reason = "The cluster's revision has advanced too far since the restore began."
        if not uses_default:
            # With the same bump, client writes would overtake the staged revision again. Add a growing margin.
            elapsed_seconds = (state.observed.at - datetime.fromisoformat(restore.since)).total_seconds()
            margin = max(MIN_GAP_REVISIONS, int(elapsed_seconds * CLOCK_REVISIONS_PER_SECOND))
            bump += margin
            reason += f" The value of spec.recovery.revisionBump is too small, so {margin} is added to it."
    else:
        return None
    corrected = replace(
        restore, directory_id=state.observed.fresh_directory_id, revision_bump=bump, assumed_revision=revision
    )
    return record_restore(state.desired, corrected, f"Recomputing the revision bump. {reason}")


def _stageable_members(state: ClusterState, request: RestoreRequest) -> tuple[str, ...]:
    """Return the members that can be initial members of the restored cluster. The others join it later."""
    desired = state.desired
    if request.rollback:
        return tuple(rollback_sources(state))
    if not desired.bootstrapped:
        return desired.members
    return tuple(
        member
        for member in desired.members
        if member in desired_member_names(state)
        and not desired.member_record(member).joining
        and state.observed.placement_of(member).volume_node_state is not NodeAvailability.GONE
    )


def _select_rollback_source(state: ClusterState, restore: Restore, request: RestoreRequest) -> Plan:
    """Compare the retained logs. The most advanced log among a majority contains every acknowledged write."""
    desired, restored = state.desired, state.desired.restored
    directories = restored.retained_directories if restored else ()
    volumes = [staging_volume_of(state, restore, member) for member in restore.members]
    positions = {volume.member: position for volume in volumes if volume.pod and (position := last_entry(volume.pod))}
    readable_count = sum(position > UNKNOWN_LOG_POSITION for position in positions.values())
    if readable_count <= len(directories) // 2 and len(positions) < len(volumes):
        return Plan(
            steps=_create_staging_pods(state, restore, request, volumes),
            waiting=describe_staging(state, restore, volumes),
        )
    if readable_count <= len(directories) // 2:
        missing = f"Only {readable_count} of {len(directories)} members' logs could be compared."
        restore = replace(restore, problem=sentences(restore.problem, missing))
    if restored:
        restored = replace(restored, retained_directories=sort_by_log_position(directories, positions))
    ordered = replace(desired, restored=restored)
    member, source = next(iter(rollback_sources(replace(state, desired=ordered)).items()))
    selection = replace(restore, members=(member,), source=source, directory_id=state.observed.fresh_directory_id)
    return record_restore(ordered, selection, f"Staging the pre-restore data of {member}, which has the latest log.")


def _stage_volumes(state: ClusterState, restore: Restore, request: RestoreRequest) -> Plan:
    """Reserve and stage the directory on each volume. Start the cutover once all volumes have the same backup."""
    volumes = [staging_volume_of(state, restore, member) for member in restore.members]
    incompatibility = _incompatibility_reason(state, request, volumes)
    if not incompatibility and (correction := _correct_bump(state, restore, volumes)):
        return correction
    if problem := next((volume.problem for volume in volumes if volume.permanent), "") or incompatibility:
        if restore.rollback:
            return _use_next_rollback_source(state, restore, problem)
        now = timestamp(state.observed.at)
        failed = replace(restore, phase="Failed", since=now, problem=problem, incompatible=bool(incompatibility))
        failed = replace(failed, error_code=next((volume.error_code for volume in volumes if volume.permanent), ""))
        return record_restore(state.desired, failed, f"The restore failed. {problem}")
    reserved = tuple(
        Annotate.of(volume.claim, "Reserving a directory for the restored data.", annotations=reservation)
        for volume in volumes
        if volume.claim and (reservation := reserve_directory(volume.claim.annotations, restore.directory_id))
    )
    if steps := reserved or _create_staging_pods(state, restore, request, volumes):
        return Plan(steps=steps, waiting=describe_staging(state, restore, volumes))
    if unrelated := describe_unrelated_backup(state):
        return Plan(waiting=unrelated)
    if describe_cutover_blocker(state) or not all(volume.done for volume in volumes):
        return Plan(waiting=describe_staging(state, restore, volumes))
    if unconfirmed := describe_unconfirmed_fence(state, restore):
        return Plan(waiting=f"All volumes are staged. {unconfirmed}")
    return _begin_cutover(state, restore, volumes)


def _use_next_rollback_source(state: ClusterState, restore: Restore, problem: str) -> Plan:
    """Use the next member's data because the current source is unreadable. Fail the rollback if none is left."""
    member, desired = restore.members[0], state.desired
    message = sentences(restore.problem, f"Member {member}: {problem}")
    updated_restore = replace(
        restore, unreadable_directories=(*restore.unreadable_directories, f"{member}/{restore.source}"), problem=message
    )
    sources = rollback_sources(replace(state, desired=replace(desired, restore=updated_restore)))
    if not sources:
        problem = f"The pre-restore data cannot be read on any volume. {message}"
        failed = replace(updated_restore, phase="Failed", problem=problem)
        return record_restore(desired, failed, f"The rollback failed. {problem}")
    other, source = next(iter(sources.items()))
    retry = replace(updated_restore, members=(other,), source=source, directory_id=state.observed.fresh_directory_id)
    reason = f"Using the pre-restore data of {other}, because that of {member} cannot be read. {problem}"
    return record_restore(desired, retry, reason)


def _create_staging_pods(
    state: ClusterState, restore: Restore, request: RestoreRequest, volumes: list[StagingVolume]
) -> tuple[Step, ...]:
    """Create the missing staging pods. Wait while a cleanup pod exists, as it may delete data that a rollback reads."""
    desired, pods = state.desired, state.observed.objects.other_pods
    if any(task_of(pod, Purpose.CLEANUP) for pod in pods.values()):
        return ()
    steps = []
    for volume in volumes:
        if volume.claim is None or volume.pod is not None or desired.names.staging_pod(volume.member) in pods:
            continue
        mark, node = staging_pod_mark(restore, volume.claim), _node_of(state, volume.member)
        placement = StagingTarget(member=volume.member, node=node, image=state.observed.agent_image, marker=mark)
        reason = f"Staging the restored data on the volume of {volume.member}."
        if restore.rollback and not restore.source:
            manifest = rollback_log_pod(desired, rollback_sources(state)[volume.member], placement)
            reason = f"Reading the pre-restore log of {volume.member}."
        elif restore.rollback and desired.restored:
            manifest = rollback_pod(desired, restore, desired.restored, placement)
        elif request.location is None:
            continue
        elif access := backup_access(state, request.location):
            if request.decryption:
                access = with_identity(access, request.decryption.identity_ref.name)
            if request.location.snapshot:
                access = with_import(access, request.location.snapshot)
            quota = state.observed.cluster.spec.options.quota_backend_bytes
            manifest = build_staging_pod(desired, restore, access, placement, requested_quota_bytes=quota.bytes)
        else:
            return create_relay(state, restore, request.location)
        steps.append(Apply.of(manifest, reason))
    return tuple(steps)


def _incompatibility_reason(state: ClusterState, request: RestoreRequest, volumes: list[StagingVolume]) -> str | None:
    """Return why the downloaded backup does not match the cluster or the request, or `None` if no mismatch is known."""
    if request.for_migration and not request.rollback and any(volume.done and not volume.fences for volume in volumes):
        return "The backup was not taken behind a fence, so its copy would accept writes. Repeat the cutover."
    for backup in filter(None, (volume.backup for volume in volumes)):
        if mismatch := version_problem(backup.version, state.desired.spec.version):
            return mismatch.message
        if backup.is_auth_enabled and not state.desired.client_tls:
            return (
                "Authentication is enabled in the backup, and the operator can authenticate only with a client "
                "certificate. Restore it into an EtcdCluster whose spec.tls.client.mode is not Disabled."
            )
        if request.sha256 and backup.sha256 != request.sha256:
            return "The stored snapshot differs from the requested one. The backup was overwritten."
    return None


def describe_staging(state: ClusterState, restore: Restore, volumes: list[StagingVolume]) -> str:
    """Describe the staging progress and anything that blocks it."""
    done = sum(volume.done for volume in volumes)
    members_by_problem: dict[str, list[str]] = {}
    for volume in volumes:
        if volume.problem:
            members_by_problem.setdefault(volume.problem, []).append(volume.member)
    problems = (
        f"Staging is waiting for {', '.join(members)}: {problem}" for problem, members in members_by_problem.items()
    )
    operation = "Rolling back" if restore.rollback else "Restoring"
    progress = f"{done} of {len(volumes)} volumes are staged"
    if restore.rollback and not restore.source:
        progress = "looking for the member with the latest data"
    blockers = (describe_relay_problem(state), describe_cutover_blocker(state))
    warning = f"Some pre-restore data cannot be read. {restore.problem}" if restore.problem else ""
    return sentences(f"{operation}: {progress}.", *problems, *blockers, warning)


def _begin_cutover(state: ClusterState, restore: Restore, volumes: list[StagingVolume]) -> Plan:
    """Enter the Stopping state, or stage again if the volumes received different backups."""
    backups: set[DownloadedBackup] = {volume.backup for volume in volumes if volume.backup}
    if len(backups) > 1:
        retry = replace(restore, directory_id=state.observed.fresh_directory_id)
        return record_restore(state.desired, retry, "The backup changed during the download. Staging it again.")
    desired, backup, previous = state.desired, next(iter(backups), None), state.desired.restored
    stopping = replace(
        restore,
        phase="Stopping",
        since=timestamp(state.observed.at),
        staged_claim_uids=tuple(volume.claim.uid for volume in volumes if volume.claim),
        pod_uids=tuple(member.pod.uid for member in state.membership.members if member.pod),
        retained_directories=tuple(
            f"{old_member.name}/{desired.member_record(old_member.name).directory_id}"
            for old_member in state.membership.members
        ),
        fences=volumes[0].fences,
        highest_revision=highest_revision(state),
        revision=backup.revision if backup else (previous.revision_before if previous else 0),
        latest_revision=backup.latest_revision if backup else 0,
        keys=backup.keys if backup else None,
        source_cluster_id=backup.cluster_id if backup else "",
    )
    stop = record_restore(desired, stopping, "All volumes are staged. Stopping the members.")
    checks = (check for member in state.membership.healthy for check in pod_checks(state, member))
    return with_checks(state, stop, checks)
