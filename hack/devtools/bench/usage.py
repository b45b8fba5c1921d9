"""Compares the duration of `kubectl etcd usage`, including the start of its pod, with `etcdctl snapshot save`."""

import asyncio
import json
import re
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from devtools import environment, kube
from devtools.bench.backup import NAME, large_cluster, time_baseline_save
from devtools.bench.baseline import BENCH_TIMEOUT_SECONDS, NAMESPACE
from devtools.endpoints import Endpoints
from devtools.plugin import Plugin
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Endpoint, GuardedWrite
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL

#: With its page overhead, a key then takes a 500,000th of a GiB.
VALUE_BYTES, KEYS_PER_MIB = 1900, 489
_KEYS_PER_TRANSACTION = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Benchmark results. `save_floor_s` is the baseline, and `agent_rss_mib` is the peak memory of the pod."""

    bytes: int
    keys: int
    save_floor_s: float
    usage_s: float
    usage_ratio: float
    agent_rss_mib: int


def measure(cluster: kube.Cluster, *, mib: int) -> Report:
    """Write about `mib` MiB to one member, and measure it."""
    manifest = large_cluster(mib)
    manifest["spec"]["members"] = 1
    cluster.apply(manifest, namespace=NAMESPACE)
    cluster.wait_for_one(environment.is_available, "etcdclusters", NAMESPACE, NAME, timeout=BENCH_TIMEOUT_SECONDS)
    (endpoint,) = Endpoints(cluster=cluster, namespace=NAMESPACE, name=NAME).read().values()
    asyncio.run(_write_keys(endpoint, mib * KEYS_PER_MIB))
    with tempfile.TemporaryDirectory() as folder:
        save_seconds = time_baseline_save(endpoint, Path(folder) / "snapshot.db")
    with ThreadPoolExecutor(1) as thread:
        memory, started = thread.submit(_follow_peak_memory, cluster.clone()), time.monotonic()
        usage = json.loads(Plugin(cluster.kubeconfig, NAMESPACE).run("usage", NAME, "--output=json"))
        usage_seconds = time.monotonic() - started
    return Report(
        bytes=usage["sizeBytes"],
        keys=usage["keys"],
        save_floor_s=round(save_seconds, 2),
        usage_s=round(usage_seconds, 2),
        usage_ratio=round(usage_seconds / save_seconds, 2),
        agent_rss_mib=memory.result(),
    )


async def _write_keys(endpoint: Endpoint, count: int) -> None:
    async with EtcdClient(idle=60) as client:
        for start in range(0, count, _KEYS_PER_TRANSACTION):
            numbers = range(start, min(start + _KEYS_PER_TRANSACTION, count))
            keys = (f"/registry/pods/tenant-{number % 500}/worker-{number}".encode() for number in numbers)
            await client.write_guarded(
                endpoint, [GuardedWrite(key=key, value=bytes(VALUE_BYTES), mod_revision=0) for key in keys]
            )


def _follow_peak_memory(cluster: kube.Cluster) -> int:
    """Read the log while the pod runs, because the plugin deletes the pod at once."""
    pods = cluster.wait_for(
        lambda pods: any(pod["status"]["phase"] != "Pending" for pod in pods.values()),
        "pods",
        NAMESPACE,
        labels=f"{PURPOSE_LABEL}={Purpose.USAGE}",
        timeout=BENCH_TIMEOUT_SECONDS,
        what="the pod to start",
    )
    log = cluster.kubectl("logs", "--follow", "-n", NAMESPACE, *pods, timeout=BENCH_TIMEOUT_SECONDS)
    return int(re.findall(r"peak memory (\d+) MiB", log)[-1])
