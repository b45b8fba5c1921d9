"""Reads the objects that determine the backup of an EtcdRestore or an EtcdKeyRestore. All can raise `KubeError`."""

from base64 import b64decode
from datetime import datetime

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.key_restore import AnyRestore
from etcd_operator.api.restore import RestoreSource
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDBACKUPSCHEDULES, PODS, SECRETS
from etcd_operator.clients.kube.store_pods import StoreRunReader, find_replay_source
from etcd_operator.core.backup.encryption import IdentitySecret, describe_invalid_recipient, parse_identities
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restorable import choose_scheduled_backup, not_found_problem, restore_source_of
from etcd_operator.core.backup.store_pod import StoreRun, store_pod_name
from etcd_operator.core.continuous.replay_pod import replay_pod_name
from etcd_operator.core.continuous.source_search import found_source, replay_run, search_task
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem

#: The result of `search_source` replaces this source.
_UNSELECTED = Problem(reason=RestoreReason.WAITING_FOR_BACKUP, message="No backup is selected yet.", transient=True)


async def resolve_source(kube: Kube, restore: AnyRestore) -> RestoreSource | Problem:
    """Return the source recorded in the status, or else resolve `spec.from` as far as that needs no pod."""
    source, namespace = restore.spec.from_, restore.metadata.namespace
    if restore.status.source:
        return restore.status.source
    if _needs_pod(restore):
        return _UNSELECTED
    if source.location:
        return RestoreSource(location=source.location)
    reference = source.backup_ref or source.schedule_ref
    assert reference is not None, "the CRD requires exactly one source"
    name = reference.name
    if source.name:
        name = source.name
    elif source.schedule_ref:
        schedule = await kube.get(ETCDBACKUPSCHEDULES, namespace, name)
        if schedule is None:
            return not_found_problem("EtcdBackupSchedule", name)
        choice = choose_scheduled_backup(EtcdBackupSchedule.model_validate(schedule), restore.kind)
        if isinstance(choice, Problem):
            return choice
        name = choice
    raw = await kube.get(ETCDBACKUPS, namespace, name)
    return restore_source_of(EtcdBackup.model_validate(raw)) if raw else not_found_problem("EtcdBackup", name)


async def search_source(
    kube: Kube, runs: StoreRunReader, restore: AnyRestore, cluster: EtcdCluster | None, now: datetime
) -> tuple[RestoreSource | Problem, StoreRun | None] | None:
    """Return the result of the pod that finds the latest backup or replays to a target, and its run.

    The result is None if the restore needs no such pod.
    """
    store = restore.spec.from_.store
    if not _needs_pod(restore):
        return None
    if store and restore.spec.from_.is_latest:
        search = StoreRun(owner=restore, task=search_task(restore, store, cluster))
    elif isinstance(source := await find_replay_source(kube, restore.metadata.namespace, restore.spec.from_), Problem):
        return source, None
    else:
        search = replay_run(restore, source, cluster)
    search = await runs.observe(search)
    return found_source(restore, search, cluster, now), search


async def find_search_pod(kube: Kube, restore: AnyRestore) -> Pod | None:
    """Return the pod of `search_source`, or None if there is none."""
    if not _needs_pod(restore):
        return None
    name = store_pod_name(restore) if restore.spec.from_.is_latest else replay_pod_name(restore)
    return Pod.optional(await kube.get(PODS, restore.metadata.namespace, name))


def _needs_pod(restore: AnyRestore) -> bool:
    source = restore.spec.from_
    return bool(source.time or source.revision or (source.store and source.is_latest))


async def read_identity(kube: Kube, restore: AnyRestore) -> IdentitySecret | None:
    """Read the Secret in `spec.decryption`, if that field is set. Only the public keys are kept."""
    if restore.spec.decryption is None:
        return None
    name = restore.spec.decryption.identity_ref.name
    secret = await kube.get(SECRETS, restore.metadata.namespace, name) or {}
    return IdentitySecret.of(name, parse_identities(map(b64decode, (secret.get("data") or {}).values())))


async def find_schedule_recipients(kube: Kube, namespace: str, cluster: str) -> tuple[str, ...]:
    """Return the public keys of the cluster's first EtcdBackupSchedule with valid encryption, or () if none has it."""

    def recipients_of(manifest: Manifest) -> tuple[str, ...] | None:
        spec = EtcdBackupSchedule.model_validate(manifest).spec
        if spec.encryption is None or spec.cluster_ref.name != cluster:
            return None
        return None if describe_invalid_recipient(spec.encryption.recipients) else spec.encryption.recipients

    return next(iter(await kube.scan(ETCDBACKUPSCHEDULES, namespace, recipients_of)), ())
