"""Compare some keys of a backup with a running etcd, and either report the preview or write the keys.

The program reads the store's files directly. A temporary etcd would add nothing but a version to match.
"""

import asyncio
import hashlib
import os
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence, Set
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from etcd_operator.agent.common.credentials import read_endpoint
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.keyspace.lease import ControllerLease
from etcd_operator.agent.replay.fetch import check_node_space, requested_revision
from etcd_operator.agent.replay.keys import open_keys
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.reading import restorable_manifest
from etcd_operator.agent.store.segments import SegmentListing, marking_damage
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import read_control_plane, read_pages
from etcd_operator.clients.etcd.limits import MAX_MIGRATED_VALUE_BYTES
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import FULL_QUOTA_FRACTION, Endpoint, GuardedWrite, KeyValue, MemberReport, hex_id
from etcd_operator.core.helper.protocol import NAME_VARIABLE, TASK_VARIABLE, ErrorCode
from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.keyrestore.allocations import Allocators
from etcd_operator.core.keyrestore.changes import (
    Comparison,
    KeyFacts,
    PlannedWrite,
    WritePlan,
    check_no_other_writer,
    check_one_tenant,
    other_writer_error,
    plan_missing,
    plan_replace,
)
from etcd_operator.core.keyrestore.protocol import ConfirmedPreview, KeyRestoreTask
from etcd_operator.core.keyrestore.report import WRITTEN, limit_refusal, limit_texts, preview_fields, preview_log
from etcd_operator.core.keyrestore.rules import plan_undelete
from etcd_operator.core.keyrestore.scope import Scope, find_scope, ranges_to_compare
from etcd_operator.core.keyrestore.state import Encoding, Undelete
from etcd_operator.core.keyrestore.transactions import build_rounds, build_transactions
from etcd_operator.core.keyspace.election import K3S_KEY, LEASE_KEY, ControlPlane
from etcd_operator.core.keyspace.layout import (
    BITMAPS,
    KeyLayout,
    KeyRange,
    Location,
    printable,
    range_of_directory,
    resource_directory,
)
from etcd_operator.core.keyspace.objects import Address, learn_layout
from etcd_operator.core.keyspace.selection import RefusedError, Selection, select_keys
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.store.metadata import BackupManifest

#: How long a prefix must have no writes before a Replace. A kube-apiserver renews its leases every 10 seconds.
QUIET_SECONDS = 20.0
#: How long the garbage collector and other controllers get to react after each round of writes.
SETTLE_SECONDS = 2.0
#: A garbage collector that has just started gets this many times as long.
_STARTUP_FACTOR = 5
#: kube-apiserver cancels a write after this time (requestTimeoutUpperBound in k8s.io/apiserver).
API_REQUEST_SECONDS = 34.0
#: etcd loads all values of a page at once.
_KEYS_PER_PAGE = 64
#: A value takes whole pages of the database, or shares pages that are not full.
_SPACE_FACTOR = 1.5
_MIB = 2**20


async def main(folder: Path) -> dict[str, Any]:
    """Run the task in the environment. See `core.keyrestore.protocol` for the result. Raises `AgentError`."""
    async with served_progress() as progress:
        return await _run_task(TypeAdapter(KeyRestoreTask).validate_json(os.environ[TASK_VARIABLE]), folder, progress)


async def _run_task(task: KeyRestoreTask, folder: Path, progress: Progress) -> dict[str, Any]:
    store, name = open_store(os.environ), os.environ[NAME_VARIABLE]
    manifest = await restorable_manifest(store, name)
    if refusal := describe_unusable_backup(task, manifest):
        return {"refusal": refusal}
    check_size, revision = partial(check_node_space, folder, copies=1), requested_revision(os.environ)
    check_size(manifest.snapshot_bytes)
    target = MergeTarget(revision=revision, check_size=check_size) if revision else None
    source = open_keys(SegmentListing(store), manifest, target, KeyFilter(Selection()), folder, progress)
    try:
        async with marking_damage(store), source as (backup, owner):
            # A replay can end on a descendant timeline, such as a restore drill's.
            if refusal := describe_unusable_backup(task, replace(owner, snapshot_sha256=manifest.snapshot_sha256)):
                return {"refusal": refusal}
            endpoint = read_endpoint(task.address, task.certificate, task.password)
            point = f"{manifest.snapshot_sha256}@{revision}" if revision else manifest.snapshot_sha256
            async with EtcdClient(max_value_bytes=MAX_MIGRATED_VALUE_BYTES) as client:
                return await KeyRestore(task, backup, point, client, endpoint, progress).run()
    except InvalidSnapshotError as error:
        raise AgentError(error.code, f"Cannot read backup {name}. {error}", retryable=False) from error


