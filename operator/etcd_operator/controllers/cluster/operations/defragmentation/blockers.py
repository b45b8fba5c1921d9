"""Decides whether it is safe to defragment a member now. Each function returns why it is not, or `None`.

During a NOSPACE alarm, fewer blockers apply: a defragmentation does not wait for a backup, a downgrade, a membership
change or a volume expansion. Clients cannot write anyway, and those operations may be unable to finish without writes.
"""

from etcd_operator.controllers.cluster.operations.defragmentation.triggers import has_nospace_alarm
from etcd_operator.controllers.cluster.operations.downgrade.rules import describe_downgrade_preparation
from etcd_operator.controllers.cluster.operations.membership.changes import describe_membership_change, is_caught_up
from etcd_operator.controllers.cluster.operations.rollout.restart import members_to_restart
from etcd_operator.controllers.cluster.operations.storage.expansion import describe_expansion
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.volume_sizes import claim_capacity
from etcd_operator.controllers.cluster.state.fence import FENCED_MESSAGE
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.volumes import old_data
from etcd_operator.core.etcd.config import WAL_BYTES
from etcd_operator.core.etcd.options import minor_number, version_number

#: By minor version, the first release in which a member can safely receive a snapshot during its defragmentation.
#: Earlier releases can corrupt their database (etcd's changelogs). The check is skipped during a NOSPACE alarm, because
#: without writes no member falls far enough behind to need a snapshot.
SAFE_VERSIONS = {(3, 5): "3.5.23", (3, 6): "3.6.5"}


def find_blocker(state: ClusterState) -> str | None:
    return _operation_blocker(state) or _member_blocker(state) or transient_blocker(state)


def transient_blocker(state: ClusterState) -> str | None:
    """Return a blocker whose end triggers no reconcile, so that the controller must poll for it."""
    for member in state.membership.members:
        if member.healthy and not is_caught_up(state, member):
            return f"Member {member.name} is catching up."
    # Defragmenting a member that streams a backup blocks it until the stream ends (bbolt's Close waits for readers).
    return "A backup is running." if state.observed.is_backup_running and not has_nospace_alarm(state) else None


def _operation_blocker(state: ClusterState) -> str | None:
    desired = state.desired
    if state.observed.cluster.spec.paused:
        return "The cluster is paused."
    if desired.is_hibernated:
        return "The cluster is hibernated."
    if state.is_blocked(Scope.EVERYTHING) or state.proof.conflicts or not desired.bootstrapped:
        return "The operator cannot make changes yet."
    if desired.is_restoring or desired.is_recovering:
        return "A restore or a quorum recovery is in progress."
    if members_to_restart(state):  # The restart may raise the quota.
        return "A rolling restart is in progress."
    if has_nospace_alarm(state):
        return None
    if describe_downgrade_preparation(state):
        return "A downgrade is in progress."
    if describe_membership_change(state):
        return "A membership change is in progress."
    return "A volume expansion is in progress." if describe_expansion(state) else None


def _member_blocker(state: ClusterState) -> str | None:
    members = state.membership
    if members.has_corruption_alarm:
        return "The CORRUPT alarm is active."
    if members.fences:
        return FENCED_MESSAGE
    if unhealthy := [member.name for member in members.members if not member.healthy]:
        return f"These members are not healthy: {', '.join(unhealthy)}."
    if not members.confirmed:
        return "The operator cannot reach a quorum."
    if has_nospace_alarm(state):
        return None
    for member in members.members:
        if not member.is_pod_ready:
            return f"Member {member.name} is not an endpoint of the Service yet."
        if blocker := _version_blocker(member) or _space_blocker(state, member):
            return blocker
    return None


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
