"""What the status of an EtcdCluster tells of a restore.

Pure. Judged from what is asked for and what the objects record, so that it is right whatever was told before.
"""

from datetime import datetime, timedelta

from etcd_operator.api import RestoreProgress
from etcd_operator.api.cluster.restore import RestoreState
from etcd_operator.controllers.cluster.plan.common.shutdown import standing_pods, still_there
from etcd_operator.controllers.cluster.plan.restore.relay import relay_trouble
from etcd_operator.controllers.cluster.plan.restore.request import (
    ABANDONED_MESSAGE,
    asked,
    awaited,
    fill_of,
    is_abandoned,
    malformed,
    objection,
    passed_over,
    standing,
    unreachable,
    wish_of,
)
from etcd_operator.controllers.cluster.plan.restore.rollback import sources_of_rollback
from etcd_operator.controllers.cluster.plan.restore.staging import told_filling
from etcd_operator.controllers.cluster.resources.restore_records import BOOTSTRAP, Restore, Restored
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import Problem
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.controllers.cluster.status.etcd_errors import denied_read
from etcd_operator.core.backup.restore_history import ABANDONED_SUFFIX, request_key

#: How long restored members may take to start before it is told that they have no quorum.
COMES_UP = timedelta(seconds=60)
#: What is told of an etcd that was to begin with a backup, and found data of its own.
PASSED_OVER = (
    "the backup of spec.bootstrap.from was not restored, as volumes of a former EtcdCluster of this name were kept;"
    " their data is served. An EtcdRestore with clusterRef brings the backup in; or delete this EtcdCluster and its"
    " PersistentVolumeClaims, and apply it again"
)


def refusal(state: ClusterState) -> str:
    """Why what is asked for is not done; empty where it is done, or nothing is asked for."""
    if unreadable := malformed(state):
        return unreadable
    request, restore = standing(state), state.desired.restore
    if request is None:
        return ""
    if restore is not None and restore.state == "Failed" and restore.wish == wish_of(request):
        return restore.problem
    return "" if restore is not None else objection(state, request)


def founding_problem(state: ClusterState) -> Problem | None:
    """Why an etcd does not begin with its backup until a person does something."""
    if not state.desired.awaits_backup:
        return None
    if refused := refusal(state):
        return Problem(reason="RestoreRefused", message=refused)
    missing = state.observed.no_backup
    return Problem(reason=missing.reason, message=missing.message) if missing and not missing.waits else None


def is_switching(state: ClusterState) -> bool:
    """Whether members are down because their data is replaced, or have only just started after that."""
    restored, quorum = state.desired.restored, state.membership.quorum
    if state.desired.stopped_for_restore:
        return True
    return restored is not None and restored.state == "Starting" and quorum is not Quorum.HEALTHY and _is_young(state)


def stuck(state: ClusterState) -> str:
    """What keeps members down that are stopped for a restore; empty while that takes no longer than it should."""
    desired = state.desired
    if not desired.stopped_for_restore:
        return ""
    if state.observed.cluster.spec.paused:
        return "the members are stopped for a restore, which goes on when spec.paused is false"
    record = desired.restore or desired.restored
    if record is None or state.observed.at - datetime.fromisoformat(record.since) < COMES_UP:
        return ""
    awaited = still_there(state, standing_pods(state))
    return f"the members are stopped for a restore: {awaited}" if awaited else ""


def _is_young(state: ClusterState) -> bool:
    restored = state.desired.restored
    return restored is not None and state.observed.at - datetime.fromisoformat(restored.since) < COMES_UP


def progress(judged: ClusterState) -> RestoreProgress | None:
    """The restore that is asked for, or else the last one."""
    desired, request = judged.desired, asked(judged)
    restored = desired.restored
    if request is None and desired.awaits_backup:
        return _told(judged, BOOTSTRAP, "Filling", awaited(judged))
    if request is None and passed_over(judged):
        return _told(judged, BOOTSTRAP, "Failed", PASSED_OVER)
    if request is None:
        return _after(judged, restored) if restored else None
    if standing(judged) is None:
        if request_key(request.id, rollback=request.rollback) in desired.restore_history:
            if restored and restored.id == request.id:
                return _after(judged, restored)
            before = "it was carried out before, and nothing is done again"
            state: RestoreState = "RolledBack" if request.rollback else "Done"
            return _told(judged, request.id, state, before)
        if is_abandoned(judged, request):
            return _told(judged, request.id, "Failed", ABANDONED_MESSAGE)
        return _told(judged, request.id, "RolledBack", "nothing was restored: the members serve what they did before")
    if refused := refusal(judged):
        goes_on = (
            "the members serve what they did before"
            if desired.bootstrapped
            else "nothing is founded until it is corrected"
        )
        return _told(judged, request.id, "Failed", f"{refused}; {goes_on}")
    if desired.restore is None or desired.restore.id != request.id:
        first = f"EtcdCluster {judged.observed.cluster.metadata.name} finishes what it is doing first"
        waits = "spec.paused is true" if judged.observed.cluster.spec.paused else first
        return _told(judged, request.id, "RollingBack" if request.rollback else "Filling", f"waiting: {waits}")
    return _before(judged, desired.restore)


