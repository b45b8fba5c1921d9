"""A replica is ready, and competes for the Lease, only after it has shown that it can watch."""

import asyncio
import shutil
import subprocess
import threading
from functools import partial
from pathlib import Path

import kopf
import pytest
from structlog.testing import capture_logs

from etcd_operator import main
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, LEASES
from etcd_operator.core.backoff import Backoff
from integration.api_server import ApiServer
from integration.faulty_proxy import Fault, FaultyProxy
from integration.operator_process import Start, start
from integration.running_operator import Run, RunningOperator, etcd_cluster, has_members, run
from integration.runtime.helpers import OPERATOR_RULES, proxy
from integration.support import MakeUser, grant, until

__all__ = ["proxy", "run", "start"]  # fixtures

#: Runs a command with a UID that has no account, and with the HOME that a container runtime then sets.
WITHOUT_ACCOUNT = ("unshare", "--map-user=1000680000", "env", "-uUSER", "-uLOGNAME", "-uLNAME", "-uUSERNAME", "HOME=/")
JOBS_UNWATCHED = 'cache_synced{kind="Job"} 0.0'


@pytest.fixture(autouse=True)
def short_trials(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(main, "TRIAL_BACKOFF", Backoff(minimum=1.0, maximum=8.0))


async def wait_for(running: RunningOperator, path: str, text: str) -> None:
    async def has_text() -> bool:
        return text in (await running.read(path))[1]

    await until(has_text, seconds=20)


async def assert_stands_aside(running: RunningOperator, kube: Kube, namespace: str, cause: str) -> None:
    await wait_for(running, "/readyz", cause)
    assert (await running.read("/readyz"))[0] == 503
    assert (await running.read("/healthz"))[0] == 200
    assert await kube.list(LEASES, namespace) == []


async def test_operator_needs_no_account(start: Start, kube: Kube, namespace: str, admin_kubeconfig: Path) -> None:
    if not shutil.which("unshare") or await asyncio.to_thread(subprocess.call, [*WITHOUT_ACCOUNT, "true"]) != 0:
        pytest.skip("needs user namespaces")
    await kube.apply(etcd_cluster(namespace, "a"))
    replica = await start(admin_kubeconfig, "integration.real_operator", wrapper=WITHOUT_ACCOUNT)

    async def has_status() -> bool:
        assert not replica.logged("watches.failed"), replica.log
        return "phase" in (await kube.get(ETCDCLUSTERS, namespace, "a") or {}).get("status", {})

    await until(has_status, seconds=60)


async def test_replica_whose_kopf_cannot_start_stands_aside(
    run: Run, kube: Kube, namespace: str, admin_kubeconfig: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kopf, "operator", partial(kopf.operator, clusterwide=True))  # Conflicts with `namespaces`.
    async with run(admin_kubeconfig, must_lead=False) as running:
        await assert_stands_aside(running, kube, namespace, "TypeError")
        await wait_for(running, "/metrics", JOBS_UNWATCHED)


@pytest.mark.parametrize("allowed", ["list", pytest.param("watch", marks=pytest.mark.slow)])
async def test_replica_stands_aside_until_it_may_list_and_watch_every_kind(
    run: Run, kube: Kube, namespace: str, make_user: MakeUser, allowed: str
) -> None:
    rules = [{**rule, "verbs": [allowed]} if rule["resources"] == ["jobs"] else rule for rule in OPERATOR_RULES]
    threads = set(threading.enumerate())

    async def has_one_watch_thread() -> bool:
        return [thread.name for thread in set(threading.enumerate()) - threads].count("watches") == 1

    async with run(await make_user(rules, name=namespace), must_lead=False, watch_namespaces=()) as running:
        await assert_stands_aside(running, kube, namespace, "Cannot watch jobs (HTTP 403).")
        await grant(kube, namespace, OPERATOR_RULES, None)
        await wait_for(running, "/readyz", "ok\n")
        await until(has_one_watch_thread)


async def test_namespace_without_permissions_does_not_stop_the_others(
    run: Run, kube: Kube, namespace: str, make_user: MakeUser
) -> None:
    kubeconfig = await make_user(OPERATOR_RULES, namespaces=[namespace])
    async with run(kubeconfig, watch_namespaces=("deleted", namespace)) as running:
        await kube.apply(etcd_cluster(namespace, "a"))
        await until(partial(has_members, kube, namespace, "a", 3))
        assert await running.read("/readyz") == (200, "ok\n")
        await wait_for(running, "/metrics", JOBS_UNWATCHED)


async def test_kind_that_the_api_server_cannot_serve_does_not_stop_the_others(
    run: Run, proxy: FaultyProxy, tmp_path: Path
) -> None:
    proxy.fault = lambda request: 500 if request.path.endswith("/jobs") else None
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await wait_for(running, "/metrics", 'cache_synced{kind="Pod"} 1.0')
        await wait_for(running, "/metrics", JOBS_UNWATCHED)


async def test_watch_that_fails_later_is_exported_and_restarts_nothing(
    run: Run, proxy: FaultyProxy, tmp_path: Path
) -> None:
    async with run(proxy.kubeconfig(tmp_path)) as running:
        await wait_for(running, "/metrics", 'cache_synced{kind="Job"} 1.0')
        proxy.fault = lambda request: 403 if request.path.endswith("/jobs") else None
        proxy.cut_watches()
        await wait_for(running, "/metrics", JOBS_UNWATCHED)
        assert await running.read("/healthz") == await running.read("/readyz") == (200, "ok\n")


async def test_standby_is_ready_and_keeps_no_watch(
    run: Run, kube: Kube, namespace: str, make_user: MakeUser, api_server: ApiServer
) -> None:
    metadata = {"namespace": namespace, "name": "external-etcd-operator"}
    spec = {"holderIdentity": "another", "leaseDurationSeconds": 600}
    await kube.create({"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": metadata, "spec": spec})
    threads = set(threading.enumerate())

    async def has_stopped_watching() -> bool:
        has_watched = any(record["verb"] == "watch" for record in api_server.audit(namespace))
        return has_watched and all(thread.name != "watches" for thread in set(threading.enumerate()) - threads)

    api_server.mark_audit()
    async with run(await make_user(OPERATOR_RULES, name=namespace), must_lead=False) as running:
        await wait_for(running, "/readyz", "ok\n")
        await until(has_stopped_watching, seconds=20)
        assert "cache_synced" not in (await running.read("/metrics"))[1]


async def test_replica_is_not_ready_before_it_has_read_the_lease(run: Run, proxy: FaultyProxy, tmp_path: Path) -> None:
    problems: list[list[str]] = []

    def deny_lease() -> Fault:
        problems.append(running.operator._readiness_problems())
        return 403

    proxy.fault = lambda request: 503
    async with run(proxy.kubeconfig(tmp_path), must_lead=False) as running:
        proxy.fault = lambda request: deny_lease() if "/leases" in request.path else None
        await wait_for(running, "/readyz", "Cannot read or update Lease")
    assert problems[0]


@pytest.mark.parametrize(("fault", "cause"), [(401, "401"), (403, "403"), ("drop", "disconnected"), ("TLS", "SSL")])
async def test_failed_discovery_is_logged_with_its_cause(
    run: Run, proxy: FaultyProxy, kube: Kube, namespace: str, tmp_path: Path, fault: Fault, cause: str
) -> None:
    proxy.fault = lambda request: fault
    kubeconfig = proxy.kubeconfig(tmp_path)
    if fault == "TLS":
        kubeconfig.write_text(kubeconfig.read_text().replace("http:", "https:"))
    with capture_logs() as lines:
        async with run(kubeconfig, must_lead=False) as running:
            await assert_stands_aside(running, kube, namespace, cause)
    assert {line["event"] for line in lines if cause in line.get("problem", "")} == {"operator.waiting_for_api_server"}
