"""Defines which rules must be skipped, mainly while the API server or etcd rejects a write of an earlier rule.

The rules run in the order of `order.RULES`. Most of that order only expresses urgency, so the later rules can run when
one rule is stuck. This module lists the exceptions, in which running a later rule would be unsafe. It omits
preconditions that a rule checks itself.
"""

from collections.abc import Callable, Mapping, Set

from etcd_operator.controllers.cluster.operations.access import client_secrets, control, proxy
from etcd_operator.controllers.cluster.operations.bootstrap import rules as bootstrap
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.defragmentation import nospace as quota
from etcd_operator.controllers.cluster.operations.defragmentation import runs as defragmentation
from etcd_operator.controllers.cluster.operations.deletion import rules as deletion
from etcd_operator.controllers.cluster.operations.downgrade import rules as downgrade
from etcd_operator.controllers.cluster.operations.healing import replacement
from etcd_operator.controllers.cluster.operations.hibernation import rules as hibernation
from etcd_operator.controllers.cluster.operations.membership import changes
from etcd_operator.controllers.cluster.operations.recovery import force_new_cluster
from etcd_operator.controllers.cluster.operations.restore import cutover, staging
from etcd_operator.controllers.cluster.operations.rollout import restart as rollout
from etcd_operator.controllers.cluster.operations.storage import claims, cluster_id, expansion, retention
from etcd_operator.controllers.cluster.operations.tls import ca_rotation, reload, requests
from etcd_operator.controllers.cluster.operations.tls.issuance import has_usable_member_certificates
from etcd_operator.controllers.cluster.operations.workload import helpers, metadata
from etcd_operator.controllers.cluster.operations.workload import rules as workload
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.preflight import Scope

Rule = Callable[[ClusterState], Plan | None]

#: These rules report progress. They are skipped for a blocked operation, so that the status shows the rejected write.
_PROGRESS: Set[Rule] = {
    bootstrap.wait_for_bootstrap,
    expansion.wait_for_expansion,
    changes.wait_for_membership,
    rollout.wait_for_restart,
    downgrade.wait_for_downgrade,
    ca_rotation.wait_for_rotation,
    defragmentation.wait_for_defragmentation,
    workload.wait_for_members,
}
_RESTORE: Set[Rule] = {staging.stage_restore, staging.wait_for_restore, *_PROGRESS}
#: These rules stop healthy members or delete data. They require the state stored in the annotations to be current.
_DISRUPTIONS: Set[Rule] = {
    changes.remove_surplus_members,
    claims.retire_volumes_of_removed_members,
    rollout.restart_next_member,
    downgrade.enable_downgrade,
    ca_rotation.rotate_cas,
    expansion.recreate_stateful_set,
    expansion.replace_member_on_small_volume,
    retention.delete_old_data,
    hibernation.hibernate,
    *_RESTORE,
}
#: These rules do not depend on the configuration or the certificates with which a new pod would start.
_INDEPENDENT_OF_PODS: Set[Rule] = {
    workload.sync_supporting_objects,
    workload.isolate_foreign_members,
    requests.sync_certificate_requests,
    reload.refresh_certificates,
    reload.renew_client_certificate,
    expansion.expand_volumes,
    proxy.sync_network_policies,
    client_secrets.sync_client_secrets,
    control.sync_binding_secrets,
    client_secrets.add_copies_finalizer,
    client_secrets.sync_secret_copies,
    client_secrets.remove_copies_finalizer,
    defragmentation.defragment_next_member,
    quota.resolve_nospace_alarm,
}
#: These rules act on the restore, recovery and volume records.
_DATA_OPERATIONS: Set[Rule] = {
    helpers.delete_outdated_helper_pods,
    staging.clean_up_staging_pods,
    staging.stage_restore,
    staging.wait_for_restore,
    cutover.cut_over_to_restored_data,
    cluster_id.finish_recording_cluster_id,
    cutover.confirm_restore,
    force_new_cluster.recover_quorum,
    claims.retire_volumes_of_removed_members,
    expansion.recreate_stateful_set,
    expansion.resize_volumes_of_missing_members,
    expansion.replace_member_on_small_volume,
}
#: Apart from the preflight rules, only these run while the cluster is hibernated. They need no member and start no pod.
_WHILE_HIBERNATED: Set[Rule] = {
    workload.restore_selector_labels,
    hibernation.resume,
    bootstrap.wait_for_valid_spec,
    workload.initialize_cluster,
    reload.issue_certificates,
    requests.sync_certificate_requests,
    workload.sync_workload,
    workload.sync_supporting_objects,
    proxy.sync_network_policies,
    workload.publish_access,
    reload.renew_client_certificate,
    proxy.sync_proxy,
    proxy.remove_proxy,
    proxy.sync_member_services,
    client_secrets.sync_client_secrets,
    control.sync_binding_secrets,
    client_secrets.add_copies_finalizer,
    client_secrets.sync_secret_copies,
    client_secrets.remove_copies_finalizer,
    metadata.sync_object_metadata,
    requests.wait_for_certificates,
    workload.wait_for_blocker,
}
#: These rules wait until the members have resumed from hibernation, because a missing node may be about to return.
_AFTER_RESUME: Set[Rule] = {replacement.replace_member_on_deleted_node, staging.stage_restore, staging.wait_for_restore}

