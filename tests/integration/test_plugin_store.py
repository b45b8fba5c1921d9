"""Runs the forms of `kubectl etcd backups` and `restore` that read a store, against a real API server.

There is no kubelet. A wrapper around kubectl runs the real agent when the plugin first asks for its pod.
"""

import json
import re
import shlex
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from etcd_operator.agent.store.folder import Folder
from etcd_operator.api.base import API_VERSION, GROUP
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from etcd_operator.core.kube.names import MANAGER, Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.segments import Segment, Span, to_milliseconds
from integration.kubectl import Kubectl
from integration.plugin_process import (
    SCHEDULE,
    STATUS_PROGRAM,
    STORE,
    assert_one_line_error,
    kubectl,
    plugin,
    set_status,
    store,
)
from support.encryption import with_consent
from support.plugin import lost_quorum_status
from support.stored_backups import save_backup

__all__ = ["kubectl", "plugin", "store"]
pytestmark = pytest.mark.slow


@pytest.fixture
async def recording(plugin: Plugin, kubectl: Kubectl, store: Path, tmp_path: Path) -> None:
    """Schedule `s` has taken a backup at revision 1002, and recorded 40 more writes. The backup has no EtcdBackup."""
    spec = {"clusterRef": {"name": "a"}, "schedule": "@daily", "store": STORE, "continuous": {"enabled": True}}
    spec = with_consent(spec)
    manifest = {"apiVersion": API_VERSION, "kind": "EtcdBackupSchedule", "metadata": {"name": "s"}, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)
    await save_backup(Folder(tmp_path / "backups"), "s-20300101-0000", revision=1002, namespace=plugin.namespace)
    now_ms = to_milliseconds(datetime.now(UTC))
    span = Span(
        timeline=f"{plugin.namespace}.e1", first_revision=1003, last_revision=1042, since_ms=now_ms, until_ms=now_ms
    )
    (tmp_path / "backups" / "s.segments").mkdir()
    (tmp_path / "backups" / "s.segments" / Segment(span=span, checksum="0" * 32, is_encrypted=False).name).write_bytes(
        b"?"
    )


def restore(plugin: Plugin, *flags: str | Path) -> tuple[Manifest, str]:
    """Return spec.from of the request, and what the user is told."""
    result = plugin.try_run("restore", "a", *flags, "--dry-run", "-o", "json")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)["spec"]["from"], result.stderr


@pytest.mark.usefixtures("recording")
def test_latest_includes_the_recorded_writes(plugin: Plugin, kubectl: Kubectl) -> None:
    plugin.run("backup", "a", "--name=s-20300101-0000", "--no-wait")
    set_status(kubectl, "etcdbackup/s-20300101-0000", {"phase": "Completed", "revision": 1002})
    set_status(kubectl, "etcdcluster/a", lost_quorum_status("DataMissing"))
    source, text = restore(plugin, "--latest")
    assert source == SCHEDULE
    assert "(revision: 1002, keys: 100), replayed up to revision 1042" in text


@pytest.mark.usefixtures("recording")
def test_backups_without_an_etcdbackup_are_found(plugin: Plugin) -> None:
    hint = plugin.try_run("backups", "a").stderr.splitlines()[-1]
    result = plugin.try_run(*shlex.split(hint)[2:])
    assert "monday" in result.stdout
    assert "The latest point is revision 1042" in result.stderr
    assert restore(plugin, "--from=monday")[0] == SCHEDULE | {"name": "monday"}


@pytest.mark.usefixtures("recording")
@pytest.mark.parametrize("place", ["scheduleRef", "store"])
async def test_each_command_of_a_refusal_works(plugin: Plugin, store: Path, tmp_path: Path, place: str) -> None:
    await save_backup(Folder(tmp_path / "backups"), "other", revision=7, cluster_id="e2", namespace=plugin.namespace)
    refusal = plugin.try_run("restore", "a", "--latest", "--yes", *([f"--store={store}"] if place == "store" else []))
    assert refusal.returncode == 1
    commands = re.findall("`kubectl etcd (.*)`", refusal.stderr)
    sources = [json.loads(plugin.run(*shlex.split(line), "--dry-run", "-ojson"))["spec"]["from"] for line in commands]
    assert all(source.keys() == {place, "name", "revision"} for source in sources)
    assert {(source["name"], source["revision"]) for source in sources} == {("s-20300101-0000", 1042), ("other", 7)}


@pytest.mark.usefixtures("recording")
def test_user_who_may_not_create_pods_restores_without_a_preview(plugin: Plugin, kubectl: Kubectl) -> None:
    kinds = ("etcdclusters", "etcdbackups", "etcdbackupschedules", "etcdrestores")
    kubectl.ok("create", "role", "r", "--verb=get,list,create", *(f"--resource={kind}.{GROUP}" for kind in kinds))
    kubectl.ok("create", "rolebinding", "r", "--role=r", "--user=tenant")
    source, text = restore(plugin, "--latest", "--as=tenant")
    assert (source, "recovery point is unknown" in text) == (SCHEDULE, True)


@pytest.fixture
def later_backup(plugin: Plugin, kubectl: Kubectl, recording: None) -> None:
    """EtcdBackup `later` is in another store than schedule `s`, and has later data."""
    plugin.run("backup", "a", "--pvc=elsewhere", "--name=later", "--no-wait")
    status = {"phase": "Completed", "clusterID": "e1", "revision": 2000, "keys": 100}
    set_status(kubectl, "etcdbackup/later", status | {"startedAt": timestamp(datetime.now(UTC) + timedelta(minutes=1))})


