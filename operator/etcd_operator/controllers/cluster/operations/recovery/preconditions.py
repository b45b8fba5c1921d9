"""Tracks a quorum loss, validates the source member for a recovery, and estimates the data loss.

A quorum recovery rebuilds the cluster from the data of one member, the source. It keeps the source's whole Raft log,
including entries that were in flight when quorum was lost. etcd's Status request works without a quorum, but reports
only the commit index. The recommended source is the member with the highest commit index, because it has every entry
that any responding member knows to be committed. With five or seven members, several may survive. `source_selection`
compares their logs after they stop, and `force_new_cluster` runs the recovery.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.recovery import QuorumLost
from etcd_operator.controllers.cluster.operations.membership.data_loss import (
    DATA_LOSS_REASONS,
    bootstrap_guard_error,
    deleted_claim,
    describe_data_at_risk,
)
from etcd_operator.controllers.cluster.resources.records import Recovery
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import is_running
from etcd_operator.controllers.cluster.state.failures import describe_first_problem
from etcd_operator.controllers.cluster.state.members import (
    IMPORTED_CLAIM_ADVICE,
    MemberState,
    Quorum,
    has_claim_of_other_member,
    is_termination_overdue,
)
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.cluster import volume_records
from etcd_operator.core.confirmation import earliest_confirmation, is_issued_for, new_confirmation_id
from etcd_operator.core.etcd.model import MemberReport
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import sentences

FORCE_FROM_FIELD = "spec.recovery.forceFrom"
CONFIRM_FIELD = "spec.recovery.confirm"
NO_AGENT_IMAGE_MESSAGE = (
    "The agent image is unknown. Without the agent, etcd would discard the member's latest writes. Set "
    "AGENT_IMAGE on the operator."
)
#: How long a member may take to start before the status treats it as failed, unless it is loading its database.
MEMBER_START_TIMEOUT = timedelta(seconds=60)
#: How long a request can wait for its recovery to start. Later, the user may no longer want to give up the other data.
REQUEST_TIMEOUT = timedelta(minutes=10)
#: How often a cluster that awaits a request is read live. The request's time limit counts from the last such read.
LIVE_READ_INTERVAL = timedelta(minutes=1)
_UNUSABLE_DATA_REASONS = (*DATA_LOSS_REASONS, Reason.FOREIGN_DATA)
_REPAIRABLE_REASONS = (
    Reason.OUT_OF_MEMORY,
    Reason.POD_CREATION_FAILED,
    Reason.IMAGE_UNAVAILABLE,
    Reason.VERSION_MISMATCH,
    Reason.INVALID_OPTION,
    Reason.INVALID_CERTIFICATE,
    Reason.PEERS_UNREACHABLE,
)


def unresolved_quorum_loss(state: ClusterState) -> QuorumLost | None:
    """Return the quorum loss in the status with its current ID, or `None` if there is none or it is resolved."""
    reported_loss = state.observed.cluster.status.quorum_lost
    if reported_loss is None or _is_resolved(state, reported_loss):
        return None
    recovery = state.applied.recovery
    if recovery is None or not recovery.active:
        return _with_current_request(state, reported_loss)
    if not is_recovery_withdrawn(state, recovery):
        return reported_loss
    if reported_loss.id == recovery.confirmed_id:
        return _with_new_id(state, reported_loss)
    # The record of a withdrawn recovery stays while the cluster is paused. Another request may precede a second pause.
    return _with_current_request(state, reported_loss) if state.observed.cluster.spec.paused else reported_loss


def _with_current_request(state: ClusterState, loss: QuorumLost) -> QuorumLost:
    """Record when a new request expires. Replace an ID from before a restart, and that of a request that has ended."""
    observed = state.observed
    requested_at = earliest_confirmation(loss.id, observed.unconfirmed)
    # While no operator was running, the quorum may have returned, accepted writes, and been lost again.
    if requested_at is None or not is_issued_for(observed.cluster.metadata, loss.id):
        return _with_new_id(state, loss)
    if not observed.cluster.spec.recovery.confirms(loss.id):
        return _with_new_id(state, loss) if loss.expires_at else loss
    expires_at = loss.expires_at or requested_at + REQUEST_TIMEOUT
    # Whoever resumes a paused cluster does not expect to lose data.
    if observed.at >= expires_at or observed.cluster.spec.paused:
        return _with_new_id(state, loss)
    return loss.model_copy(update={"expires_at": expires_at})


def _with_new_id(state: ClusterState, loss: QuorumLost) -> QuorumLost:
    return QuorumLost(id=_new_id(state), since=loss.since, members=loss.members)


def _new_id(state: ClusterState) -> str:
    return new_confirmation_id(state.observed.cluster.metadata, state.observed.fresh_id)


def is_live_read_due(state: ClusterState) -> bool:
    """Whether the operator must see again that there is no request, so that a later one gets its full time limit."""
    observed, loss = state.observed, unresolved_quorum_loss(state)
    if loss is None or observed.cluster.spec.recovery.confirms(loss.id):
        return False
    if state.is_blocked(Scope.EVERYTHING):  # Such a read would not be remembered, so the next one would be due at once.
        return False
    read_at = earliest_confirmation(loss.id, observed.unconfirmed)
    return read_at is None or observed.at - read_at >= LIVE_READ_INTERVAL


def _consent_id(state: ClusterState) -> str | None:
    """Return the ID that spec.recovery must repeat: that of the active recovery, or else that of the quorum loss."""
    recovery = state.applied.recovery
    if recovery is not None and recovery.active:
        return recovery.confirmed_id
    loss = unresolved_quorum_loss(state)
    return loss.id if loss else None


def requested_source(state: ClusterState) -> str | None:
    """Return the member in forceFrom, or `None` unless the request is confirmed for this quorum loss."""
    request, consent_id = state.observed.cluster.spec.recovery, _consent_id(state)
    return request.force_from if consent_id and request.confirms(consent_id) else None


def accepts_data_loss(state: ClusterState) -> bool:
    """Whether the user has given up the newer data of other members for this quorum loss."""
    consent_id = _consent_id(state)
    return consent_id is not None and state.observed.cluster.spec.recovery.accept_data_loss == consent_id


def describe_acceptance(state: ClusterState) -> str:
    """Return the instruction to accept the loss of data, as part of a sentence."""
    return f"set spec.recovery.acceptDataLoss to {_consent_id(state) or 'status.quorumLost.id'}"


def _is_resolved(state: ClusterState, loss: QuorumLost) -> bool:
    recovery = state.applied.recovery
    return recovery is not None and not recovery.active and recovery.quorum_lost_at == timestamp(loss.since)


def is_recovering_quorum(state: ClusterState) -> bool:
    """Whether a quorum recovery is in progress. It lasts until the source member serves or its start times out."""
    recovery, reported_loss = state.applied.recovery, state.observed.cluster.status.quorum_lost
    if recovery is None or recovery.active:
        return recovery is not None
    if reported_loss is None or not _is_resolved(state, reported_loss) or state.membership.quorum is Quorum.HEALTHY:
        return False
    pod = state.observed.objects.pods.get(recovery.member)
    if pod is None or pod.is_terminating:
        return True
    return pod.age(state.observed.at) < MEMBER_START_TIMEOUT + state.extra_start_time(*state.membership.members)


def is_recovery_canceled(state: ClusterState) -> bool:
    """Whether a quorum has responded since the members began to stop, which cancels the recovery.

    The cancellation clears status.quorumLost before it removes the recovery record. Otherwise, the request would start
    another recovery once the members have stopped.
    """
    recovery = state.applied.recovery
    if recovery is None or recovery.phase != "Stopping" or recovery.irreversible:
        return False
    return state.membership.confirmed or state.observed.cluster.status.quorum_lost is None


def is_recovery_withdrawn(state: ClusterState, recovery: Recovery) -> bool:
    """Whether the user has withdrawn the request while that still cancels the recovery.

    A pause or a restart of the operator counts as a withdrawal until the members begin to stop.
    The cancellation replaces the ID in the status before it removes the recovery record, so that the ID works once.
    """
    if recovery.phase != "Stopping" or recovery.irreversible:
        return False
    cluster = state.observed.cluster
    has_restarted = earliest_confirmation(recovery.confirmed_id, state.observed.unconfirmed) is None
    if (has_restarted or cluster.spec.paused) and state.observed.objects.replicas(state.applied.names) != 0:
        return True
    has_new_id = cluster.status.quorum_lost is not None and cluster.status.quorum_lost.id != recovery.confirmed_id
    is_from_earlier_object = not is_issued_for(cluster.metadata, recovery.confirmed_id)
    return has_new_id or is_from_earlier_object or not cluster.spec.recovery.confirms(recovery.confirmed_id)


def is_request_void_while_paused(state: ClusterState) -> bool:
    """Whether spec.recovery names a member, but resuming the paused cluster would start or continue no recovery."""
    spec, recovery = state.observed.cluster.spec, state.applied.recovery
    if not spec.paused or not spec.recovery.force_from:
        return False
    return recovery is None or not recovery.active or is_recovery_withdrawn(state, recovery)


def quorum_loss_status(state: ClusterState, *, lost: bool) -> QuorumLost | None:
    """Return the value of status.quorumLost. `lost` is whether this reconcile reports the quorum as lost.

    The value stays until a quorum responds.
    """
    loss, recovery = unresolved_quorum_loss(state), state.applied.recovery
    if not state.applied.bootstrapped or is_recovery_canceled(state):
        return None
    if is_recovering_quorum(state) and recovery is not None:
        recorded_loss = QuorumLost(id=recovery.confirmed_id, since=datetime.fromisoformat(recovery.quorum_lost_at))
        return loss or state.observed.cluster.status.quorum_lost or recorded_loss
    if state.membership.quorum is Quorum.HEALTHY:
        return None
    if loss is not None or not lost:
        return loss
    down = tuple(member.name for member in state.membership.voters if member.down and member.report is None)
    return QuorumLost(id=_new_id(state), since=state.observed.at, members=down)


def quorum_loss_advice(state: ClusterState) -> str | None:
    """Return the user's next step after a quorum loss and its cost, or `None` if none is known."""
    voters = state.membership.voters
    problem = describe_first_problem(state.membership.unhealthy)
    if state.applied.in_memory:
        return problem
    full = [voter for voter in voters if voter.is_disk_full and not deleted_claim(state, voter)]
    intact = {voter.name for voter in (*full, *survivors(state))}
    if full and len(intact) >= state.membership.quorum_size:
        return "Raise spec.storage.size. The quorum returns with all data when the volumes have been expanded."
    returning = [voter for voter in voters if _is_expected_back(state, voter)]
    if returning and len(intact.union(voter.name for voter in returning)) >= state.membership.quorum_size:
        outlook = f"The quorum returns without a recovery when these members rejoin: {_names(returning)}."
        return sentences(describe_first_problem(returning), outlook)
    last_resort = _last_resort_advice(state)
    if any(_may_be_imported(state, voter) for voter in voters):
        return sentences(IMPORTED_CLAIM_ADVICE, last_resort)
    return sentences(_repair_advice(state), problem if last_resort is None else last_resort) or None


