"""A download merges the segments into its base. The integration tests compare the result with real etcd."""

import errno
import hashlib
import json
import random
import shutil
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.codec import SegmentEncoder
from etcd_operator.agent.replay.fetch import fetch
from etcd_operator.agent.replay.locating import locate
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.restore import finish, stage
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.segments import SegmentListing, marking_damage, read_recording, stored_name
from etcd_operator.api.cluster.spec import SUPPORTED_MINORS
from etcd_operator.core.helper.protocol import NAME_VARIABLE, REVISION_VARIABLE, STORE_VARIABLE, ErrorCode
from etcd_operator.core.protobuf import decode_fields, encode_fields
from etcd_operator.core.snapshot.bbolt import MAX_READ_BYTES
from etcd_operator.core.snapshot.merge import NEWEST_STORAGE_VERSION, EncodedEvent, KeysChecksum, MergeWriter
from etcd_operator.core.snapshot.space import RESERVE_BYTES
from etcd_operator.core.store.metadata import manifest_name
from etcd_operator.core.store.restore_history import Fork, Origin
from etcd_operator.core.store.segments import HistoryMarker, Span, from_milliseconds
from support.encryption import RECIPIENT
from support.histories import (
    BASE,
    LEASE_TTL_SECONDS,
    TIMELINE,
    Buckets,
    History,
    arrival_ms,
    read_buckets,
    revision_name,
    write_buckets,
)


@dataclass
class Replay:
    folder: Path
    history: History = field(default_factory=History)

    def __post_init__(self) -> None:
        self.store = Folder(self.folder / "store")
        self.path = self.folder / "snapshot.db"

    async def record(self, *, in_base: int = 5, buckets: Buckets | None = None) -> list[Path]:
        """Store a base at revision `in_base` + 1, and three segments of five revisions. Return their files."""
        source = random.Random(1)
        self.history.write_randomly(source, in_base)
        self.base = await self.history.save_base(self.store, buckets)
        ends = [self.history.write_randomly(source, 5) for _ in range(3)]
        return [self.folder / "store" / await self.history.save_segment(self.store, end - 4, end) for end in ends]

    async def fetch(self, revision: int, compaction: int | None = None) -> dict[str, Any]:
        return await fetch(self.store, BASE, self.path, target=MergeTarget(revision=revision, compaction=compaction))

    async def buckets(self, revision: int, compaction: int | None = None) -> Buckets:
        await self.fetch(revision, compaction)
        return read_buckets(self.path.read_bytes())

    async def refusal(self, revision: int, code: ErrorCode = ErrorCode.SEGMENT_DAMAGED) -> str:
        with pytest.raises(AgentError) as raised:
            async with marking_damage(self.store):
                await self.fetch(revision)
        assert raised.value.code is code
        assert [path.name for path in self.folder.iterdir()] == ["store"]
        return str(raised.value)


@pytest.fixture
def replay(tmp_path: Path) -> Replay:
    return Replay(tmp_path)


@pytest.mark.parametrize("seed", range(5))
async def test_result_has_the_entries_that_a_compaction_leaves(replay: Replay, seed: int) -> None:
    source, history = random.Random(seed), replay.history
    start = history.write_randomly(source, source.choice((0, 40)))
    await history.save_base(replay.store)
    last = history.write_randomly(source, 100)
    for first in range(2, last + 1, 10):
        await history.save_segment(replay.store, first, min(first + source.randint(9, 25), last))
    revision = source.randint(start + 1, last)
    assert (await replay.buckets(revision))[b"key"] == history.entries(revision, compaction=revision)
    for compaction in (-1, source.randint(1, revision)):
        assert (await replay.buckets(revision, compaction))[b"key"] == history.entries(revision, compaction=compaction)


