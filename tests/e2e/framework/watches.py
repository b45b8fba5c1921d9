"""Idle watches through a proxy and etcd's JSON gateway. Each has its own connection, as with kube-apiservers."""

import asyncio
import base64
import json
import ssl
from contextlib import suppress
from pathlib import Path

import aiohttp

from e2e.framework.cluster import Etcd

#: Limits concurrent connection attempts, because each needs a TLS handshake.
MAX_CONCURRENT_CONNECTS = 50


class Watches:
    """Watches on one key. Each fails over to the next address when its connection closes."""

    def __init__(self, etcd: Etcd, key: str, folder: Path) -> None:
        """Write the client certificate to `folder` and load it."""
        self._host = f"{etcd.name}.{etcd.namespace}.svc"
        self._key = base64.b64encode(key.encode()).decode()
        for name, content in etcd.secret("client").items():
            (folder / name).write_bytes(content)
        self._tls = ssl.create_default_context(cafile=str(folder / "ca.crt"))
        self._tls.load_cert_chain(folder / "tls.crt", folder / "tls.key")
        #: How many watches were opened, and how many tries failed.
        self.opened = self.failed = 0
        #: How many watches have seen an event.
        self.events_received = 0
        self._connect_slots = asyncio.Semaphore(MAX_CONCURRENT_CONNECTS)

    async def watch(self, session: aiohttp.ClientSession, *addresses: str) -> None:
        """Watch until an event arrives, moving to the next address whenever the connection closes."""
        for address in addresses:
            with suppress(aiohttp.ClientError, ConnectionError):
                if await self._watch(session, address):
                    self.events_received += 1
                    return

    async def _watch(self, session: aiohttp.ClientSession, address: str) -> bool:
        """Whether the watch saw an event before its connection ended."""
        async with self._connect_slots:
            try:
                response = await session.post(
                    f"https://{address}:2382/v3/watch",
                    json={"create_request": {"key": self._key}},
                    ssl=self._tls,
                    server_hostname=self._host,
                )
                created = json.loads(await response.content.readline())
            except (aiohttp.ClientError, ConnectionError):
                self.failed += 1
                raise
        assert created["result"]["created"], created
        self.opened += 1
        async with response:
            line = await response.content.readline()
        return bool(line) and "events" in json.loads(line)["result"]
