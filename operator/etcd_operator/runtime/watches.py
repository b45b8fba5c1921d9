"""Feeds the watch cache from Kopf's watches, and converts their events to work queue keys.

Kopf watches the operator's custom resources and the objects that they own or configure. It writes nothing: no
finalizers, progress annotations or Events. A middleware of its HTTP session stores each list in the cache, because Kopf
reports neither the end of a list nor the deletions that it missed before one.

Kopf runs in a separate thread with its own event loop. When it exits, it cancels every task on its loop that started
after it. On a shared loop, restarting Kopf after an unrecoverable error would also cancel the controllers.
"""

import asyncio
import contextlib
import random
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from time import monotonic
from typing import Any, cast

import aiohttp
import kopf
import structlog

from etcd_operator.clients.http import read_body
from etcd_operator.clients.kube.cache import Entry, Location, WatchCache, is_watched, version_of
from etcd_operator.clients.kube.client import RequestObserver
from etcd_operator.clients.kube.connection import Connection, CredentialsError
from etcd_operator.clients.kube.decoding import check_event, check_page
from etcd_operator.clients.kube.resources import CLUSTER_KINDS, DEPLOYMENTS, JOBS, OWN_KINDS, STATEFULSETS, Resource
from etcd_operator.core.budget import MIB, Budget, BudgetError, check_limits, count_values
from etcd_operator.core.kube.names import (
    CLIENT_CLUSTER,
    CLIENT_NAMESPACE,
    CLUSTER_LABEL,
    COPY_BINDING_ANNOTATION,
    HELPER_FOR,
    MANAGED_BY_LABEL,
    MANAGER,
    Manifest,
)
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import list_names
from etcd_operator.runtime.controller import Key

#: Events for these resources are mapped to a custom resource through the object's labels and annotations.
OWNED_RESOURCES = (*CLUSTER_KINDS.values(), JOBS)
#: An ApiServerBinding can configure any object of these kinds, so their watches have no label selector. The objects
#: without the operator's label are not cached.
WORKLOAD_RESOURCES = (DEPLOYMENTS, STATEFULSETS)

#: Objects per page of a list.
PAGE_SIZE = 100
#: A larger page is requested again with fewer objects.
PAGE_BUDGET = Budget(max_bytes=4 * MIB, max_values=150_000)
#: Interval between attempts to load credentials.
LOGIN_INTERVAL_SECONDS = 2.0
#: The watch thread counts as dead if its event loop produces no heartbeat within the timeout.
HEARTBEAT_INTERVAL_SECONDS = 1.0
HEARTBEAT_TIMEOUT_SECONDS = 60.0

#: The longest delay before Kopf retries a request.
MAX_RETRY_SECONDS = 5.0
#: Kopf is restarted after this many heartbeats without an open request. They must outlast `MAX_RETRY_SECONDS`.
MAX_IDLE_HEARTBEATS = 8

#: Keeps the lists and watches of a trial empty. It does not affect which permissions they need.
TRIAL_FIELD_SELECTOR = f"metadata.namespace={MANAGER}-watch-trial"

#: What one watch covers: a resource and a namespace, or None for all.
Scope = tuple[Resource, str | None]

log = structlog.get_logger(__name__)


def event_keys(resource: Resource, raw: Manifest) -> Iterator[Key]:
    """Yield the key of a changed object, and the keys of the custom resources that it belongs to."""
    changed = KubeObject(raw)
    yield Key(resource.kind, changed.namespace, changed.name)
    if resource.kind in OWN_KINDS:
        return
    kind, _, name = changed.annotations.get(HELPER_FOR, "").partition("/")
    if kind in OWN_KINDS and name:
        yield Key(kind, changed.namespace, name)
    if binding := changed.annotations.get(COPY_BINDING_ANNOTATION):
        yield Key("ApiServerBinding", changed.namespace, binding)
    if cluster := changed.labels.get(CLUSTER_LABEL):
        yield Key("EtcdCluster", changed.namespace, cluster)
    elif cluster := changed.labels.get(CLIENT_CLUSTER):
        yield Key("EtcdCluster", changed.labels.get(CLIENT_NAMESPACE, ""), cluster)


