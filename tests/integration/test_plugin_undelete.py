"""Runs `kubectl etcd undelete` against a real API server. The test writes the status in place of the operator."""

import json
import subprocess

import pytest

from devtools.plugin import Plugin
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from integration.kubectl import Kubectl
from integration.plugin_process import kubectl, plugin, set_status, terminal_with
from support.restores import SOURCE

__all__ = ["kubectl", "plugin"]
pytestmark = pytest.mark.slow

PREVIEW = {
    "id": "0123456789ab",
    "revision": 9,
    "resources": [{"name": "configmaps", "create": 3, "skip": 1}],
    "objects": ["configmap/settings in namespace shop", "(2 more)"],
    "warnings": ["Check the list."],
    "conflicts": ["Skipped service/web in namespace shop: its address is taken."],
}


@pytest.fixture(autouse=True)
def backup(plugin: Plugin, kubectl: Kubectl) -> None:
    plugin.run("backup", "a", "--pvc=backups", "--name=old", "--no-wait")
    set_status(kubectl, "etcdbackup/old", {"phase": "Completed"})


def undelete(plugin: Plugin, kubectl: Kubectl, *flags: str, answer: str, **status: str) -> tuple[int, str]:
    """Type `answer` on a terminal, and return the exit code and the output."""
    command = plugin.command("undelete", "a", "Namespace/shop", "--from=old", "--name=k", "--no-wait", *flags)
    with (
        terminal_with(answer) as stdin,
        subprocess.Popen(
            command, env=plugin.environment, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process,
    ):
        try:
            kubectl.ok("wait", "etcdkeyrestore/k", "--for=create", "--timeout=30s")
            fields = {"observedGeneration": 1, "source": as_json(SOURCE), "preview": PREVIEW}
            set_status(kubectl, "etcdkeyrestore/k", {"phase": "AwaitingConfirmation", **fields, **status})
            output, _ = process.communicate(timeout=60)
        finally:
            process.terminate()
    return process.returncode, output


def key_restores(kubectl: Kubectl) -> list[Manifest]:
    return list(json.loads(kubectl.ok("get", "etcdkeyrestores", "-o", "json"))["items"])


def test_typed_name_confirms_the_preview_that_was_shown(plugin: Plugin, kubectl: Kubectl) -> None:
    code, output = undelete(plugin, kubectl, answer="a", warning="Stop kube-controller-manager.")
    assert code == 0, output
    before_prompt, _ = output.split("Type the name")
    assert "its address is taken" in before_prompt
    assert "configmap/settings in namespace shop" in before_prompt
    assert "Check the list." in before_prompt
    assert "Stop kube-controller-manager." in before_prompt
    assert "3 keys will be created" in before_prompt
    (restore,) = key_restores(kubectl)
    assert (restore["spec"]["confirm"], restore["spec"]["keys"]) == (PREVIEW["id"], {"objects": ["namespace/shop"]})


def test_declined_preview_leaves_no_request(plugin: Plugin, kubectl: Kubectl) -> None:
    code, output = undelete(plugin, kubectl, answer="no")
    assert (code, key_restores(kubectl)) == (1, [])
    assert "Nothing was changed" in output


def test_dry_run_ends_after_the_preview(plugin: Plugin, kubectl: Kubectl) -> None:
    code, output = undelete(plugin, kubectl, "--dry-run", "--yes", answer="a")
    assert (code, key_restores(kubectl)) == (0, [])
    assert "configmaps" in output


def test_refused_preview_is_shown_and_not_confirmed(plugin: Plugin, kubectl: Kubectl) -> None:
    code, output = undelete(plugin, kubectl, "--yes", answer="a", phase="Failed", message="The quota is too small.")
    assert (code, key_restores(kubectl)) == (1, [])
    assert "configmaps" in output
    assert "error: The quota is too small." in output
