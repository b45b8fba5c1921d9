"""Which certificates are due, and why.

Pure. An authority is made once and replaced only by a rotation (`rotation_rules`): a lost key is first restored from
what was remembered, and a key that is truly lost leaves the certificates in place that it signed, as members that trust
the old authority would refuse those of a new one. One that has expired has nothing left to protect: nobody takes its
word any more, so that another one takes its place at once, and members restart together to trust it.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.steps import Apply, IssueAuthority, IssueLeaf, Step
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    authority_name,
    client_endpoints,
    client_leaf,
    rotate_annotation,
    secret,
    wanted_authorities,
)
from etcd_operator.controllers.cluster.state.ca import HeldAuthority, Phase, has_expired
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.provided_ca import provided, secret_of
from etcd_operator.controllers.cluster.state.records.cluster import annotations, timestamp
from etcd_operator.controllers.cluster.state.trust import (
    authority,
    earliest_time,
    expired_ca,
    is_ca_usable,
    is_in_bundle,
    key_pair_problem,
    member_leaf_requests,
    trusted_bundle,
)
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import ISSUED_AT, PROVIDED_BY, ROTATE_CLIENT, ROTATE_PEER, Manifest
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import inspect, needs_renewal

#: While clocks differ, a certificate is renewed by the one that is ahead only once so much of a new one's life would
#: outlast it: a clock that is ahead for good would have one issued after the other.
WORTH_IT = 0.9


def due(observed: Observation, desired: DesiredCluster) -> tuple[Step, ...]:
    """Steps for the authorities that are missing, else for the certificates that are missing, wrong or old."""
    if authorities := _authorities_due(observed, desired):
        return authorities
    return _leaves_due(observed, desired)


def has_usable_member_certificates(observed: Observation, desired: DesiredCluster) -> bool:
    """Whether a new pod could start with the existing certificates, even if they are due for renewal."""
    for side in wanted_authorities(desired):
        for request in member_leaf_requests(desired, side):
            data = secret_data(observed.objects.secrets.get(request.secret))
            certificate = data.get("tls.crt", b"")
            if key_pair_problem(certificate, data.get("tls.key", b""), data.get("ca.crt", b"")):
                return False
            if has_expired(certificate, _latest(observed)):
                return False
    return True


def lost_authorities(observed: Observation, desired: DesiredCluster) -> tuple[str, ...]:
    """Authorities that are gone, broken or replaced while certificates of the old one are in use.

    Only a rotation mends that: a new authority at once would cut off whoever trusts the old one.
    """
    return tuple(
        authority_name(desired, side)
        for side in wanted_authorities(desired)
        if trusted_bundle(observed, desired, side)
        and not is_ca_usable(observed, desired, side)
        and _remembered(observed, desired, side) is None
    )


def _authorities_due(observed: Observation, desired: DesiredCluster) -> tuple[Step, ...]:
    steps: list[Step] = []
    for side in wanted_authorities(desired):
        if expired := expired_ca(observed, desired, side):
            steps += _replaced(observed, desired, expired)
            continue
        if is_ca_usable(observed, desired, side):
            continue
        if remembered := _remembered(observed, desired, side):
            steps.append(_restored(desired, authority_name(desired, side), remembered))
        elif (own := provided(observed, side)) and is_in_bundle(own.cert_pem, trusted_bundle(observed, desired, side)):
            steps.append(provided_step(observed, desired, HeldAuthority(side=side, signer=own)))
        elif not trusted_bundle(observed, desired, side) and not secret_of(observed, side):
            asked, reason = rotation_asked_for(observed, side), f"the {side} authority is needed"
            steps.append(IssueAuthority(blueprint=desired, side=side, rotation=asked, reason=reason))
    return tuple(steps)


def _latest(observed: Observation) -> datetime:
    """The time of now, by the clock that is ahead: by that of some member a certificate may have ended already."""
    return max(observed.at, observed.server_time or observed.at)


def _replaced(observed: Observation, desired: DesiredCluster, expired: HeldAuthority) -> tuple[Step, ...]:
    """Put in its place whom members are about to trust, else the user's, else a new one; nothing while the user's own
    has expired as well."""
    side, now = expired.side, earliest_time(observed)
    name, reason = authority_name(desired, side), f"the {side} authority has expired: another one takes its place"
    if expired.next and not has_expired(expired.next.cert_pem, now):
        manifest = restated(desired, name, observed.objects.secrets[name], expired.replaced(expired.next).data)
        return (Apply(manifest=manifest, absent=False, reason=reason),)
    if own := provided(observed, side):
        return (provided_step(observed, desired, expired.replaced(own)),)
    if secret_of(observed, side):
        return ()
    asked = rotation_asked_for(observed, side)
    return (IssueAuthority(blueprint=desired, side=side, instead_of=expired, rotation=asked, reason=reason),)


def provided_step(observed: Observation, desired: DesiredCluster, then: HeldAuthority) -> Apply:
    """The step that makes the user's authority one of the cluster's, alone or beside the one that signs."""
    name, source = authority_name(desired, then.side), secret_of(observed, then.side)
    marks = {PROVIDED_BY: source}
    if asked := rotation_asked_for(observed, then.side):
        marks[rotate_annotation(then.side)] = asked
    manifest = secret(desired, name, then.data, issued_at=timestamp(observed.at), rotation=marks)
    absent = name not in observed.objects.secrets
    return Apply(manifest=manifest, absent=absent, reason=f"the {then.side} authority is that of Secret {source}")


def rotation_asked_for(observed: Observation, side: Side) -> str:
    """The value of the user's annotation that asks for a rotation; empty for none."""
    return observed.cluster.metadata.annotations.get(rotate_annotation(side), "")


