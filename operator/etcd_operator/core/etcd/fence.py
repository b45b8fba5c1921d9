"""The fence, with which a migration stops all writes to an etcd cluster.

A fence is a CORRUPT alarm for a member ID that no member has. etcd then rejects writes, compaction and lease expiry,
and still serves reads, watches and snapshots. The alarm survives restarts and is part of a snapshot. NOSPACE would not
be enough, because it allows deletes (applierV3Capped and applierV3Corrupt in server/etcdserver/apply).

Lifting a fence means disarming the alarm, after which the cluster accepts writes again.
"""

import hashlib

from etcd_operator.core.etcd.model import Alarm, AlarmKind

#: The upper 32 bits of every fence ID. etcd derives member IDs from a hash, so a collision is very unlikely.
_FENCE_ID_PREFIX = 0xFE9CE000
#: How many of the fences in a restored database are reported and recorded. There is normally at most one, because a
#: migration refuses a source that already has a fence.
MAX_FENCES = 16


def fence_id(attempt: str) -> int:
    """Return the member ID for a fence. `attempt` is any text that identifies one try to migrate a cluster."""
    suffix = int.from_bytes(hashlib.sha256(attempt.encode()).digest()[:4], "big")
    return _FENCE_ID_PREFIX << 32 | suffix


def fence_alarm(member_id: int) -> Alarm:
    """Return the alarm for a result of `fence_id`."""
    return Alarm(member_id=member_id, kind=AlarmKind.CORRUPT)


def is_fence(alarm: Alarm) -> bool:
    """Return whether a migration raised the alarm, instead of etcd's corruption check."""
    return alarm.kind is AlarmKind.CORRUPT and alarm.member_id >> 32 == _FENCE_ID_PREFIX
