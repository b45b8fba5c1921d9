"""Compares the keys that two etcd clusters store under a prefix, reading each in pages at a fixed revision."""

import asyncio
import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.apiserver.arguments import normal_prefix
from etcd_operator.core.etcd.comparison import Comparison, Content
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity, bracketed, hex_id

#: A Kubernetes object has a few kilobytes, and a response is limited to 16 MiB.
PAGE = 200
_NO_ANSWER = frozenset({"timeout", "refused", "unreachable", "tls", "unavailable"})


@dataclass(frozen=True, kw_only=True, slots=True)
class Side:
    """An API server's etcd configuration: --etcd-servers, client certificate and key prefix.

    `tls` is None if no server uses TLS.
    """

    servers: tuple[str, ...]
    tls: TLSIdentity | None
    prefix: str

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """The parsed `servers`. Raises `EtcdError` if an address is invalid."""
        return tuple(endpoint_of(server, self.tls) for server in self.servers)


def endpoint_of(server: str, identity: TLSIdentity | None) -> Endpoint:
    """Parse an --etcd-servers entry such as https://a.b.svc:2379. Raises `EtcdError` if it is invalid."""
    try:
        parts = urlsplit(server if "://" in server else f"http://{server}")
        host, port = parts.hostname, parts.port or 2379
    except ValueError:
        host = None
    if not host:
        raise EtcdError("unreachable", f"{server} is no address")
    return Endpoint(address=f"{bracketed(host)}:{port}", tls=identity if parts.scheme == "https" else None)


async def answers(etcd: EtcdClient, config: Side) -> dict[str, str]:
    """Try a read under the prefix on every server. Map each server to its error message, or to "" on success."""

    async def query(server: str) -> str:
        try:
            await etcd.get(endpoint_of(server, config.tls), f"{config.prefix}/".encode())
        except EtcdError as error:
            return error.message
        return ""

    errors = await asyncio.gather(*(query(server) for server in config.servers))
    return dict(zip(config.servers, errors, strict=True))


async def cluster_ids(etcd: EtcdClient, config: Side) -> tuple[dict[str, str], dict[str, str]]:
    """Return two maps keyed by server: the hexadecimal cluster IDs, and the error messages of servers that failed."""
    ids: dict[str, str] = {}
    errors: dict[str, str] = {}

    async def query(server: str) -> None:
        try:
            ids[server] = hex_id((await etcd.status(endpoint_of(server, config.tls))).cluster_id)
        except EtcdError as error:
            errors[server] = error.message

    await asyncio.gather(*(query(server) for server in config.servers))
    return ids, errors


async def compare(etcd: EtcdClient, *, present: Side, wanted: Side, longest: float) -> Comparison:
    """Compare the keys in the current and desired clusters. The timeout, in seconds, covers reading both."""
    servers = ",".join(present.servers)
    try:
        old, new = present.endpoints, wanted.endpoints
        same = await is_one_etcd(etcd, present, wanted)
        if same and normal_prefix(present.prefix) == normal_prefix(wanted.prefix):
            return Comparison(servers=servers, same_etcd=True)
        async with asyncio.timeout(longest):
            _, desired_content = await first_content(etcd, new, wanted.prefix)
            endpoint, before = await first_content(etcd, old, present.prefix)
            is_changing = await revision(etcd, endpoint) != before.revision
        return Comparison(servers=servers, before=before, wanted=desired_content, moving=is_changing)
    except TimeoutError:
        return Comparison(servers=servers, problem=f"reading it takes longer than {longest:.0f} s")
    except EtcdError as error:
        return Comparison(servers=servers, problem=error.message)


async def is_one_etcd(etcd: EtcdClient, *configs: Side) -> bool:
    """Return whether all responding servers report the same cluster ID.

    Every server is checked, because another cluster may have taken over an address. Raises `EtcdError` if a
    configuration has no responding server.
    """
    distinct_ids: set[str] = set()
    for ids, errors in await asyncio.gather(*(cluster_ids(etcd, config) for config in configs)):
        if not ids:
            raise EtcdError("unreachable", next(iter(errors.values()), "no address is given"))
        distinct_ids |= set(ids.values())
    return len(distinct_ids) == 1


async def content(etcd: EtcdClient, endpoint: Endpoint, prefix: str) -> Content:
    """Count and hash the keys under `prefix`. Raises `EtcdError`.

    Keys with a lease, such as Events and `masterleases`, are skipped. They expire at different times in each cluster.
    """
    start = f"{prefix.rstrip('/')}/".encode()
    end = start[:-1] + bytes([start[-1] + 1])
    digest, keys, revision, cursor, limit = hashlib.sha256(), 0, 0, start, PAGE
    while True:
        try:
            page = await etcd.range(endpoint, cursor, end, limit=limit, revision=revision)
        except EtcdError as error:
            if limit == 1 or error.kind in _NO_ANSWER:
                raise
            limit = max(1, limit // 8)  # The response may have been too large.
            continue
        revision = revision or page.revision
        for pair in page.pairs:
            if pair.lease:
                continue
            keys += 1
            for part in (pair.key.removeprefix(start), pair.value):
                digest.update(len(part).to_bytes(8) + part)
        if not page.more:
            return Content(keys=keys, revision=revision, digest=digest.hexdigest())
        cursor = page.pairs[-1].key + b"\0"


async def first_content(etcd: EtcdClient, endpoints: Sequence[Endpoint], prefix: str) -> tuple[Endpoint, Content]:
    """Return the first endpoint that can be read, with its keyspace digest. Raises the last `EtcdError` if all fail."""
    failure = EtcdError("unreachable", "no address is given")
    for endpoint in endpoints:
        try:
            return endpoint, await content(etcd, endpoint, prefix)
        except EtcdError as error:
            failure = error
    raise failure


async def revision(etcd: EtcdClient, endpoint: Endpoint) -> int:
    """Return the current revision of the whole store. Raises `EtcdError`."""
    return (await etcd.range(endpoint, b"/", b"0", limit=1)).revision
