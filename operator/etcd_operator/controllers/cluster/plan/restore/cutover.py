"""Switching the members of an etcd to restored data, and proving that they have it; see `restore_rules`.

Pure.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.shutdown import (
    correct_stateful_set,
    record,
    standing_pods,
    still_there,
)
from etcd_operator.controllers.cluster.plan.common.steps import Plan
from etcd_operator.controllers.cluster.plan.restore.request import began_with, standing, unreachable, wish_of
from etcd_operator.controllers.cluster.plan.storage.cluster_id import (
    record_new_cluster_id,
)
from etcd_operator.controllers.cluster.resources.desired import Blueprint, Seat
from etcd_operator.controllers.cluster.resources.restore_records import Restore, Restored
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.controllers.cluster.state.observation import RestoredKeys
from etcd_operator.controllers.cluster.state.records.cluster import (
    annotations,
    is_terminating,
    timestamp,
)
from etcd_operator.core.backup.restore_history import REPLACED_SUFFIX
from etcd_operator.core.kube import names as n

#: How long nobody may serve because a node does not tell that its pods have ended.
STANDS_STILL = timedelta(seconds=60)
#: etcd lets one transaction write so many keys, unless it is told otherwise (max-txn-ops).
KEYS_PER_REVISION = 128


def switch_data(judged: Judged) -> Plan | None:
    """Stop all members, switch them, and make all records say so; no other rule speaks meanwhile."""
    plan = judged.blueprint
    if plan.restored is not None and plan.restored.state == "Switched":
        return _agree(judged, plan.restored)
    if plan.restore is not None and plan.restore.state == "Stopping":
        return _stop(judged, plan.restore)
    return None


def _stop(judged: Judged, restore: Restore) -> Plan:
    """Wait until nobody runs who could; until then the request can be withdrawn."""
    plan, request = judged.blueprint, standing(judged)
    if request is None or wish_of(request) != restore.wish:
        return record(replace(plan, restore=None), "the restore is withdrawn: the members start again as they were")
    claims = [judged.seen.objects.claims.get(plan.names.claim(member)) for member in restore.members]
    present = tuple(each["metadata"]["uid"] for each in claims if each is not None and not is_terminating(each))
    if present != restore.filled:
        again = replace(restore, state="Filling", incarnation=judged.seen.fresh_incarnation, filled=(), kept=())
        return record(replace(plan, restore=again), "a volume was replaced after it was filled: it is filled anew")
    if any(n.FILLS in annotations(pod) and not is_terminating(pod) for pod in standing_pods(judged)):
        return Plan()  # The deletion of a staging pod was rejected. Stopped members would wait for it indefinitely.
    if steps := correct_stateful_set(judged, "the members stop, to start again with the restored data"):
        return Plan(steps=steps)
    if awaited := still_there(judged, standing_pods(judged)):
        away, since = unreachable(judged), datetime.fromisoformat(restore.since)
        if away and judged.seen.at - since >= STANDS_STILL:
            back = replace(restore, state="Filling", since=timestamp(judged.seen.at), filled=(), kept=())
            return record(replace(plan, restore=back), f"the members start again as they were: {away}")
        return Plan(waiting=f"Restoring: stopping all members: {awaited}")
    return record(_switched(judged, restore), "nobody runs any more: the members are those of the restored etcd now")


def _switched(judged: Judged, restore: Restore) -> Blueprint:
    """The restored etcd, whose cluster and member IDs etcdutl made from names, addresses and token."""
    plan, now = judged.blueprint, timestamp(judged.seen.at)
    new = replace(plan, incarnation=restore.incarnation, members=restore.members, upcoming="")
    runs = _run_by_all(plan)
    seats = {
        member: Seat(incarnation=restore.incarnation, member_id=new.founding_member_id(member), revision=runs)
        for member in restore.members
    }
    restored = Restored(
        id=restore.id,
        state="Switched",
        since=now,
        rollback=restore.rollback,
        former=plan.cluster_id,
        version=plan.as_of(runs).spec.version,
        revision_before=restore.highest,
        kept=restore.kept,
        revision=restore.revision + restore.raised,
        latest=restore.latest + restore.raised if restore.latest else 0,
        keys=restore.keys,
        problem=restore.problem,
    )
    return replace(
        new,
        seats=seats,
        cluster_id=new.founding_id,
        recorded_at=now,
        log_version="",
        log_index=0,
        restore=None,
        restored=restored,
        restore_history=plan.restore_history | _new_history_entries(judged, restore),
    )


def _new_history_entries(state: Judged, restore: Restore) -> set[str]:
    """Return the entries that switching to the restored data adds to the restore history."""
    desired = state.blueprint
    if desired.bootstrapped:
        return {restore.key, desired.cluster_id + REPLACED_SUFFIX}
    entries = {restore.key}
    if source := desired.spec.bootstrap.from_:
        entries.add(began_with(source))
    if creator := state.seen.cluster.metadata.annotations.get(n.MADE_BY):
        entries.add(creator)
    return entries


def _run_by_all(plan: Blueprint) -> str:
    """The revision that all members run or were about to, empty for the applied one.

    At the end of an upgrade that is the newer one: etcd may have raised its cluster version, and what is kept can be
    read by no older one from then on.
    """
    begun = {plan.seat(member).revision for member in plan.members}
    return begun.pop() if len(begun) == 1 else ""


def _agree(judged: Judged, restored: Restored) -> Plan:
    """Start the restored members once all records have the new cluster ID."""
    if pending := record_new_cluster_id(judged, "Restoring"):
        return pending
    starting = replace(restored, state="Starting", since=timestamp(judged.seen.at))
    return record(replace(judged.blueprint, restored=starting), "the members start with the restored data")


def confirm_restore(judged: Judged) -> Plan | None:
    """Call a restore done once all members have the same keys, as many as the backup had."""
    made = checking(judged)
    return made if made and made.steps else None


def checking(judged: Judged) -> Plan | None:
    """How far the proof is that the restored etcd has what it should."""
    plan, members, restored = judged.blueprint, judged.membership, judged.blueprint.restored
    if restored is None or restored.state != "Starting" or members.quorum is not Quorum.HEALTHY:
        return None
    if not members.confirmed or not all(member.healthy for member in members.members):
        return None
    if problem := _differs(judged):
        return Plan(waiting=f"Restoring: {problem}")
    found, now = judged.seen.restored_keys, timestamp(judged.seen.at)
    if (
        found is not None
        and found.count is not None
        and restored.keys is not None
        and _is_of_the_start(found, restored)
        and _is_another_number(found.count, restored.keys, revisions=restored.latest - restored.revision)
    ):
        problem = f"the restored etcd has {found.count} keys, and the backup {restored.keys}"
        return record(replace(plan, restored=replace(restored, state="Failed", since=now, problem=problem)), problem)
    done = replace(restored, state="Done", since=now)
    return record(replace(plan, restored=done), "all members have the restored data")


def _is_another_number(count: int, counted: int, *, revisions: int) -> bool:
    """Whether a snapshot cannot have so many keys that began up to so many revisions after they were counted.

    Any number can go within one revision: a range that is deleted, or all that a lease had (Revoke in
    server/lease/lessor.go), as the events of a kube-apiserver do each minute.
    """
    slack = KEYS_PER_REVISION * revisions
    return count > counted + slack or (count < counted - slack and (not revisions or not count))


def _is_of_the_start(found: RestoredKeys, restored: Restored) -> bool:
    """Whether keys were counted at the revision that the restore marked as compacted, and not after a later compaction.

    By then clients have written, and how many keys there are says nothing of the backup.
    """
    return all(each.compact_revision <= max(restored.revision, restored.latest) for each in found.hashes.values())


def _differs(judged: Judged) -> str:
    """Why it is not proved that all members have the same; what differs is asked again, as compactions come between."""
    found = judged.seen.restored_keys
    if found is None:
        return "the members' keys are compared"
    voters = {member.name for member in judged.membership.voters}
    if missing := sorted(voters - found.hashes.keys()):
        return f"{', '.join(missing)} did not tell the hash of all keys yet"
    if len({(each.hash, each.compact_revision) for each in found.hashes.values()}) > 1:
        return "the members' keys differ; they are compared again"
    return ""
