"""Selects the backup for `spec.from.location.latest`. A pod reads the store, and the status records its choice."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.restore import EtcdRestore, RestoreSource
from etcd_operator.api.store import BackupLocation, Store
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.backup.store_pod import STORE_POD_POLL_SECONDS, StoreRun, StoreTask, store_pod_name
from etcd_operator.core.helper.protocol import ErrorCode, Failed, Succeeded
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.problem import Problem, sentences


def search_task(restore: EtcdRestore, store: Store, cluster: EtcdCluster | None) -> StoreTask:
    """Describe the search. Its pod has the settings of the cluster's helper pods, even if that cluster is new."""
    spec = _new_cluster_spec(restore) if restore.spec.new_cluster or cluster is None else cluster.spec
    return StoreTask(
        name=store_pod_name(restore),
        store=store,
        arguments=("find-latest",),
        settings=helper_settings(spec),
        access=spec.access,
    )


def _new_cluster_spec(restore: EtcdRestore) -> EtcdClusterSpec:
    fields = restore.spec.new_cluster.spec if restore.spec.new_cluster else {}
    try:
        # The API server has not pruned these fields. A Python name such as pod_template would evade admission policies.
        return EtcdClusterSpec.model_validate(fields, by_alias=True, by_name=False)
    except ValueError:  # The API server reports the mistake when the EtcdCluster is created.
        return EtcdClusterSpec()


def found_source(search: StoreRun, replaced: EtcdCluster | None, now: datetime) -> RestoreSource | Problem:
    """Return the backup that the search selected, or why there is none.

    Args:
        replaced: The EtcdCluster whose data the restore replaces, or None for a new cluster.
    """
    store, result = search.task.store, search.result
    if isinstance(result, Succeeded) and (manifest := result.result):
        if replaced and not _is_backup_of(manifest, replaced):
            message = (
                f"No data was restored. The latest backup {manifest['name']} is from {manifest['namespace']}/"
                f"{manifest['cluster']}, and unrelated to the data of EtcdCluster {replaced.metadata.name}. Check the "
                "store's prefix or path. To restore that backup, create another EtcdRestore with location.name."
            )
            return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=message)
        # The recipients are left out. Anyone who can write to the store could add a key for the safety snapshot.
        return RestoreSource(
            location=BackupLocation(store=store, name=manifest["name"]),
            time=manifest["started_at"],
            revision=manifest["revision"],
            keys=manifest["keys"],
            sha256=manifest["snapshot_sha256"],
            etcd_version=manifest["etcd_version"],
            snapshot_bytes=manifest["snapshot_bytes"],
        )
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
