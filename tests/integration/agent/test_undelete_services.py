"""A real kube-apiserver cannot allocate the addresses of an undeleted Service a second time."""

import asyncio
import json
import re
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.keyspace import restore
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.keyspace.selection import Selection
from integration.agent.guest import Guest
from integration.agent.key_restore_pod import Pod, lab, values
from integration.api_server import ApiServer
from integration.continuous import Lab

__all__ = ["lab"]

ALLOCATORS = {
    "objects": {},
    "both": {"emulated-version": "1.33"},
    "bitmaps": {"emulated-version": "1.32"},
    "json": {"emulated-version": "1.32", "storage-media-type": "application/json"},
}
IPV4, IPV6 = "10.96.3.7", "fd00::3:7"
BALANCER = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
CLAIMS: dict[str, dict[str, Any]] = {
    "node port": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]},
    "health check": {**BALANCER, "healthCheckNodePort": 32767, "allocateLoadBalancerNodePorts": False},
    "IPv4": {"clusterIPs": [IPV4], "clusterIP": IPV4},
    "IPv6": {"clusterIPs": [IPV6], "clusterIP": IPV6, "ipFamilies": ["IPv6"]},
}
WEB = {
    **BALANCER,
    "healthCheckNodePort": 32767,
    "ports": [{"name": name.lower(), "protocol": name, "port": 80, "nodePort": 30080} for name in ("TCP", "UDP")],
    "ipFamilyPolicy": "RequireDualStack",
    "clusterIP": IPV4,
    "clusterIPs": [IPV4, IPV6],
}
SERVICES = Selection(namespaces=("shop",), resources=("services",))


@pytest.fixture(params=[pytest.param(name, marks=pytest.mark.slow) for name in ("objects", "both", "bitmaps")])
async def guest(lab: Lab, tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Guest]:
    (tmp_path / "api").mkdir()
    flags = {"service-cluster-ip-range": "10.96.0.0/16,fd00::3:0/112", **ALLOCATORS[request.param]}
    server = ApiServer(tmp_path / "api", etcd=lab.api_server_flags() | flags)
    try:
        await asyncio.to_thread(server.start)
        Guest(server).kubectl("create", "namespace", "shop")
        yield Guest(server)
    finally:
        server.stop(kill=True)


def create(guest: Guest, name: str, spec: dict[str, Any]) -> bool:
    """Return False if the API server says that an address is allocated."""
    manifest = {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], **spec}}
    command = guest.command("create", "--raw=/api/v1/namespaces/shop/services", "-f", "-")
    result = subprocess.run(
        command, input=json.dumps(manifest), capture_output=True, text=True, timeout=60, check=False
    )
    assert result.returncode == 0 or "already allocated" in result.stderr, result.stderr
    return result.returncode == 0


def free_claims(guest: Guest) -> list[str]:
    """Return the addresses that another Service can get."""
    free = []
    for name, spec in CLAIMS.items():
        if create(guest, "other", spec):
            guest.kubectl("delete", "service/other")
            free.append(name)
    return free


async def read_allocations(lab: Lab) -> dict[bytes, bytes]:
    return {key: value for key, value in (await values(lab)).items() if b"/ranges/" in key or b"/ipaddresses/" in key}


async def delete_web(lab: Lab, guest: Guest) -> Pod:
    assert create(guest, "web", WEB)
    pod = await Pod.for_new_backup(lab, SERVICES)
    guest.kubectl("delete", "service/web")
    return pod


@pytest.mark.parametrize(
    "guest",
    [pytest.param(name, marks=pytest.mark.merge if name == "objects" else pytest.mark.slow) for name in ALLOCATORS],
    indirect=True,
)
async def test_addresses_stay_reserved_until_the_service_is_deleted(lab: Lab, guest: Guest) -> None:
    pod = await delete_web(lab, guest)
    assert create(guest, "later", {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30081}]})
    preview = await pod.run()
    for _attempt in range(2):
        assert (await pod.run(preview))["result"]["objects"] == ["service/web in namespace shop"]
    assert free_claims(guest) == []
    assert not create(guest, "other", {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30081}]})
    guest.kubectl("delete", "service/web")
    assert free_claims(guest) == list(CLAIMS)


