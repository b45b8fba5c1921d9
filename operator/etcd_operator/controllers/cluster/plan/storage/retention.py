"""Data of former members that is kept beside that of the present one, and when it goes.

Pure. Which directories there are, and since when, stands on the volume's claim. They go when they are older than
`spec.healing.keepOldData`, and only while all members are well: whoever needs old data needs it when something is not.
The pod that deletes them never holds up anything else: it is taken away when anything else is to be done.
"""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.plan.membership.changes import missing_members, surplus_members
from etcd_operator.controllers.cluster.resources.helpers.cleanup_pod import CONTAINER, cleaning_pod
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating, timestamp
from etcd_operator.controllers.cluster.state.records.formats import parse_old_data
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.views import is_ready

#: How long one pod may try to delete old data before it makes room for another.
TRIED_FOR = timedelta(minutes=10)
#: Since when a directory is recorded as kept that no member serves from, or ever did: it goes as soon as it may.
NOBODYS = datetime(1970, 1, 1, tzinfo=UTC)


def old_data(found: Mapping[str, str]) -> dict[str, datetime]:
    """The retained directories that a claim records, and since when. Empty if the record is unreadable."""
    try:
        return parse_old_data(found.get(n.OLD_DATA, ""))
    except ValueError:
        return {}  # `preflight` blocks the rules that would overwrite the record.


def put_aside(found: Mapping[str, str], incarnation: str, at: datetime) -> dict[str, str]:
    """What to record on a claim beside the incarnation that serves from it now: the one that did before is old data."""
    kept, before = old_data(found), found.get(n.INCARNATION)
    if before and before != incarnation:
        kept.setdefault(before, at)
    kept.pop(incarnation, None)
    recorded = _recorded(kept)
    return {n.OLD_DATA: recorded} if recorded != found.get(n.OLD_DATA, "") else {}


def reserve(found: Mapping[str, str], incarnation: str) -> dict[str, str]:
    """What to record on a claim before a directory is made that no member serves from yet; nothing where it is."""
    kept = old_data(found)
    return {} if incarnation in kept else {n.OLD_DATA: _recorded({**kept, incarnation: NOBODYS})}


def _recorded(kept: Mapping[str, datetime]) -> str:
    return ",".join(f"{incarnation}={timestamp(since)}" for incarnation, since in sorted(kept.items()))


def keeps_old_data(state: ClusterState, member: str) -> tuple[str, ...]:
    """The directories on a member's volume that may not be deleted yet, as long as there are any."""
    kept = old_data(annotations(state.observed.objects.claims.get(state.desired.names.claim(member))))
    return tuple(sorted(name for name, since in kept.items() if not _may_go(state, since)))


def _may_go(state: ClusterState, since: datetime) -> bool:
    keep = state.observed.cluster.spec.healing.kept_for
    if since == NOBODYS:
        return True
    return keep is not None and state.observed.at - since >= keep


def take_away_cleaners(state: ClusterState) -> Plan | None:
    """Let pods go that deleted old data, or that are to do so no more; what they deleted is struck off the record.

    At once: what still runs of such a pod on a node that does not answer harms nothing, and a pod that is only going
    would keep the claim of its volume from going.
    """
    steps: list[Step] = []
    for pod in state.observed.objects.other_pods.values():
        told = annotations(pod).get(n.CLEANS)
        if not told:
            continue
        if _is_done(pod) and (step := _strike_off(state, pod, told.split(","))):
            steps.append(step)
        elif reason := _why_it_goes(state, pod, told):
            steps.append(Delete.of("Pod", pod, reason, grace=0))
    return Plan(steps=tuple(steps)) if steps else None


def _why_it_goes(state: ClusterState, pod: n.Manifest, told: str) -> str:
    """Why a pod that deletes old data is taken away; empty where it goes on."""
    if _is_done(pod):
        return "the old data is deleted"
    member = _member_of(state, pod)
    if member is None or is_terminating(pod) or told != ",".join(_due(state, member)):
        return "old data is not to be deleted now"
    if state.observed.at - datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) > TRIED_FOR:
        return f"it could not delete old data, and is tried again: {_last_words(pod) or 'it never ran'}"
    return ""


def _member_of(state: ClusterState, pod: n.Manifest) -> MemberState | None:
    name, names = pod["metadata"]["name"], state.desired.names
    return next((member for member in state.membership.members if names.cleaning_pod(member.name) == name), None)


def _is_done(pod: n.Manifest) -> bool:
    """Whether the program has ended well, whatever else somebody put into the pod."""
    return (_state(pod).get("terminated") or {}).get("exitCode") == 0


