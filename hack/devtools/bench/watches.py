"""Keeps etcd watches open, as a kube-apiserver does. They delay the graceful shutdown of a member."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import grpc
from aetcd import rpc

from etcd_operator.clients.etcd.client import open_channel
from etcd_operator.clients.etcd.limits import MAX_RESPONSE_BYTES
from etcd_operator.core.etcd.model import Endpoint

#: No client writes this key, so the watches add no load.
WATCHED_KEY = b"/registry/watched"
OPEN_TIMEOUT_SECONDS, REOPEN_DELAY_SECONDS = 30.0, 0.5


@contextmanager
def open_watches(endpoints: Sequence[Endpoint]) -> Iterator[None]:
    """Keep one watch on its own connection for each entry. A watch that ends is opened again.

    Raises:
        AssertionError: etcd did not confirm every watch in time.
    """
    stop = threading.Event()
    channels = [open_channel(endpoint, grpc, max_bytes=MAX_RESPONSE_BYTES) for endpoint in endpoints]
    confirmations = [threading.Event() for _ in channels]
    for channel, confirmed in zip(channels, confirmations, strict=True):
        threading.Thread(target=_keep_watching, args=(channel, confirmed, stop), daemon=True, name="watch").start()
    try:
        assert all(confirmed.wait(OPEN_TIMEOUT_SECONDS) for confirmed in confirmations), "a watch was not opened"
        yield
    finally:
        stop.set()
        for channel in channels:
            channel.close()


def _keep_watching(channel: Any, confirmed: threading.Event, stop: threading.Event) -> None:
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=WATCHED_KEY))
    while not stop.is_set():
        with suppress(grpc.RpcError, ValueError):  # gRPC raises ValueError for a closed channel.
            watch = channel.stream_stream(
                "/etcdserverpb.Watch/Watch",
                request_serializer=rpc.WatchRequest.SerializeToString,
                response_deserializer=rpc.WatchResponse.FromString,
            )
            for response in watch(iter([request])):
                if response.created and not response.canceled:
                    confirmed.set()
        stop.wait(REOPEN_DELAY_SECONDS)
