"""Keeps the last state of finished helper pods and Jobs, because it is the only record of their results.

Many clusters run a tool that deletes finished pods and Jobs, some of them at once. The watch has reported the result by
then. Reads return that state until the operator deletes the object itself, so no controller notices such a tool.

A finalizer would block deletions and drains while the operator is down. This record blocks nothing, and is safe to
lose: the controller then runs the task again, as after the loss of a running pod.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable

from etcd_operator.clients.kube.cache_index import HELPER_TERM
from etcd_operator.clients.kube.cache_store import Entry, Location, MemoryUsage, Store
from etcd_operator.clients.kube.resources import JOBS, PODS
from etcd_operator.core.helper.status import has_failed, has_finished
from etcd_operator.core.kube.views import KubeObject, Pod

#: An object is forgotten when no read has returned it for this long.
UNUSED_SECONDS = 3600.0
#: A failure is in the owner's status after this long. Whoever then deletes the failed object asks for a retry.
RETRY_SECONDS = 30.0
#: Limit for one watch. Anyone can create and delete objects with the operator's labels.
MAX_OBJECTS = 10_000


class FinishedHelpers:
    """The finished helper pods or Jobs of one watch, whether they still exist or not."""

    def __init__(self, usage: MemoryUsage, clock: Callable[[], float]) -> None:
        self.store = Store(usage)
        self._clock = clock
        #: The monotonic time of each object's last use, oldest first.
        self._used_at: OrderedDict[Location, float] = OrderedDict()
        #: The monotonic time at which each failure was first seen.
        self._failed_at: dict[Location, float] = {}

    def update(self, entry: Entry) -> None:
        """Record a version of an object. Ignores the result of a pod that was interrupted by its deletion."""
        if HELPER_TERM not in entry.terms or not entry.content:
            return
        helper = KubeObject(entry.parse())
        if helper.is_terminating:
            return
        if final := _final_state(entry, helper):
            self.store.put(final)
            self.mark_used([entry.location])
            if _is_failure(helper):
                self._failed_at.setdefault(entry.location, self._clock())
        else:
            self.forget(entry.location, entry.version)

    def note_deletion(self, location: Location) -> None:
        """Forget a failed object that was deleted after `RETRY_SECONDS`."""
        now = self._clock()
        if now - self._failed_at.pop(location, now) > RETRY_SECONDS:
            self.forget(location)

    def forget(self, location: Location, version: int = 0) -> None:
        """Drop an object, and ignore its late updates up to this resourceVersion. 0 means the stored version."""
        self._failed_at.pop(location, None)
        known = self.store.get(*location)
        self.store.delete(location, version or (known.version if known else 0), self._clock())

    def mark_used(self, locations: Iterable[Location]) -> None:
        """Mark these objects as recently used, and evict the unused objects."""
        now = self._clock()
        for location in locations:
            self._used_at[location] = now
            self._used_at.move_to_end(location)
        while len(self._used_at) > MAX_OBJECTS or now - next(iter(self._used_at.values()), now) > UNUSED_SECONDS:
            self.forget(self._used_at.popitem(last=False)[0])


def _is_failure(helper: KubeObject) -> bool:
    return helper.condition("Failed").status == "True" if helper.kind == JOBS.kind else has_failed(Pod(helper.raw))


def _final_state(entry: Entry, helper: KubeObject) -> Entry | None:
    """Return the entry to keep, or None if the helper has not finished."""
    if helper.kind == JOBS.kind:
        return entry if "True" in (helper.condition("Complete").status, helper.condition("Failed").status) else None
    pod = Pod(helper.raw)
    if not has_finished(pod):
        return None
    # The pod's own phase can lag behind its containers, and would never catch up.
    phase = "Failed" if has_failed(pod) else "Succeeded"
    return Entry.of(PODS, {**pod.raw, "status": {**pod.status, "phase": phase}})
