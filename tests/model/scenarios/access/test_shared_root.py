"""Access control is Enforced only once no member accepts a root certificate that API servers received without it."""

import base64
import re
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.core.kube.names import ACCEPT_SHARED_ROOT, ACCEPTS_CLIENTS, RESTART, SHARED_ROOT
from etcd_operator.core.pki.inspection import load_key
from etcd_operator.core.pki.issuing import KeyPair, generate_ca
from model.scenarios.access.certificates import RENEWAL_DUE, request_rotation
from model.scenarios.access.tenants import BATCH, TENANTS, WEB, allows, apply, crash_after_each_write, processes, status
from model.scenarios.builders import condition, run, run_until
from model.scenarios.builders_access import controlled
from model.simulator.issuer import IssuerWorld
from model.simulator.tls import is_trusted
from model.simulator.world import World
from support.manifests import secret_data

MANAGED = {"rotationGracePeriod": "0s"}
PROVIDED = {**MANAGED, "mode": "Provided", "secretRef": {"name": "our-ca"}}
SHOP = {"name": "web", "namespaces": ["shop"]}
COPY = "ns.a-client-web"


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    yield created
    created.close()


def request(world: World, *, enabled: bool, client_tls: dict[str, Any] = MANAGED, members: int = 1) -> None:
    spec = controlled(enabled=enabled, members=members)
    world.apply(spec.model_copy(update={"tls": spec.tls.model_validate({"client": client_tls})}))


def share_root(world: World, **fields: Any) -> bytes:
    """Run the cluster without access control, and return the certificate that bindings then copy."""
    request(world, enabled=False, **fields)
    world.settle()
    return secret_data(world.store.get("Secret", "a-client"))["tls.crt"]


def is_accepted(world: World, certificate: bytes) -> bool:
    return any(is_trusted(certificate, process.trusts_clients_of) for process in processes(world))


def assert_revoked_before_enforced(world: World, certificate: bytes) -> None:
    def check() -> None:
        assert status(world).get("phase") != "Enforced" or not is_accepted(world, certificate)
        assert was_reported or not world.has_condition_reason("RootCertificateShared")

    was_reported = world.has_condition_reason("RootCertificateShared")
    crash_after_each_write(world, check)
    assert status(world)["phase"] == "Enforced"


def provide(world: World, ca: KeyPair) -> None:
    if world.store.get("Secret", "our-ca"):
        world.delete("Secret", "our-ca")
    data = {"tls.crt": base64.b64encode(ca.cert_pem).decode(), "tls.key": base64.b64encode(ca.key_pem).decode()}
    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}, "data": data})


def renewed_with_same_key(ca: KeyPair) -> KeyPair:
    old = x509.load_pem_x509_certificate(ca.cert_pem)
    validity = (old.not_valid_before_utc, old.not_valid_after_utc)
    builder = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), old.serial_number + 1, *validity, list(old.extensions)
    )
    renewed = builder.sign(load_key(ca.key_pem), hashes.SHA256())
    return KeyPair(cert_pem=renewed.public_bytes(serialization.Encoding.PEM), key_pem=ca.key_pem)


def create_shop(world: World) -> None:
    world.store.create({"kind": "Namespace", "metadata": {"name": "shop", "labels": {ACCEPTS_CLIENTS: "ns"}}})


def assert_renewed(world: World, secret: str) -> None:
    before = secret_data(world.store.get("Secret", secret))["tls.crt"]
    world.tick(RENEWAL_DUE.total_seconds())
    world.settle()
    assert secret_data(world.store.get("Secret", secret))["tls.crt"] != before


def degraded_message(world: World, reason: str) -> str:
    """Return the message of a cluster that works, and is Degraded for this reason."""
    world.settle()
    degraded = condition(world, "Degraded")
    assert (degraded["status"], degraded["reason"], condition(world, "Ready")["status"]) == ("True", reason, "True")
    assert condition(world, "Ready")["message"] in degraded["message"]
    assert world.write()
    assert run(world, 20) == []
    return str(degraded["message"])


