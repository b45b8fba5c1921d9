"""What a backup and a restore take, beside etcd's own programs on the same data, and what clients notice of a backup.

The data is what a kube-apiserver keeps: some tens of thousands of objects, alike and not the same. The floors are
`etcdctl snapshot save` to this machine's disk, while the same clients write, and `etcdutl snapshot restore` once, and
the start of three golden pods. Members share this machine: how much of a difference is due to that, etcd's own programs
tell, by what clients notice of that save, and by three such restores side by side.
"""

import asyncio
import json
import os
import random
import re
import shutil
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from devtools import environment, kube
from devtools.bench.baseline import NAMESPACE, PATIENCE, etcd_cluster
from devtools.endpoints import Endpoints
from devtools.s3_server import BUCKET, S3Server
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Endpoint
from localcluster import versions
from localcluster.addresses import HOST
from localcluster.build.artifacts import ensure_etcd_programs
from localcluster.progress import Progress

NAME = "saved"
MIB = 1024 * 1024
#: Bytes of one object, about; and clients that write them side by side.
OBJECT, CLIENTS = 8 * 1024, 24
#: Seconds between two puts whose answers are timed, and for how long they are before the backup.
PACE, BEFORE = 0.01, 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Rates are MiB of the snapshot a second; `agent_rss_mib` is the most that the program which saves ever had.

    restore_floor_of_three_s: with three bare restores side by side instead of one.
    """

    bytes: int
    stored_bytes: int
    save_floor_mib_s: float
    backup_mib_s: float
    backup_ratio: float
    agent_rss_mib: int
    restore_floor_s: float
    restore_s: float
    restore_ratio: float
    restore_floor_of_three_s: float
    put_p50_ratio_during_backup: float
    put_p50_ratio_during_save_floor: float


def measure(cluster: kube.Cluster, *, mib: int, start: Callable[[], float]) -> Report:
    """Fill an EtcdCluster, save and restore it both ways; `start` times the start of three golden pods."""
    pods = start()
    cluster.apply(_manifest(mib), namespace=NAMESPACE)
    cluster.wait_for_one(environment.is_available, "etcdclusters", NAMESPACE, NAME, timeout=PATIENCE)
    endpoints = Endpoints(cluster=cluster, namespace=NAMESPACE, name=NAME).read()
    asyncio.run(_fill(list(endpoints.values()), mib))
    with tempfile.TemporaryDirectory() as folder, _s3(cluster, Path(folder) / "s3") as store:
        snapshot = Path(folder) / "snapshot.db"
        with Puts(endpoints=list(endpoints.values())) as puts:
            time.sleep(BEFORE)
            puts.phase = "save"
            saving = _save(next(iter(endpoints.values())), snapshot)
            puts.phase = "between"
            time.sleep(BEFORE)
            puts.phase = "backup"
            took, told = _back_up(cluster, store)
            puts.phase = "after"
        size, restoring, together = snapshot.stat().st_size, _restore(snapshot, 1), _restore(snapshot, 3)
        snapshot.unlink()
        memory = _peak_memory(cluster)
        restored = _bring_back(cluster)
    return Report(
        bytes=size,
        stored_bytes=told["storedBytes"],
        save_floor_mib_s=round(size / MIB / saving, 1),
        backup_mib_s=round(size / MIB / took, 1),
        backup_ratio=round(saving / took, 2),
        agent_rss_mib=memory,
        restore_floor_s=round(restoring + pods, 2),
        restore_s=round(restored, 2),
        restore_ratio=round(restored / (restoring + pods), 2),
        restore_floor_of_three_s=round(together + pods, 2),
        put_p50_ratio_during_backup=round(puts.median("backup") / puts.median("before"), 2),
        put_p50_ratio_during_save_floor=round(puts.median("save") / puts.median("before"), 2),
    )


def _manifest(mib: int) -> kube.Manifest:
    """With room for the data, and for what is restored beside it."""
    manifest = etcd_cluster(NAME)
    manifest["spec"]["storage"]["size"] = f"{6 * mib + 1024}Mi"
    manifest["spec"]["options"] = {"quotaBackendBytes": f"{3 * mib + 512}Mi"}
    return manifest


async def _fill(endpoints: list[Endpoint], mib: int) -> None:
    """So many MiB of objects as a kube-apiserver has them."""
    numbers = iter(range(mib * MIB // OBJECT))

    async def write(endpoint: Endpoint) -> None:
        async with EtcdClient(idle=60) as client:
            for number in numbers:
                namespace = f"tenant-{number % 500}"
                key = f"/registry/pods/{namespace}/worker-{number}"
                await client.put(endpoint, key.encode(), _pod(namespace, number), timeout=30)

    await asyncio.gather(*(write(endpoints[each % len(endpoints)]) for each in range(CLIENTS)))


def _pod(namespace: str, number: int) -> bytes:
    """An object of about `OBJECT` bytes: much of it like all others, as a pod's, and names and digests of its own."""
    own = random.Random(number)
    container = {
        "name": f"worker-{number}",
        "image": f"registry.example/team/worker@sha256:{own.randbytes(32).hex()}",
        "env": [{"name": f"SETTING_{each}", "value": own.randbytes(12).hex()} for each in range(20)],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
        "imagePullPolicy": "IfNotPresent",
    }
    conditions = [
        {"type": kind, "status": "True", "lastProbeTime": None, "lastTransitionTime": "2026-01-01T00:00:00Z"}
        for kind in ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    ]
    metadata = {"name": f"worker-{number}", "namespace": namespace, "uid": own.randbytes(16).hex()}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container] * 3}}
    text = json.dumps({**pod, "status": {"phase": "Running", "conditions": conditions}}).encode()
    return text + own.randbytes(max(OBJECT - len(text), 0) // 2).hex().encode()


@contextmanager
def _s3(cluster: kube.Cluster, folder: Path) -> Iterator[kube.Manifest]:
    """An S3 server on this machine, and the store as an EtcdBackup names it."""
    server = S3Server(folder, address=str(HOST))
    server.bucket(BUCKET)
    server.start()
    for name, content in (("s3", server.keys), ("s3-ca", {"ca.crt": server.authority.cert_pem.decode()})):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": content}
        cluster.apply(secret, namespace=NAMESPACE)
    refs = {"credentialsRef": {"name": "s3"}, "caRef": {"name": "s3-ca"}}
    try:
        yield {"s3": {"bucket": BUCKET, "endpoint": server.url, **refs}}
    finally:
        server.stop()


def _save(endpoint: Endpoint, snapshot: Path) -> float:
    """Seconds of `etcdctl snapshot save`."""
    assert endpoint.tls is not None
    # The certificate has the member's names, not its address, and etcdctl cannot be told what to expect.
    options = [f"--endpoints=https://{endpoint.address}", "--insecure-skip-tls-verify"]
    for name, content in (("cert", endpoint.tls.cert), ("key", endpoint.tls.key)):
        path = snapshot.with_name(name)
        path.write_bytes(content or b"")
        options.append(f"--{name}={path}")
    return _timed(["etcdctl", *options, "snapshot", "save", str(snapshot)])


def _restore(snapshot: Path, times: int) -> float:
    """Seconds of so many `etcdutl snapshot restore` side by side."""
    folders = [snapshot.with_name(f"restored-{number}") for number in range(times)]
    commands = [["etcdutl", "snapshot", "restore", str(snapshot), f"--data-dir={folder}"] for folder in folders]
    with ThreadPoolExecutor(times) as threads:
        took = max(threads.map(_timed, commands))
    for folder in folders:
        shutil.rmtree(folder)
    return took


def _timed(command: list[str]) -> float:
    """Seconds of a program of etcd's."""
    program = ensure_etcd_programs(versions.ETCD, Progress()) / command[0]
    started = time.monotonic()
    environ = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    done = subprocess.run([program, *command[1:]], env=environ, capture_output=True, timeout=PATIENCE)
    assert done.returncode == 0, f"{command[0]} failed: {done.stderr.decode(errors='replace')[-500:]}"
    return time.monotonic() - started


def _back_up(cluster: kube.Cluster, store: kube.Manifest) -> tuple[float, kube.Manifest]:
    """Seconds from `kubectl apply` of an EtcdBackup until it is in the store, not read back; and its status."""
    spec = {"clusterRef": {"name": NAME}, "store": store, "verify": "None"}
    return _until(cluster, "EtcdBackup", "etcdbackups", spec, "Complete")


def _peak_memory(cluster: kube.Cluster) -> int:
    """MiB that the program which saved had at most, as it says at its end."""
    said = cluster.kubectl("-n", NAMESPACE, "logs", "--selector=app.kubernetes.io/name=etcd-backup-save", "--tail=-1")
    found = re.search(r"peak memory (\d+) MiB", said)
    assert found, said
    return int(found[1])


def _bring_back(cluster: kube.Cluster) -> float:
    """Seconds from `kubectl apply` of an EtcdRestore until all members serve the backup's data, and have proved it."""
    location = cluster.get("etcdbackups", NAMESPACE, NAME)
    assert location is not None
    source = {"location": {"store": location["spec"]["store"], "name": NAME}}
    spec = {"clusterRef": {"name": NAME}, "from": source, "safetySnapshot": False}
    return _until(cluster, "EtcdRestore", "etcdrestores", spec, "Done")[0]


def _until(
    cluster: kube.Cluster, kind: str, plural: str, spec: kube.Manifest, state: str
) -> tuple[float, kube.Manifest]:
    """Seconds until an object that is applied now is in that state, and its status then."""

    def is_over(seen: kube.Manifest) -> bool:
        return seen.get("status", {}).get("state") in (state, "Failed")

    manifest = {"apiVersion": "externaletcd.io/v1alpha1", "kind": kind, "metadata": {"name": NAME}, "spec": spec}
    started = time.monotonic()
    cluster.apply(manifest, namespace=NAMESPACE)
    found = cluster.wait_for_one(is_over, plural, NAMESPACE, NAME, timeout=PATIENCE)
    elapsed = time.monotonic() - started
    status: kube.Manifest = found["status"]
    assert status["state"] == state, f"{kind}: {status}"
    return elapsed, status


@dataclass(kw_only=True, slots=True)
class Puts:
    """Puts to all members at a steady pace while the `with` lasts, each timed under the phase that it began in."""

    endpoints: list[Endpoint]
    phase: str = "before"
    #: Seconds by phase.
    took: dict[str, list[float]] = field(default_factory=dict)
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread = field(init=False)

    def __enter__(self) -> Self:
        self._thread = threading.Thread(target=lambda: asyncio.run(self._write()), daemon=True, name="puts")
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(30)

    def median(self, phase: str) -> float:
        return statistics.median(self.took[phase])

    async def _write(self) -> None:
        number = 0
        async with EtcdClient(idle=60) as client:
            while not self._stop.is_set():
                number += 1
                phase, began = self.phase, time.monotonic()
                key = f"/registry/leases/{number % 100}".encode()
                await client.put(self.endpoints[number % len(self.endpoints)], key, b"x" * 512, timeout=10)
                self.took.setdefault(phase, []).append(time.monotonic() - began)
                await asyncio.sleep(PACE)
