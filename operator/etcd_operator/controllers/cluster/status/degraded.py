"""Computes the Degraded condition, which reports problems that need attention even if clients are served."""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.findings import Findings
from etcd_operator.controllers.cluster.operations.common.steps import Outcome
from etcd_operator.controllers.cluster.resources.secrets import tls_sides
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.etcd_errors import denied_read
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.provided_ca import provided_ca_problems
from etcd_operator.controllers.cluster.state.proxies import proxy_problem
from etcd_operator.controllers.cluster.state.trust import signing_ca
from etcd_operator.controllers.cluster.status.available import CUTOVER_MESSAGE, is_outage_planned, is_starting
from etcd_operator.controllers.cluster.status.progressing import first_member_problem
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.problem import Problem, sentences


def degraded_condition(state: ClusterState, findings: Findings, outcome: Outcome) -> ConditionState:
    """Report the most important problem.

    If etcd rejects the operator's requests, that comes first, because the operator cannot repair anything else.
    """
    if findings.members_await_issuer and findings.certificate_request_problem and not findings.data_at_risk:
        other = _degraded(
            Reason.CERTIFICATE_NOT_ISSUED,
            "No member can start without its certificates.",
            findings.expiry_warning,
            outcome.rejection.message if outcome.rejection else None,
            findings.certificate_request_problem,
        )
    elif findings.hibernation:
        other = _during_hibernation(state, findings, outcome.rejection, findings.hibernation)
    elif state.desired.bootstrapped:
        other = _after_bootstrap(state, findings, outcome.rejection)
    else:
        other = _before_bootstrap(state, findings, outcome.rejection)
    refusal = denied_read(state) or outcome.rejection
    if refusal is None or refusal.reason not in (Reason.ETCD_ACCESS_DENIED, Reason.ETCD_REQUEST_FAILING):
        return other
    return _degraded(refusal.reason, refusal.message, other.message if other.status == "True" else "")


def _degraded(reason: str, *messages: str | None) -> ConditionState:
    return ConditionState("Degraded", "True", reason, sentences(*messages))


def _not_degraded(reason: str, message: str) -> ConditionState:
    return ConditionState("Degraded", "False", reason, message)


def _before_bootstrap(state: ClusterState, findings: Findings, rejection: Problem | None) -> ConditionState:
    if problem := rejection or first_member_problem(state):
        return _degraded(problem.reason, problem.message)
    if state.desired.awaits_backup:
        if findings.restore_rejection:
            return _degraded(Reason.RESTORE_REJECTED, findings.restore_rejection)
        if findings.unexpected_data:
            return _degraded(Reason.UNEXPECTED_DATA, findings.unexpected_data)
        backup_problem = state.observed.backup_problem
        if backup_problem and not backup_problem.transient:
            return _degraded(Reason.BACKUP_UNAVAILABLE, backup_problem.message)
    if state.problems and not state.initialized:
        return _degraded(Reason.INVALID_SPEC, *state.problems)
    return _not_degraded(Reason.BOOTSTRAPPING, "The cluster is being created.")


def _during_hibernation(
    state: ClusterState, findings: Findings, rejection: Problem | None, hibernation: Problem
) -> ConditionState:
    """Report what keeps the pods from stopping or the members from resuming. A missing pod is not a problem."""
    if findings.data_at_risk:
        return _degraded(Reason.VOLUME_DELETED, findings.data_at_risk)
    if problem := findings.hibernation_problem or rejection:
        return _degraded(problem.reason, problem.message)
    if not state.desired.is_hibernated and (problem := first_member_problem(state)):
        return _degraded(problem.reason, problem.message)
    if findings.certificate_request_problem:
        return _degraded(Reason.CERTIFICATE_NOT_ISSUED, findings.certificate_request_problem)
    return _check_cas(state, findings) or _not_degraded(hibernation.reason, hibernation.message)