#: For each rule, the later rules that are skipped while one of its writes is rejected.
_DEPENDENTS: Mapping[Rule, Set[Rule]] = {
    deletion.sync_finalizer: set(),
    # With a second owner but no marker, nothing would show an orphan deletion.
    deletion.create_orphan_marker: {deletion.protect_objects},
    deletion.protect_objects: set(),
    deletion.release_objects: set(),
    retention.delete_cleanup_pods: set(),
    staging.clean_up_staging_pods: set(),
    helpers.delete_outdated_helper_pods: set(),
    workload.restore_selector_labels: set(),
    # A rejected NetworkPolicy must not keep a restored cluster down. The Services still keep clients out.
    control.close_client_ports: set(),
    control.sync_access_control: {control.wait_for_access_control},
    # A recreated EtcdCluster finds a voter's data only through the record on its PVC.
    claims.record_volumes: {
        changes.promote_learners,
        claims.record_members_on_volumes,
        *_DISRUPTIONS,
    },
    reload.issue_certificates: {ca_rotation.rotate_cas},
    # A member that joined on the old volume would be removed again.
    expansion.resize_volumes_of_missing_members: {changes.add_missing_members, *_PROGRESS},
    # A node drain could otherwise evict a quorum of the remaining members.
    workload.lower_disruption_budget: {changes.remove_surplus_members, *_PROGRESS},
    workload.sync_workload: _DISRUPTIONS,
    # The mounted files contain the bootstrap guard, which keeps etcd from starting on an empty data directory.
    # Client access and the promotion of a replacement member both require the guard.
    workload.refresh_mounted_files: {
        workload.publish_access,
        proxy.sync_member_services,
        rollout.restart_next_member,
        expansion.replace_member_on_small_volume,
        *_PROGRESS,
    },
    # Another pod or member would be bound to the same unavailable node.
    replacement.delete_abandoned_claims: {
        replacement.force_delete_stuck_pods,
        replacement.replace_unhealthy_member,
        changes.restart_stale_joining_pods,
        *_PROGRESS,
    },
    replacement.force_delete_stuck_pods: {replacement.replace_unhealthy_member, *_PROGRESS},
    # Clients must not reach a member that serves another cluster's data.
    workload.isolate_foreign_members: {
        workload.publish_access,
        proxy.sync_proxy,
        proxy.sync_member_services,
    },
    claims.retire_volumes_of_removed_members: {claims.record_members_on_volumes},
    rollout.restart_next_member: _PROGRESS,
    downgrade.enable_downgrade: _PROGRESS,
    downgrade.cancel_downgrade: _PROGRESS,
    ca_rotation.rotate_cas: _PROGRESS,
    defragmentation.defragment_next_member: _PROGRESS,
    expansion.expand_volumes: {expansion.recreate_stateful_set, *_PROGRESS},
    expansion.recreate_stateful_set: _PROGRESS,
    expansion.replace_member_on_small_volume: _PROGRESS,
    staging.stage_restore: _RESTORE,
    cutover.confirm_restore: _RESTORE,
    hibernation.hibernate: set(),
}


def blocked_by_rule(state: ClusterState, rule: Rule, later: Set[Rule]) -> Set[Rule]:
    """Return the rules that must wait while a write of `rule` is rejected. `later` are all rules after it."""
    if _leaves_pods_unable_to_start(state, rule):
        blocked = later - _INDEPENDENT_OF_PODS if state.desired.bootstrapped else later
    elif rule is deletion.create_orphan_marker and deletion.is_orphaned(state.observed):
        blocked = later  # They would adopt the objects again, which erases the only evidence.
    elif rule in _DEPENDENTS:
        blocked = _DEPENDENTS[rule]
    elif workload.initialize_cluster in {rule, *later}:
        # Bootstrap, restore cutover and quorum recovery decide which etcd cluster all later rules act on.
        blocked = later
    else:
        blocked = set()
    return blocked


def blocked_by_issuer(state: ClusterState, later: Set[Rule]) -> Set[Rule]:
    """Return the rules that must wait while new pods lack a certificate that an issuer has not signed yet."""
    if not requests.members_await_issuer(state):
        return set()
    return blocked_by_rule(state, reload.issue_certificates, later) - {requests.wait_for_certificates}


def blocked_by_status() -> Set[Rule]:
    """Return the rules that must wait while status updates are rejected.

    A restore stops all members, and starts them only after the status records the new cluster ID.
    """
    return _RESTORE - _PROGRESS


def blocked_by_preflight(state: ClusterState) -> Set[Rule]:
    """Return the rules that must wait while a restore, recovery or volume record is unreadable."""
    return _DATA_OPERATIONS if state.is_blocked(Scope.DATA_OPERATIONS) else set()


def blocked_by_hibernation(state: ClusterState, rules: Set[Rule]) -> Set[Rule]:
    """Return those of `rules` that must wait while the cluster is hibernated or resuming."""
    if state.desired.is_hibernated:
        return rules - _WHILE_HIBERNATED
    return _AFTER_RESUME if state.desired.hibernation else set()


def _leaves_pods_unable_to_start(state: ClusterState, rule: Rule) -> bool:
    if rule is reload.issue_certificates:
        return not has_usable_member_certificates(state.observed, state.desired)
    if rule is workload.sync_workload:
        return not workload.is_pod_configuration_current(state)
    return False
