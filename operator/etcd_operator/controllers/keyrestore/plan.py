"""Chooses the next phase and steps of an EtcdKeyRestore. The first rule that returns a plan wins.

The status records the phase Restoring before a pod that writes is created. In any earlier phase, it is therefore true
that no key was written.
"""

from collections.abc import Callable
from dataclasses import replace

from pydantic import ValidationError

from etcd_operator.api.key_restore import KeyRestorePhase, KeyRestorePreview, KeyRestoreResult
from etcd_operator.controllers.keyrestore.resources import PREVIEW_ACTIVITY, expiry_of
from etcd_operator.controllers.keyrestore.state import KeyRestorePlan, Observation, snapshot_name
from etcd_operator.core.apiserver.controllers import (
    advise_manual_restart,
    describe_restart,
    describe_survivors,
    restart_steps,
)
from etcd_operator.core.backup.encryption import identity_problem
from etcd_operator.core.backup.etcd_access import describe_missing
from etcd_operator.core.backup.key_restore_request import preview_pod_name, writer_pod_name
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.restorable import describe_inactivity, lifetime_of
from etcd_operator.core.backup.safety_snapshot import build_safety_snapshot, snapshot_recipients
from etcd_operator.core.backup.store_pod import STORE_CONTAINER, STORE_POD_POLL_SECONDS, delete_store_pod
from etcd_operator.core.helper.pod import mounts_claim
from etcd_operator.core.helper.protocol import ErrorCode, Failed, Succeeded
from etcd_operator.core.helper.status import helper_status
from etcd_operator.core.kube.managed_fields import field_set_at
from etcd_operator.core.kube.names import CONTROLLERS_STOPPED, RESTORE_FINALIZER
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem, count_of, list_names, sentences
from etcd_operator.core.steps import Create, Step, update_metadata

#: No watch reports the pods of a control plane.
_RESTART_POLL_SECONDS = 1.0
#: A source with one of these problems cannot be corrected, because `spec.from` is immutable.
_FINAL_SOURCE_REASONS = (
    RestoreReason.BACKUP_AMBIGUOUS,
    RestoreReason.BACKUP_FAILED,
    RestoreReason.POINT_NOT_RESTORABLE,
)
_K3S_MESSAGE = (
    "The garbage collector of k3s would delete restored objects, and restarting it would stop the whole server. Restart"
    " each k3s server with --disable-controller-manager, wait two minutes, and try again. Remove the flag afterward."
)


def cleanup_steps(observed: Observation) -> tuple[Step, ...]:
    """Stop the pods of a restore that has ended, and remove its finalizer.

    A pod that has its result remains as long as the EtcdKeyRestore, because its log lists the keys. A pod with a
    PVC does not, because it would keep that PVC from being deleted.
    """
    pods = observed.remaining_pods
    unwanted = [pod for pod in pods if mounts_claim(pod.spec) or not isinstance(helper_status(pod), Succeeded)]
    deletions = (step for pod in (*unwanted, observed.finished_search) for step in delete_store_pod(pod))
    return (*deletions, *update_metadata(observed.restore, finalizers={RESTORE_FINALIZER: False}))


def plan_key_restore(observed: Observation) -> KeyRestorePlan:
    """Return the plan for an unfinished restore."""
    plan = next(filter(None, (rule(observed) for rule in _RULES)), None) or _write_keys(observed)
    steps = (*observed.damage_marks, *delete_store_pod(observed.finished_search), *plan.steps)
    has_no_effect = plan.phase == "Failed" and current_phase(observed) != "Restoring"
    return replace(plan, steps=steps, warning=None if has_no_effect else _warn_about_controllers(observed))


def _warn_about_controllers(observed: Observation) -> str | None:
    preview = observed.preview
    if preview and preview.controllers == "Elected":
        return None
    restarted_at, survivors = observed.restore.status.restarted_at, None
    if restarted_at and current_phase(observed) == "Restoring":
        survivors = describe_survivors(observed.controllers, restarted_at, observed.at)
    return sentences(_advise_stopping_controllers(observed), survivors) or None


