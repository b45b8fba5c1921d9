"""The slow round over all objects of our kinds: what makes a missed event a delay instead of a loss.

It runs at start, every ten minutes, and half a second after the watches listed (anew): what came up in the list
is left to it, and what was deleted before a list no watch reports. Reads nothing but names.
"""

import asyncio
import contextlib
import random
from collections.abc import Mapping, Sequence
from time import monotonic

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.dispatcher import Reconciler

#: Seconds without another request until the round begins, as one list comes seldom alone; and the longest wait.
SETTLE = 0.5
LONGEST_SETTLE = 5.0
#: Seconds until a list that failed is asked for again: the first and the longest wait.
RETRY = (0.5, 30.0)

#: A kind and the namespace, or `None` for all.
List = tuple[str, str | None]

log = structlog.get_logger(__name__)


class Resync:
    """Adds every object of our kinds to the queue from time to time; belongs to one event loop."""

    def __init__(self, kube: Kube, reconciler: Reconciler, *, namespaces: Sequence[str], interval: float) -> None:
        """`interval` in seconds; `namespaces` empty: all."""
        self._kube = kube
        self._reconciler = reconciler
        self._namespaces: tuple[str | None, ...] = tuple(namespaces) or (None,)
        self._interval = interval
        self._wanted = asyncio.Event()

    def request(self) -> None:
        """Ask for a round soon."""
        self._wanted.set()

    async def run(self) -> None:
        """Go on for ever; a list that fails is asked for again, and keeps no other from being read."""
        everything = [(kind, namespace) for kind in self._reconciler.kinds for namespace in self._namespaces]
        while True:
            failed = await self._round(everything)
            _tell(failed)
            # Spread, so that operators of many clusters on one API server do not keep step.
            await self._retry_until(monotonic() + self._interval * random.uniform(0.9, 1.1), list(failed))
            deadline = monotonic() + LONGEST_SETTLE
            while self._wanted.is_set() and monotonic() < deadline:
                self._wanted.clear()
                await self._wanted_within(SETTLE)
            self._wanted.clear()

    async def _retry_until(self, deadline: float, failed: Sequence[List]) -> None:
        """Wait until a round is wanted or due, and ask meanwhile for the lists that failed in the last one."""
        retry = RETRY[0]
        while not self._wanted.is_set() and (left := deadline - monotonic()) > 0:
            await self._wanted_within(min(left, retry * random.uniform(0.5, 1.0)) if failed else left)
            if failed and not self._wanted.is_set():
                failed = list(await self._round(failed))
                retry = min(2 * retry, RETRY[1])

    async def _wanted_within(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wanted.wait()

    async def _round(self, lists: Sequence[List]) -> dict[List, KubeError]:
        """Queue what these lists hold, one after the other; returns those that failed, and why."""
        failed = {}
        for kind, namespace in lists:
            try:
                names = await self._kube.names(OWN_KINDS[kind], namespace)
            except KubeError as error:
                failed[kind, namespace] = error
                continue
            await self._reconciler.add_all(kind, namespace, [Key(kind, *name) for name in names])
            log.debug("resync.done", kind=kind, namespace=namespace or "all", objects=len(names))
        return failed


def _tell(failed: Mapping[List, KubeError]) -> None:
    """One line for each namespace, with what to do where the operator was told to serve it without the rights."""
    for namespace in dict.fromkeys(namespace for _, namespace in failed):
        errors = {kind: error for (kind, place), error in failed.items() if place == namespace}
        first = next(iter(errors.values()))
        what_to_do = {}
        if namespace and isinstance(first, Forbidden):
            advice = f"apply deploy/watched-namespace in {namespace}, or take it out of WATCH_NAMESPACES"
            what_to_do = {"what_to_do": advice}
        log.warning("resync.failed", namespace=namespace or "all", kinds=[*errors], error=str(first), **what_to_do)
