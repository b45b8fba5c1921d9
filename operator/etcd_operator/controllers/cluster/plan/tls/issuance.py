"""Which certificates are due, and why.

Pure. An authority is made once and replaced only by a rotation (`rotation_rules`): a lost key is first restored from
what was remembered, and a key that is truly lost leaves the certificates in place that it signed, as members that trust
the old authority would refuse those of a new one. One that has expired has nothing left to protect: nobody takes its
word any more, so that another one takes its place at once, and members restart together to trust it.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.steps import Apply, IssueAuthority, IssueLeaf, Step
from etcd_operator.controllers.cluster.resources.desired import Blueprint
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
from etcd_operator.core.kube.views import content
from etcd_operator.core.pki import inspect, needs_renewal

#: While clocks differ, a certificate is renewed by the one that is ahead only once so much of a new one's life would
#: outlast it: a clock that is ahead for good would have one issued after the other.
WORTH_IT = 0.9


def due(seen: Observation, plan: Blueprint) -> tuple[Step, ...]:
    """Steps for the authorities that are missing, else for the certificates that are missing, wrong or old."""
    if authorities := _authorities_due(seen, plan):
        return authorities
    return _leaves_due(seen, plan)


def has_usable_member_certificates(observed: Observation, desired: Blueprint) -> bool:
    """Whether a new pod could start with the existing certificates, even if they are due for renewal."""
    for side in wanted_authorities(desired):
        for request in member_leaf_requests(desired, side):
            data = content(observed.objects.secrets.get(request.secret))
            certificate = data.get("tls.crt", b"")
            if key_pair_problem(certificate, data.get("tls.key", b""), data.get("ca.crt", b"")):
                return False
            if has_expired(certificate, _latest(observed)):
                return False
    return True


def lost_authorities(seen: Observation, plan: Blueprint) -> tuple[str, ...]:
    """Authorities that are gone, broken or replaced while certificates of the old one are in use.

    Only a rotation mends that: a new authority at once would cut off whoever trusts the old one.
    """
    return tuple(
        authority_name(plan, side)
        for side in wanted_authorities(plan)
        if trusted_bundle(seen, plan, side)
        and not is_ca_usable(seen, plan, side)
        and _remembered(seen, plan, side) is None
    )


def _authorities_due(seen: Observation, plan: Blueprint) -> tuple[Step, ...]:
    steps: list[Step] = []
    for side in wanted_authorities(plan):
        if expired := expired_ca(seen, plan, side):
            steps += _replaced(seen, plan, expired)
            continue
        if is_ca_usable(seen, plan, side):
            continue
        if remembered := _remembered(seen, plan, side):
            steps.append(_restored(plan, authority_name(plan, side), remembered))
        elif (own := provided(seen, side)) and is_in_bundle(own.cert_pem, trusted_bundle(seen, plan, side)):
            steps.append(provided_step(seen, plan, HeldAuthority(side=side, signer=own)))
        elif not trusted_bundle(seen, plan, side) and not secret_of(seen, side):
            asked, reason = rotation_asked_for(seen, side), f"the {side} authority is needed"
            steps.append(IssueAuthority(blueprint=plan, side=side, rotation=asked, reason=reason))
    return tuple(steps)


def _latest(seen: Observation) -> datetime:
    """The time of now, by the clock that is ahead: by that of some member a certificate may have ended already."""
    return max(seen.at, seen.server_time or seen.at)


def _replaced(seen: Observation, plan: Blueprint, expired: HeldAuthority) -> tuple[Step, ...]:
    """Put in its place whom members are about to trust, else the user's, else a new one; nothing while the user's own
    has expired as well."""
    side, now = expired.side, earliest_time(seen)
    name, reason = authority_name(plan, side), f"the {side} authority has expired: another one takes its place"
    if expired.next and not has_expired(expired.next.cert_pem, now):
        manifest = restated(plan, name, seen.objects.secrets[name], expired.replaced(expired.next).data)
        return (Apply(manifest=manifest, absent=False, reason=reason),)
    if own := provided(seen, side):
        return (provided_step(seen, plan, expired.replaced(own)),)
    if secret_of(seen, side):
        return ()
    asked = rotation_asked_for(seen, side)
    return (IssueAuthority(blueprint=plan, side=side, instead_of=expired, rotation=asked, reason=reason),)


def provided_step(seen: Observation, plan: Blueprint, then: HeldAuthority) -> Apply:
    """The step that makes the user's authority one of the cluster's, alone or beside the one that signs."""
    name, source = authority_name(plan, then.side), secret_of(seen, then.side)
    marks = {PROVIDED_BY: source}
    if asked := rotation_asked_for(seen, then.side):
        marks[rotate_annotation(then.side)] = asked
    manifest = secret(plan, name, then.data, issued_at=timestamp(seen.at), rotation=marks)
    absent = name not in seen.objects.secrets
    return Apply(manifest=manifest, absent=absent, reason=f"the {then.side} authority is that of Secret {source}")


def rotation_asked_for(seen: Observation, side: Side) -> str:
    """The value of the user's annotation that asks for a rotation; empty for none."""
    return seen.cluster.metadata.annotations.get(rotate_annotation(side), "")