def _advise_stopping_controllers(observed: Observation) -> str | None:
    preview = observed.preview
    if preview is None or preview.api_server_prefix is None or preview.controllers == "Elected":
        return None
    return advise_manual_restart(observed.controllers, [preview.api_server_prefix])


def current_phase(observed: Observation) -> KeyRestorePhase:
    return observed.restore.status.phase or "Pending"


def _progress(phase: KeyRestorePhase, message: str, *steps: Step) -> KeyRestorePlan:
    return KeyRestorePlan(phase=phase, steps=steps, problem=Problem(reason=phase, message=message, transient=True))


def _fail(observed: Observation, reason: str, cause: str) -> KeyRestorePlan:
    outcome = "No key was written."
    if current_phase(observed) == "Restoring":
        log = _refer_to_log(observed, preview_pod_name(observed.restore), "the planned keys")
        outcome = sentences("Some keys may have been written.", log, "To continue, create another EtcdKeyRestore.")
        if observed.restore.spec.mode == "Replace":
            outcome += " Keep the clients of the prefix stopped until then."
            outcome += f" {_describe_previous_keys(observed)}"
    return KeyRestorePlan(phase="Failed", problem=Problem(reason=reason, message=sentences(cause, outcome)))


def _refer_to_log(observed: Observation, pod: str, keys: str) -> str | None:
    """Name the log of a pod, unless `cleanup_steps` deletes that pod because of the store's PVC."""
    source = observed.restore.status.source
    return None if source and source.location.store.volume else f"The log of pod {pod} lists {keys}."


def _has_safety_snapshot(observed: Observation) -> bool:
    return observed.snapshot is not None and not observed.snapshot.metadata.deletion_timestamp


def _describe_previous_keys(observed: Observation) -> str:
    name = snapshot_name(observed.restore)
    if _has_safety_snapshot(observed):
        return f"EtcdBackup {name} has the previous keys."
    return f"Unless its deletionPolicy was Delete, the store still has the previous keys in backup {name}."


def _report_outcome(observed: Observation) -> KeyRestorePlan | None:
    """Record what the pod has reported. This is first, because a finished restore must not be reported as expired."""
    outcome = observed.run.result if observed.run else None
    if isinstance(outcome, Failed) and not outcome.retryable and outcome.code != ErrorCode.DECRYPTION_KEY_MISSING:
        return _fail(observed, RestoreReason.REFUSED, outcome.message)
    if not isinstance(outcome, Succeeded):
        return None
    fields = outcome.result
    try:
        if "refusal" in fields:
            preview = KeyRestorePreview.model_validate(fields["preview"]) if "preview" in fields else None
            return replace(_fail(observed, RestoreReason.REFUSED, str(fields["refusal"])), preview=preview)
        if current_phase(observed) == "Previewing":
            return _ask_for_confirmation(observed, KeyRestorePreview.model_validate(fields.get("preview")))
        return _complete(observed, KeyRestoreResult.model_validate(fields.get("result")))
    except ValidationError:
        return _fail(observed, RestoreReason.REFUSED, "The pod reported no readable result. Check the agent's image.")


def _complete(observed: Observation, result: KeyRestoreResult) -> KeyRestorePlan:
    log = _refer_to_log(observed, writer_pod_name(observed.restore), "each key")
    message = sentences(f"Restored {count_of(result.keys, 'key')}.", log)
    if observed.restore.spec.mode == "Replace":
        message = (
            f"Restored the keys under {observed.restore.spec.keys.prefix}, except those with a lease. "
            f"You can start their clients. {_describe_previous_keys(observed)}"
        )
    if result.skipped:
        message += " Some objects were skipped because of new conflicts since the preview (status.result.skipped)."
    if result.deleted:
        message = sentences(
            f"Restored objects were deleted again: {list_names(result.deleted, limit=3)} (status.result.deleted).",
            message,
            "Check that their owners exist and that kube-controller-manager was stopped, and undelete them again.",
        )
        problem = Problem(reason=RestoreReason.DELETED_AGAIN, message=message)
        return KeyRestorePlan(phase="Failed", problem=problem, result=result)
    return replace(_progress("Completed", sentences(message, _warn_about_controllers(observed))), result=result)


