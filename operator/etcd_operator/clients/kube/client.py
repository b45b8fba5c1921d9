"""A small Kubernetes client that works with plain dictionaries and raises typed errors.

The operator writes the objects that it owns with server-side apply. The API server then merges fields, removes
omitted fields and skips no-op updates. The client itself skips no writes, so callers should first check whether
anything changed.

The host cluster is the one in which the operator runs. An untrusted server is the API server of another cluster, named
in a user's kubeconfig. A budget is a set of size limits for JSON (see `core.budget`).
"""

import asyncio
import random
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from datetime import MAXYEAR, datetime, timedelta
from email.utils import parsedate_to_datetime
from itertools import count
from time import monotonic
from typing import Any, Literal, TypeVar
from urllib.parse import urlencode

import aiohttp

from etcd_operator.clients.http import read_body
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.decoding import CheckedObject, check_object, check_page
from etcd_operator.clients.kube.errors import (
    Conflict,
    Gone,
    Invalid,
    KubeError,
    LeadershipLost,
    NotFound,
    TooLarge,
    Unavailable,
    error_from_response,
)
from etcd_operator.clients.kube.lists import SCAN_BUDGET, BoundedList, is_left_out
from etcd_operator.clients.kube.rate_limit import RateLimiter
from etcd_operator.clients.kube.resources import PODS, Resource, resource_of
from etcd_operator.core.budget import KIB, MIB, Budget, BudgetError, parse_json
from etcd_operator.core.kube.names import MANAGER, Manifest

#: Timeouts per attempt. A client can be constructed with a shorter one.
REQUEST_TIMEOUT_SECONDS = 10.0
CONNECT_TIMEOUT_SECONDS = 3.0
#: Delays before the second and third attempts. The work queue handles longer backoff without occupying a worker.
RETRY_DELAYS_SECONDS = (0.1, 0.4)
#: If Retry-After is longer than this, the client raises the error instead of waiting.
MAX_RETRY_AFTER_SECONDS = 2.0
#: Objects per page. Pagination bounds the memory and time that one request needs.
PAGE_SIZE = 500
#: Limits for an untrusted server, which is one named in a user's kubeconfig.
#: The budget applies to one object or to a whole list. It fits about 25 nodes or API server pods.
UNTRUSTED_BUDGET = Budget(max_bytes=512 * KIB, max_values=20_000)
MAX_UNTRUSTED_ITEMS = 100
MAX_UNTRUSTED_PAGES = 20
#: No object has this resourceVersion. An apply with it creates the object, and raises `Conflict` if it exists.
ABSENT_VERSION = "1"
#: Limit for a response of the host cluster. A larger page of a list is requested again with fewer objects.
MAX_RESPONSE_BYTES = 4 * MIB
#: A list of all namespaces reads at most this multiple of its budget, including the namespaces that it omits.
_MAX_READ_FACTOR = 8
#: A larger response is decoded in a worker thread. There is only one such thread, which bounds the temporary memory.
_MAX_INLINE_BYTES = 128 * KIB
_CHECK_THREAD = ThreadPoolExecutor(max_workers=1, thread_name_prefix="check")
#: Accept header for listing only object metadata.
METADATA_LIST = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

#: Called after every attempt with the verb (get, list, create, apply, patch, ...) and the code ("200", "none").
RequestObserver = Callable[[str, str], None]
#: Called before every write. Returns whether this process may still write.
WriteGuard = Callable[[], bool]


T = TypeVar("T")


