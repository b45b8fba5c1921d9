"""Tests a new or changed store at once, so that a mistake does not stay hidden until the next run.

No backup waits for the result. The pod writes, reads and deletes a small file, and repeats that until it succeeds.
It then reports what the store already has. The test runs again to announce a restore from `spec.bootstrap.from`.
"""

from dataclasses import replace

from etcd_operator.api.catalog import CatalogSummary
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.schedule import EtcdBackupSchedule, ScheduleInternal
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.core.backup.announcement import UNKNOWN_CLUSTER_ID, Announcement, cluster_digest
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.restore_history import forks
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.backup.store_pod import STORE_POD_POLL_SECONDS, StoreTask, may_have_egress_rules, store_pod_name
from etcd_operator.core.catalog.summary_status import parse_summary
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import helper_settings, layer_settings
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Plan


def store_check_task(schedule: EtcdBackupSchedule, cluster: EtcdClusterSpec, announcement: str = "") -> StoreTask:
    """Describe the test. Its pod has the same settings and network access as those of the schedule's backups."""
    spec, metadata = schedule.spec, schedule.metadata
    arguments = (
        "check-store",
        f"--schedule={metadata.name}",
        f"--cluster={metadata.namespace}/{spec.cluster_ref.name}",
        *([f"--announce={announcement}"] if announcement else []),
    )
    return StoreTask(
        name=store_pod_name(schedule),
        store=spec.store,
        arguments=(*arguments, "--needs-deletion") if spec.retention else arguments,
        settings=layer_settings(helper_settings(cluster), spec.helpers),
        network=cluster.network if may_have_egress_rules(schedule.spec.helpers, cluster.network) else None,
    )


def due_announcement(observed: Observation) -> str:
    """Return the file that announces the cluster's `spec.bootstrap.from`, or "" if the store needs none.

    Until the first backup, a rebuild would otherwise return the data of an earlier cluster with this name.
    """
    progress, cluster = observed.cluster.restore, observed.known_cluster
    if progress is None or progress.source is None:
        return ""
    fork = next((fork for fork in forks(cluster.history) if fork.child == progress.cluster_id), None)
    if fork is None or fork.revision is None:  # The members have not switched, or a quorum recovery has followed.
        return ""
    store, location = store_identity(observed.schedule.spec.store), progress.source.location
    if any(
        item.completed and (item.store, item.cluster_id) == (store, cluster.cluster_id) for item in observed.backups
    ):
        return ""
    return Announcement(
        request=progress.id,
        cluster=cluster_digest(cluster.key),
        cluster_id=UNKNOWN_CLUSTER_ID,
        requested_at=fork.time,
        expires_at=fork.time,
        source=location.name if location.name and store_identity(location.store) == store else "",
        revision=progress.source.revision or 0,
    ).name


def is_store_check_needed(observed: Observation) -> bool:
    """Whether the status lacks a successful test of the present store, or the announcement that is due."""
    internal = observed.schedule.status.internal
    is_announced = due_announcement(observed) in ("", internal.announcement)
    return not observed.is_suspended and not (internal.checked_store == _store_digest(observed) and is_announced)


def _store_digest(observed: Observation) -> str:
    return store_check_task(observed.schedule, EtcdClusterSpec()).id


def store_check_record(observed: Observation) -> ScheduleInternal:
    """Return the value of `status.internal`."""
    check, catalog = observed.store_check, checked_catalog(observed)
    if check and isinstance(check.result, Succeeded):
        announcement = due_announcement(observed) or None
        return ScheduleInternal(checked_store=_store_digest(observed), announcement=announcement, catalog=catalog)
    return observed.schedule.status.internal.model_copy(update={"catalog": catalog})


def checked_catalog(observed: Observation) -> CatalogSummary | None:
    """Return what the test found in the present store, until a backup has listed it."""
    check, status = observed.store_check, observed.schedule.status
    if status.internal.checked_store == _store_digest(observed):
        catalog = status.internal.catalog
    elif check and isinstance(check.result, Succeeded):
        catalog = parse_summary(check.result.result.get("catalog"), observed.at)
    else:
        return None
    later = observed.backup_catalog
    return None if catalog and later and later.time >= catalog.time else catalog


def plan_store_check(observed: Observation) -> Plan:
    """Run the test, or delete its pod after the status has recorded the success."""
    check = observed.store_check
    if check is None:
        return Plan()
    if not is_store_check_needed(observed):
        return Plan(steps=check.cleanup_steps())
    if isinstance(check.result, Succeeded):
        return Plan()
    message = sentences("Testing the store.", check.describe_progress(observed.at))
    problem = Problem(reason=ScheduleReason.CHECKING_STORE, message=message, transient=True)
    if any(backup.stalled for backup in observed.running_backups):
        # The test's pod may hold the quota or the volume that the backup waits for.
        return Plan(steps=check.cleanup_steps(), problem=problem)
    if cause := check.describe_problem(observed.at):
        problem = failed_check(cause)
    # After a failed attempt, a watch reports the next one.
    delay = None if check.result else STORE_POD_POLL_SECONDS
    return Plan(steps=check.steps(), problem=replace(problem, requeue_after=delay))


def failed_check(cause: str) -> Problem:
    """Return the problem for a test that has failed or cannot run."""
    message = sentences("The store has not passed its test.", cause, "The test repeats until it succeeds.")
    return Problem(reason=ScheduleReason.STORE_NOT_READY, message=message)
