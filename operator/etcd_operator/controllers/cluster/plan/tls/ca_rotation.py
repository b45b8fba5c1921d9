"""Replacing an authority by another one under running members and clients.

Pure. etcd reads the authorities that it trusts only when it starts, but its certificate at every handshake. So a
rotation is two restarts in order with new certificates between them, and each of its phases is one write of the
authority's Secret (`authority`); what follows from that (bundles, certificates, restarts) is other rules' work. The
next phase begins when the members themselves have shown in handshakes that the one before has arrived: they accept
the new authority, or show a certificate of it. Clients cannot be asked; they are given time.
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.steps import Apply, IssueAuthority, Plan
from etcd_operator.controllers.cluster.plan.membership.changes import change_of_membership
from etcd_operator.controllers.cluster.plan.rollout import members_to_restart
from etcd_operator.controllers.cluster.plan.tls import issuance
from etcd_operator.controllers.cluster.resources.secrets import (
    Side,
    authority_name,
    rotate_annotation,
    secret,
    wanted_authorities,
)
from etcd_operator.controllers.cluster.state.ca import HeldAuthority, Phase
from etcd_operator.controllers.cluster.state.clients import client_names
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.provided_ca import provided, secret_of
from etcd_operator.controllers.cluster.state.records.cluster import annotations
from etcd_operator.controllers.cluster.state.trust import authority
from etcd_operator.core.etcd.model import Handshake
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import is_ready, secret_data
from etcd_operator.core.pki import PKIError, inspect, signed_by

#: In which order authorities are rotated that are both due.
ORDER: tuple[Side, ...] = ("client", "peer")
PHASES = {
    Phase.TRUST: "all members trust the new one: certificates are issued by it from now on",
    Phase.REISSUE: "no member shows a certificate of the old one any more: it is trusted no more",
    Phase.DROP: "all members have forgotten the old one: the rotation is complete",
}


def rotate_authorities(state: ClusterState) -> Plan | None:
    """The next phase of the rotation that is under way, or the first one of one that is due."""
    observed, desired = state.observed, state.desired
    if not desired.bootstrapped:
        return None
    rotating = state.rotating
    if rotating is None:
        return _begin(state)
    if waits_for(state, rotating):
        return None
    name = authority_name(desired, rotating.side)
    found = annotations(observed.objects.secrets.get(name))
    rotation = {key: found[key] for key in (rotate_annotation(rotating.side), n.PROVIDED_BY) if key in found}
    issued_at = observed.at.isoformat(timespec="seconds")
    manifest = secret(desired, name, rotating.advanced().data, issued_at=issued_at, rotation=rotation)
    reason = f"the {rotating.side} authority is rotated: {PHASES[rotating.phase]}"
    return Plan(steps=(Apply(manifest=manifest, absent=False, reason=reason),))


def _begin(state: ClusterState) -> Plan | None:
    if unsettled(state):
        return None
    for side in ORDER:
        current = authority(state.observed, state.desired, side)
        reason = due(state, side)
        if current is None or not reason:
            continue
        if own := provided(state.observed, side):
            return Plan(steps=(issuance.provided_step(state.observed, state.desired, current.beside(own)),))
        step = IssueAuthority(
            blueprint=state.desired,
            side=side,
            beside=current,
            rotation=_begun(state, side) if not _asked(state, side) else _asked(state, side),
            reason=f"the {side} authority is rotated: {reason}; all members restart to trust a new one beside it",
        )
        return Plan(steps=(step,))
    return None


def due(state: ClusterState, side: Side) -> str:
    """Why the authority of that side is to be replaced; empty when it is not."""
    current = authority(state.observed, state.desired, side)
    if current is None or side not in wanted_authorities(state.desired) or not state.desired.bootstrapped:
        return ""
    live = state.observed.objects.secrets.get(authority_name(state.desired, side))
    if source := secret_of(state.observed, side):
        own = provided(state.observed, side)
        return f"Secret {source} has another one" if own and own.cert_pem != current.signer.cert_pem else ""
    if former := annotations(live).get(n.PROVIDED_BY):
        return f"the one of Secret {former} is no longer asked for"
    if _asked(state, side):
        return "a rotation was asked for"
    info, wanted = inspect(current.signer.cert_pem), state.desired.spec.tls.authority_renew_before
    before = min(timedelta(seconds=wanted.total_seconds()), (info.not_after - info.not_before) / 2)
    return f"it expires at {info.not_after:%Y-%m-%d %H:%M} UTC" if state.observed.at >= info.not_after - before else ""


def _asked(state: ClusterState, side: Side) -> str:
    """The request for a rotation that has not been begun; empty for none."""
    asked = issuance.rotation_asked_for(state.observed, side)
    return asked if asked != _begun(state, side) else ""


def _begun(state: ClusterState, side: Side) -> str:
    live = state.observed.objects.secrets.get(authority_name(state.desired, side))
    return annotations(live).get(rotate_annotation(side), "")


def unsettled(state: ClusterState) -> str:
    """What has to come to its end before a rotation goes on; empty when nothing does."""
    if told := change_of_membership(state):
        return told
    if waiting := members_to_restart(state):
        return f"{waiting[0].name} is to restart"
    if state.desired.target_revision not in ("", state.desired.revision):
        return "the members restart for a change of the spec"
    if not state.membership.confirmed:
        return "no quorum answers"
    for member in state.membership.members:
        if not member.healthy:
            return f"{member.name}: {member.problem.message if member.problem else member.why}"
        if member.pod is None or not is_ready(member.pod):
            return f"{member.name} is not ready yet"
    return ""


def waits_for(state: ClusterState, rotating: HeldAuthority) -> str:
    """What the next phase waits for; empty when it may begin."""
    if told := unsettled(state):
        return told
    if rotating.phase is Phase.DROP:
        return ""
    if not _is_issued(state, rotating):
        return "the Secrets are being written"
    arrived = [member for member in state.membership.members if _has_arrived(state, rotating, member)]
    members = state.membership.members
    if len(arrived) < len(members):
        what = "trust it" if rotating.phase is Phase.TRUST else "show a certificate of it"
        late = ", ".join(member.name for member in members if member not in arrived)
        return f"{len(arrived)} of {len(members)} members {what}, not yet {late}"
    if rotating.side == "client" and state.observed.api_servers_behind:
        what = "restart to trust it" if rotating.phase is Phase.TRUST else "take up a certificate of it"
        return f"API servers {what}: ApiServerBinding {', '.join(state.observed.api_servers_behind)}"
    until = _clients_have_until(state, rotating.side)
    if until and state.observed.at < until:
        secret_name = state.desired.names.client_access
        return (
            f"clients have until {until:%H:%M:%S} UTC to take up Secret {secret_name} (spec.tls.client.rotationGrace)"
        )
    return ""


def _is_issued(state: ClusterState, rotating: HeldAuthority) -> bool:
    """Whether all Secrets of that side tell of the authorities of this phase, and hold certificates that it signed."""
    for live in _leaf_secrets(state, rotating.side):
        data = secret_data(live)
        if data.get("ca.crt") != rotating.trusted or not _signed(data.get("tls.crt", b""), rotating.signer.cert_pem):
            return False
    return True


def _leaf_secrets(state: ClusterState, side: Side) -> list[n.Manifest | None]:
    names, secrets = state.desired.names, state.observed.objects.secrets
    wanted = [names.peer_certificate] if side == "peer" else [names.server_certificate, names.client_access]
    clients = [] if side == "peer" else map(names.client_secret, client_names(state))
    return [*(secrets.get(name) for name in wanted), *(secrets[name] for name in clients if name in secrets)]


def _has_arrived(state: ClusterState, rotating: HeldAuthority, member: MemberState) -> bool:
    """Whether the member took the newest authority's word for the operator, and shows what it should in this phase."""
    observed = _handshake(state, rotating.side, member)
    if observed is None or not observed.accepted:
        return False
    by = rotating.trusted if rotating.phase is Phase.TRUST else rotating.signer.cert_pem
    return _signed(observed.certificate, by)


