"""Tests for a binding's etcd client configuration, blocking problems, and status."""

import copy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api.binding import ApiServerBinding, ApiServerBindingStatus, BindingInternal
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.binding.plan import rules
from etcd_operator.controllers.binding.plan.field_managers import manager_of_arguments
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import LeaseEvidence, Observation
from etcd_operator.controllers.binding.status import build_status, has_changed
from etcd_operator.core.apiserver.files import FileSource, file_source
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import CLIENT_OF, Manifest
from etcd_operator.core.kube.views import Pod, Workload
from etcd_operator.core.pki.inspection import ca_bundle_digest
from support.merge_patch import merged
from unit.controllers.binding.builders import (
    ACCESS,
    FOREIGN,
    HOST,
    as_raw,
    binding,
    cluster,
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

# etcd client configuration


def test_patch_sets_arguments_and_mounts_secret() -> None:
    before = make_observation()
    after = configured_workload(before)
    container = after["spec"]["template"]["spec"]["containers"][0]
    assert container["args"] == ["--v=2", *desired_config(before).arguments]
    assert container["volumeMounts"] == [
        {"name": client_config.VOLUME, "mountPath": client_config.TLS_MOUNT_PATH, "readOnly": True}
    ]
    assert after["spec"]["template"]["spec"]["volumes"][0]["secret"] == {"secretName": "a-client"}
    assert client_config.workload_patch(make_observation(workload=after), desired_config(before)) is None


def test_server_defaults_cause_no_patch() -> None:
    after = configured_workload(make_observation())
    after["spec"]["template"]["spec"]["volumes"][0]["secret"]["defaultMode"] = 420
    after["spec"]["template"]["spec"]["containers"][0]["volumeMounts"][0]["recursiveReadOnly"] = "Disabled"
    assert client_config.workload_patch(make_observation(workload=after), desired_config(make_observation())) is None


def test_pods_get_network_policy_label() -> None:
    before = workload()
    before["spec"]["template"]["metadata"] = {"labels": {"app": "api"}}
    after = configured_workload(make_observation(workload=before))
    assert after["spec"]["template"]["metadata"]["labels"] == {"app": "api", CLIENT_OF: "a"}
    del after["spec"]["template"]["metadata"]["labels"][CLIENT_OF]
    assert (
        configured_workload(make_observation(workload=after))["spec"]["template"]["metadata"]["labels"][CLIENT_OF]
        == "a"
    )
    cross_namespace = binding(clusterRef={"name": "a", "namespace": "other"})
    assert desired_config(make_observation(binding=cross_namespace)).client_of is None


def test_ca_change_restarts_api_server_but_renewal_does_not() -> None:
    after = configured_workload(make_observation())
    leaf = make_observation(workload=after, client_secret_data={**ACCESS, "tls.crt": b"new", "tls.key": b"new"})
    assert client_config.workload_patch(leaf, desired_config(leaf)) is None
    ca = make_observation(workload=after, client_secret_data={**ACCESS, "ca.crt": b"new"})
    assert configured_workload(ca)["spec"]["template"]["metadata"]["annotations"][client_config.CA_DIGEST_ANNOTATION]


def test_member_stays_listed_during_replacement() -> None:
    listed = [f"https://a-{number}.a-peers.ns.svc.cluster.local:2379" for number in range(3)]
    binding_status = binding(endpoints="Members").status.model_copy(
        update={"arguments": (f"--etcd-servers={','.join(listed)}",)}
    )
    bound_ = binding(endpoints="Members").model_copy(update={"status": binding_status})
    replacing = cluster(2, learners=1)
    assert desired_config(make_observation(binding=bound_, cluster=replacing)).servers == tuple(listed)
    assert len(desired_config(make_observation(binding=binding(endpoints="Members"), cluster=replacing)).servers) == 2
    unknown = replacing.model_copy(update={"status": replacing.status.model_copy(update={"members": ()})})
    assert desired_config(make_observation(binding=bound_, cluster=unknown)).servers == tuple(listed)


def test_member_stays_listed_between_removal_and_rejoin() -> None:
    listed = [f"https://a-{number}.a-peers.ns.svc.cluster.local:2379" for number in range(3)]
    binding_status = binding(endpoints="Members").status.model_copy(
        update={"arguments": (f"--etcd-servers={','.join(listed)}",)}
    )
    bound_ = binding(endpoints="Members").model_copy(update={"status": binding_status})
    removed = cluster(2)  # The spec requests three members.
    assert desired_config(make_observation(binding=bound_, cluster=removed)).servers == tuple(listed)
    smaller = cluster(1)
    scaled = smaller.model_copy(update={"spec": smaller.spec.model_copy(update={"members": 1})})
    assert desired_config(make_observation(binding=bound_, cluster=scaled)).servers == tuple(listed[:1])
    proxied = binding_status.model_copy(update={"arguments": (f"--etcd-servers={HOST}",)})
    moving = bound_.model_copy(update={"status": proxied})
    assert desired_config(make_observation(binding=moving, cluster=removed)).servers == tuple(listed[:2])


def test_workload_is_reconfigured_during_member_replacement() -> None:
    """After drift or the loss of a CA, the binding does not wait for the missing member."""
    bound_ = binding(endpoints="Members")
    after = configured_workload(make_observation(binding=bound_))
    binding_status = bound_.status.model_copy(
        update={"arguments": desired_config(make_observation(binding=bound_)).arguments}
    )
    removed = make_observation(
        binding=bound_.model_copy(update={"status": binding_status}), cluster=cluster(2), workload=after
    )
    assert not rules.needs_comparison(removed)
    first, second, away = desired_config(removed).servers
    for observed in (removed, replace(removed, workload=Workload(workload()))):
        assert rules.find_etcd_problem(observed, {first: "", second: "", away: "refused"}, None) is None
    undone = replace(removed, workload=Workload(workload()))
    for probe_errors in ({first: "", second: "refused", away: ""}, dict.fromkeys((first, second, away), "refused")):
        problem = rules.find_etcd_problem(undone, probe_errors, None)
        assert problem is not None
        assert problem.reason == "EndpointUnreachable"


def test_learners_are_not_listed_as_endpoints() -> None:
    members = make_observation(binding=binding(endpoints="Members"), cluster=cluster(3, learners=2))
    assert len(desired_config(members).servers) == 3


def test_revert_does_not_restore_a_handwritten_override_that_the_binding_removed() -> None:
    before = workload("--etcd-servers=http://127.0.0.1:2379", "--etcd-servers-overrides=/events#http://gone:2379")
    after = configured_workload(make_observation(workload=before))
    patch = client_config.workload_revert_patch(make_observation(workload=after))
    assert patch is not None
    (container,) = merged(after, patch)["spec"]["template"]["spec"]["containers"]
    assert container["args"] == ["--v=2", "--etcd-servers=http://127.0.0.1:2379"]


def test_revert_restores_original_arguments() -> None:
    before = workload("--etcd-servers=http://127.0.0.1:2379", "--etcd-prefix", "/x")
    after = configured_workload(make_observation(workload=before))
    assert client_config.was_applied(make_observation(workload=after), desired_config(make_observation()))
    patch = client_config.workload_revert_patch(make_observation(workload=after))
    assert patch is not None
    again = merged(after, patch)
    old, new = before["spec"]["template"]["spec"], again["spec"]["template"]["spec"]
    assert new["containers"][0]["args"] == old["containers"][0]["args"]
    assert not new.get("volumes")
    assert again["metadata"]["annotations"] == {}


@pytest.mark.parametrize("annotation", ["{", "[]", '{"foo": "x"}'])
def test_unreadable_original_annotation_raises(annotation: str) -> None:
    after = configured_workload(make_observation())
    after["metadata"]["annotations"][client_config.ORIGINAL] = annotation
    with pytest.raises(ValueError):  # noqa: PT011 - any message is acceptable
        client_config.workload_revert_patch(make_observation(workload=after))


def test_only_owning_binding_reverts_workload() -> None:
    assert (
        client_config.workload_revert_patch(
            make_observation(workload=configured_workload(make_observation()), binding=binding(name="another"))
        )
        is None
    )


def recreated_binding(name: str = "b", **spec: Any) -> ApiServerBinding:
    """Build a binding created after `binding()` was deleted without reverting the API server."""
    raw = as_raw(binding(name, **spec))
    return ApiServerBinding.model_validate({**raw, "metadata": {**raw["metadata"], "uid": "later"}})


def test_recreated_binding_ignores_predecessors_original_arguments() -> None:
    first = configured_workload(make_observation(workload=workload("--etcd-servers=https://long-ago:2379")))
    another = recreated_binding(clusterRef={"name": "e2"})
    assert client_config.workload_revert_patch(make_observation(workload=first, binding=another)) is None
    second = configured_workload(make_observation(workload=first, binding=recreated_binding()))
    patch = client_config.workload_revert_patch(make_observation(workload=second, binding=recreated_binding()))
    assert patch is not None
    assert "spec" not in patch


@pytest.mark.parametrize("name", ["b", "renamed"])
def test_revert_restores_previous_bindings_arguments_and_volume(name: str) -> None:
    first = configured_workload(make_observation())
    moved = recreated_binding(name, clusterRef={"name": "e2", "namespace": "elsewhere"}, prefix="/y")
    second = copy.deepcopy(configured_workload(make_observation(workload=first, binding=moved)))
    second["spec"]["template"]["metadata"]["labels"][CLIENT_OF] = "e2"
    assert second["spec"]["template"]["spec"]["volumes"][0]["secret"]["secretName"] == f"{name}-etcd-client"
    patch = client_config.workload_revert_patch(make_observation(workload=second, binding=moved))
    assert patch is not None
    again = merged(second, patch)
    assert again["spec"] == first["spec"]
    assert again["metadata"]["annotations"] == {
        client_config.CONFIG_DIGEST_ANNOTATION: desired_config(make_observation()).digest
    }
    assert reason(make_observation(workload=again)) == ""


def test_binding_adopts_matching_workload_without_rollout() -> None:
    first, renamed = configured_workload(make_observation()), with_reservation(recreated_binding("renamed"))
    second = configured_workload(make_observation(workload=first, binding=renamed))
    assert second["spec"] == first["spec"]
    assert rules.holds_reservation(make_observation(workload=second, binding=renamed))
    assert not rules.holds_reservation(make_observation(workload=second))


def test_original_arguments_are_recorded_once() -> None:
    first = configured_workload(make_observation(workload=workload("--etcd-prefix=/x")))
    second = configured_workload(make_observation(workload=first, binding=binding(prefix="/y")))
    assert (
        second["metadata"]["annotations"][client_config.ORIGINAL]
        == first["metadata"]["annotations"][client_config.ORIGINAL]
    )


@pytest.mark.parametrize(
    ("server", "ours"),
    [
        (HOST, True),
        ("https://a.ns.svc.cluster.local.:2379", True),
        ("https://a-1.a-peers.ns.svc:2379", True),
        ("https://a.other.svc:2379", False),
        ("https://b.ns.svc:2379", False),
        ("http://127.0.0.1:2379", False),
        ("https://a.ns.svc.other.example:2379", False),
        ("https://[::1", False),
    ],
)
def test_cluster_endpoints_are_recognized_by_hostname(server: str, ours: bool) -> None:
    assert client_config.is_cluster_endpoint(server, cluster()) is ours


# Blocking problems


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param({}, "", id="nothing"),
        pytest.param({"cluster": None}, "ClusterNotFound", id="no cluster"),
        pytest.param({"client_secret_data": {}}, "ClusterNotReady", id="no client Secret yet"),
        pytest.param({"workload": None}, "TargetNotFound", id="no workload"),
        pytest.param(
            {"binding": binding(target={"deployment": {"name": "api", "container": "x"}})},
            "TargetNotFound",
            id="no such container",
        ),
        pytest.param({"other_bindings": (competing_binding("/registry"),)}, "PrefixConflict", id="the same prefix"),
        pytest.param({"other_bindings": (competing_binding("/registry/a"),)}, "PrefixConflict", id="nested prefix"),
        pytest.param({"other_bindings": (competing_binding("/registry2"),)}, "", id="sibling prefix"),
        pytest.param(
            {"other_bindings": (competing_binding("/registry", name="z-later"),)}, "", id="older binding wins"
        ),
        pytest.param(
            {"workload": workload("--etcd-servers-overrides=/events#https://x")}, "OverridesSet", id="overrides"
        ),
        pytest.param({"workload": workload("--etcd-servers")}, "ArgumentsUnreadable", id="no value"),
        pytest.param({"pods": (pod("p", workload(), ip="192.0.2.99"),)}, "HostCluster", id="host API server"),
        pytest.param(
            {"binding": binding(clusterRef={"name": "a", "namespace": "elsewhere"}), "cluster": None},
            "NamespaceNotAllowed",
            id="not allowed",
        ),
    ],
)
def test_each_problem_has_expected_reason(changes: dict[str, Any], expected: str) -> None:
    assert reason(make_observation(**changes)) == expected


