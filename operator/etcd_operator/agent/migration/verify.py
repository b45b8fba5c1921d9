"""Prove that a migration's new etcd (the target) has the same data as the old etcd (the source).

Both clusters must stay fenced throughout. The source's keys are read while the target is being restored, so that only
reading the target adds to the downtime.
"""

import asyncio
from dataclasses import asdict
from typing import Any, NoReturn

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.migration.cluster import Cluster, CurrentMember, first_of, open_client, read_task
from etcd_operator.agent.migration.content import Content, Keys, find_difference, read_accounts, read_keys, read_leases
from etcd_operator.agent.migration.fence import confirm_source, is_fenced
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.migration.protocol import VerifyResult, VerifyTask

#: During the verification, the source is checked at this interval to confirm that it still rejects writes.
FENCE_POLL_SECONDS = 1.0


async def verify(task: VerifyTask, client: EtcdClient, progress: Progress) -> VerifyResult:
    """Wait until the target is restored, compare it with the source, and return the result. Raises `AgentError`."""
    source = Cluster.source(client, task.source, task.source_cluster_id)
    target = Cluster.restored_target(client, task.target, task.empty_target_cluster_id)
    return await first_of(_watch_source(task, source), _compare(task, source, target, progress))


async def _watch_source(task: VerifyTask, source: Cluster) -> NoReturn:
    while True:
        await asyncio.sleep(FENCE_POLL_SECONDS)
        await _confirm_source(task, source)


async def _confirm_source(task: VerifyTask, source: Cluster) -> None:
    await source.run(lambda member: confirm_source(source.client, member, task.fence_id, task.revision))


async def _compare(task: VerifyTask, source: Cluster, target: Cluster, progress: Progress) -> VerifyResult:
    client = source.client

    async def read_source(member: CurrentMember) -> tuple[Keys, dict[int, int]]:
        await confirm_source(client, member, task.fence_id, task.revision)
        progress.begin("Reading", (await client.count(member.endpoint, revision=task.revision))[0])
        keys = await read_keys(client, member.endpoint, task.revision, progress)
        return keys, await read_leases(client, member.endpoint)

    source_keys, source_leases = await source.run(read_source)
    print(f"The source has {source_keys.count} keys and {len(source_leases)} leases. Waiting for the target.")

    async def read_target(member: CurrentMember) -> tuple[str, Content]:
        await _confirm_target(task, client, member)
        progress.begin("Comparing", source_keys.count)
        content = Content(
            keys=await read_keys(client, member.endpoint, task.revision, progress),
            leases=await read_leases(client, member.endpoint),
            accounts=await read_accounts(client, member.endpoint),
        )
        return member.cluster_id, content

    target_cluster_id, copied = await target.run(read_target)
    # The fence does not stop changes of users and roles, so they are read as late as possible.
    source_accounts = await source.run(lambda member: read_accounts(client, member.endpoint))
    difference = find_difference(Content(keys=source_keys, leases=source_leases, accounts=source_accounts), copied)

    async def confirm_same_target(member: CurrentMember) -> None:
        await _confirm_target(task, client, member)
        if member.cluster_id != target_cluster_id:
            raise _differs("The target was restored again during the verification.")

    # Check the fences before reporting a difference, because a disarmed fence would be its cause.
    await target.run(confirm_same_target)
    await _confirm_source(task, source)
    if difference:
        raise _differs(difference)
    return VerifyResult(
        target_cluster_id=target_cluster_id,
        revision=task.revision,
        keys=source_keys.count,
        leases=len(source_leases),
        digest=source_keys.digest,
    )


async def _confirm_target(task: VerifyTask, client: EtcdClient, member: CurrentMember) -> None:
    """Raise `AgentError` unless the target has only this fence and is at the revision. Raises `EtcdError`."""
    if member.cluster_id == task.source_cluster_id:
        message = f"The target's address {member.url} leads to the source."
        raise AgentError(ErrorCode.WRONG_CLUSTER, message, retryable=False)
    if not await is_fenced(client, member, task.fence_id):
        message = "The target accepts writes, although it must reject them until the copy is verified."
        raise AgentError(ErrorCode.TARGET_NOT_FENCED, message, retryable=False)
    if other := next((alarm for alarm in member.alarms if alarm != fence_alarm(task.fence_id)), None):
        raise _differs(f"The target has an additional {other.kind} alarm.")
    if member.revision != task.revision:
        raise _differs(f"The source is at revision {task.revision}, but the target is at revision {member.revision}.")


def _differs(difference: str) -> AgentError:
    return AgentError(ErrorCode.VERIFICATION_FAILED, f"The copy differs from the source. {difference}", retryable=False)


async def main() -> dict[str, Any]:
    """Run the task in the environment."""
    async with open_client() as client, served_progress() as progress:
        return asdict(await verify(read_task(VerifyTask), client, progress))
