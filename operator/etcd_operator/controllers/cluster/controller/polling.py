"""Decides when a cluster is evaluated and checked again if no watch event arrives. It does no I/O.

An *evaluation* reads the objects, queries all members and runs all rules. A *health check* between two evaluations only
compares members' responses with the last ones.

Many rules wait for a timeout, or for something that no watch reports, such as a node or a ResourceQuota. The operator
therefore polls, and the delay grows with the time for which the cluster has made no progress. Healing and certificate
renewal must not be late, so the delay never extends past their next deadline.
"""

import zlib
from dataclasses import dataclass

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.order import OPERATIONS
from etcd_operator.controllers.cluster.operations.tls.reload import time_until_second_refresh
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import is_running
from etcd_operator.controllers.cluster.state.observation import Objects, Observation
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.kube.names import Names
from etcd_operator.runtime.controller import Priority

#: The shortest delay while etcd is running and about to become ready.
STARTUP_POLL_SECONDS = 0.1
#: The shortest delay while the cluster waits for anything else.
WAITING_POLL_SECONDS = 1.0
#: The shortest delay while the cluster is blocked, or after a plan repeated steps that had no effect.
BLOCKED_POLL_SECONDS = 5.0
#: The delay as a fraction of the time without progress. The delay of a blocked cluster doubles each time.
WAITING_BACKOFF_FACTOR, BLOCKED_BACKOFF_FACTOR = 0.1, 1.0
#: The longest delay for a running cluster that needs repair, and for other clusters that are not in steady state.
MAX_IMPAIRED_POLL_SECONDS, MAX_POLL_SECONDS = 30.0, 120.0
_STEADY_PHASES = ("Ready", "Terminating", "Paused", "Hibernated", "Fenced")

#: The intervals in steady state grow with the number of clusters, which bounds the total CPU time of each activity.
MIN_EVALUATION_SECONDS, EVALUATION_SECONDS_PER_CLUSTER = 10.0, 1.2
#: If a cluster waits for nothing, its interval grows faster, until it reaches the second value.
IDLE_SECONDS_PER_CLUSTER, IDLE_SECONDS = 3.0, 300.0
MIN_HEALTH_CHECK_SECONDS, HEALTH_CHECK_SECONDS_PER_CLUSTER = 4.0, 0.1
#: With more clusters, a health check queries one member at a time.
MAX_CLUSTERS_WITH_COMPLETE_CHECKS = 10
#: A TLS handshake is most of a health check's cost, so its connection stays open for the next one. With more clusters,
#: that check comes too late, and the connection would only take 90 KiB.
MAX_CLUSTERS_WITH_OPEN_CONNECTIONS = 160
#: Long delays differ between clusters by up to this fraction in both directions.
JITTER_FRACTION = 0.25

#: Added to a deadline, so that it has passed when the evaluation runs.
_DEADLINE_MARGIN_SECONDS = 0.05
_OFFLINE_OPERATIONS = (OperationName.RESTORE, OperationName.RECOVERY)


@dataclass(frozen=True, kw_only=True, slots=True)
class PollSchedule:
    """The seconds until the next evaluation, the cluster's factor for intervals, and the priority of its polls."""

    evaluation_delay: float
    jitter: float
    priority: Priority
    are_events_urgent: bool

    def health_check_interval(self, cluster_count: int) -> float:
        """Return the seconds between health checks. After a restart, the count grows before the next evaluation."""
        return self.jitter * (MIN_HEALTH_CHECK_SECONDS + HEALTH_CHECK_SECONDS_PER_CLUSTER * cluster_count)


def schedule_polls(
    state: ClusterState,
    plan: Plan,
    status: EtcdClusterStatus,
    *,
    has_rejections: bool,
    idle_seconds: float,
    cluster_count: int,
) -> PollSchedule:
    """Return the schedule after a reconcile that computed `status`, and whose plan had no steps or no new ones.

    Args:
        has_rejections: Whether a rejected write waits for its retry.
        idle_seconds: The time since the cluster last made progress.
        cluster_count: The number of clusters that this operator manages.
    """
    jitter = _jitter(state.observed)
    steady_delay = max(MIN_EVALUATION_SECONDS, EVALUATION_SECONDS_PER_CLUSTER * cluster_count)
    max_delay = jitter * max(MAX_POLL_SECONDS, steady_delay / 2)
    min_delay = BLOCKED_POLL_SECONDS if is_progress(plan) else _min_delay(state, plan)
    waiting_delay = max(min_delay, WAITING_BACKOFF_FACTOR * idle_seconds)
    if is_impaired(state, plan):
        delay = min(waiting_delay, MAX_IMPAIRED_POLL_SECONDS)
        priority = Priority.URGENT
    elif _is_blocked(state, plan, status, has_rejections=has_rejections):
        delay = min(jitter * max(BLOCKED_POLL_SECONDS, BLOCKED_BACKOFF_FACTOR * idle_seconds), max_delay)
        priority = Priority.BACKGROUND
    elif status.phase in _STEADY_PHASES and not _has_unfinished_work(state, plan):
        delay = jitter * max(steady_delay, min(IDLE_SECONDS_PER_CLUSTER * cluster_count, IDLE_SECONDS))
        priority = Priority.BACKGROUND
    else:
        delay = min(waiting_delay, max_delay)
        priority = Priority.NORMAL
    return PollSchedule(
        evaluation_delay=min([delay, *_seconds_until_deadlines(state, status)]),
        jitter=jitter,
        priority=priority,
        are_events_urgent=_has_client_service(state),
    )


