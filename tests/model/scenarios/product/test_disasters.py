"""On the worst day, the documented source brings back the right data, or names the candidates.

The invariants in `simulator/product/selections.py` also judge every selection in these scenarios.
"""

from typing import Literal

import pytest

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.store.metadata import manifest_name
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION, STORE
from model.simulator.product.world import MIGRATION_TARGET
from model.simulator.restores import Backup

CLUSTER, SCHEDULE = ("EtcdCluster", "a"), ("EtcdBackupSchedule", "a-auto")
FROM_SCHEDULE: Manifest = {"scheduleRef": {"name": "a-auto"}}
FROM_STORE: Manifest = {"store": STORE}
Kind = Literal["EtcdRestore", "EtcdCluster", "EtcdKeyRestore"]

in_both_places = pytest.mark.parametrize("place", [FROM_SCHEDULE, FROM_STORE], ids=["schedule", "store"])
with_and_without_recording = pytest.mark.parametrize("is_recorded", [True, False], ids=["recorded", "snapshots"])
as_restore_and_bootstrap = pytest.mark.parametrize("kind", ["EtcdRestore", "EtcdCluster"])


def start_production(world: Simulation, *, is_recorded: bool = True, keep_last: int = 3, members: int = 1) -> None:
    world.user.create_cluster("a", members=members)
    world.settle()
    world.user.fill("a", 100)
    world.user.schedule("a", keep_last, continuous={"enabled": is_recorded})
    world.run(15, seconds=3)
    if not is_recorded:
        world.wait_for_scheduled_backups(1)


def write_and_store(world: Simulation, keys: int = 40) -> frozenset[str]:
    """Write keys, wait until the store has them, and return all keys."""
    world.user.fill("a", keys)
    if world.user.specs[SCHEDULE]["continuous"]["enabled"]:
        world.run(8, seconds=3)
    else:
        world.wait_for_scheduled_backups(1)
    return world.keys("a")


def lose_everything(world: Simulation) -> None:
    world.faults.lose_all_objects()
    world.run(2)
    world.user.apply_again(*SCHEDULE)


def start_empty(world: Simulation) -> None:
    """Create the cluster without a source, and let its schedule take a backup."""
    world.user.rebuild("a", None)
    world.settle()
    world.wait_for_scheduled_backups(1)


def request(world: Simulation, kind: Kind, source: Manifest) -> list[Manifest]:
    """Ask for the data, and return the candidates of a refusal."""
    name = "a" if kind == "EtcdCluster" else f"a-back{world.steps}"
    if kind == "EtcdKeyRestore":
        world.user.restore_keys(name, source)
        world.settle()
        world.user.confirm_key_restore(name)
    elif kind == "EtcdRestore":
        world.user.restore(name, source, safetySnapshot=False)
    elif world.store.get(*CLUSTER):
        world.user.correct_bootstrap("a", source)
    else:
        world.user.rebuild("a", source)
    world.settle()
    candidates = world.user.candidates(kind, name)
    assert candidates or world.is_ready(kind, name), world.describe()
    return candidates


def recover_from_total_loss(world: Simulation, kind: Kind, source: Manifest) -> list[Manifest]:
    lose_everything(world)
    if kind == "EtcdRestore":
        start_empty(world)
    return request(world, kind, source)


def cluster_id(world: Simulation) -> str:
    return str(world.status(*CLUSTER)["clusterID"])


def backups_of(world: Simulation, wanted_id: str) -> list[str]:
    return [name for name, backup in world.bucket.backups.items() if backup.manifest.cluster_id == wanted_id]


def candidate_of(world: Simulation, candidates: list[Manifest], wanted_id: str) -> Manifest:
    (candidate,) = (item for item in candidates if item["name"] in backups_of(world, wanted_id))
    return candidate


def drill(world: Simulation, source: Manifest | None = FROM_SCHEDULE) -> Simulation:
    """Run the same manifests in another Kubernetes cluster, until its schedule has stored a backup."""
    world.are_other_sites_faster = True
    site = world.open_site("a", source)
    world.run(25, seconds=3)
    world.wait_for_scheduled_backups(1)
    assert backups_of(world, cluster_id(site))
    world.are_other_sites_faster = False
    return site


