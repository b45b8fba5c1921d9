"""Tests for reading and changing the kube-apiserver static pod manifest."""

import copy
import re
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.core.apiserver import static_pod
from etcd_operator.core.apiserver.static_pod import ManifestError, Probe
from support.fakes.node import NEW_FLAGS, OLD_FLAGS, plan, pod

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner, max_size=4),
    max_leaves=12,
)


@pytest.mark.merge
@given(st.dictionaries(st.text(max_size=8), JSON, max_size=4))
def test_manifest_round_trips(content: dict[str, Any]) -> None:
    written = {**content, "spec": {}}
    try:
        assert static_pod.read(static_pod.write(written)) == written
    except ManifestError as error:  # YAML has no way to write some characters
        assert "cannot be written" in str(error) or "special characters" in str(error)  # noqa: PT017


@pytest.mark.parametrize(
    "text", ["1e3", "0o7", "0x1F", "y", "No", "on", "null", "~", "1_000", "2020-01-01", ".inf", "12:30", "", "=", "<<"]
)
def test_strings_ambiguous_to_go_yaml_are_quoted(text: str) -> None:
    assert f'a: "{text}"' in static_pod.write({"a": text, "spec": {}}).decode()


def test_arguments_are_not_quoted() -> None:
    assert "\n    - --etcd-servers=https://127.0.0.1:2379\n" in static_pod.write(pod(OLD_FLAGS)).decode()


def test_date_is_parsed_as_string() -> None:
    assert static_pod.read(b"metadata: {annotations: {a: 2020-01-01}}")["metadata"]["annotations"]["a"] == "2020-01-01"


def test_json_manifest_is_parsed() -> None:
    assert static_pod.read(b'{"spec": {"containers": []}}') == {"spec": {"containers": []}}


def test_change_does_not_mutate_input() -> None:
    before = pod(OLD_FLAGS)
    original = copy.deepcopy(before)
    after = static_pod.apply_task(before, plan())
    assert before == original
    assert after == pod(NEW_FLAGS, {"externaletcd.io/bound-by": "ns/name"}) | {"spec": after["spec"]}
    assert static_pod.apply_task(after, plan()) is after


def test_annotations_are_set_and_removed() -> None:
    before = pod(NEW_FLAGS, {"a": "1", "b": "2"})
    before["metadata"]["annotations"] = {"a": "1", "b": "2"}
    after = static_pod.apply_task(before, plan(annotations={"a": None, "b": "3", "c": None}))
    assert after["metadata"]["annotations"] == {"b": "3"}
    assert "annotations" not in static_pod.apply_task(before, plan(annotations={"a": None, "b": None}))["metadata"]


def test_other_containers_are_unchanged() -> None:
    before = pod(OLD_FLAGS)
    before["spec"]["containers"].append({"name": "other", "command": ["kube-apiserver", "--etcd-servers=x"]})
    assert static_pod.apply_task(before, plan())["spec"]["containers"][1] == before["spec"]["containers"][1]


@pytest.mark.parametrize(
    ("path", "found"),
    [
        ("/etc/kubernetes/pki/etcd/ca.crt", "/etc/kubernetes/pki/etcd/ca.crt"),
        ("/certs/a/../b.crt", "/srv/b.crt"),
        ("/certs/.hidden", "/srv/.hidden"),
        ("/certs/deep/x", "/deep/sub/x"),
        ("/secret/x", None),
        ("/etc/kubernetes/pkix", None),
    ],
)
def test_container_path_maps_to_host_path(path: str, found: str | None) -> None:
    manifest = pod(OLD_FLAGS)
    manifest["spec"]["containers"][0]["volumeMounts"] += [
        {"mountPath": "/certs/", "name": "certs"},
        {"mountPath": "/certs/deep", "name": "deep", "subPath": "sub"},
        {"mountPath": "/secret", "name": "secret"},
    ]
    manifest["spec"]["volumes"] += [
        {"name": "certs", "hostPath": {"path": "/srv"}},
        {"name": "deep", "hostPath": {"path": "/deep"}},
        {"name": "secret", "secret": {"secretName": "s"}},
    ]
    assert static_pod.host_path(manifest, "kube-apiserver", path) == found


@pytest.mark.parametrize(
    ("container", "probe"),
    [
        ({}, Probe(host="127.0.0.1", port=6443, scheme="HTTPS", path="/readyz")),
        ({"command": ["kube-apiserver", "--secure-port=7443"]}, Probe(port=7443)),
        ({"command": ["kube-apiserver"], "args": ["--secure_port", "7443"]}, Probe(port=7443)),
        ({"readinessProbe": {"exec": {}}}, Probe()),
        ({"readinessProbe": {"httpGet": {"port": 8080, "path": "/r"}}}, Probe(port=8080, scheme="HTTP", path="/r")),
        (
            {
                "ports": [{"name": "probe-port", "containerPort": 7443}],
                "readinessProbe": {"httpGet": {"port": "probe-port", "host": "fd00::1", "scheme": "HTTPS"}},
            },
            Probe(host="fd00::1", port=7443),
        ),
    ],
)
def test_readiness_probe_is_derived_from_container(container: dict[str, Any], probe: Probe) -> None:
    manifest = {"spec": {"containers": [{"name": "kube-apiserver", **container}]}}
    assert static_pod.probe(manifest, "kube-apiserver") == probe


def test_missing_container_error_lists_existing_ones() -> None:
    with pytest.raises(ManifestError, match=re.escape("no container other (found: kube-apiserver)")):
        static_pod.container(pod(OLD_FLAGS), "other")


def test_standard_yaml_is_parsed() -> None:
    assert static_pod.read(yaml.safe_dump(pod(OLD_FLAGS)).encode()) == pod(OLD_FLAGS)
