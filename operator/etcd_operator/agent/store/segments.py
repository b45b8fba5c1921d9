"""Reads the segments in a store."""

from collections.abc import AsyncIterator, Sequence

from etcd_operator.agent.store.interface import SegmentStore
from etcd_operator.core.continuous.segments import Recording, Segment, schedule_of_folder, segment_folder


async def recording_schedules(store: SegmentStore) -> list[str]:
    """Return the names of the schedules that have a folder of segments. Raises `StoreError`."""
    return sorted(filter(None, map(schedule_of_folder, await store.folders())))


async def read_recording(store: SegmentStore, schedule: str) -> Recording:
    """Summarize the schedule's segments. Raises `StoreError`."""
    recording = Recording()
    async for names in store.scan(segment_folder(schedule)):
        recording = recording.with_files(names)
    return recording


async def read_recordings(store: SegmentStore) -> dict[str, Recording]:
    """Summarize the segments of each schedule. Raises `StoreError`."""
    return {schedule: await read_recording(store, schedule) for schedule in await recording_schedules(store)}


async def scan_segments(store: SegmentStore, schedule: str, timeline: str) -> AsyncIterator[Sequence[Segment]]:
    """Yield the segments of a timeline in pages. Raises `StoreError`."""
    async for names in store.scan(segment_folder(schedule)):
        segments = filter(None, map(Segment.parse, names))
        yield [segment for segment in segments if segment.span.timeline == timeline]


async def read_segment(store: SegmentStore, schedule: str, segment: Segment) -> bytes:
    """Return the content as it is stored. Raises `StoreError`."""
    return b"".join([chunk async for chunk in store.read(stored_name(schedule, segment.name))])


def stored_name(schedule: str, file: str) -> str:
    """Return the name of a segment or a marker in the store."""
    return f"{segment_folder(schedule)}/{file}"
