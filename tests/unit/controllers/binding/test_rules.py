"""What a binding makes of what it saw: the wiring, what is in the way of it, and what is told."""

import copy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api import ApiServerBinding, ApiServerBindingStatus, EtcdCluster
from etcd_operator.controllers.binding.plan import rules
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation, Rival
from etcd_operator.controllers.binding.state.owners import manager_of_arguments
from etcd_operator.controllers.binding.status import has_changed, instances, status, verdict
from etcd_operator.core.apiserver.files import FileSource, file_source
from etcd_operator.core.etcd.comparison import Comparison, Content
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import CLIENT_OF, Manifest
from etcd_operator.core.pki.digests import authority_digest
from support.merge_patch import merged

AT = datetime(2026, 11, 30, tzinfo=UTC)
ACCESS = {"ca.crt": b"ca", "tls.crt": b"cert", "tls.key": b"key"}
HOST = "https://a.ns.svc:2379"


def binding(name: str = "b", namespace: str = "ns", **spec: Any) -> ApiServerBinding:
    said = {"clusterRef": {"name": "a"}, "target": {"deployment": {"name": "api"}}, **spec}
    metadata = {"name": name, "namespace": namespace, "uid": name, "generation": 1}
    return ApiServerBinding.model_validate({"metadata": metadata, "spec": said})


def as_raw(of: ApiServerBinding) -> Manifest:
    """The object as the API server has it."""
    raw: Manifest = of.model_dump(by_alias=True, exclude_none=True, mode="json")
    return raw


def cluster(members: int = 3, learners: int = 0, **spec: Any) -> EtcdCluster:
    names = [f"a-{number}" for number in range(members + learners)]
    told = [
        {"name": name, "role": "Voter" if number < members else "Learner", "healthy": True}
        for number, name in enumerate(names)
    ]
    endpoints = {"client": HOST, "members": [f"https://{name}.a-peers.ns.svc.cluster.local:2379" for name in names]}
    bootstrap = {"clusterID": "1", "incarnation": "i"}
    return EtcdCluster.model_validate(
        {
            "metadata": {"name": "a", "namespace": "ns"},
            "spec": spec,
            "status": {"endpoints": endpoints, "members": told, "bootstrap": bootstrap},
        }
    )


def workload(*arguments: str, replicas: int = 2) -> Manifest:
    container = {"name": "kube-apiserver", "command": ["kube-apiserver"], "args": ["--v=2", *arguments]}
    return {
        "metadata": {"name": "api", "namespace": "ns", "resourceVersion": "7"},
        "spec": {"replicas": replicas, "template": {"metadata": {}, "spec": {"containers": [container]}}},
    }


def pod(name: str, of: Manifest, *, ready: bool = True, ip: str = "192.0.2.1") -> Manifest:
    template = copy.deepcopy(of["spec"]["template"])
    conditions = [{"type": "Ready", "status": "True" if ready else "False"}]
    started = "2026-11-30T00:00:00Z"
    told = {"podIP": ip, "conditions": conditions, "startTime": started}
    return {"metadata": {**template["metadata"], "name": name}, "spec": template["spec"], "status": told}


def seen(**changes: Any) -> Observation:
    made = Observation(
        binding=binding(),
        raw={},
        at=AT,
        cluster=cluster(),
        access=ACCESS,
        copy=None,
        others=(),
        workload=workload(),
        pods=(),
        host_addresses=frozenset({"192.0.2.99"}),
    )
    made = replace(made, **changes)
    return made if made.raw else replace(made, raw=as_raw(made.binding))


def wanted_by(of: Observation) -> client_config.Wiring:
    found = client_config.wiring(of)
    assert found is not None
    return found


def wired(of: Observation) -> Manifest:
    """The workload once the binding has wired it."""
    before = copy.deepcopy(of.workload)
    patch = client_config.wiring_patch(of, wanted_by(of))
    assert patch is not None
    assert patch["metadata"]["resourceVersion"] == "7"
    assert of.workload == before
    after: Manifest = merged(of.workload, patch)
    return after


