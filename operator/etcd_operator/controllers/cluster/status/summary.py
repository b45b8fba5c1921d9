"""Summarizes the other conditions as the phase and the Ready condition. Ready is true exactly in the phase Ready."""

from dataclasses import replace

from etcd_operator.api.cluster.reasons import HIBERNATION_REASONS, Reason
from etcd_operator.api.cluster.status import ClusterPhase
from etcd_operator.controllers.cluster.operations.common.operation import ReportKind
from etcd_operator.controllers.cluster.operations.recovery.preconditions import (
    is_request_void_while_paused,
    requested_source,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_only_unready_sidecars
from etcd_operator.controllers.cluster.state.proxies import is_proxy_rolled_out
from etcd_operator.controllers.cluster.status.progressing import add_start_delay
from etcd_operator.controllers.cluster.status.reports import Reports
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.problem import sentences

#: The phase for each reason of an Available condition that is not true. Other reasons mean Blocked.
_OUTAGE_PHASES: dict[str, ClusterPhase] = {
    Reason.BOOTSTRAPPING: "Creating",
    Reason.STARTING: "Creating",
    Reason.RESTORING: "Restoring",
    Reason.HIBERNATING: "Hibernating",
    Reason.HIBERNATED: "Hibernated",
    Reason.RESUMING: "Resuming",
    Reason.FENCED: "Fenced",
    Reason.QUORUM_LOST: "QuorumLost",
    Reason.DATA_LOST: "QuorumLost",
    Reason.QUORUM_UNKNOWN: "Unknown",
    Reason.CORRUPTION_ALARM: "Unavailable",
    Reason.NO_SPACE_ALARM: "Unavailable",
    Reason.CLIENT_ACCESS_MISSING: "Unavailable",
    Reason.DEFRAGMENTING: "Unavailable",
}


#: A phase, and the condition that explains it.
Summary = tuple[ClusterPhase, ConditionState]


def summarize_cluster(
    state: ClusterState,
    reports: Reports,
    available: ConditionState,
    progressing: ConditionState,
    degraded: ConditionState,
) -> Summary:
    """Return the phase and the Ready condition, which has the reason and message of the most urgent condition."""
    phase: ClusterPhase
    if progressing.reason == Reason.RECOVERING_QUORUM:
        phase, cause = "Recovering", progressing
    elif available.status == "True":
        phase, cause = _summarize_available(state, reports, progressing, degraded)
    else:
        phase, cause = _summarize_outage(available, progressing, degraded)
    if phase == "QuorumLost":
        cause = replace(cause, message=_describe_quorum_loss(state, cause.message, progressing))
    if available.status == "Unknown":
        return phase, ConditionState("Ready", "Unknown", cause.reason, cause.message)
    return phase, ConditionState("Ready", "True" if phase == "Ready" else "False", cause.reason, cause.message)


def _describe_quorum_loss(state: ClusterState, message: str, progressing: ConditionState) -> str:
    """Add why a requested quorum recovery does not proceed, or why the only member may be down."""
    is_requested = state.observed.cluster.spec.recovery.force_from is not None
    if is_request_void_while_paused(state):
        note = "A pause ends any request in spec.recovery. If you need a recovery, resume the cluster first."
        return sentences(message, note)
    if state.applied.is_recovering and _is_blocked(progressing):
        return sentences("The quorum recovery is blocked.", progressing.message)
    if progressing.reason == Reason.RECOVERY_REJECTED and requested_source(state) is None:
        return sentences(message, "The request in spec.recovery is ignored, as confirm is not status.quorumLost.id.")
    if is_requested and _is_blocked(progressing):
        return sentences(message, "The quorum recovery is blocked.", progressing.message)
    if progressing.reason == Reason.POD_STARTING:  # A requested recovery waits.
        return sentences(message, progressing.message)
    if state.applied.is_rolling_out and len(state.applied.members) == 1:
        return sentences(message, "If the member does not return from its restart, revert the change.")
    return message


def _summarize_outage(available: ConditionState, progressing: ConditionState, degraded: ConditionState) -> Summary:
    phase = _OUTAGE_PHASES.get(available.reason, "Blocked")
    if phase == "Unknown" and degraded.reason in (Reason.ETCD_ACCESS_DENIED, Reason.CERTIFICATE_NOT_ISSUED):
        return phase, degraded
    if available.reason in HIBERNATION_REASONS and degraded.status == "True":
        return phase, degraded
    if phase == "Fenced" and progressing.reason == Reason.RESTORING:
        return "Restoring", progressing
    if phase == "Fenced" and degraded.status == "True":
        return phase, replace(available, message=sentences(available.message, degraded.message))
    if phase not in ("Creating", "Blocked"):
        return phase, available
    if progressing.reason == Reason.PAUSED:
        return "Paused", progressing
    if _is_blocked(progressing):
        return "Blocked", progressing
    if degraded.reason in (Reason.BACKUP_UNAVAILABLE, Reason.UNEXPECTED_DATA):
        return "Blocked", degraded
    return phase, progressing if progressing.reason == Reason.RESTORING else available


def _summarize_available(
    state: ClusterState, reports: Reports, progressing: ConditionState, degraded: ConditionState
) -> Summary:
    if progressing.reason == Reason.PAUSED:
        return "Paused", progressing
    if progressing.reason == Reason.RESTORING:
        return "Restoring", progressing
    if progressing.reason in HIBERNATION_REASONS:
        return _OUTAGE_PHASES[progressing.reason], degraded if degraded.status == "True" else progressing
    if _is_blocked(progressing) and degraded.reason != Reason.MEMBERS_UNHEALTHY:
        return "Blocked", progressing
    # Every scale-up passes through an even number of voters.
    if degraded.status == "True" and degraded.reason != Reason.MEMBERS_INCOMPLETE:
        return "Degraded", degraded
    if progressing.reason == Reason.CHANGING_MEMBERS:
        return "Scaling", progressing
    return _summarize_healthy(state, reports, progressing)


def _summarize_healthy(state: ClusterState, reports: Reports, progressing: ConditionState) -> Summary:
    """Decide whether the remaining work keeps a cluster without a problem from being Ready."""
    previous = state.observed.cluster.status
    phase: ClusterPhase = "Creating" if previous.phase == "Creating" else "Updating"
    if previous.phase == "Resuming" and progressing.reason in (Reason.RECONCILING, Reason.RECONCILED):
        phase = "Resuming"  # The proxies become ready after the members.
    if state.applied.is_restoring and progressing.reason == Reason.RECONCILING:
        phase = "Restoring"
    # A Ready cluster stays Ready during routine work, such as renewing a certificate, unless its spec has changed.
    has_same_spec = previous.observed_generation == state.observed.cluster.metadata.generation
    was_ready = previous.is_settled and has_same_spec
    routine = reports.first(ReportKind.ROUTINE)
    if was_ready and routine and progressing.reason in (routine.reason, Reason.RECONCILING, Reason.RECONCILED):
        note = f"The cluster matches its spec. {routine.message}"
        return "Ready", ConditionState("Ready", "True", Reason.RECONCILED, note)
    if progressing.status == "True" and not (was_ready and progressing.reason == Reason.RECONCILING):
        return phase, progressing
    if message := _describe_unready_endpoints(state):
        return phase, ConditionState("Ready", "False", Reason.RECONCILING, add_start_delay(state, message))
    return "Ready", ConditionState("Ready", "True", Reason.RECONCILED, "The cluster is healthy and matches its spec.")


def _is_blocked(progressing: ConditionState) -> bool:
    return progressing.status == "False" and progressing.reason != Reason.RECONCILED


def _describe_unready_endpoints(state: ClusterState) -> str | None:
    """Describe the pods that the client Service waits for. etcd responds before the kubelet marks its pod ready."""
    if unready := [member for member in state.membership.members if not member.is_pod_ready]:
        causes = (member.unready_message for member in unready if member.pod and has_only_unready_sidecars(member.pod))
        return sentences(
            f"Waiting for these pods to become ready: {', '.join(member.name for member in unready)}.", *causes
        )
    if state.applied.proxy.enabled and not is_proxy_rolled_out(state):
        return f"Waiting for the pods of Deployment {state.applied.names.proxy} to be updated and ready."
    return None
