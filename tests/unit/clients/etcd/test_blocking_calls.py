"""A thread reads a gRPC stream for the event loop, with bounded memory, and ends with its call."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from typing import Any

import grpc
import pytest

from etcd_operator.clients.etcd.blocking_calls import StreamReader, call_open_ended, result_of

MIB = 2**20


def count(request: bytes, context: Any) -> Iterator[bytes]:
    yield from (b"%d" % number for number in range(100))
    if request == b"fail":
        context.abort(grpc.StatusCode.UNAVAILABLE, "no leader")


def flood(*_: Any) -> Iterator[bytes]:
    while True:
        yield bytes(MIB)


def hang(_: bytes, context: Any) -> Iterator[bytes]:
    has_ended = threading.Event()
    if context.add_callback(has_ended.set):
        yield b"first"
        has_ended.wait()


def echo(requests: Iterator[bytes], _: Any) -> Iterator[bytes]:
    yield from requests


@pytest.fixture
def channel() -> Iterator[Any]:
    methods = {function.__name__: grpc.unary_stream_rpc_method_handler(function) for function in (count, flood, hang)}
    methods["echo"] = grpc.stream_stream_rpc_method_handler(echo)
    server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("test", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as opened:
        yield opened
    server.stop(0).wait()


def reading_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name.endswith("(_read)")]


@pytest.mark.parametrize("request_text", [b"end", b"fail"])
async def test_all_messages_arrive_in_order_before_the_end_or_the_error(channel: Any, request_text: bytes) -> None:
    messages, code = list[bytes](), None
    try:
        async for message in StreamReader(channel.unary_stream("/test/count")(request_text)).messages():
            messages.append(message)
    except grpc.RpcError as error:
        code = error.code()
    assert messages == [b"%d" % number for number in range(100)]
    assert code == (grpc.StatusCode.UNAVAILABLE if request_text == b"fail" else None)


@pytest.mark.parametrize("method", ["flood", "hang"])
async def test_thread_reads_a_limited_amount_ahead_and_ends_with_the_channel(channel: Any, method: str) -> None:
    reader = StreamReader(call_open_ended(channel.stream_stream(f"/test/{method}"), b""))
    async with aclosing(reader.messages()) as messages:
        await anext(messages)
        threads = reading_threads()
        await asyncio.sleep(0.2)
        assert sum(map(len, reader._messages)) <= 5 * MIB
    channel.close()
    assert threads
    for thread in threads:
        await asyncio.to_thread(thread.join, 10)
        assert not thread.is_alive()


async def test_canceled_task_cancels_its_call(channel: Any) -> None:
    call = channel.unary_unary("/test/hang").future(b"")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(result_of(call), 0.05)
    assert call.cancelled()


@pytest.mark.merge
async def test_open_ended_stream_does_not_end_its_requests(channel: Any) -> None:
    messages = StreamReader(call_open_ended(channel.stream_stream("/test/echo"), b"first", timeout=0.5)).messages()
    assert await anext(messages) == b"first"
    with pytest.raises(grpc.RpcError, match="DEADLINE_EXCEEDED"):
        await anext(messages)
