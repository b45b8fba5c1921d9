"""EtcdCluster `spec.defragmentation` and `status.defragmentation`."""

from typing import Annotated, Literal

from pydantic import Field

from etcd_operator.api.base import ATOMIC, ApiModel, Rule, Time
from etcd_operator.api.cel import at_least, min_duration
from etcd_operator.api.cron import CronExpression, TimeZone
from etcd_operator.api.limits import LongText, ShortText, Truncated
from etcd_operator.api.units import Duration, Quantity

#: The status stores this much of the annotation that requests a defragmentation.
MAX_REQUEST_CHARACTERS = 512

Trigger = Literal["UnusedSpace", "NearQuota", "NoSpaceAlarm", "Request"]


class MaintenanceWindow(ApiModel):
    """A recurring period of time."""

    schedule: CronExpression
    """When the window opens, as a cron expression such as "0 2 * * 6" for Saturdays at 02:00."""
    duration: Annotated[Duration, min_duration("1m", "2h")] = Duration("1h")
    """How long the window stays open. If it closes while a member is being defragmented, that member finishes."""
    time_zone: TimeZone = "UTC"
    """IANA name of the time zone for the schedule, such as Europe/Berlin."""


class DefragmentationSpec(ApiModel):
    """Automatic defragmentation, which shrinks the database files.

    Members are defragmented one at a time, with the leader last. A member serves no requests meanwhile. These settings
    do not apply during a NOSPACE alarm, or to a request with the annotation externaletcd.io/defragment.
    """

    enabled: bool | None = None
    """Whether the operator defragments by itself. If omitted, it does so unless the cluster has only one member."""
    min_unused_percent: Annotated[int, Field(ge=10, le=99)] = 45
    """Percentage of a database file that must be unused before an automatic defragmentation.

    Both this minimum and minUnusedSize must be met for ten minutes. Neither applies to a file above 80% of the quota,
    which is defragmented as soon as that would free 10% of the quota.
    """
    min_unused_size: Annotated[Quantity, Rule(at_least("1Mi"), "must be a quantity of at least 1Mi, such as 100Mi")] = (
        Quantity("100Mi")
    )
    """Amount of space in a database file that must be unused before an automatic defragmentation."""
    window: MaintenanceWindow | None = None
    """When automatic defragmentation may run. If omitted, at any time. A file above 90% of the quota does not wait."""


class DefragmentingMember(ApiModel):
    """The member that is being defragmented.

    The operator does not replace it for being unresponsive, unless its etcd restarts or its node becomes unavailable.
    """

    name: ShortText
    """Name of the member."""
    started_at: Time
    """Time when its defragmentation started."""
    process_started_at: Time | None = None
    """Start time of its etcd container. A restart ends the defragmentation."""
    db_size_bytes: int
    """Size of its database file before the defragmentation."""


class DefragmentationRun(ApiModel):
    """One defragmentation of the cluster."""

    phase: Literal["Running", "Completed", "Failed", "Canceled"]
    """Running, Completed, Failed or Canceled. Remaining members of a failed or canceled run are not defragmented."""
    trigger: Trigger
    """Why the run started: UnusedSpace, NearQuota, NoSpaceAlarm or Request."""
    message: LongText = ""
    """Details of the phase, including any action to take."""
    started_at: Time
    """Time when the run started."""
    finished_at: Time | None = None
    """Time when the run ended."""
    remaining_members: Annotated[tuple[ShortText, ...], Truncated(64), Field(json_schema_extra=ATOMIC)] = ()
    """The members that have not finished, including the current one."""
    current_member: DefragmentingMember | None = None
    """The member that is being defragmented, if any."""


class DefragmentationStatus(ApiModel):
    """State of defragmentation."""

    run: DefragmentationRun | None = None
    """The current or most recent defragmentation."""
    waiting_for: LongText | None = None
    """Why a defragmentation that is needed or requested has not started."""
    fragmented_since: Time | None = None
    """Time since which a member has had enough unused space for an automatic defragmentation."""
    accepted_request: Annotated[str, Truncated(MAX_REQUEST_CHARACTERS)] | None = None
    """The last value of the annotation externaletcd.io/defragment that started a run."""