def _may_be_imported(state: ClusterState, voter: MemberState) -> bool:
    seems_empty = voter.list_entry is None and voter.has_problem(Reason.DATA_MISSING)
    return seems_empty and has_claim_of_other_member(state.observed, state.applied, voter.name)


def _is_expected_back(state: ClusterState, voter: MemberState) -> bool:
    """Whether the voter has just restarted, or fails for a reason that concerns neither its data nor its node."""
    has_record = voter.name in volume_records(state.observed)
    if not has_record or voter.placement.is_unavailable or missing_data_reason(state, voter):
        return False
    if voter.lasting_problem:
        return voter.has_problem(*_REPAIRABLE_REASONS)
    pod, now = voter.active_pod, state.observed.at
    timeout = MEMBER_START_TIMEOUT + state.extra_start_time(voter)
    return pod is not None and now - (voter.started_at(now) or pod.created_at) < timeout


def _repair_advice(state: ClusterState) -> str | None:
    failed = [voter for voter in _voters_with_unknown_data(state) if voter.has_problem(Reason.VOLUME_FAILED)]
    if not failed:
        return None
    names = " and ".join(voter.name for voter in failed)
    return f"First repair the volume of {names}, which may have the latest writes."


def _last_resort_advice(state: ClusterState) -> str | None:
    """Return how to continue without the failed members. It never includes deleting data.

    To etcd, a volume whose disk is not mounted looks the same as one that was emptied.
    """
    voters = state.membership.voters
    remaining = [voter for voter in voters if not missing_data_reason(state, voter)]
    is_ruled_out = state.membership.voter_count - (len(voters) - len(remaining)) < state.membership.quorum_size
    if best := max(survivors(state), key=_raft_index, default=None):
        return _survivor_advice(state, best, is_quorum_ruled_out=is_ruled_out)
    if at_risk := describe_data_at_risk(state):
        return at_risk
    if voters and not remaining:
        return (
            "Check that the original volumes are attached and mounted. "
            f"If the data is lost, run {_restore_command(state)}."
        )
    # Between two crashes, a member's error is not proof. It is still no reason to expect data on its volume.
    records = volume_records(state.observed)
    silent = [voter for voter in remaining if voter.name in records and not voter.has_problem(*_UNUSABLE_DATA_REASONS)]
    if silent and is_ruled_out:
        return _silent_members_advice(state, silent)
    if len(remaining) < len(voters) and len(silent) >= state.membership.quorum_size:
        return (
            f"The quorum can return without a recovery if these members still have their data: {_names(silent)}. "
            "Repair them, or see the guide 'Recover from quorum loss' if they are permanently lost."
        )
    return None


