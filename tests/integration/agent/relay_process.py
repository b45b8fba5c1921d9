"""Runs the relay as a process, with test certificates."""

import contextlib
import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from aiohttp import web

from etcd_operator.agent.restore.relay import Relay, application
from etcd_operator.agent.store.folder import Folder
from etcd_operator.core.pki.issuing import KeyPair, generate_ca
from integration.etcd_processes import issue_test_certificate
from support.histories import BASE

PEER_CA, UNTRUSTED_CA = (generate_ca(name, datetime.now(UTC)) for name in ("peers", "untrusted"))


def certificate(folder: Path, *, of: KeyPair = PEER_CA, trusts: KeyPair = PEER_CA) -> str:
    leaf = issue_test_certificate(of, "peer", server=True)
    folder.mkdir()
    for name, content in (("ca.crt", trusts.cert_pem), ("tls.crt", leaf.cert_pem), ("tls.key", leaf.key_pem)):
        (folder / name).write_bytes(content)
    return str(folder)


@contextlib.asynccontextmanager
async def run_relay(
    store: Folder, tls: str = "", *, address: str = "127.0.0.1", port: int = 0, revision: int | None = None
) -> AsyncIterator[Relay]:
    """Serve the backup `nightly`, or `BASE` with the segments for `revision`, and yield a client for it."""
    relay = Relay(token="uid", address=address, certificate=tls, host="a-0.lab.test")
    runner = web.AppRunner(application(store, BASE if revision else "nightly", relay.token, revision=revision))
    await runner.setup()
    try:
        await web.TCPSite(runner, relay.address, port, ssl_context=relay.tls(ssl.Purpose.CLIENT_AUTH)).start()
        yield replace(relay, port=runner.addresses[0][1])
    finally:
        await runner.cleanup()
