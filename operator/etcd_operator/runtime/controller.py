"""The interface between the runtime and controllers.

Controllers are level-triggered. They receive an object's key instead of the event, so lost or duplicate events do not
affect the result.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True)
class Key:
    """Identifies one of the operator's custom resources."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """Result of a successful reconcile."""

    #: Seconds until the next reconcile. None waits for a watch event or a resync.
    requeue_after: float | None = None


class Controller(Protocol):
    """Reconciles the objects of one kind."""

    @property
    def kind(self) -> str:
        """The kind that this controller reconciles, such as `EtcdCluster`."""
        ...

    def dependents(self, key: Key) -> Iterable[Key]:
        """Return this controller's keys that need a reconcile when `key`, an object of another kind, changes."""
        ...

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """Reconcile one object, which may have been deleted. Calls for the same key never overlap.

        After an exception, the runtime backs off and retries with `changed` preserved. A timeout or shutdown can cancel
        the call at any await.

        Args:
            changed: Whether a resync, or a watch event for the object or something it owns, occurred since the last
                successful reconcile. False if only `requeue_after` elapsed.
        """
        ...
