"""Keeps clusters in different namespaces from sharing a client CA, unless both agree.

etcd accepts every certificate from its client CA, and each cluster gets one for the user root. A cluster therefore uses
an issuer or a provided CA only after its claim in `status.caClaims` is accepted. Tenants cannot write the status.

1. The cluster publishes the claim as Requested. The CA of an issuer is still unknown.
2. Unless the issuer itself is taken, a probe reveals its CA: a request whose private key is discarded.
3. The claim is accepted if a list that started after its publication shows no competing claim. Of two clusters that do
   this at once, even in different shards, at least one sees the other. The younger one is then refused.

An accepted claim is never checked again, so no other cluster can stop a renewal.
"""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.tls import CAClaim, ClaimState, IssuerReference
from etcd_operator.controllers.cluster.operations.tls.issuer import Issued, probe_request, read_answer, requested_issuer
from etcd_operator.controllers.cluster.resources.certificate_requests import IssuerRequest
from etcd_operator.controllers.cluster.resources.secrets import Side, ca_secret_name, operator_leaf, tls_sides
from etcd_operator.controllers.cluster.state.ca import CA, IssuerCA, StoredCA, has_expired, parse_stored_ca
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import RivalClaim
from etcd_operator.controllers.cluster.state.provided_ca import valid_provided_ca
from etcd_operator.controllers.cluster.state.trust import bundle_certificates, is_issuer_accepted, trusted_bundle
from etcd_operator.core.pki.inspection import inspect, public_key_digest
from etcd_operator.core.problem import Problem


def competes(claim: CAClaim, other: CAClaim) -> bool:
    """Whether `other` would share a client CA with `claim`. The peer port accepts only its own members' name."""
    if other.state == "Refused" or "client" not in (claim.side, other.side):
        return False
    is_same_issuer = claim.issuer is not None and claim.issuer == other.issuer and _is_cluster_scoped(claim.issuer)
    return is_same_issuer or (claim.public_key is not None and claim.public_key == other.public_key)


def _is_cluster_scoped(issuer: str) -> bool:
    """Whether the issuer is the same in all namespaces. External issuers follow cert-manager's naming."""
    return "Cluster" in issuer.partition(".")[0]


def ca_claims(state: ClusterState) -> tuple[CAClaim, ...]:
    """Return the claims for the status: those that the cluster needs, and those whose CA the members still trust."""
    claims: list[CAClaim] = []
    for side in tls_sides(state.desired):
        claims += (claim.model_copy(update={"state": _decide(state, claim)}) for claim in _needed_claims(state, side))
        trusted = _trusted_keys(state, side)
        claims += (
            claim for claim in _published(state, side) if claim.state == "Accepted" and claim.public_key in trusted
        )
    return tuple(dict.fromkeys(claims))


def probe_requests(state: ClusterState, side: Side) -> list[IssuerRequest]:
    """Return the probes for the published claims whose CA is unknown, and whose issuer no other namespace has."""
    if state.observed.rival_claims is None:
        return []
    unknown = {
        claim.issuer
        for claim in _published(state, side)
        if claim.state == "Requested" and claim.public_key is None and not _blockers(state, claim)
    }
    return [probe_request(state.desired, side, issuer) for issuer in _issuers(state, side) if issuer.id in unknown]


def read_probe_answer(state: ClusterState, request: IssuerRequest) -> Issued | Problem:
    known = _stored_ca_of(state, request.leaf.side, request.issuer)
    return read_answer(state.observed, state.desired, request, known_ca=known.cert_pem if known else b"")


def claim_problem(state: ClusterState, side: Side) -> Problem | None:
    """Return why the side cannot use its issuer or provided CA. It is transient unless the claim is refused."""
    pending = [claim for claim in _needed_claims(state, side) if claim.state != "Accepted"]
    for claim in pending:
        if _decide(state, claim) == "Refused":
            source = f"The {side} issuer {claim.issuer}" if claim.issuer else f"The provided {side} CA"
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


def _published(state: ClusterState, side: Side) -> list[CAClaim]:
    """Return the claims in the status. A change of the spec ends a refusal, so that the claim is checked again."""
    cluster = state.observed.cluster
    is_edited = cluster.status.observed_generation != cluster.metadata.generation
    claims = (claim for claim in cluster.status.ca_claims or () if claim.side == side)
    return [claim for claim in claims if not (is_edited and claim.state == "Refused")]


