"""An HTTP server in front of a real store. It records the requests, and answers some as a provider is reported to.

The front also works as an HTTP proxy for that store, whatever host name the client asks for.
"""

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from integration.etcd_processes import free_ports

_HOP_HEADERS = ("Transfer-Encoding", "Connection", "Proxy-Authorization", "Proxy-Connection")


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """A request to the store. A rule can change its headers."""

    method: str
    path: str
    query: Mapping[str, str]
    headers: CIMultiDict[str]

    @property
    def has_checksum(self) -> bool:
        return any(name.lower().startswith(("x-amz-checksum-", "content-md5")) for name in self.headers)

    @property
    def creates_object(self) -> bool:
        """Whether this is a plain upload or the start of a multipart upload, which carry the object's settings."""
        return "uploads" in self.query or (self.method == "PUT" and "partNumber" not in self.query)


#: Returns the response to a request, or None to pass it on.
Rule = Callable[[Request], web.Response | None]


@dataclass(slots=True)
class Front:
    """A running front. A test can change its rules at any time."""

    url: str
    rules: list[Rule]
    requests: list[Request] = field(default_factory=list)


def refusal(status: int, code: str, message: str, *, details: str = "") -> web.Response:
    """Build an error in the format of S3, GCS and Azure. Only GCS has details."""
    details = details and f"<Details>{details}</Details>"
    text = f"<Error><Code>{code}</Code><Message>{message}</Message>{details}</Error>"
    return web.Response(status=status, text=text, content_type="application/xml")


@asynccontextmanager
async def run_front(upstream: str, *rules: Rule, certificate: Path | None = None) -> AsyncIterator[Front]:
    """Serve on loopback, and pass requests on to the origin of the URL `upstream`.

    Args:
        certificate: The directory with tls.crt and tls.key, or None to serve plain HTTP.
    """
    (port,) = free_ports(1)
    tls = None
    if certificate:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(certificate / "tls.crt", certificate / "tls.key")
    front = Front(f"{'https' if tls else 'http'}://127.0.0.1:{port}", list(rules))
    skipped_headers = ("Content-Type", "Accept-Encoding")

    async def handle(incoming: web.BaseRequest) -> web.StreamResponse:
        request = Request(
            method=incoming.method, path=incoming.path, query=dict(incoming.query), headers=incoming.headers.copy()
        )
        front.requests.append(request)
        body = await incoming.content.read()
        for rule in front.rules:
            if (response := rule(request)) is not None:
                return response
        url = URL(f"{URL(upstream).origin()}{incoming.rel_url.raw_path_qs}", encoded=True)
        headers = _end_to_end(request.headers)
        async with session.request(request.method, url, headers=headers, data=body or None) as answer:
            return web.Response(
                status=answer.status, headers=_end_to_end(answer.headers), body=await answer.read() or None
            )

    runner = web.ServerRunner(web.Server(handle))
    async with aiohttp.ClientSession(auto_decompress=False, skip_auto_headers=skipped_headers) as session:
        await runner.setup()
        try:
            await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
            yield front
        finally:
            await runner.cleanup()


@asynccontextmanager
async def run_tunnel_proxy(port: int) -> AsyncIterator[str]:
    """Yield the URL of an HTTP proxy that connects every CONNECT request to one loopback port."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError), closing(writer):
            while data := await reader.read(1 << 16):
                writer.write(data)
                await writer.drain()

    async def tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"CONNECT ")
        store_reader, store_writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(copy(reader, store_writer), copy(store_reader, writer))

    with closing(await asyncio.start_server(tunnel, "127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


def _end_to_end(headers: Mapping[str, str]) -> CIMultiDict[str]:
    result = CIMultiDict(headers)
    for name in _HOP_HEADERS:
        result.popall(name, None)
    return result


def as_gcs(request: Request) -> None:
    """Let an S3 server that accepts unsigned requests stand in for the XML API of Google Cloud Storage."""
    request.headers.popall("Authorization", None)
    if request.headers.pop("x-goog-if-generation-match", None) == "0":
        request.headers["If-None-Match"] = "*"


def throttle(seconds: float, applies: Callable[[Request], bool]) -> Rule:
    """Throttle the matching requests as Amazon S3 does, for some time after the first one."""
    times: list[float] = []

    def rule(request: Request) -> web.Response | None:
        if not applies(request):
            return None
        times.append(time.monotonic())
        return refusal(503, "SlowDown", "Please reduce your request rate.") if times[-1] < times[0] + seconds else None

    return rule


def azure_batch_refusal(status: int, code: str, message: str) -> web.Response:
    """Answer a batch of one deletion. Azure accepts the batch, and puts the message in the part's reason phrase."""
    lines = (
        *("--batchresponse_1", "Content-Type: application/http", "Content-ID: 0", ""),
        *(f"HTTP/1.1 {status} {message}", f"x-ms-error-code: {code}", "Content-Type: application/xml", ""),
        *(refusal(status, code, message).text or "", "--batchresponse_1--", ""),
    )
    headers = {"Content-Type": "multipart/mixed; boundary=batchresponse_1"}
    return web.Response(status=202, headers=headers, body="\r\n".join(lines).encode())


def immutable_azure() -> Rule:
    """An Azure container with a time-based retention policy. A blob can be created, but not changed or deleted."""
    blobs: set[str] = set()
    error = (
        409,
        "BlobImmutableDueToPolicy",
        "This operation is not permitted as the blob is immutable due to a policy.",
    )

    def rule(request: Request) -> web.Response | None:
        if request.query.get("comp") == "batch":
            return azure_batch_refusal(*error)
        if request.method == "PUT" and request.path in blobs:
            return refusal(*error)
        if request.method == "PUT" and request.query.get("comp") != "block":
            blobs.add(request.path)
        return None

    return rule


def immutable_gcs() -> Rule:
    """A GCS bucket with a retention policy. It refuses a multipart upload only when that is completed."""
    objects: set[str] = set()

    def rule(request: Request) -> web.Response | None:
        changes_object = request.method in (("POST",) if "uploadId" in request.query else ("PUT", "DELETE"))
        if changes_object and request.path in objects:
            message = "Object overwrite or deletion is not allowed due to retention policy."
            details = f"Object '{request.path[1:]}' is subject to bucket's retention policy or object retention."
            return refusal(403, "RetentionPolicyNotMet", message, details=details)
        if changes_object:
            objects.add(request.path)
        return None

    return rule
