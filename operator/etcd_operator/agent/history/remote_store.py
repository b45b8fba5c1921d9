"""Reads a store through a pod, so that the store's credentials stay in the cluster and the private key outside it.

The pod's `serve` command takes one JSON request on each line. A reply is a line of JSON and `size` bytes. Replies can
be in any order. The files are passed on as they are stored, so the pod never has decrypted data.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from datetime import datetime
from functools import partial
from itertools import count
from typing import Any, Final

from pydantic_core import to_json

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import FileInfo, ReadOnlyStore, Skip
from etcd_operator.agent.store.segments import scan_files
from etcd_operator.core.helper.protocol import IDENTITY_VARIABLE, ErrorCode, Failed, parse_result
from etcd_operator.core.store.segments import schedule_of_folder

#: A listing is in one line.
_MAX_LINE_BYTES: Final = 64 * 2**20
#: The pod retries a request for about a minute.
_REPLY_TIMEOUT_SECONDS: Final = 180


async def serve() -> None:
    """Answer the requests on standard input until it ends."""
    server = _Server(open_store(os.environ))
    requests = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(requests), sys.stdin)
    async with asyncio.TaskGroup() as tasks:
        async for line in requests:
            tasks.create_task(server.answer(**json.loads(line)))


class _Server:
    def __init__(self, store: ReadOnlyStore) -> None:
        self._calls = {name: getattr(store, name) for name in ("get", "list", "folders", "read_range")}
        self._generators: dict[str, Any] = {
            "read": store.read,
            "scan": store.scan,
            "scan_packed": partial(scan_files, store),
        }
        self._streams: dict[int, AsyncGenerator[Any, None]] = {}

    async def answer(self, number: int, method: str, arguments: Sequence[Any]) -> None:
        reply: dict[str, Any] = {"number": number}
        try:
            result = await self._run(number, method, arguments)
        except StoreError as error:
            is_missing = isinstance(error, ObjectNotFoundError)
            result, reply["error"] = None, (str(error), is_missing, not is_refusal(error))
        content = result if isinstance(result, bytes) else b""
        reply |= {"size": len(content)} if isinstance(result, bytes) else {"result": result}
        sys.stdout.buffer.write(b"%s\n%s" % (to_json(reply), content))
        sys.stdout.buffer.flush()

    async def _run(self, number: int, method: str, arguments: Sequence[Any]) -> Any:
        """The requests for the items of a generator have the same number. None is its end."""
        if method in self._calls:
            return await self._calls[method](*arguments)
        if method in self._generators:
            self._streams[number] = self._generators[method](*arguments)
        return await anext(self._streams[number], None)


class RemoteStore:
    """A `ReadOnlyStore` whose requests a process with the command `serve` answers."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self._numbers = count()
        self._waiting: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._receiver = asyncio.create_task(self._receive())

    async def _receive(self) -> str:
        """Pass on the replies. Return why they have ended."""
        replies, errors = self._process.stdout, self._process.stderr
        assert replies is not None
        assert errors is not None
        with suppress(asyncio.IncompleteReadError):
            while (line := await replies.readuntil()).startswith(b'{"number"'):
                reply = json.loads(line)
                if "size" in reply:
                    reply["result"] = await replies.readexactly(reply["size"])
                if (future := self._waiting.pop(reply["number"])) and not future.done():
                    future.set_result(reply)
            if isinstance(failure := parse_result(line.decode(errors="replace")), Failed):
                return failure.message
        self.close()
        return (await errors.read()).decode(errors="replace").strip() or "The connection was lost."

    def close(self) -> None:
        """If kubectl is a wrapper script, only the end of the input stops its child."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        with suppress(ProcessLookupError):
            self._process.kill()

    async def _request(self, method: str, *arguments: Any, number: int | None = None) -> Any:
        assert self._process.stdin is not None
        number = next(self._numbers) if number is None else number
        future = self._waiting[number] = asyncio.get_running_loop().create_future()
        self._process.stdin.write(to_json({"number": number, "method": method, "arguments": arguments}) + b"\n")
        awaited: list[asyncio.Future[Any]] = [future, self._receiver]
        await asyncio.wait(awaited, timeout=_REPLY_TIMEOUT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        if not future.done():
            cause = self._receiver.result() if self._receiver.done() else "It does not respond."
            raise AgentError(ErrorCode.STORE_ERROR, f"Cannot read the store through the pod. {cause}")
        if error := future.result().get("error"):
            message, is_missing, retryable = error
            raise (ObjectNotFoundError if is_missing else StoreError)(message, retryable=retryable)
        return future.result()["result"]

    async def _iterate(self, method: str, name: str) -> AsyncGenerator[Any, None]:
        number = next(self._numbers)
        while (item := await self._request(method, name, number=number)) is not None:
            yield item
            method = "next"

    def read(self, name: str) -> AsyncGenerator[bytes, None]:
        return self._iterate("read", name)

    def scan(self, folder: str, skip: Skip | None = None) -> AsyncGenerator[Mapping[str, int], None]:
        """The pod skips only the segments that packs have, which each `skip` allows."""
        schedule = schedule_of_folder(folder)
        return self._iterate("scan_packed", schedule) if skip and schedule else self._iterate("scan", folder)

    async def get(self, name: str) -> bytes | None:
        content: bytes | None = await self._request("get", name)
        return content

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        return bytes(await self._request("read_range", name, start, end))

    async def folders(self) -> Sequence[str]:
        return tuple(await self._request("folders"))

    async def list(self) -> dict[str, FileInfo]:
        files = await self._request("list")
        return {name: FileInfo(datetime.fromisoformat(time), size_bytes) for name, (time, size_bytes) in files.items()}


@asynccontextmanager
async def connect_store(command: Sequence[str]) -> AsyncIterator[ReadOnlyStore]:
    """Yield the store that the command serves. Without a command, yield the one in the environment."""
    if not command:
        yield open_store(os.environ)
        return
    environment = {name: value for name, value in os.environ.items() if name != IDENTITY_VARIABLE}
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, limit=_MAX_LINE_BYTES
    )
    store = RemoteStore(process)
    try:
        yield store
    finally:
        store.close()
        with suppress(TimeoutError):
            await asyncio.wait_for(process.wait(), 5)
