"""The table of gates. A rule asks `find_blocker` before it disturbs the cluster.

A gate lists the operations that must have finished, and what the cluster must be like. A check that concerns only one
operation, such as the free space for a second database file, stays in that operation's package.

The table must have no cycle, or two operations could wait for each other forever. A unit test checks that. The
documentation's page "What waits for what" is generated from this module.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, StrEnum

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fence import FENCED_MESSAGE
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.restarts import members_to_restart


class OperationName(StrEnum):
    """The operations, as messages call them."""

    BOOTSTRAP = "bootstrap"
    RESTORE = "restore"
    RECOVERY = "quorum recovery"
    VOLUME_CHANGE = "volume change"
    MEMBERSHIP_CHANGE = "membership change"
    CA_ROTATION = "CA rotation"
    DOWNGRADE = "downgrade"
    RESTART = "rolling restart"
    DEFRAGMENTATION = "defragmentation"
    HIBERNATION = "hibernation"
    HEALING = "healing"
    CERTIFICATES = "issuance of certificates"
    CLEANUP = "deletion of old data"


class Need(Enum):
    """What a gate can require of the cluster."""

    NOT_PAUSED = "`spec.paused` is false"
    RUNNING = "the cluster is not hibernated"
    NO_CORRUPTION = "no CORRUPT alarm is active"
    NO_FENCE = "no fence is active"
    NO_DEFRAGMENTATION = "no member is being defragmented"
    NO_OUTDATED_MEMBER = "no member has yet to restart"
    HEALTHY = "all members are healthy"
    CAUGHT_UP = "no member lags behind the leader"
    READY = "all member pods are ready"
    QUORUM = "a quorum responds"


@dataclass(frozen=True, kw_only=True, slots=True)
class Gate:
    """What one action of an operation waits for. The first entry that applies is reported, `waits_for` first.

    Attributes:
        action: What the gate guards. If that is done to one member, `needs` applies to the other members.
        note: Why the gate differs from the others.
    """

    operation: OperationName
    action: str
    waits_for: tuple[OperationName, ...] = ()
    needs: tuple[Need, ...] = ()
    note: str = ""


#: The cluster accepts writes, and can lose one member without interrupting its clients.
_STABLE = (Need.NO_CORRUPTION, Need.NO_FENCE, Need.HEALTHY, Need.CAUGHT_UP, Need.READY, Need.QUORUM)
#: The operations that create or replace the cluster's data.
_DATA_OPERATIONS = (OperationName.BOOTSTRAP, OperationName.RESTORE, OperationName.RECOVERY)
#: The operations that change the members or their pods.
_MEMBER_OPERATIONS = (
    OperationName.VOLUME_CHANGE,
    OperationName.MEMBERSHIP_CHANGE,
    OperationName.CA_ROTATION,
    OperationName.DOWNGRADE,
    OperationName.RESTART,
)


class Action(Enum):
    """The actions that have a gate."""

    RESTART_MEMBER = Gate(
        operation=OperationName.RESTART,
        action="Restart a member",
        waits_for=(OperationName.MEMBERSHIP_CHANGE,),
        needs=_STABLE,
        note="A member whose etcd cannot start, or whose pod is not created, gets the new spec without waiting. An "
        "unready member does not wait for the readiness of others that have yet to restart. The "
        "staging of a restore does not count, because it may need the new spec.",
    )
    RESTART_MEMBER_BEFORE_SCALE_UP = Gate(
        operation=OperationName.RESTART,
        action="Restart a member while a scale-up has not begun",
        needs=_STABLE,
        note="The scale-up waits instead, so that new members start with the new spec.",
    )
    DOWNGRADE_MEMBER = Gate(
        operation=OperationName.RESTART,
        action="Give a member an older minor version",
        waits_for=(OperationName.RESTORE,),
        note="The backup may be too new for the older version.",
    )
    ROTATE_CA = Gate(
        operation=OperationName.CA_ROTATION,
        action="Begin a phase of a CA rotation",
        waits_for=(OperationName.MEMBERSHIP_CHANGE, OperationName.RESTART),
        needs=_STABLE,
        note="The staging of a restore does not count, because the CA may expire before a stalled restore ends.",
    )
    ENABLE_DOWNGRADE = Gate(
        operation=OperationName.DOWNGRADE,
        action="Enable a downgrade in etcd",
        waits_for=(OperationName.RESTORE, OperationName.MEMBERSHIP_CHANGE, OperationName.RESTART),
        needs=_STABLE,
    )
    REPLACE_VOLUME = Gate(
        operation=OperationName.VOLUME_CHANGE,
        action="Replace a member that needs a volume of another size or StorageClass",
        waits_for=(OperationName.MEMBERSHIP_CHANGE, OperationName.RESTART),
        needs=_STABLE,
        note="The staging of a restore does not count, because it may need the larger volume.",
    )
    REPLACE_FAULTY_VOLUME = Gate(
        operation=OperationName.VOLUME_CHANGE,
        action="Replace such a member while a volume is full, or replace a member on request",
        needs=_STABLE,
        note="The volume may be what blocks the other operations. Only members that are being added come first.",
    )
    DEFRAGMENT = Gate(
        operation=OperationName.DEFRAGMENTATION,
        action="Defragment the next member",
        waits_for=(
            *_DATA_OPERATIONS,
            OperationName.RESTART,
            OperationName.DOWNGRADE,
            OperationName.MEMBERSHIP_CHANGE,
            OperationName.VOLUME_CHANGE,
        ),
        needs=(Need.NOT_PAUSED, Need.RUNNING, *_STABLE),
    )
    RESOLVE_NOSPACE = Gate(
        operation=OperationName.DEFRAGMENTATION,
        action="Defragment during a NOSPACE alarm, and disarm it",
        waits_for=_DATA_OPERATIONS,
        needs=(
            Need.NOT_PAUSED,
            Need.RUNNING,
            Need.NO_OUTDATED_MEMBER,
            *(need for need in _STABLE if need is not Need.READY),
        ),
        note="Other operations may need writes to finish. A restart comes first, because it may raise the quota.",
    )
    DELETE_OLD_DATA = Gate(
        operation=OperationName.CLEANUP,
        action="Delete old data from a volume",
        waits_for=(*_DATA_OPERATIONS, OperationName.MEMBERSHIP_CHANGE),
        needs=(Need.NOT_PAUSED, Need.NO_CORRUPTION, Need.NO_FENCE, Need.HEALTHY, Need.READY, Need.QUORUM),
        note="A lagging member does not count, because the deletion stops no member and frees space.",
    )
    HIBERNATE = Gate(
        operation=OperationName.HIBERNATION,
        action="Hibernate",
        waits_for=(*_DATA_OPERATIONS, *_MEMBER_OPERATIONS, OperationName.DEFRAGMENTATION),
        needs=(Need.HEALTHY, Need.CAUGHT_UP, Need.QUORUM),
        note="A volume can be lost during the hibernation, so every member must have all data. A fenced cluster may "
        "hibernate, although its pods are not ready.",
    )
    FORCE_HIBERNATION = Gate(
        operation=OperationName.HIBERNATION,
        action="Hibernate with `allowDisruption`",
        waits_for=(*_DATA_OPERATIONS, *_MEMBER_OPERATIONS),
        needs=(Need.NO_DEFRAGMENTATION,),
        note="All members resume from one pod template, so no change may be half done.",
    )
    MOVE_LEADER = Gate(
        operation=OperationName.HEALING,
        action="Move the leadership from a slow, stalled or partly unreachable leader",
        needs=(Need.NOT_PAUSED, Need.NO_CORRUPTION, Need.NO_FENCE, Need.QUORUM),
        note="An alarm makes every pod unready, so an unready pod then proves nothing.",
    )
    HEAL_MEMBER = Gate(
        operation=OperationName.HEALING,
        action="Replace or restart a member that stays unhealthy",
        waits_for=(OperationName.HIBERNATION,),
        needs=(Need.NOT_PAUSED, Need.NO_CORRUPTION),
        note="Members that resume from hibernation have their own grace period.",
    )


@dataclass(frozen=True, slots=True)
class Blocker:
    """Why an action must wait. `cause` is the gate's entry, or `None` for an operation's own check."""

    cause: OperationName | Need | None
    message: str


def find_blocker(state: ClusterState, action: Action, *, exempt: Sequence[MemberState] = ()) -> Blocker | None:
    """Return why the action must wait, or `None` if it may proceed. The needs do not apply to `exempt` members."""
    if blocker := find_unfinished_operation(state, action):
        return blocker
    blockers = (check_need(state, need, exempt=exempt) for need in action.value.needs)
    return next(filter(None, blockers), None)


def find_unfinished_operation(state: ClusterState, action: Action) -> Blocker | None:
    """Return the first operation that the action waits for, or `None` if none of them is active."""
    for operation in action.value.waits_for:
        if state.is_active(operation):
            return Blocker(operation, f"The {operation} must finish first.")
    return None


def check_need(state: ClusterState, need: Need, *, exempt: Sequence[MemberState] = ()) -> Blocker | None:
    """Return a blocker if the cluster does not meet the need, otherwise `None`."""
    members = [member for member in state.membership.members if member not in exempt]
    messages = _describe_unmet_need(state, need, members)
    return Blocker(need, messages[0]) if messages else None


def _describe_unmet_need(state: ClusterState, need: Need, members: Sequence[MemberState]) -> list[str]:
    membership = state.membership
    match need:
        case Need.NOT_PAUSED:
            return ["The cluster is paused, because spec.paused is true."] if state.observed.cluster.spec.paused else []
        case Need.RUNNING:
            return ["The cluster is hibernated."] if state.applied.is_hibernated else []
        case Need.NO_CORRUPTION:
            return ["The CORRUPT alarm is active."] if membership.has_corruption_alarm else []
        case Need.NO_FENCE:
            return [FENCED_MESSAGE] if membership.fences else []
        case Need.NO_DEFRAGMENTATION:
            return [member.defragmentation.message for member in members if member.defragmentation]
        case Need.NO_OUTDATED_MEMBER:
            return [f"Member {member.name} must restart first." for member in members_to_restart(state)]
        case Need.HEALTHY:
            return [member.unhealthy_message for member in members if not member.healthy]
        case Need.CAUGHT_UP:
            lagging = [member for member in members if not membership.is_caught_up(member)]
            return [f"Member {member.name} is catching up." for member in lagging]
        case Need.READY:
            return [member.unready_message for member in members if not member.is_pod_ready]
        case Need.QUORUM:
            return [] if membership.confirmed else ["The operator cannot reach a quorum."]
