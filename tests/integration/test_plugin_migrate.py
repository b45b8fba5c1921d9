"""Runs `kubectl etcd migrate` against a real API server. No operator runs, so the tests write the status."""

import base64
import json
import tarfile
from pathlib import Path
from typing import IO

import pytest

from devtools.plugin import Plugin
from etcd_operator.api.base import API_VERSION
from etcd_operator.clients.kube.kubeconfig import load_kubeconfig
from etcd_operator.core.kube.names import Manifest
from integration.kubectl import Kubectl
from integration.plugin_process import assert_one_line_error, kubectl, plugin, running, set_status
from support.plugin import attempt, ready_migration_status

__all__ = ["kubectl", "plugin"]
pytestmark = pytest.mark.slow

START = ("migrate", "start", "m", "--target", "a", "--endpoints", "https://192.0.2.1:2379,https://192.0.2.2:2379")
LIFT_COMMAND = "etcdctl alarm disarm"


def get(kubectl: Kubectl, name: str) -> Manifest:
    return dict(json.loads(kubectl.ok("get", name, "-o", "json")))


def secret_data(kubectl: Kubectl, name: str) -> dict[str, bytes]:
    return {key: base64.b64decode(value) for key, value in get(kubectl, f"secret/{name}")["data"].items()}


def report(kubectl: Kubectl, generation: int, **status: object) -> None:
    set_status(kubectl, "etcdmigration/m", {**ready_migration_status(), "observedGeneration": generation, **status})


def read_until(output: IO[str], text: str) -> str:
    lines = []
    for line in output:
        lines.append(line)
        if text in line:
            return "".join(lines)
    raise AssertionError(f"The command ended without {text!r}:\n{''.join(lines)}")


@pytest.fixture
def migration(kubectl: Kubectl) -> None:
    """The EtcdMigration `m`, which is ready for its cutover."""
    spec = {"source": {"endpoints": ["https://192.0.2.1:2379"]}, "clusterRef": {"name": "a"}}
    manifest = {"apiVersion": API_VERSION, "kind": "EtcdMigration", "metadata": {"name": "m"}, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)
    report(kubectl, 1)


async def test_start_stores_credentials_that_outlive_the_migration(plugin: Plugin, kubectl: Kubectl) -> None:
    config = json.loads(kubectl.ok("config", "view", "-o", "json"))
    certificate, key = (Path(config["users"][0]["user"][name]) for name in ("client-certificate", "client-key"))
    files = ("--cacert", certificate, "--cert", certificate, "--key", key, "--kubeadm-kubeconfig", plugin.kubeconfig)
    command = (*START, *files, "--user", "root", "--no-wait")

    preview = plugin.try_run(*command, "--dry-run", stdin="hunter2\n")
    assert "m-source-password" in preview.stdout
    assert "hunter2" not in preview.stdout + preview.stderr
    assert "between 30s and 24h" in plugin.try_run(*command, "--fence-timeout", "1s", stdin="x").stderr
    assert kubectl.ok("get", "secrets,etcdmigrations", "-o", "name") == ""

    plugin.run(*command, stdin="wrong\n")
    assert_one_line_error(plugin.try_run(*command, stdin="other\n"), "EtcdMigration m already exists")
    kubectl.ok("delete", "etcdmigration/m")
    plugin.run(*command, stdin=" hunter2\r\n")

    spec = get(kubectl, "etcdmigration/m")["spec"]
    assert (len(spec["source"]["endpoints"]), spec.get("confirm")) == (2, None)
    assert secret_data(kubectl, spec["source"]["passwordRef"]["name"]) == {"username": b"root", "password": b" hunter2"}
    assert secret_data(kubectl, spec["source"]["tlsRef"]["name"])["tls.key"] == key.read_bytes()
    reference = spec["kubeadm"]["kubeconfigRef"]
    loaded, client = load_kubeconfig(secret_data(kubectl, reference["name"])[reference["key"]], lambda _: True)
    await client.close()
    assert loaded.host == config["clusters"][0]["cluster"]["server"]
    assert not any("ownerReferences" in secret["metadata"] for secret in get(kubectl, "secrets")["items"])


def test_start_keeps_a_secret_of_the_user(plugin: Plugin, kubectl: Kubectl) -> None:
    kubectl.ok("create", "secret", "generic", "m-source-password", "--from-literal=password=mine")
    assert_one_line_error(plugin.try_run(*START, "--user", "root", stdin="x"), "did not create it")
    assert secret_data(kubectl, "m-source-password") == {"password": b"mine"}


def test_blocked_migration_is_reported_and_gets_no_cutover(plugin: Plugin, kubectl: Kubectl) -> None:
    with running(plugin, *START, "--timeout", "1m") as output:
        read_until(output, "etcdmigration/m created")
        report(kubectl, 1, phase="Blocked", blockers=[{"reason": "TargetInUse", "message": "It has keys."}])
        text = read_until(output, "error: EtcdMigration m is blocked. It has keys.")
    assert "etcd 3.5.21" in text
    assert_one_line_error(plugin.try_run("migrate", "cutover", "m", "--yes"), "It has keys.")