async def test_repair_loops_find_nothing_to_repair(lab: Lab, guest: Guest, tmp_path: Path) -> None:
    pod = await delete_web(lab, guest)
    await pod.run(await pod.run())
    written = await read_allocations(lab)
    guest.server.stop(kill=True)
    log = tmp_path / "api" / "kube-apiserver.log"
    log.unlink()  # If the first server saw the Service before its IPAddress, it tried in vain to create that.
    await asyncio.to_thread(guest.server.start)  # It is ready after one run of each loop.
    assert await read_allocations(lab) == written
    assert re.findall(".*(?:repairing|leaked|cleaning up).*", log.read_text()) == []
    assert free_claims(guest) == []


async def test_address_that_is_taken_just_before_the_write_is_not_shared(lab: Lab, guest: Guest) -> None:
    pod = await delete_web(lab, guest)
    preview, write, claims = await pod.run(), EtcdClient.write_guarded, []

    async def write_too_late(*arguments: Any, **options: Any) -> list[bool]:
        if claims:
            assert create(guest, "other", claims.pop())
        return await write(*arguments, **options)

    lab.monkeypatch.setattr(EtcdClient, "write_guarded", write_too_late)
    for spec in CLAIMS.values():
        claims.append(spec)
        assert (await pod.run(preview))["result"]["skipped"] == ["service/web in namespace shop"]
        guest.kubectl("delete", "service/other")
        assert free_claims(guest) == list(CLAIMS)

    claims.append({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30081}]})
    assert (await pod.run(preview))["result"]["keys"] == 1


async def test_service_whose_key_was_deleted_gets_its_allocations_back(lab: Lab, guest: Guest) -> None:
    lab.monkeypatch.setattr(restore, "API_REQUEST_SECONDS", 0)
    assert create(guest, "web", WEB)
    pod = await Pod.for_new_backup(lab, SERVICES)
    await lab.etcd.etcdctl("del", "/registry/services/specs/shop/web")
    assert (await pod.run(await pod.run()))["result"]["keys"] == 1
    assert free_claims(guest) == []


@pytest.mark.parametrize("guest", [pytest.param("bitmaps", marks=pytest.mark.slow)], indirect=True)
async def test_request_in_progress_keeps_its_port(lab: Lab, guest: Guest) -> None:
    """The API server allocates first, and stores the Service after its admission."""
    lab.monkeypatch.setattr(restore, "API_REQUEST_SECONDS", 3)
    pod, key = await delete_web(lab, guest), b"/registry/services/specs/shop/other"
    assert create(guest, "other", CLAIMS["node port"])
    other = (await values(lab))[key]
    await lab.etcd.etcdctl("del", key.decode())
    writing = asyncio.create_task(pod.run(await pod.run()))
    await asyncio.wait([writing], timeout=1.5)
    await lab.etcd.client.put(lab.etcd.endpoint("m0"), key, other)
    assert (await writing)["result"]["skipped"] == ["service/web in namespace shop"]


@pytest.mark.parametrize("guest", [pytest.param("both", marks=pytest.mark.slow)], indirect=True)
async def test_many_services_fit_the_limits_of_a_transaction(lab: Lab, guest: Guest) -> None:
    spec = {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "ports": [{"port": 80}]}
    for number in range(130):
        body = json.dumps({"metadata": {"name": f"web-{number}"}, "spec": spec})
        assert guest.server.request_succeeds("POST", "/api/v1/namespaces/shop/services", body)
    before, pod = await values(lab), await Pod.for_new_backup(lab, SERVICES)
    assert guest.server.request_succeeds("DELETE", "/api/v1/namespaces/shop/services")
    assert (await pod.run(await pod.run()))["result"]["keys"] == 130
    after = await values(lab)
    assert {key for key in before if b"/ipaddresses/" in key} <= after.keys()
    bitmaps = {key: value for key, value in before.items() if b"/ranges/" in key}
    assert (len(bitmaps), bitmaps) == (3, {key: after[key] for key in bitmaps})
