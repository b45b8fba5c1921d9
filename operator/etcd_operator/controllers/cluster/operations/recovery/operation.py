"""Declares the quorum recovery. Its rule reports its own progress."""

from collections.abc import Iterator
from datetime import datetime

from etcd_operator.api.cluster.recovery import RecoveryStatus
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.operation import Operation
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.recovery.preconditions import LIVE_READ_INTERVAL, is_recovering_quorum
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def _status(state: ClusterState) -> RecoveryStatus | None:
    """Return the status of the latest quorum recovery, or `None` if there was none."""
    recovery = state.applied.recovery
    if recovery is None:
        return None
    return RecoveryStatus(
        force_from=recovery.member,
        quorum_lost_at=datetime.fromisoformat(recovery.quorum_lost_at),
        phase=recovery.phase,
        revision=recovery.revision or None,
    )


def _deadlines(state: ClusterState, cluster_status: EtcdClusterStatus) -> Iterator[datetime]:
    if loss := cluster_status.quorum_lost:
        yield state.observed.at + LIVE_READ_INTERVAL
        if loss.expires_at:
            yield loss.expires_at


RECOVERY = Operation(
    name=OperationName.RECOVERY,
    is_active=is_recovering_quorum,
    status_fields=lambda state: {"recovery": _status(state)},
    deadlines=_deadlines,
)
