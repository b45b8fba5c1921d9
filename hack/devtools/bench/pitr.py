"""Measures continuous backup: its cost for clients, the speed and accuracy of replays, and the loss in a disaster.

The baseline for the put rate is the same cluster before its recorder starts. The disaster stops the store first, so
that a pod cannot save anything while it is deleted. It happens just before the next segment is due.
"""

import asyncio
import os
import random
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from dataclasses import dataclass
from pathlib import Path

import grpc.aio
from aetcd import rpc

from devtools import environment, kube
from devtools.bench.backup import s3_store
from devtools.bench.baseline import BENCH_TIMEOUT_SECONDS, NAMESPACE, etcd_cluster
from devtools.endpoints import Endpoints
from devtools.s3_server import BUCKET, S3Server
from etcd_operator.agent.backup.compare import wait_until_serving
from etcd_operator.agent.continuous.merging import MergeTarget
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.store.folder import Folder
from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.continuous import Continuous
from etcd_operator.api.store import Store
from etcd_operator.clients.etcd.client import EtcdClient, open_channel
from etcd_operator.clients.etcd.keyspace import read_pages
from etcd_operator.core.backup.scratch_etcd import SCRATCH_FOLDER, with_scratch_folder
from etcd_operator.core.backup.store_access import StoreAccess, with_revision
from etcd_operator.core.backup.store_pod import STORE_CONTAINER, StoreTask, store_container
from etcd_operator.core.continuous.replay_pod import replay_memory_limit
from etcd_operator.core.continuous.segments import Recording, segment_folder
from etcd_operator.core.etcd.model import Endpoint, KeyValue
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.helper.status import helper_status
from etcd_operator.core.kube.names import PURPOSE_LABEL
from etcd_operator.core.kube.views import Pod
from localcluster import versions
from localcluster.build.artifacts import ensure_etcd_programs
from localcluster.progress import Progress

