"""Recognizes the alarms that no current member raised. They are part of etcd's database, so a restore keeps them."""

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.etcd.model import Alarm, AlarmKind


def has_restored_alarms(state: ClusterState) -> bool:
    """Whether an alarm that came with restored data must be disarmed. Always False while a fence is active."""
    members = state.membership
    has_former = any(is_of_former_member(state, alarm) for alarm in members.alarms if alarm.kind != AlarmKind.OTHER)
    return not members.fences and (has_former or has_restored_anonymous_alarm(state))


def is_of_former_member(state: ClusterState, alarm: Alarm) -> bool:
    """Whether the alarm's member was removed, or belongs to the source of restored data.

    etcd raises CORRUPT for member 0 if it cannot name the member. It never raises NOSPACE for that ID.
    """
    is_anonymous_corruption = alarm.member_id == 0 and alarm.kind is AlarmKind.CORRUPT
    return alarm.member_id not in state.membership.listed_ids and not is_anonymous_corruption and not is_fence(alarm)


def has_restored_anonymous_alarm(state: ClusterState) -> bool:
    """Whether a CORRUPT alarm for member ID 0 is active while restored data is being verified.

    Such an alarm came with the backup. The members cannot differ, because all were restored from the same snapshot.
    """
    restored = state.applied.restored
    is_starting = restored is not None and restored.phase == "Starting"
    return is_starting and Alarm(member_id=0, kind=AlarmKind.CORRUPT) in state.membership.alarms
