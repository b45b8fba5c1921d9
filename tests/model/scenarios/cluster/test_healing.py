"""Members whose machines die: they are replaced elsewhere, whatever the operator dies of meanwhile."""

from collections.abc import Iterator
from unittest import mock

import pytest

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders import die_at
from model.simulator.operator import Fault, writes_to_meet
from model.simulator.world import CLAIM, World

SPEC = {
    "members": 3,
    "tls": {"peer": {"mode": "Off"}, "client": {"mode": "Off"}},
    "healing": {"replaceAfter": "10s"},
}


@pytest.fixture
def world() -> Iterator[World]:
    made = World()
    made.apply(EtcdClusterSpec.model_validate(SPEC))
    made.settle()
    yield made
    made.close()


def node_of(world: World, pod: str) -> str:
    claim = world.store.get(CLAIM, f"data-{pod}")
    assert claim is not None
    return world.kubernetes.node_of_volume(claim["spec"]["volumeName"])


def ids(world: World) -> dict[str, int]:
    return {member.name: member.id for member in world.roster.members.values()}


def live(world: World, seconds: int) -> None:
    for _ in range(seconds):
        world.round()
        world.tick()


def test_a_member_whose_machine_stays_away_is_replaced_on_another(world: World) -> None:
    before, node = ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    live(world, 8)
    assert ids(world) == before
    live(world, 20)
    assert world.problem_at_rest() is None
    now = ids(world)
    assert {name for name in now if now[name] != before[name]} == {"a-1"}
    assert node_of(world, "a-1") != node
    assert len(world.kubernetes.nodes.kept) == 1, "the old volume is kept"
    world.kubernetes.recover_node(node)
    world.settle()
    assert ids(world) == now


def test_a_machine_that_comes_back_in_time_keeps_its_member(world: World) -> None:
    before, node = ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    live(world, 8)
    world.kubernetes.recover_node(node)
    live(world, 20)
    assert ids(world) == before


def test_a_member_whose_node_object_is_deleted_is_replaced_at_once(world: World) -> None:
    before = ids(world)
    world.lose_node("a-1")
    live(world, 5)
    assert ids(world).get("a-1") != before["a-1"]
    world.settle()
    assert {name for name, each in ids(world).items() if each != before[name]} == {"a-1"}


def test_with_two_of_three_machines_away_nobody_is_replaced(world: World) -> None:
    before = ids(world)
    for pod in ("a-1", "a-2"):
        world.kubernetes.fail_node(node_of(world, pod))
    live(world, 60)
    assert ids(world) == before
    world.settle()
    assert ids(world) == before


def test_an_operator_that_was_away_does_not_count_the_time(world: World) -> None:
    before, node = ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    live(world, 4)
    for _ in range(60):
        world.tick()
    world.operator.restart()
    live(world, 4)
    assert ids(world) == before


def test_an_operator_that_is_restarted_again_and_again_gets_there(world: World) -> None:
    before, node = ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    for _ in range(30):
        world.operator.restart()
        live(world, 1)
    assert ids(world)["a-1"] != before["a-1"]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after", "between"])
@pytest.mark.parametrize("story", ["away", "gone"])
def test_a_replacement_may_be_cut_short_at_any_write(fault: Fault, story: str) -> None:
    """One world for each write that is to meet the fault, until there is no further write at which to die."""
    for nth in writes_to_meet(fault):
        world = World()
        world.apply(EtcdClusterSpec.model_validate(SPEC))
        world.settle()
        before, node = ids(world), node_of(world, "a-1")
        world.kubernetes.fail_node(node)
        if story == "gone":
            world.lose_node("a-1")
        reached = die_at(world, nth, fault)
        live(world, 30)
        assert world.problem_at_rest() is None, (nth, world.problem_at_rest())
        assert {name for name, each in ids(world).items() if each != before[name]} == {"a-1"}
        world.settle()
        world.close()
        if not reached:
            assert nth > 10
            return
    raise AssertionError("never comes to rest")


def directories(world: World, member: str) -> int:
    volume = world.kubernetes.volume_of(member)
    assert volume is not None
    return len(volume.directories)


def replace_on_its_volume(world: World, member: str) -> None:
    """The member hangs for good: a new one takes its place, in a directory of its own on the same volume."""
    before = ids(world)[member]
    world.etcd.processes[member].frozen = True
    for _ in range(60):
        if process := world.etcd.processes.get(member):
            process.frozen = ids(world).get(member, before) == before
        live(world, 1)
        if ids(world).get(member, before) != before and world.problem_at_rest() is None:
            break
    assert directories(world, member) == 2