def _survivor_advice(state: ClusterState, best: MemberState, *, is_quorum_ruled_out: bool) -> str:
    """Advise a recovery from a member that responds. Without proof of the loss, it does not suggest acceptDataLoss."""
    if best.name == requested_source(state):
        # A rejection of the request describes the loss itself.
        return "" if recovery_source_problem(state, best.name) else describe_expected_loss(state, best.name)
    if not is_quorum_ruled_out:
        command = _recover_command(state, best, accepted=False)
        return f"If the failed members are permanently lost, run {command}. {describe_expected_loss(state, best.name)}"
    # Newer data on a deleted volume can still be saved, which the rejection of a plain request explains.
    is_newest = _raft_index(best) == max(map(_raft_index, _responding_voters(state)))
    accepted = is_newest and bool(_voters_that_need_consent(state))
    command = _recover_command(state, best, accepted=accepted)
    loss = describe_expected_loss(state, best.name, accepted=accepted)
    return f"If their volumes cannot be repaired, run {command}. {loss}"


def _silent_members_advice(state: ClusterState, silent: Sequence[MemberState]) -> str:
    """Advise a recovery from a member that does not respond, as after a power cut.

    A member that starts without a quorum answers no request, so nothing is known about its data.
    """
    source = next((voter for voter in silent if _has_opened_data(voter)), None)
    command = _recover_command(state, source or silent[0], accepted=True)
    if source is None:
        return (
            f"Only {_names(silent)} may have data. First repair {silent[0].name} or wait until it has started, then "
            f"run {command}, which may lose an unknown number of writes. If no data returns, run "
            f"{_restore_command(state)}."
        )
    loss = f"Writes that did not reach {source.name} will be lost."
    if len(silent) > 1:
        loss += f" It is unknown which of {_names(silent)} has the newest data, and you can name any of them."
    return f"If their volumes cannot be repaired, run {command}. {loss}"


