"""Determines which CAs and certificates must be issued.

A CA is created once and replaced only by a rotation (see `ca_rotation`). A lost CA key is restored from the operator's
cached copy. Without that copy, the existing certificates stay in place, because members would reject certificates from
a new CA. An expired CA is the exception. Nothing accepts it, so it is replaced immediately and all members restart
together.

If the CA belongs to a cert-manager issuer, the module `requests` asks for the certificates, and this module stores the
issuer's answers. Peer and client traffic have separate CAs. `side` says which of the two is meant.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.steps import Apply, IssueCA, IssueLeaf, Step
from etcd_operator.controllers.cluster.operations.tls.issuer import (
    leaf_request,
    offered_ca,
    read_answer,
    requested_issuer,
)
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    ca_secret_name,
    client_leaf,
    endpoint_data,
    member_leaf,
    rotate_annotation,
    secret,
    tls_sides,
)
from etcd_operator.controllers.cluster.state.ca import IssuerCA, Phase, StoredCA, has_expired
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.provided_ca import load_provided_ca, provided_ca_secret_name
from etcd_operator.controllers.cluster.state.trust import (
    earliest_time,
    expired_ca,
    is_in_bundle,
    key_pair_problem,
    signing_ca,
    trusted_bundle,
)
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import ISSUED_AT, PROVIDED_BY, ROTATE_CLIENT, ROTATE_PEER, Manifest
from etcd_operator.core.kube.timestamps import parse_timestamp, timestamp
from etcd_operator.core.kube.views import Secret, annotations_of
from etcd_operator.core.pki.inspection import CertInfo, inspect, needs_renewal
from etcd_operator.core.pki.issuing import CLOCK_SKEW_ALLOWANCE, KeyPair
from etcd_operator.core.problem import Problem

#: If the clocks of the operator and the API server differ, the later clock decides when a renewal is due, but only if
#: the current certificate expires within this fraction of a full lifetime by the earlier clock. Without that condition,
#: a clock that is always ahead would cause endless renewals.
SKEWED_RENEWAL_LIFETIME_FRACTION = 0.9


def issuance_steps(observed: Observation, applied: AppliedCluster) -> tuple[Step, ...]:
    """Return the steps for missing CAs or, if there are none, for missing, invalid or expiring certificates."""
    if steps := _ca_steps(observed, applied):
        return steps
    requests = [member_leaf(applied, side) for side in tls_sides(applied)]
    return tuple(step for request in requests for step in leaf_certificate_steps(observed, applied, request, {}))


def has_usable_member_certificates(observed: Observation, applied: AppliedCluster) -> bool:
    """Whether a new pod could start with the existing certificates, even if they are due for renewal."""
    return all(has_usable_member_certificate(observed, applied, side) for side in tls_sides(applied))


def has_usable_member_certificate(observed: Observation, applied: AppliedCluster, side: Side) -> bool:
    data = observed.objects.secret_data(member_leaf(applied, side).secret)
    certificate = data.get("tls.crt", b"")
    if key_pair_problem(certificate, data.get("tls.key", b""), data.get("ca.crt", b"")):
        return False
    return not has_expired(certificate, _latest_time(observed))


def lost_ca_secrets(observed: Observation, applied: AppliedCluster) -> tuple[str, ...]:
    """Return the names of CA Secrets that are missing, invalid or overwritten while their certificates are in use.

    Only a rotation fixes a lost CA, because an immediate replacement would lock out everything that trusts the old CA.
    The CA of a cert-manager issuer counts as lost only if the issuer now signs with a different CA.
    """
    return tuple(
        ca_secret_name(applied, side)
        for side in tls_sides(applied)
        if trusted_bundle(observed, applied, side)
        and not signing_ca(observed, applied, side)
        and _cached_ca_secret(observed, applied, side) is None
        and not _may_get_trusted_ca(observed, applied, side)
    )


def _may_get_trusted_ca(observed: Observation, applied: AppliedCluster, side: Side) -> bool:
    if offered := offered_ca(observed, applied, side):
        return is_in_bundle(offered.cert_pem, trusted_bundle(observed, applied, side))
    return requested_issuer(observed, side) is not None


def _ca_steps(observed: Observation, applied: AppliedCluster) -> tuple[Step, ...]:
    steps: list[Step] = []
    for side in tls_sides(applied):
        if expired := expired_ca(observed, applied, side):
            steps += _replace_ca(observed, applied, expired, f"Replacing the {side} CA because it has expired.")
            continue
        if current := signing_ca(observed, applied, side):
            steps += _update_issuer_ca(observed, applied, current)
            continue
        if cached_secret := _cached_ca_secret(observed, applied, side):
            name = ca_secret_name(applied, side)
            manifest = with_secret_metadata(observed, applied, name, cached_secret)
            reason = f"Restoring Secret {name} from the operator's memory because it was deleted or changed."
            steps.append(Apply(manifest=manifest, absent=True, reason=reason))
        elif requested_issuer(observed, side):
            if (offered := offered_ca(observed, applied, side)) and _may_get_trusted_ca(observed, applied, side):
                steps.append(store_issuer_ca(observed, applied, StoredCA(side=side, signer=offered)))
        elif (user_ca := load_provided_ca(observed, side)) and is_in_bundle(
            user_ca.cert_pem, trusted_bundle(observed, applied, side)
        ):
            steps.append(store_provided_ca(observed, applied, StoredCA(side=side, signer=user_ca)))
        elif not trusted_bundle(observed, applied, side) and not provided_ca_secret_name(observed, side):
            rotation_request, reason = requested_rotation(observed, side), f"Creating the {side} CA."
            steps.append(IssueCA(applied=applied, side=side, rotation=rotation_request, reason=reason))
    return tuple(steps)


def _update_issuer_ca(observed: Observation, applied: AppliedCluster, current: StoredCA) -> tuple[Step, ...]:
    """Return the steps that update the stored CA of a cert-manager issuer without a rotation.

    If the issuer answered with the same CA, the operator's renewed certificate is stored. The CA is replaced in one
    step in two cases. Before the bootstrap, no rotation is needed. After the members' certificates have expired, a
    rotation cannot work, because it needs healthy members and the old CA may never sign again.
    """
    side = current.side
    offered = offered_ca(observed, applied, side)
    if offered and offered.cert_pem == current.newest.cert_pem:
        return (store_issuer_ca(observed, applied, current.with_newest(offered)),)
    if not isinstance(current.signer, IssuerCA):
        return ()
    if not applied.bootstrapped:
        return _replace_ca(observed, applied, current, f"Replacing the {side} CA before the bootstrap.")
    certificate = observed.objects.secret_data(member_leaf(applied, side).secret).get("tls.crt", b"")
    if has_expired(certificate, earliest_time(observed)):
        return _replace_ca(
            observed, applied, current, f"Replacing the {side} CA because its certificates have expired."
        )
    return ()


def _latest_time(observed: Observation) -> datetime:
    """Return the later of the operator's and the API server's time. A member's clock may be that far ahead."""
    return max(observed.at, observed.local_time or observed.at)


