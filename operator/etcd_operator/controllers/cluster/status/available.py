"""The condition Available of an EtcdCluster: whether clients can write now.

Pure.
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.healing.corruption import corruption
from etcd_operator.controllers.cluster.plan.healing.quota import no_space
from etcd_operator.controllers.cluster.plan.membership.data_loss import data_lost, members_without_data
from etcd_operator.controllers.cluster.plan.recovery.preconditions import is_rebuilding, loses, way_out
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.members import Membership, Quorum
from etcd_operator.controllers.cluster.status.restore import is_switching, stuck
from etcd_operator.core.kube.conditions import Told
from etcd_operator.core.kube.names import NO_SPACE

#: How long members may take to come up on kept volumes before a missing quorum is told as a lost one.
START = timedelta(seconds=60)


def available(judged: Judged) -> Told:
    """Whether clients can write now."""
    members = judged.membership
    if judged.problems and not judged.founded:
        return Told("Available", "False", "InvalidSpec", "nothing is made until the spec is corrected")
    if not judged.blueprint.bootstrapped:
        message = (
            f"{members.answering} of {len(members.members)} members answer; clients get access when all have joined"
        )
        return Told("Available", "False", "Bootstrapping", message)
    if missing := missing_access(judged):
        reason = "AccessMissing" if judged.published else "Publishing"
        does = "is missing, and spec.paused is true" if judged.seen.cluster.spec.paused else "is being made"
        message = f"etcd has a quorum; what clients need {does}: {' and '.join(missing)}"
        return Told("Available", "False", reason, message)
    if is_switching(judged):
        message = stuck(judged) or "the members start again with the data of a backup"
        return Told("Available", "False", "Restoring" if judged.published else "Starting", message)
    if is_starting(judged):
        message = f"{members.answering} of {len(members.members)} members answer; they start on volumes that were kept"
        return Told("Available", "False", "Starting", message)
    if members.quorum is Quorum.HEALTHY and (differ := corruption(judged)):
        return Told("Available", "False", "CorruptionAlarm", differ)
    if members.quorum is Quorum.HEALTHY and (full := no_space(judged)):
        return Told("Available", "False", NO_SPACE, full)
    match members.quorum:
        case Quorum.HEALTHY:
            leader = f"leader {members.leader.name}" if members.leader else "electing a leader"
            message = f"{len(members.healthy)} of {members.voter_count} voters answer; {leader}"
            if is_losing_quorum(judged):
                going = leaving(members)
                few = f"only {members.voter_count - len(going)} of {members.voter_count} voters stay"
                message = f"a quorum answered a moment ago, but {few}: {', '.join(going)} go"
            return Told("Available", "True", "QuorumHealthy", message)
        case Quorum.UNKNOWN:
            silent = "; ".join(f"{member.name}: {member.why}" for member in members.ailing)
            reason = "NoAnswer" if members.answering == 0 else "QuorumUnknown"
            return Told("Available", "Unknown", reason, f"not known whether clients can write: {silent}")
        case Quorum.LOST:
            if lost := data_lost(judged):
                some_left = len(members_without_data(judged)) < len(members.voters)
                return Told("Available", "False", "QuorumLost" if some_left else "DataLost", lost)
            return Told("Available", "False", "QuorumLost", _lost(judged))


def is_losing_quorum(judged: Judged) -> bool:
    """Whether a quorum has just answered, but of members of which too many are going or gone by now."""
    members = judged.membership
    return members.quorum is Quorum.HEALTHY and members.voter_count - len(leaving(members)) < members.needed


def leaving(members: Membership) -> list[str]:
    """Voters that are proved not to serve any more."""
    return [member.name for member in members.voters if member.down]


def is_starting(judged: Judged) -> bool:
    """Whether members that clients have not been let in to yet come up for the first time, on kept volumes."""
    made = judged.seen.objects.stateful_sets.get(judged.blueprint.names.stateful_set)
    if judged.published or judged.membership.quorum is Quorum.HEALTHY:
        return False
    return made is None or judged.seen.at - datetime.fromisoformat(made["metadata"]["creationTimestamp"]) < START


def missing_access(judged: Judged) -> list[str]:
    """What clients need and do not find, while etcd itself would serve them."""
    objects, names = judged.seen.objects, judged.blueprint.names
    if judged.membership.quorum is not Quorum.HEALTHY:
        return []
    service = [] if names.client_service in objects.services else [f"Service {names.client_service}"]
    secret = [] if names.client_access in objects.secrets else [f"Secret {names.client_access}"]
    return service + secret


def _lost(judged: Judged) -> str:
    members, recovery = judged.membership, judged.blueprint.recovery
    if recovery is not None and is_rebuilding(judged):
        return f"the etcd is being rebuilt from {recovery.member}: {loses(recovery)}"
    told = "; ".join(f"{member.name}: {member.why}" for member in members.ailing)
    return (
        f"{members.needed} of {members.voter_count} voters are needed, so writes wait until enough of these are back: "
        f"{told}{way_out(judged)}"
    )
