"""Lists the operations of an EtcdCluster, defines the order of all rules, and chooses the next steps.

A rule returns a plan, or `None` if it has nothing to do. Rules run in order, and the first plan wins. They do no I/O,
keep no state between reconciles, and use `observed.at` as their only clock. Work that a crash interrupted is visible in
the observation, so ordinary rules finish it.
"""

from collections.abc import Callable, Sequence, Set
from dataclasses import dataclass, replace
from enum import Flag, auto

from etcd_operator.controllers.cluster.operations.access import client_secrets, control, password_login, proxy
from etcd_operator.controllers.cluster.operations.bootstrap import rules as bootstrap
from etcd_operator.controllers.cluster.operations.bootstrap.operation import BOOTSTRAP
from etcd_operator.controllers.cluster.operations.common.rejections import STATUS_WRITE
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.defragmentation import nospace as quota
from etcd_operator.controllers.cluster.operations.defragmentation import runs as defragmentation
from etcd_operator.controllers.cluster.operations.defragmentation.operation import DEFRAGMENTATION
from etcd_operator.controllers.cluster.operations.deletion import rules as deletion
from etcd_operator.controllers.cluster.operations.downgrade import rules as downgrade
from etcd_operator.controllers.cluster.operations.downgrade.operation import DOWNGRADE
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.healing import corruption, leader, replacement, slow_disks
from etcd_operator.controllers.cluster.operations.healing.operation import HEALING
from etcd_operator.controllers.cluster.operations.hibernation import rules as hibernation
from etcd_operator.controllers.cluster.operations.hibernation.operation import HIBERNATION
from etcd_operator.controllers.cluster.operations.membership import changes
from etcd_operator.controllers.cluster.operations.membership.operation import MEMBERSHIP_CHANGE
from etcd_operator.controllers.cluster.operations.recovery import force_new_cluster
from etcd_operator.controllers.cluster.operations.recovery.operation import RECOVERY
from etcd_operator.controllers.cluster.operations.restore import (
    bootstrap_marker,
    controllers,
    cutover,
    initial_data,
    pod_cleanup,
    staging,
)
from etcd_operator.controllers.cluster.operations.restore.operation import RESTORE
from etcd_operator.controllers.cluster.operations.rollout import image_check, revert
from etcd_operator.controllers.cluster.operations.rollout import restart as rollout
from etcd_operator.controllers.cluster.operations.rollout.operation import RESTART
from etcd_operator.controllers.cluster.operations.storage import (
    claim_template,
    claims,
    cluster_id,
    expansion,
    persistent_volumes,
    retention,
)
from etcd_operator.controllers.cluster.operations.storage import replacement as volumes
from etcd_operator.controllers.cluster.operations.storage.operation import CLEANUP, VOLUME_CHANGE
from etcd_operator.controllers.cluster.operations.tls import ca_rotation, reload, requests
from etcd_operator.controllers.cluster.operations.tls.issuance import has_usable_member_certificates
from etcd_operator.controllers.cluster.operations.tls.operation import CA_ROTATION, CERTIFICATES
from etcd_operator.controllers.cluster.operations.workload import metadata
from etcd_operator.controllers.cluster.operations.workload import rules as workload
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.core.rejections import Rejections, WriteIdentity, write_of

#: If several operations report the same kind of thing, the status shows the one that comes first here.
OPERATIONS = (
    BOOTSTRAP,
    RESTORE,
    RECOVERY,
    VOLUME_CHANGE,
    MEMBERSHIP_CHANGE,
    RESTART,
    DOWNGRADE,
    CERTIFICATES,
    CA_ROTATION,
    HEALING,
    DEFRAGMENTATION,
    CLEANUP,
    HIBERNATION,
)
_ACTIVITY = {str(operation.name): operation.is_active for operation in OPERATIONS if operation.is_active}


def derive_state(observed: Observation) -> ClusterState:
    """Derive the state on which the rules and the status are based."""
    return ClusterState.of(observed, _ACTIVITY)


def wait_for_operations(state: ClusterState) -> Plan | None:
    """Wait with the progress of the first operation that has any."""
    for operation in OPERATIONS:
        if report := operation.report_progress(state):
            return Plan(waiting=report.message, operation=operation.name)
    return None


RuleFunction = Callable[[ClusterState], Plan | None]


