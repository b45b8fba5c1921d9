"""Tests for the generated CRDs."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

import generate
from devtools.crd import crd
from etcd_operator.api.cluster.options import OWNED_OPTIONS
from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.resource import CustomResource
from unit.api.schemas import SCHEMAS, Schema, nodes

SAMPLES = generate.ROOT / "deploy" / "samples"
MANIFEST = crd(EtcdCluster)
VERSION = MANIFEST["spec"]["versions"][0]
SCHEMA: Schema = VERSION["schema"]["openAPIV3Schema"]


def apply_defaults(value: Any, schema: Schema) -> Any:
    """Apply the schema's defaults from the top down, as the API server does."""
    if isinstance(value, dict):
        for name, child in schema.get("properties", {}).items():
            if name not in value and "default" in child:
                value[name] = yaml.safe_load(yaml.safe_dump(child["default"]))
            if name in value:
                value[name] = apply_defaults(value[name], child)
    return value


def unknown_fields(value: Any, schema: Schema, path: str = "") -> list[str]:
    """The fields that the API server would prune."""
    if isinstance(value, list):
        return [found for item in value for found in unknown_fields(item, schema["items"], f"{path}[]")]
    if not isinstance(value, dict) or schema.get("x-kubernetes-preserve-unknown-fields"):
        return []
    found = []
    for name, child in value.items():
        known = schema.get("properties", {}).get(name, schema.get("additionalProperties"))
        found += [f"{path}.{name}"] if known is None else unknown_fields(child, known, f"{path}.{name}")
    return found


def test_crd_files_match_models() -> None:
    assert not generate.find_outdated_files(generate.ROOT), "run hack/generate"


@pytest.mark.merge
def test_changed_missing_and_extra_files_are_detected(tmp_path: Path) -> None:
    for folder in generate.CRD_FOLDERS:
        (tmp_path / folder).mkdir(parents=True)
    name = Path("crds/etcdclusters.yaml")
    others = [other for other in generate.outputs() if other != name]
    assert sorted(generate.find_outdated_files(tmp_path)) == sorted([name, *others])
    for item, text in generate.outputs().items():
        (tmp_path / item).write_text(text)
    assert generate.find_outdated_files(tmp_path) == []
    (tmp_path / name).write_text("kind: Other\n")
    (tmp_path / "crds/stray.yaml").write_text("")
    assert generate.find_outdated_files(tmp_path) == [name, Path("crds/stray.yaml")]


@pytest.mark.merge
def test_generated_yaml_round_trips() -> None:
    assert yaml.safe_load(generate.manifest_text(MANIFEST)) == MANIFEST


def test_schema_defaults_match_model_defaults() -> None:
    spec = apply_defaults({}, SCHEMA)["spec"]
    assert EtcdClusterSpec.model_validate(spec) == EtcdClusterSpec()
    explicit = EtcdClusterSpec().model_dump(by_alias=True, exclude_none=True, mode="json")
    assert {key: spec[key] for key in ("members", "version", "storage", "resources", "paused")} == {
        key: explicit[key] for key in ("members", "version", "storage", "resources", "paused")
    }


def test_status_has_no_defaults() -> None:
    assert [path for path, node in nodes(SCHEMA["properties"]["status"]) if "default" in node] == []


BINDING = SCHEMAS["ApiServerBinding"]
all_kinds = pytest.mark.parametrize("schema", SCHEMAS.values(), ids=SCHEMAS)


@all_kinds
def test_the_schema_is_structural(schema: Schema) -> None:
    for path, node in nodes(schema):
        assert not {"$ref", "$defs", "title", "oneOf", "allOf", "const", "nullable"} & node.keys(), path
        if node.get("x-kubernetes-int-or-string"):
            assert node["anyOf"] == [{"type": "integer"}, {"type": "string"}], path
        else:
            assert "anyOf" not in node, path
            assert node["type"] in {"string", "integer", "boolean", "object", "array"}, path
        assert not ("properties" in node and "additionalProperties" in node), path
        if node.get("type") == "array":
            assert node["x-kubernetes-list-type"] in {"atomic", "set", "map"}, path
        for key in node.get("x-kubernetes-list-map-keys", ()):
            assert key in node["items"]["required"], path


@all_kinds
def test_every_field_is_documented_in_a_sentence(schema: Schema) -> None:
    for path, node in nodes(schema):
        if path != ".metadata" and not path.endswith((".*", "[]")):
            assert node.get("description", "").endswith((".", "1.4")), path


def test_only_passthrough_fields_preserve_unknown_fields() -> None:
    free = {path for path, node in nodes(SCHEMA) if node.get("x-kubernetes-preserve-unknown-fields")}
    templates = {f".spec{section}.podTemplate.spec" for section in ("", ".proxy", ".helpers")}
    assert {path for path in free if ".extra." not in path} == {".spec.options.extra", *templates}


@all_kinds
def test_strings_with_cel_rules_have_max_length(schema: Schema) -> None:
    for path, node in nodes(schema["properties"]["spec"], ".spec"):
        if "x-kubernetes-validations" in node and node.get("type") == "string" and "enum" not in node:
            assert "maxLength" in node, path


def test_managed_options_are_rejected_with_alternative() -> None:
    properties = SCHEMA["properties"]["spec"]["properties"]["options"]["properties"]["extra"]["properties"]
    assert properties.keys() == OWNED_OPTIONS.keys()
    for key, clause in OWNED_OPTIONS.items():
        assert properties[key]["x-kubernetes-validations"] == [
            {"rule": "false", "message": f"is managed by the operator: {clause}"}
        ]


def test_printer_columns_are_stable() -> None:
    columns = [column["name"].upper() for column in VERSION["additionalPrinterColumns"]]
    assert columns == ["MEMBERS", "READY", "TOLERATES", "LEADER", "VERSION", "STATUS", "AGE", "MESSAGE"]


@pytest.mark.parametrize("part", ["additionalPrinterColumns", "scale"])
def test_columns_and_scale_point_at_fields_that_exist(part: str) -> None:
    known = {path for path, _ in nodes(SCHEMA)} | {".metadata.creationTimestamp"}
    columns = {column["jsonPath"] for column in VERSION["additionalPrinterColumns"]}
    scale = set(VERSION["subresources"]["scale"].values())
    assert (columns if part == "additionalPrinterColumns" else scale) <= known


@pytest.mark.parametrize("kind", generate.KINDS, ids=SCHEMAS)
def test_all_columns_point_at_fields_that_exist(kind: type[CustomResource]) -> None:
    known = {path for path, _ in nodes(SCHEMAS[kind.info.kind])} | {".metadata.creationTimestamp"}
    assert {re.sub(r"\[\?.*\]", "[]", column.path) for column in kind.info.columns} <= known


def test_spec_with_required_fields_is_required() -> None:
    assert BINDING["required"] == ["spec"]
    assert "default" not in BINDING["properties"]["spec"]


@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*.yaml")), ids=lambda path: path.stem)
def test_the_samples_use_only_known_fields(sample: Path) -> None:
    own = [item for item in yaml.safe_load_all(sample.read_text()) if item["kind"] in SCHEMAS]
    assert own
    for manifest in own:
        assert unknown_fields(manifest["spec"], SCHEMAS[manifest["kind"]]["properties"]["spec"]) == []


@pytest.mark.parametrize("kind", generate.KINDS)
def test_new_object_has_a_status_that_is_not_current(kind: type[CustomResource]) -> None:
    schema = crd(kind)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    assert apply_defaults({}, schema).get("status") == {"observedGeneration": -1}
