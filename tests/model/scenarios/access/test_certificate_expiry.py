"""Authorities that expired: another one takes their place and the etcd is back, with its data, whoever looked or not.

Here certificates have an end, and connections between members outlive it: etcd checks them only when it connects.
"""

import base64
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from typing import Any

import pytest

import model.simulator.etcd
import model.simulator.tls
from etcd_operator.api import EtcdClusterSpec
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import inspect, new_authority, signed_by, split_bundle
from model.simulator.etcd import Etcd, Process
from model.simulator.world import World

LONG = timedelta(days=3660)
Clock = Callable[[], datetime]


def valid(certificate: bytes, now: datetime) -> bool:
    info = inspect(certificate)
    return info.not_before <= now < info.not_after


class Connections:
    """Who hears whom, with certificates that end, and connections that stand until a process does."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._standing: dict[frozenset[int], tuple[Process, Process]] = {}

    def is_trusted(self, certificate: bytes, authorities: bytes) -> bool:
        if not (certificate or authorities):
            return True
        now = self.clock()
        by = [each for each in split_bundle(authorities) if valid(each, now)]
        return bool(certificate) and valid(certificate, now) and any(signed_by(certificate, each) for each in by)

    def heard(self, etcd: Etcd, process: Process) -> list[Process]:
        if etcd.processes.get(process.name) is not process or process.frozen:
            return []
        others = [each for each in etcd.processes.values() if each.data.cluster_id == process.data.cluster_id]
        return [each for each in others if not each.frozen and (each is process or self._connected(process, each))]

    def _connected(self, one: Process, other: Process) -> bool:
        pair = frozenset((id(one), id(other)))
        agree = self.is_trusted(one.shows_peers, other.trusts_peers_of)
        if pair not in self._standing and agree and self.is_trusted(other.shows_peers, one.trusts_peers_of):
            self._standing[pair] = (one, other)
        return pair in self._standing


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    made = World()
    connections = Connections(lambda: made.now)
    monkeypatch.setattr(model.simulator.etcd, "is_trusted", connections.is_trusted)
    monkeypatch.setattr(model.simulator.tls, "is_trusted", connections.is_trusted)
    monkeypatch.setattr(Etcd, "heard", lambda etcd, process: connections.heard(etcd, process))
    yield made
    made.close()


def spec(**more: Any) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": 3, "tls": {"client": {"rotationGrace": "5s"}}, **more})


def ask(world: World, side: str) -> None:
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {f"externaletcd.io/rotate-{side}": "now"}}})


def pass_by(world: World, time: timedelta) -> None:
    """Time in which nobody looks; the operator is another process afterwards."""
    world.now += time
    world.operator.restart()


def check_back(world: World) -> None:
    """It serves as before, and goes on to when a member restarts."""
    world.settle()
    assert world.write()
    world.delete("Pod", "a-1")
    world.settle()
    assert world.write()


def test_an_etcd_that_outlived_its_authorities_comes_back(world: World) -> None:
    world.apply(spec())
    world.settle()
    pass_by(world, LONG)
    check_back(world)


@pytest.mark.parametrize(("expired", "other"), [("peer", "client"), ("client", "peer")])
def test_one_authority_expires_alone(world: World, expired: str, other: str) -> None:
    world.apply(spec())
    world.settle()
    world.now += timedelta(days=400)
    ask(world, other)
    world.settle()
    pass_by(world, LONG - timedelta(days=400))
    check_back(world)


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("side", ["peer", "client"])
@pytest.mark.parametrize("rounds", [2, 6, 10, 16, 24])
def test_an_authority_expires_while_it_is_rotated(world: World, side: str, rounds: int) -> None:
    world.apply(spec())
    world.settle()
    ask(world, side)
    for _ in range(rounds):
        world.round()
        world.tick()
    pass_by(world, LONG)
    check_back(world)


def test_the_users_authority_expires_and_is_renewed_late(world: World) -> None:
    def keep(days: int) -> None:
        world.delete("Secret", "our-ca")
        made = new_authority("ours", world.now, timedelta(days=days))
        content = {"tls.crt": made.cert_pem, "tls.key": made.key_pem}
        data = {key: base64.b64encode(value).decode() for key, value in content.items()}
        world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}, "data": data})

    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "our-ca"}})
    keep(100)
    world.apply(spec(tls={"client": {"mode": "Provided", "secretRef": {"name": "our-ca"}, "rotationGrace": "5s"}}))
    world.settle()
    pass_by(world, timedelta(days=101))
    for _ in range(10):
        world.tick()
        world.round()
    assert world.told("AuthorityRefused")
    keep(100)
    world.operator.restart()
    check_back(world)


def test_an_operator_whose_clock_is_ahead_replaces_nothing(world: World) -> None:
    world.apply(spec())
    world.settle()
    before = secret_data(world.store.get("Secret", "a-peer-ca"))
    right = world.now
    world.operator.restart()
    world.now += LONG
    for _ in range(20):
        world.operator.kube.server_time = right
        world.round()
    assert secret_data(world.store.get("Secret", "a-peer-ca")) == before
    world.now = right
    world.operator.restart()
    check_back(world)


def test_data_in_memory_is_not_thrown_away(world: World) -> None:
    """Nobody can get at it any more but those who are connected; a restart would be the end of it."""
    world.apply(spec(storage={"medium": "Memory", "size": "256Mi"}))
    world.settle()
    pods = {pod["metadata"]["uid"] for pod in world.store.all("Pod")}
    pass_by(world, LONG)
    for _ in range(60):
        world.tick()
        world.round()
    assert {pod["metadata"]["uid"] for pod in world.store.all("Pod")} == pods
