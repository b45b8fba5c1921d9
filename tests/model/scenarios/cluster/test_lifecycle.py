"""Fixed scenarios for bootstrap, scaling, deletion and adoption. `test_state_machine` generates random ones."""

from collections.abc import Iterator
from datetime import timedelta

import pytest

from etcd_operator.core.kube.names import CLUSTER_ID, DIRECTORY_ID_ANNOTATION, MEMBER_STATE, Manifest
from model.scenarios.builders import MEMORY, request_larger_volumes, run_until, spec
from model.scenarios.cluster.helpers import count_directories
from model.simulator import kubernetes
from model.simulator.store import Propagation
from model.simulator.world import CLAIM, World
from support.manifests import annotations, claim_requested_size, secret_data


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    yield created
    created.close()


def is_recorded(world: World) -> bool:
    return bool(((world.cluster or {}).get("status") or {}).get("bootstrap"))


@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("tls", [True, False])
def test_operator_stops_writing_after_bootstrap(world: World, members: int, tls: bool) -> None:
    world.apply(spec(members, tls=tls))
    world.settle()
    assert world.size == members
    assert count_directories(world) == members
    world.operator.restart()
    assert [world.reconcile() for _ in range(3)] == [[], [], []]
    world.tick(3600)
    assert [world.reconcile() for _ in range(3)] == [[], [], []]


@pytest.mark.parametrize("members", [1, 3])
def test_bootstrap_survives_a_member_killed_at_its_first_write(world: World, members: int) -> None:
    world.etcd.kill_at_first_write = True
    world.apply(spec(members))
    for _ in range(8):
        world.reconcile()
        world.tick()
    world.etcd.kill_at_first_write = False
    world.settle()
    assert world.size == members


def test_spec_change_during_bootstrap_restarts_it(world: World) -> None:
    world.kubernetes.nodes.unschedulable.add("a-2")
    world.apply(spec(3))
    run_until(world, lambda: len(world.etcd.processes) == 2)
    world.apply(spec(5))
    world.reconcile()
    world.settle()
    assert world.size == 5


def test_spec_change_after_bootstrap_reaches_every_member(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    before = world.cluster_id
    world.apply(spec(5, version="3.7.2", options={"snapshotCount": 5}))
    world.settle()
    assert world.cluster_id == before
    files = (world.store.get("ConfigMap", "a-config") or {})["data"]
    assert len(files) == 5
    assert all("snapshot-count: 5" in text for text in files.values())
    assert "pendingChanges" not in (world.cluster or {})["status"]
    assert count_directories(world) == 5


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 5), (5, 3), (3, 1), (1, 7), (7, 1)])
def test_running_cluster_is_scaled(world: World, before: int, after: int, policy: str) -> None:
    world.apply(spec(before, storage={"deletionPolicy": policy}))
    world.settle()
    world.apply(spec(after, storage={"deletionPolicy": policy}))
    world.settle()
    assert len(world.membership.voters) == after
    assert len(world.store.all(CLAIM)) == (after if policy == "Delete" else max(before, after))


@pytest.mark.parametrize("after", [1, 5])
def test_cluster_is_scaled_although_the_leader_counts_a_peer_as_disconnected(world: World, after: int) -> None:
    world.apply(spec(3))
    world.settle()
    (leader,) = world.etcd.leaders.values()
    assert leader.name != "a-0"
    leader.inactive_peers.add(world.etcd.processes["a-0"].data.member_id)
    world.apply(spec(after))
    world.settle()
    assert len(world.membership.voters) == after


@pytest.mark.parametrize("expandable", [True, False])
def test_volume_expansion_replaces_members_only_if_necessary(world: World, expandable: bool) -> None:
    world.apply(spec(3))
    world.settle()
    pods = {pod["metadata"]["uid"] for pod in world.store.all("Pod")}
    ids = set(world.membership.members)
    request_larger_volumes(world, expandable=expandable)
    world.settle()
    sizes = {str(claim_requested_size(claim)) for claim in [*world.store.all(CLAIM), *templates(world)]}
    assert sizes == {"9Gi"}
    assert len(pods & {pod["metadata"]["uid"] for pod in world.store.all("Pod")}) == (3 if expandable else 0)
    assert len(ids & set(world.membership.members)) == (3 if expandable else 0)
    assert count_directories(world) == 3


def test_single_member_volume_is_replaced_only_after_scale_up(world: World) -> None:
    world.apply(spec(1))
    world.settle()
    world.apply(spec(1, storage={"size": "9Gi"}))
    world.settle()
    assert world.has_condition_reason("VolumeChangeBlocked")
    world.apply(spec(3, storage={"size": "9Gi"}))
    world.settle()
    assert {str(claim_requested_size(claim)) for claim in world.store.all(CLAIM)} == {"9Gi"}


