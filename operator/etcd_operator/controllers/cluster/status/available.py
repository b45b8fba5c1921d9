"""The condition Available of an EtcdCluster: whether clients can write now.

Pure.
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.healing.corruption import corruption
from etcd_operator.controllers.cluster.plan.healing.quota import no_space
from etcd_operator.controllers.cluster.plan.membership.data_loss import data_lost, members_without_data
from etcd_operator.controllers.cluster.plan.recovery.preconditions import is_rebuilding, loses, way_out
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import Membership, Quorum
from etcd_operator.controllers.cluster.status.restore import is_switching, stuck
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.kube.names import NO_SPACE

#: How long members may take to come up on kept volumes before a missing quorum is told as a lost one.
START = timedelta(seconds=60)


def available(state: ClusterState) -> ConditionState:
    """Whether clients can write now."""
    members = state.membership
    if state.problems and not state.initialized:
        return ConditionState("Available", "False", "InvalidSpec", "nothing is made until the spec is corrected")
    if not state.desired.bootstrapped:
        message = (
            f"{members.answering} of {len(members.members)} members answer; clients get access when all have joined"
        )
        return ConditionState("Available", "False", "Bootstrapping", message)
    if missing := missing_access(state):
        reason = "AccessMissing" if state.published else "Publishing"
        does = "is missing, and spec.paused is true" if state.observed.cluster.spec.paused else "is being made"
        message = f"etcd has a quorum; what clients need {does}: {' and '.join(missing)}"
        return ConditionState("Available", "False", reason, message)
    if is_switching(state):
        message = stuck(state) or "the members start again with the data of a backup"
        return ConditionState("Available", "False", "Restoring" if state.published else "Starting", message)
    if is_starting(state):
        message = f"{members.answering} of {len(members.members)} members answer; they start on volumes that were kept"
        return ConditionState("Available", "False", "Starting", message)
    if members.quorum is Quorum.HEALTHY and (differ := corruption(state)):
        return ConditionState("Available", "False", "CorruptionAlarm", differ)
    if members.quorum is Quorum.HEALTHY and (full := no_space(state)):
        return ConditionState("Available", "False", NO_SPACE, full)
    match members.quorum:
        case Quorum.HEALTHY:
            leader = f"leader {members.leader.name}" if members.leader else "electing a leader"
            message = f"{len(members.healthy)} of {members.voter_count} voters answer; {leader}"
            if is_losing_quorum(state):
                going = leaving(members)
                few = f"only {members.voter_count - len(going)} of {members.voter_count} voters stay"
                message = f"a quorum answered a moment ago, but {few}: {', '.join(going)} go"
            return ConditionState("Available", "True", "QuorumHealthy", message)
        case Quorum.UNKNOWN:
            silent = "; ".join(f"{member.name}: {member.why}" for member in members.unhealthy)
            reason = "NoAnswer" if members.answering == 0 else "QuorumUnknown"
            return ConditionState("Available", "Unknown", reason, f"not known whether clients can write: {silent}")
        case Quorum.LOST:
            if lost := data_lost(state):
                some_left = len(members_without_data(state)) < len(members.voters)
                return ConditionState("Available", "False", "QuorumLost" if some_left else "DataLost", lost)
            return ConditionState("Available", "False", "QuorumLost", _lost(state))


def is_losing_quorum(state: ClusterState) -> bool:
    """Whether a quorum has just answered, but of members of which too many are going or gone by now."""
    members = state.membership
    return members.quorum is Quorum.HEALTHY and members.voter_count - len(leaving(members)) < members.needed


def leaving(members: Membership) -> list[str]:
    """Voters that are proved not to serve any more."""
    return [member.name for member in members.voters if member.down]


def is_starting(state: ClusterState) -> bool:
    """Whether members that clients have not been let in to yet come up for the first time, on kept volumes."""
    made = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    if state.published or state.membership.quorum is Quorum.HEALTHY:
        return False
    return made is None or state.observed.at - datetime.fromisoformat(made["metadata"]["creationTimestamp"]) < START


def missing_access(state: ClusterState) -> list[str]:
    """What clients need and do not find, while etcd itself would serve them."""
    objects, names = state.observed.objects, state.desired.names
    if state.membership.quorum is not Quorum.HEALTHY:
        return []
    service = [] if names.client_service in objects.services else [f"Service {names.client_service}"]
    secret = [] if names.client_access in objects.secrets else [f"Secret {names.client_access}"]
    return service + secret


def _lost(state: ClusterState) -> str:
    members, recovery = state.membership, state.desired.recovery
    if recovery is not None and is_rebuilding(state):
        return f"the etcd is being rebuilt from {recovery.member}: {loses(recovery)}"
    told = "; ".join(f"{member.name}: {member.why}" for member in members.unhealthy)
    return (
        f"{members.needed} of {members.voter_count} voters are needed, so writes wait until enough of these are back: "
        f"{told}{way_out(state)}"
    )
