"""Tests the data comparison that precedes switching a node's API server, using two real etcd clusters with TLS."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from etcd_operator.agent.apiserver.switch import Switch
from etcd_operator.clients.etcd.keyspace import KEYS_PER_PAGE
from etcd_operator.core.apiserver.task import STATIC_POD_PATH, Result
from integration.agent.helpers import certificate
from integration.etcd_processes import LocalEtcd, local_etcd
from support.fakes.node import NEW_FLAGS, OLD_FLAGS, Node, key_counts, plan, pod


@pytest.fixture
async def current(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    folder = tmp_path / "current"
    folder.mkdir()
    async with local_etcd(folder) as etcd:
        await etcd.bootstrap(1)
        for number in range(3):
            await etcd.client.put(etcd.endpoint("m0"), f"/registry/pods/{number}".encode(), b"x")
        yield etcd


@pytest.fixture
async def target(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    folder = tmp_path / "target"
    folder.mkdir()
    async with local_etcd(folder) as etcd:
        await etcd.bootstrap(1)
        yield etcd


@pytest.fixture
def node(tmp_path: Path, current: LocalEtcd) -> Node:
    fake_node = Node(folder=tmp_path / "node")
    tls_files = certificate(current)
    for flag, file in (("etcd-cafile", "ca.crt"), ("etcd-certfile", "tls.crt"), ("etcd-keyfile", "tls.key")):
        fake_node.files.path(OLD_FLAGS[flag]).write_bytes(tls_files[file])
    fake_node.run_with(pod(old_flags(current)))
    return fake_node


def old_flags(current: LocalEtcd) -> dict[str, str]:
    return OLD_FLAGS | {"etcd-servers": current.members["m0"].client_url}


async def run_switch(node: Node, current: LocalEtcd, servers: str, tls_files: dict[str, bytes]) -> Result:
    task = plan(flags=NEW_FLAGS | {"etcd-servers": servers}, observed_flags=old_flags(current))
    run = Switch(task=task, certificate=tls_files, files=node.files, watch=node.watch).run
    return await asyncio.to_thread(run)


async def test_different_data_is_refused_with_key_counts(node: Node, current: LocalEtcd, target: LocalEtcd) -> None:
    original = node.manifest
    await target.client.put(target.endpoint("m0"), b"/registry/pods/0", b"x")
    result = await run_switch(node, current, target.members["m0"].client_url, certificate(target))
    assert (result.result, result.reason) == ("Refused", "DifferentData")
    assert key_counts(result.message) == [3, 1]
    assert node.files.read(STATIC_POD_PATH) == original


async def test_identical_data_in_another_cluster_is_refused_unless_writes_are_stopped(
    node: Node, current: LocalEtcd, target: LocalEtcd
) -> None:
    for number in range(3):
        await target.client.put(target.endpoint("m0"), f"/registry/pods/{number}".encode(), b"x")
    result = await run_switch(node, current, target.members["m0"].client_url, certificate(target))
    assert (result.result, result.reason) == ("Refused", "WritesNotStopped")


async def test_same_keys_with_a_stale_value_count_as_different_data(
    node: Node, current: LocalEtcd, target: LocalEtcd
) -> None:
    for number, value in enumerate((b"x", b"older", b"x")):
        await target.client.put(target.endpoint("m0"), f"/registry/pods/{number}".encode(), value)
    result = await run_switch(node, current, target.members["m0"].client_url, certificate(target))
    assert result.reason == "DifferentData"
    assert key_counts(result.message) == [3, 3]


async def test_comparison_covers_all_pages(node: Node, current: LocalEtcd, target: LocalEtcd) -> None:
    keys = [f"/registry/pods/{number:04}".encode() for number in range(KEYS_PER_PAGE + 1)]
    for etcd in (current, target):
        for number in range(3):
            await etcd.client.put(etcd.endpoint("m0"), f"/registry/pods/{number}".encode(), b"x")
        await asyncio.gather(*(etcd.client.put(etcd.endpoint("m0"), key, b"x") for key in keys))
    server = target.members["m0"].client_url
    assert (await run_switch(node, current, server, certificate(target))).reason == "RevisionTooLow"
    await target.client.put(target.endpoint("m0"), b"/registry/pods/2", b"older")  # This key sorts last.
    result = await run_switch(node, current, server, certificate(target))
    assert result.reason == "DifferentData"
    assert key_counts(result.message) == [len(keys) + 3] * 2


async def test_same_cluster_at_another_address_is_accepted(node: Node, current: LocalEtcd) -> None:
    servers = current.members["m0"].client_url.replace("127.0.0.1", "localhost")
    assert await run_switch(node, current, servers, certificate(current)) == Result(
        result="Applied", message=f"The API server is ready with --etcd-servers={servers}."
    )
    assert node.flags["etcd-servers"] == servers


async def test_rejected_client_certificate_is_reported(node: Node, current: LocalEtcd, target: LocalEtcd) -> None:
    server = target.members["m0"].client_url
    untrusted = certificate(current) | {"ca.crt": certificate(target)["ca.crt"]}
    result = await run_switch(node, current, server, untrusted)
    assert result.reason == "EndpointUnreachable"
    assert f"{server} (the member rejected the client certificate" in result.message


async def test_unreachable_current_cluster_is_reported_as_data_unknown(
    node: Node, current: LocalEtcd, target: LocalEtcd
) -> None:
    await current.members["m0"].stop()
    result = await run_switch(node, current, target.members["m0"].client_url, certificate(target))
    assert result.reason == "ComparisonFailed"
    assert "connection refused" in result.message