def _last_words(pod: n.Manifest) -> str:
    """What the kubelet or the program says of why it gets nowhere."""
    last, status = _state(pod), pod.get("status", {})
    told = last.get("waiting") or last.get("terminated") or {}
    return str(told.get("message") or told.get("reason") or status.get("message") or status.get("reason") or "")


def _state(pod: n.Manifest) -> n.Manifest:
    containers = pod.get("status", {}).get("containerStatuses") or []
    return next((dict(each["state"]) for each in containers if each["name"] == CONTAINER), {})


def _strike_off(state: ClusterState, pod: n.Manifest, deleted: list[str]) -> Step | None:
    """Record on the claim that these directories are no more; nothing where it says so already, or is another one."""
    volume = next(volume for volume in pod["spec"]["volumes"] if volume["name"] == "data")
    claim = state.observed.objects.claims.get(volume["persistentVolumeClaim"]["claimName"])
    if claim is None or claim["metadata"]["creationTimestamp"] > pod["metadata"]["creationTimestamp"]:
        return None
    kept = old_data(annotations(claim))
    left = {incarnation: since for incarnation, since in kept.items() if incarnation not in deleted}
    if left == kept:
        return None
    reason = f"deleted {', '.join(deleted)}: {_why_deleted(state, claim, deleted)}"
    return Annotate.of("PersistentVolumeClaim", claim, reason, annotations={n.OLD_DATA: _recorded(left)})


def delete_old_data(state: ClusterState) -> Plan | None:
    """Start the pod that deletes what has been kept for long enough from one volume."""
    pods = state.observed.objects.other_pods
    if not state.observed.agent_image or any(n.CLEANS in annotations(pod) for pod in pods.values()):
        return None
    for member in state.membership.members:
        due = _due(state, member)
        if not due or member.pod is None:
            continue
        node, claim = member.pod["spec"]["nodeName"], state.desired.names.claim(member.name)
        manifest = cleaning_pod(state.desired, member.name, due, node=node, image=state.observed.agent_image)
        why = _why_deleted(state, state.observed.objects.claims[claim], due)
        reason = f"deleting old data of {member.name}: {', '.join(due)} on {claim}, {why}"
        return Plan(steps=(Apply(manifest=with_hash(manifest), absent=True, reason=reason),))
    return None


def _why_deleted(state: ClusterState, claim: n.Manifest, directories: Iterable[str]) -> str:
    kept, keep = old_data(annotations(claim)), state.observed.cluster.spec.healing.keep_old_data
    aged, unused = f"kept for longer than spec.healing.keepOldData ({keep})", "left over by a restore and never served"
    return " or ".join(sorted({unused if kept.get(each) == NOBODYS else aged for each in directories}))


def _due(state: ClusterState, member: MemberState) -> tuple[str, ...]:
    """The directories to be deleted now from a member's volume, the one that it serves from never among them."""
    desired = state.desired
    claim = state.observed.objects.claims.get(desired.names.claim(member.name))
    if claim is None or member.pod is None or not _all_well(state, member):
        return ()
    found, serves = annotations(claim), desired.member_record(member.name).directory_id
    if is_terminating(claim) or found.get(n.CLUSTER_ID) != desired.cluster_id or found.get(n.INCARNATION) != serves:
        return ()
    kept = old_data(found)
    return tuple(sorted(name for name, since in kept.items() if _may_go(state, since) and name != serves))


def _all_well(state: ClusterState, cleaned: MemberState) -> bool:
    """Whether the members are those that are wanted, all of them well: nobody needs old data, and nothing moves.

    But for the one whose volume is to be cleaned, where that is full: it may be the old data that fills it.
    """
    desired, members = state.desired, state.membership
    if state.observed.cluster.spec.paused or not desired.bootstrapped or members.quorum is not Quorum.HEALTHY:
        return False
    if state.is_blocked(Scope.DATA_OPERATIONS):
        return False
    if missing_members(state) or surplus_members(state) or members.learners or not members.confirmed:
        return False
    if members.alarmed or (desired.recovery is not None and desired.recovery.active):
        return False
    if desired.restore is not None and desired.restore.state != "Failed":
        return False  # it fills directories, or reads what is kept
    if desired.restored is not None and desired.restored.state not in ("Done", "Failed"):
        return False  # what was there before is the way back
    return all(_is_well(state, member) or (member is cleaned and _is_full(member)) for member in members.members)


def _is_well(state: ClusterState, member: MemberState) -> bool:
    ready = member.pod is not None and not is_terminating(member.pod) and is_ready(member.pod)
    return ready and member.healthy and not state.desired.member_record(member.name).joining


def _is_full(member: MemberState) -> bool:
    return member.problem is not None and member.problem.reason == "DiskFull"