def _remembered(seen: Observation, plan: Blueprint, side: Side) -> Manifest | None:
    """The authority from before it was deleted or changed, if it is the one that is trusted."""
    remembered = seen.remembered.get(authority_name(plan, side))
    if remembered is None or has_expired(content(remembered)["tls.crt"], earliest_time(seen)):
        return None
    return remembered if is_in_bundle(content(remembered)["tls.crt"], trusted_bundle(seen, plan, side)) else None


def _restored(plan: Blueprint, name: str, remembered: Manifest) -> Apply:
    manifest = restated(plan, name, remembered)
    return Apply(
        manifest=manifest, absent=True, reason=f"Secret {name} was deleted or changed; its content was remembered"
    )


def restated(plan: Blueprint, name: str, live: Manifest, data: Mapping[str, bytes] | None = None) -> Manifest:
    """A Secret of the cluster as it should be, with the content that it has, or with other `data`."""
    found = annotations(live)
    rotation = {key: found[key] for key in (ROTATE_PEER, ROTATE_CLIENT, PROVIDED_BY) if key in found}
    return secret(plan, name, data or content(live), issued_at=found.get(ISSUED_AT, ""), rotation=rotation)


def access_due(seen: Observation, plan: Blueprint) -> tuple[Step, ...]:
    """The step for the Secret that applications mount: certificate and address, or the address alone without TLS."""
    extra = {"endpoints": client_endpoints(plan).encode()}
    if plan.client_tls:
        return leaf_due(seen, plan, client_leaf(plan), extra)
    manifest, live = secret(plan, plan.names.client_access, extra, issued_at=""), seen.objects.secrets
    if is_satisfied(manifest, live.get(plan.names.client_access)):
        return ()
    absent = plan.names.client_access not in live
    return (Apply(manifest=manifest, absent=absent, reason=f"Secret {plan.names.client_access} tells the address"),)


def _leaves_due(seen: Observation, plan: Blueprint) -> tuple[Step, ...]:
    requests = [request for side in wanted_authorities(plan) for request in member_leaf_requests(plan, side)]
    return tuple(step for request in requests for step in leaf_due(seen, plan, request, {}))


def leaf_due(seen: Observation, plan: Blueprint, request: LeafRequest, extra: dict[str, bytes]) -> tuple[Step, ...]:
    """The step for a certificate that is missing, wrong or old, or for what stands beside it in its Secret."""
    signer = authority(seen, plan, request.side)
    if signer is None:
        return ()
    live = seen.objects.secrets.get(request.secret)
    beside = {"ca.crt": signer.trusted, **extra}
    if reason := _why_due(seen, plan, request, live, signer):
        return (IssueLeaf(blueprint=plan, request=request, authority=signer.signer, beside=beside, reason=reason),)
    data = content(live)
    if all(data.get(key) == value for key, value in beside.items()):
        return ()
    manifest = secret(plan, request.secret, {**data, **beside}, issued_at=timestamp(seen.at))
    reason = f"Secret {request.secret} does not hold what it should"
    if signer.phase is Phase.TRUST:
        reason = f"Secret {request.secret} is to tell of the new {request.side} authority too"
    elif signer.phase is Phase.DROP:
        reason = f"Secret {request.secret} is to tell of the old {request.side} authority no more"
    return (Apply(manifest=manifest, absent=False, reason=reason),)


def _why_due(
    seen: Observation, plan: Blueprint, request: LeafRequest, live: Manifest | None, signer: HeldAuthority
) -> str:
    """Why the certificate is to be issued; empty when the one in the Secret serves."""
    if live is None:
        return f"Secret {request.secret} is needed"
    data = content(live)
    if problem := key_pair_problem(data.get("tls.crt", b""), data.get("tls.key", b""), signer.signer.cert_pem):
        if signer.previous and not key_pair_problem(data["tls.crt"], data["tls.key"], signer.previous):
            return f"Secret {request.secret} is to hold a certificate of the new {request.side} authority"
        return f"Secret {request.secret}: {problem}"
    info, lifetime = inspect(data["tls.crt"]), timedelta(seconds=plan.spec.tls.certificate_duration.total_seconds())
    lasts_longer = earliest_time(seen) + WORTH_IT * lifetime > info.not_after
    renewal = needs_renewal(
        info,
        names_wanted={*request.dns_names, *request.ip_addresses},
        now=_latest(seen) if lasts_longer else earliest_time(seen),
        renew_before=timedelta(seconds=plan.spec.tls.renew_before.total_seconds()),
        authority=signer.signer.cert_pem,
    )
    return f"the certificate in Secret {request.secret} {renewal}" if renewal else ""


def secret_steps(seen: Observation, plan: Blueprint) -> tuple[Step, ...]:
    """Corrections of labels, owners and types of Secrets whose content is right."""
    names = [authority_name(plan, side) for side in wanted_authorities(plan)]
    names += [request.secret for side in wanted_authorities(plan) for request in member_leaf_requests(plan, side)]
    names += [plan.names.client_access] if plan.client_tls else []
    steps: list[Step] = []
    for name in names:
        live = seen.objects.secrets.get(name)
        if live is None:
            continue
        wanted = restated(plan, name, live)
        if not is_satisfied(wanted, live):
            steps.append(Apply(manifest=wanted, absent=False, reason=f"Secret {name} lost its labels or owner"))
    return tuple(steps)
