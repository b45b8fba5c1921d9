"""Take a backup.

Environment variables hold the store (see `core.backup.store_access`) and the task as JSON. The snapshot streams to the
store with constant memory and no temporary file. The manifest, a metadata file, is written last and marks the backup as
complete. A rerun keeps a complete backup and restarts an incomplete one.
"""

import asyncio
import contextlib
import json
import os
from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, Self

from etcd_operator.agent.backup.source import SnapshotSource, find_source, next_block, snapshot_error
from etcd_operator.agent.common.credentials import read_endpoint
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.encryption import encryptor
from etcd_operator.agent.store.errors import ChecksumRejectedError, ObjectLockedError, StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import stored_manifest, verify_stored_backup
from etcd_operator.agent.store.stream import DamagedError, Packer
from etcd_operator.agent.store.survey import Survey
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity
from etcd_operator.core.helper.protocol import TASK_VARIABLE, ErrorCode, data_name, encoded_bytes
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.expiry import count_orphaned
from etcd_operator.core.store.metadata import BackupManifest, manifest_name
from etcd_operator.core.store.presence import encode_missing, present_backups
from etcd_operator.core.store.raft_position import RaftPosition
from etcd_operator.core.store.restore_history import former_cluster_ids, site_ids
from etcd_operator.core.store.summary import summarize

#: The backup is complete by then, and does not wait longer for the listing of its store.
SURVEY_TIMEOUT_SECONDS: Final = 60.0
#: The kubelet divides 12 KiB among the containers' termination messages. This allows for a test restore and sidecars.
MAX_RESULT_BYTES: Final = 1650


@dataclass(frozen=True, kw_only=True, slots=True)
class Task:
    """The backup to take.

    Attributes:
        backup_uid: UID of the EtcdBackup.
        endpoints: `host:port` by member name.
        certificate, password: See `read_endpoint`.
        verify: "None", "Checksum" or "Restore".
    """

    name: str
    backup_uid: str
    cluster: str
    cluster_id: str
    endpoints: Mapping[str, str] = field(default_factory=dict)
    certificate: str = ""
    password: str = ""
    verify: str = "Checksum"
    namespace: str = ""
    #: The etcd belongs to an EtcdCluster. Any other etcd can be restored without getting a new cluster ID.
    is_managed: bool = True
    #: Entries of the EtcdCluster's restore history.
    history: Sequence[str] = ()
    #: The backup has the data that a restore is about to replace.
    safety_snapshot: bool = False
    #: Store an `Acceptance` of the data, unless it is corrupt or no quorum has confirmed it.
    accept: bool = False
    #: Find the stored backup with the ID `backup_uid`, and never take a snapshot.
    lookup_only: bool = False
    #: Fail instead of adopting a backup that an earlier EtcdBackup of the same name stored.
    must_be_new: bool = False
    #: The age public keys to encrypt for. Empty for no encryption.
    recipients: Sequence[str] = ()
    #: Set for an unencrypted safety snapshot, which saves the current data before a restore. It names the backup that
    #: is about to be restored from the same store.
    restore_source: str = ""
    #: The schedule that the backup belongs to, or "". The result then has a summary of the catalog.
    schedule: str = ""
    #: The fingerprints of earlier backups. The result says which are missing. See `core.store.presence`.
    expected: Sequence[str] = ()
    #: For an UnmanagedEtcd, the fields of the `RaftPosition` of its timeline's last backup, if there is one.
    last_position: Mapping[str, Any] | None = None
    #: The number in the name of the data file. Only the agent sets it.
    upload: int = 1

    @property
    def data_name(self) -> str:
        return data_name(self.name, self.backup_uid, encrypted=bool(self.recipients), upload=self.upload)

    def owns(self, manifest: BackupManifest) -> bool:
        """Return whether this EtcdBackup, or an earlier EtcdBackup of the same name, wrote the stored backup.

        Names alone prove nothing, because Kubernetes clusters can share a store. The etcd cluster ID alone proves
        nothing either, because a copy of the volumes in another namespace or Kubernetes cluster has the same ID.
        """
        if manifest.backup == self.backup_uid:
            return True
        if self.lookup_only or self.must_be_new:
            return False
        if (manifest.namespace, manifest.cluster) != (self.namespace, self.cluster):
            return False
        own_site, stored_site = site_ids(self.history), site_ids(manifest.history)
        if own_site and stored_site and own_site.isdisjoint(stored_site):
            return False
        return manifest.cluster_id in (self.cluster_id, *former_cluster_ids(self.history))

    @classmethod
    def parse(cls, text: str) -> Self:
        return cls(**json.loads(text))

    def members(self) -> dict[str, Endpoint]:
        """Return the endpoints by member name."""
        return {
            name: read_endpoint(address, self.certificate, self.password) for name, address in self.endpoints.items()
        }


