"""Keeps one cert-manager CertificateRequest for each certificate that an issuer must sign.

The private keys are stored in a Secret before the requests are created, so that an issued certificate is still usable
after a restart of the operator. `issuance` and `ca_rotation` use the issuer's answers. A request and its key are
deleted when they are no longer needed, so no request exists in steady state.
"""

from dataclasses import dataclass
from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan, RequestCertificate, Step, StoreKeys
from etcd_operator.controllers.cluster.operations.tls import ca_reservations, issuance, issuer
from etcd_operator.controllers.cluster.resources.certificate_requests import IssuerRequest
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    binding_leaf,
    ca_secret_name,
    client_leaf,
    login_leaf,
    member_leaf,
    named_client_leaf,
    tls_sides,
)
from etcd_operator.controllers.cluster.state.access_control import (
    clients_with_certificates,
    identities_with_certificates,
)
from etcd_operator.controllers.cluster.state.ca import IssuerCA, StoredCA
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.records.cluster import is_owned
from etcd_operator.controllers.cluster.state.trust import is_issuer_accepted, signing_ca
from etcd_operator.core.kube.names import ISSUED_AT
from etcd_operator.core.kube.timestamps import timestamp_or
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem

#: How long a request may be pending before the status reports a problem.
PENDING_GRACE_PERIOD = timedelta(seconds=30)
#: How long a denied, failed or unusable request is kept. cert-manager never retries one, so it is then created again.
RETRY_DELAY = timedelta(minutes=5)
#: How long after a write of the CA Secret a certificate from a different CA is not taken as a CA change. This limits
#: the requests to an issuer that alternates between CAs.
MIN_CA_REQUEST_INTERVAL = timedelta(minutes=1)


@dataclass(frozen=True, kw_only=True, slots=True)
class _Needed:
    """A request that must exist. `problem` is `None` once its answer is usable."""

    request: IssuerRequest
    problem: Problem | None


def sync_certificate_requests(state: ClusterState) -> Plan | None:
    """Store the keys of the needed requests, create those requests, and delete all others."""
    observed, applied = state.observed, state.applied
    needed = _needed_requests(state)
    keys = {item.request.leaf.secret: issuer.request_key(observed, item.request) for item in needed}
    key_secret = observed.objects.secrets.get(applied.names.request_keys)
    if keys and (key_secret is None or key_secret.data != keys):
        reason = "Storing the keys of CertificateRequests."
        return Plan.of(StoreKeys(applied=applied, secret=applied.names.request_keys, keys=keys, reason=reason))
    steps: list[Step] = []
    obsolete = {name: live for name, live in observed.certificate_requests.by_name.items() if is_owned(observed, live)}
    for item in needed:
        request, key = item.request, keys[item.request.leaf.secret]
        live = issuer.live_request(observed, request)
        if live is None and key and not observed.certificate_requests.list_error:
            reason = f"Requesting a certificate for Secret {request.leaf.secret} from {request.issuer.description}."
            steps.append(RequestCertificate(applied=applied, request=request, key_pem=key, reason=reason))
        elif live is not None and not _is_retry_due(state, item, live):
            obsolete.pop(live.name, None)
    steps += [Delete.of(live, "Deleting the CertificateRequests that are finished.") for live in obsolete.values()]
    if key_secret is not None and not needed and not obsolete:
        steps.append(Delete.of(key_secret, "No CertificateRequest is pending."))
    return Plan.if_any(steps)


def _is_retry_due(state: ClusterState, item: _Needed, live: KubeObject) -> bool:
    if item.problem is None or item.problem.transient:
        return False
    changes = [condition.changed_at for condition in live.conditions if condition.changed_at]
    now = state.observed.at
    return now - live.plausible_time(max(changes, default=None), now) >= RETRY_DELAY


def _needed_requests(state: ClusterState) -> list[_Needed]:
    needed = []
    for side in tls_sides(state.applied):
        stored = signing_ca(state.observed, state.applied, side)
        leaves = _needed_leaves(state, stored) if stored else []
        needed += leaves
        for probe in ca_reservations.probe_requests(state, side):
            result = ca_reservations.read_probe_answer(state, probe)
            needed.append(_Needed(request=probe, problem=result if isinstance(result, Problem) else None))
        request = issuer.ca_request(state.observed, state.applied, side)
        if request and _must_ask_for_ca(state, request, stored, leaves):
            answer = issuer.read_ca_answer(state.observed, state.applied, request)
            needed.append(_Needed(request=request, problem=answer if isinstance(answer, Problem) else None))
    return needed


