"""Recognizes a snapshot file by its content, decompresses it, and verifies etcd's checksum.

A snapshot is a bbolt database followed by its SHA-256 (server/etcdserver/api/v3rpc/maintenance.go). The database
begins with its own size, which bounds the output of a decompression bomb.
"""

import gzip
import hashlib
import io
import re
import sys
import zipfile
import zlib
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Any, BinaryIO, Final, Literal

from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.snapshot.bbolt import HEADER_BYTES, is_bbolt, parse_header
from etcd_operator.core.snapshot.errors import InvalidSnapshotError, damaged, not_a_snapshot

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

Format = Literal["raw", "gzip", "zstd", "zip"]

#: How much of the file `detect_format` needs.
SIGNATURE_BYTES: Final = 512
_CHUNK_BYTES: Final = 2 * 1024 * 1024
#: The limit for unused space after the database in a copy of member/snap/db. bbolt allocates 16 MiB ahead, and the file
#: can grow while it is copied.
MAX_PADDING_BYTES: Final = 128 * 1024 * 1024
#: The size of member/snap/db is a multiple of this value. etcdutl relies on that too (hasChecksum in etcdutl/snapshot).
_SECTOR_BYTES: Final = 512
#: Limits the zstd window to 128 MiB. The zstd command accepts this size by default, and writes it with --long.
_ZSTD_WINDOW_LOG: Final = 27
#: zipfile reads the list of entries at once, and needs several times its size in memory.
_MAX_ZIP_READ_BYTES: Final = 2 * _CHUNK_BYTES

_COMPRESSIONS: Final[dict[Format, bytes]] = {
    "gzip": rb"\x1f\x8b",
    "zstd": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",  # pzstd begins with a skippable frame.
    "zip": rb"PK\x03\x04|PK\x05\x06",
}
_RECOMPRESS: Final = "Decompress it. You can compress it again with gzip, zstd or zip."
#: Error messages for files that are not snapshots, by a regular expression for the file's first bytes.
_OTHER_FILES: Final = {
    rb"\Z": "The file is empty. Copy it again, or save a new snapshot.",
    rb".{257}ustar": "The file is a tar archive. Extract the snapshot from it.",
    rb"age-encryption\.org/|-----BEGIN AGE ": (
        "The file is encrypted with age. Decrypt it with 'age --decrypt'. If an EtcdBackup wrote it, restore that "
        "backup by its name instead."
    ),
    rb"Salted__|-----BEGIN PGP ": "The file is encrypted. Decrypt it.",
    rb"\xfd7zXZ\x00": f"The file is compressed with xz, which is not supported. {_RECOMPRESS}",
    rb"BZh": f"The file is compressed with bzip2, which is not supported. {_RECOMPRESS}",
    rb"\x04\x22\x4d\x18": f"The file is compressed with LZ4, which is not supported. {_RECOMPRESS}",
    rb"SQLite format 3": (
        "The file is an SQLite database, not an etcd snapshot. Migrate the cluster that wrote it from SQLite to etcd, "
        "and then save a snapshot."
    ),
    rb'\{\s*"name": "[^"]*",\s*"backup":': (
        "The file is the manifest of an EtcdBackup. Restore that backup by its name, without .json."
    ),
}


def detect_format(head: bytes) -> Format:
    """Return the format of a file from its first `SIGNATURE_BYTES`. Raises `InvalidSnapshotError` if unsupported."""
    if is_bbolt(head):
        return "raw"
    for name, pattern in _COMPRESSIONS.items():
        if re.match(pattern, head):
            return name
    for pattern, message in _OTHER_FILES.items():
        if re.match(pattern, head, re.DOTALL):
            raise not_a_snapshot(message)
    raise not_a_snapshot("The file is not an etcd snapshot. Create one with 'etcdctl snapshot save'.")


def unpack_database(file: BinaryIO, *, allow_missing_checksum: bool) -> Generator[bytes, None, None]:
    """Yield the database in a seekable file in chunks, without its checksum or padding.

    The first chunk is enough for `parse_header`. The data is valid only if the iteration ends without an error.

    Raises:
        InvalidSnapshotError: The file cannot be restored. For `CHECKSUM_MISSING`, the caller must add to the message
            how the user can allow a file without a checksum.
    """
    try:
        with _decompressed(file) as content:
            yield from _verified_chunks(content, allow_missing_checksum=allow_missing_checksum)
    except EOFError:
        raise damaged("The compressed file is truncated.") from None
    except (gzip.BadGzipFile, zipfile.BadZipFile, zlib.error, zstd.ZstdError) as error:
        if "too much memory" in str(error):
            raise not_a_snapshot("The zstd window is larger than 128 MiB. Compress the file without --long.") from None
        raise damaged("The compressed file is truncated or corrupt.") from None