def test_a_founder_whose_node_is_lost_for_good_begins_anew_on_another() -> None:
    """Before the bootstrap is recorded no client was let in: its volume holds nothing that anybody could miss."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate(SPEC))
    live(world, 4)
    assert node_of(world, "a-0")
    assert not world.told("AsSpecified")
    world.lose_node("a-0")
    world.store.delete("Pod", "a-0")
    live(world, 60)
    assert world.problem_at_rest() is None
    assert len(world.kubernetes.nodes.kept) == 1, "the old volume is kept all the same"
    world.close()


def test_a_member_that_hangs_since_its_restart_gets_another_process(world: World) -> None:
    """Nobody but the operator can help it: the restart in order waits for it, and a new member would have no data."""
    before, old = ids(world), set(map(id, world.etcd.processes.values()))
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "options": {"snapshotCount": 5000}}))
    hung = None
    for _ in range(200):
        live(world, 1)
        new = [each for each in world.etcd.processes.values() if id(each) not in old]
        if hung is None and new:
            hung = new[0]
            hung.frozen = hung.passes_liveness = True
        if hung is not None and world.problem_at_rest() is None:
            break
    assert hung is not None
    assert world.problem_at_rest() is None
    assert hung not in world.etcd.processes.values()
    assert ids(world) == before
    assert all(directories(world, member) == 1 for member in before)


@pytest.mark.slow
def test_a_machine_that_fails_while_a_member_hangs_since_its_restart(world: World) -> None:
    """Each waits for the other: for the pod template, and for nobody to be behind when a member is added."""
    spec = {**SPEC, "members": 5}
    world.apply(EtcdClusterSpec.model_validate(spec))
    world.settle()
    before, old = ids(world), list(world.etcd.processes.values())
    world.apply(EtcdClusterSpec.model_validate({**spec, "options": {"snapshotCount": 5000}}))
    while not (new := [each for each in world.etcd.processes.values() if each not in old]):
        live(world, 1)
    new[0].frozen = new[0].passes_liveness = True
    live(world, 55)
    world.kubernetes.fail_node(node_of(world, "a-3"))
    world.delete("Pod", "a-3")
    live(world, 90)
    assert world.problem_at_rest() is None
    assert {name for name, each in ids(world).items() if each != before[name]} == {"a-3"}


def test_old_data_is_kept_for_as_long_as_asked_and_then_deleted(world: World) -> None:
    replace_on_its_volume(world, "a-1")
    world.tick(6.9 * 86400)
    world.settle()
    assert directories(world, "a-1") == 2
    world.tick(86400)
    world.settle()
    assert [directories(world, f"a-{ordinal}") for ordinal in range(3)] == [1, 1, 1]
    assert world.store.get("Pod", "a-1-cleaning") is None


def test_old_data_is_kept_for_good_where_the_user_says_so(world: World) -> None:
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"replaceAfter": "10s", "keepOldData": "Never"}}))
    replace_on_its_volume(world, "a-1")
    world.tick(400 * 86400)
    world.settle()
    assert directories(world, "a-1") == 2


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after", "between"])
def test_the_deletion_of_old_data_may_be_cut_short_at_any_write(fault: Fault) -> None:
    for nth in writes_to_meet(fault):
        world = World()
        world.apply(EtcdClusterSpec.model_validate(SPEC))
        world.settle()
        replace_on_its_volume(world, "a-1")
        world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"keepOldData": "0s"}}))
        reached = die_at(world, nth, fault)
        world.settle()
        assert directories(world, "a-1") == 1
        world.close()
        if not reached:
            assert nth > 3
            return
    raise AssertionError("never comes to rest")


def test_a_machine_that_dies_under_the_deletion_of_old_data_holds_up_nobody(world: World) -> None:
    replace_on_its_volume(world, "a-1")
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"replaceAfter": "10s", "keepOldData": "0s"}}))
    for _ in range(10):
        if world.store.get("Pod", "a-1-cleaning") is not None:
            break
        world.round()
    before, node = ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    live(world, 40)
    assert world.problem_at_rest() is None
    assert ids(world)["a-1"] != before["a-1"]
    assert node_of(world, "a-1") != node


def test_a_kubelet_that_refuses_the_deletion_of_old_data_is_not_asked_all_the_time(world: World) -> None:
    def reject(pod: Manifest, incarnations: list[str]) -> None:
        if pod["status"]["phase"] != "Failed":
            pod["status"] = {"phase": "Failed", "reason": "OutOfcpu"}
            world.store.touch(pod)

    replace_on_its_volume(world, "a-1")
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"keepOldData": "0s"}}))
    writes = list[str]()
    with mock.patch.object(world.kubernetes, "clean", reject):
        for _ in range(60):
            writes += world.round()
            world.tick()
    assert writes.count("apply Pod") == 1
    world.tick(660)
    world.settle()
    assert directories(world, "a-1") == 1


@pytest.mark.slow
@pytest.mark.parametrize(("members", "away"), [(3, ("a-0", "a-1")), (5, ("a-1",))])
def test_a_change_of_size_and_members_that_stay_away(members: int, away: tuple[str, ...]) -> None:
    """Down from five with two away that are to stay, and up from three with one away: neither waits for the other."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": 8 - members}))
    world.settle()
    for node in [node_of(world, pod) for pod in away]:
        world.kubernetes.fail_node(node)
    for pod in away:
        if (stuck := world.store.get("Pod", pod)) is not None and members > 3:
            world.store.remove(stuck)  # kubectl delete pod --force
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": members}))
    live(world, 120)
    assert world.problem_at_rest() is None
    assert set(ids(world)) == {f"a-{ordinal}" for ordinal in range(members)}
    world.close()


def test_the_only_member_keeps_its_data_although_its_claim_was_deleted() -> None:
    """It restarts for a change when others have joined it, and not before."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": 1}))
    world.settle()
    world.lose_claim("a-0", with_pod=False)
    changed = {**SPEC, "options": {"snapshotCount": 5000}}
    world.apply(EtcdClusterSpec.model_validate({**changed, "members": 1}))
    live(world, 20)
    assert world.told("VolumeDeleted")
    world.apply(EtcdClusterSpec.model_validate(changed))
    world.settle()
    written = {f"put {value}" for value in world.acknowledged}
    assert written
    assert all(process.data.entries >= written for process in world.etcd.processes.values())
    world.close()