NAME = "recorded"
VALUE_BYTES, KEYS, CLIENTS = 1024, 2000, 8
LOAD_SECONDS = 20.0
#: The revisions of deletions, transactions and leases, among which the targets for `mismatches` are chosen.
MIXED_REVISIONS = 1000
#: The local etcd that reads the result of a replay.
_READER_ADDRESS, _READER_PEER_URL = "127.0.0.1:23790", "http://127.0.0.1:23800"


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Benchmark results. The rates are per second.

    `rpo_s` is the age of the oldest acknowledged write that the disaster lost. `mismatches` counts the targets whose
    result differs from the source in any key, value, revision or lease. `replay_rate` covers a staging pod's
    whole merge: reading the base, downloading the segments twice, and writing the snapshot with its checksum.
    """

    put_rate: float
    put_rate_with_recorder: float
    sequential_put_rate: float
    replay_rate: float
    targets: int
    rpo_s: float
    mismatches: int
    put_ratio: float
    replay_ratio: float
    recorder_rss_mib: int


def measure(cluster: kube.Cluster, *, targets: int) -> Report:
    """Run all measurements on one cluster, and compare `targets` random revisions."""
    cluster.apply(etcd_cluster(NAME), namespace=NAMESPACE)
    source = cluster.wait_for_one(
        environment.is_available, "etcdclusters", NAMESPACE, NAME, timeout=BENCH_TIMEOUT_SECONDS
    )
    endpoint = next(iter(Endpoints(cluster=cluster, namespace=NAMESPACE, name=NAME).read().values()))
    sequential_rate = len(asyncio.run(_put_for(endpoint, LOAD_SECONDS / 2, clients=1))) / (LOAD_SECONDS / 2)
    rate = len(asyncio.run(_put_for(endpoint, LOAD_SECONDS))) / LOAD_SECONDS
    with tempfile.TemporaryDirectory() as folder, s3_store(cluster, Path(folder) / "s3") as (server, store):
        base = _start_recording(cluster, store)
        mixed = asyncio.run(_write_mixed(endpoint))
        acknowledged = asyncio.run(_put_for(endpoint, LOAD_SECONDS))
        _wait_for_segment(server, max(acknowledged))
        replays = _Replays(cluster, EtcdCluster.model_validate(source), Store.model_validate(store), base)
        _, replay_rate = replays.run(max(acknowledged))
        mismatches = sum(
            _read_replay(server, base, revision)
            != (replays.run(revision)[0], asyncio.run(_read_all(endpoint, revision)))
            for revision in random.Random(0).sample(mixed, targets)
        )
        memory = _recorder_memory(cluster)
        rpo_seconds = _measure_disaster(cluster, endpoint, server, store)
    return Report(
        put_rate=round(rate),
        put_rate_with_recorder=round(len(acknowledged) / LOAD_SECONDS),
        sequential_put_rate=round(sequential_rate),
        replay_rate=round(replay_rate),
        targets=targets,
        rpo_s=round(rpo_seconds, 1),
        mismatches=mismatches,
        put_ratio=round(len(acknowledged) / LOAD_SECONDS / rate, 2),
        replay_ratio=round(replay_rate / sequential_rate, 2),
        recorder_rss_mib=memory,
    )


async def _put_for(endpoint: Endpoint, seconds: float, clients: int = CLIENTS) -> dict[int, float]:
    """Write as fast as possible. Return the monotonic time at which each revision was acknowledged."""
    deadline, acknowledged = time.monotonic() + seconds, {}

    async def write(client: EtcdClient) -> None:
        while time.monotonic() < deadline:
            revision = await client.put(
                endpoint, b"load/%d" % random.randrange(KEYS), os.urandom(VALUE_BYTES), timeout=30
            )
            acknowledged[revision] = time.monotonic()

    async with EtcdClient() as client:
        await asyncio.gather(*(write(client) for _ in range(clients)))
    return acknowledged


async def _write_mixed(endpoint: Endpoint) -> range:
    """Write transactions, range deletions and keys with leases that end. Return their revisions."""
    source, revisions = random.Random(0), []
    async with open_channel(endpoint, grpc.aio, max_bytes=2**20) as channel:
        keys, leases = rpc.KVStub(channel), rpc.LeaseStub(channel)
        lease = 0
        for number in range(MIXED_REVISIONS):
            if number % 50 == 0:
                if lease and source.random() < 0.5:
                    await leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
                lease = (await leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600))).ID
            names = [b"mixed/%d/%d" % divmod(index, 10) for index in source.sample(range(100), 3)]
            puts = [
                rpc.PutRequest(key=name, value=source.randbytes(100), lease=source.choice([0, lease])) for name in names
            ]
            operations = [rpc.RequestOp(request_put=put) for put in puts]
            if source.random() < 0.1:
                deletion = rpc.DeleteRangeRequest(key=names[0][:-1], range_end=names[0][:-1] + b"\xff")
                operations = [rpc.RequestOp(request_delete_range=deletion)]
            revisions.append((await keys.Txn(rpc.TxnRequest(success=operations))).header.revision)
    return range(revisions[0], revisions[-1] + 1)


def _start_recording(cluster: kube.Cluster, store: kube.Manifest) -> str:
    """Return the name of the first base."""
    spec = {"clusterRef": {"name": NAME}, "schedule": "@yearly", "store": store, "continuous": {"enabled": True}}
    head = {"apiVersion": API_VERSION, "kind": "EtcdBackupSchedule"}
    cluster.apply({**head, "metadata": {"name": NAME}, "spec": spec}, namespace=NAMESPACE)
    cluster.kubectl("wait", "-n", NAMESPACE, f"etcdbackupschedule/{NAME}", "--for=condition=Ready", "--timeout=2m")
    (backup,) = cluster.list("etcdbackups", NAMESPACE)
    return str(backup["metadata"]["name"])


def _stored_revision(server: S3Server) -> int:
    files = (server.data / BUCKET / segment_folder(NAME)).iterdir()
    return max(span.last_revision for span in Recording().with_files(path.name for path in files).spans)


def _wait_for_segment(server: S3Server, revision: int) -> None:
    deadline = time.monotonic() + BENCH_TIMEOUT_SECONDS
    while _stored_revision(server) < revision:
        assert time.monotonic() < deadline, f"revision {revision} was not recorded"
        time.sleep(0.1)


@dataclass(frozen=True, kw_only=True, slots=True)
class _ReplayPod(StoreTask):
    """Runs the first container of a staging pod, with an empty directory in place of a member's volume."""

    revision: int
    cluster: EtcdClusterSpec
    arguments: tuple[str, ...] = ("stage-fetch", SCRATCH_FOLDER, "replayed")

    def build_containers(self, access: StoreAccess, image: str) -> tuple[StoreAccess, list[kube.Manifest]]:
        access = with_scratch_folder(with_revision(access, self.revision))
        container = store_container(access, image, STORE_CONTAINER, *self.arguments)
        container["resources"]["limits"]["memory"] = replay_memory_limit(self.cluster)
        return access, [container]


@dataclass(frozen=True, slots=True)
class _Replays:
    """Replays in a pod, without restoring the result."""

    cluster: kube.Cluster
    source: EtcdCluster
    store: Store
    base: str

    def run(self, revision: int) -> tuple[str, float]:
        """Return the digest of the result, and the revisions per second.

        The time is from the pod's log, because its status has only whole seconds.
        """
        spec, name = self.source.spec, f"replay-{revision}"
        task = _ReplayPod(
            name=name,
            store=self.store,
            backup=self.base,
            settings=helper_settings(spec),
            network=None,
            revision=revision,
            cluster=spec,
        )
        assert self.source.status.helpers is not None
        self.cluster.apply(task.build_pod(self.source.status.helpers.image, {}), namespace=NAMESPACE)
        finished = self.cluster.wait_for_one(
            lambda raw: Pod(raw).is_finished, "pods", NAMESPACE, name, timeout=BENCH_TIMEOUT_SECONDS
        )
        status, log = helper_status(Pod(finished)), self.cluster.kubectl("logs", "-n", NAMESPACE, name)
        assert isinstance(status, Succeeded), status
        match = re.search(r"Replayed (\d+) revisions in ([\d.]+) s", log)
        assert match, log
        self.cluster.delete("pods", NAMESPACE, name)
        return status.result["snapshot_sha256"], int(match[1]) / float(match[2])


