"""Samples the members' metrics, which show slow disks, and what a member is doing that does not respond.

`state.disks` and `state.snapshot_transfers` interpret the samples.

The metrics of a healthy cluster are read only after clients have written to it, so an idle cluster costs nothing.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.clients.prober import Prober
from etcd_operator.controllers.cluster.state.disks import Disk
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.snapshot_transfers import TransferHistory
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import Endpoint, MemberProbe
from etcd_operator.core.kube.names import METRICS_PORT

#: The shortest interval between two samples, and the fewest client writes in it.
SAMPLE_INTERVAL, MIN_REVISIONS = timedelta(seconds=8), 3
#: The shortest interval while all members respond and no disk seems slow. A slow leader must move within a minute.
HEALTHY_SAMPLE_INTERVAL = timedelta(seconds=16)


class DiskMonitor:
    """The disks of one cluster. After a restart of the operator, it continues from the slow disks in the status."""

    def __init__(self) -> None:
        self._disks: dict[int, Disk] = {}
        self._leaderless_ids: frozenset[int] = frozenset()
        self._transfers = TransferHistory()
        self._sampled_at: datetime | None = None
        self._revision: int | None = None

    async def sample(
        self, prober: Prober, endpoints: Mapping[str, Endpoint], answers: Mapping[str, MemberProbe], now: datetime
    ) -> bool:
        """Read the members' metrics if that is due. Return whether they were read and show any slow disk."""
        revision = max((answer.status.revision for answer in answers.values() if answer.status), default=None)
        if revision is None:
            return False
        if self._revision is None:
            self._revision = revision
        is_silent = any(_has_timed_out(answer) for answer in answers.values())
        has_writes = abs(revision - self._revision) >= MIN_REVISIONS  # A restore can lower the revision.
        interval = SAMPLE_INTERVAL if is_silent or self._may_have_slow_disk else HEALTHY_SAMPLE_INTERVAL
        if not (has_writes or is_silent) or (self._sampled_at and abs(now - self._sampled_at) < interval):
            return False
        self._sampled_at = now
        self._revision = revision
        samples = (await prober.metrics({name: _metrics_address(item) for name, item in endpoints.items()})).values()
        self._leaderless_ids = frozenset(sample.member_id for sample in samples if not sample.has_leader)
        self._transfers = self._transfers.after_samples(samples, now)
        for sample in samples:
            if disk := self._disks.get(sample.member_id):
                self._disks[sample.member_id] = disk.after_sample(sample, now)
        return self._may_have_slow_disk

    @property
    def _may_have_slow_disk(self) -> bool:
        return any(disk.is_slow or disk.was_last_interval_slow for disk in self._disks.values())

    def add_to(self, observed: Observation) -> Observation:
        """Return the observation with the disks. Only the members in the status are tracked from now on."""
        reported = _reported_disks(observed.cluster.status, observed.at)
        disks = {member_id: self._disks.get(member_id, disk) for member_id, disk in reported.items()}
        self._disks = {member_id: disk.at(observed.at) for member_id, disk in disks.items()}
        responding_ids = {answer.status.member_id for answer in observed.answers.values() if answer.status}
        self._leaderless_ids -= responding_ids
        if not any(map(_has_timed_out, observed.answers.values())):
            self._transfers = self._transfers.without_transfers()  # No further sample may follow.
        transfers = self._transfers.at(observed.at)
        return replace(
            observed, disks=dict(self._disks), leaderless_ids=self._leaderless_ids, snapshot_transfers=transfers
        )


def _reported_disks(status: EtcdClusterStatus, now: datetime) -> dict[int, Disk]:
    """Return the disk of each member as the status reports it."""
    disks = {}
    for member in status.members:
        if member.id and re.fullmatch("[0-9a-f]+", member.id):
            seconds = member.fsync_latency.total_seconds() if member.fsync_latency else 0.0
            disks[int(member.id, 16)] = Disk(slow_latency=seconds, last_slow_at=now) if seconds > 0 else Disk()
    return disks


def _has_timed_out(answer: MemberProbe) -> bool:
    return answer.status is None and answer.error is not None and answer.error.kind == ErrorKind.TIMEOUT


def _metrics_address(endpoint: Endpoint) -> str:
    return f"{endpoint.address.rpartition(':')[0]}:{METRICS_PORT}"
