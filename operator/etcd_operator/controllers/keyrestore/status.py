"""Computes the status of an EtcdKeyRestore from one observation and its plan."""

from contextlib import suppress
from datetime import datetime

from etcd_operator.api.base import Condition
from etcd_operator.api.key_restore import EtcdKeyRestoreStatus
from etcd_operator.api.restore import RestoreSource
from etcd_operator.controllers.keyrestore.state import KeyRestorePlan, Observation
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.kube.conditions import ConditionState, conditions
from etcd_operator.core.kube.timestamps import parse_timestamp


def build_status(observed: Observation, plan: KeyRestorePlan) -> EtcdKeyRestoreStatus:
    """Build the status of a restore that had not finished."""
    assert plan.problem is not None
    previous, snapshot = observed.restore.status, observed.snapshot
    has_snapshot = snapshot is not None and snapshot.status.phase == "Completed"
    return EtcdKeyRestoreStatus(
        observed_generation=observed.restore.metadata.generation,
        phase=plan.phase,
        message=plan.problem.message,
        warning=plan.warning,
        cluster_id=observed.requested_cluster_id,
        source=observed.source if isinstance(observed.source, RestoreSource) else previous.source,
        deleted_at=previous.deleted_at or _found_deletion(observed),
        preview=plan.preview or previous.preview,
        safety_snapshot=snapshot.metadata.name if snapshot and has_snapshot else previous.safety_snapshot,
        restarted_at=previous.restarted_at or (observed.at if plan.phase == "Restarting" else None),
        result=plan.result,
        conditions=_conditions(observed, plan),
    )


def _found_deletion(observed: Observation) -> datetime | None:
    selected = observed.search.result if observed.search else None
    with suppress(KeyError, TypeError, ValueError):
        return parse_timestamp(selected.result["deleted_at"]) if isinstance(selected, Succeeded) else None
    return None


def _conditions(observed: Observation, plan: KeyRestorePlan) -> tuple[Condition, ...]:
    assert plan.problem is not None
    restore, reason, message = observed.restore, plan.problem.reason, plan.problem.message
    ready = ConditionState("Ready", "True" if plan.phase == "Completed" else "False", reason, message)
    degraded = ConditionState("Degraded", "False", RestoreReason.AS_EXPECTED, "")
    if not plan.problem.transient:
        degraded = ConditionState("Degraded", "True", reason, message)
    return conditions(
        (degraded, ready), restore.status.conditions, generation=restore.metadata.generation, at=observed.at
    )


def refresh_finished_status(observed: Observation) -> EtcdKeyRestoreStatus:
    """Update the generation after a change of the spec, because `kubectl wait` ignores older generations."""
    status, update = observed.restore.status, {"observed_generation": observed.restore.metadata.generation}
    refreshed = tuple(condition.model_copy(update=update) for condition in status.conditions)
    return status.model_copy(update={**update, "conditions": refreshed})
