"""Rounds of the schedule controller over a stand-in for the API server: what is made, what goes, what is told."""

import asyncio
from datetime import datetime, timedelta
from typing import Any, cast

import pytest

from etcd_operator.clients.kube import EventRecorder, Kube, Manifest
from etcd_operator.controllers.schedule.controller import EtcdBackupScheduleController
from etcd_operator.core.kube.names import BACKUP_ID, STORED_BACKUP, UNTRIED, WITHOUT_QUORUM
from etcd_operator.runtime.controller import Key, Result
from support.api import Api
from support.restores import manifest as restore
from support.schedules import BORN, NOW, manifest, seen

KEY = Key("EtcdBackupSchedule", "ns", "a")
HALF_AN_HOUR = timedelta(minutes=30)


class World(Api):
    """The API server, the time, and a controller that may die at any moment."""

    def __init__(self) -> None:
        super().__init__()
        self.at = BORN
        self.metrics: dict[str, Any] = {}
        self.restart()

    def restart(self) -> None:
        self.controller = EtcdBackupScheduleController(
            kube=cast(Kube, self),
            events=cast(EventRecorder, self),
            on_conditions=lambda key, told: None,
            on_backups=lambda key, state: self.metrics.update({key.name: state}),
            now=lambda: self.at,
        )

    def look(self, at: datetime | None = None) -> Result:
        """One round at that time."""
        self.at = at or self.at
        self.now = f"{self.at:%Y-%m-%dT%H:%M:%SZ}"
        return asyncio.run(self.controller.reconcile(KEY, changed=True))

    def finish(self, state: str = "Complete", **status: Any) -> None:
        """All backups that run end so."""
        told = {"state": state, "verified": "Checksum", "clusterID": "e1", "snapshotBytes": 2**20, **status}
        for (kind, _, name), each in list(self.objects.items()):
            if kind == "EtcdBackup" and not each.get("status"):
                self.change(kind, name, {"status": told})

    def going(self) -> list[str]:
        """Those that are being deleted."""
        found = [each["metadata"] for (kind, _, _), each in self.objects.items() if kind == "EtcdBackup"]
        return [each["name"].removeprefix("a-2026") for each in found if each.get("deletionTimestamp")]

    def backups(self) -> list[str]:
        return sorted(name.removeprefix("a-2026") for kind, _, name in self.objects if kind == "EtcdBackup")

    def told(self, condition: str) -> Manifest:
        conditions = self.named("EtcdBackupSchedule", "a")["status"]["conditions"]
        return next(each for each in conditions if each["type"] == condition)


@pytest.fixture
def world() -> World:
    made = World()
    made.put(manifest())
    return made


def test_a_backup_is_made_at_its_time_and_the_next_look_is_at_the_next_one(world: World) -> None:
    assert world.look().requeue_after == pytest.approx(30 * 60 + seen().delay.total_seconds(), abs=1)
    assert world.backups() == []
    world.look(NOW)
    assert world.backups() == ["1121-0900"]
    made = world.named("EtcdBackup", "a-20261121-0900")
    assert made["metadata"]["labels"] == {"externaletcd.io/schedule": "a"}
    assert made["spec"] == {
        "clusterRef": {"name": "a"},
        "store": {"volume": {"claimName": "backups", "path": ""}},
        "verify": "Checksum",
    }
    status = world.named("EtcdBackupSchedule", "a")["status"]
    assert (status["lastScheduleTime"], status["nextScheduleTime"]) == ("2026-11-21T09:00:00Z", "2026-11-21T09:30:00Z")
    world.finish()
    world.look()
    assert world.told("UpToDate")["message"] == "the last good backup is a-20261121-0900 of 2026-11-21 09:01 UTC"
    assert world.metrics["a"] == (NOW.timestamp(), False)


def test_at_rest_two_reads_and_no_write(world: World) -> None:
    world.look(NOW)
    world.finish()
    world.look()
    world.writes.clear()
    reads = world.reads
    world.look(NOW + timedelta(minutes=10))
    assert (world.writes, world.reads - reads) == ([], 2)


