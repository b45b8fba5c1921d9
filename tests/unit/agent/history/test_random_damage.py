"""Whatever happens to the files of a store, each reading command returns etcd's true data or refuses."""

import random
from collections.abc import Awaitable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.history.protocol import Activity, FileBlock, Message, Position, Write
from etcd_operator.core.history.write import Difference
from etcd_operator.core.store.segments import Pack, Recording, Segment
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target
from support.histories import TIMELINE, History, read_buckets
from unit.agent.history.stores import Stored, change, config_map, new_history, time_at

FAULTS = ("delete", "change a bit", "truncate", "swap", "overwrite", "archive", "replace writes", "add other writes")
Pairs = dict[bytes, tuple[bytes | None, int]]


@dataclass
class Trial:
    """A random store. Each check returns False if the command refuses."""

    stored: Stored
    source: random.Random
    backups: dict[str, int] = field(default_factory=dict)
    compactions: dict[str, int] = field(default_factory=dict)

    @property
    def history(self) -> History:
        return self.stored.history

    async def fill(self) -> None:
        """Take some backups. One schedule records all revisions, and another one some of them."""
        for number in range(self.source.randint(1, 3)):
            self.backups[f"base-{number}"] = self.history.revision
            compaction = self.compactions[f"base-{number}"] = self.source.randint(0, self.history.revision)
            await self.stored.back_up(f"base-{number}", compaction=compaction)
            change(self.history, self.source, self.source.randint(4, 9))
        for schedule, first in (("auto", 3), ("other", self.source.randint(3, 2 * self.history.revision))):
            while first <= self.history.revision:
                last = min(first + self.source.randint(0, 5), self.history.revision)
                await self.stored.record(first, last, schedule=schedule)
                first = last + 1

    async def pack(self) -> None:
        """Pack most of the segments. Some of them stay loose too, as where deletions are denied."""
        for folder in sorted(self.stored.root.glob("*.segments")):
            files = sorted(folder.iterdir())
            while files:
                count = self.source.randint(1, 4)
                if len(files[:count]) > 1:
                    await self.stored.pack(files[:count], keep_loose=self.source.random() < 0.3)
                del files[:count]

    async def damage(self, fault: str) -> None:
        files = sorted(path for path in self.stored.root.rglob("*") if path.is_file())
        path = self.source.choice(files)
        other = self.source.choice([file for file in files if file.suffix == path.suffix])
        content = bytearray(path.read_bytes() or b"?")
        position = self.source.randrange(len(content))
        if fault == "delete":
            path.unlink()
        elif fault == "change a bit":
            content[position] ^= 1
            path.write_bytes(content)
        elif fault == "truncate":
            path.write_bytes(content[:position])
        elif fault in ("swap", "overwrite"):
            path.write_bytes(other.read_bytes())
            if fault == "swap":
                other.write_bytes(content)
        elif fault == "archive":
            self.stored.archive(str(path.relative_to(self.stored.root)))
        elif segment := Segment.parse(path.name) or Pack.parse(path.name):
            reverted = new_history()
            change(reverted, self.source, self.history.revision)
            if fault == "replace writes":
                path.unlink()
            # All histories have the same revision 2, so no reader could tell which revision 3 is true.
            if segment.span.first_revision > 3:
                await self.stored.record(segment.span.first_revision, segment.span.last_revision, reverted)

    def visible_backups(self) -> list[int]:
        """Return the revisions of the backups that still have their data file, and thus a trace of their name."""
        return [revision for name, revision in self.backups.items() if any(self.stored.root.glob(f"{name}.*.zst"))]

    def last_visible_revision(self) -> int:
        names = [path.name for path in self.stored.root.glob("*.segments/*")]
        return max((*self.visible_backups(), Recording().with_files(names).last_revision(TIMELINE)))

    def true_writes(self, revisions: Iterable[int]) -> list[tuple[bytes, bytes | None, int]]:
        events = ((event, revision) for revision in revisions for event in self.history.events[revision])
        return [(event.kv.key, None if event.type else event.kv.value, revision) for event, revision in events]

    def true_keys(self, revision: int) -> Pairs:
        last_writes = {key: (value, written) for key, value, written in self.true_writes(range(2, revision + 1))}
        return {key: write for key, write in last_writes.items() if write[0] is not None}

    async def check_point(self, query: Query, expected: int | None) -> bool:
        """Check `get` and `snapshot`. A restore downloads the same file as `snapshot`."""
        keys, blocks = [await unless_refused(self.stored.read(view, query)) for view in ("keys", "snapshot")]
        if not any(self.stored.root.glob("*/*.pack")):
            assert (keys is None) == (blocks is None)
        if keys is None:
            assert blocks is None
            return False
        revision = keys[-1].revision
        assert revision == expected if expected else revision >= self.last_visible_revision()
        assert pairs_of(keys[:-1]) == self.true_keys(revision)
        if blocks is None:  # An index has spared `get` the unusable segment.
            return False
        content = b"".join(block.data for block in blocks if isinstance(block, FileBlock))
        base = blocks[-1].base
        compaction = self.compactions[base] if revision == self.backups[base] else revision
        assert read_buckets(content)[b"key"] == self.history.entries(revision, compaction=compaction)
        return True

    async def check_history(self) -> bool:
        messages, summary = [await unless_refused(self.stored.read(view)) for view in ("writes", "activity")]
        if messages is None:
            return False
        positions = [message for message in messages if isinstance(message, Position)]
        assert positions[0].revision <= min(self.visible_backups())
        assert positions[-1].revision >= self.last_visible_revision() or "Later writes" in positions[-1].note
        writes, previous, count = list[Write](), 0, 0
        for message in messages:
            if isinstance(message, Write):
                writes.append(message)
                continue
            if message.is_base_backup:
                assert pairs_of(writes) == self.true_keys(message.revision)
            else:
                expected = self.true_writes(range(previous + 1, message.revision + 1))
                assert [(write.key, write.value, write.revision) for write in writes] == expected
                count += len(expected)
            writes, previous = [], message.revision
        if summary is not None:
            assert isinstance(summary[0], Activity)
            assert sum(counts.total for counts in summary[0].intervals.values()) == count
        return summary is not None

    async def check_differences(self, first: int, second: int | None) -> bool:
        query = Query(target=Target(revision=first))
        messages = await unless_refused(self.stored.read("differences", query, until=second))
        if messages is None:
            return False
        start, end = messages[-2:]
        assert (start.revision, end.revision) == (first, second or end.revision)
        assert second or end.revision >= self.last_visible_revision() or "Later writes" in end.note
        old, new = ({key: pair[0] for key, pair in self.true_keys(at.revision).items()} for at in (start, end))
        differences = [(item.before, item.after) for item in messages if isinstance(item, Difference)]
        assert {(a or b).key: (a and a.value, b and b.value) for a, b in differences} == {
            key: (old.get(key), new.get(key)) for key in {*old, *new} if old.get(key) != new.get(key)
        }
        return True

    async def check_deletion(self, name: str) -> bool:
        result = await unless_refused(self.stored.select_before_deletion(name))
        if result is None:
            return False
        revision = result["replayed_revision"] or result["revision"]
        if not await self.check_point(Query(name=result["name"], target=Target(revision=revision)), revision):
            return False
        if "deleted_at" in result:
            writes = self.true_writes(range(2, self.history.revision + 1))
            deletions = [written for key, value, written in writes if (key, value) == (config_map(name), None)]
            assert revision + 1 in deletions[-1:]
        return True

    async def check_all(self) -> list[bool]:
        revision = self.source.randint(4, self.history.revision)
        name = self.source.choice(sorted(self.backups))
        return [
            await self.check_point(Query(), None),
            await self.check_point(Query(name=name), self.backups[name]),
            await self.check_point(Query(target=Target(revision=revision)), revision),
            await self.check_point(Query(target=Target(time=time_at(revision))), revision),
            await self.check_history(),
            await self.check_deletion(self.source.choice("abcd")),
            await self.check_differences(revision, None),
            await self.check_differences(revision, self.source.randint(4, self.history.revision)),
        ]


