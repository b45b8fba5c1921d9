"""The declaration with which an operation tells the gates, the status and the polling about itself.

Each package under `operations` declares its operations in `operation.py`, and `order.OPERATIONS` lists them.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from enum import Enum, auto

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.conditions import Event


class ReportKind(Enum):
    """What a report says. The modules of `status` decide which kind comes first in each condition."""

    #: The members are stopped or starting because the user asked for that. All conditions report it.
    OUTAGE = auto()
    #: A problem during such an outage. Degraded is true.
    OUTAGE_PROBLEM = auto()

    #: The operation is running. Progressing is true.
    IN_PROGRESS = auto()
    #: The running operation is routine, so a Ready cluster stays Ready.
    ROUTINE = auto()
    #: The operation cannot continue until the user acts. Progressing is false.
    FAILED = auto()
    #: A request has not begun. Ready mentions it, and Progressing reports it if nothing else happens.
    WAITING = auto()

    # The following make Degraded true, the most important first.
    #: The cluster is about to lose data or connections.
    URGENT = auto()
    #: An alarm blocks writes. Available is false too.
    WRITES_REJECTED = auto()
    #: A problem that is less important than an unhealthy member.
    NEEDS_ATTENTION = auto()
    #: A problem that is less important than unhealthy proxies.
    MINOR = auto()
    #: Degraded shows it but stays false.
    WARNING = auto()

    #: Replaces the reason and the message in one member's status.
    MEMBER_STATE = auto()
    #: Follows the description of one unhealthy member in Degraded.
    MEMBER_ADVICE = auto()


@dataclass(frozen=True, slots=True)
class Report:
    """One thing that an operation tells the user. No rule may depend on a report.

    Attributes:
        transient: Whether the state ends without the user. For OUTAGE and WAITING, Progressing is then true.
        field: The path of the spec field that is not applied yet, for `status.pendingChanges`.
        member: The member that the report is about.
    """

    kind: ReportKind
    reason: str
    message: str
    _: KW_ONLY
    transient: bool = False
    field: str = ""
    member: str = ""


@dataclass(frozen=True, slots=True)
class Progress:
    """How to report a running operation. `describe` returns `None` if there is nothing to wait for."""

    reason: Reason
    describe: Callable[[ClusterState], str | None]
    field: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Operation:
    """Everything that shared code knows about an operation. All functions are pure.

    Attributes:
        is_active: Whether it is in progress. It is required if a gate waits for the operation.
        progress: While this gives a message, the Progressing condition shows it and the controller polls.
        reports: Its other reports. Of those with the same kind, the first one is shown.
        status_fields: The values of the fields of `EtcdClusterStatus` that it owns, by attribute name.
        events: The events for a change from the first status to the second.
        deadlines: When its rules must run again even if nothing changes, given the new status.
    """

    name: OperationName
    is_active: Callable[[ClusterState], bool] | None = None
    progress: Progress | None = None
    reports: Callable[[ClusterState], Iterable[Report]] = lambda _state: ()
    status_fields: Callable[[ClusterState], Mapping[str, object]] = lambda _state: {}
    events: Callable[[EtcdClusterStatus, EtcdClusterStatus], Iterable[Event]] = lambda _before, _after: ()
    deadlines: Callable[[ClusterState, EtcdClusterStatus], Iterable[datetime]] = lambda _state, _status: ()

    def report_progress(self, state: ClusterState) -> Report | None:
        if self.progress is None or not (message := self.progress.describe(state)):
            return None
        return Report(ReportKind.IN_PROGRESS, self.progress.reason, message, field=self.progress.field)
