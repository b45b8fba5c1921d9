"""Periodically queues all of the operator's custom resources, so that a missed event only causes a delay.

A resync runs at startup and every ten minutes by default. It also runs shortly after a watch lists its objects, because
the listed objects cause no watch events. The object names come from the watch cache, which asks the API server only
about a kind whose watch does not work.
"""

import asyncio
import contextlib
import random
from collections.abc import Mapping, Sequence
from time import monotonic

import structlog

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, OWN_KINDS
from etcd_operator.core.backoff import Backoff
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.dispatcher import Dispatcher

#: Resync requests are debounced, because several watches usually list at about the same time.
DEBOUNCE_SECONDS = 0.5
MAX_DEBOUNCE_SECONDS = 5.0
#: How long a resync waits for the watches to finish listing. Until a kind is listed, the cache cannot serve it, so
#: every reconcile would read that kind from the API server.
LIST_WAIT_SECONDS = 60.0
#: The seconds before a failed list is retried.
RETRY_BACKOFF = Backoff(minimum=0.5, maximum=30.0)

#: A kind and the namespace, or `None` for all.
ListScope = tuple[str, str | None]

log = structlog.get_logger(__name__)


class Resync:
    """Runs periodic and requested resyncs. Use it on one event loop."""

    def __init__(
        self, cache: WatchCache, dispatcher: Dispatcher, *, namespaces: Sequence[str], interval: float
    ) -> None:
        """`interval` is in seconds. An empty `namespaces` means all namespaces."""
        self._cache = cache
        self._dispatcher = dispatcher
        self._namespaces: tuple[str | None, ...] = tuple(namespaces) or (None,)
        self._interval = interval
        self._requested = asyncio.Event()

    def request(self) -> None:
        """Request a resync after the debounce delay."""
        self._requested.set()

    async def run(self) -> None:
        """Run until canceled. A failed list is retried and does not block the other lists."""
        scopes = [(kind, namespace) for kind in self._dispatcher.kinds for namespace in self._namespaces]
        is_periodic = False
        while True:
            await self._cache.wait_for_lists(LIST_WAIT_SECONDS)
            is_periodic = is_periodic and not self._requested.is_set()
            self._requested.clear()
            failed = await self._list_and_enqueue(scopes, is_periodic=is_periodic)
            _log_failures(failed)
            # Jitter keeps operators that share an API server from resyncing at the same time.
            await self._retry_until(monotonic() + self._interval * random.uniform(0.9, 1.1), list(failed))
            is_periodic = not self._requested.is_set()
            deadline = monotonic() + MAX_DEBOUNCE_SECONDS
            while self._requested.is_set() and monotonic() < deadline:
                self._requested.clear()
                await self._wait_for_request(DEBOUNCE_SECONDS)

    async def _retry_until(self, deadline: float, failed: Sequence[ListScope]) -> None:
        """Retry the failed lists until the next resync is requested or due."""
        retry = RETRY_BACKOFF.minimum
        while not self._requested.is_set() and (remaining := deadline - monotonic()) > 0:
            await self._wait_for_request(min(remaining, retry * random.uniform(0.5, 1.0)) if failed else remaining)
            if failed and not self._requested.is_set():
                failed = list(await self._list_and_enqueue(failed, is_periodic=False))
                retry = RETRY_BACKOFF.after(retry)

    async def _wait_for_request(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._requested.wait()

    async def _list_and_enqueue(self, scopes: Sequence[ListScope], *, is_periodic: bool) -> dict[ListScope, KubeError]:
        """List each scope in turn and queue its objects. Return the errors by scope."""
        failed = {}
        for kind, namespace in scopes:
            try:
                names = await self._cache.names(OWN_KINDS[kind], namespace)
            except KubeError as error:
                failed[kind, namespace] = error
                continue
            if kind == ETCDCLUSTERS.kind and not is_periodic:
                # As an event, such a key has a higher priority than the others.
                for name in self._cache.unhealthy_clusters(namespace):
                    self._dispatcher.add(Key(kind, *name))
            self._dispatcher.add_all(kind, namespace, [Key(kind, *name) for name in names], is_periodic=is_periodic)
            log.debug("resync.completed", kind=kind, namespace=namespace or "all", objects=len(names))
        return failed


def _log_failures(failed: Mapping[ListScope, KubeError]) -> None:
    """Log one warning per namespace, with a remediation if the operator lacks RBAC permissions there."""
    for namespace in dict.fromkeys(namespace for _, namespace in failed):
        errors = {kind: error for (kind, error_namespace), error in failed.items() if error_namespace == namespace}
        first = next(iter(errors.values()))
        extra = {}
        if namespace and isinstance(first, Forbidden):
            extra["hint"] = (
                "The operator lacks RBAC permissions in this namespace. "
                f"Add {namespace} to the chart's watchNamespaces value, or remove it from WATCH_NAMESPACES."
            )
        log.warning("resync.failed", namespace=namespace or "all", kinds=[*errors], error=str(first), **extra)
