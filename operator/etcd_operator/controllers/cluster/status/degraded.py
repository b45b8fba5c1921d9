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
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.members import SeenMember
from etcd_operator.controllers.cluster.state.provided_ca import provided_problems
from etcd_operator.controllers.cluster.state.proxies import proxy_problem
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.controllers.cluster.state.trust import authority
from etcd_operator.controllers.cluster.status.available import START, is_starting
from etcd_operator.controllers.cluster.status.etcd_errors import etcd_refusal
from etcd_operator.controllers.cluster.status.progressing import first_trouble
from etcd_operator.controllers.cluster.status.restore import founding_problem, is_switching, stuck
from etcd_operator.core.kube.conditions import Told
from etcd_operator.core.kube.names import NO_SPACE


def degraded(judged: Judged, outcome: Outcome) -> Told:
    """Whether something needs attention although, or because, clients may be served.

    A refusal by etcd comes first, because it keeps the operator from repairing the other problems.
    """
    other = _degraded(judged, outcome)
    refusal = etcd_refusal(judged, outcome)
    if refusal is None:
        return other
    message = refusal.message
    if other.status == "True" and message not in other.message:
        message = f"{message} Current state: {other.message}"
    return Told("Degraded", "True", refusal.reason, message)


def _degraded(judged: Judged, outcome: Outcome) -> Told:
    if not judged.blueprint.bootstrapped:
        trouble = outcome.rejection or first_trouble(judged) or founding_problem(judged)
        if trouble:
            return Told("Degraded", "True", trouble.reason, trouble.message)
        if judged.problems and not judged.founded:
            return Told("Degraded", "True", "InvalidSpec", "; ".join(judged.problems))
        return Told("Degraded", "False", "Bootstrapping", "the cluster is being made")
    if outcome.rejection is not None and (is_switching(judged) or is_starting(judged)):
        return Told("Degraded", "True", outcome.rejection.reason, outcome.rejection.message)
    if held_up := stuck(judged):
        return Told("Degraded", "True", "Restoring", held_up)
    if is_switching(judged):
        return Told("Degraded", "False", "Restoring", "the members start again with the data of a backup")
    if is_starting(judged) and not first_trouble(judged):
        return Told("Degraded", "False", "Starting", "the members are starting")
    if at_risk := data_at_risk(judged):
        return Told("Degraded", "True", "VolumeDeleted", at_risk)
    if lost := lost_authorities(judged.seen, judged.blueprint):
        message = (
            f"Secret {', '.join(lost)} was deleted or replaced: certificates are valid but cannot be renewed; "
            "put the Secret back from a backup"
        )
        return Told("Degraded", "True", "AuthorityLost", message)
    if refused := provided_problems(judged.seen):
        sides = wanted_authorities(judged.blueprint)
        kept = all(authority(judged.seen, judged.blueprint, side) for side in sides)
        then = "the members keep the authority that they have" if kept else "the one that the members have has expired"
        message = f"{'; '.join(refused)}; {then}"
        return Told("Degraded", "True", "AuthorityRefused", message)
    if late := expiry(judged):
        return Told("Degraded", "True", "CertificateExpires", late)
    if differ := corruption(judged):
        return Told("Degraded", "True", "CorruptionAlarm", differ)
    if full := no_space(judged):
        return Told("Degraded", "True", NO_SPACE, full)
    if ailing := tuple(member for member in judged.membership.ailing if not _restarts_as_planned(judged, member)):
        return Told("Degraded", "True", "MembersUnhealthy", "; ".join(_ailment(judged, each) for each in ailing))
    if outcome.rejection is not None:
        return Told("Degraded", "True", outcome.rejection.reason, outcome.rejection.message)
    if reverted := reverted_rollout(judged):
        return Told("Degraded", "True", reverted.reason, reverted.message)
    voters, size = judged.membership.voter_count, judged.seen.cluster.spec.members
    if voters % 2 == 0 and voters < size and judged.membership.list is not None:
        message = f"{voters} of {size} members vote until the next one has joined or left"
        return Told("Degraded", "True", "MembersIncomplete", message)
    if restarting := [member.name for member in judged.membership.ailing]:
        return Told("Degraded", "False", "Restarting", f"{', '.join(restarting)} restarts as planned")
    if problem := proxy_problem(judged):
        return Told("Degraded", "True", "ProxiesUnhealthy", problem)
    if full := nearly_full(judged):
        return Told("Degraded", "False", "NearlyFull", full)
    if memory := memory_limit_problem(judged):
        return Told("Degraded", "False", "MemoryLimit", memory)
    if shared := _shared_nodes(judged):
        return Told("Degraded", "False", "NodeShared", shared)
    return Told("Degraded", "False", "AllHealthy", _all_healthy(judged.membership.members))


def _ailment(judged: Judged, member: SeenMember) -> str:
    told, due = member.trouble.message if member.trouble else f"{member.name}: {member.why}", None
    told += whereabouts(judged, member)
    if member.name in wanted_members(judged):
        due = cure_due(judged, member)
    if due is None:
        return told
    what = "it is restarted once more" if cure(judged, member) is Cure.RESTART else "a new member takes its place"
    if due <= judged.seen.at:
        return f"{told}; {what} as soon as the others can do without it"
    return f"{told}; {what} unless it is back by {due:%Y-%m-%dT%H:%M:%SZ}"


def _restarts_as_planned(judged: Judged, member: SeenMember) -> bool:
    """Whether a member is away for a restart in order, and not for longer than one takes."""
    if not is_restarting(judged, member) or member.trouble or _is_told(judged, member):
        return False
    created = (member.pod or {}).get("metadata", {}).get("creationTimestamp")
    if is_terminating(member.pod):
        created = (member.pod or {})["metadata"]["deletionTimestamp"]
    return member.pod is None or (created is not None and judged.seen.at - datetime.fromisoformat(created) < START)


def _is_told(judged: Judged, member: SeenMember) -> bool:
    """Whether the status that stands tells of it already: then another process is no news before it is well."""
    standing = judged.seen.cluster.status.conditions if judged.seen.cluster.status else ()
    return any(each.reason == "MembersUnhealthy" and member.name in each.message for each in standing)


def _all_healthy(members: Sequence[SeenMember]) -> str:
    if joining := [member.name for member in members if not member.healthy]:
        return f"all voters are healthy; joining: {', '.join(joining)}"
    return "the one member is healthy" if len(members) == 1 else f"all {len(members)} members are healthy"


def _shared_nodes(judged: Judged) -> str:
    on: dict[str, list[str]] = {}
    for member in judged.membership.members:
        if member.node:
            on.setdefault(member.node, []).append(member.name)
    return "; ".join(
        f"{' and '.join(names)} share node {node}: its loss would take {len(names)} members at once"
        for node, names in sorted(on.items())
        if len(names) > 1
    )