@pytest.mark.parametrize("missing", ["cluster", "workload"])
def test_missing_object_has_one_minute_grace_period(missing: str) -> None:
    found = make_observation(**{missing: None})
    built = found.binding.metadata.model_copy(update={"creation_timestamp": found.at - timedelta(seconds=50)})
    young = replace(found, binding=found.binding.model_copy(update={"metadata": built}))
    for at, waits in ((young.at, True), (young.at + timedelta(seconds=20), False)):
        problem = rules.find_problem(replace(young, at=at), client_config.desired_client_config(young))
        assert problem is not None
        assert problem.transient is waits


def test_binding_that_uses_prefix_keeps_it() -> None:
    younger_holder, older_holder = (
        competing_binding("/registry", name="z-later", holds_prefix=True),
        competing_binding("/registry", holds_prefix=True),
    )
    assert reason(make_observation(other_bindings=(younger_holder,))) == "PrefixConflict"
    observed = make_observation(binding=with_reservation(binding()))
    assert (
        reason(replace(observed, other_bindings=(younger_holder,))) == "PrefixConflict"
    )  # Both yield, then the older one retries.
    configured = configured_workload(observed)
    assert (
        reason(
            make_observation(binding=with_reservation(binding()), workload=configured, other_bindings=(older_holder,))
        )
        == ""
    )
    assert (
        reason(
            make_observation(
                binding=with_reservation(binding()),
                workload=configured,
                other_bindings=(competing_binding("/registry"),),
            )
        )
        == ""
    )


