"""Builders for certificates and the phases of a CA rotation."""

from dataclasses import replace
from datetime import timedelta
from functools import lru_cache
from typing import Any

from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    ca_secret_name,
    client_leaf,
    peer_leaf,
    secret,
    server_leaf,
)
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.ca import Phase, StoredCA, trust_digest
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import Handshake
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, issue
from support.builders import (
    NOW,
    edited,
    leaf_secret,
    live,
    make_applied,
    make_ca,
    observation,
    with_ca_digests,
    with_object,
)
from support.manifests import secret_data

PLAN = make_applied()
NEW_CA = generate_ca("new", NOW)
LONG_AFTER = NOW + timedelta(days=3660)


def with_ca(observed: Observation, of: StoredCA) -> Observation:
    """Store this CA in its Secret, annotated with the current rotation request."""
    rotation = {f"externaletcd.io/rotate-{of.side}-ca": "now"}
    return with_object(
        observed,
        "secrets",
        live(secret(PLAN, ca_secret_name(PLAN, of.side), of.data, issued_at=NOW.isoformat(), rotation=rotation)),
    )


def in_phase(side: Side, phase: Phase) -> StoredCA:
    ca = StoredCA(side=side, signer=make_ca(side)).start_rotation(NEW_CA)
    for _ in range([Phase.TRUST, Phase.REISSUE, Phase.DROP].index(phase)):
        ca = ca.advance_rotation()
    return ca


@lru_cache
def certificate_from(of: str) -> bytes:
    signer = NEW_CA if of == "new" else make_ca(of)
    lifetime = timedelta(days=1)
    return issue(signer, common_name="x", now=NOW, lifetime=lifetime, server=True, client=True).cert_pem


def with_handshakes(
    observed: Observation, side: Side, of: str, *, accepted: bool = True, members: int = 3
) -> Observation:
    shook = Handshake(certificate=certificate_from(of), accepted=accepted)
    return replace(observed, handshakes={(side, f"a-{ordinal}"): shook for ordinal in range(members)})


def with_phase_applied(observed: Observation, of: StoredCA, *, restarted: bool = True) -> Observation:
    """Update the Secrets, the template and, if `restarted`, the pods to match the CA's phase."""
    signer = "new" if of.signer == NEW_CA else of.side
    mounted = with_ca_digests(PLAN)
    digest = trust_digest(of.trust_bundle)
    applied = (
        replace(mounted, peer_ca_digest=digest) if of.side == "peer" else replace(mounted, client_ca_digest=digest)
    )
    for request in [peer_leaf(PLAN)] if of.side == "peer" else [server_leaf(PLAN), client_leaf(PLAN)]:
        data = secret_data(leaf_secret(PLAN, request))
        if signer == "new":
            data |= {"tls.crt": _leaf(request).cert_pem, "tls.key": _leaf(request).key_pem}
        issued_at = NOW if request == client_leaf(PLAN) else NOW - timedelta(days=1)
        manifest = secret(PLAN, request.secret, {**data, "ca.crt": of.trust_bundle}, issued_at=issued_at.isoformat())
        observed = with_object(observed, "secrets", live(manifest))
    observed = with_object(observed, "stateful_sets", live(with_hash(stateful_set(applied))))
    for pod in observed.objects.pods if restarted else ():
        observed = edited(
            observed,
            "pods",
            pod,
            lambda manifest: manifest["metadata"]["annotations"].update(applied.ca_annotations),
        )
    return with_ca(observed, of)


@lru_cache
def _leaf(request: LeafRequest) -> KeyPair:
    return issue(
        NEW_CA,
        common_name=request.common_name,
        now=NOW,
        lifetime=timedelta(days=90),
        dns_names=request.dns_names,
        ip_addresses=request.ip_addresses,
        server=request.server,
        client=True,
    )


@lru_cache
def after_trust_phase(side: Side) -> Observation:
    """Build the trust phase after the rolling restart and the client grace period."""
    return replace(with_phase_applied(observation(), in_phase(side, Phase.TRUST)), at=NOW + timedelta(minutes=6))


def with_corrupt_field(observed: Observation, name: str, key: str) -> Observation:
    def edit(manifest: dict[str, Any]) -> None:
        manifest["data"][key] = "AAAA"

    return edited(observed, "secrets", name, edit)


def with_cached_cas(observed: Observation) -> Observation:
    return replace(
        observed, cached_secrets={name: observed.objects.secrets[name] for name in ("a-peer-ca", "a-client-ca")}
    )
