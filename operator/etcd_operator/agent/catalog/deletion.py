"""Searches the segments of the cluster's current timeline for the deletion that an undelete is to undo."""

import contextlib
from collections.abc import Sequence

from aetcd import rpc
from google.protobuf.message import DecodeError

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.codec import read_records
from etcd_operator.agent.continuous.timeline import StoredSegment, Timeline, Unusable
from etcd_operator.agent.store.interface import SegmentStore
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.continuous.segments import from_milliseconds
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.undelete.deletions import Deletion, DeletionSearch


async def find_deletion(store: SegmentStore, bases: Sequence[BackupManifest], selection: Selection) -> Deletion | None:
    """Return the start of the last deletion of the named objects, or None if none was recorded. Raises `AgentError`.

    Args:
        bases: The backups of one timeline, oldest first.
    """
    timeline, search = await Timeline.of_base(store, bases[0]), DeletionSearch(selection)
    with_writes = (stored for stored in timeline.segments if stored.span.first_revision <= stored.span.last_revision)
    segments = sorted(with_writes, key=lambda stored: stored.span.last_revision, reverse=True)
    try:
        async with contextlib.aclosing(timeline.download_each(segments)) as contents:
            reached = segments[0].span.last_revision + 1 if segments else 0
            for stored in segments:
                span = stored.span
                if span.last_revision < reached - 1:
                    break  # A later deletion of the same name may be in the gap.
                _search_segment(search, stored, await anext(contents))
                reached = min(reached, span.first_revision)
                passed = (base.latest_revision for base in bases if base.revision >= reached - 1)
                since = from_milliseconds(span.since_ms) if span.is_timed else None
                if not search.needs_earlier_writes(since, min(passed, default=None)):
                    break
        return search.result()
    except RefusedError as error:
        raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, str(error), retryable=False) from None


def _search_segment(search: DeletionSearch, stored: StoredSegment, content: bytes | Unusable) -> None:
    advice = "Cannot search it for the deletion. Choose a backup or a time."
    if isinstance(content, Unusable):
        raise content.error or RefusedError(f"{content.cause} {advice}")
    try:
        records = read_records(stored.span, content)
        relevant = [record for record in records if any(suffix in record.change.events for suffix in search.suffixes)]
        for record in reversed(relevant):
            for event in rpc.WatchResponse.FromString(record.change.events).events:
                if event.kv.key.endswith(search.suffixes):
                    value = None if event.type else event.kv.value
                    search.add(event.kv.key, value, record.change.revision, from_milliseconds(record.arrived_ms))
    except (DamagedError, DecodeError):
        raise RefusedError(f"Segment {stored} is damaged. {advice}") from None