@pytest.mark.parametrize("members", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_enabling_rotates_the_managed_ca_once(world: World, members: int) -> None:
    root = share_root(world, members=members)
    request(world, enabled=True, members=members)
    assert_revoked_before_enforced(world, root)
    world.settle()
    assert run(world, 30) == []


def test_enabling_again_rotates_the_ca_again(world: World) -> None:
    for _ in range(2):
        root = share_root(world)
        request(world, enabled=True)
        assert_revoked_before_enforced(world, root)


@pytest.mark.parametrize("stage", ["next.crt", "previous.crt", "dropped.crt"])
def test_enabling_during_a_rotation_revokes_the_latest_certificate(world: World, stage: str) -> None:
    share_root(world)
    request_rotation(world, "client")
    run_until(world, lambda: stage in secret_data(world.store.get("Secret", "a-client-ca")))
    root = secret_data(world.store.get("Secret", "a-client"))["tls.crt"]
    request(world, enabled=True)
    assert_revoked_before_enforced(world, root)


@pytest.mark.parametrize("was_enabled", [False, True])
def test_recreated_cluster_reports_the_ca_of_data_without_access_control(world: World, was_enabled: bool) -> None:
    provide(world, generate_ca("ours", world.now))
    request(world, enabled=was_enabled, client_tls=PROVIDED)
    world.settle()
    world.delete("EtcdCluster", "a")
    world.settle()
    request(world, enabled=True, client_tls=PROVIDED)
    world.settle()
    assert status(world)["phase"] == ("Enforced" if was_enabled else "Revoking")
    assert world.has_condition_reason("RootCertificateShared") != was_enabled


def test_recreated_cluster_still_reports_the_shared_ca(world: World) -> None:
    provide(world, generate_ca("ours", world.now))
    share_root(world, client_tls=PROVIDED)
    request(world, enabled=True, client_tls=PROVIDED)
    world.settle()
    world.delete("EtcdCluster", "a")
    world.settle()
    request(world, enabled=True, client_tls=PROVIDED)
    assert "Replace the client CA" in degraded_message(world, "RootCertificateShared")
    assert status(world)["phase"] == "Revoking"


def test_operator_upgrade_starts_no_rotation(world: World) -> None:
    """Release 0.1.0 recorded the CA, but did not mark its Secret. Clients may not be ready for a rotation."""
    root = share_root(world)
    request(world, enabled=True)
    run_until(world, lambda: status(world).get("phase") == "Revoking")
    world.edit("Secret", "a-client-ca", {"metadata": {"annotations": {SHARED_ROOT: None}}})
    assert "kubectl etcd rotate-ca a -n ns --ca client" in degraded_message(world, "RootCertificateShared")
    assert (status(world)["phase"], is_accepted(world, root)) == ("Revoking", True)

    request_rotation(world, "client")
    assert_revoked_before_enforced(world, root)


def test_own_ca_is_reported_until_it_has_another_key(world: World) -> None:
    ca = generate_ca("ours", world.now)
    provide(world, ca)
    root = share_root(world, client_tls=PROVIDED)
    request(world, enabled=True, client_tls=PROVIDED)
    assert "Replace the client CA" in degraded_message(world, "RootCertificateShared")

    provide(world, renewed_with_same_key(ca))
    degraded_message(world, "RootCertificateShared")
    assert (status(world)["phase"], is_accepted(world, root)) == ("Revoking", True)

    provide(world, generate_ca("ours", world.now))
    assert_revoked_before_enforced(world, root)


def test_user_can_accept_the_root_certificates_of_one_ca(world: World) -> None:
    provide(world, generate_ca("ours", world.now))
    share_root(world, client_tls=PROVIDED)
    request(world, enabled=True, client_tls=PROVIDED)
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {ACCEPT_SHARED_ROOT: "0" * 16}}})
    (ca_id,) = re.findall(rf"{ACCEPT_SHARED_ROOT}=(\w+)", degraded_message(world, "RootCertificateShared"))
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {ACCEPT_SHARED_ROOT: ca_id}}})
    world.settle()
    assert (status(world)["phase"], condition(world, "Degraded")["status"]) == ("Enforced", "False")


