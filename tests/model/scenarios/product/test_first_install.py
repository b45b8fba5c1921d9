"""One manifest with `spec.bootstrap.startEmptyIfNoBackup` serves the first installation and every rebuild."""

from typing import Any

import pytest

from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.views import KubeObject
from model.scenarios.product.builders import start_api_server
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE

CLUSTER = ("EtcdCluster", "a")
FROM_SCHEDULE, FROM_STORE = {"scheduleRef": {"name": "a-auto"}}, {"store": STORE}


def apply_manifests(world: Simulation, source: Manifest = FROM_SCHEDULE, **fields: Any) -> None:
    world.user.create_cluster("a", bootstrap={"from": source, "startEmptyIfNoBackup": True}, **fields)
    world.user.schedule("a", 2, continuous={"enabled": True})


def keys(world: Simulation) -> frozenset[str]:
    leader = world.leader("a")
    assert leader is not None
    return frozenset(leader.data.keys)


def progress(world: Simulation) -> Manifest:
    return dict(world.status(*CLUSTER)["restore"])


def warnings(world: Simulation) -> list[str]:
    return [event for event in world.operator.events if event.startswith("Warning BackupNotRestored")]


def degraded_reason(world: Simulation) -> str:
    return KubeObject(world.store.get(*CLUSTER) or {}).condition("Degraded").reason


def write_and_record(world: Simulation) -> frozenset[str]:
    """Write also after the first backup. The simulated recorder stores no last segment when it stops."""
    for count in (100, 1):
        world.user.fill("a", count)
        world.run(15, seconds=3)
    return keys(world)


def lose_namespace(world: Simulation) -> None:
    world.user.delete_namespace("ns")
    world.settle()
    world.store.create_namespaces()


@pytest.mark.parametrize("source", [FROM_SCHEDULE, FROM_STORE], ids=["schedule", "store"])
def test_first_install_starts_empty_and_each_rebuild_restores(world: Simulation, source: Manifest) -> None:
    apply_manifests(world, source)
    world.settle()
    assert world.is_ready(*CLUSTER), world.describe()
    assert (keys(world), progress(world)["phase"]) == (frozenset(), "Skipped")
    (warning,) = warnings(world)
    assert "s3://" in progress(world)["message"]
    assert progress(world)["message"] in warning
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    for _ in range(2):
        expected = write_and_record(world)
        lose_namespace(world)
        apply_manifests(world, source)
        world.settle()
        assert world.is_ready(*CLUSTER), world.describe()
        assert (keys(world), progress(world)["phase"]) == (expected, "Completed")
        assert f"at revision {progress(world)['source']['revision']}" in progress(world)["message"]
    assert len(warnings(world)) == 1


def test_members_that_waited_for_a_backup_have_not_lost_data(world: Simulation) -> None:
    def check_status() -> None:
        assert "DataMissing" not in str(world.status(*CLUSTER))

    world.observers.append(check_status)
    world.jobs.hang = True
    apply_manifests(world)
    world.run(15)
    world.jobs.hang = False
    world.run_until(lambda: world.is_ready(*CLUSTER))
    assert not [event for event in world.operator.events if "DataMissing" in event]


def test_rebuilds_keep_the_data_of_a_bound_api_server(world: Simulation) -> None:
    apply_manifests(world)
    world.settle()
    start_api_server(world)
    for _ in range(2):
        world.user.scale_api_server("red", 0)  # Its last writes would not be recorded.
        write_and_record(world)
        lose_namespace(world)
        apply_manifests(world)
        world.user.scale_api_server("red", 1)
        world.settle()
        assert (degraded_reason(world), progress(world)["phase"]) == ("AllHealthy", "Completed"), world.describe()


def test_empty_store_does_not_override_unexpected_data(world: Simulation) -> None:
    apply_manifests(world, storage={"deletionPolicy": "Delete"})
    world.settle()
    start_api_server(world)
    lose_namespace(world)
    world.bucket.lose_all_objects()
    apply_manifests(world)
    world.run(40, seconds=5)
    assert (world.leader("a"), degraded_reason(world)) == (None, "UnexpectedData")
    assert "has no backup" in progress(world)["error"]
    world.user.accept_other_data("a")
    world.run_until(lambda: world.is_ready(*CLUSTER))
    assert progress(world)["phase"] == "Skipped"


