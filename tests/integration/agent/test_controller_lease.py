"""A key restore outlasts the Lease of kube-controller-manager, in a real etcd. The durations are shortened."""

import asyncio
import time
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.keyspace import restore
from etcd_operator.agent.keyspace.lease import ControllerLease
from etcd_operator.core.keyspace import election
from etcd_operator.core.keyspace.objects import Lease, read_lease
from etcd_operator.core.keyspace.selection import Selection
from integration.agent.key_restore_pod import Pod, lab, values
from integration.continuous import Lab
from support.keyspace import in_protobuf, stored
from support.leases import stored_lease

__all__ = ["lab"]

KEY = b"/t/leases/kube-system/kube-controller-manager"
SHOP = b"/t/namespaces/shop"
UNDELETE = Selection(prefix="/t", objects=("namespace/shop",))
SECONDS = 2


@pytest.fixture(autouse=True)
async def _control_plane(lab: Lab) -> None:
    lab.monkeypatch.setattr(election, "DEFAULT_LEASE_SECONDS", 1)
    for name in ("kube-system", "shop"):
        await put(lab, f"/t/namespaces/{name}".encode(), b'{"apiVersion":"v1","metadata":{"uid":"%s"}}' % name.encode())
    await put(lab, KEY, stored_lease(datetime.now(UTC), SECONDS))


async def put(lab: Lab, key: bytes, value: bytes) -> None:
    await lab.etcd.client.put(lab.etcd.endpoint("m0"), key, value)


async def current_lease(lab: Lab) -> Lease:
    lease = read_lease((await values(lab))[KEY])
    assert lease is not None
    return lease


def lease_of(lab: Lab, uid: str) -> ControllerLease:
    return ControllerLease(lab.etcd.client, lab.etcd.endpoint("m0"), KEY, uid)


async def delete_shop(lab: Lab, selection: Selection = UNDELETE, **fields: bool) -> Pod:
    pod = await Pod.for_new_backup(lab, selection, **fields)
    await lab.etcd.etcdctl("del", SHOP.decode())
    return pod


async def test_undelete_writes_after_the_lease_has_run_out_and_releases_it(lab: Lab) -> None:
    pod = await delete_shop(lab)
    preview = await pod.run()
    assert preview["preview"]["controllers"] == "Elected"
    assert (await current_lease(lab)).holder == "node_1"
    writing, held = asyncio.create_task(pod.run(preview)), dict[datetime, float]()
    while not writing.done() and SHOP not in await values(lab):
        if (lease := await current_lease(lab)).holder != "node_1":
            held.setdefault(lease.renewed_at, time.monotonic())
    assert len(held) > 2, "the Lease was not renewed"
    assert time.monotonic() - min(held.values()) > 0.8 * SECONDS
    assert (await writing)["result"]["keys"] == 1
    released = await current_lease(lab)
    assert (released.holder, released.duration_seconds) == ("", SECONDS)


async def test_attempt_after_a_crash_waits_again(lab: Lab) -> None:
    await put(lab, KEY, stored_lease(datetime.now(UTC), SECONDS, holder="etcdkeyrestore_u"))
    started = time.monotonic()
    async with lease_of(lab, "u").hold(Progress()):
        assert SECONDS <= time.monotonic() - started < 2 * SECONDS


async def test_lost_lease_stops_the_writes_and_is_not_released(lab: Lab) -> None:
    lease = lease_of(lab, "u")
    async with lease.hold(Progress()):
        await put(lab, KEY, stored_lease(datetime.now(UTC), holder="node_2"))
        with pytest.raises(AgentError, match="started again"):
            await lease.check()
    assert (await current_lease(lab)).holder == "node_2"


async def test_two_undeletes_take_turns(lab: Lab) -> None:
    async def undelete(uid: str) -> None:
        lease = lease_of(lab, uid)
        async with lease.hold(Progress()):
            await asyncio.sleep(SECONDS / 2)
            await lease.check()

    await asyncio.gather(undelete("a"), undelete("b"))
    assert (await current_lease(lab)).holder == ""


async def test_lease_of_k3s_is_never_taken(lab: Lab) -> None:
    await put(lab, b"/t/" + election.K3S_KEY, b"")
    pod, before = await delete_shop(lab), await current_lease(lab)
    preview = await pod.run()
    assert preview["preview"]["controllers"] == "Embedded"
    await pod.run(preview)
    assert await current_lease(lab) == before


async def test_encrypted_lease_is_left_alone(lab: Lab) -> None:
    await put(lab, KEY, b"k8s:enc:aescbc:v1:a:1234")
    pod = await delete_shop(lab)
    preview = await pod.run()
    assert preview["preview"]["controllers"] == "Unelected"
    assert (await pod.run(preview))["result"]["keys"] == 1
    assert (await values(lab))[KEY] == b"k8s:enc:aescbc:v1:a:1234"


async def test_lease_that_is_gone_after_the_preview_stops_the_undelete(lab: Lab) -> None:
    pod = await delete_shop(lab)
    preview = await pod.run()
    await lab.etcd.etcdctl("del", KEY.decode())
    assert "no longer has a usable Lease" in (await pod.run(preview))["refusal"]
    assert SHOP not in await values(lab)


async def test_objects_of_an_aggregated_api_have_no_lease(lab: Lab) -> None:
    route = b"/openshift.io/routes/shop/web"
    await put(lab, route, in_protobuf("route.openshift.io/v1 Route", "web", "shop"))
    pod = await Pod.for_new_backup(lab, Selection(prefix="/openshift.io", resources=("routes",)))
    await lab.etcd.etcdctl("del", route.decode())
    preview = (await pod.run())["preview"]
    assert (preview["apiServerPrefix"], preview["controllers"]) == ("/openshift.io", None)


@pytest.mark.merge
async def test_orphan_that_the_next_garbage_collector_deletes_is_reported(lab: Lab) -> None:
    lab.monkeypatch.setattr(restore, "SETTLE_SECONDS", 0.1)
    orphan = b"/t/configmaps/shop/orphan"
    await put(lab, orphan, stored("orphan", owner="unknown"))
    pod = await Pod.for_new_backup(lab, replace(UNDELETE, objects=("configmap/orphan",), namespaces=("shop",)))
    await lab.etcd.etcdctl("del", orphan.decode())
    writing = asyncio.create_task(pod.run(await pod.run()))
    while (await current_lease(lab)).holder and not writing.done():
        await asyncio.wait([writing], timeout=0.05)
    await lab.etcd.etcdctl("del", orphan.decode())
    await put(lab, KEY, stored_lease(datetime.now(UTC), SECONDS))
    assert (await writing)["result"]["deleted"] == ["configmap/orphan in namespace shop"]


async def test_tenant_restore_outlasts_the_lease(lab: Lab) -> None:
    pod = await delete_shop(lab, replace(UNDELETE, objects=()), replaces=True)
    preview, started = await pod.run(), time.monotonic()
    assert preview["preview"]["controllers"] == "Elected"
    await pod.run(preview)
    assert time.monotonic() - started >= SECONDS
    assert SHOP in await values(lab)
