"""Lists the segments and packs in a store, and marks damaged ones. `agent.replay.reader` decodes them."""

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import Final

from etcd_operator.agent.store.damage import StoredDamageError, check_file, write_markers
from etcd_operator.agent.store.interface import BackupStore, SegmentStore
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.damage_markers import damage_marker, marked_name, parse_suspect
from etcd_operator.core.store.packs import find_listing_offset
from etcd_operator.core.store.segments import (
    Pack,
    Recording,
    Segment,
    Span,
    name_after_segments,
    name_before_segments,
    schedule_of_folder,
    segment_folder,
)

#: A name takes about 250 bytes of memory. This many are 2 years of packs, or 2 days of loose segments.
MAX_REMEMBERED_FILES: Final = 20_000
#: A listing for one revision starts this much earlier, because the names sort by the first revision of their segment.
_LISTING_MARGIN_REVISIONS: Final = 50_000


@dataclass(frozen=True, slots=True)
class StoredPack:
    """A pack in the folder of a schedule."""

    schedule: str
    pack: Pack

    @property
    def span(self) -> Span:
        return self.pack.span

    @property
    def path(self) -> str:
        return stored_name(self.schedule, self.pack.name)

    @property
    def names(self) -> list[str]:
        return [self.pack.name]

    def __str__(self) -> str:
        return f"Pack {self.path}"


@dataclass(frozen=True, slots=True)
class StoredSegment:
    """A segment in the folder of a schedule. It is loose, or starts at `offset` in a pack."""

    schedule: str
    segment: Segment
    size_bytes: int
    pack: Pack | None = None
    offset: int = 0

    @property
    def span(self) -> Span:
        return self.segment.span

    @property
    def path(self) -> str:
        """The name of the object that has the segment."""
        return stored_name(self.schedule, (self.pack or self.segment).name)

    @property
    def names(self) -> list[str]:
        """Its own name, and that of its pack."""
        return [file.name for file in (self.segment, self.pack) if file]

    def __str__(self) -> str:
        return f"Segment {self.segment.name} in pack {self.path}" if self.pack else f"Segment {self.path}"


StoredFile = StoredSegment | StoredPack


@dataclass(frozen=True, slots=True)
class FolderListing:
    """`sizes` has the listed files by name, or is None if they are too many."""

    recording: Recording
    name_count: int
    sizes: Mapping[str, int] | None


class UnusableSegmentError(StoredDamageError):
    """A needed segment is missing, damaged or from another timeline."""

    def __init__(self, cause: str, nearest_revision: int | None = None, markers: Sequence[str] = ()) -> None:
        nearest = "" if nearest_revision is None else f" The nearest recovery point is revision {nearest_revision}."
        super().__init__(ErrorCode.SEGMENT_DAMAGED, cause + nearest, markers)


@asynccontextmanager
async def marking_damage(store: BackupStore) -> AsyncIterator[None]:
    """Try to mark the damage that stops a restore, which triggers a new base backup."""
    try:
        yield
    except StoredDamageError as error:
        await write_markers(store, error.markers)
        raise


async def recording_schedules(store: SegmentStore) -> list[str]:
    """Return the names of the schedules that have a folder of segments. Raises `StoreError`."""
    return sorted(filter(None, map(schedule_of_folder, await store.folders())))


async def read_recording(store: SegmentStore, schedule: str) -> Recording:
    """Summarize the schedule's segments. Raises `StoreError`."""
    return (await list_folder(store, schedule)).recording


async def list_folder(
    store: SegmentStore, schedule: str, *, markers_of: str = "", marked: Set[str] = frozenset()
) -> FolderListing:
    """List the schedule's files, and check the suspect ones. Raises `StoreError`.

    Args:
        markers_of: A timeline. A sorted listing then ends after its packs and markers.
        marked: The names that are known to have a damage marker.
    """
    recording, name_count, files = Recording(), 0, dict[str, int]()
    has_late_marker = False
    async with aclosing(scan_files(store, schedule, markers_of)) as pages:
        async for sizes in pages:
            if new := set(filter(None, map(marked_name, sizes))) - marked:
                marked |= new
                has_late_marker = name_count > 0
            recording = await _add_page(recording, store, schedule, sizes, marked)
            name_count += len(sizes)
            if name_count <= MAX_REMEMBERED_FILES:
                files |= sizes
            if (
                markers_of
                and list(sizes) == sorted(sizes)
                and max(sizes, default="") > name_before_segments(markers_of, 0)
            ):
                break
    if has_late_marker:  # A directory lists in no order, so the marked file may have passed unchecked.
        return await list_folder(store, schedule, markers_of=markers_of, marked=marked)
    return FolderListing(recording, name_count, files if name_count <= MAX_REMEMBERED_FILES else None)


