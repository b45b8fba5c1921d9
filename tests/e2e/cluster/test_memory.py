"""In-memory data is lost with its pod, so a member is replaced whenever its pod is deleted."""

import pytest

from e2e.framework.cluster import Etcd, Manifest, is_ready_pod
from e2e.framework.rollouts import MEMBERS
from e2e.framework.writers import run_writers
from etcd_operator.core.kube.views import Pod
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

STORAGE = {"medium": "Memory", "size": "256Mi"}


@pytest.fixture(scope="module")
def shared_spec() -> Manifest:
    return {"storage": STORAGE}


def wait_replaced(etcd: Etcd, before: dict[str, str], *members: str) -> None:
    """Wait until exactly these members are replaced, and assert that all members have the data."""

    def replaced(current: Manifest) -> bool:
        now = {item["name"]: item.get("id") for item in current.get("members", []) if item.get("role") == "Voter"}
        return now.keys() == before.keys() and {name for name in now if now[name] != before[name]} == set(members)

    etcd.wait_status(replaced, what=f"{members} replaced", timeout=120)
    etcd.wait_reconciled()
    assert etcd.voters() == MEMBERS
    for member in MEMBERS:
        assert etcd.read_from(member, "kept") == "yes"


def test_in_memory_members_have_no_claims(shared: Etcd) -> None:
    assert not shared.claims()


def test_in_memory_data_survives_container_restart(shared: Etcd, local: LocalCluster) -> None:
    before = shared.member_ids()
    restarts = Pod(shared.pods()["a-1"]).container("etcd").restart_count
    node, container = shared.container("a-1")
    local.exec(node, ["ctr", "-n", "k8s.io", "tasks", "kill", "-s", "SIGKILL", container])
    shared.cluster.wait_for_one(
        lambda pod: pod["status"]["containerStatuses"][0]["restartCount"] == restarts + 1 and is_ready_pod(pod),
        "pods",
        shared.namespace,
        "a-1",
        what="a-1 started again",
    )
    shared.wait_reconciled()
    assert shared.member_ids() == before
    assert shared.read_from("a-1", "kept") == "yes"


def test_in_memory_member_is_replaced_when_pod_is_deleted(shared: Etcd) -> None:
    before = shared.member_ids()
    leader = str(shared.status()["leader"])
    with run_writers(shared) as writers:
        shared.kill(leader, grace=0)
        wait_replaced(shared, before, leader)
    writers.check()


def test_rolling_restart_replaces_in_memory_members(shared: Etcd) -> None:
    before = shared.member_ids()
    with run_writers(shared) as writers:
        shared.patch({"spec": {"options": {"snapshotCount": 5000}}})
        shared.wait_event("RemovingMember", "The member must restart. The spec changed (spec.options.snapshotCount).")
        wait_replaced(shared, before, *MEMBERS)
    writers.check()
    shared.wait_event("MovingLeader", "The member must restart", timeout=10)


def test_losing_all_in_memory_data_is_reported_without_new_bootstrap(shared: Etcd) -> None:
    before = shared.status()
    for member in MEMBERS:
        shared.kill(member, grace=0)
    shared.wait_condition("DataLost", "All data is lost", timeout=60)
    shared.cluster.wait_for(
        lambda observed: {Pod(pod).container("etcd").restart_count > 1 for pod in observed.values()} == {True},
        "pods",
        shared.namespace,
        labels=shared.labels,
        what="every member failed to start more than once",
        timeout=120,
    )
    status = shared.status()
    assert (status["clusterID"], status["bootstrap"]) == (before["clusterID"], before["bootstrap"])
    assert not shared.ready_addresses()
    shared.delete()
    shared.delete_client_pod()
    shared.create(storage=STORAGE)
    assert shared.status()["clusterID"] != before["clusterID"]
    assert shared.read("kept") == ""
    shared.put("kept", "yes")
