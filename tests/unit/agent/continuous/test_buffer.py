"""The recorder's buffer stays within its limits, and the node's disk never stops the recording."""

import asyncio
import os
import shutil
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcd_operator.agent.continuous import buffer as buffer_module
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.core.store.continuous import MAX_BUFFER_BYTES, STORAGE_LIMIT_VARIABLE
from etcd_operator.core.store.segments import Segment, Span
from unit.agent.continuous.faulty_store import names_in

BLOCK_BYTES = 4096


@pytest.fixture(autouse=True)
def disk(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    usage = SimpleNamespace(total=100 * 2**30, free=50 * 2**30)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    return usage


async def add(buffer: SegmentBuffer, number: int) -> Segment:
    """Add a segment of 100 bytes during a backlog."""
    content = bytes([number]) * 100
    span = Span(timeline="ns.e1", first_revision=number, last_revision=number, since_ms=number, until_ms=number + 1)
    segment = Segment(span=span, checksum=checksum_of(content), is_encrypted=False)
    buffer.add(segment, content)
    await buffer.spill()
    assert await buffer.read(segment) == content
    return segment


async def test_buffer_is_full_once_the_disk_and_memory_are(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(buffer_module, "MAX_MEMORY_BYTES", 150)
    buffer = SegmentBuffer(tmp_path, 3 * BLOCK_BYTES)
    segments = [await add(buffer, number) for number in range(1, 5)]
    assert (len(names_in(tmp_path)), buffer.memory_bytes, buffer.is_full) == (3, 100, False)
    assert "limited to" in buffer.problem
    segments.append(await add(buffer, 5))
    assert buffer.is_full
    for segment in segments:
        buffer.mark_uploaded(segment)
    await buffer.spill()
    assert (names_in(tmp_path), buffer.disk_bytes, buffer.memory_bytes) == ([], 0, 0)


async def test_uploaded_segments_make_room_for_pending_ones(tmp_path: Path) -> None:
    buffer = SegmentBuffer(tmp_path, BLOCK_BYTES)
    first, second = await add(buffer, 1), await add(buffer, 2)
    buffer.mark_uploaded(first)
    await buffer.spill()
    assert (names_in(tmp_path), buffer.problem) == ([second.name], "")


async def test_burst_moves_to_the_disk_without_delay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(buffer_module, "MAX_MEMORY_BYTES", 50)
    monkeypatch.setattr(buffer_module, "SPILL_SECONDS", 1000)
    buffer = SegmentBuffer(tmp_path)
    spilling = asyncio.create_task(buffer.spill_forever())
    await asyncio.sleep(0)
    span = Span(timeline="ns.e1", first_revision=1, last_revision=1)
    buffer.add(Segment(span=span, checksum=checksum_of(bytes(100)), is_encrypted=False), bytes(100))
    await asyncio.wait_for(buffer.has_shrunk.wait(), 5)
    spilling.cancel()
    assert not buffer.is_full


async def test_disk_that_fails_leaves_the_segment_in_memory(tmp_path: Path) -> None:
    buffer = SegmentBuffer(tmp_path / "missing")
    assert await buffer.recover() == []
    await add(buffer, 1)
    assert buffer.memory_bytes == 100
    assert "No such file" in buffer.problem


async def test_disk_that_hangs_does_not_prevent_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    is_released = threading.Event()
    monkeypatch.setattr(buffer_module, "SLOW_DISK_SECONDS", 0.01)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: is_released.wait(5))
    buffer = SegmentBuffer(tmp_path)
    assert await asyncio.wait_for(buffer.recover(), 2) == []
    is_released.set()
    assert "limited to" in buffer.problem


async def test_new_container_recovers_only_the_intact_pending_segments(tmp_path: Path) -> None:
    earlier = SegmentBuffer(tmp_path)
    uploaded, *pending, truncated = [await add(earlier, number) for number in range(8, 13)]
    earlier.mark_uploaded(uploaded)
    await earlier.spill()
    (tmp_path / truncated.name).write_bytes(b"")
    buffer = SegmentBuffer(tmp_path)
    assert await buffer.recover() == pending
    assert names_in(tmp_path) == [segment.name for segment in pending]
    assert buffer.disk_bytes == 3 * BLOCK_BYTES


@pytest.mark.parametrize(("limit_bytes", "file_count"), [(4 * BLOCK_BYTES, 2), (0, 3), (4 * MAX_BUFFER_BYTES, 3)])
async def test_buffer_uses_half_of_a_limit_on_ephemeral_storage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit_bytes: int, file_count: int
) -> None:
    monkeypatch.setattr(buffer_module, "BUFFER_PATH", str(tmp_path))
    buffer = SegmentBuffer.of_pod({STORAGE_LIMIT_VARIABLE: str(limit_bytes)})
    for number in range(1, 4):
        await add(buffer, number)
    assert len(names_in(tmp_path)) == file_count


@pytest.mark.parametrize(
    ("total_gib", "free_gib", "file_count"),
    [(100, 15.01, 0), (100, 16.4, 0), (100, 17, 1), (10, 1.9, 0), (10, 2.1, 1), (1000, 151, 0), (1000, 160, 1)],
)
async def test_buffer_stays_clear_of_the_eviction_threshold(
    tmp_path: Path, disk: SimpleNamespace, total_gib: int, free_gib: float, file_count: int
) -> None:
    """By default, the kubelet evicts at imagefs.available<15%, and lets images fill 80% to 85% of the disk."""
    disk.total, disk.free = total_gib * 2**30, int(free_gib * 2**30)
    buffer = SegmentBuffer(tmp_path)
    await buffer.recover()
    assert bool(buffer.problem) == (file_count == 0)
    await add(buffer, 1)
    assert (len(names_in(tmp_path)), buffer.is_full) == (file_count, False)


@pytest.mark.parametrize(("total", "free", "file_count"), [(10**6, 50_001, 0), (10**6, 100_000, 1), (0, 0, 1)])
async def test_buffer_stays_clear_of_the_threshold_for_inodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, total: int, free: int, file_count: int
) -> None:
    """By default, the kubelet evicts at nodefs.inodesFree<5%. Btrfs reports no inodes."""
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_files=total, f_ffree=free))
    buffer = SegmentBuffer(tmp_path)
    await add(buffer, 1)
    assert (len(names_in(tmp_path)), "inodes" in buffer.problem) == (file_count, file_count == 0)
