"""Checks the alarms of a migration's source, and that its data has not changed since the copy."""

from collections.abc import Sequence

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.migration.cluster import CurrentMember
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.fence import fence_alarm, is_fence
from etcd_operator.core.etcd.model import Alarm, hex_id
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.migration.protocol import CheckFinding, CheckReason


def alarm_blocker(alarms: Sequence[Alarm]) -> CheckFinding | None:
    """Return the blocker for a source that has any of these alarms."""
    if real := next((alarm for alarm in alarms if not is_fence(alarm)), None):
        message = (
            f"The source has a {real.kind} alarm for member {hex_id(real.member_id)}."
            " Fix its cause, then run `etcdctl alarm disarm`."
        )
        return CheckFinding(reason=CheckReason.SOURCE_ALARM, message=message)
    if alarms:
        message = (
            "Another migration has blocked writes to the source"
            f" (CORRUPT alarm for member {hex_id(alarms[0].member_id)})."
            " If the target of that migration accepts writes, the source is out of date: use that target instead."
            " Otherwise, cancel that migration."
        )
        return CheckFinding(reason=CheckReason.ALREADY_FENCED, message=message)
    return None


def require_no_other_alarm(member: CurrentMember, fence_id: int) -> None:
    """Raise `AgentError` if the source has any alarm other than this fence."""
    if blocker := alarm_blocker([alarm for alarm in member.alarms if alarm != fence_alarm(fence_id)]):
        raise AgentError(ErrorCode.SOURCE_ALARM, blocker.message, retryable=False)


async def is_fenced(client: EtcdClient, member: CurrentMember, fence_id: int) -> bool:
    """Return whether the cluster has this fence, and really rejects writes. Raises `EtcdError`."""
    return fence_alarm(fence_id) in member.alarms and await client.is_write_blocked(member.endpoint)


async def confirm_source(client: EtcdClient, member: CurrentMember, fence_id: int, revision: int) -> None:
    """Raise `AgentError` unless the source has only this fence and is at the revision. Raises `EtcdError`."""
    require_no_other_alarm(member, fence_id)
    if not await is_fenced(client, member, fence_id):
        message = "The source accepts writes again, because an alarm was disarmed on it. The copy cannot be used."
        raise AgentError(ErrorCode.FENCE_LIFTED, message, retryable=False)
    if member.revision != revision:
        message = (
            f"The source is at revision {member.revision}, but the copy is at revision {revision}."
            " The source accepted writes after the copy was taken. The copy cannot be used."
        )
        raise AgentError(ErrorCode.SOURCE_CHANGED, message, retryable=False)
