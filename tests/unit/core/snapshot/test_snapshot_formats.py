"""Tests for recognizing, decompressing and verifying snapshot files."""

import base64
import bz2
import contextlib
import gzip
import hashlib
import io
import lzma
import random
import tarfile
import tracemalloc
import zipfile
import zlib

import pyrage
import pytest

from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.snapshot.formats import MAX_PADDING_BYTES, unpack_database
from support.snapshots import ENCODINGS, PAGE_BYTES, database, lzw_compressed, meta_page, with_checksum, zipped

DATABASE = database([(b"key", random.Random(0).randbytes(200_000))])
SNAPSHOT = with_checksum(DATABASE)
DELTA = b'[{"etcdEvent":{"kv":{"key":"YQ==","mod_revision":2}},"time":"2026-01-01T00:00:00Z"}]'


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
    **{f"zlib level {level}": zlib.compress(SNAPSHOT, level) for level in (0, 2, 9)},
    "RKE": zipped({"backup/2026-01-01T00:00:00Z_etcd": SNAPSHOT, "etc/kubernetes/cluster.rkestate": b"{}"}),
    "uncompressed zip": zipped({"etcd.db": SNAPSHOT}, zipfile.ZIP_STORED),
    "zip of a folder": zipped({"old/": b"", "old/etcd.db": SNAPSHOT, "__MACOSX/old/._etcd.db": b"metadata"}),
}
#: By a part of the expected message.
OTHER_FILES = {
    "is empty": b"",
    "not an etcd snapshot": b"apiVersion: v1",
    "unknown compression or encryption": random.Random(0).randbytes(1000),
    "failed download": b"<html>Access denied</html>",
    "XML or HTML": b'<?xml version="1.0"?><Error><Code>NoSuchKey</Code></Error>',
    "delta snapshot": DELTA,
    "delta snapshot of Gardener": zlib.compress(DELTA),
    "starts with Full": lzw_compressed(DELTA),
    "Base64": base64.encodebytes(SNAPSHOT),
    "base64 --decode": base64.b64encode(gzip.compress(SNAPSHOT)),
    "PowerShell": SNAPSHOT.decode("latin-1").encode("utf-16"),
    "other data before": b"Defaulted container etcd\n" + SNAPSHOT,
    "OpenSSL": b"Salted__" + bytes(24),
    "OpenPGP": bytes.fromhex("8c0d04090302"),
    "gpg --decrypt": bytes.fromhex("85018c03"),
    "command compress": b"\x1f\x9d\x90",
    "Snappy": b"\xff\x06\x00\x00sNaPpY",
    "7z": b"7z\xbc\xaf\x27\x1c",
    ".wal": bytes.fromhex("0400000000000084 08041000"),
    ".snap": bytes.fromhex("08a6b2c4d70b 12"),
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


def test_lzw_files_of_these_tests_equal_those_that_go_writes() -> None:
    content = bytes(100_000) + hashlib.shake_128(b"").digest(20_000) + b"etcd" * 20_000
    # From lzw.NewWriter(output, lzw.LSB, 8) in Go 1.26.
    assert (
        hashlib.sha256(lzw_compressed(content)).hexdigest()
        == "0d0205873b2c023e34ed7d35341172054c62fd7bcdfe995a322a15524bcd1954"
    )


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


@pytest.mark.merge
def test_zlib_bomb_needs_little_memory() -> None:
    compressor = zlib.compressobj()
    parts = [DATABASE, *[bytes(MAX_PADDING_BYTES // 8)] * 9]
    content = b"".join(map(compressor.compress, parts)) + compressor.flush()
    tracemalloc.start()
    try:
        assert "extra data" in str(error_of(content, allow_missing_checksum=True))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 20 * 2**20


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_changed_byte_never_yields_other_data_or_an_unexpected_error(encoding: str) -> None:
    small = database()
    content = ENCODINGS[encoding](with_checksum(small))
    for offset in range(min(len(content), 600)):
        changed = bytearray(content)
        changed[offset] ^= 0xFF
        with contextlib.suppress(InvalidSnapshotError):
            assert unpack(bytes(changed)) == small
