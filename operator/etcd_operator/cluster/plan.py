"""What to do next about an EtcdCluster, judged from one observation.

Pure: no clock but `seen.at`, no I/O, no memory of earlier rounds. Whatever a crash left half done shows in the
observation, so finishing it is just another rule. Rules are asked in order, and the first that speaks wins; the
order is the design, so it stands in one place where it can be read aloud.
"""

from dataclasses import dataclass, replace

from etcd_operator.cluster import (
    bootstrap_rules,
    certificate_rules,
    client_rules,
    corruption_rules,
    growth_rules,
    healing_rules,
    membership_rules,
    object_rules,
    old_data_rules,
    proxy_rules,
    recovery_rules,
    restart_rules,
    restore_rules,
    revert_rules,
    rotation_rules,
    scale_down_rules,
    space_rules,
    switch_rules,
    volume_rules,
)
from etcd_operator.cluster.judged import Judged
from etcd_operator.cluster.rejections import STATUS_WRITE, Rejections, Write, write_of
from etcd_operator.cluster.rule_dependencies import Rule, blocked_by_preflight, blocked_by_rule, blocked_by_status
from etcd_operator.cluster.steps import Plan

RULES: tuple[Rule, ...] = (
    volume_rules.release_volumes,
    object_rules.stop_copied_workloads,
    object_rules.halt_when_blocked,
    old_data_rules.take_away_cleaners,
    restore_rules.take_away_fillers,
    object_rules.wait_when_paused,
    object_rules.wait_for_leftovers,
    object_rules.refuse_disputed_records,
    object_rules.delete_superseded_objects,
    object_rules.put_labels_back,
    switch_rules.switch_data,
    switch_rules.mark_volumes,
    recovery_rules.recover,
    bootstrap_rules.refuse_to_found_on_bad_input,
    bootstrap_rules.record_bootstrap,
    bootstrap_rules.remove_abandoned_members,
    bootstrap_rules.refound_after_change,
    bootstrap_rules.refound_when_stuck,
    volume_rules.record_volumes,
    object_rules.lay_foundation,
    volume_rules.own_volumes,
    certificate_rules.issue_certificates,
    membership_rules.replace_member_without_data,
    healing_rules.replace_member_of_a_lost_node,
    corruption_rules.replace_corrupt_member,
    corruption_rules.disarm_alarms_that_are_over,
    growth_rules.renew_volumes_of_missing_members,
    membership_rules.add_missing_members,
    object_rules.lower_budget,
    scale_down_rules.remove_members_scaled_away,
    object_rules.keep_objects_right,
    revert_rules.revert_rejected_rollout,
    object_rules.keep_supporting_objects,
    object_rules.refresh_mounted_files,
    certificate_rules.refresh_certificates,
    healing_rules.move_founders_of_lost_nodes,
    healing_rules.move_volumes_of_removed_members,
    healing_rules.free_names_of_stranded_pods,
    healing_rules.restart_member_that_hangs,
    healing_rules.replace_unwell_member,
    membership_rules.restart_pods_of_older_members,
    object_rules.shield_from_foreign_members,
    object_rules.publish_access,
    certificate_rules.renew_client_certificate,
    membership_rules.promote_learners,
    volume_rules.retire_volumes_of_removed_members,
    volume_rules.record_members_on_volumes,
    healing_rules.forget_what_was_given_up,
    restart_rules.restart_in_order,
    restart_rules.fill_log,
    certificate_rules.restart_members_of_a_lost_authority,
    rotation_rules.rotate_authorities,
    certificate_rules.restart_next_member_that_refuses_the_operator,
    object_rules.nudge_the_controller_of_missing_pods,
    growth_rules.grow_volumes,
    growth_rules.renew_stateful_set_for_larger_volumes,
    growth_rules.replace_member_on_small_volume,
    old_data_rules.delete_old_data,
    restore_rules.fill_from_backup,
    switch_rules.confirm_restore,
    proxy_rules.keep_proxy_right,
    proxy_rules.remove_proxy,
    proxy_rules.keep_member_services,
    proxy_rules.keep_network_policies,
    client_rules.keep_client_secrets,
    client_rules.hold_for_copies,
    client_rules.deliver_copies,
    client_rules.let_go_without_copies,
    restore_rules.wait_for_restore,
    space_rules.make_room,
    bootstrap_rules.wait_for_bootstrap,
    growth_rules.wait_for_growth,
    membership_rules.wait_for_membership,
    restart_rules.wait_for_restart,
    rotation_rules.wait_for_rotation,
    object_rules.wait_for_members,
    object_rules.wait_for_blocker,
)


@dataclass(frozen=True, slots=True)
class Decision:
    """The next plan, and the rejected writes that the rules turned out not to need any more."""

    plan: Plan
    obsolete: frozenset[Write]


def plan(judged: Judged) -> Plan:
    """Return the next steps for a cluster without rejected writes."""
    return decide(judged, {}).plan


def decide(state: Judged, rejections: Rejections) -> Decision:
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
        return Decision(replace(proposed, steps=steps, rule=name), frozenset(rejections.keys() - needed))
    return Decision(Plan(rule="at_rest"), frozenset(rejections.keys() - needed))
