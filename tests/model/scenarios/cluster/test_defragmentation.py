"""Automatic and requested defragmentation, with slow members and operator crashes."""

from collections.abc import Iterator
from datetime import timedelta

import pytest

from etcd_operator.core.helper.pod import Purpose, purpose_labels
from etcd_operator.core.kube.names import CLIENT_OF, DEFRAGMENT, Manifest
from model.scenarios.builders import condition, run, run_until, spec
from model.scenarios.cluster.helpers import CHECK_SECONDS, Scheduler
from model.simulator.world import World

GI = 2**30


@pytest.fixture
def world() -> Iterator[World]:
    world = World()
    yield world
    world.close()


def start(world: World, members: int = 3, **fields: object) -> None:
    world.apply(spec(members, tls=False, **fields))
    world.settle()


def fragment(world: World, gibibytes: float) -> None:
    """Grow the database files, then free their space. The quota is 2Gi."""
    (leader,) = world.etcd.leaders.values()
    for entry in (f"fill {int(gibibytes * GI)}", "compact", "nothing"):
        assert world.etcd.append(leader, entry)


def request(world: World, value: str) -> None:
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {DEFRAGMENT: value}}})


def status(world: World) -> Manifest:
    assert world.cluster is not None
    current: Manifest = world.cluster["status"]
    return current


def last_run(world: World) -> Manifest:
    current: Manifest = status(world).get("defragmentation", {}).get("run", {})
    return current


def is_completed(world: World) -> bool:
    return last_run(world).get("phase") == "Completed"


def event_reasons(world: World) -> list[str]:
    return [event.split()[1].rstrip(":") for event in world.operator.events]


def test_request_defragments_each_member_once_with_the_leader_last(world: World) -> None:
    start(world)
    leader = status(world)["leader"]
    world.operator.events.clear()
    request(world, "1")
    world.settle()
    assert sorted(world.etcd.defragmented) == ["a-0", "a-1", "a-2"]
    assert world.etcd.defragmented[-1] == leader != status(world)["leader"]
    expected = ["Defragmenting", "Defragmenting", "MovingLeader", "Defragmenting", "DefragmentationCompleted"]
    assert event_reasons(world) == expected
    assert status(world)["phase"] == "Ready"

    world.operator.restart()
    assert run(world, 5) == []
    request(world, "2")
    world.settle()
    assert len(world.etcd.defragmented) == 6


def test_request_is_not_repeated_by_a_recreated_cluster(world: World) -> None:
    start(world)
    world.delete("EtcdCluster", "a")
    world.apply(spec())
    request(world, "exported")
    world.settle()
    assert world.etcd.defragmented == []


@pytest.mark.parametrize("members", [1, 3])
def test_request_survives_a_crash_after_every_write(world: World, members: int) -> None:
    start(world, members)
    fragment(world, 0.05)
    request(world, "1")
    for _ in range(20):
        world.reconcile({1: "crash after"})
        world.tick()
    assert is_completed(world)
    assert sorted(world.etcd.defragmented) == sorted(world.etcd.processes)


def test_slow_member_is_reported_and_never_replaced(world: World) -> None:
    start(world, healing={"replaceAfter": "10s"})
    member_ids = world.membership.voters
    world.etcd.slow_disks = set(world.etcd.processes)
    fragment(world, 1.7)
    run_until(world, lambda: bool(world.etcd.defragmented))
    (slow,) = world.etcd.defragmented
    world.operator.restart()
    world.apply(spec(healing={"replaceAfter": "10s"}, options={"snapshotCount": 5}))
    assert set(run(world, 90)) <= {"apply status", "apply ConfigMap", "apply StatefulSet"}
    reported = next(member for member in status(world)["members"] if member["name"] == slow)
    assert (reported["reason"], reported.get("healthy")) == ("Defragmenting", None)
    assert (condition(world, "Degraded")["status"], condition(world, "Available")["status"]) == ("False", "True")

    world.tick(600)
    assert set(run(world, 30)) == {"apply status"}
    assert f"delete pod {slow}" in condition(world, "Degraded")["message"]

    world.etcd.slow_disks.clear()
    world.settle()
    assert is_completed(world)
    assert len(world.etcd.defragmented) == 3
    assert world.membership.voters == member_ids