def _check_still_confirmed(observed: Observation) -> KeyRestorePlan | None:
    """This precedes every rule that waits, because a pod can be writing meanwhile."""
    preview = observed.restore.status.preview
    if preview is None or current_phase(observed) not in ("Snapshotting", "Restarting", "Restoring"):
        return None
    if observed.restore.spec.confirm == preview.id:
        return None
    return _fail(observed, RestoreReason.CANCELED, "The confirmation in spec.confirm was withdrawn.")


def _check_same_data(observed: Observation) -> KeyRestorePlan | None:
    """A restore never waits for a cluster, because the user has not seen the data that it would get."""
    reference = observed.restore.spec.cluster_ref
    if observed.cluster is None:
        return _fail(observed, RestoreReason.CLUSTER_NOT_FOUND, describe_missing(reference))
    if observed.requested_cluster_id is None:
        return _fail(observed, RestoreReason.CLUSTER_NOT_READY, f"{reference} has never served clients.")
    if observed.current_cluster_id != observed.requested_cluster_id:
        cause = f"{reference} was created, restored or recovered after this restore was requested."
        return _fail(observed, RestoreReason.SUPERSEDED, cause)
    return None


def _check_writes_allowed(observed: Observation) -> KeyRestorePlan | None:
    """The preview only reads, so it needs no permission."""
    assert observed.cluster is not None
    if observed.cluster.allows_writes or observed.restore.spec.confirm is None:
        return None
    cause = f"{observed.restore.spec.cluster_ref} does not allow writes. Set its spec.allowUndelete, and try again."
    return _fail(observed, RestoreReason.CLUSTER_INACTIVE, cause)


def _check_expiry(observed: Observation) -> KeyRestorePlan | None:
    """A pod that is writing may finish. Its own deadline limits it, and it does not start to write after the expiry."""
    pod = observed.run.pod if observed.run and current_phase(observed) == "Restoring" else None
    is_running = pod is not None and not pod.is_terminating and pod.container(STORE_CONTAINER).running is not None
    if observed.at < expiry_of(observed.restore) or is_running:
        return None
    previous = observed.restore.status.message
    lifetime = lifetime_of(observed.restore.spec.expires_after, observed.restore.status.source)
    cause = sentences(
        f"The restore expired after {lifetime} (spec.expiresAfter).",
        f"Its last status was: {previous}" if previous and current_phase(observed) != "AwaitingConfirmation" else None,
    )
    return _fail(observed, RestoreReason.EXPIRED, cause)


def _check_cluster_active(observed: Observation) -> KeyRestorePlan | None:
    """Whoever resumes a cluster does not expect its keys to change."""
    assert observed.cluster is not None
    if (cluster := observed.cluster.managed) is None:
        return None
    confirmed_at = field_set_at(observed.restore.metadata, "spec", "confirm", now=observed.at)
    inactivity = describe_inactivity(cluster, confirmed_at if _is_newly_confirmed(observed) else None, observed.at)
    if inactivity is None and cluster.status.is_down_for_hibernation:
        inactivity = "had not resumed yet"
    if inactivity is None:
        return None
    cause = f"EtcdCluster {cluster.metadata.name} {inactivity}. Resume the cluster if necessary, and try again."
    return _fail(observed, RestoreReason.CLUSTER_INACTIVE, cause)


def _is_newly_confirmed(observed: Observation) -> bool:
    restore, preview = observed.restore, observed.restore.status.preview
    if preview is None or current_phase(observed) != "AwaitingConfirmation":
        return False
    return restore.spec.confirm == preview.id and restore.status.observed_generation != restore.metadata.generation


