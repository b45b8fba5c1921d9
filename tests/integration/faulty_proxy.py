"""A reverse proxy that injects faults between the operator and the API server.

The proxy serves plain HTTP and authenticates upstream as the administrator. A test sets `fault` to a function that
chooses the fault for each request. It can also abort open watches, or end them with the 410 that the API server sends
for an expired resource version.
"""

import asyncio
import contextlib
import json
import random
import ssl
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import aiohttp
from aiohttp import web

#: An HTTP status to return, "drop" to abort the connection, "lose" to discard the response after the request took
#: effect, or None for no fault.
Fault = int | str | None

_HOP_BY_HOP = {"host", "connection", "content-length", "transfer-encoding", "content-encoding"}


class FaultyProxy:
    """Use as `async with FaultyProxy(url, tls) as proxy`, and connect with `proxy.kubeconfig(folder)`."""

    def __init__(self, upstream: str, tls: ssl.SSLContext) -> None:
        self._upstream = upstream
        self._tls = tls
        self._streams: set[web.StreamResponse] = set()
        self._transports: set[asyncio.Transport] = set()
        self.fault: Callable[[web.Request], Fault] = lambda request: None
        #: Number of times each fault was injected.
        self.fault_counts: Counter[str] = Counter()
        #: Number of requests by (method, is a watch, user agent).
        self.request_counts: Counter[tuple[str, bool, str]] = Counter()
        self.port = 0

    async def __aenter__(self) -> "FaultyProxy":
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0, ssl=self._tls),
            timeout=aiohttp.ClientTimeout(sock_connect=2),
            read_bufsize=2**22,
        )
        app = web.Application(client_max_size=2**24)
        app.router.add_route("*", "/{path:.*}", self._handle)
        self._runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", 0).start()
        self.port = self._runner.addresses[0][1]
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._runner.cleanup()
        await self._session.close()

    def kubeconfig(self, folder: Path) -> Path:
        path = folder / "proxy.kubeconfig"
        cluster = {"name": "p", "cluster": {"server": f"http://127.0.0.1:{self.port}"}}
        context = {"name": "p", "context": {"cluster": "p", "user": "p"}}
        path.write_text(
            json.dumps(
                {
                    "current-context": "p",
                    "contexts": [context],
                    "clusters": [cluster],
                    "users": [{"name": "p", "user": {}}],
                }
            )
        )
        return path

    @property
    def open_watches(self) -> int:
        return len(self._streams)

    def cut_watches(self) -> int:
        """Abort the connections of all open watches, and return their number."""
        transports = list(self._transports)
        for transport in transports:
            transport.abort()
        return len(transports)

    async def expire_watches(self) -> int:
        """Send 410 Gone to all open watches, and return their number."""
        gone = {"kind": "Status", "apiVersion": "v1", "code": 410, "reason": "Expired", "message": "too old"}
        return await self._send_to_watches(gone)

    async def fail_watches(self) -> int:
        """Send an error that Kopf cannot recover from to all open watches, and return their number."""
        failed = {"kind": "Status", "apiVersion": "v1", "code": 500, "reason": "InternalError", "message": "broken"}
        return await self._send_to_watches(failed)

    async def _send_to_watches(self, status: dict[str, object]) -> int:
        line = json.dumps({"type": "ERROR", "object": status}).encode() + b"\n"
        streams = list(self._streams)
        for stream in streams:
            with contextlib.suppress(ConnectionError):  # The client may close all watches after the first error.
                await stream.write(line)
        return len(streams)

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        watching = "watch" in request.query
        self.request_counts[(request.method, watching, request.headers.get("User-Agent", ""))] += 1
        fault = self.fault(request)
        if fault is not None:
            self.fault_counts[str(fault)] += 1
        if isinstance(fault, int):
            status = {"kind": "Status", "apiVersion": "v1", "code": fault, "reason": "Injected", "message": "injected"}
            return web.json_response(status, status=fault)
        if fault == "drop":
            return _abort(request)
        body = await request.read()
        headers = {key: value for key, value in request.headers.items() if key.lower() not in _HOP_BY_HOP}
        try:
            async with self._session.request(
                request.method, f"{self._upstream}{request.raw_path}", headers=headers, data=body or None
            ) as answer:
                if fault == "lose":
                    return _abort(request)
                return await self._forward_response(request, answer, watching=watching)
        except aiohttp.ClientError:
            return _abort(request)

    async def _forward_response(
        self, request: web.Request, answer: aiohttp.ClientResponse, *, watching: bool
    ) -> web.StreamResponse:
        headers = {key: value for key, value in answer.headers.items() if key.lower() not in _HOP_BY_HOP}
        if not watching or answer.status != 200:
            return web.Response(status=answer.status, headers=headers, body=await answer.read())
        stream = web.StreamResponse(status=200, headers=headers)
        await stream.prepare(request)
        assert isinstance(request.transport, asyncio.Transport)
        transport = request.transport
        self._streams.add(stream)
        self._transports.add(transport)
        try:
            async for line in answer.content:
                await stream.write(line)
        except (ConnectionError, aiohttp.ClientError):
            transport.abort()
        finally:
            self._streams.discard(stream)
            self._transports.discard(transport)
        return stream


def random_faults(share: float, *faults: Fault, seed: int = 1) -> Callable[[web.Request], Fault]:
    """Inject a uniformly chosen fault into `share` of the requests. Only writes get 409, as on a real server."""
    draw = random.Random(seed)

    def fault(request: web.Request) -> Fault:
        drawn = draw.choice(faults) if draw.random() < share else None
        return None if drawn == 409 and request.method == "GET" else drawn

    return fault


def _abort(request: web.Request) -> web.Response:
    if request.transport is not None:
        request.transport.abort()
    return web.Response(status=502)
