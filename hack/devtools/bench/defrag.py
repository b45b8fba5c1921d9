"""Measures how long a defragmentation stalls clients.

One client writes through each proxy, and one directly to each member. Every member is defragmented in turn, so each
proxied client has to move to another member. The direct clients are the baseline: they wait for their member.
"""

import asyncio
import time
from dataclasses import dataclass

from devtools import kube
from devtools.bench.backup import write_objects
from devtools.bench.baseline import BENCH_TIMEOUT_SECONDS, NAMESPACE, etcd_cluster
from devtools.endpoints import Endpoints
from devtools.writers import Writers
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.names import DEFRAGMENT

NAME = "defragmented"
#: Pause before each round, and after the last one, so that every gap ends with an acknowledged write.
SETTLE_SECONDS = 3.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Benchmark results. The gaps are the longest times in seconds that any one client had no acknowledged write.

    `defrag_s` is the longest time from a request until all members had finished. `failed` counts the proxied writes
    that were interrupted or timed out.
    """

    db_bytes: int
    defrag_s: float
    write_gap_s: float
    direct_write_gap_s: float
    acknowledged: int
    failed: int
    lost: int


def measure(cluster: kube.Cluster, *, mib: int, rounds: int) -> Report:
    """Write `mib` MiB, then request `rounds` defragmentations under write load. Their time depends on the live data."""
    manifest = etcd_cluster(NAME)
    manifest["spec"]["storage"]["size"] = f"{4 * mib + 1024}Mi"
    manifest["spec"]["options"] = {"quotaBackendBytes": f"{2 * mib + 256}Mi"}
    cluster.apply(manifest, namespace=NAMESPACE)
    cluster.wait_for_one(
        lambda etcd: kube.is_true(etcd, "Ready"), "etcdclusters", NAMESPACE, NAME, timeout=BENCH_TIMEOUT_SECONDS
    )
    members = Endpoints(cluster=cluster, namespace=NAMESPACE, name=NAME).read()
    asyncio.run(write_objects(list(members.values()), mib))
    with (
        Writers(cluster=cluster, namespace=NAMESPACE, name=NAME, application="etcd-proxy") as proxied,
        Writers(cluster=cluster, namespace=NAMESPACE, name=NAME) as direct,
    ):
        durations = []
        for number in range(1, rounds + 1):
            time.sleep(SETTLE_SECONDS)
            durations.append(_time_defragmentation(cluster, f"round-{number}"))
            print(f"round {number}  {durations[-1]:6.2f} s", flush=True)
        time.sleep(SETTLE_SECONDS)
    return Report(
        db_bytes=asyncio.run(_database_bytes(next(iter(members.values())))),
        defrag_s=round(max(durations), 2),
        write_gap_s=round(max(proxied.longest_gap, *proxied.longest_gaps.values()), 2),
        direct_write_gap_s=round(max(direct.longest_gaps.values()), 2),
        acknowledged=len(proxied.acknowledged) + len(direct.acknowledged),
        failed=sum(proxied.error_counts.values()),
        lost=len(proxied.find_lost_keys()) + len(direct.find_lost_keys()),
    )


def _time_defragmentation(cluster: kube.Cluster, request: str) -> float:
    def has_completed(etcd: kube.Manifest) -> bool:
        status = etcd["status"].get("defragmentation", {})
        if status.get("acceptedRequest") != request:
            return False
        assert status["run"]["phase"] in ("Running", "Completed"), status["run"]["message"]
        return bool(status["run"]["phase"] == "Completed")

    started = time.monotonic()
    cluster.kubectl("-n", NAMESPACE, "annotate", "--overwrite", f"etcd/{NAME}", f"{DEFRAGMENT}={request}")
    cluster.wait_for_one(
        has_completed, "etcdclusters", NAMESPACE, NAME, timeout=BENCH_TIMEOUT_SECONDS, what="the defragmentation"
    )
    return time.monotonic() - started


async def _database_bytes(member: Endpoint) -> int:
    async with EtcdClient() as client:
        return (await client.status(member)).db_size
