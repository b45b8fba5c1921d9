"""HAProxy provides one address, balances connections across members, and needs no reload when members change."""

import asyncio
import base64
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from pathlib import Path

import aiohttp
import pytest
import requests

from devtools.endpoints import Endpoints
from devtools.writers import WRITE_TIMEOUT_SECONDS
from e2e.framework.cluster import Etcd, Manifest
from e2e.framework.faults import FaultContext, block_peer_traffic
from e2e.framework.proxies import (
    PROXIES,
    PROXY,
    containers,
    proxies,
    sessions,
    wait_members,
    wait_proxies,
    wait_service_selects,
    wait_serving,
)
from e2e.framework.watches import Watches
from e2e.framework.writers import run_writers
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.merge

#: Number of idle watches, each with its own connection, and their timeout.
WATCHES, WATCH_TIMEOUT = 1000, aiohttp.ClientTimeout(total=300)


@pytest.fixture(scope="module")
def shared_spec() -> Manifest:
    return {"proxy": PROXY}


@pytest.fixture
def front(shared: Etcd) -> Etcd:
    """The shared cluster, with two proxies in front of its three members."""
    wait_serving(shared)
    return shared


def test_connections_are_balanced_across_members(front: Etcd) -> None:
    before = sessions(front)
    assert len(before) == 6
    for _ in range(18):
        assert front.read("kept") == "yes"
    new_sessions = [after - earlier for earlier, after in zip(before, sessions(front), strict=True)]
    assert sum(new_sessions) >= 18
    by_proxy = (new_sessions[:3], new_sessions[3:])
    assert all(max(item) - min(item) <= 1 for item in by_proxy), new_sessions


def test_proxy_serves_prometheus_metrics(front: Etcd) -> None:
    pod = next(iter(proxies(front).values()))
    text = requests.get(f"http://{pod['status']['podIP']}:9000/metrics", timeout=5).text
    assert 'haproxy_backend_active_servers{proxy="members"} 3' in text


@pytest.mark.slow
def test_connections_to_remaining_members_survive_scaling(front: Etcd, tmp_path: Path) -> None:
    before = containers(front)
    addresses = [pod["status"]["podIP"] for pod in proxies(front).values()]

    async def watch_meanwhile() -> Watches:
        watches = Watches(front, "staying", tmp_path)
        async with aiohttp.ClientSession(timeout=WATCH_TIMEOUT) as session:
            running = [asyncio.create_task(watches.watch(session, address)) for address in addresses * 3]
            await wait_watches_opened(watches, len(running))
            await asyncio.to_thread(scale_up_and_down, front)
            await asyncio.to_thread(front.put, "staying", "yes")
            await asyncio.gather(*running)
        return watches

    watches = asyncio.run(watch_meanwhile())
    assert (watches.opened, watches.events_received) == (6, 6)
    assert containers(front) == before


def scale_up_and_down(etcd: Etcd) -> None:
    """Scale to five members and back to three."""
    for count in (5, 3):
        etcd.apply(members=count, proxy=PROXY)
        etcd.wait_reconciled()
        wait_members(etcd, count)


def test_partitioned_member_gets_no_connections(front: Etcd, local: LocalCluster) -> None:
    """The member runs and clients can reach it, but it has no quorum."""
    pod = front.pods()["a-2"]
    endpoints = Endpoints(cluster=front.cluster, namespace=front.namespace, name=front.name)
    with block_peer_traffic(FaultContext(etcd=front, local=local, endpoints=endpoints), pod):
        wait_members(front, 2)
        before = sessions(front)
        assert [front.read("kept") for _ in range(12)] == ["yes"] * 12
        assert sum(sessions(front)) - sum(before) >= 12
    wait_members(front, 3)