async def test_result_describes_the_merged_file(replay: Replay) -> None:
    await replay.record()
    result, content = await replay.fetch(21), replay.path.read_bytes()
    assert (result["revision"], result["latest_revision"], result["compacted_revision"]) == (21, 21, 21)
    assert (result["keys"], result["cluster_id"]) == (len(replay.history.keys), "e1")
    assert (result["snapshot_bytes"], result["snapshot_sha256"]) == (len(content), hashlib.sha256(content).hexdigest())
    assert content[-32:] == hashlib.sha256(content[:-32]).digest()
    assert sorted(path.name for path in replay.folder.iterdir()) == ["snapshot.db", "store"]


async def test_result_does_not_depend_on_the_segments_that_hold_the_revisions(replay: Replay) -> None:
    files = await replay.record()
    expected = await replay.fetch(21)
    files[1].unlink()
    await replay.history.save_segment(replay.store, 9, 18, schedule="renamed")
    assert await replay.fetch(21) == expected


async def test_base_that_is_at_the_revision_is_the_result(replay: Replay) -> None:
    replay.history.write_randomly(random.Random(1), 5)
    base = await replay.history.save_base(replay.store, revision=4)  # etcd accepted writes while the snapshot began.
    assert await replay.fetch(6) == base.to_result() | {"inherited": ""}
    assert hashlib.sha256(replay.path.read_bytes()).hexdigest() == base.snapshot_sha256


async def test_snapshot_can_be_several_segments_ahead_of_its_manifest(replay: Replay) -> None:
    """Restores failed in this case in gardener/etcd-backup-restore#1044."""
    history, source = replay.history, random.Random(1)
    history.write_randomly(source, 12)
    await history.save_base(replay.store, revision=3)
    history.write_randomly(source, 3)
    for first in (2, 7, 12):
        await history.save_segment(replay.store, first, first + 4)
    assert (await replay.buckets(16))[b"key"] == history.entries(16, compaction=16)


async def test_small_buckets_come_from_the_base_but_alarms_do_not(replay: Replay) -> None:
    copied = {b"authUsers": {b"root": b"user"}, b"cluster": {b"clusterVersion": b"3.5.0"}, b"future": {}}
    await replay.record(buckets=copied | {b"alarm": {b"nospace": b""}, b"meta": {b"term": b"2"}})
    buckets = await replay.buckets(21)
    assert {name: buckets[name] for name in copied} == copied
    assert buckets[b"alarm"] == {}
    marks = dict.fromkeys((b"finishedCompactRev", b"scheduledCompactRev"), revision_name(21))
    assert buckets[b"meta"] == {b"term": b"2"} | marks


async def test_only_leases_with_keys_remain(replay: Replay) -> None:
    history = replay.history
    for lease in (1, 2, 3):
        history.write({b"%d" % lease: b""}, lease=lease)
    in_base = {lease.to_bytes(8, "big"): encode_fields({1: lease, 2: 900}) for lease in (1, 2, 3, 4)}
    await history.save_base(replay.store, {b"lease": in_base})
    history.write({b"2": None, b"3": b"detached"})
    history.write({b"joins": b""}, lease=1)
    history.write({b"new": b""}, lease=-5)
    history.write({b"ended": b""}, lease=6)
    await history.save_segment(replay.store, 5, history.write({b"ended": None}))
    leases = (await replay.buckets(history.revision))[b"lease"]
    assert {int.from_bytes(name, "big"): decode_fields(lease) for name, lease in leases.items()} == {
        1: {1: 1, 2: 900},
        2**64 - 5: {1: 2**64 - 5, 2: LEASE_TTL_SECONDS},
    }


@pytest.mark.merge
async def test_large_values_and_keys_are_complete(replay: Replay) -> None:
    history, large = replay.history, random.Random(1).randbytes(MAX_READ_BYTES + 5)
    history.write({b"in base": large, large + b"1": b"", large + b"2": b""}, lease=7)
    await history.save_base(replay.store, {b"lease": {(7).to_bytes(8, "big"): b"lease"}})
    await history.save_segment(replay.store, 3, history.write({b"recorded": large, large + b"1": None}))
    buckets = await replay.buckets(3)
    assert buckets[b"key"] == history.entries(3, compaction=3)
    assert list(buckets[b"lease"].values()) == [b"lease"]


