"""Derives Kubernetes events from plan steps and status changes.

Status events result from comparing the stored status with the new one, so an operator restart does not repeat them.
"""

from dataclasses import dataclass
from typing import Literal

from etcd_operator.api import Condition, EtcdClusterStatus
from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Annotate,
    Apply,
    Defragment,
    Delete,
    Deliver,
    DisarmAlarm,
    FillLog,
    IssueAuthority,
    IssueLeaf,
    MoveLeader,
    Operation,
    Plan,
    PromoteMember,
    RecordBootstrap,
    RemoveMember,
    RetainVolume,
    SetOwner,
    TakeBack,
)
from etcd_operator.controllers.cluster.resources.restore_records import BOOTSTRAP


@dataclass(frozen=True, kw_only=True, slots=True)
class Event:
    """One event about the EtcdCluster."""

    type: Literal["Normal", "Warning"]
    reason: str
    message: str


def tales_of_steps(plan: Plan, *, published: bool) -> list[Event]:
    """Return at most one event per step. Routine writes before the cluster is `published` produce none."""
    events = []
    for step in plan.steps:
        match step:
            case RecordBootstrap():
                events.append(_tale("Bootstrapped", step.reason))
            case Delete():
                events.append(_tale("Deleting", f"deleting {step.kind} {step.name}: {step.reason}"))
            case Apply() if plan.operation is Operation.QUORUM_RECOVERY:
                events.append(Event(type="Warning", reason="Rebuilding", message=step.reason))
            case Apply() if plan.operation is Operation.RESTORE:
                events.append(_tale("Restoring", step.reason))
            case Apply() if plan.operation is Operation.DELETE_OLD_DATA:
                events.append(_tale("DeletingOldData", step.reason))
            case Apply() if published or plan.operation is Operation.RESTART_BOOTSTRAP:
                events.append(_tale("Applying", step.reason))
            case IssueAuthority() | IssueLeaf() if published:
                events.append(_tale("IssuingCertificate", step.reason))
            case Deliver():
                events.append(_tale("DeliveringSecret", step.reason))
            case TakeBack():
                namespace, name = step.spot
                events.append(
                    _tale("TakingSecretBack", f"deleting Secret {name} in namespace {namespace}: {step.reason}")
                )
            case AddMember():
                events.append(_tale("AddingMember", f"adding {step.member} as a learner: {step.reason}"))
            case RemoveMember():
                events.append(_tale("RemovingMember", f"removing member {step.member} from etcd: {step.reason}"))
            case PromoteMember():
                events.append(_tale("PromotingMember", f"learner {step.member} becomes a voter: {step.reason}"))
            case MoveLeader():
                events.append(_tale("MovingLeader", f"{step.member} is to lead: {step.reason}"))
            case DisarmAlarm():
                message = f"disarming the alarm {step.alarm.kind} of member {step.member}: {step.reason}"
                events.append(_tale("DisarmingAlarm", message))
            case Defragment():
                events.append(_tale("Defragmenting", f"defragmenting {step.member}: {step.reason}"))
            case FillLog():
                message = f"putting {step.entries} entries without effect into the log: {step.reason}"
                events.append(_tale("SavingSnapshots", message))
            case RetainVolume():
                events.append(
                    _tale("KeepingVolume", f"PersistentVolume {step.volume} outlives its claim: {step.reason}")
                )
            case SetOwner():
                events.append(_tale("Applying", f"PersistentVolumeClaim {step.claim}: {step.reason}"))
            case Annotate() if plan.operation is Operation.RETIRE_VOLUMES:
                events.append(_tale("KeepingVolume", f"PersistentVolumeClaim {step.name}: {step.reason}"))
            case Annotate() if step.kind == "Pod" and step.labels:
                events.append(_tale("Applying", f"Pod {step.name}: {step.reason}"))
    return events


def _tale(reason: str, message: str) -> Event:
    return Event(type="Normal", reason=reason, message=message)


def tales_of_status(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> list[Event]:
    """Return events for the significant changes between two statuses."""
    old = {condition.type: condition for condition in (before.conditions if before else ())}
    events = [_told(old.get(new.type), new) for new in after.conditions]
    return [event for event in (*events, _beginning(before, after)) if event is not None]


def _beginning(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> Event | None:
    """Warn once if the cluster runs without the backup that `spec.bootstrap.from` requested."""
    restore, previous = after.restore, before.restore if before else None
    if restore is None or after.bootstrap is None or (restore.id, restore.state) != (BOOTSTRAP, "Failed"):
        return None
    is_reported = previous is not None and (previous.id, previous.state) == (restore.id, restore.state)
    return None if is_reported else Event(type="Warning", reason="BackupNotRestored", message=restore.message)


def _told(old: Condition | None, new: Condition) -> Event | None:
    if old is not None and (old.status, old.reason) == (new.status, new.reason):
        return None
    match new.type, new.status:
        case "Available", "True":
            return Event(type="Normal", reason="Available", message=new.message)
        case "Available", _:
            is_startup = old is None or new.reason in {"Bootstrapping", "Publishing", "Starting"}
            return Event(type="Normal" if is_startup else "Warning", reason=new.reason, message=new.message)
        case "Degraded", "True":
            return Event(type="Warning", reason=new.reason, message=new.message)
        case "Degraded", "False" if new.reason in {"NodeShared", "NearlyFull"} or (
            old is not None and old.status == "True"
        ):
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Progressing", "True" if new.reason == "GrowingVolumes":
            return Event(type="Normal", reason=new.reason, message=new.message)
        case "Progressing", "False" if new.reason not in {"AsSpecified", "Paused"}:
            return Event(type="Warning", reason=new.reason, message=new.message)
    return None
