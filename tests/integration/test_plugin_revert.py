"""`diff` and `revert` against a real kube-apiserver, which encrypts Secrets and ConfigMaps at rest."""

import asyncio
import json
import os
import pty
import random
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from devtools.plugin import PLUGIN_PATH
from etcd_operator.core.kube.names import Manifest
from integration.api_server import ApiServer
from integration.guest import (
    CONFIG_MAP,
    DEPLOYMENT,
    KINDS,
    SECRET,
    WIDGET,
    Guest,
    Kind,
    deployment_fields,
    revision_of,
    run,
    run_guest,
)
from integration.support import until
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress
from support.past import documents

pytestmark = pytest.mark.slow

PROVIDERS = {"secrets": "aescbc", "configmaps": "secretbox", "widgets.example.com": "aesgcm"}
ENCRYPTION = {
    "apiVersion": "apiserver.config.k8s.io/v1",
    "kind": "EncryptionConfiguration",
    "resources": [
        {
            "resources": [resource],
            "providers": [{provider: {"keys": [{"name": "k", "secret": b64encode(b"%32d" % index).decode()}]}}],
        }
        for index, (resource, provider) in enumerate(PROVIDERS.items())
    ],
}
COUNTED_KINDS = [kind for kind in KINDS if kind.resource != "leases"]
SHOP = "--kube-namespace=shop"
PASSWORD = "hunter2-hunter2"


@pytest.fixture
async def guest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Guest]:
    config = tmp_path / "encryption.json"
    config.write_text(json.dumps(ENCRYPTION))
    async with run_guest(tmp_path, monkeypatch, **{"encryption-provider-config": str(config)}) as running:
        monkeypatch.setenv("KUBECTL_ETCD_ENCRYPTION_CONFIG", str(config))
        monkeypatch.setenv("KUBECTL_ETCD_STORE", str(running.lab.folder / "store"))
        monkeypatch.setenv("KUBECONFIG", str(running.server.admin_kubeconfig))
        monkeypatch.setenv("PATH", f"{ensure_kubectl(Progress()).parent}:{os.environ['PATH']}")
        yield running


async def plugin(guest: Guest, *arguments: str) -> tuple[int, str, str]:
    await guest.lab.wait_until_stored()
    result = await run(PLUGIN_PATH / "kubectl-etcd", *arguments, "--local")
    assert "Traceback" not in result.stderr, result.stderr
    return result.returncode, result.stdout, result.stderr


async def mark(guest: Guest) -> str:
    return f"--at={revision_of(await guest.request('GET', '/api/v1/namespaces'))}"


async def list_states(guest: Guest) -> dict[tuple[str, str], Any]:
    states = {}
    for kind in COUNTED_KINDS:
        for item in (await guest.request("GET", kind.path))["items"]:
            metadata = {name: item["metadata"].get(name) for name in ("uid", "labels", "annotations")}
            states[kind.name.lower(), item["metadata"]["name"]] = item | {"metadata": metadata, "status": None}
    return states


async def list_differences(guest: Guest, *flags: str) -> dict[tuple[str, str], str]:
    code, output, errors = await plugin(guest, "diff", SHOP, *flags, "-ojson")
    assert code == bool(output), errors
    return {
        (item["name"].split("/")[0].split(".")[0], item["name"].split("/")[1]): item["type"]
        for item in documents(output)
    }


def compare(before: dict[Any, Any], after: dict[Any, Any]) -> dict[Any, str]:
    changed = (key for key in {*before, *after} if before.get(key) != after.get(key))
    return {key: "Created" if key not in before else "Updated" if key in after else "Deleted" for key in changed}


@pytest.mark.parametrize("seed", [1, 2])
async def test_diff_equals_the_difference_of_two_lists_and_is_empty_after_a_revert(guest: Guest, seed: int) -> None:
    source = random.Random(seed)
    await guest.edit_randomly(source, 60)
    point, before = await mark(guest), await list_states(guest)
    await guest.edit_randomly(source, 60)
    end, after = await mark(guest), await list_states(guest)
    assert set(compare(before, after).values()) == {"Created", "Updated", "Deleted"}
    assert await list_differences(guest, point) == compare(before, after)

    await guest.lab.back_up()
    kinds = [kind for kind in COUNTED_KINDS if kind.resource not in ("pods", "jobs")]
    for kind in kinds:
        for name in {name for resource, name in after if resource == kind.name.lower()}:
            fields = {"metadata": {"labels": {"bad": "yes"}}, **kind.random_fields(source)}
            await guest.request("PATCH", f"{kind.path}/{name}", fields)
        await guest.create(kind, "new", kind.random_fields(source))
    assert await list_differences(guest, point, end.replace("--at", "--until")) == compare(before, after)
    assert len(await list_differences(guest, end)) > 2 * len(kinds)

    code, _, errors = await plugin(guest, "revert", SHOP, end, "--delete-created", "--yes")
    assert code == 0, errors
    assert await list_states(guest) == after
    assert await list_differences(guest, end) == {}


