"""Remembers external edits of an API server's arguments between reconciles. Times are monotonic seconds."""

from collections import deque

from etcd_operator.controllers.binding.plan.steps import BindingPlan
from etcd_operator.controllers.binding.state.observation import Observation, RecentDrift

#: If an external edit points an API server to another etcd, and it used the desired etcd this recently, the edit is
#: undone without a data comparison. This time covers the steady poll interval for up to 1,200 bindings.
RECENTLY_BOUND_SECONDS = 120.0
#: After this many drift corrections within the window, the operator reports a conflict instead of correcting again.
MAX_DRIFT_CORRECTIONS, DRIFT_WINDOW_SECONDS = 3, 600.0


class DriftHistory:
    """The corrections of one binding, and when its workload last had the desired configuration."""

    def __init__(self) -> None:
        #: (time, actor) by node. The node is "" for a workload.
        self._corrections: dict[str, deque[tuple[float, str]]] = {}
        self._applied_digest = ""
        self._bound_location: tuple[str | None, ...] = ()
        self._bound_at = 0.0

    def summarize(self, observed: Observation, now: float) -> RecentDrift:
        contenders = {
            node: corrections[-1][1]
            for node, corrections in self._corrections.items()
            if len(corrections) == MAX_DRIFT_CORRECTIONS and now - corrections[0][0] < DRIFT_WINDOW_SECONDS
        }
        was_bound = self._bound_location == _data_location(observed) and now - self._bound_at < RECENTLY_BOUND_SECONDS
        return RecentDrift(contenders=contenders, applied_digest=self._applied_digest, was_bound=was_bound)

    def record(self, observed: Observation, executed: BindingPlan, now: float) -> None:
        """Record a plan whose steps have all succeeded."""
        self._applied_digest = executed.applied_digest or self._applied_digest
        if executed.correction:
            node, actor = executed.correction
            self._corrections.setdefault(node, deque(maxlen=MAX_DRIFT_CORRECTIONS)).append((now, actor))
        if executed.is_configured and observed.workload is not None:
            self._bound_location = _data_location(observed)
            self._bound_at = now

    def record_unchanged(self, now: float) -> None:
        """Record that the workload has had no watch event since it was last found to be configured."""
        self._bound_at = now


def _data_location(observed: Observation) -> tuple[str | None, ...]:
    """Identify where the API server's data should be, by binding, workload UID, etcd cluster ID, and prefix.

    A recreated workload counts as a new location, because it may be a different API server with its own data.
    """
    bootstrap = observed.cluster.status.bootstrap if observed.cluster else None
    workload = observed.workload.uid if observed.workload else None
    return observed.identity, workload, bootstrap.cluster_id if bootstrap else None, observed.binding.spec.prefix
