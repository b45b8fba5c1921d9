"""Serves the progress of a backup or a recorder over TCP, as one line of JSON per connection.

The operator connects to the pod directly, which requires no RBAC permissions and causes no writes.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import Any

from etcd_operator.core.helper.protocol import PROGRESS_PORT

#: The operator recognizes a frozen process by connections that succeed but get no response. The kernel accepts them
#: only until this many are waiting.
_LISTEN_BACKLOG = 1024


@dataclass(slots=True)
class Progress:
    """Progress of the current phase. `done` and `total` count snapshot bytes, and `stored` counts compressed bytes.

    The phases are Opening (checking the store), Connecting (probing the members), Saving and Verifying.
    """

    phase: str = "Opening"
    done: int = 0
    total: int = 0
    stored: int = 0

    async def serve(self, port: int = PROGRESS_PORT) -> asyncio.Server:
        """Listen on all addresses; the caller closes the server."""
        return await serve_reports(lambda: self, port)


async def serve_reports(report: Callable[[], Any], port: int = PROGRESS_PORT) -> asyncio.Server:
    """Listen on all addresses, and send the dataclass that `report` returns. The caller closes the server."""

    async def send(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(json.dumps(asdict(report())).encode() + b"\n")
        writer.close()

    return await asyncio.start_server(send, None, port, backlog=_LISTEN_BACKLOG)