@pytest.mark.slow
def test_volumes_expand_during_restart_and_scale_up(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    world.apply(spec(5, storage={"size": "9Gi"}, options={"snapshotCount": 5}))
    world.settle()
    assert {str(claim_requested_size(claim)) for claim in world.store.all(CLAIM)} == {"9Gi"}


def test_in_memory_member_keeps_its_id_after_container_restart(world: World) -> None:
    world.apply(spec(3, storage=MEMORY))
    world.settle()
    ids = set(world.membership.members)
    world.kubernetes.crash("a-1")
    world.settle()
    assert set(world.membership.members) == ids


def test_in_memory_data_loss_is_reported_until_cluster_is_recreated(world: World) -> None:
    world.apply(spec(3, storage=MEMORY))
    world.settle()
    before = world.cluster_id
    for pod in ("a-0", "a-1", "a-2"):
        world.delete("Pod", pod)
    for _ in range(30):
        world.reconcile()
        world.tick()
    assert world.has_condition_reason("DataLost")
    world.operator.restart()
    for _ in range(30):
        world.reconcile()
        world.tick()
    assert world.has_condition_reason("DataLost")
    assert world.cluster_id == before
    assert not world.kubernetes.service_backends("a")
    world.delete("EtcdCluster", "a")
    world.settle()
    world.apply(spec(3, storage=MEMORY))
    world.settle()
    assert world.cluster_id != before


def templates(world: World) -> list[Manifest]:
    stateful_set = world.store.get("StatefulSet", "a")
    return list(stateful_set["spec"]["volumeClaimTemplates"]) if stateful_set else []


def test_bootstrap_is_not_recorded_until_all_members_start(world: World) -> None:
    """Two of three members have quorum and list the third, but the bootstrap guard would lock it out permanently."""
    world.kubernetes.nodes.unschedulable.add("a-2")
    world.apply(spec(3))
    for _ in range(20):
        world.reconcile()
        world.tick()
    assert len(world.etcd.processes) == 2
    assert not is_recorded(world)
    world.settle()
    assert count_directories(world) == 3


@pytest.mark.parametrize("members", [1, 3, 5])
def test_recreated_cluster_serves_retained_data(world: World, members: int) -> None:
    world.apply(spec(3, tls=True))
    world.settle()
    before, writes = world.cluster_id, set(world.acknowledged)
    world.delete("EtcdCluster", "a")
    world.settle()
    assert {item["kind"] for item in world.store.all()} == {CLAIM, "PersistentVolume", "Node"}
    world.apply(spec(members, tls=True))
    world.settle()
    assert world.cluster_id == before
    assert writes
    assert writes < world.acknowledged


def test_data_is_adopted_after_all_pods_crash_right_after_bootstrap(world: World) -> None:
    """Clients must not write until a claim records the cluster ID, because only claims outlive the EtcdCluster."""
    world.apply(spec(3))
    run_until(world, lambda: is_recorded(world))
    for pod in ("a-0", "a-1", "a-2"):
        world.kubernetes.crash(pod)
    for _ in range(8):
        world.reconcile()
    for _ in range(15):
        world.tick()
    world.delete("EtcdCluster", "a")
    world.settle()
    world.apply(spec(3))
    world.settle()


def test_deletion_policy_delete_removes_volumes(world: World) -> None:
    world.apply(spec(3, storage={"deletionPolicy": "Delete"}))
    world.settle()
    first = world.cluster_id
    world.delete("EtcdCluster", "a")
    world.settle()
    assert {item["kind"] for item in world.store.all()} == {"Node"}
    world.apply(spec(3))
    world.settle()
    assert world.cluster_id != first


def test_cluster_is_recovered_from_claims_alone(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    before = world.cluster_id
    world.edit("EtcdCluster", "a", {"status": None})
    world.delete("ConfigMap", "a-config")
    world.delete("StatefulSet", "a")
    world.settle()
    assert world.cluster_id == before


@pytest.mark.parametrize("propagation", ["Background", "Foreground", "Orphan"])
def test_deleted_stateful_set_is_recreated_with_the_same_data(world: World, propagation: Propagation) -> None:
    world.apply(spec(3, tls=True))
    world.settle()
    before = world.cluster_id
    world.delete("StatefulSet", "a", propagation)
    world.settle()
    assert world.cluster_id == before


@pytest.mark.parametrize("replicas", [0, 1, 5])
def test_external_scaling_is_reverted(world: World, replicas: int) -> None:
    world.apply(spec(3))
    world.settle()
    world.edit("StatefulSet", "a", {"spec": {"replicas": replicas}})
    for _ in range(3):
        world.tick()
    world.settle()
    assert len(world.store.all("Pod")) == 3


def test_abandoned_bootstrap_is_never_recorded(world: World) -> None:
    """The next StatefulSet adopts the orphaned pods, which still run the abandoned cluster."""
    world.kubernetes.nodes.unschedulable.add("a-2")
    world.apply(spec(3))
    run_until(world, lambda: len(world.etcd.processes) == 2)
    world.apply(spec(3, options={"snapshotCount": 5}))
    world.reconcile()
    world.delete("StatefulSet", "a", "Orphan")
    world.settle()
    for pod in ("a-0", "a-1", "a-2"):
        world.delete("Pod", pod)
    world.settle()
    assert len(set(world.etcd.processes)) == 3


def test_wiped_member_gets_a_new_id(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    before = world.etcd.processes["a-1"].data.member_id
    world.wipe("a-1")
    world.settle()
    assert sorted(world.etcd.processes) == ["a-0", "a-1", "a-2"]
    assert world.etcd.processes["a-1"].data.member_id != before


def test_member_with_deleted_claim_is_replaced_once(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kubelet restarts the container with the new configuration while the pod still mounts the old volume."""
    monkeypatch.setattr(kubernetes, "BACK_OFF", timedelta(0))
    monkeypatch.setattr(kubernetes, "MOUNTS_LAG", timedelta(0))
    world.apply(spec(3))
    world.settle()
    before = dict(world.etcd.processes)
    changes = len(world.history.voters)
    world.lose_claim("a-1", with_pod=False)
    world.settle()
    after = world.etcd.processes
    assert {name for name in after if after[name].data is not before[name].data} == {"a-1"}
    assert len(world.history.voters) == changes + 2, "one was removed, one promoted"


def test_new_member_does_not_get_a_removed_id_from_a_lagging_peer(world: World) -> None:
    world.apply(spec(5))
    world.settle()
    before = world.etcd.processes["a-2"].data.member_id
    world.etcd.processes["a-0"].lagging = True
    world.wipe("a-2")
    for _ in range(30):
        world.reconcile()
        world.tick()
    world.etcd.processes["a-0"].lagging = False
    world.settle()
    assert world.etcd.problems == []
    assert sorted(world.etcd.processes) == [f"a-{ordinal}" for ordinal in range(5)]
    assert world.etcd.processes["a-2"].data.member_id != before


def test_wiped_members_do_not_bootstrap_a_new_cluster(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    for pod in ("a-0", "a-1", "a-2"):
        world.wipe(pod)
        world.delete("Pod", pod)
    world.settle()
    assert world.etcd.processes == {}
    assert (world.cluster or {})["status"]["phase"] == "QuorumLost"


def expect_record_conflict(world: World) -> str:
    """Assert that conflicting records prevent all members from starting, and return the condition's message."""
    for _ in range(10):
        world.reconcile()
        world.tick()
    assert world.etcd.processes == {}
    conditions = {item["type"]: item for item in (world.cluster or {})["status"]["conditions"]}
    assert conditions["Progressing"]["reason"] == "ConflictingRecords"
    message: str = conditions["Progressing"]["message"]
    return message


def test_claims_of_removed_members_block_bootstrap(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    world.apply(spec(1))
    world.settle()
    world.delete("EtcdCluster", "a")
    world.settle()
    world.lose_claim("a-0")
    world.apply(spec(3))
    message = expect_record_conflict(world)
    assert "removed members exist: data-a-1, data-a-2" in message
    world.lose_claim("a-1")
    world.lose_claim("a-2")
    run_until(world, lambda: world.has_condition_reason("Bootstrapping"))


def test_volumes_of_two_clusters_are_never_served_together(world: World) -> None:
    world.apply(spec(3))
    world.settle()
    world.delete("EtcdCluster", "a")
    world.settle()
    claim = world.store.get(CLAIM, "data-a-2")
    assert claim is not None
    claim["metadata"]["annotations"] |= {
        CLUSTER_ID: "deadbeef",
        DIRECTORY_ID_ANNOTATION: "other",
        MEMBER_STATE: "member",
    }
    world.check = lambda: None  # type: ignore[method-assign] # two clusters are recorded here, on purpose
    world.apply(spec(3))
    message = expect_record_conflict(world)
    assert "deadbeef" in message


@pytest.mark.parametrize("name", ["a-peer-ca", "a-client-ca"])
def test_deleted_ca_secret_is_restored_from_memory(world: World, name: str) -> None:
    world.apply(spec(3, tls=True))
    world.settle()
    before = secret_data(world.store.get("Secret", name))
    world.delete("Secret", name)
    world.settle()
    assert secret_data(world.store.get("Secret", name)) == before


@pytest.mark.parametrize("name", ["a-peer-ca", "a-client-ca"])
def test_lost_ca_is_reported_and_members_keep_serving(world: World, name: str) -> None:
    world.apply(spec(3, tls=True))
    world.settle()
    world.operator.restart()
    world.delete("Secret", name)
    world.settle()
    conditions = {item["type"]: item for item in (world.cluster or {})["status"]["conditions"]}
    assert conditions["Degraded"]["reason"] == "CASecretLost"
    assert world.store.get("Secret", name) is None


def test_cluster_recovers_after_all_secrets_are_deleted(world: World) -> None:
    world.apply(spec(3, tls=True))
    world.settle()
    before = world.cluster_id
    world.operator.restart()
    for secret in world.store.all("Secret"):
        world.delete("Secret", secret["metadata"]["name"])
    world.settle()
    assert world.cluster_id == before


@pytest.mark.parametrize("members", [3, 5])
def test_cluster_is_recovered_from_status_alone(world: World, members: int) -> None:
    """The objects are deleted while only the status has the cluster ID."""
    world.apply(spec(3))
    run_until(world, lambda: is_recorded(world))
    before = world.cluster_id
    world.delete("ConfigMap", "a-config")
    world.delete("StatefulSet", "a")
    world.apply(spec(members))
    world.settle()
    for pod in ("a-0", "a-1", "a-2"):
        world.delete("Pod", pod)
    world.settle()
    assert world.cluster_id == before
    assert count_directories(world) == members


def test_unlabeled_claims_are_adopted(world: World) -> None:
    """Labels can be missing after an external volume restore or a manual edit."""
    world.apply(spec(3))
    world.settle()
    before = world.cluster_id
    world.delete("EtcdCluster", "a")
    for member in ("a-0", "a-1", "a-2"):
        world.edit(CLAIM, f"data-{member}", {"metadata": {"labels": None}})
    world.settle()
    world.apply(spec(3))
    world.settle()
    assert world.cluster_id == before


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("gone", [["a-peer-ca", "a-peer"], ["a-client-ca", "a-server"]])
@pytest.mark.parametrize("running", [2, 3])
def test_bootstrap_survives_ca_loss(world: World, gone: list[str], running: int) -> None:
    """The operator creates a new CA, which the running members do not trust."""
    world.kubernetes.nodes.unschedulable |= {"a-2"} if running == 2 else set()
    world.apply(spec(3, tls=True))
    run_until(world, lambda: len(world.etcd.processes) == running)
    world.operator.restart()
    for name in gone:
        world.delete("Secret", name)
    world.settle()


def test_outdated_stateful_set_is_replaced_before_bootstrap_is_recorded(world: World) -> None:
    """Pending pods of an outdated StatefulSet can bootstrap from the new ConfigMap."""
    world.kubernetes.nodes.unschedulable.add("a-0")
    world.apply(spec(1))
    for _ in range(6):
        world.reconcile()
        world.tick()
    world.apply(spec(1, storage={"size": "9Gi"}))
    world.reconcile()
    world.kubernetes.nodes.unschedulable.clear()
    world.tick()
    assert list(world.etcd.processes) == ["a-0"]
    world.settle()
    template = (world.store.get("StatefulSet", "a") or {})["spec"]["volumeClaimTemplates"][0]
    assert template["spec"]["resources"]["requests"]["storage"] == "9Gi"


def test_new_claim_is_deleted_when_a_scale_up_is_canceled() -> None:
    storage = {"deletionPolicy": "Delete"}
    world = World()
    world.apply(spec(3, storage=storage))
    world.settle()
    world.kubernetes.nodes.unschedulable.add("a-3")
    world.apply(spec(5, storage=storage))
    run_until(world, lambda: world.store.get(CLAIM, "data-a-3") is not None)
    world.apply(spec(3, storage=storage))
    world.settle()
    assert [claim["metadata"]["name"] for claim in world.store.all(CLAIM)] == ["data-a-0", "data-a-1", "data-a-2"]
    world.close()


def test_member_is_not_replaced_before_the_bootstrap_guard_is_written() -> None:
    world = World()
    world.apply(spec(3))
    run_until(world, lambda: CLUSTER_ID in annotations(world.store.get(CLAIM, "data-a-2")))
    assert CLUSTER_ID not in annotations(world.store.get("ConfigMap", "a-config"))
    voters = world.membership.voters
    world.lose_claim("a-2")
    assert "member_remove" not in world.reconcile()
    world.settle()
    assert len(world.membership.voters - voters) == 1
    world.close()