def continue_production(world: Simulation) -> frozenset[str]:
    world.close_other_sites()
    world.run(3, seconds=120)
    return write_and_store(world)


# --- The latest includes the recording


@in_both_places
@pytest.mark.parametrize("kind", ["EtcdRestore", "EtcdCluster", "EtcdKeyRestore"])
@pytest.mark.sampled(every=6)
def test_latest_has_the_recorded_writes(world: Simulation, kind: Kind, place: Manifest) -> None:
    start_production(world)
    expected = write_and_store(world)
    if kind == "EtcdRestore":
        world.faults.wipe("a-0")
    elif kind == "EtcdCluster":
        lose_everything(world)
    else:
        world.user.edit(*SCHEDULE, suspend=True)
        world.run(4)
        world.user.delete_all_keys("a")
    assert request(world, kind, place) == []
    assert world.keys("a") == expected


# --- A cluster that is applied again is empty


@with_and_without_recording
@in_both_places
@as_restore_and_bootstrap
@pytest.mark.sampled(every=8)
def test_empty_backup_does_not_win(world: Simulation, kind: Kind, place: Manifest, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded)
    expected = write_and_store(world)
    lose_everything(world)
    start_empty(world)
    assert world.bucket.history[-1].keys == frozenset()
    if kind == "EtcdCluster":
        lose_everything(world)
    assert request(world, kind, place) == []
    assert world.keys("a") == expected


@with_and_without_recording
@pytest.mark.slow
def test_schedule_of_an_empty_cluster_names_the_earlier_data(world: Simulation, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded, keep_last=1)
    expected, earlier_id = write_and_store(world), cluster_id(world)
    lose_everything(world)
    start_empty(world)
    world.wait_for_scheduled_backups(2)
    assert not world.is_ready(*SCHEDULE)
    assert earlier_id in world.status(*SCHEDULE)["message"]
    request(world, "EtcdRestore", FROM_SCHEDULE)
    assert world.keys("a") == expected
    world.wait_for_scheduled_backups(2)
    world.settle()
    assert world.is_ready(*SCHEDULE), world.describe()


@with_and_without_recording
@in_both_places
@pytest.mark.slow
def test_writes_to_the_empty_cluster_make_it_a_candidate(world: Simulation, place: Manifest, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded)
    expected, earlier_id = write_and_store(world), cluster_id(world)
    lose_everything(world)
    start_empty(world)
    write_and_store(world, 200)
    candidates = request(world, "EtcdRestore", place)
    assert len(candidates) == 2
    assert request(world, "EtcdRestore", candidate_of(world, candidates, earlier_id)) == []
    assert world.keys("a") == expected


@in_both_places
@pytest.mark.slow
def test_key_restore_does_not_use_the_empty_backup_or_unrelated_data(world: Simulation, place: Manifest) -> None:
    start_production(world)
    earlier_id = cluster_id(world)
    lose_everything(world)
    start_empty(world)
    world.user.restore_keys("a-keys", place)
    world.settle()
    assert world.phase("EtcdKeyRestore", "a-keys") == "Failed"
    assert f"{earlier_id}), which is unrelated" in world.status("EtcdKeyRestore", "a-keys")["message"]


# --- A drill, or another writer, uses the same prefix


@with_and_without_recording
@in_both_places
@as_restore_and_bootstrap
@pytest.mark.sampled(every=8)
def test_drill_does_not_win(world: Simulation, kind: Kind, place: Manifest, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded)
    production_id = cluster_id(world)
    drill(world)
    expected = continue_production(world)
    candidates = recover_from_total_loss(world, kind, place)
    assert len(candidates) == 2
    assert request(world, kind, candidate_of(world, candidates, production_id)) == []
    assert world.keys("a") == expected


@in_both_places
@pytest.mark.slow
def test_key_restore_does_not_use_a_drill(world: Simulation, place: Manifest) -> None:
    start_production(world, is_recorded=False)
    expected = world.keys("a")
    drill(world)
    world.user.delete_all_keys("a")
    candidates = request(world, "EtcdKeyRestore", place)
    assert request(world, "EtcdKeyRestore", candidate_of(world, candidates, cluster_id(world))) == []
    assert world.keys("a") == expected


