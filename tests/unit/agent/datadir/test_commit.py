"""Tests for marking all entries of a member's write-ahead log (WAL) as committed."""

import fcntl
import json
import struct
import sys
from collections.abc import Callable, Sequence
from itertools import product
from pathlib import Path

import google_crc32c
import pytest

from etcd_operator.agent.__main__ import main
from etcd_operator.agent.datadir import commit
from etcd_operator.agent.datadir.wal import HardState, Kind, Log, frame
from etcd_operator.core.helper.protocol import EXIT_RETRYABLE
from etcd_operator.core.protobuf import encode_fields
from support.helpers import agent_result
from support.snapshots import database

Record = tuple[Kind, bytes]

MEMBER, TERM, PREALLOCATED_BYTES = 77, 5, 4096
HEAD = (Kind.METADATA, encode_fields({1: MEMBER, 2: 1}))


def entry(index: int, *, term: int = TERM, value: bytes = b"value") -> Record:
    return Kind.ENTRY, encode_fields({1: 0, 2: term, 3: index, 4: value})


def removal(index: int, member: int) -> Record:
    return Kind.ENTRY, encode_fields({1: 1, 2: TERM, 3: index, 4: encode_fields({1: 9, 2: 1, 3: member})})


def hard_state_record(commit: int, *, term: int = TERM) -> Record:
    return Kind.STATE, encode_fields({1: term, 2: 33, 3: commit})


def snapshot(index: int, *, term: int = TERM) -> Record:
    return Kind.SNAPSHOT, encode_fields({1: index, 2: term})


def write(folder: Path, *segments: Sequence[Record]) -> Path:
    """Write a WAL into a data directory. Return the newest segment, which ends with preallocated space."""
    log, crc = folder / "member" / "wal", 0
    log.mkdir(parents=True)
    for number, records in enumerate(segments):
        path, content = log / f"{number:016x}-{number:016x}.wal", frame(Kind.CRC, b"", crc)
        for kind, data in (HEAD, *records):
            content += frame(kind, data, crc)
            crc = google_crc32c.extend(crc, data)
        path.write_bytes(content)
    path.write_bytes(content + bytes(PREALLOCATED_BYTES))
    return path


def read(newest: Path) -> Log:
    """Read the newest segment as etcd would."""
    log = Log()
    with newest.open("rb") as segment:
        log.read(segment, newest.stat().st_size, last=True)
    return log


def add(newest: Path, tail: bytes) -> None:
    """Write bytes after the last record."""
    with newest.open("rb+") as segment:
        segment.seek(read(newest).offset)
        segment.write(tail)


def run(folder: Path) -> int:
    return main(["commit", str(folder), f"--result={folder / 'result'}"])


def read_hard_state(newest: Path) -> HardState:
    """Return the hard state, and assert that only zeros follow the last record."""
    log = read(newest)
    assert not any(newest.read_bytes()[log.offset :])
    return log.state


def test_commit_covers_whole_log_and_is_idempotent(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2), entry(3)])
    size = newest.stat().st_size
    assert run(tmp_path) == 0
    assert read_hard_state(newest) == HardState(term=TERM, vote=33, commit=3)
    after = newest.read_bytes()
    assert run(tmp_path) == 0
    assert newest.read_bytes() == after
    assert len(after) == size
    assert json.loads((tmp_path / "result").read_text()) == agent_result({"previously_committed": 3, "committed": 3})


@pytest.mark.parametrize(
    ("records", "end"),
    {
        "it knows more than it has": ([entry(1), hard_state_record(7)], 7),
        "entries of a new leader took the place of others": (
            [entry(1), entry(2), entry(3), hard_state_record(1), entry(2)],
            2,
        ),
        "its own snapshot": ([entry(1), entry(2), entry(3), snapshot(2), hard_state_record(1)], 3),
        "a leader's snapshot that it had not noted yet": ([entry(1), hard_state_record(1), snapshot(90)], 90),
        "a leader's snapshot in the place of what it had": (
            [entry(95, term=4), hard_state_record(1), snapshot(90)],
            90,
        ),
        "entries after a leader's snapshot": ([entry(1), snapshot(90), hard_state_record(90), entry(91)], 91),
        "another member's removal": ([entry(1), hard_state_record(1), removal(2, MEMBER + 1), entry(3)], 3),
        "its own removal": ([entry(1), hard_state_record(1), entry(2), removal(3, MEMBER), entry(4)], 2),
        "its own removal, which is known to be committed": ([removal(1, MEMBER), hard_state_record(1), entry(2)], 2),
        "its own removal, which a new leader did not have": (
            [removal(2, MEMBER), hard_state_record(1), entry(2), entry(3)],
            3,
        ),
    }.values(),
)
def test_commit_index_is_last_usable_entry(tmp_path: Path, records: Sequence[Record], end: int) -> None:
    newest = write(tmp_path, records)
    assert run(tmp_path) == 0
    assert read_hard_state(newest).commit == end