def test_a_workload_has_one_binding() -> None:
    target = {"deployment": {"name": "api", "container": "another"}}
    twin: dict[str, Any] = {"target": target, "clusterRef": {"name": "other"}}
    older, younger = competing_binding("/x", **twin), competing_binding("/x", name="z-later", **twin)
    assert reason(make_observation(other_bindings=(older,))) == "TargetConflict"
    assert reason(make_observation(other_bindings=(younger,))) == ""
    assert reason(make_observation(workload=configured_workload(make_observation()), other_bindings=(older,))) == ""
    theirs = workload()
    theirs["metadata"]["annotations"] = {client_config.BOUND_BY: "ns/z-later/1"}
    assert reason(make_observation(workload=theirs, other_bindings=(younger,))) == "TargetConflict"
    assert (
        reason(make_observation(other_bindings=(competing_binding("/x", target={"statefulSet": {"name": "api"}}),)))
        == ""
    )


def test_conflicting_volume_is_not_overwritten() -> None:
    own = workload()
    own["spec"]["template"]["spec"]["volumes"] = [{"name": client_config.VOLUME, "emptyDir": {}}]
    assert reason(make_observation(workload=own)) == "NameConflict"
    assert reason(make_observation(workload=configured_workload(make_observation()))) == ""


def test_blocked_binding_publishes_no_arguments() -> None:
    observed = make_observation(cluster=None)
    desired = desired_config(make_observation())
    assert build_status(observed, desired, rules.find_problem(observed, desired)).arguments == ()