async def test_entry_of_a_revision_bump_remains_but_is_no_key(replay: Replay) -> None:
    history = replay.history
    history.write({b"key": b"restored"})
    history.revision = 1000
    entries = history.entries(2) | {revision_name(500): b"", revision_name(1000): b""}
    await history.save_base(replay.store, {b"key": entries, b"meta": {b"scheduledCompactRev": revision_name(1000)}})
    await history.save_segment(replay.store, 1001, history.write({b"key": b"new"}))
    assert list((await replay.buckets(1001))[b"key"]) == [revision_name(1000), revision_name(1001)]
    assert (await replay.fetch(1001))["keys"] == 1


async def test_base_whose_last_deletion_was_compacted_away_is_continued(replay: Replay) -> None:
    history = replay.history
    history.write({b"kept": b"", b"deleted": b""})
    history.write({b"deleted": None})
    entries = {revision_name(2): history.entries(2)[revision_name(2)]}
    await history.save_base(replay.store, {b"key": entries, b"meta": {b"finishedCompactRev": revision_name(3)}})
    await history.save_segment(replay.store, 4, history.write({b"deleted": b"again"}))
    assert (await replay.fetch(4))["keys"] == 2


async def test_wrong_content_with_a_valid_checksum_is_marked_as_invalid_in_both_forms(replay: Replay) -> None:
    first, path, *_ = await replay.record()
    checksum, content = checksum_of(path.read_bytes()), first.read_bytes()
    path.unlink()
    path.with_name(path.name.replace(checksum, checksum_of(content))).write_bytes(content)
    await replay.refusal(21)
    assert sorted(marker.name[len(TIMELINE)] for marker in path.parent.glob("*.invalid")) == ["-", "."]
    assert len((await read_recording(replay.store, "auto")).invalid) == 1


@pytest.mark.parametrize("fault", ["deleted", "damaged"])
async def test_unusable_segment_is_never_skipped(replay: Replay, fault: str) -> None:
    path = (await replay.record())[1]
    path.unlink() if fault == "deleted" else path.write_bytes(path.read_bytes()[:-1])
    message = await replay.refusal(21)
    assert fault in message
    assert message.endswith("The nearest recovery point is revision 11.")
    assert (await read_recording(replay.store, "auto")).reach(TIMELINE, 6) == 11
    assert (await replay.fetch(11))["revision"] == 11


async def test_intact_copy_replaces_a_damaged_segment(replay: Replay) -> None:
    (await replay.record())[1].write_bytes(b"damaged")
    await replay.history.save_segment(replay.store, 12, 18)
    assert (await replay.buckets(21))[b"key"] == replay.history.entries(21, compaction=21)