def is_progress(plan: Plan) -> bool:
    """Whether the plan changes the cluster, as opposed to waiting or asking Kubernetes to try again."""
    return bool(plan.steps) and not plan.is_reminder


def objects_digest(cluster: EtcdCluster, names: Names, objects: Objects) -> int:
    """Return a value that changes when the user's request or one of the cluster's objects changes.

    It ignores the status and the StatefulSet, which the operator itself writes while the cluster is blocked.
    """
    stateful_set = objects.stateful_sets.get(names.stateful_set)
    versions = {(item.uid, item.metadata.get("resourceVersion")) for item in objects.all() if item is not stateful_set}
    return hash((cluster.metadata.generation, frozenset(cluster.metadata.annotations.items()), frozenset(versions)))


def processes_digest(objects: Objects) -> int:
    """Return a value that changes when earlier responses of the members can no longer be reused.

    The value ignores pod readiness. A hung member's pod turns unready while the operator waits for its response, and
    that must not cause a second wait.
    """
    processes = {(pod.uid, pod.ip, pod.is_terminating, pod.container("etcd").running) for pod in objects.pods.values()}
    inputs = (*objects.config_maps.values(), *objects.secrets.values(), *objects.claims.values())
    versions = {(item.uid, item.metadata.get("resourceVersion")) for item in inputs}
    return hash((frozenset(processes), frozenset(versions)))


def _jitter(observed: Observation) -> float:
    """Return a factor near 1 that is fixed for each cluster, so that clusters that start together drift apart."""
    fraction = zlib.crc32(f"{observed.names.namespace}/{observed.names.name}".encode()) / 2**32
    return 1 + JITTER_FRACTION * (2 * fraction - 1)


def is_impaired(state: ClusterState, plan: Plan) -> bool:
    """Whether a cluster that has served clients lacks a member or rejects writes, and the operator may repair it."""
    may_act = not state.observed.cluster.spec.paused and not state.is_blocked(Scope.EVERYTHING)
    if not may_act or not _has_client_service(state) or state.applied.is_hibernated:
        return False
    membership = state.membership
    if membership.unhealthy or membership.learners or not all(map(is_fence, membership.alarms)):
        return True
    return plan.operation in (*_OFFLINE_OPERATIONS, OperationName.MEMBERSHIP_CHANGE)


def _has_client_service(state: ClusterState) -> bool:
    return state.applied.names.client_service in state.observed.objects.services


def _is_blocked(state: ClusterState, plan: Plan, status: EtcdClusterStatus, *, has_rejections: bool) -> bool:
    """Whether the cluster has a known problem that someone else must fix."""
    if plan.operation in _OFFLINE_OPERATIONS:
        return False
    if status.phase == "Blocked" or (has_rejections and not plan.waiting):
        return True
    return any(member.cannot_start and member.lasting_problem for member in state.membership.members)


def _has_unfinished_work(state: ClusterState, plan: Plan) -> bool:
    if state.observed.cluster.spec.paused:
        # The status of an unhealthy member still changes over time.
        return bool(state.membership.unhealthy) and not state.applied.is_hibernated
    return bool(plan.steps or plan.waiting or state.observed.etcd_request_pause)


def _min_delay(state: ClusterState, plan: Plan) -> float:
    running = [member for member in state.membership.members if member.pod and is_running(member.pod)]
    is_starting = any(not member.healthy for member in running) or not state.applied.bootstrapped
    is_joining = bool(state.membership.learners) or plan.operation is OperationName.MEMBERSHIP_CHANGE
    # A migration blocks writes until the members have hashed the restored keys, and no watch event reports that.
    restored = state.applied.restored
    is_verifying = restored is not None and restored.phase == "Starting" and bool(restored.migration_fences)
    return STARTUP_POLL_SECONDS if running and (is_starting or is_joining or is_verifying) else WAITING_POLL_SECONDS


def _seconds_until_deadlines(state: ClusterState, status: EtcdClusterStatus) -> list[float]:
    """Return the seconds until each future deadline. Certificate rules also use the operator's own clock."""
    observed = state.observed
    deadlines = [deadline for operation in OPERATIONS for deadline in operation.deadlines(state, status)]
    remaining = [time_until_second_refresh(state), *(deadline - observed.at for deadline in deadlines)]
    for now in {observed.at, observed.local_time or observed.at}:
        for certificate in status.certificates or ():
            remaining += [certificate.renewal_time - now, certificate.not_after - now]
    seconds = (duration.total_seconds() for duration in remaining)
    return [delay + _DEADLINE_MARGIN_SECONDS for delay in seconds if delay >= 0]