@pytest.mark.parametrize("permissions", [WEB["permissions"], []], ids=["managed user", "own user"])
def test_first_copy_waits_until_etcd_checks_permissions(world: World, permissions: list[Any]) -> None:
    create_shop(world)
    apply(world, {"name": "web"}, enabled=False, version="3.7.3")
    world.edit("EtcdCluster", "a", {"spec": {"version": "3.5.37"}})  # The operator refuses this downgrade.
    clients = [{**SHOP, "permissions": permissions}]
    world.edit("EtcdCluster", "a", {"spec": {"accessControl": {"enabled": True}, "clients": clients}})
    run(world, 20)
    assert (status(world)["phase"], world.store.get("Secret", COPY)) == ("Pending", None)
    world.edit("EtcdCluster", "a", {"spec": {"version": "3.7.5"}})
    run_until(world, lambda: world.store.get("Secret", COPY) is not None)
    assert not allows(world, "web", "/registry/secrets/a")


# Specs that the API server accepts only if they were stored by an earlier release


def test_binding_namespaces_without_access_control_need_consent(world: World) -> None:
    world.apply(controlled(enabled=False, bindingNamespaces=TENANTS))
    assert "spec.accessControl.allowRootForBindings" in degraded_message(world, "RootCertificateShared")
    before = processes(world)
    world.edit("EtcdCluster", "a", {"spec": {"accessControl": {"allowRootForBindings": True}}})
    world.settle()
    assert (condition(world, "Degraded")["status"], processes(world)) == ("False", before)


@pytest.mark.parametrize("prefix", [None, "/", pytest.param("", marks=pytest.mark.slow)])
def test_client_with_all_keys_in_another_namespace_needs_consent(world: World, prefix: str | None) -> None:
    create_shop(world)
    client = SHOP if prefix is None else {**SHOP, "permissions": [{"prefix": prefix, "access": "Read"}]}
    world.apply(controlled(client, enabled=prefix is not None))
    assert "spec.accessControl.allowRootForBindings" in degraded_message(world, "RootCertificateShared")
    assert_renewed(world, COPY)
    world.edit("EtcdCluster", "a", {"spec": {"accessControl": {"allowRootForBindings": True}}})
    world.settle()
    assert condition(world, "Degraded")["status"] == "False"


@pytest.mark.parametrize(("client", "enabled"), [(WEB | SHOP, True), ({**SHOP, "namespaces": ["ns"]}, False)])
def test_confined_or_local_client_needs_no_consent(world: World, client: dict[str, Any], enabled: bool) -> None:
    create_shop(world)
    apply(world, client, enabled=enabled)
    assert condition(world, "Degraded")["status"] == "False"


@pytest.mark.parametrize(
    ("side", "secret"), [("client", "a-client"), pytest.param("peer", "a-peer", marks=pytest.mark.slow)]
)
def test_cluster_issuer_needs_consent(side: str, secret: str) -> None:
    with closing(IssuerWorld()) as world:
        source = {"mode": "Issuer", "issuerRef": {"name": "corp", "kind": "ClusterIssuer"}}
        world.apply(EtcdClusterSpec.model_validate({"members": 1, "tls": {side: source}}))
        assert f"spec.tls.{side}.allowClusterIssuer" in degraded_message(world, "RootCertificateShared")
        assert_renewed(world, secret)
        before = processes(world)
        world.edit("EtcdCluster", "a", {"spec": {"tls": {side: {"allowClusterIssuer": True}}}})
        world.settle()
        assert (condition(world, "Degraded")["status"], processes(world)) == ("False", before)


def test_cluster_with_unenforced_permissions_is_still_operated(world: World) -> None:
    world.apply(controlled(WEB, enabled=False))
    assert "Set spec.accessControl.enabled to true" in degraded_message(world, "PermissionsNotEnforced")
    assert world.store.get("Secret", "a-client-web")
    before = processes(world)
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTART: "1"}}})
    degraded_message(world, "PermissionsNotEnforced")
    assert processes(world).isdisjoint(before)


def test_version_with_a_permission_bypass_keeps_its_users_until_it_is_upgraded(world: World) -> None:
    world.apply(controlled(WEB, version="3.7.3"))
    assert "Set spec.version to 3.7.5" in degraded_message(world, "PermissionsNotEnforced")
    apply(world, WEB, BATCH, version="3.7.3")
    assert (allows(world, "batch", "/batch/a"), allows(world, "batch", "/web/a")) == (True, False)
    apply(world, WEB, BATCH, version="3.7.5")
    assert condition(world, "Degraded")["status"] == "False"
