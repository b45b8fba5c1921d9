"""A real kube-apiserver whose etcd is recorded, and random objects for it. No controller runs."""

import asyncio
import json
import random
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from devtools.plugin import PLUGIN_PATH
from etcd_operator.core.kube.names import Manifest
from integration.api_server import ApiServer
from integration.continuous import Lab, continuous_lab
from integration.etcd_processes import NEWEST_ETCD_VERSION
from integration.support import until
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress

#: YAML can change the type or the white space of each.
TEXTS = (
    *("y", "N", "on", "null", "~", "", "1e3", "0x1F", "0o17", "010", "1_000", "1:30", ".5", ".inf", "2026-01-31"),
    *("=", "<<", "a: b", "# c", " indented", "grüße 🚀", "\x1b[2J", "a\u2028b", "a\x85b"),
    *("one\ntwo\n", "one\ntwo", "one\n\n\n", "\n", "  one\ntwo\n", "one \n\ttwo\r\n", "one\n---\ntwo\n"),
)
NAMES = ("web", "web-2")
SELECTOR = {"matchLabels": {"app": "web"}}
SHOP = "/api/v1/namespaces/shop"
WIDGET_VERSION = {
    "name": "v1",
    "served": True,
    "storage": True,
    "subresources": {"status": {}},
    "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
}
WIDGET_DEFINITION = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget", "shortNames": ["wg"]},
        "versions": [WIDGET_VERSION],
    },
}


def random_base64(source: random.Random) -> str:
    return b64encode(source.randbytes(source.choice((0, 1, 100)))).decode()


def pod_spec(image: str = "web", texts: Sequence[str] = ()) -> Manifest:
    container = {
        "name": "web",
        "image": image,
        "env": [{"name": f"TEXT_{index}", "value": text} for index, text in enumerate(texts)],
        "resources": {"requests": {"cpu": "0.25", "memory": "1.5Gi"}},
        "readinessProbe": {"httpGet": {"port": "http"}},
        "securityContext": {"runAsUser": 0, "privileged": False},
    }
    return {"containers": [container], "volumes": [{"name": "scratch", "emptyDir": {}}]}


def deployment_fields(source: random.Random) -> Manifest:
    template = {"metadata": {"labels": SELECTOR["matchLabels"]}, "spec": pod_spec(texts=source.sample(TEXTS, 3))}
    strategy = {"rollingUpdate": {"maxSurge": source.choice((0, 2, "50%")), "maxUnavailable": 1}}
    return {"spec": {"replicas": source.randrange(3), "selector": SELECTOR, "template": template, "strategy": strategy}}


def config_map_fields(source: random.Random) -> Manifest:
    return {"data": {source.choice("yn1"): source.choice(TEXTS)}, "binaryData": {"bytes": random_base64(source)}}


def secret_fields(source: random.Random) -> Manifest:
    return {"data": {source.choice("abc"): random_base64(source)}, "stringData": {"text": source.choice(TEXTS)}}


def service_fields(source: random.Random) -> Manifest:
    return {"spec": {"ports": [{"port": source.randint(1, 65535), "targetPort": source.choice((80, "http"))}]}}


def pod_fields(source: random.Random) -> Manifest:
    return {"spec": pod_spec(f"web:{source.randrange(100)}", TEXTS)}


def job_fields(source: random.Random) -> Manifest:
    return {"spec": {"parallelism": source.randrange(3), "template": {"spec": pod_spec() | {"restartPolicy": "Never"}}}}


def role_fields(source: random.Random) -> Manifest:
    return {"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": source.sample(("get", "list", "*"), 2)}]}


def role_binding_fields(source: random.Random) -> Manifest:
    subjects = [{"kind": "User", "name": f"user-{number}"} for number in range(source.randrange(3))]
    return {"roleRef": {"kind": "Role", "name": "web"}, "subjects": subjects}


def network_policy_fields(source: random.Random) -> Manifest:
    return {"spec": {"podSelector": {}, "ingress": source.choice(([], [{}], [{"from": [{"podSelector": {}}]}]))}}


def lease_fields(source: random.Random) -> Manifest:
    return {"spec": {"renewTime": f"2026-01-31T14:02:00.{source.randrange(10**6):06}Z", "leaseTransitions": 0}}


def widget_fields(source: random.Random) -> Manifest:
    return {"spec": {"items": [source.choice(TEXTS), source.choice((0, 0.5, 2**62, False, None)), {}, []]}}


@dataclass(frozen=True)
class Kind:
    """`random_fields` returns the fields of a new object, which are also a valid merge patch."""

    api_version: str
    name: str
    resource: str
    random_fields: Callable[[random.Random], Manifest]
    has_status: bool = False

    @property
    def path(self) -> str:
        root = "api" if self.api_version == "v1" else "apis"
        return f"/{root}/{self.api_version}/namespaces/shop/{self.resource.partition('.')[0]}"


DEPLOYMENT = Kind("apps/v1", "Deployment", "deployments", deployment_fields, has_status=True)
CONFIG_MAP = Kind("v1", "ConfigMap", "configmaps", config_map_fields)
SECRET = Kind("v1", "Secret", "secrets", secret_fields)
WIDGET = Kind("example.com/v1", "Widget", "widgets.example.com", widget_fields, has_status=True)
KINDS = (
    DEPLOYMENT,
    CONFIG_MAP,
    SECRET,
    WIDGET,
    Kind("v1", "Service", "services", service_fields, has_status=True),
    Kind("v1", "Pod", "pods", pod_fields, has_status=True),
    Kind("batch/v1", "Job", "jobs", job_fields, has_status=True),
    Kind("rbac.authorization.k8s.io/v1", "Role", "roles", role_fields),
    Kind("rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings", role_binding_fields),
    Kind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", network_policy_fields),
    Kind("coordination.k8s.io/v1", "Lease", "leases", lease_fields),
)


