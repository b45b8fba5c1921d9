"""What a restore needs next, judged from one observation.

Pure. The first rule that speaks wins. Whatever a crash left half done shows on the EtcdCluster: its annotation is the
request, its status what became of it. What speaks against a restore is looked for before it is asked for; from then on
the EtcdCluster has the word.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta

from etcd_operator.api import DEFAULT_VERSION, RESTORE_OVER, Condition, EtcdCluster, RestoreRequest, RestoreSource
from etcd_operator.controllers.restore.state import (
    ALREADY_FINISHED,
    CANNOT_BEGIN,
    CANNOT_ROLL_BACK,
    OVERTAKEN,
    ROLLBACK_SKIPPED,
    Observation,
    Snapshot,
    is_marked_finished,
)
from etcd_operator.core.backup.restorable import Obstacle, request_for, version_problem
from etcd_operator.core.backup.restore_history import ABANDONED_SUFFIX, request_key
from etcd_operator.core.etcd.options import minor
from etcd_operator.core.kube.names import COPIED_DATA, NO_SPACE, RECORD_UNREADABLE

#: For so long clients cannot write to an etcd that is down.
UNAVAILABLE = timedelta(seconds=30)
#: How long a safety snapshot may save nothing before a person is asked to look; it waits 20 s for a quorum by itself.
BEGINS_WITHIN = timedelta(seconds=45)


@dataclass(frozen=True, slots=True)
class Follow:
    """Nothing is to be done here but to tell how far the EtcdCluster is."""


@dataclass(frozen=True, slots=True)
class TakeSnapshot:
    """Back up what the etcd has now, under this name."""

    name: str


@dataclass(frozen=True, slots=True)
class Ask:
    """Ask the EtcdCluster for a restore, or for the way back; without: why there was no safety snapshot."""

    request: RestoreRequest
    without: str = ""


@dataclass(frozen=True, slots=True)
class CreateCluster:
    """Create the EtcdCluster that is to begin with the backup."""

    source: RestoreSource


@dataclass(frozen=True, slots=True)
class Withdraw:
    """Take back what the EtcdCluster is asked for."""


Move = Follow | TakeSnapshot | Ask | CreateCluster | Withdraw | Obstacle
Rule = Callable[[Observation], Move | None]


def move(observed: Observation) -> Move:
    """The next step, or what is in its way."""
    for rule in _NEW if observed.restore.spec.new_cluster else _IN_PLACE:
        if found := rule(observed):
            return found
    return Follow()


def _skip_finished_request(observed: Observation) -> Move | None:
    """Skip a request that finished before this object was created."""
    outcome = _recorded_outcome(observed)
    if not outcome or _has_started(observed):
        return None
    message = (
        f"Skipped: an EtcdRestore with this name and backup {outcome} earlier. No data was changed. "
        "To restore again, create an EtcdRestore with a different name."
    )
    reason = ALREADY_FINISHED
    if observed.restore.spec.rollback:
        reason = ROLLBACK_SKIPPED
        message += " To request a rollback, recreate this object without spec.rollback, then set spec.rollback to true."
    return Obstacle(
        reason=reason, summary=f"Skipped: {outcome} earlier; use a new name to run it again", message=message
    )


def _recorded_outcome(observed: Observation) -> str:
    """Describe how this request ended, or return an empty string if nothing records its end."""
    request_id = observed.restore.request_id
    history = (observed.cluster.status.restore_history if observed.cluster else None) or ()
    if request_key(request_id, rollback=True) in history:
        return "was rolled back"
    if request_id in history:
        return "ran"
    if request_id + ABANDONED_SUFFIX in history:
        return "failed or was canceled"
    return "finished" if is_marked_finished(observed.restore) else ""


def _has_started(observed: Observation) -> bool:
    """Return whether this object has submitted its request or reported an outcome."""
    status = observed.restore.status
    if observed.request or status.completed_at or status.state in RESTORE_OVER:
        return True
    if observed.restore.spec.new_cluster:
        return status.state is not None and observed.cluster is not None and observed.cluster.status.restore is not None
    return status.state == "RollingBack"


def _without_cluster(observed: Observation) -> Move | None:
    if observed.cluster is not None:
        return None
    name = observed.cluster_name
    message = f"there is no EtcdCluster {name} in this namespace; create it, or have spec.newCluster create one"
    return Obstacle(reason="ClusterNotFound", summary=f"No EtcdCluster {name}", message=message)


def _cluster_blocked(observed: Observation) -> Move | None:
    """Wait while the cluster cannot use its records. Its restore status and history may be outdated then."""
    if observed.request and observed.request.rollback != observed.restore.spec.rollback:
        return None  # A canceled request must be withdrawn before the cluster resumes.
    for condition in observed.cluster.status.conditions if observed.cluster else ():
        if condition.reason in (RECORD_UNREADABLE, COPIED_DATA):
            summary = f"EtcdCluster {observed.cluster_name} is blocked: {condition.reason}"
            return Obstacle(reason=condition.reason, summary=summary, message=condition.message)
    return None


def _turn_of_another(observed: Observation) -> Move | None:
    """One restore at a time: the annotation has room for one, and data would come and go under people's hands."""
    if not observed.holder or (observed.request and not observed.restore.spec.rollback):
        return None
    message = (
        f"EtcdCluster {observed.cluster_name} is being restored by {observed.holder}; delete this one if that is enough"
    )
    return Obstacle(reason="OtherRestore", summary=f"Waiting for {observed.holder}", message=message, waits=True)


