"""Getting certificates, and the authorities to trust, to the members.

Pure. etcd reads its certificate at every handshake, but its authorities only when it starts.
"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Delete, Plan
from etcd_operator.controllers.cluster.plan.membership.data_loss import deleted_claim
from etcd_operator.controllers.cluster.plan.tls.issuance import access_due, due
from etcd_operator.controllers.cluster.resources.secrets import wanted_authorities
from etcd_operator.controllers.cluster.state.ca import has_expired, trusts_only, trusts_strangers
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.controllers.cluster.state.trust import authority
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.views import is_ready

#: After which a kubelet has heard of a Secret that was changed, also where it is short of CPU.
HEARD_WITHIN = timedelta(seconds=10)


def issue_certificates(state: ClusterState) -> Plan | None:
    steps = due(state.observed, state.desired)
    return Plan(steps=steps) if steps else None


def renew_client_certificate(state: ClusterState) -> Plan | None:
    """Keep an existing client Secret valid while a rejected write blocks `publish_access`."""
    desired = state.desired
    if not desired.bootstrapped or desired.names.client_access not in state.observed.objects.secrets:
        return None
    steps = access_due(state.observed, desired)
    return Plan(steps=steps) if steps else None


def refresh_certificates(state: ClusterState) -> Plan | None:
    """Make the kubelet take what changed of the certificates to pods at once: by itself it takes up to 90 s.

    And once more a little later: a kubelet that is short of CPU may not have heard of the new Secrets the first time,
    and where the old ones were damaged, no new client gets in until it has (seen for 90 s). Judged by the times at
    which Secret and pod were made: a clock that is off costs that delay, or a write.
    """
    desired, secrets = state.desired, state.observed.objects.secrets
    mounted = [secrets.get(name) for name in (desired.names.peer_certificate, desired.names.server_certificate)]
    issued = max((annotations(each).get(n.ISSUED_AT, "") for each in mounted), key=_moment)
    wanted = ".".join(digest(each["data"])[:8] for each in mounted if each is not None)
    wanted += ".again" if state.observed.at - _moment(issued) > HEARD_WITHIN else ""
    steps = tuple(
        Annotate.of(
            "Pod",
            member.pod,
            "its certificates, or the authorities that it is to trust, are other ones now",
            annotations={n.CERTIFICATES_REFRESHED: wanted},
        )
        for member in state.membership.members
        if desired.bootstrapped
        and member.pod is not None
        and not is_terminating(member.pod)
        and _moment(member.pod["metadata"]["creationTimestamp"]) < _moment(issued)
        and annotations(member.pod).get(n.CERTIFICATES_REFRESHED) != wanted
    )
    return Plan(steps=steps) if steps else None


def _moment(written: str) -> datetime:
    """A time that an object tells; long ago where it tells none."""
    try:
        return datetime.fromisoformat(written)
    except ValueError:
        return datetime.min.replace(tzinfo=UTC)


def restart_members_of_a_lost_authority(state: ClusterState) -> Plan | None:
    """Restart all members at once when an authority was lost, or expired, and another one is there: they trust only the
    old one.

    etcd reads its authorities only when it starts. Members that trust different peer authorities do not hear each
    other, and members that trust another client authority let nobody in: there is no service to protect, and one by
    one would only be slower. Only on etcd's own word: a quorum that is lost, or members that all refuse the
    operator's certificate; silence proves nothing. Or where the old one is known to have expired: connections that
    stand since before may carry a quorum still, but whoever loses one is out. Before the record there is nothing to
    protect at all.
    """
    desired, members = state.desired, state.membership
    if desired.bootstrapped and desired.in_memory:
        return None  # all data would go with the pods
    proved = members.quorum is Quorum.LOST or len(_refusing(state)) == len(members.members)
    if desired.bootstrapped and not proved and not _trusts_an_expired_one(state):
        return None
    steps = _restarts_for_trust(state, members.members)
    return _checked_restarts(state, steps) if steps else None


def _trusts_an_expired_one(state: ClusterState) -> bool:
    """Whether a member trusts nobody else of a side than an authority that expired, and that was replaced."""
    pods = [member.pod for member in state.membership.members if member.pod and not is_terminating(member.pod)]
    for side in wanted_authorities(state.desired):
        own = authority(state.observed, state.desired, side)
        if own is None or not has_expired(own.dropped, state.observed.at):
            continue
        if any(trusts_only(pod, side, own.dropped) for pod in pods):
            return True
    return False


def restart_next_member_that_refuses_the_operator(state: ClusterState) -> Plan | None:
    """Restart one member that still trusts a client authority that is gone, where others trust the new one already.

    Only while the kubelet finds every other member ready, which is a linearizable read: its quorum does without one.
    """
    if state.desired.in_memory:
        return (
            None  # its data would go with the pod, and whoever refuses the operator cannot be asked for another member
        )
    members = state.membership.members
    steps = _restarts_for_trust(state, _refusing(state))[:1]
    others = [member.pod for member in members if [member.name] != [step.name for step in steps]]
    ready = all(pod and is_ready(pod) and not is_terminating(pod) for pod in others)
    return _checked_restarts(state, steps) if steps and ready else None


def _checked_restarts(state: ClusterState, steps: tuple[Delete, ...]) -> Plan:
    """Check admission first, because these members may still serve existing connections."""
    names = {step.name for step in steps}
    members = [member for member in state.membership.members if member.name in names]
    return with_checks(state, Plan(steps=steps), (check for member in members for check in pod_checks(state, member)))


def _refusing(state: ClusterState) -> list[MemberState]:
    """The members that do not accept the operator's certificate, by their own word."""
    members = state.membership.members
    return [each for each in members if each.answer and each.answer.error and each.answer.error.kind == "tls"]


def _restarts_for_trust(state: ClusterState, members: Iterable[MemberState]) -> tuple[Delete, ...]:
    """The restarts of those that trust an authority that is gone, but for one whose data would go with its pod."""
    return tuple(
        Delete.of("Pod", member.pod, "it trusts a certificate authority that no longer exists")
        for member in members
        if member.pod is not None and not is_terminating(member.pod) and trusts_strangers(state.desired, member.pod)
        if not deleted_claim(state, member)
    )
