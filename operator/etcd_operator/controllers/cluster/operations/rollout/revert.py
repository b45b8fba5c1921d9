"""Returns a member to the last working pod template when its new pod is not created.

Before a rolling restart deletes a pod, the operator checks the new pod with a dry run. The real pod can still be
rejected: another workload may take the freed quota, or a policy may treat the StatefulSet controller differently. The
rule detects this with a timeout and not from events, because Kubernetes drops repeated events.
"""

from dataclasses import replace
from textwrap import shorten

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.shutdown import record_applied_state
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.resources.records import RevertedRollout
from etcd_operator.controllers.cluster.state.applied.cluster import requested_hash
from etcd_operator.controllers.cluster.state.applied.upgrade import must_finish_upgrade
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import diagnose_pod_creation
from etcd_operator.controllers.cluster.state.members import POD_CREATION_TIMEOUT
from etcd_operator.core.kube.names import RESTART, TEMPLATE_HASH
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, Problem


def awaited_pods(state: ClusterState) -> list[str]:
    """Return the members that wait for the StatefulSet controller to create their pod from the new pod template."""
    applied = state.applied
    stateful_set = state.observed.stateful_set
    if stateful_set is None or stateful_set.is_terminating:
        return []
    template_hash = stateful_set.template.annotations.get(TEMPLATE_HASH)
    if template_hash == applied.template_hash:
        return []
    return [
        name
        for name in applied.names.members(stateful_set.replicas)
        if name not in state.observed.objects.pods
        and applied.hash_of(name) == template_hash
        and not state.observed.is_claim_terminating(name)
    ]


def revert_rejected_rollout(state: ClusterState) -> Plan | None:
    """Stop the rollout, and return the members without a pod to the applied spec. Running members are not touched."""
    applied = state.applied
    overdue = [name for name in awaited_pods(state) if name in state.observed.overdue_pods]
    if not overdue or must_finish_upgrade(state.observed, applied, applied.spec):
        return None
    cause = f"Pod {overdue[0]} was not created within {POD_CREATION_TIMEOUT.seconds} s"
    if rejection := diagnose_pod_creation(state.observed.warning_events):
        cause += f" ({shorten(rejection.message, MAX_CAUSE_CHARACTERS)})"
    member_records = {name: replace(applied.member_record(name), template_hash="") for name in overdue}
    rollout = RevertedRollout(template_hash=requested_hash(state.observed, applied), cause=cause)
    reverted = replace(applied.with_member_records(member_records), reverted=rollout)
    return record_applied_state(reverted, f"Returning {', '.join(overdue)} to the last working pod template. {cause}.")


def reverted_rollout(state: ClusterState) -> Problem | None:
    """Describe a stopped rollout for the status. It is not retried automatically, as each attempt stops a member."""
    reverted = state.applied.reverted
    if reverted is None:
        return None
    return Problem(
        reason=Reason.RESTART_REVERTED,
        message=f"The rolling restart is stopped, and the member uses the last working pod template. {reverted.cause}. "
        f"Correct the spec, or remove the cause and set the annotation {RESTART} to a new value.",
    )
