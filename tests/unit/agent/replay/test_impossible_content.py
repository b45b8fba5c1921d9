"""A file whose checksum is right, but whose content is impossible, gets the parser's own error."""

import random
from dataclasses import replace

import pytest

from etcd_operator.agent.replay.codec import read_records
from etcd_operator.agent.replay.pack_index import UnusableIndexError, decode_index
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.pack_table import decode_table
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.compression import zstd
from support.histories import History
from support.memory import allocates_at_most
from support.packs import Recorded, record_history

#: After the first line, a record has the revision, the time and two fingerprints.
LEASE_COUNT_OFFSET = len(b"etcd-segment-1\n") + 32


@pytest.fixture
def recorded() -> Recorded:
    history = History()
    history.write_randomly(random.Random(1), 30)
    return record_history(history)


@pytest.mark.parametrize("offset", [LEASE_COUNT_OFFSET, LEASE_COUNT_OFFSET + 4], ids=["leases", "events"])
def test_length_beyond_the_end_of_a_segment_allocates_nothing(recorded: Recorded, offset: int) -> None:
    segment, content = list(recorded.segments.items())[2]
    data = bytearray(zstd.decompress(content))
    data[offset] = 0x03
    with allocates_at_most(10), pytest.raises(DamagedError):
        list(read_records(replace(segment.span, tag="0" * 8), zstd.compress(data)))


def test_index_with_a_write_of_an_unknown_key_is_unusable(recorded: Recorded) -> None:
    finished = recorded.packs[0]
    table = decode_table(finished.pack, finished.table)
    write_count = sum(len(segment.flags) for segment in decode_index(table, finished.index, []).segments)
    data = bytearray(zstd.decompress(finished.index))
    data[-13 * write_count] = 0xFF  # The columns end the file: a key's number, a delay and the flags.
    content = zstd.compress(data)
    with pytest.raises(UnusableIndexError):
        decode_index(replace(table, index_checksum=checksum_of(content)), content, [])
