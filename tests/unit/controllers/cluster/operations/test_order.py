"""Tests for when the planning rules apply, which steps they return, and their order."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    Apply,
    Delete,
    IssueLeaf,
    Plan,
    RecordBootstrap,
)
from etcd_operator.controllers.cluster.operations.order import RULES, Rule, Trait
from etcd_operator.controllers.cluster.resources.secrets import client_leaf, server_leaf
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.kube.names import Manifest, selector_labels
from support.builders import (
    BOOTSTRAP_TIME,
    NOW,
    TLS_OFF,
    annotated,
    answer,
    claim,
    down,
    edited,
    leaderless,
    leaf_secret,
    make_applied,
    make_ca_secret,
    member_list,
    no_response,
    observation,
    terminated,
    uninitialized,
    with_answer,
    with_object,
    with_pod,
    with_record,
    with_spec,
    without,
    without_status,
)
from support.plans import plan_for
from support.records import record_fields
from unit.controllers.cluster.operations.builders import with_old_client_ca

BOOTSTRAPPING_CLUSTER = make_applied(cluster_id=None)


def applied_objects(plan: Plan) -> list[str]:
    return [
        f"{step.manifest['kind']} {step.manifest['metadata']['name']}" for step in plan.steps if isinstance(step, Apply)
    ]


def deleted_objects(made: Plan) -> list[str]:
    return [f"{step.kind} {step.name}" for step in made.steps if isinstance(step, Delete)]


def annotated_by(plan: Plan) -> list[str]:
    return [step.name for step in plan.steps if isinstance(step, Annotate)]


def owned_by(uid: str) -> Any:
    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["ownerReferences"] = [{"kind": "EtcdCluster", "name": "a", "uid": uid}]

    return edit


@pytest.mark.parametrize("members", [1, 3, 5, 7])
@pytest.mark.parametrize("tls", [{}, TLS_OFF])
def test_healthy_cluster_is_in_steady_state(members: int, tls: dict[str, Any]) -> None:
    assert plan_for(observation(members=members, tls=tls)) == Plan(rule="steady_state")


def describe_rule(rule: Rule) -> str:
    traits = [str(trait.name) for trait in rule.traits]
    blocks = sorted(f"blocks:{entry.name if isinstance(entry, Trait) else entry.__name__}" for entry in rule.blocks)
    return " ".join([rule.name, *traits, *blocks])


def test_rule_order_is_pinned() -> None:
    """The order, traits and blocks are safety properties. Read the comments in `order.py` before you change them."""
    expected = Path(__file__).with_name("rule_order.txt").read_text().splitlines()
    assert [describe_rule(rule) for rule in RULES] == expected


def test_rules_are_unique() -> None:
    assert len({rule.name for rule in RULES}) == len(RULES)


# --- blocking rules ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "observed", [uninitialized(paused=True), with_spec(without(observation(), "services"), paused=True)]
)
def test_paused_means_nothing_is_changed(observed: Observation) -> None:
    plan = plan_for(observed)
    assert (plan.rule, plan.steps) == ("wait_when_paused", ())


@pytest.mark.parametrize(
    ("kind", "name"),
    [("stateful_sets", "a"), ("config_maps", "a-config"), ("secrets", "a-client"), ("claims", "data-a-1")],
)
def test_objects_of_deleted_cluster_with_same_name_block_plan(kind: str, name: str) -> None:
    plan = plan_for(edited(observation(), kind, name, owned_by("uid-of-the-dead")))
    assert (plan.rule, plan.steps) == ("wait_for_leftovers", ())
    assert name in plan.waiting


def test_terminating_stateful_set_blocks_plan() -> None:
    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["deletionTimestamp"] = BOOTSTRAP_TIME

    assert plan_for(edited(observation(), "stateful_sets", "a", edit)).rule == "wait_for_leftovers"


def test_records_that_disagree_stop_everything() -> None:
    plan = plan_for(without(annotated(observation(), "stateful_sets", "a", cluster_id="beef"), "services"))
    assert (plan.rule, plan.steps) == ("halt_on_conflicting_records", ())


def test_invalid_spec_blocks_bootstrap_but_not_drift_correction() -> None:
    bad = {"extra": {"no-such-option": 1}}
    assert plan_for(uninitialized(options=bad)).rule == "wait_for_valid_spec"
    assert plan_for(with_spec(observation(), options=bad)).rule == "steady_state"
    assert plan_for(without(with_spec(observation(), options=bad), "services", "a")).rule == "publish_access"


# --- bootstrap --------------------------------------------------------------------------------------------------------


def test_pod_dependencies_are_created_before_stateful_set() -> None:
    observed = replace(
        uninitialized(), objects=replace(uninitialized().objects, secrets=observation(recorded=False).objects.secrets)
    )
    plan = plan_for(observed)
    assert (plan.rule, applied_objects(plan)) == ("initialize_cluster", ["ConfigMap a-config"])
    assert all(step.absent for step in plan.steps if isinstance(step, Apply))
    plan = plan_for(replace(without(observation(recorded=False), "services", "a-peers"), answers={}))
    assert (plan.rule, applied_objects(plan)) == ("sync_workload", ["Service a-peers"])
    assert all(step.absent for step in plan.steps if isinstance(step, Apply))
    observed = replace(without(observation(recorded=False), "stateful_sets", "a"), answers={})
    assert applied_objects(plan_for(without(observed, "disruption_budgets"))) == ["StatefulSet a"]
    observed = replace(without(observation(recorded=False), "disruption_budgets"), answers={})
    assert applied_objects(plan_for(observed)) == ["PodDisruptionBudget a"]


def test_bootstrap_is_recorded_when_all_have_joined() -> None:
    plan = plan_for(observation(recorded=False))
    assert plan.rule == "record_bootstrap"
    (step,) = plan.steps
    assert isinstance(step, RecordBootstrap)
    assert (step.cluster_id, step.bootstrap_id) == (BOOTSTRAPPING_CLUSTER.initial_cluster_id, "first")
    assert step.recorded_at == "2026-11-21T12:00:00Z"


def with_responses(observed: Observation, **changes: Any) -> Observation:
    """Make all members respond with these overrides."""
    for member in list(observed.answers):
        observed = with_answer(observed, member, answer(BOOTSTRAPPING_CLUSTER, member, **changes))
    return observed


def test_bootstrap_waits_for_unpublished_member() -> None:
    """Initial members have names before they start. The bootstrap guard would lock out a member that never ran."""
    observed = with_responses(
        observation(recorded=False), listed=member_list(BOOTSTRAPPING_CLUSTER, unpublished=["a-2"])
    )
    assert plan_for(observed).rule == "wait_for_bootstrap"


def test_bootstrap_waits_for_confirmed_member_list() -> None:
    observed = observation(recorded=False)
    for member, answered in observed.answers.items():
        observed = with_answer(observed, member, replace(answered, linearizable=False))
    assert plan_for(observed).rule == "wait_for_bootstrap"


def test_bootstrap_is_not_recorded_with_extra_members() -> None:
    observed = with_responses(observation(recorded=False), listed=member_list(make_applied(members=5, cluster_id=None)))
    assert plan_for(observed).rule != "record_bootstrap"


def test_abandoned_bootstrap_is_not_recorded() -> None:
    """Orphaned pods that the new StatefulSet adopted still run the abandoned etcd cluster."""
    observed = with_record(observation(recorded=False), "config_maps", "a-config", bootstrapId="second")
    observed = with_record(observed, "stateful_sets", "a", bootstrapId="second")
    plan = plan_for(observed)
    assert plan.rule == "remove_abandoned_members"
    assert deleted_objects(plan) == ["Pod a-0", "Pod a-1", "Pod a-2"]


def test_stateful_set_of_abandoned_bootstrap_is_deleted() -> None:
    """Its pods may use the new files, but it was built from another spec and cannot be updated to match."""
    observed = with_record(observation(recorded=False), "stateful_sets", "a", bootstrapId="zeroth")
    assert deleted_objects(plan_for(observed)) == ["StatefulSet a"]


def test_spec_change_restarts_incomplete_bootstrap() -> None:
    observed = with_spec(
        with_responses(observation(recorded=False), listed=member_list(BOOTSTRAPPING_CLUSTER, unpublished=["a-2"])),
        members=5,
    )
    plan = plan_for(observed)
    assert plan.rule == "restart_bootstrap_after_change"
    (step,) = plan.steps
    assert isinstance(step, Apply)
    assert record_fields(step.manifest)["bootstrapId"] == "fresh"
    assert len(step.manifest["data"]) == 5
    assert "changed before the bootstrap was complete (spec.members)" in step.reason


def test_a_bootstrap_that_is_complete_is_recorded_even_if_the_spec_changed() -> None:
    assert plan_for(with_spec(observation(recorded=False), members=5)).rule == "record_bootstrap"


def stuck(seconds: float) -> Observation:
    observed = observation(recorded=False)
    started = (NOW - timedelta(seconds=seconds)).isoformat()
    for member, answered in observed.answers.items():
        observed = with_answer(observed, member, replace(leaderless(answered), members=None))
        observed = with_pod(observed, member, state={"running": {"startedAt": started}})
    return observed


@pytest.mark.parametrize(("members", "is_ready", "is_stuck"), [(1, False, True), (1, True, False), (3, False, False)])
def test_silent_bootstrap_restarts_only_if_the_network_cannot_be_the_cause(
    members: int, is_ready: bool, is_stuck: bool
) -> None:
    observed = observation(recorded=False, members=members)
    running = {"running": {"startedAt": (NOW - timedelta(seconds=31)).isoformat()}}
    for member in observed.answers:
        observed = with_pod(with_answer(observed, member, no_response()), member, state=running, ready=is_ready)
    assert (plan_for(observed).rule == "restart_stuck_bootstrap") == is_stuck


def test_leaderless_bootstrap_restarts_after_timeout() -> None:
    assert plan_for(stuck(29)).rule == "wait_for_bootstrap"
    assert plan_for(stuck(31)).rule == "restart_stuck_bootstrap"


@pytest.mark.parametrize(
    ("node_offset_days", "age_seconds", "rule"), [(-3, 5, "wait_for_bootstrap"), (3, 31, "restart_stuck_bootstrap")]
)
def test_bootstrap_timeout_ignores_wrong_node_clocks(node_offset_days: int, age_seconds: int, rule: str) -> None:
    observed, created_at = stuck(0), NOW - timedelta(seconds=age_seconds)
    state = {"running": {"startedAt": (created_at + timedelta(days=node_offset_days)).isoformat()}}
    for member in observed.answers:
        observed = with_pod(observed, member, state=state, created=created_at.isoformat())
    assert plan_for(observed).rule == rule


def test_bootstrap_timeout_counts_from_last_member_start() -> None:
    started = (NOW - timedelta(seconds=5)).isoformat()
    observed = with_pod(stuck(300), "a-1", state={"running": {"startedAt": started}})
    assert plan_for(observed).rule == "wait_for_bootstrap"


def test_bootstrap_does_not_restart_while_a_member_is_down() -> None:
    assert plan_for(with_answer(stuck(300), "a-1", no_response())).rule == "wait_for_bootstrap"
    plan = plan_for(with_answer(without(stuck(300), "pods", "a-1"), "a-1", None))
    assert plan.waiting == "The cluster is bootstrapping. 2 of 3 members respond."


def crashed(observed: Observation, member: str, error: str) -> Observation:
    state = terminated(f'{{"level":"fatal","msg":"m","error":"{error}"}}')
    return with_answer(with_pod(observed, member, state=state, ready=False), member, None)


def test_unusable_directory_restarts_only_unrecorded_bootstrap() -> None:
    words = "member 1 has already been bootstrapped"
    unpublished = with_responses(
        observation(recorded=False), listed=member_list(BOOTSTRAPPING_CLUSTER, unpublished=["a-1"])
    )
    assert plan_for(crashed(unpublished, "a-1", words)).rule == "restart_stuck_bootstrap"
    assert plan_for(crashed(observation(), "a-1", words)).rule != "restart_stuck_bootstrap"


def test_abandoned_bootstrap_is_cleaned_up_without_another_restart() -> None:
    observed = with_record(stuck(300), "config_maps", "a-config", bootstrapId="second")
    plan = plan_for(observed)
    assert plan.rule == "remove_abandoned_members"
    assert deleted_objects(plan) == ["StatefulSet a"]
    first = plan.steps[0]
    assert isinstance(first, Delete)
    assert first.propagation == "Foreground"
    assert first.uid == "uid-StatefulSet-a"


@pytest.mark.parametrize(
    ("fields", "is_deleted"),
    [
        ({}, True),
        ({"storageClassName": None}, False),
        ({"volumeName": "v"}, False),
        ({"dataSource": {"name": "s"}}, False),
    ],
)
def test_claim_that_the_abandoned_stateful_set_recreated_is_deleted(
    fields: dict[str, object], is_deleted: bool
) -> None:
    recreated = claim(BOOTSTRAPPING_CLUSTER, "a-1", phase="Pending")
    recreated["spec"] |= {"storageClassName": "typo", **fields}
    observed = with_object(stuck(1), "claims", recreated)
    observed = replace(observed, objects=replace(observed.objects, stateful_sets={}))
    assert ("PersistentVolumeClaim data-a-1" in deleted_objects(plan_for(observed))) == is_deleted


def test_recorded_cluster_never_bootstraps_again() -> None:
    for observed in (
        with_spec(observation(), members=5),
        with_record(
            annotated(observation(), "config_maps", "a-config", cluster_id=None),
            "config_maps",
            "a-config",
            bootstrapId="second",
        ),
        down(observation(), "a-0", "a-1", "a-2"),
        crashed(crashed(observation(), "a-0", "cannot fetch cluster info from peer urls"), "a-1", "x"),
    ):
        plan = plan_for(observed)
        files = [step.manifest["data"] for step in plan.steps if isinstance(step, Apply) and "data" in step.manifest]
        assert not any('"new"' in text for data in files for text in data.values())
        assert not any(isinstance(step, RecordBootstrap) for step in plan.steps)
        assert deleted_objects(plan) == []


# --- after the bootstrap is recorded ----------------------------------------------------------------------------------


def test_claims_are_annotated_before_bootstrap_guard_is_written() -> None:
    """At first only the status has the record. Claims come next because they outlive all other objects."""
    observed = observation(recorded=False)
    observed = replace(observed, cluster=observation().cluster)
    plan = plan_for(observed)
    assert (plan.rule, annotated_by(plan)) == ("record_volumes", ["data-a-0", "data-a-1", "data-a-2"])
    plan = plan_for(replace(observed, objects=replace(observed.objects, claims=observation().objects.claims)))
    assert applied_objects(plan) == ["ConfigMap a-config"]
    step = plan.steps[0]
    assert isinstance(step, Apply)
    assert all("existing" in text for text in step.manifest["data"].values())


def test_claim_is_annotated_with_member_identity() -> None:
    observed = annotated(observation(), "claims", "data-a-1", cluster_id=None)
    plan = plan_for(observed)
    assert (plan.rule, annotated_by(plan)) == ("record_volumes", ["data-a-1"])
    (step,) = plan.steps
    assert isinstance(step, Annotate)
    assert dict(step.annotations)["externaletcd.io/members"] == "a-0,a-1,a-2"
    assert dict(step.annotations)["externaletcd.io/member-id"] == "11"
    assert step.uid == "uid-PersistentVolumeClaim-data-a-1"


def test_claim_is_annotated_only_after_member_confirms_cluster_id() -> None:
    for unsure in (None, no_response(), answer(make_applied(bootstrap_id=ErrorKind.OTHER), "a-1")):
        observed = annotated(observation(), "claims", "data-a-1", cluster_id=None)
        assert plan_for(with_answer(observed, "a-1", unsure)).rule != "record_volumes"


def test_client_service_requires_a_volume_record() -> None:
    observed = without(observation(), "services", "a")
    plan = plan_for(observed)
    assert (plan.rule, applied_objects(plan)) == ("publish_access", ["Service a"])
    for name in list(observed.objects.claims):
        observed = annotated(observed, "claims", name, cluster_id=None)
    for member in list(observed.answers):
        observed = with_answer(observed, member, no_response())
    assert plan_for(observed).rule == "wait_for_members"


def test_no_client_access_before_bootstrap() -> None:
    observed = without(observation(recorded=False), "pods")
    for member in list(observed.answers):
        observed = with_answer(observed, member, None)
    assert plan_for(observed).waiting == "The cluster is bootstrapping. 0 of 3 members respond."


def test_pods_from_bootstrap_are_refreshed_to_mount_guard() -> None:
    observed = with_pod(observation(), "a-1", annotations={})
    plan = plan_for(observed)
    assert (plan.rule, annotated_by(plan)) == ("refresh_mounted_files", ["a-1"])
    assert plan_for(with_pod(observation(recorded=False), "a-1", annotations={})).rule != "refresh_mounted_files"


# --- drift correction -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "name", "object_"),
    [
        ("config_maps", "a-config", "ConfigMap a-config"),
        ("services", "a-peers", "Service a-peers"),
        ("services", "a", "Service a"),
        ("stateful_sets", "a", "StatefulSet a"),
        ("disruption_budgets", "a", "PodDisruptionBudget a"),
    ],
)
def test_deleted_or_changed_object_is_restored(kind: str, name: str, object_: str) -> None:
    assert applied_objects(plan_for(without(observation(), kind, name))) == [object_]

    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["annotations"]["externaletcd.io/manifest-digest"] = "outdated"

    assert applied_objects(plan_for(edited(observation(), kind, name, edit))) == [object_]


def test_external_scale_is_reverted() -> None:
    def edit(manifest: Manifest) -> None:
        manifest["spec"]["replicas"] = 1

    assert applied_objects(plan_for(edited(observation(), "stateful_sets", "a", edit))) == ["StatefulSet a"]


def test_externally_added_fields_are_kept() -> None:
    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["labels"]["backup"] = "yes"
        manifest["metadata"]["annotations"]["theirs"] = "1"
        manifest["spec"]["internalTrafficPolicy"] = "Cluster"

    assert plan_for(edited(observation(), "services", "a", edit)).rule == "steady_state"


def test_secret_labels_are_restored_without_changing_data() -> None:
    def edit(manifest: Manifest) -> None:
        del manifest["metadata"]["labels"]

    observed = edited(observation(), "secrets", "a-server", edit)
    plan = plan_for(observed)
    assert applied_objects(plan) == ["Secret a-server"]
    assert isinstance(plan.steps[0], Apply)
    assert plan.steps[0].manifest["data"] == observed.objects.secrets["a-server"].raw["data"]


def test_member_is_excluded_from_service_while_foreign() -> None:
    observed = with_answer(observation(), "a-1", answer(make_applied(bootstrap_id="other"), "a-1"))
    plan = plan_for(observed)
    assert plan.rule == "isolate_foreign_members"
    assert [dict(step.labels) for step in plan.steps if isinstance(step, Annotate)] == [
        {"externaletcd.io/serving": "false"}
    ]

    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["labels"]["externaletcd.io/serving"] = "false"

    plan = plan_for(edited(observation(), "pods", "a-1", edit))
    assert [dict(step.labels) for step in plan.steps if isinstance(step, Annotate)] == [
        {"externaletcd.io/serving": "true"}
    ]


def test_members_restart_for_new_ca_only_when_leaderless_and_unready() -> None:
    old = {
        "externaletcd.io/template-hash": make_applied().template_hash,
        "externaletcd.io/peer-ca-digest": "old",
        "externaletcd.io/bootstrap-guard": make_applied().bootstrap_guard_marker("a-0"),
    }
    observed = observation()
    for member in ("a-0", "a-1", "a-2"):
        observed = with_pod(observed, member, annotations=old)
    assert plan_for(observed).rule == "steady_state"
    silent_ = observed
    for member in observed.answers:
        silent_ = with_answer(silent_, member, no_response())
    assert plan_for(silent_).steps == (), "a missing response is inconclusive"
    for member, answered in observed.answers.items():
        observed = with_answer(observed, member, leaderless(answered))
    assert plan_for(observed).steps == (), "an election is inconclusive"
    for member in observed.answers:
        observed = with_pod(observed, member, annotations=old, ready=False)
    plan = plan_for(observed)
    assert plan.rule == "restart_all_after_ca_loss"
    assert deleted_objects(plan) == ["Pod a-0", "Pod a-1", "Pod a-2"]


def test_selector_labels_are_restored_while_scaled_to_zero() -> None:
    observed = with_pod(observation(), "a-1", labels={})
    assert plan_for(observed).rule != "restore_selector_labels"
    (step,) = plan_for(edited(observed, "stateful_sets", "a", lambda live: live["spec"].update(replicas=0))).steps
    assert isinstance(step, Annotate)
    assert (step.name, dict(step.labels)) == ("a-1", selector_labels("a"))


def test_waiting_message_names_unhealthy_member() -> None:
    plan = plan_for(down(observation(), "a-1"))
    assert (plan.rule, plan.steps) == ("wait_for_members", ())
    assert plan.waiting == "Waiting for a-1. Pod a-1 is missing."


def test_losing_the_whole_status_changes_nothing_else() -> None:
    assert plan_for(without_status(observation())).rule == "steady_state"


def test_client_certificate_waits_for_ca() -> None:
    applied = make_applied()
    observed = without(observation(), "secrets", "a-client-ca", "a-client")
    assert not any(isinstance(step, IssueLeaf) for step in plan_for(observed).steps)
    observed = with_object(
        with_object(observed, "secrets", make_ca_secret(applied, "client")), "secrets", _server(applied)
    )
    assert [type(step).__name__ for step in plan_for(observed).steps] == ["IssueLeaf"]
    assert plan_for(with_object(observed, "secrets", leaf_secret(applied, client_leaf(applied)))).rule == "steady_state"


def _server(applied: Any) -> Manifest:
    return leaf_secret(applied, server_leaf(applied))


# --- StatefulSet controller backoff -----------------------------------------------------------------------------------


def missing_for(seconds: float, *, nudged: float | None = None) -> Observation:
    """Build a cluster whose pod a-1 has been missing for `seconds`. The last nudge was `nudged` seconds ago."""
    observed = replace(down(observation(), "a-1"), pods_missing_since=NOW - timedelta(seconds=seconds))
    if nudged is None:
        return observed
    return annotated(observed, "stateful_sets", "a", sync_requested_at=(NOW - timedelta(seconds=nudged)).isoformat())


@pytest.mark.parametrize(
    ("observed", "nudged"),
    [
        pytest.param(missing_for(2), False, id="controller just started"),
        pytest.param(missing_for(3), True, id="pod creation is overdue"),
        pytest.param(missing_for(600, nudged=700), True, id="older nudge is ignored"),
        pytest.param(missing_for(6, nudged=2), False, id="recently nudged"),
        pytest.param(missing_for(50, nudged=15), False, id="later ones wait longer"),
        pytest.param(missing_for(50, nudged=17), True, id="half of the previous duration suffices"),
        pytest.param(missing_for(3600, nudged=60), True, id="a minute is always enough"),
    ],
)
def test_stateful_set_controller_is_nudged_with_backoff(observed: Observation, nudged: bool) -> None:
    plan = plan_for(observed)
    assert annotated_by(plan) == (["a"] if nudged else [])
    assert plan.waiting.startswith("Waiting for a-1. Pod a-1 is missing.")


@pytest.mark.parametrize(
    ("seconds", "nudged", "nudges"),
    [
        (2, None, False),
        (4, None, True),
        (10, 2, False),
        (10, 4, True),
        (100, 20, False),
        (100, 41, True),
        (9000, 61, True),
    ],
)
def test_the_controller_of_missing_pods_is_nudged_less_and_less_often(
    seconds: float, nudged: float | None, nudges: bool
) -> None:
    plan = plan_for(missing_for(seconds, nudged=nudged))
    assert (plan.rule == "retry_pod_creation") is nudges
    assert annotated_by(plan) == (["a"] if nudges else [])
    assert plan.waiting == "Waiting for a-1. Pod a-1 is missing."


def test_no_nudge_when_all_pods_exist() -> None:
    observed = with_answer(missing_for(100), "a-1", no_response())
    observed = with_object(observed, "pods", observation().objects.pods["a-1"].raw)
    assert plan_for(observed).steps == ()


# --- recreated CAs ----------------------------------------------------------------------------------------------------


def test_members_restart_together_if_all_reject_operator() -> None:
    assert deleted_objects(plan_for(with_old_client_ca("a-0", "a-1", "a-2"))) == ["Pod a-0", "Pod a-1", "Pod a-2"]


def test_members_restart_one_at_a_time_if_some_reject_operator() -> None:
    assert deleted_objects(plan_for(with_old_client_ca("a-1", "a-2"))) == ["Pod a-1"]


@pytest.mark.parametrize("other", ["a-0", "a-2"])
def test_ca_restart_waits_for_other_members_to_be_ready(other: str) -> None:
    assert deleted_objects(plan_for(with_pod(with_old_client_ca("a-1", "a-2"), other, ready=False))) == []
    assert (
        deleted_objects(plan_for(with_pod(with_old_client_ca("a-1", "a-2"), other, deletionTimestamp=BOOTSTRAP_TIME)))
        == []
    )


def test_member_with_current_ca_is_not_restarted_for_tls_error() -> None:
    """The member may still serve an old certificate, and a restart would not deliver the new one sooner."""
    assert deleted_objects(plan_for(with_answer(observation(), "a-1", no_response(ErrorKind.TLS)))) == []
