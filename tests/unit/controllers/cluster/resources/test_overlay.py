"""Tests for merging and validating `spec.podTemplate`."""

import copy
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.api.pods import PodTemplate
from etcd_operator.controllers.cluster.resources.overlay import overlay_problems
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.core.kube.merge import merge
from support.builders import make_applied

NAMES = st.sampled_from(["containers", "volumes", "env", "volumeMounts", "imagePullSecrets", "name", "mountPath"])
#: Arbitrary JSON that uses the keys and values with special handling.
ANYTHING = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["etcd", "data", "POD_NAME", "/tls", ""]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
)

BASE: dict[str, Any] = {
    "metadata": {"labels": {"app": "etcd"}},
    "spec": {
        "containers": [{"name": "etcd", "env": [{"name": "POD_NAME", "value": "x"}], "command": ["etcd"]}],
        "volumes": [{"name": "data"}],
        "securityContext": {"runAsUser": 1, "fsGroup": 1},
    },
}


def merged(overlay: dict[str, Any]) -> dict[str, Any]:
    result: dict[str, Any] = merge(BASE, overlay)
    return result


def problems_of(overlay: dict[str, Any], version: str = "3.7.5") -> list[str]:
    return overlay_problems(PodTemplate.model_validate(overlay), version)


def test_an_empty_overlay_changes_nothing() -> None:
    assert merged({}) == BASE


def test_maps_are_merged() -> None:
    assert merged({"metadata": {"labels": {"team": "a"}}})["metadata"] == {"labels": {"app": "etcd", "team": "a"}}


def test_null_removes_field() -> None:
    assert merged({"spec": {"securityContext": {"fsGroup": None}}})["spec"]["securityContext"] == {"runAsUser": 1}


def test_null_for_missing_field_is_ignored() -> None:
    assert merged({"spec": {"affinity": None}}) == BASE


def test_containers_are_merged_by_name_or_appended() -> None:
    overlay = {"spec": {"containers": [{"name": "sidecar"}, {"name": "etcd", "tty": True}]}}
    containers = merged(overlay)["spec"]["containers"]
    assert [item["name"] for item in containers] == ["etcd", "sidecar"]
    assert containers[0]["command"] == ["etcd"]
    assert containers[0]["tty"] is True


def test_environment_is_merged_by_name() -> None:
    overlay = {"spec": {"containers": [{"name": "etcd", "env": [{"name": "GOGC", "value": "50"}]}]}}
    assert [item["name"] for item in merged(overlay)["spec"]["containers"][0]["env"]] == ["POD_NAME", "GOGC"]


def test_lists_without_a_key_are_replaced() -> None:
    base = {"tolerations": [{"key": "a"}]}
    assert merge(base, {"tolerations": [{"key": "b"}]}) == {"tolerations": [{"key": "b"}]}


def test_merge_does_not_mutate_inputs() -> None:
    before, overlay = copy.deepcopy(BASE), {"spec": {"containers": [{"name": "etcd", "env": [{"name": "X"}]}]}}
    original = copy.deepcopy(overlay)
    merge(BASE, overlay)
    assert before == BASE
    assert overlay == original


def test_the_overlay_reaches_the_pods() -> None:
    overlay = {"spec": {"priorityClassName": "high", "nodeSelector": {"disk": "nvme"}}}
    pod = stateful_set(make_applied(podTemplate=overlay))["spec"]["template"]["spec"]
    assert pod["priorityClassName"] == "high"
    assert pod["nodeSelector"] == {"disk": "nvme"}


