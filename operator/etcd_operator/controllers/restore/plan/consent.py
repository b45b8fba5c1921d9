"""Ends an EtcdRestore that has not submitted its request and may no longer do so.

A restore discards writes, so it runs only soon after the user asked for it, and only on the data that the cluster had
at that time. If the cluster had none, the restore runs only until the first write. The request carries these limits.
After it is submitted, the EtcdCluster controller enforces them.
"""

from etcd_operator.api.cluster.spec import EtcdCluster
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
    change = "created" if observed.is_cluster_newer else "restored or recovered"
    message = (
        f"The restore changed no data, because EtcdCluster {name} was {change} after this restore was requested. "
        f"{_RETRY_HINT}"
    )
    if observed.needs_empty_cluster:
        message = (
            f"The restore changed no data, because EtcdCluster {name} got its data after this restore was requested. "
            "To replace that data, create an EtcdRestore with a different name. To restore a new cluster before "
            "clients can write to it, use spec.bootstrap.from."
        )
    return Problem(reason=RestoreReason.SUPERSEDED, message=message)


def _is_refused(observed: Observation, reason: RestoreReason) -> bool:
    """Whether the EtcdCluster has refused the submitted restore for this reason."""
    return observed.progress is not None and observed.progress.reason == reason


def _has_other_data(observed: Observation, cluster: EtcdCluster) -> bool:
    if not cluster.status.bootstrap:
        return False  # The restore history is not known yet. It may show that this restore must be skipped.
    if observed.needs_empty_cluster:
        return not cluster.status.empty and cluster.status.is_available
    return observed.is_cluster_newer or cluster.status.cluster_id != observed.requested_cluster_id


def check_cluster_active(observed: Observation) -> Problem | None:
    """End a restore of a paused or hibernated cluster. Whoever resumes it does not expect to lose data."""
    cluster = observed.cluster
    if cluster is None or not cluster.status.bootstrap or not observed.awaits_submission:
        return None
    is_new = observed.restore.status.phase is None
    new_request_at = observed.requested_at if is_new and not observed.needs_empty_cluster else None
    if (inactivity := describe_inactivity(cluster, new_request_at, observed.at)) is None:
        return None
    message = (
        f"The restore changed no data, because EtcdCluster {observed.cluster_name} {inactivity}. Resume the cluster if "
        "necessary. Then create an EtcdRestore with a different name."
    )
    return Problem(reason=RestoreReason.CLUSTER_INACTIVE, message=message)
