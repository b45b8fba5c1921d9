"""What the reading commands download from packs, and how they get around a part that is unusable."""

import random
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.catalog.listing import print_catalog
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.pack_table import PackedSegment, decode_table
from etcd_operator.core.history.protocol import Activity, Counts, Message, Write
from etcd_operator.core.store.listing_log import parse_log
from etcd_operator.core.store.segments import Pack
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target
from support.histories import TIMELINE
from support.past import stored_object
from unit.agent.history.stores import Stored, change, config_map, new_history, time_at

RARE = config_map("rare")
#: The revisions that create, update and delete it.
RARE_REVISIONS = (8, 14, 32)


@dataclass
class Packable:
    """A base backup at revision 2, and nine segments of four revisions."""

    stored: Stored
    files: list[Path]

    async def pack_all(self, *, keep_loose: bool = False) -> list[Path]:
        return [await self.stored.pack(self.files[start : start + 3], keep_loose=keep_loose) for start in (0, 3, 6)]

    async def read_everything(self) -> list[Any]:
        queries = (Query(), Query(target=Target(revision=20)), Query(target=Target(time=time_at(25))))
        return [
            *[await self.stored.read(view, query) for view in ("keys", "snapshot") for query in queries],
            *[
                await self.stored.read(view, prefix=prefix)
                for view in ("writes", "activity")
                for prefix in ("", RARE.decode())
            ],
            await self.stored.select_before_deletion("rare"),
        ]

    def downloaded_segments(self) -> list[int]:
        """Return the first revision of each packed segment in the ranges that were read."""
        return sorted(
            entry.segment.span.first_revision
            for name, start, end in self.stored.store.ranges
            for entry in entries_of(self.stored.root / name)
            if start <= entry.offset < end
        )


def writes_in(messages: list[Message]) -> list[Write]:
    return [message for message in messages if isinstance(message, Write)]


def pack_of(path: Path) -> Pack:
    pack = Pack.parse(path.name)
    assert pack is not None
    return pack


def entries_of(path: Path) -> list[PackedSegment]:
    pack = pack_of(path)
    return list(decode_table(pack, path.read_bytes()[: pack.table_bytes]).segments)


def change_byte(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)


@pytest.fixture
async def packable(tmp_path: Path) -> Packable:
    stored, source = Stored(tmp_path), random.Random(1)
    await stored.back_up("base")
    for revision in RARE_REVISIONS:
        change(stored.history, source, revision - 1 - stored.history.revision)
        value = stored_object("ConfigMap", data={"revision": str(revision)})
        stored.history.write({RARE: None if revision == RARE_REVISIONS[-1] else value})
    change(stored.history, source, 6)
    return Packable(stored, [await stored.record(first, first + 3) for first in range(3, 39, 4)])


async def test_get_downloads_the_last_write_and_the_segment_with_the_target(packable: Packable) -> None:
    await packable.pack_all()
    (write,) = writes_in(await packable.stored.read("keys", Query(target=Target(revision=28)), prefix=RARE.decode()))
    assert (write.revision, write.version) == (14, 2)
    assert set(packable.downloaded_segments()) == {11, 27}


async def test_history_downloads_only_the_segments_that_change_the_key(packable: Packable) -> None:
    await packable.pack_all(keep_loose=True)
    writes = writes_in(await packable.stored.read("writes", prefix=RARE.decode()))
    assert tuple(write.revision for write in writes) == RARE_REVISIONS
    assert packable.downloaded_segments() == [7, 11, 31]


@pytest.mark.parametrize(("since", "revisions"), [(14, [8, 14, 32]), (15, [14, 32]), (36, [14, 32])])
async def test_history_downloads_only_the_last_value_before_its_period(
    packable: Packable, since: int, revisions: list[int]
) -> None:
    expected = await packable.stored.read("writes", since=time_at(since))
    await packable.pack_all()
    assert await packable.stored.read("writes", since=time_at(since)) == expected
    packable.stored.store.ranges.clear()
    writes = writes_in(await packable.stored.read("writes", since=time_at(since), prefix=RARE.decode()))
    assert [write.revision for write in writes] == revisions
    assert len(packable.downloaded_segments()) == len(revisions)