async def test_damage_is_reported_without_write_access(replay: Replay, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise StoreError("Access is denied.")

    (await replay.record())[1].write_bytes(b"damaged")
    monkeypatch.setattr(Folder, "write", refuse)
    assert "is damaged" in await replay.refusal(21)


async def test_segments_of_another_timeline_are_not_used(replay: Replay) -> None:
    (await replay.record())[2].unlink()
    await replay.history.save_segment(replay.store, 17, 21, timeline="other.e1")
    assert "point is revision 16" in await replay.refusal(21)


@pytest.mark.parametrize(("index", "first"), [(0, 7), (1, 12)])
async def test_segment_of_another_history_is_refused(replay: Replay, index: int, first: int) -> None:
    (await replay.record())[index].unlink()
    other = History()
    other.write_randomly(random.Random(2), 20)
    await other.save_segment(replay.store, first, first + 4)
    message = await replay.refusal(21)
    assert "is from another timeline" in message
    assert f"point is revision {first - 1}." in message


@pytest.mark.parametrize("is_in_base", [False, True])
async def test_histories_are_not_joined_after_different_deletions(replay: Replay, is_in_base: bool) -> None:
    own, other = replay.history, History()
    for history in (own, other):
        history.write({b"first": b"", b"second": b""})
    await own.save_base(replay.store)
    await own.save_segment(replay.store, 3, own.write({b"first": None}))
    if is_in_base:
        await replay.store.delete(manifest_name(BASE))
        await own.save_base(replay.store)
    other.write({b"second": None})
    await other.save_segment(replay.store, 4, other.write({b"third": b""}))
    assert "is from another timeline" in await replay.refusal(4)


async def test_base_whose_last_deletion_was_compacted_away_does_not_continue_with_a_put(replay: Replay) -> None:
    own, other = replay.history, History()
    for history in (own, other):
        history.write({b"kept": b"", b"deleted": b""})
    own.write({b"deleted": None})
    entries = {revision_name(2): own.entries(2)[revision_name(2)]}
    await own.save_base(replay.store, {b"key": entries, b"meta": {b"finishedCompactRev": revision_name(3)}})
    other.write({b"put": b""})
    await other.save_segment(replay.store, 4, other.write({b"later": b""}))
    assert "is from another timeline" in await replay.refusal(4)


@pytest.mark.parametrize("value", [b"put", None])
async def test_write_to_a_key_that_the_base_lacks_is_refused(replay: Replay, value: bytes | None) -> None:
    own, other = replay.history, History()
    for history, key in ((own, b"kept"), (other, b"lost")):
        history.write({key: b""})
        history.write({b"heartbeat": b""})
    await own.save_base(replay.store)
    await other.save_segment(replay.store, 4, other.write({b"lost": value}))
    assert "Revision 4 does not continue" in await replay.refusal(4)


async def test_encrypted_segment_needs_its_key(replay: Replay) -> None:
    (await replay.record())[2].unlink()
    await replay.history.save_segment(replay.store, 17, 21, recipients=(RECIPIENT,))
    await replay.refusal(21, ErrorCode.DECRYPTION_KEY_MISSING)
    with pytest.raises(AgentError, match="No private key"):
        await locate(SegmentListing(replay.store), replay.base, time=None, revision=21)


@pytest.mark.parametrize(
    "buckets", [{b"meta": {b"storageVersion": b"3.10.0"}}, {b"cluster": {b"clusterVersion": b"4.0.0"}}]
)
async def test_unknown_storage_version_is_refused(replay: Replay, buckets: Buckets) -> None:
    await replay.record(buckets=buckets)
    assert "point is backup base itself, at revision 6" in await replay.refusal(21, ErrorCode.POINT_NOT_RESTORABLE)


def test_every_supported_etcd_has_a_known_storage_version() -> None:
    assert SUPPORTED_MINORS[-1] == ".".join(map(str, NEWEST_STORAGE_VERSION))


async def test_disk_that_fills_up_is_reported(replay: Replay, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: MergeWriter) -> str:
        raise OSError(errno.ENOSPC, "No space left on device")

    await replay.record()
    monkeypatch.setattr(MergeWriter, "finish", fail)
    assert "point is backup base itself" in await replay.refusal(21, ErrorCode.INSUFFICIENT_SPACE)


async def test_second_pass_downloads_nothing(replay: Replay, monkeypatch: pytest.MonkeyPatch) -> None:
    await replay.record()
    usage = shutil.disk_usage(replay.folder)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=usage.total))
    replay.store = store = CountingStore(replay.folder / "store")
    assert (await replay.buckets(21))[b"key"] == replay.history.entries(21, compaction=21)
    assert store.reads == 3


