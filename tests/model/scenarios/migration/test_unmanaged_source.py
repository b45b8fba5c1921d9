"""A migration follows its UnmanagedEtcd until the cutover starts, and then no longer depends on it."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.api.base import API_VERSION
from etcd_operator.clients.kube.errors import Forbidden
from model.scenarios.builders import spec
from model.scenarios.builders_migration import CANCELABLE
from model.simulator.migration_pods import SOURCE_URL
from model.simulator.migration_world import MigrationWorld

REFERENCE = {"unmanagedEtcdRef": {"name": "host"}}
CONNECTION = {"endpoints": [SOURCE_URL], "tlsRef": {"name": "old"}}
OTHER_URL = "https://192.0.2.9:2379"
ELSEWHERE = {"endpoints": [OTHER_URL], "tlsRef": {"name": "missing"}}
Change = Callable[[MigrationWorld], None]


def _create_unmanaged_etcd(world: MigrationWorld, fields: dict[str, Any]) -> None:
    metadata = {"name": "host", "namespace": "ns"}
    world.store.create({"apiVersion": API_VERSION, "kind": "UnmanagedEtcd", "metadata": metadata, "spec": fields})


def _checked_migration() -> MigrationWorld:
    world = MigrationWorld(spec(1, tls=False))
    _create_unmanaged_etcd(world, CONNECTION)
    world.create_migration(source=REFERENCE)
    world.run_to("ReadyForCutover")
    return world


def _migration_in(phase: str) -> MigrationWorld:
    world = _checked_migration()
    world.confirm()
    world.run_to(phase)
    return world


def _edit(world: MigrationWorld) -> None:
    world.edit("UnmanagedEtcd", "host", {"spec": ELSEWHERE})


def _delete(world: MigrationWorld) -> None:
    world.delete("UnmanagedEtcd", "host")


def _recreate(world: MigrationWorld) -> None:
    _delete(world)
    _create_unmanaged_etcd(world, ELSEWHERE)


def _delete_with_secret(world: MigrationWorld) -> None:
    _delete(world)
    world.delete("Secret", "old")


def _replace_key(world: MigrationWorld) -> None:
    world.edit("Secret", "old", {"data": {"tls.key": "Yg=="}})


def _recreate_secret_empty(world: MigrationWorld) -> None:
    world.delete("Secret", "old")
    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old"}, "data": {}})


def test_missing_unmanaged_etcd_blocks_until_it_is_created() -> None:
    world = MigrationWorld(spec(1, tls=False))
    world.create_migration(source=REFERENCE)
    world.run_to("Blocked")
    assert world.condition("Degraded") == ("True", "SourceNotFound")
    assert "UnmanagedEtcd host does not exist" in (world.status.message or "")
    assert not world.pods.started
    _create_unmanaged_etcd(world, CONNECTION)
    world.run_to("ReadyForCutover")
    world.confirm()
    world.assert_completed()
    assert "Suspend the backup schedules of UnmanagedEtcd host" in (world.status.message or "")


@pytest.mark.parametrize("is_confirmed_first", [False, True])
def test_edit_discards_the_check_and_the_cutover_id(is_confirmed_first: bool) -> None:
    world = _checked_migration()
    reviewed_id = world.status.cutover_id
    if is_confirmed_first:
        world.confirm()
    world.edit("UnmanagedEtcd", "host", {"spec": {"endpoints": [OTHER_URL]}})
    world.reconcile_migration()
    assert (world.status.phase, world.status.source) == ("Checking", None)
    world.set_spec(confirm=reviewed_id)
    world.run_to("ReadyForCutover")
    world.step()
    assert world.status.attempt is None
    assert world.status.source is not None
    assert world.status.source.endpoints == (OTHER_URL,)


def test_edit_of_other_fields_changes_nothing() -> None:
    world = _checked_migration()
    world.step()
    world.edit("UnmanagedEtcd", "host", {"spec": {"allowUndelete": True}})
    assert not world.reconcile_migration()


def test_deletion_before_the_cutover_blocks() -> None:
    world = _checked_migration()
    world.confirm()
    _delete(world)
    world.run_to("Blocked")
    assert (world.status.attempt, world.condition("Degraded")) == (None, ("True", "SourceNotFound"))


def test_reapplied_manifest_with_a_confirmation_is_refused() -> None:
    world = MigrationWorld(spec(1, tls=False))
    _create_unmanaged_etcd(world, CONNECTION)
    world.create_migration(source=REFERENCE, confirm="earlier")
    world.run_to("Blocked")
    assert world.condition("Degraded") == ("True", "CutoverNotRequested")


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("phase", [*CANCELABLE, "Switching"])
@pytest.mark.parametrize("change", [_edit, _delete, _recreate])
def test_cutover_completes_despite_a_change(change: Change, phase: str) -> None:
    world = _migration_in(phase)
    change(world)
    world.operator.restart()
    world.assert_completed()
    assert world.status.source is not None
    assert world.status.source.endpoints == (SOURCE_URL,)


@pytest.mark.parametrize("is_canceled_first", [False, True])
@pytest.mark.parametrize(
    "change", [_edit, _delete, _recreate, _delete_with_secret, _replace_key, _recreate_secret_empty]
)
def test_cancellation_lifts_the_fence_despite_a_change(change: Change, is_canceled_first: bool) -> None:
    world = _migration_in("Restoring")
    world.set_spec(confirm=None)
    if is_canceled_first:
        world.run_to("Canceling")
    change(world)
    world.operator.restart()
    world.run_to("Canceled", seconds=2)
    world.assert_canceled("Canceled")


def test_cancellation_uses_a_corrected_secret() -> None:
    world = _migration_in("Restoring")
    world.source.client_key = b"b"
    world.set_spec(confirm=None)
    world.run_until(lambda: world.condition("Degraded") == ("True", "LiftFailed"))
    assert "An edit of the UnmanagedEtcd has no effect" in (world.status.message or "")
    _replace_key(world)
    world.assert_canceled("Canceled")


def test_cancellation_uses_an_inline_correction() -> None:
    world = _migration_in("Restoring")
    world.source.client_key = b"b"
    world.set_spec(confirm=None)
    world.run_until(lambda: world.condition("Degraded") == ("True", "LiftFailed"))
    data = {"ca.crt": "YQ==", "tls.crt": "Yg==", "tls.key": "Yg=="}
    world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "new"}, "data": data})
    world.set_spec(source={"unmanagedEtcdRef": None, "endpoints": [SOURCE_URL], "tlsRef": {"name": "new"}})
    world.run_to("Canceled", seconds=2)
    world.assert_canceled("Canceled")


def test_edit_during_a_cutover_discards_the_id_for_the_retry() -> None:
    world = _migration_in("Copying")
    world.edit("UnmanagedEtcd", "host", {"spec": {"endpoints": [OTHER_URL]}})
    world.set_spec(confirm=None)
    world.run_to("Canceled")
    first = world.status.attempt
    world.confirm()
    world.run_to("ReadyForCutover")
    assert world.status.attempt == first


def test_operator_lifts_the_fence_when_the_namespace_is_deleted() -> None:
    world = _migration_in("Restoring")
    metadata = {"name": "ns", "deletionTimestamp": world.now.isoformat()}
    world.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    world.operator.kube.denied["create Pod"] = Forbidden(status=403, reason="Forbidden", message="terminating")
    _delete_with_secret(world)
    world.delete("EtcdMigration", "m")
    world.run_until(lambda: not world.source.fences, steps=15)
    assert "disarm source" in world.migration_writes
