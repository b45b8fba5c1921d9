"""Reads the problems and results of helper pods, which the operator starts for one task, such as reading a Raft log.

`state.diagnosis` covers the members' own pods.
"""

from collections.abc import Mapping
from typing import Any

from etcd_operator.controllers.cluster.operations.common.volume_pod import LOG_READER_CONTAINER
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.status import describe_start_problem, helper_status
from etcd_operator.core.kube.views import Pod

#: Term and index of a member's last log entry. Raft compares logs by these values.
LogPosition = tuple[int, int]
UNKNOWN_LOG_POSITION: LogPosition = (0, 0)


def diagnose_helper_pod(state: ClusterState, member: str, pod: Pod) -> str | None:
    """Return why a helper pod on the member's volume makes no progress, or `None` if no problem is known."""
    observed = state.observed
    is_unreachable = observed.placement_of(member).is_unavailable
    return describe_start_problem(pod, observed.warning_events, observed.at, is_node_unreachable=is_unreachable) or None


def find_relay_pod(state: ClusterState) -> Pod | None:
    """Return the relay pod, which serves the backup to the other pods of a restore, or `None` if there is none."""
    return state.observed.objects.other_pods.get(state.applied.names.relay)


def last_entry(pod: Pod) -> LogPosition | None:
    """Return the Raft log position that a log-reading helper pod reported, or `None` if the pod has not finished."""
    result = _inspection_result(pod)
    return None if result is None else (int(result.get("term", 0)), int(result.get("index", 0)))


def log_read_error(pod: Pod) -> str | None:
    """Return why the pod could not read the log, or `None` if it succeeded or has not finished."""
    return str((_inspection_result(pod) or {}).get("read_error", "")) or None


def _inspection_result(pod: Pod) -> Mapping[str, Any] | None:
    status = helper_status(pod, LOG_READER_CONTAINER)
    if not isinstance(status, Succeeded):
        return None
    return status.result or {"read_error": "The pod reported no result."}
