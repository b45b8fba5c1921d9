"""A recorder's segments reach the store through faults of the store or the disk, and after SIGTERM."""

import asyncio
import contextlib
import shutil
import threading
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcd_operator.agent.continuous import buffer, recorder
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.recorder import Recorder
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.folder import Folder
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS
from etcd_operator.core.store.continuous import RecorderTask
from etcd_operator.core.store.segments import Segment, Span
from unit.agent.continuous.faulty_store import names_in


class SlowStore(Folder):
    """Counts the uploads, and fails the next `failures` of them."""

    delay_seconds = 0.0
    failures = 0
    upload_count = 0

    async def put(self, name: str, content: bytes) -> None:
        await asyncio.sleep(self.delay_seconds)
        if self.failures:
            self.failures -= 1
            raise StoreError("The store is down. " * 100)
        self.upload_count += 1


class FedRecorder(Recorder):
    """Gets its segments from the test."""

    async def _record_forever(self) -> None:
        self._start_after("ns.e1", 0)

    def feed(self, count: int) -> None:
        for number in range(1, count + 1):
            span, content = Span(timeline="ns.e1", first_revision=number, last_revision=number), b"%d" % number
            self._enqueue(Segment(span=span, checksum=checksum_of(content), is_encrypted=False), content)


@pytest.fixture(autouse=True)
def disk(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    monkeypatch.setattr(recorder, "SHUTDOWN_SECONDS", 0.5)
    monkeypatch.setattr(recorder, "STORE_RETRY_SECONDS", 0.01)
    monkeypatch.setattr(buffer, "SPILL_SECONDS", 0.05)
    usage = SimpleNamespace(total=100 * 2**30, free=50 * 2**30)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    return usage


@pytest.fixture
def store(tmp_path: Path) -> SlowStore:
    return SlowStore(tmp_path / "store")


@contextlib.asynccontextmanager
async def recording(store: SlowStore, folder: Path) -> AsyncIterator[FedRecorder]:
    """Run a recorder, and then stop it as SIGTERM does."""
    task = RecorderTask(namespace="ns", schedule="auto", address="", interval_seconds=10)
    running = FedRecorder(task, lambda: store, buffer=SegmentBuffer(folder))
    work = asyncio.create_task(running.run())
    try:
        await until(lambda: running._cutter is not None)
        yield running
    finally:
        work.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await work


async def until(is_true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 5
    while not is_true():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.01)


@pytest.mark.merge
async def test_new_recorder_soon_reports_the_last_segment_of_the_pod_that_it_replaces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, "HANDOVER_SECONDS", 0.5)
    store = Folder(tmp_path / "store")
    async with recording(store, tmp_path / "new") as new:
        async with recording(store, tmp_path / "old") as old:
            old.feed(2)
        await until(lambda: new.report().recording.last_revision("ns.e1") == 2)


@pytest.mark.merge
@pytest.mark.parametrize("failures", [0, 3])
async def test_stopped_recorder_uploads_for_as_long_as_that_succeeds(
    store: SlowStore, tmp_path: Path, failures: int
) -> None:
    store.delay_seconds, store.failures = 0.025, failures
    async with recording(store, tmp_path) as running:
        running.feed(40)
    assert store.upload_count == 40


@pytest.mark.merge
@pytest.mark.parametrize(("delay_seconds", "failures"), [(1000, 0), (0, 10**6)], ids=["hangs", "fails"])
async def test_stopped_recorder_leaves_its_segments_to_the_next_container_if_the_store_is_away(
    store: SlowStore, tmp_path: Path, delay_seconds: float, failures: int
) -> None:
    store.delay_seconds, store.failures = delay_seconds, failures
    async with asyncio.timeout(5), recording(store, tmp_path) as running:
        running.feed(3)
    store.delay_seconds = store.failures = 0
    async with recording(store, tmp_path):
        await until(lambda: store.upload_count == 3 and not names_in(tmp_path))


async def test_recorder_without_a_backlog_writes_no_file_and_stops_at_once(
    store: SlowStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, "SHUTDOWN_SECONDS", 1000)
    written = list[Path]()
    monkeypatch.setattr(Path, "write_bytes", lambda path, _: written.append(path))
    async with asyncio.timeout(5), recording(store, tmp_path) as running:
        running.feed(3)
        await asyncio.sleep(0.2)
    assert (store.upload_count, written) == (3, [])


@pytest.mark.parametrize("hangs", [True, False], ids=["hangs", "loses files"])
async def test_faulty_disk_does_not_affect_a_short_backlog(
    store: SlowStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hangs: bool
) -> None:
    is_writing, is_released, has_blocked = threading.Event(), threading.Event(), threading.Event()

    def write(*_: object) -> None:
        is_writing.set()
        if hangs and not is_released.wait(2):
            has_blocked.set()

    monkeypatch.setattr(Path, "write_bytes", write)
    store.failures = 10**6
    async with recording(store, tmp_path) as running:
        running.feed(3)
        await until(is_writing.is_set)
        store.failures = 0
        await until(lambda: store.upload_count == 3)
        is_released.set()
    assert not has_blocked.is_set()


@pytest.mark.merge
async def test_busy_node_has_a_disk_buffer(store: SlowStore, tmp_path: Path, disk: SimpleNamespace) -> None:
    disk.free, store.failures = 17 * 2**30, 10**6
    async with recording(store, tmp_path) as running:
        running.feed(3)
        await until(lambda: len(names_in(tmp_path)) == 3)
        assert "memory" not in running.report().problem


@pytest.mark.merge
async def test_buffer_that_is_limited_to_memory_is_logged_and_is_part_of_a_problem(
    store: SlowStore, tmp_path: Path, disk: SimpleNamespace, capsys: pytest.CaptureFixture[str]
) -> None:
    disk.free, store.failures = 14 * 2**30, 10**6
    async with recording(store, tmp_path) as running:
        assert "limited to 16 MiB of memory. The node's disk has 14336 MiB free" in capsys.readouterr().out
        assert running.report().problem == ""
        running.feed(3)
        await until(lambda: running.report().problem.startswith("The store is down."))
        assert "limited to 16 MiB of memory" in running.report().problem[:MAX_CAUSE_CHARACTERS]
    assert not names_in(tmp_path)
