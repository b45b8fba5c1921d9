"""A pack has its segments byte for byte, and its index repeats their writes."""

import random
import time
from dataclasses import replace

import pyrage
import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous import packer as packer_module
from etcd_operator.agent.continuous.packer import Packer
from etcd_operator.agent.replay import pack_index
from etcd_operator.agent.replay.pack_index import (
    CREATED,
    DELETED,
    MAY_BE_OBJECT,
    TERMINATING,
    UnusableIndexError,
    decode_index,
)
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.pack_table import MAX_TABLE_BYTES, decode_table
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.compression import zstd
from etcd_operator.core.keyspace.objects import read_object
from etcd_operator.core.protobuf import encode_fields
from etcd_operator.core.store.packs import find_listing_offset
from etcd_operator.core.store.segments import Pack, Recording, Segment, Span
from support.encryption import IDENTITY, OTHER_IDENTITY, RECIPIENT
from support.histories import TIMELINE, History, arrival_ms
from support.keyspace import stored
from support.packs import record_history

IDENTITIES = [pyrage.x25519.Identity.from_str(IDENTITY)]
HOUR_MS = 3600 * 1000


def random_history(count: int = 60) -> History:
    history = History()
    history.write_randomly(random.Random(1), count)
    return history


def segment(first: int, last: int, since_ms: int, until_ms: int, timeline: str = TIMELINE) -> Segment:
    span = Span(timeline=timeline, first_revision=first, last_revision=last, since_ms=since_ms, until_ms=until_ms)
    return Segment(span=span, checksum="0" * 32, is_encrypted=False)


def hourly_pack(hour: int) -> Pack:
    span = segment(hour * 100 + 1, hour * 100 + 100, hour * HOUR_MS, (hour + 1) * HOUR_MS).span
    return Pack(span=span, checksum="0" * 32, table_bytes=1, index_bytes=2, segments_bytes=3)


@pytest.mark.parametrize("recipients", [(), (RECIPIENT,)], ids=["plain", "encrypted"])
def test_pack_has_its_segments_and_an_index_of_their_writes(recipients: tuple[str, ...]) -> None:
    history = random_history()
    recorded = record_history(history, recipients=recipients)
    assert len(recorded.packs) == 4
    for finished in recorded.packs:
        pack, content = Pack.parse(finished.pack.name), recorded.content_of(finished)
        assert pack == finished.pack
        assert len(content) == pack.size_bytes
        table = decode_table(pack, content[: pack.table_bytes])
        assert table == decode_table(pack, content[pack.table_copy_offset :])
        index = decode_index(table, content[pack.table_bytes : pack.head_bytes], IDENTITIES)
        for position, entry in enumerate(table.segments):
            assert content[entry.offset : entry.end] == recorded.segments[entry.segment]
            revisions = range(entry.segment.span.first_revision, entry.segment.span.last_revision + 1)
            expected = [
                (event.kv.key, DELETED if event.type else CREATED * (event.kv.version == 1), number, arrival_ms(number))
                for number in revisions
                for event in history.events[number]
            ]
            writes = index.read_writes(position)
            assert [write._replace(flags=write.flags & (CREATED | DELETED)) for write in writes] == expected
            if revisions:
                assert index.segments[position].previous_fingerprint == history.fingerprint(revisions[0] - 1)
                assert index.segments[position].last_fingerprint == history.fingerprint(revisions[-1])
        for number, key in enumerate(index.keys):
            positions = range(len(table.segments))
            changing = [item for item in positions if key in {write.key for write in index.read_writes(item)}]
            assert index.find_segments([number]) == changing


def test_packs_and_the_remaining_segments_cover_the_same_revisions_and_times() -> None:
    recorded = record_history(random_history())
    packed = {item for finished in recorded.packs for item in finished.segments}
    names = [finished.pack.name for finished in recorded.packs]
    names += [item.name for item in recorded.segments if item not in packed]
    mixed, loose = Recording().with_files(names), Recording().with_files(item.name for item in recorded.segments)
    assert mixed == loose
    assert mixed.last_tag(TIMELINE) == loose.last_tag(TIMELINE)


