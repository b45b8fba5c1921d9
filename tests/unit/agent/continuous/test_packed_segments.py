"""Loose segments are deleted only if an intact pack has them, and a store that refuses costs little."""

import random
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest

from etcd_operator.agent.continuous import recorder
from etcd_operator.agent.continuous.packed_segments import delete_packed_segments
from etcd_operator.agent.continuous.packer import FinishedPack
from etcd_operator.agent.continuous.prune import prune
from etcd_operator.core.store.continuous import PruneTask, RecorderTask
from etcd_operator.core.store.segments import Pack, Recording, Segment, Span, from_milliseconds
from support.encryption import RECIPIENT
from support.histories import TIMELINE, History
from support.packs import Recorded, record_history
from unit.agent.continuous.faulty_store import Crash, FaultyStore

SCHEDULE = "auto"


@dataclass
class Packed:
    """An encrypted store with four packs, and all segments."""

    store: FaultyStore
    folder: Path
    recorded: Recorded

    @property
    def packs(self) -> list[FinishedPack]:
        return self.recorded.packs

    async def run(self, minutes_after_last_pack: int = 60) -> None:
        now = from_milliseconds(self.packs[-1].pack.span.until_ms) + timedelta(minutes=minutes_after_last_pack)
        await delete_packed_segments(self.store, SCHEDULE, now)

    def deleted(self) -> set[Segment]:
        return {segment for segment in self.recorded.segments if not (self.folder / segment.name).exists()}


def segments_of(packs: Iterable[FinishedPack]) -> set[Segment]:
    return {segment for finished in packs for segment in finished.segments}


@pytest.fixture
def packed(tmp_path: Path) -> Packed:
    history, folder = History(), tmp_path / f"{SCHEDULE}.segments"
    history.write_randomly(random.Random(1), 60)
    recorded = record_history(history, recipients=(RECIPIENT,))
    folder.mkdir()
    for segment, content in recorded.segments.items():
        (folder / segment.name).write_bytes(content)
    for finished in recorded.packs:
        (folder / finished.pack.name).write_bytes(recorded.content_of(finished))
    return Packed(FaultyStore(tmp_path), folder, recorded)


async def test_segments_are_deleted_an_hour_after_their_pack_and_only_once(packed: Packed) -> None:
    await packed.run(minutes_after_last_pack=59)
    assert packed.deleted() == set()
    for _ in range(2):
        await packed.run()
        assert packed.deleted() == segments_of(packed.packs)
    assert len(packed.store.downloads) == len(packed.packs)
    assert [path.name for path in packed.folder.parent.iterdir()] == [packed.folder.name]


@pytest.mark.parametrize("part", ["table", "index", "segment", "copy of the table", "truncated", "extended", "empty"])
async def test_damaged_pack_keeps_all_its_segments(packed: Packed, part: str) -> None:
    first, damaged, *others = packed.packs
    pack, content = damaged.pack, bytearray(packed.recorded.content_of(damaged))
    offsets = {"table": 0, "index": pack.table_bytes, "segment": pack.table_copy_offset - 1, "copy of the table": -1}
    if part in offsets:
        content[offsets[part]] ^= 1
    resized = {"truncated": content[:-1], "extended": content + b"?", "empty": bytearray()}
    (packed.folder / pack.name).write_bytes(resized.get(part, content))
    await packed.run()
    assert packed.deleted() == segments_of([first, *others])


async def test_run_after_a_crash_at_any_step_deletes_the_rest(packed: Packed) -> None:
    for steps in range(2 * len(segments_of(packed.packs))):
        for segment, content in packed.recorded.segments.items():
            (packed.folder / segment.name).write_bytes(content)
        packed.store.steps_until_crash = steps
        with pytest.raises(Crash):
            await packed.run()
        packed.store.steps_until_crash = None
        await packed.run()
        assert packed.deleted() == segments_of(packed.packs)


async def test_run_ends_at_the_first_denied_deletion(packed: Packed) -> None:
    packed.store.denies_deletions = True
    await packed.run()
    assert (packed.deleted(), len(packed.store.downloads)) == (set(), 1)


