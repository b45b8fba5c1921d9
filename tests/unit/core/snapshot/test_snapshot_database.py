"""Tests for reading facts from an untrusted database. The integration tests compare them with etcd's own."""

import contextlib
import io
import struct

import pytest

from etcd_operator.core.snapshot import database as database_module
from etcd_operator.core.snapshot.bbolt import MAX_READ_BYTES
from etcd_operator.core.snapshot.database import read_contents, read_settings
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from support.snapshots import KEY_PAGE, PAGE_BYTES, database, meta_page

WRITES = [(b"a", b"1"), (b"b" * 300, b"1"), (b"a", b"2"), (b"c", b"1"), (b"c", None), (b"d", None)]


def test_only_current_keys_are_counted() -> None:
    contents = read_contents(io.BytesIO(database(WRITES, free_pages=3)))
    assert (contents.keys, contents.stored_revision) == (2, 7)
    assert (contents.size_bytes, contents.in_use_bytes) == (7 * PAGE_BYTES, 4 * PAGE_BYTES)


def test_keys_after_a_large_value_are_read() -> None:
    writes = [(b"large", bytes(2 * MAX_READ_BYTES)), *WRITES]
    assert read_contents(io.BytesIO(database(writes))).keys == 3


def test_history_is_not_part_of_the_current_size() -> None:
    contents = read_contents(io.BytesIO(database([(b"key", bytes(100_000))] * 10)))
    assert contents.current_bytes == pytest.approx(100_000, rel=0.05)


def test_key_count_is_unknown_beyond_the_memory_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(database_module, "MAX_COUNTED_REVISIONS", 3)
    contents = read_contents(io.BytesIO(database(WRITES)))
    assert (contents.keys, contents.stored_revision, contents.current_bytes) == (None, 7, contents.in_use_bytes)


@pytest.mark.parametrize(("stored", "version"), [("3.4.0", "3.4"), ("3.10.0", "3.10"), ("", ""), ("$(x)", "")])
def test_version_is_parsed(stored: str, version: str) -> None:
    assert read_settings(io.BytesIO(database(version=stored))).version == version


def test_database_of_another_program_is_rejected() -> None:
    with pytest.raises(InvalidSnapshotError, match="another program"):
        read_settings(io.BytesIO(database(key_bucket=b"logs")))


@pytest.mark.parametrize("child", [0, KEY_PAGE, 2**40])
def test_branch_with_a_cycle_or_an_invalid_child_is_rejected(child: int) -> None:
    branch = struct.pack("<QHHI", KEY_PAGE, 1, 1, 0) + struct.pack("<IIQ", 16, 0, child)
    content = database()[: KEY_PAGE * PAGE_BYTES] + branch.ljust(PAGE_BYTES, b"\0")
    with pytest.raises(InvalidSnapshotError, match="inconsistent"):
        read_contents(io.BytesIO(content))


def test_page_count_beyond_the_file_is_rejected() -> None:
    with pytest.raises(InvalidSnapshotError, match="truncated"):
        read_contents(io.BytesIO(2 * meta_page(2**60)))


def test_changed_byte_never_causes_an_unexpected_error() -> None:
    content = database(WRITES)
    for offset in (page * PAGE_BYTES + index for page in (2, KEY_PAGE) for index in range(200)):
        changed = bytearray(content)
        changed[offset] ^= 0xFF
        for read in (read_settings, read_contents):
            with contextlib.suppress(InvalidSnapshotError):
                read(io.BytesIO(changed))
