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
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.diagnosis import Trouble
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


def refusal(judged: Judged) -> str:
    """Why what is asked for is not done; empty where it is done, or nothing is asked for."""
    if unreadable := malformed(judged):
        return unreadable
    request, restore = standing(judged), judged.blueprint.restore
    if request is None:
        return ""
    if restore is not None and restore.state == "Failed" and restore.wish == wish_of(request):
        return restore.problem
    return "" if restore is not None else objection(judged, request)


def founding_problem(judged: Judged) -> Trouble | None:
    """Why an etcd does not begin with its backup until a person does something."""
    if not judged.blueprint.awaits_backup:
        return None
    if refused := refusal(judged):
        return Trouble(reason="RestoreRefused", message=refused)
    missing = judged.seen.no_backup
    return Trouble(reason=missing.reason, message=missing.message) if missing and not missing.waits else None


def is_switching(judged: Judged) -> bool:
    """Whether members are down because their data is replaced, or have only just started after that."""
    restored, quorum = judged.blueprint.restored, judged.membership.quorum
    if judged.blueprint.stopped_for_restore:
        return True
    return restored is not None and restored.state == "Starting" and quorum is not Quorum.HEALTHY and _is_young(judged)


def stuck(judged: Judged) -> str:
    """What keeps members down that are stopped for a restore; empty while that takes no longer than it should."""
    plan = judged.blueprint
    if not plan.stopped_for_restore:
        return ""
    if judged.seen.cluster.spec.paused:
        return "the members are stopped for a restore, which goes on when spec.paused is false"
    record = plan.restore or plan.restored
    if record is None or judged.seen.at - datetime.fromisoformat(record.since) < COMES_UP:
        return ""
    awaited = still_there(judged, standing_pods(judged))
    return f"the members are stopped for a restore: {awaited}" if awaited else ""


def _is_young(judged: Judged) -> bool:
    restored = judged.blueprint.restored
    return restored is not None and judged.seen.at - datetime.fromisoformat(restored.since) < COMES_UP


def progress(judged: Judged) -> RestoreProgress | None:
    """The restore that is asked for, or else the last one."""
    plan, request = judged.blueprint, asked(judged)
    restored = plan.restored
    if request is None and plan.awaits_backup:
        return _told(judged, BOOTSTRAP, "Filling", awaited(judged))
    if request is None and passed_over(judged):
        return _told(judged, BOOTSTRAP, "Failed", PASSED_OVER)
    if request is None:
        return _after(judged, restored) if restored else None
    if standing(judged) is None:
        if request_key(request.id, rollback=request.rollback) in plan.restore_history:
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
            if plan.bootstrapped
            else "nothing is founded until it is corrected"
        )
        return _told(judged, request.id, "Failed", f"{refused}; {goes_on}")
    if plan.restore is None or plan.restore.id != request.id:
        first = f"EtcdCluster {judged.seen.cluster.metadata.name} finishes what it is doing first"
        waits = "spec.paused is true" if judged.seen.cluster.spec.paused else first
        return _told(judged, request.id, "RollingBack" if request.rollback else "Filling", f"waiting: {waits}")
    return _before(judged, plan.restore)


def reported_history(state: Judged) -> tuple[str, ...] | None:
    """Return the restore history for the status, including a request that has just ended without changing data.

    An EtcdRestore withdraws its request when the status reports the end. The same write must therefore record it.
    """
    history = set(state.blueprint.restore_history)
    current = progress(state)
    if current and current.state in ("Failed", "RolledBack") and current.id not in (BOOTSTRAP, *history):
        history.add(current.id + ABANDONED_SUFFIX)
    return tuple(sorted(history)) or None


def _before(judged: Judged, restore: Restore) -> RestoreProgress:
    trouble = None
    if restore.state == "Stopping":
        state: RestoreState = "Stopping"
        message = stuck(judged) or f"all volumes are filled; the members stop, to start again with {_data(restore)}"
    else:
        state = "Filling"
        fills = [fill_of(judged, restore, member) for member in restore.members]
        message = told_filling(judged, restore, fills)
        of_pods = (f"{fill.member}: {fill.trouble}" for fill in fills if fill.pod and fill.trouble)
        trouble = relay_trouble(judged) or unreachable(judged) or next(of_pods, None)
    told = _told(judged, restore.id, "RollingBack" if restore.rollback else state, message)
    return told.model_copy(update={"trouble": trouble})


def _data(restore: Restore | Restored) -> str:
    return "the data of before" if restore.rollback else "the restored data"


def _after(judged: Judged, restored: Restored) -> RestoreProgress:
    revision, rollback = restored.revision, restored.rollback
    match restored.state:
        case "Done" if rollback:
            doubt = f"; its last writes may be missing, as not all could be read ({restored.problem})"
            message = f"the data of before is served again{doubt if restored.problem else ''}"
            told = _told(judged, restored.id, "RolledBack", message)
        case "Done":
            told = _told(judged, restored.id, "Done", "all members have the restored data")
        case "Failed":
            message = f"{restored.problem}; it is served all the same: {_ways_out(judged)}"
            told = _told(judged, restored.id, "Failed", message)
        case _:
            told = _told(judged, restored.id, "RollingBack" if rollback else "Starting", _starting(judged, restored))
    return told.model_copy(update={"cluster_id": judged.blueprint.cluster_id, "revision": revision})


def _starting(judged: Judged, restored: Restored) -> str:
    members = judged.membership
    if held_up := stuck(judged):
        return held_up
    if denied := denied_read(judged):
        return f"The restored data is not verified yet. {denied.message}"
    if members.quorum is Quorum.HEALTHY and members.ailing and not _is_young(judged):
        awaited = "; ".join(f"{member.name}: {member.why}" for member in members.ailing)
        return f"the restored data is served, and is checked once all members are well ({awaited})"
    if members.quorum is Quorum.HEALTHY or judged.blueprint.stopped_for_restore or _is_young(judged):
        return f"the members start with {_data(restored)}, and are checked"
    ailing = "; ".join(f"{member.name}: {member.why}" for member in members.ailing)
    ways_out = f"{_ways_out(judged)}, spec.recovery.forceFrom goes on from one member"
    return f"the restored etcd has no quorum ({ailing}): {ways_out}"


def _ways_out(judged: Judged) -> str:
    """What can be done about a restored etcd that is not as it should be."""
    if not sources_of_rollback(judged):
        return "an EtcdRestore with clusterRef puts other data in its place"
    return (
        "spec.rollback: true in this EtcdRestore brings back what was before, another one puts other data in its place"
        " once this one is deleted"
    )


def _told(judged: Judged, request: str, state: RestoreState, message: str) -> RestoreProgress:
    """With the time since when it is so."""
    standing_status = judged.seen.cluster.status.restore
    same = standing_status is not None and (standing_status.id, standing_status.state) == (request, state)
    since = standing_status.since if standing_status and same else judged.seen.at
    return RestoreProgress(id=request, state=state, message=message, since=since)
