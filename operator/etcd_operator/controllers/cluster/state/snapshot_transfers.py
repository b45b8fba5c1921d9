"""Interprets the metrics of a member that catches up from the leader's snapshot.

Such a member answers no gRPC request, so only its metrics tell it from a member that hangs. etcd counts the bytes of a
snapshot only when it is complete. The progress therefore comes from all bytes that the pod has received.
"""

from dataclasses import dataclass

from etcd_operator.core.etcd.model import MemberMetrics
from etcd_operator.core.percentage import format_percentage

#: More than this multiple of the database cannot be the snapshot alone. The headers of the packets add a few percent.
_MAX_OVERHEAD_FACTOR = 1.2


@dataclass(frozen=True, kw_only=True, slots=True)
class SnapshotTransfer:
    """`is_received` means that the member is loading the snapshot. `received_bytes` is None if it is unknown."""

    is_received: bool
    received_bytes: int | None

    @classmethod
    def of(cls, sample: MemberMetrics, earlier_bytes: int) -> "SnapshotTransfer | None":
        """Return the transfer in a sample, if any. The pod had received `earlier_bytes` before the transfer."""
        if not sample.is_receiving_snapshot and not sample.is_applying_snapshot:
            return None
        total = sample.network_received_bytes
        # A new pod counts from zero.
        received = None if total is None else total - (earlier_bytes if earlier_bytes <= total else 0)
        return cls(is_received=sample.is_applying_snapshot, received_bytes=received)

    def describe(self, member: str, database_bytes: int) -> str:
        """Describe the transfer. `database_bytes` is the size of the leader's database, or 0 if it is unknown."""
        if self.is_received:
            return f"Member {member} is loading the leader's snapshot."
        activity = f"Member {member} is receiving the leader's snapshot"
        if self.received_bytes is None or self.received_bytes >= _MAX_OVERHEAD_FACTOR * database_bytes:
            return f"{activity}."
        return f"{activity} {format_percentage(self.received_bytes, database_bytes)}."
