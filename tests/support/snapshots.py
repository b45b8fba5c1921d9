"""Builds small snapshot files without etcd. The integration tests use files that real etcd wrote."""

import gzip
import hashlib
import io
import struct
import zipfile
import zlib
from collections.abc import Callable, Mapping, Sequence

from etcd_operator.core.compression import zstd
from etcd_operator.core.protobuf import encode_fields

PAGE_BYTES = 4096
#: The page of the bucket `key`. It follows two meta pages and the root.
KEY_PAGE = 3


def zipped(files: Mapping[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return output.getvalue()


class _Pipe(io.BytesIO):
    def seek(self, *_: int) -> int:
        raise OSError


def zipped_as_stream(content: bytes) -> bytes:
    """Write the sizes after the data, as Go's archive/zip does for RKE2 and k3s."""
    output = _Pipe()
    with zipfile.ZipFile(output, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("etcd-snapshot-server-1700000000", content)
    return output.getvalue()


def lzw_compressed(content: bytes) -> bytes:
    """Return what Go's compress/lzw writes for Gardener. A test compares the result with Go's."""
    clear, end, last_code = 256, 257, 4095
    codes = [(clear, 9)]
    table: dict[tuple[int, int], int] = {}

    def emit(code: int) -> bool:
        """Write a code. Return False if that fills the table, which then starts again."""
        highest = end + len(table)
        codes.append((code, highest.bit_length()))
        if highest + 1 == last_code:
            codes.append((clear, 12))
            table.clear()
        return highest + 1 < last_code

    prefix = content[0]
    for byte in content[1:]:
        if (prefix, byte) in table:
            prefix = table[prefix, byte]
            continue
        if emit(prefix):
            table[prefix, byte] = end + len(table) + 1
        prefix = byte
    end_width = (end + len(table) + 1).bit_length() if emit(prefix) else 9
    codes.append((end, end_width))
    bits = "".join(f"{code:0{width}b}" for code, width in reversed(codes))
    return int(bits, 2).to_bytes((len(bits) + 7) // 8, "little")


ENCODINGS: dict[str, Callable[[bytes], bytes]] = {
    "raw": bytes,
    "gzip": lambda content: gzip.compress(content, 1),
    "zlib": zlib.compress,
    "lzw": lzw_compressed,
    "zstd": zstd.compress,
    "zip": zipped_as_stream,
}


def _leaf(page_id: int, entries: Sequence[tuple[bytes, bytes]], *, flags: int = 0) -> bytes:
    elements, content = b"", b""
    for index, (key, value) in enumerate(entries):
        elements += struct.pack("<IIII", flags, 16 * (len(entries) - index) + len(content), len(key), len(value))
        content += key + value
    overflow = (16 + len(elements) + len(content) - 1) // PAGE_BYTES
    return struct.pack("<QHHI", page_id, 2, len(entries), overflow) + elements + content


def _padded(page: bytes) -> bytes:
    return page + bytes(-len(page) % PAGE_BYTES)


def meta_page(page_count: int, *, transaction: int = 1) -> bytes:
    fields = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE_BYTES, 0, 2, 0, 2**64 - 1, page_count, transaction)
    checksum = 0xCBF29CE484222325
    for byte in fields:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    return _padded(struct.pack("<QHHI", 0, 4, 0, 0) + fields + struct.pack("<Q", checksum))


def database(
    writes: Sequence[tuple[bytes, bytes | None]] = ((b"greeting", b"hello"),),
    *,
    version: str = "3.5.0",
    free_pages: int = 0,
    key_bucket: bytes = b"key",
    meta: Sequence[tuple[bytes, bytes]] = (),
    members: Sequence[bytes] = (),
) -> bytes:
    """Return a database with one revision for each write, starting at 2. A value of None deletes the key."""
    entries = [
        (
            struct.pack(">QcQ", revision, b"_", 0) + (b"t" if value is None else b""),
            encode_fields({1: key, 5: value or b""}),
        )
        for revision, (key, value) in enumerate(writes, start=2)
    ]
    member_entries = [(b"%x" % number, member) for number, member in enumerate(members, start=1)]
    buckets = [
        (b"cluster", bytes(16) + _leaf(0, [(b"clusterVersion", version.encode())])),
        (key_bucket, struct.pack("<QQ", KEY_PAGE, 0)),
        *([(b"members", bytes(16) + _leaf(0, member_entries))] if members else []),
        (b"meta", bytes(16) + _leaf(0, meta)),
    ]
    pages = _padded(_leaf(2, buckets, flags=1)) + _padded(_leaf(KEY_PAGE, entries)) + bytes(free_pages * PAGE_BYTES)
    return 2 * meta_page(2 + len(pages) // PAGE_BYTES) + pages


def with_checksum(content: bytes) -> bytes:
    """Return the snapshot of a database."""
    return content + hashlib.sha256(content).digest()
