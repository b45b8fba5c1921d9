"""Selects the survivor with the most up-to-date log as the source of a quorum recovery.

A member reports only its commit index, so another survivor's log may contain the last acknowledged write. After all
members stop, a pod on each volume reports the last log entry. Logs are compared as in a Raft election: by term, then by
index. Among a majority, the winner has every acknowledged write. Among fewer it is still the best choice, but after
leader changes without progress, a log with a later term may lack a write that another log has.

With acceptDataLoss, the recovery uses the requested member without a comparison.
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

#: The minimum age of a failed pod before it is replaced.
AGAIN = timedelta(seconds=30)


def is_comparing(state: ClusterState, recovery: Recovery) -> bool:
    """Whether the survivors' logs still have to be compared."""
    return bool(recovery.rivals) and not state.observed.cluster.spec.recovery.accept_data_loss


def reads_log(pod: n.Manifest, recovery: Recovery) -> bool:
    """Whether the pod belongs to this comparison, and so does not block the shutdown."""
    return annotations(pod).get(n.RECOVERY) == comparing(recovery)


def compare_logs(state: ClusterState, recovery: Recovery) -> Plan:
    """Read each candidate's log position, then record the source member."""
    desired, helper_pods = state.desired, state.observed.objects.other_pods
    pods = {member: helper_pods.get(desired.names.recovery_pod(member)) for member in recovery.rivals}
    positions = {member: last_entry(pod) or UNKNOWN for member, pod in pods.items() if pod is not None}
    missing = {member: pod for member, pod in pods.items() if positions.get(member, UNKNOWN) == UNKNOWN}
    if missing:
        message = f"Rebuilding: looking up how far the logs of {', '.join(pods)} go"
        return _look_up(state, recovery, missing, message)
    best = max(positions, key=lambda member: (positions[member], member == recovery.member))
    if best == recovery.member:
        selection, reason = replace(recovery, rivals=()), f"the log of {best} has all that the others have"
    else:
        selection = replace(recovery, rivals=(), member=best, asked=recovery.member)
        reason = f"the log of {best} goes further than that of {recovery.member}: the etcd is rebuilt from {best}"
    return record(replace(desired, recovery=selection), reason)


def _look_up(state: ClusterState, recovery: Recovery, missing: Mapping[str, n.Manifest | None], message: str) -> Plan:
    """Run the pods that read the missing log positions, and report their problems."""
    if not state.observed.agent_image:
        return Plan(waiting=f"{message}: {NO_IMAGE}")
    steps = tuple(step for member, pod in missing.items() for step in _read(state, recovery, member, pod))
    problems = [
        problem for member, pod in missing.items() if pod is not None and (problem := _trouble(state, member, pod))
    ]
    if problems:
        message += (
            f": {'; '.join(problems)}; with {ACCEPT}: true the etcd is rebuilt from {recovery.member} all the same"
        )
    return Plan(steps=steps, waiting=message)


def _read(state: ClusterState, recovery: Recovery, member: str, pod: n.Manifest | None) -> tuple[Step, ...]:
    """Create the pod that reads a log, or delete a failed one to retry. It may have hit an eviction or a busy disk."""
    if pod is None:
        manifest = with_hash(log_pod(state.desired, recovery, member, state.observed.agent_image))
        return (Apply(manifest=manifest, absent=True, reason=f"how far the log of {member} goes is looked up"),)
    if (has_failed(pod) or unread(pod)) and not is_terminating(pod) and age(pod, state.observed.at) > AGAIN:
        return (Delete.of("Pod", pod, "it could not tell how far the log goes: another one tries"),)
    return ()


def _trouble(state: ClusterState, member: str, pod: n.Manifest) -> str:
    if is_terminating(pod):
        return going(pod)
    if problem := unread(pod):
        return f"the log of {member} cannot be read ({problem})"
    problem, _ = held_up(state, member, pod)
    if not problem and age(pod, state.observed.at) > STARTS_WITHIN:  # A node failure is detected only later.
        problem = f"{pod['metadata']['name']} does not answer; see whether node {pod['spec'].get('nodeName')} is well"
    return f"{member}: {problem}" if problem else ""
