"""Collects what the operations report, whichever rule produced this reconcile's plan."""

from etcd_operator.controllers.cluster.operations.common.operation import Report, ReportKind
from etcd_operator.controllers.cluster.operations.order import OPERATIONS
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.core.problem import sentences


class Reports:
    """The reports of all operations about one `ClusterState`, in the order of `OPERATIONS`."""

    def __init__(self, state: ClusterState) -> None:
        self._reports: list[Report] = []
        for operation in OPERATIONS:
            self._reports += operation.reports(state)
            if progress := operation.report_progress(state):
                self._reports.append(progress)

    def first(self, kind: ReportKind) -> Report | None:
        return next((report for report in self._reports if report.kind is kind), None)

    def about(self, member: MemberState, kind: ReportKind) -> list[Report]:
        return [report for report in self._reports if report.kind is kind and report.member == member.name]

    def advice_for(self, member: MemberState) -> str:
        return sentences(*(report.message for report in self.about(member, ReportKind.MEMBER_ADVICE)))

    def by_field(self) -> dict[str, Report]:
        """Return the first report about each spec field that is not applied yet."""
        return {report.field: report for report in reversed(self._reports) if report.field}