def _replace_ca(observed: Observation, applied: AppliedCluster, expired: StoredCA, reason: str) -> tuple[Step, ...]:
    """Replace a CA in one step, without a rotation.

    The replacement is the first of these that exists: the next CA of an active rotation, the user's CA, the issuer's
    CA, or a generated CA. No CA is generated if the spec names a CA Secret or an issuer. There are then no steps until
    that source provides a usable CA.
    """
    side, now = expired.side, earliest_time(observed)
    name = ca_secret_name(applied, side)
    if expired.next and not has_expired(expired.next.cert_pem, now):
        manifest = with_secret_metadata(
            observed, applied, name, observed.objects.secrets[name], expired.replace_without_rotation(expired.next).data
        )
        return (Apply(manifest=manifest, absent=False, reason=reason),)
    if user_ca := load_provided_ca(observed, side):
        return (store_provided_ca(observed, applied, expired.replace_without_rotation(user_ca)),)
    if offered := offered_ca(observed, applied, side):
        return (store_issuer_ca(observed, applied, expired.replace_without_rotation(offered)),)
    if provided_ca_secret_name(observed, side) or requested_issuer(observed, side):
        return ()
    rotation_request = requested_rotation(observed, side)
    return (IssueCA(applied=applied, side=side, expired_ca=expired, rotation=rotation_request, reason=reason),)


