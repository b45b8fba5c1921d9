"""Periodically queues all of the operator's custom resources, so that a missed event only causes a delay.

A resync runs at startup, every ten minutes by default, and shortly after a watch lists its objects. The watches ignore
listed objects and cannot report deletions that happened before the list. A resync reads only object names.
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

#: Resync requests are debounced, because several watches usually list at about the same time.
SETTLE = 0.5
LONGEST_SETTLE = 5.0
#: Initial and maximum delay before a failed list is retried.
RETRY = (0.5, 30.0)

#: A kind and the namespace, or `None` for all.
List = tuple[str, str | None]

log = structlog.get_logger(__name__)


class Resync:
    """Runs periodic and requested resyncs. Use it on one event loop."""

    def __init__(self, kube: Kube, reconciler: Reconciler, *, namespaces: Sequence[str], interval: float) -> None:
        """`interval` is in seconds. An empty `namespaces` means all namespaces."""
        self._kube = kube
        self._reconciler = reconciler
        self._namespaces: tuple[str | None, ...] = tuple(namespaces) or (None,)
        self._interval = interval
        self._wanted = asyncio.Event()

    def request(self) -> None:
        """Request a resync after the debounce delay."""
        self._wanted.set()

    async def run(self) -> None:
        """Run until canceled. A failed list is retried and does not block the other lists."""
        scopes = [(kind, namespace) for kind in self._reconciler.kinds for namespace in self._namespaces]
        while True:
            failed = await self._round(scopes)
            _tell(failed)
            # Jitter keeps operators that share an API server from resyncing at the same time.
            await self._retry_until(monotonic() + self._interval * random.uniform(0.9, 1.1), list(failed))
            deadline = monotonic() + LONGEST_SETTLE
            while self._wanted.is_set() and monotonic() < deadline:
                self._wanted.clear()
                await self._wanted_within(SETTLE)
            self._wanted.clear()

    async def _retry_until(self, deadline: float, failed: Sequence[List]) -> None:
        """Retry the failed lists until the next resync is requested or due."""
        retry = RETRY[0]
        while not self._wanted.is_set() and (remaining := deadline - monotonic()) > 0:
            await self._wanted_within(min(remaining, retry * random.uniform(0.5, 1.0)) if failed else remaining)
            if failed and not self._wanted.is_set():
                failed = list(await self._round(failed))
                retry = min(2 * retry, RETRY[1])

    async def _wanted_within(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wanted.wait()

    async def _round(self, scopes: Sequence[List]) -> dict[List, KubeError]:
        """List each scope in turn and queue its objects. Return the errors by scope."""
        failed = {}
        for kind, namespace in scopes:
            try:
                names = await self._kube.names(OWN_KINDS[kind], namespace)
            except KubeError as error:
                failed[kind, namespace] = error
                continue
            await self._reconciler.add_all(kind, namespace, [Key(kind, *name) for name in names])
            log.debug("resync.done", kind=kind, namespace=namespace or "all", objects=len(names))
        return failed


def _tell(failed: Mapping[List, KubeError]) -> None:
    """Log one warning per namespace, with a remediation if the operator lacks RBAC permissions there."""
    for namespace in dict.fromkeys(namespace for _, namespace in failed):
        errors = {kind: error for (kind, error_namespace), error in failed.items() if error_namespace == namespace}
        first = next(iter(errors.values()))
        extra = {}
        if namespace and isinstance(first, Forbidden):
            advice = f"apply deploy/watched-namespace in {namespace}, or take it out of WATCH_NAMESPACES"
            extra = {"what_to_do": advice}
        log.warning("resync.failed", namespace=namespace or "all", kinds=[*errors], error=str(first), **extra)
