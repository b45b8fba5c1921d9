"""`history`, `get` and `snapshot` read an encrypted continuous backup through a temporary pod."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import pass_a_moment, start_recording
from e2e.framework.cluster import Etcd
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, PLUGIN_MANAGER
from support.encryption import KEY_FILE, RECIPIENT, identity_secret
from support.past import documents

pytestmark = pytest.mark.slow

CANARY = "confidential-7f3a9c"
#: It exceeds a pipe's buffer, so the plugin cannot finish and delete its pod until the test reads the output.
OLD_VALUE = CANARY * 10_000
NEW_VALUE = "replaced-52be01"
SELECTION = ("a", "--prefix=/app/", "--identity-secret=key")
TEMPORARY_OBJECTS = f"{MANAGED_BY_LABEL}={PLUGIN_MANAGER}"


def test_past_values_travel_only_through_the_exec_stream(etcd: Etcd, s3: S3Server, tmp_path: Path) -> None:
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    etcd.create(members=1)
    etcd.cluster.apply(identity_secret(KEY_FILE, name="key", namespace=etcd.namespace))
    allow_pods_without_exec(etcd, "viewer")
    start_recording(etcd, s3, encryption={"recipients": [RECIPIENT]})
    plugin.run("ctl", "a", "--", "put", "/app/greeting", stdin=OLD_VALUE)
    plugin.run("ctl", "a", "--", "put", "/app/greeting", NEW_VALUE)

    changes, pod_log = read_history(etcd, plugin)
    assert [(change["type"], change["value"]) for change in changes] == [("Created", OLD_VALUE), ("Updated", NEW_VALUE)]
    assert pod_log == ""

    at = f"--at={changes[0]['revision']}"
    assert [item["value"] for item in json.loads(plugin.run("get", *SELECTION, at, "-ojson"))["items"]] == [OLD_VALUE]
    file = tmp_path / "old.db"
    assert "etcdutl snapshot restore" in plugin.run("snapshot", "a", file, at, "--identity-secret=key")
    assert OLD_VALUE.encode() in file.read_bytes()
    assert NEW_VALUE.encode() not in file.read_bytes()

    refusal = plugin.try_run("get", *SELECTION, "--as=viewer")
    assert (refusal.returncode, refusal.stdout) == (1, "")
    assert "pods/exec" in refusal.stderr
    assert "--local" in refusal.stderr

    for plural in ("pods", "networkpolicies"):
        etcd.cluster.wait_until_gone(plural, etcd.namespace, labels=TEMPORARY_OBJECTS)
    events = json.dumps(etcd.cluster.list("events", etcd.namespace))
    assert CANARY not in events
    assert NEW_VALUE not in events


def allow_pods_without_exec(etcd: Etcd, user: str) -> None:
    create = ("create", "-n", etcd.namespace)
    etcd.cluster.kubectl(*create, "role", "pods", "--verb=create,delete", "--resource=pods")
    etcd.cluster.kubectl(*create, "rolebinding", "pods", "--role=pods", f"--user={user}")
    etcd.cluster.kubectl(*create, "rolebinding", "view", "--clusterrole=view", f"--user={user}")


def read_history(etcd: Etcd, plugin: Plugin) -> tuple[list[Any], str]:
    """Return the changes, and the log of the temporary pod after it has sent the first value."""
    # The command waits for a segment that covers this time. Without a later write, that would take minutes.
    moment = pass_a_moment()
    plugin.run("ctl", "a", "--", "put", "/other", "later")
    command = plugin.command("history", *SELECTION, f"--at={moment}", "-ojson")
    with subprocess.Popen(
        command, env=plugin.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        first_line = process.stdout.readline()
        assert first_line, "the command failed"
        (pod,) = etcd.cluster.list("pods", etcd.namespace, labels=TEMPORARY_OBJECTS)
        assert len(etcd.cluster.list("networkpolicies", etcd.namespace, labels=TEMPORARY_OBJECTS)) == 1
        log = etcd.cluster.kubectl("logs", "-n", etcd.namespace, pod["metadata"]["name"], "--all-containers")
        output = first_line + process.stdout.read()
    assert process.returncode == 0
    return documents(output), log
