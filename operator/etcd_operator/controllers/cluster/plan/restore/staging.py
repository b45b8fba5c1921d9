"""Bringing a backup's data into an etcd, or back what was there before the last restore.

Pure. Each state is written on ConfigMap and StatefulSet before anything is done that belongs to it (`Restore`,
`Restored`):

Filling: pods beside the members make a directory with the restored data on every volume. The members serve on, every
other rule goes first, and a volume that is replaced meanwhile is filled anew.
Stopping: all volumes are filled, and all members stop. Up to here nothing is changed, and all can be withdrawn.
Switched: one write of the ConfigMap made the members those of the restored etcd, whose IDs follow from its token. Then
volumes and status are made to say the same.
Starting: the members start, and are healed, as any others. Done: they proved to have what they should.

No data is switched back to: a rollback is a restore of what was kept, with a revision above all that clients have seen.
It looks for the member whose log reached furthest, fills the volume of that one, and the others join it.
"""

from dataclasses import replace
from datetime import datetime

from etcd_operator.api import RestoreRequest
from etcd_operator.controllers.cluster.plan.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.plan.common.helper_pods import has_failed
from etcd_operator.controllers.cluster.plan.common.log_position import UNKNOWN, last_entry
from etcd_operator.controllers.cluster.plan.common.revisions import bump_for, highest_revision
from etcd_operator.controllers.cluster.plan.common.shutdown import record
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.plan.membership.changes import wanted_members
from etcd_operator.controllers.cluster.plan.restore.cutover import checking
from etcd_operator.controllers.cluster.plan.restore.relay import access_to, make_relay, relay_trouble, take_away_relay
from etcd_operator.controllers.cluster.plan.restore.request import (
    RETRY_AT_MOST,
    Facts,
    Fill,
    awaited,
    fill_of,
    fills_mark,
    objection,
    retries_at,
    standing,
    unreachable,
    wish_of,
)
from etcd_operator.controllers.cluster.plan.restore.rollback import by_last_entry, goes_on_failing, sources_of_rollback
from etcd_operator.controllers.cluster.plan.storage.retention import reserve
from etcd_operator.controllers.cluster.resources.helpers.staging_pod import (
    Place,
    filling_pod,
    looking_pod,
    rollback_pod,
)
from etcd_operator.controllers.cluster.resources.restore_records import Restore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import AWAY, Nodes
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating, timestamp
from etcd_operator.core.backup.restorable import version_problem
from etcd_operator.core.backup.revision_bump import CLOCK_REVISIONS_PER_SECOND, MIN_GAP_REVISIONS
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash


def take_away_fillers(state: ClusterState) -> Plan | None:
    """Let pods go that have nothing to fill any more, or not where they are: they must hold up nobody else."""
    steps = [*take_away_relay(state)]
    for pod in state.observed.objects.other_pods.values():
        if n.FILLS not in annotations(pod):
            continue
        reason, at_once = _why_it_goes(state, pod)
        if reason and (at_once or not is_terminating(pod)):
            steps.append(Delete.of("Pod", pod, reason, grace=0 if at_once else None))
    return Plan(steps=tuple(steps)) if steps else None


def _why_it_goes(state: ClusterState, pod: n.Manifest) -> tuple[str, bool]:
    """Why a pod that fills a volume goes, and whether nobody can be asked whether it has ended."""
    desired, restore = state.desired, state.desired.restore
    if restore is None or restore.state != "Filling" or (desired.recovery is not None and desired.recovery.active):
        return "no volume is to be filled any more", False
    member = next((each for each in restore.members if desired.names.filling_pod(each) == pod["metadata"]["name"]), "")
    claim, place = state.observed.objects.claims.get(desired.names.claim(member)), state.observed.places.get(member)
    away = place is not None and place.node in AWAY
    if claim is None or is_terminating(claim) or annotations(pod).get(n.FILLS) != fills_mark(restore, claim):
        return "the volume that it fills is not the one that counts", is_terminating(claim) or away
    node = _node_of(state, member)
    if node and pod["spec"].get("nodeName", node) != node:
        return f"{member} runs on another node now", away
    failed = (has_failed(pod) or goes_on_failing(pod)) and not fill_of(state, restore, member).final
    if failed and state.observed.at >= retries_at(pod, restore):
        return "the volume could not be filled, and is tried again", False
    return "", False


