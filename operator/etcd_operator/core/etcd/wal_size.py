"""Estimates the space that a member's write-ahead log takes.

etcd deletes a log file only if a later snapshot exists and more than `max-wals` files remain. It takes a snapshot after
`snapshot-count` entries, whatever their size. The log therefore grows with the size of the writes, even if they
overwrite one key. etcd looks for files to delete every 30 seconds, and the estimates omit the writes of that interval.
"""

from collections.abc import Mapping
from typing import Any

_FILE_BYTES = 64_000_000
_DEFAULT_MAX_WALS = 5
_DEFAULT_MAX_REQUEST_BYTES = 1536 * 1024

#: The size of the log if the writes are small. etcd preallocates one more file than it keeps.
TYPICAL_WAL_BYTES = (_DEFAULT_MAX_WALS + 1) * _FILE_BYTES


def largest_entry_bytes(extra: Mapping[str, Any]) -> int:
    """Return the size of the largest write. `extra` is spec.options.extra."""
    return _integer(extra, "max-request-bytes", _DEFAULT_MAX_REQUEST_BYTES) or _DEFAULT_MAX_REQUEST_BYTES


def largest_wal_bytes(snapshot_count: int, extra: Mapping[str, Any]) -> int | None:
    """Return the size of the log if each write is as large as possible, or None if etcd deletes no files."""
    files = _integer(extra, "max-wals", _DEFAULT_MAX_WALS)
    return (files + 1) * _FILE_BYTES + snapshot_count * largest_entry_bytes(extra) if files else None


def _integer(extra: Mapping[str, Any], key: str, default: int) -> int:
    value = extra.get(key)
    return value if isinstance(value, int) and value >= 0 else default
