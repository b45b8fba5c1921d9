"""A small Kubernetes client that works with plain dictionaries and raises typed errors.

The operator writes the objects that it owns with server-side apply. The API server then merges fields, reports
conflicts, removes omitted fields and skips no-op updates. The client sends every write, so callers compare first.
"""

import asyncio
import json
import random
import ssl
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from itertools import count
from time import monotonic
from typing import Any, Literal
from urllib.parse import urlencode

import aiohttp

from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.errors import (
    Conflict,
    Fenced,
    Gone,
    Invalid,
    KubeError,
    NotFound,
    Unavailable,
    error_from_response,
)
from etcd_operator.clients.kube.rate_limit import RateLimiter
from etcd_operator.clients.kube.resources import Resource, resource_of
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
MAX_UNTRUSTED_BYTES = 16 * 1024 * 1024
MAX_UNTRUSTED_PAGES = 20
#: No object has this resourceVersion. An apply with it creates the object, and raises `Conflict` if it exists.
ABSENT_VERSION = "1"
#: Accept header for listing only object metadata.
METADATA_LIST = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

#: Called after every attempt with the verb (get, list, create, apply, patch, ...) and the code ("200", "none").
RequestObserver = Callable[[str, str], None]
#: Called before every write. Returns whether this process may still write.
WriteGuard = Callable[[], bool]

#: A JSON patch or a JSON merge patch.
Patch = list[Any] | dict[str, Any]