def _needed_claims(state: ClusterState, side: Side) -> Iterator[CAClaim]:
    """Yield the claims for the side's issuers and provided CA, in their published state or else as Requested."""
    published = _published(state, side)
    if provided := valid_provided_ca(state.observed, side):
        new = CAClaim(side=side, public_key=public_key_digest(provided.cert_pem), state="Requested")
        yield next((claim for claim in published if (claim.issuer, claim.public_key) == (None, new.public_key)), new)
    for issuer in _issuers(state, side):
        new = CAClaim(side=side, issuer=issuer.id, state="Requested")
        claim = next((claim for claim in published if claim.issuer == issuer.id), new)
        certificate = _ca_of_issuer(state, side, issuer)
        yield claim.model_copy(update={"public_key": public_key_digest(certificate)}) if certificate else claim


def _issuers(state: ClusterState, side: Side) -> list[IssuerReference]:
    """Return the spec's issuer and those in the CA Secret. A tenant can edit that Secret, so they need claims too."""
    stored = (ca.issuer for ca in _stored_cas(state, side) if isinstance(ca, IssuerCA))
    return list(dict.fromkeys(filter(None, (requested_issuer(state.observed, side), *stored))))


def _ca_of_issuer(state: ClusterState, side: Side, issuer: IssuerReference) -> bytes | None:
    """Return the CA from the probe or, once the issuer is accepted, the one that it last signed with."""
    if is_issuer_accepted(state.observed, side, issuer):
        stored = _stored_ca_of(state, side, issuer)
        return stored.cert_pem if stored else None
    request = probe_request(state.desired, side, issuer)
    answer = read_probe_answer(state, request) if request in probe_requests(state, side) else None
    return answer.ca_pem if isinstance(answer, Issued) else None


def _decide(state: ClusterState, claim: CAClaim) -> ClaimState:
    observed = state.observed
    if claim.state == "Accepted" or observed.rival_claims is None:
        return claim.state
    blockers = _blockers(state, claim)
    if claim.state == "Refused":
        # The other cluster may be gone only for a moment, with its members running or its volumes retained.
        has_agreement = any(competes(claim, rival.claim) for rival in observed.rival_claims) and not blockers
        return "Requested" if has_agreement else "Refused"
    age = (observed.cluster.metadata.creation_timestamp or observed.at, observed.names.namespace)
    if any(rival.claim.state == "Accepted" or (rival.created_at, rival.namespace) < age for rival in blockers):
        return "Refused"
    is_published = claim.public_key is not None and claim in _published(state, claim.side)
    return "Accepted" if is_published and not blockers else "Requested"


def _blockers(state: ClusterState, claim: CAClaim) -> list[RivalClaim]:
    """Return the competing claims without an agreement.

    A CA whose certificate the cluster already has is exempt. Refusing it would protect nothing, and would stop the
    renewals of a cluster that has lost its status.
    """
    observed, held = state.observed, _held_keys(state, claim.side)
    allowed = observed.cluster.spec.tls.shared_with_namespaces
    return [
        rival
        for rival in observed.rival_claims or ()
        if competes(claim, rival.claim) and rival.claim.public_key not in held
        if not (rival.has_agreed and rival.namespace in allowed)
    ]


def _held_keys(state: ClusterState, side: Side) -> set[str]:
    """Return the CAs for which the cluster has the private key, or a valid certificate with the operator's name."""
    name = operator_leaf(state.desired, side).common_name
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
        trusted_bundle(state.observed, state.desired, side),
        *((stored.trust_bundle, stored.dropped) if stored else ()),
    )
    return {public_key_digest(pem) for bundle in bundles if bundle for pem in bundle_certificates(bundle)}


def _read_ca_secret(state: ClusterState, side: Side) -> StoredCA | None:
    return parse_stored_ca(side, state.observed.objects.secret_data(ca_secret_name(state.desired, side)))


def _stored_cas(state: ClusterState, side: Side) -> list[CA]:
    """Return the CAs that sign now or next, newest first."""
    stored = _read_ca_secret(state, side)
    return [ca for ca in (stored.next, stored.signer) if ca] if stored else []


def _stored_ca_of(state: ClusterState, side: Side, issuer: IssuerReference) -> IssuerCA | None:
    return next((ca for ca in _stored_cas(state, side) if isinstance(ca, IssuerCA) and ca.issuer == issuer), None)
