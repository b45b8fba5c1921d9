"""The EtcdBackupSchedule resource, from which `crds/etcdbackupschedules.yaml` is generated."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import (
    AGE_COLUMN,
    ATOMIC,
    MESSAGE_COLUMN,
    STATUS_COLUMN,
    ApiModel,
    Column,
    EtcdReference,
    KindInfo,
    Rule,
    Time,
)
from etcd_operator.api.catalog import CatalogSummary
from etcd_operator.api.cel import immutable, min_duration
from etcd_operator.api.continuous import Continuous, RecoveryWindow, ReplayTest
from etcd_operator.api.cron import CronExpression, TimeZone
from etcd_operator.api.encryption import ENCRYPTION_RULES, KEY_COMMANDS, Encryption
from etcd_operator.api.limits import LongText, ShortText, Truncated
from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.resource import Conditions, CustomResource, ResourceStatus
from etcd_operator.api.store import Store
from etcd_operator.api.units import Duration, Quantity

#: Label on the EtcdBackups that a schedule creates. The value is the name of the schedule.
SCHEDULE_LABEL = "externaletcd.io/schedule"
#: The name is used as a label value and, with a timestamp appended, as the name of EtcdBackups and their Jobs.
MAX_SCHEDULE_NAME_LENGTH = 42

MAX_RECOVERY_WINDOWS = 32

_ScheduleDuration = Annotated[Duration, min_duration("1m", "90m or 14d")]
_Count = Annotated[int, Field(ge=1, le=10000)]
_TIERS = ("keepHourly", "keepDaily", "keepWeekly", "keepMonthly", "keepYearly")


def _lacks_consent(spec: str) -> str:
    """Return `EtcdBackupScheduleSpec.lacks_consent` in CEL."""
    return f"!has({spec}.store.volume) && !has({spec}.encryption) && !{spec}.?allowUnencrypted.orValue(false)"


class Retention(ApiModel):
    """Retention policy. A backup is deleted only if no rule keeps it and a newer successful backup exists."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "has(self.keepLast) || has(self.maxAge)",
            "must specify keepLast, maxAge or both. To retain all backups, omit retention",
        ),
    )

    keep_last: _Count | None = None
    """Number of most recent successful backups to retain. Extra base backups of spec.continuous do not count."""
    max_age: _ScheduleDuration | None = None
    """How long to retain backups, such as 14d, measured back from the latest successful backup.
    Periods in which scheduled backups failed or were missed do not count, so nothing expires during an outage.
    """


