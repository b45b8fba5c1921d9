"""Streams a snapshot from an etcd member with libcurl.

A snapshot arrives in 32 KiB messages, on which grpcio spends twice the CPU time of libcurl. This module therefore
implements the gRPC wire protocol (doc/PROTOCOL-HTTP2.md in github.com/grpc/grpc). The response to a POST is a sequence
of messages, each with a five-byte prefix that ends in its length, followed by trailers with the status.
"""

import asyncio
import os
from collections.abc import AsyncGenerator
from urllib.parse import unquote

import pycurl
from aetcd import rpc
from google.protobuf.message import DecodeError
from grpc import StatusCode

from etcd_operator.core.etcd.errors import EtcdError, error_from
from etcd_operator.core.etcd.model import Endpoint

#: Large blocks amortize the cost of passing data between threads.
BLOCK_BYTES, MAX_QUEUED_BLOCKS = 1024 * 1024, 2

_PATH = "/etcdserverpb.Maintenance/Snapshot"
_PREFIX_BYTES = 5
_CODES = {str(code.value[0]): code.name for code in StatusCode}

#: Snapshot data, and the number of database bytes that remain after it.
Block = tuple[bytes, int]


async def snapshot(endpoint: Endpoint) -> AsyncGenerator[Block, None]:
    """Yield the database in blocks of about `BLOCK_BYTES`, followed by its 32-byte checksum. Raises `EtcdError`.

    Read promptly: etcd preserves the state from the start of the call, so concurrent writes use additional space.
    """
    call = _Call(endpoint)
    call.start()
    try:
        while (item := await call.blocks.get()) is not None:
            if isinstance(item, EtcdError):
                raise item
            yield item
    finally:
        call.cancel()


class MessageBuffer:
    """Reassembles gRPC messages from chunks that are split at arbitrary positions.

    The buffer has a fixed size, because resizing it took a third of the total time.
    """

    def __init__(self) -> None:
        self._received = memoryview(bytearray(2 * BLOCK_BYTES))
        #: Number of buffered bytes. Must be zero at the end of the call.
        self.size = 0

    def add(self, chunk: bytes) -> None:
        """Append a chunk smaller than `BLOCK_BYTES`. The caller must call `take` once that many bytes are buffered."""
        end = self.size + len(chunk)
        self._received[self.size : end] = chunk
        self.size = end

    def take(self) -> Block | None:
        """Remove all complete messages and return their data, or None if there are none. Raises `DecodeError`."""
        blobs, remaining, start = [], 0, 0
        while self.size >= (begin := start + _PREFIX_BYTES):
            end = begin + int.from_bytes(self._received[start + 1 : begin], "big")
            if end > self.size:
                break
            message = rpc.SnapshotResponse.FromString(self._received[begin:end])
            blobs.append(message.blob)
            remaining, start = message.remaining_bytes, end
        rest = bytes(self._received[start : self.size])
        self._received[: len(rest)] = rest
        self.size = len(rest)
        return (b"".join(blobs), remaining) if blobs else None


class _Call:
    """A Snapshot call in a worker thread. `blocks` receives the data, followed by None or an error."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.blocks: asyncio.Queue[Block | EtcdError | None] = asyncio.Queue(MAX_QUEUED_BLOCKS)
        self._loop = asyncio.get_running_loop()
        self._canceled = False
        self._messages = MessageBuffer()
        self._headers: dict[str, str] = {}
        self._curl = _build_request(endpoint)
        self._curl.setopt(pycurl.WRITEFUNCTION, self._receive)
        self._curl.setopt(pycurl.HEADERFUNCTION, self._record_header)
        self._curl.setopt(pycurl.NOPROGRESS, 0)  # Checks for cancellation about once a second, even without data.
        self._curl.setopt(pycurl.XFERINFOFUNCTION, lambda *_: self._canceled)

    def start(self) -> None:
        self._loop.run_in_executor(None, self._run)

    def cancel(self) -> None:
        """Signal the thread to stop, and discard queued and future blocks."""
        self._canceled = True
        while not self.blocks.empty():
            self.blocks.get_nowait()

    def _run(self) -> None:
        try:
            self._curl.perform()
            if rest := self._messages.take():
                self._enqueue(rest)
            failure = self._failure()
            if failure is None and self._messages.size:
                failure = EtcdError("other", "what etcd sent ends within a message")
        except pycurl.error as error:
            errno = self._curl.getinfo(pycurl.OS_ERRNO)
            failure = error_from("UNAVAILABLE", f"{error.args[1]} {os.strerror(errno) if errno else ''}")
        except DecodeError as error:
            failure = EtcdError("other", "what etcd sent is no snapshot", detail=str(error))
        self._curl.close()
        self._enqueue(failure)

    def _enqueue(self, item: Block | EtcdError | None) -> None:
        """Pass an item to the event loop, blocking while the queue is full."""

        async def put() -> None:
            if not self._canceled:
                await self.blocks.put(item)

        asyncio.run_coroutine_threadsafe(put(), self._loop).result()

    def _receive(self, chunk: bytes) -> None:
        """Handle a body chunk of at most 16 KiB (CURL_MAX_WRITE_SIZE)."""
        self._messages.add(chunk)
        if self._messages.size >= BLOCK_BYTES and (block := self._messages.take()):
            self._enqueue(block)

    def _record_header(self, line: bytes) -> None:
        """Record a header or trailer line."""
        name, _, value = line.decode("latin-1").partition(":")
        self._headers[name.lower()] = value.strip()

    def _failure(self) -> EtcdError | None:
        """Return the error for the gRPC status, or None if the status is OK."""
        code = _CODES.get(self._headers.get("grpc-status", ""), "UNAVAILABLE")
        return None if code == "OK" else error_from(code, unquote(self._headers.get("grpc-message", "")))


def _build_request(endpoint: Endpoint) -> pycurl.Curl:
    curl = pycurl.Curl()
    curl.setopt(pycurl.NOSIGNAL, 1)  # Required for use in a thread.
    curl.setopt(pycurl.PROXY, "")  # Proxy environment variables must not apply to pod addresses.
    curl.setopt(pycurl.HTTPHEADER, ["content-type: application/grpc", "te: trailers"])
    curl.setopt(pycurl.POSTFIELDS, bytes(_PREFIX_BYTES))  # a message without fields
    if endpoint.tls is None:
        curl.setopt(pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE)
        curl.setopt(pycurl.URL, f"http://{endpoint.address}{_PATH}")
        return curl
    host, _, port = endpoint.address.rpartition(":")
    curl.setopt(pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_2TLS)
    curl.setopt(pycurl.URL, f"https://{endpoint.server_name or host}:{port}{_PATH}")
    curl.setopt(pycurl.CONNECT_TO, [f"::{endpoint.address}"])
    curl.setopt(pycurl.CAINFO_BLOB, endpoint.tls.ca)
    curl.unsetopt(pycurl.CAPATH)  # Do not trust the system CAs.
    if endpoint.tls.cert:
        curl.setopt(pycurl.SSLCERT_BLOB, endpoint.tls.cert)
        curl.setopt(pycurl.SSLKEY_BLOB, endpoint.tls.key)
    return curl
