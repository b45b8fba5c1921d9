"""A paged read returns each key once and in order, and does not make etcd count the whole range for each page."""

import asyncio
import uuid
from bisect import bisect_left
from collections.abc import Iterable
from itertools import product
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import find_api_server_prefixes, read_pages
from etcd_operator.core.etcd.model import Endpoint, KeyValue, Page

KEYS = [bytes(key) for length in range(1, 5) for key in product(b"\0\1a\xfe\xff", repeat=length)]


class CountingEtcd:
    """Answers range requests, and adds up the keys that etcd would count for them."""

    def __init__(self, keys: Iterable[bytes]) -> None:
        self.keys = sorted(keys)
        self.counted = 0

    async def range(self, endpoint: Endpoint, start: bytes, end: bytes, *, limit: int, **_: object) -> Page:
        keys = self.keys[bisect_left(self.keys, start) : None if end == b"\0" else bisect_left(self.keys, end)]
        self.counted += len(keys)
        pairs = tuple(
            KeyValue(key=key, value=b"", lease=0, create_revision=2, mod_revision=2, version=1) for key in keys[:limit]
        )
        return Page(pairs=pairs, more=len(keys) > limit, revision=2, count=len(keys))

    async def read(self, start: bytes, end: bytes, max_keys: int) -> list[bytes]:
        pages = read_pages(cast(EtcdClient, self), Endpoint(address="etcd:2379"), start, end, max_keys=max_keys)
        return [pair.key async for page in pages for pair in page.pairs]


@given(step=st.integers(3, 20), start=st.sampled_from(KEYS), end=st.sampled_from([b"\0", b"\xfe", b"\xff\xffa"]))
def test_divided_range_has_the_same_keys(step: int, start: bytes, end: bytes) -> None:
    keys = KEYS[::step]
    expected = sorted(key for key in keys if start <= key and (end == b"\0" or key < end))
    assert asyncio.run(CountingEtcd(keys).read(start, end, max_keys=1)) == expected


@pytest.mark.parametrize(
    "pattern", ["/registry/pods/tenant-{tenant}/worker-{number}", "/sessions/{uid}", "{number:08}"]
)
async def test_etcd_counts_at_most_fifty_keys_for_each_key(pattern: str) -> None:
    etcd = CountingEtcd(
        pattern.format(tenant=number % 500, number=number, uid=uuid.uuid5(uuid.NAMESPACE_OID, str(number))).encode()
        for number in range(20_000)
    )
    assert await etcd.read(b"\0", b"\0", max_keys=8) == etcd.keys
    assert etcd.counted / len(etcd.keys) <= 50


@pytest.mark.parametrize("prefixes", [(), ("/registry",), ("/app-a", "/tenants/a", "/tenants/b", "/zone")])
def test_api_servers_are_found_among_other_keys(prefixes: tuple[str, ...]) -> None:
    objects = [f"kinds{number}/default/a" for number in range(100)] + ["namespaces/kube-system"]
    keys = [f"{prefix}/{name}" for prefix in prefixes for name in objects]
    keys += ["plain", "/a", "/app/namespaces/default", *(f"/app/sessions/{number}" for number in range(1000))]
    etcd = cast(EtcdClient, CountingEtcd(map(str.encode, keys)))
    assert asyncio.run(find_api_server_prefixes(etcd, Endpoint(address="etcd:2379"))) == prefixes
