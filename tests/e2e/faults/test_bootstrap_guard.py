"""A member with missing or corrupt data never serves clients. It is replaced if the other members have the data."""

from collections.abc import Callable

import pytest

from e2e.framework.cluster import Etcd, KubectlError, suspend_operator
from e2e.framework.faults import wipe_data
from e2e.framework.members import list_directories
from e2e.framework.rollouts import uids
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def corrupt(etcd: Etcd, local: LocalCluster, member: str) -> None:
    """Kill a member's etcd process and corrupt its database."""
    node, container = etcd.container(member)
    database = f"{etcd.volume_folder(member)}/*/member/snap/db"
    overwrite = f"for db in {database}; do dd if=/dev/urandom of=$db bs=16384 count=1 conv=notrunc; done"
    result = local.exec(node, ["sh", "-ec", f"ctr -n k8s.io tasks kill -s SIGKILL {container}; {overwrite}"])
    assert result.returncode == 0, result


@pytest.mark.parametrize(
    ("damage", "why"),
    [(wipe_data, "the data directory is empty"), (corrupt, "the database")],
    ids=["emptied", "corrupt"],
)
def test_one_damaged_member_of_three_is_replaced(
    shared: Etcd, local: LocalCluster, damage: Callable[[Etcd, LocalCluster, str], None], why: str
) -> None:
    before, ids = shared.status(), shared.member_ids()
    damage(shared, local, "a-1")
    shared.wait_event("RemovingMember", "a-1", why)
    observed = shared.wait_reconciled()
    assert observed["status"]["quorum"] == "3/3"
    assert shared.voters() == set(ids)
    now = shared.member_ids()
    assert {name for name in ids if now[name] != ids[name]} == {"a-1"}
    assert shared.read_from("a-1", "kept") == "yes"
    assert (observed["status"]["clusterID"], observed["status"]["bootstrap"]) == (
        before["clusterID"],
        before["bootstrap"],
    )


def directories(etcd: Etcd, local: LocalCluster, member: str) -> set[str]:
    """List the data directories on a member's volume."""
    node, _ = etcd.container(member)
    return list_directories(local, node, etcd.volume_folder(member))


@pytest.mark.usefixtures("discard_shared")
def test_old_data_is_kept_until_retention_expires(shared: Etcd, local: LocalCluster) -> None:
    (initial_directory,) = directories(shared, local, "a-2")
    corrupt(shared, local, "a-2")
    shared.wait_event("RemovingMember", "a-2", f"Its old data directory {initial_directory} stays on data-a-2")
    shared.wait_reconciled()
    all_directories, pods = directories(shared, local, "a-2"), uids(shared)
    assert len(all_directories) == 2
    shared.patch({"spec": {"healing": {"oldDataRetention": "0s"}}})
    shared.wait_event("DeletingOldData", "a-2", initial_directory)
    shared.cluster.wait_for_one(
        lambda claim: not claim["metadata"]["annotations"]["externaletcd.io/old-data"],
        "persistentvolumeclaims",
        shared.namespace,
        "data-a-2",
        what="the old data is reported as deleted",
        timeout=60,
    )
    assert directories(shared, local, "a-2") == all_directories - {initial_directory}
    shared.cluster.wait_until_gone("pods", shared.namespace, name="a-2-cleanup")
    assert uids(shared) == pods
    assert shared.status()["quorum"] == "3/3"
    assert shared.read_from("a-2", "kept") == "yes"


def test_wiped_member_does_not_start_while_operator_is_down(etcd: Etcd, local: LocalCluster) -> None:
    """The bootstrap guard is part of the members' configuration, so it works without the operator."""
    etcd.create(members=1)
    etcd.put("kept", "yes")
    before = etcd.status()["clusterID"]
    with suspend_operator(etcd.cluster):
        wipe_data(etcd, local, "a-0")
        etcd.cluster.wait_for_one(
            lambda pod: any(status["restartCount"] > 1 for status in pod["status"]["containerStatuses"]),
            "pods",
            etcd.namespace,
            "a-0",
            what="repeated startup failures",
        )
    etcd.wait_condition("a-0", "the data directory is empty", timeout=30)
    assert etcd.condition("Available")["status"] == "False"
    assert etcd.status()["clusterID"] == before
    assert etcd.status()["phase"] == "QuorumLost"
    assert not etcd.ready_addresses()
    with pytest.raises(KubectlError, match="deadline exceeded"):
        etcd.etcdctl("get", "kept", "--command-timeout=3s")


@pytest.mark.parametrize("path", ["member/snap/db", "member/wal"])
def test_inaccessible_data_is_not_reported_as_lost(etcd: Etcd, local: LocalCluster, path: str) -> None:
    """The cause must survive the kubelet's truncation of the termination message."""
    etcd.create(members=1)
    etcd.put("kept", "yes")
    node, container = etcd.container("a-0")
    target = f"{etcd.volume_folder('a-0')}/*/{path}"
    script = f"chown 0:0 {target}; chmod go= {target}; ctr -n k8s.io tasks kill -s SIGKILL {container}"
    result = local.exec(node, ["sh", "-ec", script])
    assert result.returncode == 0, result
    etcd.wait_condition("an inaccessible volume", "First repair the volume of a-0", timeout=60)
    etcd.wait_condition("permission denied")
    assert "delete" not in etcd.condition("Available")["message"].lower()
    result = local.exec(node, ["sh", "-ec", f"chown 65532:65532 {target}"])
    assert result.returncode == 0, result
    etcd.wait_reconciled()
    assert etcd.read_from("a-0", "kept") == "yes"
