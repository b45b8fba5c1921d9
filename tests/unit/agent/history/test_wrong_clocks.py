"""After a wrong clock, a search by time gives the true answer or refuses."""

import random
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.cutter import Cutter
from etcd_operator.agent.continuous.packer import Packer
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.segments import SegmentListing, stored_name
from etcd_operator.core.history.protocol import Position, Write
from etcd_operator.core.store.segments import Segment, from_milliseconds, to_milliseconds
from etcd_operator.core.store.selection import Query, is_in_next_segment
from etcd_operator.core.store.windows import Base, Target, find_windows
from support.histories import TIMELINE, arrival_ms
from support.stored_backups import save_backup
from unit.agent.history.stores import Stored

HOUR = 3600
KEY = b"/app/key"


@dataclass
class Site:
    """An etcd, and a recorder that believes its clock, as that of 0.2.0 did. Times are seconds of the true clock."""

    stored: Stored
    is_packed: bool = False
    start_ms: int = arrival_ms(0)
    now: int = 0
    skew: int = 0
    written_at: dict[int, int] = field(default_factory=lambda: {2: 0})

    def __post_init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.start_recorder()

    def time(self, seconds: float) -> datetime:
        return from_milliseconds(self.start_ms) + timedelta(seconds=seconds)

    def _read_clock(self) -> int:
        self.latest_ms = max(self.latest_ms, to_milliseconds(self.time(self.now + self.skew)))
        return self.latest_ms

    def _emit(self, segment: Segment, content: bytes) -> None:
        self.files[segment.name] = content
        if self.is_packed and (finished := self.packer.add_segment(segment, len(content))):
            self.files[finished.pack.name] = b"".join(finished.chunks(lambda part: self.files.pop(part.name)))

    def start_recorder(self) -> None:
        self.latest_ms, self.packer = 0, Packer(())
        self.cutter = Cutter(TIMELINE, self.stored.history.revision, interval_ms=10_000, recipients=(), emit=self._emit)
        self.cutter.confirm(self._read_clock())

    def restart(self, *, skew: int) -> None:
        self.cutter.flush(self._read_clock())
        self.now, self.skew = self.now + 2, skew
        self.start_recorder()

    def wait(self, seconds: int) -> None:
        for _ in range(0, seconds, 3):
            self.now += 3
            if self._read_clock() - to_milliseconds(self.time(self.now + self.skew)) > 5000:
                self.cutter.flush(self._read_clock())
            else:
                self.cutter.confirm(self._read_clock())

    def write(self, count: int = 1, *, pause: int = 30) -> None:
        for _ in range(count):
            revision = self.stored.history.write({KEY: b"%d" % self.now})
            self.written_at[revision] = self.now
            record = replace(self.stored.history.record(revision), arrived_ms=self._read_clock())
            self.packer.add_record(record)
            self.cutter.add(record)
            self.wait(pause)

    def jump(self, seconds: int) -> None:
        """Let the clock be wrong for three seconds."""
        self.skew += seconds
        self.wait(3)
        self.skew -= seconds
        self.wait(3)

    async def back_up(self, *, skew: int = 0) -> None:
        history, age = self.stored.history, datetime.now(UTC) - self.time(self.now + skew)
        facts = {"revision": history.revision, "keys": len(history.keys), "oldest_revisions": (2, 2, 2)}
        await save_backup(self.stored.store, f"at-{self.now}", database=history.database(), age=age, **facts)

    async def upload(self) -> None:
        self.cutter.flush(self._read_clock())
        for name, content in self.files.items():
            await self.stored.store.put(stored_name("auto", name), content)

    def true_revision(self, seconds: float) -> int:
        return max(revision for revision, time in self.written_at.items() if time <= max(seconds, 0))

    async def find_revision(self, seconds: float) -> int | None:
        """Return None for a refusal."""
        try:
            point = await select_point(Query(target=Target(time=self.time(seconds))), self.stored.store)
        except AgentError:
            return None
        return point["replayed_revision"] or point["revision"]

    async def find_changes(self, since: float | None) -> set[int] | None:
        """Return the revisions that `history` would print, or None for a refusal."""
        try:
            messages = await self.stored.read("writes", since=since and self.time(since), prefix="/app/")
        except AgentError:
            return None
        start = next(message.period_start for message in messages if isinstance(message, Position))
        writes = (message for message in messages if isinstance(message, Write) and message.time)
        return {write.revision for write in writes if write.time >= start}

    async def check(self, times: list[int], *, error: int = 3) -> None:
        """No answer may be further from the truth than `error` seconds."""
        for time in times:
            earliest, latest = self.true_revision(time - error), self.true_revision(time + error)
            assert await self.find_revision(time) in (None, *range(earliest, latest + 1)), time
            if (changes := await self.find_changes(time)) is not None:
                assert changes >= {revision for revision in self.written_at if revision > latest}, time
                assert all(revision >= earliest for revision in changes), time


