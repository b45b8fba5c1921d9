"""Selects the member to take a snapshot from.

The best member has every acknowledged write. A follower is preferred to keep load off the leader. A learner is never
selected, because it can lack any amount of data.
"""

from collections.abc import Mapping

from etcd_operator.core.etcd.model import AlarmKind, MemberProbe, hex_id

#: A member ranks lower if it is more than this many Raft entries behind the most advanced member.
MAX_SOURCE_LAG_ENTRIES = 1000


def choose_member(answers: Mapping[str, MemberProbe], *, cluster_id: str) -> str | None:
    """Return the name of the best member, or None if no voter of this cluster responded."""
    reports = {
        name: answer.status
        for name, answer in answers.items()
        if answer.status and not answer.status.is_learner and hex_id(answer.status.cluster_id) == cluster_id
    }
    newest = max((report.raft_applied_index for report in reports.values()), default=0)
    corrupt = _corrupt_member_ids(answers)

    def rank(name: str) -> tuple[bool, bool, bool, bool, int]:
        report = reports[name]
        return (
            report.member_id in corrupt,
            not answers[name].linearizable,
            newest - report.raft_applied_index > MAX_SOURCE_LAG_ENTRIES,
            report.is_leader,
            -report.raft_applied_index,
        )

    return min(reports, key=rank, default=None)


def is_corrupt(answers: Mapping[str, MemberProbe], name: str) -> bool:
    """Return whether a CORRUPT alarm names this member or member 0.

    etcd uses 0 if it cannot identify the inconsistent member (CompactHashCheck in server/etcdserver/corrupt.go).
    """
    status = answers[name].status
    return status is not None and bool({0, status.member_id} & _corrupt_member_ids(answers))


def _corrupt_member_ids(answers: Mapping[str, MemberProbe]) -> set[int]:
    reports = [answer.status for answer in answers.values() if answer.status]
    return {alarm.member_id for report in reports for alarm in report.alarms if alarm.kind is AlarmKind.CORRUPT}


def describe_ineligible_members(answers: Mapping[str, MemberProbe], *, cluster_id: str) -> str:
    """Explain why each member is ineligible. Call this only if `choose_member` returned None."""
    reasons = []
    for name, answer in sorted(answers.items()):
        if answer.status is None:
            reasons.append(f"Member {name} is unavailable: {answer.error or 'no response'}.")
        elif answer.status.is_learner:
            reasons.append(f"Member {name} is a learner.")
        else:
            reasons.append(f"Member {name} has cluster ID {hex_id(answer.status.cluster_id)} instead of {cluster_id}.")
    return " ".join(reasons) or "The cluster has no members."


def is_cluster_replaced(answers: Mapping[str, MemberProbe], *, cluster_id: str) -> bool:
    """Return whether all responding members have another cluster ID, as after a restore. A retry cannot help then."""
    reports = [answer.status for answer in answers.values() if answer.status]
    return bool(reports) and all(hex_id(report.cluster_id) != cluster_id for report in reports)
