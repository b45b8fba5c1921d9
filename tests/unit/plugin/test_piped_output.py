"""The output that people pipe to kubectl or to a script has exactly what they selected, or the command fails."""

import gzip
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import pytest
from typer import BadParameter

from devtools.project import ROOT
from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.protobuf import encode_fields
from kubectl_etcd.commands import reading
from kubectl_etcd.errors import CommandError
from support.memory import allocates_at_most
from support.past import Past, documents, stored_object
from support.snapshots import with_checksum

PASSWORD = "cGFzc3dvcmQ="


@pytest.fixture
def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    return Past(tmp_path, capsys, monkeypatch)


def save(past: Past, content: bytes | None = None) -> str:
    """Write a snapshot file, and return the flag that reads it."""
    path = past.folder / "snapshot.db"
    path.write_bytes(content or with_checksum(past.database))
    return f"--from-file={path}"


def config_map(metadata: dict[int, bytes], body: dict[int, bytes] | None = None) -> bytes:
    """Return a ConfigMap in protobuf, with further fields by their number."""
    message = encode_fields({1: encode_fields({1: b"a", 5: b"uid", **metadata}), **(body or {})})
    return b"k8s\0" + encode_fields({1: encode_fields({1: b"v1", 2: b"ConfigMap"}), 2: message})


def test_namespace_flag_selects_the_objects_of_a_file(past: Past) -> None:
    for namespace in ("prod", "staging"):
        past.put(f"deployments/{namespace}/web", stored_object("Deployment", namespace))
    listed = json.loads(past.run("-n", "staging", "get", save(past), "deployments", "-ojson")[0])
    assert [item["metadata"]["uid"] for item in listed["items"]] == ["staging"]
    changes = documents(past.run("-n", "staging", "history", save(past), "deployment/web", "-ojson")[0])
    assert [change["key"] for change in changes] == ["/registry/deployments/staging/web"]


@pytest.mark.parametrize("selection", ["configmap/new", "configmaps"])
def test_nothing_is_printed_if_an_object_has_an_unknown_field(past: Past, selection: str) -> None:
    past.put("configmaps/shop/complete", config_map({}))
    past.put("configmaps/shop/new", config_map({}, {900: b"x"}))
    with pytest.raises(CommandError, match=r"configmap/new in namespace shop.*#900"):
        past.run("get", save(past), selection, "-oyaml")
    assert past.capsys.readouterr().out == ""


@pytest.mark.parametrize("output", ["-oyaml", "-ojson"])
def test_nothing_is_printed_if_the_agent_fails_after_some_objects(past: Past, output: str) -> None:
    def fail_midway(*_: object) -> Iterator[Selection | Write]:
        yield Selection(prefix="/app")
        for name in (b"a", b"b", b"c"):
            yield Write(key=b"/app/" + name, value=b"1", revision=2, version=1)
        raise CommandError("The connection was lost.")

    past.monkeypatch.setattr(reading, "read_messages", fail_midway)
    with pytest.raises(CommandError, match="connection was lost"):
        past.read("get", "--prefix=/app", output)
    assert past.capsys.readouterr().out == ""


def test_nothing_is_printed_if_the_last_named_object_is_missing(past: Past) -> None:
    for name in "ab":
        past.put(f"configmaps/shop/{name}", config_map({}))
    with pytest.raises(CommandError, match="There is no configmap/c"):
        past.run("get", save(past), "configmap/a", "configmap/b", "configmap/c", "-oyaml")
    assert past.capsys.readouterr().out == ""


@pytest.mark.merge
def test_long_list_is_not_held_in_memory(past: Past) -> None:
    for number in range(200):
        past.put(f"configmaps/shop/{number}", stored_object("ConfigMap", data={"a": "x" * 100_000}))
    source, printed = save(past), past.folder / "list.yaml"
    past.run("get", source, "configmap/0", "-oyaml")  # This imports the modules.
    with printed.open("w") as file, redirect_stdout(file), allocates_at_most(8):
        past.run("get", source, "configmaps", "-oyaml")
    assert printed.read_text().count("x" * 100_000) == 200


def test_file_is_read_without_loading_the_api_or_the_store(past: Past) -> None:
    blocked = dict.fromkeys(("etcd_operator.api", "etcd_operator.core.store"))
    program = f"import sys; sys.modules.update({blocked}); from kubectl_etcd.main import main; main()"
    command = [sys.executable, "-c", program, "get", save(past), "namespace/kube-system", "-ojson"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "operator")}
    assert json.loads(subprocess.check_output(command, env=environment))["kind"] == "Namespace"