@pytest.mark.parametrize("since", [9, 20])
async def test_summary_can_start_within_a_pack(packable: Packable, since: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcd_operator.agent.history.read._DELETION_LOOKBACK", timedelta(seconds=1))
    expected = await packable.stored.read("activity", since=time_at(since))
    await packable.pack_all()
    assert await packable.stored.read("activity", since=time_at(since)) == expected


@pytest.mark.parametrize(("part", "reach"), [("none", 38), ("index", 38), ("segment", 18), ("tables", 14)])
async def test_verification_names_a_damaged_pack_and_keeps_its_intact_segments(
    packable: Packable, part: str, reach: int, capsys: pytest.CaptureFixture[str]
) -> None:
    _, path, _ = await packable.pack_all()
    offsets = {"index": [pack_of(path).table_bytes], "segment": [entries_of(path)[1].offset], "tables": [0, -1]}
    for offset in offsets.get(part, ()):
        change_byte(path, offset)
    await print_catalog(packable.stored.store, verify=True)
    catalog, _ = parse_log(capsys.readouterr().out)
    assert catalog.damaged_files == ([] if part == "none" else [f"auto.segments/{path.name}"])
    assert (catalog.reach(catalog.bases[0]), catalog.recording.last_revision(TIMELINE)) == (reach, 38)


async def test_summary_downloads_no_segment(packable: Packable) -> None:
    expected = await packable.stored.read("activity")
    await packable.pack_all()
    packable.stored.store.ranges.clear()
    assert await packable.stored.read("activity") == expected
    assert packable.downloaded_segments() == []


@pytest.mark.parametrize("is_in_base", [False, True])
async def test_summary_tells_objects_from_other_data_outside_the_api_server(tmp_path: Path, is_in_base: bool) -> None:
    stored, pod = Stored(tmp_path), stored_object("Pod")
    stored.history.write({b"/other/pods/shop/a": pod if is_in_base else b"text"})
    await stored.back_up("base")
    writes: Any = ({b"/other/pods/shop/a": pod}, {b"/other/pods/shop/b": b"text"}, {b"/other/pods/shop/a": None})
    files = [await stored.record(revision, revision) for revision in map(stored.history.write, writes)]
    (expected,) = await stored.read("activity")
    assert isinstance(expected, Activity)
    assert expected.resources["pods"] == Counts(updated=1, deleted=1)
    await stored.pack(files)
    assert await stored.read("activity") == [expected]


async def test_search_for_a_deletion_downloads_only_segments_with_the_object(packable: Packable) -> None:
    await packable.pack_all()
    assert (await packable.stored.select_before_deletion("rare"))["replayed_revision"] == 31
    assert set(packable.downloaded_segments()) == {7, 11, 31}


async def test_adjacent_segments_are_one_request(packable: Packable) -> None:
    first, *_ = await packable.pack_all()
    await packable.stored.read("snapshot")
    pack = pack_of(first)
    ranges = [(start, end) for name, start, end in packable.stored.store.ranges if name.endswith(first.name)]
    assert ranges == [(0, pack.table_bytes), (pack.head_bytes, pack.table_copy_offset)]


@pytest.mark.merge
@pytest.mark.parametrize("part", ["none", "table", "index", "copy of the table"])
async def test_pack_needs_only_one_table_and_its_segments(packable: Packable, part: str) -> None:
    expected = await packable.read_everything()
    for path in await packable.pack_all():
        if part != "none":
            change_byte(path, {"table": 0, "index": pack_of(path).table_bytes, "copy of the table": -1}[part])
    assert await packable.read_everything() == expected


@pytest.mark.merge
@pytest.mark.parametrize("fault", ["emptied", "truncated", "segments damaged", "archived"])
async def test_loose_segments_replace_an_unusable_pack(packable: Packable, fault: str) -> None:
    expected = await packable.read_everything()
    for path in await packable.pack_all(keep_loose=True):
        if fault == "segments damaged":
            for entry in entries_of(path):
                change_byte(path, entry.offset)
        elif fault == "archived":
            packable.stored.archive(f"*/{path.name}")
        else:
            path.write_bytes(path.read_bytes()[: 0 if fault == "emptied" else pack_of(path).head_bytes])
    assert await packable.read_everything() == expected


@pytest.mark.parametrize("view", ["keys", "snapshot", "writes", "activity"])
async def test_segments_that_are_packed_and_deleted_after_the_listing_are_found(
    packable: Packable, view: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected, store = await packable.stored.read(view), packable.stored.store
    read_range = store.read_range

    async def prune_first(name: str, start: int, end: int) -> bytes:
        if packable.files[0].exists():
            await packable.pack_all()
        return await read_range(name, start, end)

    monkeypatch.setattr(store, "read_range", prune_first)
    assert await packable.stored.read(view) == expected


@pytest.mark.parametrize("view", ["keys", "snapshot", "writes"])
async def test_damaged_segment_in_a_pack_is_named(packable: Packable, view: str) -> None:
    first, *_ = await packable.pack_all()
    change_byte(first, entries_of(first)[2].offset)
    with pytest.raises(AgentError, match=rf"in pack auto.segments/{first.name} is damaged.* point is revision 10\."):
        await packable.stored.read(view, Query(target=Target(revision=28)), prefix=RARE.decode())


async def test_unavailable_store_is_not_asked_for_each_loose_copy(
    packable: Packable, monkeypatch: pytest.MonkeyPatch
) -> None:
    await packable.pack_all(keep_loose=True)
    store, requested = packable.stored.store, []
    read_range = store.read_range

    async def fail_after_the_tables(name: str, start: int, end: int) -> bytes:
        requested.append(name)
        if start:
            raise StoreError("The request timed out.")
        return await read_range(name, start, end)

    monkeypatch.setattr(store, "read_range", fail_after_the_tables)
    with pytest.raises(StoreError, match="timed out"):
        await packable.stored.read("snapshot", Query(target=Target(revision=20)))
    assert all(name.endswith(".pack") for name in requested)


@pytest.mark.merge
async def test_another_schedule_replaces_a_damaged_segment_in_a_pack(packable: Packable) -> None:
    expected = await packable.read_everything()
    first, *_ = await packable.pack_all()
    change_byte(first, entries_of(first)[2].offset)
    await packable.stored.record(11, 16, schedule="other")
    assert await packable.read_everything() == expected


@pytest.mark.parametrize("view", ["keys", "snapshot", "writes", "activity"])
async def test_pack_of_another_history_is_refused_by_its_index(packable: Packable, tmp_path: Path, view: str) -> None:
    _, second, _ = await packable.pack_all()
    second.unlink()
    reverted = Stored(tmp_path, new_history())
    change(reverted.history, random.Random(2), 30)
    await reverted.pack([await reverted.record(first, first + 3) for first in (15, 19, 23)])
    with pytest.raises(AgentError, match=r"is from another timeline.* point is revision 14\."):
        await packable.stored.read(view, prefix=RARE.decode())


@pytest.mark.parametrize("is_packed", [False, True])
@pytest.mark.parametrize("value", [b"put", None])
async def test_get_refuses_a_write_to_a_key_that_the_base_lacks(
    tmp_path: Path, value: bytes | None, is_packed: bool
) -> None:
    own, other = Stored(tmp_path), Stored(tmp_path)
    for stored, key in ((own, b"/kept"), (other, b"/lost")):
        stored.history.write({key: b""})
        stored.history.write({b"/heartbeat": b""})
    await own.back_up("base")
    other.history.write({b"/lost": value})
    other.history.write({b"/later": b""})
    files = [await other.record(revision, revision) for revision in (5, 6)]
    if is_packed:
        await other.pack(files)
    with pytest.raises(AgentError, match="Revision 5 does not continue"):
        await own.read("keys")
