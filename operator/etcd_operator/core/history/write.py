"""A write of one key. It is not in `protocol`, so that reading a snapshot file need not load `core.store`."""

from dataclasses import dataclass
from datetime import datetime

from etcd_operator.core.keyspace.layout import Location


@dataclass(frozen=True, kw_only=True, slots=True)
class Write:
    """A put or a deletion of one key.

    Attributes:
        value: None for a deletion.
        version: etcd's count of the puts since the key was created. It is 1 for a creation.
        location: None if no API server uses the key.
        time: When the recorder received the write, or None if it is from a snapshot.
        is_time_exact: Otherwise, the recorder was catching up, and the write is older than `time`.
        is_base_backup: It is a key's last put in the base backup of the next `Position`.
    """

    key: bytes
    value: bytes | None
    revision: int
    version: int
    location: Location | None = None
    time: datetime | None = None
    is_time_exact: bool = False
    is_base_backup: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Difference:
    """The last put of a key at two points. None means that the key does not exist there."""

    before: Write | None
    after: Write | None
