"""Tests for the table of what waits for what."""

from collections import defaultdict
from dataclasses import replace
from graphlib import TopologicalSorter

import pytest

from etcd_operator.controllers.cluster.operations.gates import Action, Need, OperationName, find_blocker
from etcd_operator.controllers.cluster.resources.records import PendingRestore
from etcd_operator.controllers.cluster.state.members import MemberDefragmentation
from etcd_operator.controllers.cluster.state.observation import Observation
from support import given
from support.builders import NOW, answer, down, edited, make_applied, make_state, observation, with_answer, with_spec
from support.guards import Change, state_with
from unit.controllers.cluster.operations.builders import led_by, simulate_restart, sync_objects, with_changed_option


def cause(observed: Observation, action: Action) -> OperationName | Need | None:
    blocker = find_blocker(make_state(observed), action)
    return blocker.cause if blocker else None


def test_operations_cannot_wait_for_each_other_in_a_cycle() -> None:
    waits_for: dict[OperationName, set[OperationName]] = defaultdict(set)
    for action in Action:
        waits_for[action.value.operation].update(action.value.waits_for)
    TopologicalSorter(waits_for).prepare()  # Raises CycleError, which names the operations.


@pytest.mark.parametrize("action", Action)
def test_healthy_cluster_passes_every_gate(action: Action) -> None:
    assert cause(observation(), action) is None


def test_operation_is_reported_before_a_need() -> None:
    scaling = with_spec(down(observation(), "a-2"), members=5)
    assert cause(scaling, Action.ROTATE_CA) is OperationName.MEMBERSHIP_CHANGE


def test_needs_do_not_apply_to_the_exempt_member() -> None:
    state = make_state(down(observation(), "a-2"))
    first, _, stopped = state.membership.members
    assert find_blocker(state, Action.RESTART_MEMBER, exempt=[stopped]) is None
    assert find_blocker(state, Action.RESTART_MEMBER, exempt=[first]) is not None


STOPS_A_MEMBER = {
    Action.RESTART_MEMBER,
    Action.RESTART_MEMBER_BEFORE_SCALE_UP,
    Action.ROTATE_CA,
    Action.ENABLE_DOWNGRADE,
    Action.REPLACE_VOLUME,
    Action.REPLACE_FAULTY_VOLUME,
    Action.DEFRAGMENT,
}
HIBERNATES = {Action.HIBERNATE, Action.FORCE_HIBERNATION}
FREES_SPACE = {Action.DEFRAGMENT, Action.RESOLVE_NOSPACE, Action.DELETE_OLD_DATA}
HEALS = {Action.MOVE_LEADER, Action.HEAL_MEMBER}
FOLLOWS_RESTART = HIBERNATES | {Action.ROTATE_CA, Action.ENABLE_DOWNGRADE, Action.REPLACE_VOLUME, Action.DEFRAGMENT}
WAITING_FOR_OPERATION = {
    OperationName.BOOTSTRAP: HIBERNATES | FREES_SPACE,
    OperationName.RESTORE: HIBERNATES | FREES_SPACE | {Action.DOWNGRADE_MEMBER, Action.ENABLE_DOWNGRADE},
    OperationName.RECOVERY: HIBERNATES | FREES_SPACE,
    OperationName.VOLUME_CHANGE: HIBERNATES | {Action.DEFRAGMENT},
    OperationName.MEMBERSHIP_CHANGE: FOLLOWS_RESTART | {Action.RESTART_MEMBER, Action.DELETE_OLD_DATA},
    OperationName.CA_ROTATION: HIBERNATES,
    OperationName.DOWNGRADE: HIBERNATES | {Action.DEFRAGMENT},
    OperationName.RESTART: FOLLOWS_RESTART,
    OperationName.DEFRAGMENTATION: {Action.HIBERNATE},
    OperationName.HIBERNATION: {Action.HEAL_MEMBER},
}
WAITING_FOR_NEED = {
    Need.NOT_PAUSED: (given.spec(paused=True), FREES_SPACE | HEALS),
    Need.RUNNING: (given.HIBERNATED, {Action.DEFRAGMENT, Action.RESOLVE_NOSPACE}),
    Need.NO_CORRUPTION: (given.CORRUPT, STOPS_A_MEMBER | FREES_SPACE | HEALS),
    Need.NO_FENCE: (given.FENCED, STOPS_A_MEMBER | FREES_SPACE | {Action.MOVE_LEADER}),
    Need.NO_DEFRAGMENTATION: (
        given.member("a-2", defragmentation=MemberDefragmentation(started_at=NOW, message="Busy.")),
        {Action.FORCE_HIBERNATION},
    ),
    Need.NO_OUTDATED_MEMBER: (given.cluster(with_changed_option), {Action.RESOLVE_NOSPACE}),
    Need.HEALTHY: (given.silent("a-2"), STOPS_A_MEMBER | FREES_SPACE | {Action.HIBERNATE}),
    Need.CAUGHT_UP: (given.lagging("a-2"), STOPS_A_MEMBER | {Action.RESOLVE_NOSPACE, Action.HIBERNATE}),
    Need.READY: (given.unready("a-2"), STOPS_A_MEMBER | {Action.DELETE_OLD_DATA}),
    Need.QUORUM: (given.UNCONFIRMED, STOPS_A_MEMBER | FREES_SPACE | {Action.HIBERNATE, Action.MOVE_LEADER}),
}