async def test_spool_makes_room_for_the_result(replay: Replay, monkeypatch: pytest.MonkeyPatch) -> None:
    await replay.record()
    usage, refusals = shutil.disk_usage(replay.folder), [AgentError(ErrorCode.INSUFFICIENT_SPACE, "The disk is full.")]
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=usage.total))

    def refuse_once(_: int) -> None:
        if refusals:
            raise refusals.pop()

    store = CountingStore(replay.folder / "store")
    await fetch(store, BASE, replay.path, target=MergeTarget(revision=21, check_size=refuse_once))
    assert read_buckets(replay.path.read_bytes())[b"key"] == replay.history.entries(21, compaction=21)
    assert store.reads > 3


async def test_segment_that_vanishes_between_the_passes_is_retried(
    replay: Replay, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = (await replay.record())[2]
    usage = shutil.disk_usage(replay.folder)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=usage.total // 5))  # Too full for a spool.
    with pytest.raises(AgentError, match="The store changed") as raised:
        await fetch(
            replay.store, BASE, replay.path, target=MergeTarget(revision=21, check_size=lambda _: path.unlink())
        )
    assert raised.value.retryable
    assert not replay.path.exists()


async def test_size_is_known_before_the_file_is_written(replay: Replay) -> None:
    sizes: list[int] = []
    await replay.record()
    result = await fetch(replay.store, BASE, replay.path, target=MergeTarget(revision=21, check_size=sizes.append))
    assert 0 <= sizes[0] - result["snapshot_bytes"] <= 4 * 4096


# --- Histories that have the same write where they would be joined

Writes = list[dict[bytes, bytes | None]]
#: The writes of the base, and the recorded writes of the same revisions.
DIFFERENT_WRITES: dict[str, tuple[Writes, Writes]] = {
    "other key": ([{b"new": b""}], [{b"lost": b""}]),
    "other value": ([{b"first": b"new"}], [{b"first": b"lost"}]),
    "other deletion": ([{b"first": None}], [{b"second": None}]),
    "put in the base": ([{b"first": b"", b"new": b""}], [{b"first": b""}]),
    "recorded put": ([{b"first": b""}], [{b"first": b"", b"lost": b""}]),
    "recorded deletion": ([{b"first": b""}], [{b"first": b"", b"second": None}]),
    "recorded key that was deleted again": ([{b"new": b""}, {b"new": b""}], [{b"lost": b""}, {b"lost": None}]),
}


def history_with_heartbeats(writes: Writes) -> History:
    history = History()
    history.write({b"first": b"", b"second": b""})
    for values in writes:
        history.write(values)
    for _ in range(3):
        history.write({b"heartbeat": b""})
    return history


class ArchivingStore(Folder):
    archived = ""

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        if name == self.archived:
            raise StoreError("The object is archived.")
        return await super().read_range(name, start, end)


@pytest.mark.parametrize("has_earlier_segments", [False, True])
async def test_base_that_has_compacted_another_deletion_is_not_joined(
    replay: Replay, has_earlier_segments: bool
) -> None:
    own = history_with_heartbeats([{b"first": None, b"second": None}])
    other = history_with_heartbeats([{b"first": None}])
    await own.save_base(replay.store, {b"key": own.entries(own.revision, compaction=own.revision)})
    last = other.write({b"later": b""})
    await other.save_segment(replay.store, 2 if has_earlier_segments else last, last)
    assert "is from another timeline" in await replay.refusal(last)


def test_checksum_is_the_one_that_stored_origins_have() -> None:
    checksum = KeysChecksum()
    for key in (b"first", b"second"):
        checksum.add(EncodedEvent(key, b"encoded " + key, 1))
    assert checksum.compute() == 635914872


def finish_staging(volume: Path, entries: dict[bytes, bytes], bumped_revision: int) -> Origin | None:
    staged = stage.prepare(volume, "new")
    (staged / "data/member/snap").mkdir(parents=True)
    (staged / "snapshot.db").write_bytes(write_buckets({b"key": entries, b"meta": {}}))
    bumped = {b"key": entries, b"meta": {b"finishedCompactRev": revision_name(bumped_revision)}}
    (staged / "data/member/snap/db").write_bytes(write_buckets(bumped))
    return Origin.of_result(finish.finish(volume, "new"))


async def record_fork(replay: Replay, recorded: History, restored: History) -> int:
    """Store the parent's base and segments, and a child that started with `restored`. Return the child's revision."""
    await History().save_base(replay.store)
    await recorded.save_segment(replay.store, 2, recorded.revision)
    parent_revision, restored.revision = restored.revision, 1000
    entries = restored.entries(parent_revision, compaction=parent_revision)
    origin = finish_staging(replay.folder / "store" / "volume", entries, 1000)
    assert origin is not None
    fork = Fork(parent="e1", revision=None, child="c2", time=from_milliseconds(arrival_ms(1000)))
    for entry in (fork.entry, origin.entry_for("c2")):
        await replay.store.put(stored_name("auto", HistoryMarker(namespace="ns", cluster="a", entry=entry).name), b"")
    await restored.save_segment(replay.store, 1001, restored.write({b"in child": b""}), timeline="ns.c2")
    return restored.revision


@pytest.mark.parametrize("difference", DIFFERENT_WRITES)
async def test_fork_from_another_history_is_refused(replay: Replay, difference: str) -> None:
    revision = await record_fork(replay, *map(history_with_heartbeats, DIFFERENT_WRITES[difference]))
    assert "started with other writes" in await replay.refusal(revision)


@pytest.mark.parametrize(("max_writes", "has_origin"), [(5, False), (6, True)])
def test_very_large_snapshot_is_staged_without_an_origin(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, max_writes: int, has_origin: bool
) -> None:
    monkeypatch.setattr(finish, "MAX_ORIGIN_WRITES", max_writes)
    assert bool(finish_staging(tmp_path, history_with_heartbeats([{b"key": b""}]).entries(6), 1000)) is has_origin


@pytest.mark.parametrize("seed", range(5))
async def test_fork_from_the_recorded_history_is_replayed(replay: Replay, seed: int) -> None:
    recorded, restored = History(), History()
    for history in (recorded, restored):
        history.write_randomly(random.Random(seed), 60)
    assert (await replay.fetch(await record_fork(replay, recorded, restored)))["keys"] == len(restored.keys)


@pytest.mark.parametrize("seed", range(10))
async def test_base_is_joined_with_its_own_history(replay: Replay, seed: int) -> None:
    source, history = random.Random(seed), replay.history
    start = history.write_randomly(source, 60)
    await history.save_base(replay.store, {b"key": history.entries(start, compaction=source.randint(0, start))})
    last = history.write_randomly(source, 20)
    for first in range(source.randint(2, start), last + 1, 5):
        await history.save_segment(replay.store, first, min(first + source.randint(4, 9), last))
    assert (await replay.buckets(last))[b"key"] == history.entries(last, compaction=last)


async def test_lost_segments_before_a_gap_prevent_no_replay(replay: Replay) -> None:
    own, lost = map(history_with_heartbeats, DIFFERENT_WRITES["other key"])
    await lost.save_segment(replay.store, 2, 3)
    await own.save_base(replay.store)
    await own.save_segment(replay.store, 5, own.write({b"later": b""}))
    assert (await replay.fetch(own.revision))["keys"] == len(own.keys)


@pytest.mark.parametrize("length", [1, 2, 5])
async def test_segments_of_two_schedules_are_not_joined_if_their_histories_differ(replay: Replay, length: int) -> None:
    new, lost = map(history_with_heartbeats, DIFFERENT_WRITES["other key"])
    await History().save_base(replay.store)
    await lost.save_segment(replay.store, 2, lost.revision, schedule="first")
    last = new.write({b"later": b""})
    await new.save_segment(replay.store, 2, 2, schedule="second")
    for first in range(3, last + 1, length):
        await new.save_segment(replay.store, first, min(first + length - 1, last), schedule="second")
    assert "is from another timeline" in await replay.refusal(last)


@pytest.mark.parametrize("schedule", ["earlier", "later"])
@pytest.mark.parametrize("target", [3, 5])
async def test_revision_that_two_schedules_have_with_other_writes_is_refused(
    replay: Replay, schedule: str, target: int
) -> None:
    new, lost = map(history_with_heartbeats, DIFFERENT_WRITES["other key"])
    await History().save_base(replay.store)
    await lost.save_segment(replay.store, 2, lost.revision, schedule="first")
    await new.save_segment(replay.store, 2, new.revision, schedule=schedule)
    assert (await replay.refusal(target)).endswith("point is revision 2.")
    assert (await replay.fetch(2))["keys"] == 2


async def test_segment_that_only_repeats_revisions_needs_no_key(replay: Replay) -> None:
    await replay.record()
    for first in (8, 19):
        await replay.history.save_segment(replay.store, first, first + 2, schedule="other", recipients=(RECIPIENT,))
    assert (await replay.fetch(21))["revision"] == 21


@pytest.mark.parametrize(("time_revision", "expected"), [(6, 6), (8, 8), (12, 10)])
async def test_time_in_an_interruption_gives_the_last_revision_that_had_arrived(
    replay: Replay, time_revision: int, expected: int
) -> None:
    history = replay.history
    base = await history.save_base(replay.store)
    history.write_randomly(random.Random(0), 20)
    await history.save_segment(replay.store, 2, 5)
    for first, last in ((6, 7), (8, 10)):
        await history.save_segment(replay.store, first, last, is_timed=False)
    resumed = Span(
        timeline=TIMELINE, first_revision=11, last_revision=10, since_ms=arrival_ms(15), until_ms=arrival_ms(15)
    )
    segment, content = SegmentEncoder(()).finish(resumed)
    await replay.store.put(stored_name("auto", segment.name), content)
    result = await locate(
        SegmentListing(replay.store), base, time=from_milliseconds(arrival_ms(time_revision)), revision=None
    )
    assert result == (expected, from_milliseconds(arrival_ms(5)))


async def test_point_is_located_in_the_segment_that_needs_no_key(replay: Replay) -> None:
    await replay.record()
    await replay.history.save_segment(replay.store, 11, 14, schedule="other", recipients=(RECIPIENT,))
    time = from_milliseconds(arrival_ms(13))
    assert await locate(SegmentListing(replay.store), replay.base, time=None, revision=13) == (13, time)
    assert await locate(SegmentListing(replay.store), replay.base, time=time, revision=None) == (13, time)


@pytest.mark.parametrize("schedule", ["a", "z"])
async def test_error_of_the_store_is_not_hidden_by_a_segment_that_needs_a_key(replay: Replay, schedule: str) -> None:
    file = (await replay.record())[1]
    for first, last in ((11, 14), (12, 17)):
        await replay.history.save_segment(replay.store, first, last, schedule=schedule, recipients=(RECIPIENT,))
    replay.store = ArchivingStore(replay.folder / "store")
    replay.store.archived = f"{file.parent.name}/{file.name}"
    with pytest.raises(StoreError):
        await locate(SegmentListing(replay.store), replay.base, time=None, revision=13)
    await replay.refusal(21, ErrorCode.STORE_ERROR)


# --- A member's volume


@pytest.fixture
async def growing(replay: Replay, monkeypatch: pytest.MonkeyPatch) -> Replay:
    """An empty base, and revision 2 with a key of 1 MiB."""
    await replay.history.save_base(replay.store)
    await replay.history.save_segment(replay.store, 2, replay.history.write({b"key": bytes(2**20)}))
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(replay.folder / "store")}))
    monkeypatch.setenv(NAME_VARIABLE, BASE)
    monkeypatch.setenv(REVISION_VARIABLE, "2")
    return replay


