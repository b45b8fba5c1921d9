"""Keeps clusters in different namespaces from sharing a client CA, unless both agree.

etcd accepts every certificate from its client CA, and each cluster gets one for the user root. A cluster therefore uses
an issuer or a provided CA only after its reservation in `status.internal.caReservations` is accepted. Tenants cannot
write the status.

1. The cluster publishes the reservation as Requested. The CA of an issuer is still unknown.
2. Unless the issuer itself is taken, a probe reveals its CA: a request whose private key is discarded.
3. The reservation is accepted if a list that started after its publication shows no competing reservation. Of two
   clusters that do this at once, at least one sees the other. The younger one is refused.

An accepted reservation is never checked again, so no other cluster can stop a renewal.
"""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.tls import CAReservation, IssuerReference, ReservationState
from etcd_operator.controllers.cluster.operations.tls.issuer import Issued, probe_request, read_answer, requested_issuer
from etcd_operator.controllers.cluster.resources.certificate_requests import IssuerRequest
from etcd_operator.controllers.cluster.resources.secrets import Side, ca_secret_name, operator_leaf, tls_sides
from etcd_operator.controllers.cluster.state.ca import CA, IssuerCA, StoredCA, has_expired, parse_stored_ca
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import RivalReservation
from etcd_operator.controllers.cluster.state.provided_ca import valid_provided_ca
from etcd_operator.controllers.cluster.state.trust import bundle_certificates, is_issuer_accepted, trusted_bundle
from etcd_operator.core.pki.inspection import inspect, public_key_digest
from etcd_operator.core.problem import Problem


def competes(reservation: CAReservation, other: CAReservation) -> bool:
    """Whether `other` would share a client CA with `reservation`. The peer port accepts only its own members' name."""
    if other.state == "Refused" or "client" not in (reservation.side, other.side):
        return False
    is_same_issuer = (
        reservation.issuer is not None and reservation.issuer == other.issuer and _is_cluster_scoped(reservation.issuer)
    )
    return is_same_issuer or (reservation.public_key is not None and reservation.public_key == other.public_key)


def _is_cluster_scoped(issuer: str) -> bool:
    """Whether the issuer is the same in all namespaces. External issuers follow cert-manager's naming."""
    return "Cluster" in issuer.partition(".")[0]


def ca_reservations(state: ClusterState) -> tuple[CAReservation, ...]:
    """Return the reservations for the status: the needed ones, and those whose CA the members still trust."""
    reservations: list[CAReservation] = []
    for side in tls_sides(state.applied):
        reservations += (
            reservation.model_copy(update={"state": _decide(state, reservation)})
            for reservation in _needed_reservations(state, side)
        )
        trusted = _trusted_keys(state, side)
        reservations += (
            reservation
            for reservation in _published(state, side)
            if reservation.state == "Accepted" and reservation.public_key in trusted
        )
    return tuple(dict.fromkeys(reservations))


def probe_requests(state: ClusterState, side: Side) -> list[IssuerRequest]:
    """Return the probes for the published reservations whose CA is unknown, and whose issuer no other namespace has."""
    if state.observed.rival_reservations is None:
        return []
    unknown = {
        reservation.issuer
        for reservation in _published(state, side)
        if reservation.state == "Requested" and reservation.public_key is None and not _blockers(state, reservation)
    }
    return [probe_request(state.applied, side, issuer) for issuer in _issuers(state, side) if issuer.id in unknown]


def read_probe_answer(state: ClusterState, request: IssuerRequest) -> Issued | Problem:
    known = _stored_ca_of(state, request.leaf.side, request.issuer)
    return read_answer(state.observed, state.applied, request, known_ca=known.cert_pem if known else b"")


def reservation_problem(state: ClusterState, side: Side) -> Problem | None:
    """Return why the side cannot use its issuer or provided CA. It is transient unless the reservation is refused."""
    pending = [reservation for reservation in _needed_reservations(state, side) if reservation.state != "Accepted"]
    for reservation in pending:
        if _decide(state, reservation) == "Refused":
            source = f"The {side} issuer {reservation.issuer}" if reservation.issuer else f"The provided {side} CA"
            message = (
                f"{source} is refused, because an EtcdCluster in another namespace was using the same CA, which would "
                "give one cluster access to the other's data. Use a separate CA, or list each other's namespace in "
                "spec.tls.sharedWithNamespaces of both clusters. If the other cluster is gone, change any field of the "
                "spec to try again."
            )
            return Problem(reason=Reason.CERTIFICATE_NOT_ISSUED, message=message)
    if not pending:
        return None
    message = (
        f"Checking that the EtcdClusters of other namespaces do not use the {side} CA. If this lasts, see the "
        "operator's log."
    )
    return Problem(reason=Reason.CERTIFICATE_NOT_ISSUED, message=message, transient=True)


def _published(state: ClusterState, side: Side) -> list[CAReservation]:
    """Return the reservations in the status. A change of the spec ends a refusal, so that it is checked again."""
    cluster = state.observed.cluster
    is_edited = cluster.status.observed_generation != cluster.metadata.generation
    reservations = (
        reservation for reservation in cluster.status.internal.ca_reservations or () if reservation.side == side
    )
    return [reservation for reservation in reservations if not (is_edited and reservation.state == "Refused")]


