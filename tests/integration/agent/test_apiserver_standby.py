"""Tests the waiting node agent with real etcd, and what a real kube-apiserver can do while its etcd is fenced."""

import asyncio
import contextlib
import json
import ssl
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from ipaddress import ip_network
from pathlib import Path

import pytest
from aiohttp import web

from etcd_operator.agent.apiserver.etcd_reader import open_etcd_reader
from etcd_operator.agent.apiserver.standby import StandbySwitch
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, ApiServerBinding, BindingMigration
from etcd_operator.api.pods import HelperSpec
from etcd_operator.clients.kube.errors import TooLarge, Unavailable
from etcd_operator.clients.kube.resources import PODS, SECRETS
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state.observation import ControlPlane
from etcd_operator.core.apiserver.task import Cutover, Heartbeat, Result, Task
from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import hex_id
from integration.agent.helpers import certificate
from integration.api_server import ApiServer
from integration.etcd_processes import VERSIONS, LocalEtcd, free_ports, issue_test_certificate, local_etcd, until
from integration.support import open_kube
from support.fakes.node import NEW_FLAGS, OLD_FLAGS, Killed, Node, plan, pod

FENCE = fence_id("attempt")
KEY, VALUE = b"/registry/namespaces/kube-system", b"Namespace uid-1"
FILES = {"etcd-cafile": "ca.crt", "etcd-certfile": "tls.crt", "etcd-keyfile": "tls.key"}


@contextlib.asynccontextmanager
async def started_etcd(folder: Path, version: str, members: int) -> AsyncIterator[LocalEtcd]:
    await asyncio.to_thread(folder.mkdir)
    async with local_etcd(folder, version) as etcd:
        await etcd.bootstrap(members)
        yield etcd


@dataclass
class Agent:
    """Runs the agent in a thread, in real time."""

    node: Node
    task: Task
    files: dict[str, bytes]
    heartbeats: list[Heartbeat] = field(default_factory=list)
    is_killed: bool = False

    def run(self) -> Result | None:
        assert self.task.cutover is not None
        watch = replace(self.node.watch, sleep=self._sleep)
        with contextlib.suppress(Killed), open_etcd_reader() as etcd:
            return StandbySwitch(
                task=self.task,
                cutover=self.task.cutover,
                certificate=self.files,
                files=self.node.files,
                watch=watch,
                etcd=etcd,
                report=self.heartbeats.append,
            ).run()
        return None

    async def keeps_waiting(self, running: "asyncio.Task[Result | None]") -> Heartbeat:
        """Wait until the agent has polled several more times."""
        count = len(self.heartbeats) + 4
        await until(lambda: len(self.heartbeats) >= count or running.done(), within=30)
        assert not running.done(), running.result()
        assert self.heartbeats[-1].state == "Waiting"
        return self.heartbeats[-1]

    def _sleep(self, seconds: float) -> None:
        if self.is_killed:
            raise Killed
        time.sleep(seconds / 4)
        self.node.sleep(seconds)