def describe_unusable_backup(task: KeyRestoreTask, manifest: BackupManifest) -> str:
    """Return why this backup's keys must not be written to the cluster, or ""."""
    if task.sha256 not in ("", manifest.snapshot_sha256):
        return f"Backup {manifest.name} in the store is not the one that was selected: its digest has changed."
    if manifest.cluster_id not in task.lineage:
        return (
            f"Backup {manifest.name} is from {manifest.namespace}/{manifest.cluster} (timeline ID "
            f"{manifest.cluster_id}), which is unrelated to the data of this cluster. Choose another backup."
        )
    if manifest.corrupt:
        return f"etcd reported inconsistent data when backup {manifest.name} was taken. Choose another backup."
    return ""


class KeyRestore:
    """One attempt of a task. `backup` has all keys of a recovery point, and `point` identifies that point."""

    def __init__(
        self,
        task: KeyRestoreTask,
        backup: Mapping[bytes, KeyValue],
        point: str,
        client: EtcdClient,
        endpoint: Endpoint,
        progress: Progress,
    ) -> None:
        self._task = task
        self._backup = backup
        self._point = point
        self._client = client
        self._endpoint = endpoint
        self._progress = progress
        self._layout = learn_layout(KeyLayout(()), backup)
        self._live_encodings: dict[str, set[Encoding]] = {}
        self._lease: ControllerLease | None = None
        self._written: set[bytes] = set()
        self._leaked: Set[Address] = set()

    @cached_property
    def _scope(self) -> Scope | None:
        """None for a plain prefix. Raises `RefusedError`."""
        selection = self._task.selection
        return find_scope(self._backup, selection, self._layout) if selection.selects_objects else None

    async def run(self) -> dict[str, Any]:
        """Return the pod's result. Raises `AgentError` if another attempt may succeed."""
        try:
            if self._task.confirmed:
                return {"result": await self._write(self._task.confirmed)}
            return await self._preview()
        except RefusedError as error:
            return {"refusal": str(error)}
        except EtcdError as error:
            raise AgentError(ErrorCode.ETCD_ERROR, f"A request to etcd failed: {error.message}.") from error

    async def _preview(self) -> dict[str, Any]:
        comparison = await self._compare()
        changes = self._plan(comparison)
        print(*preview_log(comparison, changes), sep="\n")
        preview = {
            "id": self._preview_id(comparison, changes),
            "revision": comparison.preview_revision,
            "controllers": await self._describe_controllers(),
            **preview_fields(comparison, changes),
        }
        if self._scope:  # The garbage collector also deletes the objects of an aggregated API.
            preview["apiServerPrefix"] = printable(self._scope.prefix[:-1])
        try:
            if changes.refusal:
                raise RefusedError(changes.refusal)
            if not changes.writes:
                raise RefusedError(_describe_empty_plan(changes))
            await self._prepare(comparison, changes)
            if self._task.replaces:
                await asyncio.sleep(QUIET_SECONDS)
                check_no_other_writer(await self._read_again(comparison), self._task.selection)
        except RefusedError as error:
            return {"preview": preview, "refusal": limit_refusal(str(error))}
        return {"preview": preview}

    async def _write(self, confirmed: ConfirmedPreview) -> dict[str, Any]:
        if self._task.replaces:
            await self._outlast_controllers()
        comparison = await self._compare()
        if self._task.replaces:
            check_no_other_writer(comparison, self._task.selection)
        changes = self._plan(comparison if self._task.replaces else comparison.without_later_keys())
        if self._preview_id(comparison, changes) != confirmed.id:
            raise RefusedError(
                "The preview is out of date, because the selected keys or their conflicts have changed since then."
            )
        transactions = await self._prepare(comparison, changes)
        if self._pending(comparison, changes) and datetime.now(UTC) > confirmed.expires_at:
            raise RefusedError("The restore expired before its pod could write (spec.expiresAfter).")
        if not self._task.replaces:
            if self._scope and self._pending(comparison, changes):
                comparison = await self._create_objects(comparison, changes, self._scope.prefix, confirmed.needs_lease)
            else:
                comparison = await self._create(comparison, changes)
            return _verify_created(comparison, changes, self._written)
        self._progress.begin("Writing", len(changes.writes))
        for transaction in transactions:
            if rejected := await self._send([change.guarded(self._backup) for change in transaction]):
                raise other_writer_error(comparison, rejected[0])
            self._progress.done += len(transaction)
        await asyncio.sleep(SETTLE_SECONDS)
        comparison = await self._read_again(comparison)
        check_no_other_writer(comparison, self._task.selection)
        if remaining := self._plan(comparison).writes:
            raise other_writer_error(comparison, remaining[0].key)
        return {"keys": len(changes.writes)}

    @property
    def _is_k3s(self) -> bool:
        return self._scope is not None and self._scope.prefix + K3S_KEY in self._backup

    async def _read_control_plane(self) -> ControlPlane | None:
        prefix = self._scope.prefix if self._scope else self._task.selection.directory
        is_api_server = prefix in self._layout.prefixes
        return await read_control_plane(self._client, self._endpoint, prefix) if is_api_server else None

    async def _describe_controllers(self) -> str | None:
        """Return `KeyRestorePreview.controllers`."""
        plane = await self._read_control_plane()
        if plane is None:
            return None
        if plane.election != "Active":
            return "Unelected"
        return "Embedded" if self._is_k3s else "Elected"

    async def _outlast_controllers(self) -> None:
        """Wait for the part of the Lease's duration that the preview has not waited for.

        A Replace need not take the Lease. Its API server is stopped, and `check_no_other_writer` detects any renewal.
        """
        plane = await self._read_control_plane()
        if plane and plane.lease_seconds > QUIET_SECONDS:
            await asyncio.sleep(plane.lease_seconds - QUIET_SECONDS)

    async def _create_objects(
        self, comparison: Comparison, confirmed: WritePlan, prefix: bytes, needs_lease: bool
    ) -> Comparison:
        """Create the objects while no controller manager leads. Return what is live afterward."""
        if needs_lease and await self._describe_controllers() != "Elected":
            raise RefusedError("kube-controller-manager no longer has a usable Lease, so it cannot be restarted.")
        self._leaked = await self._find_leaked(comparison, confirmed)
        if not self._is_k3s:
            self._lease = ControllerLease(self._client, self._endpoint, prefix + LEASE_KEY, self._task.uid)
        async with self._lease.hold(self._progress) if self._lease else nullcontext():
            comparison = await self._create(await self._read_again(comparison), confirmed)
        return await self._read_orphans_again(comparison, confirmed)

    async def _find_leaked(self, comparison: Comparison, confirmed: WritePlan) -> set[Address]:
        """Return the needed addresses that are allocated without a Service, as after a deletion with etcdctl.

        A request that is about to store its Service looks the same. The wait lets the next comparison see that Service.
        """
        needed = {address for change in self._pending(comparison, confirmed) for address in change.addresses}
        needed -= {address for facts in comparison.live.values() if facts.stored for address in facts.stored.addresses}
        leaked = (await self._read_allocators(comparison)).find_allocated(needed) if needed else set()
        if leaked:
            await asyncio.sleep(API_REQUEST_SECONDS)
        return leaked

    async def _read_allocators(self, comparison: Comparison) -> Allocators:
        assert self._scope is not None
        bitmaps = range_of_directory(Location(self._scope.prefix, BITMAPS).directory)
        page = await self._client.range(self._endpoint, *bitmaps, limit=_KEYS_PER_PAGE)
        return Allocators(comparison, self._scope.prefix, page.pairs)

    async def _read_orphans_again(self, comparison: Comparison, confirmed: WritePlan) -> Comparison:
        """Let the next garbage collector see the objects that it may delete."""
        orphans = comparison.find_possible_orphans(change.key for change in confirmed.writes)
        if not orphans:
            return comparison
        if self._lease:
            await self._lease.wait_for_successor()
        await asyncio.sleep(_STARTUP_FACTOR * SETTLE_SECONDS)
        later = (await self._read_again(comparison)).live
        live = {key: facts for key, facts in comparison.live.items() if key not in orphans}
        return replace(comparison, live=live | {key: later[key] for key in orphans & later.keys()})

    async def _create(self, comparison: Comparison, confirmed: WritePlan) -> Comparison:
        """Create the confirmed keys, except for keys that conflict with objects created since the preview."""
        self._progress.begin("Writing", len(self._pending(comparison, confirmed)))
        pending = {change.key for change in confirmed.writes}
        for keys in build_rounds(confirmed.writes, comparison.resource_of):
            while not await self._create_round(comparison, keys, pending):
                comparison = await self._read_again(comparison)
            pending -= keys
            await asyncio.sleep(SETTLE_SECONDS)
            comparison = await self._read_again(comparison)
        return comparison

    async def _create_round(self, comparison: Comparison, keys: Set[bytes], pending: Set[bytes]) -> bool:
        """Return False if the API server has allocated an address meanwhile, so that the rest needs a new plan."""
        # Drop the objects that are still missing after their round, so that their dependents are skipped.
        possible = {
            key: facts for key, facts in comparison.selected.items() if key in pending or key in comparison.live
        }
        allowed = self._plan(replace(comparison, selected=possible).without_restored_keys())
        changes = [change for change in self._pending(comparison, allowed) if change.key in keys]
        for transaction in build_transactions(changes, comparison.resource_of, self._task.limits):
            if self._scope and any(change.addresses for change in transaction):
                writes = (await self._read_allocators(comparison)).reserve(transaction, self._leaked, datetime.now(UTC))
            else:
                writes = [change.guarded(self._backup) for change in transaction]
            rejected = await self._send(writes)
            if any(write.is_required and write.key in rejected for write in writes):
                return False
            created = {write.key for write in writes if write.key in keys}.difference(rejected)
            _log_written(created)
            self._written |= created
            self._progress.done += len(transaction)
        return True

    async def _compare(self) -> Comparison:
        self._progress.begin("Comparing")
        keys = self._scope.keys if self._scope else select_keys(self._backup, self._task.selection)
        selected = {key: KeyFacts.of(self._backup[key], self._layout) for key in keys}
        revision = self._task.confirmed.revision if self._task.confirmed else await self._read_revision()
        comparison = Comparison(
            layout=self._layout, backup=self._backup, selected=selected, live={}, preview_revision=revision
        )
        if self._scope:
            self._live_encodings = await self._read_encodings(comparison, self._scope.prefix)
        return await self._read_again(comparison, None if self._task.confirmed else revision)

    async def _read_again(self, comparison: Comparison, revision: int | None = None) -> Comparison:
        """Read the live keys at one revision, by default the latest."""
        await self._read_status()
        revision = revision or await self._read_revision()
        live: dict[bytes, KeyFacts] = {}
        ranges = ranges_to_compare(comparison, self._scope) if self._scope else self._task.selection.ranges
        for key_range in sorted(ranges):
            async for page in self._read_range(key_range, revision):
                live |= page
                if self._progress.phase == "Comparing":  # The number of live keys is an estimate.
                    self._progress.update(len(live), len(comparison.selected))
        return replace(comparison, live=live)

    async def _read_encodings(self, comparison: Comparison, prefix: bytes) -> dict[str, set[Encoding]]:
        """Read the live objects of each resource until every encoding of the selected objects has been seen."""
        wanted: defaultdict[tuple[str, bytes], set[Encoding]] = defaultdict(set)
        for key, facts in comparison.selected.items():
            if (location := self._layout.locate(key)) and location.prefix == prefix:
                wanted[location.resource, resource_directory(key, location)].add(Encoding.of(facts, location.resource))
        found: dict[str, set[Encoding]] = {resource: set() for resource, _ in wanted}
        for (resource, directory), encodings in wanted.items():
            async for page in self._read_range(range_of_directory(directory), revision=0):
                found[resource].update(Encoding.of(facts, resource) for facts in page.values())
                if all(encoding.is_among(found[resource]) for encoding in encodings):
                    break
        return found

    async def _read_range(self, key_range: KeyRange, revision: int) -> AsyncIterator[dict[bytes, KeyFacts]]:
        pages = read_pages(self._client, self._endpoint, *key_range, revision=revision, max_keys=_KEYS_PER_PAGE)
        async for page in pages:
            yield {pair.key: KeyFacts.of(pair, self._layout) for pair in page.pairs}

    async def _read_revision(self) -> int:
        return (await self._client.range(self._endpoint, b"\0", b"\1", limit=1, keys_only=True)).revision

    async def _read_status(self) -> MemberReport:
        """The client Service leads to other data after a restore or a quorum recovery."""
        report = await self._client.status(self._endpoint, timeout=10.0)
        if hex_id(report.cluster_id) != self._task.cluster_id:
            raise RefusedError("The cluster was restored, recovered or created again after this restore was requested.")
        return report

    async def _check_writable(self) -> MemberReport:
        """An alarm can begin between two transactions, and etcd may not apply NOSPACE to nested transactions."""
        report = await self._read_status()
        if report.alarms:
            raise RefusedError(f"etcd has a {report.alarms[0].kind} alarm. Resolve that first.")
        return report

    def _plan(self, comparison: Comparison) -> WritePlan:
        if self._scope:
            state = Undelete(
                comparison=comparison,
                scope=self._scope,
                live_encodings=self._live_encodings,
                is_before_deletion=self._task.is_before_deletion,
            )
            return plan_undelete(state)
        if not self._task.replaces:
            return plan_missing(comparison)
        check_one_tenant(comparison, self._task.selection, [prefix.encode() for prefix in self._task.known_prefixes])
        return plan_replace(comparison, self._task.selection)

    def _preview_id(self, comparison: Comparison, changes: WritePlan) -> str:
        """A Replace plans fewer writes with each attempt. `check_no_other_writer` protects its preview instead."""
        digest = hashlib.sha256(f"{self._task.uid}/{self._point}/{comparison.preview_revision}".encode())
        for change in () if self._task.replaces else changes.writes:
            digest.update(len(change.key).to_bytes(4) + change.key)
        return digest.hexdigest()[:12]

    def _pending(self, comparison: Comparison, changes: WritePlan) -> list[PlannedWrite]:
        """Return the writes that no earlier attempt has made."""
        return [change for change in changes.writes if change.action != "create" or change.key not in comparison.live]

    async def _prepare(self, comparison: Comparison, changes: WritePlan) -> list[list[PlannedWrite]]:
        """Return the transactions, if etcd can take them. A NOSPACE alarm would stop the writes of all clients."""
        report, quota_bytes = await self._check_writable(), self._task.quota_bytes
        needed_bytes = int(_SPACE_FACTOR * sum(change.size_bytes for change in self._pending(comparison, changes)))
        if needed_bytes and report.db_size_in_use + needed_bytes > FULL_QUOTA_FRACTION * quota_bytes:
            raise RefusedError(
                f"The keys need about {needed_bytes / _MIB:.1f} MiB, and the database already uses "
                f"{report.db_size_in_use // _MIB} MiB of its quota of {quota_bytes // _MIB} MiB. Raise "
                "the quota (spec.options.quotaBackendBytes of an EtcdCluster), or run kubectl etcd usage to see what "
                "to delete."
            )
        return build_transactions(changes.writes, comparison.resource_of, self._task.limits)

    async def _send(self, writes: Sequence[GuardedWrite]) -> list[bytes]:
        """Return the keys that were not written."""
        await self._check_writable()
        if self._lease:
            await self._lease.check()
        applied = await self._client.write_guarded(self._endpoint, writes)
        return [write.key for write, is_applied in zip(writes, applied, strict=True) if not is_applied]


