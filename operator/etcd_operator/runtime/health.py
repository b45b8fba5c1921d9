"""HTTP server for /healthz, /readyz and /metrics. Responses contain no sensitive data.

The server deliberately shares the controllers' event loop. If that loop blocks, the liveness probe fails and the
kubelet restarts the operator.
"""

from collections.abc import Awaitable, Callable

from aiohttp import web

#: Returns one message per current problem, or an empty list if the check passes.
Check = Callable[[], list[str]]


class HealthServer:
    """Serves kubelet probes and Prometheus scrapes."""

    def __init__(self, *, healthy: Check, ready: Check, metrics: Callable[[], bytes]) -> None:
        self._metrics = metrics
        app = web.Application()
        app.router.add_get("/healthz", _probe_handler(healthy))
        app.router.add_get("/readyz", _probe_handler(ready))
        app.router.add_get("/metrics", self._serve_metrics)
        self._runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.2)

    async def open(self, address: str, port: int) -> int:
        """Listen on `address` ("" for all) and `port` (0 for any), and return the bound port. Raises `OSError`."""
        await self._runner.setup()
        await web.TCPSite(self._runner, address or None, port).start()
        bound_port: int = self._runner.addresses[0][1]
        return bound_port

    async def close(self) -> None:
        await self._runner.cleanup()

    async def _serve_metrics(self, _: web.Request) -> web.Response:
        return web.Response(body=self._metrics(), headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"})


def _probe_handler(check: Check) -> Callable[[web.Request], Awaitable[web.Response]]:
    async def handle(_: web.Request) -> web.Response:
        problems = check()
        return web.Response(status=503 if problems else 200, text="\n".join(problems or ["ok"]) + "\n")

    return handle
