"""A binding and a GitOps tool share a Deployment on a real API server, and a second real API server is its pod."""

import asyncio
import json
import shlex
import socket
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import APISERVERBINDINGS, DEPLOYMENTS, PODS
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.core.kube.names import ACKNOWLEDGE_STRAY_WRITES, Manifest
from etcd_operator.runtime.controller import Key
from integration.api_server import ApiServer
from integration.controllers.helpers import create, encoded, serve, set_status
from integration.etcd_processes import LocalEtcd, local_etcd
from integration.kubectl import Kubectl
from integration.support import until
from support.docs import code_blocks
from support.fakes.context import make_context

OLD_ETCD = "--etcd-servers=http://old:2379"
SERVER_SIDE = ("--server-side", "--force-conflicts", "--field-manager=gitops")


@dataclass(kw_only=True)
class Site:
    """A namespace with EtcdCluster `a`, Deployment `api` and binding `sample`."""

    kube: Kube
    kubectl: Kubectl
    etcd: LocalEtcd
    files: dict[str, bytes]
    events: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.namespace = self.kubectl.namespace
        self.controller = ApiServerBindingController(make_context(self.kube, etcd=self.etcd.client, events=self))

    def emit(self, _: Manifest, __: str, reason: str, message: str) -> None:
        self.events[reason] = message

    def sync_git(self, *args: str, options: tuple[str, ...] = SERVER_SIDE, replicas: int = 0) -> None:
        container = {"name": "kube-apiserver", "image": "api", "command": ["kube-apiserver"], "args": ["--v=2", *args]}
        template = {"metadata": {"labels": {"app": "api"}}, "spec": {"containers": [container]}}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "api"}}, "template": template}
        manifest = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "api"}, "spec": spec}
        self.kubectl.ok("apply", *options, "-f", "-", stdin=manifest)

    async def reconcile(self, times: int = 5) -> Manifest:
        """Reconcile, and return the binding's status."""
        for _ in range(times):
            await self.controller.reconcile(Key("ApiServerBinding", self.namespace, "sample"), changed=True)
        binding = await self.kube.get(APISERVERBINDINGS, self.namespace, "sample")
        assert binding
        return dict(binding["status"])

    async def template(self) -> Manifest:
        deployment = await self.kube.get(DEPLOYMENTS, self.namespace, "api")
        assert deployment
        return dict(deployment["spec"]["template"])

    async def start_pod(self) -> None:
        """Create a ready pod from the template. It shares this machine's hostname."""
        spec = {**(await self.template())["spec"], "hostNetwork": True, "nodeName": socket.gethostname().lower()}
        pod = await create(self.kube, "Pod", self.namespace, "api", spec=spec)
        annotations = (await self.template())["metadata"]["annotations"]
        await self.kube.patch(PODS, self.namespace, "api", {"metadata": {"annotations": annotations}})
        status = {"phase": "Running", "podIP": "192.0.2.1", "conditions": [{"type": "Ready", "status": "True"}]}
        await set_status(self.kube, pod, {"status": status})


@pytest.fixture
async def site(kube: Kube, namespace: str, admin_kubeconfig: Path, tmp_path: Path) -> AsyncIterator[Site]:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        assert etcd.identity
        await serve(kube, namespace, "localhost", etcd.members["m0"].ports[0])  # The name in the member's certificate.
        files = {"ca.crt": etcd.identity.ca, "tls.crt": etcd.identity.cert or b"", "tls.key": etcd.identity.key or b""}
        await create(kube, "Secret", namespace, "a-client", data=encoded(files))
        status = {"endpoints": {"client": "https://localhost:2379"}, "bootstrap": {"clusterID": "1", "id": "i"}}
        await set_status(kube, await create(kube, "EtcdCluster", namespace, "a", spec={}), {"status": status})
        target = {"deployment": {"name": "api"}}
        spec = {"clusterRef": {"name": "a"}, "target": target, "prefix": "/guest", "allowDifferentData": True}
        await create(kube, "ApiServerBinding", namespace, "sample", spec=spec)
        yield Site(kube=kube, kubectl=Kubectl(admin_kubeconfig, namespace), etcd=etcd, files=files)
        await kube.delete(APISERVERBINDINGS, namespace, "sample")


async def test_binding_is_bound_once_a_real_api_server_renews_its_lease(
    site: Site, tmp_path: Path, kubernetes_version: str
) -> None:
    site.sync_git(replicas=1)
    await site.reconcile()
    await site.start_pod()
    assert "Waiting for pod api to renew its lease" in (await site.reconcile())["message"]

    flags = {"etcd-servers": site.etcd.members["m0"].client_url, "etcd-prefix": "/guest"}
    folder = tmp_path / "guest"
    folder.mkdir()
    for flag, name in (("etcd-cafile", "ca.crt"), ("etcd-certfile", "tls.crt"), ("etcd-keyfile", "tls.key")):
        (folder / f"etcd-{name}").write_bytes(site.files[name])
        flags[flag] = str(folder / f"etcd-{name}")
    guest = ApiServer(folder, etcd=flags, version=kubernetes_version)

    async def is_bound() -> bool:
        return bool((await site.reconcile(1))["phase"] == "Bound")

    try:
        await asyncio.to_thread(guest.start)
        await until(is_bound, every=0.5)
    finally:
        await asyncio.to_thread(guest.close)


@pytest.mark.parametrize("options", [SERVER_SIDE, ()], ids=["server-side", "client-side"])
async def test_sync_of_old_flags_is_announced_and_reported(site: Site, options: tuple[str, ...]) -> None:
    site.sync_git(OLD_ETCD, options=options)
    status = await site.reconcile()
    assert ("gitops" if options else "kubectl-client-side-apply") in site.events["ArgumentsShared"]
    assert (status["phase"], "gitops" in status["message"]) == ("Bound", bool(options))

    site.sync_git(OLD_ETCD, options=options)
    await site.start_pod()
    await site.reconcile()
    assert OLD_ETCD not in json.dumps(await site.template())
    site.kubectl("delete", "pod", "api", "--force")
    status = await site.reconcile()
    assert (status["phase"], status["strayWrites"]["locations"]) == (
        "Degraded",
        ["prefix /registry of http://old:2379"],
    )

    site.kubectl.ok("annotate", "apibind/sample", f"{ACKNOWLEDGE_STRAY_WRITES}={status['strayWrites']['id']}")
    status = await site.reconcile()
    assert (status["phase"], status.get("strayWrites")) == ("Bound", None)


@pytest.mark.parametrize("options", [SERVER_SIDE, ()], ids=["server-side", "client-side"])
async def test_documented_arguments_make_git_and_the_binding_agree(site: Site, options: tuple[str, ...]) -> None:
    site.sync_git(OLD_ETCD, options=options)
    await site.reconcile()
    bound_template = await site.template()
    page = (ROOT / "docs" / "content" / "how-to" / "bind-hosted.md").read_text()
    (command,) = (block for block in code_blocks(page, "sh") if ".status.arguments" in block)
    arguments = yaml.safe_load(site.kubectl.ok(*shlex.split(command)[1:]))
    site.events.clear()
    for _ in range(2):
        site.sync_git(*arguments, options=options)
        assert await site.template() == bound_template
        status = await site.reconcile()
        assert await site.template() == bound_template
    assert (status["phase"], "gitops" in status["message"], site.events) == ("Bound", False, {})
