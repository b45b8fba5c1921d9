"""Decides whether a restore source counts as the user's explicit choice of a cluster's data or of a timeline."""

from datetime import datetime

from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.api.key_restore import AnyRestore
from etcd_operator.api.source import Source
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.selection_pod import selected_origin
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.problem import Problem


def is_related(origin: str, cluster_id: str, cluster: ProtectedEtcd) -> bool:
    """Whether a backup is from this EtcdCluster, an earlier EtcdCluster with its name, or an ancestor of its data.

    `origin` is the "NAMESPACE/NAME" of the backup's EtcdCluster. A restore that runs only while the cluster is empty
    replaces no data, and does not need this check.
    """
    metadata = cluster.metadata
    return origin == f"{metadata.namespace}/{metadata.name}" or cluster_id in cluster_lineage(cluster)


def check_related(restore: AnyRestore, selection: StoreRun, cluster: ProtectedEtcd) -> Problem | None:
    """Refuse an unrelated cluster's backup unless the source names it. A mistyped prefix can be another tenant's."""
    source, result = restore.spec.from_, selection.result
    if source.store is None or source.name or not isinstance(result, Succeeded):
        return None
    backup, origin = result.result, selected_origin(selection)
    if is_related(origin, backup.get("cluster_id", ""), cluster):
        return None
    message = (
        f"No data was restored. Backup {backup.get('name')} is from {origin}, and unrelated to the data of "
        f"{cluster.reference}. Check the store's prefix or path. To use that data, create another {restore.kind} with "
        f"from.name {backup.get('name')} and from.revision {backup.get('replayed_revision') or backup.get('revision')}."
    )
    return Problem(reason=RestoreReason.BACKUP_AMBIGUOUS, message=message)


def with_consent(request: RestoreRequest, source: Source, requested_at: datetime | None) -> RestoreRequest:
    """Record in the request whether the source is an explicit choice of a timeline, or asks for the latest point.

    Only a backup name together with a revision counts as an acceptance. An ambiguous selection lists its candidates in
    that form, so the form shows that the user has seen the alternatives.
    """
    if source.name and source.revision:
        return request.model_copy(update={"accepted_at": requested_at})
    return request.model_copy(update={"selected_at": requested_at}) if source.is_latest else request
