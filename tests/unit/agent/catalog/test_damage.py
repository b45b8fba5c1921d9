"""A listing reports exactly what a restore can reach, and remembers the damage that a download has found."""

import os
import random
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcd_operator.agent.catalog.expiry import delete_backups
from etcd_operator.agent.catalog.listing import print_catalog
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.packed_segments import delete_packed_segments
from etcd_operator.agent.replay.fetch import fetch
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.segments import marking_damage
from etcd_operator.core.store.listing_log import parse_log
from etcd_operator.core.store.segments import Pack
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target
from unit.agent.continuous.faulty_store import FaultyStore
from unit.agent.history.stores import Stored, change

LAST_REVISION = 20
Damage = Callable[[bytes, Pack], bytes]


def flip(content: bytes, offset: int) -> bytes:
    changed = bytearray(content)
    changed[offset] ^= 1
    return bytes(changed)


#: The listed size shows these.
RESIZINGS: dict[str, Damage] = {
    "empty": lambda content, _: b"",
    "cut in the table": lambda content, pack: content[: pack.table_bytes - 1],
    "cut in the index": lambda content, pack: content[: pack.head_bytes - 1],
    "cut in the last segment": lambda content, pack: content[: pack.table_copy_offset - 1],
    "cut in the copy of the table": lambda content, _: content[:-1],
    "appended": lambda content, _: content + b"?",
    "prepended": lambda content, _: b"?" + content,
    "inserted": lambda content, pack: content[: pack.head_bytes + 1] + b"?" + content[pack.head_bytes + 1 :],
}
FLIPS: dict[str, Damage] = {
    "last segment": lambda content, pack: flip(content, pack.table_copy_offset - 1),
    "both tables": lambda content, _: flip(flip(content, 0), -1),
}


@dataclass
class Lab:
    """A base backup at revision 2, and six segments of three revisions."""

    stored: Stored
    segments: list[Path]
    capsys: pytest.CaptureFixture[str]

    @property
    def snapshot(self) -> Path:
        return next(self.stored.root.glob("base.*.zst"))

    async def pack_with(self, damage: Damage, *, keep_loose: bool = False) -> Path:
        """Pack the revisions 6 to 14."""
        path = await self.stored.pack(self.segments[1:4], keep_loose=keep_loose)
        pack = Pack.parse(path.name)
        assert pack is not None
        path.write_bytes(damage(path.read_bytes(), pack))
        return path

    async def restore(self, revision: int) -> None:
        await fetch(
            self.stored.store, "base", self.stored.folder / "restored.db", target=MergeTarget(revision=revision)
        )

    async def restorable_revision(self) -> int:
        """Try the ends of the segments without a listing's advice."""
        for revision in range(5, LAST_REVISION + 1, 3):
            try:
                await self.restore(revision)
            except AgentError:
                return revision - 3
        return LAST_REVISION

    async def listed_revision(self) -> int:
        catalog = await read_catalog(self.stored.store)
        return max(map(catalog.reach, catalog.bases), default=0)

    async def verify(self) -> bool:
        """Return whether all damage was marked."""
        self.capsys.readouterr()
        await print_catalog(self.stored.store, verify=True)
        return parse_log(self.capsys.readouterr().out)[1]