def read_tls_identity(folder: Path) -> TLSIdentity:
    """Read a certificate from the directory of a mounted TLS Secret."""
    ca, cert, key = ((folder / name).read_bytes() for name in ("ca.crt", "tls.crt", "tls.key"))
    return TLSIdentity(ca=ca, cert=cert, key=key)


class Upload:
    """Packs a snapshot for upload. `failure` keeps the original error, which the store library would wrap."""

    def __init__(self, source: SnapshotSource, recipients: Sequence[str], progress: Progress) -> None:
        self._source = source
        self._progress = progress
        self.packer = Packer(encryptor(recipients) if recipients else None)
        self.failure: Exception | None = None
        self.sha256 = ""

    async def packed_chunks(self) -> AsyncGenerator[bytes, None]:
        """Yield the data to store."""
        try:
            async with contextlib.aclosing(self._read_chunks()) as chunks:
                async for block in chunks:
                    packed = await asyncio.to_thread(self.packer.pack, block)
                    self._progress.done = self.packer.snapshot.size
                    if packed:
                        yield packed
            last, self.sha256 = self.packer.finish()
            yield last
        except (EtcdError, DamagedError) as error:
            self.failure = error
            raise

    async def _read_chunks(self) -> AsyncGenerator[bytes, None]:
        """Yield the snapshot's chunks. Raises `EtcdError` if the stream breaks or stalls."""
        async with contextlib.aclosing(self._source.chunks) as chunks:
            yield self._source.first
            while block := await next_block(chunks):
                data, _remaining_bytes = block
                yield data


async def save(task: Task, store: BackupStore, client: EtcdClient, progress: Progress) -> dict[str, Any]:
    """Ensure that the backup exists in the store. Raises `AgentError`.

    Returns:
        The fields of the manifest, "locked_until" if the store reports a retention period, and `_survey`'s fields.
    """
    try:
        result = await _ensure_stored(task, store, client, progress)
    except ChecksumRejectedError as error:
        print(f"{error} Trying again without a checksum header.")
        result = await _ensure_stored(task, store, client, progress)
    except ObjectLockedError as error:  # An earlier attempt failed after its upload.
        print(f"{error} Trying again with another file name.")
        result = await _ensure_stored(await _with_unused_name(task, store), store, client, progress)
    try:
        locked_until = await store.locked_until(manifest_name(task.name))
    except StoreError as error:
        print(error)  # The backup is complete, and its deletion checks the lock again.
        locked_until = None
    if locked_until:
        result["locked_until"] = timestamp(locked_until)
    return await _survey(task, store, result) if task.schedule or task.expected else result


async def _with_unused_name(task: Task, store: BackupStore) -> Task:
    files = await store.list()
    while task.data_name in files:
        task = replace(task, upload=task.upload + 1)
    return task


