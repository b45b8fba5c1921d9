"""Which later rules must not run while a write of an earlier rule is rejected.

Pure. Most of the order in `plan.RULES` expresses urgency. This module lists the part that safety requires. It omits
dependencies that a rule checks itself: `promote_learners`, for example, requires the learner's bootstrap guard.
"""

from collections.abc import Callable, Mapping, Set

from etcd_operator.cluster import (
    bootstrap_rules,
    certificate_rules,
    client_rules,
    growth_rules,
    healing_rules,
    membership_rules,
    object_rules,
    old_data_rules,
    proxy_rules,
    recovery_rules,
    restart_rules,
    restore_rules,
    rotation_rules,
    scale_down_rules,
    space_rules,
    switch_rules,
    volume_rules,
)
from etcd_operator.cluster.certificates import has_usable_member_certificates
from etcd_operator.cluster.judged import Judged
from etcd_operator.cluster.preflight import Scope
from etcd_operator.cluster.steps import Plan

Rule = Callable[[Judged], Plan | None]

#: These rules report progress. A blocked operation makes none, so the status reports the rejection instead.
_PROGRESS: Set[Rule] = {
    bootstrap_rules.wait_for_bootstrap,
    growth_rules.wait_for_growth,
    membership_rules.wait_for_membership,
    restart_rules.wait_for_restart,
    rotation_rules.wait_for_rotation,
    object_rules.wait_for_members,
}
_RESTORE: Set[Rule] = {restore_rules.fill_from_backup, restore_rules.wait_for_restore, *_PROGRESS}
#: These rules stop healthy members or delete data. They need all records to be current.
_DISRUPTIONS: Set[Rule] = {
    scale_down_rules.remove_members_scaled_away,
    volume_rules.retire_volumes_of_removed_members,
    restart_rules.restart_in_order,
    rotation_rules.rotate_authorities,
    growth_rules.renew_stateful_set_for_larger_volumes,
    growth_rules.replace_member_on_small_volume,
    old_data_rules.delete_old_data,
    *_RESTORE,
}
#: These rules do not depend on the configuration or the certificates with which a new pod would start.
_INDEPENDENT_OF_PODS: Set[Rule] = {
    object_rules.keep_supporting_objects,
    object_rules.shield_from_foreign_members,
    certificate_rules.refresh_certificates,
    certificate_rules.renew_client_certificate,
    growth_rules.grow_volumes,
    proxy_rules.keep_network_policies,
    client_rules.keep_client_secrets,
    client_rules.hold_for_copies,
    client_rules.deliver_copies,
    client_rules.let_go_without_copies,
    space_rules.make_room,
}
#: These rules act on the restore, recovery and volume records.
_DATA_OPERATIONS: Set[Rule] = {
    restore_rules.take_away_fillers,
    restore_rules.fill_from_backup,
    restore_rules.wait_for_restore,
    switch_rules.switch_data,
    switch_rules.mark_volumes,
    switch_rules.confirm_restore,
    recovery_rules.recover,
    volume_rules.retire_volumes_of_removed_members,
    growth_rules.renew_stateful_set_for_larger_volumes,
    growth_rules.renew_volumes_of_missing_members,
    growth_rules.replace_member_on_small_volume,
}

_DEPENDENTS: Mapping[Rule, Set[Rule]] = {
    volume_rules.release_volumes: set(),
    old_data_rules.take_away_cleaners: set(),
    restore_rules.take_away_fillers: set(),
    object_rules.put_labels_back: set(),
    # A recreated EtcdCluster finds a voter's data only through the record on its PVC.
    volume_rules.record_volumes: {
        membership_rules.promote_learners,
        volume_rules.record_members_on_volumes,
        *_DISRUPTIONS,
    },
    certificate_rules.issue_certificates: {rotation_rules.rotate_authorities},
    # A member that joined on the old volume would be removed again.
    growth_rules.renew_volumes_of_missing_members: {membership_rules.add_missing_members, *_PROGRESS},
    # A node drain could otherwise evict a quorum of the remaining members.
    object_rules.lower_budget: {scale_down_rules.remove_members_scaled_away, *_PROGRESS},
    object_rules.keep_objects_right: _DISRUPTIONS,
    # Clients need the bootstrap guard in place, and a replacement member cannot be promoted without it.
    object_rules.refresh_mounted_files: {
        object_rules.publish_access,
        proxy_rules.keep_member_services,
        restart_rules.restart_in_order,
        growth_rules.replace_member_on_small_volume,
        *_PROGRESS,
    },
    # Another pod or member would be bound to the same unavailable node.
    healing_rules.move_volumes_of_removed_members: {
        healing_rules.free_names_of_stranded_pods,
        healing_rules.replace_unwell_member,
        membership_rules.restart_pods_of_older_members,
        *_PROGRESS,
    },
    healing_rules.free_names_of_stranded_pods: {healing_rules.replace_unwell_member, *_PROGRESS},
    # Clients must not reach a member that serves another cluster's data.
    object_rules.shield_from_foreign_members: {
        object_rules.publish_access,
        proxy_rules.keep_proxy_right,
        proxy_rules.keep_member_services,
    },
    volume_rules.retire_volumes_of_removed_members: {volume_rules.record_members_on_volumes},
    restart_rules.restart_in_order: _PROGRESS,
    rotation_rules.rotate_authorities: _PROGRESS,
    growth_rules.grow_volumes: {growth_rules.renew_stateful_set_for_larger_volumes, *_PROGRESS},
    growth_rules.renew_stateful_set_for_larger_volumes: _PROGRESS,
    growth_rules.replace_member_on_small_volume: _PROGRESS,
    restore_rules.fill_from_backup: _RESTORE,
    switch_rules.confirm_restore: _RESTORE,
}


def blocked_by_rule(state: Judged, rule: Rule, later: Set[Rule]) -> Set[Rule]:
    """Return the rules that must wait while a write of `rule` is rejected. `later` are all rules after it."""
    if _leaves_pods_unable_to_start(state, rule):
        blocked = later - _INDEPENDENT_OF_PODS if state.blueprint.bootstrapped else later
    elif rule in _DEPENDENTS:
        blocked = _DEPENDENTS[rule]
    elif object_rules.lay_foundation in {rule, *later}:
        # Bootstrap, restore cutover and quorum recovery decide which etcd cluster all later rules act on.
        blocked = later
    else:
        blocked = set()
    return _with_defragmentation(state, blocked)


def blocked_by_status(state: Judged) -> Set[Rule]:
    """Return the rules that must wait while status updates are rejected.

    A restore stops all members, and starts them only after the status records the new cluster ID.
    """
    return _with_defragmentation(state, _RESTORE - _PROGRESS)


def blocked_by_preflight(state: Judged) -> Set[Rule]:
    """Return the rules that must wait while a restore, recovery or volume record is unreadable."""
    return _DATA_OPERATIONS if state.is_blocked(Scope.DATA_OPERATIONS) else set()


def _leaves_pods_unable_to_start(state: Judged, rule: Rule) -> bool:
    if rule is certificate_rules.issue_certificates:
        return not has_usable_member_certificates(state.seen, state.blueprint)
    if rule is object_rules.keep_objects_right:
        return not object_rules.is_pod_configuration_current(state)
    return False


def _with_defragmentation(state: Judged, blocked: Set[Rule]) -> Set[Rule]:
    """Prevent defragmentation during a restore, as `wait_for_restore` does when it is not blocked."""
    if restore_rules.wait_for_restore in blocked and state.blueprint.restore is not None:
        return {*blocked, space_rules.make_room}
    return blocked
