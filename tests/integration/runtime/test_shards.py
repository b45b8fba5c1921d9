"""Tests with several operator processes that no two shards act on one cluster."""

import asyncio
import json
import random
import signal
import time
from collections.abc import AsyncIterator, Sequence
from itertools import combinations
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml

from devtools.project import DEPLOY
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDCLUSTERS, EVENTS, LEASES, OWN_KINDS
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.shards import ShardAssignment
from integration.api_server import ApiServer
from integration.faulty_proxy import FaultyProxy
from integration.operator_process import Replica, Start, start
from integration.running_operator import etcd_cluster
from integration.support import until

__all__ = ["start"]  # a fixture

pytestmark = pytest.mark.slow

LEASE_SECONDS = 4
#: Long enough for a takeover, if the other shard considered one possible.
TAKEOVER_SECONDS = 2 * LEASE_SECONDS + 3
A = {"name": "a", "selector": {"matchLabels": {"shard": "a"}}}
B = {"name": "b", "selector": {"matchLabels": {"shard": "b"}}}


class Shards:
    """Starts shards, and changes and inspects the cluster `sample` and its backup."""

    def __init__(self, start: Start, kubeconfig: Path, kube: Kube, namespace: str) -> None:
        self._start = start
        self._kubeconfig = kubeconfig
        self.kube = kube
        self.namespace = namespace
        self.replicas: list[Replica] = []

    async def start(
        self,
        name: str,
        shards: Sequence[Manifest],
        *,
        kubeconfig: Path | None = None,
        module: str = "integration.toy_shard",
        **environment: str,
    ) -> Replica:
        settings = {"SHARD_NAME": name, "SHARDS": json.dumps(shards), "LEASE_DURATION_SECONDS": str(LEASE_SECONDS)}
        replica: Replica = await self._start(kubeconfig or self._kubeconfig, module, **{**settings, **environment})
        self.replicas.append(replica)
        await replica.waits("election.leading", seconds=60)
        return replica

    async def create(self, sample: str) -> Manifest:
        *_, manifest = yaml.safe_load_all((DEPLOY / "samples" / f"{sample}.yaml").read_text())
        manifest["metadata"] = {"namespace": self.namespace, "name": "sample"}
        return await self.kube.create(manifest)

    async def label(self, shard: str | None) -> None:
        patch = {"metadata": {"labels": {"shard": shard}}}
        await self.kube.patch(ETCDCLUSTERS, self.namespace, "sample", patch)

    async def read(self, kind: str = "EtcdCluster") -> Manifest:
        raw = await self.kube.get(OWN_KINDS[kind], self.namespace, "sample")
        assert raw is not None
        return raw

    async def wait_for_assignment(self, assignment: ShardAssignment, *kinds: str) -> None:
        async def has_assignment() -> bool:
            return {ShardAssignment.of(await self.read(kind)) for kind in kinds or ("EtcdCluster",)} == {assignment}

        await until(has_assignment, seconds=40)

    async def wait_until_acts(self, replica: Replica) -> None:
        """Wait until the replica reconciles both the cluster and the backup."""
        since = time.time()

        async def acts() -> bool:
            return len({step["kind"] for step in replica.reconciles if step["started_at"] > since}) == 2

        await until(acts, seconds=40)

    def assert_exclusive(self) -> None:
        """Fail if a process acted while a reconcile of another process had begun and had a step left."""
        for first, second in combinations(self.replicas, 2):
            for one in first.reconciles:
                for other in second.reconciles:
                    assert one["at"] < other["started_at"] or other["at"] < one["started_at"], (one, other)


@pytest.fixture
async def shards(start: Start, admin_kubeconfig: Path, kube: Kube, namespace: str) -> AsyncIterator[Shards]:
    """Yield the helper after creating the cluster and its backup. Afterward, check all that the shards did."""
    helper = Shards(start, admin_kubeconfig, kube, namespace)
    await kube.create(etcd_cluster(namespace, "sample"))
    await helper.create("etcdbackup-volume")
    yield helper
    for replica in helper.replicas:
        if replica.process.returncode is None:
            await replica.end(signal.SIGKILL)
    await kube.delete(ETCDBACKUPS, namespace, "sample")
    helper.assert_exclusive()


async def test_flapping_label(shards: Shards) -> None:
    default, a, b = await asyncio.gather(*(shards.start(name, [A, B]) for name in ("default", "a", "b")))
    draw = random.Random(1)
    for _ in range(40):
        await shards.label(draw.choice(["a", "b", None]))
        await asyncio.sleep(draw.choice([0.0, 0.02, 0.1, 0.3, 0.8]))
    for label, replica in (("a", a), ("b", b), ("unknown", default)):
        await shards.label(label)
        await shards.wait_until_acts(replica)
    assert "shard" not in (await shards.read())["status"]
    events = await shards.kube.list(EVENTS, shards.namespace)
    assert {event["reason"] for event in events} == {"ShardReleased", "ShardAcquired"}


