"""Announces a restore or rollback in each store from which a rebuild could get the data that it replaces.

One pod for each store writes the file (`core.backup.announcement`), before the request is submitted. If that fails, the
request waits, unless the user has shown that it should not depend on this store.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from etcd_operator.api.cluster.network import NetworkSpec
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.restore import MAX_RESTORE_LIFETIME
from etcd_operator.api.store import Store
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.announcement import Announcement, cluster_digest
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restore_history import cluster_id_before_restore
from etcd_operator.core.backup.store_access import backup_settings_problems, store_identity, store_url
from etcd_operator.core.backup.store_pod import StoreRun, StoreTask, may_have_egress_rules, store_pod_name
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import helper_settings, layer_settings
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.rejections import write_of
from etcd_operator.core.steps import Plan

#: After this time, a pod without a result counts as failing. A store's client can retry for minutes.
ANNOUNCEMENT_GRACE_PERIOD = timedelta(seconds=45)
_RISK = "Until that store has a new backup, a rebuild from it can return the replaced data."


def find_due_announcements(observed: Observation) -> list[StoreRun]:
    """Describe the pods that run before the request in the spec is submitted."""
    cluster = observed.cluster
    if cluster is None or cluster.status.bootstrap is None or not _needs_announcement(observed):
        return []
    runs: dict[str, StoreRun] = {}
    for store, settings, network in _find_stores(observed, cluster.spec):
        file = _build_announcement(observed, cluster.status.bootstrap.cluster_id, store).name
        task = StoreTask(
            name=store_pod_name(observed.restore, digest({"store": store_identity(store), "file": file})[:8]),
            store=store,
            arguments=("announce", file),
            settings=settings,
            network=network,
        )
        runs.setdefault(task.name, StoreRun(owner=observed.restore, task=task))
    return list(runs.values())


def _needs_announcement(observed: Observation) -> bool:
    """A migration's rollback needs none. It removes a copy that no client has written to, and must never wait."""
    restore = observed.restore
    if observed.has_ended:
        return False
    if restore.spec.rollback:
        is_submitted = observed.request is not None and observed.request.rollback
        return observed.can_roll_back and not is_submitted and not restore.is_for_migration
    return restore.status.source is not None and not (observed.request or observed.progress)


def _find_stores(
    observed: Observation, cluster: EtcdClusterSpec
) -> Iterator[tuple[Store, HelperSpec, NetworkSpec | None]]:
    """Yield each store with the settings of the pods that write to it. Those most likely to work are first."""
    if observed.snapshot and observed.snapshot.status.phase == "Completed":  # It would be its store's latest point.
        yield observed.snapshot.spec.store, helper_settings(cluster), cluster.network
    schedules = sorted(observed.schedules.values(), key=lambda spec: spec.suspend)
    for spec in [observed.last_backup.spec] if observed.last_backup else schedules:
        helpers = HelperSpec() if backup_settings_problems(spec.helpers, spec.store) else spec.helpers
        network = cluster.network if may_have_egress_rules(helpers, cluster.network) else None
        yield spec.store, layer_settings(helper_settings(cluster), helpers), network
    if not schedules and not observed.last_backup and (store := _find_bootstrap_store(observed, cluster)):
        yield store, helper_settings(cluster), cluster.network


def _find_bootstrap_store(observed: Observation, cluster: EtcdClusterSpec) -> Store | None:
    """Return the store of the restored backup if the cluster's manifest rebuilds it from there.

    A copy that only started from another cluster's store does not write to it unless it restores from it again.
    """
    source, initial = observed.restore.status.source, cluster.bootstrap.from_
    if source and initial and initial.store and _is_same_store(source.location.store, initial.store):
        return source.location.store
    return None


def _build_announcement(observed: Observation, cluster_id: str, store: Store) -> Announcement:
    # The expiry is recorded, whereas `requested_at` of a rollback can move with later edits. A migration has none.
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
    source = observed.restore.status.source
    if source and source.location.name and _is_same_store(source.location.store, store):
        return replace(announcement, source=source.location.name, revision=source.revision or 0)
    return announcement


def announce(observed: Observation) -> Plan | None:
    """Run the pods one at a time, so that they fit a quota. Return None once the request may be submitted."""
    operation = "rollback" if observed.restore.spec.rollback else "restore"
    unfinished = _unfinished_runs(observed)
    required = [run for run in unfinished if _describe_waiver(observed, run.task.store)]
    # A pod that keeps failing would hold the quota. It is created again after the required ones.
    deletions = [step for run in unfinished if required and run not in required for step in run.cleanup_steps()]
    for run in required or unfinished:
        cause, waiver = _describe_failure(observed, run), _describe_waiver(observed, run.task.store)
        if cause and not waiver:
            continue
        state = f"Announcing the {operation} in {store_url(run.task.store)}, so that no rebuild from there undoes it."
        message = sentences(state, cause, waiver) if cause else sentences(state, run.describe_progress(observed.at))
        problem = Problem(
            reason=RestoreReason.ANNOUNCING, message=message, transient=not cause, requeue_after=run.poll_seconds
        )
        steps = tuple(replace(step, reason=sentences(state, waiver)) for step in run.steps())
        return Plan(steps=(*deletions, *steps), problem=problem)
    return None


def describe_skipped_stores(observed: Observation) -> str:
    """Warn of the stores that `announce` has given up on. Return "" if there are none."""
    return " ".join(
        f"It was not announced in {store_url(run.task.store)}. {_RISK} "
        f"The last status was: {_describe_failure(observed, run)}"
        for run in _unfinished_runs(observed)
    )


def _unfinished_runs(observed: Observation) -> list[StoreRun]:
    return [run for run in observed.announcements if not isinstance(run.result, Succeeded)]


def _describe_failure(observed: Observation, run: StoreRun) -> str:
    for step in run.steps():
        if rejection := observed.rejections.get(write_of("", step)):
            return rejection.problem.message
    if cause := run.describe_problem(observed.at):
        return cause
    if run.pod and run.pod.age(observed.at) >= ANNOUNCEMENT_GRACE_PERIOD:
        return run.describe_progress(observed.at) or f"Pod {run.task.name} hangs. Check the store and the pod's node."
    return ""


def _describe_waiver(observed: Observation, store: Store) -> str:
    """Say how to continue without this store, and what that risks. Return "" if the request does not depend on it."""
    changes = [
        f"spec.suspend to true in EtcdBackupSchedule {name}"
        for name, spec in observed.schedules.items()
        if _is_same_store(spec.store, store) and not spec.suspend and not _restores_latest_of(observed, store)
    ]
    reminder = "Resume the schedule afterward." if changes else None
    snapshot = observed.snapshot if observed.restore.spec.safety_snapshot else None
    if snapshot and _is_same_store(snapshot.spec.store, store):
        changes.append("spec.safetySnapshot to false in this EtcdRestore")
    if not changes:
        return ""
    return sentences(f"To continue without this store, set {' and '.join(changes)}.", _RISK, reminder)


def _restores_latest_of(observed: Observation, store: Store) -> bool:
    """Whether a rebuild gets the same data while the store accepts no writes. A read-only store is then enough."""
    spec, source = observed.restore.spec, observed.restore.status.source
    if spec.rollback or source is None or not spec.from_.is_latest:
        return False
    is_own = spec.from_.schedule_ref is None or spec.from_.schedule_ref.name in observed.schedules
    return is_own and _is_same_store(source.location.store, store)


def _is_same_store(first: Store, second: Store) -> bool:
    return store_identity(first) == store_identity(second)
