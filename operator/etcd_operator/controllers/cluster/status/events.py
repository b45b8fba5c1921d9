"""Derives Kubernetes events from plan steps and status changes.

Status events result from comparing the stored status with the new one, so an operator restart does not repeat them.
"""

from typing import Literal

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.defragmentation import DefragmentationStatus
from etcd_operator.api.cluster.reasons import HIBERNATION_REASONS, Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common import steps
from etcd_operator.controllers.cluster.operations.common.steps import Operation, Plan
from etcd_operator.controllers.cluster.resources.records import BOOTSTRAP_REQUEST_ID
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.problem import sentences


def events_for_steps(plan: Plan, *, published: bool) -> list[Event]:
    """Return at most one event per step. Routine writes produce no event until clients have access (`published`)."""
    events = (_step_event(step, plan.operation, published=published) for step in plan.steps)
    return [event for event in events if event is not None]


def _step_event(step: steps.Step, operation: Operation | None, *, published: bool) -> Event | None:
    def normal(reason: str, action: str = "") -> Event:
        return Event(type="Normal", reason=reason, message=sentences(action, step.reason))

    match step:
        case steps.RecordBootstrap():
            return normal("Bootstrapped")
        case steps.RequestCertificate():
            return normal("RequestingCertificate")
        case steps.Delete() if operation is not Operation.REQUEST_CERTIFICATES:
            return normal("Deleting", f"Deleting {step.kind} {step.name}.")
        case steps.Apply() if operation is Operation.QUORUM_RECOVERY:
            return Event(type="Warning", reason=Reason.RECOVERING_QUORUM, message=step.reason)
        case steps.Apply() if operation is Operation.RESTORE:
            return normal(Reason.RESTORING)
        case steps.Apply() if operation is Operation.DELETE_OLD_DATA:
            return normal("DeletingOldData")
        case steps.Apply() if published or operation is Operation.RESTART_BOOTSTRAP:
            return normal("Applying")
        case steps.IssueCA() | steps.IssueLeaf() if published:
            return normal("IssuingCertificate")
        case steps.CopySecret():
            return normal("CopyingSecret")
        case steps.DeleteCopy(target=(namespace, name)):
            return normal("DeletingSecretCopy", f"Deleting Secret {name} in namespace {namespace}.")
        case steps.AddMember():
            return normal("AddingMember", f"Adding {step.member} as a learner.")
        case steps.RemoveMember():
            return normal("RemovingMember", f"Removing member {step.member} from etcd.")
        case steps.PromoteMember():
            return normal("PromotingMember", f"Promoting learner {step.member} to a voter.")
        case steps.MoveLeader():
            return normal("MovingLeader", f"Transferring leadership to {step.member}.")
        case steps.DisarmAlarm():
            return normal("DisarmingAlarm", f"Disarming the {step.alarm.kind} alarm of member {step.member}.")
        case steps.ChangeAuth():
            return normal("UpdatingUsers")
        case steps.FillLog():
            return normal("SavingSnapshots", f"Appending {step.entries} no-op entries to the Raft log.")
        case steps.EnableDowngrade():
            return normal("EnablingDowngrade", f"Enabling the downgrade to {step.version} in etcd.")
        case steps.CancelDowngrade():
            return normal("DisablingDowngrade", "Disabling the downgrade in etcd.")
        case steps.RetainVolume():
            return normal("RetainingVolume", f"Setting the reclaim policy of PersistentVolume {step.volume} to Retain.")
        case steps.Annotate() if operation is Operation.RETIRE_VOLUMES:
            return normal("RetainingVolume", f"Retaining PersistentVolumeClaim {step.name}.")
        case steps.Annotate() if step.kind == "Pod" and step.labels:
            return normal("Applying", f"Updating the labels of Pod {step.name}.")
    return None


