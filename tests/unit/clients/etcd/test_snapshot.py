"""Tests for reassembling snapshot messages from network chunks."""

from bisect import bisect_right
from itertools import accumulate, pairwise
from typing import Any

import pycurl
import pytest
from aetcd import rpc
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.clients.etcd import snapshot as streaming
from etcd_operator.clients.etcd.snapshot import MessageBuffer, snapshot
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint


def grpc_frame(blob: bytes, remaining: int) -> bytes:
    """Frame a message for gRPC: a one-byte compression flag, a four-byte length, and the payload."""
    message: bytes = rpc.SnapshotResponse(blob=blob, remaining_bytes=remaining).SerializeToString()
    return b"\0" + len(message).to_bytes(4, "big") + message


@given(blobs=st.lists(st.binary(max_size=300), min_size=1, max_size=8), data=st.data())
def test_only_complete_messages_are_returned_with_any_chunking(blobs: list[bytes], data: st.DataObject) -> None:
    whole = b"".join(blobs)
    stream = [
        grpc_frame(blob, len(whole) - passed) for blob, passed in zip(blobs, accumulate(map(len, blobs)), strict=True)
    ]
    ends = [0, *accumulate(map(len, stream))]
    end = data.draw(st.sampled_from(ends) | st.integers(0, ends[-1]), label="end")
    cuts = sorted(data.draw(st.lists(st.integers(0, end), max_size=12), label="cuts"))
    messages, got = MessageBuffer(), b""
    for begin, until in pairwise([0, *cuts, end]):
        messages.add(b"".join(stream)[begin:until])
        if block := messages.take():
            got += block[0]
            assert block[1] == len(whole) - len(got)
    complete = bisect_right(ends, end) - 1
    assert got == b"".join(blobs[:complete])
    assert messages.size == end - ends[complete]


class FakeCurl:
    """A fake libcurl handle that delivers the content and a successful gRPC status."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._options: dict[int, Any] = {}

    def setopt(self, option: int, value: Any) -> None:
        self._options[option] = value

    def perform(self) -> None:
        self._options[pycurl.WRITEFUNCTION](self._content)
        self._options[pycurl.HEADERFUNCTION](b"grpc-status: 0\r\n")

    def close(self) -> None:
        pass


async def test_truncated_message_fails_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = grpc_frame(b"first", 4) + grpc_frame(b"last", 0)
    monkeypatch.setattr(streaming, "_build_request", lambda _: FakeCurl(stream[:-1]))
    blocks = snapshot(Endpoint(address="127.0.0.1:1"))
    assert await anext(blocks) == (b"first", 4)
    with pytest.raises(EtcdError, match="ends within a message"):
        await anext(blocks)
