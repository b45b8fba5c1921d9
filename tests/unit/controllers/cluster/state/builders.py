"""Builders for adopted, upgraded and user-signed clusters."""

import base64
from dataclasses import replace

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from etcd_operator.api.cluster.status import ClusterInternal
from etcd_operator.api.cluster.tls import CAReservation
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.views import Secret
from etcd_operator.core.pki.inspection import load_certificate, load_key, public_key_digest
from etcd_operator.core.pki.issuing import KeyPair, generate_ca
from support.builders import NOW, edited, make_ca, make_state, with_answer, without, without_status
from unit.controllers.cluster.operations.builders import simulate_restart

USER_CA = generate_ca("ours", NOW)
PROVIDED = {"client": {"mode": "Provided", "secretRef": {"name": "our-ca"}}}


def adopted(observed: Observation) -> Observation:
    """Simulate a recreated EtcdCluster by removing its status and workload objects. The claims remain."""
    for kind in ("stateful_sets", "config_maps", "pods", "services", "secrets", "disruption_budgets"):
        observed = without(observed, kind)
    for member in list(observed.answers):
        observed = with_answer(observed, member, None)
    return without_status(observed)


def with_provided_ca(observed: Observation, of: KeyPair | None = USER_CA, **data: bytes | None) -> Observation:
    """Set the user's CA Secret and accept its claim. `of=None` removes the Secret, and `tls_key=None` that field."""
    if of is None:
        return replace(observed, provided_ca_secrets={})
    fields: dict[str, bytes | None] = {"tls.crt": of.cert_pem, "tls.key": of.key_pem}
    fields |= {key.replace("_", "."): value for key, value in data.items()}
    encoded = {key: base64.b64encode(value).decode() for key, value in fields.items() if value is not None}
    claim = CAReservation(side="client", public_key=public_key_digest(of.cert_pem), state="Accepted")
    status = observed.cluster.status.model_copy(update={"internal": ClusterInternal(ca_reservations=(claim,))})
    return replace(
        observed,
        cluster=observed.cluster.model_copy(update={"status": status}),
        provided_ca_secrets={"client": Secret({"metadata": {"name": "our-ca"}, "data": encoded})},
    )


def reissue_user_ca(*more: x509.ExtensionType, signer: KeyPair = USER_CA) -> KeyPair:
    """Reissue the provided CA's certificate with this signer and these additional extensions."""
    own, issuer = load_certificate(USER_CA.cert_pem), load_certificate(signer.cert_pem)
    builder = (
        x509.CertificateBuilder()
        .subject_name(own.subject)
        .issuer_name(issuer.subject)
        .public_key(own.public_key())
        .serial_number(own.serial_number)
        .not_valid_before(own.not_valid_before_utc)
        .not_valid_after(own.not_valid_after_utc)
    )
    for extension in (*(item.value for item in own.extensions), *more):
        builder = builder.add_extension(extension, critical=True)
    result = builder.sign(load_key(signer.key_pem), hashes.SHA256())
    return KeyPair(cert_pem=result.public_bytes(serialization.Encoding.PEM), key_pem=USER_CA.key_pem)


CHAINED = reissue_user_ca(signer=make_ca("peer"))
LIMITED = reissue_user_ca(
    x509.NameConstraints(permitted_subtrees=[x509.DNSName("corp.example")], excluded_subtrees=None)
)


def restart_with_new_uid(observed: Observation, member: str) -> Observation:
    """Restart the member, give its pod an unused UID, and let it report the version of its new spec."""
    uid = f"{observed.objects.pods[member].uid}-next"
    observed = simulate_restart(observed, member)
    applied, response = make_state(observed).applied, observed.answers[member]
    assert response.status is not None
    status = replace(response.status, version=applied.with_spec_of(applied.hash_of(member)).spec.version)
    observed = with_answer(observed, member, replace(response, status=status))
    return edited(observed, "pods", member, lambda manifest: manifest["metadata"].update(uid=uid))