def _node_of(state: ClusterState, member: str) -> str:
    """Where a member's volume is mounted now; empty where it is nowhere."""
    pod = state.observed.objects.pods.get(member)
    return "" if pod is None or is_terminating(pod) else str(pod["spec"].get("nodeName") or "")


def fill_from_backup(state: ClusterState) -> Plan | None:
    """Begin what is asked for, go on with it, or leave it when it is withdrawn."""
    made = _filling(state)
    return made if made and made.steps else None


def wait_for_restore(state: ClusterState) -> Plan | None:
    """Tell what a restore waits for; last, as nothing else is to wait for a store that does not answer."""
    return _filling(state) or checking(state)


def _filling(state: ClusterState) -> Plan | None:
    desired, restore, request = state.desired, state.desired.restore, standing(state)
    if request is None:
        if restore is not None:
            return record(replace(desired, restore=None), "the restore is withdrawn; the members go on as they are")
        return Plan(waiting=awaited(state)) if desired.awaits_backup else None
    if restore is None or restore.wish != wish_of(request):
        return _begin(state, request)
    if restore.state == "Failed":
        return _try_again(state, restore) if desired.awaits_backup else None
    if any(member not in _can_be_filled(state, request) for member in restore.members):
        return _begin(state, request)
    if restore.rollback and not restore.source:
        return _find_source(state, restore, request)
    return _fill(state, restore, request)


def _try_again(state: ClusterState, restore: Restore) -> Plan:
    """An etcd that is to begin with a backup has nothing else to do, and its store may have been corrected."""
    if restore.misfit or state.observed.at - datetime.fromisoformat(restore.since) < RETRY_AT_MOST:
        return Plan(waiting=restore.problem)
    again = replace(restore, state="Filling", since=timestamp(state.observed.at), problem="")
    return record(replace(state.desired, restore=again), f"the backup is tried again, after: {restore.problem}")


def _begin(state: ClusterState, request: RestoreRequest) -> Plan | None:
    """Write down who is to be filled with what; another request that was under way ends with that."""
    desired, refused = state.desired, objection(state, request)
    if refused:
        if desired.restore is not None:
            return record(
                replace(desired, restore=None), f"the restore before is withdrawn, and the new one: {refused}"
            )
        return Plan(waiting=refused) if desired.awaits_backup else None
    members = _can_be_filled(state, request)
    if not members or not state.observed.agent_image:
        missing = "the operator's own image is not known" if members else "no volume is there that could be filled"
        return Plan(waiting=f"Restoring: {missing}")
    revision = desired.restored.revision_before if desired.restored and request.rollback else request.revision or 0
    begun = Restore(
        id=request.id,
        wish=wish_of(request),
        state="Filling",
        since=timestamp(state.observed.at),
        rollback=request.rollback,
        incarnation=state.observed.fresh_incarnation,
        members=members,
        raised=bump_for(state, revision),
        assumed_revision=revision,
    )
    if request.rollback and desired.restore and desired.restore.spoiled:
        begun = replace(begun, spoiled=desired.restore.spoiled, problem=desired.restore.problem)
    listed = ", ".join(members)
    reason = f"comparing what {listed} had" if request.rollback else f"filling the volumes of {listed} with a backup"
    return record(replace(desired, restore=begun), reason)


