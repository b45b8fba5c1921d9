"""An HTTP server that answers the Kubernetes client from a script."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from kubernetes.aio.client.configuration import Configuration

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.rest import UntrustedServerClient

Answer = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Script:
    """Records requests, and serves the responses in order. The last response repeats."""

    def __init__(self, *answers: Answer) -> None:
        self.answers = list(answers)
        self.requests: list[tuple[str, str, Any]] = []
        self.headers: list[dict[str, str]] = []

    async def handle(self, request: web.Request) -> web.StreamResponse:
        body = await request.text()
        self.requests.append((request.method, str(request.rel_url), json.loads(body) if body else None))
        self.headers.append(dict(request.headers))
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return await answer(request)


def ok(body: Any) -> Answer:
    async def answer(_: web.Request) -> web.Response:
        return web.json_response(body)

    return answer


def refuse(
    status: int, reason: str = "", *, message: str = "no", headers: dict[str, str] | None = None, **more: Any
) -> Answer:
    async def answer(_: web.Request) -> web.Response:
        body = {"kind": "Status", "apiVersion": "v1", "code": status, "reason": reason, "message": message, **more}
        return web.json_response(body, status=status, headers=headers)

    return answer


@pytest.fixture
def api(tmp_path: Path) -> Callable[..., Any]:
    """Use as `async with api(script, **options) as kube`. With `untrusted`, the client does not trust the server."""

    @asynccontextmanager
    async def serve(script: Script, *, untrusted: bool = False, **options: Any) -> AsyncIterator[Kube]:
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", script.handle)
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        port = runner.addresses[0][1]
        (tmp_path / "token").write_text("secret")
        config = tmp_path / "kubeconfig"
        config.write_text(
            json.dumps(
                {
                    "current-context": "c",
                    "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
                    "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
                    "users": [{"name": "u", "user": {"tokenFile": str(tmp_path / "token")}}],
                }
            )
        )
        if untrusted:
            named = Configuration(host=f"http://127.0.0.1:{port}")
            connection = Connection(
                named,
                environ=None,
                origin="a test",
                rest=UntrustedServerClient(named, lambda address: True),
                untrusted=True,
            )
        else:
            connection = await Connection.open({"KUBECONFIG": str(config)})
        kube = Kube(connection, **{"retry_delays": (0.01, 0.02), **options})
        try:
            yield kube
        finally:
            await kube.close()
            await runner.cleanup()

    return serve


def pod(name: str = "a", **metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "ns", **metadata}}


def text(body: str | bytes, status: int = 200, **headers: str) -> Answer:
    async def answer(_: web.Request) -> web.Response:
        return web.Response(body=body, status=status, headers=headers)

    return answer
