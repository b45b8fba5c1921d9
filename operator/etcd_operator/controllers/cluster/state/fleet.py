"""Decides which clusters may restart after an operator upgrade.

A rollout is the restart that applies a new operator version's changes to one cluster. The fleet is all EtcdClusters
that the operator manages. They wait in a queue, so that only a limited number of rollouts run at once.

The statuses of the EtcdClusters are the only record. A cluster counts toward the limit while its status has
`operatorRollout.startedAt`, so the limit holds across operator restarts and leader changes.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.api.cluster.status import EtcdClusterStatus, OperatorRolloutPhase
from etcd_operator.core.etcd.durations import time_for_data
from etcd_operator.core.kube.names import ROLLOUT_ORDER

#: The time limit of a rollout for an empty database. A rollout that takes longer counts as failed until it completes.
ROLLOUT_TIMEOUT = timedelta(minutes=15)
#: A waiting cluster that has not been reconciled for this long is skipped in the queue, so that it cannot block others.
PLACE_TIMEOUT = timedelta(minutes=3)
#: In a large fleet, this value times the number of clusters replaces `PLACE_TIMEOUT`. The result must exceed the health
#: check interval, which also grows with the number of clusters.
PLACE_TIMEOUT_PER_CLUSTER = timedelta(seconds=0.2)

#: The namespace and name of an EtcdCluster.
ClusterName = tuple[str, str]


@dataclass(frozen=True, kw_only=True, slots=True)
class Turn:
    """Whether a cluster that is ready for its rollout may start it.

    Attributes:
        message: What the cluster waits for. It does not name the clusters in progress, because every waiting cluster
            would then write its status after each rollout.
    """

    may_start: bool = False
    needs_approval: bool = False
    message: str = "The rollout is queued, because the operator limits how many clusters restart at the same time."


@dataclass(frozen=True, kw_only=True, slots=True)
class FleetEntry:
    """What the other clusters need to know about one cluster. `phase` is `None` if it needs no rollout."""

    phase: OperatorRolloutPhase | None
    order: int
    started_at: datetime | None
    seen_at: datetime
    timeout: timedelta = ROLLOUT_TIMEOUT


def fleet_entry(annotations: Mapping[str, str], status: EtcdClusterStatus, now: datetime) -> FleetEntry:
    rollout = status.operator_rollout
    return FleetEntry(
        phase=rollout.phase if rollout else None,
        order=rollout_order(annotations) or 0,
        started_at=rollout.started_at if rollout else None,
        seen_at=now,
        timeout=rollout_timeout(status),
    )


def rollout_timeout(status: EtcdClusterStatus) -> timedelta:
    """Return the time limit of a rollout, in which each member loads its database."""
    return ROLLOUT_TIMEOUT + len(status.members) * time_for_data(status.largest_database_bytes)


def is_queued(status: EtcdClusterStatus) -> bool:
    return status.operator_rollout is not None and status.operator_rollout.phase == "Queued"


def rollout_order(annotations: Mapping[str, str]) -> int | None:
    """Return the value of the order annotation, which defaults to 0, or `None` if it is not an integer."""
    try:
        return int(annotations.get(ROLLOUT_ORDER, "0"))
    except ValueError:
        return None


def decide_turn(fleet: Mapping[ClusterName, FleetEntry], name: ClusterName, *, limit: int, now: datetime) -> Turn:
    """Let the first waiting clusters start, up to `limit` in progress, unless a rollout has failed.

    The order is that of the annotation, then the namespace, then the name. `fleet` must contain `name`.
    """
    started = {other: entry for other, entry in fleet.items() if entry.started_at}
    if failed := [other for other, entry in started.items() if _has_failed(entry, now)]:
        # The status must not reveal the clusters of other tenants.
        local = [other for other in failed if other[0] == name[0]]
        subject = f"EtcdCluster {'/'.join(min(local))}" if local else "an EtcdCluster in another namespace"
        return Turn(
            message=f"All rollouts are stopped until the failed rollout of {subject} completes or is skipped. See the "
            "UpToDate condition of that cluster."
        )
    place = (fleet[name].order, name)
    ahead = sum(other < place for other in _waiting_places(fleet, now))
    return Turn(may_start=len(started) + ahead < limit)


def next_clusters(fleet: Mapping[ClusterName, FleetEntry], *, limit: int, now: datetime) -> list[ClusterName]:
    """Return the waiting clusters that `decide_turn` lets start."""
    started = [entry for entry in fleet.values() if entry.started_at]
    if len(started) >= limit or any(_has_failed(entry, now) for entry in started):
        return []
    return [name for _, name in sorted(_waiting_places(fleet, now))[: limit - len(started)]]


def is_overdue(started_at: datetime | None, timeout: timedelta, now: datetime) -> bool:
    return started_at is not None and now - started_at >= timeout


def _has_failed(entry: FleetEntry, now: datetime) -> bool:
    # A cluster that cannot be reconciled does not report its own timeout.
    return entry.phase == "Failed" or is_overdue(entry.started_at, entry.timeout, now)


def _waiting_places(fleet: Mapping[ClusterName, FleetEntry], now: datetime) -> list[tuple[int, ClusterName]]:
    """Return the sort key of each waiting cluster that was reconciled recently enough to stay in the queue."""
    timeout = max(PLACE_TIMEOUT, len(fleet) * PLACE_TIMEOUT_PER_CLUSTER)
    return [
        (entry.order, name)
        for name, entry in fleet.items()
        if entry.phase == "Queued" and now - entry.seen_at < timeout
    ]
