"""The empty files that record a wrong checksum for later listings, which download no data.

A marker's name starts with a dot, so it sorts before all data, and 0.2.0 ignores it.
"""

from collections.abc import Container

from etcd_operator.core.store.segments import Pack, Segment

_SUFFIX = ".damaged"


def damage_marker(name: str) -> str:
    """Return the name of the marker of a backup, a segment or a pack. It is in the same folder."""
    return f".{name}{_SUFFIX}"


def marked_name(file: str) -> str:
    """Return the name that the file marks, or "" if it is no damage marker."""
    return file[1:].removesuffix(_SUFFIX) if file.startswith(".") and file.endswith(_SUFFIX) else ""


def parse_suspect(name: str, size_bytes: int, marked: Container[str]) -> Segment | Pack | None:
    """Return the segment or the pack if it is marked or has an impossible size."""
    if pack := Pack.parse(name):
        return pack if size_bytes != pack.size_bytes or name in marked else None
    return Segment.parse(name) if size_bytes == 0 or name in marked else None