def _correct_bump(state: ClusterState, restore: Restore, fills: list[Fill]) -> Plan | None:
    """Stage the data again if the revision bump turns out to be too large or too small."""
    revision = max((fill.facts.revision for fill in fills if fill.facts), default=restore.assumed_revision)
    uses_default = state.observed.cluster.spec.recovery.revision_bump is None
    gap = revision + restore.raised - highest_revision(state)
    bump = bump_for(state, revision)
    if revision > restore.max_source_revision:
        reason = f"the backup is at revision {revision}"
    elif gap <= (MIN_GAP_REVISIONS // 2 if uses_default else 0):
        reason = "the cluster's revision has advanced too far since the restore began"
        if not uses_default:
            # Clients would overtake the same distance again. This margin grows with every attempt.
            elapsed_seconds = (state.observed.at - datetime.fromisoformat(restore.since)).total_seconds()
            margin = max(MIN_GAP_REVISIONS, int(elapsed_seconds * CLOCK_REVISIONS_PER_SECOND))
            bump += margin
            reason += f". spec.recovery.revisionBump is too small, so {margin} is added to it"
    else:
        return None
    corrected = replace(restore, incarnation=state.observed.fresh_incarnation, raised=bump, assumed_revision=revision)
    return record(replace(state.desired, restore=corrected), f"recomputing the revision bump: {reason}")


def _can_be_filled(state: ClusterState, request: RestoreRequest) -> tuple[str, ...]:
    """Who can be a member of the restored etcd from its start; whoever else is wanted joins it then."""
    desired, places = state.desired, state.observed.places
    if request.rollback:
        return tuple(sources_of_rollback(state))
    if not desired.bootstrapped:
        return desired.members
    return tuple(
        member
        for member in desired.members
        if member in wanted_members(state)
        and not desired.member_record(member).joining
        and not (member in places and places[member].home is Nodes.GONE)
    )


def _find_source(state: ClusterState, restore: Restore, request: RestoreRequest) -> Plan:
    """Have the end of each log told: the furthest of a majority has every write that was acknowledged."""
    desired, restored = state.desired, state.desired.restored
    kept = restored.kept if restored else ()
    fills = [fill_of(state, restore, member) for member in restore.members]
    ends = {fill.member: end for fill in fills if fill.pod and (end := last_entry(fill.pod))}
    known = sum(end > UNKNOWN for end in ends.values())
    if known <= len(kept) // 2 and len(ends) < len(fills):
        return Plan(steps=_fillers(state, restore, request, fills), waiting=told_filling(state, restore, fills))
    if known <= len(kept) // 2:
        missing = f"only {known} of {len(kept)} members' logs could be compared"
        restore = replace(restore, problem="; ".join(filter(None, (restore.problem, missing))))
    ordered = replace(desired, restored=replace(restored, kept=by_last_entry(kept, ends)) if restored else None)
    member, source = next(iter(sources_of_rollback(replace(state, desired=ordered)).items()))
    found = replace(restore, members=(member,), source=source, incarnation=state.observed.fresh_incarnation)
    return record(replace(ordered, restore=found), f"{member} had the latest data: its volume is filled with that")


def _fill(state: ClusterState, restore: Restore, request: RestoreRequest) -> Plan:
    """Reserve the directory on each volume, then have it made there; go on when all are filled from the same backup."""
    fills = [fill_of(state, restore, member) for member in restore.members]
    misfit = _misfit(state, request, fills)
    if not misfit and (correction := _correct_bump(state, restore, fills)):
        return correction
    if problem := next((fill.trouble for fill in fills if fill.final), "") or misfit:
        if restore.rollback:
            return _from_another(state, restore, problem)
        now = timestamp(state.observed.at)
        failed = replace(restore, state="Failed", since=now, problem=problem, misfit=bool(misfit))
        return record(replace(state.desired, restore=failed), f"the restore cannot be done: {problem}")
    reserved = tuple(
        Annotate.of("PersistentVolumeClaim", fill.claim, f"{fill.member} is filled from a backup", annotations=noted)
        for fill in fills
        if fill.claim and (noted := reserve(annotations(fill.claim), restore.incarnation))
    )
    if steps := reserved or _fillers(state, restore, request, fills):
        return Plan(steps=steps, waiting=told_filling(state, restore, fills))
    if unreachable(state) or not all(fill.done for fill in fills):
        return Plan(waiting=told_filling(state, restore, fills))
    return _filled(state, restore, fills)


def _from_another(state: ClusterState, restore: Restore, problem: str) -> Plan:
    """Go back to what another member had, as the data of this one cannot be read; end where nobody's can."""
    member, desired = restore.members[0], state.desired
    told = "; ".join(filter(None, (restore.problem, f"{member}: {problem}")))
    without = replace(restore, spoiled=(*restore.spoiled, f"{member}/{restore.source}"), problem=told)
    left = sources_of_rollback(replace(state, desired=replace(desired, restore=without)))
    if not left:
        problem = f"what the etcd had before cannot be read on any volume any more ({told})"
        failed = replace(without, state="Failed", problem=problem)
        return record(replace(desired, restore=failed), f"the rollback cannot be done: {problem}")
    other, source = next(iter(left.items()))
    again = replace(without, members=(other,), source=source, incarnation=state.observed.fresh_incarnation)
    reason = f"the data of before is taken from {other}, as that of {member} cannot be read: {problem}"
    return record(replace(desired, restore=again), reason)


def _fillers(state: ClusterState, restore: Restore, request: RestoreRequest, fills: list[Fill]) -> tuple[Step, ...]:
    """The pods that are missing; none while one deletes old data, which may be what a rollback reads."""
    desired, pods = state.desired, state.observed.objects.other_pods
    if any(n.CLEANS in annotations(pod) for pod in pods.values()):
        return ()
    steps = []
    for fill in fills:
        if fill.claim is None or fill.pod is not None or desired.names.filling_pod(fill.member) in pods:
            continue
        mark, node = fills_mark(restore, fill.claim), _node_of(state, fill.member)
        place = Place(member=fill.member, node=node, image=state.observed.agent_image, mark=mark)
        reason = f"a directory with the restored data is made on the volume of {fill.member}"
        if restore.rollback and not restore.source:
            manifest = looking_pod(desired, sources_of_rollback(state)[fill.member], place)
            reason = f"the log of before is read on the volume of {fill.member}"
        elif restore.rollback and desired.restored:
            manifest = rollback_pod(desired, restore, desired.restored.version or desired.spec.version, place)
        elif request.location is None:
            continue
        elif access := access_to(state, request.location):
            manifest = filling_pod(desired, restore, access, place)
        else:
            return make_relay(state, restore, request.location)
        steps.append(Apply(manifest=with_hash(manifest), absent=True, reason=reason))
    return tuple(steps)


def _misfit(state: ClusterState, request: RestoreRequest, fills: list[Fill]) -> str:
    """Why the backup that was fetched is not one for this etcd; empty where it is, or is not known yet."""
    for facts in filter(None, (fill.facts for fill in fills)):
        if problem := version_problem(facts.version, state.desired.spec.version):
            return problem
        if request.sha256 and facts.sha256 != request.sha256:
            return "another snapshot lies under that name now than the one that was asked for"
    return ""


def told_filling(state: ClusterState, restore: Restore, fills: list[Fill]) -> str:
    """How far the volumes are, and what else is waited for."""
    done = sum(fill.done for fill in fills)
    alike: dict[str, list[str]] = {}
    for fill in fills:
        if fill.trouble:
            alike.setdefault(fill.trouble, []).append(fill.member)
    troubles = "".join(f"; {', '.join(members)}: {problem}" for problem, members in alike.items())
    what = "Rolling back" if restore.rollback else "Restoring"
    how_far = f"{done} of {len(fills)} volumes filled"
    if restore.rollback and not restore.source:
        how_far = "looking for the member that had the latest data"
    away = "".join(f"; {told}" for told in (relay_trouble(state), unreachable(state)) if told)
    doubt = f"; not all data of before can be read ({restore.problem})" if restore.problem else ""
    return f"{what}: {how_far}{troubles}{away}{doubt}"


def _filled(state: ClusterState, restore: Restore, fills: list[Fill]) -> Plan:
    """All have the same: from here on the members stop."""
    facts: set[Facts] = {fill.facts for fill in fills if fill.facts}
    if len(facts) > 1:
        again = replace(restore, incarnation=state.observed.fresh_incarnation)
        return record(replace(state.desired, restore=again), "the backup was replaced while it was fetched")
    desired, told, before = state.desired, next(iter(facts), None), state.desired.restored
    stopping = replace(
        restore,
        state="Stopping",
        since=timestamp(state.observed.at),
        filled=tuple(fill.claim["metadata"]["uid"] for fill in fills if fill.claim),
        kept=tuple(f"{each.name}/{desired.member_record(each.name).directory_id}" for each in state.membership.members),
        highest=highest_revision(state),
        revision=told.revision if told else (before.revision_before if before else 0),
        latest=told.latest if told else 0,
        keys=told.keys if told else None,
    )
    stop = record(replace(desired, restore=stopping), "all volumes are filled: the members stop")
    checks = (check for member in state.membership.healthy for check in pod_checks(state, member))
    return with_checks(state, stop, checks)