def reason(of: Observation) -> str:
    found = rules.obstacle(of, client_config.wiring(of))
    return found.reason if found else ""


# --- the wiring


def test_all_five_arguments_and_the_secret_come_together() -> None:
    before = seen()
    after = wired(before)
    container = after["spec"]["template"]["spec"]["containers"][0]
    assert container["args"] == ["--v=2", *wanted_by(before).arguments]
    assert container["volumeMounts"] == [
        {"name": client_config.VOLUME, "mountPath": client_config.FOLDER, "readOnly": True}
    ]
    assert after["spec"]["template"]["spec"]["volumes"][0]["secret"] == {"secretName": "a-client"}
    assert client_config.wiring_patch(seen(workload=after), wanted_by(before)) is None


def test_what_kubernetes_fills_in_is_no_reason_to_write_again() -> None:
    after = wired(seen())
    after["spec"]["template"]["spec"]["volumes"][0]["secret"]["defaultMode"] = 420
    after["spec"]["template"]["spec"]["containers"][0]["volumeMounts"][0]["recursiveReadOnly"] = "Disabled"
    assert client_config.wiring_patch(seen(workload=after), wanted_by(seen())) is None


def test_the_etcds_network_policies_know_the_pods_by_a_label() -> None:
    before = workload()
    before["spec"]["template"]["metadata"] = {"labels": {"app": "api"}}
    after = wired(seen(workload=before))
    assert after["spec"]["template"]["metadata"]["labels"] == {"app": "api", CLIENT_OF: "a"}
    del after["spec"]["template"]["metadata"]["labels"][CLIENT_OF]
    assert wired(seen(workload=after))["spec"]["template"]["metadata"]["labels"][CLIENT_OF] == "a"
    elsewhere = binding(clusterRef={"name": "a", "namespace": "other"})
    assert wanted_by(seen(binding=elsewhere)).client_of is None


def test_another_authority_restarts_the_api_server_and_another_leaf_does_not() -> None:
    after = wired(seen())
    leaf = seen(workload=after, access={**ACCESS, "tls.crt": b"new", "tls.key": b"new"})
    assert client_config.wiring_patch(leaf, wanted_by(leaf)) is None
    authority = seen(workload=after, access={**ACCESS, "ca.crt": b"new"})
    assert wired(authority)["spec"]["template"]["metadata"]["annotations"][client_config.AUTHORITY]


def test_a_listed_member_stays_listed_while_it_is_replaced() -> None:
    listed = [f"https://a-{number}.a-peers.ns.svc.cluster.local:2379" for number in range(3)]
    told = binding(endpoints="Members").status.model_copy(update={"arguments": (f"--etcd-servers={','.join(listed)}",)})
    bound_ = binding(endpoints="Members").model_copy(update={"status": told})
    replacing = cluster(2, learners=1)
    assert wanted_by(seen(binding=bound_, cluster=replacing)).servers == tuple(listed)
    assert len(wanted_by(seen(binding=binding(endpoints="Members"), cluster=replacing)).servers) == 2
    unknown = replacing.model_copy(update={"status": replacing.status.model_copy(update={"members": ()})})
    assert wanted_by(seen(binding=bound_, cluster=unknown)).servers == tuple(listed)


def test_a_listed_member_stays_listed_between_its_removal_and_its_return() -> None:
    listed = [f"https://a-{number}.a-peers.ns.svc.cluster.local:2379" for number in range(3)]
    told = binding(endpoints="Members").status.model_copy(update={"arguments": (f"--etcd-servers={','.join(listed)}",)})
    bound_ = binding(endpoints="Members").model_copy(update={"status": told})
    removed = cluster(2)  # of the three that its spec asks for
    assert wanted_by(seen(binding=bound_, cluster=removed)).servers == tuple(listed)
    smaller = cluster(1)
    scaled = smaller.model_copy(update={"spec": smaller.spec.model_copy(update={"members": 1})})
    assert wanted_by(seen(binding=bound_, cluster=scaled)).servers == tuple(listed[:1])
    proxied = told.model_copy(update={"arguments": (f"--etcd-servers={HOST}",)})
    moving = bound_.model_copy(update={"status": proxied})
    assert wanted_by(seen(binding=moving, cluster=removed)).servers == tuple(listed[:2])


