"""Interprets the metrics of a member that catches up from the leader's snapshot.

Such a member answers no gRPC request, so only its metrics tell it from a member that hangs. etcd counts the bytes of a
snapshot only when it is complete. The progress therefore comes from all bytes that the pod has received.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from etcd_operator.core.etcd.model import MemberMetrics
from etcd_operator.core.percentage import format_percentage

#: More than this multiple of the database cannot be the snapshot alone. The headers of the packets add a few percent.
_MAX_OVERHEAD_FACTOR = 1.2
#: How long a transfer counts without another sample of its member, which may be too busy to answer each time.
_TRANSFER_TTL = timedelta(seconds=60)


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


@dataclass(frozen=True, kw_only=True, slots=True)
class TransferHistory:
    """What the samples of one cluster have shown so far. Both mappings are by member ID.

    Attributes:
        transfers: The time and the transfer of the member's last sample, if that sample had one.
        earlier_bytes: The bytes that the pod had received at its last sample without a transfer.
    """

    transfers: Mapping[int, tuple[datetime, SnapshotTransfer]] = field(default_factory=dict)
    earlier_bytes: Mapping[int, int] = field(default_factory=dict)

    def after_samples(self, samples: Iterable[MemberMetrics], now: datetime) -> "TransferHistory":
        """Add one sample of each member that responded. Other members are kept only during a transfer."""
        transfers = {member_id: self.transfers[member_id] for member_id in self.at(now)}
        earlier_bytes = {member_id: self.earlier_bytes.get(member_id, 0) for member_id in transfers}
        for sample in samples:
            start_bytes = self.earlier_bytes.get(sample.member_id, 0)
            if transfer := SnapshotTransfer.of(sample, start_bytes):
                transfers[sample.member_id] = (now, transfer)
                earlier_bytes[sample.member_id] = start_bytes
            else:
                transfers.pop(sample.member_id, None)
                earlier_bytes[sample.member_id] = sample.network_received_bytes or 0
        return TransferHistory(transfers=transfers, earlier_bytes=earlier_bytes)

    def without_transfers(self) -> "TransferHistory":
        return replace(self, transfers={})

    def at(self, now: datetime) -> dict[int, SnapshotTransfer]:
        """Return the transfers that were seen recently enough to count, by member ID."""
        items = self.transfers.items()
        return {member_id: transfer for member_id, (seen_at, transfer) in items if now - seen_at < _TRANSFER_TTL}
