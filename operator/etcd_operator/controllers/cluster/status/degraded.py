"""The condition Degraded of an EtcdCluster: what needs attention although, or because, clients may be served.

Pure.
"""

from collections.abc import Sequence
from datetime import datetime

from etcd_operator.controllers.cluster.plan.common.steps import Outcome
from etcd_operator.controllers.cluster.plan.healing.corruption import corruption
from etcd_operator.controllers.cluster.plan.healing.grace_period import Cure, cure, cure_due, whereabouts
from etcd_operator.controllers.cluster.plan.healing.quota import nearly_full, no_space
from etcd_operator.controllers.cluster.plan.membership.changes import wanted_members
from etcd_operator.controllers.cluster.plan.membership.data_loss import data_at_risk, memory_limit_problem
from etcd_operator.controllers.cluster.plan.revert import reverted_rollout
from etcd_operator.controllers.cluster.plan.rollout import is_restarting
from etcd_operator.controllers.cluster.plan.tls.ca_rotation import expiry
from etcd_operator.controllers.cluster.plan.tls.issuance import lost_authorities
from etcd_operator.controllers.cluster.resources.secrets import wanted_authorities
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.provided_ca import provided_problems
from etcd_operator.controllers.cluster.state.proxies import proxy_problem
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.controllers.cluster.state.trust import authority
from etcd_operator.controllers.cluster.status.available import START, is_starting
from etcd_operator.controllers.cluster.status.etcd_errors import etcd_refusal
from etcd_operator.controllers.cluster.status.progressing import first_trouble
from etcd_operator.controllers.cluster.status.restore import founding_problem, is_switching, stuck
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.kube.names import NO_SPACE


def degraded(state: ClusterState, outcome: Outcome) -> ConditionState:
    """Whether something needs attention although, or because, clients may be served.

    A refusal by etcd comes first, because it keeps the operator from repairing the other problems.
    """
    other = _degraded(state, outcome)
    refusal = etcd_refusal(state, outcome)
    if refusal is None:
        return other
    message = refusal.message
    if other.status == "True" and message not in other.message:
        message = f"{message} Current state: {other.message}"
    return ConditionState("Degraded", "True", refusal.reason, message)


