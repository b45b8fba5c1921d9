"""Tests that the runtime recovers from API errors, broken or expired watches, and API server restarts."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import CONFIGMAPS, ETCDCLUSTERS
from integration.api_server import ApiServer
from integration.faulty_proxy import Fault, FaultyProxy, random_faults
from integration.running_operator import Run, RunningOperator, etcd_cluster, has_members, run
from integration.runtime.helpers import proxy
from integration.support import until

pytestmark = pytest.mark.merge

__all__ = ["proxy", "run"]  # fixtures

WATCH_COUNT = 8


def exempt_leases(fault: Callable[[web.Request], Fault]) -> Callable[[web.Request], Fault]:
    """Exempt Lease requests from faults, because a long disruption of leader election stops the operator by design."""
    return lambda request: None if "/leases/" in request.path else fault(request)


@pytest.mark.slow
async def test_operator_converges_despite_random_api_errors(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        proxy.fault = exempt_leases(random_faults(0.4, 409, 429, 500, 503, "drop", "lose"))
        kinds, iterations = {"409", "429", "500", "503", "drop", "lose"}, 0
        # Faults are random. Run at least five iterations, and continue until all kinds and over 300 faults occurred.
        while iterations < 5 or set(proxy.fault_counts) != kinds or sum(proxy.fault_counts.values()) <= 300:
            iterations += 1
            assert iterations <= 20, proxy.fault_counts
            members = (1, 3, 5, 7)[iterations % 4]
            for number in range(20):
                await kube.apply(etcd_cluster(namespace, f"c{number}", members))
            proxy.cut_watches()
            for number in range(20):
                await until(partial(has_members, kube, namespace, f"c{number}", members), seconds=30)
        proxy.fault = lambda request: None
        await assert_reconciles(running, kube, namespace)


async def test_object_deleted_during_watch_expiry_is_recreated(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await assert_reconciles(running, kube, namespace)
        await wait_for_watches(proxy)
        # While requests are dropped, delete an owned object and a cluster, and create another cluster.
        proxy.fault = exempt_leases(lambda request: "drop")
        await proxy.expire_watches()
        await kube.apply(etcd_cluster(namespace, "vanishing"))
        await kube.delete(ETCDCLUSTERS, namespace, "vanishing")
        await kube.delete(CONFIGMAPS, namespace, "works-toy")
        await kube.apply(etcd_cluster(namespace, "newcomer"))
        before = running.toy.count(f"{namespace}/works")
        proxy.fault = lambda request: None
        await until(partial(has_members, kube, namespace, "newcomer", 3), seconds=15)
        await until(partial(has_members, kube, namespace, "works", 3), seconds=15)
        assert running.toy.count(f"{namespace}/works") > before


async def test_cluster_deleted_during_watch_expiry_is_reconciled(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await assert_reconciles(running, kube, namespace)
        await wait_for_watches(proxy)
        proxy.fault = exempt_leases(lambda request: "drop")
        await proxy.expire_watches()
        await kube.delete(ETCDCLUSTERS, namespace, "works")
        before = running.toy.count(f"{namespace}/works")
        proxy.fault = lambda request: None

        async def was_reconciled() -> bool:
            return running.toy.count(f"{namespace}/works") > before

        await until(was_reconciled, seconds=15)


@pytest.mark.slow
async def test_watches_restart_after_a_fatal_kopf_error(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await assert_reconciles(running, kube, namespace)
        for _ in range(2):
            await wait_for_watches(proxy)
            assert await proxy.fail_watches() >= WATCH_COUNT
            await assert_reconciles(running, kube, namespace)


async def test_unauthorized_requests_are_retried_without_a_tight_loop(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await assert_reconciles(running, kube, namespace)
        proxy.fault = exempt_leases(lambda request: 401)
        proxy.cut_watches()
        await asyncio.sleep(3)
        assert proxy.fault_counts["401"] < 200, "retries must back off"
        proxy.fault = lambda request: None
        await assert_reconciles(running, kube, namespace)


async def test_operator_survives_api_server_restarts(
    run: Run, kube: Kube, namespace: str, api_server: ApiServer, admin_kubeconfig: Path
) -> None:
    # The Lease must outlast the restart even on a slow machine, because losing it stops the operator.
    async with run(admin_kubeconfig, lease_duration_seconds=300) as running:
        await assert_reconciles(running, kube, namespace)
        for kill in (False, True):
            await asyncio.to_thread(api_server.stop, kill=kill)
            await asyncio.to_thread(api_server.start)
            await assert_reconciles(running, kube, namespace)


async def assert_reconciles(running: RunningOperator, kube: Kube, namespace: str) -> None:
    """Assert that changes to a cluster and to its owned object are reconciled. Leaves a three-member cluster."""
    for members in (5, 3):
        await kube.apply(etcd_cluster(namespace, "works", members))
        await until(partial(has_members, kube, namespace, "works", members), seconds=30)
    await assert_watches_deliver_events(kube, namespace)
    assert (await running.read("/healthz"))[0] == 200
    assert (await running.read("/readyz"))[0] == 200


async def assert_watches_deliver_events(kube: Kube, namespace: str) -> None:
    """Assert that a deleted object is recreated within seconds, by a watch event and not by the periodic resync."""
    await kube.delete(CONFIGMAPS, namespace, "works-toy")
    await until(partial(has_members, kube, namespace, "works", 3), seconds=20)


async def wait_for_watches(proxy: FaultyProxy) -> None:
    """Wait until all of the operator's watches are open."""

    async def all_open() -> bool:
        return proxy.open_watches >= WATCH_COUNT

    await until(all_open)
