"""Reads an EtcdRestore and its dependencies from Kubernetes. Never contacts etcd or a backup store."""

from base64 import b64decode
from dataclasses import replace
from datetime import datetime

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import EtcdRestore, RestoreSource
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import (
    ETCDBACKUPS,
    ETCDBACKUPSCHEDULES,
    ETCDCLUSTERS,
    ETCDRESTORES,
    PODS,
    SECRETS,
)
from etcd_operator.clients.kube.store_pods import find_replay_source, observe_store_run
from etcd_operator.controllers.restore.plan.latest import found_source, replay_run, search_task
from etcd_operator.controllers.restore.state import (
    Observation,
    describe_blocking_restore,
    is_finished,
    is_marked_finished,
    other_restore_ids,
)
from etcd_operator.core.backup.encryption import IdentitySecret, describe_invalid_recipient, parse_identities
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restorable import choose_scheduled_backup, not_found_problem, restore_source_of
from etcd_operator.core.backup.store_pod import StoreRun, store_pod_name
from etcd_operator.core.continuous.replay_pod import replay_pod_name
from etcd_operator.core.kube.names import RESTORE_FINALIZER, Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem

#: `_with_search` replaces this source.
_UNSELECTED = Problem(reason=RestoreReason.WAITING_FOR_BACKUP, message="No backup is selected yet.", transient=True)


def is_finalized(restore: EtcdRestore) -> bool:
    """Whether the restore is finished and needs no further write."""
    return (
        is_finished(restore)
        and is_marked_finished(restore)
        and restore.status.observed_generation == restore.metadata.generation
        and RESTORE_FINALIZER not in restore.metadata.finalizers
    )


async def observe(kube: Kube, images: AgentImage, raw: Manifest, now: datetime) -> Observation | None:
    """Parse the restore and read its dependencies. Return None if it is finished and finalized."""
    restore = EtcdRestore.model_validate(raw)
    namespace = restore.metadata.namespace
    if is_finalized(restore):
        return None
    source = await _resolve_source(kube, restore)
    observed = Observation(restore=restore, raw=raw, at=now, cluster=None, source=source)
    cluster = await kube.get(ETCDCLUSTERS, namespace, observed.cluster_name)
    observed = replace(observed, cluster=EtcdCluster.model_validate(cluster) if cluster else None)
    observed = await _with_search(kube, images, observed)
    observed = replace(observed, identity=await _read_identity(kube, observed))
    if cluster is None:
        return observed
    observed = replace(observed, damaged_backup=await _find_damaged_backup(kube, observed))
    if restore.spec.new_cluster or (observed.request and not restore.spec.rollback):
        return observed  # From here on, only the EtcdCluster matters.
    # A rollback uses the recorded name. The derived name depends on the cluster ID, which the restore changed.
    recorded_name = restore.status.safety_snapshot if restore.spec.rollback else None
    snapshot = await kube.get(ETCDBACKUPS, namespace, recorded_name or observed.snapshot_name)
    if snapshot is None and restore.spec.safety_snapshot:
        observed = replace(observed, schedule_recipients=await _find_schedule_recipients(kube, observed))
    return replace(
        observed,
        snapshot=EtcdBackup.model_validate(snapshot) if snapshot else None,
        blocking_restore=await _find_blocking_restore(kube, observed),
    )


async def _resolve_source(kube: Kube, restore: EtcdRestore) -> RestoreSource | Problem:
    """Return the source recorded in the status, or else resolve `spec.from`."""
    source, namespace = restore.spec.from_, restore.metadata.namespace
    if restore.status.source:
        return restore.status.source
    if _needs_pod(restore):
        return _UNSELECTED
    if source.location:
        return RestoreSource(location=source.location.of_one_backup())
    reference = source.backup_ref or source.schedule_ref
    assert reference is not None, "the CRD requires exactly one source"
    name = reference.name
    if source.schedule_ref:
        schedule = await kube.get(ETCDBACKUPSCHEDULES, namespace, name)
        if schedule is None:
            return not_found_problem("EtcdBackupSchedule", name)
        choice = choose_scheduled_backup(EtcdBackupSchedule.model_validate(schedule))
        if isinstance(choice, Problem):
            return choice
        name = choice
    raw = await kube.get(ETCDBACKUPS, namespace, name)
    return restore_source_of(EtcdBackup.model_validate(raw)) if raw else not_found_problem("EtcdBackup", name)


