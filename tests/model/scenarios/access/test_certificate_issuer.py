"""Certificates from a cert-manager issuer: no handshake fails, and a running cluster does not depend on the issuer."""

import base64
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import Unavailable
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.inspection import inspect, signed_by
from etcd_operator.core.pki.issuing import generate_ca
from model.scenarios.access.certificates import (
    EXPIRED,
    MANAGED,
    RENEWAL_DUE,
    TrustChecker,
    certificate,
    data,
    phase,
    request_rotation,
    root,
)
from model.scenarios.builders import condition, run
from model.simulator.issuer import Issuer, IssuerWorld
from model.simulator.operator import Fault
from support.fakes.issuers import Hierarchy, hierarchy

CORP = {"mode": "Issuer", "issuerRef": {"name": "corp"}}
OTHER = {"mode": "Issuer", "issuerRef": {"name": "other", "kind": "ClusterIssuer"}, "allowClusterIssuer": True}
CLIENT_SIDE = ("a-server", "a-client", "a-client-app")
LEAVES = ("a-peer", *CLIENT_SIDE)
#: Each side has a probe and one for the operator. The server certificate is issued again for the Service's address.
INITIAL_CERTIFICATES = len(LEAVES) + 5


def spec(peer: Manifest = CORP, client: Manifest = CORP, **fields: Any) -> EtcdClusterSpec:
    tls = {"peer": peer, "client": {"rotationGracePeriod": "5s", **client}}
    return EtcdClusterSpec.model_validate({"members": 3, "tls": tls, "clients": [{"name": "app"}], **fields})


@pytest.fixture
def empty() -> Iterator[IssuerWorld]:
    created = IssuerWorld()
    yield created
    created.close()


@pytest.fixture
def world(empty: IssuerWorld) -> IssuerWorld:
    empty.apply(spec())
    converge(empty, check_trust=False)
    return empty


def pod_uids(world: IssuerWorld) -> set[str]:
    return {pod["metadata"]["uid"] for pod in world.store.all("Pod")}


def converge(
    world: IssuerWorld, *, check_trust: bool = True, until: Callable[[], bool] | None = None, fault: Fault | None = None
) -> None:
    """Run until the cluster is Ready without pending requests. With `fault`, every other reconcile has that fault."""
    checker = TrustChecker(world) if check_trust else None
    quiet = 0
    for number in range(900):
        wrote = world.reconcile({1: fault} if fault and number % 2 else None)
        world.tick()
        if checker:
            checker.check()
        is_idle = not wrote and phase(world) == "Ready" and not world.store.get("Secret", "a-request-keys")
        quiet = quiet + 1 if is_idle else 0
        if until() if until else quiet >= 3:
            return
    raise AssertionError(f"no steady state: {condition(world, 'Progressing')} {condition(world, 'Degraded')}")


def assert_issued_by(world: IssuerWorld, root: bytes, names: tuple[str, ...] = LEAVES) -> None:
    for name in names:
        assert data(world, name)["ca.crt"] == root
        assert signed_by(data(world, name)["tls.crt"], root)
    assert not world.store.all("CertificateRequest")
    assert world.write()


def assert_reported(world: IssuerWorld, text: str) -> None:
    degraded = condition(world, "Degraded")
    assert (degraded["status"], degraded["reason"]) == ("True", "CertificateNotIssued"), degraded
    assert text in degraded["message"]


def test_new_cluster_gets_all_certificates_from_the_issuer(world: IssuerWorld) -> None:
    assert_issued_by(world, root(world))
    assert world.signed == INITIAL_CERTIFICATES
    assert [certificate(world, name).common_name for name in ("a-client", "a-client-app")] == ["root", "app"]
    assert not any("Warning" in event for event in world.operator.events), world.operator.events
    run(world, 15)  # The pods are asked once more to mount the last certificate.
    assert run(world, 20) == []


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("fault", ["crash after", "crash before", "fail after"])
def test_operator_faults_do_not_repeat_requests(empty: IssuerWorld, fault: Fault) -> None:
    empty.apply(spec())
    converge(empty, check_trust=False, fault=fault)
    assert_issued_by(empty, root(empty))
    assert empty.signed == INITIAL_CERTIFICATES