class Trait(Flag):
    """What decides whether a rule may run while another one is stuck, or in a special state of the cluster."""

    #: Every rule has this trait.
    ANY = 0
    #: It only reports progress. A stuck rule blocks it, so that the status shows the rejected write.
    REPORTS_PROGRESS = auto()
    #: It stops healthy members or deletes data, so the stored records must be current.
    DISRUPTIVE = auto()
    #: It is skipped while a restore, recovery or volume record is unreadable.
    USES_DATA_RECORDS = auto()
    #: It also runs while a new pod would lack its configuration or its certificates.
    STARTS_NO_POD = auto()
    #: It also runs while the cluster is hibernated, as the preflight rules do. It needs no member.
    WHILE_HIBERNATED = auto()
    #: It is skipped until the members have resumed from hibernation, because a missing node may be about to return.
    AFTER_RESUME = auto()


@dataclass(frozen=True, eq=False, slots=True)
class Rule:
    """A rule's entry in the order.

    Attributes:
        blocks: The later rules that are unsafe while a write of this rule is rejected, by function or by trait. Most
            of the order only expresses urgency, so all other rules continue.
        operation: The operation under which events and conditions report the rule's steps, if any.
    """

    run: RuleFunction
    traits: Trait = Trait.ANY
    blocks: Set[RuleFunction | Trait] = frozenset()
    operation: OperationName | None = None

    @property
    def name(self) -> str:
        return self.run.__name__

    def is_blocked_by(self, earlier: "Rule") -> bool:
        traits = (entry for entry in earlier.blocks if isinstance(entry, Trait))
        return self.run in earlier.blocks or any(trait in self.traits for trait in traits)


#: Decides whether the operator may act. Even while it is paused, it prepares for a deletion and deletes helper pods.
PREFLIGHT_RULES = (
    Rule(deletion.sync_finalizer),
    # With a second owner but no marker, nothing would show an orphan deletion.
    Rule(deletion.create_orphan_marker, blocks={deletion.protect_objects}),
    Rule(deletion.protect_objects),
    Rule(deletion.release_objects),
    # A volume gets its new record before the members start on restored data.
    Rule(persistent_volumes.sync_persistent_volumes),
    Rule(persistent_volumes.supersede_other_data),
    Rule(workload.stop_copied_workloads, blocks={Trait.ANY}),
    Rule(workload.halt_when_blocked),
    Rule(retention.delete_cleanup_pods),
    Rule(pod_cleanup.clean_up_staging_pods, Trait.USES_DATA_RECORDS),
    Rule(workload.wait_when_paused),
    Rule(workload.wait_for_leftovers),
    Rule(workload.halt_on_conflicting_records),
    Rule(workload.delete_superseded_objects, blocks={Trait.ANY}),
    Rule(workload.delete_outdated_helper_pods, Trait.USES_DATA_RECORDS),
    Rule(bootstrap_marker.mark_bootstrap_backup, blocks={Trait.ANY}),
)

