"""Tests for condition transition times and status change detection."""

from datetime import UTC, datetime

from etcd_operator.api.base import Condition
from etcd_operator.api.binding import ApiServerBindingStatus
from etcd_operator.core.kube.conditions import ConditionState, as_json, conditions, has_changed, status_manifest

BEFORE, NOW = datetime(2026, 1, 1, tzinfo=UTC), datetime(2026, 1, 2, tzinfo=UTC)


def bound_state(status: str = "True", message: str = "all is well") -> ConditionState:
    return ConditionState(type="Bound", status=status, reason="Bound", message=message)  # type: ignore[arg-type]


def existing_condition(status: str = "True") -> Condition:
    (condition,) = conditions([bound_state(status)], [], generation=1, at=BEFORE)
    return condition


def test_unchanged_status_keeps_transition_time() -> None:
    (condition,) = conditions([bound_state(message="other words")], [existing_condition()], generation=2, at=NOW)
    assert condition.last_transition_time == BEFORE
    assert condition.message == "other words"
    assert condition.observed_generation == 2


def test_changed_status_updates_transition_time() -> None:
    (condition,) = conditions([bound_state("False")], [existing_condition()], generation=1, at=NOW)
    assert condition.last_transition_time == NOW


def test_only_a_different_status_counts_as_changed() -> None:
    status = ApiServerBindingStatus(message="Bound", target="manual", conditions=(existing_condition(),))
    raw = {"status": as_json(status)}
    assert not has_changed(raw, status)
    assert has_changed({}, status)
    assert has_changed(raw, status.model_copy(update={"target": "other"}))


def test_status_manifest_targets_object_by_uid() -> None:
    metadata = {"name": "a", "namespace": "n", "uid": "u", "resourceVersion": "7", "managedFields": []}
    raw = {"apiVersion": "v", "kind": "K", "metadata": metadata}
    manifest = status_manifest(raw, as_json(ApiServerBindingStatus(message="Bound")))
    assert manifest["metadata"] == {"name": "a", "namespace": "n", "uid": "u"}
    assert manifest["status"] == {"message": "Bound"}


def test_message_is_truncated_to_api_limit() -> None:
    (condition,) = conditions([bound_state(message="x" * 40000)], [], generation=1, at=NOW)
    written = as_json(ApiServerBindingStatus(conditions=(condition,)))
    assert len(written["conditions"][0]["message"]) == 4096