def _remembered(observed: Observation, desired: DesiredCluster, side: Side) -> Manifest | None:
    """The authority from before it was deleted or changed, if it is the one that is trusted."""
    remembered = observed.remembered.get(authority_name(desired, side))
    if remembered is None or has_expired(secret_data(remembered)["tls.crt"], earliest_time(observed)):
        return None
    return (
        remembered
        if is_in_bundle(secret_data(remembered)["tls.crt"], trusted_bundle(observed, desired, side))
        else None
    )


def _restored(desired: DesiredCluster, name: str, remembered: Manifest) -> Apply:
    manifest = restated(desired, name, remembered)
    return Apply(
        manifest=manifest, absent=True, reason=f"Secret {name} was deleted or changed; its content was remembered"
    )


def restated(desired: DesiredCluster, name: str, live: Manifest, data: Mapping[str, bytes] | None = None) -> Manifest:
    """A Secret of the cluster as it should be, with the content that it has, or with other `data`."""
    found = annotations(live)
    rotation = {key: found[key] for key in (ROTATE_PEER, ROTATE_CLIENT, PROVIDED_BY) if key in found}
    return secret(desired, name, data or secret_data(live), issued_at=found.get(ISSUED_AT, ""), rotation=rotation)


def access_due(observed: Observation, desired: DesiredCluster) -> tuple[Step, ...]:
    """The step for the Secret that applications mount: certificate and address, or the address alone without TLS."""
    extra = {"endpoints": client_endpoints(desired).encode()}
    if desired.client_tls:
        return leaf_due(observed, desired, client_leaf(desired), extra)
    manifest, live = secret(desired, desired.names.client_access, extra, issued_at=""), observed.objects.secrets
    if is_satisfied(manifest, live.get(desired.names.client_access)):
        return ()
    absent = desired.names.client_access not in live
    return (Apply(manifest=manifest, absent=absent, reason=f"Secret {desired.names.client_access} tells the address"),)


def _leaves_due(observed: Observation, desired: DesiredCluster) -> tuple[Step, ...]:
    requests = [request for side in wanted_authorities(desired) for request in member_leaf_requests(desired, side)]
    return tuple(step for request in requests for step in leaf_due(observed, desired, request, {}))


def leaf_due(
    observed: Observation, desired: DesiredCluster, request: LeafRequest, extra: dict[str, bytes]
) -> tuple[Step, ...]:
    """The step for a certificate that is missing, wrong or old, or for what stands beside it in its Secret."""
    signer = authority(observed, desired, request.side)
    if signer is None:
        return ()
    live = observed.objects.secrets.get(request.secret)
    beside = {"ca.crt": signer.trusted, **extra}
    if reason := _why_due(observed, desired, request, live, signer):
        return (IssueLeaf(blueprint=desired, request=request, authority=signer.signer, beside=beside, reason=reason),)
    data = secret_data(live)
    if all(data.get(key) == value for key, value in beside.items()):
        return ()
    manifest = secret(desired, request.secret, {**data, **beside}, issued_at=timestamp(observed.at))
    reason = f"Secret {request.secret} does not hold what it should"
    if signer.phase is Phase.TRUST:
        reason = f"Secret {request.secret} is to tell of the new {request.side} authority too"
    elif signer.phase is Phase.DROP:
        reason = f"Secret {request.secret} is to tell of the old {request.side} authority no more"
    return (Apply(manifest=manifest, absent=False, reason=reason),)


def _why_due(
    observed: Observation, desired: DesiredCluster, request: LeafRequest, live: Manifest | None, signer: HeldAuthority
) -> str:
    """Why the certificate is to be issued; empty when the one in the Secret serves."""
    if live is None:
        return f"Secret {request.secret} is needed"
    data = secret_data(live)
    if problem := key_pair_problem(data.get("tls.crt", b""), data.get("tls.key", b""), signer.signer.cert_pem):
        if signer.previous and not key_pair_problem(data["tls.crt"], data["tls.key"], signer.previous):
            return f"Secret {request.secret} is to hold a certificate of the new {request.side} authority"
        return f"Secret {request.secret}: {problem}"
    info, lifetime = inspect(data["tls.crt"]), timedelta(seconds=desired.spec.tls.certificate_duration.total_seconds())
    lasts_longer = earliest_time(observed) + WORTH_IT * lifetime > info.not_after
    renewal = needs_renewal(
        info,
        names_wanted={*request.dns_names, *request.ip_addresses},
        now=_latest(observed) if lasts_longer else earliest_time(observed),
        renew_before=timedelta(seconds=desired.spec.tls.renew_before.total_seconds()),
        authority=signer.signer.cert_pem,
    )
    return f"the certificate in Secret {request.secret} {renewal}" if renewal else ""


def secret_steps(observed: Observation, desired: DesiredCluster) -> tuple[Step, ...]:
    """Corrections of labels, owners and types of Secrets whose content is right."""
    names = [authority_name(desired, side) for side in wanted_authorities(desired)]
    names += [request.secret for side in wanted_authorities(desired) for request in member_leaf_requests(desired, side)]
    names += [desired.names.client_access] if desired.client_tls else []
    steps: list[Step] = []
    for name in names:
        live = observed.objects.secrets.get(name)
        if live is None:
            continue
        wanted = restated(desired, name, live)
        if not is_satisfied(wanted, live):
            steps.append(Apply(manifest=wanted, absent=False, reason=f"Secret {name} lost its labels or owner"))
    return tuple(steps)
