"""The admission checks that must pass before the operator stops a working member.

A check is a dry run that shows whether the API server would let the operator delete a pod or claim, and would admit the
replacement. The checks run immediately before the steps of their plan. A success is never cached, because policies and
quotas can change at any time.
"""

from collections.abc import Iterable
from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.steps import Check, CheckDeletion, CheckReplacement, Plan
from etcd_operator.controllers.cluster.resources.stateful_set import claim_spec, member_pod
from etcd_operator.controllers.cluster.state.applied.volume_sizes import wanted_storage
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT


def with_checks(state: ClusterState, plan: Plan, checks: Iterable[Check]) -> Plan:
    """Make a plan conditional on checks, unless the user has disabled them."""
    if state.observed.cluster.metadata.annotations.get(ALLOW_UNCHECKED_REPLACEMENT) == "true":
        return plan
    return replace(plan, checks=tuple(checks))


def pod_checks(state: ClusterState, member: MemberState, template_hash: str = "") -> tuple[Check, ...]:
    """Return the checks for replacing a member's pod.

    `template_hash` selects the new pod's template, and defaults to the member's current one. A member that
    is known not to run needs no checks, because deleting its pod cannot reduce availability.
    """
    if member.pod is None or member.pod.is_terminating or member.cannot_run:
        return ()
    applied = replace(state.applied, stateful_set_hash=template_hash or state.applied.hash_of(member.name))
    return CheckDeletion(old=member.pod.raw), CheckReplacement(
        old=member.pod.raw, new=member_pod(applied, member.pod.raw)
    )


def volume_checks(state: ClusterState, member: MemberState) -> tuple[Check, ...]:
    """Return the checks for replacing a member's pod and PVC. The new PVC has the spec's size and class."""
    old = state.observed.objects.claims[state.applied.names.claim(member.name)].raw
    new = {**old, "spec": {**old["spec"], **claim_spec(wanted_storage(state.observed))}}
    return *pod_checks(state, member), CheckDeletion(old=old), CheckReplacement(old=old, new=new)
