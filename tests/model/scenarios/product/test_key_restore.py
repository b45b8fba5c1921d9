"""Restores of some keys, together with the other operations and with ordinary mistakes."""

from typing import Any

import pytest

from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import KubeObject
from model.simulator.product.simulation import Simulation

NAME = "a-keys"
RESTORE = ("EtcdKeyRestore", NAME)
FROM_BACKUP = {"backupRef": {"name": "a-old"}}


@pytest.fixture(autouse=True)
def backed_up(world: Simulation) -> frozenset[str]:
    """The keys of a backup. They need two transactions."""
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 150)
    world.user.back_up("a-old", deletionPolicy="Delete")
    world.settle()
    return keys(world)


def keys(world: Simulation) -> frozenset[str]:
    leader = world.leader("a")
    assert leader is not None
    return leader.data.keys


def preview(world: Simulation, **fields: Any) -> frozenset[str]:
    """Replace all keys with five new ones, which are returned, and wait for the preview."""
    world.user.delete_all_keys("a")
    world.user.fill("a", 5)
    world.user.restore_keys(NAME, fields.pop("source", FROM_BACKUP), **fields)
    world.run_until(lambda: world.phase(*RESTORE) in ("AwaitingConfirmation", "Failed"))
    return keys(world)


def confirm(world: Simulation) -> None:
    world.user.confirm_key_restore(NAME)
    world.settle()


def outcome(world: Simulation) -> tuple[str, str]:
    return world.phase(*RESTORE), KubeObject(world.store.get(*RESTORE) or {}).condition("Ready").reason


def pod_in_message(world: Simulation) -> str:
    return str(world.status(*RESTORE)["message"].partition("The log of pod ")[2].split()[0])


def test_missing_keys_return_only_after_the_confirmation(world: Simulation, backed_up: frozenset[str]) -> None:
    later = preview(world)
    world.settle()
    assert world.status(*RESTORE)["preview"]["resources"][0]["create"] == 150
    assert keys(world) == later
    confirm(world)
    assert world.is_ready(*RESTORE)
    assert keys(world) == backed_up | later
    assert world.store.get("Pod", pod_in_message(world))
    world.user.delete(*RESTORE)
    world.settle()
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})


def test_keys_return_from_a_point_in_time(world: Simulation) -> None:
    world.user.schedule("a", 2, continuous={"enabled": True})
    world.run(15, seconds=3)
    world.user.fill("a", 3)
    world.run(5, seconds=3)
    expected, time = keys(world), timestamp(world.now)
    world.run(5, seconds=3)
    later = preview(world, source={"scheduleRef": {"name": "a-auto"}, "time": time})
    confirm(world)
    assert keys(world) == expected | later


@pytest.mark.parametrize("mode", ["Missing", "Replace"])
def test_interrupted_restore_continues(world: Simulation, backed_up: frozenset[str], mode: str) -> None:
    later = preview(world, mode=mode)
    world.key_restores.transactions_until_failure = 0
    confirm(world)
    assert world.key_restores.transactions_until_failure is None
    assert world.is_ready(*RESTORE)
    assert keys(world) == (backed_up | later if mode == "Missing" else backed_up)


def test_recreated_restore_does_not_run_again(world: Simulation) -> None:
    preview(world)
    confirm(world)
    world.user.delete_all_keys("a")
    world.user.delete(*RESTORE)
    world.run(2)
    world.user.apply_again(*RESTORE)
    world.settle()
    assert world.phase(*RESTORE) == "AwaitingConfirmation"
    assert not keys(world)


def test_backup_of_an_earlier_cluster_with_the_same_name_is_refused(world: Simulation) -> None:
    world.recreate_cluster("a")
    preview(world)
    assert outcome(world) == ("Failed", "Refused")
    assert "unrelated" in world.status(*RESTORE)["message"]


def test_confirmation_does_not_apply_to_restored_data(world: Simulation) -> None:
    preview(world, mode="Replace")
    world.user.restore("a-all", FROM_BACKUP)
    world.settle()
    assert outcome(world) == ("Failed", "Superseded")


def test_restore_that_waits_for_its_store_expires(world: Simulation) -> None:
    later = preview(world)
    world.bucket.set_state("unreachable")
    confirm(world)
    assert "store timed out" in world.status(*RESTORE)["message"]
    world.run(2, seconds=1000)
    world.bucket.set_state("up")
    world.settle()
    assert outcome(world) == ("Failed", "Expired")
    assert keys(world) == later