@with_and_without_recording
@pytest.mark.parametrize("source", [FROM_SCHEDULE, None], ids=["drill", "unrelated"])
@pytest.mark.slow
def test_schedule_reports_the_other_writer(world: Simulation, source: Manifest | None, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded, keep_last=1)
    other_id = cluster_id(drill(world, source))
    continue_production(world)
    world.wait_for_scheduled_backups(2)
    assert other_id in world.status(*SCHEDULE)["message"]
    assert backups_of(world, other_id)


@with_and_without_recording
@as_restore_and_bootstrap
@pytest.mark.parametrize("point", ["latest", "older backup", "chosen"])
@pytest.mark.sampled(every=5)
def test_drill_does_not_win_if_production_has_stored_nothing_since(
    world: Simulation, point: str, kind: Kind, is_recorded: bool
) -> None:
    start_production(world, is_recorded=is_recorded)
    expected, production_id = write_and_store(world), cluster_id(world)
    world.user.edit(*SCHEDULE, suspend=True)
    world.settle()
    first = world.bucket.history[0].manifest
    points: dict[str, Manifest] = {
        "latest": {},
        "older backup": {"name": first.name},
        "chosen": {"name": first.name, "revision": first.revision},
    }
    world.user.specs[SCHEDULE] = world.user.specs[SCHEDULE] | {"suspend": False}
    drill(world, FROM_SCHEDULE | points[point])
    world.close_other_sites()
    candidates = recover_from_total_loss(world, kind, FROM_SCHEDULE)
    assert len(candidates) == 2
    assert request(world, kind, candidate_of(world, candidates, production_id)) == []
    assert world.keys("a") == expected


def test_drill_that_rehearses_a_restore_of_a_chosen_point_does_not_win(world: Simulation) -> None:
    start_production(world)
    expected, production_id = write_and_store(world), cluster_id(world)
    lose_everything(world)
    site = drill(world)
    base = world.bucket.backups[backups_of(world, cluster_id(site))[-1]].manifest
    site.user.restore("a-back", FROM_SCHEDULE | {"name": base.name, "revision": base.revision})
    world.run(40, seconds=3)
    assert site.is_ready("EtcdRestore", "a-back"), site.describe()
    world.close_other_sites()
    candidates = request(world, "EtcdCluster", FROM_SCHEDULE)
    assert request(world, "EtcdCluster", candidate_of(world, candidates, production_id)) == []
    assert world.keys("a") == expected


def test_drill_without_a_backup_of_its_own_does_not_win(world: Simulation) -> None:
    start_production(world)
    lose_everything(world)
    world.open_site("a", FROM_SCHEDULE).jobs.are_backups_slow = True
    world.run(40, seconds=3)
    world.close_other_sites()
    assert len(request(world, "EtcdCluster", FROM_SCHEDULE)) == 2


@with_and_without_recording
@pytest.mark.slow
def test_accepted_failover_is_the_latest(world: Simulation, is_recorded: bool) -> None:
    start_production(world, is_recorded=is_recorded)
    lose_everything(world)
    site = drill(world)
    site.applications.clear()
    world.run(10, seconds=3)
    site.user.accept("a")
    world.wait_for_scheduled_backups(1)
    assert site.is_ready(*SCHEDULE), site.describe()
    expected = site.keys("a")
    world.close_other_sites()
    assert request(world, "EtcdCluster", FROM_STORE) == []
    assert world.keys("a") == expected


def test_standby_that_selected_its_data_long_ago_does_not_hide_later_writes(world: Simulation) -> None:
    start_production(world)
    production_id, site = cluster_id(world), world.open_site("a", FROM_SCHEDULE)
    site.kubernetes.nodes.unschedulable |= {f"a-{number}-restore" for number in range(3)}
    world.run(10, seconds=3)
    expected = write_and_store(world)
    lose_everything(world)
    site.kubernetes.end_faults()
    world.are_other_sites_faster = True
    world.run(40, seconds=3)
    assert backups_of(world, cluster_id(site))
    world.close_other_sites()
    candidates = request(world, "EtcdCluster", FROM_STORE)
    assert request(world, "EtcdCluster", FROM_STORE | candidate_of(world, candidates, production_id)) == []
    assert world.keys("a") == expected


