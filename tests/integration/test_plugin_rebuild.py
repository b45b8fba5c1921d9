"""Runs `kubectl etcd accept`, and the commands that a blocked rebuild prints, against a real API server.

No operator runs. The tests call its selection, and write the status. See `test_plugin_store` for the plugin's pod.
"""

import json
import re
import shlex
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from devtools.plugin import Plugin
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.folder import Folder
from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.restore_source import resolve_source
from etcd_operator.clients.kube.store_pods import StoreRunReader
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.selection_pod import SelectionPod
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.store.segments import Segment, Span, to_milliseconds
from etcd_operator.core.store.selection import Point, select
from integration.kubectl import Kubectl
from integration.plugin_process import (
    SCHEDULE,
    STORE,
    assert_one_line_error,
    kubectl,
    plugin,
    running,
    set_status,
    store,
)
from support.encryption import RECIPIENT, with_consent
from support.plugin import condition, healthy_status, lost_quorum_status
from support.stored_backups import save_backup

__all__ = ["kubectl", "plugin", "store"]
pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("schedule")]

DECRYPTION = {"decryption": {"identityRef": {"name": "age"}}}
STARTED = {**healthy_status(), "clusterID": "e9", "bootstrap": {"clusterID": "e9", "id": "i"}}


@pytest.fixture
def schedule(kubectl: Kubectl, plugin: Plugin) -> None:
    spec = {"clusterRef": {"name": "a"}, "schedule": "@daily", "store": STORE}
    spec = with_consent(spec)
    manifest = {"apiVersion": API_VERSION, "kind": "EtcdBackupSchedule", "metadata": {"name": "s"}, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)


@pytest.fixture
def folder(store: Path, tmp_path: Path) -> Path:
    """The empty store that the plugin's pod reads."""
    shutil.rmtree(tmp_path / "backups")
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups"


async def fill_store(folder: Path, namespace: str, cause: str) -> None:
    """Store the encrypted backup `good`, and something later because of which a rebuild asks."""
    files = Folder(folder)
    await save_backup(files, "good", age=timedelta(hours=1), namespace=namespace, recipients=[RECIPIENT])
    later_backups: dict[str, Manifest] = {
        "histories": {"cluster_id": "e2"},
        "held backup": {"keys": 1},
        "damaged backup": {},
        "safety snapshot": {"safety_snapshot": True},
    }
    if cause in later_backups:
        await save_backup(files, "later", revision=2000, namespace=namespace, **later_backups[cause])
    if cause == "damaged backup":
        await files.delete(next(name for name in await files.list() if re.fullmatch(r"later\..*zst", name)))
    if timeline := {"missing segment": f"{namespace}.e1", "missing base": f"{namespace}.e2"}.get(cause):
        now_ms = to_milliseconds(datetime.now(UTC))
        span = Span(timeline=timeline, first_revision=1500, last_revision=1600, since_ms=now_ms, until_ms=now_ms)
        (folder / "s.segments").mkdir()
        (folder / "s.segments" / Segment(span=span, checksum="0" * 32, is_encrypted=False).name).write_bytes(b"?")


def cluster_manifest(bootstrap: Manifest) -> Manifest:
    return {
        "apiVersion": API_VERSION,
        "kind": "EtcdCluster",
        "metadata": {"name": "a"},
        "spec": {"bootstrap": bootstrap},
    }


def get_cluster(kubectl: Kubectl) -> EtcdCluster:
    return EtcdCluster.model_validate_json(kubectl.ok("get", "etcdcluster/a", "-ojson"))


def create_blocked(kubectl: Kubectl, bootstrap: Manifest, *flags: str, reason: str = "BackupUnavailable") -> None:
    kubectl.ok("delete", "etcdcluster/a")
    kubectl.ok("apply", *flags, "-f", "-", stdin=cluster_manifest(bootstrap))
    status = {"phase": "Blocked", "helpers": {"image": "operator:1"}, "conditions": [condition("Degraded", reason)]}
    set_status(kubectl, "etcdcluster/a", status)


def report_start(kubectl: Kubectl) -> None:
    set_status(kubectl, "etcdcluster/a", STARTED | {"observedGeneration": get_cluster(kubectl).metadata.generation})


