"""Compares the write gap of a migration from stacked to external etcd with that of a scripted restore.

Both run on the same kubeadm cluster, with a writer and an open watch. The baseline does the least that any copy of
the data needs. It kills the API servers, saves a snapshot, restores it on the same nodes, and starts etcd and the API
servers. It compares nothing, needs no network transfer, and cannot be canceled.
"""

import secrets
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from devtools import kube
from devtools.bench.baseline import BENCH_TIMEOUT_SECONDS, NAMESPACE, etcd_cluster
from devtools.migration.api_load import CONFIG_MAPS, ApiLoad
from devtools.migration.driver import Migration, open_migration
from devtools.migration.stacked import ETCDCTL, Guest, open_guest, source_arguments
from localcluster.cluster import Cluster as LocalCluster
from localcluster.nodes.node import Node

GUEST = "bench-stacked"
NAME = "migrated"
#: Pause before each measurement, so that it does not include the startup work of the previous step.
SETTLE_SECONDS = 10.0
#: The size of the ConfigMaps that fill the cluster.
OBJECT_BYTES = 256 * 1024

_SNAPSHOT = "var/tmp/snapshot.db"
# A graceful shutdown would wait for open watches. The container may already have exited when it is killed.
_STOP = """
mv /etc/kubernetes/manifests/{component}.yaml /etc/kubernetes/
ctr -n k8s.io tasks kill --signal SIGKILL {container} || true
"""
# The manifests return unchanged, because the kubelet can delay a changed static pod by ten seconds or more.
_RESTORE_AND_START = f"""
mv /var/lib/etcd /var/lib/etcd.old
etcdutl snapshot restore /{_SNAPSHOT} --data-dir=/var/lib/etcd --name={{name}} \\
  --initial-cluster={{members}} --initial-advertise-peer-urls={{peer_url}}
mv /etc/kubernetes/etcd.yaml /etc/kubernetes/kube-apiserver.yaml /etc/kubernetes/manifests/
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Benchmark results. `write_gap_s` and `floor_s` are the longest times without an acknowledged write.

    `acknowledged` and `lost` count the writes before, during and after the migration.
    """

    write_gap_s: float
    floor_s: float
    ratio: float
    acknowledged: int
    lost: int


def measure(cluster: kube.Cluster, local: LocalCluster, *, control_planes: int, members: int, mib: int) -> Report:
    """Create a kubeadm cluster with `mib` MiB of additional data, run the baseline on it, and migrate it."""
    manifest = etcd_cluster(NAME)
    manifest["spec"] |= {"members": members, "proxy": {"service": {"type": "NodePort"}}}
    manifest["spec"]["storage"]["size"] = f"{6 * mib + 1024}Mi"
    cluster.apply(manifest, namespace=NAMESPACE)
    with (
        open_guest(GUEST, control_planes=control_planes) as guest,
        open_migration(cluster, local, namespace=NAMESPACE, name=NAME, target=NAME) as migration,
    ):
        try:
            _write_objects(guest.cluster, mib)
            cluster.wait_for_one(_is_exposed, "etcdclusters", NAMESPACE, NAME, timeout=BENCH_TIMEOUT_SECONDS)
            floor_seconds = time_baseline(guest)
            load = _migrate(guest, migration)
        except Exception:
            print(migration.report(), guest.report(), sep="\n\n", flush=True)
            raise
        return Report(
            write_gap_s=round(load.longest_gap, 2),
            floor_s=round(floor_seconds, 2),
            ratio=round(load.longest_gap / floor_seconds, 2),
            acknowledged=len(load.acknowledged),
            lost=len(load.find_lost()),
        )


def _is_exposed(etcd: kube.Manifest) -> bool:
    return kube.is_true(etcd, "Ready") and bool(etcd["status"].get("endpoints", {}).get("external"))


def _write_objects(cluster: kube.Cluster, mib: int) -> None:
    for number in range(mib * 1024 * 1024 // OBJECT_BYTES):
        body = {"metadata": {"name": f"data-{number}"}, "data": {"value": secrets.token_hex(OBJECT_BYTES // 2)}}
        cluster.request("POST", CONFIG_MAPS, json=body).raise_for_status()


def time_baseline(guest: Guest) -> float:
    """Restore the stacked etcd from its own snapshot, and return the write gap in seconds."""
    nodes = guest.local.nodes
    containers = {component: guest.wait_for_static_pods(component) for component in ("kube-apiserver", "etcd")}
    peer_urls = {node.name: f"https://{node.address}:2380" for node in nodes}
    members = ",".join(f"{name}={url}" for name, url in peer_urls.items())

    def stop(node: Node, component: str) -> None:
        guest.run(node, _STOP.format(component=component, container=containers[component][node.name]))

    def restore(node: Node) -> None:
        stop(node, "etcd")
        guest.run(node, _RESTORE_AND_START.format(name=node.name, members=members, peer_url=peer_urls[node.name]))

    time.sleep(SETTLE_SECONDS)
    with ApiLoad(cluster=guest.cluster) as load, ThreadPoolExecutor(len(nodes)) as threads:
        list(threads.map(lambda node: stop(node, "kube-apiserver"), nodes))
        guest.run(nodes[0], f"{ETCDCTL} snapshot save /{_SNAPSHOT}")
        for node in nodes[1:]:
            shutil.copy(nodes[0].folder / _SNAPSHOT, node.folder / _SNAPSHOT)
        list(threads.map(restore, nodes))
    load.check()
    print(f"baseline  {load.longest_gap:6.2f} s", flush=True)
    guest.wait_for_static_pods("kube-apiserver", replacing=containers["kube-apiserver"].values())
    return load.longest_gap


def _migrate(guest: Guest, migration: Migration) -> ApiLoad:
    """Run the migration under load, and print the time of each phase."""
    migration.start(*source_arguments(guest.local))
    time.sleep(SETTLE_SECONDS)
    with ApiLoad(cluster=guest.cluster) as load, migration.cutover():
        migration.wait_phase("Completed")
    print(migration.timeline(), flush=True)
    for phase, seconds in migration.phase_seconds().items():
        print(f"{phase:9} {seconds:6.2f} s", flush=True)
    return load