# A rollback to 0.1.0 prunes unknown fields. In `Retention`, that would leave a policy that deletes the tiers' backups.
class TieredRetention(Retention):
    """Retention policy with tiers, as in `restic forget`. A backup is deleted only if no rule keeps it."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            " || ".join(f"has(self.{tier})" for tier in _TIERS),
            f"must specify at least one of {', '.join(_TIERS)}. Otherwise, use spec.retention",
        ),
    )

    keep_hourly: _Count | None = None
    """Retains the last backup of each of this many most recent hours that have a successful backup."""
    keep_daily: _Count | None = None
    """Retains the last backup of each of this many most recent days that have one. Days are in spec.timeZone."""
    keep_weekly: _Count | None = None
    """Retains the last backup of each of this many most recent weeks that have one. A week starts on Monday."""
    keep_monthly: _Count | None = None
    """Retains the last backup of each of this many most recent months that have one."""
    keep_yearly: _Count | None = None
    """Retains the last backup of each of this many most recent years that have one."""

    @property
    def tiers(self) -> dict[str, int]:
        """The number of periods by tier, for the tiers that are set."""
        counts = {
            "hourly": self.keep_hourly,
            "daily": self.keep_daily,
            "weekly": self.keep_weekly,
            "monthly": self.keep_monthly,
            "yearly": self.keep_yearly,
        }
        return {tier: count for tier, count in counts.items() if count}


class EtcdBackupScheduleSpec(ApiModel):
    """Desired state of the backup schedule."""

    rules: ClassVar[tuple[Rule, ...]] = (
        *ENCRYPTION_RULES,
        # A schedule from before this rule can still be updated. Its status asks for the change.
        Rule(
            f"{_lacks_consent('self')} ? oldSelf.hasValue() && {_lacks_consent('oldSelf.value()')} : true",
            f"is required for an object store, because backups contain every Secret. {KEY_COMMANDS} Add the public key"
            " to spec.encryption.recipients. To store plain text, set spec.allowUnencrypted to true",
            field_path=".encryption",
            optional_old_self=True,
        ),
        Rule(
            "!has(self.retention) || !has(self.tieredRetention)",
            "cannot be combined with spec.tieredRetention. Move keepLast and maxAge there",
            field_path=".retention",
        ),
    )

    cluster_ref: Annotated[
        EtcdReference,
        immutable("retention would delete the backups of the previous cluster. Create another schedule"),
    ]
    """EtcdCluster or UnmanagedEtcd to back up, in the same namespace. Immutable."""
    schedule: CronExpression
    """Cron expression (minute, hour, day of month, month, day of week), or @hourly, @daily, @weekly, @monthly, @yearly.

    To spread the load, each schedule starts at its own offset within the minute. If runs were missed while the
    operator was down, one backup is taken to catch up.
    """
    time_zone: TimeZone = "UTC"
    """IANA name of the time zone for the schedule, such as Europe/Berlin."""
    store: Store
    """Storage for the backups. A new or changed store is tested at once."""
    continuous: Continuous = Field(default_factory=Continuous)
    """Continuous backup, which allows point-in-time recovery (PITR) within status.recoveryWindows."""
    encryption: Encryption | None = None
    """Encrypts new backups. Existing backups keep their recipients. Manual backups of the same etcd inherit them.

    An object store requires either this field or allowUnencrypted.
    """
    allow_unencrypted: bool = False
    """If true, backups go to an object store in plain text, with all keys, including Kubernetes Secrets."""
    verify: Literal["Checksum", "Restore"] = "Checksum"
    """How backups are verified. Checksum reads each backup back and compares it. Restore also runs a test restore.

    With spec.continuous, Restore also replays the revisions since the previous backup, and compares the result.
    """
    concurrency_policy: Literal["Allow", "Forbid", "Replace"] = "Forbid"
    """What to do if the previous backup is still running. Forbid waits for it. Allow runs both. Replace cancels it,
    unless that backup has itself replaced an earlier one and is making progress. This lets slow backups finish.

    A backup that has not started, for example because a Secret is missing, is always replaced.
    """
    starting_deadline: _ScheduleDuration | None = None
    """Maximum delay after the scheduled time before a run is skipped. If omitted, there is no deadline."""
    suspend: bool = False
    """If true, no new backups start, and continuous backup stops."""
    max_backup_age: _ScheduleDuration | None = None
    """Maximum age of the latest successful backup. If exceeded, condition UpToDate is False and a metric reports it.

    If omitted, the limit is reached after three consecutive runs without a successful backup.
    """
    retention: Retention | None = None
    """When to delete the schedule's backups, including those in the store that have no EtcdBackup. A backup is deleted
    only if no rule keeps it and a newer successful backup exists. Nothing is deleted while
    status.heldBackups is set. Without this field or tieredRetention, all backups are retained.
    """
    tiered_retention: TieredRetention | None = None
    """Use this instead of retention to also keep hourly, daily, weekly, monthly or yearly backups."""
    helpers: HelperSpec = Field(default_factory=HelperSpec)
    """Customizations for the pods of new backups, the recorder, and the pods that test the store.

    They take precedence over spec.helpers of the EtcdCluster.
    """

    @property
    def retention_policy(self) -> Retention | None:
        """The policy in either field, or None if all backups are retained."""
        return self.tiered_retention or self.retention

    @property
    def recipients(self) -> tuple[str, ...]:
        """The public keys that new backups are encrypted for."""
        return self.encryption.recipients if self.encryption else ()

    @property
    def lacks_consent(self) -> bool:
        """Whether plain text goes to an object store without the policy. Only an earlier release admits that."""
        return self.store.volume is None and self.encryption is None and not self.allow_unencrypted


class BackupSummary(ApiModel):
    """A backup of the schedule's EtcdCluster."""

    name: ShortText
    """Name of the backup. For a timeline that has no usable backup, the name of the folder of segments."""
    time: Time
    """Time when the backup was taken."""
    size: Quantity | None = None
    """Uncompressed size of the snapshot."""
    keys: int | None = None
    """Number of keys in the snapshot."""
    cluster_id: Annotated[ShortText | None, Field(alias="clusterID")] = None
    """Timeline ID of the backup."""