@pytest.mark.merge
async def test_staging_merges(growing: Replay) -> None:
    result = await stage.download_snapshot(growing.folder, "new", 2, 2**21)
    assert (result["revision"], result["keys"], result["auth_enabled"]) == (2, 1, False)
    assert [path.name for path in (growing.folder / "new.staging").iterdir()] == ["snapshot.db"]


@pytest.mark.merge
async def test_staging_marks_a_damaged_segment(growing: Replay) -> None:
    next(growing.folder.glob("store/auto.segments/*")).write_bytes(b"damaged")
    with pytest.raises(AgentError, match="is damaged"):
        await stage.download_snapshot(growing.folder, "new", 2, 2**21)
    assert (await read_recording(growing.store, "auto")).reach(TIMELINE, 1) == 1


@pytest.mark.merge
async def test_staging_reports_a_revision_above_that_of_its_bump(growing: Replay) -> None:
    assert (await stage.download_snapshot(growing.folder, "new", 1, 2**21))["revision"] == 2
    assert not any((growing.folder / "new.staging").iterdir())


@pytest.mark.merge
async def test_staging_checks_the_quota_of_the_result(growing: Replay) -> None:
    with pytest.raises(AgentError, match="too much for the quota"):
        await stage.download_snapshot(growing.folder, "new", 2, 2**20)


