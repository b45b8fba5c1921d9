"""Starts and stops the watches: those of the leader, and the trial that every replica runs first."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from http import HTTPStatus

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import RequestObserver
from etcd_operator.clients.kube.resources import OWN_KINDS, Resource
from etcd_operator.core.kube.names import MANAGER
from etcd_operator.core.problem import list_names
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.watches.feed import Feed, Scope
from etcd_operator.runtime.watches.handlers import OWNED_RESOURCES, register_handlers
from etcd_operator.runtime.watches.workarounds import Activity, KopfThread, ListRecorder, open_session

#: Keeps the lists and watches of a trial empty. It does not affect which permissions they need.
TRIAL_FIELD_SELECTOR = f"metadata.namespace={MANAGER}-watch-trial"


class Watcher:
    """Runs the watches in a thread and delivers callbacks on the event loop that created this object."""

    def __init__(
        self,
        kinds: Sequence[str],
        namespaces: Sequence[str],
        *,
        cache: WatchCache,
        on_change: Callable[[Key], None],
        on_list: Callable[[], None],
        on_status: Callable[[Scope, int], None] = lambda scope, status: None,
        observer: RequestObserver = lambda verb, code: None,
        field_selector: str = "",
    ) -> None:
        """Configure the watches without starting them.

        Args:
            namespaces: Namespaces to watch. Empty means all namespaces.
            on_change: Called with the key for each event, after the cache was updated.
            on_list: Called when a watch has listed its objects, which means that events may have been missed.
            on_status: Called with the HTTP status of a watch or of a failed list, or 0 if there was no response.
            observer: Called in the watch thread after each request.
            field_selector: Restricts all watches.
        """
        self.resources = (*(OWN_KINDS[kind] for kind in kinds), *OWNED_RESOURCES)
        self._scopes = [(resource, namespace) for resource in self.resources for namespace in namespaces or (None,)]
        self._cache = cache
        for scope in self._scopes:
            cache.expect(*scope)
        self._observer = observer
        self._field_selector = field_selector
        self._thread = KopfThread(namespaces)
        self._feed = Feed(
            cache,
            namespaces,
            call_soon=self._thread.call_soon,
            on_change=on_change,
            on_list=on_list,
            on_status=on_status,
        )
        self._lists = ListRecorder(self._scopes, self._feed)

    async def run(self) -> None:
        """Watch until `stop` is called. Raises `WatchError` or the exception that terminated Kopf."""
        activity = Activity()
        login = partial(open_session, activity, self._lists, self._observer)
        registry = register_handlers(self.resources, self._feed, login, self._field_selector)
        try:
            await self._thread.run(registry, activity)
        finally:
            for scope in self._scopes:
                self._cache.set_watching(*scope, False)

    def stop(self) -> None:
        """Signal the watches to stop. Safe to call from any thread."""
        self._thread.stop()

    @property
    def alive(self) -> bool:
        """Whether the watch thread produced a heartbeat recently."""
        return self._thread.alive


class WatchTrial:
    """Starts the same watches as the leader, but selects no objects. This shows whether a replica could lead."""

    def __init__(
        self, kinds: Sequence[str], namespaces: Sequence[str], *, cache: WatchCache, observer: RequestObserver
    ) -> None:
        """`cache` must not be the controllers' cache, because it would tell them that no object exists."""
        self._watcher = Watcher(
            kinds,
            namespaces,
            cache=cache,
            on_change=lambda key: None,
            on_list=lambda: None,
            on_status=self._record_status,
            observer=observer,
            field_selector=TRIAL_FIELD_SELECTOR,
        )
        self._statuses = {namespace: dict.fromkeys(self._watcher.resources, 0) for namespace in namespaces or (None,)}
        self._has_opened_all = asyncio.Event()

    async def find_problem(self, seconds: float) -> str:
        """Watch for at most `seconds`. Return why this replica cannot work, or "" if it can.

        One working namespace is enough. Otherwise, the deletion of one namespace and its Role would stop all others.
        """
        watching = asyncio.create_task(self._watcher.run())
        opening = asyncio.create_task(self._has_opened_all.wait())
        try:
            await asyncio.wait((watching, opening), timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            if watching.done() and (error := watching.exception()):
                return f"Cannot start the watches: {type(error).__name__}: {error}"
        finally:
            self._watcher.stop()
            watching.cancel()
            opening.cancel()
        problems = [_find_watch_problem(namespace, statuses) for namespace, statuses in self._statuses.items()]
        return problems[0] if all(problems) else ""

    def _record_status(self, scope: Scope, status: int) -> None:
        resource, namespace = scope
        self._statuses[namespace][resource] = status
        if set(self._statuses[namespace].values()) == {HTTPStatus.OK}:
            self._has_opened_all.set()


def _find_watch_problem(namespace: str | None, statuses: Mapping[Resource, int]) -> str:
    """Describe the failed watches of a namespace, or return "" if the replica is not at fault.

    If the API server fails for only some kinds, as for a Secret that it cannot decrypt, no replica would do better.
    """
    failed = {resource: status for resource, status in statuses.items() if status != HTTPStatus.OK}
    is_server_at_fault = all(status >= 500 or status == HTTPStatus.TOO_MANY_REQUESTS for status in failed.values())
    if is_server_at_fault and len(failed) < len(statuses):
        return ""
    causes = [f"{kind.plural} ({f'HTTP {status}' if status else 'no response'})" for kind, status in failed.items()]
    where = f" in namespace {namespace}" if namespace else ""
    advice = " Allow the operator to list and watch them." if HTTPStatus.FORBIDDEN in failed.values() else ""
    return f"Cannot watch {list_names(causes)}{where}.{advice}"