async def unless_refused(command: Awaitable[Any]) -> Any:
    try:
        return await command
    except AgentError:
        return None


def pairs_of(messages: Iterable[Message]) -> Pairs:
    return {write.key: (write.value, write.revision) for write in messages if isinstance(write, Write)}


async def filled(folder: Path, seed: int, *, has_packs: bool) -> Trial:
    trial = Trial(Stored(folder), random.Random(seed))
    await trial.fill()
    if has_packs:
        await trial.pack()
    return trial


@pytest.mark.parametrize("has_packs", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize("seed", range(2))
async def test_intact_store_is_never_refused(tmp_path: Path, seed: int, has_packs: bool) -> None:
    assert all(await (await filled(tmp_path, seed, has_packs=has_packs)).check_all())


@pytest.mark.merge
@pytest.mark.parametrize("has_packs", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize("seed", [*range(16), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(16, 96))])
async def test_damaged_store_gives_true_data_or_is_refused(tmp_path: Path, seed: int, has_packs: bool) -> None:
    trial = await filled(tmp_path, seed, has_packs=has_packs)
    for fault in (FAULTS[seed % len(FAULTS)], *trial.source.sample(FAULTS, trial.source.randint(0, 2))):
        await trial.damage(fault)
    await trial.check_all()
