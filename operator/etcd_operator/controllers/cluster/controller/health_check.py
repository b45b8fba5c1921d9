"""Detects changes in etcd without reading the cluster's objects or running its rules.

One member's response shows the leader, the member list, the alarms and the database size, and its linearizable read
proves a quorum. The response says nothing about the other members' health, so checks that query only one member
rotate through the members. A member that hangs or loses its quorum also fails its readiness probe, and the watch of its
pod reports that without a health check.
"""

from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.etcd.model import INITIAL_REVISION, Endpoint, MemberProbe

#: The total or used size of a database counts as changed when it crosses a multiple of this fraction of the quota.
SIZE_STEP_FRACTION = 0.01


class HealthCheck:
    """The endpoints of a cluster's running members, and a digest of their responses in the last full reconcile."""

    def __init__(self, endpoints: Mapping[str, Endpoint], state: ClusterState) -> None:
        self.endpoints = endpoints
        self._size_step_bytes = max(1.0, SIZE_STEP_FRACTION * state.applied.spec.options.quota_backend_bytes.bytes)
        self._digests = {name: self._digest(answer) for name, answer in state.observed.answers.items()}
        self._turn = 0

    def next_endpoints(self, *, all_members: bool) -> Mapping[str, Endpoint]:
        """Return the endpoints to query: all of them, or the next one in round-robin order."""
        if all_members or not self.endpoints:
            return self.endpoints
        name = sorted(self.endpoints)[self._turn % len(self.endpoints)]
        self._turn += 1
        return {name: self.endpoints[name]}

    def has_changed(self, answers: Mapping[str, MemberProbe]) -> bool:
        """Whether a response differs from that member's last one in a way that can affect the status or the plan."""
        return any(self._digest(answer) != self._digests.get(name) for name, answer in answers.items())

    def _digest(self, answer: MemberProbe) -> int:
        report = answer.status
        if report is not None:
            # Remove what every write changes. Rules read these fields only while the cluster is not in steady state.
            report = replace(
                report,
                raft_index=0,
                raft_applied_index=0,
                revision=min(report.revision, INITIAL_REVISION + 1),  # The first write changes status.empty.
                db_size=int(report.db_size // self._size_step_bytes),
                db_size_in_use=int(report.db_size_in_use // self._size_step_bytes),
                errors=tuple(sorted(report.errors)),
            )
        return hash((report, answer.members, answer.linearizable, answer.error.kind if answer.error else None))
