"""Statuses of the operator's own kinds: conditions that keep their times, and a write only when something changed.

Pure. What a status says is each kind's own business.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from etcd_operator.api import Condition
from etcd_operator.api.base import ApiModel
from etcd_operator.core.kube.names import Manifest

Status = Literal["True", "False", "Unknown"]

#: The longest message of a condition that Kubernetes' convention allows.
_LONGEST = 32768


@dataclass(frozen=True, slots=True)
class ConditionState:
    """What a condition says now, without since when."""

    type: str
    status: Status
    reason: str
    message: str


def conditions(
    told: Iterable[ConditionState], before: Iterable[Condition], *, generation: int, at: datetime
) -> tuple[Condition, ...]:
    """The conditions as the API has them: one whose status is what it was keeps the time of its last change."""
    since = {(each.type, each.status): each.last_transition_time for each in before}
    return tuple(
        Condition(
            type=each.type,
            status=each.status,
            reason=each.reason,
            message=each.message[:_LONGEST],
            last_transition_time=since.get((each.type, each.status), at),
            observed_generation=generation,
        )
        for each in told
    )


def as_json(status: ApiModel) -> dict[str, Any]:
    """A status as the API server keeps it: without what is not known, or empty."""
    full: dict[str, Any] = status.model_dump(by_alias=True, exclude_none=True, mode="json")
    return {key: value for key, value in full.items() if value not in ([], {})}


def has_changed(raw: Manifest, status: ApiModel, *, riding: Collection[str] = ()) -> bool:
    """Whether the object must be written: its status differs in more than the fields that only ride along.

    riding: names as the API has them, such as `observedAt`.
    """
    new, old = as_json(status), raw.get("status") or {}
    return {key: new[key] for key in new if key not in riding} != {key: old[key] for key in old if key not in riding}


def status_manifest(raw: Manifest, status: Manifest) -> Manifest:
    """What `Kube.apply_status` takes, with a status as JSON; the UID keeps it from a later object of the same name."""
    metadata = raw["metadata"]
    return {
        "apiVersion": raw["apiVersion"],
        "kind": raw["kind"],
        "metadata": {"name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"]},
        "status": status,
    }