def _select_source(observed: Observation) -> KeyRestorePlan | None:
    source = observed.source
    if isinstance(source, Problem):
        if source.reason in _FINAL_SOURCE_REASONS:
            return KeyRestorePlan(phase="Failed", problem=source)
        return KeyRestorePlan(phase="Pending", problem=source, steps=observed.search.steps() if observed.search else ())
    assert source is not None
    if problem := identity_problem(source.location.stored_name, source.recipients or (), observed.identity):
        # No watch reports a change of the user's Secret.
        return KeyRestorePlan(
            phase=current_phase(observed), problem=replace(problem, requeue_after=STORE_POD_POLL_SECONDS)
        )
    return None


def _preview(observed: Observation) -> KeyRestorePlan | None:
    if observed.restore.status.preview:
        return None
    return _run_pod(observed, "Previewing", f"{PREVIEW_ACTIVITY}.")


def _wait_for_confirmation(observed: Observation) -> KeyRestorePlan | None:
    preview = observed.restore.status.preview
    assert preview is not None
    if observed.restore.spec.confirm == preview.id:
        return None
    return _ask_for_confirmation(observed, preview)


def _ask_for_confirmation(observed: Observation, preview: KeyRestorePreview) -> KeyRestorePlan:
    if preview.controllers == "Embedded" and not any(group.is_restartable for group in observed.controllers):
        return replace(_fail(observed, RestoreReason.REFUSED, _K3S_MESSAGE), preview=preview)
    creations = sum(counts.create for counts in preview.resources)
    losses = sum(counts.overwrite + counts.delete for counts in preview.resources)
    confirm = observed.restore.spec.confirm
    changes = f"create {count_of(creations, 'key')}" + (f", and overwrite or delete {losses}" if losses else "")
    message = sentences(
        f"The restore will {changes}.",
        f"Review status.preview, or the full list in the log of pod {preview_pod_name(observed.restore)}.",
        *preview.warnings,
        _warn_about_controllers(observed),
        "spec.confirm does not match this preview." if confirm not in (None, preview.id) else None,
        f"To write the keys, set spec.confirm to {preview.id} before {timestamp(expiry_of(observed.restore))}.",
    )
    return replace(_progress("AwaitingConfirmation", message), preview=preview)


def _ask_to_stop_controllers(observed: Observation) -> KeyRestorePlan | None:
    """Once the restart has begun, a selector can briefly match no pod, which must not raise the question."""
    metadata, preview = observed.restore.metadata, observed.restore.status.preview
    assert preview is not None
    advice, has_begun = _advise_stopping_controllers(observed), current_phase(observed) in ("Restarting", "Restoring")
    if advice is None or has_begun or metadata.annotations.get(CONTROLLERS_STOPPED) == preview.id:
        return None
    message = (
        f"{advice} When it is stopped, run 'kubectl annotate etcdkeyrestore {metadata.name} -n {metadata.namespace} "
        f"--overwrite {CONTROLLERS_STOPPED}={preview.id}'."
    )
    problem = Problem(reason=RestoreReason.CONTROLLERS_NOT_RESTARTED, message=message)
    return KeyRestorePlan(phase="AwaitingConfirmation", problem=problem)


