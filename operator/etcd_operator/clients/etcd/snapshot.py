"""Streams a snapshot from an etcd member.

A snapshot arrives in 32 KiB messages. A worker thread joins them into blocks with gRPC's blocking API, so that the
event loop does not wake up for every message.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from typing import Any

import grpc
from aetcd import rpc

from etcd_operator.clients.etcd.client import open_channel, token_metadata
from etcd_operator.clients.etcd.limits import MAX_DATA_BYTES
from etcd_operator.core.etcd.errors import error_from
from etcd_operator.core.etcd.model import Endpoint

#: Large blocks amortize the cost of passing data between threads.
BLOCK_BYTES = 1024 * 1024

_STREAM_OPTIONS = (
    # A fixed flow control window limits the data that gRPC buffers for a slow consumer.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * BLOCK_BYTES),
    # Without this option, grpcio passes every message through a second Python thread.
    ("SingleThreadedUnaryStream", 1),
)

#: Snapshot data, and the number of database bytes that remain after it.
Block = tuple[bytes, int]


async def snapshot(endpoint: Endpoint, token: str = "") -> AsyncGenerator[Block, None]:
    """Yield the database in blocks of about `BLOCK_BYTES`, followed by its 32-byte checksum. Raises `EtcdError`.

    Read promptly: etcd preserves the state from the start of the call, so concurrent writes use additional space.
    The call has no deadline. Canceling a read or closing the generator ends the call.
    For an endpoint with a login, pass `EtcdClient.token`. etcd checks the token only at the start.
    """
    loop = asyncio.get_running_loop()
    with open_channel(endpoint, grpc, _STREAM_OPTIONS, max_bytes=MAX_DATA_BYTES) as channel:
        responses = rpc.MaintenanceStub(channel).Snapshot(rpc.SnapshotRequest(), metadata=token_metadata(token))
        next_block = loop.run_in_executor(None, _read_block, responses)
        try:
            while block := await next_block:
                next_block = loop.run_in_executor(None, _read_block, responses)
                yield block
        finally:
            next_block.cancel()
            responses.cancel()


def _read_block(responses: Iterator[Any]) -> Block | None:
    """Wait for the next block. Return None at the end of the stream. Raises `EtcdError`."""
    blobs: list[bytes] = []
    size = remaining = 0
    try:
        for response in responses:
            blobs.append(response.blob)
            size += len(blobs[-1])
            remaining = response.remaining_bytes
            if size >= BLOCK_BYTES:
                break
    except grpc.RpcError as error:
        raise error_from(error.code().name, error.details() or "") from None
    return (b"".join(blobs), remaining) if blobs else None
