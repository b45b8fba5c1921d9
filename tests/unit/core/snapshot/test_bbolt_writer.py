"""The writer's files are read back here. The integration tests give them to bbolt itself."""

import io
import random
import struct

import pytest

from etcd_operator.core.snapshot.bbolt import MAX_READ_BYTES, parse_header
from etcd_operator.core.snapshot.bbolt_writer import DatabaseWriter, bucket_bytes
from support.histories import read_buckets, write_buckets

PAGE_BYTES = 4096


def branch_sizes(content: bytes) -> list[int]:
    """Return the number of children of each branch page."""
    sizes, offset = [], 2 * PAGE_BYTES
    while offset < len(content):
        _, flags, count, overflow = struct.unpack_from("<QHHI", content, offset)
        sizes += [count] if flags == 1 else []
        offset += (1 + overflow) * PAGE_BYTES
    return sizes


@pytest.mark.parametrize("page_bytes", [4096, 65536])
def test_buckets_are_read_back(page_bytes: int) -> None:
    source = random.Random(1)
    buckets = {
        b"many": {source.randbytes(17): source.randbytes(source.choice((0, 100, 5000))) for _ in range(2000)},
        b"empty": {},
        b"large": {b"a": b"small", b"b": source.randbytes(2 * MAX_READ_BYTES + 1), b"c": b"after"},
    }
    content = write_buckets(buckets, page_bytes)
    assert read_buckets(content) == buckets
    assert parse_header(content).size_bytes == len(content)


@pytest.mark.parametrize("key_bytes", [500, 1500, 5000])
def test_every_branch_has_two_children_and_the_size_is_bounded(key_bytes: int) -> None:
    for count in range(140):
        entries = {number.to_bytes(key_bytes, "big"): bytes(2000) for number in range(count)}
        content = write_buckets({b"key": entries})
        assert read_buckets(content) == {b"key": entries}
        assert min(branch_sizes(content), default=2) >= 2
        bound = bucket_bytes([key_bytes + 2000] * count, max_key_bytes=key_bytes, page_bytes=PAGE_BYTES)
        assert len(content) <= 3 * PAGE_BYTES + bound


def test_bound_is_close_to_the_size() -> None:
    source = random.Random(2)
    entries = {number.to_bytes(17, "big"): bytes(source.randrange(3000)) for number in range(5000)}
    sizes = [len(key) + len(value) for key, value in entries.items()]
    size_bytes = len(write_buckets({b"key": entries})) - 3 * PAGE_BYTES
    assert size_bytes <= bucket_bytes(sizes, max_key_bytes=18, page_bytes=PAGE_BYTES) < 1.01 * size_bytes


@pytest.mark.parametrize("key", [b"", b"a", b"b"])
def test_key_out_of_order_is_refused(key: bytes) -> None:
    bucket = DatabaseWriter(io.BytesIO(), page_bytes=PAGE_BYTES).create_bucket(b"key")
    bucket.add(b"b", bytes(PAGE_BYTES))
    with pytest.raises(ValueError, match="in order"):
        bucket.add(key, b"")
