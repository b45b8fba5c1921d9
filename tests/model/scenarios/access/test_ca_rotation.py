"""No handshake fails during a CA rotation, and only the new CA is trusted afterward."""

import base64
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import timedelta

import pytest

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.status.events import events_for_status_change
from etcd_operator.core.kube.names import FORCE_CA_ROTATION, object_labels
from etcd_operator.core.pki.inspection import split_bundle
from etcd_operator.core.pki.issuing import generate_ca
from model.scenarios.access import certificates
from model.scenarios.access.certificates import GRACE, TrustChecker, request_rotation
from model.simulator.etcd import Process
from model.simulator.tls import is_trusted
from model.simulator.world import World
from support.manifests import secret_data

#: A lower bound for a rotation with three members.
MIN_ROTATION_WRITES = 15
SECRETS = {"peer": ("a-peer",), "client": ("a-server", "a-client")}


def spec(members: int = 3, **tls: str) -> EtcdClusterSpec:
    client = {"rotationGracePeriod": f"{GRACE:.0f}s"}
    return EtcdClusterSpec.model_validate({"members": members, "tls": {"client": client, **tls}})


def ca_certificate(world: World, side: str) -> bytes:
    return secret_data(world.store.get("Secret", f"a-{side}-ca"))["tls.crt"]


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.apply(spec())
    created.settle()
    yield created
    created.close()


def rotate(
    world: World, *, rounds: int = 160, between: Callable[[int], None] = lambda number: None, secret: str = "a-client"
) -> None:
    """Run until the rotation finishes, checking trust after every step."""
    checker, quiet = TrustChecker(world, secret), 0
    for number in range(rounds):
        quiet = 0 if world.reconcile() else quiet + 1
        checker.check()
        world.tick()
        checker.check()
        between(number)
        if quiet > GRACE and world.has_condition_reason("Reconciled"):
            return


def check_rotated(world: World, side: str, before: bytes) -> None:
    now = ca_certificate(world, side)
    assert now != before
    assert set(secret_data(world.store.get("Secret", f"a-{side}-ca"))) == {"tls.crt", "tls.key"}
    for name in SECRETS[side]:
        data = secret_data(world.store.get("Secret", name))
        assert split_bundle(data["ca.crt"]) == (now,)
        assert is_trusted(data["tls.crt"], now)
    for process in world.etcd.processes.values():
        assert (process.trusts_peers_of if side == "peer" else process.trusts_clients_of) == now


def add_stuck_binding(world: World, namespace: str) -> None:
    """Add a binding whose API server never becomes ready with a new CA."""
    world.store.create(
        {
            "kind": "ApiServerBinding",
            "metadata": {"name": "stuck", "namespace": namespace},
            "spec": {"clusterRef": {"name": "a", "namespace": "ns"}, "target": {"deployment": {"name": "api"}}},
            "status": {"arguments": ["--etcd-prefix=/registry"]},
        }
    )


def status_of(world: World) -> EtcdClusterStatus:
    assert world.cluster
    return EtcdClusterStatus.model_validate(world.cluster["status"])


@pytest.mark.parametrize("side", ["peer", "client"])
def test_no_handshake_fails_during_rotation(world: World, side: str) -> None:
    before = ca_certificate(world, side)
    request_rotation(world, side)
    rotate(world)
    check_rotated(world, side, before)
    assert world.has_condition_reason("Reconciled")
    assert world.operator.kube.writes == []


@pytest.mark.slow
def test_stuck_binding_stalls_each_rotation_until_it_is_forced(world: World) -> None:
    before = ca_certificate(world, "client")
    add_stuck_binding(world, "ns")
    request_rotation(world, "client")
    rotate(world, rounds=40)
    assert not world.has_condition_reason("CARotationStalled")
    world.tick(600)
    world.reconcile()
    status = status_of(world)
    assert status.client_ca_rotation
    assert status.client_ca_rotation.outdated_bindings == ("ns/stuck",)
    assert status.phase == "Degraded"
    assert world.has_condition_reason("CARotationStalled")
    assert "ApiServerBinding ns/stuck" in str(status.message)
    assert f"{FORCE_CA_ROTATION}={status.client_ca_rotation.id}" in str(status.message)
    assert ca_certificate(world, "client") == before

    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {FORCE_CA_ROTATION: status.client_ca_rotation.id}}})
    world.reconcile()
    forced = status_of(world)
    assert "CARotationForced" in [event.reason for event in events_for_status_change(status, forced)]
    assert not events_for_status_change(forced, forced)
    rotate(world)
    check_rotated(world, "client", before)
    assert (status_of(world).phase, status_of(world).client_ca_rotation) == ("Ready", None)

    request_rotation(world, "client", "again")
    rotate(world, rounds=40)
    world.tick(600)
    world.reconcile()
    assert world.has_condition_reason("CARotationStalled")


