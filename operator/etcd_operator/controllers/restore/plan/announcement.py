"""Announces a restore or rollback in each store from which a rebuild could get the data that it replaces.

The request is submitted only after one pod for each store has written the file (`core.backup.announcement`).
"""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.api.restore import MAX_RESTORE_LIFETIME, RestoreSource
from etcd_operator.api.store import Store
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.announcement import Announcement, cluster_digest
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restore_history import cluster_id_before_restore
from etcd_operator.core.backup.store_access import store_identity, store_url
from etcd_operator.core.backup.store_pod import StoreRun, StoreTask, store_pod_name
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Plan

#: After this time, a pod without a result makes the restore Degraded. A store's client can retry for minutes.
ANNOUNCEMENT_GRACE_PERIOD = timedelta(seconds=45)


def find_due_announcements(observed: Observation) -> list[StoreRun]:
    """Describe the pods that must succeed before the request in the spec is submitted."""
    cluster, source = observed.cluster, observed.restore.status.source
    if cluster is None or cluster.status.bootstrap is None or not _needs_announcement(observed):
        return []
    runs = []
    for store in _find_stores(observed):
        announcement = _build_announcement(observed, cluster.status.bootstrap.cluster_id, source, store)
        task = StoreTask(
            name=store_pod_name(observed.restore, digest({"store": store_identity(store)})[:8]),
            store=store,
            arguments=("announce", announcement.name),
            settings=helper_settings(cluster.spec),
            network=cluster.spec.network,
        )
        runs.append(StoreRun(owner=observed.restore, task=task))
    return runs


def _needs_announcement(observed: Observation) -> bool:
    """A migration's rollback needs none. It removes a copy that no client has written to, and must never wait."""
    restore = observed.restore
    if observed.has_ended:
        return False
    if restore.spec.rollback:
        is_submitted = observed.request is not None and observed.request.rollback
        return observed.can_roll_back and not is_submitted and not restore.is_for_migration
    return restore.status.source is not None and not (observed.request or observed.progress)


def _find_stores(observed: Observation) -> list[Store]:
    """Return the stores of the schedules, and that of the safety snapshot, where it would be the latest point."""
    stores = [store for store in observed.schedule_stores.values() if not _restores_latest_of(observed, store)]
    if observed.snapshot and observed.restore.spec.safety_snapshot:
        stores.append(observed.snapshot.spec.store)
    return list({store_identity(store): store for store in stores}.values())


def _restores_latest_of(observed: Observation, store: Store) -> bool:
    """Whether a rebuild from this store would get the same data. Such a restore needs no write access."""
    spec, source = observed.restore.spec, observed.restore.status.source
    if spec.rollback or source is None or not spec.from_.is_latest:
        return False
    is_own = spec.from_.schedule_ref is None or spec.from_.schedule_ref.name in observed.schedule_stores
    return is_own and store_identity(source.location.store) == store_identity(store)


def _build_announcement(
    observed: Observation, cluster_id: str, source: RestoreSource | None, store: Store
) -> Announcement:
    # The expiry is recorded, whereas `requested_at` of a rollback can move with later edits.
    lifetime = (observed.lifetime if observed.expires_at else MAX_RESTORE_LIFETIME).as_timedelta()
    expires_at = observed.expires_at or observed.requested_at + lifetime
    announcement = Announcement(
        request=observed.id,
        cluster=cluster_digest(f"{observed.restore.metadata.namespace}/{observed.cluster_name}"),
        cluster_id=cluster_id,
        requested_at=expires_at - lifetime,
        expires_at=expires_at,
    )
    if observed.restore.spec.rollback:
        return replace(announcement, is_rollback=True, source=cluster_id_before_restore(cluster_id, observed.history))
    if source and source.location.name and store_identity(source.location.store) == store_identity(store):
        return replace(announcement, source=source.location.name, revision=source.revision or 0)
    return announcement


def announce(observed: Observation) -> Plan | None:
    """Run the pods one at a time, so that they fit a quota. Return None once all have succeeded."""
    run = next((run for run in observed.announcements if not isinstance(run.result, Succeeded)), None)
    if run is None:
        return None
    operation = "rollback" if observed.restore.spec.rollback else "restore"
    state = f"Announcing the {operation} in {store_url(run.task.store)}, so that no rebuild from there undoes it."
    progress, cause = run.describe_progress(observed.at), run.describe_problem(observed.at)
    if not cause and not progress and run.pod and run.pod.age(observed.at) >= ANNOUNCEMENT_GRACE_PERIOD:
        cause = f"Pod {run.task.name} has not finished. Check the store and the pod's node."
    message = sentences(state, cause or progress, _describe_waiver(observed, run.task.store) if cause else None)
    problem = Problem(
        reason=RestoreReason.ANNOUNCING, message=message, transient=not cause, requeue_after=run.poll_seconds
    )
    return Plan(steps=run.steps(), problem=problem)


def _describe_waiver(observed: Observation, store: Store) -> str:
    """Say how to continue without this store, and what that risks."""
    identity = store_identity(store)
    changes = [
        f"spec.suspend to true in EtcdBackupSchedule {name}"
        for name, other in observed.schedule_stores.items()
        if store_identity(other) == identity
    ]
    reminder = "Resume the schedule afterward." if changes else None
    snapshot = observed.snapshot if observed.restore.spec.safety_snapshot else None
    if snapshot and store_identity(snapshot.spec.store) == identity:
        changes.append("spec.safetySnapshot to false in this EtcdRestore")
    return sentences(
        f"To continue without this store, set {' and '.join(changes)}.",
        "Until the store has a new backup, a rebuild from it then returns the replaced data.",
        reminder,
    )