def _describe_empty_plan(changes: WritePlan) -> str:
    if changes.obstacles:
        return "There is nothing to restore: every selected object is skipped. The preview has the reasons."
    return (
        "There is nothing to restore: every selected key already exists or has a lease. If other keys are missing, "
        "choose a backup or a time from before their deletion."
    )


def _log_written(keys: Set[bytes]) -> None:
    for key in sorted(keys):
        print(WRITTEN + printable(key, limit=None), flush=True)


def _verify_created(comparison: Comparison, changes: WritePlan, written: Set[bytes]) -> dict[str, Any]:
    """Return the result of the mode Missing. An earlier attempt may have created keys that are not in `written`."""
    restored, skipped, deleted = [], [], []
    for key in (change.key for change in changes.writes):
        wanted, live = comparison.selected[key], comparison.live.get(key)
        was_created = key in written or (live is not None and live.is_copy_of(wanted))
        if was_created and (live is None or live.is_terminating or live.has_other_uid(wanted)):
            deleted.append(comparison.describe(key))
        elif was_created:
            restored.append(comparison.describe(key))
            _log_written({key} - written)
        else:
            skipped.append(comparison.describe(key))
    lists = {"objects": restored, "skipped": skipped, "deleted": deleted}
    return {"keys": len(restored), **{field: limit_texts(names) for field, names in lists.items()}}
