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
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, MemberRecord
from etcd_operator.controllers.cluster.resources.restore_records import Restore, Restored
from etcd_operator.controllers.cluster.state.cluster import ClusterState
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


def switch_data(state: ClusterState) -> Plan | None:
    """Stop all members, switch them, and make all records say so; no other rule speaks meanwhile."""
    desired = state.desired
    if desired.restored is not None and desired.restored.state == "Switched":
        return _agree(state, desired.restored)
    if desired.restore is not None and desired.restore.state == "Stopping":
        return _stop(state, desired.restore)
    return None


def _stop(state: ClusterState, restore: Restore) -> Plan:
    """Wait until nobody runs who could; until then the request can be withdrawn."""
    desired, request = state.desired, standing(state)
    if request is None or wish_of(request) != restore.wish:
        return record(replace(desired, restore=None), "the restore is withdrawn: the members start again as they were")
    claims = [state.observed.objects.claims.get(desired.names.claim(member)) for member in restore.members]
    present = tuple(each["metadata"]["uid"] for each in claims if each is not None and not is_terminating(each))
    if present != restore.filled:
        again = replace(restore, state="Filling", incarnation=state.observed.fresh_incarnation, filled=(), kept=())
        return record(replace(desired, restore=again), "a volume was replaced after it was filled: it is filled anew")
    if any(n.FILLS in annotations(pod) and not is_terminating(pod) for pod in standing_pods(state)):
        return Plan()  # The deletion of a staging pod was rejected. Stopped members would wait for it indefinitely.
    if steps := correct_stateful_set(state, "the members stop, to start again with the restored data"):
        return Plan(steps=steps)
    if awaited := still_there(state, standing_pods(state)):
        away, since = unreachable(state), datetime.fromisoformat(restore.since)
        if away and state.observed.at - since >= STANDS_STILL:
            back = replace(restore, state="Filling", since=timestamp(state.observed.at), filled=(), kept=())
            return record(replace(desired, restore=back), f"the members start again as they were: {away}")
        return Plan(waiting=f"Restoring: stopping all members: {awaited}")
    return record(_switched(state, restore), "nobody runs any more: the members are those of the restored etcd now")


def _switched(state: ClusterState, restore: Restore) -> DesiredCluster:
    """The restored etcd, whose cluster and member IDs etcdutl made from names, addresses and token."""
    desired, now = state.desired, timestamp(state.observed.at)
    new = replace(desired, bootstrap_id=restore.incarnation, members=restore.members, upcoming="")
    runs = _run_by_all(desired)
    seats = {
        member: MemberRecord(directory_id=restore.incarnation, member_id=new.founding_member_id(member), revision=runs)
        for member in restore.members
    }
    restored = Restored(
        id=restore.id,
        state="Switched",
        since=now,
        rollback=restore.rollback,
        former=desired.cluster_id,
        version=desired.as_of(runs).spec.version,
        revision_before=restore.highest,
        kept=restore.kept,
        revision=restore.revision + restore.raised,
        latest=restore.latest + restore.raised if restore.latest else 0,
        keys=restore.keys,
        problem=restore.problem,
    )
    return replace(
        new,
        member_records=seats,
        cluster_id=new.founding_id,
        recorded_at=now,
        log_version="",
        log_index=0,
        restore=None,
        restored=restored,
        restore_history=desired.restore_history | _new_history_entries(state, restore),
    )


def _new_history_entries(state: ClusterState, restore: Restore) -> set[str]:
    """Return the entries that switching to the restored data adds to the restore history."""
    desired = state.desired
    if desired.bootstrapped:
        return {restore.key, desired.cluster_id + REPLACED_SUFFIX}
    entries = {restore.key}
    if source := desired.spec.bootstrap.from_:
        entries.add(began_with(source))
    if creator := state.observed.cluster.metadata.annotations.get(n.MADE_BY):
        entries.add(creator)
    return entries


def _run_by_all(desired: DesiredCluster) -> str:
    """The revision that all members run or were about to, empty for the applied one.

    At the end of an upgrade that is the newer one: etcd may have raised its cluster version, and what is kept can be
    read by no older one from then on.
    """
    begun = {desired.member_record(member).revision for member in desired.members}
    return begun.pop() if len(begun) == 1 else ""


def _agree(state: ClusterState, restored: Restored) -> Plan:
    """Start the restored members once all records have the new cluster ID."""
    if pending := record_new_cluster_id(state, "Restoring"):
        return pending
    starting = replace(restored, state="Starting", since=timestamp(state.observed.at))
    return record(replace(state.desired, restored=starting), "the members start with the restored data")


def confirm_restore(state: ClusterState) -> Plan | None:
    """Call a restore done once all members have the same keys, as many as the backup had."""
    made = checking(state)
    return made if made and made.steps else None


def checking(state: ClusterState) -> Plan | None:
    """How far the proof is that the restored etcd has what it should."""
    desired, members, restored = state.desired, state.membership, state.desired.restored
    if restored is None or restored.state != "Starting" or members.quorum is not Quorum.HEALTHY:
        return None
    if not members.confirmed or not all(member.healthy for member in members.members):
        return None
    if problem := _differs(state):
        return Plan(waiting=f"Restoring: {problem}")
    found, now = state.observed.restored_keys, timestamp(state.observed.at)
    if (
        found is not None
        and found.count is not None
        and restored.keys is not None
        and _is_of_the_start(found, restored)
        and _is_another_number(found.count, restored.keys, revisions=restored.latest - restored.revision)
    ):
        problem = f"the restored etcd has {found.count} keys, and the backup {restored.keys}"
        return record(replace(desired, restored=replace(restored, state="Failed", since=now, problem=problem)), problem)
    done = replace(restored, state="Done", since=now)
    return record(replace(desired, restored=done), "all members have the restored data")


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


def _differs(state: ClusterState) -> str:
    """Why it is not proved that all members have the same; what differs is asked again, as compactions come between."""
    found = state.observed.restored_keys
    if found is None:
        return "the members' keys are compared"
    voters = {member.name for member in state.membership.voters}
    if missing := sorted(voters - found.hashes.keys()):
        return f"{', '.join(missing)} did not tell the hash of all keys yet"
    if len({(each.hash, each.compact_revision) for each in found.hashes.values()}) > 1:
        return "the members' keys differ; they are compared again"
    return ""
