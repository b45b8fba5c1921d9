"""The way to lift a fence outlives the namespace, the source's Secret and the EtcdMigration."""

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from model.scenarios.builders_migration import CANCELABLE, checked_migration, migration_in
from model.simulator.migration_world import MigrationWorld

CREDENTIALS = {"ca.crt": b"a", "tls.crt": b"a", "tls.key": b"a"}
COMMAND = b"etcdctl --endpoints=https://192.0.2.1:2379 --cacert=ca.crt --cert=tls.crt --key=tls.key alarm disarm"


def _delete_namespace(world: MigrationWorld) -> None:
    """Reject new objects, and delete the existing ones."""
    metadata = {"name": "ns", "deletionTimestamp": world.now.isoformat()}
    world.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    for kind in ("Pod", "Secret", "EtcdRestore", "PersistentVolumeClaim"):
        world.operator.kube.denied[f"create {kind}"] = Forbidden(status=403, reason="Forbidden", message="terminating")
    for pod in world.pods_named("m-"):
        world.delete("Pod", pod["metadata"]["name"])
    for kind, name in (("Secret", "old"), ("EtcdMigration", "m"), ("EtcdCluster", "a")):
        world.delete(kind, name)


@pytest.mark.parametrize("phase", CANCELABLE)
def test_deleting_the_namespace_lifts_the_fence(phase: str) -> None:
    world = migration_in(phase)
    if phase == "Copying":
        world.run_until(lambda: world.source.fences)
    _delete_namespace(world)
    world.run_until(lambda: world.migration is None, steps=15)
    assert (world.source.fences, world.fence_record) == (set(), {})


@pytest.mark.parametrize("obstacle", [{"admits_operator": False}, {"cluster_id": "51"}], ids=str)
def test_namespace_is_deleted_and_the_record_stays_if_the_fence_cannot_be_lifted(obstacle: dict[str, object]) -> None:
    world = migration_in("Restoring")
    vars(world.source).update(obstacle)
    _delete_namespace(world)
    world.run_until(lambda: world.condition("Degraded") == ("True", "LiftFailed"), steps=3)
    assert "etcd-fence-" in (world.status.message or "")
    world.run_until(lambda: world.migration is None, seconds=20, steps=10)
    assert world.source.fences
    assert {**CREDENTIALS, "command": COMMAND}.items() <= world.fence_record.items()


def test_deleting_the_namespace_keeps_the_fence_once_the_target_has_opened() -> None:
    world = migration_in("Switching")
    world.run_until(lambda: world.reconcile_migration() == ["disarm"] or world.open_copies(), seconds=0)
    world.client_writes.clear()
    _delete_namespace(world)
    world.run_until(lambda: world.migration is None, steps=15)
    assert world.source.fences
    assert "command" not in world.fence_record


def test_fence_is_lifted_after_the_secret_was_deleted() -> None:
    world = migration_in("Restoring")
    world.delete("Secret", "old")
    world.operator.restart()
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")
    assert "disarm source" not in world.migration_writes


def test_record_outlives_a_migration_whose_finalizer_was_removed() -> None:
    world = migration_in("Restoring")
    world.delete("Secret", "old")
    world.delete("EtcdMigration", "m")
    world.edit("EtcdMigration", "m", {"metadata": {"finalizers": []}})
    for _ in range(5):
        world.step()
    assert not world.open_copies()
    assert {**CREDENTIALS, "command": COMMAND}.items() <= world.fence_record.items()
    (fence,) = world.source.fences
    assert f"memberID:{fence}".encode() in world.fence_record["instructions"]


def test_source_is_not_fenced_without_a_record() -> None:
    world = checked_migration()
    world.operator.kube.denied["apply Secret"] = Forbidden(status=403, reason="Forbidden", message="exceeded quota")
    world.confirm()
    world.assert_canceled("RequestRejected")
    assert "migration-copy" not in world.pods.started


def test_target_is_not_opened_while_the_record_has_the_command() -> None:
    world = migration_in("Switching")
    world.operator.kube.denied["apply Secret"] = Forbidden(status=403, reason="Forbidden", message="denied")
    world.run_until(lambda: world.condition("Degraded") == ("True", "RequestRejected"), steps=3)
    world.operator.kube.denied.clear()
    world.assert_completed()
