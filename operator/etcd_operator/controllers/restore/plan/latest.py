"""Finds the backup for `location.latest` or `recoveryTarget`. A pod reads the store, and reports it."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.restore import EtcdRestore, RestoreSource
from etcd_operator.api.store import Store
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.reasons import RestoreReason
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


def search_task(restore: EtcdRestore, store: Store, cluster: EtcdCluster | None) -> StoreTask:
    """Describe the search. Its pod has the settings of the cluster's helper pods, even if that cluster is new."""
    spec = _target_spec(restore, cluster)
    return StoreTask(
        name=store_pod_name(restore),
        store=store,
        arguments=("find-latest",),
        settings=helper_settings(spec),
        access=spec.access,
    )


def replay_run(restore: EtcdRestore, source: ReplaySource, cluster: EtcdCluster | None) -> StoreRun:
    """Describe the replay for `spec.recoveryTarget`."""
    assert restore.spec.recovery_target is not None
    spec = _target_spec(restore, cluster)
    version = cluster.status.version if cluster and restore.spec.cluster_ref else None
    return recovery_run(
        restore, source, restore.spec.recovery_target, restore.spec.decryption, spec, version or spec.version
    )


def _target_spec(restore: EtcdRestore, cluster: EtcdCluster | None) -> EtcdClusterSpec:
    if cluster and restore.spec.cluster_ref:
        return cluster.spec
    fields = restore.spec.new_cluster.spec if restore.spec.new_cluster else {}
    try:
        # The API server has not pruned these fields. A Python name such as pod_template would evade admission policies.
        return EtcdClusterSpec.model_validate(fields, by_alias=True, by_name=False)
    except ValueError:  # The API server reports the mistake when the EtcdCluster is created.
        return EtcdClusterSpec()


def found_source(search: StoreRun, replaced: EtcdCluster | None, now: datetime) -> RestoreSource | Problem:
    """Return the backup that the pod has selected or produced, or why there is none.

    Args:
        replaced: The EtcdCluster whose data the restore replaces, if the user has named only a store.
    """
    store, result = search.task.store, search.result
    if isinstance(result, Succeeded) and (manifest := result.result):
        if replaced and not _is_backup_of(manifest, replaced):
            message = (
                f"No data was restored. Backup {manifest['replayed_from'] or manifest['name']} is from "
                f"{manifest['namespace']}/{manifest['cluster']}, and unrelated to the data of EtcdCluster "
                f"{replaced.metadata.name}. Check the store's prefix or path. To use that backup, create another "
                "EtcdRestore with location.name."
            )
            return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=message)
        return restore_source_in(store, manifest)
    if isinstance(search.task, ReplayPod):
        return recovered_source(search, now)
    if isinstance(result, Failed) and result.code in (ErrorCode.BACKUP_AMBIGUOUS, ErrorCode.BACKUP_NOT_FOUND):
        advice = "Create another EtcdRestore, with location.name if you want to choose the backup."
        message = sentences("No data was restored.", result.message, advice)
        return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=message)
    cause = search.describe_problem(now)
    return Problem(
        reason=RestoreReason.WAITING_FOR_BACKUP,
        message=sentences(f"Looking for the latest backup in {store_url(store)}", cause),
        transient=not cause,
        requeue_after=STORE_POD_POLL_SECONDS,
    )


def _is_backup_of(manifest: Mapping[str, Any], cluster: EtcdCluster) -> bool:
    """Whether the backup is from this EtcdCluster, from an earlier one of its name, or from the source of its data."""
    has_same_name = (manifest["namespace"], manifest["cluster"]) == (cluster.metadata.namespace, cluster.metadata.name)
    return has_same_name or manifest["cluster_id"] in cluster_lineage(cluster.status)
