"""The sources of the data that a restore stages. `staging` runs the same steps for all of them.

- `Backup`: An ordinary restore into a running cluster.
- `InitialBackup`: The backup from which a new cluster is created.
- `MigrationCopy`: The backup of a migration's fenced source.
- `PreRestoreData`: The data that the last restore replaced. Restoring it is called a rollback.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass, replace
from datetime import datetime

from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.controllers.cluster.operations.common.helper_pods import UNKNOWN_LOG_POSITION, last_entry
from etcd_operator.controllers.cluster.operations.common.revisions import bump_for, highest_revision
from etcd_operator.controllers.cluster.operations.common.shutdown import record_restore
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Plan, Step
from etcd_operator.controllers.cluster.operations.membership.changes import desired_member_names
from etcd_operator.controllers.cluster.operations.restore.relay import backup_access, create_relay
from etcd_operator.controllers.cluster.operations.restore.rollback import rollback_sources, sort_by_log_position
from etcd_operator.controllers.cluster.operations.restore.staging_pod import (
    StagingTarget,
    build_staging_pod,
    rollback_log_pod,
    rollback_pod,
)
from etcd_operator.controllers.cluster.operations.restore.volumes import STAGING_BACKOFF, StagingVolume
from etcd_operator.controllers.cluster.resources.records import PendingRestore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import NodeAvailability
from etcd_operator.core.backup.restorable import version_problem
from etcd_operator.core.backup.revision_bump import MIN_GAP_REVISIONS
from etcd_operator.core.backup.store_access import with_identity, with_import, with_revision
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import sentences


@dataclass(frozen=True, slots=True)
class DataSource(ABC):
    """What differs between the sources. Each method that returns a `Plan` records the next state of the restore."""

    state: ClusterState
    request: RestoreRequest

    @abstractmethod
    def members(self) -> tuple[str, ...]:
        """Return the members whose volumes can be staged. The others join the restored cluster later."""

    @abstractmethod
    def begin(self, restore: PendingRestore) -> Plan:
        """Record a new restore, which has no revision bump yet."""

    def is_located(self, restore: PendingRestore) -> bool:
        """Whether it is known which data to stage. Until then, the staging pods only gather facts for `locate`."""
        return True

    def locate(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        """Record which data to stage, or return `None` while more staging pods must report."""
        return None

    @abstractmethod
    def create_pods(self, restore: PendingRestore, targets: list[StagingTarget]) -> tuple[Step, ...]:
        """Return the steps that create these staging pods, or else the steps that must precede them."""

    @abstractmethod
    def check(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        """Fail the restore or stage again if the staged data is unusable. Return `None` if nothing is wrong so far."""

    def after_failure(self, restore: PendingRestore) -> Plan | None:
        """Return what follows the phase Failed. By default, the request has ended."""
        return None


class Backup(DataSource):
    """A backup in a store. A revision bump is added to it, so that clients never see the revision decrease."""

    def members(self) -> tuple[str, ...]:
        state, applied = self.state, self.state.applied
        if not applied.bootstrapped:
            return applied.members
        return tuple(
            member
            for member in applied.members
            if member in desired_member_names(state)
            and not applied.member_record(member).joining
            and state.observed.placement_of(member).volume_node_state is not NodeAvailability.GONE
        )

    def begin(self, restore: PendingRestore) -> Plan:
        reason = f"Staging the backup on the volumes of {', '.join(restore.members)}."
        return record_restore(self.state.applied, self._with_revisions(restore), reason)

    def _with_revisions(self, restore: PendingRestore) -> PendingRestore:
        return _with_bump(self.state, restore, self.request.revision or 0)

    def create_pods(self, restore: PendingRestore, targets: list[StagingTarget]) -> tuple[Step, ...]:
        state, location, decryption = self.state, self.request.location, self.request.decryption
        if location is None:
            return ()
        access = backup_access(state, location)
        if access is None:
            return create_relay(state, restore, location)
        access = with_revision(access, location.revision)
        if decryption:
            access = with_identity(access, decryption.identity_ref.name)
        if location.snapshot:
            access = with_import(access, location.snapshot)
        quota = state.observed.cluster.spec.options.quota_backend_bytes
        return tuple(
            _stage(build_staging_pod(state.applied, restore, access, target, requested_quota_bytes=quota.bytes), target)
            for target in targets
        )

    def check(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        mismatch = self._describe_mismatch(volumes)
        if mismatch is None and (correction := self._correct_revisions(restore, volumes)):
            return correction
        failed_volume = next((volume for volume in volumes if volume.permanent), None)
        problem = (failed_volume.problem if failed_volume else None) or mismatch
        if not problem:
            return None
        failed = replace(
            restore,
            phase="Failed",
            since=timestamp(self.state.observed.at),
            problem=problem,
            incompatible=mismatch is not None,
            error_code=failed_volume.error_code if failed_volume else "",
        )
        return record_restore(self.state.applied, failed, f"The restore failed. {problem}")

    def _correct_revisions(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        return _correct_bump(self.state, restore, volumes)

    def _describe_mismatch(self, volumes: list[StagingVolume]) -> str | None:
        """Return why the downloaded backup does not match the cluster or the request, or `None` if that is unknown."""
        applied = self.state.applied
        for backup in filter(None, (volume.backup for volume in volumes)):
            if mismatch := version_problem(backup.version, applied.spec.version):
                return mismatch.message
            if backup.is_auth_enabled and not applied.client_tls:
                return (
                    "Authentication is enabled in the backup, and the operator can authenticate only with a client "
                    "certificate. Restore it into an EtcdCluster whose spec.tls.client.mode is not Disabled."
                )
            if self.request.sha256 and backup.sha256 != self.request.sha256:
                return "The stored snapshot differs from the requested one. The backup was overwritten."
        return None


class InitialBackup(Backup):
    """The backup in `spec.bootstrap.from`."""

    def after_failure(self, restore: PendingRestore) -> Plan | None:
        """Retry after a delay. The cluster has no other data, and the store may work again."""
        now = self.state.observed.at
        if restore.incompatible or now - datetime.fromisoformat(restore.since) < STAGING_BACKOFF.maximum:
            return Plan(waiting=restore.problem)
        if selection := self.state.observed.initial_data.run:
            return Plan(steps=selection.cleanup_steps())  # The store may have another backup by now.
        retry = replace(restore, phase="Staging", since=timestamp(now), problem="", error_code="")
        return record_restore(self.state.applied, retry, f"Retrying the failed restore. {restore.problem}")


class MigrationCopy(Backup):
    """An exact copy of a fenced etcd. It keeps its fence and its revisions, so it has no revision bump."""

    def _with_revisions(self, restore: PendingRestore) -> PendingRestore:
        return replace(restore, for_migration=True, assumed_revision=self.request.revision or 0)

    def _correct_revisions(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        return None

    def _describe_mismatch(self, volumes: list[StagingVolume]) -> str | None:
        if any(volume.done and not volume.fences for volume in volumes):
            return "The backup was not taken behind a fence, so its copy would accept writes. Repeat the cutover."
        return super()._describe_mismatch(volumes)


class PreRestoreData(DataSource):
    """The directories that the last restore left on the volumes.

    A rollback never reactivates such a directory. It copies the one with the most advanced log, with a revision bump.
    Only that member's volume is staged, and the others join that member.
    """

    def members(self) -> tuple[str, ...]:
        return tuple(rollback_sources(self.state))

    def begin(self, restore: PendingRestore) -> Plan:
        applied = self.state.applied
        revision = applied.restored.revision_before if applied.restored else self.request.revision or 0
        rollback = _with_bump(self.state, replace(restore, rollback=True), revision)
        if (earlier := applied.restore) and earlier.unreadable_directories:
            rollback = replace(rollback, unreadable_directories=earlier.unreadable_directories, problem=earlier.problem)
        return record_restore(applied, rollback, f"Comparing the pre-restore logs of {', '.join(restore.members)}.")

    def is_located(self, restore: PendingRestore) -> bool:
        return bool(restore.source)

    def locate(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        """Compare the retained logs. The most advanced log among a majority contains every acknowledged write."""
        state, restored = self.state, self.state.applied.restored
        directories = restored.retained_directories if restored else ()
        positions = {volume.member: entry for volume in volumes if volume.pod and (entry := last_entry(volume.pod))}
        readable_count = sum(position > UNKNOWN_LOG_POSITION for position in positions.values())
        if readable_count <= len(directories) // 2:
            if len(positions) < len(volumes):
                return None
            missing = f"Only {readable_count} of {len(directories)} members' logs could be compared."
            restore = replace(restore, problem=sentences(restore.problem, missing))
        if restored:
            restored = replace(restored, retained_directories=sort_by_log_position(directories, positions))
        ordered = replace(state.applied, restored=restored)
        member, source = next(iter(rollback_sources(replace(state, applied=ordered)).items()))
        selection = replace(restore, members=(member,), source=source, directory_id=state.observed.fresh_id)
        reason = f"Staging the pre-restore data of {member}, which has the latest log."
        return record_restore(ordered, selection, reason)

    def create_pods(self, restore: PendingRestore, targets: list[StagingTarget]) -> tuple[Step, ...]:
        applied = self.state.applied
        if not self.is_located(restore):
            directories = rollback_sources(self.state)
            return tuple(
                Apply.of(
                    rollback_log_pod(applied, directories[target.member], target),
                    f"Reading the pre-restore log of {target.member}.",
                )
                for target in targets
            )
        if applied.restored is None:
            return ()
        return tuple(_stage(rollback_pod(applied, restore, applied.restored, target), target) for target in targets)

    def check(self, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
        if correction := _correct_bump(self.state, restore, volumes):
            return correction
        problem = next((volume.problem for volume in volumes if volume.permanent), None)
        return self._use_next_directory(restore, problem) if problem else None

    def _use_next_directory(self, restore: PendingRestore, problem: str) -> Plan:
        """Use the next member's data because the current one is unreadable. Fail the rollback if none is left."""
        state, applied, member = self.state, self.state.applied, restore.members[0]
        restore = replace(
            restore,
            unreadable_directories=(*restore.unreadable_directories, f"{member}/{restore.source}"),
            problem=sentences(restore.problem, f"Member {member}: {problem}"),
        )
        sources = rollback_sources(replace(state, applied=replace(applied, restore=restore)))
        if not sources:
            problem = f"The pre-restore data cannot be read on any volume. {restore.problem}"
            failed = replace(restore, phase="Failed", problem=problem)
            return record_restore(applied, failed, f"The rollback failed. {problem}")
        other, source = next(iter(sources.items()))
        retry = replace(restore, members=(other,), source=source, directory_id=state.observed.fresh_id)
        reason = f"Using the pre-restore data of {other}, because that of {member} cannot be read. {problem}"
        return record_restore(applied, retry, reason)


