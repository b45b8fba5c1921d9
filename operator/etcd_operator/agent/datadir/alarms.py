"""Reads the fences in the database of a stopped member (server/storage/schema/alarm.go)."""

from pathlib import Path

from etcd_operator.core.etcd.fence import fence_alarm, is_fence
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.protobuf import DamagedError, decode_fields
from etcd_operator.core.snapshot.bbolt import Database
from etcd_operator.core.snapshot.errors import InvalidSnapshotError

#: etcd stores each alarm as a key that is an encoded etcdserverpb.AlarmMember. These are the numbers of that message's
#: two fields, and the value of AlarmType.CORRUPT.
_MEMBER_ID_FIELD, _TYPE_FIELD, _CORRUPT = 1, 2, 2


def read_fences(directory: Path) -> list[str]:
    """Return the IDs of the fences in a data directory, in hex. Alarms that exist only in the log are not included.

    The result is empty for a damaged database. That is safe: the operator then neither disarms nor relies on a fence.
    """
    try:
        with (directory / "member" / "snap" / "db").open("rb") as file:
            entries = next((entries for name, entries in Database(file).buckets() if name == b"alarm"), ())
            alarms = [decode_fields(entry.key) for entry in entries]
    except (InvalidSnapshotError, DamagedError):
        return []
    member_ids = (alarm.get(_MEMBER_ID_FIELD) for alarm in alarms if alarm.get(_TYPE_FIELD) == _CORRUPT)
    return [hex_id(number) for number in member_ids if isinstance(number, int) and is_fence(fence_alarm(number))]