@pytest.mark.parametrize(("reports_locks", "downloads"), [(True, 1), (False, 2)])
async def test_run_ends_at_the_first_locked_segments(packed: Packed, reports_locks: bool, downloads: int) -> None:
    unlocked = {segment.name for segment in packed.packs[0].segments}
    packed.store.is_locked = lambda name: Path(name).name not in unlocked
    packed.store.reports_locks = reports_locks
    await packed.run()
    assert (packed.deleted(), len(packed.store.downloads)) == (segments_of(packed.packs[:1]), downloads)


async def test_pack_expires_with_its_last_segment(packed: Packed) -> None:
    revision = packed.packs[1].pack.span.last_revision
    await prune(PruneTask(schedule=SCHEDULE, timeline="ns.e2", revision=revision), packed.store)
    assert packed.deleted() == set()
    await prune(PruneTask(schedule=SCHEDULE, timeline=TIMELINE, revision=revision), packed.store)
    assert sorted(path.name for path in packed.folder.glob("*.pack")) == [item.pack.name for item in packed.packs[1:]]


async def test_locked_pack_does_not_keep_expired_segments(packed: Packed) -> None:
    packed.store.is_locked = lambda name: name.endswith(".pack")
    await prune(PruneTask(schedule=SCHEDULE, timeline=TIMELINE, revision=100), packed.store)
    assert packed.deleted() == set(packed.recorded.segments)


@pytest.mark.parametrize(("count", "listings"), [(5, 61), (25, 21), (1000, 2)])
async def test_recorder_lists_a_large_folder_less_often(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int, listings: int
) -> None:
    monkeypatch.setattr(recorder, "NAMES_PER_LISTING", 10)
    store = FaultyStore(tmp_path)
    for revision in range(count):
        span = Span(timeline=TIMELINE, first_revision=revision, last_revision=revision)
        await store.put(f"{SCHEDULE}.segments/{Segment(span=span, checksum='0' * 32, is_encrypted=False).name}", b"?")
    running = recorder.Recorder(
        RecorderTask(namespace="ns", schedule=SCHEDULE, address="", interval_seconds=10), lambda: store
    )
    for _ in range(61):
        await running._list_store()
    assert store.listed_names == count * listings


@pytest.mark.parametrize(("count", "rounds", "cycle_rounds"), [(300, 1, 51), (864, 4, 60)])
async def test_recorder_soon_notices_a_marker_in_a_large_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int, rounds: int, cycle_rounds: int
) -> None:
    """All numbers are a hundredth of the real ones."""
    monkeypatch.setattr(recorder, "NAMES_PER_LISTING", 6)
    monkeypatch.setattr(recorder, "_MIN_LISTING_BUDGET_NAMES", 17)
    store = FaultyStore(tmp_path, page_names=10)
    for revision in range(count):
        span = Span(timeline=TIMELINE, first_revision=revision, last_revision=revision)
        await store.put(f"{SCHEDULE}.segments/{Segment(span=span, checksum='0' * 32, is_encrypted=False).name}", b"?")
    running = recorder.Recorder(
        RecorderTask(namespace="ns", schedule=SCHEDULE, address="", interval_seconds=10), lambda: store
    )
    running._start_after(TIMELINE, count)
    for _ in range(10):
        await running._list_store()
    await store.put(f"{SCHEDULE}.segments/{span.invalid_marker}", b"")
    for _ in range(rounds):
        await running._list_store()
    recording = running.report().recording
    assert recording
    assert (recording.invalid, recording.last_revision(TIMELINE)) == ((span,), count - 1)
    for _ in range(cycle_rounds - 10 - rounds):
        await running._list_store()
    assert store.listed_names <= cycle_rounds * 864 / 50


async def test_recorder_notices_an_empty_pack_between_its_full_listings(tmp_path: Path) -> None:
    store = FaultyStore(tmp_path)
    span = Span(timeline=TIMELINE, first_revision=2, last_revision=9, since_ms=1, until_ms=2)
    pack = Pack(span=span, checksum="0" * 32, table_bytes=1, index_bytes=1, segments_bytes=1)
    await store.put(f"{SCHEDULE}.segments/{pack.name}", bytes(pack.size_bytes))
    running = recorder.Recorder(
        RecorderTask(namespace="ns", schedule=SCHEDULE, address="", interval_seconds=10), lambda: store
    )
    running._start_after(TIMELINE, 9)
    await running._list_store()
    assert running.report().recording == Recording(spans=(span,))
    await store.put(f"{SCHEDULE}.segments/{pack.name}", b"")
    await running._list_markers()
    assert running.report().recording == Recording()
