"""Tests leader election, failover time and separate installations with two operator processes."""

import asyncio
import signal
import time
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, LEASES, STATEFULSETS
from integration.api_server import ApiServer
from integration.faulty_proxy import FaultyProxy
from integration.operator_process import Replica, Start, start
from integration.running_operator import etcd_cluster, has_members
from integration.support import MakeUser, until

pytestmark = pytest.mark.merge

__all__ = ["start"]  # a fixture


async def two_replicas(start: Start, kubeconfig: Path, kube: Kube, namespace: str) -> tuple[Replica, Replica]:
    """Start and return a leader that has already reconciled, and a standby."""
    leader = await start(kubeconfig)
    await leader.waits("election.leading")
    await kube.apply(etcd_cluster(namespace, "a"))
    await until(lambda: has_members(kube, namespace, "a", 3))
    standby = await start(kubeconfig)
    await standby.waits("election.standby")
    assert not standby.reconciles
    return leader, standby


async def first_reconcile(replica: Replica, *, seconds: float) -> float:
    """Wait for the replica's first reconcile, and return its Unix timestamp."""

    async def acts() -> bool:
        return bool(replica.reconciles)

    await until(acts, seconds=seconds, every=0.01)
    return float(replica.reconciles[0]["at"])


async def test_graceful_stop_fails_over_before_the_lease_expires(
    start: Start, admin_kubeconfig: Path, kube: Kube, namespace: str
) -> None:
    leader, standby = await two_replicas(start, admin_kubeconfig, kube, namespace)
    await kube.apply(etcd_cluster(namespace, "slow-a"))  # A reconcile that hangs must not prevent the failover.

    async def in_flight() -> bool:
        return bool(leader.reconciles[-1]["key"].endswith("slow-a"))

    await until(in_flight)
    ending = asyncio.create_task(leader.end(signal.SIGTERM))
    await first_reconcile(standby, seconds=10)  # A Lease that is not released lasts at least 24 more seconds.
    assert await ending == 0
    assert leader.logged("election.released")
    assert max(record["at"] for record in leader.reconciles) < standby.reconciles[0]["at"]


async def test_a_killed_leader_is_replaced_when_its_lease_expires(
    start: Start, admin_kubeconfig: Path, kube: Kube, namespace: str
) -> None:
    leader, standby = await two_replicas(start, admin_kubeconfig, kube, namespace)
    signaled_at = time.time()
    await leader.end(signal.SIGKILL)
    failover_seconds = await first_reconcile(standby, seconds=50) - signaled_at
    assert 20.0 < failover_seconds < 40.0
    await kube.apply(etcd_cluster(namespace, "a", 5))
    await until(lambda: has_members(kube, namespace, "a", 5), seconds=3)


async def test_suspended_leader_resumes_as_standby(
    start: Start, admin_kubeconfig: Path, kube: Kube, namespace: str
) -> None:
    short = {"LEASE_DURATION_SECONDS": "4"}
    leader = await start(admin_kubeconfig, **short)
    await leader.waits("election.leading")
    await kube.apply(etcd_cluster(namespace, "busy-a"))
    await first_reconcile(leader, seconds=10)
    standby = await start(admin_kubeconfig, **short)
    await standby.waits("election.standby")
    leader.process.send_signal(signal.SIGSTOP)
    await first_reconcile(standby, seconds=20)
    # Change the cluster while the old leader is suspended. It must not act on the change when it resumes.
    await kube.apply(etcd_cluster(namespace, "busy-a", 5))
    await until(lambda: has_members(kube, namespace, "busy-a", 5), seconds=5)
    leader.process.send_signal(signal.SIGCONT)
    await leader.waits("election.standby", seconds=10)
    assert leader.logged("operator.leadership_lost") == 1
    lease = await kube.get(LEASES, namespace, "external-etcd-operator")
    assert lease is not None
    assert lease["spec"]["holderIdentity"].startswith("operator-1")


async def test_leader_regains_the_lease_after_an_api_server_outage(
    start: Start, api_server: Any, tmp_path: Path, kube: Kube, namespace: str
) -> None:
    """The process must not exit, because Kubernetes would restart it with an increasing backoff."""
    async with FaultyProxy(api_server.url, api_server.tls()) as proxy:
        leader = await start(proxy.kubeconfig(tmp_path), LEASE_DURATION_SECONDS="4")
        await leader.waits("election.leading")
        proxy.fault = lambda request: 503
        await leader.waits("operator.leadership_lost", seconds=4)
        await leader.waits("operator.waiting_for_api_server", seconds=20)
        proxy.fault = lambda request: None
        await leader.waits("election.leading", times=2, seconds=20)
        await kube.apply(etcd_cluster(namespace, "a"))
        await until(lambda: has_members(kube, namespace, "a", 3))
        assert leader.process.returncode is None


async def test_standby_and_leader_exit_with_zero_on_graceful_stop(
    start: Start, admin_kubeconfig: Path, kube: Kube, namespace: str
) -> None:
    leader, standby = await two_replicas(start, admin_kubeconfig, kube, namespace)
    assert await standby.end(signal.SIGTERM) == 0
    assert await leader.end(signal.SIGINT) == 0


async def test_installations_with_different_namespaces_do_not_interfere(
    start: Start, api_server: ApiServer, make_user: MakeUser, kube: Kube, namespace: str
) -> None:
    """Both may write everywhere, so that RBAC hides nothing. Each user has the name of its watched namespace."""

    async def install(team: str) -> Replica:
        home = f"{team}-operator"
        for name in (team, home):
            await kube.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        await kube.create(etcd_cluster(team, "existing"))
        replica: Replica = await start(
            await make_user([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}], name=team),
            "integration.real_operator",
            WATCH_NAMESPACES=team,
            LEASE_NAMESPACE=home,
            POD_NAMESPACE=home,
            CLUSTER_DOMAIN="cluster.local",
            AGENT_IMAGE="operator:1",
        )
        await replica.waits("election.leading", seconds=60)
        return replica

    async def is_served(team: str, name: str) -> bool:
        return await kube.get(STATEFULSETS, team, name) is not None

    red, blue = f"{namespace}-red", f"{namespace}-blue"
    api_server.mark_audit()
    red_operator, blue_operator = await asyncio.gather(install(red), install(blue))
    await until(lambda: is_served(red, "existing"))
    await until(lambda: is_served(blue, "existing"))

    assert await red_operator.end(signal.SIGTERM) == 0
    unmanaged = await kube.create(etcd_cluster(red, "new"))
    await kube.create(etcd_cluster(blue, "new"))
    await until(lambda: is_served(blue, "new"))
    assert await blue_operator.end(signal.SIGTERM) == 0

    for team in (red, blue):
        writes = [record for record in api_server.audit(team) if record["verb"] not in ("get", "list", "watch")]
        assert {record["objectRef"].get("namespace") for record in writes} == {team, f"{team}-operator"}
    assert await kube.get(ETCDCLUSTERS, red, "new") == unmanaged
    assert not blue_operator.logged("operator.leadership_lost")