# --- The choice between histories


def choose_production(world: Simulation, kind: Kind, *, is_recorded: bool = True, keep_last: int = 3) -> Manifest:
    """Lose everything after clients wrote to a recreated cluster, follow the refusal, and return the chosen source."""
    start_production(world, is_recorded=is_recorded, keep_last=keep_last)
    write_and_store(world)
    production_id = cluster_id(world)
    lose_everything(world)
    start_empty(world)
    write_and_store(world, 5)
    chosen = candidate_of(world, recover_from_total_loss(world, kind, FROM_SCHEDULE), production_id)
    request(world, kind, chosen)
    return chosen


@with_and_without_recording
@as_restore_and_bootstrap
@pytest.mark.slow
def test_choice_survives_the_next_loss(world: Simulation, kind: Kind, is_recorded: bool) -> None:
    choose_production(world, kind, is_recorded=is_recorded)
    expected = write_and_store(world)
    assert recover_from_total_loss(world, kind, FROM_STORE) == []
    assert world.keys("a") == expected


@as_restore_and_bootstrap
@pytest.mark.slow
def test_choice_over_a_drill_needs_an_accepted_backup_to_survive_the_next_loss(world: Simulation, kind: Kind) -> None:
    start_production(world)
    drill(world)
    continue_production(world)
    for _ in range(2):
        production_id = cluster_id(world)
        request(world, kind, candidate_of(world, recover_from_total_loss(world, kind, FROM_SCHEDULE), production_id))
        write_and_store(world)
        assert "kubectl etcd accept" in world.status(*SCHEDULE)["message"]
    world.user.accept("a")
    world.settle()
    assert world.is_ready(*SCHEDULE), world.describe()
    expected = world.keys("a")
    assert recover_from_total_loss(world, kind, FROM_STORE) == []
    assert world.keys("a") == expected


@pytest.mark.slow
def test_choice_survives_the_deletion_of_the_backups_that_first_stored_it(world: Simulation) -> None:
    choose_production(world, "EtcdCluster", is_recorded=False, keep_last=1)
    write_and_store(world)
    chosen_id = cluster_id(world)
    world.user.delete(*CLUSTER)
    world.settle()
    world.user.delete_data("a")
    world.settle()
    request(world, "EtcdCluster", FROM_SCHEDULE)
    expected = write_and_store(world)
    for name in backups_of(world, chosen_id):
        world.user.edit("EtcdBackup", name, deletionPolicy="Delete")
        world.run(2)
        world.user.delete("EtcdBackup", name)
    world.settle()
    assert not backups_of(world, chosen_id)
    assert recover_from_total_loss(world, "EtcdCluster", FROM_STORE) == []
    assert world.keys("a") == expected


@pytest.mark.slow
def test_choice_does_not_cover_later_writes_of_the_drill(world: Simulation) -> None:
    start_production(world)
    production_id = cluster_id(world)
    drill(world)
    candidates = request(world, "EtcdRestore", FROM_SCHEDULE)
    request(world, "EtcdRestore", candidate_of(world, candidates, production_id))
    continue_production(world)
    assert len(recover_from_total_loss(world, "EtcdCluster", FROM_STORE)) == 2


@pytest.mark.slow
def test_choice_does_not_cover_a_later_drill(world: Simulation) -> None:
    choose_production(world, "EtcdCluster")
    write_and_store(world)
    drill(world)
    continue_production(world)
    assert len(recover_from_total_loss(world, "EtcdCluster", FROM_STORE)) == 2


@as_restore_and_bootstrap
@pytest.mark.slow
def test_choice_that_stays_in_git_does_not_cover_what_followed_it(world: Simulation, kind: Kind) -> None:
    chosen = choose_production(world, kind)
    expected, lost_id = write_and_store(world), cluster_id(world)
    recover_from_total_loss(world, kind, chosen)
    write_and_store(world, 1)
    request(world, "EtcdRestore", candidate_of(world, request(world, "EtcdRestore", FROM_SCHEDULE), lost_id))
    assert world.keys("a") == expected