def test_cluster_keeps_its_ca_and_heals_while_a_managed_ca_is_refused(world: World) -> None:
    before = ca_certificate(world, "client")
    client = {"mode": "Provided", "secretRef": {"name": "copy"}}
    world.apply(EtcdClusterSpec.model_validate({"members": 3, "tls": {"client": client}}))
    world.reconcile()
    peer_ca = world.store.get("Secret", "a-peer-ca")
    assert peer_ca
    world.store.create({"kind": "Secret", "metadata": {"name": "copy", "namespace": "ns"}, "data": peer_ca["data"]})
    world.wipe("a-1")
    rotate(world, rounds=80)
    status = status_of(world)
    assert (status.quorum, ca_certificate(world, "client")) == ("3/3", before)
    assert world.has_condition_reason("InvalidCA")
    assert "The operator created this CA for another" in str(status.message)


@pytest.mark.parametrize("side", ["peer", "client"])
def test_new_cluster_does_not_adopt_a_copy_of_another_clusters_ca(side: str) -> None:
    world, name = World(), f"a-{side}-ca"
    foreign = generate_ca(f"b {side} CA", world.now, namespace="ns")
    pair = {"tls.crt": foreign.cert_pem, "tls.key": foreign.key_pem}
    metadata = {"name": name, "namespace": "ns", "labels": object_labels("a")}
    data = {key: base64.b64encode(value).decode() for key, value in pair.items()}
    world.store.create({"kind": "Secret", "metadata": metadata, "data": data})
    world.apply(EtcdClusterSpec(members=1))
    world.reconcile()
    assert world.has_condition_reason("CopiedData")
    assert world.store.get("StatefulSet", "a") is None

    world.delete("Secret", name)
    world.settle()
    assert ca_certificate(world, side) != foreign.cert_pem
    world.close()


def test_binding_that_is_not_allowed_does_not_delay_rotation(world: World) -> None:
    before = ca_certificate(world, "client")
    add_stuck_binding(world, "stranger")
    request_rotation(world, "client")
    rotate(world)
    check_rotated(world, "client", before)


@pytest.mark.slow
def test_cross_namespace_client_stays_trusted_during_rotation(world: World) -> None:
    labels = {"externaletcd.io/accept-clients-from": "ns"}
    world.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}})
    world.apply(spec().model_copy(update={"clients": (ClientAccess(name="web", namespaces=("shop",)),)}))
    world.settle()
    before, copy = ca_certificate(world, "client"), "ns.a-client-web"
    request_rotation(world, "client")
    rotate(world, secret=copy)
    check_rotated(world, "client", before)
    assert split_bundle(secret_data(world.store.get("Secret", copy))["ca.crt"]) == (ca_certificate(world, "client"),)


@pytest.mark.slow
def test_peer_and_client_cas_rotate_sequentially(world: World) -> None:
    before = {side: ca_certificate(world, side) for side in ("peer", "client")}
    request_rotation(world, "peer")
    request_rotation(world, "client")

    def one_at_a_time(number: int) -> None:
        under_way = [
            side for side in before if len(secret_data(world.store.get("Secret", f"a-{side}-ca"))) > len(("crt", "key"))
        ]
        assert len(under_way) <= 1

    rotate(world, rounds=300, between=one_at_a_time)
    for side in before:
        check_rotated(world, side, before[side])


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("side", ["peer", "client"])
def test_rotation_request_runs_once(world: World, side: str) -> None:
    request_rotation(world, side)
    world.settle()
    once = ca_certificate(world, side)
    world.operator.restart()
    world.edit("EtcdCluster", "a", {"metadata": {"labels": {"team": "a"}}})
    world.settle()
    assert ca_certificate(world, side) == once
    request_rotation(world, side, "again")
    world.settle()
    assert ca_certificate(world, side) != once


@pytest.mark.slow
@pytest.mark.parametrize(
    ("side", "members", "at"), [("peer", 5, 0), ("client", 5, 6), ("peer", 1, 12), ("peer", 5, 25), ("client", 1, 35)]
)
def test_members_stay_trusted_when_scaling_during_rotation(world: World, side: str, at: int, members: int) -> None:
    before = ca_certificate(world, side)
    request_rotation(world, side)
    rotate(world, rounds=260, between=lambda number: world.apply(spec(members)) if number == at else None)
    check_rotated(world, side, before)
    assert len(world.etcd.processes) == members


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("side", ["peer", "client"])
def test_rotation_survives_a_crash_after_every_write(side: str) -> None:
    """The operator keeps no in-memory state from one write to the next."""
    world = World()
    world.apply(spec())
    world.settle()
    before = ca_certificate(world, side)
    request_rotation(world, side)
    checker, writes = TrustChecker(world), 0
    for _ in range(160):
        writes += len(world.reconcile({1: "crash after"}))
        checker.check()
        world.tick()
        checker.check()
    world.settle()
    check_rotated(world, side, before)
    world.close()
    assert writes > MIN_ROTATION_WRITES