async def test_shard_with_a_lagging_watch_keeps_the_cluster_until_it_releases_it(
    shards: Shards, api_server: ApiServer, tmp_path: Path
) -> None:
    async with FaultyProxy(api_server.url, api_server.tls()) as proxy:
        lagging = shards.start("default", [A], kubeconfig=proxy.kubeconfig(tmp_path))
        default, a = await asyncio.gather(lagging, shards.start("a", [A]))
        await shards.wait_until_acts(default)
        proxy.watches_flow.clear()
        await shards.label("a")
        await asyncio.sleep(TAKEOVER_SECONDS)
        assert not a.reconciles
        proxy.watches_flow.set()
        await shards.wait_until_acts(a)


@pytest.mark.parametrize("fault", ["suspended", "suspended-without-lease", "partitioned"])
async def test_takeover_from_a_shard_that_returns(
    shards: Shards, api_server: ApiServer, tmp_path: Path, fault: str
) -> None:
    async with FaultyProxy(api_server.url, api_server.tls()) as proxy:
        faulty = shards.start("default", [A], kubeconfig=proxy.kubeconfig(tmp_path))
        default, a = await asyncio.gather(faulty, shards.start("a", [A]))
        await shards.wait_until_acts(default)
        proxy.watches_flow.clear()
        if fault == "partitioned":
            proxy.fault = lambda request: "drop"
        else:
            default.process.send_signal(signal.SIGSTOP)
        if fault == "suspended-without-lease":
            await shards.kube.delete(LEASES, shards.namespace, "external-etcd-operator")
        await shards.label("a")
        await shards.wait_until_acts(a)
        proxy.fault = lambda request: None
        default.process.send_signal(signal.SIGCONT)
        await default.waits("election.leading", times=2, seconds=60)
        await shards.wait_until_acts(a)
        proxy.watches_flow.set()
        await shards.label(None)
        await shards.wait_until_acts(default)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
async def test_adding_and_removing_a_shard(shards: Shards, number: signal.Signals) -> None:
    await shards.label("a")
    unsharded, a = await asyncio.gather(shards.start("default", []), shards.start("a", [A]))
    # Both select the cluster, as in the middle of an upgrade of the release.
    await shards.wait_until_acts(unsharded)
    assert "status" not in await shards.read()
    await unsharded.end(signal.SIGTERM)
    await shards.wait_until_acts(a)

    unsharded = await shards.start("default", [])
    await shards.wait_until_acts(a)
    assert not unsharded.reconciles
    await a.end(number)
    await shards.wait_until_acts(unsharded)
    await shards.wait_for_assignment(ShardAssignment("default"), "EtcdCluster", "EtcdBackup")


async def test_real_controllers_follow_the_cluster(shards: Shards) -> None:
    async def exported_kinds(replica: Replica) -> set[str]:
        port = next(line["health_port"] for line in replica.log if line["event"] == "operator.starting")
        async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/metrics") as response:
            text = await response.text()
        return {kind for kind in OWN_KINDS if f'kind="{kind}",status=' in text}

    async def only_exporter_is(replica: Replica, other: Replica) -> bool:
        return await exported_kinds(replica) == set(OWN_KINDS) and not await exported_kinds(other)

    async def statuses_are_stable() -> bool:
        before = [(await shards.read(kind))["metadata"]["resourceVersion"] for kind in OWN_KINDS]
        writes = a.logged("status.updated")
        await asyncio.sleep(2)
        after = [(await shards.read(kind))["metadata"]["resourceVersion"] for kind in OWN_KINDS]
        return before == after and a.logged("status.updated") == writes

    for sample in ("etcdbackupschedule", "etcdrestore", "etcdkeyrestore", "apiserverbinding-hosted", "etcdmigration"):
        await shards.create(sample)
    real: dict[str, Any] = {"module": "integration.real_operator", "CLUSTER_DOMAIN": "cluster.local"}
    real |= {"AGENT_IMAGE": "operator:1", "LEASE_DURATION_SECONDS": "10"}
    default, a = await asyncio.gather(shards.start("default", [A], **real), shards.start("a", [A], **real))
    await until(lambda: only_exporter_is(default, a))
    assert not default.logged("shard.assignment_changed")

    await shards.label("a")
    await shards.wait_for_assignment(ShardAssignment("a"), *OWN_KINDS)
    await until(lambda: only_exporter_is(a, default))
    await until(statuses_are_stable)

    # A status update keeps the assignment, and so does a tool that replaces the object.
    cluster = await shards.read()
    await shards.kube.replace({**cluster, "spec": {**cluster["spec"], "paused": True}, "status": {}})

    async def is_paused() -> bool:
        return bool((await shards.read())["status"]["observedGeneration"] == 2)

    await until(is_paused)
    assert ShardAssignment.of(await shards.read()) == ShardAssignment("a")

    await shards.kube.delete(ETCDCLUSTERS, shards.namespace, "sample")
    dependents = set(OWN_KINDS) - {"EtcdCluster"}
    await shards.wait_for_assignment(ShardAssignment("default"), *dependents)
    for kind in dependents:
        await shards.kube.delete(OWN_KINDS[kind], shards.namespace, "sample")