def reported_history(state: ClusterState) -> tuple[str, ...] | None:
    """Return the restore history for the status, including a request that has just ended without changing data.

    An EtcdRestore withdraws its request when the status reports the end. The same write must therefore record it.
    """
    history = set(state.desired.restore_history)
    current = progress(state)
    if current and current.state in ("Failed", "RolledBack") and current.id not in (BOOTSTRAP, *history):
        history.add(current.id + ABANDONED_SUFFIX)
    return tuple(sorted(history)) or None


def _before(judged: ClusterState, restore: Restore) -> RestoreProgress:
    problem = None
    if restore.state == "Stopping":
        state: RestoreState = "Stopping"
        message = stuck(judged) or f"all volumes are filled; the members stop, to start again with {_data(restore)}"
    else:
        state = "Filling"
        fills = [fill_of(judged, restore, member) for member in restore.members]
        message = told_filling(judged, restore, fills)
        of_pods = (f"{fill.member}: {fill.trouble}" for fill in fills if fill.pod and fill.trouble)
        problem = relay_trouble(judged) or unreachable(judged) or next(of_pods, None)
    told = _told(judged, restore.id, "RollingBack" if restore.rollback else state, message)
    return told.model_copy(update={"trouble": problem})


def _data(restore: Restore | Restored) -> str:
    return "the data of before" if restore.rollback else "the restored data"


def _after(state: ClusterState, restored: Restored) -> RestoreProgress:
    revision, rollback = restored.revision, restored.rollback
    match restored.state:
        case "Done" if rollback:
            doubt = f"; its last writes may be missing, as not all could be read ({restored.problem})"
            message = f"the data of before is served again{doubt if restored.problem else ''}"
            told = _told(state, restored.id, "RolledBack", message)
        case "Done":
            told = _told(state, restored.id, "Done", "all members have the restored data")
        case "Failed":
            message = f"{restored.problem}; it is served all the same: {_ways_out(state)}"
            told = _told(state, restored.id, "Failed", message)
        case _:
            told = _told(state, restored.id, "RollingBack" if rollback else "Starting", _starting(state, restored))
    return told.model_copy(update={"cluster_id": state.desired.cluster_id, "revision": revision})


def _starting(state: ClusterState, restored: Restored) -> str:
    members = state.membership
    if held_up := stuck(state):
        return held_up
    if denied := denied_read(state):
        return f"The restored data is not verified yet. {denied.message}"
    if members.quorum is Quorum.HEALTHY and members.unhealthy and not _is_young(state):
        awaited = "; ".join(f"{member.name}: {member.why}" for member in members.unhealthy)
        return f"the restored data is served, and is checked once all members are well ({awaited})"
    if members.quorum is Quorum.HEALTHY or state.desired.stopped_for_restore or _is_young(state):
        return f"the members start with {_data(restored)}, and are checked"
    ailing = "; ".join(f"{member.name}: {member.why}" for member in members.unhealthy)
    ways_out = f"{_ways_out(state)}, spec.recovery.forceFrom goes on from one member"
    return f"the restored etcd has no quorum ({ailing}): {ways_out}"


def _ways_out(state: ClusterState) -> str:
    """What can be done about a restored etcd that is not as it should be."""
    if not sources_of_rollback(state):
        return "an EtcdRestore with clusterRef puts other data in its place"
    return (
        "spec.rollback: true in this EtcdRestore brings back what was before, another one puts other data in its place"
        " once this one is deleted"
    )


def _told(judged: ClusterState, request: str, state: RestoreState, message: str) -> RestoreProgress:
    """With the time since when it is so."""
    standing_status = judged.observed.cluster.status.restore
    same = standing_status is not None and (standing_status.id, standing_status.state) == (request, state)
    since = standing_status.since if standing_status and same else judged.observed.at
    return RestoreProgress(id=request, state=state, message=message, since=since)
