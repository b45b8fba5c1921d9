"""Renew leases on a migration's new etcd (the target) for clients that still renew them on the old etcd (the source).

The source still renews leases while it is fenced, so a client that has not moved yet believes that it holds its locks.
If that client's lease expired on the target, another client could take the same lock there.
"""

import asyncio
import heapq
import time
from dataclasses import dataclass
from functools import partial

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.migration.cluster import Cluster, CurrentMember, first_of, open_client, read_task
from etcd_operator.clients.etcd.auth import read_each
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.migration.protocol import LEASE_RENEWAL_SECONDS, LeasesTask

#: etcd's shortest TTL is 2 seconds with the default election timeout.
POLL_SECONDS = 0.3
#: Each batch takes the leases with the shortest TTL. The limit keeps them from waiting for thousands of other renewals.
MAX_RENEWALS_PER_ROUND = 512


@dataclass(kw_only=True, slots=True)
class _Lease:
    """A lease that is alive on the source. Times are from `time.monotonic`."""

    id: int
    granted_seconds: int
    source_expires_at: float
    renew_at: float = 0.0


async def keep_leases(task: LeasesTask, client: EtcdClient) -> None:
    """Renew the leases until none is alive on the source. Raises `AgentError`.

    The renewals end at the latest `LEASE_RENEWAL_SECONDS` after the target starts to accept writes.
    """
    source = Cluster.source(client, task.source, task.source_cluster_id)
    target = Cluster.restored_target(client, task.target, task.empty_target_cluster_id)
    leases: dict[int, _Lease] = {}
    is_open = asyncio.Event()

    async def read_source(member: CurrentMember, lease_ids: list[int]) -> None:
        async def read(lease_id: int) -> None:
            lease_time = await client.lease_time(member.endpoint, lease_id)
            if lease_time.remaining_seconds < 0:
                leases.pop(lease_id, None)
                return
            expires_at = time.monotonic() + lease_time.remaining_seconds
            new = _Lease(id=lease_id, granted_seconds=lease_time.granted_seconds, source_expires_at=expires_at)
            leases.setdefault(lease_id, new).source_expires_at = expires_at

        await read_each(read, lease_ids)

    async def follow_source() -> None:
        while leases:
            await asyncio.sleep(POLL_SECONDS)
            expiring = [lease.id for lease in leases.values() if lease.source_expires_at <= time.monotonic()]
            try:
                if expiring:
                    await source.run(partial(read_source, lease_ids=expiring))
            except AgentError:
                # The user has stopped the source, so no client can renew a lease there.
                for lease_id in expiring:
                    leases.pop(lease_id, None)

    async def renew_due(member: CurrentMember) -> None:
        if fence_alarm(task.fence_id) not in member.alarms:
            is_open.set()
        due = [lease for lease in leases.values() if lease.renew_at <= time.monotonic()]
        urgent = heapq.nsmallest(MAX_RENEWALS_PER_ROUND, due, key=lambda lease: lease.granted_seconds)
        by_id = {lease.id: lease for lease in urgent}
        await read_each(lambda lease_id: _renew(client, member, by_id[lease_id]), list(by_id))

    async def renew_on_target() -> None:
        while True:
            try:
                await target.run(renew_due)
            except AgentError as error:
                print(error)
            await asyncio.sleep(POLL_SECONDS)

    async def wait_for_time_limit() -> None:
        await is_open.wait()
        await asyncio.sleep(LEASE_RENEWAL_SECONDS)

    all_ids = await source.run(lambda member: client.lease_ids(member.endpoint))
    await source.run(partial(read_source, lease_ids=list(all_ids)))
    print(f"The source has {len(leases)} live leases.")
    await first_of(follow_source(), renew_on_target(), wait_for_time_limit())


async def _renew(client: EtcdClient, member: CurrentMember, lease: _Lease) -> None:
    # The renewal of an expired lease would block until the target's fence is disarmed.
    if (await client.lease_time(member.endpoint, lease.id)).remaining_seconds < 0:
        print(f"Lease {hex_id(lease.id)} has expired or was revoked on the target.")
    else:
        await client.renew_lease(member.endpoint, lease.id, timeout=1.0)
    lease.renew_at = time.monotonic() + lease.granted_seconds / 3


async def main() -> None:
    """Run the task in the environment."""
    async with open_client() as client:
        await keep_leases(read_task(LeasesTask), client)