def actions_waiting_for(expected: OperationName | Need, change: Change) -> set[Action]:
    state = state_with(change)
    return {action for action in Action if (blocker := find_blocker(state, action)) and blocker.cause is expected}


@pytest.mark.parametrize("operation", WAITING_FOR_OPERATION)
def test_actions_wait_for_an_operation(operation: OperationName) -> None:
    assert actions_waiting_for(operation, given.active(operation)) == WAITING_FOR_OPERATION[operation]


@pytest.mark.parametrize("need", Need)
def test_actions_wait_for_a_need(need: Need) -> None:
    change, expected = WAITING_FOR_NEED[need]
    assert actions_waiting_for(need, change) == expected


def test_ca_rotation_does_not_begin_during_a_corruption_alarm() -> None:
    alarmed = with_answer(observation(), "a-0", answer(make_applied(), "a-0", errors=("alarm:CORRUPT",)))
    assert cause(alarmed, Action.ROTATE_CA) is Need.NO_CORRUPTION


def test_old_data_is_deleted_while_a_member_lags() -> None:
    assert find_blocker(state_with(given.lagging("a-2")), Action.DELETE_OLD_DATA) is None


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        (Action.RESTART_MEMBER, None),
        (Action.ROTATE_CA, None),
        (Action.REPLACE_VOLUME, None),
        (Action.DEFRAGMENT, OperationName.RESTORE),
        (Action.ENABLE_DOWNGRADE, OperationName.RESTORE),
        (Action.DELETE_OLD_DATA, OperationName.RESTORE),
        (Action.FORCE_HIBERNATION, OperationName.RESTORE),
    ],
)
def test_staging_blocks_only_what_cannot_help_it(action: Action, expected: OperationName | None) -> None:
    state = make_state(observation())
    restore = PendingRestore(id="r", request_hash="", phase="Staging", since="", source="before", directory_id="copy")
    blocker = find_blocker(replace(state, applied=replace(state.applied, restore=restore)), action)
    assert (blocker.cause if blocker else None) is expected


def test_unready_pod_at_the_end_of_a_rollout_does_not_prolong_a_nospace_alarm() -> None:
    observed = with_changed_option()
    assert cause(observed, Action.RESOLVE_NOSPACE) is Need.NO_OUTDATED_MEMBER
    observed = sync_objects(simulate_restart(sync_objects(simulate_restart(observed, "a-1")), "a-2"))
    observed = simulate_restart(led_by(observed, "a-1"), "a-0")
    observed = edited(observed, "pods", "a-0", lambda pod: pod["status"].update(conditions=[]))
    assert cause(observed, Action.DEFRAGMENT) is OperationName.RESTART
    assert cause(observed, Action.RESOLVE_NOSPACE) is None
