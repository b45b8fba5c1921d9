"""Chooses the next steps for an EtcdCluster, and defines the order of all rules.

A rule returns a plan, or `None` if it has nothing to do. Rules run in order, and the first plan wins. They do no I/O,
keep no state between reconciles, and use `observed.at` as their only clock. Work that a crash interrupted is visible in
the observation, so ordinary rules finish it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from etcd_operator.controllers.cluster.operations.access import client_secrets, control, proxy
from etcd_operator.controllers.cluster.operations.bootstrap import rules as bootstrap
from etcd_operator.controllers.cluster.operations.common.rejections import STATUS_WRITE
from etcd_operator.controllers.cluster.operations.common.steps import Operation, Plan
from etcd_operator.controllers.cluster.operations.defragmentation import nospace as quota
from etcd_operator.controllers.cluster.operations.defragmentation import runs as defragmentation
from etcd_operator.controllers.cluster.operations.deletion import rules as deletion
from etcd_operator.controllers.cluster.operations.dependencies import (
    Rule,
    blocked_by_hibernation,
    blocked_by_issuer,
    blocked_by_preflight,
    blocked_by_rule,
    blocked_by_status,
)
from etcd_operator.controllers.cluster.operations.downgrade import rules as downgrade
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.healing import corruption, replacement
from etcd_operator.controllers.cluster.operations.hibernation import rules as hibernation
from etcd_operator.controllers.cluster.operations.membership import changes
from etcd_operator.controllers.cluster.operations.recovery import force_new_cluster
from etcd_operator.controllers.cluster.operations.recovery.preconditions import is_recovering_quorum
from etcd_operator.controllers.cluster.operations.restore import cutover, staging
from etcd_operator.controllers.cluster.operations.rollout import restart as rollout
from etcd_operator.controllers.cluster.operations.rollout import revert
from etcd_operator.controllers.cluster.operations.storage import claims, cluster_id, expansion, retention
from etcd_operator.controllers.cluster.operations.tls import ca_rotation, reload, requests
from etcd_operator.controllers.cluster.operations.workload import helpers, metadata
from etcd_operator.controllers.cluster.operations.workload import rules as workload
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.downgrade import requested_downgrade
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.rejections import Rejections, Write, write_of

Phase = tuple[Rule, ...]

#: Decides whether the operator may act. Even while it is paused, it prepares for a deletion and deletes helper pods.
PREFLIGHT: Phase = (
    deletion.sync_finalizer,
    deletion.create_orphan_marker,
    deletion.protect_objects,
    deletion.release_objects,
    workload.stop_copied_workloads,
    workload.halt_when_blocked,
    retention.delete_cleanup_pods,
    staging.clean_up_staging_pods,
    workload.wait_when_paused,
    workload.wait_for_leftovers,
    workload.halt_on_conflicting_records,
    workload.delete_superseded_objects,
    helpers.delete_outdated_helper_pods,
    staging.mark_bootstrap_backup,
)

#: Switching to restored data and recovering the quorum both replace the etcd cluster. No later phase runs meanwhile.
OFFLINE: Phase = (
    workload.restore_selector_labels,
    control.close_client_ports,
    hibernation.resume,
    cutover.cut_over_to_restored_data,
    cluster_id.finish_recording_cluster_id,
    force_new_cluster.recover_quorum,
)

#: Later phases need the cluster's identity and certificates. The cluster ID is recorded in the status first, then
#: on the claims, then on the ConfigMap.
BOOTSTRAP: Phase = (
    bootstrap.wait_for_valid_spec,
    bootstrap.record_bootstrap,
    bootstrap.remove_abandoned_members,
    bootstrap.restart_bootstrap_after_change,
    bootstrap.restart_stuck_bootstrap,
    claims.record_volumes,
    workload.initialize_cluster,
    reload.issue_certificates,
    requests.sync_certificate_requests,
)

#: etcd's member list is the source of truth, so it changes before the Kubernetes objects do.
MEMBERSHIP: Phase = (
    changes.replace_member_without_data,
    replacement.replace_member_on_deleted_node,
    corruption.replace_corrupt_member,
    corruption.disarm_stale_alarms,
    expansion.resize_volumes_of_missing_members,
    changes.add_missing_members,
    downgrade.cancel_downgrade,
    workload.lower_disruption_budget,
    changes.remove_surplus_members,
)

#: The configuration must be written and mounted before a pod is replaced or a learner is promoted.
SYNC: Phase = (
    workload.sync_workload,
    revert.revert_rejected_rollout,
    workload.sync_supporting_objects,
    proxy.sync_network_policies,
    workload.refresh_mounted_files,
    reload.refresh_certificates,
)

#: Restores fault tolerance before any planned disruption. Before clients get access, the users and roles are applied,
#: and any member with another cluster's data is excluded from the client Service.
CONVERGE: Phase = (
    replacement.reschedule_initial_members,
    replacement.delete_abandoned_claims,
    replacement.force_delete_stuck_pods,
    replacement.restart_hung_member,
    replacement.replace_unhealthy_member,
    changes.restart_stale_joining_pods,
    control.sync_access_control,
    workload.isolate_foreign_members,
    workload.publish_access,
    reload.renew_client_certificate,
    changes.promote_learners,
    claims.retire_volumes_of_removed_members,
    claims.record_members_on_volumes,
    replacement.clear_abandoned_marks,
)

#: Restarts wait for pending promotions, and the next stage of a CA rotation waits for the restarts.
ROLLOUT: Phase = (
    rollout.restart_next_member,
    rollout.pad_raft_log,
    downgrade.enable_downgrade,
    reload.restart_all_after_ca_loss,
    ca_rotation.rotate_cas,
    reload.restart_member_with_stale_client_ca,
    workload.retry_pod_creation,
)

#: Volume expansion, cleanup and restore staging are slow, and must not delay healing.
STORAGE: Phase = (
    expansion.restart_members_on_expanded_volumes,
    expansion.expand_volumes,
    expansion.recreate_stateful_set,
    expansion.replace_member_on_small_volume,
    retention.delete_old_data,
    staging.stage_restore,
    cutover.confirm_restore,
)

#: etcd does not depend on the proxy or on client Secrets. The finalizer is added before the first Secret copy.
ACCESS: Phase = (
    proxy.sync_proxy,
    proxy.remove_proxy,
    proxy.sync_member_services,
    client_secrets.sync_client_secrets,
    control.sync_binding_secrets,
    client_secrets.add_copies_finalizer,
    client_secrets.sync_secret_copies,
    client_secrets.remove_copies_finalizer,
    metadata.sync_object_metadata,
)

#: Hibernation follows all rules that update the stored state, because those rules need running members.
HIBERNATION: Phase = (hibernation.hibernate,)

#: Reports what the cluster is waiting for. Defragmentation is here because any other change takes precedence.
WAIT: Phase = (
    staging.wait_for_restore,
    defragmentation.defragment_next_member,
    quota.resolve_nospace_alarm,
    bootstrap.wait_for_bootstrap,
    expansion.wait_for_expansion,
    changes.wait_for_membership,
    rollout.wait_for_restart,
    downgrade.wait_for_downgrade,
    ca_rotation.wait_for_rotation,
    defragmentation.wait_for_defragmentation,
    workload.wait_for_members,
    control.wait_for_access_control,
    requests.wait_for_certificates,
    workload.wait_for_blocker,
)

PHASES = (PREFLIGHT, OFFLINE, BOOTSTRAP, MEMBERSHIP, SYNC, CONVERGE, ROLLOUT, STORAGE, ACCESS, HIBERNATION, WAIT)
RULES = tuple(rule for phase in PHASES for rule in phase)

_OPERATIONS: dict[Rule, Operation] = {
    bootstrap.wait_for_valid_spec: Operation.INVALID_SPEC,
    bootstrap.record_bootstrap: Operation.RECORD_BOOTSTRAP,
    bootstrap.restart_bootstrap_after_change: Operation.RESTART_BOOTSTRAP,
    bootstrap.restart_stuck_bootstrap: Operation.RESTART_BOOTSTRAP,
    force_new_cluster.recover_quorum: Operation.QUORUM_RECOVERY,
    staging.stage_restore: Operation.RESTORE,
    cutover.cut_over_to_restored_data: Operation.RESTORE,
    cutover.confirm_restore: Operation.RESTORE,
    staging.wait_for_restore: Operation.RESTORE,
    retention.delete_old_data: Operation.DELETE_OLD_DATA,
    claims.retire_volumes_of_removed_members: Operation.RETIRE_VOLUMES,
    requests.sync_certificate_requests: Operation.REQUEST_CERTIFICATES,
    changes.wait_for_membership: Operation.AWAIT_MEMBERSHIP,
    workload.retry_pod_creation: Operation.RETRY_POD_CREATION,
}


_ACTIVITY: Mapping[str, Callable[[ClusterState], bool]] = {
    OperationName.BOOTSTRAP: lambda state: not state.desired.bootstrapped,
    OperationName.RESTORE: lambda state: state.desired.is_restoring,
    OperationName.RECOVERY: is_recovering_quorum,
    OperationName.EXPANSION: expansion.is_expanding,
    OperationName.MEMBERSHIP_CHANGE: changes.is_changing_membership,
    OperationName.CA_ROTATION: lambda state: state.rotating_ca is not None,
    OperationName.DOWNGRADE: lambda state: requested_downgrade(state.observed, state.desired) is not None,
    OperationName.RESTART: rollout.is_restarting_members,
    OperationName.DEFRAGMENTATION: lambda state: defragmentation.running_defragmentation(state) is not None,
    OperationName.HIBERNATION: lambda state: state.desired.hibernation is not None,
}


def derive_state(observed: Observation) -> ClusterState:
    """Derive the state on which the rules and the status are based."""
    return ClusterState.of(observed, _ACTIVITY)


@dataclass(frozen=True, slots=True)
class Decision:
    """The next plan, and the previously rejected writes that no rule proposes any more (`obsolete`)."""

    plan: Plan
    obsolete: frozenset[Write]


def plan(state: ClusterState) -> Plan:
    """Return the next steps for a cluster without rejected writes."""
    return decide(state, {}).plan


def decide(state: ClusterState, rejections: Rejections) -> Decision:
    """Return the plan of the first rule that can proceed.

    A write that the API server or etcd rejected is left out of the plan until its retry is due. If that leaves a rule
    without steps, or if the rule's dry run was rejected, the rule is skipped together with the rules that depend on it.
    """
    blocked = set(blocked_by_status()) if STATUS_WRITE in rejections else set()
    blocked.update(blocked_by_preflight(state))
    blocked.update(blocked_by_hibernation(state, set(RULES[len(PREFLIGHT) :])))
    blocked.update(blocked_by_issuer(state, set(RULES[RULES.index(requests.sync_certificate_requests) + 1 :])))
    postponed = {write for write, rejection in rejections.items() if not rejection.retry_due}
    needed = {STATUS_WRITE}
    for index, rule in enumerate(RULES):
        proposed = None if rule in blocked else rule(state)
        if proposed is None:
            continue
        name = rule.__name__
        later = set(RULES[index + 1 :])
        needed.update(write_of(name, step) for step in proposed.steps)
        steps = tuple(step for step in proposed.steps if write_of(name, step) not in postponed)
        checks = {write_of(name, check) for check in proposed.checks}
        needed.update(checks)
        if checks & postponed or (proposed.steps and not steps):
            blocked.update(blocked_by_rule(state, rule, later))
            continue
        if steps:
            # The later rules run only in a later reconcile. Their rejections stay in the status until then.
            unvisited = {later_rule.__name__ for later_rule in later}
            needed.update(write for write in rejections if write.rule in unvisited)
        chosen = replace(proposed, steps=steps, rule=name, operation=_OPERATIONS.get(rule))
        return Decision(chosen, frozenset(rejections.keys() - needed))
    return Decision(Plan(rule="steady_state"), frozenset(rejections.keys() - needed))
