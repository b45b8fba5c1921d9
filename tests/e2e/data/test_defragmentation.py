"""Compaction and defragmentation keep a small, busy cluster below its quota."""

import asyncio

import pytest

from devtools.endpoints import Endpoints
from e2e.framework.cluster import Etcd, Manifest, is_true
from e2e.framework.writers import Writers
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.names import DEFRAGMENT

pytestmark = pytest.mark.slow

QUOTA_BYTES, VALUE_BYTES = 32 * 2**20, 30 * 1024
#: Each client overwrites one key. Together they write at most 2.3 MiB per second, so the history of two retention
#: periods takes less than half of the quota.
CLIENTS, WRITE_INTERVAL_SECONDS, RETENTION = 8, 0.1, "3s"
PUT_TIMEOUT_SECONDS = 60


async def put(client: EtcdClient, endpoint: Endpoint, key: str, value: bytes) -> None:
    """Write a key. Retry, because a defragmentation closes connections and transfers leadership."""
    async with asyncio.timeout(PUT_TIMEOUT_SECONDS):
        while True:
            try:
                await client.put(endpoint, key.encode(), value)
            except EtcdError as error:
                if error.kind == ErrorKind.NO_SPACE:
                    raise
                await asyncio.sleep(WRITE_INTERVAL_SECONDS)
            else:
                return


async def fragment(endpoint: Endpoint) -> None:
    """Grow the database files to just above 80% of the quota, then empty the keys."""
    async with EtcdClient(idle=60) as client:
        count = 0
        while (await client.status(endpoint, timeout=30)).db_size < 0.83 * QUOTA_BYTES:
            await put(client, endpoint, f"ballast/{count}", bytes(VALUE_BYTES))
            count += 1
        for number in range(count):
            await put(client, endpoint, f"ballast/{number}", b"")


async def overwrite(endpoint: Endpoint, total_bytes: int) -> None:
    """Write this many bytes to a few keys, and assert that each key has its last acknowledged value."""

    async def run_client(key: str) -> None:
        async with EtcdClient(idle=60) as client:
            for number in range(total_bytes // VALUE_BYTES // CLIENTS + 1):
                value = f"{number} ".encode().ljust(VALUE_BYTES)
                await asyncio.gather(put(client, endpoint, key, value), asyncio.sleep(WRITE_INTERVAL_SECONDS))
            assert await client.get(endpoint, key.encode(), timeout=30) == value

    await asyncio.gather(*(run_client(f"overwritten/{index}") for index in range(CLIENTS)))


def has_completed(status: Manifest) -> bool:
    run = status.get("defragmentation", {}).get("run", {})
    assert run.get("phase") != "Failed", run
    return bool(run.get("phase") == "Completed")


def test_ten_times_the_quota_is_written_without_an_alarm(etcd: Etcd) -> None:
    options = {"quotaBackendBytes": QUOTA_BYTES, "autoCompaction": {"retention": RETENTION}}
    etcd.create(options=options, proxy={"replicas": 1, "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}}})
    created = etcd.wait(lambda observed: is_true(observed, "Ready"), what="a ready proxy", timeout=120)
    (proxy,) = (
        Endpoints(cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name, application="etcd-proxy")
        .read()
        .values()
    )

    with Writers(
        cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name, application="etcd-proxy", interval_seconds=0.1
    ) as writers:
        asyncio.run(fragment(proxy))
        status = etcd.wait_status(has_completed, what="an automatic defragmentation", timeout=120)
        assert status["defragmentation"]["run"]["trigger"] == "NearQuota"

        asyncio.run(overwrite(proxy, QUOTA_BYTES))
        etcd.patch({"metadata": {"annotations": {DEFRAGMENT: "under-load"}}})
        asyncio.run(overwrite(proxy, 9 * QUOTA_BYTES))
        status = etcd.wait_status(
            lambda status: has_completed(status) and "acceptedRequest" in status["defragmentation"],
            what="the requested defragmentation",
        )

    assert len(writers.acknowledged) > 100
    assert not writers.find_lost_keys()
    assert ErrorKind.NO_SPACE not in writers.error_counts
    assert not etcd.event_reasons() & {"NoSpaceAlarm", "DisarmingAlarm", "DefragmentationFailed"}
    assert [member["id"] for member in status["members"]] == [member["id"] for member in created["status"]["members"]]
    for name in etcd.pods():
        assert etcd.metrics(name)["etcd_disk_backend_defrag_duration_seconds_count"] >= 2
    print(f"longest write gap through the proxy: {writers.longest_gap:.2f} s")
