"""Ends an EtcdRestore that has not submitted its request and may no longer do so.

A restore discards writes, so it runs only soon after the user asked for it, and only on the data that the cluster had
at that time. If the cluster had none, the restore runs only until the first write. The request carries these limits.
After it is submitted, the EtcdCluster controller enforces them.
"""

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restorable import describe_inactivity
from etcd_operator.core.problem import Problem, sentences

_RETRY_HINT = "To restore, create an EtcdRestore with a different name."


def check_expiry(observed: Observation) -> Problem | None:
    """End a restore that was not submitted in time, or that the EtcdCluster did not switch to in time."""
    is_late = observed.awaits_submission and observed.seconds_until_expiry == 0
    if not is_late and not _is_refused(observed, RestoreReason.EXPIRED):
        return None
    previous = observed.restore.status.message
    message = sentences(
        f"The restore expired after {observed.lifetime} (spec.expiresAfter) and changed no data.",
        _RETRY_HINT,
        f"Its last status was: {previous}" if previous else None,
    )
    return Problem(reason=RestoreReason.EXPIRED, message=message)


def check_same_data(observed: Observation) -> Problem | None:
    """End a restore whose cluster was deleted, or got its current data after the user asked for the restore."""
    cluster, name = observed.cluster, observed.cluster_name
    if cluster is None or (observed.is_cluster_newer and observed.restore.status.phase == "Starting"):
        if not observed.awaits_submission or observed.restore.status.cluster_id is None:
            return None
        message = f"EtcdCluster {name} was deleted before the restore completed. {_RETRY_HINT}"
        return Problem(reason=RestoreReason.CLUSTER_DELETED, message=message)
    is_refused = _is_refused(observed, RestoreReason.SUPERSEDED)
    if not is_refused and not (observed.awaits_submission and _has_other_data(observed, cluster)):
        return None
    message = (
        f"The restore changed no data, because EtcdCluster {name} was created, restored or recovered after this "
        f"restore was requested. {_RETRY_HINT}"
    )
    if observed.needs_empty_cluster:
        message = (
            f"The restore changed no data, because EtcdCluster {name} got its data after this restore was requested. "
            "To replace that data, create an EtcdRestore with a different name. To restore a new cluster before "
            "clients can write to it, use spec.bootstrap.from."
        )
    return Problem(reason=RestoreReason.SUPERSEDED, message=message)


def check_rollback_has_cluster(observed: Observation) -> Problem | None:
    """End a rollback whose cluster was deleted, unless it only cancels a restore that has not switched.

    The request is deleted with the EtcdCluster. Unless a new EtcdCluster adopts the members, only the restore's own
    status then shows that it ran.
    """
    restore, name = observed.restore, observed.cluster_name
    if restore.is_for_migration or observed.request:
        return None
    snapshot = restore.status.safety_snapshot
    hint = f"If you still have EtcdBackup {snapshot}, restore it to get the previous data back." if snapshot else None
    if restore.status.phase in FINISHED_RESTORE_PHASES:
        if _existed_at_request(observed):
            return None
        cause = f"The rollback cannot run, because EtcdCluster {name} was deleted."
        if observed.cluster is not None:
            cause = (
                f"The rollback did not run, because EtcdCluster {name} was created again after the request. "
                "To try again, set spec.rollback to false, wait for the status, and set it to true."
            )
        return Problem(reason=RestoreReason.CANNOT_ROLL_BACK, message=sentences(cause, hint))
    if not _was_cluster_deleted(observed) or not _is_rollback_in_progress(restore):
        return None
    cause = (
        f"EtcdCluster {name} was deleted before the rollback completed. If its volumes were retained, they have either "
        "the restored data or the previous data."
    )
    if restore.spec.rollback and restore.spec.safety_snapshot and restore.status.completed_at:
        cause += f" If EtcdBackup {observed.snapshot_name} has completed, it has the writes since the restore."
    return Problem(reason=RestoreReason.CLUSTER_DELETED, message=sentences(cause, hint))


def _was_cluster_deleted(observed: Observation) -> bool:
    """Whether the EtcdCluster that worked on an unfinished restore is gone."""
    if observed.cluster is None or (observed.is_cluster_newer and observed.progress is None):
        return True
    return observed.restore.spec.rollback and not _existed_at_request(observed)


def _existed_at_request(observed: Observation) -> bool:
    """Whether the current EtcdCluster object existed when the user asked for the rollback."""
    if observed.cluster is None:
        return False
    status, requested_at = observed.restore.status, observed.requested_at
    if status.expires_at and status.rollback != "Rejected":  # A rejection changes the expiry.
        # Any later edit by the same client advances `requested_at`. The recorded expiry keeps the original time.
        requested_at = status.expires_at - observed.lifetime.as_timedelta()
    created_at = observed.cluster.metadata.creation_timestamp
    return created_at is None or created_at <= requested_at


def _is_rollback_in_progress(restore: EtcdRestore) -> bool:
    """Whether an unfinished restore may have switched and has a rollback, even one that was just withdrawn."""
    if restore.status.completed_at or restore.status.phase == "RollingBack":
        return True
    return restore.spec.rollback and restore.status.phase in ("Stopping", "Starting")


def _is_refused(observed: Observation, reason: RestoreReason) -> bool:
    """Whether the EtcdCluster has refused the submitted restore for this reason."""
    return not observed.restore.spec.rollback and observed.progress is not None and observed.progress.reason == reason


def _has_other_data(observed: Observation, cluster: EtcdCluster) -> bool:
    if not cluster.status.bootstrap:
        return False  # The restore history is not known yet. It may show that this restore must be skipped.
    if observed.needs_empty_cluster:
        return not cluster.status.empty and cluster.status.is_available
    return observed.is_cluster_newer or cluster.status.cluster_id != observed.requested_cluster_id


def check_cluster_active(observed: Observation) -> Problem | None:
    """End a restore or rollback of a paused or hibernated cluster. Whoever resumes it does not expect to lose data."""
    cluster = observed.cluster
    if cluster is None or not cluster.status.bootstrap:
        return None
    replaces_data = observed.restore.spec.rollback or not observed.needs_empty_cluster
    new_request_at = observed.requested_at if observed.is_request_new and replaces_data else None
    if (inactivity := describe_inactivity(cluster, new_request_at, observed.at)) is None:
        return None
    cause = f"EtcdCluster {observed.cluster_name} {inactivity}. Resume the cluster if necessary."
    if observed.awaits_rollback_submission:
        message = (
            f"The rollback changed no data, because {cause} Then set spec.rollback to false, wait for the status, and "
            "set it to true."
        )
        return Problem(reason=RestoreReason.CANNOT_ROLL_BACK, message=message)
    if observed.awaits_submission:
        message = f"The restore changed no data, because {cause} Then create an EtcdRestore with a different name."
        return Problem(reason=RestoreReason.CLUSTER_INACTIVE, message=message)
    return None