def _has_opened_data(member: MemberState) -> bool:
    """Whether etcd has passed its startup probe, which needs the data but no quorum."""
    pod = member.active_pod
    is_started = pod is not None and is_running(pod) and pod.container("etcd").started
    return is_started and not member.placement.is_unavailable


def _recover_command(state: ClusterState, source: MemberState, *, accepted: bool) -> str:
    metadata, flag = state.observed.cluster.metadata, " --accept-data-loss" if accepted else ""
    return f"'kubectl etcd recover-quorum {metadata.name} --member {source.name}{flag} -n {metadata.namespace}'"


def _restore_command(state: ClusterState) -> str:
    """Return the command for an outage in which no member responds. A restore would wait for its safety snapshot."""
    is_empty = all(member.unhealthy_reason == Reason.DATA_MISSING for member in state.membership.members)
    metadata, flag = state.observed.cluster.metadata, "" if is_empty else " --no-safety-snapshot"
    return f"'kubectl etcd restore {metadata.name} --latest{flag} -n {metadata.namespace}'"


def _names(members: Sequence[MemberState]) -> str:
    return ", ".join(member.name for member in members)


def survivors(state: ClusterState) -> list[MemberState]:
    """Return the responding voters whose data persists after they stop."""
    return [member for member in _responding_voters(state) if not missing_data_reason(state, member)]