class Kube:
    """Kubernetes API client. Safe for concurrent use on one event loop."""

    def __init__(
        self,
        connection: Connection,
        *,
        timeout: float = REQUEST_TIMEOUT_SECONDS,
        retry_delays: tuple[float, ...] = RETRY_DELAYS_SECONDS,
        observer: RequestObserver = lambda verb, code: None,
        may_write: WriteGuard = lambda: True,
        limiter: RateLimiter | None = None,
    ) -> None:
        self._connection = connection
        self._timeout = aiohttp.ClientTimeout(total=timeout, sock_connect=min(timeout, CONNECT_TIMEOUT_SECONDS))
        self._retry_delays = retry_delays
        self._observer = observer
        self._limiter = limiter
        #: Returns whether this process may still write. Pass it to the clients of other Kubernetes clusters.
        self.may_write = may_write
        #: The Date header of a response, and the local monotonic time when it arrived.
        self._clock_sample: tuple[datetime, float] | None = None

    async def close(self) -> None:
        await self._connection.close()

    def require_leadership(self, request: str) -> None:
        """Raise `LeadershipLost` unless this process may still write. `request` describes the write."""
        if not self.may_write():
            raise LeadershipLost(request)

    @property
    def server_time(self) -> datetime | None:
        """Current time on the API server's clock, accurate to a second, or None before the first response.

        The time is extrapolated from the last response, because the operator sends no requests in steady state.
        Without extrapolation, certificates of an idle cluster were not renewed (observed).
        """
        if self._clock_sample is None:
            return None
        server_time, received_at = self._clock_sample
        return server_time + timedelta(seconds=monotonic() - received_at)

    def _sample_clock(self, date: datetime, request_seconds: float) -> None:
        """Correct `server_time` if a Date header contradicts it.

        The header is rounded down to a second and arrives late, so using every header would move the time backward.
        """
        estimate = self.server_time
        if estimate is None or not 0 <= (estimate - date).total_seconds() <= 1 + request_seconds:
            self._clock_sample = date, monotonic()

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        """Return the object from a consistent read, or None if it does not exist."""
        try:
            return await self._send("get", "GET", resource.path(namespace, name))
        except NotFound:
            return None

    async def list(
        self,
        resource: Resource,
        namespace: str | None,
        *,
        labels: Mapping[str, str] | None = None,
        selector: str = "",
        fields: str | None = None,
        metadata_only: bool = False,
        limit: int | None = None,
        keep: Callable[[Manifest], bool] | None = None,
        omitted_namespaces: set[str] | None = None,
    ) -> list[Manifest]:
        """List objects with a consistent read, in one namespace or in all if `namespace` is None.

        Each item gets its apiVersion and kind, which the API server omits in lists. If the continue token expires,
        the list restarts once.

        Args:
            labels: Labels to match. Takes precedence over the label selector string `selector`.
            fields: Field selector.
            limit: Maximum number of objects to read.
            keep: A filter. Rejected objects do not count toward the list's budget. For an oversized object, the filter
                receives only the identifying metadata (see `CheckedObject`).
            omitted_namespaces: Receives the namespaces that a list of all namespaces leaves out. See `BoundedList`.

        Raises:
            TooLarge: The list or one of its objects exceeds its budget.
        """
        query: dict[str, str] = {}
        if labels:
            selector = _label_selector(labels)
        if selector:
            query["labelSelector"] = selector
        if fields:
            query["fieldSelector"] = fields
        listed = await _retry_if_gone(lambda: self._list_items(resource, namespace, query, metadata_only, limit, keep))
        if omitted_namespaces is not None:
            omitted_namespaces |= listed.omitted_namespaces
        items = listed.items
        for item in items:
            item["apiVersion"] = resource.api_version
            item["kind"] = resource.kind
        return items

    async def scan(
        self,
        resource: Resource,
        namespace: str,
        summarize: Callable[[Manifest], T | None],
        *,
        labels: Mapping[str, str] | None = None,
    ) -> Sequence[T]:
        """Read more objects than fit in a list, and keep only the results of `summarize` that are not None.

        Raises:
            TooLarge: One object exceeds its budget, or the results exceed `SCAN_BUDGET`.
        """
        path = resource.path(namespace)
        query = {"labelSelector": _label_selector(labels)} if labels else {}

        async def scan_pages() -> Sequence[T]:
            summaries = BoundedList[T](resource, namespace, SCAN_BUDGET)
            async with aclosing(self._items(path, query, metadata_only=False, page_size=PAGE_SIZE)) as items:
                async for item in items:
                    _reject_oversized(item, request=f"GET {path}")
                    summary = summarize({**item.parse(), "apiVersion": resource.api_version, "kind": resource.kind})
                    if summary is not None:
                        summaries.add_summary(summary)
                    await asyncio.sleep(0)
            return summaries.items

        return await _retry_if_gone(scan_pages)

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[tuple[str, str]]:
        """Return (namespace, name) of every object, in one namespace or in all if `namespace` is None.

        Pages are discarded as they are read. There can be tens of thousands of EtcdBackups with 12 KB of metadata each.
        """

        async def list_names() -> Sequence[tuple[str, str]]:
            checked = self._items(resource.path(namespace), {}, metadata_only=True, page_size=PAGE_SIZE)
            metadata = (item.parse()["metadata"] async for item in checked)
            return [(fields["namespace"], fields["name"]) async for fields in metadata]

        return await _retry_if_gone(list_names)

    async def _list_items(
        self,
        resource: Resource,
        namespace: str | None,
        query: Mapping[str, str],
        metadata_only: bool,
        limit: int | None,
        keep: Callable[[Manifest], bool] | None,
    ) -> BoundedList[Manifest]:
        path = resource.path(namespace)
        request = f"GET {path}"
        untrusted = self._connection.untrusted
        listed = BoundedList[Manifest](resource, namespace, UNTRUSTED_BUDGET if untrusted else None)
        read_bytes = 0
        items = self._items(path, query, metadata_only=metadata_only, page_size=limit or PAGE_SIZE)
        async with aclosing(items):
            async for item in items:
                await asyncio.sleep(0)  # Parsing a whole page would block the event loop.
                manifest = item.parse()
                if not untrusted and is_left_out(resource, manifest):
                    continue
                read_bytes += item.original_bytes
                if read_bytes > _MAX_READ_FACTOR * listed.budget.max_bytes:
                    raise TooLarge(f"the list of {resource.plural} is too large to read", request=request)
                if keep is not None and not keep(manifest):
                    continue
                item_namespace = manifest["metadata"]["namespace"] if listed.spans_namespaces else ""
                if item.problem and listed.spans_namespaces:
                    listed.omit(item_namespace)
                    continue
                _reject_oversized(item, request=request)
                listed.add(manifest, item_namespace, size_bytes=len(item.content), values=item.values)
                if untrusted and len(listed) > MAX_UNTRUSTED_ITEMS:
                    raise TooLarge(f"the list has more than {MAX_UNTRUSTED_ITEMS} items", request=request)
                if limit is not None and len(listed) == limit:
                    break
        return listed

    async def _items(
        self, path: str, query: Mapping[str, str], *, metadata_only: bool, page_size: int
    ) -> AsyncGenerator[CheckedObject, None]:
        """Yield the items of all pages. An oversized page is retried with fewer items, but only in the host cluster."""
        untrusted = self._connection.untrusted
        accept = METADATA_LIST if metadata_only else None
        decode = _decode_untrusted_page if untrusted else check_page
        size = page_size
        token = ""
        for number in count(1):
            page_query = {"limit": str(size), **query, **({"continue": token} if token else {})}
            try:
                metadata, items = await self._request("list", "GET", path, decode, query=page_query, accept=accept)
            except TooLarge:
                if untrusted or size == 1:
                    raise
                size = max(1, size // 4)
                continue
            for item in items:
                yield item
            token = metadata.get("continue") or ""
            if not token:
                return
            if untrusted and number >= MAX_UNTRUSTED_PAGES:
                raise TooLarge(f"the list is longer than {MAX_UNTRUSTED_PAGES} pages", request=f"GET {path}")
            if sum(item.original_bytes for item in items) < MAX_RESPONSE_BYTES / 4:
                size = min(page_size, 2 * size)

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        """Create an object. A `dry_run` passes through admission but stores nothing.

        Raises:
            Conflict: The object already exists.
            Invalid: The object is invalid or has an unknown field, which the API server would otherwise drop.
            Unavailable: The outcome is unknown. The object may have been created.
        """
        resource = resource_of(manifest)
        path = resource.path(manifest["metadata"].get("namespace"))
        query = {"fieldValidation": "Strict", **({"dryRun": "All"} if dry_run else {})}
        return await self._send("create", "POST", path, query=query, body=manifest, repeatable=False)

    async def apply(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        """Create or update an object with server-side apply.

        Fields that an earlier apply set and this one omits are removed. The operator takes ownership of conflicting
        fields. A `metadata.uid` is a precondition: the call neither creates an object nor changes another one with
        the same name. A `dry_run` returns the result without storing it.
        """
        return await self._apply("apply", manifest, None, {"dryRun": "All"} if dry_run else {})

    async def apply_status(self, manifest: Manifest) -> Manifest:
        """Apply the status subresource. Fields that an earlier apply set and this one omits are removed.

        The manifest needs apiVersion, kind, name, namespace and the complete status, and should include the UID.
        Raises `NotFound` if the object does not exist.
        """
        return await self._apply("apply_status", manifest, "status", {})

    async def _apply(
        self, verb: str, manifest: Manifest, subresource: str | None, query: Mapping[str, str]
    ) -> Manifest:
        metadata = manifest["metadata"]
        path = resource_of(manifest).path(metadata.get("namespace"), metadata["name"], subresource)
        query = {"fieldManager": MANAGER, "force": "true", **query}
        try:
            return await self._send(
                verb, "PATCH", path, query=query, body=manifest, content_type="application/apply-patch+yaml"
            )
        except Invalid as error:
            if any(cause.get("field") == "metadata.uid" for cause in error.details.get("causes", ())):
                # The API server reports a UID mismatch as a validation error.
                raise Conflict(
                    status=409, reason="Conflict", message=error.message, details=error.details, request=error.request
                ) from error
            raise

    async def patch(
        self, resource: Resource, namespace: str | None, name: str, patch: Manifest, *, subresource: str | None = None
    ) -> Manifest:
        """Send a JSON merge patch to an object that the operator does not fully own."""
        path, query = resource.path(namespace, name, subresource), {"fieldManager": MANAGER}
        content_type = "application/merge-patch+json"
        return await self._send("patch", "PATCH", path, query=query, body=patch, content_type=content_type)

    async def replace(self, manifest: Manifest) -> Manifest:
        """Replace the whole object. Raises `Conflict` if the manifest has a stale `resourceVersion`."""
        metadata = manifest["metadata"]
        path = resource_of(manifest).path(metadata.get("namespace"), metadata["name"])
        return await self._send("replace", "PUT", path, body=manifest, repeatable=False)

    async def delete(
        self,
        resource: Resource,
        namespace: str | None,
        name: str,
        *,
        uid: str | None = None,
        propagation: Literal["Foreground", "Background", "Orphan"] | None = None,
        grace: int | None = None,
        dry_run: bool = False,
    ) -> bool:
        """Delete an object. Return False if it does not exist or its UID differs from `uid`.

        True means that deletion has started, although finalizers may delay it. `grace` is in seconds.
        A `dry_run` passes through admission but deletes nothing.
        """
        options: dict[str, Any] = {"apiVersion": "v1", "kind": "DeleteOptions"}
        if uid is not None:
            options["preconditions"] = {"uid": uid}
        if propagation is not None:
            options["propagationPolicy"] = propagation
        if dry_run:
            options["dryRun"] = ["All"]  # The API server ignores the query of a DELETE that has a body.
        if grace is not None:
            options["gracePeriodSeconds"] = grace
        try:
            await self._send("delete", "DELETE", resource.path(namespace, name), body=options)
        except NotFound:
            return False
        except Conflict:
            if uid is None:
                raise
            return False
        return True

    async def recent_log(
        self, namespace: str, pod: str, container: str, *, seconds: int, lines: int, max_bytes: int
    ) -> bytes:
        """Return the last `lines` that a container logged within `seconds`, which the kubelet measures.

        Raises:
            TooLarge: The server sent more than `max_bytes`.
        """
        query = {"container": container, "sinceSeconds": seconds, "tailLines": lines, "limitBytes": max_bytes}
        path = PODS.path(namespace, pod, "log")
        options = {name: str(value) for name, value in query.items()}
        return await self._request("get", "GET", path, bytes, query=options, accept="*/*", max_bytes=max_bytes)

    async def served_kinds(self, group: str, version: str) -> frozenset[str]:
        """Return the kinds that the API server serves in a group version, or an empty set if it is unknown."""
        try:
            discovery = await self._send("discover", "GET", f"/apis/{group}/{version}")
        except NotFound:
            return frozenset()
        return frozenset(item["kind"] for item in discovery.get("resources") or () if "/" not in item["name"])

    async def _send(self, verb: str, method: str, path: str, **options: Any) -> Manifest:
        """Send a request that returns one object. See `_request` for the options."""
        if self._connection.untrusted:
            return await self._request(verb, method, path, _decode_untrusted_object, **options)
        manifest, checked = await self._request(verb, method, path, _decode_object, **options)
        _reject_oversized(checked, request=f"{method} {path}")
        return manifest

    async def _request(
        self,
        verb: str,
        method: str,
        path: str,
        decode: Callable[[bytes], T],
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
        accept: str | None = None,
        repeatable: bool = True,
        max_bytes: int | None = None,
    ) -> T:
        """Send a request, with retries where they are safe, and decode the response. Raises `KubeError`."""
        url = self._connection.server + path + (f"?{urlencode(query)}" if query else "")
        request = f"{method} {path}"
        headers = {"Accept": accept or "application/json", "Content-Type": content_type, "User-Agent": MANAGER}
        delays = iter(self._retry_delays)
        max_bytes = max_bytes or (UNTRUSTED_BUDGET.max_bytes if self._connection.untrusted else MAX_RESPONSE_BYTES)
        reloaded = False
        while True:
            if self._limiter is not None:
                await self._limiter.acquire()
            # Check after the wait, during which this process can lose the Lease.
            if method != "GET":
                self.require_leadership(request)
            try:
                return await self._attempt(
                    verb, method, url, decode, request=request, headers=headers, body=body, max_bytes=max_bytes
                )
            except KubeError as error:
                if error.status == 401 and not reloaded:
                    reloaded = True
                    if await self._connection.reload():
                        continue
                delay = _retry_delay(error, next(delays, None), repeatable=repeatable)
                if delay is None:
                    raise
            await asyncio.sleep(delay)

    async def _attempt(
        self,
        verb: str,
        method: str,
        url: str,
        decode: Callable[[bytes], T],
        *,
        request: str,
        headers: Mapping[str, str],
        body: Any,
        max_bytes: int,
    ) -> T:
        started = monotonic()
        code = "none"
        try:
            response = await self._connection.rest.request(
                method,
                url,
                headers={**headers, **await self._connection.headers()},
                body=body,
                _request_timeout=self._timeout,
            )
            untrusted = self._connection.untrusted
            content = await read_body(response.response, max_bytes)
            if (date := _parse_date_header(response.headers.get("Date"))) is not None:
                self._sample_clock(date, monotonic() - started)
            code = str(response.status)
            if response.status >= 300:
                raise error_from_response(
                    response.status,
                    content,
                    request=request,
                    retry_after=response.headers.get("Retry-After"),
                    quoted=not untrusted,
                )
            return await _run_by_size(len(content), lambda: decode(content))
        except BudgetError as error:
            raise TooLarge(f"the response {error}", request=request) from None
        except _UnexpectedTypeError as error:
            raise _bad_response_error(request, str(error)) from None
        except aiohttp.ClientConnectorCertificateError as error:
            raise _certificate_error(request, error) from error
        except (aiohttp.ClientError, OSError, ValueError, RuntimeError) as error:
            # OSError includes TimeoutError. ValueError means a truncated response. RuntimeError means that another
            # caller closed the session by reloading the credentials.
            timed_out = isinstance(error, TimeoutError)
            message = f"timed out after {monotonic() - started:.1f}s" if timed_out else self._describe_error(error)
            raise Unavailable(
                status=0, reason="Timeout" if timed_out else "ConnectionFailed", message=message, request=request
            ) from error
        finally:
            self._observer(verb, code)

    def _describe_error(self, error: Exception) -> str:
        """Describe an error without quoting an untrusted server. aiohttp errors include unparsable response data."""
        if self._connection.untrusted and not isinstance(error, aiohttp.ClientConnectorError | ssl.SSLError):
            return type(error).__name__
        return str(error) or type(error).__name__


def _certificate_error(request: str, error: aiohttp.ClientConnectorCertificateError) -> Unavailable:
    cause = error.certificate_error
    assert isinstance(cause, ssl.SSLCertVerificationError)
    message = f"cannot verify the certificate of {error.host}, port {error.port}: {cause.verify_message.rstrip('.')}"
    return Unavailable(status=0, reason="ConnectionFailed", message=message, request=request)


async def _retry_if_gone(read_pages: Callable[[], Awaitable[T]]) -> T:
    """Read a list, and start over once if its continue token has expired (HTTP 410)."""
    try:
        return await read_pages()
    except Gone:
        return await read_pages()


def _label_selector(labels: Mapping[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def _parse_date_header(date: str | None) -> datetime | None:
    """Parse a `Date` header (RFC 9110, 6.6.1), which Go servers always send. Return None if missing or invalid."""
    try:
        parsed = parsedate_to_datetime(date or "")
    except (ValueError, OverflowError):
        return None
    # An untrusted server could otherwise cause an error in a later comparison or addition.
    return parsed if parsed.tzinfo and parsed.year < MAXYEAR else None


async def _run_by_size(size_bytes: int, work: Callable[[], T]) -> T:
    """Process a response, outside the event loop if it is large."""
    if size_bytes <= _MAX_INLINE_BYTES:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_CHECK_THREAD, work)


def _decode_object(content: bytes) -> tuple[Manifest, CheckedObject]:
    checked = check_object(content)
    return checked.parse(), checked


def _reject_oversized(checked: CheckedObject, *, request: str) -> None:
    if checked.problem:
        metadata = checked.parse()["metadata"]
        raise TooLarge(f"the object {metadata.get('name')} {checked.problem}", request=request, metadata=metadata)


class _UnexpectedTypeError(Exception):
    """An untrusted server returned valid JSON of the wrong type."""


def _decode_untrusted_object(content: bytes) -> Manifest:
    result = parse_json(content, UNTRUSTED_BUDGET)
    if not isinstance(result, dict):
        raise _UnexpectedTypeError("the response is not a JSON object")
    return result


def _decode_untrusted_page(content: bytes) -> tuple[Manifest, list[CheckedObject]]:
    page = _decode_untrusted_object(content)
    items, metadata = page.get("items") or [], page.get("metadata") or {}
    has_items = isinstance(items, list) and all(isinstance(item, dict) for item in items)
    if not (has_items and isinstance(metadata, dict) and isinstance(metadata.get("continue", ""), str)):
        raise _UnexpectedTypeError("the response is not a list")
    if len(items) > MAX_UNTRUSTED_ITEMS:
        raise BudgetError(f"has more than {MAX_UNTRUSTED_ITEMS} items")
    return {"continue": metadata.get("continue")}, check_page(content)[1] if items else []


def _bad_response_error(request: str, message: str) -> KubeError:
    return KubeError(status=200, reason="InvalidResponse", message=message, request=request)


def _retry_delay(error: KubeError, delay: float | None, *, repeatable: bool) -> float | None:
    """Return the seconds to wait before retrying, or None to raise the error.

    The API server returns 429 before it processes a request, so even a create can be retried. After any other failure,
    a non-idempotent request may already have taken effect.
    """
    if delay is None or not isinstance(error, Unavailable) or not (repeatable or error.status == 429):
        return None
    if error.retry_after is not None and error.retry_after > MAX_RETRY_AFTER_SECONDS:
        return None
    return max(error.retry_after or 0.0, delay * random.uniform(0.5, 1.5))
