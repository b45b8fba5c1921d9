"""Derives Kubernetes events from plan steps and status changes.

Status events result from comparing the stored status with the new one, so an operator restart does not repeat them.
"""

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.reasons import EXPECTED_OUTAGE_REASONS, Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common import steps
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.order import OPERATIONS
from etcd_operator.core.backup.lineage import cluster_timeline_id
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.problem import sentences


def events_for_steps(plan: Plan, *, published: bool) -> list[Event]:
    """Return at most one event per step. Routine writes produce no event until clients have access (`published`)."""
    events = (_step_event(step, plan.operation, published=published) for step in plan.steps)
    return [event for event in events if event is not None]


def _step_event(step: steps.Step, operation: OperationName | None, *, published: bool) -> Event | None:
    def normal(reason: str, action: str = "") -> Event:
        return Event(type="Normal", reason=reason, message=sentences(action, step.reason))

    match step:
        case steps.Annotate() if operation is OperationName.MEMBERSHIP_CHANGE:
            return normal("RetainingVolume", f"Retaining PersistentVolumeClaim {step.name}.")
        case _ if steps.is_bookkeeping(step):
            return None
        case steps.RecordBootstrap():
            return normal("Bootstrapped")
        case steps.RequestCertificate():
            return normal("RequestingCertificate")
        case steps.Delete() if operation is not OperationName.CERTIFICATES:
            return normal("Deleting", f"Deleting {step.kind} {step.name}.")
        case steps.Apply() if operation is OperationName.RECOVERY:
            return Event(type="Warning", reason=Reason.RECOVERING_QUORUM, message=step.reason)
        case steps.Apply() if operation is OperationName.RESTORE:
            return normal(Reason.RESTORING)
        case steps.Apply() if operation is OperationName.CLEANUP:
            return normal("DeletingOldData")
        case steps.Apply() if published or operation is OperationName.BOOTSTRAP:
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
    return None


def events_for_status_change(before: EtcdClusterStatus, after: EtcdClusterStatus) -> list[Event]:
    """Return events for the significant changes between two statuses."""
    old = {condition.type: condition for condition in before.conditions}
    events = [event for new in after.conditions if (event := _condition_event(old.get(new.type), new))]
    return events + [event for operation in OPERATIONS for event in operation.events(before, after)]


def events_for_new_timeline(cause: str, before: EtcdClusterStatus, after: EtcdClusterStatus) -> list[Event]:
    """Report a new timeline once. `cause` is `AppliedCluster.new_timeline_cause`."""
    if not cause or cluster_timeline_id(before) == cluster_timeline_id(after):
        return []
    message = (
        f"{cause} Backups continue in the new timeline {cluster_timeline_id(after)}. If writes were lost, restore "
        "an earlier backup, or else restart the clients that watch etcd, such as API servers."
    )
    return [Event(type="Warning", reason="TimelineStarted", message=message)]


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
            is_expected = old is None or new.reason in EXPECTED_OUTAGE_REASONS
            return Event(type="Normal" if is_expected else "Warning", reason=new.reason, message=new.message)
        case "Degraded", _ if new.reason == Reason.MEMBERS_INCOMPLETE:  # Every scale-up passes through this state.
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Degraded", _ if new.status == "True" or new.reason == Reason.SLOW_DISK:
            return Event(type="Warning", reason=new.reason, message=new.message)
        case "Degraded", "False" if new.reason in {Reason.MEMBERS_COLOCATED, Reason.QUOTA_NEARLY_FULL} or (
            old is not None and old.status == "True"
        ):
            return Event(type="Normal", reason=new.reason, message=new.message or "The cluster is no longer degraded.")
        case "UpToDate", "False":
            is_failure = new.reason == Reason.ROLLOUT_FAILED
            return Event(type="Warning" if is_failure else "Normal", reason=new.reason, message=new.message)
        case "UpToDate", "True" if old is not None and old.status == "False":
            return Event(type="Normal", reason=new.reason, message="No pod has to restart for an operator upgrade.")
        case "Progressing", "True" if new.reason == Reason.CHANGING_VOLUMES:
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Progressing", "False" if new.reason not in {Reason.RECONCILED, Reason.PAUSED, *EXPECTED_OUTAGE_REASONS}:
            return Event(type="Warning", reason=new.reason, message=new.message)
    return None