def events_for_status_change(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> list[Event]:
    """Return events for the significant changes between two statuses."""
    old = {condition.type: condition for condition in (before.conditions if before else ())}
    events = [_condition_event(old.get(new.type), new) for new in after.conditions]
    events += [_backup_not_restored_event(before, after), _forced_rotation_event(before, after)]
    events.append(_defragmentation_event(before.defragmentation if before else None, after.defragmentation))
    return [event for event in events if event is not None]


def _defragmentation_event(before: DefragmentationStatus | None, after: DefragmentationStatus | None) -> Event | None:
    """Report that a defragmentation has to wait, has moved on to the next member, or has ended."""
    before, after = before or DefragmentationStatus(), after or DefragmentationStatus()
    run, previous = after.run, before.run
    if run is None or run == previous:
        if after.waiting_for and not before.waiting_for:
            return Event(type="Normal", reason="DefragmentationPending", message=after.waiting_for)
        return None
    if run.phase != "Running":
        type_: Literal["Normal", "Warning"] = "Warning" if run.phase == "Failed" else "Normal"
        return Event(type=type_, reason=f"Defragmentation{run.phase}", message=run.message)
    if run.current_member and run.current_member != (previous.current_member if previous else None):
        return Event(type="Normal", reason=Reason.DEFRAGMENTING, message=run.message)
    return None


def _forced_rotation_event(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> Event | None:
    """Warn once when a client CA rotation stops waiting for bindings."""
    rotation, previous = after.client_ca_rotation, before.client_ca_rotation if before else None
    if rotation is None or not rotation.forced or (previous is not None and previous.forced):
        return None
    message = "The client CA rotation no longer waits for bound API servers."
    if rotation.outdated_bindings:
        message += (
            f" The API servers of ApiServerBinding {', '.join(rotation.outdated_bindings)} lose access until they "
            "restart."
        )
    return Event(type="Warning", reason="CARotationForced", message=message)


def _backup_not_restored_event(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> Event | None:
    """Warn once if the cluster runs without the backup that `spec.bootstrap.from` requested."""
    restore, previous = after.restore, before.restore if before else None
    if restore is None or after.bootstrap is None or (restore.id, restore.phase) != (BOOTSTRAP_REQUEST_ID, "Failed"):
        return None
    is_reported = previous is not None and (previous.id, previous.phase) == (restore.id, restore.phase)
    return None if is_reported else Event(type="Warning", reason="BackupNotRestored", message=restore.message)


def _condition_event(old: Condition | None, new: Condition) -> Event | None:
    if new.type in ("SpecWarning", "DeletionBlocked"):  # One reason covers several causes, which the message names.
        is_new = old is None or old.message != new.message
        return Event(type="Warning", reason=new.reason, message=new.message) if is_new else None
    if old is not None and (old.status, old.reason) == (new.status, new.reason):
        return None
    match new.type, new.status:
        case "Available", "True":
            return Event(type="Normal", reason="Available", message=new.message)
        case "Available", _:
            is_expected = old is None or new.reason in {
                Reason.BOOTSTRAPPING,
                Reason.CREATING_CLIENT_ACCESS,
                Reason.STARTING,
                *HIBERNATION_REASONS,
            }
            return Event(type="Normal" if is_expected else "Warning", reason=new.reason, message=new.message)
        case "Degraded", "True":
            return Event(type="Warning", reason=new.reason, message=new.message)
        case "Degraded", "False" if new.reason in {Reason.MEMBERS_COLOCATED, Reason.QUOTA_NEARLY_FULL} or (
            old is not None and old.status == "True"
        ):
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "UpToDate", "False":
            is_failure = new.reason == Reason.ROLLOUT_FAILED
            return Event(type="Warning" if is_failure else "Normal", reason=new.reason, message=new.message)
        case "UpToDate", "True" if old is not None and old.status == "False":
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Progressing", "True" if new.reason == Reason.EXPANDING_VOLUMES:
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Progressing", "False" if new.reason not in {Reason.RECONCILED, Reason.PAUSED, Reason.HIBERNATED}:
            return Event(type="Warning", reason=new.reason, message=new.message)
    return None
