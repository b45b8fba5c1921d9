"""A backup that hits a fault either completes, or reports the problem and continues after it is fixed."""

import secrets as random
import time
from collections.abc import Callable, Container, Iterator
from pathlib import Path

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, apply_s3_secrets, s3_store, stored_files, wait_backup_state
from e2e.framework.cluster import Etcd, Manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Endpoint
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

BACKUP_PODS = "app.kubernetes.io/name=etcd-backup-save"


def pod_of_backup(etcd: Etcd) -> str:
    """Wait for a running backup pod, and return its name."""

    def running(pods: dict[str, Manifest]) -> bool:
        return any(pod["status"].get("phase") == "Running" for pod in pods.values())

    observed = etcd.cluster.wait_for(
        running, "pods", etcd.namespace, labels=BACKUP_PODS, what="a running backup pod", timeout=60
    )
    return next(name for name, pod in observed.items() if pod["status"].get("phase") == "Running")


def evict(etcd: Etcd) -> None:
    pod = pod_of_backup(etcd)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod, "namespace": etcd.namespace}}
    response = etcd.cluster.request("POST", f"/api/v1/namespaces/{etcd.namespace}/pods/{pod}/eviction", json=eviction)
    response.raise_for_status()


def kill_members(etcd: Etcd) -> None:
    """Kill all members, so that the backup's source is gone when the store responds."""
    etcd.cluster.kubectl("-n", etcd.namespace, "delete", "pod", *etcd.pods(), "--grace-period=0", "--force")


@pytest.mark.parametrize(
    "fault",
    [lambda etcd: None, evict, kill_members],
    ids=["no other fault", "pod evicted", "members killed"],
)
def test_backup_completes_after_store_hangs(shared: Etcd, s3: S3Server, fault: Callable[[Etcd], None]) -> None:
    name = f"hung-{random.token_hex(3)}"
    apply_s3_secrets(shared, s3)
    shared.cluster.wait_for(
        lambda pods: all(pod["status"]["phase"] != "Running" for pod in pods.values()),
        "pods",
        shared.namespace,
        labels=BACKUP_PODS,
        what="no backup pod runs, which this test could take for its own",
    )
    with s3.suspend():
        apply_backup(shared, name, s3_store(s3))
        pod_of_backup(shared)
        fault(shared)
    assert wait_backup_state(shared, name, "Completed", timeout=120)["verified"] == "Checksum"
    shared.wait_available()


def test_invalid_credentials_are_reported_and_backup_is_retried(shared: Etcd, s3: S3Server) -> None:
    apply_s3_secrets(shared, s3)
    shared.cluster.kubectl(
        "-n", shared.namespace, "patch", "secret", "s3", "-p", '{"stringData":{"AWS_SECRET_ACCESS_KEY":"old"}}'
    )
    apply_backup(shared, "renewed", s3_store(s3))
    wait_message(shared, "renewed", "Correct AWS_SECRET_ACCESS_KEY")
    apply_s3_secrets(shared, s3)
    assert wait_backup_state(shared, "renewed", "Completed", timeout=120)["verified"] == "Checksum"


def wait_message(etcd: Etcd, name: str, expected_text: str) -> None:
    """Wait until the EtcdBackup's message contains `expected_text`."""
    etcd.cluster.wait_for_one(
        lambda observed: expected_text in observed.get("status", {}).get("message", ""),
        "etcdbackups",
        etcd.namespace,
        name,
        what=f"backup {name} reports {expected_text!r}",
        timeout=60,
    )


@pytest.fixture
def small_volume(shared: Etcd, local: LocalCluster) -> Iterator[tuple[str, str]]:
    """Create a claim with a 2 MiB volume, and yield the volume's node and directory."""
    cluster, namespace = shared.cluster, shared.namespace
    node, folder = local.nodes[-1].name, f"/var/lib/{namespace}"
    local.exec(node, ["sh", "-ec", f"mkdir {folder}; mount -t tmpfs -o size=2m,mode=0777 tmpfs {folder}"])
    values = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    size = {"storage": "2Mi"}
    volume = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": size,
        "local": {"path": folder},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [values]}]}},
    }
    claim = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "volumeName": namespace}
    cluster.apply(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": namespace}, "spec": volume},
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "small", "namespace": namespace},
            "spec": {**claim, "resources": {"requests": size}},
        },
    )
    yield node, folder
    cluster.delete("persistentvolumes", None, namespace)
    local.exec(node, ["umount", "-l", folder])