@pytest.mark.slow
def test_accepted_backup_is_a_choice_that_survives_the_next_loss(world: Simulation) -> None:
    start_production(world)
    drill(world)
    continue_production(world)
    world.wait_for_scheduled_backups(1)
    world.user.accept("a")
    world.wait_for_scheduled_backups(1)
    expected = world.keys("a")
    assert recover_from_total_loss(world, "EtcdCluster", FROM_STORE) == []
    assert world.keys("a") == expected


@as_restore_and_bootstrap
@pytest.mark.parametrize("is_rolled_back", [False, True])
@pytest.mark.sampled(every=4)
def test_restore_that_stays_in_git_does_not_replace_the_rebuilt_data(
    world: Simulation, kind: Kind, is_rolled_back: bool
) -> None:
    start_production(world)
    world.user.restore("a-old", FROM_STORE | {"name": world.bucket.history[-1].manifest.name})
    world.settle()
    names = ["a-old", world.user.roll_back("a-old")] if is_rolled_back else ["a-old"]
    world.settle()
    assert {world.phase("EtcdRestore", name) for name in names} == {"Completed"}
    for _ in range(2):
        expected = write_and_store(world)
        assert recover_from_total_loss(world, kind, FROM_SCHEDULE) == []
        for name in names:
            world.user.apply_again("EtcdRestore", name)
            world.settle()
            assert (world.phase("EtcdRestore", name), world.keys("a")) == ("Skipped", expected)


@pytest.mark.slow
def test_same_restore_serves_each_disaster_and_can_be_rolled_back(world: Simulation) -> None:
    start_production(world)
    world.user.restore("a-back", FROM_SCHEDULE)
    world.settle()
    world.user.roll_back("a-back")
    world.settle()
    expected = write_and_store(world)
    lose_everything(world)
    start_empty(world)
    world.user.restore("a-back", FROM_SCHEDULE)
    world.settle()
    assert (world.phase("EtcdRestore", "a-back"), world.keys("a")) == ("Completed", expected)
    world.user.apply_again("EtcdRestore", "a-back-undo")
    world.settle()
    assert (world.phase("EtcdRestore", "a-back-undo"), world.keys("a")) == ("Skipped", expected)
    world.user.roll_back("a-back", "a-again")
    world.settle()
    assert (world.phase("EtcdRestore", "a-again"), world.keys("a")) == ("Completed", frozenset())


@pytest.mark.slow
def test_backup_from_before_two_rebuilds_is_still_the_clusters_own(world: Simulation) -> None:
    start_production(world)
    first, expected = world.bucket.history[-1].manifest.name, world.keys("a")
    for _ in range(2):
        recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE)
        write_and_store(world, 1)
    world.user.delete_all_keys("a")
    request(world, "EtcdKeyRestore", FROM_SCHEDULE | {"name": first})
    assert world.keys("a") == expected
    request(world, "EtcdRestore", FROM_SCHEDULE | {"name": first})
    world.wait_for_scheduled_backups(2)
    world.settle()
    assert world.is_ready(*SCHEDULE), world.describe()


@pytest.mark.slow
def test_restore_that_failed_after_the_last_base_does_not_run_after_a_rebuild(world: Simulation) -> None:
    start_production(world)
    world.user.edit(*CLUSTER, paused=True)
    world.user.restore("a-old", FROM_SCHEDULE | {"name": world.bucket.history[-1].manifest.name})
    world.settle()
    assert world.phase("EtcdRestore", "a-old") == "Failed"
    world.user.edit(*CLUSTER, paused=False)
    world.run(20, seconds=5)
    expected = write_and_store(world)
    recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE)
    world.user.apply_again("EtcdRestore", "a-old")
    world.settle()
    assert (world.phase("EtcdRestore", "a-old"), world.keys("a")) == ("Skipped", expected)


