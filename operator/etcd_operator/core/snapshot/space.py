"""The space that a restore needs on each member's volume."""

#: Free space required beyond the snapshot and the restored database. etcd preallocates two 64 MB WAL files at startup,
#: and the running member must not run out of space.
RESERVE_BYTES = 256 * 1024 * 1024


def required_bytes(snapshot_bytes: int) -> int:
    """Return the free space that the snapshot and the restored database need."""
    return 2 * snapshot_bytes + RESERVE_BYTES
