"""Any mix of packs and loose segments gives the same answers as the segments alone.

The real recorder and the real pruning write one store, and crash at random steps. A second store gets only the
segments.
"""

import asyncio
import contextlib
import random
import shutil
from collections.abc import AsyncIterator, Awaitable
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, cast

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous import buffer, pack_uploads
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.packed_segments import delete_packed_segments
from etcd_operator.agent.continuous.prune import prune
from etcd_operator.agent.continuous.recorder import Recorder
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.segments import read_recording
from etcd_operator.core.store import packs
from etcd_operator.core.store.continuous import PruneTask, RecorderTask
from etcd_operator.core.store.owners import OwnerRoles
from etcd_operator.core.store.segments import Segment
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target
from support.encryption import KEY_FILE, RECIPIENT, identity_environment
from support.histories import TIMELINE, arrival_ms
from unit.agent.continuous.faulty_store import Crash, FaultyStore
from unit.agent.history.stores import Stored, change, config_map, time_at

SCHEDULE = "auto"
POLICIES = ("deletes", "reports locks", "hides locks", "denies")
SEEDS = [pytest.param(seed, marks=() if seed < len(POLICIES) else pytest.mark.slow) for seed in range(40)]


class SteppedRecorder(Recorder):
    """Receives a model's revisions in place of a watch. They arrive at their usual times unless it lags."""

    async def start(self) -> None:
        await self._prepare()

    async def step(self, stored: Stored) -> None:
        history = stored.history
        cutter = self._cutter_for(0xE1, 2, history.revision)
        changes = [history.record(number).change for number in range(cutter.last_revision + 1, history.revision + 1)]
        await self._add(cast(Any, None), cutter, changes, OwnerRoles(history.revision))
        cutter.confirm(self._now_ms())
        await self._buffer.spill()
        while self._has_unstored_files:
            await self._upload_next()
        assert await self._packs.upload_ready(self._store)


class MirroringStore(FaultyStore):
    """Also gives each segment that it has stored to the folder `mirror`."""

    mirror: Path

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        try:
            await super().write(name, content)
        finally:
            if Segment.parse(Path(name).name) and (self._folder / name).exists():
                (self.mirror / name).parent.mkdir(exist_ok=True)
                shutil.copy(self._folder / name, self.mirror / name)


