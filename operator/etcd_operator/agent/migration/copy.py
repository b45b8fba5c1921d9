"""Block writes to the etcd that is being migrated (the source), and save its snapshot. The downtime starts here.

This program never disarms the fence, even after a failure. Otherwise, a pod that is presumed dead could disarm it after
the new cluster has started to accept writes, and both clusters would accept writes.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

from aetcd import rpc

from etcd_operator.agent.backup.save import Task, store_snapshot
from etcd_operator.agent.backup.source import SnapshotSource, start_snapshot
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.migration.cluster import SOURCE_TIMEOUT_SECONDS, Cluster, CurrentMember, open_client, read_task
from etcd_operator.agent.migration.fence import confirm_source, require_no_other_alarm
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import restorable_manifest, stored_manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.probe import probe_members
from etcd_operator.clients.etcd.snapshot import Block
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.migration.protocol import CopyResult, CopyTask

#: Another member takes over if a snapshot stalls for this long. A backup waits longer, because it causes no downtime.
STALL_TIMEOUT_SECONDS = 15.0


async def copy(task: CopyTask, store: BackupStore, client: EtcdClient, progress: Progress) -> CopyResult:
    """Ensure that the store has a backup of the fenced source. Raises `AgentError`."""
    source = Cluster.source(client, task.source, task.source_cluster_id)
    if await stored_manifest(store, task.backup_name) is None:
        await _check_writable(store, task.backup_name)
        progress.phase = "Connecting"
        fenced_at = await _raise_fence(source, task)
        await source.run(lambda member: _save(task, member, store, client, progress, fenced_at))
    manifest = await restorable_manifest(store, task.backup_name)

    async def count_leases(member: CurrentMember) -> int:
        await confirm_source(client, member, task.fence_id, manifest.revision)
        return len(await client.lease_ids(member.endpoint))

    return CopyResult(
        fenced_at=manifest.started_at,
        revision=manifest.revision,
        keys=manifest.keys,
        leases=await source.run(count_leases),
    )


async def _check_writable(store: BackupStore, backup_name: str) -> None:
    """Find a read-only volume before the downtime starts. Raises `StoreError`."""
    name = f"{backup_name}.probe"
    await store.put(name, b"\n")
    await store.delete(name)


async def _raise_fence(source: Cluster, task: CopyTask) -> datetime:
    """Fence the source. Return the time of the first alarm request, because even a failed one may take effect."""
    request_times: list[datetime] = []

    async def attempt(member: CurrentMember) -> None:
        require_no_other_alarm(member, task.fence_id)
        await _require_root(source.client, member)
        await _require_fenced_target(source.client, task)
        request_times.append(datetime.now(UTC))
        await source.client.raise_alarm(member.endpoint, fence_alarm(task.fence_id))

    await source.run(attempt)
    print("The source is fenced.")
    return request_times[0]


async def _require_fenced_target(client: EtcdClient, task: CopyTask) -> None:
    """Raise `AgentError` unless the target has this fence, which a cancellation removes.

    A pod that was deleted with --force can still run after the cancellation, when nothing would lift its fence.
    """
    if task.target is None:
        return
    target = Cluster(client, task.target, role="target", accepts=lambda _: True, timeout_seconds=SOURCE_TIMEOUT_SECONDS)
    if fence_alarm(task.fence_id) not in (await target.find_member()).alarms:
        message = "The target has lost its fence, so the cutover cannot continue."
        raise AgentError(ErrorCode.TARGET_NOT_FENCED, message, retryable=False)


async def _require_root(client: EtcdClient, member: CurrentMember) -> None:
    """Make a request that only root may make. Older versions let anyone raise an alarm, but not take a snapshot."""
    await client.role_names(member.endpoint)


async def _save(
    task: CopyTask, member: CurrentMember, store: BackupStore, client: EtcdClient, progress: Progress, at: datetime
) -> None:
    """Save the member's snapshot. Raises `EtcdError` if another attempt may succeed, and otherwise `AgentError`."""
    await confirm_source(client, member, task.fence_id, member.revision)
    await _require_root(client, member)  # This gets the member's token for the stream.
    answers = await probe_members(client, {member.url: member.endpoint})
    if probe_error := answers[member.url].error:
        raise probe_error
    async with _stall_timeout():
        snapshot = await start_snapshot(client, member.url, member.endpoint, answers, with_hash=False)
    backup = Task(
        name=task.backup_name,
        backup_uid=task.uid,
        namespace=task.namespace,
        cluster=task.name,
        cluster_id=task.source_cluster_id,
        verify="None",  # The restore verifies all checksums.
    )
    async with contextlib.aclosing(snapshot.chunks):
        checked = replace(snapshot, chunks=require_fence_in(snapshot, task.fence_id))
        try:
            await store_snapshot(backup, checked, store, progress, at)
        except AgentError as error:
            if error.code is not ErrorCode.ETCD_ERROR:
                raise
            raise EtcdError(ErrorKind.OTHER, str(error).rstrip(".")) from error


async def require_fence_in(snapshot: SnapshotSource, fence_id: int) -> AsyncGenerator[Block, None]:
    """Yield `snapshot.chunks`. Raise `EtcdError` if they stall, or at their end if the snapshot lacks the fence.

    The snapshot uses its own connection, which a load balancer can send to a lagging member. A snapshot that contains
    the fence also contains every earlier write. The fence is found by searching the stream for its protobuf encoding,
    which is how etcd stores an alarm (server/storage/schema/alarm.go).
    """
    record = rpc.AlarmMember(memberID=fence_id, alarm=rpc.CORRUPT).SerializeToString()
    is_found = record in snapshot.first
    tail = snapshot.first[-len(record) :]
    while True:
        async with _stall_timeout():
            block = await anext(snapshot.chunks, None)
        if block is None:
            break
        data, _ = block
        is_found = is_found or record in tail + data[: len(record)] or record in data
        tail = data[-len(record) :]
        yield block
    if not is_found:
        raise EtcdError(ErrorKind.OTHER, "the snapshot is from a member that has not applied the fence")


@contextlib.asynccontextmanager
async def _stall_timeout() -> AsyncGenerator[None, None]:
    try:
        async with asyncio.timeout(STALL_TIMEOUT_SECONDS):
            yield
    except TimeoutError:
        raise EtcdError(ErrorKind.TIMEOUT, f"etcd sent no data for {STALL_TIMEOUT_SECONDS:.0f} seconds") from None


async def main() -> dict[str, Any]:
    """Run the task in the environment, and serve its progress."""
    async with open_client() as client, served_progress() as progress:
        return asdict(await copy(read_task(CopyTask), open_store(os.environ), client, progress))