async def select_as_operator(kube: Kube, cluster: EtcdCluster, folder: Path) -> Point | Failed:
    async def observe(run: StoreRun) -> StoreRun:
        return run

    runs, now = cast(StoreRunReader, SimpleNamespace(kube=kube, observe=observe)), datetime.now(UTC)
    assert cluster.spec.bootstrap.from_
    _, run = await resolve_source(runs, cluster, cluster.spec.bootstrap.from_, None, ProtectedEtcd.of(cluster), now)
    assert run
    assert isinstance(run.task, SelectionPod)
    return select(await read_catalog(Folder(folder)), run.task.query, now)


@pytest.mark.parametrize(
    ("place", "flags"), [(SCHEDULE, ()), ({"store": STORE}, ("--server-side",))], ids=["schedule", "store"]
)
@pytest.mark.parametrize(
    "cause", ["histories", "held backup", "damaged backup", "safety snapshot", "missing segment", "missing base"]
)
async def test_printed_command_starts_a_blocked_rebuild_and_the_manifest_still_applies(
    plugin: Plugin, kubectl: Kubectl, kube: Kube, folder: Path, cause: str, place: Manifest, flags: tuple[str, ...]
) -> None:
    await fill_store(folder, plugin.namespace, cause)
    bootstrap = {"from": place, "startEmptyIfNoBackup": True, **DECRYPTION}
    create_blocked(kubectl, bootstrap, *flags)
    before = get_cluster(kubectl)
    refusal = await select_as_operator(kube, before, folder)
    assert isinstance(refusal, Failed)
    command = shlex.split(re.findall("`kubectl etcd (restore .*?)`", refusal.message)[0])

    with running(plugin, *command, "--yes") as output:
        assert "etcdcluster/a patched\n" in iter(output)
        kubectl.ok("apply", *flags, "-f", "-", stdin=cluster_manifest(bootstrap))
        chosen = get_cluster(kubectl)
        point = await select_as_operator(kube, chosen, folder)
        assert isinstance(point, Point)
        assert [point.base.name, "--at", str(point.revision)] == command[-3:]
        assert chosen.spec.bootstrap.decryption == before.spec.bootstrap.decryption
        report_start(kubectl)
        assert "error" not in output.read()
    assert get_cluster(kubectl).spec == before.spec
    kubectl.ok("apply", *flags, "-f", "-", stdin=cluster_manifest(bootstrap))
    assert get_cluster(kubectl).spec == before.spec


@pytest.mark.parametrize("flags", [(), ("--server-side",)], ids=["client-side", "server-side"])
async def test_manifest_applies_after_an_interrupted_command(
    plugin: Plugin, kubectl: Kubectl, folder: Path, flags: tuple[str, ...]
) -> None:
    await fill_store(folder, plugin.namespace, "histories")
    bootstrap = {"from": {"store": STORE}, "startEmptyIfNoBackup": True}
    create_blocked(kubectl, bootstrap, *flags)
    plugin.run("restore", "a", "--from=later", "--at=2000", "--yes", "--no-wait")
    report_start(kubectl)
    kubectl.ok("apply", *flags, "-f", "-", stdin=cluster_manifest(bootstrap))


@pytest.mark.parametrize(
    "bootstrap",
    [{}, {"from": {"store": {"s3": {"bucket": "typo"}}}, "startEmptyIfNoBackup": True}],
    ids=["none", "other"],
)
async def test_source_in_another_place_is_removed_after_the_start(
    plugin: Plugin, kubectl: Kubectl, folder: Path, bootstrap: Manifest
) -> None:
    await save_backup(Folder(folder), "good", namespace=plugin.namespace)
    create_blocked(kubectl, bootstrap, reason="UnexpectedData")
    before, command = get_cluster(kubectl), ["restore", "a", "--schedule", "s", "--latest"]
    if not bootstrap:
        steps = json.loads(plugin.run("status", "a", "-ojson"))["nextSteps"]
        assert shlex.split(steps[-1]["command"])[2:7] == command
    with running(plugin, *command, "--yes") as output:
        assert "etcdcluster/a patched\n" in iter(output)
        patched = json.loads(kubectl.ok("get", "etcdcluster/a", "-ojson"))["spec"]["bootstrap"]
        assert patched == {"from": SCHEDULE, "startEmptyIfNoBackup": False}
        report_start(kubectl)
        assert "error" not in output.read()
    assert get_cluster(kubectl).spec == before.spec
    kubectl.ok("apply", "-f", "-", stdin=cluster_manifest(bootstrap))
    assert kubectl.ok("get", "etcdrestores", "-oname") == ""


