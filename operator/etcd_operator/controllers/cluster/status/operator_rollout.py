"""Computes the UpToDate condition and `status.operatorRollout`.

`Turn` says whether this cluster may start (see `state.fleet`). The rollout starts when the status has `startedAt`.
"""

from datetime import timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.status import ClusterPhase, OperatorRollout
from etcd_operator.controllers.cluster.operations.common.operation import ReportKind
from etcd_operator.controllers.cluster.state.applied.operator_rollout import find_operator_rollout, is_skipped
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fence import migration_fences
from etcd_operator.controllers.cluster.state.fleet import Turn, is_overdue, rollout_order, rollout_timeout
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.status.reports import Reports
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.kube.names import APPROVE_ROLLOUT, ROLLOUT_ORDER, SKIP_ROLLOUT
from etcd_operator.core.problem import sentences

UP_TO_DATE = "UpToDate"
_SUMMARY = "The operator was upgraded and generates different pods, so the pods must restart."


def evaluate_operator_rollout(
    state: ClusterState,
    reports: Reports,
    turn: Turn,
    phase: ClusterPhase,
    progressing: ConditionState,
    degraded: ConditionState,
) -> tuple[OperatorRollout | None, ConditionState]:
    """Return `status.operatorRollout` and the UpToDate condition."""
    cluster = state.observed.cluster
    rollout = _unfinished_rollout(state, is_settled=_is_settled(state, reports, phase, progressing, degraded))
    if rollout is None and state.preflight_problem is not None and state.is_blocked(Scope.EVERYTHING):
        return None, ConditionState(
            UP_TO_DATE, "Unknown", state.preflight_problem.reason, state.preflight_problem.message
        )
    if rollout is None:
        return None, ConditionState(UP_TO_DATE, "True", Reason.TEMPLATES_CURRENT, "")
    deferred = rollout.model_copy(update={"phase": "Deferred", "started_at": None})
    if is_skipped(cluster, rollout):
        message = (
            f"The pod restart for the operator upgrade is skipped. To allow it, remove the annotation {SKIP_ROLLOUT}."
        )
        return deferred, _outdated(Reason.ROLLOUT_SKIPPED, message)
    outage = reports.first(ReportKind.OUTAGE)
    if outage or migration_fences(state):
        end = "the cluster has resumed" if outage else "the migration's fence is lifted"
        message = f"The pod restart for the operator upgrade waits until {end}. Other clusters do not wait for it."
        return deferred, _outdated(Reason.ROLLOUT_DEFERRED, message)
    if rollout.started_at is None:
        if waiting := _check_start(state, rollout, turn, phase):
            return deferred, waiting
        if not turn.may_start and not _is_approved(state, rollout):
            queued = _outdated(Reason.ROLLOUT_PENDING, _SUMMARY, turn.message, _describe_approval(rollout))
            return rollout.model_copy(update={"phase": "Queued"}), queued
        rollout = rollout.model_copy(update={"started_at": state.observed.at})
    if problem := _describe_failure(state, rollout, progressing, degraded):
        return rollout.model_copy(update={"phase": "Failed"}), _outdated(
            Reason.ROLLOUT_FAILED,
            "The rollout of the operator upgrade has not completed, so no other cluster restarts automatically.",
            problem,
            f"Fix the cause, roll back the operator, or set the annotation {SKIP_ROLLOUT} to {rollout.id} to "
            "continue without this cluster.",
        )
    message = "The pods are restarting to apply the operator upgrade."
    return rollout.model_copy(update={"phase": "Running"}), _outdated(Reason.ROLLOUT_IN_PROGRESS, message)


def _outdated(reason: Reason, *messages: str) -> ConditionState:
    return ConditionState(UP_TO_DATE, "False", reason, sentences(*messages))


def _is_settled(
    state: ClusterState, reports: Reports, phase: ClusterPhase, progressing: ConditionState, degraded: ConditionState
) -> bool:
    """Whether the cluster is healthy and has no work left, so that a started rollout counts as complete.

    A request that waits keeps the cluster from becoming Ready. That must not delay the rollouts of other clusters.
    """
    if state.applied.is_hibernated:
        return True
    if (waiting := reports.first(ReportKind.WAITING)) and progressing.reason == waiting.reason:
        return degraded.status != "True"
    return phase == "Ready" and progressing.reason == Reason.RECONCILED


def _unfinished_rollout(state: ClusterState, *, is_settled: bool) -> OperatorRollout | None:
    """Return the rollout with its stored start time. A rollout that has started lasts until the cluster is settled."""
    cluster = state.observed.cluster
    stored = cluster.status.operator_rollout
    if state.is_blocked(Scope.EVERYTHING):
        return stored  # The records cannot be trusted.
    if pending := find_operator_rollout(state.observed, state.applied):
        return pending.model_copy(update={"started_at": stored.started_at if stored else None})
    if stored is not None and not is_settled and (stored.started_at or is_skipped(cluster, stored)):
        return stored
    return None


def _check_start(
    state: ClusterState, rollout: OperatorRollout, turn: Turn, phase: ClusterPhase
) -> ConditionState | None:
    """Report why the rollout is deferred, or return `None` if it only needs its turn.

    The approval annotation overrides every reason here except spec.paused, because the upgrade may fix the cluster.
    """
    cluster = state.observed.cluster
    annotations = cluster.metadata.annotations
    approval = _describe_approval(rollout)
    if cluster.spec.paused:
        cause = "The rollout waits while spec.paused is true. Other clusters do not wait for it."
        return _outdated(Reason.ROLLOUT_DEFERRED, _SUMMARY, cause)
    if _is_approved(state, rollout):
        return None
    if state.applied.is_rolling_out:
        return _outdated(Reason.ROLLOUT_DEFERRED, _SUMMARY, "The requested rolling restart updates the members.")
    if turn.needs_approval:
        return _outdated(Reason.ROLLOUT_AWAITING_APPROVAL, _SUMMARY, "The operator's rollout mode is Manual.", approval)
    if rollout_order(annotations) is None:
        cause = f"The rollout waits, because the annotation {ROLLOUT_ORDER} is invalid. Set it to an integer."
        return _outdated(Reason.ROLLOUT_DEFERRED, _SUMMARY, cause)
    if phase != "Ready":
        cause = "The rollout waits until the cluster is Ready. Other clusters do not wait for it."
        return _outdated(Reason.ROLLOUT_DEFERRED, _SUMMARY, cause, approval)
    return None


def _is_approved(state: ClusterState, rollout: OperatorRollout) -> bool:
    return state.observed.cluster.metadata.annotations.get(APPROVE_ROLLOUT) == rollout.id


def _describe_approval(rollout: OperatorRollout) -> str:
    return f"To start now, set the annotation {APPROVE_ROLLOUT} to {rollout.id}."


def _describe_failure(
    state: ClusterState, rollout: OperatorRollout, progressing: ConditionState, degraded: ConditionState
) -> str | None:
    # An in-memory cluster has an even number of voters while a member is replaced.
    if degraded.status == "True" and degraded.reason != Reason.MEMBERS_INCOMPLETE:
        return degraded.message
    if progressing.status == "False" and progressing.reason != Reason.RECONCILED:
        return progressing.message
    timeout = rollout_timeout(state.observed.cluster.status)
    if is_overdue(rollout.started_at, timeout, state.observed.at):
        return f"The rollout started more than {timeout // timedelta(minutes=1)} minutes ago."
    return None