def _handshake(state: ClusterState, side: Side, member: MemberState) -> Handshake | None:
    return state.observed.handshakes.get((side, member.name))


def _signed(certificate: bytes, authorities: bytes) -> bool:
    try:
        return signed_by(certificate, authorities)
    except PKIError:
        return False


def _clients_have_until(state: ClusterState, side: Side) -> datetime | None:
    """Until when clients may still read the Secret as it was; `None` where no client knows of that authority."""
    if side == "peer":
        return None
    written = [_issued_at(state, each) for each in _leaf_secrets(state, side)[1:]]
    grace = state.desired.spec.tls.client.rotation_grace
    return max(written) + timedelta(seconds=grace.total_seconds())


def _issued_at(state: ClusterState, secret: n.Manifest | None) -> datetime:
    """When it was written; now, where somebody spoiled the note of it: nobody is to lose the time to take it up."""
    try:
        written = datetime.fromisoformat(annotations(secret or {}).get(n.ISSUED_AT, ""))
    except ValueError:
        return state.observed.at
    return written if written.tzinfo else state.observed.at


def rotation_under_way(state: ClusterState) -> str:
    """How far a rotation is, or what keeps one from beginning, in a sentence; empty when none is due."""
    if not state.desired.bootstrapped:
        return ""
    if rotating := state.rotating:
        doing = {
            Phase.TRUST: "a new one is to be trusted",
            Phase.REISSUE: "certificates are issued by the new one",
            Phase.DROP: "the old one is dropped",
        }[rotating.phase]
        waits = waits_for(state, rotating)
        return f"Rotating the {rotating.side} authority: {doing}" + (f"; {waits}" if waits else "")
    for side in ORDER:
        if reason := due(state, side):
            return f"The {side} authority is to be rotated, as {reason}; it waits: {unsettled(state) or 'its turn'}"
    return ""