def _needed_leaves(state: ClusterState, stored: StoredCA) -> list[_Needed]:
    observed, applied, signer = state.observed, state.applied, stored.signer
    if not isinstance(signer, IssuerCA) or not is_issuer_accepted(observed, stored.side, signer.issuer):
        return []
    needed = []
    for leaf in _leaves(state, stored.side):
        if issuance.issuance_reason(observed, applied, leaf, stored):
            answer = issuance.read_leaf_answer(observed, applied, leaf, stored, signer)
            problem = answer if isinstance(answer, Problem) else None
            needed.append(_Needed(request=issuer.leaf_request(applied, leaf, signer), problem=problem))
    return needed


def _leaves(state: ClusterState, side: Side) -> list[LeafRequest]:
    applied = state.applied
    leaves = [member_leaf(applied, side)]
    if side == "client" and applied.bootstrapped:
        leaves += [
            client_leaf(applied),
            *(named_client_leaf(applied, item) for item in clients_with_certificates(state)),
            *(binding_leaf(applied, identity) for identity in identities_with_certificates(state)),
        ]
    if side == "client" and applied.password_login.enabled:
        leaves.append(login_leaf(applied))
    return [leaf for leaf in leaves if leaf.secret not in state.observed.client_secrets.name_conflicts]


def _must_ask_for_ca(
    state: ClusterState, request: IssuerRequest, stored: StoredCA | None, leaves: list[_Needed]
) -> bool:
    """Whether the operator must request a certificate for itself to learn which CA the spec's issuer signs with.

    That is the case if the CA is unknown, a renewal or a requested rotation is due, or the issuer has signed another
    certificate with a different CA.
    """
    observed, applied, side = state.observed, state.applied, request.leaf.side
    newest = stored.newest if stored else None
    if not isinstance(newest, IssuerCA) or newest.issuer != request.issuer:
        return True
    if issuance.pending_rotation(observed, applied, side) or issuer.is_renewal_due(observed, applied, newest):
        return True
    ca_secret = observed.objects.secrets[ca_secret_name(applied, side)]
    if observed.at - timestamp_or(ca_secret.annotations.get(ISSUED_AT), observed.at) < MIN_CA_REQUEST_INTERVAL:
        return False
    requests = (item.request for item in leaves if item.request.issuer == newest.issuer)
    answers = (issuer.read_answer(observed, applied, item, known_ca=newest.cert_pem) for item in requests)
    return any(isinstance(answer, issuer.Issued) and answer.ca_pem != newest.cert_pem for answer in answers)


def members_await_issuer(state: ClusterState) -> bool:
    """Whether a new pod could not start, because its certificate waits for an issuer or a CA reservation."""
    observed, applied = state.observed, state.applied
    for side in tls_sides(applied):
        stored = signing_ca(observed, applied, side)
        has_issuer = isinstance(stored.signer, IssuerCA) if stored else issuer.requested_issuer(observed, side)
        may_wait = has_issuer or (stored is None and ca_reservations.reservation_problem(state, side))
        if may_wait and not issuance.has_usable_member_certificate(observed, applied, side):
            return True
    return False


def wait_for_certificates(state: ClusterState) -> Plan | None:
    """Wait for CertificateRequests and CA reservations. Waiting makes the controller poll, since it has no watch."""
    problems = (*(item.problem for item in _needed_requests(state)), *_reservation_problems(state))
    return Plan.wait_if(next((problem.message for problem in problems if problem), None))


def _reservation_problems(state: ClusterState) -> list[Problem]:
    return [
        problem for side in tls_sides(state.applied) if (problem := ca_reservations.reservation_problem(state, side))
    ]


def describe_request_problem(state: ClusterState) -> str | None:
    """Describe a refused CA reservation, or else the first request that failed or has been pending for too long.

    The Secret with the keys exists until no request is needed. If it is older than `RETRY_DELAY`, a request has been
    failing or pending for long, so its retry gets no grace period.
    """
    observed = state.observed
    key_secret = observed.objects.secrets.get(state.applied.names.request_keys)
    is_retry = key_secret is not None and key_secret.age(observed.at) >= RETRY_DELAY
    failed = [problem.message for problem in _reservation_problems(state) if not problem.transient]
    overdue = []
    for item in _needed_requests(state):
        live = issuer.live_request(observed, item.request)
        if item.problem is None or _awaits_rotation(state, item):
            continue
        if not item.problem.transient:
            failed.append(item.problem.message)
        elif is_retry or (live and live.age(observed.at) >= PENDING_GRACE_PERIOD):
            overdue.append(item.problem.message)
    return next(iter(failed + overdue), None)


def _awaits_rotation(state: ClusterState, item: _Needed) -> bool:
    """Whether the new CA of an active rotation is about to issue this certificate.

    The status then reports the rotation instead of the request's problem.
    """
    rotating_ca, leaf = state.rotating_ca, item.request.leaf
    if rotating_ca is None or rotating_ca.next is None or rotating_ca.side != leaf.side:
        return False
    return leaf.secret != ca_secret_name(state.applied, leaf.side) and not members_await_issuer(state)