def _ensure_safety_snapshot(observed: Observation) -> KeyRestorePlan | None:
    restore, snapshot, name = observed.restore, observed.snapshot, snapshot_name(observed.restore)
    if restore.spec.mode != "Replace":
        return None
    assert restore.status.source is not None
    assert restore.status.preview is not None
    if current_phase(observed) == "Restoring" and not _has_safety_snapshot(observed):
        # A new snapshot would lack the keys that are already replaced.
        return _fail(observed, RestoreReason.SNAPSHOT_FAILED, "The safety snapshot was deleted.")
    message = f"Backing up the current data to EtcdBackup {name}."
    if snapshot is None:
        recipients = snapshot_recipients(
            observed.schedule_recipients, restore.status.source.recipients, observed.identity
        )
        manifest = build_safety_snapshot(name, restore, restore.status.source.location.store, recipients)
        return _progress("Snapshotting", message, Create(manifest=manifest, may_exist=True))
    if snapshot.status.phase not in ("Completed", "Failed"):
        return _progress("Snapshotting", sentences(message, snapshot.status.message))
    if snapshot.status.phase == "Failed":
        cause = sentences("Cannot take the safety snapshot.", snapshot.status.message)
        return _fail(observed, RestoreReason.SNAPSHOT_FAILED, cause)
    is_complete = (snapshot.status.revision or 0) >= restore.status.preview.revision
    if (
        not is_complete
        or snapshot.status.cluster_id != observed.requested_cluster_id
        or snapshot.status.warning == "Corrupt"
    ):
        cause = f"The safety snapshot {name} may lack current keys, because it is from an outdated or corrupt member."
        return _fail(observed, RestoreReason.SNAPSHOT_FAILED, cause)
    return None


def _restart_controllers(observed: Observation) -> KeyRestorePlan | None:
    """Record the time, and then replace the controllers' pods from before it."""
    restarted_at = observed.restore.status.restarted_at
    steps = restart_steps(observed.controllers, restarted_at or observed.at, observed.at)
    waiting = describe_restart(observed.controllers, restarted_at or observed.at, observed.at)
    if current_phase(observed) == "Restoring" or not (steps or waiting):
        return None
    message = waiting or "Restarting the controllers."
    problem = Problem(reason="Restarting", message=message, transient=True, requeue_after=_RESTART_POLL_SECONDS)
    return KeyRestorePlan(phase="Restarting", problem=problem, steps=steps if restarted_at else ())


def _write_keys(observed: Observation) -> KeyRestorePlan:
    """The finalizer stops the pod of a deleted restore. The garbage collector can be slow, or told to orphan it."""
    plan = _run_pod(observed, "Restoring", "Starting the pod that writes the keys.")
    if not plan.steps:
        return plan
    return replace(plan, steps=(*update_metadata(observed.restore, finalizers={RESTORE_FINALIZER: True}), *plan.steps))


def _run_pod(observed: Observation, phase: KeyRestorePhase, message: str) -> KeyRestorePlan:
    """Record the phase, and then run its pod."""
    assert observed.cluster is not None
    run, managed = observed.run, observed.cluster.managed
    has_pod, has_address = bool(run and run.pod), bool(observed.cluster.access.client)
    if managed and not has_pod and (managed.status.phase in ("Restoring", "Recovering") or not has_address):
        waiting = sentences(f"Waiting for {observed.cluster.reference}.", managed.status.message)
        problem = Problem(reason=RestoreReason.CLUSTER_NOT_READY, message=waiting, transient=True)
        return KeyRestorePlan(phase=current_phase(observed), problem=problem)
    if run is None or current_phase(observed) != phase:
        return _progress(phase, message)
    cause = run.describe_problem(observed.at)
    if cause:
        message = sentences(f"Pod {run.task.name} has not succeeded yet, and will try again.", cause)
    else:
        message = run.describe_progress(observed.at) or message
    problem = Problem(reason=phase, message=message, transient=not cause, requeue_after=run.poll_seconds)
    return KeyRestorePlan(phase=phase, problem=problem, steps=run.steps())


_RULES: tuple[Callable[[Observation], KeyRestorePlan | None], ...] = (
    _report_outcome,
    _check_still_confirmed,
    _check_same_data,
    _check_writes_allowed,
    _check_expiry,
    _check_cluster_active,
    _select_source,
    _preview,
    _wait_for_confirmation,
    _ask_to_stop_controllers,
    _ensure_safety_snapshot,
    _restart_controllers,
)
