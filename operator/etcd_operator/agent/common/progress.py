"""Serves a backup's progress over TCP, as one line of JSON per connection.

The operator connects to the pod directly, which requires no RBAC permissions and causes no writes.
"""

import asyncio
import json
from dataclasses import asdict, dataclass

from etcd_operator.core.helper.protocol import PROGRESS_PORT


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
        return await asyncio.start_server(self._send, None, port)

    async def _send(self, _: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(json.dumps(asdict(self)).encode() + b"\n")
        writer.close()
