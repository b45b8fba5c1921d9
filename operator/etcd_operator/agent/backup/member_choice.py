"""Which member a backup is taken from.

Pure. One that has all that was acknowledged, and rather a follower than the leader, which has enough to do; never a
learner, which may lack anything.
"""

from collections.abc import Mapping

from etcd_operator.core.etcd.model import AlarmKind, Answer, MemberReport, hex_id

#: Entries of the log that a member may be behind the most advanced one.
LAG = 1000


def choose(answers: Mapping[str, Answer], *, cluster_id: str) -> str | None:
    """The name of the best member; `None` where none of that etcd answers that has a vote."""
    reports = {name: answer.status for name, answer in answers.items() if _fits(answer.status, cluster_id)}
    newest = max((report.raft_applied_index for report in reports.values() if report), default=0)
    corrupt = _said_corrupt(answers)

    def burden(name: str) -> tuple[bool, bool, bool, bool, int]:
        report = reports[name]
        assert report is not None
        return (
            report.member_id in corrupt,
            not answers[name].linearizable,
            newest - report.raft_applied_index > LAG,
            report.is_leader,
            -report.raft_applied_index,
        )

    return min(reports, key=burden, default=None)


def is_corrupt(answers: Mapping[str, Answer], name: str) -> bool:
    """Whether etcd says that this member's data is not that of the others, or that one's is and it cannot tell whose.

    The latter is an alarm of member 0 (CompactHashCheck in server/etcdserver/corrupt.go).
    """
    status = answers[name].status
    return status is not None and bool({0, status.member_id} & _said_corrupt(answers))


def _said_corrupt(answers: Mapping[str, Answer]) -> set[int]:
    reports = [answer.status for answer in answers.values() if answer.status]
    return {alarm.member_id for each in reports for alarm in each.alarms if alarm.kind is AlarmKind.CORRUPT}


def why_none(answers: Mapping[str, Answer], *, cluster_id: str) -> str:
    """What each member said instead, where none can be chosen."""
    told = []
    for name, answer in sorted(answers.items()):
        if answer.status is None:
            told.append(f"{name}: {answer.error or 'no answer'}")
        elif answer.status.is_learner:
            told.append(f"{name} is a learner")
        else:
            told.append(f"{name} belongs to another etcd, {hex_id(answer.status.cluster_id)}, not {cluster_id}")
    return "; ".join(told) or "the etcd has no members"


def is_another(answers: Mapping[str, Answer], *, cluster_id: str) -> bool:
    """Whether the members are those of another etcd by now, as after a restore; no other try would find this one."""
    reports = [answer.status for answer in answers.values() if answer.status]
    return bool(reports) and all(hex_id(report.cluster_id) != cluster_id for report in reports)


def _fits(report: MemberReport | None, cluster_id: str) -> bool:
    return report is not None and not report.is_learner and hex_id(report.cluster_id) == cluster_id