@contextmanager
def _decompressed(file: BinaryIO) -> Iterator[Any]:
    file.seek(0)
    file_format = detect_format(file.read(SIGNATURE_BYTES))
    file.seek(0)
    if file_format == "raw":
        yield file
    elif file_format == "gzip":
        with gzip.open(file) as content:
            yield content
    elif file_format == "zstd":
        with zstd.open(file, options={zstd.DecompressionParameter.window_log_max: _ZSTD_WINDOW_LOG}) as content:
            yield content
    else:
        with _open_zip_entry(file) as content:
            yield content


def _open_zip_entry(file: BinaryIO) -> Any:
    """Open the only file in an archive, as RKE2 and k3s write it. The macOS Finder adds entries with metadata."""
    try:
        archive = zipfile.ZipFile(_LimitedReads(file))
        entries = [entry for entry in archive.infolist() if not re.match(r"__MACOSX/|.*/\Z", entry.filename)]
        if len(entries) != 1:
            raise not_a_snapshot(f"The zip archive contains {len(entries)} files. Extract the snapshot from it.")
        # zipfile does not limit the output of the other methods.
        if entries[0].compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
            raise NotImplementedError
        return archive.open(entries[0])
    except RuntimeError:  # NotImplementedError is a subclass.
        message = "The zip archive is encrypted, or uses a method other than Deflate. Extract the snapshot from it."
        raise not_a_snapshot(message) from None
    except (ValueError, OverflowError):
        raise zipfile.BadZipFile from None


class _LimitedReads(io.RawIOBase):
    """A view of a file that rejects the large reads and invalid offsets that a zip archive can ask for."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._size = file.seek(0, io.SEEK_END)

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        if whence == io.SEEK_SET and not 0 <= offset <= self._size:
            raise zipfile.BadZipFile
        return self._file.seek(offset, whence)

    def read(self, size: int = -1) -> bytes:
        if size > _MAX_ZIP_READ_BYTES:
            raise not_a_snapshot("The zip archive contains many files. Extract the snapshot from it.")
        return self._file.read(size if size >= 0 else _MAX_ZIP_READ_BYTES)


def _verified_chunks(content: BinaryIO, *, allow_missing_checksum: bool) -> Iterator[bytes]:
    head = content.read(HEADER_BYTES)
    if detect_format(head) != "raw":
        raise not_a_snapshot("The file is compressed twice. Decompress it.")
    expected_bytes = parse_header(head).size_bytes
    checksum, size = hashlib.sha256(), 0
    chunk, rest = head[:expected_bytes], head[expected_bytes:]
    while chunk:
        checksum.update(chunk)
        size += len(chunk)
        yield chunk
        chunk = content.read(min(_CHUNK_BYTES, expected_bytes - size))
    if size < expected_bytes:
        raise damaged(f"The snapshot is truncated: it has {size} of {expected_bytes + checksum.digest_size} bytes.")
    rest += content.read(_CHUNK_BYTES)
    if len(rest) == checksum.digest_size:
        if rest != checksum.digest():
            raise damaged("The snapshot does not match etcd's own checksum.")
        return
    _check_padding(content, len(rest))
    if not allow_missing_checksum:
        raise InvalidSnapshotError(
            ErrorCode.CHECKSUM_MISSING,
            "The file lacks the checksum that ends a snapshot, so it is probably a copy of member/snap/db. Such a copy "
            "can lack the latest writes. If etcd still runs, use 'etcdctl snapshot save' instead.",
        )


def _check_padding(content: BinaryIO, padding_bytes: int) -> None:
    """Read the rest of a file without a checksum, of which `padding_bytes` were read already."""
    while padding_bytes <= MAX_PADDING_BYTES and (chunk := content.read(_CHUNK_BYTES)):
        padding_bytes += len(chunk)
    if padding_bytes > MAX_PADDING_BYTES or padding_bytes % _SECTOR_BYTES:
        raise damaged("The file is truncated, or has extra data after the snapshot.")
