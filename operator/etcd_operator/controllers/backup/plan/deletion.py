"""Finalizes an EtcdBackup with `spec.deletionPolicy: Delete`. A Job deletes the stored backup first.

If the store is unreachable, the user can unblock the deletion by setting the policy to Retain.
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.backup.plan.jobs import delete_job, unblock_job
from etcd_operator.controllers.backup.plan.network_policy import apply_policy
from etcd_operator.controllers.backup.plan.preconditions import (
    check_backup_id,
    check_claim,
    check_image,
    check_secrets,
    check_settings,
    find_pod_problem,
)
from etcd_operator.controllers.backup.resources import build_remove_job
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.backup.identity import owns_stored_backup
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import JOB_NAME_LABEL, OWNS_STORED_BACKUP, STORED_BACKUP_FINALIZER
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Create, Plan, Step, update_metadata

#: Poll intervals while a Job runs or terminates, and while the deletion is blocked.
JOB_POLL_SECONDS, BLOCKED_DELETE_POLL_SECONDS = 2.0, 30.0
#: Poll interval while the Job's pod is rejected, cannot start or has failed.
BLOCKED_POD_POLL_SECONDS = 10.0
#: The delay before a failed Job is retried, by the time that the deletion has taken so far.
JOB_RETRY_BACKOFF = Backoff(minimum=timedelta(seconds=30), maximum=timedelta(minutes=30), factor=0.5)
#: How long the Job that saves the backup may take to terminate before the deletion is reported as blocked.
SAVE_JOB_STOP_TIMEOUT = timedelta(seconds=60)
_RETAIN_HINT = "To delete only the EtcdBackup, set spec.deletionPolicy to Retain."
_STORED_BACKUP_KEPT = Event(
    type="Warning",
    reason="StoredBackupKept",
    message="The stored backup is kept, because this EtcdBackup was recreated and the original may still use it. "
    "If the backup is not needed, delete it from the store yourself. To let other recreated EtcdBackups "
    f"delete their data, first set their annotation {OWNS_STORED_BACKUP} to their own UID.",
)
_VERSIONS_KEPT = Event(
    type="Warning",
    reason="StoredBackupKept",
    message="The backup was deleted, but the bucket keeps its objects as noncurrent versions. To free their space, "
    "allow s3:DeleteObjectVersion, or add a lifecycle rule that expires noncurrent versions.",
)


def plan_deletion(observed: Observation) -> Plan:
    """Return the next steps of the deletion. A plan without `requeue_after` ends it."""
    if STORED_BACKUP_FINALIZER not in observed.backup.metadata.finalizers or observed.has_succeeded:
        keeps_versions = (observed.result or {}).get("freed") is False
        return Plan(steps=remove_finalizer(observed, _VERSIONS_KEPT if keeps_versions else None))
    if observed.backup.spec.deletion_policy == "Retain":
        # The garbage collector does not stop the Job if the user orphaned it.
        return Plan(steps=(*delete_job(observed.job), *remove_finalizer(observed)))
    if not owns_stored_backup(observed.backup):
        return Plan(steps=remove_finalizer(observed, _STORED_BACKUP_KEPT))
    if observed.used_by:
        return blocked(f"{observed.used_by} uses it. The deletion continues when that restore has ended.")
    if observed.save_job:  # It could write the backup again after its deletion.
        return _stop_save_job(observed, observed.save_job)
    if check_claim(observed):  # The store's PersistentVolumeClaim no longer exists, so there is nothing to delete.
        return Plan(steps=remove_finalizer(observed))
    if observed.job is None:
        return _start_job(observed)
    if observed.job_end.type == "Failed":
        # Keep the failed Job until the retry is due. Deleting it triggers an immediate reconcile.
        delay = (_retry_time(observed) - observed.at).total_seconds()
        steps = delete_job(observed.job) if delay <= 0 else ()
        return blocked(observed.failure_cause, max(delay, JOB_POLL_SECONDS), steps)
    if cause := _describe_job_problem(observed):
        return blocked(cause, BLOCKED_POD_POLL_SECONDS, unblock_job(observed))
    return Plan(steps=unblock_job(observed), requeue_after=JOB_POLL_SECONDS)


def remove_finalizer(observed: Observation, event: Event | None = None) -> tuple[Step, ...]:
    return update_metadata(observed.backup, finalizers={STORED_BACKUP_FINALIZER: False}, event=event)


def blocked(cause: str, seconds: float = BLOCKED_DELETE_POLL_SECONDS, steps: tuple[Step, ...] = ()) -> Plan:
    """Return a plan that reports why the stored backup cannot be deleted, and continues after `seconds`."""
    message = f"Cannot delete the stored backup: {sentences(cause)} {_RETAIN_HINT}"
    problem = Problem(reason=BackupReason.DELETION_BLOCKED, message=message)
    return Plan(steps=steps, problem=problem, requeue_after=seconds)


def _stop_save_job(observed: Observation, job: KubeObject) -> Plan:
    if job.deleted_at is None or observed.at - job.deleted_at < SAVE_JOB_STOP_TIMEOUT:
        return Plan(steps=delete_job(job), requeue_after=JOB_POLL_SECONDS)
    cause = (
        f"Job {job.name} has not stopped, and could write the backup again. "
        f"Check the node and the volume of its pod: `kubectl get pods -o wide -l {JOB_NAME_LABEL}={job.name}`."
    )
    return blocked(cause, BLOCKED_POD_POLL_SECONDS)


def _describe_job_problem(observed: Observation) -> str:
    """Return what delays the unfinished Job that deletes the backup, or "" if nothing is known."""
    if observed.lost_node:
        return observed.failure_cause
    if problem := find_pod_problem(observed):
        return problem.message
    return observed.stall or observed.problem or observed.missing_pod_message


def _start_job(observed: Observation) -> Plan:
    if problem := check_backup_id(observed) or check_image(observed) or check_settings(observed):
        return blocked(problem.message)
    job = build_remove_job(observed.backup, observed.cluster, image=observed.image)
    policy = apply_policy(observed, job)
    # Create the Job even without its Secrets. If they are missing because the namespace is terminating, the deletion
    # must not wait, and only the rejection of the Job reveals that case.
    if problem := check_secrets(observed):
        return blocked(problem.message, JOB_POLL_SECONDS, (*policy, Create(manifest=job)))
    # `kubectl delete` blocks silently, and the Job retries an unreachable store for minutes, so explain the wait.
    message = f"Job {job['metadata']['name']} is deleting the stored backup. {_RETAIN_HINT}"
    create = Create(manifest=job, event=Event(type="Normal", reason="DeletingStoredBackup", message=message))
    return Plan(steps=(*policy, create), requeue_after=JOB_POLL_SECONDS)


def _retry_time(observed: Observation) -> datetime:
    """Return when to retry a failed deletion."""
    job = observed.job
    failed_at = job.plausible_time(observed.job_end.changed_at, observed.at) if job else observed.at
    deleted_at = observed.backup.metadata.deletion_timestamp
    elapsed = failed_at - deleted_at if deleted_at else timedelta()
    return failed_at + JOB_RETRY_BACKOFF.after(elapsed)