def test_certificates_are_renewed_with_new_keys_and_without_restarts(world: IssuerWorld) -> None:
    pods, keys = pod_uids(world), {name: data(world, name)["tls.key"] for name in LEAVES}
    world.now += RENEWAL_DUE
    converge(world)
    assert all(data(world, name)["tls.key"] != keys[name] for name in LEAVES)
    assert all(certificate(world, name).not_after > world.now + RENEWAL_DUE for name in LEAVES)
    assert pod_uids(world) == pods


def test_changed_names_are_requested(world: IssuerWorld) -> None:
    world.apply(spec(client={**CORP, "extraSANs": ["etcd.example.com", "192.0.2.1"]}))
    converge(world)
    assert {"etcd.example.com", "192.0.2.1"} <= certificate(world, "a-server").names


def test_issuer_signs_for_password_logins_and_for_the_lifetime_of_a_client(empty: IssuerWorld) -> None:
    world = empty
    clients = [{"name": "dns", "certificateDuration": "3000h", "permissions": []}]
    access = {"enabled": True, "passwordLogin": {"enabled": True}}
    world.apply(spec(clients=clients, accessControl=access, proxy={"replicas": 1}))
    converge(world, check_trust=False)
    assert certificate(world, "a-login").common_name == ""
    assert certificate(world, "a-client-dns").not_after > world.now + timedelta(hours=2990)

    pods = pod_uids(world)
    world.issuers.clear()
    world.delete("Secret", "a-login")
    run(world, 20)
    assert pod_uids(world) == pods, "the proxy was replaced by one without password logins"


def test_cluster_is_not_ready_until_the_issuer_signs_for_password_logins(world: IssuerWorld) -> None:
    world.issuers.clear()
    access = {"enabled": True, "passwordLogin": {"enabled": True}}
    world.apply(spec(clients=[{"name": "app", "permissions": []}], accessControl=access, proxy={"replicas": 1}))
    for _ in range(200):
        run(world, 1)
        assert condition(world, "Ready")["status"] == "False"
    assert "a-login" in condition(world, "Ready")["message"]


def test_rotation_request_with_the_same_root_renews_without_restarts(world: IssuerWorld) -> None:
    issuer, pods, peer = world.issuers["corp"], pod_uids(world), data(world, "a-peer")
    issuer.ca = hierarchy(world.now, root=issuer.ca.root)
    request_rotation(world, "client")
    converge(world)
    assert all(data(world, name)["tls.crt"].endswith(issuer.ca.intermediate.cert_pem) for name in CLIENT_SIDE)
    assert (pod_uids(world), data(world, "a-peer")) == (pods, peer)
    assert any("none is revoked" in event for event in world.operator.events)


@pytest.mark.slow
def test_new_root_is_trusted_before_its_certificates_are_used(world: IssuerWorld) -> None:
    world.issuers["corp"].ca = hierarchy(world.now)
    world.now += RENEWAL_DUE
    converge(world)
    assert_issued_by(world, root(world))


@pytest.mark.slow
def test_new_root_is_found_through_another_request(world: IssuerWorld) -> None:
    """The deleted Secret cannot be issued by the old CA, and must not block the rotation."""
    world.issuers["corp"].ca = hierarchy(world.now)
    world.delete("Secret", "a-client")
    converge(world, check_trust=False)
    assert_issued_by(world, root(world), CLIENT_SIDE)


@pytest.mark.slow
@pytest.mark.parametrize("key", ["next.crt", "previous.crt", "dropped.crt"])
def test_root_that_changes_again_during_a_rotation_is_adopted(world: IssuerWorld, key: str) -> None:
    world.issuers["corp"].ca = hierarchy(world.now)
    request_rotation(world, "peer")
    converge(world, until=lambda: key in data(world, "a-peer-ca"))
    world.issuers["corp"].ca = hierarchy(world.now)
    if key == "dropped.crt":
        request_rotation(world, "peer", "again")  # No request of this rotation is left that would reveal the change.
    converge(world)
    assert_issued_by(world, root(world), ("a-peer",))


@pytest.mark.slow
@pytest.mark.parametrize("fault", [None, "crash after"])
def test_modes_and_issuers_can_be_changed_in_a_running_cluster(empty: IssuerWorld, fault: Fault | None) -> None:
    world = empty
    world.issuers["other"] = Issuer(hierarchy(world.now))
    world.apply(spec(MANAGED, MANAGED))
    world.settle()
    for source, issuer in ((CORP, "corp"), (OTHER, "other")):
        world.apply(spec(source, source))
        converge(world, fault=fault)
        assert_issued_by(world, root(world, issuer))
        assert not data(world, "a-client-ca").get("tls.key")
    world.issuers.clear()
    world.apply(spec(MANAGED, MANAGED))
    converge(world, fault=fault)
    assert_issued_by(world, data(world, "a-client-ca")["tls.crt"], CLIENT_SIDE)
    assert set(data(world, "a-peer-ca")) == {"tls.crt", "tls.key"}


