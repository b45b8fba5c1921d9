"""A full volume is reported, is not healed by a replacement, and recovers with all data when it is expanded.

The volumes are XFS file systems on loop devices. The tests expand them, as a storage driver would. ext4 is not used,
because growing it while it is mounted requires CAP_SYS_RESOURCE, which containers often lack.
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

import pytest

from devtools import kube
from e2e.framework.cluster import Etcd, Manifest, identity
from e2e.framework.volumes import VOLUME_ROOT
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint
from localcluster.build import debian
from localcluster.cluster import Cluster as LocalCluster
from localcluster.progress import Progress

pytestmark = pytest.mark.slow

MEMBERS = ("a-0", "a-1", "a-2")
#: mkfs.xfs accepts no smaller size.
SMALL_MIB, LARGE_MIB = 300, 800
VALUE = b"x" * 2**20


@dataclass(frozen=True, slots=True)
class LoopVolumes:
    """One volume for each member, all on one node. The StorageClass is named after the namespace."""

    etcd: Etcd
    local: LocalCluster
    node: str

    def path(self, member: str) -> str:
        return f"{VOLUME_ROOT}/{self.etcd.namespace}-{member}"

    def run(self, member: str, script: str) -> None:
        """Run a shell script on the node, with the mount point as $1."""
        result = self.local.exec(self.node, ["sh", "-euc", script, "sh", self.path(member)])
        assert result.returncode == 0, result.stderr

    def create(self, member: str) -> None:
        self.run(member, f"truncate -s {SMALL_MIB}M $1.img; mkfs.xfs -q $1.img; mkdir $1; mount -o loop $1.img $1")
        self.run(member, "chmod 777 $1")
        hostname = {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.node]}
        namespace = self.etcd.namespace
        spec = {
            "capacity": {"storage": f"{SMALL_MIB}Mi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": namespace,
            "claimRef": {"namespace": namespace, "name": f"data-{member}"},
            "hostPath": {"path": self.path(member), "type": "Directory"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [hostname]}]}},
        }
        metadata = {"name": f"{namespace}-{member}"}
        self.etcd.cluster.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})

    def fill(self, member: str) -> None:
        self.run(member, "cat /dev/zero > $1/ballast || true")

    def expand(self, member: str) -> None:
        """Wait for the claim to request the larger size, then grow the file system and report the new capacity."""
        cluster, size = self.etcd.cluster, {"storage": f"{LARGE_MIB}Mi"}
        claim = ("persistentvolumeclaims", self.etcd.namespace, f"data-{member}")
        cluster.wait_for_one(lambda live: live["spec"]["resources"]["requests"] == size, *claim, what="expansion")
        self.run(member, f"truncate -s {LARGE_MIB}M $1.img; losetup -c $(findmnt -no SOURCE $1); xfs_growfs $1")
        patch, headers = {"status": {"capacity": size}}, {"Content-Type": "application/merge-patch+json"}
        response = cluster.request("PATCH", f"{kube.path_of(*claim)}/status", data=json.dumps(patch), headers=headers)
        response.raise_for_status()

    def delete(self, member: str) -> None:
        self.etcd.cluster.delete("persistentvolumes", None, f"{self.etcd.namespace}-{member}")
        self.run(member, "umount --lazy $1 || true; rm -rf $1 $1.img")


@pytest.fixture
def loop_volumes(etcd: Etcd, local: LocalCluster) -> Iterator[LoopVolumes]:
    """Create the volumes and a cluster on them."""
    debian.ensure_packages({"xfsprogs": "mkfs.xfs"}, Progress())
    volumes = LoopVolumes(etcd, local, local.nodes[-1].name)
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": etcd.namespace}}
    etcd.cluster.apply({**storage_class, "provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True})
    try:
        for member in MEMBERS:
            volumes.create(member)
        storage = {"size": f"{SMALL_MIB}Mi", "storageClassName": etcd.namespace}
        etcd.create(storage=storage, healing={"replaceAfter": "10s"})
        yield volumes
    finally:
        for member in MEMBERS:
            volumes.delete(member)
        etcd.cluster.delete("storageclasses", None, etcd.namespace)


def write(etcd: Etcd, count: int) -> list[str]:
    """Write up to `count` values of 1 MiB through the leader, and return the acknowledged keys."""

    async def put_all(client: EtcdClient, endpoint: Endpoint) -> list[str]:
        keys = []
        with suppress(EtcdError):
            for key in (f"big/{number:03}" for number in range(count)):
                await client.put(endpoint, key.encode(), VALUE, timeout=10)
                keys.append(key)
        return keys

    return etcd.call_member(etcd.status()["leader"], put_all)


def full_members(status: Manifest) -> set[str]:
    return {member["name"] for member in status["members"] if member.get("reason") == "DiskFull"}


def expand_and_verify(etcd: Etcd, volumes: LoopVolumes, keys: list[str]) -> None:
    etcd.patch({"spec": {"storage": {"size": f"{LARGE_MIB}Mi"}}})
    for member in MEMBERS:
        volumes.expand(member)
    etcd.wait_reconciled()
    assert set(keys) <= set(etcd.etcdctl("get", "big/", "--prefix", "--keys-only").split())
    last_key = keys[-1].encode()
    for member in MEMBERS:
        page = etcd.call_member(member, lambda client, endpoint: client.range(endpoint, last_key, b"", limit=1))
        assert [len(pair.value) for pair in page.pairs] == [len(VALUE)]
    assert "RemovingMember" not in etcd.event_reasons()


def test_member_with_full_volume_is_kept_and_recovers_after_expansion(etcd: Etcd, loop_volumes: LoopVolumes) -> None:
    before = identity(etcd)
    follower = next(member for member in MEMBERS if member != etcd.status()["leader"])
    loop_volumes.fill(follower)
    keys = write(etcd, 40)
    assert len(keys) == 40

    etcd.wait_condition("DiskFull", f"The volume of member {follower} is full", "spec.storage.size", timeout=30)
    etcd.cluster.wait_for_one(
        lambda pod: pod["status"]["containerStatuses"][0]["restartCount"] >= 2,
        "pods",
        etcd.namespace,
        follower,
        what="failures for longer than replaceAfter",
    )
    status = etcd.wait_status(lambda status: full_members(status) == {follower}, what="a full volume")
    assert not any("unhealthySince" in member for member in status["members"]), "no replacement is scheduled"

    expand_and_verify(etcd, loop_volumes, keys)
    etcd.wait_event("Deleting", follower, "has been expanded", timeout=10)
    assert identity(etcd) == before


def test_quorum_returns_when_full_volumes_are_expanded(etcd: Etcd, loop_volumes: LoopVolumes) -> None:
    before = identity(etcd)
    etcd.wait_event("VolumeTooSmall", "spec.options.quotaBackendBytes", timeout=10)
    keys = write(etcd, 5)
    # Writes alone can fill the leader's volume first. They end there, and the followers keep a quorum.
    for follower in set(MEMBERS) - {etcd.status()["leader"]}:
        loop_volumes.fill(follower)
    keys += write(etcd, 100)
    etcd.wait_condition("QuorumLost", "a full volume", "The quorum returns with all data", timeout=60)
    expand_and_verify(etcd, loop_volumes, keys)
    assert identity(etcd) == before
