"""Finds the latest backup or a point in time. A pod reads the store, and reports it."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.key_restore import AnyRestore
from etcd_operator.api.restore import RestoreSource
from etcd_operator.api.store import Store
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restore_history import former_cluster_ids
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.backup.store_pod import (
    STORE_POD_POLL_SECONDS,
    StoreRun,
    StoreTask,
    restore_source_in,
    store_pod_name,
)
from etcd_operator.core.continuous.replay_pod import ReplayPod, ReplaySource, recovered_source, recovery_run
from etcd_operator.core.helper.protocol import ErrorCode, Failed, Succeeded
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.problem import Problem, sentences


def search_task(restore: AnyRestore, store: Store, cluster: EtcdCluster | None) -> StoreTask:
    """Describe the search. Its pod has the settings of the cluster's helper pods."""
    spec = cluster.spec if cluster else EtcdClusterSpec()
    return StoreTask(
        name=store_pod_name(restore),
        store=store,
        arguments=("find-latest",),
        settings=helper_settings(spec),
        access=spec.access,
    )


def replay_run(restore: AnyRestore, source: ReplaySource, cluster: EtcdCluster | None) -> StoreRun:
    """Describe the replay for a point in time."""
    spec = cluster.spec if cluster else EtcdClusterSpec()
    version = cluster.status.version if cluster else None
    return recovery_run(restore, source, restore.spec.from_, restore.spec.decryption, spec, version or spec.version)


def found_source(
    restore: AnyRestore, search: StoreRun, cluster: EtcdCluster | None, now: datetime
) -> RestoreSource | Problem:
    """Return the backup that the pod has selected or produced, or why there is none."""
    store, result = search.task.store, search.result
    if isinstance(result, Succeeded) and (manifest := result.result):
        if cluster and (doubt := _describe_doubt(restore, manifest, cluster)):
            return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=sentences("No data was restored.", doubt))
        return restore_source_in(store, manifest)
    if isinstance(search.task, ReplayPod):
        return recovered_source(search, now)
    if isinstance(result, Failed) and result.code in (ErrorCode.BACKUP_AMBIGUOUS, ErrorCode.BACKUP_NOT_FOUND):
        advice = f"Create another {restore.kind}, with from.name if you want to choose the backup."
        message = sentences("No data was restored.", result.message, advice)
        return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=message)
    cause = search.describe_problem(now)
    return Problem(
        reason=RestoreReason.WAITING_FOR_BACKUP,
        message=sentences(
            f"Looking for the latest backup in {store_url(store)}", cause or search.describe_progress(now)
        ),
        transient=not cause,
        requeue_after=STORE_POD_POLL_SECONDS,
    )


def _describe_doubt(restore: AnyRestore, manifest: Mapping[str, Any], replaced: EtcdCluster) -> str:
    """Return why a backup that the user has not named should not replace the cluster's data, or ""."""
    source = restore.spec.from_
    backup = manifest["replayed_from"] or manifest["name"]
    if source.backup_ref or source.name:
        return ""
    if source.store and not _is_backup_of(manifest, replaced):
        return (
            f"Backup {backup} is from {manifest['namespace']}/{manifest['cluster']}, and unrelated to the data of "
            f"EtcdCluster {replaced.metadata.name}. Check the store's prefix or path. To use that backup, create "
            f"another {restore.kind} with from.name."
        )
    # The store does not show a restore that happened while nothing was recorded.
    if (
        source.is_latest
        and manifest["replayed_from"]
        and manifest["cluster_id"] in former_cluster_ids(replaced.status.restore_history or ())
    ):
        return (
            f"The recording ends at {manifest['started_at']}, and EtcdCluster {replaced.metadata.name} was restored or "
            f"recovered after that. To return to the end of that recording, create another {restore.kind} with "
            f"{backup} in from.name."
        )
    return ""


def _is_backup_of(manifest: Mapping[str, Any], cluster: EtcdCluster) -> bool:
    """Whether the backup is from this EtcdCluster, from an earlier one of its name, or from the source of its data."""
    has_same_name = (manifest["namespace"], manifest["cluster"]) == (cluster.metadata.namespace, cluster.metadata.name)
    return has_same_name or manifest["cluster_id"] in cluster_lineage(cluster.status)