@pytest.mark.slow
def test_rolling_restart_causes_few_client_errors(front: Etcd) -> None:
    """etcd's graceful shutdown finishes in-flight requests, and new connections go to the other members."""
    before = {proxy: count_drains(front, proxy) for proxy in proxies(front)}
    with run_writers(front, application="etcd-proxy") as writers, ThreadPoolExecutor(1) as executor:
        restarted = threading.Event()
        arrivals = executor.submit(lambda: asyncio.run(read_over_new_connections(front, restarted)))
        try:
            front.patch({"spec": {"options": {"snapshotCount": 5000}}})
            front.wait_reconciled()
        finally:
            restarted.set()
        outcomes = arrivals.result()
        served = outcomes.pop("served")
        # Elections on a starved machine can take so long that for a moment no member is ready.
        assert served > 50
        assert outcomes.total() < served / 20, (served, outcomes)
    writers.check_each()
    assert {proxy: count_drains(front, proxy) - before[proxy] for proxy in before} == dict.fromkeys(before, 3)


def count_drains(etcd: Etcd, proxy: str) -> int:
    """Count how often a proxy was instructed to drain a member. Its health checks may have undone a drain since."""
    output = etcd.cluster.kubectl("-n", etcd.namespace, "logs", proxy, "--tail=-1")
    count, out = 0, set[str]()
    for server, what in re.findall(r"Server members/(\w+) (.* is UP/READY|is stopping, changed from Web)", output):
        if what.startswith("is stopping"):
            count += server not in out
            out.add(server)
        else:
            out.discard(server)
    return count


async def read_over_new_connections(etcd: Etcd, stop: threading.Event) -> Counter[str]:
    """Read a key over new connections through the proxies until stopped. Count outcomes: `served` or the error."""
    ends = Endpoints(cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name, application="etcd-proxy").read()
    outcomes = Counter[str]()
    for end in cycle(ends.values()):
        if stop.is_set():
            break
        try:
            async with EtcdClient() as client:
                value = await client.get(end, b"kept", timeout=10 * etcd.cluster.timeout_factor())
            outcomes["served" if value == b"yes" else f"wrong value {value!r}"] += 1
        except EtcdError as error:
            outcomes[str(error)] += 1
    return outcomes


@pytest.mark.slow
def test_certificate_covers_node_port_addresses(front: Etcd, local: LocalCluster, tmp_path: Path) -> None:
    """Uses etcd's JSON gateway, as curl would. The requests must be balanced across the members."""
    front.apply(members=3, proxy={**PROXY, "service": {"type": "NodePort"}})
    service = front.cluster.wait_for_one(
        lambda observed: all("nodePort" in port for port in observed["spec"]["ports"]), "services", front.namespace, "a"
    )
    port = next(port["nodePort"] for port in service["spec"]["ports"] if port["name"] == "http")
    client = gateway_client(front, tmp_path)
    deadline = time.monotonic() + 120  # The kubelet updates mounted Secrets with a delay.
    for node in local.nodes:
        gateway = f"https://{node.address}:{port}/v3/kv"
        while not verifies(client, gateway):
            assert time.monotonic() < deadline, f"no certificate for {node.address}"
            time.sleep(0.5)
        key, value = base64.b64encode(b"from/outside").decode(), base64.b64encode(node.name.encode()).decode()
        client.post(f"{gateway}/put", json={"key": key, "value": value}, timeout=5).raise_for_status()
        body = client.post(f"{gateway}/range", json={"key": key}, timeout=5).json()
        assert [item["value"] for item in body["kvs"]] == [value]
    before = sessions(front, "members-http")
    for _ in range(90):
        client.post(f"{gateway}/range", json={"key": key}, timeout=5).raise_for_status()
    new_sessions = [after - earlier for earlier, after in zip(before, sessions(front, "members-http"), strict=True)]
    assert sum(new_sessions) == 90
    assert all(max(item) - min(item) <= 1 for item in (new_sessions[:3], new_sessions[3:])), new_sessions
    front.apply(members=3, proxy=PROXY)
    front.cluster.wait_for_one(
        lambda observed: observed["spec"]["type"] == "ClusterIP", "services", front.namespace, "a", what="no node port"
    )
    front.wait_reconciled()


def gateway_client(etcd: Etcd, folder: Path) -> requests.Session:
    """Build a JSON gateway client that uses the client Secret and opens a new connection for each request."""
    for name, content in etcd.secret("client").items():
        (folder / name).write_bytes(content)
    client = requests.Session()
    client.trust_env = False  # A CA bundle from the environment would override ours.
    client.verify, client.cert = str(folder / "ca.crt"), (str(folder / "tls.crt"), str(folder / "tls.key"))
    client.headers["Connection"] = "close"
    return client