class WatchError(Exception):
    """The watches failed and must be restarted."""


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
        observer: RequestObserver = lambda verb, code: None,
    ) -> None:
        """Configure the watches without starting them.

        Args:
            namespaces: Namespaces to watch. Empty means all namespaces.
            on_change: Called with the key for each event, after the cache was updated.
            on_list: Called when a watch has listed its objects, which means that events may have been missed.
            observer: Called in the watch thread after each request.
        """
        self._namespaces = tuple(namespaces)
        self._resources = (*(OWN_KINDS[kind] for kind in kinds), *OWNED_RESOURCES)
        self._scopes: dict[str, Scope] = {
            resource.path(namespace): (resource, namespace)
            for resource in self._resources
            for namespace in self._namespaces or (None,)
        }
        #: The reduced page size of the lists that contain large objects.
        self._page_sizes: dict[Scope, int] = {}
        self._cache = cache
        for scope in self._scopes.values():
            cache.expect(*scope)
        self._on_change = on_change
        self._on_list = on_list
        self._observer = observer
        self._loop = asyncio.get_running_loop()
        self._stopped = False
        #: Signals the watch thread's event loop to stop.
        self._wake: Callable[[], object] = lambda: None
        self._last_heartbeat = monotonic()

    async def run(self) -> None:
        """Watch until `stop` is called. Raises `WatchError` or the exception that terminated Kopf."""
        result: asyncio.Future[None] = self._loop.create_future()
        self._last_heartbeat = monotonic()

        def finish(error: BaseException | None) -> None:
            if not result.done():
                result.set_exception(error) if error else result.set_result(None)

        def run_thread() -> None:
            failure: BaseException | None = None
            try:
                asyncio.run(self._run_kopf(lambda error: self._notify(finish, error)))
            except Exception as error:  # noqa: BLE001 - carried over to the other thread
                failure = error
            self._notify(finish, failure)

        # Use a daemon thread, so that a stuck watch cannot prevent the process from exiting.
        threading.Thread(target=run_thread, name="watches", daemon=True).start()
        try:
            await result
        finally:
            for scope in self._scopes.values():
                self._cache.set_watching(*scope, False)

    def stop(self) -> None:
        """Signal the watches to stop. Safe to call from any thread."""
        self._stopped = True
        with contextlib.suppress(RuntimeError):  # The watch loop is already closed.
            self._wake()

    @property
    def alive(self) -> bool:
        """Whether the watch thread produced a heartbeat recently."""
        return monotonic() - self._last_heartbeat < HEARTBEAT_TIMEOUT_SECONDS

    async def _run_kopf(self, report_failure: Callable[[WatchError], None]) -> None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        # A failing Kopf leaves unhandled exceptions from individual watches. They duplicate the error that it raises.
        loop.set_exception_handler(
            lambda _, context: log.debug("watches.unhandled_error", error=str(context.get("message")))
        )
        self._wake = lambda: loop.call_soon_threadsafe(stop.set)
        if self._stopped:
            stop.set()
        activity = _Activity()
        # Create this task before Kopf starts, so that Kopf does not cancel it.
        monitor_task = asyncio.create_task(self._monitor_kopf(activity))
        kopf_task = asyncio.create_task(
            kopf.operator(
                registry=self._registry(activity),
                settings=self._settings(),
                standalone=True,
                # By default, Kopf looks up the user name, and a container's UID usually has no account.
                identity=cast(Any, MANAGER),
                stop_flag=stop,
                **({"namespaces": self._namespaces} if self._namespaces else {"clusterwide": True}),
            )
        )
        await asyncio.wait((monitor_task, kopf_task), return_when=asyncio.FIRST_COMPLETED)
        monitor_task.cancel()
        if kopf_task.done():
            kopf_task.result()
            return
        # Report the error now, because this thread may never exit. It holds only its own connections.
        report_failure(WatchError("Kopf's watches stopped, but Kopf did not exit."))
        kopf_task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await kopf_task

    async def _monitor_kopf(self, activity: "_Activity") -> None:
        """Update the heartbeat, and return if Kopf has stopped watching without exiting.

        Kopf can hang after an error event in a watch, or while it waits for credentials. The loop counts heartbeats,
        because time also passes while the process is suspended.
        """
        idle_heartbeats = 0
        while self._stopped or idle_heartbeats < MAX_IDLE_HEARTBEATS:
            self._last_heartbeat = monotonic()
            idle_heartbeats = 0 if activity.check() else idle_heartbeats + 1
            await asyncio.sleep(HEARTBEAT_INTERVAL_SECONDS)

    def _registry(self, activity: "_Activity") -> kopf.OperatorRegistry:
        async def login(**_: Any) -> kopf.AiohttpSession:
            activity.record_attempt()
            return await self._login(activity)

        registry = kopf.OperatorRegistry()
        kopf.on.login(registry=registry, id="login")(login)
        for resource in self._resources:
            _on_event(registry, resource)(self._handler(resource))
        return registry

    def _settings(self) -> kopf.OperatorSettings:
        settings = kopf.OperatorSettings()
        settings.posting.enabled = False
        settings.scanning.disabled = True
        settings.persistence.diffbase_storage = _NoDiffBase()
        settings.process.ultimate_exiting_timeout = None  # This timeout would kill the whole process.
        settings.watching.chunk_size = PAGE_SIZE
        settings.watching.connect_timeout = 5
        settings.networking.connect_timeout = 5
        settings.networking.request_timeout = 60
        settings.networking.error_backoffs = _Backoffs()
        settings.queueing.idle_timeout = 0.1  # An idle worker keeps its object in memory.
        settings.queueing.exit_timeout = 0.5
        for owned in set(OWNED_RESOURCES).difference(WORKLOAD_RESOURCES):
            settings.watching.label_selectors[owned.group, owned.version, owned.plural] = (
                f"{MANAGED_BY_LABEL}={MANAGER}"
            )
        return settings

    def _handler(self, resource: Resource) -> Callable[..., Any]:
        async def handle(event: Any, **_: Any) -> None:
            raw = event["object"]
            keys = list(event_keys(resource, raw))
            if event["type"] == "DELETED" or not is_watched(resource, raw):
                location = (raw["metadata"]["namespace"], raw["metadata"]["name"])
                self._notify(self._forget, resource, location, version_of(raw))
            else:
                self._notify(self._cache.put, resource, Entry.of(resource, raw))
            self._notify(self._report_changes, keys)

        return handle

    def _forget(self, resource: Resource, location: Location, version: int) -> None:
        """Drop an object from the cache, and tell its former owner. The event may no longer have the labels."""
        namespace, name = location
        cached = self._cache.entries(resource, namespace, name=name)
        self._cache.delete(resource, location, version)
        self._report_changes(key for entry in cached if entry.content for key in event_keys(resource, entry.parse()))

    def _report_changes(self, keys: Iterable[Key]) -> None:
        for key in keys:
            if self._watches_namespace(key.namespace):
                self._on_change(key)

    def _watches_namespace(self, namespace: str) -> bool:
        """Return whether the operator watches `namespace`, which can come from a label that anyone can set."""
        return bool(namespace) and (not self._namespaces or namespace in self._namespaces)

    def _notify(self, callback: Callable[..., object], *args: object) -> None:
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:
            self.stop()  # The controllers' event loop is closed.

    async def _login(self, activity: "_Activity") -> kopf.AiohttpSession:
        """Create Kopf's HTTP session. The middleware refreshes the credentials afterward."""
        try:
            connection = await Connection.open()
        except CredentialsError as error:
            raise kopf.TemporaryError(str(error), delay=LOGIN_INTERVAL_SECONDS) from error

        class Request(aiohttp.ClientRequest):
            """Uses the current TLS context, because a reload can replace the client certificate."""

            def __init__(self, *args: Any, **options: Any) -> None:
                options["ssl"] = connection.rest.ssl_context
                options["server_hostname"] = connection.rest.configuration.tls_server_name or None
                super().__init__(*args, **options)

        session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0),
            headers={"User-Agent": f"{MANAGER}/watch"},
            middlewares=[activity.track, self._update_cache, self._middleware(connection)],
            request_class=Request,
            response_class=_Response,
            trust_env=True,
        )
        return kopf.AiohttpSession(server=connection.server, aiohttp_session=session)

    def _middleware(self, connection: Connection) -> aiohttp.ClientMiddlewareType:
        async def send(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
            is_watch, is_list = "watch" in request.url.query, "limit" in request.url.query
            # Set the headers on every request, because the service account token rotates hourly.
            request.headers.update(await connection.headers())
            verb = "watch" if is_watch else "list" if is_list else "discover" if request.method == "GET" else "other"
            code = "none"
            try:
                response = await handler(request)
                code = str(response.status)
            finally:
                self._observer(verb, code)
            if 300 <= response.status < 400:
                response.release()
                raise aiohttp.ClientConnectionError(f"The API server sent a redirect (HTTP {response.status}).")
            if response.status == 401:
                # On a 401, Kopf closes the session that the other watches use, and can hang. Reload the credentials
                # here and raise a connection error, which Kopf retries.
                response.release()
                await connection.reload()
                raise aiohttp.ClientConnectionError("The API server rejected the credentials (HTTP 401).")
            return response

        return send

    async def _update_cache(
        self, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """A middleware that stores listed objects, and tells the cache which watches work.

        A watch that ends is reopened at once. Kopf also reopens one without events or bookmarks for 70 seconds.
        """
        url = request.url
        scope = next((scope for path, scope in self._scopes.items() if url.path.endswith(path)), None)
        if scope is None:
            return await handler(request)
        is_watch = "watch" in url.query
        status = 0
        try:
            response = await (handler(request) if is_watch else self._list_page(scope, request, handler))
            status = response.status
            if is_watch and response.ok:
                response.content = cast(aiohttp.StreamReader, _CheckedEvents(response.content))
            return response
        finally:
            if is_watch or status != HTTPStatus.OK:
                self._notify(self._record_status, scope, status)

    def _record_status(self, scope: Scope, status: int) -> None:
        """Receive the HTTP status of a watch or of a failed list, or 0 if there was no response."""
        self._cache.set_watching(*scope, status == HTTPStatus.OK)

    async def _list_page(
        self, scope: Scope, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """Request the next page of a list and store it. Kopf gets no items, because it needs only the version."""
        while True:
            page_size = self._page_sizes.get(scope, PAGE_SIZE)
            request.url = request.url.update_query(limit=page_size)
            response = await handler(request)
            if not response.ok:
                return response
            # A page with one object needs no limit here, because the API server limits the size of an object.
            with contextlib.suppress(BudgetError):
                content = await read_body(response, PAGE_BUDGET.max_bytes if page_size > 1 else sys.maxsize)
                values = count_values(content)
                if page_size > 1:
                    check_limits(PAGE_BUDGET, values=values)
                break
            self._page_sizes[scope] = max(1, page_size // 4)
        if len(content) < PAGE_BUDGET.max_bytes / 4 and values < PAGE_BUDGET.max_values / 4:
            self._page_sizes[scope] = min(PAGE_SIZE, 2 * page_size)
        metadata, items = check_page(content)
        page: Manifest = {"metadata": metadata, "items": []}
        resource, _ = scope
        entries = [Entry.of(resource, raw) for item in items if is_watched(resource, raw := item.parse())]
        if "continue" not in request.url.query:
            self._notify(self._cache.begin_list, *scope)
        self._notify(self._cache.add_page, *scope, entries)
        if not metadata.get("continue"):
            self._notify(self._cache.end_list, *scope, version_of(page))
            self._notify(self._on_list)
        assert isinstance(response, _Response)
        response.replacement = page
        return response


class WatchTrial(Watcher):
    """Starts the same watches as the leader, but selects no objects. This shows whether a replica could lead."""

    def __init__(
        self, kinds: Sequence[str], namespaces: Sequence[str], *, cache: WatchCache, observer: RequestObserver
    ) -> None:
        """`cache` must not be the controllers' cache, because it would tell them that no object exists."""
        super().__init__(
            kinds, namespaces, cache=cache, on_change=lambda key: None, on_list=lambda: None, observer=observer
        )
        self._statuses = {namespace: dict.fromkeys(self._resources, 0) for namespace in self._namespaces or (None,)}
        self._has_opened_all = asyncio.Event()

    async def find_problem(self, seconds: float) -> str:
        """Watch for at most `seconds`. Return why this replica cannot work, or "" if it can.

        One working namespace is enough. Otherwise, the deletion of one namespace and its Role would stop all others.
        """
        watching = asyncio.create_task(self.run())
        opening = asyncio.create_task(self._has_opened_all.wait())
        try:
            await asyncio.wait((watching, opening), timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            if watching.done() and (error := watching.exception()):
                return f"Cannot start the watches: {type(error).__name__}: {error}"
        finally:
            self.stop()
            watching.cancel()
            opening.cancel()
        problems = [_find_watch_problem(namespace, statuses) for namespace, statuses in self._statuses.items()]
        return problems[0] if all(problems) else ""

    def _settings(self) -> kopf.OperatorSettings:
        settings = super()._settings()
        for resource in self._resources:
            settings.watching.field_selectors[resource.group, resource.version, resource.plural] = TRIAL_FIELD_SELECTOR
        return settings

    def _record_status(self, scope: Scope, status: int) -> None:
        super()._record_status(scope, status)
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


class _Activity:
    """Tells from the requests of its session whether one run of Kopf still watches, or still tries to."""

    def __init__(self) -> None:
        self._has_new_attempt = False
        self._pending_requests = 0
        self._throttled_until = 0.0
        self._responses: list[aiohttp.ClientResponse] = []

    def record_attempt(self) -> None:
        self._has_new_attempt = True

    async def track(self, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        """A middleware that records every request."""
        self._pending_requests += 1
        try:
            response = await handler(request)
        finally:
            self._pending_requests -= 1
            self.record_attempt()
        self._responses.append(response)
        if response.status == HTTPStatus.TOO_MANY_REQUESTS and response.headers.get("Retry-After", "").isdecimal():
            # Kopf obeys the header. A restart meanwhile would list everything again from an overloaded server.
            self._throttled_until = max(self._throttled_until, monotonic() + int(response.headers["Retry-After"]))
        return response

    def check(self) -> bool:
        """Return whether a request or response is open, or whether Kopf has made an attempt since the last check."""
        self._responses = [response for response in self._responses if not response.closed]
        is_active = self._has_new_attempt or self._pending_requests > 0 or bool(self._responses)
        self._has_new_attempt = False
        return is_active or monotonic() < self._throttled_until


class _Response(aiohttp.ClientResponse):
    """A response whose JSON body a middleware can replace."""

    replacement: Manifest | None = None

    async def json(self, **options: Any) -> Any:
        return self.replacement or await super().json(**options)


class _CheckedEvents:
    """Wraps the body of a watch response, and applies the size limits of `check_event` before Kopf parses an event.

    Without the limits, one deeply nested object would end the watch of its kind for all namespaces.
    """

    def __init__(self, content: aiohttp.StreamReader) -> None:
        self._content = content

    def __getattr__(self, name: str) -> Any:
        return getattr(self._content, name)

    async def iter_chunked(self, size: int) -> AsyncIterator[bytes]:
        """Yield one line at a time. The API server limits the size of an object, and so of a line."""
        parts: list[bytes] = []
        async for chunk in self._content.iter_chunked(size):
            *line_ends, rest = chunk.split(b"\n")
            for end in line_ends:
                yield check_event(b"".join((*parts, end))) + b"\n"
                parts = []
                await asyncio.sleep(0)  # Let Kopf handle the event before it parses the next one.
            parts.append(rest)


class _NoDiffBase(kopf.DiffBaseStorage):
    """Keeps Kopf from copying each object to compare it with its last version. Only change handlers need that."""

    def build(self, **_: Any) -> kopf.BodyEssence:
        return {}

    def fetch(self, **_: Any) -> None:
        return None

    def store(self, **_: Any) -> None:
        return None


class _Backoffs:
    """Retry delays for Kopf, in seconds. The sequence is infinite, so the watches survive any API server outage."""

    def __iter__(self) -> Iterator[float]:
        wait = 0.2
        while True:
            yield wait * random.uniform(0.5, 1.0)
            wait = min(2 * wait, MAX_RETRY_SECONDS)


def _on_event(registry: kopf.OperatorRegistry, resource: Resource) -> Callable[[Callable[..., Any]], Any]:
    return kopf.on.event(resource.group, resource.version, resource.plural, registry=registry, id=resource.plural)
