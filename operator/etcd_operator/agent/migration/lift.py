"""Let the source of a migration accept writes again, by disarming the migration's fence.

Unlike `etcdctl alarm disarm`, this program leaves all other alarms in place.
"""

import asyncio
import contextlib

from etcd_operator.agent.migration.cluster import Cluster, CurrentMember, open_client, read_task
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.migration.protocol import LiftTask


async def lift(task: LiftTask, client: EtcdClient) -> None:
    """Return when a quorum has confirmed that the fence is absent. Raises `AgentError`."""
    source = Cluster.source(client, task.source, task.source_cluster_id)
    fence = fence_alarm(task.fence_id)

    async def disarm(member: CurrentMember) -> None:
        await client.disarm(member.endpoint, fence)
        if fence in await client.alarms(member.endpoint):
            raise EtcdError(ErrorKind.OTHER, "the fence was raised again")

    async def wait_for_member(url: str) -> None:
        with contextlib.suppress(EtcdError):
            await source.read_member(url)

    await source.run(disarm)
    # An earlier request to raise the fence may have timed out but still be queued on a slow member. Once that member
    # answers a newer request, it has forwarded the old one, so the second disarm is final. Waiting for members that are
    # down adds no downtime, because the source already accepts writes.
    await asyncio.gather(*map(wait_for_member, source.endpoints))
    await source.run(disarm)


async def main() -> None:
    """Run the task in the environment."""
    async with open_client() as client:
        await lift(read_task(LiftTask), client)