def _read_replay(server: S3Server, base: str, revision: int) -> tuple[str, tuple[int, list[KeyValue]]]:
    """Repeat a replay here. Return its digest, and the revision and keys that a local etcd serves from it."""
    programs = ensure_etcd_programs(versions.ETCD, Progress())
    with tempfile.TemporaryDirectory() as folder:
        snapshot = Path(folder) / "snapshot.db"
        with redirect_stdout(None):
            result = asyncio.run(
                fetch(Folder(server.data / BUCKET), base, snapshot, target=MergeTarget(revision=revision))
            )
        member = [f"--data-dir={folder}/data", f"--initial-cluster=default={_READER_PEER_URL}"]
        member.append(f"--initial-advertise-peer-urls={_READER_PEER_URL}")
        subprocess.run(
            [programs / "etcdutl", "snapshot", "restore", snapshot, *member], check=True, capture_output=True
        )
        urls = [f"--{flag}-client-urls=http://{_READER_ADDRESS}" for flag in ("listen", "advertise")]
        command = [
            str(programs / "etcd"),
            *member,
            *urls,
            f"--listen-peer-urls={_READER_PEER_URL}",
            "--log-level=fatal",
        ]
        with subprocess.Popen(command) as process:
            try:
                return result["snapshot_sha256"], asyncio.run(_read_all(Endpoint(address=_READER_ADDRESS), 0))
            finally:
                process.kill()


async def _read_all(endpoint: Endpoint, revision: int) -> tuple[int, list[KeyValue]]:
    async with EtcdClient() as client:
        await wait_until_serving(client, endpoint, BENCH_TIMEOUT_SECONDS)
        revision = revision or (await client.status(endpoint)).revision
        pages = read_pages(client, endpoint, b"\0", b"\0", revision=revision)
        return revision, [pair async for page in pages for pair in page.pairs]


def _recorder_memory(cluster: kube.Cluster) -> int:
    program = "print(open('/proc/1/status').read())"
    status = cluster.kubectl("exec", "-n", NAMESPACE, f"deployment/{NAME}-recorder", "--", "python3", "-c", program)
    match = re.search(r"VmHWM:\s+(\d+) kB", status)
    assert match, status
    return int(match[1]) >> 10


def _measure_disaster(cluster: kube.Cluster, endpoint: Endpoint, server: S3Server, store: kube.Manifest) -> float:
    """Destroy everything under load, restore from the store, and return the age of the oldest lost write."""
    interval_seconds = Continuous().interval.total_seconds()
    with ThreadPoolExecutor(1) as thread:
        load = thread.submit(asyncio.run, _put_for(endpoint, 2.5 * interval_seconds, clients=1))
        _wait_for_segment(server, _stored_revision(server) + 1)
        time.sleep(interval_seconds - 0.5)
        server.stop()
        destroyed_at = time.monotonic()
        acknowledged = load.result()
    for plural, name in (("etcdbackupschedules", NAME), ("etcdclusters", NAME)):
        cluster.delete(plural, NAMESPACE, name)
    cluster.wait_for(
        lambda pods: not pods, "pods", NAMESPACE, labels=f"{PURPOSE_LABEL}={Purpose.RECORDER}", what="no recorder"
    )
    server.start()
    target = {"apiVersion": API_VERSION, "kind": "EtcdCluster", "metadata": {"name": "recovered"}}
    cluster.apply({**target, "spec": {"members": 1}}, namespace=NAMESPACE)
    head = {"apiVersion": API_VERSION, "kind": "EtcdRestore", "metadata": {"name": NAME}}
    spec = {"clusterRef": {"name": "recovered"}, "from": {"store": store}, "safetySnapshot": False}
    cluster.apply({**head, "spec": spec}, namespace=NAMESPACE)
    status = cluster.wait_for_one(
        lambda raw: raw.get("status", {}).get("phase") in ("Completed", "Failed"),
        "etcdrestores",
        NAMESPACE,
        NAME,
        timeout=BENCH_TIMEOUT_SECONDS,
    )["status"]
    assert status["phase"] == "Completed", status
    return destroyed_at - min(at for revision, at in acknowledged.items() if revision > status["source"]["revision"])