def test_manual_bindings_cannot_share_prefix() -> None:
    manual: dict[str, Any] = {"target": {"manual": {}}}
    taken = make_observation(
        binding=binding(**manual), other_bindings=(competing_binding("/registry", **manual),), workload=None
    )
    assert reason(taken) == "PrefixConflict"


def test_host_api_server_is_recognized_by_its_secondary_address() -> None:
    dual_stack = pod("p", workload(), ip="2001:db8::99")
    dual_stack["status"]["podIPs"] = [{"ip": "2001:db8::99"}, {"ip": "192.0.2.99"}]
    assert reason(make_observation(pods=(dual_stack,))) == "HostCluster"


def test_allow_host_cluster_permits_host_api_server() -> None:
    host = {"pods": (pod("p", workload(), ip="192.0.2.99"),)}
    assert reason(make_observation(**host, binding=binding(allowHostCluster=True))) == ""


def test_host_network_requires_opt_in_if_host_addresses_are_unknown() -> None:
    on_nodes = workload()
    on_nodes["spec"]["template"]["spec"]["hostNetwork"] = True
    host_unknown = make_observation(workload=on_nodes, host_addresses=None)
    assert (
        reason(host_unknown)
        == reason(replace(host_unknown, pods=(Pod(pod("p", on_nodes)),), workload=Workload(workload())))
        == "HostCluster"
    )
    assert reason(replace(host_unknown, binding=binding(allowHostCluster=True))) == ""
    assert reason(replace(host_unknown, host_addresses=frozenset({"192.0.2.99"}))) == ""
    assert reason(make_observation(host_addresses=None, pods=(pod("p", workload()),))) == ""