def test_unreadable_store_is_not_empty(world: Simulation) -> None:
    world.bucket.set_state("unreachable")
    apply_manifests(world)
    world.run(40, seconds=20)
    assert (world.leader("a"), degraded_reason(world), warnings(world)) == (None, "BackupUnavailable", [])
    world.bucket.set_state("up")
    world.run_until(lambda: world.is_ready(*CLUSTER), steps=400)


def test_store_with_only_a_damaged_backup_is_not_empty(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 10)
    world.user.back_up("a-first")
    world.settle()
    lose_namespace(world)
    world.bucket.damage(world.bucket.backups["a-first"].manifest.data_name)
    apply_manifests(world, FROM_STORE)
    world.run(60, seconds=20)
    assert (world.leader("a"), warnings(world)) == (None, [])


def test_empty_store_is_refused_without_the_option(world: Simulation) -> None:
    world.user.create_cluster("a", bootstrap={"from": FROM_STORE})
    world.run(30, seconds=5)
    assert (world.leader("a"), degraded_reason(world)) == (None, "BackupUnavailable")
    assert "no backup" in progress(world)["error"]


def test_volume_of_a_schedule_proves_nothing(world: Simulation) -> None:
    world.user.create_cluster("a", bootstrap={"from": FROM_SCHEDULE, "startEmptyIfNoBackup": True})
    world.user.schedule("a", 2, store={"volume": {"claimName": "backups"}})
    world.run(30, seconds=5)
    assert world.leader("a") is None
    assert "does not apply to a volume" in progress(world)["error"]


def test_retained_volumes_of_an_empty_start_report_no_skipped_backup(world: Simulation) -> None:
    apply_manifests(world)
    world.settle()
    expected = write_and_record(world)
    for source, reason in ((FROM_SCHEDULE, "AllHealthy"), (FROM_STORE, "UnexpectedData")):
        world.user.delete(*CLUSTER)
        world.settle()
        apply_manifests(world, source)
        world.settle()
        assert (keys(world), degraded_reason(world)) == (expected, reason)
        assert world.status(*CLUSTER).get("restore", {}).get("phase") != "Skipped"


@pytest.mark.parametrize("first", [{}, {"from": FROM_STORE, "startEmptyIfNoBackup": True}], ids=["none", "other"])
def test_running_cluster_adopts_the_manifest(world: Simulation, first: Manifest) -> None:
    world.user.create_cluster("a", bootstrap=first)
    world.settle()
    world.user.schedule("a", 2, continuous={"enabled": True})
    expected, pod = write_and_record(world), KubeObject(world.store.get("Pod", "a-0") or {}).uid
    world.user.edit(*CLUSTER, bootstrap={"from": {"store": None, **FROM_SCHEDULE}, "startEmptyIfNoBackup": True})
    world.settle()
    assert (world.is_ready(*CLUSTER), KubeObject(world.store.get("Pod", "a-0") or {}).uid) == (True, pod)

    world.user.delete(*CLUSTER)
    world.settle()
    apply_manifests(world)
    world.settle()
    assert (keys(world), degraded_reason(world)) == (expected, "AllHealthy")

    lose_namespace(world)
    apply_manifests(world)
    world.settle()
    assert (keys(world), progress(world)["phase"]) == (expected, "Completed")


@pytest.mark.parametrize("nth", [1, 2])
def test_empty_start_survives_operator_restarts(world: Simulation, nth: int) -> None:
    apply_manifests(world, members=3)
    for step in range(60):
        world.step()
        if step % nth == 0:
            world.operator.restart()
    world.settle()
    assert (world.is_ready(*CLUSTER), progress(world)["phase"], len(warnings(world))) == (True, "Skipped", 1)
    assert "s3://" in progress(world)["message"]


def test_source_that_changes_before_the_bootstrap_is_selected_again(world: Simulation) -> None:
    apply_manifests(world, FROM_STORE)
    world.run_until(lambda: world.status(*CLUSTER).get("restore", {}).get("phase") == "Skipped")
    world.user.edit(*CLUSTER, bootstrap={"startEmptyIfNoBackup": False})
    world.run(30, seconds=5)
    assert ("bootstrap" in world.status(*CLUSTER), degraded_reason(world)) == (False, "BackupUnavailable")


def test_restore_into_an_empty_cluster_accepts_the_store_of_another(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.user.schedule("a", 2, continuous={"enabled": True})
    world.settle()
    expected = write_and_record(world)
    world.user.restore("e-back", FROM_STORE)
    world.user.create_cluster("e")
    world.settle()
    leader = world.leader("e")
    assert leader is not None
    assert (world.phase("EtcdRestore", "e-back"), frozenset(leader.data.keys)) == ("Completed", expected)
