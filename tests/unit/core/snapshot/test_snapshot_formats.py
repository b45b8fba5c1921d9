"""Tests for recognizing, decompressing and verifying snapshot files."""

import bz2
import contextlib
import gzip
import io
import lzma
import random
import tarfile
import zipfile

import pyrage
import pytest

from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.snapshot.formats import MAX_PADDING_BYTES, unpack_database
from support.snapshots import ENCODINGS, PAGE_BYTES, database, meta_page, with_checksum, zipped

DATABASE = database([(b"key", random.Random(0).randbytes(200_000))])
SNAPSHOT = with_checksum(DATABASE)


def unpack(content: bytes, *, allow_missing_checksum: bool = False) -> bytes:
    return b"".join(unpack_database(io.BytesIO(content), allow_missing_checksum=allow_missing_checksum))


def error_of(content: bytes, *, allow_missing_checksum: bool = False) -> InvalidSnapshotError:
    with pytest.raises(InvalidSnapshotError) as raised:
        unpack(content, allow_missing_checksum=allow_missing_checksum)
    return raised.value


def tar_archive() -> bytes:
    output, entry = io.BytesIO(), tarfile.TarInfo("snapshot.db")
    entry.size = len(SNAPSHOT)
    with tarfile.open(fileobj=output, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(SNAPSHOT))
    return output.getvalue()


VALID_FILES = {
    **{name: encode(SNAPSHOT) for name, encode in ENCODINGS.items()},
    "several gzip members": gzip.compress(SNAPSHOT[:10]) + gzip.compress(SNAPSHOT[10:]),
    "pzstd": b"\x50\x2a\x4d\x18" + bytes(4) + ENCODINGS["zstd"](SNAPSHOT[:10]) + ENCODINGS["zstd"](SNAPSHOT[10:]),
    "uncompressed zip": zipped({"etcd.db": SNAPSHOT}, zipfile.ZIP_STORED),
    "zip of a folder": zipped({"old/": b"", "old/etcd.db": SNAPSHOT, "__MACOSX/old/._etcd.db": b"metadata"}),
}
#: By a part of the expected message.
OTHER_FILES = {
    "is empty": b"",
    "not an etcd snapshot": b"<html>Access denied</html>",
    "tar archive": tar_archive(),
    "tar archive. Extract": gzip.compress(tar_archive()),
    "age --decrypt": pyrage.encrypt(SNAPSHOT, [pyrage.x25519.Identity.generate().to_public()]),
    "with xz": lzma.compress(b"snapshot"),
    "with bzip2": bz2.compress(b"snapshot"),
    "SQLite": b"SQLite format 3\0",
    "without .json": b'{\n "name": "nightly",\n "backup": "0a1b2c3d"}',
    "compressed twice": zipped({"etcd.db.gz": gzip.compress(SNAPSHOT)}),
    "contains 2 files": zipped({"etcd.db": SNAPSHOT, "pki.tar": b"keys"}),
    "contains 0 files": zipped({}),
    "contains many files": zipped({f"{number:060000}": b"" for number in range(80)}),
    "other than Deflate": zipped({"etcd.db": b"snapshot"}, zipfile.ZIP_LZMA),
    "without --long": b"\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00",  # A frame with a window of 1 GiB.
}


@pytest.mark.parametrize("name", VALID_FILES)
def test_format_is_detected_from_the_content(name: str) -> None:
    assert unpack(VALID_FILES[name]) == DATABASE


@pytest.mark.parametrize("message", OTHER_FILES)
def test_other_file_is_named_in_the_message(message: str) -> None:
    error = error_of(OTHER_FILES[message], allow_missing_checksum=True)
    assert error.code is ErrorCode.NOT_A_SNAPSHOT
    assert message in str(error)


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("length", [40, PAGE_BYTES, 100_000, -1])
def test_truncated_file_is_rejected_even_with_the_opt_in(encoding: str, length: int) -> None:
    encode = ENCODINGS[encoding]
    for content in (encode(SNAPSHOT)[:length], encode(SNAPSHOT[:length])):
        error = error_of(content, allow_missing_checksum=True)
        assert error.code is ErrorCode.BACKUP_DAMAGED
        assert "truncated" in str(error)


def test_wrong_checksum_is_rejected_even_with_the_opt_in() -> None:
    assert "checksum" in str(error_of(SNAPSHOT.replace(b"3.5.0", b"3.6.0"), allow_missing_checksum=True))


@pytest.mark.parametrize("padding_bytes", [0, 3 * 2**20])
def test_copy_of_a_member_file_needs_the_opt_in(padding_bytes: int) -> None:
    copy = DATABASE + bytes(padding_bytes)
    assert error_of(copy).code is ErrorCode.CHECKSUM_MISSING
    assert unpack(copy, allow_missing_checksum=True) == DATABASE


def test_newer_meta_page_of_a_copy_is_used() -> None:
    copy = meta_page(3) + meta_page(len(DATABASE) // PAGE_BYTES, transaction=2) + DATABASE[2 * PAGE_BYTES :]
    assert unpack(copy, allow_missing_checksum=True) == copy


def test_decompression_bomb_is_not_read_to_its_end() -> None:
    zeros = ENCODINGS["zstd"](bytes(MAX_PADDING_BYTES // 8))
    file = io.BytesIO(ENCODINGS["zstd"](DATABASE) + zeros * 5000)
    with pytest.raises(InvalidSnapshotError, match="extra data"):
        list(unpack_database(file, allow_missing_checksum=True))
    assert file.tell() < len(file.getvalue()) / 2


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_changed_byte_never_yields_other_data_or_an_unexpected_error(encoding: str) -> None:
    small = database()
    content = ENCODINGS[encoding](with_checksum(small))
    for offset in range(min(len(content), 600)):
        changed = bytearray(content)
        changed[offset] ^= 0xFF
        with contextlib.suppress(InvalidSnapshotError):
            assert unpack(bytes(changed)) == small
