"""Tests for the table of what waits for what."""

from collections import defaultdict
from dataclasses import replace
from graphlib import TopologicalSorter

import pytest

from etcd_operator.controllers.cluster.operations.gates import Action, Need, OperationName, find_blocker
from etcd_operator.controllers.cluster.resources.records import PendingRestore
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import (
    answer,
    down,
    edited,
    make_applied,
    make_state,
    observation,
    with_answer,
    with_pod,
    with_spec,
)
from unit.controllers.cluster.operations.test_rollout import led_by, simulate_restart, sync_objects, with_changed_option


def cause(observed: Observation, action: Action) -> OperationName | Need | None:
    blocker = find_blocker(make_state(observed), action)
    return blocker.cause if blocker else None


def lagging() -> Observation:
    observed = with_answer(
        observation(), "a-0", answer(make_applied(), "a-0", raft_index=5000, raft_applied_index=5000)
    )
    return with_answer(observed, "a-1", answer(make_applied(), "a-1", raft_index=5000, raft_applied_index=5000))


def unready() -> Observation:
    return with_pod(observation(), "a-2", ready=False)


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


@pytest.mark.parametrize(
    "action",
    [
        Action.RESTART_MEMBER,
        Action.DEFRAGMENT,
        Action.REPLACE_VOLUME,
        Action.ROTATE_CA,
        Action.ENABLE_DOWNGRADE,
        Action.HIBERNATE,
    ],
)
def test_action_waits_for_a_lagging_member(action: Action) -> None:
    assert cause(lagging(), action) is Need.CAUGHT_UP


@pytest.mark.parametrize(
    "action",
    [Action.RESTART_MEMBER, Action.DEFRAGMENT, Action.ROTATE_CA, Action.DELETE_OLD_DATA, Action.ENABLE_DOWNGRADE],
)
def test_action_waits_for_an_unready_pod(action: Action) -> None:
    assert cause(unready(), action) is Need.READY


def test_ca_rotation_does_not_begin_during_a_corruption_alarm() -> None:
    alarmed = with_answer(observation(), "a-0", answer(make_applied(), "a-0", errors=("alarm:CORRUPT",)))
    assert cause(alarmed, Action.ROTATE_CA) is Need.NO_CORRUPTION


def test_old_data_is_deleted_while_a_member_lags() -> None:
    assert cause(lagging(), Action.DELETE_OLD_DATA) is None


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