def test_an_operator_that_dies_before_it_tells_makes_no_second_backup(world: World, monkeypatch: Any) -> None:
    async def die(self: Api, manifest: Manifest) -> Manifest:
        raise asyncio.CancelledError

    with monkeypatch.context() as dying:
        dying.setattr(Api, "apply_status", die)
        with pytest.raises(asyncio.CancelledError):
            world.look(NOW)
    world.restart()
    world.look()
    assert world.writes == ["create EtcdBackup a-20261121-0900", "status EtcdBackupSchedule a"]


def test_its_backups_wake_it(world: World) -> None:
    world.look()
    assert list(world.controller.followers(Key("EtcdBackup", "ns", "a-20261121-0900"))) == [KEY]
    assert not list(world.controller.followers(Key("EtcdBackup", "other", "a-20261121-0900")))
    assert not list(world.controller.followers(Key("EtcdBackup", "ns", "a-by-hand")))


def test_old_backups_go_with_their_data_and_only_after_a_newer_good_one(world: World) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"retention": {"keepLast": 2}}})
    for number in range(3):
        world.look(NOW + number * HALF_AN_HOUR)
        if number < 2:
            world.finish()
    assert world.backups() == ["1121-0900", "1121-0930", "1121-1000"]
    assert world.going() == []
    world.finish()
    world.writes.clear()
    world.look()
    assert world.writes[0] == "patch EtcdBackup a-20261121-0900"
    world.look()
    assert world.going() == ["1121-0900"]
    world.look()
    world.writes.clear()
    world.look()
    assert world.writes == []


def test_a_backup_that_is_being_restored_stays(world: World) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"retention": {"keepLast": 1}}})
    world.put(restore(status={"state": "Filling", "backup": "a-20261121-0900"}))
    for number in range(3):
        world.look(NOW + number * HALF_AN_HOUR)
        world.finish()
        world.look()
        world.look()
    assert world.going() == ["1121-0930"]
    world.change("EtcdRestore", "back", {"status": {"state": "Done"}})
    world.look()
    world.look()
    assert world.going() == ["1121-0900", "1121-0930"]


@pytest.mark.parametrize("by", ["backupRef", "location"])
def test_a_backup_that_an_etcd_is_being_founded_with_stays(world: World, by: str) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"retention": {"keepLast": 1}}})
    founding = {"bootstrap": {"from": {by: {"name": "a-20261121-0900"}}}}
    head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster"}
    world.put({**head, "metadata": {"name": "new", "namespace": "ns"}, "spec": founding})
    for number in range(2):
        world.look(NOW + number * HALF_AN_HOUR)
        world.finish()
        world.look()
        world.look()
    assert world.going() == []
    world.change("EtcdCluster", "new", {"status": {"bootstrap": {"clusterID": "e2"}}})
    world.look()
    world.look()
    assert world.going() == ["1121-0900"]


def test_replacing_takes_the_running_one_away_and_the_next_one_waits(world: World) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"concurrencyPolicy": "Replace"}})
    world.look(NOW)
    world.look(NOW + HALF_AN_HOUR)
    assert world.going() == ["1121-0900"]
    replaced = world.named("EtcdBackup", "a-20261121-0900")
    assert (replaced["spec"]["deletionPolicy"], replaced["metadata"]["finalizers"]) == ("Delete", [STORED_BACKUP])
    world.look(NOW + 2 * HALF_AN_HOUR)
    assert world.backups() == ["1121-0900", "1121-0930"]
    world.finish()
    world.look()
    assert world.backups() == ["1121-0900", "1121-0930", "1121-1000"]


def test_an_operator_that_dies_before_it_deletes_the_replaced_one_does_so_later(world: World, monkeypatch: Any) -> None:
    async def die(self: Api, *_: Any, **__: Any) -> Manifest:
        raise asyncio.CancelledError

    world.change("EtcdBackupSchedule", "a", {"spec": {"concurrencyPolicy": "Replace"}})
    world.look(NOW)
    with monkeypatch.context() as dying:
        dying.setattr(Api, "patch", die)
        with pytest.raises(asyncio.CancelledError):
            world.look(NOW + HALF_AN_HOUR)
    world.restart()
    world.look()
    assert (world.backups(), world.going()) == (["1121-0900", "1121-0930"], ["1121-0900"])


