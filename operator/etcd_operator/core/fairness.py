"""Orders the work of competing flows, so that a busy flow cannot delay the others.

A flow is a group of work items with a common origin, such as one namespace.
"""

from collections import deque
from collections.abc import Hashable, Iterable
from typing import Generic, TypeVar

T = TypeVar("T")
FlowT = TypeVar("FlowT", bound=Hashable)


class RoundRobin(Generic[T]):
    """A queue that takes one item from each flow in turn. Use it for items of equal cost."""

    def __init__(self) -> None:
        self._flows: dict[Hashable, deque[T]] = {}
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def push(self, flow: Hashable, item: T) -> None:
        self._flows.setdefault(flow, deque()).append(item)
        self._length += 1

    def pop(self) -> T:
        """Remove and return the oldest item of the next flow. The queue must not be empty."""
        return self._pop_from(next(iter(self._flows)))

    def drop_from_longest_flow(self) -> None:
        """Discard the oldest item of the flow that has the most items. The queue must not be empty."""
        self._pop_from(max(self._flows, key=lambda flow: len(self._flows[flow])))

    def _pop_from(self, flow: Hashable) -> T:
        items = self._flows.pop(flow)
        item = items.popleft()
        if items:
            self._flows[flow] = items
        self._length -= 1
        return item


class FairShare(Generic[FlowT]):
    """Chooses the flow that has used the least of a resource. Use it for items whose cost is known only afterward.

    This is start-time fair queuing (Goyal, Vin and Cheng, 1996). An idle flow does not save up credit.
    """

    def __init__(self) -> None:
        #: How much more each flow has used than the flow that was chosen last. Only positive amounts are stored.
        self._leads: dict[FlowT, float] = {}

    def choose(self, waiting: Iterable[FlowT]) -> FlowT:
        """Return the flow to serve next. If there is a tie, the first flow wins. `waiting` must not be empty."""
        chosen = min(waiting, key=lambda flow: self._leads.get(flow, 0.0))
        if baseline := self._leads.get(chosen):
            self._leads = {flow: lead - baseline for flow, lead in self._leads.items() if lead > baseline}
        return chosen

    def charge(self, flow: FlowT, cost: float) -> None:
        self._leads[flow] = self._leads.get(flow, 0.0) + cost
