"""The events of an EtcdCluster: the story of each change, told once.

Pure. Judged from the status that stood and the one that follows, so that a restart of the operator tells nothing
twice.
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
    """What is done about a cluster that clients use, one event a step; making one is told by its conditions."""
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
                told = f"disarming the alarm {step.alarm.kind} of member {step.member}: {step.reason}"
                events.append(_tale("DisarmingAlarm", told))
            case Defragment():
                events.append(_tale("Defragmenting", f"defragmenting {step.member}: {step.reason}"))
            case FillLog():
                told = f"putting {step.entries} entries without effect into the log: {step.reason}"
                events.append(_tale("SavingSnapshots", told))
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
    """What changed between two statuses, as far as a person would want to be told."""
    old = {condition.type: condition for condition in (before.conditions if before else ())}
    events = [_told(old.get(new.type), new) for new in after.conditions]
    return [event for event in (*events, _beginning(before, after)) if event is not None]


def _beginning(before: EtcdClusterStatus | None, after: EtcdClusterStatus) -> Event | None:
    """An etcd that runs, and not with the backup that it was to begin with."""
    told, stood = after.restore, before.restore if before else None
    if told is None or after.bootstrap is None or (told.id, told.state) != (BOOTSTRAP, "Failed"):
        return None
    known = stood is not None and (stood.id, stood.state) == (told.id, told.state)
    return None if known else Event(type="Warning", reason="BackupNotRestored", message=told.message)


def _told(old: Condition | None, new: Condition) -> Event | None:
    if old is not None and (old.status, old.reason) == (new.status, new.reason):
        return None
    match new.type, new.status:
        case "Available", "True":
            return Event(type="Normal", reason="Available", message=new.message)
        case "Available", _:
            begins = old is None or new.reason in {"Bootstrapping", "Publishing", "Starting"}
            return Event(type="Normal" if begins else "Warning", reason=new.reason, message=new.message)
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