async def test_point_that_replaces_the_point_of_the_manifest_stays(
    plugin: Plugin, kubectl: Kubectl, folder: Path
) -> None:
    await save_backup(Folder(folder), "good", namespace=plugin.namespace)
    create_blocked(kubectl, {"from": SCHEDULE | {"name": "expired"}})
    with running(plugin, "restore", "a", "--from=good", "--yes") as output:
        assert "etcdcluster/a patched\n" in iter(output)
        report_start(kubectl)
        assert "error" not in output.read()
    kubectl.ok("apply", "-f", "-", stdin=cluster_manifest({"from": SCHEDULE | {"name": "good"}}))


async def test_source_that_another_client_resets_is_reported(plugin: Plugin, kubectl: Kubectl, folder: Path) -> None:
    await save_backup(Folder(folder), "good", namespace=plugin.namespace)
    create_blocked(kubectl, {"from": SCHEDULE})
    with running(plugin, "restore", "a", "--from=good", "--yes") as output:
        assert "etcdcluster/a patched\n" in iter(output)
        kubectl.ok("patch", "etcdcluster/a", "--type=merge", '-p={"spec":{"bootstrap":{"from":{"name":null}}}}')
        set_status(kubectl, "etcdcluster/a", {"observedGeneration": get_cluster(kubectl).metadata.generation})
        assert "error: Another client has reset spec.bootstrap" in output.read()


# --- kubectl etcd accept


@pytest.mark.parametrize("is_stored", [True, False])
def test_accept_succeeds_only_if_the_store_has_the_acceptance(
    plugin: Plugin, kubectl: Kubectl, is_stored: bool
) -> None:
    report_start(kubectl)
    with running(plugin, "accept", "a", "--yes") as output:
        name = next(line for line in output if line.startswith("etcdbackup/")).split()[0]
        set_status(kubectl, name, {"observedGeneration": 1, "phase": "Completed", "accepted": is_stored or None})
        assert ("did not accept the data" not in output.read()) == is_stored


def test_accept_uses_the_settings_of_the_schedule_and_names_the_loss(plugin: Plugin, kubectl: Kubectl) -> None:
    report_start(kubectl)
    encryption = {"recipients": [RECIPIENT], "identityRef": {"name": "age"}}
    helpers = {"podTemplate": {"spec": {"nodeSelector": {"egress": "yes"}}}}
    settings = {"spec": {"encryption": encryption, "allowUnencrypted": None, "verify": "Restore", "helpers": helpers}}
    kubectl.ok("patch", "etcdsched/s", "--type=merge", f"-p={json.dumps(settings)}")
    held = {"name": "monday", "time": "2030-01-01T00:00:00Z", "keys": 900, "clusterID": "e1"}
    set_status(kubectl, "etcdsched/s", {"heldBackups": [held]})
    result = plugin.try_run("accept", "a", "--schedule=s", "--dry-run", "-ojson")
    spec = json.loads(result.stdout)["spec"]
    assert (spec["acceptClusterID"], spec["encryption"]) == ("e9", {"recipients": [RECIPIENT]})
    assert spec["store"]["s3"]["bucket"] == "etcd"
    assert spec["helpers"]["podTemplate"]["spec"] == helpers["podTemplate"]["spec"]
    assert "Backup monday (keys: 900) can then expire." in result.stderr


def test_accept_needs_a_confirmation_and_a_quorum(plugin: Plugin, kubectl: Kubectl) -> None:
    report_start(kubectl)
    assert plugin.try_run("accept", "a").returncode == 1
    set_status(kubectl, "etcdcluster/a", lost_quorum_status())
    assert_one_line_error(plugin.try_run("accept", "a", "--yes"), "is not available")
    assert kubectl.ok("get", "etcdbackups", "-oname") == ""
