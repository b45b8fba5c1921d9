"""Decides whether a learner is still joining, or is stuck.

The kubelet cannot tell, because a learner's pod is never ready. A learner also reports no status while it receives the
leader's snapshot, so its time limit grows with the database.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.state.applied.quota import largest_database_bytes
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import POD_CREATION_TIMEOUT, MemberState, is_termination_overdue
from etcd_operator.core.etcd.durations import time_for_data
from etcd_operator.core.kube.names import BOOTSTRAP_GUARD

#: The time limit for an empty database.
MIN_JOIN_TIMEOUT = timedelta(seconds=60)
#: How long a pod may take to start etcd if Kubernetes reports no problem. This includes the pull of the image.
POD_START_TIMEOUT = timedelta(minutes=5)


def is_stuck_learner(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is a learner that cannot start, has no pod, or has not caught up in time."""
    if member.role != "Learner" or state.membership.is_caught_up(member):
        return False
    if member.pod is None and (since := state.observed.pods_missing_since):
        return member.cannot_start or state.observed.at - since >= POD_CREATION_TIMEOUT
    if member.pod is None:
        return member.cannot_start
    if member.cannot_start and member.lasting_problem:
        return True
    is_predecessor = state.applied.member_record(member.name).joining and member.pod.annotations.get(BOOTSTRAP_GUARD)
    if is_predecessor and not (member.pod.is_terminating and member.pod.metadata.get("finalizers")):
        return False  # The pod is about to be deleted, by force if necessary.
    if member.pod.is_terminating:
        return is_termination_overdue(member.pod, state.observed.at)
    if started_at := member.started_at(state.observed.at):
        return state.observed.at - started_at >= join_timeout(state)
    return member.pod.age(state.observed.at) >= POD_START_TIMEOUT


def join_timeout(state: ClusterState) -> timedelta:
    """Return how long after its start a learner must have caught up."""
    return MIN_JOIN_TIMEOUT + time_for_data(largest_database_bytes(state.observed))
