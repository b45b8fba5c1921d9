"""`get` and `history` on objects that a real kube-apiserver has stored in a recorded etcd. No controller runs."""

import json
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from etcd_operator.core.kube.names import Manifest
from integration.guest import (
    CONFIG_MAP,
    DEPLOYMENT,
    KINDS,
    NAMES,
    SECRET,
    SELECTOR,
    SHOP,
    TEXTS,
    WIDGET,
    Guest,
    Kind,
    as_stored,
    desired_state,
    identity_of,
    objects_at,
    pod_spec,
    revision_of,
    run_guest,
)
from support.past import documents

pytestmark = pytest.mark.slow


@pytest.fixture
async def guest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Guest]:
    async with run_guest(tmp_path, monkeypatch) as running:
        yield running


async def test_random_edits_equal_the_events_of_a_watch(guest: Guest) -> None:
    source = random.Random(1)
    starts = {kind: (await guest.request("GET", kind.path))["metadata"]["resourceVersion"] for kind in KINDS}
    await guest.edit_randomly(source, 200)
    events = [event for kind in KINDS for event in await guest.watch_until_now(kind, starts[kind])]
    events.sort(key=lambda event: revision_of(event["object"]))
    assert len(events) >= 200

    flags = ("--kube-namespace=shop", "--show-secrets", "-ojson")
    objects = [f"{kind.resource}/{name}" for kind in KINDS for name in NAMES]
    changes = documents(await guest.read("history", *objects, "--show-all", *flags))
    types = {"ADDED": "Created", "MODIFIED": "Updated", "DELETED": "Deleted"}
    seen: set[tuple[str, str]] = set()
    for change, event in zip(changes, events, strict=True):
        served = event["object"]
        assert (change["type"], change["revision"]) == (types[event["type"]], revision_of(served))
        assert (change["object"], change["problem"]) == (as_stored(served), "")
        assert change["hasNewUID"] == (event["type"] == "ADDED" and identity_of(served) in seen)
        seen.add(identity_of(served))
    assert any(change["hasNewUID"] for change in changes)

    resources = [kind.resource for kind in KINDS]
    for change in source.sample(changes, 5):
        output = await guest.read(
            "get", ",".join(resources), f"--at={change['revision']}", "--show-managed-fields", *flags
        )
        listed = {identity_of(item): item for item in json.loads(output)["items"]}
        assert listed == objects_at(events, change["revision"])


async def test_yaml_piped_to_kubectl_undoes_a_change_and_a_deletion(guest: Guest) -> None:
    template = {"metadata": {"labels": SELECTOR["matchLabels"]}, "spec": pod_spec(texts=TEXTS)}
    texts = {f"text-{index}": text for index, text in enumerate(TEXTS)} | {"y": "key", "1e3": "key"}
    good_fields: dict[Kind, Manifest] = {
        DEPLOYMENT: {"spec": {"replicas": 0, "selector": SELECTOR, "template": template}},
        CONFIG_MAP: {"data": texts, "binaryData": {"bytes": "AP8="}},
        SECRET: {"stringData": texts},
        WIDGET: {"spec": {"texts": list(TEXTS), "numbers": [0, 0.5, 1e-7, 2**62]}},
    }
    good = [await guest.create(kind, "web", fields) for kind, fields in good_fields.items()]
    paths = [f"{kind.path}/web" for kind in good_fields]
    for kind, path in zip(good_fields, paths, strict=True):
        await guest.request("PATCH", path, kind.random_fields(random.Random(0)))
    objects = [f"{kind.resource}/web" for kind in good_fields]
    text = await guest.read("get", *objects, f"--at={revision_of(good[-1])}", "--show-secrets", "-oyaml")

    async def check_undone_by(verb: str) -> None:
        result = await guest.pipe_to_kubectl(verb, text)
        assert (result.returncode, result.stderr) == (0, "")
        assert [desired_state(await guest.request("GET", path)) for path in paths] == list(map(desired_state, good))

    await check_undone_by("replace")
    for path in paths:
        await guest.request("DELETE", path)
    await check_undone_by("create")


async def test_manifest_can_be_applied_again_after_an_undo(guest: Guest) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "data", "namespace": "shop"}
    manifest = json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    assert (await guest.pipe_to_kubectl("apply", manifest)).returncode == 0
    await guest.request("PATCH", f"{SHOP}/persistentvolumeclaims/data", {"spec": {"volumeName": "bound"}})
    for verb, text in (("replace", await guest.read("get", "pvc/data", "-oyaml")), ("apply", manifest)):
        result = await guest.pipe_to_kubectl(verb, text)
        assert result.returncode == 0, result.stderr


async def test_masked_secret_is_rejected_by_the_api_server(guest: Guest) -> None:
    secret = await guest.create(SECRET, "token", {"stringData": {"password": "hunter2"}})
    text = await guest.read("get", "secret/token", "-oyaml")
    assert secret["data"]["password"] not in text
    for verb in ("replace", "apply", "create"):
        result = await guest.pipe_to_kubectl(verb, text)
        assert result.returncode != 0
        assert "illegal base64 data" in result.stderr
    assert await guest.request("GET", f"{SECRET.path}/token") == secret


async def test_deleted_namespace_is_found_without_naming_it(guest: Guest) -> None:
    created = [await guest.create(CONFIG_MAP, f"settings-{number}", {}) for number in range(20)]
    await guest.request("DELETE", SHOP)
    # These are the steps of the namespace controller.
    await guest.request("DELETE", CONFIG_MAP.path)
    await guest.request("PUT", f"{SHOP}/finalize", await guest.request("GET", SHOP) | {"spec": {"finalizers": []}})

    (deletion,) = json.loads(await guest.read("history", "-ojson"))["massDeletions"]
    assert deletion["resources"] == {"configmaps": 20, "namespaces": 1}
    assert list(deletion["namespaces"]) == ["shop"]
    point = f"--at={deletion['revisionBefore']}"
    output = await guest.read("get", "--kube-namespace=shop", point, "--show-managed-fields", "-ojson")
    listed = {identity_of(item): item for item in json.loads(output)["items"]}
    assert listed.pop(("Namespace", "shop"))["status"] == {"phase": "Active"}
    assert listed == {identity_of(item): as_stored(item) for item in created}
