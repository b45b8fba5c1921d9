"""Pass a backup on a volume on to pods on other nodes: `python3 -m etcd_operator.agent.restore.relay`; and reading from there.

Most volumes can be mounted on one node only, and members are spread over several. It gives the two objects of one
backup and nothing else, to whoever knows its token and, where members speak TLS, has their peer certificate. It never
writes, and judges nothing: the reader compares what it gets with the manifest, as from any store.
The environment tells all, see `resources.relay_pod`.
"""

import contextlib
import hmac
import json
import os
import re
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path

import aiohttp
from aiohttp import web

from etcd_operator.agent.store.backends import READ, Readable, open_store
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.core.helper.protocol import NAME_VARIABLE, RELAY_PORT, RELAY_VARIABLE

#: A relay whose node died says nothing any more.
_PATIENCE = aiohttp.ClientTimeout(sock_connect=10, sock_read=60)


@dataclass(frozen=True, kw_only=True, slots=True)
class Relay:
    """A relay as both sides know it; to who reads, a store.

    certificate: the folder with the peer certificate, empty without TLS. host: a name in that certificate.
    """

    token: str
    address: str = ""
    port: int = RELAY_PORT
    certificate: str = ""
    host: str = ""

    def tls(self, purpose: ssl.Purpose) -> ssl.SSLContext | None:
        """Each side shows the certificate, and asks for one of the same authority."""
        if not self.certificate:
            return None
        folder = Path(self.certificate)
        context = ssl.create_default_context(purpose, cafile=folder / "ca.crt")
        context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
        context.verify_mode = ssl.CERT_REQUIRED
        # Python 3.13 asks more of an authority than etcd does, and it may be the user's own.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        async with self._answer(name) as answer:
            async for part in answer.content.iter_chunked(READ):
                yield part

    async def get(self, name: str) -> bytes | None:
        try:
            async with self._answer(name) as answer:
                return await answer.read()
        except StoreError as error:
            if error.missing:
                return None
            raise

    @contextlib.asynccontextmanager
    async def _answer(self, name: str) -> AsyncIterator[aiohttp.ClientResponse]:
        tls = self.tls(ssl.Purpose.SERVER_AUTH)
        address = f"[{self.address}]" if ":" in self.address else self.address
        url = f"{'https' if tls else 'http'}://{address}:{self.port}/{name}"
        headers = {"Authorization": f"Bearer {self.token}"}
        try:
            async with (
                aiohttp.ClientSession(timeout=_PATIENCE, headers=headers, read_bufsize=READ) as session,
                session.get(url, ssl=tls or False, server_hostname=self.host if tls else None) as answer,
            ):
                if not answer.ok:
                    raise StoreError(await answer.text(), missing=answer.status == HTTPStatus.NOT_FOUND)
                yield answer
        except aiohttp.ConnectionTimeoutError as error:
            raise StoreError(
                f"the pod that reads the backup from its volume does not answer at {address}:{self.port}:"
                " its node is away, or a NetworkPolicy is in between"
            ) from error
        except (aiohttp.ClientError, TimeoutError) as error:
            why = error.strerror if isinstance(error, aiohttp.ClientSSLError) else "the connection broke off"
            raise StoreError(f"the pod that reads the backup from its volume did not give it: {why}") from error


def open_source(environment: Mapping[str, str]) -> Readable:
    """Where a backup is read from: the relay that the environment tells, else its store. Raises `StoreError`."""
    told = environment.get(RELAY_VARIABLE)
    return Relay(**json.loads(told)) if told else open_store(environment)


def application(store: Readable, backup: str, token: str) -> web.Application:
    """Answers `GET /OBJECT`."""
    objects = re.compile(rf"{re.escape(backup)}\.(json|\w+\.db\.zst)")

    async def give(request: web.Request) -> web.StreamResponse:
        name, shown = request.match_info["name"], request.headers.get("Authorization", "")
        if not (shown.isascii() and hmac.compare_digest(shown, f"Bearer {token}") and objects.fullmatch(name)):
            raise web.HTTPForbidden(text=f"{name} is not given by the pod at that address")
        async with contextlib.aclosing(store.read(name)) as parts:
            try:
                first = await anext(parts, b"")
            except StoreError as error:
                raise (web.HTTPNotFound if error.missing else web.HTTPInternalServerError)(text=str(error)) from error
            # In chunks: an error from here on breaks the connection, which no reader takes for the object's end.
            answer = web.StreamResponse()
            await answer.prepare(request)
            await answer.write(first)
            async for part in parts:
                await answer.write(part)
        return answer

    made = web.Application()
    made.router.add_get("/{name}", give)
    return made


def main() -> None:
    """Serve until SIGTERM."""
    relay = Relay(**json.loads(os.environ[RELAY_VARIABLE]))
    served = application(open_store(os.environ), os.environ[NAME_VARIABLE], relay.token)
    web.run_app(served, host=relay.address, port=relay.port, ssl_context=relay.tls(ssl.Purpose.CLIENT_AUTH))


if __name__ == "__main__":
    main()
