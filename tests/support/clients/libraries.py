"""Runs `library_client` in a subprocess, because most client libraries are not development dependencies."""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from localcluster import versions
from localcluster.build import programs
from localcluster.progress import Progress

LIBRARIES = ("etcd3gw", "python-etcd3", "aetcd", "node-etcd3")
#: Covers the start of a program on a busy machine.
TIMEOUT_SECONDS = 60


class LibraryClient:
    """A running program. `notices` has its lines that are not answers, such as `event VALUE`."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self.notices: list[str] = []

    async def send(self, command: str) -> str:
        """Return the answer to a command: `ok` or `error DESCRIPTION`."""
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\n".encode())
        while not (line := await self._read_line()).startswith(("ok", "error")):
            self.notices.append(line)
        return line

    async def send_until_ok(self, command: str) -> None:
        """Repeat a command, as an application does while its library reconnects."""
        deadline = asyncio.get_running_loop().time() + TIMEOUT_SECONDS
        while (answer := await self.send(command)) != "ok":
            assert asyncio.get_running_loop().time() < deadline, answer
            await asyncio.sleep(0.2)

    async def wait_for(self, notice: str) -> None:
        while notice not in self.notices:
            self.notices.append(await self._read_line())

    async def _read_line(self) -> str:
        assert self._process.stdout is not None
        line = await asyncio.wait_for(self._process.stdout.readline(), TIMEOUT_SECONDS)
        assert line, "the client exited"
        return line.decode().strip()


def write_secret(folder: Path, secret: Mapping[str, bytes]) -> str:
    """Write the data of a client Secret to a new directory, and return the value of the setting `tls`."""
    folder.mkdir()
    for key, content in secret.items():
        (folder / key).write_bytes(content)
    return str(folder)


@asynccontextmanager
async def library_client(library: str, **settings: str | int) -> AsyncIterator[LibraryClient]:
    """Start the program for one of `LIBRARIES`. `library_client.py` describes the settings."""
    environment = {"PATH": os.environ["PATH"]}
    command: list[str | Path] = [sys.executable, "-P", Path(__file__).with_name("library_client.py")]
    if library == "node-etcd3":
        environment["NODE_PATH"] = str(programs.node_modules("etcd3", versions.NODE_ETCD3, Progress()))
        command = [programs.nodejs(Progress()), Path(__file__).with_name("library_client.js")]
    elif library != "aetcd":
        environment["PYTHONPATH"] = str(programs.python_etcd_clients(Progress()))
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, library, json.dumps(settings), env=environment, stdin=pipe, stdout=pipe
    )
    try:
        yield LibraryClient(process)
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.communicate()
