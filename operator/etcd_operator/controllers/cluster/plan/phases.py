"""Chooses the next steps for an EtcdCluster, and defines the order of all rules.

A rule returns a plan, or `None` if it has nothing to do. Rules run in order, and the first plan wins. They do no I/O,
keep no state between reconciles, and use `observed.at` as their only clock. Work that a crash interrupted is visible in
the observation, so ordinary rules finish it.
"""

from dataclasses import dataclass, replace

from etcd_operator.controllers.cluster.plan import bootstrap, revert, rollout, workload
from etcd_operator.controllers.cluster.plan.access import client_secrets, proxy
from etcd_operator.controllers.cluster.plan.common.rejections import STATUS_WRITE, Rejections, Write, write_of
from etcd_operator.controllers.cluster.plan.common.steps import Operation, Plan
from etcd_operator.controllers.cluster.plan.dependencies import (
    Rule,
    blocked_by_preflight,
    blocked_by_rule,
    blocked_by_status,
)
from etcd_operator.controllers.cluster.plan.healing import corruption, quota, replacement
from etcd_operator.controllers.cluster.plan.membership import changes, scale_down
from etcd_operator.controllers.cluster.plan.recovery import force_new_cluster
from etcd_operator.controllers.cluster.plan.restore import cutover, staging
from etcd_operator.controllers.cluster.plan.storage import claims, cluster_id, expansion, retention
from etcd_operator.controllers.cluster.plan.tls import ca_rotation, reload
from etcd_operator.controllers.cluster.state.cluster import ClusterState

Phase = tuple[Rule, ...]

#: Decides whether the operator may act. Claims are released and helper pods are deleted even while it is paused.
PREFLIGHT: Phase = (
    claims.release_volumes,
    workload.stop_copied_workloads,
    workload.halt_when_blocked,
    retention.take_away_cleaners,
    staging.take_away_fillers,
    workload.wait_when_paused,
    workload.wait_for_leftovers,
    workload.refuse_disputed_records,
    workload.delete_superseded_objects,
)

#: A restore cutover or a quorum recovery replaces the etcd cluster, so it excludes all later phases.
OFFLINE: Phase = (
    workload.put_labels_back,
    cutover.switch_data,
    cluster_id.mark_volumes,
    force_new_cluster.recover,
)

#: Later phases need the cluster's identity and certificates. The cluster ID is recorded in the status first, then
#: on the claims, then on the ConfigMap.
BOOTSTRAP: Phase = (
    bootstrap.refuse_to_found_on_bad_input,
    bootstrap.record_bootstrap,
    bootstrap.remove_abandoned_members,
    bootstrap.refound_after_change,
    bootstrap.refound_when_stuck,
    claims.record_volumes,
    workload.lay_foundation,
    claims.own_volumes,
    reload.issue_certificates,
)

#: etcd's member list is the source of truth, so it changes before the Kubernetes objects do.
MEMBERSHIP: Phase = (
    changes.replace_member_without_data,
    replacement.replace_member_of_a_lost_node,
    corruption.replace_corrupt_member,
    corruption.disarm_alarms_that_are_over,
    expansion.renew_volumes_of_missing_members,
    changes.add_missing_members,
    workload.lower_budget,
    scale_down.remove_members_scaled_away,
)

#: The configuration must be written and mounted before a pod is replaced or a learner is promoted.
SYNC: Phase = (
    workload.keep_objects_right,
    revert.revert_rejected_rollout,
    workload.keep_supporting_objects,
    workload.refresh_mounted_files,
    reload.refresh_certificates,
)

#: Restores fault tolerance before any planned disruption. A member with another cluster's data is isolated before
#: clients get access.
CONVERGE: Phase = (
    replacement.move_founders_of_lost_nodes,
    replacement.move_volumes_of_removed_members,
    replacement.free_names_of_stranded_pods,
    replacement.restart_member_that_hangs,
    replacement.replace_unwell_member,
    changes.restart_pods_of_older_members,
    workload.shield_from_foreign_members,
    workload.publish_access,
    reload.renew_client_certificate,
    changes.promote_learners,
    claims.retire_volumes_of_removed_members,
    claims.record_members_on_volumes,
    replacement.forget_what_was_given_up,
)