def test_member_that_never_finishes_is_restarted_with_its_data(world: World) -> None:
    start(world, healing={"replaceAfter": "10s"})
    member_ids = world.membership.voters
    world.etcd.slow_disks = set(world.etcd.processes)
    request(world, "1")
    run_until(world, lambda: bool(world.etcd.defragmented))
    world.tick(3500)
    assert set(run(world, 20)) == {"apply status"}
    world.tick(100)
    run_until(world, lambda: last_run(world)["phase"] == "Failed")
    world.settle()
    assert (status(world)["phase"], world.membership.voters) == ("Ready", member_ids)


def test_cluster_stays_ready_during_an_automatic_run(world: World) -> None:
    start(world)
    fragment(world, 1.7)
    world.etcd.slow_disks = set(world.etcd.processes)
    phases = set()
    for second in range(60):
        if second % 15 == 14:  # Each member hangs for long enough to fail its readiness probe.
            for process in world.etcd.processes.values():
                process.frozen = False
        world.tick()
        world.reconcile()
        phases.add(status(world)["phase"])
    assert is_completed(world)
    assert phases == {"Ready"}


def test_run_waits_for_a_backup(world: World) -> None:
    start(world)
    labels = {CLIENT_OF: "a", **purpose_labels(Purpose.BACKUP_SAVE)}
    metadata = {"name": "save", "namespace": "ns", "labels": labels}
    world.store.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": []}})
    world.edit("Pod", "save", {"status": {"containerStatuses": [{"name": "save", "state": {"running": {}}}]}})
    request(world, "1")
    world.reconcile()
    assert status(world)["defragmentation"] == {"waitingFor": "A backup is running."}
    assert (world.operator.result.requeue_after or 0) < 6
    world.delete("Pod", "save")
    run_until(world, lambda: is_completed(world))


def test_only_member_is_not_reported_as_lost(world: World) -> None:
    start(world, 1)
    world.etcd.slow_disks = {"a-0"}
    request(world, "1")
    run(world, 30)
    assert (status(world)["phase"], condition(world, "Available")["reason"]) == ("Unavailable", "Defragmenting")
    assert "quorumLost" not in status(world)


def test_run_fails_if_the_member_restarts(world: World) -> None:
    start(world)
    world.etcd.slow_disks = set(world.etcd.processes)
    request(world, "1")
    run_until(world, lambda: bool(world.etcd.defragmented))
    world.delete("Pod", world.etcd.defragmented[0])
    world.settle()
    assert last_run(world)["phase"] == "Failed"
    assert len(world.etcd.defragmented) == 1
    assert "DefragmentationFailed" in event_reasons(world)


def test_run_starts_on_time_in_a_large_fleet(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The compaction changes only the space in use, and no event marks the end of the delay."""
    scheduler = Scheduler(world, monkeypatch)
    scheduler.join_fleet()
    (leader,) = world.etcd.leaders.values()
    world.etcd.append(leader, f"fill {GI}")
    scheduler.run(CHECK_SECONDS)
    fragment(world, 1)
    assert scheduler.run(2 * CHECK_SECONDS, lambda: "defragmentation" in status(world)) <= CHECK_SECONDS
    assert 595 <= scheduler.run(700, lambda: bool(world.etcd.defragmented)) <= 605
    assert scheduler.run(60, lambda: is_completed(world)) < 10


def test_run_waits_for_the_window_without_writes(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    scheduler = Scheduler(world, monkeypatch)
    scheduler.join_fleet(defragmentation={"window": {"schedule": "10 0 * * *"}})
    opens_at = world.now.replace(minute=10, second=0, microsecond=0)
    fragment(world, 1.7)
    scheduler.run(CHECK_SECONDS + 5)
    assert "The maintenance window opens at" in status(world)["defragmentation"]["waitingFor"]
    version = world.store.version
    scheduler.run(600, lambda: world.store.version != version)
    assert opens_at <= world.now < opens_at + timedelta(seconds=3)
    assert last_run(world)["trigger"] == "NearQuota"
