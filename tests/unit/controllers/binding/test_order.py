"""The order of a plan's writes, and which of them continue when another is rejected."""

from contextlib import suppress
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden, KubeError, Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.core.kube.names import Manifest
from unit.controllers.binding.changes import acknowledge, add_second_cluster, held_clusters, set_overrides, sync_git
from unit.controllers.binding.fakes import (
    ACCESS,
    FakeKube,
    ReconcileRunner,
    bound_reason,
    kube,
    put_cluster,
    reconcile,
    secret,
)
from unit.controllers.binding.hosted_world import OLD_ETCD, HostedWorld
from unit.controllers.binding.migration_world import READY, STANDBY, Migration

__all__ = ["kube", "reconcile"]

DENIED = Forbidden(status=403, reason="Forbidden", message="denied by a policy")
UNAVAILABLE = Unavailable(status=500, reason="InternalError", message="no webhook")


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> HostedWorld:
    created = HostedWorld(monkeypatch)
    created.bind()
    created.kube.writes.clear()
    return created


def fail_patches(kube: FakeKube, **errors: KubeError) -> None:
    """Answer the patches of each named kind with its error."""

    async def patch(resource: Resource, *args: Any, **options: Any) -> None:
        if resource.kind in errors:
            raise errors[resource.kind]
        await FakeKube.patch(kube, resource, *args, **options)

    vars(kube)["patch"] = patch


async def deny(_: Manifest) -> None:
    raise DENIED


def test_stray_writes_are_recorded_before_the_switch_back(world: HostedWorld) -> None:
    sync_git(world)
    world.run(1)
    assert [write.split()[1] for write in world.kube.writes] == ["ConfigMap", "Deployment", "b"]


def test_rejected_record_is_reported(world: HostedWorld) -> None:
    fail_patches(world.kube, ConfigMap=DENIED)
    world.container["args"].append("--v=3")
    world.run(4, seconds=100)
    assert world.state == ("Degraded", "RequestRejected")


def test_temporary_failure_of_the_record_is_retried_without_a_report(world: HostedWorld) -> None:
    fail_patches(world.kube, ConfigMap=UNAVAILABLE)
    world.container["args"].append("--v=3")
    with pytest.raises(Unavailable):
        world.run(1)
    assert world.state == ("Bound", "Bound")


def test_lasting_failure_of_the_record_is_reported(world: HostedWorld) -> None:
    fail_patches(world.kube, ConfigMap=UNAVAILABLE)
    world.container["args"].append("--v=3")
    for _ in range(4):
        with suppress(Unavailable):
            world.run(1, seconds=100)
    assert world.state == ("Degraded", "ReconcileFailed")


@pytest.mark.parametrize("error", [DENIED, UNAVAILABLE, KubeError(status=413, reason="TooLarge", message="no")])
def test_failed_record_of_stray_writes_does_not_hold_up_the_switch_back(world: HostedWorld, error: KubeError) -> None:
    fail_patches(world.kube, ConfigMap=error)
    sync_git(world)
    world.run(2)
    assert world.is_configured
    assert world.status["strayWrites"]


def test_failed_record_does_not_hide_stray_writes(world: HostedWorld) -> None:
    fail_patches(world.kube, ConfigMap=UNAVAILABLE)
    world.start_pod("stray", uses_cluster=False)["spec"]["containers"][0]["args"] = [OLD_ETCD]
    world.run(2)
    assert world.state == ("Degraded", "RequestRejected")
    assert world.status["strayWrites"]


def test_acknowledgement_does_not_outlast_a_rejected_switch_back(world: HostedWorld) -> None:
    fail_patches(world.kube, Deployment=DENIED)
    sync_git(world)
    world.run(2)
    acknowledged = world.status["strayWrites"]["id"]
    acknowledge(world)
    world.run(2)
    assert world.status["strayWrites"]["id"] != acknowledged


def test_rejection_is_reported_at_once_and_retried_after_a_delay(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(4)
    fail_patches(kube, Deployment=DENIED)
    kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    results = reconcile(4)
    assert [result.requeue_after == 0 for result in results] == [True, False, True, False]
    assert bound_reason(kube) == "RequestRejected"


def test_reconcile_with_a_rejected_write_leaves_no_false_ready_condition(world: HostedWorld) -> None:
    fail_patches(world.kube, Deployment=DENIED)
    sync_git(world, ready=False)
    world.run(1)
    assert world.state == ("Degraded", "RequestRejected")


def test_rejected_write_is_retried_without_a_status_write(world: HostedWorld) -> None:
    fail_patches(world.kube, Deployment=DENIED)
    sync_git(world, ready=False)
    world.run(4)
    world.kube.writes.clear()
    world.run(6)
    assert (world.state, world.kube.writes) == (("Degraded", "RequestRejected"), [])
    fail_patches(world.kube)
    world.run(2)
    assert world.is_configured


def test_rejection_does_not_hide_that_reconciles_keep_failing(world: HostedWorld) -> None:
    async def time_out(_: Manifest) -> None:
        raise Unavailable(status=504, reason="Timeout", message="no response")

    fail_patches(world.kube, Deployment=DENIED)
    sync_git(world, ready=False)
    world.run(2)
    vars(world.kube)["apply_status"] = time_out
    world.start_pod("another")
    world.run(1)
    for _ in range(3):
        with pytest.raises(Unavailable):
            world.run(1)


def test_record_of_a_restore_is_reported_only_once_it_was_read(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    reconcile(5)
    put_cluster(kube, "2", "1/replaced")
    kube.writes.clear()
    (result,) = reconcile(1)
    assert ([write.split()[1] for write in kube.writes], result.requeue_after) == (["ConfigMap"], 0)


def test_workload_is_not_restarted_without_the_record_of_other_data(world: HostedWorld) -> None:
    vars(world.kube)["apply"] = deny
    put_cluster(world.kube, "2", uid="second", accepted="second")
    world.run()
    assert (world.state, set(world.kube.writes)) == (("Degraded", "RequestRejected"), {"status b"})


def test_record_with_a_finalizer_does_not_hold_a_former_cluster(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    async def mark_deleted(resource: Resource, namespace: str, name: str, **_: Any) -> None:
        kube.named(resource.kind, name, namespace)["metadata"]["deletionTimestamp"] = "2026-11-30T00:00:00Z"

    add_second_cluster(kube)
    set_overrides(kube, "e")
    reconcile(8)
    vars(kube)["delete"] = mark_deleted
    set_overrides(kube)
    assert reconcile(8)[-1].requeue_after
    assert (bound_reason(kube), held_clusters(kube)) == ("Bound", [])


def test_no_agent_waits_for_a_cutover_without_the_finalizer(monkeypatch: pytest.MonkeyPatch) -> None:
    migration = Migration(monkeypatch)
    fail_patches(migration.host, ApiServerBinding=DENIED)
    migration.bind(migration=STANDBY)
    assert (migration.verdict, migration.tenant.agents()) == (("False", "RequestRejected"), {})


def test_rejected_record_does_not_hold_up_a_cutover(monkeypatch: pytest.MonkeyPatch) -> None:
    migration = Migration(monkeypatch)
    migration.bind(migration=STANDBY)
    assert migration.verdict == READY
    vars(migration.host)["apply"] = deny
    migration.fence()
    migration.open()
    migration.run(12)
    assert migration.binding.status["migration"]["switched"]