async def break_three(guest: Guest) -> str:
    """Change three objects, and return the point before that."""
    await guest.create(CONFIG_MAP, "a", {"data": {"mode": "good"}})
    await guest.create(SECRET, "b", {"stringData": {"password": PASSWORD}})
    await guest.create(WIDGET, "c", {"spec": {"size": 1}})
    point = await mark(guest)
    await patch(guest, CONFIG_MAP, "a", {"data": {"mode": "bad"}})
    await patch(guest, SECRET, "b", {"stringData": {"password": "wrong"}})
    await patch(guest, WIDGET, "c", {"spec": {"size": 2}})
    return point


async def patch(guest: Guest, kind: Kind, name: str, fields: Manifest, manager: str = "pipeline") -> None:
    await guest.request("PATCH", f"{kind.path}/{name}?fieldManager={manager}", fields)


async def revert_with_pause(guest: Guest, point: str, action: Callable[[], Awaitable[None]]) -> tuple[int | None, str]:
    """Run the action while the command waits for the confirmation."""
    await guest.lab.wait_until_stored()
    keyboard, terminal = pty.openpty()
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        PLUGIN_PATH / "kubectl-etcd", "revert", "--local", SHOP, point, stdin=terminal, stdout=pipe, stderr=pipe
    )
    assert process.stderr is not None
    await process.stderr.readuntil(b"to continue: ")
    await action()
    os.write(keyboard, b"test\n")
    _, errors = await process.communicate()
    os.close(keyboard)
    os.close(terminal)
    return process.returncode, errors.decode()


async def test_concurrent_edit_stops_the_revert_but_a_status_update_does_not(guest: Guest) -> None:
    point = await break_three(guest)
    code, errors = await revert_with_pause(guest, point, lambda: patch(guest, WIDGET, "c", {"spec": {"size": 3}}))
    assert code == 1
    assert "widget.example.com/c in namespace shop: Someone has changed it" in errors
    assert (await guest.request("GET", f"{CONFIG_MAP.path}/a"))["data"] == {"mode": "bad"}

    code, errors = await revert_with_pause(guest, point, lambda: patch(guest, WIDGET, "c/status", {"status": {"n": 1}}))
    assert code == 0, errors
    widget = await guest.request("GET", f"{WIDGET.path}/c")
    assert (widget["spec"], widget["status"]) == ({"size": 1}, {"n": 1})


