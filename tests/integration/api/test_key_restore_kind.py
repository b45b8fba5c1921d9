"""Tests validation of EtcdKeyRestore, including the messages, on a real API server."""

import json
from typing import Any
from uuid import uuid4

import pytest

from integration.kubectl import Kubectl, assert_rejected

Manifest = dict[str, Any]


def key_restore(name: str = "a", /, **spec: Any) -> Manifest:
    spec = {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "a"}}, "keys": {"prefix": "/app"}, **spec}
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdKeyRestore",
        "metadata": {"name": name},
        "spec": spec,
    }


def test_defaults_neither_replace_nor_confirm(kubectl: Kubectl) -> None:
    result = kubectl("create", "--dry-run=server", "-o", "json", "-f", "-", stdin=key_restore())
    assert result.returncode == 0, result.stderr
    spec = json.loads(result.stdout)["spec"]
    assert (spec["mode"], spec.get("confirm")) == ("Missing", None)


@pytest.mark.parametrize(
    ("spec", "field", "message"),
    [
        ({"keys": {}}, "spec.keys", "must specify objects, namespaces, resources or prefix"),
        ({"keys": {"objects": ["shop"]}}, "spec.keys.objects[0]", "should match"),
        ({"keys": {"prefix": "/a", "objects": ["ns/shop"]}, "mode": "Replace"}, "spec.keys", "only a prefix"),
        ({"keys": {"prefix": ""}}, "spec.keys.prefix", "at least 1 chars"),
        ({"keys": {"namespaces": ["a/b"]}}, "spec.keys.namespaces[0]", "should match"),
        ({"keys": {"prefix": "/a", "namespaces": ["shop"]}, "mode": "Replace"}, "spec.keys", "only a prefix"),
    ],
)
def test_invalid_spec_is_rejected(kubectl: Kubectl, spec: Manifest, field: str, message: str) -> None:
    assert_rejected(kubectl("create", "--dry-run=server", "-f", "-", stdin=key_restore(**spec)), field, message)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("clusterRef", {"name": "b"}),
        ("from", {"backupRef": {"name": "b"}}),
        ("keys", {"prefix": "/"}),
        ("mode", "Replace"),
    ],
)
def test_what_the_preview_shows_cannot_change(kubectl: Kubectl, field: str, value: object) -> None:
    name = f"k-{uuid4().hex[:8]}"
    kubectl.ok("create", "-f", "-", stdin=key_restore(name))
    patch = ("patch", "etcdkeyrestore", name, "--type=merge", "-p")
    kubectl.ok(*patch, json.dumps({"spec": {"confirm": "id"}}))
    assert_rejected(kubectl(*patch, json.dumps({"spec": {field: value}})), f"spec.{field}", "is immutable")
    kubectl.ok("delete", "etcdkeyrestore", name)
