"""Serves the progress of a task or a recorder over TCP, as one line of JSON per connection.

The operator connects to the pod directly, which requires no RBAC permissions and causes no writes.
"""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import asdict, dataclass
from typing import Any

from etcd_operator.core.helper.protocol import PROGRESS_PORT, Phase

#: The operator recognizes a frozen process by connections that succeed but get no response. The kernel accepts them
#: only until this many are waiting.
_LISTEN_BACKLOG = 1024


@dataclass(slots=True)
class Progress:
    """Progress of the current phase. `done` and `total` have the same unit, such as snapshot bytes or revisions."""

    phase: Phase = "Opening"
    done: int = 0
    total: int = 0

    def begin(self, phase: Phase, total: int = 0) -> None:
        """Start the next phase. `total` is 0 if the phase has no measure."""
        self.phase = phase
        self.done = 0
        self.total = total

    def update(self, done: int, total: int) -> None:
        self.done = done
        self.total = total


@contextlib.asynccontextmanager
async def served_progress() -> AsyncIterator[Progress]:
    """Yield a `Progress` that is served during the block. The task also runs if a sidecar has taken the port."""
    progress = Progress()
    async with contextlib.AsyncExitStack() as cleanup:
        try:
            await cleanup.enter_async_context(await serve_reports(lambda: progress))
        except OSError as error:
            print(f"Cannot report the progress: {error}")
        yield progress


async def serve_reports(report: Callable[[], Any], port: int = PROGRESS_PORT) -> asyncio.Server:
    """Listen on all addresses, and send the dataclass that `report` returns. The caller closes the server."""

    async def send(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(json.dumps(asdict(report())).encode() + b"\n")
        writer.close()

    return await asyncio.start_server(send, None, port, backlog=_LISTEN_BACKLOG)