def _needed_reservations(state: ClusterState, side: Side) -> Iterator[CAReservation]:
    """Yield the reservations for the side's issuers and provided CA, in their published state or else as Requested."""
    published = _published(state, side)
    if provided := valid_provided_ca(state.observed, side):
        new = CAReservation(side=side, public_key=public_key_digest(provided.cert_pem), state="Requested")
        yield next(
            (
                reservation
                for reservation in published
                if (reservation.issuer, reservation.public_key) == (None, new.public_key)
            ),
            new,
        )
    for issuer in _issuers(state, side):
        new = CAReservation(side=side, issuer=issuer.id, state="Requested")
        reservation = next((reservation for reservation in published if reservation.issuer == issuer.id), new)
        certificate = _ca_of_issuer(state, side, issuer)
        yield (
            reservation.model_copy(update={"public_key": public_key_digest(certificate)})
            if certificate
            else reservation
        )


def _issuers(state: ClusterState, side: Side) -> list[IssuerReference]:
    """Return the spec's issuer and those in the CA Secret. A tenant can edit that Secret, so each is reserved too."""
    stored = (ca.issuer for ca in _stored_cas(state, side) if isinstance(ca, IssuerCA))
    return list(dict.fromkeys(filter(None, (requested_issuer(state.observed, side), *stored))))


def _ca_of_issuer(state: ClusterState, side: Side, issuer: IssuerReference) -> bytes | None:
    """Return the CA from the probe or, once the issuer is accepted, the one that it last signed with."""
    if is_issuer_accepted(state.observed, side, issuer):
        stored = _stored_ca_of(state, side, issuer)
        return stored.cert_pem if stored else None
    request = probe_request(state.applied, side, issuer)
    answer = read_probe_answer(state, request) if request in probe_requests(state, side) else None
    return answer.ca_pem if isinstance(answer, Issued) else None


def _decide(state: ClusterState, reservation: CAReservation) -> ReservationState:
    observed = state.observed
    if reservation.state == "Accepted" or observed.rival_reservations is None:
        return reservation.state
    blockers = _blockers(state, reservation)
    if reservation.state == "Refused":
        # The other cluster may be gone only for a moment, with its members running or its volumes retained.
        has_agreement = (
            any(competes(reservation, rival.reservation) for rival in observed.rival_reservations) and not blockers
        )
        return "Requested" if has_agreement else "Refused"
    age = (observed.cluster.metadata.creation_timestamp or observed.at, observed.names.namespace)
    if any(rival.reservation.state == "Accepted" or (rival.created_at, rival.namespace) < age for rival in blockers):
        return "Refused"
    is_published = reservation.public_key is not None and reservation in _published(state, reservation.side)
    return "Accepted" if is_published and not blockers else "Requested"


def _blockers(state: ClusterState, reservation: CAReservation) -> list[RivalReservation]:
    """Return the competing reservations without an agreement.

    A CA whose certificate the cluster already has is exempt. Refusing it would protect nothing, and would stop the
    renewals of a cluster that has lost its status.
    """
    observed, held = state.observed, _held_keys(state, reservation.side)
    allowed = observed.cluster.spec.tls.shared_with_namespaces
    return [
        rival
        for rival in observed.rival_reservations or ()
        if competes(reservation, rival.reservation) and rival.reservation.public_key not in held
        if not (rival.has_agreed and rival.namespace in allowed)
    ]


def _held_keys(state: ClusterState, side: Side) -> set[str]:
    """Return the CAs for which the cluster has the private key, or a valid certificate with the operator's name."""
    name = operator_leaf(state.applied, side).common_name
    return {
        public_key_digest(ca.cert_pem)
        for ca in _stored_cas(state, side)
        if not isinstance(ca, IssuerCA)
        or (
            inspect(ca.operator.cert_pem).common_name == name
            and not has_expired(ca.operator.cert_pem, state.observed.at)
        )
    }


def _trusted_keys(state: ClusterState, side: Side) -> set[str]:
    stored = _read_ca_secret(state, side)
    bundles = (
        trusted_bundle(state.observed, state.applied, side),
        *((stored.trust_bundle, stored.dropped) if stored else ()),
    )
    return {public_key_digest(pem) for bundle in bundles if bundle for pem in bundle_certificates(bundle)}


def _read_ca_secret(state: ClusterState, side: Side) -> StoredCA | None:
    return parse_stored_ca(side, state.observed.objects.secret_data(ca_secret_name(state.applied, side)))


def _stored_cas(state: ClusterState, side: Side) -> list[CA]:
    """Return the CAs that sign now or next, newest first."""
    stored = _read_ca_secret(state, side)
    return [ca for ca in (stored.next, stored.signer) if ca] if stored else []


def _stored_ca_of(state: ClusterState, side: Side, issuer: IssuerReference) -> IssuerCA | None:
    return next((ca for ca in _stored_cas(state, side) if isinstance(ca, IssuerCA) and ca.issuer == issuer), None)