def test_history_has_no_object_with_an_unknown_field(past: Past) -> None:
    past.put("configmaps/shop/new", config_map({}, {900: b"x"}))
    (change,) = documents(past.run("history", save(past), "configmap/new", "-ojson")[0])
    assert change["object"] is None
    assert "#900" in change["problem"]


def test_object_of_an_old_kubernetes_is_complete(past: Past) -> None:
    past.put("configmaps/shop/a", config_map({15: b""}))
    assert json.loads(past.run("get", save(past), "configmap/a", "-ojson")[0])["metadata"]["name"] == "a"


@pytest.mark.parametrize("fields", [{}, {"data": {}}, {"stringData": {"password": "p"}}])
def test_masked_secret_without_data_gets_data_that_is_not_base64(past: Past, fields: dict[str, Any]) -> None:
    past.put("secrets/shop/a", stored_object("Secret", metadata={"annotations": {"owner": "shop"}}, **fields))
    assert json.loads(past.run("get", save(past), "secret/a", "-ojson")[0])["data"] == {"***": "***"}


def test_secret_with_nothing_to_mask_is_unchanged(past: Past) -> None:
    past.put("secrets/shop/a", stored_object("Secret"))
    assert "***" not in past.run("get", save(past), "secret/a", "-ojson")[0]


@pytest.mark.parametrize("command", [("get",), ("get", "-oyaml"), ("history",), ("history", "-ojson")])
@pytest.mark.parametrize("key", ["/own/secrets/shop/a", "/own/a"])
def test_secret_in_json_is_masked_under_any_key(past: Past, key: str, command: tuple[str, ...]) -> None:
    past.put(key, stored_object("Secret", data={"password": PASSWORD}))
    output, _ = past.run(*command, save(past), "--prefix=/own")
    assert output
    assert PASSWORD not in output


def test_damaged_secret_in_json_is_not_printed(past: Past) -> None:
    past.put("/own/a", b'{"kind":"Secret","apiVersion":"v1","data":{"password":"%s' % PASSWORD.encode())
    output, _ = past.run("get", save(past), "--prefix=/own")
    assert "damaged" in output
    assert PASSWORD not in output


def test_application_value_that_mentions_a_secret_is_printed(past: Past) -> None:
    past.put("/own/a", b'{"ref": {"kind":"Secret"}}')
    assert '{"ref": {"kind":"Secret"}}' in past.run("get", save(past), "--prefix=/own")[0]


def test_keys_in_json_are_exact(past: Past) -> None:
    past.history.write(dict.fromkeys((b"/app/a\nb", b"/app/a\\nb", b"/app/\xff"), b"1"))
    items = json.loads(past.run("get", save(past), "--prefix=/app", "-ojson")[0])["items"]
    changes = documents(past.run("history", save(past), "--prefix=/app", "-ojson")[0])
    for found in (items, changes):
        assert [item.get("key") or item["keyBase64"] for item in found] == ["/app/a\nb", "/app/a\\nb", "L2FwcC//"]


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_file_without_a_checksum_gets_one_only_with_consent(past: Past, pack: Callable[[bytes], bytes]) -> None:
    source, target = save(past, pack(past.database)), past.folder / "copy.db"
    with pytest.raises(CommandError, match="pass --allow-missing-checksum"):
        past.run("snapshot", source, target)
    assert not target.exists()
    _, notes = past.run("snapshot", source, target, "--allow-missing-checksum")
    assert target.read_bytes() == with_checksum(past.database)
    assert "unverified" in notes


@pytest.mark.parametrize("command", [("get", "namespaces"), ("history", "namespace/kube-system"), ("usage",)])
def test_file_without_a_checksum_is_called_unverified(past: Past, command: tuple[str, ...]) -> None:
    assert "unverified" in past.run(*command, save(past, past.database))[1]
    assert "unverified" not in past.run(*command, save(past))[1]


def in_json(api_version: str, kind: str, name: str) -> bytes:
    metadata = {"uid": name, "name": name, "namespace": "shop"}
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata}).encode()


def test_objects_under_the_prefix_of_another_client_are_named_but_not_printed(past: Past) -> None:
    past.put("deployments/shop/web", in_json("apps/v1", "Deployment", "web"))
    past.put("/other/widgets/shop/a", in_json("example.com/v1", "Widget", "a"))
    past.put("/other/widgets/shop/b", in_json("v1", "ConfigMap", "b"))
    output, notes = past.run("-n", "shop", "get", save(past), "-ojson")
    assert [item["kind"] for item in json.loads(output)["items"]] == ["Deployment"]
    assert "2 objects under /other/" in notes


