"""Computes the STATUS column of an EtcdCluster."""

from etcd_operator.controllers.cluster.plan.common.steps import Outcome
from etcd_operator.controllers.cluster.plan.healing.quota import no_space
from etcd_operator.controllers.cluster.plan.membership.data_loss import data_lost, irreplaceable, members_without_data
from etcd_operator.controllers.cluster.plan.recovery.preconditions import is_rebuilding
from etcd_operator.controllers.cluster.plan.rollout import RESTARTING
from etcd_operator.controllers.cluster.plan.storage.expansion import in_lower
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.controllers.cluster.status.available import is_losing_quorum, is_starting, leaving, missing_access
from etcd_operator.controllers.cluster.status.etcd_errors import denied_read, etcd_refusal
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.controllers.cluster.status.restore import is_switching, stuck


def summary(state: ClusterState, outcome: Outcome) -> str:
    """Describe the most urgent fact about the cluster in a few words."""
    observed, members = state.observed, state.membership
    condition = progressing(state, outcome)
    if not state.desired.bootstrapped:
        return _shortened(condition.message if condition.status == "False" else outcome.plan.waiting or "Creating")
    if state.desired.recovery is not None and is_rebuilding(state):
        return _shortened(f"Rebuilding from {state.desired.recovery.member}")
    if members.quorum is Quorum.UNKNOWN and denied_read(state):
        return "Unknown: etcd denies the operator access"
    if is_switching(state):
        return _shortened(f"Restoring: {stuck(state) or 'the members start again'}")
    down = ", ".join(member.name for member in members.unhealthy)
    if is_starting(state):
        return f"Starting on kept volumes: {members.answering} of {len(members.members)} members answer"
    match members.quorum:
        case Quorum.LOST:
            if data_lost(state):
                return f"Data lost with the pods of {', '.join(m.name for m in members_without_data(state))}"
            unresponsive = ", ".join(m.name for m in members.unhealthy if m.answer is None or m.answer.status is None)
            return f"Quorum lost: {unresponsive} down" if unresponsive else f"No leader among {down}"
        case Quorum.UNKNOWN:
            return f"Unknown: {down} silent"
    if members.alarmed:
        return "No writes: the members' data differs"
    if no_space(state):
        return f"No writes: the quota of {state.desired.spec.options.quota_backend_bytes} is used up"
    if is_losing_quorum(state):
        return f"Losing its quorum: {', '.join(leaving(members))} going"
    if missing := missing_access(state):
        return f"{' and '.join(missing)} missing" if state.published else "Giving clients access"
    if observed.cluster.spec.paused:
        return "Available; paused"
    if refusal := etcd_refusal(state, outcome):
        return _shortened(f"Available; {in_lower(refusal.message)}")
    if condition.reason in ("ChangingMembers", RESTARTING, "GrowingVolumes", "RotatingAuthority", "Restoring"):
        return _shortened(f"Available; {in_lower(condition.message)}")
    if down:
        return f"Available; {down} down"
    if at_risk := irreplaceable(state):
        return f"Available; the volume of {at_risk[0].name} was deleted"
    if condition.status == "False" and condition.reason == "ChangePending":
        return "Available; change pending"
    return (
        "Available"
        if condition.status == "True" or condition.reason == "AsSpecified"
        else f"Available; {condition.reason}"
    )


def _shortened(text: str, max_length: int = 80) -> str:
    return text if len(text) <= max_length else text[: max_length - 1] + "…"
