"""The objects that `restore` and `undelete` create for their flags."""

from typing import Any
from unittest.mock import Mock

import pytest
from typer.testing import CliRunner

from etcd_operator.api.base import LocalObjectReference
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.restore import MAX_RESTORE_LIFETIME
from etcd_operator.api.source import Source
from etcd_operator.core.keyspace.election import ControlPlane, Election
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.app import RESTORE_TIMEOUT, app
from kubectl_etcd.cluster import controllers, objects
from kubectl_etcd.commands import changes, diff, key_restore, restore
from kubectl_etcd.commands.sources import Choice
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import parse_timeout
from kubectl_etcd.model.key_restores import key_restore_consequences
from support.plugin import backup, cluster

CHOICE = Choice(source=Source(backup_ref=LocalObjectReference(name="b")), decryption=None, data=backup("b"))


class CreatedError(Exception):
    """Ends a command at its first write."""


@pytest.fixture(autouse=True)
def surroundings(monkeypatch: pytest.MonkeyPatch) -> None:
    def create(_: object, manifest: Manifest, **__: Any) -> None:
        raise CreatedError(manifest)

    monkeypatch.setattr(objects, "get", lambda *_: cluster())
    monkeypatch.setattr(objects, "get_etcd", lambda *_: cluster())
    monkeypatch.setattr(objects, "list_for", lambda *_: [])
    monkeypatch.setattr(objects, "member_pods", lambda *_: [])
    monkeypatch.setattr(objects, "binding_manifests", lambda *_: [])
    monkeypatch.setattr(changes, "confirm", lambda *_: None)
    monkeypatch.setattr(changes, "create", create)
    monkeypatch.setattr(diff, "read_messages", Mock(side_effect=CommandError("The store is down.")))
    for module in (restore, key_restore):
        monkeypatch.setattr(module, "choose_source", lambda *_, **__: CHOICE)


def request_of(line: str) -> Manifest:
    with pytest.raises(CreatedError) as created:
        CliRunner().invoke(app, line.split(), catch_exceptions=False)
    return dict(created.value.args[0])


@pytest.mark.parametrize("line", ["restore a --from=b", "restore a --from=b --prefix=/t", "undelete a namespace/shop"])
def test_only_expires_after_sets_the_expiry(line: str) -> None:
    assert request_of(f"{line} --timeout=2h")["spec"] == request_of(f"{line} --timeout=1s")["spec"]
    assert request_of(f"{line} --expires-after=2h")["spec"]["expiresAfter"] == "2h"


@pytest.mark.parametrize(("command", "mode"), [("restore", "Replace"), ("undelete", "Missing")])
def test_prefix_limits_the_request_to_its_keys(command: str, mode: str) -> None:
    request = request_of(f"{command} a --latest --prefix=/t")
    assert request["kind"] == "EtcdKeyRestore"
    assert (request["spec"]["keys"], request["spec"]["mode"]) == ({"prefix": "/t"}, mode)


def test_default_wait_outlasts_every_request() -> None:
    assert parse_timeout(RESTORE_TIMEOUT) >= MAX_RESTORE_LIFETIME.total_seconds()


def prompt_of(line: str, monkeypatch: pytest.MonkeyPatch, *bindings: Manifest) -> str:
    shown: list[str] = []
    monkeypatch.setattr(objects, "binding_manifests", lambda *_: list(bindings))
    monkeypatch.setattr(changes, "confirm", lambda _kubectl, _cluster, lines, _options: shown.extend(lines))
    request_of(line)
    return " ".join(shown)


HOSTED = {"target": {"deployment": {"name": "api"}}}
SELECTING = {**HOSTED, "controllerSelector": {"matchLabels": {"app": "controllers"}}}


@pytest.mark.parametrize(
    ("spec", "status", "election", "is_warned"),
    [
        ({"target": {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}}, {}, "Active", False),
        (HOSTED, {}, "Active", False),
        (HOSTED, {}, "Inactive", True),
        (SELECTING, {}, "Inactive", True),
        (SELECTING, {"controllerPods": ["controllers-0"]}, "Inactive", False),
    ],
)
def test_prompt_names_the_controllers_that_are_not_restarted(
    monkeypatch: pytest.MonkeyPatch, spec: Manifest, status: Manifest, election: Election, is_warned: bool
) -> None:
    monkeypatch.setattr(controllers, "_read_control_planes", lambda *_: [ControlPlane("/registry", election, 15)])
    binding = {
        "metadata": {"name": "b", "namespace": cluster().metadata.namespace},
        "spec": {"clusterRef": {"name": "a"}, **spec},
        "status": {"clusterID": "c1", **status},
    }
    prompt = prompt_of("restore a --from=b", monkeypatch, binding)
    assert ("Stop kube-controller-manager" in prompt) == is_warned


def test_ordinary_restore_has_three_facts_and_no_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    shown: list[str] = []
    monkeypatch.setattr(changes, "confirm", lambda _kubectl, _cluster, lines, _options: shown.extend(lines))
    request_of("restore a --from=b --yes")
    data, loss, outage = shown
    assert ("backup b" in data, "will be lost" in loss, "unavailable" in outage) == (True, True, True)


def test_restore_goes_on_if_its_changes_cannot_be_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "The changes could not be counted. The store is down." in prompt_of("restore a --from=b", monkeypatch)


@pytest.mark.parametrize(("count", "expected"), [(1, "1 key"), (2, "2 keys")])
def test_undelete_of_config_maps_has_one_fact(count: int, expected: str) -> None:
    spec = {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "b"}}, "keys": {"resources": ["cm"]}}
    preview = {"id": "id", "revision": 9, "resources": [{"name": "configmaps", "create": count}]}
    request = EtcdKeyRestore.model_validate({"spec": spec, "status": {"preview": preview}})
    assert key_restore_consequences(request) == [f"{expected} will be created. No existing key will change."]


def test_prompt_for_an_application_mentions_no_controller(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "controller" not in prompt_of("restore a --from=b", monkeypatch)
