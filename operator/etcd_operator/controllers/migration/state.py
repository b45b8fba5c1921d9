"""The observed state of an EtcdMigration, which is the only input to its rules and status."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from etcd_operator.api.base import MIGRATION_UID, Condition, ObjectMeta
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, ApiServerBinding
from etcd_operator.api.cluster.restore import RestoreProgress
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.migration import Attempt, EtcdMigration, EtcdMigrationStatus, SourceStatus
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.unmanaged import EtcdConnection
from etcd_operator.controllers.migration.resources import Builder, attempt_name, restore_spec
from etcd_operator.core.confirmation import Unconfirmed, is_issued_for, new_confirmation_id
from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import Alarm, Endpoint, hex_id
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.progress import TaskProgress
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.helper.status import helper_status
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.pod_setup import describe_setup
from etcd_operator.core.kube.views import Claim, KubeObject, Pod, Secret
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.core.migration.protocol import CheckReason

TLS_KEYS = ("ca.crt", "tls.crt", "tls.key")
PASSWORD_KEYS = ("username", "password")


@dataclass(frozen=True, kw_only=True, slots=True)
class TargetReport:
    """The state of the target or the source, as reported by one of its members. A quorum has confirmed the alarms.

    Attributes:
        cluster_id: In hexadecimal. A restore changes the ID, which distinguishes the empty cluster from the copy.
        keys: The number of keys, or None if no decision needs it. Counting is slow for a large copy.
    """

    endpoint: Endpoint
    cluster_id: str
    alarms: tuple[Alarm, ...] = ()
    keys: int | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """The objects that one reconcile read. The target was queried after all of them."""

    migration: EtcdMigration
    raw: Manifest
    at: datetime
    #: Image for the helper pods. Empty if unknown.
    image: str = ""
    #: A random value for a new ID or the name of a new pod.
    fresh_id: str = ""
    #: When this process last saw `status.cutoverID` without a confirmation.
    unconfirmed: Unconfirmed | None = None
    #: None if the target does not exist, or is being deleted before the cutover has started.
    cluster: EtcdCluster | None = None
    #: None if no member answered. `target_error` then gives the cause.
    target: TargetReport | None = None
    target_error: str = ""
    #: From the UnmanagedEtcd in `spec.source`, if it exists. Not read during a cutover, which uses the status's copy.
    referenced_connection: EtcdConnection | None = None
    #: The source's Secrets that exist, by name.
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    #: The fence record (see `plan.record`), which is in `operator_namespace`. Read only during a cutover.
    record: Secret | None = field(default=None, repr=False)
    operator_namespace: str = ""
    #: The progress of the pod for which the current phase waits, if any.
    pod_progress: TaskProgress | None = None
    #: The Secret that replaces a deleted or edited Secret of the source. Read only during a cancellation.
    replacement_secret: KubeObject | None = field(default=None, repr=False)
    #: Read only during a cancellation. No pod can start in a namespace that is being deleted.
    is_namespace_terminating: bool = False
    #: The answers of the source's members. The operator queries them only while the namespace is being deleted.
    source_reports: tuple[TargetReport, ...] = ()
    #: This migration's pods, from the oldest to the newest.
    pods: tuple[Pod, ...] = ()
    #: The pods of the target. Read only in the phases Preparing and Copying, once the EtcdRestore exists.
    target_pods: tuple[Pod, ...] = ()
    #: By pod UID, when the operator last saw the pod unfinished.
    unfinished_at: Mapping[str, datetime] = field(default_factory=dict)
    #: The Warning events of the pods that have not started.
    pod_warnings: tuple[WarningEvent, ...] = ()
    claim: Claim | None = None
    policy: KubeObject | None = None
    restore: EtcdRestore | None = None
    binding: ApiServerBinding | None = None
    #: Objects that have a name which this migration needs, but that do not belong to it, as "KIND NAME".
    name_conflicts: tuple[str, ...] = ()
    #: The bindings and other migrations that use the target, as "KIND NAME". Read only before the phase Copying.
    target_users: tuple[str, ...] = ()
    #: Whether an EtcdBackupSchedule of the target is Ready and not suspended. Read only before the phase Copying.
    has_working_schedule: bool = False
    #: Why an object could not be read, by "KIND NAME". The other fields show that object as missing. This is set only
    #: while a cutover can be canceled or is being canceled. In other phases, a failed read fails the reconcile.
    unreadable: Mapping[str, str] = field(default_factory=dict)
    #: Why the API server rejected a step of this reconcile, or why a step of a cancellation keeps failing, or "".
    rejection: str = ""

    @property
    def pod_setup(self) -> str:
        """What a helper pod with a slow setup waits for, or ""."""
        messages = (describe_setup(pod, self.pod_warnings, self.at) for pod in self.pods if not pod.is_terminating)
        return next(filter(None, messages), "")

    @property
    def status(self) -> EtcdMigrationStatus:
        return self.migration.status

    @property
    def cutover_id(self) -> str | None:
        """The value of `status.cutoverID`, unless it was copied from another object."""
        shown = self.status.cutover_id
        return shown if shown and is_issued_for(self.migration.metadata, shown) else None

    @property
    def new_cutover_id(self) -> str:
        return new_confirmation_id(self.migration.metadata, self.fresh_id)

    @property
    def is_confirmed(self) -> bool:
        """Whether the spec requests the current or the next cutover."""
        return self.cutover_id is not None and self.migration.spec.confirm == self.cutover_id

    @property
    def builder(self) -> Builder:
        return Builder(self.migration, self.cluster, self.image)

    @property
    def cluster_name(self) -> str:
        return self.migration.spec.cluster_ref.name

    @property
    def member_urls(self) -> tuple[str, ...]:
        endpoints = self.cluster.status.endpoints if self.cluster else None
        return endpoints.members if endpoints else ()

    @property
    def is_terminating(self) -> bool:
        return self.migration.metadata.deletion_timestamp is not None

    @property
    def has_source_secrets(self) -> bool:
        source = self.migration.connection
        return all(reference.name in self.secrets for reference in (source.tls_ref, source.password_ref) if reference)

    @property
    def credentials(self) -> dict[str, bytes]:
        """The source's credentials, by key. The fence record replaces a Secret that is missing."""
        source = self.migration.connection
        credentials: dict[str, bytes] = {}
        for reference, keys in ((source.tls_ref, TLS_KEYS), (source.password_ref, PASSWORD_KEYS)):
            if reference and (secret := self.secrets.get(reference.name) or self.record):
                credentials |= {key: secret.data[key] for key in keys if secret.data.get(key)}
        return credentials

    @property
    def checked_credentials(self) -> dict[str, bytes]:
        """The credentials that passed the check before the source was fenced, even if a Secret was edited since."""
        recorded = self.record.data if self.record and may_be_fenced(self.status) else {}
        return self.credentials | {key: recorded[key] for key in (*TLS_KEYS, *PASSWORD_KEYS) if key in recorded}

    def pods_for(self, purpose: Purpose, task_id: str) -> list[Pod]:
        """Return the pods of one task, including terminating ones, from the oldest to the newest."""
        return [pod for pod in self.pods if task_of(pod, purpose) == task_id]

    def restore_pods(self, purpose: Purpose) -> list[Pod]:
        """Return the target's relay or staging pods, except terminating ones."""
        return [pod for pod in self.target_pods if task_of(pod, purpose) and not pod.is_terminating]

    @property
    def binding_readiness(self) -> Condition | None:
        """The binding's ReadyForCutover condition if it is True or False for the current instructions, else None."""
        if self.binding is None or self.binding.status.migration is None:
            return None
        instructions = self.binding.metadata.annotations.get(MIGRATION_INSTRUCTIONS)
        if self.binding.status.migration.observed_instructions != instructions:
            return None
        readiness = find_condition(self.binding.status.conditions, "ReadyForCutover")
        is_current = readiness is not None and readiness.observed_generation == self.binding.metadata.generation
        return readiness if readiness and is_current and readiness.status != "Unknown" else None

    # The remaining properties exist from the phase Preparing on.

    @property
    def attempt(self) -> Attempt:
        assert self.status.attempt is not None
        return self.status.attempt

    @property
    def source(self) -> SourceStatus:
        """The source as the last check found it. It is recorded before the phase Copying."""
        assert self.status.source is not None
        return self.status.source

    @property
    def fence(self) -> Alarm:
        return fence_alarm(int(self.attempt.fence_id, 16))

    @property
    def is_target_fenced(self) -> bool:
        """Whether the target answered, and has this attempt's fence."""
        return self.target is not None and self.fence in self.target.alarms

    def request_id(self, *, rollback: bool = False) -> str:
        """Return the target's ID for this attempt's restore or its rollback, even if the EtcdRestore was deleted."""
        metadata = ObjectMeta(name=attempt_name(self.migration, self.attempt))
        spec = restore_spec(self.migration, self.attempt, rollback=rollback)
        return EtcdRestore(metadata=metadata, spec=spec).request_id

    def is_own_request(self, request_id: str) -> bool:
        """Whether the ID is that of this attempt's restore or of its rollback."""
        return request_id in (self.request_id(), self.request_id(rollback=True))

    @property
    def progress(self) -> RestoreProgress | None:
        """The target's report about this attempt's restore or its rollback."""
        progress = self.cluster.status.restore if self.cluster else None
        return progress if progress and self.is_own_request(progress.id) else None

    @property
    def has_loaded_copy(self) -> bool:
        """Whether the target's members have ever switched to the copy, even if they no longer serve it."""
        return self._is_in_history(rollback=False)

    @property
    def has_rolled_back(self) -> bool:
        """Whether the target's members have switched back to their previous data."""
        return self._is_in_history(rollback=True)

    def _is_in_history(self, *, rollback: bool) -> bool:
        history = self.cluster.status.restore_history if self.cluster else None
        return self.request_id(rollback=rollback) in (history or ())

    @property
    def copy_cluster_id(self) -> str | None:
        """The etcd cluster ID of the copy, or None if it is unknown."""
        if self.status.verification:
            return self.status.verification.cluster_id
        progress = self.progress
        if progress is None or self.has_rolled_back or progress.id != self.request_id():
            return None
        return progress.cluster_id if progress.phase in ("Starting", "Completed", "Failed") else None

    @property
    def is_copy_open(self) -> bool:
        """Whether the target serves the copy without the fence. It may then have writes that the source lacks."""
        if self.target is None:
            return self._has_pod_seen_copy_open
        if self.copy_cluster_id is None:
            # The target does not report the copy's ID while a rollback is pending. It was empty before the restore, so
            # any key shows that it serves the copy.
            has_copy = self.progress is not None and self.has_loaded_copy and not self.has_rolled_back
            return has_copy and bool(self.target.keys) and not self.is_target_fenced
        if self.target.cluster_id != self.copy_cluster_id:
            return False
        return not self.is_target_fenced or self._has_pod_seen_copy_open

    @property
    def _has_pod_seen_copy_open(self) -> bool:
        """Whether a verify pod found the target writable, and no rollback or other restore explains that."""
        if self.progress is None or self.has_rolled_back or self.copy_cluster_id is None:
            return False
        statuses = map(helper_status, self.pods_for(Purpose.MIGRATION_VERIFY, self.attempt.id))
        return any(isinstance(status, Failed) and status.code == ErrorCode.TARGET_NOT_FENCED for status in statuses)