RULES = (
    *PREFLIGHT_RULES,
    # --- Offline. Switching to restored data and recovering the quorum both replace the etcd cluster. No later rule
    # runs meanwhile.
    Rule(workload.restore_selector_labels, Trait.WHILE_HIBERNATED),
    # The pod of a quorum recovery also mounts this key.
    Rule(
        password_login.create_token_key,
        Trait.WHILE_HIBERNATED,
        blocks={rollout.restart_next_member, volumes.replace_next_volume, Trait.REPORTS_PROGRESS},
    ),
    # A rejected NetworkPolicy must not keep a restored cluster down. The Services still keep clients out.
    Rule(control.close_client_ports),
    Rule(hibernation.resume, Trait.WHILE_HIBERNATED, blocks={Trait.ANY}),
    # A tenant that rejects the deletion of its pods must not keep the cluster down.
    Rule(controllers.restart_controllers, Trait.USES_DATA_RECORDS),
    Rule(controllers.wait_for_controllers, Trait.USES_DATA_RECORDS),
    Rule(
        cutover.cut_over_to_restored_data, Trait.USES_DATA_RECORDS, blocks={Trait.ANY}, operation=OperationName.RESTORE
    ),
    Rule(cluster_id.finish_recording_cluster_id, Trait.USES_DATA_RECORDS, blocks={Trait.ANY}),
    Rule(
        force_new_cluster.recover_quorum, Trait.USES_DATA_RECORDS, blocks={Trait.ANY}, operation=OperationName.RECOVERY
    ),
    Rule(
        force_new_cluster.begin_recovery,
        Trait.USES_DATA_RECORDS,
        blocks={Trait.REPORTS_PROGRESS},
        operation=OperationName.RECOVERY,
    ),
    # --- Bootstrap. Later rules need the cluster's identity and certificates. The cluster ID is recorded in the status
    # first, then on the claims, then on the ConfigMap.
    Rule(bootstrap.wait_for_valid_spec, Trait.WHILE_HIBERNATED),
    Rule(initial_data.compare_store_with_volumes, blocks={Trait.ANY}),
    Rule(bootstrap.record_bootstrap, blocks={Trait.ANY}),
    Rule(bootstrap.remove_abandoned_members, blocks={Trait.ANY}),
    Rule(bootstrap.restart_bootstrap_after_change, blocks={Trait.ANY}, operation=OperationName.BOOTSTRAP),
    Rule(bootstrap.restart_stuck_bootstrap, blocks={Trait.ANY}, operation=OperationName.BOOTSTRAP),
    # A recreated EtcdCluster finds a voter's data only through the record on its PVC.
    Rule(
        claims.record_volumes,
        blocks={changes.promote_learners, claims.record_members_on_volumes, Trait.DISRUPTIVE, Trait.REPORTS_PROGRESS},
    ),
    Rule(workload.initialize_cluster, Trait.WHILE_HIBERNATED, blocks={Trait.ANY}),
    Rule(reload.issue_certificates, Trait.WHILE_HIBERNATED, blocks={ca_rotation.rotate_cas}),
    Rule(
        requests.sync_certificate_requests,
        Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED,
        operation=OperationName.CERTIFICATES,
    ),
    # --- Leadership. The later changes need a leader that works.
    Rule(leader.move_stalled_leader, Trait.STARTS_NO_POD),
    Rule(leader.move_leader_to_connected_member, Trait.STARTS_NO_POD),
    Rule(leader.move_slow_leader, Trait.STARTS_NO_POD),
    # --- Membership. etcd's member list is the source of truth, so it changes before the Kubernetes objects do.
    Rule(changes.replace_member_without_data),
    Rule(replacement.replace_member_on_deleted_node, Trait.AFTER_RESUME),
    Rule(corruption.replace_corrupt_member),
    Rule(corruption.disarm_stale_alarms),
    # A member that joined on the old volume would be removed again.
    Rule(
        volumes.prepare_volumes_of_missing_members,
        Trait.USES_DATA_RECORDS,
        blocks={changes.add_missing_members, Trait.REPORTS_PROGRESS},
    ),
    Rule(changes.remove_stuck_learners),
    Rule(changes.add_missing_members),
    Rule(downgrade.cancel_downgrade, blocks={Trait.REPORTS_PROGRESS}),
    # A node drain could otherwise evict a quorum of the remaining members.
    Rule(workload.lower_disruption_budget, blocks={changes.remove_surplus_members, Trait.REPORTS_PROGRESS}),
    Rule(changes.remove_surplus_members, Trait.DISRUPTIVE),
    # --- Sync. The configuration must be written and mounted before a pod is replaced or a learner is promoted.
    Rule(workload.sync_workload, Trait.WHILE_HIBERNATED, blocks={Trait.DISRUPTIVE, Trait.REPORTS_PROGRESS}),
    Rule(revert.revert_rejected_rollout),
    Rule(workload.sync_supporting_objects, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(proxy.sync_network_policies, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    # Client access and the promotion of a replacement both require the bootstrap guard in the mounted files.
    Rule(
        workload.refresh_mounted_files,
        blocks={
            workload.publish_access,
            rollout.restart_next_member,
            volumes.replace_next_volume,
            proxy.sync_member_services,
            Trait.REPORTS_PROGRESS,
        },
    ),
    Rule(reload.refresh_certificates, Trait.STARTS_NO_POD),
    # --- Converge. Restores fault tolerance before any planned disruption. Before clients get access, the users and
    # roles are applied, and any member with another cluster's data is excluded from the client Service.
    Rule(replacement.reschedule_initial_members),
    # Another pod or member would be bound to the same unavailable node.
    Rule(
        replacement.delete_abandoned_claims,
        blocks={
            replacement.force_delete_stuck_pods,
            replacement.replace_unhealthy_member,
            changes.restart_stale_joining_pods,
            Trait.REPORTS_PROGRESS,
        },
    ),
    Rule(replacement.force_delete_stuck_pods, blocks={replacement.replace_unhealthy_member, Trait.REPORTS_PROGRESS}),
    Rule(replacement.restart_hung_member),
    Rule(replacement.replace_unhealthy_member),
    Rule(changes.restart_stale_joining_pods),
    # etcd gets its passwords from these Secrets.
    Rule(password_login.sync_password_secrets, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(control.sync_access_control, blocks={control.wait_for_access_control}),
    # Clients must not reach a member that serves another cluster's data.
    Rule(
        workload.isolate_foreign_members,
        Trait.STARTS_NO_POD,
        blocks={workload.publish_access, proxy.sync_proxy, proxy.sync_member_services},
    ),
    Rule(slow_disks.prefer_fast_members, Trait.STARTS_NO_POD),
    Rule(workload.publish_access, Trait.WHILE_HIBERNATED),
    Rule(reload.renew_client_certificate, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(changes.promote_learners),
    Rule(
        claims.retire_volumes_of_removed_members,
        Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS,
        blocks={claims.record_members_on_volumes},
        operation=OperationName.MEMBERSHIP_CHANGE,
    ),
    Rule(claims.record_members_on_volumes),
    Rule(replacement.clear_abandoned_marks),
    # --- Rollout. Restarts wait for pending promotions, and the next stage of a CA rotation waits for the restarts.
    Rule(image_check.check_new_image),
    Rule(rollout.restart_next_member, Trait.DISRUPTIVE, blocks={Trait.REPORTS_PROGRESS}),
    Rule(rollout.pad_raft_log),
    Rule(downgrade.enable_downgrade, Trait.DISRUPTIVE, blocks={Trait.REPORTS_PROGRESS}),
    Rule(reload.restart_all_after_ca_loss),
    Rule(ca_rotation.rotate_cas, Trait.DISRUPTIVE, blocks={Trait.REPORTS_PROGRESS}),
    Rule(reload.restart_member_with_stale_client_ca),
    Rule(workload.retry_pod_creation),
    # --- Storage. Volume changes, cleanup and restore staging are slow, and must not delay healing.
    Rule(expansion.restart_members_on_expanded_volumes),
    Rule(
        expansion.expand_volumes,
        Trait.STARTS_NO_POD,
        blocks={claim_template.recreate_stateful_set, Trait.REPORTS_PROGRESS},
    ),
    Rule(claim_template.check_new_volumes, blocks={Trait.REPORTS_PROGRESS}),
    Rule(
        claim_template.recreate_stateful_set,
        Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS,
        blocks={Trait.REPORTS_PROGRESS},
    ),
    Rule(
        volumes.replace_next_volume,
        Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS,
        blocks={Trait.REPORTS_PROGRESS},
    ),
    Rule(volumes.delete_unprovisioned_claims, Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS),
    Rule(persistent_volumes.settle_own_leftovers, Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS),
    Rule(retention.delete_old_data, Trait.DISRUPTIVE, operation=OperationName.CLEANUP),
    Rule(bootstrap.select_initial_data),
    Rule(initial_data.start_empty, Trait.USES_DATA_RECORDS, blocks={Trait.ANY}, operation=OperationName.BOOTSTRAP),
    Rule(initial_data.mark_damaged_backup),
    Rule(
        staging.stage_restore,
        Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS | Trait.AFTER_RESUME,
        blocks={staging.wait_for_restore, Trait.REPORTS_PROGRESS},
        operation=OperationName.RESTORE,
    ),
    Rule(
        cutover.confirm_restore,
        Trait.USES_DATA_RECORDS,
        blocks={staging.stage_restore, staging.wait_for_restore, Trait.REPORTS_PROGRESS},
        operation=OperationName.RESTORE,
    ),
    # --- Access. etcd does not depend on the proxy or on client Secrets. The finalizer is added before the first Secret
    # copy.
    Rule(password_login.sync_login_certificate, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(proxy.sync_proxy, Trait.WHILE_HIBERNATED),
    Rule(proxy.remove_proxy, Trait.WHILE_HIBERNATED),
    Rule(proxy.sync_member_services, Trait.WHILE_HIBERNATED),
    Rule(client_secrets.sync_client_secrets, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(control.sync_binding_secrets, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(client_secrets.add_copies_finalizer, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(client_secrets.sync_secret_copies, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(client_secrets.remove_copies_finalizer, Trait.STARTS_NO_POD | Trait.WHILE_HIBERNATED),
    Rule(metadata.sync_object_metadata, Trait.WHILE_HIBERNATED),
    # --- Hibernation. It follows all rules that update the stored state, because those rules need running members.
    Rule(hibernation.hibernate, Trait.DISRUPTIVE),
    # --- Wait. Reports what the cluster is waiting for. Defragmentation is here because any other change takes
    # precedence.
    Rule(
        staging.wait_for_restore,
        Trait.DISRUPTIVE | Trait.USES_DATA_RECORDS | Trait.AFTER_RESUME,
        operation=OperationName.RESTORE,
    ),
    Rule(defragmentation.defragment_next_member, Trait.STARTS_NO_POD, blocks={Trait.REPORTS_PROGRESS}),
    Rule(quota.resolve_nospace_alarm, Trait.STARTS_NO_POD),
    Rule(bootstrap.wait_for_bootstrap, Trait.REPORTS_PROGRESS),
    Rule(wait_for_operations, Trait.REPORTS_PROGRESS),
    Rule(workload.wait_for_members, Trait.REPORTS_PROGRESS),
    Rule(password_login.wait_for_password_login, Trait.REPORTS_PROGRESS),
    Rule(control.wait_for_access_control),
    Rule(requests.wait_for_certificates, Trait.WHILE_HIBERNATED),
    Rule(workload.wait_for_blocker, Trait.WHILE_HIBERNATED),
)


@dataclass(frozen=True, slots=True)
class Decision:
    """The next plan, and the previously rejected writes that no rule proposes any more (`obsolete`)."""

    plan: Plan
    obsolete: frozenset[WriteIdentity]


def decide(state: ClusterState, rejections: Rejections) -> Decision:
    """Return the plan of the first rule that can proceed.

    A write that the API server or etcd rejected is left out of the plan until its retry is due. If that leaves a rule
    without steps, or if the rule's dry run was rejected, the rule is skipped together with the rules that depend on it.
    """
    blocked = _skipped_rules(state)
    postponed = {write for write, rejection in rejections.items() if not rejection.retry_due}
    needed = {STATUS_WRITE}
    for index, rule in enumerate(RULES):
        proposed = None if rule in blocked else rule.run(state)
        if proposed is None:
            continue
        name = rule.name
        later = RULES[index + 1 :]
        needed.update(write_of(name, step) for step in proposed.steps)
        steps = tuple(step for step in proposed.steps if write_of(name, step) not in postponed)
        checks = {write_of(name, check) for check in proposed.checks}
        needed.update(checks)
        if checks & postponed or (proposed.steps and not steps):
            blocked.update(_blocked_by(state, rule, later))
            continue
        if steps:
            # The later rules run only in a later reconcile. Their rejections stay in the status until then.
            unvisited = {later_rule.name for later_rule in later}
            needed.update(write for write in rejections if write.rule in unvisited)
        chosen = replace(proposed, steps=steps, rule=name, operation=rule.operation or proposed.operation)
        return Decision(chosen, frozenset(rejections.keys() - needed))
    return Decision(Plan(rule="steady_state"), frozenset(rejections.keys() - needed))


def _skipped_rules(state: ClusterState) -> set[Rule]:
    """Return the rules that must not run in this state of the cluster."""
    skipped: set[Rule] = set()
    if state.observed.is_status_rejected:
        # A restore stops all members, and starts them only after the status records the new cluster ID.
        skipped.update(rule for rule in RULES if rule.run in (staging.stage_restore, staging.wait_for_restore))
    if state.is_blocked(Scope.DATA_OPERATIONS):
        skipped.update(rule for rule in RULES if Trait.USES_DATA_RECORDS in rule.traits)
    if state.applied.is_hibernated:
        skipped.update(rule for rule in RULES[len(PREFLIGHT_RULES) :] if Trait.WHILE_HIBERNATED not in rule.traits)
    elif state.is_active(OperationName.HIBERNATION):
        skipped.update(rule for rule in RULES if Trait.AFTER_RESUME in rule.traits)
    if requests.members_await_issuer(state):
        later = RULES[[rule.run for rule in RULES].index(requests.sync_certificate_requests) + 1 :]
        skipped.update(_needing_pods(state, [rule for rule in later if rule.run is not requests.wait_for_certificates]))
    return skipped


def _blocked_by(state: ClusterState, rule: Rule, later: Sequence[Rule]) -> Sequence[Rule]:
    """Return those of the `later` rules that must wait while a write of `rule` is rejected."""
    if _leaves_pods_unable_to_start(state, rule):
        return _needing_pods(state, later)
    if rule.run is deletion.create_orphan_marker and deletion.is_orphaned(state.observed):
        return later  # They would adopt the objects again, which erases the only evidence.
    return [other for other in later if other.is_blocked_by(rule)]


def _leaves_pods_unable_to_start(state: ClusterState, rule: Rule) -> bool:
    if rule.run is reload.issue_certificates:
        return not has_usable_member_certificates(state.observed, state.applied)
    return rule.run is workload.sync_workload and not workload.is_pod_configuration_current(state)


def _needing_pods(state: ClusterState, rules: Sequence[Rule]) -> Sequence[Rule]:
    """Return those of the rules that must wait while a new pod could not start."""
    return [rule for rule in rules if not state.applied.bootstrapped or Trait.STARTS_NO_POD not in rule.traits]