def test_a_store_that_was_mistyped_is_told_and_once_corrected_the_next_run_uses_it(world: World) -> None:
    world.look(NOW)
    world.finish("Waiting", summary="Waiting: no PersistentVolumeClaim backups")
    world.look()
    assert world.named("EtcdBackupSchedule", "a")["status"]["summary"] == "Waiting: no PersistentVolumeClaim backups"
    told = "EtcdBackup a-20261121-0900 has not begun: no PersistentVolumeClaim backups"
    assert (world.told("Degraded")["reason"], world.told("Degraded")["message"]) == ("BackupWaiting", told)
    world.change("EtcdBackupSchedule", "a", {"spec": {"store": {"volume": {"claimName": "backup"}}}})
    world.look(NOW + HALF_AN_HOUR)
    assert world.backups() == ["1121-0930"]
    assert world.named("EtcdBackup", "a-20261121-0930")["spec"]["store"]["volume"]["claimName"] == "backup"
    assert world.told("Degraded")["status"] == "False"


def test_failures_are_told_and_then_that_the_last_good_backup_is_too_old(world: World) -> None:
    failed = [{"type": "Failed", "status": "True", "reason": "R", "message": "no such bucket"}]
    for each in failed:
        each["lastTransitionTime"] = "2026-11-21T09:00:00Z"
    for number in range(3):
        world.look(NOW + number * HALF_AN_HOUR)
        world.finish("Failed", conditions=failed)
        world.look()
    degraded = world.told("Degraded")
    assert (degraded["status"], degraded["reason"]) == ("True", "TooOld")
    assert degraded["message"] == (
        "there is no good backup, and 3 runs have brought none since; EtcdBackup a-20261121-1000 failed: no such bucket"
    )
    assert world.metrics["a"] == (None, True)
    assert [event.split(":")[0] for event in world.events] == ["BackupFailed", "TooOld"]


@pytest.mark.parametrize(
    ("spec", "told"),
    [
        ({"timeZone": "Europe/Bonn"}, "spec.timeZone 'Europe/Bonn' is no time zone; write it as Europe/Berlin or UTC"),
        ({"schedule": "0 0 31 2 *"}, "spec.schedule '0 0 31 2 *' is no cron expression: Bad day-of-month"),
    ],
)
def test_a_schedule_that_means_nothing_is_told_and_begins_nothing(world: World, spec: Manifest, told: str) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": spec})
    assert world.look(NOW).requeue_after is None
    assert world.backups() == []
    assert world.told("Degraded")["message"] == f"{told}; no backup begins until that is corrected"
    assert world.metrics["a"] == (None, True)


def test_a_backup_of_corrupt_data_is_not_a_good_one(world: World) -> None:
    complete = {"type": "Complete", "status": "True", "message": "", "lastTransitionTime": "2026-11-21T09:00:00Z"}
    world.look(NOW)
    world.finish(conditions=[complete | {"reason": "SavedCorrupt"}])
    world.look()
    assert "lastBackup" not in world.named("EtcdBackupSchedule", "a")["status"]
    assert world.told("Degraded")["message"].endswith("failed: etcd says that its data is corrupt")


def test_what_a_member_had_that_was_behind_is_not_the_last_backup_to_restore(world: World) -> None:
    """The quorum is lost, and who is left had been away for days."""
    world.look(NOW)
    world.finish(revision=900)
    world.look(NOW + HALF_AN_HOUR)
    condition = {"type": "Complete", "status": "True", "reason": WITHOUT_QUORUM, "message": "m"}
    condition["lastTransitionTime"] = "2026-11-21T09:31:00Z"
    world.finish(revision=20, conditions=[condition])
    world.look()
    assert world.named("EtcdBackupSchedule", "a")["status"]["lastBackup"]["name"] == "a-20261121-0900"
    world.change("EtcdBackup", "a-20261121-0930", {"status": {"revision": 901}})
    world.look()
    assert world.named("EtcdBackupSchedule", "a")["status"]["lastBackup"]["name"] == "a-20261121-0930"


