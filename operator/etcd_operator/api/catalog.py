"""What a pod of a schedule has found in its store."""

from typing import Annotated

from pydantic import Field

from etcd_operator.api.base import ATOMIC, ApiModel, Time
from etcd_operator.api.limits import ShortText, Truncated


class StoredPoint(ApiModel):
    """The last point that can be restored from a timeline or a backup."""

    cluster_id: Annotated[ShortText, Field(alias="clusterID")]
    """ID of the timeline."""
    last_time: Time
    """Last time at which the timeline is known to have existed."""
    time: Time
    """Time of the point."""
    backup: ShortText | None = None
    """Name of the base backup. Omitted if the timeline has no usable backup."""
    revision: int = 0
    """Revision of the point."""
    keys: int = 0
    """Number of keys in the backup."""
    needs_replay: bool | None = None
    """Whether the point includes writes that were recorded after the backup."""
    inherited: bool | None = None
    """Whether the timeline has stored nothing, so that the point is the one that it started with."""
    may_be_drill: bool | None = None
    """Whether its data was recently copied from one Kubernetes cluster to another, as in a drill or a failover."""


_Points = Annotated[tuple[StoredPoint, ...], Truncated(8), Field(json_schema_extra=ATOMIC)]


class CatalogSummary(ApiModel):
    """What the store had of the EtcdCluster when it was listed."""

    time: Time
    """Time when the operator received the summary."""
    histories: _Points | None = None
    """The timelines that have data and that no restore or acceptance has ended. Normally there is one."""
    omitted_histories: int | None = None
    """Number of further timelines that are not listed."""
    held_backups: _Points | None = None
    """Backups whose data the latest point of the only timeline may lack."""
    other_cluster: ShortText | None = None
    """NAMESPACE/NAME of an EtcdCluster whose schedule has the same name and prefix, and that is no copy of this one."""