def test_full_volume_is_reported_and_backup_is_retried(
    shared: Etcd, local: LocalCluster, small_volume: tuple[str, str]
) -> None:
    for number in range(6):  # Random hexadecimal digits compress only by half.
        shared.etcdctl("put", f"big-{number}", stdin=random.token_hex(500_000))
    apply_backup(shared, "big", {"volume": {"claimName": "small"}})
    wait_message(shared, "big", "The volume is full")
    node, folder = small_volume
    local.exec(node, ["mount", "-o", "remount,size=64m", folder])
    assert wait_backup_state(shared, "big", "Completed", timeout=180)["verified"] == "Checksum"


def test_missing_bucket_is_reported_and_backup_is_retried(shared: Etcd, s3: S3Server) -> None:
    apply_s3_secrets(shared, s3)
    apply_backup(shared, "late", s3_store(s3, bucket="not-yet"))
    wait_message(shared, "late", "bucket does not exist")
    s3.bucket("not-yet")
    assert wait_backup_state(shared, "late", "Completed", timeout=90)["verified"] == "Checksum"


async def write_large_values(client: EtcdClient, endpoint: Endpoint) -> None:
    """Write enough data that the upload has far more parts than it sends concurrently."""
    for number in range(120):
        await client.put(endpoint, f"big-{number}".encode(), random.token_bytes(2**20))


def wait_for_part(s3: S3Server, ignored: Container[Path]) -> None:
    """Poll the S3 server's data directory until it contains a part of a multipart upload."""
    deadline = time.monotonic() + 90
    while not any(path.is_file() and path not in ignored for path in s3.data.rglob("*/multipart/**/*")):
        assert time.monotonic() < deadline, list(s3.data.rglob("*"))
        time.sleep(0.01)


@pytest.mark.usefixtures("discard_shared")
def test_backup_completes_if_members_are_killed_during_upload(shared: Etcd, s3: S3Server) -> None:
    apply_s3_secrets(shared, s3)
    name = "large"
    shared.call_member("a-0", write_large_values)
    parts = set(s3.data.rglob("*/multipart/**/*"))
    apply_backup(shared, name, s3_store(s3))
    wait_for_part(s3, ignored=parts)
    with s3.suspend():
        kill_members(shared)
        shared.wait_available()
        assert not any(file.startswith(name) for file in stored_files(s3))
    assert wait_backup_state(shared, name, "Completed", timeout=180)["verified"] == "Checksum"


@pytest.mark.usefixtures("discard_shared")
def test_frozen_backup_is_stopped_and_retried(shared: Etcd, local: LocalCluster, s3: S3Server) -> None:
    apply_s3_secrets(shared, s3)
    name = "frozen"
    shared.call_member("a-0", write_large_values)
    parts = set(s3.data.rglob("*/multipart/**/*"))
    apply_backup(shared, name, s3_store(s3))
    wait_for_part(s3, ignored=parts)
    with s3.suspend():  # This keeps the snapshot stream open until the signal arrives.
        pod = shared.cluster.get("pods", shared.namespace, pod_of_backup(shared))
        assert pod is not None
        container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        command = ["ctr", "-n", "k8s.io", "tasks", "kill", "-s", "SIGSTOP", container]
        assert local.exec(pod["spec"]["nodeName"], command).returncode == 0
    shared.cluster.wait_for_one(
        lambda observed: "made no progress for 2 minutes" in observed["status"]["message"],
        "etcdbackups",
        shared.namespace,
        name,
        what=f"backup {name} reports the stall",
        timeout=180,
    )
    assert wait_backup_state(shared, name, "Completed", timeout=180)["verified"] == "Checksum"
