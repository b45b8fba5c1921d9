"""Validates user-provided CAs.

The operator copies a provided CA into the cluster's CA Secret and issues certificates from the copy. Providing another
CA starts a rotation. An unusable CA is reported, and the cluster keeps its current copy.

A side is `peer` (traffic between members) or `client`. Each side has its own CA.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.resources.secrets import Side, requested_tls
from etcd_operator.controllers.cluster.state.ca import ca_key_pair_problem
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.trust import accepted_reservations, is_foreign_managed_ca
from etcd_operator.core.kube.names import CLUSTER_LABEL
from etcd_operator.core.pki.inspection import PKIError, inspect, public_key_digest, signed_by, split_bundle
from etcd_operator.core.pki.issuing import KeyPair

#: Replacing a CA takes two rolling restarts, so it must remain valid for at least this long.
MIN_CA_VALIDITY = timedelta(hours=1)
_SHARED_CA_ADVICE = (
    "A shared CA grants access to every cluster that trusts it. Provide another CA, or use the mode Managed."
)


def provided_ca_secret_name(observed: Observation, side: Side) -> str:
    """Return the name of the Secret that the spec refers to, or "" if this side has no provided CA."""
    tls = requested_tls(observed.cluster, side)
    return tls.secret_ref.name if tls.mode == "Provided" and tls.secret_ref else ""


def load_provided_ca(observed: Observation, side: Side) -> KeyPair | None:
    """Return the provided CA, or `None` if it is absent, unusable, or its claim is not accepted."""
    ca = valid_provided_ca(observed, side)
    accepted = {claim.public_key for claim in accepted_reservations(observed, side)}
    return ca if ca and public_key_digest(ca.cert_pem) in accepted else None


def valid_provided_ca(observed: Observation, side: Side) -> KeyPair | None:
    """Return the provided CA, or `None` if it is absent or unusable."""
    if not provided_ca_secret_name(observed, side) or _problem(observed, side):
        return None
    data = observed.provided_ca_secrets[side].data
    return KeyPair(cert_pem=split_bundle(data["tls.crt"])[0], key_pem=data["tls.key"])


def provided_ca_problems(observed: Observation) -> list[str]:
    """Return one message, with the remedy, for each unusable provided CA."""
    sides: tuple[Side, ...] = ("client", "peer")
    return [
        f"Cannot use Secret {provided_ca_secret_name(observed, side)} (spec.tls.{side}.secretRef). {problem}"
        for side in sides
        if provided_ca_secret_name(observed, side) and (problem := _problem(observed, side))
    ]


def _problem(observed: Observation, side: Side) -> str | None:
    live = observed.provided_ca_secrets.get(side)
    if live is None:
        return f"It does not exist. Create it in namespace {observed.names.namespace}."
    if live.labels.get(CLUSTER_LABEL, observed.names.name) != observed.names.name:
        return f"It belongs to another EtcdCluster. {_SHARED_CA_ADVICE}"
    data = live.data
    for key in ("tls.crt", "tls.key"):
        if not data.get(key):
            return (
                f"The key {key} is missing. Set it to the CA's {'certificate' if key == 'tls.crt' else 'key'} in PEM "
                "format."
            )
    try:
        info = inspect(data["tls.crt"])
    except PKIError as error:
        return f"The value of tls.crt is invalid: {error}. Set it to the CA certificate."
    if is_foreign_managed_ca(observed.names, side, data["tls.crt"]):
        return f"The operator created this CA for another EtcdCluster or purpose. {_SHARED_CA_ADVICE}"
    if problem := ca_key_pair_problem(data["tls.crt"], data["tls.key"]):
        field = "tls.key" if info.is_ca else "tls.crt"
        return f"The value of {field} is invalid: {problem}."
    if not signed_by(info.pem, info.pem):
        return "The certificate is signed by another CA. Provide a self-signed CA."
    if info.has_name_constraints:  # Certificates also name `localhost`, and client names have no domain.
        return "The certificate has name constraints. Provide a CA without them."
    if observed.at < info.not_before:
        return f"The certificate is not valid before {info.not_before:%Y-%m-%d %H:%M} UTC."
    if observed.at > info.not_after - MIN_CA_VALIDITY:
        return (
            f"The certificate is only valid until {info.not_after:%Y-%m-%d %H:%M} UTC. Provide a CA that expires later."
        )
    return None