def test_an_api_server_gets_its_etcd_back_while_a_member_is_replaced() -> None:
    """Somebody undid its arguments, or an authority was lost: the member that is away is not waited for."""
    bound_ = binding(endpoints="Members")
    after = wired(seen(binding=bound_))
    told = bound_.status.model_copy(update={"arguments": wanted_by(seen(binding=bound_)).arguments})
    removed = seen(binding=bound_.model_copy(update={"status": told}), cluster=cluster(2), workload=after)
    assert not rules.needs_comparison(removed)
    first, second, away = wanted_by(removed).servers
    for of in (removed, replace(removed, workload=workload())):
        assert rules.obstacle_by_etcd(of, wanted_by(of), {first: "", second: "", away: "refused"}, None) is None
    undone = replace(removed, workload=workload())
    for answers in ({first: "", second: "refused", away: ""}, dict.fromkeys((first, second, away), "refused")):
        stands = rules.obstacle_by_etcd(undone, wanted_by(undone), answers, None)
        assert stands is not None
        assert stands.reason == "EndpointUnreachable"


def test_learners_are_no_endpoints() -> None:
    members = seen(binding=binding(endpoints="Members"), cluster=cluster(3, learners=2))
    assert len(wanted_by(members).servers) == 3


def test_the_former_arguments_come_back() -> None:
    before = workload("--etcd-servers=http://127.0.0.1:2379", "--etcd-prefix", "/x")
    after = wired(seen(workload=before))
    assert client_config.was_given(seen(workload=after), wanted_by(seen()))
    patch = client_config.unwiring_patch(seen(workload=after))
    assert patch is not None
    again = merged(after, patch)
    old, new = before["spec"]["template"]["spec"], again["spec"]["template"]["spec"]
    assert new["containers"][0]["args"] == old["containers"][0]["args"]
    assert not new.get("volumes")
    assert again["metadata"]["annotations"] == {}


@pytest.mark.parametrize("note", ["{", "[]", '{"foo": "x"}'])
def test_a_spoiled_note_is_told_as_one(note: str) -> None:
    after = wired(seen())
    after["metadata"]["annotations"][client_config.ORIGINAL] = note
    with pytest.raises(ValueError):  # noqa: PT011 - whatever it says of itself
        client_config.unwiring_patch(seen(workload=after))


def test_only_the_binding_that_wired_a_workload_unwires_it() -> None:
    assert client_config.unwiring_patch(seen(workload=wired(seen()), binding=binding(name="another"))) is None


def later(name: str = "b", **spec: Any) -> ApiServerBinding:
    """One that was created after `binding()` was deleted, which left the API server as it was."""
    raw = as_raw(binding(name, **spec))
    return ApiServerBinding.model_validate({**raw, "metadata": {**raw["metadata"], "uid": "later"}})


def test_a_later_binding_does_not_bring_back_what_was_before_one_of_its_name() -> None:
    first = wired(seen(workload=workload("--etcd-servers=https://long-ago:2379")))
    another = later(clusterRef={"name": "e2"})
    assert client_config.unwiring_patch(seen(workload=first, binding=another)) is None
    second = wired(seen(workload=first, binding=later()))
    patch = client_config.unwiring_patch(seen(workload=second, binding=later()))
    assert patch is not None
    assert "spec" not in patch