def store_provided_ca(observed: Observation, applied: AppliedCluster, new_ca: StoredCA) -> Apply:
    """Return the step that stores the user's CA in the cluster's CA Secret, alone or next to the signing CA."""
    name, source = ca_secret_name(applied, new_ca.side), provided_ca_secret_name(observed, new_ca.side)
    rotation_annotations = {PROVIDED_BY: source}
    if rotation_request := requested_rotation(observed, new_ca.side):
        rotation_annotations[rotate_annotation(new_ca.side)] = rotation_request
    manifest = secret(applied, name, new_ca.data, issued_at=timestamp(observed.at), rotation=rotation_annotations)
    absent = name not in observed.objects.secrets
    return Apply(manifest=manifest, absent=absent, reason=f"Using Secret {source} as the {new_ca.side} CA.")


def store_issuer_ca(observed: Observation, applied: AppliedCluster, new_ca: StoredCA) -> Apply:
    """Return the step that stores the issuer's CA in the cluster's CA Secret.

    The step also marks a rotation that the user requested by annotation as started.
    """
    side, name = new_ca.side, ca_secret_name(applied, new_ca.side)
    request = requested_rotation(observed, side)
    rotation = {rotate_annotation(side): request} if request else {}
    manifest = secret(applied, name, new_ca.data, issued_at=timestamp(observed.at), rotation=rotation)
    if new_ca.newest.cert_pem == observed.objects.secret_data(name).get("tls.crt"):
        reason = f"The issuer still signs with the same {side} CA. Certificates are renewed, and none is revoked."
    else:
        reason = f"Using the issuer's CA as the {side} CA."
    return Apply(manifest=manifest, absent=name not in observed.objects.secrets, reason=reason)


def pending_rotation(observed: Observation, applied: AppliedCluster, side: Side) -> str:
    """Return the value of the rotation request that has not been started, or "" if there is none."""
    request = requested_rotation(observed, side)
    return request if request != last_started_rotation(observed, applied, side) else ""


def last_started_rotation(observed: Observation, applied: AppliedCluster, side: Side) -> str:
    live = observed.objects.secrets.get(ca_secret_name(applied, side))
    return annotations_of(live).get(rotate_annotation(side), "")


def requested_rotation(observed: Observation, side: Side) -> str:
    """Return the value of the annotation that requests a rotation, or "" if it is not set."""
    return observed.cluster.metadata.annotations.get(rotate_annotation(side), "")


def _cached_ca_secret(observed: Observation, applied: AppliedCluster, side: Side) -> Secret | None:
    """Return the cached copy of a deleted or changed CA Secret, if that CA is still valid and trusted."""
    cached_secret = observed.cached_secrets.get(ca_secret_name(applied, side))
    if cached_secret is None or has_expired(cached_secret.data["tls.crt"], earliest_time(observed)):
        return None
    return (
        cached_secret if is_in_bundle(cached_secret.data["tls.crt"], trusted_bundle(observed, applied, side)) else None
    )


def with_secret_metadata(
    observed: Observation, applied: AppliedCluster, name: str, live: Secret, data: Mapping[str, bytes] | None = None
) -> Manifest:
    """Return the Secret with the desired metadata. It keeps its current content unless `data` is given."""
    secret_annotations = live.annotations
    rotation = {
        key: secret_annotations[key] for key in (ROTATE_PEER, ROTATE_CLIENT, PROVIDED_BY) if key in secret_annotations
    }
    issued_at = secret_annotations.get(ISSUED_AT, "")
    try:
        parse_timestamp(issued_at)
    except ValueError:
        issued_at = timestamp(observed.at)  # Without a valid time, the grace period of a CA rotation never ends.
    return secret(applied, name, data or live.data, issued_at=issued_at, rotation=rotation)