async def _survey(task: Task, store: BackupStore, result: dict[str, Any]) -> dict[str, Any]:
    """Add "missing", "orphaned" and "catalog", as far as the store can be listed. This never fails the backup."""
    result = {name: value for name, value in result.items() if name != "members"}  # The status does not need them.
    cluster = f"{task.namespace}/{task.cluster}"
    try:
        async with asyncio.timeout(SURVEY_TIMEOUT_SECONDS):
            files = await store.list()
            if manifest_name(task.name) not in files:
                raise StoreError("The listing lacks this backup, so it is not up to date.")
            result["missing"] = encode_missing(task.expected, present_backups(files))
            if catalog := await Survey(task.schedule, cluster).read(store, files):
                result["missing"] = encode_missing(task.expected, present_backups(files, catalog.damaged_backups))
            if catalog and task.schedule:
                result["orphaned"] = count_orphaned(catalog, task.schedule, cluster, set(task.expected))
                room = MAX_RESULT_BYTES - encoded_bytes(result)
                result["catalog"] = summarize(catalog, task.schedule, cluster, max_bytes=room)
    except Exception as error:  # noqa: BLE001 - anyone who can write to the store can cause unforeseen errors
        print(f"Cannot list the store: {error!r}", flush=True)
    return result


async def _ensure_stored(task: Task, store: BackupStore, client: EtcdClient, progress: Progress) -> dict[str, Any]:
    if existing := await stored_manifest(store, task.name):
        result = _reuse_existing(task, existing)
        # Verify again: the earlier EtcdBackup may have reported damage in its status, which is lost.
        if task.verify != "None" and (task.lookup_only or existing.backup != task.backup_uid):
            await _verify_stored(store, existing, progress)
        return result
    if task.lookup_only:
        message = f"This EtcdBackup was recreated, but backup {task.name} does not exist in the store."
        raise AgentError(ErrorCode.BACKUP_NOT_FOUND, message, retryable=False)
    if task.restore_source:
        await _check_source_unencrypted(store, task.restore_source)
    progress.phase, started_at = "Connecting", datetime.now(UTC)
    source = await find_source(
        client,
        task.members(),
        cluster_id=task.cluster_id,
        with_hash=task.verify == "Restore",
        is_managed=task.is_managed,
        progress=progress,
    )
    async with contextlib.aclosing(source.chunks):
        result = await store_snapshot(_with_raft_position(task, source), source, store, progress, started_at)
    if source.auth_version and result["backup"] == task.backup_uid:
        result["auth_version"] = source.auth_version
    return result


def _with_raft_position(task: Task, source: SnapshotSource) -> Task:
    """Add the snapshot's position to the history. Raises `AgentError` if the snapshot is from another timeline.

    The error is retryable, because the operator replaces the Job when it has started a new timeline.
    """
    position = source.raft_position
    if task.is_managed or position is None or not source.confirmed or source.corrupt:
        return task
    if task.last_position and not position.can_follow(RaftPosition(**task.last_position)):
        message = (
            "etcd was restored or reinstalled since the last backup. Backups resume on a new timeline when the monitor "
            f"of UnmanagedEtcd {task.cluster} has checked it."
        )
        raise AgentError(ErrorCode.ETCD_ERROR, message)
    return replace(task, history=(*task.history, position.entry))


async def store_snapshot(
    task: Task, source: SnapshotSource, store: BackupStore, progress: Progress, started_at: datetime
) -> dict[str, Any]:
    """Write an open snapshot and then its manifest to the store, and return the manifest. Raises `AgentError`."""
    progress.begin("Saving", source.total)
    upload = Upload(source, task.recipients, progress)
    try:
        async with contextlib.aclosing(upload.packed_chunks()) as packed:
            await store.write(task.data_name, packed)
    except Exception as error:
        if upload.failure is not None:
            raise snapshot_error(source.member, upload.failure) from error
        raise
    manifest = BackupManifest(
        name=task.name,
        backup=task.backup_uid,
        namespace=task.namespace,
        cluster=task.cluster,
        cluster_id=task.cluster_id,
        started_at=timestamp(started_at),
        completed_at=timestamp(datetime.now(UTC)),
        verified="None" if task.verify == "None" else "Checksum",
        recipients=tuple(task.recipients),
        history=tuple(task.history),
        safety_snapshot=task.safety_snapshot,
        schedule=task.schedule,
        upload=task.upload,
        **source.manifest_fields(),
        snapshot_bytes=upload.packer.snapshot.size,
        snapshot_sha256=upload.sha256,
        stored_bytes=upload.packer.size,
        stored_sha256=upload.packer.stored_sha256,
    )
    if task.accept and manifest.confirmed and not manifest.corrupt:
        manifest = replace(manifest, history=(*manifest.history, manifest.acceptance.entry))
    # The ages wait for etcd, and the verification for the store.
    key_ages = asyncio.ensure_future(source.read_key_ages()) if source.read_key_ages else None
    try:
        if task.verify != "None":
            await _verify_stored(store, manifest, progress)
        manifest = replace(manifest, key_ages=await key_ages if key_ages else None)
    finally:
        if key_ages:
            key_ages.cancel()
    return await _publish(task, store, manifest)


