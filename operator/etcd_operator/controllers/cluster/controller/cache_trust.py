"""Tracks how far the reconciles of one cluster may rely on the watch cache. `confirmation` has the rules."""

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.controller.confirmation import (
    continues_creation,
    is_creation_status,
    needs_confirmation,
    starts_creation,
)
from etcd_operator.controllers.cluster.operations.common.steps import Plan, Step
from etcd_operator.controllers.cluster.state.cluster import ClusterState


class CacheTrust:
    """Remembers whether the next reconcile of a cluster must read from the API server instead of the watch cache.

    The reconciler calls the `on_` methods at each stage of a reconcile, in the order in which they are defined.
    """

    def __init__(self) -> None:
        self._needs_live_read = False
        #: The EtcdCluster's generation while `is_creating`, otherwise None.
        self._creating_generation: int | None = None
        #: The value that `_creating_generation` gets if the running steps end as expected.
        self._next_creating_generation: int | None = None
        self._last_steps: tuple[Step, ...] = ()

    @property
    def needs_live_read(self) -> bool:
        """Whether the next evaluation skips the cache, because it will probably write or the cache lacks an object."""
        return self._needs_live_read

    @property
    def is_creating(self) -> bool:
        """Whether this process is creating the cluster, and nothing unexpected has happened."""
        return self._creating_generation is not None

    def is_repeated(self, plan: Plan) -> bool:
        """Whether the previous reconcile had the same steps, which suggests that they had no effect."""
        return bool(plan.steps) and plan.steps == self._last_steps

    def on_objects_read(self, generation: int | None) -> None:
        """End `is_creating` if the spec has changed, so that later writes are confirmed with a live read."""
        if generation != self._creating_generation:
            self._creating_generation = None

    def on_live_evaluation(self, *, has_unwatched_objects: bool) -> None:
        self._needs_live_read = has_unwatched_objects

    def on_steps_started(self, state: ClusterState, plan: Plan) -> None:
        """Require a live read until the outcome is known. The cache may lack a write that only seemed to fail."""
        is_creating = starts_creation(state, plan) or (self.is_creating and continues_creation(state, plan))
        self._next_creating_generation = state.observed.cluster.metadata.generation if is_creating else None
        self._creating_generation = None
        self._needs_live_read = True

    def on_steps_conflicted(self, plan: Plan, *, is_cached: bool) -> None:
        """Treat a conflict as expected, because Kubernetes' controllers also write to new claims and StatefulSets.

        A plan from the cache is made again from the cache. If it has the same steps, `is_repeated` forces a live read.
        """
        self._creating_generation = self._next_creating_generation
        if is_cached:
            self._needs_live_read = False
            self._last_steps = plan.steps

    def on_steps_succeeded(self, state: ClusterState, plan: Plan, *, has_unwatched_objects: bool) -> None:
        if has_unwatched_objects:
            return
        self._creating_generation = self._next_creating_generation
        self._needs_live_read = not self.is_creating and needs_confirmation(state, plan, is_creating=False)

    def on_status_built(self, status: EtcdClusterStatus) -> None:
        """End `is_creating` when the cluster is ready or has a problem."""
        if status.phase == "Ready" or not is_creation_status(status):
            self._creating_generation = None

    def on_status_write_failed(self) -> None:
        self._needs_live_read = True

    def on_reconcile_finished(self, plan: Plan) -> None:
        self._last_steps = plan.steps