def belongs_to(migration: EtcdMigration, raw: Manifest) -> bool:
    """Return whether the migration created the object.

    This checks an annotation, because deleting the migration with --cascade=orphan removes owner references.
    """
    return KubeObject(raw).annotations.get(MIGRATION_UID) == migration.metadata.uid


def attempt_fence_id(migration: EtcdMigration, attempt_id: str) -> str:
    """Return the member ID of an attempt's fence, in hexadecimal. It differs in a recreated EtcdMigration."""
    return hex_id(fence_id(f"{migration.metadata.uid}/{attempt_id}"))


def may_be_fenced(status: EtcdMigrationStatus) -> bool:
    """Return whether the source may have the fence of the current attempt."""
    return status.attempt is not None and status.attempt.copy_started_at is not None and not status.attempt.lifted_at


def has_other_alarm(attempt: Attempt | None) -> bool:
    """Return whether the attempt was canceled because the source has an alarm other than its fence."""
    return (
        attempt is not None
        and attempt.cancellation is not None
        and attempt.cancellation.reason == CheckReason.SOURCE_ALARM
    )


def deadline_of(migration: EtcdMigration, attempt: Attempt | None) -> datetime | None:
    """Return when `spec.fenceTimeout` expires, or None before the phase Copying."""
    if attempt is None or attempt.copy_started_at is None:
        return None
    return attempt.copy_started_at + migration.spec.fence_timeout.as_timedelta()
