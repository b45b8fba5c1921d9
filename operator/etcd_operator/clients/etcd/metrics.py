"""Reads a few values from the members' Prometheus metrics. etcd's gRPC API does not report the latency of its disk.

The metrics port has no TLS, and its response is about 200 KB. A complete parser would take longer than a reconcile.
"""

import asyncio
import re
from collections.abc import Mapping

import aiohttp

from etcd_operator.clients.http import read_body
from etcd_operator.core.etcd.model import MemberMetrics, Timings

METRICS_TIMEOUT_SECONDS = 1.5
#: With `metrics: extensive`, the response has a histogram for each gRPC method.
MAX_METRICS_BYTES = 4 * 1024 * 1024
#: The pattern admits only finite numbers that are not negative.
_NUMBER = rb"(\d{1,20}(?:\.\d{1,30})?(?:e[+-]\d\d)?)\n"
_RECEIVING_SNAPSHOT = re.compile(rb'\netcd_network_snapshot_receive_inflights_total\{From="[0-9a-f]{1,16}"\} [1-9]')


async def read_metrics(addresses: Mapping[str, str]) -> dict[str, MemberMetrics]:
    """Read the metrics at each `host:port`, and return them under the same key. Members that fail are omitted."""
    async with aiohttp.ClientSession(
        headers={"Accept-Encoding": "identity"}, auto_decompress=False, cookie_jar=aiohttp.DummyCookieJar()
    ) as session:
        results = await asyncio.gather(*(_read(session, address) for address in addresses.values()))
    return {name: metrics for name, metrics in zip(addresses, results, strict=True) if metrics}


async def _read(session: aiohttp.ClientSession, address: str) -> MemberMetrics | None:
    try:
        async with (
            asyncio.timeout(METRICS_TIMEOUT_SECONDS),
            session.get(f"http://{address}/metrics", allow_redirects=False, raise_for_status=True) as response,
        ):
            return parse_metrics(await read_body(response, MAX_METRICS_BYTES))
    except (aiohttp.ClientError, TimeoutError, ValueError):
        return None


def parse_metrics(text: bytes) -> MemberMetrics:
    """Extract the values from Prometheus' text format. Raises ValueError if a required one is missing."""
    received = re.search(rb"\nprocess_network_receive_bytes_total " + _NUMBER, text)
    return MemberMetrics(
        member_id=int(_find(rb'\netcd_server_id\{server_id="([0-9a-f]{1,16})"', text), 16),
        has_leader=_number(b"etcd_server_has_leader", text) > 0,
        log_syncs=_timings(b"etcd_disk_wal_fsync_duration_seconds", text),
        database_commits=_timings(b"etcd_disk_backend_commit_duration_seconds", text),
        applied_index=int(_number(b"etcd_server_proposals_applied_total", text)),
        is_receiving_snapshot=_RECEIVING_SNAPSHOT.search(text) is not None,
        is_applying_snapshot=b"\netcd_server_snapshot_apply_in_progress_total 1\n" in text,
        network_received_bytes=int(float(received[1])) if received else None,
    )


def _timings(histogram: bytes, text: bytes) -> Timings:
    return Timings(count=_number(histogram + b"_count", text), seconds=_number(histogram + b"_sum", text))


def _number(name: bytes, text: bytes) -> float:
    return float(_find(rb"\n" + name + b" " + _NUMBER, text))


def _find(pattern: bytes, text: bytes) -> bytes:
    match = re.search(pattern, text)
    if match is None:
        raise ValueError(f"no metric matches {pattern!r}")
    return match[1]
