"""The format of a backup: what etcd sends as a snapshot, compressed with zstd as it passes.

Pure: bytes in, bytes out, in pieces of any size. etcd ends a snapshot with the SHA-256 of all that came before
(server/etcdserver/api/v3rpc/maintenance.go), which is kept: decompressed, a backup is just the file that
`etcdctl snapshot save` writes.
"""

import hashlib
import sys
from collections.abc import Iterator
from typing import Final

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

#: Of zstd: the fastest levels keep up with etcd; each one more costs a fifth of the speed for a few percent.
LEVEL: Final = 1
#: A database of etcd is made of pages; what is left over is the checksum.
_PAGE: Final = 512
_CHECKSUM: Final = 32
#: The largest window that is taken when reading: 8 MiB, so that no input makes the program large.
_WINDOW_LOG: Final = 23
#: Bytes that are decompressed at once at most, however much a piece holds.
_OUT: Final = 2 * 1024 * 1024

_GOES_ON: Final = "the stored object goes on after the end of the snapshot"


class DamagedError(Exception):
    """The bytes are not what they should be; the message says what differs."""


class SnapshotCheck:
    """Follows a snapshot as it passes: its size, its own checksum, the SHA-256 of all of it."""

    def __init__(self) -> None:
        self.size = 0
        self._database = hashlib.sha256()
        self._last = b""

    def update(self, piece: bytes) -> None:
        """The next bytes; the last 32 that came are held back, as they may be the checksum."""
        self.size += len(piece)
        if len(piece) >= _CHECKSUM:
            self._database.update(self._last)
            self._database.update(memoryview(piece)[:-_CHECKSUM])
            self._last = bytes(piece[-_CHECKSUM:])
            return
        held = self._last + piece
        self._database.update(held[:-_CHECKSUM])
        self._last = held[-_CHECKSUM:]

    def finish(self) -> str:
        """The SHA-256 of the whole snapshot, hex. Raises `DamagedError` where etcd's own checksum does not fit."""
        if self.size <= _CHECKSUM or self.size % _PAGE != _CHECKSUM:
            raise DamagedError(f"{self.size} bytes are no whole snapshot of etcd: it was cut short")
        if self._database.digest() != self._last:
            raise DamagedError("the data is not what etcd sent: etcd's own checksum does not fit")
        whole = self._database.copy()
        whole.update(self._last)
        return whole.hexdigest()


class Packer:
    """Makes the stored form of a snapshot, and knows the size and the SHA-256 of both."""

    def __init__(self) -> None:
        self.snapshot = SnapshotCheck()
        self.size = 0
        self._sha256 = hashlib.sha256()
        options: dict[int, int] = {
            zstd.CompressionParameter.compression_level: LEVEL,
            zstd.CompressionParameter.checksum_flag: 1,
        }
        self._compressor = zstd.ZstdCompressor(options=options)

    def pack(self, piece: bytes) -> bytes:
        """What is to be stored of the next bytes; it may be nothing yet."""
        self.snapshot.update(piece)
        return self._count(self._compressor.compress(piece))

    def finish(self) -> tuple[bytes, str]:
        """The last bytes to be stored, and the SHA-256 of the snapshot. Raises `DamagedError`."""
        sha256 = self.snapshot.finish()
        return self._count(self._compressor.flush(zstd.ZstdCompressor.FLUSH_FRAME)), sha256

    @property
    def stored_sha256(self) -> str:
        """Of what is stored, hex; complete after `finish`."""
        return self._sha256.hexdigest()

    def _count(self, packed: bytes) -> bytes:
        self.size += len(packed)
        self._sha256.update(packed)
        return packed


class Unpacker:
    """Gives a snapshot back from its stored form, and finds whatever is not as it was."""

    def __init__(self) -> None:
        self.snapshot = SnapshotCheck()
        self.size = 0
        self._sha256 = hashlib.sha256()
        self._decompressor = zstd.ZstdDecompressor(options={zstd.DecompressionParameter.window_log_max: _WINDOW_LOG})

    def unpack(self, piece: bytes) -> Iterator[bytes]:
        """The snapshot's next bytes, `_OUT` at most in each. Raises `DamagedError`."""
        self.size += len(piece)
        self._sha256.update(piece)
        if self._decompressor.eof:
            raise DamagedError(_GOES_ON)
        while True:
            try:
                unpacked = self._decompressor.decompress(piece, max_length=_OUT)
            except zstd.ZstdError:
                raise DamagedError("the stored object is not what was written: it cannot be decompressed") from None
            if unpacked:
                self.snapshot.update(unpacked)
                yield unpacked
            if self._decompressor.eof and self._decompressor.unused_data:
                raise DamagedError(_GOES_ON)
            if self._decompressor.eof or self._decompressor.needs_input:
                return
            piece = b""  # what it did not get to yet, the decompressor keeps

    def finish(self, *, sha256: str, stored_sha256: str) -> None:
        """Compare with what was written. Raises `DamagedError`."""
        if not self._decompressor.eof:
            raise DamagedError(f"the stored object was cut short: only {self.size} bytes of it are left")
        if self._sha256.hexdigest() != stored_sha256:
            raise DamagedError(f"the stored object is not what was written: its {self.size} bytes have another SHA-256")
        if self.snapshot.finish() != sha256:
            raise DamagedError("the snapshot is not what etcd sent: it has another SHA-256")