@pytest.mark.parametrize(
    ("arguments", "needed"),
    [
        ((), False),
        ((f"--etcd-servers={HOST}",), False),
        ((f"--etcd-servers={HOST}", "--etcd-prefix=/registry/"), False),
        ((f"--etcd-servers={HOST}", "--etcd-prefix=/other"), True),
        ((f"--etcd-servers={HOST},https://old:2379",), True),
        ((f"--etcd-servers={HOST}", "--etcd-prefix=registry"), False),
        ((FOREIGN,), True),
    ],
)
def test_data_is_compared_if_etcd_or_prefix_differs(arguments: tuple[str, ...], needed: bool) -> None:
    assert rules.needs_comparison(make_observation(workload=workload(*arguments))) is needed


def test_workload_without_etcd_flags_is_refused_while_pods_use_another_etcd() -> None:
    """A user applied the workload without etcd arguments, and the new pods crash."""
    old, crashes = pod("old", workload(FOREIGN)), pod("new", workload())
    assert reason(make_observation(workload=workload(), pods=(crashes, old))) == "CurrentEtcdUnknown"
    assert reason(make_observation(workload=workload(), pods=(crashes,))) == ""
    assert reason(make_observation(workload=workload(), pods=(pod("p", workload(f"--etcd-servers={HOST}")),))) == ""
    assert reason(make_observation(workload=workload(), pods=(old,), binding=binding(allowDifferentData=True))) == ""
    before = binding().model_copy(
        update={"status": ApiServerBindingStatus(internal=BindingInternal(current_etcd="Unknown"))}
    )
    assert reason(make_observation(workload=workload(replicas=0), binding=before)) == "CurrentEtcdUnknown"
    assert reason(make_observation(workload=workload(FOREIGN, replicas=0), binding=before)) == ""


@pytest.mark.parametrize(
    ("changes", "comparison", "expected"),
    [
        ({}, Comparison(servers="x", same_etcd=True), ""),
        ({}, Comparison(servers="x", problem="no answer"), "ComparisonFailed"),
        ({}, Comparison(servers="x", before=content("1"), target=content("2", 0)), "DifferentData"),
        ({}, Comparison(servers="x", before=content("1"), target=content("1")), "WritesNotStopped"),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), target=content("1")),
            "",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), target=content("1", revision=8)),
            "RevisionTooLow",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0), "pods": (pod("p", workload()),)},
            Comparison(servers="x", before=content("1"), target=content("1")),
            "WritesNotStopped",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), target=content("1"), has_concurrent_writes=True),
            "WritesNotStopped",
        ),
        (
            {"binding": binding(allowDifferentData=True)},
            Comparison(servers="x", before=content("1"), target=content("2")),
            "",
        ),
    ],
)
def test_switch_that_could_lose_data_is_refused(changes: dict[str, Any], comparison: Comparison, expected: str) -> None:
    observed = make_observation(**{"workload": workload(FOREIGN), **changes})
    found = rules.find_etcd_problem(observed, {HOST: ""}, comparison)
    assert (found.reason if found else "") == expected


