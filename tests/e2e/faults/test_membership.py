"""After scaling or replacing members, etcd's member list matches the spec and no acknowledged write is lost."""

from collections.abc import Iterator

import pytest

from e2e.framework.cluster import Etcd, identity, transfer_leadership
from e2e.framework.members import (
    check_cluster_size,
    check_replaced,
    delete_claim_and_pod,
    names,
    resize,
    wait_for_removed_volumes,
)
from e2e.framework.writers import run_writers

pytestmark = pytest.mark.slow


def test_scale_up_can_be_reverted_while_learners_join(shared: Etcd) -> None:
    resize(shared, 3)
    before = identity(shared)
    shared.scale(5)
    shared.wait_status(
        lambda current: any(member.get("role") == "Learner" for member in current.get("members", [])), what="a learner"
    )
    shared.scale(3)
    check_cluster_size(shared, 3)
    assert identity(shared) == before


def test_follower_with_lost_volume_is_replaced(shared: Etcd) -> None:
    status, before = shared.status(), shared.member_ids()
    victim = min(name for name in before if name != status["leader"])
    with run_writers(shared) as writers:
        delete_claim_and_pod(shared, victim)
        check_replaced(shared, victim, before, status["clusterID"])
    writers.check()


def test_running_member_with_deleted_claim_is_replaced(shared: Etcd) -> None:
    """Kubernetes keeps a deleted claim until its pod is gone, so no data is lost yet."""
    status, before = shared.status(), shared.member_ids()
    with run_writers(shared) as writers:
        shared.cluster.delete("persistentvolumeclaims", shared.namespace, "data-a-2")
        check_replaced(shared, "a-2", before, status["clusterID"])
    writers.check()


@pytest.fixture(params=["Retain", "Delete"])
def policy(request: pytest.FixtureRequest, shared: Etcd) -> Iterator[str]:
    """Each value of spec.storage.deletionPolicy, which the shared cluster has during the test."""
    if request.param == "Delete":
        # A claim that was retained earlier has old data, which the operator would keep for a while.
        resize(shared, 3)
        shared.cluster.kubectl("-n", shared.namespace, "delete", "pvc", "data-a-3", "data-a-4", "--ignore-not-found")
    shared.patch({"spec": {"storage": {"deletionPolicy": request.param}}})
    yield request.param
    shared.patch({"spec": {"storage": {"deletionPolicy": "Retain"}}})


def test_rapid_size_changes_converge(shared: Etcd, policy: str) -> None:
    resize(shared, 3)
    before = identity(shared)
    for size in (5, 3, 5):
        shared.scale(size)
    check_cluster_size(shared, 5)
    shared.scale(3)
    check_cluster_size(shared, 3)
    wait_for_removed_volumes(shared, policy, 3, 4)
    assert identity(shared) == before


def test_members_sharing_a_node_are_reported(shared: Etcd) -> None:
    resize(shared, 5)
    assert "share node" in shared.condition("Degraded")["message"]
    assert shared.status()["toleratedFailures"] == 2


def test_readded_members_get_new_ids(shared: Etcd, policy: str) -> None:
    resize(shared, 5)
    ids, claims = shared.member_ids(), shared.claims()
    shared.scale(3)
    wait_for_removed_volumes(shared, policy, 3, 4)
    shared.put("kept", "not yet")
    shared.put("kept", "yes")
    shared.scale(5)
    check_cluster_size(shared, 5)
    again = shared.member_ids()
    assert {name for name in ids if again[name] == ids[name]} == names(3)
    for name, claim in shared.claims().items():
        stays = policy == "Retain" or name.removeprefix("data-") in names(3)
        assert (claim["metadata"]["uid"] == claims[name]["metadata"]["uid"]) is stays
        assert claim["metadata"]["annotations"]["externaletcd.io/member-id"] == again[name.removeprefix("data-")]


def test_leadership_is_transferred_before_leader_is_removed(shared: Etcd) -> None:
    resize(shared, 5)
    transfer_leadership(shared, "a-4")
    with run_writers(shared) as writers:
        shared.scale(3)
        check_cluster_size(shared, 3)
    writers.check()
    shared.wait_event("MovingLeader", "a-4 is removed next", timeout=10)


@pytest.mark.usefixtures("discard_shared")
def test_scaling_between_one_and_seven_loses_no_writes(shared: Etcd) -> None:
    cluster_id, ids, volumes = identity(shared)
    with run_writers(shared) as writers:
        for size in (7, 1, 3):
            shared.scale(size)
            check_cluster_size(shared, size)
    writers.check()
    cluster_id_after, ids_after, volumes_after = identity(shared)
    assert (cluster_id_after, ids_after["a-0"], volumes_after["a-0"]) == (cluster_id, ids["a-0"], volumes["a-0"])


def test_losing_only_volume_is_reported_without_new_bootstrap(etcd: Etcd) -> None:
    etcd.create(members=1)
    before = etcd.status()
    delete_claim_and_pod(etcd, "a-0")
    etcd.wait_condition("QuorumLost", "a-0", timeout=60)
    etcd.wait_condition("the data directory is empty", timeout=60)
    etcd.cluster.wait_for_one(
        lambda pod: any(status["restartCount"] > 1 for status in pod["status"].get("containerStatuses", [])),
        "pods",
        etcd.namespace,
        "a-0",
        what="repeated startup failures",
    )
    status = etcd.status()
    assert (status["clusterID"], status["bootstrap"]) == (before["clusterID"], before["bootstrap"])
    assert [member.get("healthy") for member in status["members"]] == [False]
    assert not etcd.ready_addresses()
    assert not {"AddingMember", "RemovingMember"} & etcd.event_reasons()