async def deny_secrets(guest: Guest) -> None:
    """Register a webhook that nothing serves."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["secrets"]}
    webhook = {
        "name": "guard.example.com",
        "rules": [rule],
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    await guest.request("POST", WEBHOOKS, {"metadata": {"name": "guard"}, "webhooks": [webhook]})
    await until(lambda: is_denied(guest, True))


async def is_denied(guest: Guest, expected: bool) -> bool:
    body = json.dumps(await guest.request("GET", f"{SECRET.path}/b"))
    path = f"{SECRET.path}/b?dryRun=All"
    return await asyncio.to_thread(guest.server.request_succeeds, "PUT", path, body) != expected


WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"


async def test_failure_in_the_middle_says_what_was_done_and_a_second_run_finishes(guest: Guest) -> None:
    point = await break_three(guest)
    code, errors = await revert_with_pause(guest, point, lambda: deny_secrets(guest))
    assert code == 1
    assert "2 of 3 changes are done. Remaining: secret/b." in errors
    assert "guard.example.com" in errors

    await patch(guest, CONFIG_MAP, "a", {"data": {"mode": "bad"}})
    before = await list_states(guest)
    code, _, denial = await plugin(guest, "revert", SHOP, point, "--yes")
    assert (code, await list_states(guest)) == (1, before)
    assert "guard.example.com" in denial
    assert "Nothing was changed" in denial

    await guest.request("DELETE", f"{WEBHOOKS}/guard")
    await until(lambda: is_denied(guest, False))
    (command,) = (line.split()[2:] for line in errors.splitlines() if line.startswith("  kubectl etcd revert"))
    code, output, errors = await plugin(guest, *command, "--yes")
    assert code == 0, errors
    assert b64encode(PASSWORD.encode()).decode() not in output + errors
    assert await list_differences(guest, point) == {}


async def test_wrong_context_and_missing_permissions_change_nothing(guest: Guest, tmp_path: Path) -> None:
    point = await break_three(guest)
    before = await list_states(guest)
    (tmp_path / "other").mkdir()
    other = ApiServer(tmp_path / "other")
    try:
        await asyncio.to_thread(other.start)
        code, _, errors = await plugin(
            guest, "revert", SHOP, point, "-y", f"--target-kubeconfig={other.admin_kubeconfig}"
        )
    finally:
        other.close()
    assert (code, "context test is not an API server of this etcd" in errors) == (1, True)

    rbac = "/apis/rbac.authorization.k8s.io/v1"
    rules = [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get"]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["update"]},
    ]
    await guest.request("POST", f"{rbac}/clusterroles", {"metadata": {"name": "ada"}, "rules": rules})
    binding = {"roleRef": {"kind": "ClusterRole", "name": "ada"}, "subjects": [{"kind": "User", "name": "ada"}]}
    await guest.request("POST", f"{rbac}/clusterrolebindings", {"metadata": {"name": "ada"}, **binding})
    code, _, errors = await plugin(guest, "revert", SHOP, point, "--yes", "--as=ada")
    assert (code, 'User "ada" cannot update resource "secrets"' in errors) == (1, True)
    assert await list_states(guest) == before


async def test_changes_of_others_and_new_objects_stay_unless_they_are_requested(guest: Guest) -> None:
    web = await guest.create(DEPLOYMENT, "web", deployment_fields(random.Random(0)))
    await guest.create(CONFIG_MAP, "theirs", {"data": {"mode": "old"}})
    await guest.create(CONFIG_MAP, "gone", {})
    point = await break_three(guest)
    await patch(guest, CONFIG_MAP, "theirs", {"data": {"mode": "new"}}, "team")
    await patch(guest, WIDGET, "c", {"spec": {"color": "red"}}, "team")
    restarted = {"kubectl.kubernetes.io/restartedAt": "now"}
    await patch(guest, DEPLOYMENT, "web", {"spec": {"template": {"metadata": {"annotations": restarted}}}})
    await guest.request("DELETE", f"{CONFIG_MAP.path}/gone")
    await guest.create(CONFIG_MAP, "new", {})
    owner = await guest.create(WIDGET, "database", {"spec": {}})
    reference = {
        "apiVersion": WIDGET.api_version,
        "kind": "Widget",
        "name": "database",
        "uid": owner["metadata"]["uid"],
    }
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    for metadata in ({"name": "data", "ownerReferences": [reference]}, {"name": "logs"}):
        await guest.request(
            "POST", "/api/v1/namespaces/shop/persistentvolumeclaims", {"metadata": metadata, "spec": spec}
        )
    await guest.create(Kind("v1", "ServiceAccount", "serviceaccounts", lambda _: {}), "robot", {})

    before = await list_states(guest)
    code, output, errors = await plugin(guest, "revert", SHOP, point, "--delete-created", "--dry-run")
    assert (code, await list_states(guest)) == (0, before), errors
    assert "Delete configmap/new" in output
    assert "widget.example.com/database in namespace shop: it is new, but its deletion would also delete" in output
    assert "persistentvolumeclaim/logs in namespace shop: it is new, but its deletion can destroy data" in output
    assert "kubectl etcd undelete CLUSTER configmap/gone --kube-namespace=shop" in output
    code, _, errors = await plugin(guest, "revert", SHOP, point, "--yes", "--exclude=secret/typo")
    assert (code, "matches no changed object" in errors) == (1, True)

    code, output, errors = await plugin(
        guest, "revert", SHOP, point, "-y", "--field-manager=pipeline", "--exclude=secret/b"
    )
    assert code == 0, errors
    assert "team changed it too" in output
    assert set(compare(before, await list_states(guest))) == {("configmap", "a")}
    assert (await guest.request("GET", f"{DEPLOYMENT.path}/web"))["metadata"]["generation"] == web["metadata"][
        "generation"
    ] + 1


async def test_encrypted_values_need_their_key_or_are_written_out(
    guest: Guest, monkeypatch: pytest.MonkeyPatch
) -> None:
    point = await break_three(guest)
    _, output, _ = await plugin(guest, "get", "cm/a", "secret/b", "wg/c", point, "--show-secrets", "-ojson")
    config_map, widget, secret = json.loads(output)["items"]
    assert (config_map["data"], widget["spec"]) == ({"mode": "good"}, {"size": 1})
    assert secret["data"] == {"password": b64encode(PASSWORD.encode()).decode()}

    monkeypatch.delenv("KUBECTL_ETCD_ENCRYPTION_CONFIG")
    code, output, errors = await plugin(guest, "revert", SHOP, point, "--yes")
    assert (code, output, "Pass --encryption-config" in errors) == (1, "", True), errors
    process = await asyncio.create_subprocess_exec(
        PLUGIN_PATH / "kubectl-etcd", "get", "--local", "secret/b", "-oraw", stdout=asyncio.subprocess.PIPE
    )
    assert (await process.communicate())[0].startswith(b"k8s:enc:aescbc:v1:k:")


async def test_revert_needs_a_scope_and_keeps_what_changed_after_its_end(guest: Guest) -> None:
    point = await break_three(guest)
    end = (await mark(guest)).replace("--at", "--until")
    await patch(guest, CONFIG_MAP, "a", {"data": {"mode": "fixed"}})
    code, _, errors = await plugin(guest, "revert", "configmap/a", point, "--yes")
    assert (code, "Pass --kube-namespace, or -A" in errors) == (1, True)
    code, output, errors = await plugin(guest, "revert", SHOP, point, end, "--yes")
    assert (code, "configmap/a in namespace shop: it has changed since --until" in output) == (0, True), errors
    assert await list_differences(guest, point) == {("configmap", "a"): "Updated"}