def test_index_flags_objects_that_are_marked_for_deletion() -> None:
    def in_protobuf(**fields: bytes) -> bytes:
        metadata = encode_fields({5: b"uid"} | ({9: fields["deleted"]} if fields else {}))
        return b"k8s\0" + encode_fields({1: encode_fields({1: b"v1", 2: b"Pod"}), 2: encode_fields({1: metadata})})

    flags_by_value = {
        b"text": 0,
        b'{"deletionTimestamp": 1}': 0,
        stored("uid"): MAY_BE_OBJECT,
        stored("uid", deletionTimestamp="2026-01-01T00:00:00Z"): MAY_BE_OBJECT | TERMINATING,
        in_protobuf(): MAY_BE_OBJECT,
        in_protobuf(deleted=encode_fields({1: 1_700_000_000, 2: 0})): MAY_BE_OBJECT | TERMINATING,
    }
    history = History()
    for value in (b"", *flags_by_value):
        history.write({b"key": value})
    writes = pack_index.SegmentWrites()
    for revision in history.events:
        writes.add(history.record(revision))
    assert list(writes.flags) == [CREATED, *flags_by_value.values()]


def protobuf_object(metadata: bytes, *, padding: bytes = b"") -> bytes:
    body = encode_fields({1: metadata}) + padding
    return b"k8s\0" + encode_fields({1: encode_fields({1: b"v1", 2: b"Pod"}), 2: body}) + padding


def deleted_metadata(seconds: int = 1_700_000_000, *, padding: bytes = b"") -> bytes:
    return encode_fields({5: b"uid", 9: encode_fields({1: seconds}) + padding})


def index_update(value: bytes) -> pack_index.SegmentWrites:
    history, writes = History(), pack_index.SegmentWrites()
    history.write({b"key": b""})
    history.write({b"key": value})
    writes.add(history.record(history.revision))
    return writes


@pytest.mark.parametrize("seconds", [17 * 10**11, 17 * 10**14, 17 * 10**17, 2**64 - 1])
def test_impossible_deletion_time_is_no_error(seconds: int) -> None:
    value = protobuf_object(deleted_metadata(seconds))
    assert read_object(value) is None
    assert index_update(value).revision_count == 1


@pytest.mark.parametrize("place", ["metadata", "body", "time", "json"])
def test_value_with_very_many_fields_is_indexed_quickly(place: str) -> None:
    fields = b"\x6a\x00" * 350_000
    value = {
        "metadata": protobuf_object(deleted_metadata() + fields * 2),
        "body": protobuf_object(deleted_metadata(), padding=fields),
        "time": protobuf_object(deleted_metadata(padding=fields * 2) + deleted_metadata()),
        "json": stored("uid", deletionTimestamp="2026-01-01T00:00:00Z", ownerReferences=[{}] * 350_000),
    }[place]
    started = time.process_time()
    assert list(index_update(value).flags) == [MAY_BE_OBJECT | TERMINATING]
    assert time.process_time() - started < 0.25


def test_unforeseen_error_of_the_index_only_leaves_the_segment_loose(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pack_index, "is_terminating", lambda _: 1 / 0)
    assert not index_update(b"value").is_complete(segment(3, 3, 1, 2).span)


def test_encrypted_index_reveals_no_key_without_the_private_key() -> None:
    finished = record_history(random_history(), recipients=(RECIPIENT,)).packs[0]
    table = decode_table(finished.pack, finished.table)
    assert finished.index.startswith(b"age-encryption.org/")
    assert b"key-" not in zstd.decompress(finished.table)
    with pytest.raises(UnusableIndexError, match="No private key"):
        decode_index(table, finished.index, [pyrage.x25519.Identity.from_str(OTHER_IDENTITY)])


def test_damaged_table_or_index_is_refused() -> None:
    finished = record_history(random_history()).packs[0]
    table = decode_table(finished.pack, finished.table)
    with pytest.raises(DamagedError):
        decode_table(finished.pack, finished.table[:-1] + b"?")
    with pytest.raises(DamagedError, match="does not match the revisions"):
        decode_table(replace(finished.pack, span=replace(finished.pack.span, last_revision=99)), finished.table)
    with pytest.raises(UnusableIndexError):
        decode_index(table, finished.index[:-1], [])


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (b"etcd-pack-2\n", AgentError),
        (b"etcd-pack-1\n", DamagedError),
        (b"etcd-pack-1\nchecksum\n", DamagedError),
        (b"etcd-pack-1\nchecksum\nname 1\n", DamagedError),
        (b"etcd-pack-1\n" + bytes(MAX_TABLE_BYTES), DamagedError),
    ],
    ids=["newer", "empty", "no segment", "no name", "too large"],
)
def test_unreadable_table_with_a_valid_checksum_is_refused(text: bytes, error: type[Exception]) -> None:
    content = zstd.compress(text)
    with pytest.raises(error):
        decode_table(replace(hourly_pack(1), checksum=checksum_of(content)), content)


