"""Which e2e tests `hack/test` leaves out, as they take longer than one wants to wait for each change.

Most show at one more moment, on one more version or under one more fault what another test shows. Those of the last
group do not: each is the only one that shows its promise on a cluster. `hack/test thorough` runs them all. What a
change touches is to be run by name before it is handed in, these among them.
"""

#: By name, with the parameters where only some of them are meant.
THOROUGH = frozenset(
    {
        # a bootstrap disturbed by anything but the operator's death, which is always tried
        "test_a_bootstrap_that_is_disturbed_ends_in_a_healthy_cluster[pods killed]",
        "test_a_bootstrap_that_is_disturbed_ends_in_a_healthy_cluster[processes killed]",
        "test_a_bootstrap_that_is_disturbed_ends_in_a_healthy_cluster[objects and status deleted]",
        "test_a_bootstrap_that_is_disturbed_ends_in_a_healthy_cluster[everything at once]",
        # adoption
        "test_more_members_than_the_new_spec_wants_are_adopted_before_some_of_them_go",
        "test_it_may_be_applied_again_before_the_old_one_is_gone",
        "test_volumes_that_nobody_vouches_for_are_not_served",
        "test_kept_volumes_decide_how_many_members_start_whatever_the_new_spec_says",
        # backups: a store that refuses or hangs at first
        "test_what_a_store_refuses_is_told_and_tried_again_once_it_is_mended",
        "test_a_store_that_hangs_holds_a_backup_up_and_no_more[its pod evicted]",
        "test_a_store_that_hangs_holds_a_backup_up_and_no_more[members killed]",
        "test_a_store_that_hangs_holds_a_backup_up_and_no_more[operator killed]",
        "test_a_volume_that_is_full_is_told_and_the_backup_goes_on_when_it_is_not",
        "test_members_killed_while_their_snapshot_is_on_its_way",
        # restores that meet something else, or a fault; damaged bytes are always tried
        "test_two_at_once_come_one_after_the_other",
        "test_members_that_are_to_join_do_so_after_it",
        "test_what_an_older_etcd_cannot_read_is_refused_and_it_serves_on",
        "test_a_store_that_is_away_is_waited_for_while_the_etcd_serves",
        "test_a_member_without_room_for_it_is_named_and_filled_once_it_has",
        # healing
        "test_a_member_that_hangs_since_its_restart_gets_another_process",
        "test_a_member_whose_node_stays_away_is_replaced_on_another[cut off]",
        "test_a_member_whose_node_object_is_deleted_is_replaced_at_once[is killed]",
        "test_an_operator_killed_while_it_moves_a_member",
        "test_a_node_that_comes_back_in_time_keeps_its_member",
        # static-pod API servers: two whole clusters, and each change restarts three API servers one after the other
        "test_kubeadm_sets_up_three_control_planes_on_it_and_members_may_die",
        "test_its_api_servers_use_every_member",
        "test_its_api_servers_follow_members_that_come_and_go",
        "test_a_node_whose_api_server_does_not_come_is_rolled_back_and_named_and_the_others_serve_on",
        "test_a_renewed_certificate_reaches_the_nodes_without_a_restart",
        "test_when_their_etcd_is_lost_they_go_on_with_its_backup_in_another_one",
        # hosted API servers: that they follow what the proxy hides, and that they follow a rotation, is always tried
        "test_members_are_followed",
        # a rollout that an edit of somebody else, or another namespace, meets
        "test_from_another_namespace_where_it_is_allowed_and_back_as_it_was",
        # the local cluster: it changes seldom, and every e2e test stands on it
        "test_three_control_planes_and_a_worker_are_ready_behind_the_balancer",
        "test_up_on_healthy_control_planes_changes_nothing",
        "test_the_cluster_works_on_without_its_first_control_plane_until_that_is_back",
        "test_up_brings_a_balancer_back_that_was_killed",
        "test_down_leaves_no_balancer_behind",
        "test_the_control_planes_node_is_stopped_and_started",
        "test_an_interrupted_up_goes_on_when_called_again_and_clusters_reach_each_other",
        # all that a restore in place can lead to, and one under a whole control plane
        "test_a_restore_is_rolled_back_and_another_etcd_begins_with_the_backup[there]",
        "test_a_restore_is_rolled_back_and_another_etcd_begins_with_the_backup[lost]",
        "test_a_namespace_that_was_deleted_by_mistake_comes_back[Proxy]",
        "test_a_namespace_that_was_deleted_by_mistake_comes_back[Members]",
        "test_an_operator_killed_on_its_way_over_the_nodes_is_followed_by_one_that_goes_on",
        # membership
        "test_up_down_and_up_at_once_and_down_at_last[Delete]",
        "test_the_leader_is_among_the_members_to_go",
        "test_a_lost_volume[leader]",
        "test_a_volume_that_is_to_go_under_a_member_that_runs",
        "test_an_operator_killed_while_members_leave[Delete]",
        "test_one_to_three_to_seven_and_back",
        "test_an_operator_killed_while_a_member_is_replaced",
        "test_an_operator_killed_again_and_again_while_members_join",
        # in the middle of a restart the storm kills operators as well
        "test_an_operator_killed_in_the_middle_of_a_restart",
        "test_the_annotation_restarts_all_members_once",
        "test_an_edit_of_many_fields_reaches_every_member",
        # nodes that are cut off: the storm does that as well
        "test_the_leaders_node_is_cut_off",
        "test_the_operators_node_is_cut_off",
        "test_two_of_three_nodes_are_cut_off",
        "test_a_node_with_two_of_five_members_is_drained",
        # applications
        "test_a_secret_of_somebody_else_is_neither_overwritten_nor_in_the_way_of_others",
        # objects
        "test_the_same_etcd_comes_out_of[StatefulSet deleted, in the foreground]",
        "test_the_same_etcd_comes_out_of[StatefulSet scaled to 1]",
        "test_the_same_etcd_comes_out_of[record taken off]",
        # a lost quorum
        "test_two_of_three_volumes_lost_twice_and_rebuilt_only_when_asked",
        "test_the_operator_is_killed_at_every_stage_of_a_rebuild",
        "test_of_two_that_are_left_of_five_the_one_whose_log_goes_furthest_is_taken",
        "test_members_that_cannot_be_asked_are_left_aside_only_when_that_is_accepted[3.5.35]",
        "test_members_that_cannot_be_asked_are_left_aside_only_when_that_is_accepted[3.6.16]",
        # versions
        "test_older_versions[3.6.16]",
        "test_upgrades_one_right_after_the_other[3.6.16-rounds0]",
        "test_an_etcd_whose_snapshots_are_old_is_upgraded_as_well",
        # volumes and memory
        "test_an_operator_killed_when_the_stateful_set_is_away",
        "test_the_only_member_waits_for_others_and_then_moves",
        "test_a_member_in_memory_is_replaced_when_its_pod_goes[True]",
        "test_a_container_in_memory_that_is_started_again_has_its_data",
        "test_volumes_that_cannot_grow_are_replaced_with_their_members",
        "test_members_in_memory_restart_in_order_by_being_replaced",
        "test_all_data_in_memory_lost_at_once_is_told_and_nothing_is_founded_anew",
        # rotations: one of them is always tried with API servers that follow it
        "test_an_authority_and_certificates_are_replaced_under_load",
        "test_authorities_near_their_end_are_replaced_under_load",
        "test_authorities_that_expired_while_nobody_looked_are_replaced_at_once",
        "test_an_authority_of_the_users_takes_the_place_of_the_operators_under_load",
        # of each of these, another of its kind is always tried
        "test_through_the_proxy_nothing_of_it_changes_whatever_the_members_do",
        "test_up_down_and_up_at_once_and_down_at_last[Retain]",
        "test_a_change_of_mind_while_learners_join",
        "test_an_operator_killed_while_members_leave[Retain]",
        "test_one_volume_of_another_cluster_among_the_kept_ones_is_not_served",
        "test_an_operator_that_comes_only_later_finds_the_cluster_and_makes_it",
        "test_older_versions[3.5.35]",
        "test_two_clusters_side_by_side_share_nothing",
        "test_one_damaged_member_of_three_is_replaced[corrupt-lives]",
        "test_one_damaged_member_of_three_is_replaced[emptied-is killed]",
        "test_one_damaged_member_of_three_is_replaced[corrupt-is killed]",
        "test_a_member_whose_node_object_is_deleted_is_replaced_at_once[lives]",
        "test_a_cluster_that_is_created_while_the_leader_goes_comes_up[orderly stop]",
        "test_the_same_etcd_comes_out_of[one pod killed]",
        "test_the_same_etcd_comes_out_of[status deleted]",
        "test_the_same_etcd_comes_out_of[StatefulSet deleted, pods kept]",
        "test_the_same_etcd_comes_out_of[StatefulSet scaled to 0]",
        "test_the_same_etcd_comes_out_of[StatefulSet scaled to 5]",
        "test_the_same_etcd_comes_out_of[operator killed]",
        "test_the_killed_leader_is_told_and_who_leads_instead",
        "test_every_etcd_hanging_is_told_as_unknown_or_lost_not_as_available",
        # alone with their promise, which the model and integration tests prove without a cluster where they can
        "test_an_image_that_does_not_exist_stops_at_the_first_member",
        "test_going_back_half_way_through_an_upgrade",
        "test_going_back_after_an_upgrade_takes_etcds_own_downgrade",
        "test_somebody_elses_edit_is_undone_and_a_quarrel_is_told",
        "test_api_servers_that_use_every_member_do_without_any_of_them",
        "test_members_that_come_back_are_new_ones_over_old_volumes_or_new",
        "test_the_deletion_policy_decides_at_last_whether_the_volumes_go",
        "test_an_entry_that_goes_and_an_etcd_that_goes_take_their_secrets_along",
        "test_an_etcd_that_goes_with_its_namespace_takes_copies_along",
        "test_more_members_than_nodes_share_and_it_is_told",
        "test_an_image_from_a_mirror",
        "test_a_namespaced_install_serves_its_namespace_with_rights_in_it_alone",
        "test_an_operator_serves_each_further_namespace_that_lets_it_in",
        "test_a_member_in_memory_is_replaced_when_its_pod_goes[False]",
        "test_old_data_stays_until_the_user_wants_it_deleted",
        "test_all_members_emptied_while_the_operator_is_away",
        "test_a_partitioned_node_runs_on_reaches_nobody_and_comes_back",
        "test_a_stopped_node_is_gone_at_once_and_its_volumes_outlive_it",
        "test_up_after_a_crash_of_everything_repairs_and_keeps_the_data",
        "test_down_leaves_nothing_behind",
        "test_clusters_that_crash_do_not_keep_another_from_coming_up",
        "test_every_node_is_drained_in_turn_under_load",
        "test_clients_behind_the_proxies_hardly_notice_that_members_restart",
        "test_a_thousand_idle_watches_on_a_proxy_that_is_killed_are_opened_once_more",
        "test_proxies_that_cannot_start_are_told_and_cost_nobody_anything",
        "test_a_stopped_node_is_told_and_its_return",
        "test_a_node_that_is_cut_off_is_told_and_its_return",
    }
)
