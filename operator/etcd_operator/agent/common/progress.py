"""How far a backup is, for whoever connects: one line of JSON, then the connection ends.

The operator asks the pod itself: that takes no right in Kubernetes, neither for the pod nor to read its log, and writes
nothing anywhere.
"""

import asyncio
import json
from dataclasses import asdict, dataclass

from etcd_operator.core.helper.protocol import PROGRESS_PORT


@dataclass(slots=True)
class Progress:
    """Bytes of the snapshot that are done, of all, in this phase; `stored`: bytes in the store.

    The phases: Opening, while the store is asked what it has; Connecting, while the members are; Saving; Verifying.
    """

    phase: str = "Opening"
    done: int = 0
    total: int = 0
    stored: int = 0

    async def serve(self, port: int = PROGRESS_PORT) -> asyncio.Server:
        """Listen on all addresses; the caller closes the server."""
        return await asyncio.start_server(self._tell, None, port)

    async def _tell(self, _: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(json.dumps(asdict(self)).encode() + b"\n")
        writer.close()
