"""Runs the operator in separate processes, which a test can stop and kill."""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from integration.support import until

TESTS = Path(__file__).parents[1]


class Replica:
    """An operator process and its captured output."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.reconciles: list[dict[str, Any]] = []
        self.log: list[dict[str, Any]] = []
        self._unstructured_lines: list[str] = []
        self._readers = [asyncio.create_task(self._read_out()), asyncio.create_task(self._read_log())]

    def logged(self, event: str) -> int:
        return sum(line["event"] == event for line in self.log)

    async def waits(self, event: str, *, times: int = 1, seconds: float = 30.0) -> None:
        async def is_logged() -> bool:
            return self.logged(event) >= times

        await until(is_logged, seconds=seconds)

    async def end(self, number: signal.Signals) -> int:
        """Send the signal, and return the exit code. Raises AssertionError if a line of the log was not JSON."""
        self.process.send_signal(number)
        async with asyncio.timeout(20):
            await asyncio.gather(*self._readers)
            code = await self.process.wait()
        assert not self._unstructured_lines, "".join(self._unstructured_lines)
        return code

    async def _read_out(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            self.reconciles.append(json.loads(line))

    async def _read_log(self) -> None:
        assert self.process.stderr is not None
        async for line in self.process.stderr:
            try:
                self.log.append(json.loads(line))
            except json.JSONDecodeError:
                self._unstructured_lines.append(line.decode())


Start = Callable[..., Any]


@pytest.fixture
async def start(namespace: str) -> AsyncIterator[Start]:
    """Yield a function that starts a replica: `await start(kubeconfig)`."""
    replicas: list[Replica] = []

    async def make(
        kubeconfig: Path, module: str = "integration.toy_operator", wrapper: Sequence[str] = (), **environment: str
    ) -> Replica:
        settings = {
            "KUBECONFIG": str(kubeconfig),
            "WATCH_NAMESPACES": namespace,
            "LEASE_NAMESPACE": namespace,
            "LOG_FORMAT": "json",
            "HEALTH_ADDRESS": "127.0.0.1",
            "HEALTH_PORT": "0",
            "POD_NAME": f"operator-{len(replicas)}",
            "PYTHONPATH": os.pathsep.join([str(TESTS), os.environ.get("PYTHONPATH", "")]),
        }
        process = await asyncio.create_subprocess_exec(
            *wrapper,
            sys.executable,
            "-m",
            module,
            env={**os.environ, **settings, **environment},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        replicas.append(Replica(process))
        return replicas[-1]

    yield make
    for replica in replicas:
        if replica.process.returncode is None:
            await replica.end(signal.SIGKILL)