_CONTENT_TYPES = {"json": "application/json-patch+json", "merge": "application/merge-patch+json"}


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
        #: Returns whether this process may still write. Check it before writes to other systems, too.
        self.may_write = may_write
        #: The Date header of the last response, and the local monotonic time when it arrived.
        self._clock_sample: tuple[datetime, float] | None = None

    async def close(self) -> None:
        await self._connection.close()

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
    ) -> list[Manifest]:
        """List objects with a consistent read, in one namespace or in all if `namespace` is None.

        Each item gets its apiVersion and kind, which the API server omits in lists. If the continue token expires,
        the list restarts once.

        Args:
            labels: Labels to match. Takes precedence over the label selector string `selector`.
            fields: Field selector.
            limit: Maximum number of objects to read.
        """
        query = {"limit": str(limit or PAGE_SIZE)}
        if labels:
            selector = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
        if selector:
            query["labelSelector"] = selector
        if fields:
            query["fieldSelector"] = fields
        path = resource.path(namespace)
        try:
            items = [item async for item in self._pages(path, query, metadata_only, first_page_only=limit is not None)]
        except Gone:
            items = [item async for item in self._pages(path, query, metadata_only, first_page_only=limit is not None)]
        for item in items:
            item["apiVersion"] = resource.api_version
            item["kind"] = resource.kind
        return items

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[tuple[str, str]]:
        """Return (namespace, name) of every object, in one namespace or in all if `namespace` is None.

        Pages are discarded as they are read. There can be tens of thousands of EtcdBackups with 12 KB of metadata each.
        """

        async def list_names() -> Sequence[tuple[str, str]]:
            pages = self._pages(resource.path(namespace), {"limit": str(PAGE_SIZE)}, True, first_page_only=False)
            return [(item["metadata"]["namespace"], item["metadata"]["name"]) async for item in pages]

        try:
            return await list_names()
        except Gone:
            return await list_names()

    async def _pages(
        self, path: str, query: Mapping[str, str], metadata_only: bool, *, first_page_only: bool
    ) -> AsyncIterator[Manifest]:
        token = ""
        accept = METADATA_LIST if metadata_only else None
        for number in count(1):
            page = await self._send(
                "list", "GET", path, query={**query, **({"continue": token} if token else {})}, accept=accept
            )
            if self._connection.untrusted:
                _validate_page(page, number, request=f"GET {path}")
            for item in page.get("items") or ():
                yield item
            token = (page.get("metadata") or {}).get("continue") or ""
            if first_page_only or not token:
                return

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

    async def apply(self, manifest: Manifest, *, force: bool = True, dry_run: bool = False) -> Manifest:
        """Create or update an object with server-side apply.

        Fields that an earlier apply set and this one omits are removed. `force` takes ownership of conflicting fields
        instead of raising `Conflict`. A `metadata.uid` is a precondition: the call neither creates an object nor
        changes another one with the same name. A `dry_run` returns the result without storing it.
        """
        query = {"force": "true" if force else "false", **({"dryRun": "All"} if dry_run else {})}
        return await self._apply("apply", manifest, None, query)

    async def apply_status(self, manifest: Manifest) -> Manifest:
        """Apply the status subresource. Fields that an earlier apply set and this one omits are removed.

        The manifest needs apiVersion, kind, name, namespace and the complete status, and should include the UID.
        Raises `NotFound` if the object does not exist.
        """
        return await self._apply("apply_status", manifest, "status", {"force": "true"})

    async def _apply(
        self, verb: str, manifest: Manifest, subresource: str | None, query: Mapping[str, str]
    ) -> Manifest:
        metadata = manifest["metadata"]
        path = resource_of(manifest).path(metadata.get("namespace"), metadata["name"], subresource)
        query = {"fieldManager": MANAGER, **query}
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
        self,
        resource: Resource,
        namespace: str | None,
        name: str,
        patch: Patch,
        *,
        kind: Literal["json", "merge"],
        subresource: str | None = None,
    ) -> Manifest:
        """Patch an object that the operator does not fully own.

        A JSON patch is not retried after a lost response, because it may not be idempotent.
        """
        path = resource.path(namespace, name, subresource)
        return await self._send(
            "patch",
            "PATCH",
            path,
            query={"fieldManager": MANAGER},
            body=patch,
            content_type=_CONTENT_TYPES[kind],
            repeatable=kind == "merge",
        )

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

    async def served_kinds(self, group: str, version: str) -> frozenset[str]:
        """Return the kinds that the API server serves in a group version, or an empty set if it is unknown."""
        try:
            discovery = await self._send("discover", "GET", f"/apis/{group}/{version}")
        except NotFound:
            return frozenset()
        return frozenset(item["kind"] for item in discovery.get("resources") or () if "/" not in item["name"])

    async def _send(
        self,
        verb: str,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
        accept: str | None = None,
        repeatable: bool = True,
    ) -> Manifest:
        """Send a request, with retries where they are safe. Raises `KubeError`."""
        url = self._connection.server + path + (f"?{urlencode(query)}" if query else "")
        request = f"{method} {path}"
        headers = {"Accept": accept or "application/json", "Content-Type": content_type, "User-Agent": MANAGER}
        delays = iter(self._retry_delays)
        reloaded = False
        while True:
            if self._limiter is not None:
                await self._limiter.acquire()
            # Check after the wait, during which this process can lose the Lease.
            if method != "GET" and not self.may_write():
                raise Fenced(request)
            try:
                return await self._attempt(verb, method, url, request=request, headers=headers, body=body)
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
        self, verb: str, method: str, url: str, *, request: str, headers: Mapping[str, str], body: Any
    ) -> Manifest:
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
            content = await (_read_limited(response.response, request=request) if untrusted else response.read())
            if (date := _parse_date_header(response.headers.get("Date"))) is not None:
                self._clock_sample = date, monotonic()
            code = str(response.status)
            if response.status >= (300 if untrusted else 400):
                raise error_from_response(
                    response.status,
                    content,
                    request=request,
                    retry_after=response.headers.get("Retry-After"),
                    quoted=not untrusted,
                )
            result: Manifest = json.loads(content)
            if untrusted and not isinstance(result, dict):
                raise _bad_response_error(request, "the response is not a JSON object")
            return result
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


def _parse_date_header(date: str | None) -> datetime | None:
    """Parse a `Date` header (RFC 9110, 6.6.1), which Go servers always send. Return None if missing or invalid."""
    try:
        return parsedate_to_datetime(date) if date else None
    except ValueError:
        return None


async def _read_limited(response: aiohttp.ClientResponse, *, request: str) -> bytes:
    """Read the response body. Raises `KubeError` if it exceeds `MAX_UNTRUSTED_BYTES`."""
    content = bytearray()
    async for chunk in response.content.iter_any():
        content += chunk
        if len(content) > MAX_UNTRUSTED_BYTES:
            response.close()
            raise _bad_response_error(request, f"the response is larger than {MAX_UNTRUSTED_BYTES // 1024**2} MiB")
    return bytes(content)


def _validate_page(page: Manifest, number: int, *, request: str) -> None:
    """Raise `KubeError` if the page is malformed or the list exceeds `MAX_UNTRUSTED_PAGES`."""
    items, metadata = page.get("items") or [], page.get("metadata") or {}
    if not (isinstance(items, list) and all(isinstance(item, dict) for item in items) and isinstance(metadata, dict)):
        raise _bad_response_error(request, "the response is not a list")
    if number >= MAX_UNTRUSTED_PAGES and metadata.get("continue"):
        raise _bad_response_error(request, f"the list is longer than {MAX_UNTRUSTED_PAGES} pages")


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
