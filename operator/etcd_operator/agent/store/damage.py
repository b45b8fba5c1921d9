"""Finds the intact parts of a suspect segment or pack, and marks damage in the store. It needs no private key."""

import asyncio
from collections.abc import Container, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.errors import ObjectLockedError, ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import BackupStore, SegmentStore
from etcd_operator.agent.store.pack_table import PackedSegment, read_table
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.segments import Pack, Segment, Span

_MARKER_TIMEOUT_SECONDS: Final = 20.0


class StoredDamageError(AgentError):
    """Stored data is unusable. `markers` are the files that record that."""

    def __init__(self, code: ErrorCode, message: str, markers: Sequence[str]) -> None:
        super().__init__(code, message, retryable=False)
        self.markers = markers


class Findings(NamedTuple):
    """`damaged` has the names of the file and of its damaged segments. It is empty if the file is fine or gone."""

    intact: list[Span]
    damaged: list[str]


async def check_file(
    store: SegmentStore, path: str, file: Segment | Pack, size_bytes: int, marked: Container[str] | None
) -> Findings:
    """Find the segments that a reader can get from the file. Raises `StoreError` if the store is unavailable.

    Args:
        marked: The names of the segments to download, or None for all. A repair thus needs no deletion of a marker.
    """
    if size_bytes == 0:
        return Findings([], [file.name])
    has_wrong_size = isinstance(file, Pack) and size_bytes != file.size_bytes
    intact, damaged, may_be_shifted = [], [], has_wrong_size
    try:
        for part in reversed(await _read_parts(store, path, file, size_bytes)):
            is_doubtful = may_be_shifted or marked is None or part.segment.name in marked
            if part.end <= size_bytes and (not is_doubtful or await _is_intact(store, path, part)):
                intact.append(part.segment.span)
                may_be_shifted = False  # Added or lost bytes move all later segments, and no earlier one.
            else:
                damaged.append(part.segment.name)
    except ObjectNotFoundError:  # Retention has just deleted it.
        return Findings([], [])
    except (DamagedError, AgentError) as error:
        if isinstance(error, AgentError) and not is_refusal(error):
            raise
        return Findings([], [file.name])
    return Findings(intact, sorted({file.name, *damaged}) if damaged or has_wrong_size else [])


async def _read_parts(store: SegmentStore, path: str, file: Segment | Pack, size_bytes: int) -> Sequence[PackedSegment]:
    if isinstance(file, Segment):
        return [PackedSegment(file, 0, size_bytes)]
    return (await read_table(store, path, file, await store.read_range(path, 0, file.table_bytes))).segments


async def _is_intact(store: SegmentStore, path: str, part: PackedSegment) -> bool:
    return checksum_of(await store.read_range(path, part.offset, part.end)) == part.segment.checksum


async def write_markers(store: BackupStore, markers: Sequence[str]) -> bool:
    """Return whether all were written. Restores and verifications need only read access."""
    try:
        for marker in markers:
            async with asyncio.timeout(_MARKER_TIMEOUT_SECONDS):
                with suppress(ObjectLockedError):  # The marker exists.
                    await store.put(marker, b"")
    except (StoreError, TimeoutError):
        return False
    return True