def _way_back(observed: Observation) -> Move | None:
    """Whether there is anything to go back to, the EtcdCluster knows: it may be changing just now.

    Called off, it leaves what was written since the restore, unless the members have changed already.
    """
    if not observed.restore.spec.rollback:
        return Withdraw() if observed.request and observed.request.rollback else None
    if observed.request and observed.request.rollback:
        return _refused(observed) or Follow()
    if observed.request or observed.progress or observed.restore.status.state in RESTORE_OVER:
        return Ask(RestoreRequest(id=observed.id, rollback=True))
    message = "nothing was restored, and nothing is while spec.rollback is true"
    return Obstacle(reason="Withdrawn", summary="Withdrawn: nothing was restored", message=message)


def _refused(observed: Observation) -> Move | None:
    """What the EtcdCluster has against a rollback; a failure that is told already was the restore's own."""
    told = " ".join(each.message for each in observed.restore.status.conditions)
    if observed.progress is None or observed.progress.state != "Failed" or observed.progress.message in told:
        return None
    message = observed.progress.message
    if observed.snapshot and observed.snapshot.state == "Good":
        message += (
            f"; EtcdBackup {observed.snapshot.name} has what there was before, and another EtcdRestore brings it back"
        )
    return Obstacle(reason=CANNOT_ROLL_BACK, summary="Cannot be rolled back", message=message)


def _under_way(observed: Observation) -> Move | None:
    return Follow() if observed.progress or observed.request else None


def _without_backup(observed: Observation) -> Move | None:
    return observed.source if isinstance(observed.source, Obstacle) else None


def _not_founded(observed: Observation) -> Move | None:
    """An etcd that still bootstraps has no data to keep, and no members to ask."""
    assert observed.cluster is not None
    if observed.cluster.status.bootstrap:
        return None
    message = f"EtcdCluster {observed.cluster_name} has no etcd yet; the restore begins when it is founded"
    if observed.cluster.spec.bootstrap.from_:
        message += "; that is with the backup of its own spec.bootstrap.from, which can still be corrected"
    return Obstacle(reason="NotFounded", summary="Waiting for the etcd", message=message, waits=True)


def _other_version(observed: Observation) -> Move | None:
    """etcd reads what its own minor version wrote, or the one before."""
    found = observed.source.etcd_version if isinstance(observed.source, RestoreSource) else None
    try:
        problem = version_problem(
            found or "", _version(observed)
        )  # what is not known, the program that fetches it learns
    except ValueError:  # spec.newCluster may say anything; what is no version the API server refuses, and says why
        return None
    if not problem:
        return None
    return Obstacle(reason="OtherVersion", summary=f"Backup of etcd {minor(found or '')}", message=problem)


def _version(observed: Observation) -> str:
    if new := observed.restore.spec.new_cluster:
        return str(new.spec.get("version") or DEFAULT_VERSION)
    assert observed.cluster is not None
    return observed.cluster.status.version or observed.cluster.spec.version


def _not_told(observed: Observation) -> Move | None:
    """First the status tells which backup it is: whatever happens, it stays that one."""
    if observed.restore.status.source:
        return None
    assert isinstance(observed.source, RestoreSource)
    message = f"backup {observed.source.location.name} was chosen"
    return Obstacle(reason="BackupChosen", summary="Begins", message=message, waits=True)


def _safety_snapshot(observed: Observation) -> Move | None:
    """What the etcd has now is backed up first; an answer that is not known is waited for."""
    assert observed.cluster is not None
    if not observed.restore.spec.safety_snapshot:
        return None
    if observed.snapshot is None:
        return _begin_snapshot(observed, observed.cluster)
    name, told = observed.snapshot.name, observed.snapshot.message
    match observed.snapshot.state:
        case "Good":
            return None
        case "Running":
            return _awaited(observed, observed.snapshot)
        case "Failed" if _is_down(observed, observed.cluster):
            return None
        case "Failed":
            again = f"delete EtcdBackup {name} to try again"
            message = f"what the etcd has now could not be backed up: {name}: {told}; {again}, or {_GO_ON}"
            return Obstacle(reason="SnapshotFailed", summary="The safety snapshot failed", message=message)


def _awaited(observed: Observation, snapshot: Snapshot) -> Obstacle:
    """One that gets nowhere is told with its cause, and with the way around it."""
    told = snapshotting(snapshot.name, snapshot.message)
    if snapshot.idle is None:
        return told
    since, why = snapshot.idle
    if (left := (since + BEGINS_WITHIN - observed.at).total_seconds()) > 0:
        return replace(told, again=left)
    return replace(told, waits=False, message=f"EtcdBackup {snapshot.name} gets nowhere: {why}; mend that, or {_GO_ON}")