@pytest.mark.parametrize("has_run", [True, False], ids=["after a run", "before the first run"])
@pytest.mark.sampled(every=2)
def test_rebuild_before_the_next_run_does_not_undo_a_restore(world: Simulation, has_run: bool) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 100)
    world.user.schedule("a", 3, continuous={"enabled": False})
    world.wait_for_scheduled_backups(int(has_run))
    world.user.back_up("a-good")
    world.settle()
    expected = world.keys("a")
    world.user.fill("a", 5)
    world.user.restore("a-back", {"backupRef": {"name": "a-good"}})
    world.settle()
    assert recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE) == []
    assert world.keys("a") == expected


def rebuild_from_the_only_candidate(world: Simulation, kind: Kind) -> None:
    """Lose everything, resume the schedule, expect a refusal, and choose the data from before the switch."""
    lose_everything(world)
    world.user.edit(*SCHEDULE, suspend=False)
    if kind == "EtcdRestore":
        start_empty(world)
    (replaced,) = request(world, kind, FROM_SCHEDULE)
    assert request(world, kind, FROM_SCHEDULE | replaced) == []


@as_restore_and_bootstrap
@pytest.mark.sampled(every=2)
def test_rebuild_asks_if_no_backup_has_followed_a_restore(world: Simulation, kind: Kind) -> None:
    start_production(world, is_recorded=False)
    world.user.edit(*SCHEDULE, suspend=True)
    world.settle()
    world.user.fill("a", 5)
    expected = world.keys("a")
    world.user.restore("a-back", FROM_SCHEDULE)
    world.settle()
    rebuild_from_the_only_candidate(world, kind)
    assert world.keys("a") == expected


@as_restore_and_bootstrap
@pytest.mark.sampled(every=2)
def test_rebuild_asks_if_no_backup_has_followed_a_rollback(world: Simulation, kind: Kind) -> None:
    start_production(world, is_recorded=False)
    world.user.fill("a", 5)
    world.user.restore("a-back", FROM_SCHEDULE)
    world.settle()
    expected = write_and_store(world)
    world.user.edit(*SCHEDULE, suspend=True)
    world.user.roll_back("a-back")
    world.settle()
    rebuild_from_the_only_candidate(world, kind)
    assert world.keys("a") == expected


def test_rebuild_does_not_ask_after_a_key_restore(world: Simulation) -> None:
    start_production(world)
    world.user.fill("a", 5)
    world.user.restore_keys("a-keys", FROM_SCHEDULE | {"name": backups_of(world, cluster_id(world))[0]}, mode="Replace")
    world.settle()
    world.user.confirm_key_restore("a-keys")
    world.settle()
    expected = write_and_store(world)
    assert world.bucket.history[-1].manifest.safety_snapshot
    assert recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE) == []
    assert world.keys("a") == expected


def test_rebuild_does_not_ask_long_after_a_canceled_restore(world: Simulation) -> None:
    start_production(world)
    world.user.edit(*SCHEDULE, schedule="@yearly")
    world.kubernetes.nodes.unschedulable.add("a-0-restore")
    world.user.restore("a-back", FROM_SCHEDULE)
    world.run_until(lambda: world.phase("EtcdRestore", "a-back") == "Staging")
    world.user.delete("EtcdRestore", "a-back")
    world.kubernetes.end_faults()
    world.run(30, seconds=65)
    expected = write_and_store(world)
    assert recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE) == []
    assert world.keys("a") == expected


def start_without_a_backup(world: Simulation, cluster: str = "a") -> None:
    world.user.create_cluster(cluster)
    world.settle()
    world.user.schedule(cluster, 3, schedule="0 0 29 2 *", continuous={"enabled": False})
    world.settle()


def test_migration_warns_unless_a_backup_will_follow_the_cutover(world: Simulation) -> None:
    def has_warning() -> bool:
        world.run(20, seconds=30)
        status = world.status("EtcdMigration", MIGRATION)
        assert status["phase"] == "ReadyForCutover"
        return any(warning["reason"] == "TargetNotBackedUp" for warning in status["warnings"])

    world.user.create_cluster(MIGRATION_TARGET)
    world.user.create_migration()
    assert has_warning()
    world.bucket.set_state("unreachable")
    world.user.schedule(MIGRATION_TARGET, 3, schedule="0 0 29 2 *")
    assert has_warning()
    world.bucket.set_state("up")
    assert not has_warning()
    world.user.edit("EtcdBackupSchedule", f"{MIGRATION_TARGET}-auto", suspend=True)
    assert has_warning()