def source_of(state: ClusterState, request: RestoreRequest) -> DataSource:
    if request.before_restore:
        return PreRestoreData(state, request)
    if request.for_migration:
        return MigrationCopy(state, request)
    return InitialBackup(state, request) if state.applied.awaits_backup else Backup(state, request)


def _stage(pod: Manifest, target: StagingTarget) -> Apply:
    return Apply.of(pod, f"Staging the restored data on the volume of {target.member}.")


def _with_bump(state: ClusterState, restore: PendingRestore, revision: int) -> PendingRestore:
    return replace(restore, revision_bump=bump_for(state, revision), assumed_revision=revision)


def _correct_bump(state: ClusterState, restore: PendingRestore, volumes: list[StagingVolume]) -> Plan | None:
    """Stage the data again if the revision bump turns out to be too large or too small."""
    revision = max((volume.backup.revision for volume in volumes if volume.backup), default=restore.assumed_revision)
    gap = revision + restore.revision_bump - highest_revision(state)
    if revision > restore.max_source_revision:
        reason = f"The backup is at revision {revision}."
    elif gap <= MIN_GAP_REVISIONS // 2:
        reason = "The cluster's revision has advanced too far since the restore began."
    else:
        return None
    corrected = replace(_with_bump(state, restore, revision), directory_id=state.observed.fresh_id)
    return record_restore(state.applied, corrected, f"Recomputing the revision bump. {reason}")
