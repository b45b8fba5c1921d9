"""The EtcdBackupSchedule: backups of an EtcdCluster at the times of a cron expression.

Pure. The source of `crds/etcdbackupschedules.yaml`; what is written here is what `kubectl explain` prints.
"""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import (
    API_VERSION,
    BY_TYPE,
    ApiModel,
    Column,
    Condition,
    KindInfo,
    LocalObjectReference,
    ObjectMeta,
    Rule,
    Time,
)
from etcd_operator.api.cel import is_duration
from etcd_operator.api.store import Store
from etcd_operator.api.units import Duration, Quantity

#: On the EtcdBackups of a schedule, whose names are its own with a moment: its name.
SCHEDULE_LABEL = "externaletcd.io/schedule"
#: Its name is a label, and with a moment behind it that of EtcdBackups and their Jobs.
LONGEST_SCHEDULE_NAME = 42

#: Minute, hour, day of month, month, day of week: one value of each.
_VALUES = (
    "[0-5]?[0-9]",
    "([01]?[0-9]|2[0-3])",
    "(0?[1-9]|[12][0-9]|3[01])",
    "(0?[1-9]|1[0-2]|[A-Za-z]{3})",
    "([0-7]|[A-Za-z]{3})",
)
_PARTS = tuple(f"([*]|{value}(-{value})?)(/[0-9]{{1,2}})?" for value in _VALUES)
_FIELDS = " +".join(f"{part}(,{part})*" for part in _PARTS)
#: The API server refuses what cannot be a cron expression; what is left is told in the status.
_CRON = f"^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|{_FIELDS})$"


def _span(shortest: str) -> Rule:
    return Rule(
        f"{is_duration('self')} && duration(self) >= duration('{shortest}')",
        f"must be a duration of at least {shortest}, such as 90m or 336h",
    )


_Span = Annotated[Duration, _span("1m")]


class Retention(ApiModel):
    """How long backups stay. One goes only when all that is said here is fulfilled, and a newer good one is there."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule("has(self.keepLast) || has(self.maxAge)", "must say keepLast, maxAge or both; leave it out to keep all"),
    )

    keep_last: Annotated[int, Field(ge=1, le=10000)] | None = None
    """So many of the newest good backups stay."""
    max_age: _Span | None = None
    """Backups stay for so long, such as 336h for two weeks, counted back from the newest good one. Time in which none
    was made does not count: while there are no new ones, none goes.
    """


class EtcdBackupScheduleSpec(ApiModel):
    """When an EtcdCluster is backed up, and where to."""

    cluster_ref: Annotated[
        LocalObjectReference,
        Rule("self == oldSelf", "is immutable: backups of one etcd would push out those of another; create a new one"),
    ]
    """The EtcdCluster."""
    schedule: Annotated[
        str,
        Field(min_length=1, max_length=128),
        Rule(
            f"self.matches('{_CRON}')",
            "must be a cron expression of five fields (minute, hour, day of month, month, day of week), such as"
            " */30 * * * * for every half hour, or @hourly, @daily, @weekly, @monthly, @yearly",
        ),
    ]
    """When, as cron has it: minute, hour, day of month, month, day of week; or @hourly, @daily, @weekly, @monthly.

    It begins within that minute, each schedule at a second of its own, so that not all of a large installation begin at
    once. A run that was missed while the operator was away is made up once.
    """
    time_zone: Annotated[str, Field(min_length=1, max_length=64, pattern="^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$")] = (
        "UTC"
    )
    """The time zone of the schedule by its IANA name, such as Europe/Berlin."""
    store: Store
    """Where the backups go."""
    verify: Literal["Checksum", "Restore"] = "Checksum"
    """How each backup is proved: read back and compared, or besides restored in an etcd of its own."""
    concurrency_policy: Literal["Allow", "Forbid", "Replace"] = "Forbid"
    """What happens when a backup of this schedule still runs. Forbid: the next one waits for it. Replace: the next one
    takes its place, but never twice in a row, as otherwise none might ever end. Allow: both run.

    One that has not begun, as a Secret is missing, say, does not count: the next one always takes its place.
    """
    starting_deadline: _Span | None = None
    """How late a run may begin; later ones are left out. Absent, it begins however late it is."""
    suspend: bool = False
    """While true no backup begins."""
    max_backup_age: _Span | None = None
    """How old the last good backup may become: beyond it, the condition UpToDate is False and a metric says so.

    Absent, that is once three runs in a row have brought none.
    """
    retention: Retention | None = None
    """How long the backups stay, in the store as well; absent, for ever."""


class BackupSummary(ApiModel):
    """A good backup."""

    name: str
    """Name of its EtcdBackup."""
    time: Time
    """When it was made."""
    size: Quantity | None = None
    """Size of the snapshot, unpacked."""


class EtcdBackupScheduleStatus(ApiModel):
    """What became of the schedule. It changes only when something changed."""

    observed_generation: int | None = None
    """The generation of the spec that this status speaks of."""
    summary: str | None = None
    """The state in a few words; the STATUS column of kubectl get."""
    last_schedule_time: Time | None = None
    """The time that the last backup was made for."""
    next_schedule_time: Time | None = None
    """When the next one is due."""
    last_backup: BackupSummary | None = None
    """The last good backup: whole, and read back."""
    size_trend: str | None = None
    """How the size of the snapshots has changed of late, such as +12% in 7d."""
    conditions: Annotated[tuple[Condition, ...], Field(json_schema_extra=BY_TYPE)] = ()
    """UpToDate: the last good backup is not older than it may be. Degraded: something needs a person."""


class EtcdBackupSchedule(ApiModel):
    """Backups of an EtcdCluster at regular times.

    Each run makes an EtcdBackup that is named after the schedule and the time (UTC). They stay when the schedule is
    deleted, and the data in the store stays when they are.
    """

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdBackupSchedule",
        plural="etcdbackupschedules",
        short_names=("etcdsched",),
        columns=(
            Column(name="Cluster", type="string", path=".spec.clusterRef.name", description="The EtcdCluster"),
            Column(name="Schedule", type="string", path=".spec.schedule", description="When it is backed up"),
            Column(name="Last", type="date", path=".status.lastBackup.time", description="Age of the last good backup"),
            Column(name="Size", type="string", path=".status.lastBackup.size", description="Size of its snapshot"),
            Column(name="Trend", type="string", path=".status.sizeTrend", description="How that changed of late"),
            Column(name="Status", type="string", path=".status.summary", description="The state in a few words"),
            Column(name="Age", type="date", path=".metadata.creationTimestamp", description="Time since creation"),
        ),
    )
    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"size(self.metadata.name) <= {LONGEST_SCHEDULE_NAME}",
            f"metadata.name must have at most {LONGEST_SCHEDULE_NAME} characters: backups and their Jobs are named"
            " after it",
        ),
    )

    api_version: Literal["externaletcd.io/v1alpha1"] = API_VERSION
    kind: Literal["EtcdBackupSchedule"] = "EtcdBackupSchedule"
    metadata: ObjectMeta = Field(default_factory=ObjectMeta)
    spec: EtcdBackupScheduleSpec
    """The backups that are wanted."""
    status: EtcdBackupScheduleStatus = Field(default_factory=EtcdBackupScheduleStatus)
    """What became of them."""
