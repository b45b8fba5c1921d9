"""A snapshot of one member's data, as it streams.

Apart from `client`, whose calls all have one answer: a gigabyte comes in pieces of 32 KiB, and for each of them gRPC's
own library takes twice the processor's time that libcurl takes. So gRPC is spoken here as it is written down
(doc/PROTOCOL-HTTP2.md of github.com/grpc/grpc): a POST, answered by messages, each behind five bytes that end with its
length, and by how the call ended.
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

#: Bytes that are handed on at once, so that a change of thread is worth its while, and how many such blocks may wait.
BLOCK, AHEAD = 1024 * 1024, 2

_PATH = "/etcdserverpb.Maintenance/Snapshot"
_PREFIX = 5
_CODES = {str(code.value[0]): code.name for code in StatusCode}

#: The next bytes, and how many of the database remain after them.
Block = tuple[bytes, int]


async def snapshot(endpoint: Endpoint) -> AsyncGenerator[Block, None]:
    """The database in blocks of `BLOCK` or a little more.

    After it come 32 bytes, its checksum. etcd keeps the state of the moment of the call, and what it writes meanwhile
    takes room of its own: read on. Raises `EtcdError`.
    """
    call = _Call(endpoint)
    call.begin()
    try:
        while (got := await call.blocks.get()) is not None:
            if isinstance(got, EtcdError):
                raise got
            yield got
    finally:
        call.give_up()


class Messages:
    """What was received and not handed on: messages, which come cut at any place.

    Pure. The room for them never grows, which took a third of the time.
    """

    def __init__(self) -> None:
        self._received = memoryview(bytearray(2 * BLOCK))
        #: Bytes that wait: at the end of the call there must be none.
        self.size = 0

    def add(self, piece: bytes) -> None:
        """The next bytes; fewer than `BLOCK`, and whole messages are taken once that many wait."""
        end = self.size + len(piece)
        self._received[self.size : end] = piece
        self.size = end

    def take(self) -> Block | None:
        """What the messages hold that have come in full; `None` where there is none. Raises `DecodeError`."""
        blobs, remaining, start = [], 0, 0
        while self.size >= (begin := start + _PREFIX):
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
    """One call, which a thread makes; `blocks` has what comes, and at the end `None` or the error."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.blocks: asyncio.Queue[Block | EtcdError | None] = asyncio.Queue(AHEAD)
        self._loop = asyncio.get_running_loop()
        self._given_up = False
        self._messages = Messages()
        self._headers: dict[str, str] = {}
        self._curl = _request(endpoint)
        self._curl.setopt(pycurl.WRITEFUNCTION, self._receive)
        self._curl.setopt(pycurl.HEADERFUNCTION, self._note)
        self._curl.setopt(pycurl.NOPROGRESS, 0)  # libcurl asks about once a second, also when nothing comes
        self._curl.setopt(pycurl.XFERINFOFUNCTION, lambda *_: self._given_up)

    def begin(self) -> None:
        self._loop.run_in_executor(None, self._run)

    def give_up(self) -> None:
        """Have the thread end soon: what it hands over from now on is let go."""
        self._given_up = True
        while not self.blocks.empty():
            self.blocks.get_nowait()

    def _run(self) -> None:
        try:
            self._curl.perform()
            if rest := self._messages.take():
                self._hand_over(rest)
            failed = self._failure()
            if failed is None and self._messages.size:
                failed = EtcdError("other", "what etcd sent ends within a message")
        except pycurl.error as error:
            number = self._curl.getinfo(pycurl.OS_ERRNO)
            failed = error_from("UNAVAILABLE", f"{error.args[1]} {os.strerror(number) if number else ''}")
        except DecodeError as error:
            failed = EtcdError("other", "what etcd sent is no snapshot", detail=str(error))
        self._curl.close()
        self._hand_over(failed)

    def _hand_over(self, what: Block | EtcdError | None) -> None:
        """Wait until there is room for it."""

        async def put() -> None:
            if not self._given_up:
                await self.blocks.put(what)

        asyncio.run_coroutine_threadsafe(put(), self._loop).result()

    def _receive(self, piece: bytes) -> None:
        """The next bytes, 16 KiB at most (CURL_MAX_WRITE_SIZE)."""
        self._messages.add(piece)
        if self._messages.size >= BLOCK and (block := self._messages.take()):
            self._hand_over(block)

    def _note(self, line: bytes) -> None:
        """A line of the headers, or of those after the messages."""
        name, _, value = line.decode("latin-1").partition(":")
        self._headers[name.lower()] = value.strip()

    def _failure(self) -> EtcdError | None:
        """How the call ended, unless it ended well."""
        code = _CODES.get(self._headers.get("grpc-status", ""), "UNAVAILABLE")
        return None if code == "OK" else error_from(code, unquote(self._headers.get("grpc-message", "")))


def _request(endpoint: Endpoint) -> pycurl.Curl:
    curl = pycurl.Curl()
    curl.setopt(pycurl.NOSIGNAL, 1)  # it is used by a thread
    curl.setopt(pycurl.PROXY, "")  # the environment's proxy is not for pod addresses
    curl.setopt(pycurl.HTTPHEADER, ["content-type: application/grpc", "te: trailers"])
    curl.setopt(pycurl.POSTFIELDS, bytes(_PREFIX))  # a message without fields
    if endpoint.tls is None:
        curl.setopt(pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE)
        curl.setopt(pycurl.URL, f"http://{endpoint.address}{_PATH}")
        return curl
    host, _, port = endpoint.address.rpartition(":")
    curl.setopt(pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_2TLS)
    curl.setopt(pycurl.URL, f"https://{endpoint.server_name or host}:{port}{_PATH}")
    curl.setopt(pycurl.CONNECT_TO, [f"::{endpoint.address}"])
    curl.setopt(pycurl.CAINFO_BLOB, endpoint.tls.ca)
    curl.unsetopt(pycurl.CAPATH)  # nobody whom the system trusts besides
    if endpoint.tls.cert:
        curl.setopt(pycurl.SSLCERT_BLOB, endpoint.tls.cert)
        curl.setopt(pycurl.SSLKEY_BLOB, endpoint.tls.key)
    return curl
