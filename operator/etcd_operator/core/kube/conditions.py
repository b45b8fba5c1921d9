"""Builds status conditions and detects status changes for all of the operator's resource kinds."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from etcd_operator.api.base import ApiModel, Condition
from etcd_operator.core.kube.names import Manifest

Status = Literal["True", "False", "Unknown"]

#: The reason of the event and the conditions of a resource whose reconcile needs an oversized object or list.
INPUT_TOO_LARGE = "InputTooLarge"
#: The same for a resource whose reconcile fails in any other way that its controller does not handle.
RECONCILE_FAILED = "ReconcileFailed"
#: The reasons which say that the rest of the status is out of date.
STALE_REASONS = (INPUT_TOO_LARGE, RECONCILE_FAILED)
_LAST_STATUS = " Last status: "


@dataclass(frozen=True, slots=True)
class ConditionState:
    """A condition without its transition time and observed generation."""

    type: str
    status: Status
    reason: str
    message: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Event:
    """A Kubernetes event about one of the operator's resources."""

    type: Literal["Normal", "Warning"]
    reason: str
    message: str


def transition_events(
    before: Iterable[Condition], after: Iterable[Condition], condition_type: str, *, warning: bool
) -> list[Event]:
    """Return one event if the condition of this type has a new reason, and none otherwise."""
    previous_reasons = {condition.reason for condition in before if condition.type == condition_type}
    return [
        Event(type="Warning" if warning else "Normal", reason=condition.reason, message=condition.message)
        for condition in after
        if condition.type == condition_type and condition.reason not in previous_reasons
    ]


def conditions(
    states: Iterable[ConditionState], before: Iterable[Condition], *, generation: int, at: datetime
) -> tuple[Condition, ...]:
    """Build API conditions. A condition whose status is unchanged keeps its lastTransitionTime."""
    transition_times = {(condition.type, condition.status): condition.last_transition_time for condition in before}
    return tuple(
        Condition(
            type=condition.type,
            status=condition.status,
            reason=condition.reason,
            message=condition.message,
            last_transition_time=transition_times.get((condition.type, condition.status), at),
            observed_generation=generation,
        )
        for condition in states
    )


def mark_stale(raw: Manifest, types: Iterable[str], reason: str, message: str, at: datetime) -> Manifest:
    """Return the serialized message and conditions of an object that the operator cannot reconcile.

    Ready becomes Unknown. So do the other `types`, unless they report a problem, which alerts and other controllers
    must still see. The message of an object that was not ready is quoted, because it can have essential advice.
    """
    status = raw.get("status") or {}
    stored = {entry["type"]: entry for entry in status.get("conditions") or ()}
    last_message = status.get("message", "")
    ready = stored.get("Ready", {})
    if ready.get("reason") in STALE_REASONS:
        last_message = last_message.partition(_LAST_STATUS)[2]
    quote = _LAST_STATUS + last_message if last_message and ready.get("status") != "True" else ""
    states = [ConditionState("Ready", "Unknown", reason, message + quote)]
    states += [
        ConditionState(type_, "Unknown", reason, message)
        for type_ in types
        if type_ not in stored or not _reports_problem(stored[type_])
    ]
    before = map(Condition.model_validate, stored.values())
    marked = conditions(states, before, generation=raw["metadata"].get("generation", 0), at=at)
    merged = stored | {condition.type: as_json(condition) for condition in marked}
    return {"message": merged["Ready"]["message"], "conditions": list(merged.values())}


def _reports_problem(condition: Manifest) -> bool:
    healthy_status = "False" if condition["type"] == "Degraded" else "True"
    return condition["status"] != healthy_status and condition["reason"] not in STALE_REASONS


def find_condition(entries: Iterable[Condition], type_: str) -> Condition | None:
    """Return the condition of this type, or None if there is none."""
    return next((condition for condition in entries if condition.type == type_), None)


def as_json(status: ApiModel) -> dict[str, Any]:
    """Serialize a status as the API server stores it, without None values and empty top-level collections."""
    full: dict[str, Any] = status.model_dump(by_alias=True, exclude_none=True, mode="json")
    return {key: value for key, value in full.items() if value not in ([], {})}


def has_changed(raw: Manifest, status: ApiModel) -> bool:
    """Return whether the status differs from the stored one and must be written."""
    return as_json(status) != (raw.get("status") or {})


def status_manifest(raw: Manifest, status: Manifest) -> Manifest:
    """Build the manifest for `Kube.apply_status`. The UID prevents a write to a recreated object."""
    metadata = raw["metadata"]
    return {
        "apiVersion": raw["apiVersion"],
        "kind": raw["kind"],
        "metadata": {"name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"]},
        "status": status,
    }