def snapshotting(name: str, told: str) -> Obstacle:
    """The safety snapshot of that name is being made; told: how far it is."""
    message = f"what the etcd has now is backed up first, as {name}: {told}"
    return Obstacle(reason="Snapshotting", summary=f"Safety snapshot: {told}", message=message, waits=True)


_GO_ON = "set spec.safetySnapshot: false to restore without it (its volumes keep their data all the same)"


def _begin_snapshot(observed: Observation, cluster: EtcdCluster) -> Move | None:
    """Without a quorum a single member that answers still has what can be saved."""
    available = _available(cluster)
    readable = available is not None and (available.status == "True" or available.reason == NO_SPACE)
    answering = any(member.version for member in cluster.status.members)
    if readable or (answering and _is_down(observed, cluster)):
        return TakeSnapshot(observed.snapshot_name)
    if _is_down(observed, cluster):
        return None
    message = f"whether EtcdCluster {cluster.metadata.name} can still be backed up is not known yet; {_GO_ON}"
    return Obstacle(
        reason="AvailabilityUnknown", summary="Waiting for the etcd to answer", message=message, waits=True, again=5.0
    )


def _is_down(observed: Observation, cluster: EtcdCluster) -> bool:
    """Whether clients cannot write, and not just for a moment, nor just for want of room."""
    found = _available(cluster)
    if found is None or found.status != "False" or found.reason == NO_SPACE:
        return False
    return observed.at - found.last_transition_time >= UNAVAILABLE


def _available(cluster: EtcdCluster) -> Condition | None:
    return next((each for each in cluster.status.conditions if each.type == "Available"), None)


def _ask(observed: Observation) -> Move | None:
    assert isinstance(observed.source, RestoreSource)
    return Ask(request_for(observed.source, request=observed.id), without=_why_no_snapshot(observed))


def _why_no_snapshot(observed: Observation) -> str:
    """Empty where there is one, or where none was wanted."""
    if not observed.restore.spec.safety_snapshot or (observed.snapshot and observed.snapshot.state == "Good"):
        return ""
    return observed.snapshot.message if observed.snapshot else "no member of the etcd answers"


def _cluster_of_another(observed: Observation) -> Move | None:
    """An EtcdCluster that this restore did not make is not its business, whatever it is called."""
    if observed.cluster is None or observed.made_cluster:
        return None
    name = observed.cluster_name
    message = f"EtcdCluster {name} exists already; name another one, or restore it in place with spec.clusterRef"
    if not observed.cluster.status.bootstrap:
        message = f"EtcdCluster {name} exists already, but has no etcd yet: delete it, and this restore makes it anew"
    return Obstacle(reason="NameTaken", summary=f"EtcdCluster {name} exists", message=message)


def _made_and_gone(observed: Observation) -> Move | None:
    if observed.cluster is not None or observed.restore.status.state in (None, "Waiting"):
        return None
    message = f"EtcdCluster {observed.cluster_name} was deleted; create another EtcdRestore to have it again"
    return Obstacle(
        reason="ClusterDeleted", summary=f"EtcdCluster {observed.cluster_name} was deleted", message=message
    )


def _cannot_begin(observed: Observation) -> Move | None:
    """What keeps an etcd from being founded can be corrected in its EtcdCluster: the restore is not over with that."""
    if (
        observed.cluster is None
        or observed.cluster.status.bootstrap
        or not observed.progress
        or observed.progress.state != "Failed"
    ):
        return None
    told, name = observed.progress.message, observed.cluster_name
    message = f"{told}; correct that in EtcdCluster {name}, or delete it and create another EtcdRestore"
    return Obstacle(reason=CANNOT_BEGIN, summary=f"Cannot begin: {told.partition('; ')[0]}", message=message)


def _overtaken(observed: Observation) -> Move | None:
    """The EtcdCluster tells of its last restore only, which has a cluster ID once the members were switched to it."""
    told = observed.cluster.status.restore if observed.cluster else None
    if told is None or told.id == observed.id or told.cluster_id is None:
        return None
    message = f"another restore took its place before all members of EtcdCluster {observed.cluster_name} had its data"
    return Obstacle(reason=OVERTAKEN, summary="Failed: another restore took its place", message=message)


def _create(observed: Observation) -> Move | None:
    assert isinstance(observed.source, RestoreSource)
    return CreateCluster(observed.source) if observed.cluster is None else None


_IN_PLACE: tuple[Rule, ...] = (
    _skip_finished_request,
    _without_cluster,
    _cluster_blocked,
    _turn_of_another,
    _way_back,
    _under_way,
    _without_backup,
    _not_founded,
    _other_version,
    _not_told,
    _safety_snapshot,
    _ask,
)
_NEW: tuple[Rule, ...] = (
    _skip_finished_request,
    _cluster_of_another,
    _made_and_gone,
    _cluster_blocked,
    _cannot_begin,
    _overtaken,
    _under_way,
    _without_backup,
    _other_version,
    _not_told,
    _create,
)