@pytest.mark.usefixtures("migration")
def test_cutover_needs_confirmation_and_is_retried_after_a_cancellation(plugin: Plugin, kubectl: Kubectl) -> None:
    assert "Pass --yes" in plugin.try_run("migrate", "cutover", "m").stderr
    assert "confirm: first" in plugin.run("migrate", "cutover", "m", "--dry-run")
    assert get(kubectl, "etcdmigration/m")["metadata"]["generation"] == 1

    command = ("migrate", "cutover", "m", "--yes", "--timeout", "1m")
    with running(plugin, *command) as output:
        assert "about 25s" in read_until(output, "cutover requested")
        report(kubectl, 2, phase="Canceled", cutoverID="second", attempt=attempt("1", cancellation="Time is up."))
        read_until(output, "error: The cutover was canceled. Time is up.")

    with running(plugin, *command) as output:
        read_until(output, "cutover requested")
        assert get(kubectl, "etcdmigration/m")["spec"]["confirm"] == "second"
        report(kubectl, 3, phase="Copying", cutoverID="second", liftFenceCommand=LIFT_COMMAND)
        read_until(output, LIFT_COMMAND)
        report(kubectl, 3, phase="Completed", cutoverID="second", liftFenceCommand=None)
        rest = output.read()
    assert "Do not lift" in rest
    assert "kubectl delete etcdmigration m" in rest
    assert_one_line_error(plugin.try_run("migrate", "cancel", "m"), "can no longer be canceled")
    assert "unchanged" in plugin.run("migrate", "cutover", "m")


@pytest.mark.usefixtures("migration")
def test_cancel_waits_for_the_cancellation(plugin: Plugin, kubectl: Kubectl) -> None:
    plugin.run("migrate", "cutover", "m", "--yes", "--no-wait")
    report(kubectl, 2, phase="Restoring", liftFenceCommand=LIFT_COMMAND)
    with running(plugin, "migrate", "cancel", "m", "--timeout", "1m") as output:
        assert LIFT_COMMAND in read_until(output, "Waiting for the operator")
        assert "confirm" not in get(kubectl, "etcdmigration/m")["spec"]
        report(kubectl, 3, phase="Canceled", message="The source accepts writes.")
        assert output.read().endswith("Canceled: The source accepts writes.\n")


def test_only_a_bound_control_plane_is_retired(plugin: Plugin, kubectl: Kubectl) -> None:
    command = ("migrate", "retire", "m", "--timeout", "1m")
    assert_one_line_error(plugin.try_run(*command), "has no ApiServerBinding m")
    spec = {"clusterRef": {"name": "a"}, "target": {"kubeadm": {"kubeconfigRef": {"name": "m-kubeconfig"}}}}
    manifest = {"apiVersion": API_VERSION, "kind": "ApiServerBinding", "metadata": {"name": "m"}, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)
    assert_one_line_error(plugin.try_run(*START), "ApiServerBinding m already exists")
    assert_one_line_error(plugin.try_run(*command, "--yes"), "is Pending")
    set_status(kubectl, "apiserverbinding/m", {"phase": "Bound", "observedGeneration": 1})
    assert "Pass --yes" in plugin.try_run(*command).stderr
    with running(plugin, *command, "--yes") as output:
        read_until(output, "retirement requested")
        set_status(kubectl, "apiserverbinding/m", {"observedGeneration": 2, "stackedEtcd": "Retired"})
        read_until(output, "is retired")


@pytest.mark.usefixtures("migration")
def test_other_commands_include_the_migration(plugin: Plugin, kubectl: Kubectl, tmp_path: Path) -> None:
    report(kubectl, 1, message="Cannot reach https://root:hunter2@192.0.2.1:2379.")
    assert "m, ReadyForCutover" in plugin.run("status", "a")
    assert json.loads(plugin.run("migrate", "status", "m", "-o", "json"))["status"]["estimatedDowntime"] == "25s"
    plugin.run("report", "a", "--file", tmp_path / "report")
    with tarfile.open(tmp_path / "report") as tar:
        (file,) = (tar.extractfile(entry) for entry in tar if entry.name.endswith("etcdmigrations.yaml"))
        assert file is not None
        assert b"https://REDACTED@192.0.2.1" in file.read()
    keys = [f"--from-literal={key}={key}" for key in ("ca.crt", "tls.crt", "tls.key", "endpoints")]
    kubectl.ok("create", "secret", "generic", "a-client", *keys)
    assert "m has not finished moving data" in plugin.try_run("export", "a", "--for", "env", "--dir", tmp_path).stderr