def test_newer_term_from_entries_clears_vote(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2, term=8)])
    assert run(tmp_path) == 0
    assert read_hard_state(newest) == HardState(term=8, vote=0, commit=2)


@pytest.mark.parametrize("records", [[hard_state_record(1)], []])
def test_commit_handles_segment_without_entries(tmp_path: Path, records: Sequence[Record]) -> None:
    newest = write(tmp_path, [entry(1)], [hard_state_record(1), entry(2), entry(3)], records)
    assert run(tmp_path) == 0
    assert read_hard_state(newest) == HardState(term=TERM, vote=33, commit=3)


@pytest.mark.parametrize(
    "tear",
    {
        "only its length": lambda whole: whole[:8],
        "its first part": lambda whole: whole[:600],
        "all but what is in one sector": lambda whole: whole[:600] + bytes(1024) + whole[1624:],
        "all but its beginning": lambda whole: whole[:8] + bytes(600) + whole[608:],
        "more than there is room for": lambda whole: struct.pack("<Q", 2 * PREALLOCATED_BYTES) + whole[8:],
        "what came behind it": lambda whole: bytes(8) + whole,
    }.values(),
)
def test_torn_write_is_discarded(tmp_path: Path, tear: Callable[[bytes], bytes]) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2)])
    add(newest, tear(frame(*entry(3, value=b"v" * 2000), read(newest).crc)))
    assert run(tmp_path) == 0
    assert read_hard_state(newest).commit == 2


def test_zero_filled_value_is_not_a_torn_write(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2, value=bytes(2000)), entry(3)])
    assert run(tmp_path) == 0
    assert read_hard_state(newest).commit == 3


@pytest.mark.merge
@pytest.mark.parametrize("filled", range(0, 512, 8))
def test_interrupted_commit_is_completed(tmp_path: Path, filled: int) -> None:
    """A partial write ends at a sector boundary. Before the write, the segment may be truncated."""
    newest = write(tmp_path, [entry(1, value=bytes([7]) * filled), hard_state_record(1), entry(2)])
    before = newest.read_bytes()
    assert run(tmp_path) == 0
    after, end = newest.read_bytes(), len(before) - PREALLOCATED_BYTES
    boundary = end - end % 512 + 512
    for left in (before[:end], after[:boundary], after[:boundary].ljust(len(after), b"\0")):
        newest.write_bytes(left)
        assert run(tmp_path) == 0
        assert newest.read_bytes().rstrip(b"\0") == after.rstrip(b"\0")


