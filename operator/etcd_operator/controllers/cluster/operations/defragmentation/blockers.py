"""Decides whether it is safe to defragment a member now. It checks the gate, the etcd version and the free space."""

from etcd_operator.controllers.cluster.operations.defragmentation.triggers import has_nospace_alarm
from etcd_operator.controllers.cluster.operations.gates import Action, find_blocker
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.volume_sizes import claim_capacity
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.volumes import old_data
from etcd_operator.core.etcd.config import WAL_BYTES
from etcd_operator.core.etcd.options import minor_number, version_number

#: By minor version, the first release in which a member can safely receive a snapshot during its defragmentation.
#: Earlier releases can corrupt their database (etcd's changelogs). The check is skipped during a NOSPACE alarm, because
#: without writes no member falls far enough behind to need a snapshot.
SAFE_VERSIONS = {(3, 5): "3.5.23", (3, 6): "3.6.5"}


def describe_blocker(state: ClusterState) -> str | None:
    """Return why no member may be defragmented now, or `None` if one may."""
    if state.is_blocked(Scope.EVERYTHING) or state.proof.conflicts:
        return "The operator cannot make changes yet."
    if has_nospace_alarm(state):
        blocker = find_blocker(state, Action.RESOLVE_NOSPACE)
        return blocker.message if blocker else None
    if blocker := find_blocker(state, Action.DEFRAGMENT):
        return blocker.message
    for member in state.membership.members:
        if message := _version_blocker(member) or _space_blocker(state, member):
            return message
    # Defragmenting a member that streams a backup blocks it until the stream ends (bbolt's Close waits for readers).
    return "A backup is running." if state.observed.is_backup_running else None


def has_unwatched_blocker(state: ClusterState) -> bool:
    """Whether a blocker applies whose end triggers no reconcile, so that the controller must poll for it."""
    members = state.membership
    is_lagging = any(member.healthy and not members.is_caught_up(member) for member in members.members)
    return is_lagging or (state.observed.is_backup_running and not has_nospace_alarm(state))


def _version_blocker(member: MemberState) -> str | None:
    if member.report is None:
        return None
    version = member.report.version
    safe_version = SAFE_VERSIONS.get(minor_number(version))
    if safe_version is None or version_number(version) >= version_number(safe_version):
        return None
    return f"etcd {version} can corrupt its data during a defragmentation. Upgrade to {safe_version} or later."


def _space_blocker(state: ClusterState, member: MemberState) -> str | None:
    """Estimate whether the volume has room for the new database file that a defragmentation writes.

    etcd exits if it cannot write its log because the volume is full. The size of an old data directory on the volume is
    unknown, so each is assumed to be as large as the current one.
    """
    report, claim = member.report, member.claim
    if report is None:
        return None
    capacity = (claim_capacity(claim) if claim else None) or state.desired.spec.storage.size
    directories = 1 + (len(old_data(claim.annotations)) if claim else 0)
    if directories * (report.db_size + WAL_BYTES) + report.db_size_in_use <= capacity.bytes:
        return None
    advice = "Raise spec.storage.size"
    if directories > 1:
        advice += ", or lower spec.healing.oldDataRetention"
    return f"The volume of {member.name} may have no room for a second copy of the database. {advice}."
