"""Opens the HTTP session that the watches use."""

import asyncio
from typing import cast

import kopf

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.watches.feed import Feed
from etcd_operator.runtime.watches.workarounds import Activity, ListRecorder, open_session

NO_API = cast(Kube, None)


def new_feed(namespaces: tuple[str, ...], keys: list[Key]) -> Feed:
    return Feed(
        WatchCache(NO_API),
        namespaces,
        call_soon=asyncio.get_running_loop().call_soon,
        on_change=keys.append,
        on_list=lambda: None,
        on_status=lambda scope, status: None,
    )


async def open_watch_session() -> kopf.AiohttpSession:
    return await open_session(Activity(), ListRecorder((), new_feed((), [])), lambda verb, code: None)