@pytest.mark.parametrize("name", ["b", "renamed"])
def test_what_an_earlier_binding_had_given_comes_back_with_its_files(name: str) -> None:
    first = wired(seen())
    moved = later(name, clusterRef={"name": "e2", "namespace": "elsewhere"}, prefix="/y")
    second = copy.deepcopy(wired(seen(workload=first, binding=moved)))
    second["spec"]["template"]["metadata"]["labels"][CLIENT_OF] = "e2"
    assert second["spec"]["template"]["spec"]["volumes"][0]["secret"]["secretName"] == f"{name}-etcd-client"
    patch = client_config.unwiring_patch(seen(workload=second, binding=moved))
    assert patch is not None
    again = merged(second, patch)
    assert again["spec"] == first["spec"]
    assert again["metadata"]["annotations"] == {client_config.WIRED: wanted_by(seen()).digest}
    assert reason(seen(workload=again)) == ""


def test_a_binding_takes_over_what_an_earlier_one_left_as_it_wants_it() -> None:
    first, renamed = wired(seen()), holding(later("renamed"))
    second = wired(seen(workload=first, binding=renamed))
    assert second["spec"] == first["spec"]
    assert rules.holds_claim(seen(workload=second, binding=renamed))
    assert not rules.holds_claim(seen(workload=second))


def test_the_former_arguments_are_noted_once() -> None:
    first = wired(seen(workload=workload("--etcd-prefix=/x")))
    second = wired(seen(workload=first, binding=binding(prefix="/y")))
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
def test_its_addresses_are_known_by_their_names(server: str, ours: bool) -> None:
    assert client_config.is_ours(server, cluster()) is ours


# --- what is in the way


def other(prefix: str, name: str = "a-first", told: bool = False, **spec: Any) -> Rival:
    made = binding(name=name, prefix=prefix, **{"target": {"deployment": {"name": "another"}}, **spec})
    return Rival.of(as_raw(holding(made) if told else made))


def holding(of: ApiServerBinding) -> ApiServerBinding:
    """It, once its API server was told to use its prefix."""
    told = of.status.model_copy(update={"arguments": (f"--etcd-prefix={of.spec.prefix}",)})
    return of.model_copy(update={"status": told})


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param({}, "", id="nothing"),
        pytest.param({"cluster": None}, "ClusterNotFound", id="no cluster"),
        pytest.param({"access": {}}, "ClusterNotReady", id="no client Secret yet"),
        pytest.param({"workload": None}, "TargetNotFound", id="no workload"),
        pytest.param(
            {"binding": binding(target={"deployment": {"name": "api", "container": "x"}})},
            "ContainerNotFound",
            id="no such container",
        ),
        pytest.param({"others": (other("/registry"),)}, "PrefixTaken", id="the same prefix"),
        pytest.param({"others": (other("/registry/a"),)}, "PrefixTaken", id="a prefix below it"),
        pytest.param({"others": (other("/registry2"),)}, "", id="a prefix beside it"),
        pytest.param({"others": (other("/registry", name="z-later"),)}, "", id="the older one keeps it"),
        pytest.param(
            {"workload": workload("--etcd-servers-overrides=/events#https://x")}, "OverridesSet", id="overrides"
        ),
        pytest.param({"workload": workload("--etcd-servers")}, "ArgumentsUnreadable", id="no value"),
        pytest.param({"pods": (pod("p", workload(), ip="192.0.2.99"),)}, "HostCluster", id="our own API server"),
        pytest.param(
            {"binding": binding(clusterRef={"name": "a", "namespace": "elsewhere"})}, "NotAllowed", id="not allowed"
        ),
    ],
)
def test_each_obstacle_has_its_reason(changes: dict[str, Any], expected: str) -> None:
    assert reason(seen(**changes)) == expected


@pytest.mark.parametrize("missing", ["cluster", "workload"])
def test_what_is_missing_may_come_for_a_minute_and_is_missed_then(missing: str) -> None:
    found = seen(**{missing: None})
    made = found.binding.metadata.model_copy(update={"creation_timestamp": found.at - timedelta(seconds=50)})
    young = replace(found, binding=found.binding.model_copy(update={"metadata": made}))
    for at, waits in ((young.at, True), (young.at + timedelta(seconds=20), False)):
        stands = rules.obstacle(replace(young, at=at), client_config.wiring(young))
        assert stands is not None
        assert stands.waits is waits