@pytest.mark.slow
def test_rotation_to_an_issuer_that_fails_can_be_abandoned(empty: IssuerWorld) -> None:
    empty.apply(spec(MANAGED, MANAGED))
    empty.settle()
    empty.apply(spec(CORP, MANAGED))
    converge(empty, until=lambda: "next.crt" in data(empty, "a-peer-ca"))
    empty.issuers.clear()
    converge(empty, until=lambda: empty.has_condition_reason("CertificateNotIssued"))
    empty.apply(spec(MANAGED, MANAGED))
    converge(empty)
    assert_issued_by(empty, data(empty, "a-peer-ca")["tls.crt"], ("a-peer",))


@pytest.mark.slow
@pytest.mark.parametrize("replacement", ["same CA", "new CA", "managed CA"])
def test_cluster_recovers_after_its_certificates_expired(world: IssuerWorld, replacement: str) -> None:
    world.now += EXPIRED
    if replacement == "new CA":
        world.issuers["corp"].ca = hierarchy(world.now)
    if replacement == "managed CA":
        world.issuers.clear()
        world.apply(spec(MANAGED, MANAGED))
    converge(world, check_trust=False)
    assert_issued_by(world, data(world, "a-client-ca")["tls.crt"], CLIENT_SIDE)
    assert all(certificate(world, name).not_after > world.now for name in LEAVES)
    TrustChecker(world).check()


def break_issuer(world: IssuerWorld, fault: str) -> None:
    issuer = world.issuers["corp"]
    match fault:
        case "not installed":
            world.store.unserved_kinds.add("CertificateRequest")
        case "waiting for approval":
            issuer.is_up = False
        case "was denied. No wildcards":
            issuer.refusal = {"type": "Denied", "status": "True", "message": "No wildcards"}
        case "Vault is sealed":
            issuer.refusal = {"type": "Ready", "status": "False", "reason": "Failed", "message": "Vault is sealed"}
        case "caRef":
            issuer.returns_root = False
        case "must allow server auth":
            issuer.removed_usages = {"server auth"}
        case "check the clock":
            issuer.clock_offset = timedelta(minutes=4)
        case "expired":
            issuer.ca = hierarchy(world.now - timedelta(days=2), timedelta(days=1))


def repair_issuer(world: IssuerWorld) -> None:
    world.store.unserved_kinds.clear()
    ca = world.issuers["corp"].ca
    world.issuers["corp"] = Issuer(ca if inspect(ca.root.cert_pem).not_after > world.now else hierarchy(world.now))
    world.now += timedelta(minutes=5)


FAULTS = [
    "not installed",
    "waiting for approval",
    "was denied. No wildcards",
    "Vault is sealed",
    "caRef",
    "must allow server auth",
    "check the clock",
    "expired",
]


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("fault", FAULTS)
def test_new_cluster_reports_the_issuer_and_creates_no_pods(empty: IssuerWorld, fault: str) -> None:
    break_issuer(empty, fault)
    empty.apply(spec())
    writes = run(empty, 45)
    assert_reported(empty, fault)
    assert phase(empty) == "Blocked"
    # Each side asks at most once for its CA reservation, its CA and its members' certificate.
    assert writes.count("create CertificateRequest") <= 2 * 3
    assert not empty.store.all("StatefulSet")
    repair_issuer(empty)
    converge(empty, check_trust=False)
    assert_issued_by(empty, root(empty))


@pytest.mark.slow
@pytest.mark.parametrize("version", ["3.5.37", "3.7.5"])
@pytest.mark.parametrize("fault", FAULTS[:3])
def test_cluster_heals_and_scales_while_renewal_fails(empty: IssuerWorld, fault: str, version: str) -> None:
    world = empty
    world.apply(spec(version=version))
    converge(world, check_trust=False)
    peer = data(world, "a-peer")
    break_issuer(world, fault)
    world.now += RENEWAL_DUE
    world.operator.restart()
    world.wipe("a-1")
    world.apply(spec(version=version, members=5))
    world.settle()
    run(world, 35)
    assert_reported(world, fault)
    assert data(world, "a-peer") == peer
    if version == "3.5.37":
        assert "a-4.a-peers.ns.svc.cluster.local" in certificate(world, "a-peer").names
    repair_issuer(world)
    converge(world)
    assert data(world, "a-peer") != peer