async def _check_source_unencrypted(store: BackupStore, name: str) -> None:
    """Raise `AgentError` if backup `name` is encrypted, so that no unencrypted snapshot is stored next to it.

    Encrypting for the recipients in that backup's manifest would be unsafe, because anyone who can write to the store
    could add their own key there.
    """
    try:
        source = await stored_manifest(store, name)
    except AgentError as error:
        if error.retryable:
            raise
        return  # The restore reports an unreadable manifest.
    if source and source.recipients:
        message = (
            f"Backup {name} is encrypted, but the safety snapshot would not be."
            " Name a Secret with the private key in spec.decryption.identityRef of the EtcdRestore."
        )
        raise AgentError(ErrorCode.DECRYPTION_KEY_MISSING, message, retryable=False)


async def _publish(task: Task, store: BackupStore, manifest: BackupManifest) -> dict[str, Any]:
    """Complete the backup by writing its manifest, unless another backup has taken the name."""
    content = manifest.to_json().encode()
    if await store.create(manifest_name(task.name), content):
        return manifest.to_result()
    existing = await stored_manifest(store, task.name)
    if existing is None:
        raise StoreError(f"The manifest of backup {task.name} was created and then deleted during this backup.")
    if existing.backup != task.backup_uid:
        with contextlib.suppress(ObjectLockedError):
            await store.delete(manifest.data_name)
        return _reuse_existing(task, existing)
    # A pod of the same EtcdBackup that was presumed dead wrote the manifest, or the response to this run was lost.
    if existing.upload != manifest.upload or existing.stored_sha256 == manifest.stored_sha256:
        return _reuse_existing(task, existing)
    # This run has replaced the data of that manifest.
    await store.put(manifest_name(task.name), content)
    return manifest.to_result()


def _reuse_existing(task: Task, existing: BackupManifest) -> dict[str, Any]:
    """Return the manifest of an earlier run. Raises `AgentError` if this task cannot use that backup."""
    if not task.owns(existing):
        raise AgentError(
            ErrorCode.BACKUP_EXISTS,
            f"The store already has backup {task.name}, taken from {existing.cluster} at {existing.completed_at}. "
            "Choose another name. To restore the existing backup, set from.store and from.name in an EtcdRestore.",
            retryable=False,
        )
    if set(existing.recipients) != set(task.recipients):
        state = "encrypted for other recipients" if existing.recipients else "not encrypted"
        raise AgentError(
            ErrorCode.BACKUP_EXISTS,
            f"The store already has backup {task.name}. It is {state}, so it does not match spec.encryption."
            " Choose another name. To restore the existing backup, set from.store and from.name in an EtcdRestore.",
            retryable=False,
        )
    if existing.verification_error:
        raise AgentError(ErrorCode.VERIFICATION_FAILED, existing.verification_error, retryable=False)
    return existing.to_result()


async def _verify_stored(store: BackupStore, manifest: BackupManifest, progress: Progress) -> None:
    """Download the backup and verify its checksums. Raises `AgentError`."""
    progress.begin("Verifying", manifest.snapshot_bytes)
    try:
        await verify_stored_backup(store, manifest, progress)
    except DamagedError as error:
        message = f"The stored backup is damaged. {error}"
        raise AgentError(ErrorCode.BACKUP_DAMAGED, message, retryable=False) from error


async def main() -> dict[str, Any]:
    """Run the task in the environment, and serve its progress."""
    async with EtcdClient() as client, served_progress() as progress:
        return await save(Task.parse(os.environ[TASK_VARIABLE]), open_store(os.environ), client, progress)