@pytest.fixture
async def lab(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Lab:
    stored = Stored(tmp_path)
    await stored.back_up("base")
    change(stored.history, random.Random(1), LAST_REVISION - 2)
    return Lab(stored, [await stored.record(first, first + 2) for first in range(3, LAST_REVISION, 3)], capsys)


@pytest.mark.parametrize("damage", RESIZINGS)
async def test_pack_with_a_wrong_size_counts_as_far_as_it_is_readable(lab: Lab, damage: str) -> None:
    path = await lab.pack_with(RESIZINGS[damage])
    assert await lab.listed_revision() == await lab.restorable_revision()
    assert (await read_catalog(lab.stored.store)).damaged_files == [f"auto.segments/{path.name}"]


@pytest.mark.parametrize("damage", ["empty", "cut in the last segment", *FLIPS])
async def test_loose_segments_of_a_damaged_pack_count_and_stay(lab: Lab, damage: str) -> None:
    await lab.pack_with((RESIZINGS | FLIPS)[damage], keep_loose=True)
    await delete_packed_segments(lab.stored.store, "auto", datetime.max.replace(tzinfo=UTC))
    assert all(path.exists() for path in lab.segments)
    assert await lab.listed_revision() == await lab.restorable_revision() == LAST_REVISION
    lab.segments[3].unlink()
    assert await lab.listed_revision() == await lab.restorable_revision() == 11


@pytest.mark.parametrize("finder", ["verification", "restore"])
@pytest.mark.parametrize("damage", FLIPS)
async def test_damage_in_a_pack_is_remembered_until_its_repair(lab: Lab, damage: str, finder: str) -> None:
    path = await lab.pack_with(FLIPS[damage])
    if finder == "verification":
        assert await lab.verify()
    else:
        with pytest.raises(AgentError, match="damaged"):
            async with marking_damage(lab.stored.store):
                await lab.restore(LAST_REVISION)
    assert await lab.listed_revision() == await lab.restorable_revision() < LAST_REVISION
    pack = Pack.parse(path.name)
    assert pack is not None
    path.write_bytes(FLIPS[damage](path.read_bytes(), pack))
    assert await lab.listed_revision() == LAST_REVISION
    assert (await read_catalog(lab.stored.store)).damaged_files == []
    await lab.verify()
    assert list(path.parent.glob("*.damaged")) == []


@pytest.mark.parametrize("page_names", [1, 1000])
async def test_marker_counts_wherever_it_is_in_a_listing(
    lab: Lab, page_names: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcd_operator.agent.store.folder.SCAN_PAGE_NAMES", page_names)
    for path in lab.segments[1:]:
        path.write_bytes(path.read_bytes()[:-1])
    await lab.verify()
    assert len((await read_catalog(lab.stored.store)).damaged_files) == 5
    assert await lab.listed_revision() == 5


async def test_copy_of_another_schedule_replaces_an_empty_segment(lab: Lab) -> None:
    lab.segments[1].write_bytes(b"")
    assert await lab.listed_revision() == await lab.restorable_revision() == 5
    await lab.stored.record(6, 8, schedule="other")
    assert await lab.listed_revision() == await lab.restorable_revision() == LAST_REVISION


@pytest.mark.parametrize("query", [Query(), Query(target=Target(revision=LAST_REVISION))], ids=["latest", "revision"])
async def test_empty_last_segment_is_not_silently_left_out(lab: Lab, query: Query) -> None:
    lab.segments[-1].write_bytes(b"")
    with pytest.raises(AgentError, match=f"damaged: auto.segments/{lab.segments[-1].name}"):
        await lab.stored.read("keys", query)


async def test_timeline_with_only_damaged_segments_still_has_later_writes(lab: Lab) -> None:
    lab.segments[0].with_name(lab.segments[0].name.replace("ns.e1", "ns.e2")).write_bytes(b"")
    with pytest.raises(AgentError, match="writes of timeline e2"):
        await lab.stored.read("keys")


@pytest.mark.parametrize("change_bytes", [-(10**9), -1, 1])
async def test_snapshot_with_a_wrong_size_is_no_base(lab: Lab, change_bytes: int) -> None:
    os.truncate(lab.snapshot, max(lab.snapshot.stat().st_size + change_bytes, 0))
    catalog = await read_catalog(lab.stored.store)
    assert (catalog.bases, catalog.damaged_backups) == ([], {"base"})


@pytest.mark.parametrize(("content", "is_damaged"), [(b"", True), (b'{"format": 1', True), (b'{"format": 9}', False)])
async def test_manifest_of_a_newer_release_is_not_damaged(lab: Lab, content: bytes, is_damaged: bool) -> None:
    (lab.stored.root / "base.json").write_bytes(content)
    catalog = await read_catalog(lab.stored.store)
    assert (catalog.bases, bool(catalog.damaged_backups)) == ([], is_damaged)


@pytest.mark.parametrize("finder", ["verification", "restore"])
@pytest.mark.parametrize("keeps_time", [False, True])
async def test_damage_in_a_snapshot_is_remembered_until_its_repair(lab: Lab, finder: str, keeps_time: bool) -> None:
    content = lab.snapshot.read_bytes()
    lab.snapshot.write_bytes(flip(content, len(content) // 2))
    if finder == "verification":
        await lab.verify()
    else:
        with pytest.raises(AgentError, match="damaged"):
            async with marking_damage(lab.stored.store):
                await lab.restore(LAST_REVISION)
    (backup,) = (await read_catalog(lab.stored.store)).backups
    assert backup.is_lost
    lab.snapshot.write_bytes(content)
    time = 0 if keeps_time else lab.snapshot.stat().st_mtime + 1
    os.utime(lab.snapshot, (time, time))
    if keeps_time:
        await lab.verify()
    assert await lab.listed_revision() == LAST_REVISION


async def test_verification_needs_no_write_access(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    async def deny(*_: object) -> None:
        raise StoreError("The store denied access.")

    monkeypatch.setattr(lab.stored.store, "put", deny)
    assert await lab.verify()
    lab.snapshot.write_bytes(flip(lab.snapshot.read_bytes(), -1))
    await lab.pack_with(FLIPS["last segment"])
    assert not await lab.verify()


async def test_suspect_file_that_is_archived_does_not_stop_the_listing(lab: Lab) -> None:
    await lab.pack_with(RESIZINGS["appended"])
    lab.stored.archive("*/*.pack")
    assert await lab.listed_revision() == 5


async def test_markers_expire_with_their_files(lab: Lab) -> None:
    lab.snapshot.write_bytes(flip(lab.snapshot.read_bytes(), -1))
    await lab.pack_with(FLIPS["last segment"])
    await lab.verify()
    store = FaultyStore(lab.stored.root)
    await delete_backups(store, await read_catalog(store), ["base"])
    assert [path for path in lab.stored.root.rglob("*") if path.is_file()] == []