def test_cluster_heals_while_the_webhook_of_cert_manager_is_down(world: IssuerWorld) -> None:
    error = Unavailable(status=500, reason="InternalError", message='failed calling webhook "webhook.cert-manager.io"')
    world.operator.kube.denied["create CertificateRequest"] = error
    world.now += RENEWAL_DUE
    world.wipe("a-1")
    run(world, 60)
    assert world.steady_state_problem() is None
    assert "webhook.cert-manager.io" in condition(world, "Degraded")["message"]


def test_failed_request_is_retried_and_stays_reported(world: IssuerWorld) -> None:
    break_issuer(world, "Vault is sealed")
    world.apply(spec(client={**CORP, "extraSANs": ["etcd.example.com"]}))
    run(world, 10)
    world.now += timedelta(minutes=5)
    writes: list[str] = []
    for _ in range(10):
        writes += run(world, 1)
        assert_reported(world, "a-server")
    assert writes.count("create CertificateRequest") == 1


def test_root_comes_from_a_secret_if_the_issuer_omits_it(empty: IssuerWorld) -> None:
    empty.issuers["corp"].returns_root = False
    source = {**CORP, "caRef": {"name": "roots"}}
    empty.apply(spec(source, source))
    run(empty, 10)
    assert_reported(empty, "Secret roots (spec.tls.peer.caRef) does not exist")
    bundle = hierarchy(empty.now).root.cert_pem + root(empty)
    metadata = {"name": "roots", "namespace": "ns"}
    empty.store.create({"kind": "Secret", "metadata": metadata, "data": {"ca.crt": base64.b64encode(bundle).decode()}})
    converge(empty, check_trust=False)
    assert_issued_by(empty, root(empty))


def test_request_that_was_redirected_to_another_issuer_is_not_used(world: IssuerWorld) -> None:
    world.issuers["rogue"] = Issuer(hierarchy(world.now))
    request_rotation(world, "peer")
    while not world.store.all("CertificateRequest"):
        world.reconcile()
    world.store.all("CertificateRequest")[0]["spec"]["issuerRef"]["name"] = "rogue"
    run(world, 10)
    assert_reported(world, "was changed to refer to another issuer")
    assert "next.crt" not in data(world, "a-peer-ca")


def test_issuer_that_signs_with_the_ca_of_another_cluster_is_not_used(empty: IssuerWorld) -> None:
    theirs = generate_ca("b client CA", empty.now, namespace="ns")
    empty.issuers["corp"].ca = Hierarchy(theirs, theirs)
    empty.apply(spec())
    run(empty, 10)
    assert_reported(empty, "a CA that the operator created for another EtcdCluster")
    assert empty.store.get("Secret", "a-client") is None


def test_lost_ca_secret_is_obtained_from_the_issuer_again(world: IssuerWorld) -> None:
    pods = pod_uids(world)
    world.delete("Secret", "a-client-ca")
    world.operator.restart()
    converge(world)
    assert data(world, "a-client-ca")["tls.crt"] == root(world)
    assert pod_uids(world) == pods


def test_expiring_ca_is_reported_instead_of_renewing_forever(empty: IssuerWorld) -> None:
    issuer = empty.issuers["corp"]
    issuer.ca = hierarchy(empty.now, timedelta(days=80), root=issuer.ca.root)
    empty.apply(spec())
    converge(empty, check_trust=False)
    empty.now += timedelta(days=55)
    run(empty, 15)
    assert_reported(empty, "Renew that CA")
    issuer.ca = hierarchy(empty.now, root=issuer.ca.root)
    empty.now += timedelta(minutes=5)
    converge(empty)
    assert certificate(empty, "a-server").not_after > empty.now + RENEWAL_DUE


def test_issuer_signs_for_a_duration_in_days(empty: IssuerWorld) -> None:
    empty.apply(spec(tls={"peer": CORP, "client": CORP, "certificateDuration": "45d"}))
    converge(empty, check_trust=False)
    info = inspect(data(empty, "a-server")["tls.crt"])
    assert (info.not_after - info.not_before).days == 45