def wait_for_rotation(state: ClusterState) -> Plan | None:
    told = rotation_under_way(state)
    return Plan(waiting=told) if told else None


def expiry(state: ClusterState) -> str:
    """What expires soon although it should long have been replaced, and what happens then; empty for nothing.

    Soon: less than half of the time is left that there was for replacing it.
    """
    observed, desired = state.observed, state.desired
    if not desired.bootstrapped:
        return ""
    tls = desired.spec.tls
    told = []
    for side in wanted_authorities(desired):
        own = authority(observed, desired, side)
        told += (
            [
                _late(
                    own.signer.cert_pem,
                    observed.at,
                    tls.authority_renew_before.total_seconds(),
                    f"the {side} authority",
                )
            ]
            if own
            else []
        )
        for live in _leaf_secrets(state, side):
            certificate = secret_data(live).get("tls.crt", b"")
            name = (live or {}).get("metadata", {}).get("name", "")
            told.append(
                _late(certificate, observed.at, tls.renew_before.total_seconds(), f"the certificate in Secret {name}")
            )
    late = next(filter(None, told), "")
    if not late:
        return ""
    waits = rotation_under_way(state)
    return f"{late}; then members and clients refuse each other" + (f". {waits}" if waits else "")


def _late(certificate: bytes, now: datetime, renew_before: float, what: str) -> str:
    try:
        info = inspect(certificate)
    except PKIError:
        return ""
    before = min(timedelta(seconds=renew_before), (info.not_after - info.not_before) / 2)
    if now < info.not_after - before / 2:
        return ""
    did = "expired" if now >= info.not_after else "expires"
    return f"{what} {did} at {info.not_after:%Y-%m-%d %H:%M} UTC"
