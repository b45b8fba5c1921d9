"""The EtcdBackup reconcile loop: observe, plan, execute, update the status.

The operator can restart at any point. The Job keeps running and is found again by its name.
"""

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.clients.kube.metadata import ensure_annotations, ensure_finalizer
from etcd_operator.clients.kube.resources import JOBS
from etcd_operator.controllers.backup import plan
from etcd_operator.controllers.backup.execute import delete_job, unblock_job
from etcd_operator.controllers.backup.finalizer import BackupFinalizer
from etcd_operator.controllers.backup.network_policy import JobPolicies
from etcd_operator.controllers.backup.observe import Observer
from etcd_operator.controllers.backup.resources import build_lookup_job, build_save_job
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.controllers.backup.status import (
    BackupReport,
    build_status,
    deletion_status,
    evaluate_backup,
    refresh_finished_status,
)
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.backup.identity import backup_id_annotation, has_unreadable_id, is_recreated
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.backup.restore_history import cluster_id_entries, format_history
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.helper.settings import inherited_settings_annotation
from etcd_operator.core.helper.status import has_sidecars
from etcd_operator.core.kube.conditions import transition_events
from etcd_operator.core.kube.names import (
    BACKUP_ID,
    INHERITED_SETTINGS,
    RESTORE_HISTORY,
    STORED_BACKUP_FINALIZER,
    Manifest,
)
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Result

#: The initial poll interval while the backup is blocked by a problem that no watch reports. It grows over time.
BLOCKED_POLL_SECONDS = 10.0
#: The seconds between polls of a running Job, by its age. A watch reports its completion.
JOB_POLL_BACKOFF = Backoff(minimum=2.0, maximum=15.0, factor=0.1)
#: Applies while the Job waits for a pod, because no watch reports the Events that explain the wait.
POD_START_POLL_BACKOFF = Backoff(minimum=2.0, maximum=5.0, factor=0.1)