def test_new_schedule_backs_up_the_restored_data_of_another_cluster(world: Simulation) -> None:
    start_without_a_backup(world)
    world.user.restore_foreign_data("a-other", keys=9, is_import=False)
    world.settle()
    assert backups_of(world, cluster_id(world))


def test_restore_without_a_safety_snapshot_needs_only_read_access(world: Simulation) -> None:
    start_production(world, is_recorded=False)
    expected, first = world.keys("a"), backups_of(world, cluster_id(world))[0]
    write_and_store(world)
    world.bucket.set_state("read-only")
    world.user.restore("a-back", FROM_SCHEDULE | {"name": first}, safetySnapshot=False)
    world.run_until(lambda: world.is_ready("EtcdRestore", "a-back"))
    assert world.keys("a") == expected


def test_new_schedule_backs_up_an_import_that_replaced_data(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 100)
    world.user.schedule("a", 3, continuous={"enabled": False})
    world.kubernetes.backups.files["file.db"] = Backup(("put imported",), revision=7)
    world.user.restore("a-import", {"store": {"s3": {"bucket": "other"}}, "snapshot": {"path": "file.db"}})
    world.run_until(lambda: bool(world.store.all("EtcdBackup")))
    world.user.edit("EtcdBackup", world.store.all("EtcdBackup")[0]["metadata"]["name"], allowUnencrypted=True)
    world.settle()
    assert world.keys("a") == {"imported"}
    assert backups_of(world, cluster_id(world))

    world.user.roll_back("a-import")
    world.settle()
    snapshots = [item for item in world.store.all("EtcdBackup") if "-before-" in item["metadata"]["name"]]
    assert {item["spec"]["store"]["s3"]["bucket"] for item in snapshots} == {"other", STORE["s3"]["bucket"]}


def fork_without_a_base(world: Simulation, operation: str) -> None:
    """Switch to other data while no backup completes, and wait until clients can use it."""
    if operation == "rollback":
        world.user.restore("a-back", FROM_SCHEDULE, safetySnapshot=False)
        world.settle()
        write_and_store(world)
    earlier_id, world.jobs.are_backups_slow = cluster_id(world), True
    if operation == "restore":
        world.user.restore("a-back", FROM_SCHEDULE | {"name": backups_of(world, earlier_id)[0]}, safetySnapshot=False)
    elif operation == "rollback":
        world.user.roll_back("a-back", safetySnapshot=False)
    elif operation == "recovery":
        for member in ("a-0", "a-2"):
            world.faults.wipe(member)
        world.run_until(lambda: world.status(*CLUSTER).get("quorumLost"))
        world.run(5, seconds=20)
        world.user.recover("a", "a-1")
    else:
        lose_everything(world)
        world.user.rebuild("a", FROM_SCHEDULE)
    world.run_until(lambda: world.is_ready(*CLUSTER) and cluster_id(world) != earlier_id)


@pytest.mark.parametrize("has_writes", [True, False], ids=["written", "idle"])
@pytest.mark.parametrize("operations", ["restore", "rollback", "recovery", "rebuild", "restore rebuild recovery"])
@pytest.mark.sampled(every=5)
def test_loss_before_the_first_base_loses_no_recorded_write(
    world: Simulation, operations: str, has_writes: bool
) -> None:
    start_production(world, members=3 if "recovery" in operations else 1)
    write_and_store(world)
    for operation in operations.split():
        fork_without_a_base(world, operation)
        expected = write_and_store(world, 40 * has_writes)
    assert not backups_of(world, cluster_id(world))
    world.faults.lose_all_objects()
    world.jobs.are_backups_slow = False
    for _ in range(2):  # The rebuilt cluster continues the lost one, so the next loss has only one history too.
        assert recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE) == [], world.describe()
        assert world.keys("a") == expected
        expected = write_and_store(world)
    assert world.is_ready(*SCHEDULE), world.describe()