def test_whoever_runs_with_the_prefix_keeps_it() -> None:
    younger_told, older_told = other("/registry", name="z-later", told=True), other("/registry", told=True)
    assert reason(seen(others=(younger_told,))) == "PrefixTaken"
    told = seen(binding=holding(binding()))
    assert reason(replace(told, others=(younger_told,))) == "PrefixTaken"  # both step back, and the older begins anew
    wired_ = wired(told)
    assert reason(seen(binding=holding(binding()), workload=wired_, others=(older_told,))) == ""
    assert reason(seen(binding=holding(binding()), workload=wired_, others=(other("/registry"),))) == ""


def test_a_workload_has_one_binding() -> None:
    target = {"deployment": {"name": "api", "container": "another"}}
    twin: dict[str, Any] = {"target": target, "clusterRef": {"name": "other"}}
    older, younger = other("/x", **twin), other("/x", name="z-later", **twin)
    assert reason(seen(others=(older,))) == "TargetTaken"
    assert reason(seen(others=(younger,))) == ""
    assert reason(seen(workload=wired(seen()), others=(older,))) == ""
    theirs = workload()
    theirs["metadata"]["annotations"] = {client_config.BOUND_BY: "ns/z-later/1"}
    assert reason(seen(workload=theirs, others=(younger,))) == "TargetTaken"
    assert reason(seen(others=(other("/x", target={"statefulSet": {"name": "api"}}),))) == ""


def test_a_volume_of_the_workloads_own_is_left_alone() -> None:
    own = workload()
    own["spec"]["template"]["spec"]["volumes"] = [{"name": client_config.VOLUME, "emptyDir": {}}]
    assert reason(seen(workload=own)) == "NameTaken"
    assert reason(seen(workload=wired(seen()))) == ""


def test_no_arguments_are_told_while_something_forbids_them() -> None:
    of = seen(cluster=None)
    wanted = wanted_by(seen())
    verdict_ = verdict(of, wanted, rules.obstacle(of, wanted), (), pending=False)
    assert status(of, wanted, verdict_, (), allowed=False).arguments == ()


def test_two_manual_ones_are_two_api_servers() -> None:
    manual: dict[str, Any] = {"target": {"manual": {}}}
    taken = seen(binding=binding(**manual), others=(other("/registry", **manual),), workload=None)
    assert reason(taken) == "PrefixTaken"


def test_the_hosts_api_server_may_be_allowed() -> None:
    host = {"pods": (pod("p", workload(), ip="192.0.2.99"),)}
    assert reason(seen(**host, binding=binding(allowHostCluster=True))) == ""


def test_of_an_operator_that_may_not_know_its_own_api_server_pods_on_the_nodes_network_are_asked_about() -> None:
    on_nodes = workload()
    on_nodes["spec"]["template"]["spec"]["hostNetwork"] = True
    unsure = seen(workload=on_nodes, host_addresses=None)
    assert reason(unsure) == reason(replace(unsure, pods=(pod("p", on_nodes),), workload=workload())) == "HostCluster"
    assert reason(replace(unsure, binding=binding(allowHostCluster=True))) == ""
    assert reason(replace(unsure, host_addresses=frozenset({"192.0.2.99"}))) == ""
    assert reason(seen(host_addresses=None, pods=(pod("p", workload()),))) == ""


FOREIGN = "--etcd-servers=https://old:2379"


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
def test_data_is_compared_where_the_api_server_has_other_data(arguments: tuple[str, ...], needed: bool) -> None:
    assert rules.needs_comparison(seen(workload=workload(*arguments))) is needed