@pytest.mark.slow
@pytest.mark.parametrize(("side", "pod"), [("peer", "a-0"), ("client", "a-2")])
def test_rotation_survives_repeated_pod_deletion(world: World, side: str, pod: str) -> None:
    before = ca_certificate(world, side)
    request_rotation(world, side)
    rotate(world, rounds=300, between=lambda number: world.delete("Pod", pod) if number % 40 == 13 else None)
    world.settle()
    check_rotated(world, side, before)


@pytest.mark.slow
def test_rotation_survives_a_member_hanging_after_restart(world: World) -> None:
    """No spec change can fix the member. It needs a restart on its existing data."""
    before, old, members = (
        ca_certificate(world, "client"),
        list(world.etcd.processes.values()),
        world.membership.members,
    )
    hung: list[Process] = []

    def hang_once(number: int) -> None:
        if not hung and (new := [process for process in world.etcd.processes.values() if process not in old]):
            new[0].frozen = new[0].passes_liveness = True
            hung.append(new[0])

    request_rotation(world, "client")
    rotate(world, rounds=600, between=hang_once)
    check_rotated(world, "client", before)
    assert hung
    assert hung[0] not in world.etcd.processes.values()
    assert world.membership.members == members


def test_ca_near_expiry_is_rotated_automatically(world: World) -> None:
    before = {side: ca_certificate(world, side) for side in ("peer", "client")}
    world.now = world.now.replace(year=world.now.year + 9, month=3)
    world.settle()
    for side in before:
        check_rotated(world, side, before[side])


@pytest.mark.slow
def test_ca_switches_from_managed_to_provided_and_back(world: World) -> None:
    own, before = generate_ca("ours", world.now), ca_certificate(world, "client")
    data = {"tls.crt": own.cert_pem, "tls.key": own.key_pem}
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}, "data": encoded})
    client = {"mode": "Provided", "secretRef": {"name": "our-ca"}, "rotationGracePeriod": f"{GRACE:.0f}s"}
    world.apply(EtcdClusterSpec.model_validate({"members": 3, "tls": {"client": client}}))
    rotate(world)
    check_rotated(world, "client", before)
    assert ca_certificate(world, "client") == own.cert_pem
    world.apply(spec())
    rotate(world)
    check_rotated(world, "client", own.cert_pem)


@pytest.mark.slow
def test_fast_operator_clock_does_not_shorten_grace_period(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The Secret's write time and the current time must come from the same clock."""
    monkeypatch.setitem(globals(), "GRACE", 30.0)
    monkeypatch.setattr(certificates, "GRACE", 30.0)
    world.apply(spec())
    world.operator.clock_offset = timedelta(minutes=1)
    before = ca_certificate(world, "client")
    request_rotation(world, "client")
    rotate(world, rounds=300)
    check_rotated(world, "client", before)


def secret_types(world: World) -> dict[str, str]:
    return {secret["metadata"]["name"]: secret["type"] for secret in world.store.all("Secret")}


def recreate_secret(world: World, name: str, **fields: object) -> None:
    secret = world.store.get("Secret", name)
    assert secret is not None
    world.store.remove(secret)
    world.store.create({**secret, **fields})


def test_certificate_secrets_have_tls_type(world: World) -> None:
    names = {name for name, kind in secret_types(world).items() if kind == "kubernetes.io/tls"}
    assert names == {"a-peer-ca", "a-client-ca", "a-peer", "a-server", "a-client"}


def test_secrets_of_another_type_are_repaired_in_place(world: World) -> None:
    ca = secret_data(world.store.get("Secret", "a-client-ca"))
    for name in secret_types(world):
        recreate_secret(world, name, type="Opaque")
    for name in ("a-client-ca", "a-client"):
        world.store.patch("Secret", name, {"data": {"tls.key": None}})
    world.settle()
    assert set(secret_types(world).values()) == {"Opaque"}
    assert secret_data(world.store.get("Secret", "a-client-ca")) == ca
    TrustChecker(world).check()


def test_client_secret_without_tls_is_opaque_unless_it_exists() -> None:
    with closing(World()) as world:
        world.apply(EtcdClusterSpec.model_validate({"members": 1, "tls": {"client": {"mode": "Disabled"}}}))
        world.settle()
        assert secret_types(world)["a-client"] == "Opaque"
        recreate_secret(world, "a-client", type="kubernetes.io/tls", data={"tls.crt": "eA==", "tls.key": "eA=="})
        world.settle()
        data = secret_data(world.store.get("Secret", "a-client"))
        assert data == {
            "endpoints": b"http://a.ns.svc:2379",
            "http-endpoints": b"http://a.ns.svc:2382",
            "tls.crt": b"",
            "tls.key": b"",
        }