@dataclass
class Guest:
    """An API server whose etcd has a base backup and a running recorder."""

    lab: Lab
    server: ApiServer
    session: aiohttp.ClientSession

    async def request(self, method: str, path: str, body: Manifest | None = None) -> Manifest:
        headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
        async with self.session.request(method, path, json=body, headers=headers) as response:
            assert response.ok, await response.text()
            return dict(await response.json())

    async def create(self, kind: Kind, name: str, fields: Manifest) -> Manifest:
        # On reading, the API server would give a Job without labels those of its template.
        metadata = {"name": name, "labels": {"app": "web"}}
        manifest = {"apiVersion": kind.api_version, "kind": kind.name, "metadata": metadata, **fields}
        return await self.request("POST", kind.path, manifest)

    async def edit_randomly(self, source: random.Random, count: int, kinds: Sequence[Kind] = KINDS) -> None:
        lists = [(kind, await self.request("GET", kind.path)) for kind in kinds]
        existing = {f"{kind.path}/{item['metadata']['name']}" for kind, found in lists for item in found["items"]}
        for number in range(count):
            kind = source.choice(kinds)
            name = source.choice(NAMES)
            path = f"{kind.path}/{name}"
            action = source.random()
            if path not in existing:
                await self.create(kind, name, kind.random_fields(source))
                existing.add(path)
            elif action < 0.2:
                await self.request("DELETE", path, {"propagationPolicy": "Background"})
                existing.remove(path)
            elif action < 0.5 and kind.has_status:
                condition = {"type": "Tested", "status": "True", "reason": f"Edit{number}", "message": "one\ntwo"}
                conditions = [condition | {"lastTransitionTime": "2026-01-31T14:02:00Z"}]
                await self.request("PATCH", f"{path}/status", {"status": {"conditions": conditions}})
            else:
                metadata = {"labels": {"edit": str(number)}, "annotations": {"note": source.choice(TEXTS)}}
                await self.request("PATCH", path, {"metadata": metadata, **kind.random_fields(source)})

    async def watch_until_now(self, kind: Kind, start: str) -> list[Manifest]:
        """Return the events after a resourceVersion. A new object marks their end."""
        await self.create(kind, "end", kind.random_fields(random.Random(0)))
        events: list[Manifest] = []
        async with self.session.get(kind.path, params={"watch": "true", "resourceVersion": start}) as response:
            while (event := json.loads(await response.content.readline()))["object"]["metadata"]["name"] != "end":
                events.append(event)
        return events

    async def read(self, *arguments: str) -> str:
        """Return the output of the plugin, once the store has all writes."""
        await self.lab.wait_until_stored()
        result = await run(PLUGIN_PATH / "kubectl-etcd", *arguments, "--local", f"--store={self.lab.folder / 'store'}")
        assert result.returncode == 0, result.stderr
        assert "Warning" not in result.stderr
        return result.stdout

    async def pipe_to_kubectl(self, verb: str, text: str) -> subprocess.CompletedProcess[str]:
        kubeconfig = f"--kubeconfig={self.server.admin_kubeconfig}"
        return await run(ensure_kubectl(Progress()), kubeconfig, verb, "-f", "-", stdin=text)


async def run(*command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return await asyncio.to_thread(subprocess.run, command, input=stdin, capture_output=True, text=True, timeout=300)


@asynccontextmanager
async def run_guest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, **flags: str) -> AsyncIterator[Guest]:
    monkeypatch.setenv("KUBECONFIG", "/nonexistent")
    (tmp_path / "api").mkdir()
    async with continuous_lab(tmp_path, monkeypatch, NEWEST_ETCD_VERSION) as lab:
        server = ApiServer(tmp_path / "api", etcd={**lab.api_server_flags(), **flags})
        try:
            await asyncio.to_thread(server.start)
            connector = aiohttp.TCPConnector(ssl=server.tls())
            async with aiohttp.ClientSession(server.url, connector=connector) as session, lab.recording():
                guest = Guest(lab, server, session)
                await guest.request("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
                await guest.request(
                    "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", WIDGET_DEFINITION
                )
                await until(lambda: asyncio.to_thread(server.request_succeeds, "GET", WIDGET.path))
                await lab.back_up()
                yield guest
        finally:
            server.stop(kill=True)


def revision_of(served: Manifest) -> int:
    return int(served["metadata"]["resourceVersion"])


def as_stored(served: Manifest) -> Manifest:
    """Remove the only field that the API server adds on reading."""
    return served | {"metadata": {key: value for key, value in served["metadata"].items() if key != "resourceVersion"}}


def identity_of(manifest: Manifest) -> tuple[str, str]:
    return manifest["kind"], manifest["metadata"]["name"]


def objects_at(events: Sequence[Manifest], revision: int) -> dict[tuple[str, str], Manifest]:
    last = {identity_of(event["object"]): event for event in events if revision_of(event["object"]) <= revision}
    return {identity: as_stored(event["object"]) for identity, event in last.items() if event["type"] != "DELETED"}


def desired_state(served: Manifest) -> dict[str, Any]:
    return {name: field for name, field in served.items() if name not in ("metadata", "status")}