def test_unreadable_index_with_a_valid_checksum_is_refused() -> None:
    finished = record_history(random_history()).packs[0]
    table, data = decode_table(finished.pack, finished.table), zstd.decompress(finished.index)
    newer, too_large = data.replace(b"index-1", b"index-2"), data + bytes(pack_index.MAX_INDEX_BYTES)
    for changed in (newer, too_large, data + b"\0", *(data[:size] for size in range(len(data)))):
        content = zstd.compress(changed)
        with pytest.raises(UnusableIndexError):
            decode_index(replace(table, index_checksum=checksum_of(content)), content, [])


@pytest.mark.parametrize(
    "following",
    [segment(22, 21, 3, 4), segment(21, 20, 4, 5), segment(21, 20, 0, 0), segment(21, 20, 3, 4, "ns.e2")],
    ids=["gap", "pause", "unknown times", "other timeline"],
)
def test_pack_ends_before_a_segment_that_does_not_continue_it(following: Segment) -> None:
    packer, segments = Packer(()), [segment(21, 20, 1, 2), segment(21, 20, 2, 3)]
    assert [packer.add_segment(item, 100) for item in segments] == [None, None]
    finished = packer.add_segment(following, 100)
    assert finished is not None
    assert finished.segments == segments
    assert packer.finish() is None


@pytest.mark.parametrize(("writes_per_segment", "segment_count"), [(100, 360), (1000, 40), (50_000, 2)])
def test_pack_ends_before_too_many_writes_are_loose(writes_per_segment: int, segment_count: int) -> None:
    packer, finished, number = Packer(()), None, 0
    while finished is None:
        number += 1
        keys, zeros = [b"key"] * writes_per_segment, [0] * writes_per_segment
        packer._writes = pack_index.SegmentWrites(keys, bytearray(zeros), zeros, revision_count=1)
        finished = packer.add_segment(segment(number, number, number * 10_000, (number + 1) * 10_000), 100)
    assert len(finished.segments) == segment_count


def test_pack_ends_at_its_size_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packer_module, "MAX_PACK_BYTES", 30_000)
    sizes = [item.pack.segments_bytes for item in record_history(random_history(), pack_seconds=3600).packs]
    assert sizes
    assert max(sizes) <= 30_000


@pytest.mark.parametrize(
    "values", [{b"many-%d" % number: b"" for number in range(41)}, {b"large": bytes(3 * 2**20)}], ids=["many", "large"]
)
def test_segment_beyond_the_limits_of_an_index_stays_loose(
    monkeypatch: pytest.MonkeyPatch, values: dict[bytes, bytes]
) -> None:
    monkeypatch.setattr(pack_index, "MAX_INDEX_KEYS", 40)
    history = random_history(10)
    large = history.write(values)
    history.write_randomly(random.Random(2), 30)
    spans = [finished.pack.span for finished in record_history(history).packs]
    assert spans[0].last_revision < large < spans[1].first_revision


def listed_at(revision: int, timeline: str = TIMELINE) -> str:
    """Return the name of a segment of the recorder that wrote the hourly packs."""
    return segment(
        revision, revision + 9, (revision - 1) * HOUR_MS // 100, (revision + 9) * HOUR_MS // 100, timeline
    ).name


def test_listing_skips_the_segments_of_consecutive_packs_except_at_their_ends() -> None:
    packs = [hourly_pack(hour) for hour in (1, 2, 3, 4, 6, 7)]
    offset = find_listing_offset(packs, listed_at(121))
    assert offset is not None
    assert listed_at(391) < offset < listed_at(401)
    for unskipped in (listed_at(11), listed_at(111), listed_at(411), listed_at(521), listed_at(121, "ns.e2")):
        assert find_listing_offset(packs, unskipped) is None


def test_listing_does_not_skip_the_overlap_of_two_recorders() -> None:
    packs = [hourly_pack(hour) for hour in (1, 2, 3, 4)]
    packs[2] = replace(packs[2], span=replace(packs[2].span, first_revision=300, since_ms=3 * HOUR_MS - 5000))
    assert find_listing_offset(packs, listed_at(121)) == f"{TIMELINE}.{201:019d}"


def test_packs_and_markers_sort_before_the_segments_of_their_timeline() -> None:
    first, pack = segment(1, 10, 1, 2), hourly_pack(7)
    assert max(pack.name, pack.span.invalid_marker) < first.name
    old_marker = pack.span.invalid_marker.replace("-", ".", 1)
    assert Recording().with_files([old_marker]).invalid == Recording().with_files([pack.span.invalid_marker]).invalid