def client_access_steps(observed: Observation, applied: AppliedCluster) -> tuple[Step, ...]:
    """Return the steps for the Secret that applications mount. It has the endpoints and, with TLS, a certificate."""
    extra = endpoint_data(applied)
    if applied.client_tls:
        return leaf_certificate_steps(observed, applied, client_leaf(applied), extra)
    manifest = secret(applied, applied.names.client_access, extra, issued_at="")
    live = observed.objects.secrets.get(applied.names.client_access)
    if live and is_satisfied(manifest, live.raw):
        return ()
    reason = f"Writing the client endpoints to Secret {applied.names.client_access}."
    return (Apply(manifest=manifest, absent=live is None, reason=reason),)


def leaf_certificate_steps(
    observed: Observation, applied: AppliedCluster, request: LeafRequest, extra: dict[str, bytes]
) -> tuple[Step, ...]:
    """Return the step that issues a missing, invalid or expiring certificate, or corrects its Secret's other keys."""
    signer = signing_ca(observed, applied, request.side)
    if signer is None:
        return ()
    extra_data = {"ca.crt": signer.trust_bundle, **extra}
    data = observed.objects.secret_data(request.secret)
    if reason := issuance_reason(observed, applied, request, signer):
        if isinstance(signer.signer, KeyPair):
            step = IssueLeaf(applied=applied, request=request, ca=signer.signer, extra_data=extra_data, reason=reason)
            return (replace(step, previous=_amendable_certificate(observed, applied, request, signer)),)
        if isinstance(leaf := read_leaf_answer(observed, applied, request, signer, signer.signer), KeyPair):
            data = {"tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem, **extra_data}
            manifest = secret(applied, request.secret, data, issued_at=timestamp(observed.at))
            return (Apply(manifest=manifest, absent=True, reason=f"{reason} Storing the issuer's certificate."),)
        # While the issuer has not answered, still update the Secret's other entries, unless the new CA bundle would
        # reject the current certificate.
        if key_pair_problem(data.get("tls.crt", b""), data.get("tls.key", b""), signer.trust_bundle):
            return ()
    if all(data.get(key) == value for key, value in extra_data.items()):
        return ()
    manifest = secret(applied, request.secret, {**data, **extra_data}, issued_at=timestamp(observed.at))
    reason = f"Correcting the contents of Secret {request.secret}."
    if signer.phase is Phase.TRUST:
        reason = f"Adding the new {request.side} CA to Secret {request.secret}."
    elif signer.phase is Phase.DROP:
        reason = f"Removing the old {request.side} CA from Secret {request.secret}."
    return (Apply(manifest=manifest, absent=False, reason=reason),)


def leaf_secret_steps(
    observed: Observation, applied: AppliedCluster, request: LeafRequest, extra: dict[str, bytes]
) -> tuple[Step, ...]:
    """Return the step that corrects the content of a certificate's Secret, or else its labels and owner."""
    steps = leaf_certificate_steps(observed, applied, request, extra)
    return steps or correct_secret_metadata(observed, applied, request.secret)


def _amendable_certificate(
    observed: Observation, applied: AppliedCluster, request: LeafRequest, signer: StoredCA
) -> KeyPair | None:
    """Return the existing certificate and key if only the certificate's names must change.

    etcd reads the certificate and then the key at every handshake (NewCert in client/pkg/tlsutil). The handshake fails
    if the kubelet mounts a new pair between the two reads. The names change just when a new cluster gets its first
    clients, so a change of names keeps the key. It also keeps the expiry, so that the key is still replaced on
    schedule.
    """
    data = observed.objects.secret_data(request.secret)
    current = KeyPair(cert_pem=data.get("tls.crt", b""), key_pem=data.get("tls.key", b""))
    if key_pair_problem(current.cert_pem, current.key_pem, signer.signer.cert_pem):
        return None
    info = inspect(current.cert_pem)
    same_names = replace(request, dns_names=info.dns_names, ip_addresses=info.ip_addresses)
    return None if _replacement_reason(observed, applied, same_names, current, signer) else current


def read_leaf_answer(
    observed: Observation, applied: AppliedCluster, leaf: LeafRequest, stored: StoredCA, signer: IssuerCA
) -> KeyPair | Problem:
    """Return the issuer's certificate if it can be stored, otherwise why not. `signer` is the signer of `stored`."""
    answer = read_answer(observed, applied, leaf_request(applied, leaf, signer), known_ca=signer.cert_pem)
    if isinstance(answer, Problem):
        return answer
    issuer = signer.issuer.description
    if answer.ca_pem != signer.cert_pem:
        message = f"{issuer} signs with a new CA. Secret {leaf.secret} gets its certificate after a CA rotation."
        return Problem(reason=Reason.CERTIFICATE_NOT_ISSUED, message=message, transient=True)
    if _replacement_reason(observed, applied, leaf, answer.leaf, stored):
        message = (
            f"The certificate from {issuer} for Secret {leaf.secret} is already outdated. Check the issuer's clock."
        )
        return Problem(reason=Reason.CERTIFICATE_NOT_ISSUED, message=message)
    return answer.leaf


def issuance_reason(
    observed: Observation, applied: AppliedCluster, request: LeafRequest, signer: StoredCA
) -> str | None:
    """Return why the certificate must be issued, or `None` if the existing one is still good."""
    live = observed.objects.secrets.get(request.secret)
    if live is None:
        return f"Secret {request.secret} does not exist."
    data = live.data
    current = KeyPair(cert_pem=data.get("tls.crt", b""), key_pem=data.get("tls.key", b""))
    return _replacement_reason(observed, applied, request, current, signer)


def _replacement_reason(
    observed: Observation, applied: AppliedCluster, request: LeafRequest, current: KeyPair, signer: StoredCA
) -> str | None:
    certificate, key = current.cert_pem, current.key_pem
    if problem := key_pair_problem(certificate, key, signer.signer.cert_pem):
        if signer.previous and not key_pair_problem(certificate, key, signer.previous):
            return f"Secret {request.secret} needs a certificate from the new {request.side} CA."
        return f"Secret {request.secret} is invalid: {problem}."
    info, lifetime = inspect(certificate), request.lifetime(applied).as_timedelta()
    # An issuer may shorten a lifetime, so asking it again might never end.
    if request.duration and isinstance(signer.signer, KeyPair) and not _has_lifetime(info, lifetime, signer.signer):
        return f"The certificate in Secret {request.secret} must be valid for {request.duration}."
    # A certificate that is older than the operator's own is renewed. This renews all certificates after a rotation
    # request or a change of the issuer, even if the root CA stays the same.
    if isinstance(signer.signer, IssuerCA) and info.not_before < inspect(signer.signer.operator.cert_pem).not_before:
        return f"The {request.side} certificates are being renewed, including the one in Secret {request.secret}."
    lasts_longer = earliest_time(observed) + SKEWED_RENEWAL_LIFETIME_FRACTION * lifetime > info.not_after
    renewal = needs_renewal(
        info,
        common_name=request.common_name,
        desired_names={*request.dns_names, *request.ip_addresses},
        now=_latest_time(observed) if lasts_longer else earliest_time(observed),
        renew_before=applied.spec.tls.renew_before.as_timedelta(),
        ca=signer.signer.cert_pem,
    )
    return f"The certificate in Secret {request.secret} {renewal}." if renewal else None


def _has_lifetime(info: CertInfo, lifetime: timedelta, ca: KeyPair) -> bool:
    expected = min(info.not_before + CLOCK_SKEW_ALLOWANCE + lifetime, inspect(ca.cert_pem).not_after)
    return abs(info.not_after - expected) <= timedelta(seconds=1)  # A certificate has whole seconds.


def secret_metadata_steps(observed: Observation, applied: AppliedCluster) -> tuple[Step, ...]:
    """Return the steps that correct the labels and owners of Secrets without changing their content."""
    names = [ca_secret_name(applied, side) for side in tls_sides(applied)]
    names += [member_leaf(applied, side).secret for side in tls_sides(applied)]
    names += [applied.names.client_access] if applied.client_tls else []
    return tuple(step for name in names for step in correct_secret_metadata(observed, applied, name))


def correct_secret_metadata(observed: Observation, applied: AppliedCluster, name: str) -> tuple[Step, ...]:
    live = observed.objects.secrets.get(name)
    if live is None or is_satisfied(wanted := with_secret_metadata(observed, applied, name, live), live.raw):
        return ()
    return (Apply(manifest=wanted, absent=False, reason=f"Restoring the labels and owner of Secret {name}."),)