def verifies(client: requests.Session, gateway: str) -> bool:
    """Whether TLS verification for this address succeeds on enough requests to reach every member."""
    try:
        for _ in range(6):
            client.post(f"{gateway}/range", json={"key": "AA=="}, timeout=5).raise_for_status()
    except requests.ConnectionError:
        return False
    return True


@pytest.mark.slow
def test_clients_tolerate_loss_of_one_proxy(front: Etcd) -> None:
    victim = next(iter(proxies(front)))
    with run_writers(front, application="etcd-proxy") as writers:
        front.cluster.delete("pods", front.namespace, victim, gracePeriodSeconds=0)
        front.put("without", "one")
        wait_proxies(front, ready=2)
    writers.check()
    # Only writes in flight through the killed proxy may fail. The client then switches to another proxy.
    assert (
        sum(writers.error_counts.values()) < WRITE_TIMEOUT_SECONDS / writers.interval_seconds * writers.timeout_factor
    ), writers.error_counts
    assert victim not in proxies(front)


@pytest.mark.slow
def test_thousand_watches_reconnect_after_proxy_is_killed(front: Etcd, tmp_path: Path) -> None:
    victim, other = proxies(front).values()
    first, second = victim["status"]["podIP"], other["status"]["podIP"]

    async def lose_the_proxy() -> Watches:
        watches = Watches(front, "idle", tmp_path)
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), timeout=WATCH_TIMEOUT) as session:
            running = [asyncio.create_task(watches.watch(session, first, second)) for _ in range(WATCHES)]
            await wait_watches_opened(watches, WATCHES)
            front.cluster.delete("pods", front.namespace, victim["metadata"]["name"], gracePeriodSeconds=0)
            await wait_watches_opened(watches, 2 * WATCHES)
            await asyncio.to_thread(front.put, "idle", "no more")
            await asyncio.gather(*running)
        return watches

    watches = asyncio.run(lose_the_proxy())
    assert (watches.opened, watches.failed, watches.events_received) == (2 * WATCHES, 0, WATCHES)
    wait_proxies(front, ready=2)


async def wait_watches_opened(watches: Watches, opened: int) -> None:
    """Poll until at least `opened` watches have been opened."""
    async with asyncio.timeout(120):
        while watches.opened < opened:
            assert not watches.failed, f"{watches.failed} watches could not be opened"
            await asyncio.sleep(0.1)


@pytest.mark.slow
def test_invalid_proxy_image_is_reported_without_outage(front: Etcd) -> None:
    front.apply(members=3, proxy={**PROXY, "image": "registry.invalid/haproxy:1"})
    text = front.wait_condition("ProxiesUnhealthy", "cannot pull image registry.invalid/haproxy:1", timeout=60)
    assert "2 of 2 proxies are ready" in text
    front.put("meanwhile", "written")
    front.apply(members=3, proxy=PROXY)
    wait_proxies(front, ready=2)
    front.wait(
        lambda observed: "ProxiesUnhealthy" not in str(observed["status"]),
        what="the problem is no longer reported",
        timeout=30,
    )


@pytest.mark.slow
@pytest.mark.usefixtures("discard_shared")
def test_disabling_proxy_deletes_its_objects(front: Etcd) -> None:
    address = front.cluster.get("services", front.namespace, "a")
    front.apply(members=3, proxy={"enabled": False})
    wait_service_selects(front, "etcd")
    front.cluster.wait_until_gone("pods", front.namespace, labels=PROXIES, timeout=90)
    for plural, name in (
        ("deployments", "a-proxy"),
        ("configmaps", "a-proxy"),
        ("secrets", "a-proxy"),
        ("poddisruptionbudgets", "a-proxy"),
        ("networkpolicies", "a-proxy"),
        ("services", "a-members"),
    ):
        front.cluster.wait_until_gone(plural, front.namespace, name=name, timeout=30)
    assert front.read("kept") == "yes"
    now = front.cluster.get("services", front.namespace, "a")
    assert address is not None
    assert now is not None
    assert now["spec"]["clusterIP"] == address["spec"]["clusterIP"]
