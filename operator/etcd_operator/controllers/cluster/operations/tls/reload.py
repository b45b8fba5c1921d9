"""Makes the members load new certificates and CA bundles.

etcd loads its certificate at every handshake, but loads its trusted CAs only at startup.
"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from etcd_operator.controllers.cluster.operations.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Delete, Plan
from etcd_operator.controllers.cluster.operations.membership.data_loss import deleted_claim
from etcd_operator.controllers.cluster.operations.tls.issuance import client_access_steps, issuance_steps
from etcd_operator.controllers.cluster.resources.secrets import tls_sides
from etcd_operator.controllers.cluster.state.ca import has_disjoint_trust, trusts_only
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.trust import signing_ca
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.timestamps import timestamp_or
from etcd_operator.core.kube.views import Secret, annotations_of

#: The time in which a kubelet notices a changed Secret, even if it is short of CPU.
SECRET_PROPAGATION_DELAY = timedelta(seconds=10)


def issue_certificates(state: ClusterState) -> Plan | None:
    return Plan.if_any(issuance_steps(state.observed, state.applied))


def renew_client_certificate(state: ClusterState) -> Plan | None:
    """Renew the existing default client Secret, even while a rejected write blocks `workload.publish_access`."""
    applied = state.applied
    if not applied.bootstrapped or applied.names.client_access not in state.observed.objects.secrets:
        return None
    return Plan.if_any(client_access_steps(state.observed, applied))


def refresh_certificates(state: ClusterState) -> Plan | None:
    """Annotate the pods, so that the kubelet mounts changed certificates immediately instead of within 90 s.

    The annotation changes again after SECRET_PROPAGATION_DELAY, because a busy kubelet may not have seen the new
    Secrets at the first change. If the old Secrets were damaged, no new client could then connect for up to 90 s. The
    rule compares the Secrets' issue time with the pod's creation time, so clock skew can cause that delay or an extra
    write.
    """
    applied, issued_at = state.applied, _last_issued_at(state)
    fingerprint = ".".join(digest(secret.raw["data"])[:8] for secret in _mounted_secrets(state) if secret is not None)
    fingerprint += ".again" if state.observed.at - issued_at > SECRET_PROPAGATION_DELAY else ""
    reason = "Reloading the members' certificates."
    return Plan.if_any(
        Annotate.of(pod, reason, annotations={n.CERTIFICATES_REFRESHED: fingerprint})
        for member in state.membership.members
        if applied.bootstrapped and (pod := member.active_pod)
        if pod.created_at < issued_at and pod.annotations.get(n.CERTIFICATES_REFRESHED) != fingerprint
    )


def time_until_second_refresh(state: ClusterState) -> timedelta:
    """Return the time until `refresh_certificates` annotates the pods again. It is negative afterward."""
    return SECRET_PROPAGATION_DELAY - (state.observed.at - _last_issued_at(state))


def _mounted_secrets(state: ClusterState) -> list[Secret | None]:
    names, secrets = state.applied.names, state.observed.objects.secrets
    return [secrets.get(name) for name in (names.peer_certificate, names.server_certificate)]


def _last_issued_at(state: ClusterState) -> datetime:
    earliest = datetime.min.replace(tzinfo=UTC)
    return max(timestamp_or(annotations_of(secret).get(n.ISSUED_AT), earliest) for secret in _mounted_secrets(state))


def restart_all_after_ca_loss(state: ClusterState) -> Plan | None:
    """Restart all members at once if they trust only a lost or expired CA that has been replaced.

    Members with different peer CAs cannot communicate, and members with the wrong client CA reject all clients. There
    is no availability to protect, so a rolling restart would only be slower.

    After the bootstrap, the rule requires proof of the outage, and a timeout is not proof. One of these must be true:
    quorum is lost, all members reject the operator's certificate, or the old CA has expired. After the expiry, existing
    connections may still hold a quorum, but no member can reconnect.
    """
    applied, members = state.applied, state.membership
    if applied.bootstrapped and applied.in_memory:
        return None  # Deleting the pods would lose all data.
    outage_confirmed = members.quorum is Quorum.LOST or len(_members_rejecting_operator(state)) == len(members.members)
    if applied.bootstrapped and not outage_confirmed and not _any_trusts_expired_ca(state):
        return None
    steps = _delete_pods_with_stale_ca(state, members.members)
    return _checked_restarts(state, steps) if steps else None


def _any_trusts_expired_ca(state: ClusterState) -> bool:
    """Whether, for peers or for clients, any member trusts only a CA that was replaced because of an expiry."""
    pods = [member.active_pod for member in state.membership.members if member.active_pod]
    for side in tls_sides(state.applied):
        ca = signing_ca(state.observed, state.applied, side)
        if ca is None or not ca.dropped:
            continue
        if any(trusts_only(pod, side, ca.dropped) for pod in pods):
            return True
    return False


def restart_member_with_stale_client_ca(state: ClusterState) -> Plan | None:
    """Restart one member that still trusts a lost client CA while other members already trust the new one.

    All other pods must be ready. The readiness probe is a linearizable read, so this shows that quorum will hold.
    """
    if state.applied.in_memory:
        # The data would be lost with the pod, and a member that rejects the operator cannot add a replacement.
        return None
    members = state.membership.members
    steps = _delete_pods_with_stale_ca(state, _members_rejecting_operator(state))[:1]
    others = [member.pod for member in members if [member.name] != [step.name for step in steps]]
    ready = all(pod and pod.is_ready and not pod.is_terminating for pod in others)
    return _checked_restarts(state, steps) if steps and ready else None


def _checked_restarts(state: ClusterState, steps: tuple[Delete, ...]) -> Plan:
    """Return a plan that deletes the pods only if admission checks pass, because they may still serve connections."""
    names = {step.name for step in steps}
    members = [member for member in state.membership.members if member.name in names]
    return with_checks(state, Plan(steps=steps), (check for member in members for check in pod_checks(state, member)))


def _members_rejecting_operator(state: ClusterState) -> list[MemberState]:
    """Return the members that reject the operator's certificate with a TLS error."""
    members = state.membership.members
    return [
        member
        for member in members
        if member.answer and member.answer.error and member.answer.error.kind == ErrorKind.TLS
    ]


def _delete_pods_with_stale_ca(state: ClusterState, members: Iterable[MemberState]) -> tuple[Delete, ...]:
    """Delete the pods that trust a CA that no longer exists, except those with a terminating claim."""
    return tuple(
        Delete.of(member.active_pod, "It trusts a CA that no longer exists.")
        for member in members
        if member.active_pod
        and has_disjoint_trust(state.applied, member.active_pod)
        and not deleted_claim(state, member)
    )