@dataclass
class Scenario:
    source: random.Random
    mixed: Stored
    loose: Stored
    store: MirroringStore
    recipients: tuple[str, ...]
    recorders: list[SteppedRecorder] = field(default_factory=list)
    #: The revision of each remaining base backup, by its name.
    bases: dict[str, int] = field(default_factory=dict)
    has_expired: bool = False
    pod_count: int = 0

    @property
    def revision(self) -> int:
        return self.mixed.history.revision

    def _read_clock(self) -> float:
        return arrival_ms(self.revision) / 1000

    async def survives(self, work: Awaitable[None], crash_rate: float, steps: int) -> bool:
        self.store.steps_until_crash = self.source.randrange(steps) if self.source.random() < crash_rate else None
        try:
            await work
        except Crash:
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)
            return False
        finally:
            self.store.steps_until_crash = None
        return True

    async def start_recorder(self, *, is_same_pod: bool = False) -> None:
        self.pod_count += not is_same_pod
        folder = self.mixed.folder / f"buffer-{self.pod_count}"
        folder.mkdir(exist_ok=True)
        interval_seconds = self.source.randint(1, 3)
        task = RecorderTask(
            namespace="ns", schedule=SCHEDULE, address="", recipients=self.recipients, interval_seconds=interval_seconds
        )
        disk = SegmentBuffer(folder, self.source.choice((0, 3 * 4096, 2**20)))
        self.recorders.append(SteppedRecorder(task, lambda: self.store, self._read_clock, disk, self._read_clock))
        await self.recorders[-1].start()

    async def record(self, seconds: int) -> None:
        for _ in range(seconds):
            change(self.mixed.history, self.source, self.source.choices((1, 7), (30, 1))[0])
            for recorder in self.recorders[:-1]:
                await recorder.step(self.mixed)
            if not await self.survives(self.recorders[-1].step(self.mixed), crash_rate=0.1, steps=4):
                self.recorders.pop()
                await self.start_recorder(is_same_pod=self.source.random() < 0.5)

    async def roll_out(self) -> None:
        """Run two recorders for a while."""
        await self.start_recorder()
        await self.record(self.source.randint(1, 12))
        del self.recorders[0]

    async def back_up(self) -> None:
        name = f"base-{self.revision}"
        await self.loose.back_up(name)
        for path in self.loose.root.glob(f"{name}.*"):
            shutil.copy2(path, self.mixed.root)
        self.bases[name] = self.revision

    async def delete_packed_segments(self) -> None:
        now = time_at(self.revision) + timedelta(hours=1, seconds=-self.source.randrange(10))
        await self.survives(delete_packed_segments(self.store, SCHEDULE, now), crash_rate=0.5, steps=30)

    async def expire_oldest_base(self) -> None:
        name = next(iter(self.bases))
        del self.bases[name]
        self.has_expired = True
        for path in (*self.loose.root.glob(f"{name}.*"), *self.mixed.root.glob(f"{name}.*")):
            path.unlink()
        task = PruneTask(schedule=SCHEDULE, timeline=TIMELINE, revision=min(self.bases.values()))
        await prune(task, self.loose.store)
        with contextlib.suppress(StoreError):
            await self.survives(prune(task, self.store), crash_rate=0.5, steps=20)

    async def compare(self) -> None:
        oldest = min(self.bases.values())
        first, second = (self.source.randint(oldest, self.revision - 4) for _ in range(2))
        queries = [Query(), Query(target=Target(revision=first)), Query(target=Target(time=time_at(second)))]
        name = self.source.choice("abcd")

        async def ask(stored: Stored) -> list[Any]:
            questions: list[Awaitable[Any]] = [
                stored.read(view, query, since=time_at(min(first, second)), prefix=prefix)
                for view in ("keys", "writes", "activity")
                for query, prefix in zip(queries, ("", config_map(name).decode(), ""), strict=True)
            ]
            questions += [stored.read("snapshot", query) for query in queries]
            if not self.has_expired:  # A pack keeps expired segments for longer, and the search continues in them.
                questions.append(stored.select_before_deletion(name))
                questions.append(read_recording(stored.store, SCHEDULE))
            return [await answer_to(question) for question in questions]

        expected = await ask(self.loose)
        assert sum(isinstance(answer, list) for answer in expected) >= 4, expected
        assert await ask(self.mixed) == expected


async def answer_to(question: Awaitable[Any]) -> Any:
    try:
        return await question
    except AgentError as error:
        return error.code, str(error)


def make_scenario(seed: int, folder: Path) -> Scenario:
    source, policy = random.Random(seed), POLICIES[seed % len(POLICIES)]
    mixed = Stored(folder / "mixed")
    loose = Stored(folder / "loose", mixed.history)
    store = mixed.store = MirroringStore(mixed.root, page_names=source.choice((3, 10, 1000)))
    store.mirror = loose.root
    mixed.root.mkdir(parents=True)
    loose.root.mkdir(parents=True)
    store.denies_deletions = policy == "denies"
    store.reports_locks = policy == "reports locks"
    if "locks" in policy:
        store.is_locked = lambda name: (
            (segment := Segment.parse(Path(name).name)) is None
            or segment.span.last_revision > mixed.history.revision - 40
        )
    return Scenario(source, mixed, loose, store, source.choice(((), (RECIPIENT,))))


@pytest.mark.merge
@pytest.mark.parametrize("seed", SEEDS)
async def test_packs_change_no_answer(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pack_uploads, "PACK_SECONDS", 6)
    monkeypatch.setattr(packs, "_OVERLAP_MS", 16_000)
    monkeypatch.setattr(buffer, "MAX_MEMORY_BYTES", 1000)
    monkeypatch.setattr("etcd_operator.agent.replay.fetch.MIN_FREE_DISK_FRACTION", 0)
    monkeypatch.setattr("etcd_operator.agent.catalog.selection.is_in_next_segment", lambda *_: False)
    for variable, value in identity_environment(tmp_path, KEY_FILE).items():
        monkeypatch.setenv(variable, value)
    scenario = make_scenario(seed, tmp_path)
    await scenario.start_recorder()
    await scenario.recorders[0].step(scenario.mixed)
    await scenario.back_up()
    for number in range(3):
        if number == seed % 5:
            await scenario.roll_out()
        await scenario.record(25)
        await scenario.back_up()
        await scenario.record(10)
        await scenario.delete_packed_segments()
        if number == 2:
            await scenario.expire_oldest_base()
        await scenario.compare()
    assert any(scenario.mixed.root.glob("*/*.pack"))
