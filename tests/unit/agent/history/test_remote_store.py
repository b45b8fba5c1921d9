"""A store that another process serves."""

import asyncio
import json
import sys
from pathlib import Path

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.history.remote_store import connect_store
from etcd_operator.agent.store.errors import ObjectNotFoundError
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.interface import READ_CHUNK_BYTES
from etcd_operator.core.helper.protocol import IDENTITY_VARIABLE, PLUGIN_PROTOCOL_FLAG, STORE_VARIABLE

SERVE = (sys.executable, "-m", "etcd_operator.agent", "serve", "--result=/dev/null", PLUGIN_PROTOCOL_FLAG)


async def test_remote_store_answers_like_the_store_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path)}))
    folder, large = Folder(tmp_path), bytes(range(256)) * (READ_CHUNK_BYTES // 100)
    for name, content in {"large": large, "empty": b"", "a.segments/one": b"1\n2"}.items():
        await folder.put(name, content)
    async with connect_store(SERVE) as store:
        assert b"".join([chunk async for chunk in store.read("large")]) == large
        assert (await store.get("empty"), await store.get("missing")) == (b"", None)
        assert (await store.list(), list(await store.folders())) == (await folder.list(), ["a.segments"])
        assert [page async for page in store.scan("a.segments")] == [{"one": 3}]
        assert [page async for page in store.scan("a.segments", lambda _: None)] == [{"one": 3}]
        assert await store.read_range("a.segments/one", 1, 9) == b"\n2"
        with pytest.raises(ObjectNotFoundError):
            await store.read_range("missing", 0, 1)


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ((*SERVE, "--protocol=0"), "from different releases"),
        (("sh", "-c", f"echo Forbidden: key=${IDENTITY_VARIABLE}. >&2"), r"Forbidden: key=\.$"),
        (("sh", "-c", """read line; printf '{"number":0,"size":9}\\nshort'"""), "connection was lost"),
    ],
)
async def test_end_of_the_process_names_the_cause(
    command: tuple[str, ...], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(IDENTITY_VARIABLE, "private")
    async with connect_store(command) as store:
        with pytest.raises(AgentError, match=message):
            await store.get("a")


async def test_wrapper_script_ends_with_the_connection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path)}))
    result = tmp_path / "result"
    async with connect_store(("sh", "-c", '"$@"; true', "sh", *SERVE, f"--result={result}")) as store:
        assert await store.get("missing") is None
    async with asyncio.timeout(30):
        while not result.exists():  # noqa: ASYNC110 - another process writes it
            await asyncio.sleep(0.05)