def test_a_workload_that_names_no_etcd_is_not_given_one_while_its_pods_serve_from_another() -> None:
    """As after somebody has applied it without etcd's arguments, while the new pods crash."""
    old, crashes = pod("old", workload(FOREIGN)), pod("new", workload())
    assert reason(seen(workload=workload(), pods=(crashes, old))) == "EtcdNotNamed"
    assert reason(seen(workload=workload(), pods=(crashes,))) == ""
    assert reason(seen(workload=workload(), pods=(pod("p", workload(f"--etcd-servers={HOST}")),))) == ""
    assert reason(seen(workload=workload(), pods=(old,), binding=binding(acceptDifferentData=True))) == ""
    told = {"type": "Bound", "status": "False", "reason": "EtcdNotNamed", "message": "", "lastTransitionTime": AT}
    before = binding().model_copy(update={"status": ApiServerBindingStatus.model_validate({"conditions": [told]})})
    assert reason(seen(workload=workload(replicas=0), binding=before)) == "EtcdNotNamed"
    assert reason(seen(workload=workload(FOREIGN, replicas=0), binding=before)) == ""


def content(digest: str, keys: int = 3, *, revision: int = 9) -> Content:
    return Content(keys=keys, revision=revision, digest=digest)


@pytest.mark.parametrize(
    ("changes", "comparison", "expected"),
    [
        ({}, Comparison(servers="x", same_etcd=True), ""),
        ({}, Comparison(servers="x", problem="no answer"), "DataUnknown"),
        ({}, Comparison(servers="x", before=content("1"), wanted=content("2", 0)), "DifferentData"),
        ({}, Comparison(servers="x", before=content("1"), wanted=content("1")), "WritesNotStopped"),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), wanted=content("1")),
            "",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), wanted=content("1", revision=8)),
            "RevisionsGoBack",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0), "pods": (pod("p", workload()),)},
            Comparison(servers="x", before=content("1"), wanted=content("1")),
            "WritesNotStopped",
        ),
        (
            {"workload": workload(FOREIGN, replicas=0)},
            Comparison(servers="x", before=content("1"), wanted=content("1"), moving=True),
            "WritesNotStopped",
        ),
        (
            {"binding": binding(acceptDifferentData=True)},
            Comparison(servers="x", before=content("1"), wanted=content("2")),
            "",
        ),
    ],
)
def test_no_api_server_loses_its_data(changes: dict[str, Any], comparison: Comparison, expected: str) -> None:
    of = seen(**{"workload": workload(FOREIGN), **changes})
    found = rules.obstacle_by_etcd(of, wanted_by(of), {HOST: ""}, comparison)
    assert (found.reason if found else "") == expected


def test_the_numbers_of_both_sides_are_told() -> None:
    of = seen(workload=workload(FOREIGN))
    comparison = Comparison(servers="https://old:2379", before=content("1"), wanted=content("2", 0))
    found = rules.obstacle_by_etcd(of, wanted_by(of), {}, comparison)
    assert found is not None
    assert "3 keys there at revision 9, 0 below /registry of EtcdCluster a at revision 9" in found.message


def test_every_endpoint_must_answer_first_and_one_is_enough_later() -> None:
    answers = {"https://x": "", "https://y": "no answer in time"}
    first = seen()
    found = rules.obstacle_by_etcd(first, wanted_by(first), answers, None)
    assert found is not None
    assert (found.reason, found.waits) == ("EndpointUnreachable", True)
    later = seen(workload=wired(seen()))
    assert rules.obstacle_by_etcd(later, wanted_by(later), answers, None) is None
    assert rules.obstacle_by_etcd(later, wanted_by(later), {"https://x": "no answer"}, None)


# --- what is told


def told(of: Observation) -> dict[str, Any]:
    wanted = client_config.wiring(of)
    pods = instances(of, wanted)
    return as_json(
        status(of, wanted, verdict(of, wanted, rules.obstacle(of, wanted), pods, pending=False), pods, allowed=True)
    )


def bound(of: Observation) -> tuple[str, str, str]:
    said = told(of)
    condition = next(each for each in said["conditions"] if each["type"] == "Bound")
    return condition["status"], condition["reason"], said["ready"]


