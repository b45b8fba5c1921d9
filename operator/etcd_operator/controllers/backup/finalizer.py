"""Finalizes an EtcdBackup with `spec.deletionPolicy: Delete`. A Job deletes the stored backup first.

If the store is unreachable, the user can unblock the deletion by setting the policy to Retain.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.controllers.backup import plan
from etcd_operator.controllers.backup.execute import delete_job, unblock_job
from etcd_operator.controllers.backup.network_policy import JobPolicies
from etcd_operator.controllers.backup.observe import Observer
from etcd_operator.controllers.backup.resources import build_remove_job
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.backup.identity import owns_stored_backup
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.kube.names import OWNS_STORED_BACKUP, STORED_BACKUP_FINALIZER
from etcd_operator.core.problem import sentences

#: Poll intervals while a Job runs or terminates, and while the deletion is blocked.
JOB_POLL_SECONDS, BLOCKED_DELETE_POLL_SECONDS = 2.0, 30.0
#: Poll interval while the Job's pod is rejected, cannot start or has failed.
BLOCKED_POD_POLL_SECONDS = 10.0
#: The delay before a failed Job is retried, by the time that the deletion has taken so far.
JOB_RETRY_BACKOFF = Backoff(minimum=timedelta(seconds=30), maximum=timedelta(minutes=30), factor=0.5)
_RETAIN_HINT = "To delete only the EtcdBackup, set spec.deletionPolicy to Retain."


@dataclass(frozen=True, slots=True)
class Wait:
    """The deletion continues after `seconds`. `problem` is a message that says what blocks it, if anything."""

    seconds: float = JOB_POLL_SECONDS
    problem: str | None = None


class BackupFinalizer:
    """Deletes the stored backup of a terminating EtcdBackup."""

    def __init__(
        self,
        kube: Kube,
        events: EventRecorder,
        observer: Observer,
        policies: JobPolicies,
        pull_secrets: tuple[str, ...],
    ) -> None:
        self._kube = kube
        self._pull_secrets = pull_secrets
        self._events = events
        self._observer = observer
        self._policies = policies

    async def finalize(self, observed: Observation) -> Wait | None:
        """Run the next deletion step. Return None when finished."""
        if STORED_BACKUP_FINALIZER not in observed.backup.metadata.finalizers:
            return None
        if observed.has_succeeded:
            return None
        if observed.backup.spec.deletion_policy == "Retain":
            if observed.job:  # The garbage collector does not stop the Job if the user orphaned it.
                await delete_job(self._kube, observed.job)
            return None
        if not owns_stored_backup(observed.backup):
            message = (
                "The stored backup is kept, because this EtcdBackup was recreated and the original may still use it. "
                "If the backup is not needed, delete it from the store yourself. To let other recreated EtcdBackups "
                f"delete their data, first set their annotation {OWNS_STORED_BACKUP} to their own UID."
            )
            self._events.emit(observed.raw, "Warning", "StoredBackupKept", message)
            return None
        if observed.used_by:
            cause = f"{observed.used_by} uses it. The deletion continues when that restore has ended."
            return _blocked(cause, BLOCKED_DELETE_POLL_SECONDS)
        save_job = await self._observer.get_job(observed, "save")
        if save_job is not None:  # The save Job could write the backup again after its deletion.
            await delete_job(self._kube, save_job)
            return Wait()
        if observed.job is None:
            return await self._create_job(observed)
        if observed.job_end.type == "Failed":
            # Keep the failed Job until the retry is due. Deleting it triggers an immediate reconcile.
            delay = (_retry_time(observed) - observed.at).total_seconds()
            if delay <= 0:
                await delete_job(self._kube, observed.job)
            return _blocked(observed.failure_cause, max(delay, JOB_POLL_SECONDS))
        await unblock_job(self._kube, observed)
        problem = plan.find_pod_problem(observed)
        cause = problem.message if problem else observed.problem
        return _blocked(cause, BLOCKED_POD_POLL_SECONDS) if cause else Wait()

    async def _create_job(self, observed: Observation) -> Wait | None:
        if plan.check_claim(observed):
            return None  # The store's PersistentVolumeClaim no longer exists, so there is nothing to delete.
        if problem := plan.check_backup_id(observed) or plan.check_image(observed) or plan.check_settings(observed):
            return _blocked(problem.message, BLOCKED_DELETE_POLL_SECONDS)
        job = build_remove_job(observed.backup, observed.cluster, image=observed.image)
        await self._policies.apply(observed, job)
        try:
            await self._kube.create(with_pull_secrets(job, self._pull_secrets))
        except (Forbidden, Invalid) as error:
            if isinstance(error, Forbidden) and error.namespace_terminating:
                return None
            return _blocked(error.message, BLOCKED_DELETE_POLL_SECONDS)
        # Check Secrets only now. If they are missing because the namespace is terminating, the deletion must not wait,
        # and only the rejected Job above reveals that case.
        if problem := plan.check_secrets(observed):
            return _blocked(problem.message, JOB_POLL_SECONDS)
        # `kubectl delete` blocks silently, and the Job retries an unreachable store for minutes, so explain the wait.
        message = f"Job {job['metadata']['name']} is deleting the stored backup. {_RETAIN_HINT}"
        self._events.emit(observed.raw, "Normal", "DeletingStoredBackup", message)
        return Wait()


def _blocked(cause: str, seconds: float) -> Wait:
    return Wait(seconds, f"Cannot delete the stored backup: {sentences(cause)} {_RETAIN_HINT}")


def _retry_time(observed: Observation) -> datetime:
    """Return when to retry a failed deletion."""
    job = observed.job
    failed_at = job.plausible_time(observed.job_end.changed_at, observed.at) if job else observed.at
    deleted_at = observed.backup.metadata.deletion_timestamp
    elapsed = failed_at - deleted_at if deleted_at else timedelta()
    return failed_at + JOB_RETRY_BACKOFF.after(elapsed)