@pytest.mark.skipif(sys.platform != "linux", reason="takes the lock that etcd takes on Linux")
def test_locked_data_is_not_modified(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), entry(2)])
    before, database = newest.read_bytes(), tmp_path / "member/snap/db"
    with newest.open("rb+") as locked_file:
        fcntl.fcntl(locked_file, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
        assert run(tmp_path) != 0
    database.parent.mkdir()
    with database.open("wb") as locked_file:
        fcntl.flock(locked_file, fcntl.LOCK_EX)
        assert run(tmp_path) != 0
    assert json.loads((tmp_path / "result").read_text())["error"]["code"] == "DataInUse"
    assert newest.read_bytes() == before


def test_last_entry_is_read_without_modifying_log(tmp_path: Path) -> None:
    newest = write(
        tmp_path, [entry(1), entry(2), hard_state_record(2)], [entry(3, term=7), hard_state_record(2, term=7)]
    )
    before = newest.read_bytes()
    assert main(["read-log", str(tmp_path), f"--result={tmp_path / 'result'}"]) == 0
    assert json.loads((tmp_path / "result").read_text()) == agent_result({"term": 7, "index": 3})
    assert newest.read_bytes() == before
    newest.write_bytes(struct.pack("<Q", 16) + b"\xff" * 16)
    for folder, cause in ((tmp_path, "a field"), (tmp_path / "gone", "does not exist")):
        result = commit.last_entry(folder)
        assert (result["term"], result["index"]) == (0, 0)
        assert cause in result["read_error"]


@pytest.mark.parametrize("subcommand", ["commit", "read-log"])
@pytest.mark.parametrize("path", ["member/wal", "member/wal/0000000000000000-0000000000000000.wal"])
def test_inaccessible_log_is_a_retryable_failure(tmp_path: Path, subcommand: str, path: str) -> None:
    """A link to itself cannot be opened, even by root."""
    (tmp_path / path).parent.mkdir(parents=True)
    (tmp_path / path).symlink_to(tmp_path / path)
    assert main([subcommand, str(tmp_path), f"--result={tmp_path / 'result'}"]) == EXIT_RETRYABLE
    assert f"Cannot access {tmp_path / path}" in (tmp_path / "result").read_text()


def test_last_entry_stops_before_own_removal(tmp_path: Path) -> None:
    write(tmp_path, [entry(1), hard_state_record(1), entry(2), removal(3, MEMBER), entry(4), entry(5)])
    assert commit.last_entry(tmp_path) == {"term": TERM, "index": 2}


def test_bit_flip_does_not_crash_last_entry(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), removal(2, MEMBER)])
    content = bytearray(newest.read_bytes())
    for at, bit in product(range(len(content) - PREALLOCATED_BYTES), range(8)):
        content[at] ^= 1 << bit
        newest.write_bytes(content)
        assert {"term", "index"} <= commit.last_entry(tmp_path).keys()
        content[at] ^= 1 << bit


def test_missing_or_damaged_log_is_left_unchanged(tmp_path: Path) -> None:
    assert run(tmp_path) == 0
    assert json.loads((tmp_path / "result").read_text()) == agent_result(
        {"skipped": "The write-ahead log does not exist."}
    )
    garbage = struct.pack("<Q", 16) + b"\xff" * 16
    newest = write(tmp_path, [entry(1), entry(2)])
    add(newest, garbage)
    before = newest.read_bytes()
    assert run(tmp_path) == 0
    assert newest.read_bytes() == before
    assert "damaged" in json.loads((tmp_path / "result").read_text())["result"]["skipped"]


def write_database(folder: Path, *, index: int, term: int = TERM) -> Path:
    path = folder / "member" / "snap" / "db"
    path.parent.mkdir()
    path.write_bytes(database(meta=[(b"consistent_index", index.to_bytes(8)), (b"term", term.to_bytes(8))]))
    return path


@pytest.mark.parametrize(
    ("tail", "applied", "term", "end"),
    [
        pytest.param([], 1, TERM, 2, id="behind"),
        pytest.param([], 2, TERM, 2, id="equal"),
        pytest.param([], 3, TERM, 3, id="one ahead"),
        pytest.param([], 500, TERM, 500, id="beyond the preallocated space"),
        pytest.param([], 9, TERM + 1, 9, id="in a later term"),
        pytest.param([removal(3, MEMBER)], 9, TERM + 1, 9, id="after a removal that another leader discarded"),
    ],
)
def test_log_is_extended_to_the_database(
    tmp_path: Path, tail: Sequence[Record], applied: int, term: int, end: int
) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2), *tail])
    write_database(tmp_path, index=applied, term=term)
    assert commit.last_entry(tmp_path) == {"term": term, "index": end}
    assert run(tmp_path) == 0
    log = read(newest)
    assert (log.index, log.removal_index, log.state.commit, log.state.term) == (end, 0, end, term)
    after = newest.read_bytes()
    assert run(tmp_path) == 0
    assert newest.read_bytes() == after


def test_log_that_is_implausibly_far_behind_is_left_unchanged(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2)])
    write_database(tmp_path, index=2**60)
    before = newest.read_bytes()
    assert run(tmp_path) != 0
    assert newest.read_bytes() == before
    assert "Use another member, or restore a backup" in (tmp_path / "result").read_text()


def test_damaged_database_does_not_prevent_the_commit(tmp_path: Path) -> None:
    newest = write(tmp_path, [entry(1), hard_state_record(1), entry(2)])
    write_database(tmp_path, index=9).write_bytes(b"garbage")
    assert run(tmp_path) == 0
    assert read_hard_state(newest).commit == 2
