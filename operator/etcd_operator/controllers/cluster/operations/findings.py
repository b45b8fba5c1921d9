"""Collects the conclusions of the rule modules into one value, so that `status` does not depend on the rules."""

from etcd_operator.controllers.cluster.operations.common.findings import Findings, MemberFindings
from etcd_operator.controllers.cluster.operations.defragmentation import nospace as quota
from etcd_operator.controllers.cluster.operations.defragmentation import runs as defragmentation
from etcd_operator.controllers.cluster.operations.downgrade import rules as downgrade
from etcd_operator.controllers.cluster.operations.healing import corruption, grace_period
from etcd_operator.controllers.cluster.operations.hibernation import rules as hibernation
from etcd_operator.controllers.cluster.operations.membership import changes, data_loss
from etcd_operator.controllers.cluster.operations.recovery import force_new_cluster, preconditions
from etcd_operator.controllers.cluster.operations.restore import progress
from etcd_operator.controllers.cluster.operations.rollout import restart as rollout
from etcd_operator.controllers.cluster.operations.rollout import revert
from etcd_operator.controllers.cluster.operations.storage import cluster_id, expansion, retention
from etcd_operator.controllers.cluster.operations.tls import ca_rotation, issuance, requests
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.core.problem import sentences


def collect_findings(state: ClusterState) -> Findings:
    """Collect the progress and the problems of every operation, whichever rule produced this reconcile's plan."""
    members = state.membership
    restore = progress.build_restore_progress(state)
    restart = rollout.describe_rolling_restart(state)
    return Findings(
        members={member.name: _member_findings(state, member) for member in members.members},
        membership_change=changes.describe_membership_change(state),
        rolling_restart=restart,
        restart_cause=rollout.describe_restart_cause(state) if restart else None,
        downgrade_preparation=downgrade.describe_downgrade_preparation(state),
        ca_rotation=ca_rotation.describe_ca_rotation(state),
        client_ca_rotation=ca_rotation.client_rotation_status(state),
        expansion=expansion.describe_expansion(state),
        defragmentation=defragmentation.defragmentation_status(state),
        expansion_problem=expansion.describe_expansion_problem(state),
        cleanup_problem=retention.describe_cleanup_problem(state),
        reverted_rollout=revert.reverted_rollout(state),
        corruption_alarm=corruption.describe_corruption(state),
        nospace_alarm=quota.describe_nospace_alarm(state),
        quota_warning=quota.quota_usage_warning(state),
        stalled_rotation=ca_rotation.describe_stalled_rotation(state),
        expiry_warning=ca_rotation.certificate_expiry_warning(state),
        certificate_request_problem=requests.describe_request_problem(state),
        members_await_issuer=requests.members_await_issuer(state),
        lost_ca_secrets=issuance.lost_ca_secrets(state.observed, state.desired),
        data_at_risk=data_loss.describe_data_at_risk(state),
        memory_data_loss=data_loss.describe_memory_data_loss(state),
        is_all_data_lost=len(data_loss.members_without_data(state)) == len(members.voters),
        hibernation=hibernation.describe_hibernation(state),
        hibernation_blocker=hibernation.hibernation_blocker(state),
        hibernation_problem=hibernation.hibernation_problem(state),
        quorum_loss=preconditions.quorum_loss_status(state, lost=False),
        new_quorum_loss=preconditions.quorum_loss_status(state, lost=True),
        quorum_loss_advice=preconditions.quorum_loss_advice(state) if members.quorum is Quorum.LOST else None,
        active_recovery=_describe_recovery(state),
        recovery_rejection=force_new_cluster.recovery_rejection_reason(state),
        ignored_force_from=force_new_cluster.describe_ignored_force_from(state),
        restore=restore,
        restore_history=progress.reported_history(state, restore),
        restore_rejection=progress.restore_refusal_message(state),
        unexpected_data=progress.describe_unexpected_data(state),
        is_in_cutover=progress.is_in_cutover(state),
        cutover_delay=progress.cutover_delay_message(state),
        claims_lack_new_cluster_id=state.desired.is_switching and not cluster_id.claims_have_new_cluster_id(state),
    )


def _member_findings(state: ClusterState, member: MemberState) -> MemberFindings:
    period = grace_period.unhealthy_period(state, member)
    return MemberFindings(
        is_restarting=rollout.is_restarting(state, member),
        slow_defragmentation=defragmentation.describe_slow_defragmentation(state, member),
        unhealthy_since=period.since if period else None,
        unhealthy_until=period.until if period else None,
        healing=sentences(grace_period.describe_unavailable_node(member), _describe_remediation(state, member)),
    )


def _describe_remediation(state: ClusterState, member: MemberState) -> str | None:
    deadline = grace_period.remediation_due_at(state, member)
    if deadline is None or member.name not in changes.desired_member_names(state):
        return None
    remediation = grace_period.choose_remediation(state, member)
    action = "restart" if remediation is grace_period.Remediation.RESTART else "replace"
    if deadline <= state.observed.at:
        return f"The operator will {action} {member.name} as soon as that is safe for the quorum."
    return f"The operator will {action} {member.name} unless it recovers by {deadline:%Y-%m-%dT%H:%M:%SZ}."


def _describe_recovery(state: ClusterState) -> str | None:
    recovery = state.desired.recovery
    if recovery is None or not preconditions.is_recovering_quorum(state):
        return None
    return sentences(
        f"Recovering the cluster from member {recovery.member}.", preconditions.describe_lost_writes(recovery)
    )