def _after_bootstrap(state: ClusterState, findings: Findings, rejection: Problem | None) -> ConditionState:
    if rejection and (findings.is_in_cutover or is_starting(state)):
        return _degraded(rejection.reason, rejection.message)
    if findings.cutover_delay:
        return _degraded(Reason.RESTORING, findings.cutover_delay)
    if findings.is_in_cutover:
        return _not_degraded(Reason.RESTORING, CUTOVER_MESSAGE)
    if is_starting(state) and not first_member_problem(state):
        return _not_degraded(Reason.STARTING, "The members are starting.")
    if findings.data_at_risk:
        return _degraded(Reason.VOLUME_DELETED, findings.data_at_risk)
    if certificates := _check_certificates(state, findings):
        return certificates
    if findings.corruption_alarm:
        return _degraded(Reason.CORRUPTION_ALARM, findings.corruption_alarm)
    if findings.nospace_alarm:
        return _degraded(Reason.NO_SPACE_ALARM, findings.nospace_alarm)
    members = state.membership
    if unhealthy := [member for member in members.unhealthy if not is_outage_planned(state, findings, member)]:
        return _degraded(Reason.MEMBERS_UNHEALTHY, *(_describe_unhealthy(findings, member) for member in unhealthy))
    if problem := rejection or findings.reverted_rollout:
        return _degraded(problem.reason, problem.message)
    if findings.unexpected_data:
        return _degraded(Reason.UNEXPECTED_DATA, findings.unexpected_data)
    if findings.certificate_request_problem:
        effect = "The existing certificates stay in use."
        return _degraded(Reason.CERTIFICATE_NOT_ISSUED, findings.certificate_request_problem, effect)
    if findings.stalled_rotation:
        return _degraded(Reason.CA_ROTATION_STALLED, findings.stalled_rotation)
    size = state.observed.cluster.spec.members
    if members.voter_count % 2 == 0 and members.voter_count < size and members.list is not None:
        message = f"Only {members.voter_count} of {size} members are voters until the membership change is complete."
        return _degraded(Reason.MEMBERS_INCOMPLETE, message)
    if any(member.is_in_maintenance for member in members.unhealthy):
        return _not_degraded(Reason.DEFRAGMENTING, members.unhealthy_message)
    if restarting := [member.name for member in members.unhealthy]:
        return _not_degraded(Reason.RESTARTING_MEMBERS, f"A planned restart of {', '.join(restarting)} is in progress.")
    if proxies := proxy_problem(state):
        return _degraded(Reason.PROXIES_UNHEALTHY, proxies)
    if findings.cleanup_problem:
        return _degraded(Reason.CLEANUP_FAILING, findings.cleanup_problem)
    return _healthy(state, findings)


def _check_certificates(state: ClusterState, findings: Findings) -> ConditionState | None:
    if cas := _check_cas(state, findings):
        return cas
    if findings.expiry_warning:
        causes = (findings.certificate_request_problem, findings.stalled_rotation)
        return _degraded(Reason.CERTIFICATE_EXPIRING, findings.expiry_warning, *causes)
    return None


def _check_cas(state: ClusterState, findings: Findings) -> ConditionState | None:
    if findings.lost_ca_secrets:
        return _degraded(
            Reason.CA_SECRET_LOST,
            *(f"The CA Secret {name} was deleted or replaced." for name in findings.lost_ca_secrets),
            "The certificates are valid, but they cannot be renewed. Restore the Secret from a backup.",
        )
    if problems := provided_ca_problems(state.observed):
        is_usable = all(signing_ca(state.observed, state.desired, side) for side in tls_sides(state.desired))
        effect = "The members keep their current CA." if is_usable else "The current CA of the members has expired."
        return _degraded(Reason.INVALID_CA, *problems, effect)
    return None


def _healthy(state: ClusterState, findings: Findings) -> ConditionState:
    """Report a healthy cluster, with the most important warning if there is one."""
    if findings.quota_warning:
        return _not_degraded(Reason.QUOTA_NEARLY_FULL, findings.quota_warning)
    if shared := _describe_shared_nodes(state):
        return _not_degraded(Reason.MEMBERS_COLOCATED, shared)
    if joining := [member.name for member in state.membership.members if not member.healthy]:
        return _not_degraded(Reason.ALL_HEALTHY, f"All voters are healthy. Waiting for {', '.join(joining)} to join.")
    return _not_degraded(Reason.ALL_HEALTHY, "All members are healthy.")


def _describe_unhealthy(findings: Findings, member: MemberState) -> str:
    details = findings.members[member.name]
    return sentences(member.unhealthy_message, details.slow_defragmentation, details.healing)


def _describe_shared_nodes(state: ClusterState) -> str | None:
    by_node: dict[str, list[str]] = {}
    for member in state.membership.members:
        if member.node:
            by_node.setdefault(member.node, []).append(member.name)
    messages = (
        f"Members {' and '.join(names)} share node {node}. A failure of that node would stop {len(names)} members."
        for node, names in sorted(by_node.items())
        if len(names) > 1
    )
    return sentences(*messages) or None
