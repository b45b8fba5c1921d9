"""Tests a new or changed store at once, so that a mistake does not stay hidden until the next run.

No backup waits for the result. The pod writes, reads and deletes a small file, and repeats that until it succeeds.
It then reports what the store already has.
"""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.api.catalog import CatalogSummary
from etcd_operator.api.schedule import EtcdBackupSchedule, ScheduleInternal
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.store_pod import STORE_POD_POLL_SECONDS, StoreTask, may_have_egress_rules, store_pod_name
from etcd_operator.core.backup.summary_status import parse_summary
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import layer_settings
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Plan

#: A test takes seconds, and retries a store that does not answer for about a minute.
_OVERDUE_MINUTES = 5


def store_check_task(schedule: EtcdBackupSchedule, cluster: ProtectedEtcd) -> StoreTask:
    """Describe the test. Its pod has the same settings and network access as those of the schedule's backups."""
    spec, metadata = schedule.spec, schedule.metadata
    arguments = (
        "check-store",
        f"--schedule={metadata.name}",
        f"--cluster={metadata.namespace}/{spec.cluster_ref.name}",
    )
    return StoreTask(
        name=store_pod_name(schedule),
        store=spec.store,
        arguments=(*arguments, "--needs-deletion") if spec.retention_policy or spec.continuous.window else arguments,
        settings=layer_settings(cluster.helpers, spec.helpers),
        network=cluster.network if may_have_egress_rules(schedule.spec.helpers, cluster.network) else None,
    )


def is_store_check_needed(observed: Observation) -> bool:
    """Whether the status lacks a successful test of the present store."""
    internal = observed.schedule.status.internal
    return not observed.is_suspended and internal.checked_store != _store_digest(observed)


def _store_digest(observed: Observation) -> str:
    return store_check_task(observed.schedule, ProtectedEtcd()).id


def store_check_record(observed: Observation) -> ScheduleInternal:
    """Return the value of `status.internal`."""
    check, catalog = observed.store_check, checked_catalog(observed)
    if check and isinstance(check.result, Succeeded):
        return ScheduleInternal(checked_store=_store_digest(observed), catalog=catalog)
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
    elif check.pod and check.pod.age(observed.at) > timedelta(minutes=_OVERDUE_MINUTES):
        name = check.pod.name
        problem = failed_check(f"Pod {name} has no result after {_OVERDUE_MINUTES} minutes. Run `kubectl logs {name}`.")
    # After a failed attempt, a watch reports the next one.
    delay = None if check.result else STORE_POD_POLL_SECONDS
    return Plan(steps=check.steps(), problem=replace(problem, requeue_after=delay))


def failed_check(cause: str) -> Problem:
    """Return the problem for a test that has failed or cannot run."""
    message = sentences("The store has not passed its test.", cause, "The test repeats until it succeeds.")
    return Problem(reason=ScheduleReason.STORE_NOT_READY, message=message)