def test_it_is_bound_when_all_instances_run_with_it() -> None:
    after = wired(seen())
    both = (pod("p", after), pod("q", after))
    assert bound(seen(workload=after, pods=both)) == ("True", "Bound", "2/2")
    old = pod("r", workload())
    assert bound(seen(workload=after, pods=(*both, old)))[:2] == ("False", "RollingOut")
    assert bound(seen(workload=after, pods=(both[0], pod("q", after, ready=False)))) == ("False", "RollingOut", "1/2")


def test_since_when_each_instance_runs_with_its_arguments_is_told() -> None:
    first, second = pod("p", workload()), pod("q", workload())
    second["status"]["startTime"] = "2026-11-30T08:15:00Z"
    found = {each["name"]: each["since"] for each in told(seen(pods=(first, second)))["instances"]}
    assert found == {"p": "2026-11-30T00:00:00Z", "q": "2026-11-30T08:15:00Z"}


def test_whose_authority_all_trust_is_told_once_they_do() -> None:
    after = wired(seen())
    both = (pod("p", after), pod("q", after))
    assert told(seen(workload=after, pods=both))["authority"] == authority_digest(ACCESS["ca.crt"])
    assert "authority" not in told(seen(workload=after, pods=both[:1]))


def test_one_that_is_scaled_to_zero_is_bound() -> None:
    after = wired(seen(workload=workload(replicas=0)))
    assert bound(seen(workload=after)) == ("True", "Bound", "0/0")


def test_why_an_instance_does_not_come_up_is_told() -> None:
    after = wired(seen())
    broken = pod("q", after, ready=False)
    waiting = {"reason": "CrashLoopBackOff", "message": "back-off 10s"}
    broken["status"]["containerStatuses"] = [{"state": {"waiting": waiting}}]
    said = told(seen(workload=after, pods=(pod("p", after), broken)))
    assert "q: CrashLoopBackOff back-off 10s" in said["conditions"][0]["message"]


@pytest.mark.parametrize(
    ("target", "policy", "ready", "is_told"),
    [
        ("statefulSet", "OrderedReady", False, True),
        ("statefulSet", "OrderedReady", True, False),
        ("statefulSet", "Parallel", False, False),
        ("deployment", None, False, False),
    ],
)
def test_a_pod_that_its_stateful_set_does_not_replace_is_told_as_one_to_delete(
    target: str, policy: str | None, ready: bool, is_told: bool
) -> None:
    after = wired(seen())
    after["spec"]["podManagementPolicy"] = policy
    old = pod("api-0", workload(), ready=ready)
    said = told(seen(binding=binding(target={target: {"name": "api"}}), workload=after, pods=(old,)))
    assert said["conditions"][0]["message"].endswith(": delete pod api-0") is is_told


def test_times_stand_while_the_condition_does() -> None:
    before = told(seen())
    standing = binding().model_copy(update={"status": type(binding().status).model_validate(before)})
    later = seen(binding=standing, at=datetime(2027, 1, 1, tzinfo=UTC))
    assert told(later) == before


def test_revisions_of_an_etcd_that_lives_are_no_reason_to_write() -> None:
    of = seen(workload=workload(FOREIGN))
    wanted = wanted_by(of)

    def said(keys: int) -> ApiServerBindingStatus:
        comparison = Comparison(servers="x", before=content("1", keys), wanted=content("2", 0))
        stands = rules.obstacle_by_etcd(of, wanted, {}, comparison)
        return status(of, wanted, verdict(of, wanted, stands, (), pending=False), (), allowed=False)

    standing = replace(of, raw={**of.raw, "status": as_json(said(3))})
    assert not has_changed(said(4), standing)
    assert has_changed(status(of, wanted, verdict(of, wanted, None, (), pending=False), (), allowed=True), standing)


# --- helpers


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
def test_files_are_found_behind_volumes(path: str, source: FileSource | None) -> None:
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


def test_who_wrote_the_arguments_last_is_named() -> None:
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
    assert manager_of_arguments(seen(workload=edited)) == "argocd"
    assert manager_of_arguments(seen()) == "somebody"