def test_custom_affinity_keeps_default_anti_affinity() -> None:
    in_zone = {"matchExpressions": [{"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["a"]}]}
    node = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [in_zone]}}
    apart = [{"labelSelector": {"matchLabels": {"team": "a"}}, "topologyKey": "kubernetes.io/hostname"}]
    pods = {"requiredDuringSchedulingIgnoredDuringExecution": apart}
    overlay = {"spec": {"affinity": {"nodeAffinity": node, "podAntiAffinity": pods}}}
    affinity = stateful_set(make_applied(podTemplate=overlay))["spec"]["template"]["spec"]["affinity"]
    softly = stateful_set(make_applied())["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"]
    assert affinity == {"nodeAffinity": node, "podAntiAffinity": {**softly, **pods}}


@pytest.mark.parametrize(
    ("overlay", "problem"),
    [
        ({"metadata": {"labels": {"app.kubernetes.io/name": "x"}}}, "The key app.kubernetes.io/name in"),
        ({"metadata": {"labels": {"externaletcd.io/serving": "true"}}}, "The key externaletcd.io/serving in"),
        ({"metadata": {"annotations": {"externaletcd.io/x": "1"}}}, "The key externaletcd.io/x in"),
        ({"spec": {"hostNetwork": True}}, "spec.podTemplate.spec.hostNetwork is managed"),
        ({"spec": {"restartPolicy": "Never"}}, "restartPolicy is managed"),
        (
            {"spec": {"volumes": [{"name": "data", "emptyDir": {}}]}},
            "data in spec.podTemplate.spec.volumes is managed",
        ),
        ({"spec": {"containers": [{"name": "etcd", "command": ["sh"]}]}}, "containers[etcd].command is managed"),
        ({"spec": {"containers": [{"name": "etcd", "args": []}]}}, "containers[etcd].args is managed"),
        ({"spec": {"containers": [{"name": "etcd", "image": "x"}]}}, "Use spec.image and spec.version"),
        ({"spec": {"containers": [{"name": "etcd", "livenessProbe": {}}]}}, "livenessProbe is managed"),
        ({"spec": {"containers": [{"name": "etcd", "env": [{"name": "POD_NAME"}]}]}}, "variable POD_NAME in"),
        ({"spec": {"containers": [{"name": "etcd", "ports": [{"containerPort": 2379}]}]}}, "etcd].ports is managed"),
        ({"spec": {"nodeName": "a"}}, "spec.podTemplate.spec.nodeName is managed"),
        ({"spec": {"volumes": None}}, "spec.volumes must be a list"),
        ({"spec": {"initContainers": [{"name": "setup"}]}}, "initContainers has no image"),
        ({"spec": {"containers": 5}}, "spec.containers must be a list of objects, each with a name"),
        ({"spec": {"volumes": [{"name": ["a"]}]}}, "spec.volumes must be a list of objects, each with a name"),
        ({"spec": {"containers": [{"name": "etcd", "env": 5}]}}, "containers[etcd].env must be a list"),
        ({"spec": {"containers": [{"name": "etcd", "volumeMounts": None}]}}, "each with a mountPath"),
        ({"metadata": {"labels": {"controller-revision-hash": "x"}}}, "The key controller-revision-hash in"),
        ({"spec": {"containers": [{"name": "etcd-server", "env": []}]}}, "add a container named etcd"),
        ({"spec": {"containers": [{"name": "etcd"}, {"name": "etcd"}]}}, "2 entries with the name etcd"),
        ({"spec": {"containers": [{"name": "etcd", "terminationMessagePolicy": "File"}]}}, "cause of an exit"),
        ({"spec": {"containers": [{"name": "etcd", "resources": {}}]}}, "Use spec.resources"),
    ],
)
def test_invalid_overlay_is_rejected_with_field_name(overlay: dict[str, Any], problem: str) -> None:
    problems = problems_of(overlay)
    assert len(problems) == 1
    assert problem in problems[0]


@pytest.mark.parametrize(
    "overlay",
    [
        {},
        {"metadata": {"labels": {"team": "a"}, "annotations": {"prometheus.io/scrape": "true"}}},
        {"spec": {"containers": [{"name": "shipper", "image": "x", "command": ["sh"]}]}},
        {"spec": {"containers": [{"name": "etcd", "env": [{"name": "GOMEMLIMIT", "value": "1GiB"}]}]}},
        {"spec": {"volumes": [{"name": "logs", "emptyDir": {}}], "serviceAccountName": "etcd"}},
        {"spec": {"imagePullSecrets": None}},
    ],
)
def test_other_fields_are_allowed(overlay: dict[str, Any]) -> None:
    assert problems_of(overlay) == []


@pytest.mark.merge
@given(
    st.dictionaries(NAMES, ANYTHING, max_size=3)
    | st.dictionaries(NAMES, ANYTHING, max_size=3).map(lambda etcd: {"containers": [{**etcd, "name": "etcd"}]})
)
def test_arbitrary_overlay_does_not_raise(spec: dict[str, Any]) -> None:
    problems_of({"spec": spec})
    stateful_set(make_applied(podTemplate={"spec": spec}))


@pytest.mark.parametrize(
    ("version", "variable", "advice"),
    [
        ("3.7.5", "ETCD_QUOTA_BACKEND_BYTES", "use spec.options.quotaBackendBytes"),
        ("3.7.5", "ETCD_MAX_REQUEST_BYTES", "Set max-request-bytes in spec.options.extra"),
        ("3.7.5", "ETCD_PEER_TRUSTED_CA_FILE", "Use spec.tls"),
        ("3.6.18", "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", 'feature-gates: "InitialCorruptCheck=true"'),
        ("3.7.5", "ETCD_ENABLE_V2", "Version 3.7 has no setting enable-v2"),
    ],
)
def test_etcd_variable_is_rejected_with_the_field_to_use(version: str, variable: str, advice: str) -> None:
    (problem,) = problems_of({"spec": {"containers": [{"name": "etcd", "env": [{"name": variable}]}]}}, version)
    assert f"etcd ignores the variable {variable}" in problem
    assert advice in problem


@pytest.mark.parametrize(
    ("container", "variable"), [("etcd", "ETCDCTL_CACERT"), ("etcd", "ETCD_UNSUPPORTED_ARCH"), ("sidecar", "ETCD_URL")]
)
def test_variable_that_has_an_effect_is_allowed(container: str, variable: str) -> None:
    image = {} if container == "etcd" else {"image": "x"}
    overlay = {"spec": {"containers": [{"name": container, "env": [{"name": variable}], **image}]}}
    assert problems_of(overlay) == []
