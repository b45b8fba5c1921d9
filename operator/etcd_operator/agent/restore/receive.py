"""Stores a file that `kubectl etcd restore --from-file` sends to standard input."""

import errno
import hashlib
import os
import sys
from pathlib import Path
from typing import BinaryIO

from etcd_operator.agent.common.disk import sync_path
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.helper.protocol import ErrorCode

#: Dirty pages count toward the container's memory limit, so each block is synced.
_BLOCK_BYTES = 16 << 20


def main(path: Path, size: int, sha256: str) -> None:
    """Read `size` bytes. The file appears at `path` only if it is complete and durable. Raises `AgentError`."""
    partial = path.with_name(f".{path.name}.part")
    try:
        with partial.open("wb") as file:
            digest = _copy(sys.stdin.buffer, file, size)
        if digest != sha256:
            message = "The file was modified during the upload, or damaged in transit. Run the command again."
            raise AgentError(ErrorCode.BACKUP_DAMAGED, message)
        partial.replace(path)
        sync_path(path.parent)
    except OSError as error:
        code = ErrorCode.INSUFFICIENT_SPACE if error.errno == errno.ENOSPC else ErrorCode.STORE_ERROR
        raise AgentError(code, f"Cannot write to the volume: {error.strerror}. Check its StorageClass.") from None
    finally:
        if partial.exists():
            partial.unlink()


def _copy(source: BinaryIO, target: BinaryIO, size: int) -> str:
    """Copy `size` bytes and return their SHA-256. Do not wait for EOF, because some proxies do not forward it."""
    digest = hashlib.sha256()
    while remaining_bytes := size - target.tell():
        block = source.read(min(remaining_bytes, _BLOCK_BYTES))
        if not block:
            message = f"The input ended after {target.tell()} of {size} bytes. Run the command again."
            raise AgentError(ErrorCode.INTERRUPTED, message)
        digest.update(block)
        target.write(block)
        target.flush()
        os.fsync(target.fileno())
    return digest.hexdigest()