def test_different_data_message_has_both_key_counts() -> None:
    observed = make_observation(workload=workload(FOREIGN))
    comparison = Comparison(servers="https://old:2379", before=content("1"), target=content("2", 0))
    found = rules.find_etcd_problem(observed, {}, comparison)
    assert found is not None
    assert "3 keys at revision 9, and the EtcdCluster has 0 keys at revision 9" in found.message


def test_all_endpoints_must_respond_at_first_and_one_later() -> None:
    probe_errors = {"https://x": "", "https://y": "no answer in time"}
    first = make_observation()
    found = rules.find_etcd_problem(first, probe_errors, None)
    assert found is not None
    assert (found.reason, found.transient) == ("EndpointUnreachable", True)
    later = make_observation(workload=configured_workload(make_observation()))
    assert rules.find_etcd_problem(later, probe_errors, None) is None
    assert rules.find_etcd_problem(later, {"https://x": "no answer"}, None)


# Status


def status_json(observed: Observation) -> dict[str, Any]:
    desired = client_config.desired_client_config(observed)
    return as_json(build_status(observed, desired, rules.find_problem(observed, desired)))


def bound(observed: Observation) -> tuple[str, str, str]:
    fields = status_json(observed)
    condition = next(item for item in fields["conditions"] if item["type"] == "Bound")
    return condition["status"], condition["reason"], fields["readyInstances"]


def test_bound_requires_all_instances_updated_and_ready() -> None:
    after = configured_workload(make_observation())
    both = (pod("p", after), pod("q", after))
    leases = LeaseEvidence(renewed=frozenset("pq"))
    assert bound(make_observation(workload=after, pods=both)) == ("False", "Updating", "0/2")
    assert bound(make_observation(workload=after, pods=both, leases=leases)) == ("True", "Bound", "2/2")
    old = pod("r", workload())
    assert bound(make_observation(workload=after, pods=(*both, old), leases=leases))[:2] == ("False", "Updating")
    assert bound(make_observation(workload=after, pods=(both[0], pod("q", after, ready=False)), leases=leases)) == (
        "False",
        "Updating",
        "1/2",
    )


def test_instance_start_times_are_reported() -> None:
    first, second = pod("p", workload()), pod("q", workload())
    second["status"]["startTime"] = "2026-11-30T08:15:00Z"
    found = {item["name"]: item["since"] for item in status_json(make_observation(pods=(first, second)))["instances"]}
    assert found == {"p": "2026-11-30T00:00:00Z", "q": "2026-11-30T08:15:00Z"}


def test_ca_digest_is_reported_once_all_instances_trust_it() -> None:
    after = configured_workload(make_observation())
    both = (pod("p", after), pod("q", after))
    assert status_json(make_observation(workload=after, pods=both))["internal"]["caBundleDigest"] == ca_bundle_digest(
        ACCESS["ca.crt"]
    )
    assert "caBundleDigest" not in status_json(make_observation(workload=after, pods=both[:1])).get("internal", {})


def test_workload_scaled_to_zero_is_bound() -> None:
    after = configured_workload(make_observation(workload=workload(replicas=0)))
    assert bound(make_observation(workload=after)) == ("True", "Bound", "0/0")


def test_instance_waiting_reason_is_reported() -> None:
    after = configured_workload(make_observation())
    broken = pod("q", after, ready=False)
    waiting = {"reason": "CrashLoopBackOff", "message": "back-off 10s"}
    broken["status"]["containerStatuses"] = [{"state": {"waiting": waiting}}]
    fields = status_json(make_observation(workload=after, pods=(pod("p", after), broken)))
    assert "Pod q is not ready (CrashLoopBackOff: back-off 10s)." in fields["conditions"][0]["message"]