async def _with_search(kube: Kube, images: AgentImage, observed: Observation) -> Observation:
    """Add the pod that finds the latest backup or replays to a target, and its result until the status has a source."""
    restore, location = observed.restore, observed.restore.spec.from_.location
    namespace = restore.metadata.namespace
    if not _needs_pod(restore):
        return observed
    if restore.status.source or observed.has_ended:
        name = replay_pod_name(restore) if restore.spec.recovery_target else store_pod_name(restore)
        return replace(observed, finished_search=Pod.optional(await kube.get(PODS, namespace, name)))
    if location and location.latest:
        search = StoreRun(owner=restore, task=search_task(restore, location.store, observed.cluster))
    elif isinstance(source := await find_replay_source(kube, namespace, restore.spec.from_), Problem):
        return replace(observed, source=source)
    else:
        search = replay_run(restore, source, observed.cluster)
    search = await observe_store_run(kube, images, search)
    return replace(observed, search=search, source=found_source(restore, search, observed.cluster, observed.at))


def _needs_pod(restore: EtcdRestore) -> bool:
    location = restore.spec.from_.location
    return bool(restore.spec.recovery_target or (location and location.latest))


async def _read_identity(kube: Kube, observed: Observation) -> IdentitySecret | None:
    """Read the Secret in `spec.decryption`, until the restore is requested. Only the public keys are kept."""
    decryption = observed.restore.spec.decryption
    if decryption is None or observed.request or observed.progress:
        return None
    name = decryption.identity_ref.name
    secret = await kube.get(SECRETS, observed.restore.metadata.namespace, name) or {}
    return IdentitySecret.of(name, parse_identities(map(b64decode, (secret.get("data") or {}).values())))


async def _find_schedule_recipients(kube: Kube, observed: Observation) -> tuple[str, ...]:
    """Return the public keys of the cluster's first EtcdBackupSchedule with valid encryption, or () if none has it."""

    def recipients_of(manifest: Manifest) -> tuple[str, ...] | None:
        spec = EtcdBackupSchedule.model_validate(manifest).spec
        if spec.encryption is None or spec.cluster_ref.name != observed.cluster_name:
            return None
        return None if describe_invalid_recipient(spec.encryption.recipients) else spec.encryption.recipients

    return next(iter(await kube.scan(ETCDBACKUPSCHEDULES, observed.restore.metadata.namespace, recipients_of)), ())


async def _find_damaged_backup(kube: Kube, observed: Observation) -> Manifest | None:
    """Return the source EtcdBackup if this restore found its data damaged but its status is still Completed.

    The digest rules out a different backup that has the same name.
    """
    if not observed.damage or not isinstance(observed.source, RestoreSource) or not observed.source.location.name:
        return None
    raw = await kube.get(ETCDBACKUPS, observed.restore.metadata.namespace, observed.source.location.name)
    if raw is None or not observed.source.sha256:
        return None
    status = EtcdBackup.model_validate(raw).status
    return raw if status.phase == "Completed" and status.snapshot_sha256 == observed.source.sha256 else None


async def _find_blocking_restore(kube: Kube, observed: Observation) -> str:
    """Describe the other restore that the EtcdCluster is processing, or return "" if there is none."""
    assert observed.cluster is not None
    other_ids = other_restore_ids(observed.cluster, observed.id)
    if not other_ids:
        return ""
    manifests = await kube.list(ETCDRESTORES, observed.restore.metadata.namespace)
    restores = map(EtcdRestore.model_validate, manifests)
    return describe_blocking_restore(
        observed.cluster, other_ids, {restore.request_id: restore.metadata.name for restore in restores}
    )