def describe_expected_loss(state: ClusterState, name: str, *, accepted: bool = False) -> str:
    """Describe the writes that a recovery from the member would lose, based on its current status.

    Args:
        accepted: Assume that acceptDataLoss is set, so that the survivors' logs are not compared.
    """
    report = report_of(state, name)
    if report is None:
        return "The recovery may lose an unknown number of acknowledged writes."
    accepted = accepted or accepts_data_loss(state)
    compared = (
        [name] if accepted else [name, *(survivor.name for survivor in survivors(state) if survivor.name != name)]
    )
    with_data = (*_responding_voters(state), *_voters_with_unknown_data(state))
    others = [member.name for member in with_data if member.name not in compared]
    suffix = f", even if they reached {' or '.join(others)}" if others else ""
    reached = " or ".join(compared)
    return f"The recovery loses writes after revision {report.revision} that did not reach {reached}{suffix}."


def describe_lost_writes(recovery: Recovery) -> str:
    """Describe the writes that an active recovery loses."""
    after = f"after revision {recovery.revision} " if recovery.revision else ""
    return f"The recovery loses writes {after}that did not reach {recovery.member}."


def recovery_source_problem(state: ClusterState, name: str) -> str | None:
    """Return why the member cannot be the source of a recovery, or `None`. See also `describe_recovery_delay`."""
    member = next((member for member in state.membership.members if member.name == name), None)
    if member is None:
        return f"The cluster has no member {name}. Set {FORCE_FROM_FIELD} to one of {', '.join(state.applied.members)}."
    if state.applied.in_memory:
        return f"Cannot recover from {name}, because its data is in memory and is lost when its pod stops."
    if reason := missing_data_reason(state, member):
        return f"Member {name} has no data to recover from. {reason}"
    if member.report is None and member.has_problem(*DATA_LOSS_REASONS):  # It may be running between two crashes.
        return f"Member {name} has no data to recover from. {member.unhealthy_message}"
    if member.role == "Learner":
        return f"Member {name} is a learner, which etcd cannot make the only voter."
    if member.foreign:
        return f"Member {name} serves another etcd cluster's data."
    if accepts_data_loss(state) or _may_prove_empty(state, member):
        return None
    return _newer_data_problem(state, member)


def _newer_data_problem(state: ClusterState, member: MemberState) -> str | None:
    """Explain that another member has or may have newer data, or return `None` if none does."""
    accept = f"or {describe_acceptance(state)}"
    source_report = member.report
    if source_report is None:
        return (
            f"The revision of {member.name} is unknown, because it does not respond. A member that has restarted "
            f"responds only with a quorum. Repair the members, {accept}."
        )
    best = max(_responding_voters(state), key=_raft_index)
    report = best.report
    if report is not None and _raft_index(best) > _raft_index(member):
        lost = (
            f"revisions {source_report.revision + 1} to {report.revision}"
            if report.revision > source_report.revision
            else "additional log entries"
        )
        advice = f"Set {FORCE_FROM_FIELD} to {best.name}"
        if reason := missing_data_reason(state, best):
            advice = f"{reason} Save the data with an EtcdBackup"
        return f"Member {best.name} has newer data ({lost}). {advice}, {accept} to discard the newer data."
    if other := next(iter(_voters_that_need_consent(state)), None):
        return (
            f"Member {other.name} may have newer data but does not respond. Repair it, {accept}. "
            f"{describe_expected_loss(state, member.name, accepted=True)}"
        )
    return None


