"""Tests the relay that serves a backup from a volume, and its clients, over real connections."""

import contextlib
import ssl
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from aiohttp import web

from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.restore.relay import Relay, application
from etcd_operator.agent.store.backends import Folder
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.core.pki import Authority, new_authority
from integration.etcd_processes import leaf_of
from unit.agent.test_backups import SNAPSHOT, stored

PEERS, STRANGERS = (new_authority(name, datetime.now(UTC)) for name in ("peers", "strangers"))


def certificate(folder: Path, *, of: Authority = PEERS, trusts: Authority = PEERS) -> str:
    leaf = leaf_of(of, "peer", server=True)
    folder.mkdir()
    for name, content in (("ca.crt", trusts.cert_pem), ("tls.crt", leaf.cert_pem), ("tls.key", leaf.key_pem)):
        (folder / name).write_bytes(content)
    return str(folder)


@contextlib.asynccontextmanager
async def relaying(store: Folder, tls: str = "") -> AsyncIterator[Relay]:
    """Serve the backup `nightly` and yield a client for it."""
    relay = Relay(token="uid", address="127.0.0.1", certificate=tls, host="a-0.lab.test")
    runner = web.AppRunner(application(store, "nightly", relay.token))
    await runner.setup()
    try:
        await web.TCPSite(runner, relay.address, 0, ssl_context=relay.tls(ssl.Purpose.CLIENT_AUTH)).start()
        yield replace(relay, port=runner.addresses[0][1])
    finally:
        await runner.cleanup()


@pytest.mark.parametrize("tls", [True, False])
async def test_relay_delivers_the_snapshot_unchanged(tmp_path: Path, tls: bool) -> None:
    store, _ = await stored(tmp_path / "store")
    async with relaying(store, certificate(tmp_path / "tls") if tls else "") as relay:
        await fetch(relay, "nightly", tmp_path / "snapshot.db")
    assert (tmp_path / "snapshot.db").read_bytes() == SNAPSHOT


async def test_relay_rejects_unauthorized_clients_and_other_files(tmp_path: Path) -> None:
    store, _ = await stored(tmp_path / "store")
    await store.put("another.json", b"{}")
    async with relaying(store, certificate(tmp_path / "tls")) as relay:
        for reader, name in (
            (replace(relay, token="guessed"), "nightly.json"),
            (replace(relay, certificate=""), "nightly.json"),
            (replace(relay, certificate=certificate(tmp_path / "a", of=STRANGERS)), "nightly.json"),
            (replace(relay, certificate=certificate(tmp_path / "b", trusts=STRANGERS)), "nightly.json"),
            (relay, "another.json"),
            (relay, "..%2Ftls%2Ftls.key"),
        ):
            with pytest.raises(StoreError):
                await reader.get(name)


async def test_missing_backup_is_reported(tmp_path: Path) -> None:
    async with relaying(Folder(tmp_path)) as relay:
        with pytest.raises(FailedError, match="there is no backup nightly"):
            await fetch(relay, "nightly", tmp_path / "snapshot.db")


class FailsHalfWay(Folder):
    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        whole = await self.get(name) or b""
        if name.endswith(".zst"):
            yield whole[: len(whole) // 2]
            raise StoreError("Input/output error")
        yield whole


async def test_interrupted_transfer_is_not_reported_as_a_damaged_backup(tmp_path: Path) -> None:
    """Reporting damage would permanently mark a good backup as failed."""
    await stored(tmp_path / "store")
    async with relaying(FailsHalfWay(tmp_path / "store")) as relay:
        with pytest.raises(StoreError, match="did not give it") as failed:
            await fetch(relay, "nightly", tmp_path / "snapshot.db")
    assert not failed.value.final