async def confined_certificate(etcd: LocalEtcd) -> dict[str, bytes]:
    await etcd.etcdctl("user", "add", "binding", "--no-password")
    await etcd.etcdctl("role", "add", "binding")
    await etcd.etcdctl("role", "grant-permission", "binding", "--prefix", "readwrite", "/registry/")
    await etcd.etcdctl("user", "grant-role", "binding", "binding")
    await etcd.enable_auth()
    leaf = issue_test_certificate(etcd.client_ca, "binding", server=False)
    return certificate(etcd) | {"tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem}


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_agent_with_confined_certificate_switches_without_its_own_member(tmp_path: Path, version: str) -> None:
    async with (
        started_etcd(tmp_path / "source", version, 3) as source,
        started_etcd(tmp_path / "target", version, 1) as target,
    ):
        node = Node(folder=tmp_path / "node")
        for flag, file in FILES.items():
            node.files.path(OLD_FLAGS[flag]).write_bytes(certificate(source)[file])
        old_flags = OLD_FLAGS | {"etcd-servers": source.members["m0"].client_url}
        node.run_with(pod(old_flags))
        source_id = hex_id((await source.client.status(source.endpoint("m0"))).cluster_id)
        task = plan(
            flags=NEW_FLAGS | {"etcd-servers": target.members["m0"].client_url},
            observed_flags=old_flags,
            cutover=Cutover(fence_id=hex_id(FENCE), source_cluster_id=source_id, cluster_uid="uid-1"),
        )
        agent = Agent(node, task, await confined_certificate(target))
        running = asyncio.create_task(asyncio.to_thread(agent.run))
        try:
            await agent.keeps_waiting(running)
            await target.client.put(target.endpoint("m0"), KEY, VALUE)
            assert "does not have the fence" in (await agent.keeps_waiting(running)).problem

            for etcd in (target, source):
                await etcd.client.raise_alarm(etcd.endpoint("m0"), fence_alarm(FENCE))
                assert not (await agent.keeps_waiting(running)).problem
            for etcd in (target, source):
                await etcd.members["m0"].stop()
            await agent.keeps_waiting(running)
            await target.members["m0"].start()
            await target.wait_until_healthy()
            await agent.keeps_waiting(running)

            await target.client.disarm(target.endpoint("m0"), fence_alarm(FENCE))
            result = await asyncio.wait_for(asyncio.shield(running), 30)
        finally:
            agent.is_killed = True
        assert result is not None
        assert result.succeeded
        assert node.flags == task.flags


@contextlib.asynccontextmanager
async def kubelet(tls: Path, read_log: Callable[[web.Request], str]) -> AsyncIterator[int]:
    """Serve the log endpoint of a kubelet, and yield its port."""

    async def handle(request: web.Request) -> web.Response:
        return web.Response(text=read_log(request))

    application = web.Application()
    application.router.add_get(f"/containerLogs/{KUBE_SYSTEM}/{agent_name('n1')}/agent", handle)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tls / "tls.crt", tls / "tls.key")
    runner = web.AppRunner(application)
    await runner.setup()
    (port,) = free_ports(1)
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
    try:
        yield port
    finally:
        await runner.cleanup()


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_fenced_api_server_serves_heartbeats_and_restarts(tmp_path: Path, version: str) -> None:
    """After a reboot, a kubelet that uses only its own API server needs that server to find the agent's pod."""
    heartbeat, queries = Heartbeat(state="Waiting"), []

    def read_log(request: web.Request) -> str:
        queries.append(dict(request.query))
        return heartbeat.to_json() + "\n"

    async with started_etcd(tmp_path / "etcd", version, 1) as etcd, kubelet(etcd.tls / "server", read_log) as port:
        flags = {"etcd-servers": etcd.members["m0"].client_url}
        for flag, file in FILES.items():
            (tmp_path / f"etcd-{file}").write_bytes(certificate(etcd)[file])
            flags[flag] = str(tmp_path / f"etcd-{file}")
        with contextlib.closing(ApiServer(tmp_path, etcd=flags)) as server:
            await asyncio.to_thread(server.start)
            kube = await open_kube(server.admin_kubeconfig)
            async with contextlib.AsyncExitStack() as stack:
                stack.push_async_callback(kube.close)
                task = plan(cutover=Cutover(fence_id=hex_id(FENCE), source_cluster_id="1", cluster_uid="u"))
                status = {
                    "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
                    "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
                }
                metadata = {"name": "n1", "labels": {"node-role.kubernetes.io/control-plane": ""}}
                await kube.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})
                await kube.create(agent_secret("n1", task, {}))
                await kube.create(agent_pod("n1", task, {}, binding="b", image="agent", settings=HelperSpec()))
                secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "admin", "namespace": KUBE_SYSTEM}}
                await kube.create(secret | {"stringData": {"kubeconfig": json.dumps(server.flattened_kubeconfig())}})
                await etcd.client.raise_alarm(etcd.endpoint("m0"), fence_alarm(FENCE))
                with pytest.raises(Unavailable):
                    await kube.delete(PODS, KUBE_SYSTEM, agent_name("n1"))

                planes = ControlPlanes(kube, [ip_network("127.0.0.0/8")])
                stack.push_async_callback(planes.forget, KUBE_SYSTEM, "b")
                migration = BindingMigration(name="m", stage="Standby", fence_id="1", source_cluster_id="2")
                annotations = {MIGRATION_INSTRUCTIONS: migration.to_annotation()}
                metadata = {"name": "b", "namespace": KUBE_SYSTEM, "annotations": annotations}
                target = {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}
                spec = {"clusterRef": {"name": "a"}, "target": target}
                plane = await planes.observe(ApiServerBinding.model_validate({"metadata": metadata, "spec": spec}))
                assert isinstance(plane, ControlPlane), plane
                assert [node.heartbeat for node in plane.nodes] == [heartbeat]
                assert queries[0]["sinceSeconds"] == "3"
                with pytest.raises(TooLarge):
                    await kube.recent_log(KUBE_SYSTEM, agent_name("n1"), "agent", seconds=1, lines=1, max_bytes=8)
                stored = await etcd.client.get(etcd.endpoint("m0"), KEY)
                assert plane.uid.encode() in (stored or b"")

                server.stop(kill=True)
                await asyncio.to_thread(server.start)
                assert await kube.list(PODS, KUBE_SYSTEM, fields="spec.nodeName=n1")
                assert await kube.get(SECRETS, KUBE_SYSTEM, agent_name("n1"))
                server.stop(kill=True)