class ScheduleInternal(ApiModel):
    """What the controller remembers of the pods that it has run against the store."""

    checked_store: ShortText | None = None
    """Digest of the store settings that have passed a test of writing, reading and deleting."""
    catalog: CatalogSummary | None = None
    """What that test found in the store. Omitted once a later backup has listed the store."""
    expired_after: ShortText | None = None
    """Identifies the last backup after which expired segments and backups without an EtcdBackup were deleted."""
    outdated_base: ShortText | None = None
    """Name of the latest base backup, if it lacks a change of users or roles that the operator does not manage."""


class EtcdBackupScheduleStatus(ResourceStatus):
    """Observed state of the backup schedule."""

    phase: Literal["Active", "Degraded", "Suspended", "Invalid"] | None = None
    """Phase of the schedule. Active: no problem is known. Degraded: the latest run has a problem, a backup is
    overdue, retention is paused, or encryption or a private key is missing. Suspended: spec.suspend is true, or the
    cluster is hibernated. Invalid: a field of the spec must be corrected.
    """
    message: LongText | None = None
    """Human-readable details of the phase, including any action to take."""
    last_schedule_time: Time | None = None
    """Scheduled time of the most recent backup."""
    next_schedule_time: Time | None = None
    """Scheduled time of the next backup."""
    last_backup: BackupSummary | None = None
    """Most recent backup of the schedule that completed, passed verification, and is not known to be missing."""
    held_backups: Annotated[tuple[BackupSummary, ...], Truncated(8), Field(json_schema_extra=ATOMIC)] | None = None
    """Backups whose data the cluster may lack, because most keys were deleted, or because they belong to another
    timeline in the store. They need not have an EtcdBackup. While this is set, no backup expires.
    """
    recovery_windows: (
        Annotated[tuple[RecoveryWindow, ...], Truncated(MAX_RECOVERY_WINDOWS), Field(json_schema_extra=ATOMIC)] | None
    ) = None
    """The recovery windows of continuous backup, oldest first. Only the latest 32 are listed."""
    last_replay_test: ReplayTest | None = None
    """Result of the latest replay test of continuous backup. See spec.verify."""
    size_trend: ShortText | None = None
    """Recent change in snapshot size, such as +12% in 7d."""
    internal: ScheduleInternal = Field(default_factory=ScheduleInternal)
    """Working state of the operator. Do not use it: its fields can change in any release."""
    conditions: Conditions = ()
    """Conditions of the schedule. UpToDate: the latest successful backup is within spec.maxBackupAge. Degraded: a
    problem needs attention. Ready: the phase is Suspended, or it is Active and the store has passed its test. With
    spec.continuous, the latest writes must also be restorable. Missing encryption or keys do not affect Ready.
    """


class EtcdBackupSchedule(CustomResource):
    """EtcdBackupSchedule backs up an EtcdCluster periodically.

    Each run creates an EtcdBackup named after the schedule and the time in UTC, with a suffix from the schedule's UID.
    Deleting the schedule does not delete its EtcdBackups. If you delete one of them yourself, its stored data stays
    until it expires.
    """

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdBackupSchedule",
        plural="etcdbackupschedules",
        short_names=("etcdsched",),
        columns=(
            Column("Cluster", "string", ".spec.clusterRef.name", "EtcdCluster to back up"),
            Column("Schedule", "string", ".spec.schedule", "Cron expression"),
            STATUS_COLUMN,
            Column("Last Backup", "date", ".status.lastBackup.time", "Time of last success"),
            Column("Size", "string", ".status.lastBackup.size", "Size of the last backup"),
            Column("Trend", "string", ".status.sizeTrend", "Change in size", wide=True),
            AGE_COLUMN,
            MESSAGE_COLUMN,
        ),
    )
    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"size(self.metadata.name) <= {MAX_SCHEDULE_NAME_LENGTH}",
            f"metadata.name must have at most {MAX_SCHEDULE_NAME_LENGTH} characters: backups and their Jobs are named"
            " after it",
        ),
    )

    kind: Literal["EtcdBackupSchedule"] = "EtcdBackupSchedule"
    spec: EtcdBackupScheduleSpec
    """Desired state of the backup schedule."""
    status: EtcdBackupScheduleStatus = Field(default_factory=EtcdBackupScheduleStatus)
    """Observed state of the backup schedule."""