def test_backups_that_a_schedule_of_the_name_made_of_another_etcd_are_not_its_own(world: World) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"retention": {"keepLast": 1}}})
    for number in range(2):
        world.look(NOW + number * HALF_AN_HOUR)
        world.finish()
    world.put(manifest(clusterRef={"name": "b"}, retention={"keepLast": 1}))
    world.writes.clear()
    world.look()
    assert "lastBackup" not in world.named("EtcdBackupSchedule", "a")["status"]
    world.look(NOW + 2 * HALF_AN_HOUR)
    world.finish(clusterID="e2")
    world.look()
    assert not [each for each in world.writes if each.startswith(("patch", "delete"))]


def test_a_backup_that_the_api_server_refuses_is_told(world: World) -> None:
    world.refuses["EtcdBackup"] = "spec.verify: Unsupported value"
    assert world.look(NOW).requeue_after == 30
    assert world.told("UpToDate")["message"] == (
        "there is no good backup yet; the API server refused EtcdBackup a-20261121-0900: spec.verify: Unsupported value"
    )


def test_no_backup_begins_while_the_etcd_changes_to_restored_data(world: World) -> None:
    head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "a"}}
    world.put({**head, "status": {"restore": {"state": "Starting"}}})
    assert world.look(NOW).requeue_after == 30
    assert world.backups() == []
    world.put({**head, "status": {"restore": {"state": "Done"}}})
    world.look(NOW + timedelta(seconds=30))
    assert world.backups() == ["1121-0900"]


def test_a_schedule_that_is_gone_leaves_its_backups_and_no_metric(world: World) -> None:
    world.look(NOW)
    del world.objects["EtcdBackupSchedule", "ns", "a"]
    assert world.look() == Result()
    assert world.metrics == {"a": None}
    assert world.backups() == ["1121-0900"]


def test_a_backup_that_could_not_be_restored_for_a_trial_is_good_pushes_out_none_and_is_told(world: World) -> None:
    world.put(manifest(verify="Restore", retention={"keepLast": 1}))
    world.look(NOW)
    world.finish()
    why = {
        "type": "Complete",
        "status": "True",
        "reason": UNTRIED,
        "message": "no room",
        "lastTransitionTime": world.now,
    }
    world.look(NOW + HALF_AN_HOUR)
    world.finish(conditions=[why])
    for _ in range(3):
        world.look()
    assert world.backups() == ["1121-0900", "1121-0930"]
    assert world.named("EtcdBackupSchedule", "a")["status"]["lastBackup"]["name"] == "a-20261121-0930"
    degraded = world.told("Degraded")
    assert (degraded["reason"], degraded["message"]) == ("BackupUntried", "EtcdBackup a-20261121-0930: no room")


def import_backup(world: World, day: int, state: str) -> None:
    """Recreate the backup of a day in November. Older backups get later creation timestamps."""
    name = f"a-202611{day}-0900"
    metadata = {
        "name": name,
        "creationTimestamp": f"2026-11-21T08:00:{59 - day}Z",
        "labels": {"externaletcd.io/schedule": "a"},
        "annotations": {BACKUP_ID: f"ns/{name}/original"},
    }
    spec = {"clusterRef": {"name": "a"}, "store": {"volume": {"claimName": "backups"}}}
    status = {"state": state, "verified": "Checksum"}
    world.put({"kind": "EtcdBackup", "metadata": metadata, "spec": spec, "status": status})


def test_retention_orders_recreated_backups_by_their_original_time(world: World) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"retention": {"keepLast": 1}}})
    for day, state in ((10, "Failed"), (11, "Complete"), (12, "Complete")):
        import_backup(world, day, state)
    world.look()
    assert world.going() == ["1111-0900"]
    assert world.named("EtcdBackupSchedule", "a")["status"]["lastBackup"]["name"] == "a-20261112-0900"


@pytest.mark.parametrize("state", ["Waiting", "Running"])
def test_recreated_backup_is_not_replaced_or_passed_over_during_its_lookup(world: World, state: str) -> None:
    world.change("EtcdBackupSchedule", "a", {"spec": {"concurrencyPolicy": "Replace"}})
    import_backup(world, 11, "Complete")
    import_backup(world, 12, state)
    world.look(NOW)
    assert (world.going(), world.backups()) == ([], ["1111-0900", "1112-0900", "1121-0900"])
    assert "lastBackup" not in world.named("EtcdBackupSchedule", "a")["status"]
