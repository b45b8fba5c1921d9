"""Whose data an etcd is rebuilt from where several members are left: that of the one whose log goes furthest.

Pure. What a member answers is what it knows to be committed, and its log goes on behind that: another one may have the
last write that was acknowledged. So once all have stopped, a pod on each volume tells where the log ends, and they are
compared as in an election, by the term of the last entry, then by its index. Among a majority that finds all that was
acknowledged; among fewer nothing finds more, but where leaders changed without getting anything done a log of a later
term may lack a write that another one has. Whoever accepts the loss of data has the member that was named, without a
look.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta

from etcd_operator.controllers.cluster.plan.common.helper_pods import STARTS_WITHIN, has_failed, held_up
from etcd_operator.controllers.cluster.plan.common.log_position import UNKNOWN, last_entry, unread
from etcd_operator.controllers.cluster.plan.common.shutdown import going, record
from etcd_operator.controllers.cluster.plan.common.steps import Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.plan.recovery.preconditions import ACCEPT, NO_IMAGE
from etcd_operator.controllers.cluster.resources.desired import Recovery
from etcd_operator.controllers.cluster.resources.helpers.recovery_pod import comparing, log_pod
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import age
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash

#: How long a pod that could not read a log stays before another one tries.
AGAIN = timedelta(seconds=30)


def is_comparing(state: ClusterState, recovery: Recovery) -> bool:
    """Whether it is still to be found out whose log goes furthest."""
    return bool(recovery.rivals) and not state.observed.cluster.spec.recovery.accept_data_loss


def reads_log(pod: n.Manifest, recovery: Recovery) -> bool:
    """Whether a pod is there for this comparison, and so in nobody's way."""
    return annotations(pod).get(n.RECOVERY) == comparing(recovery)


def compare_logs(state: ClusterState, recovery: Recovery) -> Plan:
    """Have every log read, then write down from whom the etcd is rebuilt."""
    desired, others = state.desired, state.observed.objects.other_pods
    pods = {member: others.get(desired.names.recovery_pod(member)) for member in recovery.rivals}
    ends = {member: last_entry(pod) or UNKNOWN for member, pod in pods.items() if pod is not None}
    missing = {member: pod for member, pod in pods.items() if ends.get(member, UNKNOWN) == UNKNOWN}
    if missing:
        told = f"Rebuilding: looking up how far the logs of {', '.join(pods)} go"
        return _look_up(state, recovery, missing, told)
    best = max(ends, key=lambda member: (ends[member], member == recovery.member))
    if best == recovery.member:
        found, reason = replace(recovery, rivals=()), f"the log of {best} has all that the others have"
    else:
        found = replace(recovery, rivals=(), member=best, asked=recovery.member)
        reason = f"the log of {best} goes further than that of {recovery.member}: the etcd is rebuilt from {best}"
    return record(replace(desired, recovery=found), reason)


def _look_up(state: ClusterState, recovery: Recovery, missing: Mapping[str, n.Manifest | None], told: str) -> Plan:
    """Have the logs read that are not known yet, and tell what that waits for."""
    if not state.observed.agent_image:
        return Plan(waiting=f"{told}: {NO_IMAGE}")
    steps = tuple(step for member, pod in missing.items() for step in _read(state, recovery, member, pod))
    troubles = [why for member, pod in missing.items() if pod is not None and (why := _trouble(state, member, pod))]
    if troubles:
        told += f": {'; '.join(troubles)}; with {ACCEPT}: true the etcd is rebuilt from {recovery.member} all the same"
    return Plan(steps=steps, waiting=told)


def _read(state: ClusterState, recovery: Recovery, member: str, pod: n.Manifest | None) -> tuple[Step, ...]:
    """The pod that reads a log, and another one where that failed: it may have been evicted, or its disk busy."""
    if pod is None:
        manifest = with_hash(log_pod(state.desired, recovery, member, state.observed.agent_image))
        return (Apply(manifest=manifest, absent=True, reason=f"how far the log of {member} goes is looked up"),)
    if (has_failed(pod) or unread(pod)) and not is_terminating(pod) and age(pod, state.observed.at) > AGAIN:
        return (Delete.of("Pod", pod, "it could not tell how far the log goes: another one tries"),)
    return ()


def _trouble(state: ClusterState, member: str, pod: n.Manifest) -> str:
    if is_terminating(pod):
        return going(pod)
    if why := unread(pod):
        return f"the log of {member} cannot be read ({why})"
    why, _ = held_up(state, member, pod)
    if not why and age(pod, state.observed.at) > STARTS_WITHIN:  # of a node that has died it is known only later
        why = f"{pod['metadata']['name']} does not answer; see whether node {pod['spec'].get('nodeName')} is well"
    return f"{member}: {why}" if why else ""
