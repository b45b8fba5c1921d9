"""Workarounds for Kopf: its thread and supervision, some of its settings, and its HTTP session."""

import asyncio
import contextlib
import random
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from http import HTTPStatus
from time import monotonic
from typing import Any, cast

import aiohttp
import kopf
import structlog

from etcd_operator.clients.http import read_body
from etcd_operator.clients.kube.cache_store import version_of
from etcd_operator.clients.kube.client import RequestObserver
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.decoding import check_event, check_page
from etcd_operator.core.budget import MIB, Budget, BudgetError, check_limits, count_values
from etcd_operator.core.kube.names import MANAGER, Manifest
from etcd_operator.runtime.watches.feed import Feed, Scope

#: Objects per page of a list.
PAGE_SIZE = 100
#: A larger page is requested again with fewer objects.
PAGE_BUDGET = Budget(max_bytes=4 * MIB, max_values=150_000)
#: The watch thread counts as dead if its event loop produces no heartbeat within the timeout.
HEARTBEAT_INTERVAL_SECONDS = 1.0
HEARTBEAT_TIMEOUT_SECONDS = 60.0

#: The longest delay before Kopf retries a request.
MAX_RETRY_SECONDS = 5.0
#: Kopf is restarted after this many heartbeats without an open request. They must outlast `MAX_RETRY_SECONDS`.
MAX_IDLE_HEARTBEATS = 8

log = structlog.get_logger(__name__)


# --- Running Kopf


class WatchError(Exception):
    """The watches failed and must be restarted."""


class KopfThread:
    """Runs Kopf in a thread with its own event loop, and notices when it hangs.

    When Kopf exits, it cancels every task on its loop that started after it. On a shared loop, restarting Kopf after an
    unrecoverable error would also cancel the controllers.
    """

    def __init__(self, namespaces: Sequence[str]) -> None:
        """`namespaces` are those to watch. Empty means all."""
        self._namespaces = tuple(namespaces)
        self._loop = asyncio.get_running_loop()
        self._stopped = False
        #: Signals the watch thread's event loop to stop.
        self._wake: Callable[[], object] = lambda: None
        self._last_heartbeat = monotonic()

    async def run(self, registry: kopf.OperatorRegistry, activity: "Activity") -> None:
        """Run Kopf until `stop` is called. Raises `WatchError` or the exception that terminated Kopf."""
        result: asyncio.Future[None] = self._loop.create_future()
        self._last_heartbeat = monotonic()

        def finish(error: BaseException | None) -> None:
            if not result.done():
                result.set_exception(error) if error else result.set_result(None)

        def run_thread() -> None:
            failure: BaseException | None = None
            try:
                asyncio.run(self._run_kopf(registry, activity, lambda error: self.call_soon(finish, error)))
            except Exception as error:  # noqa: BLE001 - carried over to the other thread
                failure = error
            self.call_soon(finish, failure)

        # Use a daemon thread, so that a stuck watch cannot prevent the process from exiting.
        threading.Thread(target=run_thread, name="watches", daemon=True).start()
        await result

    def stop(self) -> None:
        """Signal the watches to stop. Safe to call from any thread."""
        self._stopped = True
        with contextlib.suppress(RuntimeError):  # The watch loop is already closed.
            self._wake()

    @property
    def alive(self) -> bool:
        """Whether the watch thread produced a heartbeat recently."""
        return monotonic() - self._last_heartbeat < HEARTBEAT_TIMEOUT_SECONDS

    def call_soon(self, callback: Callable[..., object], *args: object) -> None:
        """Schedule a call on the event loop that created this object. Safe to call from any thread."""
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:
            self.stop()  # The controllers' event loop is closed.

    async def _run_kopf(
        self, registry: kopf.OperatorRegistry, activity: "Activity", report_failure: Callable[[WatchError], None]
    ) -> None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        # A failing Kopf leaves unhandled exceptions from individual watches. They duplicate the error that it raises.
        loop.set_exception_handler(
            lambda _, context: log.debug("watches.unhandled_error", error=str(context.get("message")))
        )
        self._wake = lambda: loop.call_soon_threadsafe(stop.set)
        if self._stopped:
            stop.set()
        # Create this task before Kopf starts, so that Kopf does not cancel it.
        monitor_task = asyncio.create_task(self._monitor_kopf(activity))
        kopf_task = asyncio.create_task(
            kopf.operator(
                registry=registry,
                settings=_initial_settings(),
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

    async def _monitor_kopf(self, activity: "Activity") -> None:
        """Update the heartbeat, and return if Kopf has stopped watching without exiting.

        Kopf can hang after an error event in a watch, or while it waits for credentials. The loop counts heartbeats,
        because time also passes while the process is suspended.
        """
        idle_heartbeats = 0
        while self._stopped or idle_heartbeats < MAX_IDLE_HEARTBEATS:
            self._last_heartbeat = monotonic()
            idle_heartbeats = 0 if activity.check() else idle_heartbeats + 1
            await asyncio.sleep(HEARTBEAT_INTERVAL_SECONDS)


class Activity:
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


# --- Settings


def _initial_settings() -> kopf.OperatorSettings:
    """Return the settings that the workarounds need. The startup handler sets the others."""
    settings = kopf.OperatorSettings()
    settings.persistence.diffbase_storage = _NoDiffBase()
    settings.process.ultimate_exiting_timeout = None  # This timeout would kill the whole process.
    settings.watching.chunk_size = PAGE_SIZE
    settings.networking.error_backoffs = _Backoffs()
    return settings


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


# --- The HTTP session


async def open_session(activity: Activity, lists: "ListRecorder", observer: RequestObserver) -> kopf.AiohttpSession:
    """Create Kopf's HTTP session, which refreshes its own credentials. Raises `CredentialsError`."""
    activity.record_attempt()
    connection = await Connection.open()

    class Request(aiohttp.ClientRequest):
        """Uses the current TLS context, because a reload can replace the client certificate."""

        def __init__(self, *args: Any, **options: Any) -> None:
            options["ssl"] = connection.rest.ssl_context
            options["server_hostname"] = connection.rest.configuration.tls_server_name or None
            super().__init__(*args, **options)

    session = aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0),
        headers={"User-Agent": f"{MANAGER}/watch"},
        middlewares=[activity.track, lists.intercept, _authenticating_middleware(connection, observer)],
        request_class=Request,
        response_class=_Response,
        trust_env=True,
    )
    return kopf.AiohttpSession(server=connection.server, aiohttp_session=session)


def _authenticating_middleware(connection: Connection, observer: RequestObserver) -> aiohttp.ClientMiddlewareType:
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
            observer(verb, code)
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


class ListRecorder:
    """Reads Kopf's lists for it, because Kopf reports neither the end of a list nor the deletions that it missed."""

    def __init__(self, scopes: Iterable[Scope], feed: Feed) -> None:
        self._scopes = {resource.path(namespace): (resource, namespace) for resource, namespace in scopes}
        self._feed = feed
        #: The reduced page size of the lists that contain large objects.
        self._page_sizes: dict[Scope, int] = {}

    async def intercept(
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
                self._feed.set_status(scope, status)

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
        self._feed.add_page(scope, (item.parse() for item in items), is_first="continue" not in request.url.query)
        if not metadata.get("continue"):
            self._feed.end_list(scope, version_of(page))
        assert isinstance(response, _Response)
        response.replacement = page
        return response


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