async def _add_page(
    recording: Recording, store: SegmentStore, schedule: str, sizes: Mapping[str, int], marked: Set[str]
) -> Recording:
    suspects = {name: file for name, size_bytes in sizes.items() if (file := parse_suspect(name, size_bytes, marked))}
    for name, file in suspects.items():
        intact, damaged = await check_file(store, stored_name(schedule, name), file, sizes[name], marked)
        recording = recording.with_spans(intact).with_damaged([file] if damaged else [])
    return recording.with_files(name for name in sizes if name not in suspects)


async def scan_files(
    store: SegmentStore, schedule: str, timeline: str = "", revision: int = 0
) -> AsyncGenerator[Mapping[str, int], None]:
    """Yield the sizes of the schedule's files by name, in pages. Raises `StoreError`.

    A store may omit loose segments that packs have, unless those are suspect. With a timeline, it may also omit the
    segments of other timelines, and those that start before the revision.
    """
    packs: list[Pack] = []
    marked: set[str] = set()
    start = name_before_segments(timeline, revision)

    def skip(last_name: str) -> str | None:
        if timeline and (segment := Segment.parse(last_name)):
            if segment.span.timeline != timeline:
                return name_after_segments(segment.span.timeline)
            if last_name < start:
                return start
        return find_listing_offset(packs, last_name)

    async for sizes in store.scan(segment_folder(schedule), skip):
        marked.update(map(marked_name, sizes))
        listed = filter(None, map(Pack.parse, sizes))
        packs += (pack for pack in listed if not parse_suspect(pack.name, sizes[pack.name], marked))
        yield sizes


class SegmentListing:
    """The segment folders of a store. One command lists them once. All methods can raise `StoreError`."""

    def __init__(self, store: SegmentStore) -> None:
        self.store = store
        self._folders: dict[str, FolderListing] | None = None

    def forget(self) -> None:
        """Make the next call list the store again."""
        self._folders = None

    async def read_recordings(self) -> Mapping[str, Recording]:
        """Summarize the segments of each schedule."""
        if self._folders is None:
            schedules = await recording_schedules(self.store)
            self._folders = {schedule: await list_folder(self.store, schedule) for schedule in schedules}
        return {schedule: folder.recording for schedule, folder in self._folders.items()}

    async def find_files(self, timeline: str, revision: int) -> list[StoredFile]:
        """Return the timeline's packs and segments that end at the revision or later. See `scan_files`."""
        start = max(revision - _LISTING_MARGIN_REVISIONS, 0)
        files = await self._find_from(timeline, revision, start)
        if start and all(file.span.first_revision > revision + 1 for file in files):
            return await self._find_from(timeline, revision, 0)  # One segment can be longer than the margin.
        return files

    async def _find_from(self, timeline: str, revision: int, start: int) -> list[StoredFile]:
        files: list[StoredFile] = []
        for schedule in self._folders or await recording_schedules(self.store):
            if self._folders and (remembered := self._folders[schedule].sizes) is not None:
                files += parse_files(schedule, remembered, timeline, revision)
                continue
            async for sizes in scan_files(self.store, schedule, timeline, start):
                files += parse_files(schedule, sizes, timeline, revision)
        return files


def parse_files(schedule: str, sizes: Mapping[str, int], timeline: str, revision: int) -> Iterator[StoredFile]:
    """Yield the timeline's packs and segments on a page that end at the revision or later."""
    for name, size_bytes in sizes.items():
        file = Segment.parse(name) or Pack.parse(name)
        if file and file.span.timeline == timeline and file.span.last_revision >= revision:
            yield StoredPack(schedule, file) if isinstance(file, Pack) else StoredSegment(schedule, file, size_bytes)


async def read_segment(store: SegmentStore, schedule: str, segment: Segment) -> bytes:
    """Return the content as it is stored. Raises `StoreError`."""
    return b"".join([chunk async for chunk in store.read(stored_name(schedule, segment.name))])


def stored_name(schedule: str, file: str) -> str:
    """Return the name of a segment or a marker in the store."""
    return f"{segment_folder(schedule)}/{file}"


def damage_markers(schedule: str, names: Iterable[str]) -> list[str]:
    """Return the names in the store of the markers of these segments and packs."""
    return [stored_name(schedule, damage_marker(name)) for name in names]
