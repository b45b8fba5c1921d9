"""The operator replaces expired CAs and the cluster keeps its data, even if the operator was down at expiry.

These tests add expiry to the simulator. Peer connections outlive it, because etcd checks certificates only on connect.
"""

import base64
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from typing import Any

import pytest

import model.simulator.etcd
import model.simulator.tls
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.core.pki.inspection import inspect, signed_by, split_bundle
from etcd_operator.core.pki.issuing import generate_ca
from model.simulator.etcd import Etcd, Process
from model.simulator.world import World
from support.manifests import secret_data

PAST_CA_EXPIRY = timedelta(days=3660)
Clock = Callable[[], datetime]


def valid(certificate: bytes, now: datetime) -> bool:
    info = inspect(certificate)
    return info.not_before <= now < info.not_after


class Connections:
    """Peer connections, which need valid certificates to open and then last until a process exits."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._established: dict[frozenset[int], tuple[Process, Process]] = {}

    def is_trusted(self, certificate: bytes, ca_bundle: bytes) -> bool:
        if not (certificate or ca_bundle):
            return True
        now = self.clock()
        valid_cas = [ca for ca in split_bundle(ca_bundle) if valid(ca, now)]
        return bool(certificate) and valid(certificate, now) and any(signed_by(certificate, ca) for ca in valid_cas)

    def heard(self, etcd: Etcd, process: Process) -> list[Process]:
        if etcd.processes.get(process.name) is not process or process.frozen:
            return []
        others = [peer for peer in etcd.processes.values() if peer.data.cluster_id == process.data.cluster_id]
        return [peer for peer in others if not peer.frozen and (peer is process or self._connected(process, peer))]

    def _connected(self, one: Process, other: Process) -> bool:
        pair = frozenset((id(one), id(other)))
        agree = self.is_trusted(one.shows_peers, other.trusts_peers_of)
        if pair not in self._established and agree and self.is_trusted(other.shows_peers, one.trusts_peers_of):
            self._established[pair] = (one, other)
        return pair in self._established


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    created = World()
    connections = Connections(lambda: created.now)
    monkeypatch.setattr(model.simulator.etcd, "is_trusted", connections.is_trusted)
    monkeypatch.setattr(model.simulator.tls, "is_trusted", connections.is_trusted)
    monkeypatch.setattr(Etcd, "heard", lambda etcd, process: connections.heard(etcd, process))
    yield created
    created.close()


def spec(**more: Any) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": 3, "tls": {"client": {"rotationGracePeriod": "5s"}}, **more})


def request_rotation(world: World, side: str) -> None:
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {f"externaletcd.io/rotate-{side}-ca": "now"}}})


def simulate_downtime(world: World, time: timedelta) -> None:
    """Advance the clock without reconciling, then restart the operator."""
    world.now += time
    world.operator.restart()


def assert_recovered(world: World) -> None:
    """Assert that the cluster accepts writes, both before and after a member restarts."""
    world.settle()
    assert world.write()
    world.delete("Pod", "a-1")
    world.settle()
    assert world.write()


def test_cluster_recovers_after_both_cas_expire(world: World) -> None:
    world.apply(spec())
    world.settle()
    simulate_downtime(world, PAST_CA_EXPIRY)
    assert_recovered(world)


@pytest.mark.parametrize(("expired", "other"), [("peer", "client"), ("client", "peer")])
def test_cluster_recovers_after_one_ca_expires(world: World, expired: str, other: str) -> None:
    world.apply(spec())
    world.settle()
    world.now += timedelta(days=400)
    request_rotation(world, other)
    world.settle()
    simulate_downtime(world, PAST_CA_EXPIRY - timedelta(days=400))
    assert_recovered(world)


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("side", ["peer", "client"])
@pytest.mark.parametrize("rounds", [2, 6, 10, 16, 24])
def test_cluster_recovers_if_ca_expires_during_rotation(world: World, side: str, rounds: int) -> None:
    world.apply(spec())
    world.settle()
    request_rotation(world, side)
    for _ in range(rounds):
        world.reconcile()
        world.tick()
    simulate_downtime(world, PAST_CA_EXPIRY)
    assert_recovered(world)


def test_cluster_recovers_after_expired_provided_ca_is_renewed(world: World) -> None:
    def provide_ca(days: int) -> None:
        world.delete("Secret", "our-ca")
        created = generate_ca("ours", world.now, timedelta(days=days))
        content = {"tls.crt": created.cert_pem, "tls.key": created.key_pem}
        data = {key: base64.b64encode(value).decode() for key, value in content.items()}
        world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}, "data": data})

    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}})
    provide_ca(100)
    world.apply(
        spec(tls={"client": {"mode": "Provided", "secretRef": {"name": "our-ca"}, "rotationGracePeriod": "5s"}})
    )
    world.settle()
    simulate_downtime(world, timedelta(days=101))
    for _ in range(10):
        world.tick()
        world.reconcile()
    assert world.has_condition_reason("InvalidCA")
    provide_ca(100)
    world.operator.restart()
    assert_recovered(world)


def test_fast_operator_clock_does_not_replace_the_ca(world: World) -> None:
    world.apply(spec())
    world.settle()
    before = secret_data(world.store.get("Secret", "a-peer-ca"))
    world.operator.clock_offset = PAST_CA_EXPIRY
    world.operator.restart()
    for _ in range(20):
        world.reconcile()
    assert secret_data(world.store.get("Secret", "a-peer-ca")) == before
    world.operator.clock_offset = timedelta()
    world.operator.restart()
    assert_recovered(world)


def test_in_memory_members_are_not_restarted_after_ca_expiry(world: World) -> None:
    """Only existing connections can still reach the data, but a restart would destroy it."""
    world.apply(spec(storage={"medium": "Memory", "size": "256Mi"}))
    world.settle()
    pods = {pod["metadata"]["uid"] for pod in world.store.all("Pod")}
    simulate_downtime(world, PAST_CA_EXPIRY)
    for _ in range(60):
        world.tick()
        world.reconcile()
    assert {pod["metadata"]["uid"] for pod in world.store.all("Pod")} == pods
