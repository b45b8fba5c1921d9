"""The fields of continuous backup and point-in-time recovery."""

from typing import Annotated, ClassVar

from pydantic import Field

from etcd_operator.api.base import ApiModel, Rule, Time
from etcd_operator.api.cel import duration_between, exactly_one_of
from etcd_operator.api.limits import LongText, ShortText
from etcd_operator.api.units import Duration


class Continuous(ApiModel):
    """Recording of every revision between the backups."""

    enabled: bool = False
    """Whether a pod records every revision in the store. A volume store must allow ReadWriteMany."""
    interval: Annotated[Duration, duration_between("1s", "5m", "10s")] = Duration("10s")
    """How often new revisions are stored. A disaster can lose the writes of one interval."""


class RecoveryWindow(ApiModel):
    """A period in which every moment can be recovered."""

    cluster_id: Annotated[ShortText, Field(alias="clusterID")]
    """etcd's cluster ID in hexadecimal. Every restore and quorum recovery changes it."""
    start: Time
    """Earliest time that can be recovered."""
    end: Time | None = None
    """Latest time that can be recovered. It is omitted while the window grows."""
    after_hibernation: bool | None = None
    """Whether the cluster was hibernated before this window, so that the gap is expected."""


class ReplayTest(ApiModel):
    """The result of replaying the segments between two backups."""

    backup: ShortText
    """Name of the later backup, with which the result was compared."""
    error: LongText | None = None
    """Why the segments are invalid. It is omitted if the test passed. The backup itself is not affected."""


class RecoveryTarget(ApiModel):
    """The point in time to recover. Exactly one field must be set."""

    rules: ClassVar[tuple[Rule, ...]] = (
        exactly_one_of("time", "revision", "latest"),
        Rule("!has(self.latest) || self.latest", "must be true or omitted", field_path=".latest"),
    )

    time: Time | None = None
    """Recover all writes up to this time, such as 2026-01-31T14:02:00Z."""
    # Helm and the API server read the limit as a float, which is exact up to this value.
    revision: Annotated[int, Field(ge=1, le=2**53)] | None = None
    """Recover all writes up to and including this etcd revision."""
    latest: bool | None = None
    """Set to true to recover all writes that were recorded."""