#: Restarts wait for pending promotions, and the next stage of a CA rotation waits for the restarts.
ROLLOUT: Phase = (
    rollout.restart_in_order,
    rollout.fill_log,
    reload.restart_members_of_a_lost_authority,
    ca_rotation.rotate_authorities,
    reload.restart_next_member_that_refuses_the_operator,
    workload.nudge_the_controller_of_missing_pods,
)

#: Volume expansion, cleanup and restore staging are slow, and must not delay healing.
STORAGE: Phase = (
    expansion.grow_volumes,
    expansion.renew_stateful_set_for_larger_volumes,
    expansion.replace_member_on_small_volume,
    retention.delete_old_data,
    staging.fill_from_backup,
    cutover.confirm_restore,
)

#: etcd does not depend on the proxy or on client Secrets. The finalizer is added before the first Secret copy.
ACCESS: Phase = (
    proxy.keep_proxy_right,
    proxy.remove_proxy,
    proxy.keep_member_services,
    proxy.keep_network_policies,
    client_secrets.keep_client_secrets,
    client_secrets.hold_for_copies,
    client_secrets.deliver_copies,
    client_secrets.let_go_without_copies,
)

#: Reports what the cluster is waiting for. Defragmentation is here because it must not run during a restore.
WAIT: Phase = (
    staging.wait_for_restore,
    quota.make_room,
    bootstrap.wait_for_bootstrap,
    expansion.wait_for_growth,
    changes.wait_for_membership,
    rollout.wait_for_restart,
    ca_rotation.wait_for_rotation,
    workload.wait_for_members,
    workload.wait_for_blocker,
)

PHASES = (PREFLIGHT, OFFLINE, BOOTSTRAP, MEMBERSHIP, SYNC, CONVERGE, ROLLOUT, STORAGE, ACCESS, WAIT)
RULES = tuple(rule for phase in PHASES for rule in phase)

_OPERATIONS: dict[Rule, Operation] = {
    bootstrap.refuse_to_found_on_bad_input: Operation.INVALID_SPEC,
    bootstrap.record_bootstrap: Operation.RECORD_BOOTSTRAP,
    bootstrap.refound_after_change: Operation.RESTART_BOOTSTRAP,
    bootstrap.refound_when_stuck: Operation.RESTART_BOOTSTRAP,
    force_new_cluster.recover: Operation.QUORUM_RECOVERY,
    staging.fill_from_backup: Operation.RESTORE,
    cutover.switch_data: Operation.RESTORE,
    cutover.confirm_restore: Operation.RESTORE,
    staging.wait_for_restore: Operation.RESTORE,
    retention.delete_old_data: Operation.DELETE_OLD_DATA,
    claims.retire_volumes_of_removed_members: Operation.RETIRE_VOLUMES,
    changes.wait_for_membership: Operation.AWAIT_MEMBERSHIP,
}


@dataclass(frozen=True, slots=True)
class Decision:
    """The next plan, and the rejected writes that the rules turned out not to need any more."""

    plan: Plan
    obsolete: frozenset[Write]


def plan(judged: ClusterState) -> Plan:
    """Return the next steps for a cluster without rejected writes."""
    return decide(judged, {}).plan


def decide(state: ClusterState, rejections: Rejections) -> Decision:
    """Return the plan of the first rule that can proceed.

    A rejected write is left out until its retry is due. A rule that has no other step, or whose check has failed, is
    skipped together with the rules that depend on it.
    """
    blocked = set(blocked_by_status(state)) if STATUS_WRITE in rejections else set()
    blocked.update(blocked_by_preflight(state))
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
            # The later rules get their turn after these steps. Their rejections stay in the status until then.
            unvisited = {later_rule.__name__ for later_rule in later}
            needed.update(write for write in rejections if write.rule in unvisited)
        chosen = replace(proposed, steps=steps, rule=name, operation=_OPERATIONS.get(rule))
        return Decision(chosen, frozenset(rejections.keys() - needed))
    return Decision(Plan(rule="at_rest"), frozenset(rejections.keys() - needed))
