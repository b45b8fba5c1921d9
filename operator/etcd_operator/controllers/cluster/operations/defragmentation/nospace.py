"""Handles etcd's NOSPACE alarm: a database has reached its quota, and all members reject writes.

The quota applies to the file size. Deletion and compaction do not shrink the file; only defragmentation does.
`triggers` starts a defragmentation because of the alarm. The alarm stays until this module disarms it.
"""

from etcd_operator.controllers.cluster.operations.common.steps import CommitDatabase, DisarmAlarm, Plan
from etcd_operator.controllers.cluster.operations.defragmentation.runs import (
    defragmentation_blocker,
    defragmentation_status,
)
from etcd_operator.controllers.cluster.operations.defragmentation.triggers import (
    NEAR_QUOTA_FRACTION,
    has_nospace_alarm,
    has_room,
    member_reports,
    members_with_reclaimable_space,
)
from etcd_operator.controllers.cluster.operations.membership.changes import member_for_requests
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.etcd.model import Alarm, AlarmKind, hex_id
from etcd_operator.core.problem import sentences


def resolve_nospace_alarm(state: ClusterState) -> Plan | None:
    """Disarm the alarm when all databases are well below the quota.

    Until then, the rule forces commits, so that the members report the space that clients have freed. It keeps
    returning steps until the alarm is disarmed, so it runs after all other rules that make changes.

    The rule does nothing during a CORRUPT alarm, including the one with which a migration blocks writes. On etcd 3.5,
    disarming NOSPACE would allow writes despite that alarm. See `corruption`.
    """
    alarms, via_member = _nospace_alarms(state), member_for_requests(state)
    if not alarms or via_member is None or defragmentation_blocker(state) or members_with_reclaimable_space(state):
        return None
    if not all(has_room(state, report.db_size) for _, report in member_reports(state)):
        reason = "Members update their reported database usage only after a commit."
        return Plan.of(CommitDatabase(member=via_member.name, via_member=via_member.name, reason=reason))
    reason = f"The database is below {_describe_quota(state)} again."
    return Plan.if_any(
        DisarmAlarm(member=hex_id(alarm.member_id), alarm=alarm, via_member=via_member.name, reason=reason)
        for alarm in alarms
    )


def describe_nospace_alarm(state: ClusterState) -> str | None:
    """Describe the NOSPACE alarm for the status, or return `None` if there is none."""
    if not has_nospace_alarm(state):
        return None
    if not _nospace_alarms(state):
        return "The cluster rejects writes until the operator disarms the NOSPACE alarm of a removed member."
    prefix = f"The cluster rejects writes because the database has reached {_describe_quota(state)} (alarm NOSPACE)."
    if state.observed.is_backup_running:
        prefix += (
            " A running backup may be the cause, because a member cannot reuse or release space while it sends a "
            "snapshot. First run `kubectl get etcdbackups`, and wait for that backup or delete it."
        )
    if not all(has_room(state, report.db_size_in_use) for _, report in member_reports(state)):
        return (
            f"{prefix} Raise spec.options.quotaBackendBytes, or delete keys and compact the history. Writes resume "
            f"automatically when space is available. {_usage_hint(state)}"
        )
    status = defragmentation_status(state)
    if status.run and status.run.phase == "Failed" and members_with_reclaimable_space(state):
        return sentences(prefix, status.run.message, status.waiting_for)
    return sentences(prefix, "The operator must defragment the members and disarm the alarm.", status.waiting_for)


def quota_usage_warning(state: ClusterState) -> str | None:
    """Return a warning that the quota is almost used up, or `None` if there is enough space."""
    threshold_bytes = NEAR_QUOTA_FRACTION * state.applied.spec.options.quota_backend_bytes.bytes
    names = [name for name, report in member_reports(state) if report.db_size > threshold_bytes]
    if not names:
        return None
    return (
        f"The database of {' and '.join(names)} takes more than {NEAR_QUOTA_FRACTION:.0%} of "
        f"{_describe_quota(state)}. The cluster rejects writes when the quota is reached. {_usage_hint(state)}"
    )


def _nospace_alarms(state: ClusterState) -> list[Alarm]:
    """Return the NOSPACE alarms of current members. `disarm_stale_alarms` handles those of removed members."""
    known_ids = state.membership.listed_ids
    alarms = (alarm for alarm in state.membership.alarms if alarm.kind is AlarmKind.NOSPACE)
    return sorted((alarm for alarm in alarms if alarm.member_id in known_ids), key=lambda alarm: alarm.member_id)


def _usage_hint(state: ClusterState) -> str:
    return f"Run `kubectl etcd usage {state.applied.names.name}` to see what takes the space."


def _describe_quota(state: ClusterState) -> str:
    return f"its quota of {state.applied.spec.options.quota_backend_bytes}"