@pytest.mark.usefixtures("later_backup")
def test_restore_of_a_prefix_names_a_later_backup_and_keeps_the_prefix(plugin: Plugin, kubectl: Kubectl) -> None:
    refusal = plugin.try_run("restore", "a", "--latest", "--prefix=/tenant a", "--yes", "--timeout=1s")
    commands = [shlex.split(line) for line in re.findall("`kubectl etcd (.*?)`", refusal.stderr)]
    assert [command[-1] for command in commands] == ["later", "--latest"]
    assert all(command[command.index("--prefix") + 1] == "/tenant a" for command in commands)
    assert kubectl.ok("get", "etcdkeyrestores", "-oname") == ""


@pytest.mark.usefixtures("later_backup")
def test_later_backup_in_another_store_is_not_ignored(plugin: Plugin) -> None:
    refusal = plugin.try_run("restore", "a", "--latest", "--yes")
    assert (refusal.returncode, "--from later`" in refusal.stderr) == (1, True)
    source, text = restore(plugin, "--schedule=s", "--latest")
    assert (source, "Warning: Another store has later data" in text) == (SCHEDULE, True)


def test_stored_backups_are_listed_and_verified(plugin: Plugin, kubectl: Kubectl, store: Path, tmp_path: Path) -> None:
    _, monday, friday = plugin.run("backups", "--store", store).splitlines()
    assert monday.split()[:3] == ["monday", f"{plugin.namespace}/a", "3.7.5"]
    assert friday.endswith("Latest")
    next((tmp_path / "backups").glob("monday.*.zst")).write_bytes(b"damaged")
    result = plugin.try_run("backups", "--store", store, "--verify=Checksum")
    assert (result.returncode, "cannot be decompressed" in result.stdout) == (1, True)
    assert "1 of 2 backups cannot be restored" in result.stderr
    assert kubectl.ok("get", "pods,networkpolicies", "-o", "name") == ""


@pytest.mark.usefixtures("recording")
async def test_backups_are_deleted_with_their_segments_and_objects(
    plugin: Plugin, kubectl: Kubectl, store: Path, tmp_path: Path
) -> None:
    folder = tmp_path / "backups"
    await save_backup(Folder(folder), "copy", cluster_id="d1", namespace="drill")
    plugin.run("backup", "a", "--name=monday", "--no-wait")
    listing = plugin.try_run("backups", "--store", store).stderr
    assert "drill/a: The latest point is revision 1000" in listing
    assert f"{plugin.namespace}/a: The latest point is revision 1042" in listing
    assert "Pass --yes" in plugin.try_run("backups", "--schedule=s", "--delete=monday").stderr
    assert "has no backup copy" in plugin.try_run("backups", "--schedule=s", "--delete=copy", "--yes").stderr

    assert plugin.run("backups", "--schedule=s", "--delete=monday", "--yes").strip() == "monday deleted"
    assert (list(folder.glob("monday*")), kubectl.ok("get", "etcdbackups,pods", "-oname")) == ([], "")
    assert list(folder.glob("s.segments/*"))
    plugin.run("backups", "--store", store, "--delete=friday", "--delete=s-20300101-0000", "--yes")
    assert {path.name.partition(".")[0] for path in folder.rglob("*") if path.is_file()} == {"copy"}


def test_agent_of_another_version_is_named(plugin: Plugin, store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATUS_PROGRAM", STATUS_PROGRAM.replace(".read()", ".read().replace('count', 'total')"))
    result = plugin.try_run("backups", "--store", store)
    assert (result.returncode, "has the version of this plugin" in result.stderr) == (1, True)


def test_latest_is_previewed_but_not_submitted_as_a_choice(plugin: Plugin, store: Path) -> None:
    source, text = restore(plugin, "--store", store, "--latest")
    assert "All data will be replaced with backup friday" in text
    assert (list(source), source["store"]["s3"]["proxyURL"]) == (["store"], "http://proxy:3128")


def test_image_comes_only_from_a_pod_that_is_authorized_as_the_operator(
    plugin: Plugin, kubectl: Kubectl, store: Path
) -> None:
    kubectl.ok("delete", "etcdcluster/a")
    kubectl.ok("label", "namespace", plugin.namespace, "pod-security.kubernetes.io/enforce-")
    labels = {"app.kubernetes.io/name": MANAGER}
    for name in ("operator", "tenant"):
        kubectl.ok("create", "serviceaccount", name)
        spec = {"serviceAccountName": name, "containers": [{"name": "operator", "image": f"{name}:2"}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels}, "spec": spec}
        kubectl.ok("create", "-f", "-", stdin=pod)
    kubectl.ok("label", "pod", "operator", "app.kubernetes.io/name=other", "--overwrite")
    assert_one_line_error(plugin.try_run("backups", "--store", store), "Pass it with --operator-image")
    assert_one_line_error(plugin.try_run("get", "a", "pods", "--store", store), "Check that the operator is running")

    kubectl.ok("label", "pod", "operator", f"app.kubernetes.io/name={MANAGER}", "--overwrite")
    kubectl.ok("create", "rolebinding", "operator", "--role=any", f"--serviceaccount={plugin.namespace}:operator")
    kubectl.ok("label", "rolebinding", "operator", f"app.kubernetes.io/name={MANAGER}")
    assert "(operator:2)" in plugin.try_run("backups", "--store", store).stderr


def test_mistakes_are_reported(plugin: Plugin, store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "has no backup sunday" in plugin.try_run("restore", "a", "--store", store, "--from", "sunday").stderr
    monkeypatch.setenv(STORE_VARIABLE, "{}")
    assert "error: The store settings are invalid" in plugin.try_run("backups", "--store", store).stderr
    store.write_text("s3: {bucket: etcd, prefx: a/}")
    assert_one_line_error(plugin.try_run("backups", "--store", store), "s3.prefx")
