"""The EtcdBackupSchedule reconcile loop: observe, plan, execute, update the status.

A run is one scheduled time, for which the controller creates one EtcdBackup. The controller keeps no essential state in
memory, and polls only a recorder. A schedule is requeued for its next run and whenever its EtcdCluster or one of
its EtcdBackups changes.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace

from etcd_operator.api.base import EtcdReference
from etcd_operator.api.schedule import EtcdBackupScheduleStatus
from etcd_operator.clients.kube.backup_users import any_base_of, find_backup_users
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.errors import Conflict, NotFound
from etcd_operator.clients.kube.resources import ETCDBACKUPS
from etcd_operator.clients.kube.restore_source import read_acceptances
from etcd_operator.controllers.schedule.execute import RestoreAdmission, ScheduleExecutor
from etcd_operator.controllers.schedule.observe import (
    KeyCheck,
    ReportFetcher,
    fetch_report,
    observe,
    with_expiry,
    with_recorder,
)
from etcd_operator.controllers.schedule.plan.catalog import find_pause, refuted_backups
from etcd_operator.controllers.schedule.plan.expiry import failed_expiry, is_expiry_due, plan_expiry
from etcd_operator.controllers.schedule.plan.recorder import (
    find_recording_problem,
    next_base_time,
    next_report_seconds,
    not_recording,
    plan_recorder,
    report_divergence,
    stop_unwanted_recorder,
)
from etcd_operator.controllers.schedule.plan.replay_check import not_tested, plan_replay_test
from etcd_operator.controllers.schedule.plan.rules import (
    abandon_deletions,
    bases_to_release,
    expire_backup,
    obsolete_backups,
    paused_for_replay,
    plan_run,
    release_segments,
    validated_timetable,
)
from etcd_operator.controllers.schedule.plan.runs import requeue_delay, run_not_started
from etcd_operator.controllers.schedule.plan.store_check import failed_check, plan_store_check
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, RecorderState
from etcd_operator.controllers.schedule.state.recording import is_recording_restorable, should_record
from etcd_operator.controllers.schedule.status import build_invalid_status, build_status
from etcd_operator.core.backup.missing import set_presence
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.store_access import store_identity, store_url
from etcd_operator.core.kube.conditions import has_changed, transition_events
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Plan
from etcd_operator.core.store.scheduled_names import parse_schedule_name
from etcd_operator.core.timetable import InvalidScheduleError, Timetable
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Priority, RejectedError, Result

#: Leaves time for the status update. Each write causes a watch event, so the next reconcile continues.
MAX_DELETIONS_PER_RECONCILE = 100


@dataclass(kw_only=True, slots=True)
class ScheduleMemory(Memory):
    """The in-memory state of one schedule."""

    #: The segments and the catalog that its recorder last reported, and the identity of their store.
    reported: RecorderState = field(default_factory=RecorderState)
    store: str = ""
    #: The monotonic time up to which the store is known to have all writes. None unless it should be recording.
    recorded_until: float | None = None
    restore_admission: RestoreAdmission = field(default_factory=RestoreAdmission)
    key_check: KeyCheck = field(default_factory=KeyCheck)


class EtcdBackupScheduleController(BaseController[ScheduleMemory]):
    """Creates EtcdBackups when they are due and deletes them when they expire."""

    kind = "EtcdBackupSchedule"
    memory_type = ScheduleMemory
    live_conditions = ("UpToDate", "Degraded")
    unknown_phase = "Degraded"

    def __init__(self, context: Context, fetch: ReportFetcher = fetch_report) -> None:
        super().__init__(context)
        self._fetch_report = fetch

    def dependents(self, key: Key) -> Iterable[Key]:
        """Return the schedules to requeue. An EtcdBackup's name identifies its schedule, even if the backup is new."""
        if key.kind != "EtcdBackup":
            return super().dependents(key)
        schedule = Key(self.kind, key.namespace, parse_schedule_name(key.name))
        paused = super().dependents(_any_backup(key.namespace))
        return {*paused, schedule} if schedule in self._memories else paused

    async def sync_cached(self, memory: ScheduleMemory, raw: Manifest) -> Result | None:
        """Wait for the next run if nothing is due. A backup is created or deleted only after an uncached read."""
        observed = await self._observe(memory, self._cache, raw)
        try:
            timetable = validated_timetable(observed.schedule)
        except InvalidScheduleError:
            return None
        plan = plan_run(observed, timetable)
        prunable, pause = await self._find_prunable(self._cache, observed, timetable)
        if plan.steps or observed.store_check or prunable or refuted_backups(observed):
            return None
        if observed.expiry_pod or is_expiry_due(observed):
            return None
        if await self._find_releasable(self._cache, observed, timetable):
            return None
        test = plan_replay_test(observed)
        if plan_recorder(observed) or report_divergence(observed) or test.steps or abandon_deletions(observed):
            return None
        recording_problem = find_recording_problem(observed)
        status = build_status(observed, timetable, plan.problem, recording_problem, test.problem, pause)
        if has_changed(raw, status):
            return None
        await self._update_status(memory.key, observed, status)  # This only updates the metrics.
        return _next_reconcile(observed, plan.requeue_after or requeue_delay(observed, timetable), recording_problem)

    async def sync(self, memory: ScheduleMemory, raw: Manifest) -> Result:
        observed = await self._observe(memory, self._kube, raw)
        executor = ScheduleExecutor.of(self._context, memory, raw)
        try:
            timetable = validated_timetable(observed.schedule)
        except InvalidScheduleError as error:
            await self._update_status(memory.key, observed, build_invalid_status(observed, str(error)))
            await executor.execute(stop_unwanted_recorder(observed))
            return _next_reconcile(observed, None)
        if refuted := refuted_backups(observed):
            await self._correct_backups(executor, observed, refuted[:MAX_DELETIONS_PER_RECONCILE])
            observed = await self._observe(memory, self._kube, raw)
        plan = plan_run(observed, timetable)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            problem = run_not_started(rejected.problem.message, transient=False)
            plan = Plan(problem=problem, requeue_after=rejected.problem.requeue_after)
        if plan.steps:  # The new backup changes the status, and can replace others.
            observed = await self._observe(memory, self._kube, raw)
        if observed.store_check:  # Its result can pause retention.
            store_check = await self._context.store_runs.observe(observed.store_check)
            observed = await self._with_acceptances(memory, self._kube, replace(observed, store_check=store_check))
        prunable, pause = await self._find_prunable(self._kube, observed, timetable)
        released = [] if prunable else await self._find_releasable(self._kube, observed, timetable)
        for record in prunable[:MAX_DELETIONS_PER_RECONCILE]:
            with suppress(Conflict, NotFound):  # The backup changed. The next reconcile evaluates it again.
                await executor.execute(expire_backup(observed, record, prunable))
        for record in released[:MAX_DELETIONS_PER_RECONCILE]:
            with suppress(Conflict, NotFound):
                await executor.execute([release_segments(observed, record, released)])
        await executor.execute(abandon_deletions(observed))
        store_problem = await self._check_store(executor, observed)
        # After those writes, the observation is out of date, and the next reconcile would replace the pod.
        if not prunable and not released:
            observed = await with_expiry(self._context, observed)
        observed, expiry_problem = await self._expire_orphaned(executor, observed)
        problems = (store_problem, *await self._record(executor, observed), pause, expiry_problem)
        await self._update_status(memory.key, observed, build_status(observed, timetable, plan.problem, *problems))
        return _next_reconcile(observed, plan.requeue_after or requeue_delay(observed, timetable), *problems)

    async def _correct_backups(
        self, executor: ScheduleExecutor, observed: Observation, refuted: Iterable[BackupRecord]
    ) -> None:
        """Mark the backups whose files have vanished or returned."""
        for record in refuted:
            raw = await self._kube.get(ETCDBACKUPS, observed.schedule.metadata.namespace, record.name)
            if raw and raw["metadata"]["resourceVersion"] == record.resource_version:
                await executor.execute([set_presence(raw, is_present=record.is_missing, at=observed.at)])

    async def _record(self, executor: ScheduleExecutor, observed: Observation) -> tuple[Problem | None, Problem | None]:
        """Advance the recorder and the test of its segments, and return the problem of each."""
        recording_problem, test = find_recording_problem(observed), plan_replay_test(observed)
        try:
            await executor.execute((*report_divergence(observed), *plan_recorder(observed)))
        except RejectedError as rejected:
            recording_problem = not_recording(rejected.problem.message)
        try:
            await executor.execute(test.steps)
        except RejectedError as rejected:
            return recording_problem, test.problem or not_tested(rejected.problem.message)
        return recording_problem, test.problem

    async def _expire_orphaned(
        self, executor: ScheduleExecutor, observed: Observation
    ) -> tuple[Observation, Problem | None]:
        """Advance the deletion of expired backups that have no EtcdBackup. Note a rejection, and return any problem."""
        plan = plan_expiry(observed)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            return replace(observed, is_expiry_rejected=True), failed_expiry(observed, rejected.problem.message)
        return observed, plan.problem

    async def _check_store(self, executor: ScheduleExecutor, observed: Observation) -> Problem | None:
        """Advance the test of the store, and return why it has not passed."""
        plan = plan_store_check(observed)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            if plan.problem is None:
                return None  # Only the cleanup has failed. The next reconcile repeats it.
            return replace(failed_check(rejected.problem.message), requeue_after=rejected.problem.requeue_after)
        return plan.problem

    async def _observe(self, memory: ScheduleMemory, reader: Reader, raw: Manifest) -> Observation:
        reference = EtcdReference.model_validate(raw["spec"]["clusterRef"])
        self._set_dependencies(memory, Key(reference.kind, memory.key.namespace, reference.name))
        observed = await observe(reader, raw, self._clock.now())
        store = store_identity(observed.schedule.spec.store)
        known = memory.reported if store == memory.store else RecorderState()
        observed = await with_recorder(self._context, reader, observed, self._fetch_report, known)
        memory.reported = RecorderState(recording=observed.recorder.recording, catalog=observed.recorder.catalog)
        memory.store = store
        self._measure_lag(memory, observed)
        executor = ScheduleExecutor.of(self._context, memory, raw)
        observed = replace(observed, restore_rejection=await memory.restore_admission.check(executor, reader, observed))
        observed = replace(observed, key_problem=await memory.key_check.check(self._kube, reader, observed))
        return await self._with_acceptances(memory, reader, observed)

    async def _with_acceptances(self, memory: ScheduleMemory, reader: Reader, observed: Observation) -> Observation:
        """During a pause, read and follow all EtcdBackups of the namespace. An acceptance is a manual backup."""
        if not find_pause(observed):
            return observed
        namespace, cluster = memory.key.namespace, observed.schedule.spec.cluster_ref
        self._set_dependencies(memory, *memory.dependencies, _any_backup(namespace))
        accepted = await read_acceptances(reader, namespace, cluster, observed.schedule.spec.store)
        return replace(observed, accepted=accepted)

    def _measure_lag(self, memory: ScheduleMemory, observed: Observation) -> None:
        """Export the recorder's lag. It keeps growing while the recorder does not respond, or has no base."""
        now, report = self._clock.monotonic(), observed.recorder.report
        if not should_record(observed):
            memory.recorded_until = None
        elif report and (is_recording_restorable(observed) or memory.recorded_until is None):
            memory.recorded_until = now - report.lag_seconds
        elif memory.recorded_until is None:
            memory.recorded_until = now
        lag_seconds = None if memory.recorded_until is None else now - memory.recorded_until
        self._context.on_recorder_lag(memory.key, observed.schedule.spec.cluster_ref.name, lag_seconds)

    async def _find_prunable(
        self, reader: Reader, observed: Observation, timetable: Timetable
    ) -> tuple[list[BackupRecord], Problem | None]:
        """Return the obsolete backups that no restore uses, and a problem if a replay keeps all of them."""
        candidates = obsolete_backups(observed, timetable)
        if not candidates:
            return [], None
        users = await find_backup_users(reader, observed.schedule.metadata.namespace)
        unused = [record for record in candidates if record.name not in users]
        user = _find_user_of_any_base(observed, users)
        if user and any(record.completed for record in unused):
            return [record for record in unused if not record.completed], paused_for_replay(user)
        return unused, None

    async def _find_releasable(self, reader: Reader, observed: Observation, timetable: Timetable) -> list[BackupRecord]:
        """Return the bases from before the recovery window whose segments no restore may use."""
        candidates = bases_to_release(observed, timetable)
        if not candidates:
            return []
        users = await find_backup_users(reader, observed.schedule.metadata.namespace)
        if _find_user_of_any_base(observed, users):
            return []
        return [record for record in candidates if record.name not in users]

    async def _update_status(self, key: Key, observed: Observation, new_status: EtcdBackupScheduleStatus) -> None:
        active = [condition for condition in new_status.conditions if condition.status == "True"]
        events = transition_events(observed.schedule.status.conditions, active, "Degraded", warning=True)
        shared = [condition for condition in active if condition.reason == ScheduleReason.STORE_SHARED]
        events += transition_events(observed.schedule.status.conditions, shared, "Ready", warning=True)
        await self._write_status(key, observed.raw, new_status, events)


def _find_user_of_any_base(observed: Observation, users: Mapping[str, str]) -> str | None:
    sources = (observed.schedule.metadata.name, store_url(observed.schedule.spec.store))
    return next(filter(None, (users.get(any_base_of(source)) for source in sources)), None)


def _any_backup(namespace: str) -> Key:
    return Key("EtcdBackup", namespace, "")


def _next_reconcile(observed: Observation, run_delay: float | None, *problems: Problem | None) -> Result:
    problems = (*problems, observed.restore_rejection, observed.key_problem)
    delays = [run_delay, *(problem.requeue_after for problem in problems if problem)]
    if observed.expiry:
        delays.append(observed.expiry.poll_seconds)
    if (base_time := next_base_time(observed)) and base_time > observed.at:
        delays.append((base_time - observed.at).total_seconds())
    delay = min(filter(None, delays), default=None)
    if should_record(observed) and (delay is None or delay > next_report_seconds(observed)):
        return Result(requeue_after=next_report_seconds(observed), priority=Priority.BACKGROUND)
    return Result(requeue_after=delay)