def test_pod_does_not_start_to_write_after_the_expiry_without_an_operator(world: Simulation) -> None:
    later = preview(world)
    world.jobs.hang = True
    confirm(world)
    world.is_operator_down = True
    world.step(2000)
    world.jobs.hang = False
    world.run(2)
    assert keys(world) == later


@pytest.mark.parametrize("action", ["delete", "orphan", "withdraw", "pause"])
def test_user_can_stop_a_restore(world: Simulation, action: str) -> None:
    later = preview(world)
    world.jobs.hang = True
    confirm(world)
    if action in ("delete", "orphan"):
        world.user.delete(*RESTORE, propagation="Orphan" if action == "orphan" else "Background")
    elif action == "withdraw":
        world.user.edit(*RESTORE, confirm=None)
    else:
        world.user.edit("EtcdCluster", "a", paused=True)
    world.run(4)
    world.jobs.hang = False
    world.settle()
    assert world.phase(*RESTORE) in ("", "Failed")
    assert keys(world) == later


def test_withdrawal_stops_a_restore_whose_private_key_is_gone(world: Simulation) -> None:
    world.user.back_up("a-secret", encrypted=True)
    world.settle()
    preview(world, source={"backupRef": {"name": "a-secret"}})
    world.jobs.hang = True
    confirm(world)
    world.user.delete("Secret", world.user.specs[RESTORE]["decryption"]["identityRef"]["name"])
    world.user.edit(*RESTORE, confirm=None)
    world.settle()
    (pod,) = world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    assert (outcome(world), pod["metadata"]["name"]) == (("Failed", "Canceled"), pod_in_message(world))


def test_source_is_not_deleted_before_the_restore_ends(world: Simulation, backed_up: frozenset[str]) -> None:
    preview(world)
    world.user.delete("EtcdBackup", "a-old")
    world.settle()
    confirm(world)
    assert backed_up <= keys(world)


def test_replace_saves_the_keys_that_it_deletes(world: Simulation, backed_up: frozenset[str]) -> None:
    later = preview(world, mode="Replace")
    confirm(world)
    assert keys(world) == backed_up
    assert world.bucket.backups[world.status(*RESTORE)["safetySnapshot"]].keys == later


def test_replace_is_refused_after_another_write(world: Simulation) -> None:
    preview(world, mode="Replace")
    world.user.fill("a", 1)
    later = keys(world)
    confirm(world)
    assert outcome(world) == ("Failed", "Refused")
    assert keys(world) == later


def test_replace_needs_its_safety_snapshot(world: Simulation) -> None:
    later = preview(world, mode="Replace")
    world.bucket.set_state("read-only")
    confirm(world)
    world.run_until(lambda: outcome(world) == ("Failed", "SnapshotFailed"))
    assert keys(world) == later


def test_status_does_not_point_to_a_deleted_safety_snapshot(world: Simulation) -> None:
    preview(world, mode="Replace")
    world.user.confirm_key_restore(NAME)
    world.run_until(lambda: world.phase(*RESTORE) == "Restoring")
    snapshot = world.status(*RESTORE)["safetySnapshot"]
    world.user.delete("EtcdBackup", snapshot)
    world.settle()
    assert f"the store still has the previous keys in backup {snapshot}" in world.status(*RESTORE)["message"]
    assert any(backup.manifest.name == snapshot for backup in world.bucket.backups.values())


@pytest.mark.parametrize(("prefix", "mode", "text"), [("/ap", "Missing", "no keys"), ("/", "Replace", "one tenant")])
def test_wrong_prefix_is_refused(world: Simulation, prefix: str, mode: str, text: str) -> None:
    preview(world, prefix=prefix, mode=mode)
    assert outcome(world) == ("Failed", "Refused")
    assert text in world.status(*RESTORE)["message"]


def test_damaged_backup_is_marked(world: Simulation) -> None:
    world.bucket.damage(world.bucket.backups["a-old"].manifest.data_name)
    preview(world)
    assert (world.phase(*RESTORE), world.phase("EtcdBackup", "a-old")) == ("Failed", "Failed")
