"""Apply segments to the scratch etcd. Then store its snapshot as a backup, or compare it with a later base.

Each revision is one transaction, which must produce exactly that revision. No request is repeated, because it may
have been applied. If the scratch etcd ever has another revision, only a new pod can begin again.
"""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from etcd_operator.agent.backup.compare import find_mismatch, scratch_timeout_seconds, wait_until_serving
from etcd_operator.agent.backup.save import Task, read_tls_identity, store_snapshot
from etcd_operator.agent.backup.source import find_source
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.continuous.codec import Record, read_records
from etcd_operator.agent.continuous.prepare import ReplayPlan, invalidating_on_failure, read_plan, read_task
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ChecksumRejectedError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import restorable_manifest, stored_manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.history import ScratchEtcd
from etcd_operator.core.continuous.protocol import ReplayTask
from etcd_operator.core.continuous.segments import Segment
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id
from etcd_operator.core.helper.protocol import SCRATCH_ADDRESS, SCRATCH_TLS, ErrorCode

#: After this many revisions or bytes, the history and the unused leases are removed, which bounds memory and disk use.
CLEANUP_REVISIONS: Final = 10_000
CLEANUP_BYTES: Final = 128 * 2**20
DEFRAGMENT_TIMEOUT_SECONDS: Final = 3600.0
#: A result with more unused space is defragmented.
MAX_UNUSED_FRACTION: Final = 0.05
#: Exists once all revisions are applied, so that a restarted container only repeats the last step.
_APPLIED_FILE: Final = "applied"


async def replay(
    task: ReplayTask, folder: Path, store: BackupStore, etcd: Endpoint, progress: Progress
) -> dict[str, Any]:
    """Run the replay. Return the manifest of the stored result, or nothing after a test. Raises `AgentError`."""
    if task.result and (earlier := await stored_manifest(store, task.result)) and earlier.backup == task.result_id:
        return earlier.to_result()
    plan = read_plan(folder)
    expected = await restorable_manifest(store, task.expected) if task.expected else None
    # A hash covers the history since the last compaction, so a test must compact where the source did.
    compacted = max(expected.hash.compacted, 0) if expected and expected.hash else plan.revision
    async with EtcdClient() as client, ScratchEtcd(etcd) as scratch:
        await wait_until_serving(client, etcd, scratch_timeout_seconds(plan.base))
        try:
            if not (folder / _APPLIED_FILE).exists():
                for alarm in await client.alarms(etcd):
                    await client.disarm(etcd, alarm)
                records = read_planned_records(plan, folder)
                await _apply_records(scratch, plan, records, progress, max_compaction=compacted)
                (folder / _APPLIED_FILE).touch()
            if expected is None:
                progress.begin("Defragmenting")
                report = await client.status(etcd, timeout=DEFRAGMENT_TIMEOUT_SECONDS)
                if report.db_size_in_use < (1 - MAX_UNUSED_FRACTION) * report.db_size:
                    await client.defragment(etcd, timeout=DEFRAGMENT_TIMEOUT_SECONDS)
                return await _store_result(task, plan, store, client, etcd, progress)
            mismatch = await find_mismatch(expected, client, etcd)
        except EtcdError as error:
            raise _interrupted(f"The scratch etcd failed: {error}. Check the memory limit of helper pods.") from error
    if mismatch:
        raise AgentError(ErrorCode.SEGMENT_DAMAGED, mismatch, retryable=False)
    return {}


def read_planned_records(plan: ReplayPlan, folder: Path) -> Iterator[Record]:
    """Yield each revision once. Segments can overlap each other and the base."""
    reached = plan.base_revision
    for name in plan.segments:
        segment = Segment.parse(name)
        assert segment is not None
        for record in read_records(segment.span, (folder / name).read_bytes()):
            if reached < record.change.revision <= plan.revision:
                reached = record.change.revision
                yield record


async def _apply_records(
    scratch: ScratchEtcd, plan: ReplayPlan, records: Iterator[Record], progress: Progress, *, max_compaction: int
) -> None:
    _check_revision((await scratch.head())[1], plan.base_revision)
    leases, size_bytes = await scratch.lease_ids(), 0
    progress.begin("Replaying", plan.revision - plan.base_revision)
    for record in records:
        revision = record.change.revision
        progress.done = revision - plan.base_revision
        for lease_id in record.lease_ttls.keys() - leases:
            await scratch.grant_lease(lease_id, record.lease_ttls[lease_id])
            leases.add(lease_id)
        is_applied, actual = await scratch.apply(record.change)
        _check_revision(actual, revision if is_applied else revision - 1)
        if not is_applied:
            message = (
                f"Revision {revision} does not continue the history of backup {plan.base.name}. The nearest "
                "recoverable point is that backup."
            )
            raise AgentError(ErrorCode.SEGMENT_DAMAGED, message, retryable=False)
        size_bytes += len(record.change.events)
        if revision % CLEANUP_REVISIONS == 0 or size_bytes > CLEANUP_BYTES:
            leases -= await _clean_up(scratch, leases, min(revision, max_compaction))
            size_bytes = 0
            print(f"Replayed revision {revision} of {plan.revision}.", flush=True)
    await _clean_up(scratch, leases, max_compaction)
    _check_revision((await scratch.head())[1], plan.revision)


async def _clean_up(scratch: ScratchEtcd, leases: set[int], compaction: int) -> set[int]:
    """Compact the history. Revoke the leases without keys and return them, because a watch does not show their end."""
    if compaction > 0:
        await scratch.compact(compaction)
    return await scratch.revoke_unused_leases(leases)


def _check_revision(actual: int, expected: int) -> None:
    if actual != expected:
        raise _interrupted(f"The scratch etcd is at revision {actual} instead of {expected}.")


def _interrupted(message: str) -> AgentError:
    return AgentError(ErrorCode.REPLAY_INTERRUPTED, f"The replay was interrupted. {message}")


def result_task(task: ReplayTask, plan: ReplayPlan) -> Task:
    """Describe the result as a backup of the base's cluster, so that restores know where the data came from."""
    return Task(
        name=task.result,
        backup_uid=task.result_id,
        namespace=plan.base.namespace,
        cluster=plan.base.cluster,
        cluster_id=plan.base.cluster_id,
        history=plan.base.history,
        replayed_from=plan.base.name,
        must_be_new=True,
        verify="None",  # The restore verifies all checksums.
        recipients=plan.recipients,
    )


async def _store_result(
    task: ReplayTask, plan: ReplayPlan, store: BackupStore, client: EtcdClient, etcd: Endpoint, progress: Progress
) -> dict[str, Any]:
    cluster_id = hex_id((await client.status(etcd)).cluster_id)

    async def save() -> dict[str, Any]:
        source = await find_source(client, {"scratch": etcd}, cluster_id=cluster_id, with_hash=False)
        _check_revision(source.latest_revision, plan.revision)
        source = replace(source, read_key_ages=None)
        return await store_snapshot(result_task(task, plan), source, store, progress, plan.time)

    try:
        return await save()
    except ChecksumRejectedError:
        return await save()


async def main(folder: Path) -> dict[str, Any]:
    """Run the replay that `prepare` has planned in the folder."""
    task, store = read_task(), open_store(os.environ)
    etcd = Endpoint(address=SCRATCH_ADDRESS, tls=read_tls_identity(folder / SCRATCH_TLS))
    async with invalidating_on_failure(task, store), served_progress() as progress:
        return await replay(task, folder, store, etcd, progress)