@pytest.mark.parametrize(
    ("target", "policy", "ready", "has_hint"),
    [
        ("statefulSet", "OrderedReady", False, True),
        ("statefulSet", "OrderedReady", True, False),
        ("statefulSet", "Parallel", False, False),
        ("deployment", None, False, False),
    ],
)
def test_stuck_statefulset_pod_gets_deletion_hint(target: str, policy: str | None, ready: bool, has_hint: bool) -> None:
    after = configured_workload(make_observation())
    after["spec"]["podManagementPolicy"] = policy
    old = pod("api-0", workload(), ready=ready)
    fields = status_json(
        make_observation(binding=binding(target={target: {"name": "api"}}), workload=after, pods=(old,))
    )
    assert fields["conditions"][0]["message"].endswith("Delete these outdated pods: api-0.") is has_hint


def test_unchanged_condition_keeps_transition_time() -> None:
    before = status_json(make_observation())
    existing = binding().model_copy(update={"status": type(binding().status).model_validate(before)})
    later = make_observation(binding=existing, at=datetime(2027, 1, 1, tzinfo=UTC))
    assert status_json(later) == before


def test_changing_key_count_causes_no_status_write() -> None:
    observed = make_observation(workload=workload(FOREIGN))
    desired = desired_config(observed)

    def status_for(keys: int) -> ApiServerBindingStatus:
        comparison = Comparison(servers="x", before=content("1", keys), target=content("2", 0))
        problem = rules.find_etcd_problem(observed, {}, comparison)
        return build_status(observed, desired, problem)

    existing = replace(observed, raw={**observed.raw, "status": as_json(status_for(3))})
    assert not has_changed(status_for(4), existing)
    assert has_changed(
        build_status(observed, desired, None),
        existing,
    )


# Helpers


@pytest.mark.parametrize(
    ("path", "source"),
    [
        ("/pki/ca.crt", FileSource(kind="Secret", name="s", key="ca.crt")),
        ("/pki/inner/x", FileSource(kind="ConfigMap", name="c", key="key-of-x")),
        ("/projected/p", FileSource(kind="Secret", name="t", key="p")),
        ("/host/ca.crt", None),
        ("/elsewhere", None),
    ],
)
def test_file_path_resolves_to_volume_source(path: str, source: FileSource | None) -> None:
    mounts = {"s": "/pki", "c": "/pki/inner", "p": "/projected", "h": "/host"}
    spec = {
        "volumes": [
            {"name": "s", "secret": {"secretName": "s"}},
            {"name": "c", "configMap": {"name": "c", "items": [{"key": "key-of-x", "path": "x"}]}},
            {"name": "p", "projected": {"sources": [{"secret": {"name": "t"}}]}},
            {"name": "h", "hostPath": {"path": "/etc"}},
        ]
    }
    container = {"volumeMounts": [{"name": name, "mountPath": folder} for name, folder in mounts.items()]}
    assert file_source(spec, container, path) == source


def test_last_field_manager_of_arguments_is_identified() -> None:
    fields: Manifest = {
        "f:spec": {"f:template": {"f:spec": {"f:containers": {'k:{"name":"kube-apiserver"}': {"f:args": {}}}}}}
    }
    edited = workload()
    edited["metadata"]["managedFields"] = [
        {"manager": "helm", "time": "2026-01-01T00:00:00Z", "fieldsV1": fields},
        {"manager": "argocd", "time": "2026-02-01T00:00:00Z", "fieldsV1": fields},
        {"manager": "external-etcd-operator", "time": "2026-03-01T00:00:00Z", "fieldsV1": fields},
        {"manager": "kubectl", "time": "2026-04-01T00:00:00Z", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
    ]
    assert manager_of_arguments(make_observation(workload=edited)) == "argocd"
    assert manager_of_arguments(make_observation()) == "an unknown client"


@pytest.mark.parametrize(("phase", "expected"), [("Hibernated", "ClusterHibernated"), ("Blocked", "")])
def test_binding_waits_for_a_hibernated_cluster_but_not_for_a_refused_request(phase: str, expected: str) -> None:
    manifest = cluster(hibernation={"enabled": True}).model_dump(by_alias=True, exclude_none=True, mode="json")
    manifest["status"] |= {"phase": phase, "conditions": []}
    assert reason(make_observation(cluster=EtcdCluster.model_validate(manifest))) == expected