class EtcdBackupController(BaseController[Memory]):
    """Runs a Job for each EtcdBackup and reports its progress."""

    kind = "EtcdBackup"
    memory_type = Memory

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._pull_secrets = context.settings.agent_pull_secrets
        self._observer = Observer(context.kube, context.agent_image)
        self._policies = JobPolicies(context.kube, context.events, context.settings.pod_namespace)
        self._finalizer = BackupFinalizer(
            context.kube, context.events, self._observer, self._policies, self._pull_secrets
        )

    async def finalize(self, memory: Memory, raw: Manifest) -> Result:
        observed = await self._observer.observe(raw, self._clock.now())
        wait = await self._finalizer.finalize(observed)
        if wait is None:
            await ensure_finalizer(self._kube, raw, STORED_BACKUP_FINALIZER, wanted=False)
            return Result()
        if wait.problem:
            self._events.emit(raw, "Warning", BackupReason.DELETION_BLOCKED, wait.problem)
        if (status := deletion_status(observed, wait.problem)) != observed.backup.status:
            await self._write_status(memory.key, raw, status, ())
        return Result(requeue_after=wait.seconds)

    async def sync_cached(self, memory: Memory, raw: Manifest) -> Result | None:
        """Skip a finished backup. Any other needs uncached reads, because its result is recorded only once."""
        observed = Observation(backup=EtcdBackup.model_validate(raw), raw=raw, at=self._clock.now())
        backup = observed.backup
        has_finalizer = STORED_BACKUP_FINALIZER in backup.metadata.finalizers
        is_current = backup.status.observed_generation == backup.metadata.generation
        if observed.is_finished and is_current and has_finalizer == (backup.spec.deletion_policy == "Delete"):
            self._set_dependencies(memory)
            return Result()
        return None

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        key = memory.key
        observed = await self._observer.observe(raw, self._clock.now())
        self._set_dependencies(memory)
        needs_finalizer = observed.backup.spec.deletion_policy == "Delete"
        if await ensure_finalizer(self._kube, observed.raw, STORED_BACKUP_FINALIZER, wanted=needs_finalizer):
            return Result(requeue_after=0.0)
        if observed.is_finished:
            if observed.backup.status.observed_generation != observed.backup.metadata.generation:
                await self._write_status(key, raw, refresh_finished_status(observed.backup), ())
            return Result()
        problem: Problem | None = None
        if observed.job is None:
            problem = plan.find_problem(observed) or await self._create_job(observed)
        elif observed.job_end.type == "Complete" and observed.result is None:
            # The pod was deleted before its result was read. A new Job finds the stored backup and reports it again.
            await self._kube.delete(JOBS, key.namespace, observed.job.name, propagation="Background")
            return Result(requeue_after=JOB_POLL_BACKOFF.minimum)
        if problem is not None:
            self._set_dependencies(memory, Key("EtcdCluster", key.namespace, observed.backup.spec.cluster_ref.name))
        report = evaluate_backup(observed, problem)
        if observed.job is not None and observed.lost_node:
            await delete_job(self._kube, observed.job)  # Otherwise the Job retries when the node returns.
        if report.phase in ("Completed", "Failed"):
            await self._policies.delete(observed)
        if report.phase in ("Completed", "Failed") and not has_unreadable_id(observed.backup):
            # Write the annotation before the status, because a finished backup is not evaluated again.
            await ensure_annotations(
                self._kube, observed.raw, {BACKUP_ID: backup_id_annotation(observed.backup, observed.backup_id)}
            )
        await self._update_status(key, observed, report)
        if report.phase in ("Completed", "Failed"):
            # Delete a Job that would keep running. A user's sidecar would run until the Job's deadline, and a test
            # restore that lacks the private key would be retried.
            would_continue = observed.lacks_decryption_key or any(map(has_sidecars, observed.pods))
            if observed.job and not observed.job_end.type and would_continue:
                await delete_job(self._kube, observed.job)
            return Result()
        await unblock_job(self._kube, observed)
        if problem is not None:
            return self._retry_blocked(memory, BLOCKED_POLL_SECONDS)
        if observed.is_waiting_for_pod:
            return self._retry_blocked(memory, _poll_delay(observed))
        return Result(requeue_after=_poll_delay(observed))

    async def _create_job(self, observed: Observation) -> Problem | None:
        """Create the Job. Return a problem if the API server rejects it."""
        if is_recreated(observed.backup):
            job = build_lookup_job(observed.backup, observed.cluster, image=observed.image)
            message = "Looking up the stored backup of this recreated EtcdBackup."
        else:
            assert observed.cluster is not None
            job = build_save_job(observed.backup, observed.cluster, image=observed.image)
            message = f"Backing up EtcdCluster {observed.cluster.metadata.name}."
        await self._policies.apply(observed, job)
        await self._record_cluster(observed)
        try:
            await self._kube.create(with_pull_secrets(job, self._pull_secrets))
        except (Forbidden, Invalid) as error:
            message = f"The API server rejected the backup Job: {sentences(error.message)}"
            return Problem(reason=BackupReason.JOB_REJECTED, message=message)
        self._events.emit(observed.raw, "Normal", "Started", message)
        return None

    async def _record_cluster(self, observed: Observation) -> None:
        """Copy to the EtcdBackup what must still be known after its EtcdCluster is gone."""
        raw, cluster = observed.raw, observed.cluster
        if cluster is None:
            return
        annotations = {}
        if inherited := inherited_settings_annotation(cluster.spec):
            annotations[INHERITED_SETTINGS] = inherited
        history = cluster_id_entries(cluster.status.restore_history or ())
        if history and not is_recreated(observed.backup):
            annotations[RESTORE_HISTORY] = format_history(history)
        await ensure_annotations(self._kube, raw, annotations)

    async def _update_status(self, key: Key, observed: Observation, report: BackupReport) -> None:
        new_status = build_status(observed, report)
        is_failure = report.reason in (BackupReason.FAILED, BackupReason.RETRYING, BackupReason.POD_REJECTED)
        events = []
        if is_failure or new_status.phase == "Completed":
            before = observed.backup.status.conditions
            events = transition_events(
                before, new_status.conditions, "Complete", warning=report.reason != BackupReason.SAVED
            )
        await self._write_status(key, observed.raw, new_status, events)


def _poll_delay(observed: Observation) -> float:
    """Return the seconds until the next progress poll of a running Job."""
    started_at = observed.job.created_at if observed.job else observed.at
    backoff = POD_START_POLL_BACKOFF if observed.is_waiting_for_pod else JOB_POLL_BACKOFF
    return backoff.after((observed.at - started_at).total_seconds())