@pytest.mark.merge
async def test_staging_checks_the_space_for_the_result(growing: Replay, monkeypatch: pytest.MonkeyPatch) -> None:
    usage = shutil.disk_usage(growing.folder)._replace(free=RESERVE_BYTES + 2**21)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    with pytest.raises(AgentError, match=r"Increase spec\.storage\.size\. The nearest recovery point is backup base"):
        await stage.download_snapshot(growing.folder, "new", 2, 2**21)


# --- Finding a point


class CountingStore(Folder):
    reads = 0

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        self.reads += 1
        return await super().read_range(name, start, end)


@pytest.mark.parametrize(("offset_ms", "revision"), [(-1, 12), (0, 13), (999, 13)])
async def test_time_selects_the_last_revision_that_had_arrived(replay: Replay, offset_ms: int, revision: int) -> None:
    await replay.record()
    store, time = CountingStore(replay.folder / "store"), from_milliseconds(arrival_ms(13) + offset_ms)
    assert await locate(SegmentListing(store), replay.base, time=time, revision=None) == (revision, time)
    assert store.reads == 1


async def test_revision_has_a_time_unless_it_was_recorded_late(replay: Replay) -> None:
    (await replay.record())[2].unlink()
    await replay.history.save_segment(replay.store, 15, 21, is_timed=False)
    points = [
        await locate(SegmentListing(replay.store), replay.base, time=None, revision=revision)
        for revision in (6, 16, 17)
    ]
    assert points == [(6, None), (16, from_milliseconds(arrival_ms(16))), (17, None)]


@pytest.mark.parametrize("fault", ["deleted", "damaged"])
@pytest.mark.parametrize("by_time", [True, False])
async def test_point_in_an_unusable_segment_is_refused(replay: Replay, fault: str, by_time: bool) -> None:
    path = (await replay.record())[1]
    path.unlink() if fault == "deleted" else path.write_bytes(b"damaged")
    time = from_milliseconds(arrival_ms(13)) if by_time else None
    with pytest.raises(AgentError, match=rf"{fault}.* point is revision 11\."):
        await locate(SegmentListing(replay.store), replay.base, time=time, revision=None if by_time else 13)


@pytest.mark.parametrize("revision", [2, 5])
async def test_time_before_the_writes_of_the_base_is_refused(replay: Replay, revision: int) -> None:
    await replay.record()
    await replay.history.save_segment(replay.store, 2, 4)
    await replay.history.save_segment(replay.store, 5, 6)
    with pytest.raises(AgentError, match="clocks"):
        await locate(
            SegmentListing(replay.store), replay.base, time=from_milliseconds(arrival_ms(revision)), revision=None
        )
