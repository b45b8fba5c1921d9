"""Tests that every field of every kind has a size limit."""

import json
from typing import Any

import pytest

from etcd_operator.api.binding import ApiServerBindingStatus, InstanceStatus
from etcd_operator.api.limits import EXTRA_OPTIONS_LIMIT, POD_TEMPLATE_LIMIT, TOO_LARGE, FreeFormLimit
from etcd_operator.api.units import parse_quantity
from etcd_operator.core.kube.conditions import as_json
from generate import KINDS
from unit.api.schemas import SCHEMAS, Schema, nodes

MODELS: dict[str, Any] = {kind.info.kind: kind for kind in KINDS}
STORE = {"volume": {"claimName": "a"}}
MINIMAL_SPECS: dict[str, dict[str, Any]] = {
    "EtcdCluster": {},
    "EtcdBackup": {"clusterRef": {"name": "a"}, "store": STORE},
    "EtcdBackupSchedule": {"clusterRef": {"name": "a"}, "store": STORE, "schedule": "@daily"},
    "EtcdRestore": {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "a"}}},
    "EtcdKeyRestore": {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "a"}}, "keys": {"prefix": "/a"}},
    "ApiServerBinding": {"clusterRef": {"name": "a"}, "target": {"manual": {}}},
    "EtcdMigration": {
        "clusterRef": {"name": "a"},
        "source": {"endpoints": ["http://a:1"]},
        "kubeadm": {"kubeconfigRef": {"name": "a"}},
    },
    "UnmanagedEtcd": {"endpoints": ["http://a:1"]},
}


def is_rejected(node: Schema) -> bool:
    rules = [validation["rule"] for validation in node.get("x-kubernetes-validations", ())]
    return "false" in rules or node.get("maxProperties") == 0


FREE_FORM_FIELDS = [
    (kind, path)
    for kind, schema in SCHEMAS.items()
    for path, node in nodes(schema)
    if node.get("x-kubernetes-preserve-unknown-fields") and not is_rejected(node)
]


@pytest.mark.parametrize("kind", SCHEMAS)
def test_every_string_list_and_map_has_a_bound(kind: str) -> None:
    for path, node in nodes(SCHEMAS[kind]):
        if path in (".apiVersion", ".kind"):
            continue
        if node.get("type") == "string" or node.get("x-kubernetes-int-or-string"):
            assert {"maxLength", "enum"} & node.keys(), path
        if node.get("type") == "array":
            assert "maxItems" in node, path
        if "additionalProperties" in node:
            assert "maxProperties" in node, path


@pytest.mark.parametrize(("kind", "path"), FREE_FORM_FIELDS)
def test_every_free_form_field_is_limited_by_the_model(kind: str, path: str) -> None:
    raw = {
        "apiVersion": "externaletcd.io/v1alpha1",
        "metadata": {},
        "spec": json.loads(json.dumps(MINIMAL_SPECS[kind])),
    }
    field: Any = raw
    for key in path.split(".")[1:]:
        field = field.setdefault(key, {})
    field["x"] = [{}] * 10_000
    parsed = MODELS[kind].model_validate(raw).model_dump(by_alias=True, mode="json")
    for key in path.split(".")[1:]:
        parsed = parsed[key]
    assert parsed == {TOO_LARGE: True}


@pytest.mark.parametrize("limit", [POD_TEMPLATE_LIMIT, EXTRA_OPTIONS_LIMIT])
@pytest.mark.parametrize("excess", [0, 1])
def test_free_form_limits(limit: FreeFormLimit, excess: int) -> None:
    depth = limit.max_depth - 1 + excess
    value: Any
    for value in (
        "x" * (limit.max_bytes - len('{"a":""}') + excess),
        [{}] * (limit.max_values - 1 + excess),
        json.loads("[" * depth + "]" * depth),
    ):
        assert limit.is_exceeded({"a": value}) == bool(excess)


def test_status_is_truncated_to_its_schema() -> None:
    instance = InstanceStatus(name="x" * 1000, ready=True, bound=True)
    status = ApiServerBindingStatus(instances=(instance,) * 129).model_copy(update={"message": "x" * 5000})
    written = as_json(status)
    schema = SCHEMAS["ApiServerBinding"]["properties"]["status"]["properties"]
    assert len(written["message"]) == schema["message"]["maxLength"]
    assert len(written["instances"]) == schema["instances"]["maxItems"]
    assert len(written["instances"][0]["name"]) == schema["instances"]["items"]["properties"]["name"]["maxLength"]


def test_quantity_limits() -> None:
    assert parse_quantity("1" * 64) is not None
    assert parse_quantity("1" * 65) is None
    assert parse_quantity("1e" + "9" * 62) == 10**60