@pytest.mark.slow
def test_rebuild_asks_if_a_recovery_kept_a_write_that_was_never_recorded(world: Simulation) -> None:
    start_production(world, members=3)
    expected = write_and_store(world)
    world.recorders.hang = True
    world.user.fill("a", 1)
    fork_without_a_base(world, "recovery")
    world.recorders.hang = False
    write_and_store(world)
    (nearest,) = recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE)
    assert "The writes of timeline" in world.status(*CLUSTER)["message"]
    request(world, "EtcdCluster", nearest)
    assert world.keys("a") == expected


@pytest.mark.parametrize("cause", ["import", "compaction"])
def test_lag_grows_while_the_recorded_writes_have_no_base(world: Simulation, cause: str) -> None:
    start_production(world)
    if cause == "import":
        earlier_id, world.jobs.are_backups_slow = cluster_id(world), True
        world.user.restore_foreign_data("a-other", keys=9, is_import=True, safetySnapshot=False)
        world.run_until(lambda: world.is_ready(*CLUSTER) and cluster_id(world) != earlier_id)
    else:
        world.jobs.are_backups_slow = True
        world.applications.add("a")
        world.faults.compact_behind_recorder("a")
    write_and_store(world)
    world.run(20, seconds=20)
    assert (world.operator.recorder_lags["a"] or 0) >= 400
    world.jobs.are_backups_slow = False
    world.run(20, seconds=20)
    assert (world.operator.recorder_lags["a"] or 0) < 60


# --- Objects vanish from the store


def lose_last_base(world: Simulation, files: str) -> str:
    manifest = world.bucket.history[-1].manifest
    names = {"data": [manifest.data_name], "manifest": [manifest_name(manifest.name)]}
    world.bucket.lose(*names.get(files, [*names["data"], *names["manifest"]]))
    return manifest.name


@pytest.mark.parametrize("files", ["both", "data", "manifest"])
@pytest.mark.sampled(every=3)
def test_window_without_a_base_gets_a_new_one(world: Simulation, files: str) -> None:
    start_production(world)
    write_and_store(world)
    lost_at = world.now
    lose_last_base(world, files)
    world.run(25, seconds=40)
    (window,) = world.status(*SCHEDULE)["recoveryWindows"]
    assert window["start"] > lost_at.isoformat()
    expected = write_and_store(world)
    assert recover_from_total_loss(world, "EtcdCluster", FROM_SCHEDULE) == []
    assert world.keys("a") == expected


@pytest.mark.parametrize("files", ["both", "data", "manifest"])
@as_restore_and_bootstrap
@pytest.mark.slow
def test_segments_bridge_a_lost_base(world: Simulation, kind: Kind, files: str) -> None:
    start_production(world)
    world.wait_for_scheduled_backups(1)
    expected = write_and_store(world)
    lose_last_base(world, files)
    assert recover_from_total_loss(world, kind, FROM_STORE) == []
    assert world.keys("a") == expected


@pytest.mark.parametrize("files", ["data", "manifest"])
@in_both_places
@pytest.mark.slow
def test_remains_of_the_last_snapshot_are_not_skipped(world: Simulation, place: Manifest, files: str) -> None:
    start_production(world, is_recorded=False)
    expected = world.keys("a")
    write_and_store(world)
    lose_last_base(world, files)
    (nearest,) = recover_from_total_loss(world, "EtcdCluster", place)
    request(world, "EtcdCluster", nearest)
    assert world.keys("a") == expected


@pytest.mark.parametrize("kind", ["EtcdRestore", "EtcdCluster"])
@pytest.mark.slow
def test_lost_segment_is_not_skipped(world: Simulation, kind: Kind) -> None:
    start_production(world)
    expected, earlier = write_and_store(world), set(world.bucket.segment_names())
    write_and_store(world)
    world.bucket.lose(*set(world.bucket.segment_names()) - earlier)
    write_and_store(world)
    (nearest,) = recover_from_total_loss(world, kind, FROM_SCHEDULE)
    request(world, kind, nearest)
    assert world.keys("a") == expected


def test_rebuild_says_what_to_do_about_a_hanging_search(world: Simulation) -> None:
    start_production(world)
    lose_everything(world)
    world.jobs.hang = True
    world.user.rebuild("a", {"store": STORE})
    world.run(5, seconds=60)
    assert "delete the pod" in world.status("EtcdCluster", "a")["message"]