def test_object_under_another_prefix_needs_that_prefix(past: Past) -> None:
    past.put("/other/deployments/shop/web", in_json("apps/v1", "Deployment", "web"))
    with pytest.raises(CommandError, match=r"1 object under /other/.*--prefix"):
        past.run("get", save(past), "deployment/web", "-ojson")
    assert json.loads(past.run("get", save(past), "deployment/web", "--prefix=/other", "-ojson")[0])["kind"]


def test_type_without_objects_is_named(past: Past) -> None:
    past.put("deployments/shop/web", in_json("apps/v1", "Deployment", "web"))
    assert "Nothing matches confgmaps." in past.run("get", save(past), "deployments,confgmaps")[1]


@pytest.mark.parametrize(("kind", "plural"), [("Gateway", "gateways"), ("Policy", "policies"), ("Mesh", "meshes")])
def test_aggregated_type_is_found_by_its_plural(past: Past, kind: str, plural: str) -> None:
    past.put("/api/x/shop/a", in_json("example.com/v1", kind, "a"))
    assert kind in past.run("get", save(past), "--prefix=/api", f"--resource={plural}", "-ojson")[0]


def test_plain_value_beside_an_object_of_an_application_is_printed(past: Past) -> None:
    past.put("/app/jobs/1", in_json("batch/v1", "Job", "1"))
    past.put("/app/jobs/2", b"plain")
    assert json.loads(past.run("get", save(past), "--prefix=/app/jobs/2", "-ojson")[0])["items"][0]["value"] == "plain"


def test_empty_argument_does_not_select_the_whole_namespace(past: Past) -> None:
    past.put("deployments/shop/web", in_json("apps/v1", "Deployment", "web"))
    with pytest.raises(BadParameter, match="An argument is empty"):
        past.run("-n", "shop", "get", save(past), "")


def test_custom_resource_of_the_kind_secret_is_not_masked(past: Past) -> None:
    custom = json.loads(in_json("example.com/v1", "Secret", "a"))
    custom["metadata"]["annotations"] = {"owner": "shop"}
    past.put("example.com/secrets/shop/a", json.dumps(custom).encode())
    assert json.loads(past.run("get", save(past), "secrets.example.com/a", "-ojson")[0]) == custom


@pytest.mark.parametrize("name", ["networkattachmentdefinition.k8s.cni.cncf.io", "network-attachment-definitions"])
def test_plural_with_hyphens_is_found_by_its_kind(past: Past, name: str) -> None:
    value = in_json("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition", "a")
    past.put("k8s.cni.cncf.io/network-attachment-definitions/shop/a", value)
    assert json.loads(past.run("get", save(past), f"{name}/a", "-ojson")[0]) == json.loads(value)


@pytest.mark.parametrize(
    ("arguments", "absent"),
    [
        (["get", "--kube-namespace=shop", "--kube-namespace=shpo"], "namespace shpo"),
        (["history", "deployment.v1.apps/web", "deployment/wbe"], "deployment/wbe"),
    ],
)
def test_part_of_a_selection_that_matches_nothing_is_named(past: Past, arguments: list[str], absent: str) -> None:
    past.put("deployments/shop/web", in_json("apps/v1", "Deployment", "web"))
    assert f"Nothing matches {absent}." in past.run(*arguments, save(past))[1]


def test_repeated_flag_does_not_lose_its_first_value(past: Past) -> None:
    with pytest.raises(BadParameter, match="--prefix takes one value"):
        past.run("get", save(past), "--prefix=/a", "--prefix", "/b")


def test_keys_and_paths_in_the_json_of_usage_are_exact(past: Past) -> None:
    long_key = "/long/" + "a" * 300 + "/b"
    past.history.write(dict.fromkeys((b"/a\nb/c", b"/a\\nb/c", b"/\xff/c", long_key.encode()), b"1"))
    usage = json.loads(past.run("usage", save(past), "-ojson")[0])
    keys = {item.get("key") or item["keyBase64"] for item in usage["largestKeys"]}
    assert keys >= {"/a\nb/c", "/a\\nb/c", "L/8vYw==", long_key}
    paths = {group.get("path") or group.get("pathBase64") for group in usage["groups"]}
    assert paths >= {"/a\nb/", "/a\\nb/", "L/8v", long_key.removesuffix("b")}
    prefixes = {group.get("prefix") or group["prefixBase64"] for group in usage["prefixes"]}
    assert prefixes >= {"/a\nb/", "/a\\nb/", "L/8v"}