def _degraded(state: ClusterState, outcome: Outcome) -> ConditionState:
    if not state.desired.bootstrapped:
        trouble = outcome.rejection or first_trouble(state) or founding_problem(state)
        if trouble:
            return ConditionState("Degraded", "True", trouble.reason, trouble.message)
        if state.problems and not state.initialized:
            return ConditionState("Degraded", "True", "InvalidSpec", "; ".join(state.problems))
        return ConditionState("Degraded", "False", "Bootstrapping", "the cluster is being made")
    if outcome.rejection is not None and (is_switching(state) or is_starting(state)):
        return ConditionState("Degraded", "True", outcome.rejection.reason, outcome.rejection.message)
    if held_up := stuck(state):
        return ConditionState("Degraded", "True", "Restoring", held_up)
    if is_switching(state):
        return ConditionState("Degraded", "False", "Restoring", "the members start again with the data of a backup")
    if is_starting(state) and not first_trouble(state):
        return ConditionState("Degraded", "False", "Starting", "the members are starting")
    if at_risk := data_at_risk(state):
        return ConditionState("Degraded", "True", "VolumeDeleted", at_risk)
    if lost := lost_authorities(state.observed, state.desired):
        message = (
            f"Secret {', '.join(lost)} was deleted or replaced: certificates are valid but cannot be renewed; "
            "put the Secret back from a backup"
        )
        return ConditionState("Degraded", "True", "AuthorityLost", message)
    if refused := provided_problems(state.observed):
        sides = wanted_authorities(state.desired)
        kept = all(authority(state.observed, state.desired, side) for side in sides)
        then = "the members keep the authority that they have" if kept else "the one that the members have has expired"
        message = f"{'; '.join(refused)}; {then}"
        return ConditionState("Degraded", "True", "AuthorityRefused", message)
    if late := expiry(state):
        return ConditionState("Degraded", "True", "CertificateExpires", late)
    if differ := corruption(state):
        return ConditionState("Degraded", "True", "CorruptionAlarm", differ)
    if full := no_space(state):
        return ConditionState("Degraded", "True", NO_SPACE, full)
    if ailing := tuple(member for member in state.membership.unhealthy if not _restarts_as_planned(state, member)):
        return ConditionState(
            "Degraded", "True", "MembersUnhealthy", "; ".join(_ailment(state, each) for each in ailing)
        )
    if outcome.rejection is not None:
        return ConditionState("Degraded", "True", outcome.rejection.reason, outcome.rejection.message)
    if reverted := reverted_rollout(state):
        return ConditionState("Degraded", "True", reverted.reason, reverted.message)
    voters, size = state.membership.voter_count, state.observed.cluster.spec.members
    if voters % 2 == 0 and voters < size and state.membership.list is not None:
        message = f"{voters} of {size} members vote until the next one has joined or left"
        return ConditionState("Degraded", "True", "MembersIncomplete", message)
    if restarting := [member.name for member in state.membership.unhealthy]:
        return ConditionState("Degraded", "False", "Restarting", f"{', '.join(restarting)} restarts as planned")
    if problem := proxy_problem(state):
        return ConditionState("Degraded", "True", "ProxiesUnhealthy", problem)
    if full := nearly_full(state):
        return ConditionState("Degraded", "False", "NearlyFull", full)
    if memory := memory_limit_problem(state):
        return ConditionState("Degraded", "False", "MemoryLimit", memory)
    if shared := _shared_nodes(state):
        return ConditionState("Degraded", "False", "NodeShared", shared)
    return ConditionState("Degraded", "False", "AllHealthy", _all_healthy(state.membership.members))


def _ailment(state: ClusterState, member: MemberState) -> str:
    told, due = member.problem.message if member.problem else f"{member.name}: {member.why}", None
    told += whereabouts(state, member)
    if member.name in wanted_members(state):
        due = cure_due(state, member)
    if due is None:
        return told
    what = "it is restarted once more" if cure(state, member) is Cure.RESTART else "a new member takes its place"
    if due <= state.observed.at:
        return f"{told}; {what} as soon as the others can do without it"
    return f"{told}; {what} unless it is back by {due:%Y-%m-%dT%H:%M:%SZ}"


def _restarts_as_planned(state: ClusterState, member: MemberState) -> bool:
    """Whether a member is away for a restart in order, and not for longer than one takes."""
    if not is_restarting(state, member) or member.problem or _is_told(state, member):
        return False
    created = (member.pod or {}).get("metadata", {}).get("creationTimestamp")
    if is_terminating(member.pod):
        created = (member.pod or {})["metadata"]["deletionTimestamp"]
    return member.pod is None or (created is not None and state.observed.at - datetime.fromisoformat(created) < START)


def _is_told(state: ClusterState, member: MemberState) -> bool:
    """Whether the status that stands tells of it already: then another process is no news before it is well."""
    standing = state.observed.cluster.status.conditions if state.observed.cluster.status else ()
    return any(each.reason == "MembersUnhealthy" and member.name in each.message for each in standing)


def _all_healthy(members: Sequence[MemberState]) -> str:
    if joining := [member.name for member in members if not member.healthy]:
        return f"all voters are healthy; joining: {', '.join(joining)}"
    return "the one member is healthy" if len(members) == 1 else f"all {len(members)} members are healthy"


def _shared_nodes(state: ClusterState) -> str:
    on: dict[str, list[str]] = {}
    for member in state.membership.members:
        if member.node:
            on.setdefault(member.node, []).append(member.name)
    return "; ".join(
        f"{' and '.join(names)} share node {node}: its loss would take {len(names)} members at once"
        for node, names in sorted(on.items())
        if len(names) > 1
    )