async def started(folder: Path, **fields: int) -> Site:
    site = Site(Stored(folder), **fields)
    await site.back_up()
    site.wait(60)
    site.write(3)
    site.wait(600)
    return site


@pytest.mark.parametrize("is_packed", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize("later_seconds", [0, 3 * HOUR], ids=["at once", "overtaken"])
@pytest.mark.parametrize("restarts", [True, False], ids=["restart", "no restart"])
async def test_idle_recorder_that_was_ahead_gives_no_old_value(
    tmp_path: Path, is_packed: bool, later_seconds: int, restarts: bool
) -> None:
    site = await started(tmp_path, is_packed=is_packed)
    site.jump(2 * HOUR)
    if restarts:
        site.restart(skew=0)
    site.wait(30)
    first = site.now
    site.write(2)
    site.wait(later_seconds)
    await site.upload()
    await site.check([first + 15, first + 45])
    assert await site.find_revision(100) == 4
    assert await site.find_changes(100) == {5, 6, 7}


@pytest.mark.parametrize("is_packed", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize("seconds", [120, 240])
async def test_short_jump_without_a_restart_gives_no_old_value(tmp_path: Path, is_packed: bool, seconds: int) -> None:
    site = await started(tmp_path, is_packed=is_packed)
    site.write(pause=15)
    site.jump(seconds)
    first = site.now
    site.write(2)
    site.wait(900)
    site.write()
    await site.upload()
    await site.check([first + 15, first + 45])
    assert await site.find_revision(site.now - 60) == site.true_revision(site.now - 60)


async def test_empty_pack_beside_its_segments_is_not_taken_for_a_wrong_clock(tmp_path: Path) -> None:
    loose, packed = [await started(tmp_path / str(is_packed), is_packed=is_packed) for is_packed in (False, True)]
    for site in (loose, packed):
        site.wait(HOUR)
    (pack,) = (name for name in packed.files if name.endswith(".pack"))
    loose.files[pack] = b""
    await loose.upload()
    assert await loose.find_revision(100) == 4
    assert await loose.find_changes(100) == {5}


async def test_refusal_names_the_clock_and_a_revision_that_works(tmp_path: Path) -> None:
    site = await started(tmp_path)
    site.jump(2 * HOUR)
    site.restart(skew=0)
    site.write(2)
    await site.upload()
    with pytest.raises(AgentError, match=r"clock.* revision 5\b"):
        await select_point(Query(target=Target(time=site.time(site.now - 15))), site.stored.store)
    for revision in (5, 6, 7):
        *_, write, position = await site.stored.read(
            "keys", Query(target=Target(revision=revision)), prefix=KEY.decode()
        )
        assert write.revision == revision
        assert position.time <= site.time(site.now)
    assert "clock" in (await site.stored.read("activity"))[-1].note


@pytest.mark.parametrize("restarts", [True, False], ids=["restart", "no restart"])
async def test_default_period_of_history_does_not_start_in_the_future(tmp_path: Path, restarts: bool) -> None:
    site = await started(tmp_path, start_ms=to_milliseconds(datetime.now(UTC)) - 1000_000)
    site.jump(2 * HOUR)
    if restarts:
        site.restart(skew=0)
    site.write(2)
    await site.upload()
    assert await site.find_changes(None) == {3, 4, 5, 6, 7}


async def test_segment_from_the_future_does_not_prove_that_recent_writes_are_stored(tmp_path: Path) -> None:
    site = await started(tmp_path)
    site.jump(2 * HOUR)
    await site.upload()
    catalog = await read_catalog(site.stored.store, SegmentListing(site.stored.store))
    assert is_in_next_segment(site.time(site.now), catalog, site.time(site.now + 1))
    assert not is_in_next_segment(site.time(site.now), catalog, site.time(site.now + 60))


@pytest.mark.parametrize("is_packed", [False, True], ids=["loose", "packed"])
async def test_window_ends_at_the_step_back_and_resumes_with_the_next_backup(tmp_path: Path, is_packed: bool) -> None:
    site = await started(tmp_path, is_packed=is_packed)
    site.jump(2 * HOUR)
    site.restart(skew=0)
    restarted = site.now
    site.write(2)
    await site.back_up()
    resumed = site.now + 1
    site.write(6, pause=1800)
    await site.upload()
    catalog = await read_catalog(site.stored.store, SegmentListing(site.stored.store))
    windows = find_windows(list(map(Base.of, catalog.bases)), catalog.recording)
    assert [(window.start, window.end) for window in windows] == [
        (site.time(1), site.time(restarted)),
        (site.time(resumed), site.time(site.now)),
    ]
    assert await site.find_revision(resumed + 2000) == 9
    assert await site.find_changes(resumed + 2000) == {10, 11, 12, 13}


@pytest.mark.parametrize("is_packed", [False, True], ids=["loose", "packed"])
async def test_recorder_on_a_node_that_is_behind_gives_no_later_value(tmp_path: Path, is_packed: bool) -> None:
    site = await started(tmp_path, is_packed=is_packed)
    site.restart(skew=-600)
    site.write(30, pause=300)
    await site.upload()
    await site.check([400, 1000, 2 * HOUR])


@pytest.mark.parametrize("skew", [-600, 600])
@pytest.mark.parametrize("is_packed", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize("culprit", ["recorder", "backup"])
async def test_backup_and_recorder_that_disagree_give_no_wrong_answer(
    tmp_path: Path, skew: int, is_packed: bool, culprit: str
) -> None:
    site = Site(Stored(tmp_path), is_packed=is_packed, skew=skew if culprit == "recorder" else 0)
    await site.back_up()
    site.write(20, pause=60)
    await site.back_up(skew=skew if culprit == "backup" else 0)
    site.write(20, pause=180)
    await site.upload()
    await site.check([930, 1530, 2430] if culprit == "backup" else [1530, 2430])


@pytest.mark.parametrize("skew", [-8, -1, 1, 8])
async def test_small_skew_causes_no_refusal(tmp_path: Path, skew: int) -> None:
    site = await started(tmp_path)
    site.restart(skew=skew)
    site.write(20, pause=3)
    await site.back_up(skew=-skew)
    site.write(3)
    await site.upload()
    for time in range(740, site.now - 10, 20):
        assert site.true_revision(time - 12) <= await site.find_revision(time) <= site.true_revision(time + 12)
        assert await site.find_changes(time) is not None


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 150))])
async def test_random_history_with_a_wrong_clock_gives_no_wrong_answer(tmp_path: Path, seed: int) -> None:
    source = random.Random(seed)
    site = await started(tmp_path, is_packed=source.random() < 0.5)

    def live() -> None:
        for _ in range(source.randint(2, 4)):
            site.write(source.randint(1, 3), pause=source.choice((3, 12, 60)))
            site.wait(source.choice((0, 60, 900)))

    live()
    site.skew = source.choice((600, 2 * HOUR, 1000 * HOUR))
    site.wait(3)
    site.write(source.choice((0, 0, 2)), pause=3)
    site.skew = 0
    site.wait(3)
    site.write(source.choice((0, 2)), pause=12)
    site.restart(skew=0)
    live()
    if source.random() < 0.5:
        await site.back_up()
    site.wait(source.choice((0, 2 * HOUR)))
    live()
    await site.upload()
    await site.check([time + 5 for time in source.sample(list(site.written_at.values()), 6)], error=6)
