"""Refusals that protect an API server's data or another tenant, and that another rule usually gets to first."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, ApiServerBinding
from etcd_operator.api.cluster.access import PrefixOwner
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.binding.plan import kubeadm, rules, served_data, stray_writes
from etcd_operator.controllers.binding.plan.configuration import plan_configuration
from etcd_operator.controllers.binding.plan.control_plane import check_node_conflict
from etcd_operator.controllers.binding.plan.deletion import revert_arguments, withdraw_agents
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch
from etcd_operator.controllers.binding.plan.migration import MigrationPlan, has_opened, plan_migration
from etcd_operator.controllers.binding.plan.secret_copy import sync_secret_copy
from etcd_operator.controllers.binding.plan.steps import BindingPlan, DeleteAgent, StartAgent
from etcd_operator.controllers.binding.resources import AGENT_FENCE_ANNOTATION, agent_name
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import BOUND_BY, CA_DIGEST_ANNOTATION, ORIGINAL
from etcd_operator.controllers.binding.state.destinations import backend_address, service_names
from etcd_operator.controllers.binding.state.instances import describe_instance
from etcd_operator.controllers.binding.state.observation import (
    ControlPlaneNode,
    Observation,
    RecentDrift,
    TemplateRevision,
)
from etcd_operator.controllers.binding.state.storage_location import is_own_etcd
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.prefixes import belongs_to_others
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, Heartbeat, Result
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import ACKNOWLEDGE_STRAY_WRITES, BINDING_FINALIZER, CLUSTER_ID, Manifest
from etcd_operator.core.kube.views import KubeObject, Pod, Secret
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Apply
from support.merge_patch import merged
from unit.controllers.binding import kubeadm_nodes as nodes
from unit.controllers.binding import renewal
from unit.controllers.binding.builders import (
    AT,
    FOREIGN,
    HOST,
    binding,
    competing_binding,
    configured_workload,
    content,
    desired_config,
    make_observation,
    pod,
    reason,
    with_reservation,
    workload,
)
from unit.controllers.binding.migration_world import CHECK, STANDBY

GUEST = binding(namespace="guest", clusterRef={"name": "a", "namespace": "ns"})
CONFIGURED = merged(configured_workload(make_observation()), {"metadata": {"uid": "u-api"}})
UNREACHABLE = Problem(reason=Reason.API_SERVER_UNREACHABLE, message="Timeout.", transient=True)
OF_ANOTHER_BINDING = {"annotations": {AGENT_BINDING_ANNOTATION: "ns/other/uid"}}
DELETED = {"deletionTimestamp": AT.isoformat()}


def with_binding(observed: Observation, **patch: Any) -> Observation:
    raw = merged(observed.raw, patch)
    return replace(observed, binding=ApiServerBinding.model_validate(raw), raw=raw)


def with_cluster(observed: Observation, **patch: Any) -> Observation:
    assert observed.cluster
    return replace(observed, cluster=EtcdCluster.model_validate(merged(as_json(observed.cluster), patch)))


def with_agent(node: ControlPlaneNode, **patch: Any) -> ControlPlaneNode:
    assert node.agent
    return replace(node, agent=Pod(merged(node.agent.raw, patch)))


def with_flags(node: ControlPlaneNode, flags: dict[str, str]) -> ControlPlaneNode:
    words = (f"--{name}={value}" for name, value in (node.flags | flags).items())
    return replace(node, api_server=nodes.static_pod(*words, annotations=dict(node.annotations)))


def configure(observed: Observation) -> BindingPlan:
    plan = plan_configuration(observed, desired_config(observed))
    assert isinstance(plan, BindingPlan)
    return plan


# Tenants


SHARING = competing_binding("/registry", holds_prefix=True, allowSharedPrefix=True)


@pytest.mark.parametrize(
    ("shares", "other"),
    [
        (False, {}),
        (True, {"shares_prefix": False}),
        (True, {"namespace": "other"}),
        (True, {"prefix": "/registry/inner"}),
    ],
)
def test_prefix_is_shared_only_by_agreement_within_a_namespace(shares: bool, other: dict[str, Any]) -> None:
    assert reason(make_observation(binding=binding(allowSharedPrefix=True), other_bindings=(SHARING,))) == ""
    observed = make_observation(binding=binding(allowSharedPrefix=shares), other_bindings=(replace(SHARING, **other),))
    assert rules.is_access_refused(observed, desired_config(observed))


@pytest.mark.parametrize(("has_reservation", "expected"), [(True, ""), (False, "PrefixConflict")])
def test_older_binding_is_passed_only_to_join_a_reserved_prefix(has_reservation: bool, expected: str) -> None:
    others = (competing_binding("/registry", "a-older"), replace(SHARING, has_reservation=has_reservation))
    assert reason(make_observation(binding=binding(allowSharedPrefix=True), other_bindings=others)) == expected


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        ({}, "PrefixConflict"),
        ({"shares_prefix": False, "is_running": True}, "PrefixConflict"),
        ({"has_reservation": False}, ""),
        ({"namespace": "other"}, ""),
        ({"cluster": ("ns", "other")}, ""),
    ],
)
def test_running_binding_reports_sharing_that_it_has_not_accepted(other: dict[str, Any], expected: str) -> None:
    assert reason(make_observation(workload=CONFIGURED, other_bindings=(replace(SHARING, **other),))) == expected


@pytest.mark.parametrize(("namespace", "expected"), [("other", ""), ("ns", "BindingsUnreadable")])
def test_running_binding_needs_to_read_the_bindings_of_its_namespace(namespace: str, expected: str) -> None:
    assert reason(make_observation(workload=CONFIGURED, unreadable_namespaces=frozenset({namespace}))) == expected


def test_manual_binding_keeps_its_reserved_prefix() -> None:
    manual, others = binding(target={"manual": {}}), (competing_binding("/registry"),)
    assert reason(make_observation(binding=manual, workload=None, other_bindings=others)) == "PrefixConflict"
    assert reason(make_observation(binding=with_reservation(manual), workload=None, other_bindings=others)) == ""


@pytest.mark.parametrize(("prefix", "is_refused"), [("/ours/", False), ("/free/", False), ("/theirs/", True)])
def test_owning_one_prefix_grants_no_other(prefix: str, is_refused: bool) -> None:
    owners = [PrefixOwner(namespace="ns", prefix="/ours/"), PrefixOwner(namespace="other", prefix="/theirs/")]
    assert belongs_to_others(owners, "ns", prefix) == is_refused


def test_confined_binding_waits_for_its_own_user() -> None:
    observed = with_cluster(make_observation(), spec={"accessControl": {"enabled": True}})
    assert not rules.is_access_refused(observed, None)
    assert rules.is_access_refused(replace(observed, client_secret_data={}), None)


def test_secret_of_something_else_is_not_overwritten() -> None:
    observed = make_observation(binding=GUEST)
    assert isinstance(sync_secret_copy(observed, desired_config(observed)), Apply)
    observed = replace(observed, secret_copy=Secret({"metadata": {"name": "b-etcd-client"}}))
    assert isinstance(sync_secret_copy(observed, desired_config(observed)), Problem)


def test_tenant_is_marked_before_its_data_is_recorded() -> None:
    own = served_data.update_records(make_observation(), is_switching=True)
    guest = served_data.update_records(make_observation(binding=GUEST), is_switching=True)
    assert [type(step) for step in own] == [Apply]
    assert guest[0].action() == "create ConfigMap etcd-tenant.ns.a.guest"


@pytest.mark.parametrize(
    "patch",
    [
        {"spec": {"hostNetwork": True}},
        {"spec": {"hostname": "other"}},
        {"metadata": DELETED},
        {"status": {"phase": "Succeeded"}},
        {"status": {"podIP": None}},
        {"status": {"conditions": []}},
    ],
)
def test_operator_connects_only_to_an_address_that_the_pod_owns(patch: Manifest) -> None:
    service = KubeObject({"metadata": {"name": "old"}, "spec": {"clusterIP": "None"}})
    raw = merged(pod("p", workload()), {"spec": {"hostname": "p", "subdomain": "old"}, "status": {"phase": "Running"}})
    assert backend_address(service, [Pod(raw)], "p", 2379) == "192.0.2.1:2379"
    assert backend_address(service, [Pod(merged(raw, patch))], "p", 2379) is None


def test_host_name_cannot_inject_a_request_path() -> None:
    assert service_names("old", "ns", "cluster.local")
    assert not service_names("old/proxy", "ns", "cluster.local")


@pytest.mark.parametrize("words", [["-v"] * arguments.MAX_ARGUMENTS, ["v" * arguments.MAX_ARGUMENT_CHARS]])
def test_oversized_arguments_are_not_parsed(words: list[str]) -> None:
    assert arguments.flags({"args": words}) == {}
    with pytest.raises(arguments.UnreadableArgumentsError, match="has more than"):
        arguments.flags({"args": [*words, "-v"]})


# Hosted and manual targets


def test_arguments_are_not_published_for_an_unreachable_etcd() -> None:
    observed = make_observation(binding=binding(target={"manual": {}}), workload=None, probe_errors={HOST: ""})
    assert configure(observed).problem is None
    assert configure(replace(observed, probe_errors={HOST: "Timeout"})).problem


def test_cluster_that_has_not_bootstrapped_is_neither_used_nor_recorded() -> None:
    assert client_config.desired_client_config(make_observation())
    observed = with_cluster(make_observation(), status={"bootstrap": None})
    assert client_config.desired_client_config(observed) is None
    assert served_data.update_records(observed, is_switching=True) == ()


def test_switch_needs_every_endpoint_and_both_sides_of_the_comparison() -> None:
    observed = make_observation(workload=workload(FOREIGN, replicas=0))
    equal = Comparison(servers="old", before=content("same"), target=content("same"))
    assert rules.find_etcd_problem(observed, {HOST: ""}, equal) is None
    assert rules.find_etcd_problem(observed, {HOST: "Timeout", "https://192.0.2.1:2379": ""}, equal)
    assert rules.find_etcd_problem(observed, {HOST: ""}, replace(equal, target=None))
    assert rules.find_etcd_problem(observed, {HOST: ""}, replace(equal, before=None))


def test_short_name_is_another_etcd_outside_the_namespace_of_the_cluster() -> None:
    assert is_own_etcd(make_observation(), ["https://a:2379"])
    assert not is_own_etcd(make_observation(binding=GUEST), ["https://a:2379"])
    assert not is_own_etcd(nodes.observe_nodes(), ["https://a:2379"])


@pytest.mark.parametrize(("cluster_id", "is_restarted"), [("1", True), ("earlier", False)])
def test_api_server_is_not_restarted_onto_data_that_nobody_accepted(cluster_id: str, is_restarted: bool) -> None:
    observed = make_observation(workload=CONFIGURED, pods=[merged(pod("p", CONFIGURED), {"metadata": {"uid": "u"}})])
    record = ServedData(api_server=ApiServer.of(observed.raw), cluster_id=cluster_id, stale_pods=frozenset({"u"}))
    assert bool(served_data.restart_patch(replace(observed, data_record=record))) == is_restarted


@pytest.mark.parametrize(
    "patch",
    [
        {"metadata": {"annotations": {CA_DIGEST_ANNOTATION: "old"}}},
        {"metadata": {"annotations": {CLUSTER_ID: "old"}}},
        {"spec": pod("p", workload(FOREIGN))["spec"]},
    ],
)
def test_outdated_pod_is_not_reported_as_bound(patch: Manifest) -> None:
    observed, raw = make_observation(workload=CONFIGURED), pod("p", CONFIGURED)
    assert describe_instance(observed, Pod(raw), desired_config(observed)).bound
    assert not describe_instance(observed, Pod(merged(raw, patch)), desired_config(observed)).bound


def test_sidecar_and_its_volume_are_left_alone() -> None:
    raw, sidecar, volume = workload(), {"name": "sidecar"}, {"name": "audit", "emptyDir": {}}
    raw["spec"]["template"]["spec"]["containers"].append(sidecar)
    raw["spec"]["template"]["spec"]["volumes"] = [volume]
    spec = configured_workload(make_observation(workload=raw))["spec"]["template"]["spec"]
    assert (spec["containers"][1], spec["volumes"][0]) == (sidecar, volume)


def test_edited_annotation_cannot_revert_to_other_flags() -> None:
    assert client_config.parse_original_flags('{"etcd-servers": "old"}') == {"etcd-servers": "old"}
    with pytest.raises(ValueError, match="not an etcd flag"):
        client_config.parse_original_flags('{"authorization-mode": "AlwaysAllow"}')


@pytest.mark.parametrize(
    "status", [{}, {"conditions": [], "containerStatuses": [{"name": "kube-apiserver", "ready": True}]}]
)
def test_api_server_that_is_ready_without_etcd_flags_is_not_new(status: Manifest) -> None:
    raw = workload()
    raw["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = {}
    assert reason(make_observation(pods=[pod("p", raw, ready=False)])) == ""
    assert reason(make_observation(pods=[merged(pod("p", raw), {"status": status})])) == "CurrentEtcdUnknown"


# Stray writes


STRAY_POD = merged(pod("p", workload(FOREIGN)), {"metadata": {"uid": "u", "creationTimestamp": AT.isoformat()}})
INCIDENT = {"id": "one", "locations": ["old"], "source": "pod p", "newestPodCreatedAt": AT.isoformat()}


def tracked(**changes: Any) -> Observation:
    """Build a bound API server whose workload has been checked up to its revision 5."""
    record = KubeObject({"metadata": {"resourceVersion": "1"}, "data": {"checkedRevision": "5"}})
    return make_observation(**{"workload": CONFIGURED, "record_config_map": record, **changes})


@pytest.mark.parametrize(
    "changes", [{"pods": [STRAY_POD]}, {"workload": workload(FOREIGN)}, {"unreachable": UNREACHABLE}, {"cluster": None}]
)
def test_acknowledged_incident_remains_while_writes_may_still_stray(changes: dict[str, Any]) -> None:
    patch = {"metadata": {"annotations": {ACKNOWLEDGE_STRAY_WRITES: "one"}}, "status": {"strayWrites": INCIDENT}}
    assert stray_writes.plan_record(with_binding(tracked(), **patch)).incident is None
    assert stray_writes.plan_record(with_binding(tracked(**changes), **patch)).incident


@pytest.mark.parametrize(("number", "is_reported"), [(5, False), (6, True), (1, True)])
def test_stray_revision_is_reported_even_in_a_recreated_workload(number: int, is_reported: bool) -> None:
    revision = TemplateRevision(number=number, other_location="old", is_watched=False)
    assert bool(stray_writes.plan_record(tracked(revisions=(revision,))).incident) == is_reported


@pytest.mark.parametrize("is_ready", [False, True])
def test_ready_api_server_in_an_unready_pod_may_have_written(is_ready: bool) -> None:
    status = {"conditions": [], "containerStatuses": [{"name": "kube-apiserver", "ready": is_ready}]}
    assert bool(stray_writes.plan_record(tracked(pods=[merged(STRAY_POD, {"status": status})])).incident) == is_ready


def test_refused_binding_does_not_write_the_record_of_another() -> None:
    record = stray_writes.StrayRecord(incident=None, checked_revision=6)
    contested = tracked(other_bindings=(competing_binding("/registry", target={"deployment": {"name": "api"}}),))
    assert stray_writes.record_patch(tracked(), record, is_blocked=True)
    assert stray_writes.record_patch(contested, record, is_blocked=False)
    assert stray_writes.record_patch(contested, record, is_blocked=True) is None


def test_prefix_stays_reserved_while_the_api_server_strays() -> None:
    observed = tracked(workload=workload(FOREIGN), binding=with_reservation(binding()))
    assert not rules.holds_reservation(observed)
    assert rules.holds_reservation(with_binding(observed, status={"strayWrites": INCIDENT}))


@pytest.mark.parametrize(("acknowledged", "is_kept"), [("one", False), ("another", True)])
def test_new_stray_pod_does_not_hide_unacknowledged_writes(acknowledged: str, is_kept: bool) -> None:
    patch = {
        "metadata": {"annotations": {ACKNOWLEDGE_STRAY_WRITES: acknowledged}},
        "status": {"strayWrites": {**INCIDENT, "newestPodCreatedAt": None}},
    }
    incident = stray_writes.plan_record(with_binding(tracked(pods=[STRAY_POD]), **patch)).incident
    assert incident
    assert ("old" in incident.locations) == is_kept


def test_pods_are_not_judged_while_the_addresses_of_the_cluster_are_unknown() -> None:
    observed = tracked(pods=[STRAY_POD])
    assert stray_writes.plan_record(observed).incident
    assert not stray_writes.plan_record(with_cluster(observed, status={"endpoints": None})).incident


# kubeadm targets


@pytest.mark.parametrize("status", [{"targetUID": None}, {"arguments": []}])
def test_no_agent_starts_before_the_reservation_is_published(status: Manifest) -> None:
    observed = nodes.with_status(nodes.observe_nodes(nodes.node("n1")))
    assert configure(observed).steps
    assert not configure(with_binding(observed, status=status)).steps
    assert migrate(standby(nodes.node("n1"))).steps
    assert not migrate(with_binding(standby(nodes.node("n1")), status=status)).steps


def test_api_server_is_not_restarted_in_a_contest_with_another_writer() -> None:
    observed = nodes.with_status(nodes.observe_nodes(nodes.node("n1")))
    assert configure(replace(observed, drift=RecentDrift(contenders={"n2": "a process"}))).steps
    assert not configure(replace(observed, drift=RecentDrift(contenders={"n1": "a process"}))).steps


@pytest.mark.parametrize("key", [BOUND_BY, AGENT_BINDING_ANNOTATION])
def test_node_of_another_binding_is_neither_configured_nor_renewed(key: str) -> None:
    other = competing_binding("/other", target={"kubeadm": {"kubeconfigRef": {"name": "another"}}})
    annotations = {key: other.identity}
    node = with_agent(nodes.configured_node("n2"), metadata={"annotations": annotations})
    observed = renewal.observe(
        renewal.without_agent("n1"), replace(node, api_server=nodes.static_pod(*nodes.LOCAL, annotations=annotations))
    )
    assert check_node_conflict(observed, None) is None
    assert renewal.renewal_steps(observed)
    contested = replace(observed, other_bindings=(other,))
    assert reason(contested) == "TargetConflict"
    assert not renewal.renewal_steps(contested)


@pytest.mark.parametrize(
    "flags",
    [
        {"etcd-servers": "https://old:2379"},
        {"etcd-servers": ""},
        {"etcd-prefix": "/other"},
        {"etcd-keyfile": "/own.key"},
    ],
)
def test_certificate_is_not_sent_to_a_node_with_other_flags(flags: dict[str, str]) -> None:
    node = renewal.without_agent("n1")
    assert renewal.renewal_steps(renewal.observe(with_flags(node, {})))
    assert not renewal.renewal_steps(renewal.observe(with_flags(node, flags)))


def test_certificate_is_not_sent_for_a_binding_that_was_never_accepted() -> None:
    observed = renewal.observe(renewal.without_agent("n1"))
    assert renewal.renewal_steps(observed)
    assert not renewal.renewal_steps(with_binding(observed, status={"clusterID": None}))


def test_renewal_waits_for_a_running_agent_and_never_interrupts_it() -> None:
    stuck = with_agent(nodes.configured_node("n1"), status={"phase": "Running", "containerStatuses": []})
    running = with_agent(stuck, metadata={"creationTimestamp": AT.isoformat()})
    assert [type(step) for step in renewal.renewal_steps(renewal.observe(stuck, renewal.without_agent("n2")))] == [
        StartAgent
    ]
    assert not renewal.renewal_steps(renewal.observe(running, renewal.without_agent("n2")))


def first_node(result: Result | None = None) -> ControlPlaneNode:
    """Build a node whose API server is unchanged, and whose agent has just ended with the result or still runs."""
    observed = nodes.observe_nodes(nodes.node("n1"))
    return nodes.node("n1", agent=nodes.agent(nodes.expect_start_agent(observed), observed, result, ago=1))


def test_started_agent_is_not_deleted_when_another_node_fails() -> None:
    running, down = first_node(), nodes.node("n2", ready=False)
    pending = with_agent(running, status={"phase": "Pending"})
    assert isinstance(nodes.next_step(nodes.observe_nodes(pending, down)), DeleteAgent)
    assert isinstance(nodes.next_step(nodes.observe_nodes(running, down)), BindingPlan)


@pytest.mark.parametrize(("state", "expected"), [({}, DeleteAgent), ({"running": {}}, BindingPlan)])
def test_running_agent_is_not_replaced_because_its_sidecar_is_stuck(state: Manifest, expected: type) -> None:
    statuses = [{"name": "agent", "state": state}, {"name": "mesh", "state": {"waiting": {"reason": "ErrImagePull"}}}]
    node = with_agent(first_node(), status={"containerStatuses": statuses})
    assert isinstance(nodes.next_step(nodes.observe_nodes(node, agent_image="operator:2")), expected)


@pytest.mark.parametrize(
    ("cause", "expected"), [(Reason.DIFFERENT_DATA, DeleteAgent), (Reason.CLUSTER_ID_MISMATCH, Problem)]
)
def test_allowing_different_data_dismisses_no_other_refusal(cause: Reason, expected: type) -> None:
    observed = nodes.observe_nodes(first_node(Result(result="Refused", reason=cause)))
    assert isinstance(nodes.next_step(with_binding(observed, spec={"allowDifferentData": True})), expected)


def test_revert_leaves_what_the_binding_did_not_configure() -> None:
    node = nodes.configured_node("n1")
    node = replace(node, api_server=nodes.without_annotations(node.api_server))
    assert isinstance(kubeadm.plan_revert_step(nodes.observe_nodes(node)), DeleteAgent)
    assert kubeadm.plan_revert_step(nodes.observe_nodes(with_agent(node, metadata=OF_ANOTHER_BINDING))) is None


def test_revert_waits_for_an_unreachable_control_plane() -> None:
    assert revert_arguments(nodes.observe_nodes()).requeue_after is None
    assert revert_arguments(nodes.observe_nodes(control_plane=None, unreachable=UNREACHABLE)).requeue_after


@pytest.mark.parametrize(("owner", "is_kept"), [("ns/b/b", True), ("ns/b/earlier", False)])
def test_original_etcd_of_an_earlier_binding_is_not_inherited(owner: str, is_kept: bool) -> None:
    annotations = {BOUND_BY: owner, ORIGINAL: json.dumps({"etcd-servers": "abandoned"})}
    observed = nodes.observe_nodes(nodes.node("n1", nodes.static_pod(*nodes.LOCAL, annotations=annotations)))
    config_map = merged(nodes.config_map(nodes.V1BETA4), {"metadata": {"annotations": annotations}})
    assert ("abandoned" in str(nodes.expect_start_agent(observed).task.annotations)) == is_kept
    assert (
        "abandoned" in str(kubeadm_config_patch(config_map, desired_config(observed), observed.identity))
    ) == is_kept


def test_no_agent_starts_with_invalid_settings() -> None:
    spec = {"helpers": {"podTemplate": {"spec": {"containers": [{"name": "helper", "command": ["sh"]}]}}}}
    observed = renewal.observe(renewal.without_agent("n1"))
    assert renewal.renewal_steps(observed)
    assert not renewal.renewal_steps(with_binding(observed, spec=spec))
    assert not renewal.renewal_steps(replace(observed, agent_image=""))
    assert migrate(standby(nodes.node("n1"))).steps
    assert not migrate(with_binding(standby(nodes.node("n1")), spec=spec)).steps


def test_renewal_waits_for_the_mirror_pod_to_show_the_last_change() -> None:
    node = nodes.configured_node("n1")
    assert renewal.renewal_steps(renewal.observe(node))
    assert not renewal.renewal_steps(renewal.observe(replace(node, agent=first_node(Result(result="Applied")).agent)))


def test_new_flags_do_not_restart_an_api_server_while_another_is_down() -> None:
    node, down = renewal.without_agent("n1"), replace(nodes.configured_node("n2"), ready=False)
    assert isinstance(nodes.next_step(nodes.observe_nodes(node, down)), StartAgent)
    drifted = with_flags(node, {"etcd-servers": nodes.URLS[0]})
    assert node.api_server
    unowned = replace(
        node, api_server=Pod(merged(node.api_server.raw, {"metadata": {"annotations": {BOUND_BY: None}}}))
    )
    for changed in (drifted, unowned):
        assert isinstance(nodes.next_step(nodes.observe_nodes(changed, down)), BindingPlan)


def test_refused_switch_of_one_node_stops_the_other_agents() -> None:
    refused, other = first_node(Result(result="Refused", reason=Reason.DIFFERENT_DATA)), renewal.without_agent("n2")
    assert isinstance(nodes.next_step(nodes.observe_nodes(nodes.node("n1"), other)), StartAgent)
    assert isinstance(nodes.next_step(nodes.observe_nodes(refused, other)), Problem)


# Migrations


def standby(*control_plane: ControlPlaneNode, instructions: Manifest = STANDBY, **changes: Any) -> Observation:
    metadata = {
        "annotations": {MIGRATION_INSTRUCTIONS: json.dumps(instructions)},
        "finalizers": [BINDING_FINALIZER],
        "creationTimestamp": AT.isoformat(),
    }
    return with_binding(nodes.with_status(nodes.observe_nodes(*control_plane, **changes)), metadata=metadata)


def migrate(observed: Observation) -> MigrationPlan:
    return plan_migration(observed, desired_config(observed), is_overdue=True)


def waiting_node() -> ControlPlaneNode:
    observed = standby(nodes.node("n1"))
    (step,) = migrate(observed).steps
    assert isinstance(step, StartAgent)
    return replace(nodes.node("n1", agent=nodes.agent(step, observed)), heartbeat=Heartbeat(state="Waiting"))


def with_restore(observed: Observation, phase: str, age: timedelta = timedelta()) -> Observation:
    return with_cluster(observed, status={"restore": {"id": "r", "phase": phase, "message": "", "since": AT - age}})


@pytest.mark.parametrize("changes", [{"ready": False}, {"api_server": None}])
def test_no_agent_stands_by_unless_every_node_is_ready(changes: dict[str, Any]) -> None:
    assert len(migrate(standby(nodes.node("n1"), nodes.node("n2"))).steps) == 2
    plan = migrate(standby(nodes.node("n1"), replace(nodes.node("n2"), **changes)))
    assert plan.problem
    assert not plan.steps


@pytest.mark.parametrize("metadata", [DELETED, OF_ANOTHER_BINDING])
def test_deleted_or_foreign_agent_does_not_count_as_waiting(metadata: Manifest) -> None:
    assert migrate(standby(waiting_node())).nodes == {"n1": "Waiting"}
    assert migrate(standby(with_agent(waiting_node(), metadata=metadata))).nodes == {"n1": "Pending"}


def test_migration_does_not_interrupt_an_agent_that_is_changing_a_node() -> None:
    assert migrate(standby(first_node(Result(result="Applied")))).steps
    assert not migrate(standby(first_node())).steps


def test_silent_agent_gets_no_time_to_start_during_the_downtime_or_on_a_failed_node() -> None:
    silent = replace(waiting_node(), heartbeat=None)
    assert migrate(standby(silent)).problem is None
    assert migrate(with_restore(standby(silent), "Starting")).problem
    assert migrate(standby(replace(silent, ready=False))).problem


@pytest.mark.parametrize("changes", [{"ready": False}, {"heartbeat": None}])
def test_outdated_agent_is_kept_on_a_node_that_may_not_see_its_replacement(changes: dict[str, Any]) -> None:
    switched = nodes.configured_node("n2")
    assert migrate(standby(waiting_node(), switched, client_secret_data=renewal.RENEWED)).steps
    assert not migrate(standby(replace(waiting_node(), **changes), switched, client_secret_data=renewal.RENEWED)).steps


def test_kubeadm_config_changes_only_after_a_node_has_switched() -> None:
    for node, is_patched in ((waiting_node(), False), (nodes.configured_node("n1"), True)):
        observed = standby(node)
        assert observed.control_plane
        plane = replace(observed.control_plane, configuration=nodes.config_map(nodes.V1BETA4))
        assert bool(migrate(replace(observed, control_plane=plane)).steps) == is_patched


def test_restore_from_before_the_binding_is_not_the_cutover() -> None:
    assert has_opened(with_restore(standby(), "Completed"))
    assert not has_opened(with_restore(standby(), "Completed", age=timedelta(seconds=1)))


@pytest.mark.parametrize("metadata", [OF_ANOTHER_BINDING, {"annotations": {AGENT_FENCE_ANNOTATION: None}}])
def test_only_the_agents_of_the_migration_are_withdrawn(metadata: Manifest) -> None:
    secrets = (agent_name("n1"),)
    assert len(withdraw_agents(standby(waiting_node(), secrets=secrets)).steps) == 2
    assert not withdraw_agents(standby(with_agent(waiting_node(), metadata=metadata), secrets=secrets)).steps


def test_agents_are_not_withdrawn_during_a_restore_or_from_another_cluster() -> None:
    observed = standby(waiting_node(), instructions=CHECK)
    for plan in (withdraw_agents, migrate):
        assert plan(observed).steps
        assert not plan(with_restore(observed, "Starting")).steps
        assert not plan(with_binding(observed, status={"targetUID": "another"})).steps
        assert not plan(with_binding(observed, metadata={"finalizers": []})).steps


def test_withdrawal_waits_for_an_unreachable_control_plane() -> None:
    assert not withdraw_agents(standby()).waiting
    assert UNREACHABLE.message in withdraw_agents(standby(control_plane=None, unreachable=UNREACHABLE)).waiting


def test_private_key_without_an_agent_is_withdrawn() -> None:
    assert not withdraw_agents(standby(nodes.node("n1"))).steps
    assert withdraw_agents(standby(nodes.node("n1"), secrets=(agent_name("n1"),))).steps
