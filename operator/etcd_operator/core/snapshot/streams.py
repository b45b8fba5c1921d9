"""Decompresses the two formats of Gardener's etcd-backup-restore for which Python has no file object: zlib and LZW.

The decoders yield chunks of a limited size, so a decompression bomb cannot exhaust the memory.
"""

import io
import zlib
from collections.abc import Iterator
from functools import partial
from typing import Any, BinaryIO, Final

from etcd_operator.core.snapshot.errors import damaged

_READ_BYTES: Final = 64 * 1024
#: The codes that follow those of the 256 bytes.
_LZW_CLEAR, _LZW_END = 256, 257
_LZW_MIN_BITS, _LZW_MAX_BITS = 9, 12
_LZW_INITIAL_TABLE: Final = (*(bytes([value]) for value in range(256)), b"", b"")


def decode_zlib(file: BinaryIO, *, chunk_bytes: int) -> Iterator[bytes]:
    """Yield the content of a zlib stream (RFC 1950) in chunks of at most `chunk_bytes`.

    Raises:
        EOFError: The stream is truncated.
        zlib.error: The stream is corrupt.
    """
    decompressor = zlib.decompressobj()
    while not decompressor.eof:
        compressed = decompressor.unconsumed_tail or file.read(_READ_BYTES)
        chunk = decompressor.decompress(compressed, chunk_bytes)
        if not compressed and not chunk:
            raise EOFError
        yield chunk


def decode_lzw(file: BinaryIO, *, chunk_bytes: int) -> Iterator[bytes]:
    """Yield the content of a stream from Go's compress/lzw, with LSB order and 8-bit literals, as in a GIF image.

    No common command reads this format. Each chunk but the last has `chunk_bytes`, plus up to 4 KiB.

    Raises:
        EOFError: The stream is truncated.
        InvalidSnapshotError: The stream is corrupt.
    """
    table, width = list(_LZW_INITIAL_TABLE), _LZW_MIN_BITS
    bits = bit_count = 0
    previous, chunk = b"", bytearray()
    for block in iter(partial(file.read, _READ_BYTES), b""):
        for byte in block:
            bits |= byte << bit_count
            bit_count += 8
            if bit_count < width:
                continue
            code = bits & ((1 << width) - 1)
            bits >>= width
            bit_count -= width
            if code == _LZW_END:
                yield bytes(chunk)
                return
            if code == _LZW_CLEAR:
                table, width = list(_LZW_INITIAL_TABLE), _LZW_MIN_BITS
                previous = b""
                continue
            size = len(table)
            if code < size:
                entry = table[code]
            elif code == size and previous:  # The encoder used the entry that this code itself defines.
                entry = previous + previous[:1]
            else:
                raise damaged("The compressed file is truncated or corrupt.")
            if previous and size < 1 << _LZW_MAX_BITS:
                table.append(previous + entry[:1])
                if size + 1 == 1 << width and width < _LZW_MAX_BITS:
                    width += 1
            previous = entry
            chunk += entry
            if len(chunk) >= chunk_bytes:
                yield bytes(chunk)
                chunk.clear()
    raise EOFError


def open_chunks(chunks: Iterator[bytes]) -> BinaryIO:
    """Return a file that reads from `chunks`. Only its last read is short."""
    return io.BufferedReader(_ChunkReader(chunks))


class _ChunkReader(io.RawIOBase):
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = filter(None, chunks)  # An empty read would end the file.
        self._current = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if size := self._current.readinto(buffer):
            return size
        self._current = io.BytesIO(next(self._chunks, b""))
        return self._current.readinto(buffer)