def describe_recovery_delay(state: ClusterState) -> str | None:
    """Describe the members that must start or exit before a request can be accepted, or return `None`.

    A member without data runs briefly in each round of its crash loop. Meanwhile, it looks like a member whose volume
    was repaired. A rejection would ask the user to accept a loss needlessly. A recovery from that member would stop
    the survivors, and then fail.
    """
    source = requested_source(state)
    if source is None or state.applied.is_recovering or state.membership.quorum is Quorum.HEALTHY:
        return None
    others_matter = not accepts_data_loss(state) or state.membership.quorum is Quorum.UNKNOWN
    awaited = [
        voter
        for voter in _voters_with_unknown_data(state)
        if _is_starting(state, voter) and (voter.name == source or others_matter)
    ]
    if not awaited:
        return None
    return f"The quorum recovery waits for {_names(awaited)} to start or exit, which shows whether there is data."


def _voters_that_need_consent(state: ClusterState) -> list[MemberState]:
    """Return the voters with unknown data, except those that `describe_recovery_delay` waits for instead."""
    return [voter for voter in _voters_with_unknown_data(state) if not _may_prove_empty(state, voter)]


def _may_prove_empty(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is starting, and has not failed for another reason than an empty data directory."""
    return _is_starting(state, member) and (not member.lasting_problem or member.has_problem(Reason.DATA_MISSING))


def _is_starting(state: ClusterState, member: MemberState) -> bool:
    """Whether etcd is expected to open its data or to exit soon, which shows whether it has any."""
    pod, now = member.pod, state.observed.at
    if pod is None or member.report is not None or member.placement.is_unavailable or _has_opened_data(member):
        return False
    if pod.is_terminating:
        return not is_termination_overdue(pod, now)
    # An exit for lack of data becomes proof only when the operator has marked the new pod as having the guard.
    if member.cannot_start and member.lasting_problem and not member.has_problem(Reason.DATA_MISSING):
        return False
    return now - (member.started_at(now) or pod.created_at) < MEMBER_START_TIMEOUT


def _voters_with_unknown_data(state: ClusterState) -> list[MemberState]:
    """Return the voters that do not respond, and may have writes that no other member has.

    This includes a member with corrupt data. Its log may be intact, and etcd also reports a database as invalid if the
    disk fails to read it.
    """
    return [
        voter
        for voter in state.membership.voters
        if voter.report is None and (voter.has_problem(Reason.DATA_CORRUPT) or not missing_data_reason(state, voter))
    ]


def missing_data_reason(state: ClusterState, member: MemberState) -> str | None:
    """Return the proof that the member has no usable data, or `None` if it may have some."""
    claim = member.claim
    if claim is None:
        return "Its PersistentVolumeClaim does not exist."
    if claim.is_terminating:
        return "Its volume is being deleted and is lost when its pod stops."
    if claim.phase == "Lost":
        return "Its volume is lost."
    return bootstrap_guard_error(state, member) if member.report is None else None


def report_of(state: ClusterState, name: str) -> MemberReport | None:
    """Return the member's etcd status from this reconcile, or `None` if it did not respond."""
    return next((member.report for member in state.membership.members if member.name == name), None)


def _responding_voters(state: ClusterState) -> list[MemberState]:
    return [member for member in state.membership.voters if member.report is not None and not member.foreign]


def _raft_index(member: MemberState) -> int:
    report = member.report
    return report.raft_index if report else 0
