"""Argo CD and Flux evaluate the documented health checks on statuses that the controllers wrote in the simulator."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.unmanaged import UnmanagedEtcd
from etcd_operator.controllers.unmanaged.state import Observation
from etcd_operator.controllers.unmanaged.status import build_status
from etcd_operator.core.helper.monitor import EtcdFacts, MonitorReport, UnmanagedReason
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from localcluster.build import programs
from localcluster.progress import Progress
from model.scenarios.product.builders import BACKUP, BINDING, CLUSTER, RESTORE, SCHEDULE, start_cluster
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION
from support.docs import code_blocks

pytestmark = pytest.mark.slow

#: Returns the health of an object in Argo CD and in Flux, given its kind and name.
Health = Callable[[str, str], tuple[str, str]]

HEALTHY = ("Healthy", "Current")
PROGRESSING = ("Progressing", "InProgress")
FAILED = ("Degraded", "Failed")
#: Flux keeps waiting, because the operator or the user can still resolve the problem.
DEGRADED = ("Degraded", "InProgress")

FACTS = EtcdFacts(cluster_id="e1", revision=1, version="3.6.0")
GUIDE = (ROOT / "docs/content/how-to/gitops.md").read_text()


@pytest.fixture
def world() -> Iterator[Simulation]:
    with closing(Simulation()) as simulation:
        yield simulation


def argo_cd_health(manifest: Manifest, folder: Path) -> str:
    (settings,) = (block for block in code_blocks(GUIDE, "yaml") if "name: argocd-cm" in block)
    (folder / "settings.yaml").write_text(settings)
    (folder / "object.json").write_text(json.dumps(manifest))
    arguments = "admin settings resource-overrides health object.json --argocd-cm-path=settings.yaml"
    command = [str(programs.argocd(Progress())), *arguments.split()]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=60)
    assert result.stdout.startswith("STATUS: "), result
    return result.stdout.split()[1]


def flux_health(manifest: Manifest) -> str:
    (kustomization,) = (block for block in code_blocks(GUIDE, "text") if "healthCheckExprs" in block)
    checks = yaml.safe_load(kustomization)["spec"]["healthCheckExprs"]
    if manifest["kind"] not in {check["kind"] for check in checks}:
        checks.append({**checks[0], "kind": manifest["kind"]})  # The guide says to repeat the first entry.
    request = json.dumps({"healthCheckExprs": checks, "object": manifest})
    return subprocess.check_output([programs.flux_health(Progress())], input=request, text=True, timeout=60).strip()


@pytest.fixture
def health(world: Simulation, tmp_path: Path) -> Health:
    def evaluate(kind: str, name: str) -> tuple[str, str]:
        manifest = world.store.get(kind, name)
        assert manifest is not None
        return argo_cd_health(manifest, tmp_path), flux_health(manifest)

    return evaluate


def test_cluster(world: Simulation, health: Health) -> None:
    world.user.create_cluster("a", members=3)
    assert health(CLUSTER, "a") == PROGRESSING, "the status is still the default"
    world.step()
    assert health(CLUSTER, "a") == PROGRESSING
    world.settle()
    assert health(CLUSTER, "a") == HEALTHY
    world.user.edit(CLUSTER, "a", members=5)
    assert health(CLUSTER, "a") == PROGRESSING, "the status is from an earlier generation"
    world.run_until(lambda: world.phase(CLUSTER, "a") == "Scaling")
    assert health(CLUSTER, "a") == PROGRESSING
    world.user.edit(CLUSTER, "a", members=3)
    world.settle()
    world.faults.hang_members(["a-1"])
    world.run_until(lambda: world.phase(CLUSTER, "a") == "Degraded")
    assert health(CLUSTER, "a") == DEGRADED


@pytest.mark.parametrize("fields", [{"paused": True}, {"hibernation": {"enabled": True}}], ids=str)
def test_stopped_cluster(world: Simulation, health: Health, fields: dict[str, object]) -> None:
    start_cluster(world)
    world.user.edit(CLUSTER, "a", **fields)
    world.settle()
    assert health(CLUSTER, "a") == ("Suspended", "Current")


def test_change_that_the_operator_cannot_reconcile(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.operator.buggy_kinds = {CLUSTER}
    world.user.edit(CLUSTER, "a", members=5)
    world.run_until(lambda: world.phase(CLUSTER, "a") == "Unknown")
    assert health(CLUSTER, "a") == DEGRADED


def test_backup(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.back_up("a-manual")
    world.run_until(lambda: world.phase(BACKUP, "a-manual") == "Running")
    assert health(BACKUP, "a-manual") == PROGRESSING
    world.settle()
    assert health(BACKUP, "a-manual") == HEALTHY

    world.user.delete(BACKUP, "a-manual")
    world.user.apply_again(BACKUP, "a-manual")
    world.settle()
    assert not world.is_ready(BACKUP, "a-manual")
    assert health(BACKUP, "a-manual") == HEALTHY

    world.bucket.set_state("read-only")
    world.user.back_up("a-refused")
    world.run_until(lambda: world.phase(BACKUP, "a-refused") == "Failed")
    assert health(BACKUP, "a-refused") == FAILED


def test_schedule(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=1)
    world.wait_for_scheduled_backups(2)
    assert health(SCHEDULE, "a-auto") == HEALTHY
    world.user.edit(SCHEDULE, "a-auto", suspend=True)
    world.settle()
    assert health(SCHEDULE, "a-auto") == ("Suspended", "Current")
    world.user.edit(SCHEDULE, "a-auto", suspend=False)
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(1)
    assert health(SCHEDULE, "a-auto") == DEGRADED


def test_restore(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.settle()
    source = {"backupRef": {"name": "a-old"}}
    world.user.restore("a-restore", source)
    world.run(2)
    assert health(RESTORE, "a-restore") == PROGRESSING
    world.settle()
    assert health(RESTORE, "a-restore") == HEALTHY

    world.user.delete(RESTORE, "a-restore")
    world.settle()
    world.user.apply_again(RESTORE, "a-restore")
    world.run_until(lambda: world.phase(RESTORE, "a-restore") == "Skipped")
    assert health(RESTORE, "a-restore") == HEALTHY

    world.bucket.set_state("read-only")
    world.user.restore("a-refused", source)
    world.run_until(lambda: "Cannot take the safety snapshot" in world.status(RESTORE, "a-refused").get("message", ""))
    assert health(RESTORE, "a-refused") == DEGRADED


def test_key_restore(world: Simulation, health: Health) -> None:
    kind, source = "EtcdKeyRestore", {"backupRef": {"name": "a-old"}}
    start_cluster(world)
    world.user.fill("a", 5)
    world.user.back_up("a-old")
    world.settle()
    world.user.delete_all_keys("a")
    world.user.restore_keys("a-keys", source)
    world.run_until(lambda: world.phase(kind, "a-keys") == "AwaitingConfirmation")
    assert health(kind, "a-keys") == PROGRESSING
    world.user.confirm_key_restore("a-keys")
    world.settle()
    assert health(kind, "a-keys") == HEALTHY

    world.user.restore_keys("a-expired", source, expiresAfter="1m")
    world.run_until(lambda: world.phase(kind, "a-expired") == "Failed")
    assert health(kind, "a-expired") == FAILED


def test_binding(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.api_servers["blue"].git_config = "script"
    for tenant in ("red", "blue"):
        world.user.sync_api_server(tenant)
        world.user.bind(tenant, "a")
    world.run_until(lambda: world.phase(BINDING, "red") == "Updating")
    assert health(BINDING, "red") == PROGRESSING
    world.run_until(lambda: world.is_ready(BINDING, "red"))
    assert health(BINDING, "red") == HEALTHY
    assert health(BINDING, "blue") == DEGRADED


def test_migration(world: Simulation, health: Health) -> None:
    kind = "EtcdMigration"
    world.user.create_cluster("b")
    world.settle()
    world.source.is_reachable = False
    world.user.create_migration()
    world.run_until(lambda: world.phase(kind, MIGRATION) == "Blocked")
    assert health(kind, MIGRATION) == DEGRADED
    world.source.is_reachable = True
    world.run_until(lambda: world.phase(kind, MIGRATION) == "ReadyForCutover")
    world.user.confirm_cutover()
    world.run_until(lambda: world.source.fences)
    assert health(kind, MIGRATION) == PROGRESSING
    world.run_until(lambda: world.phase(kind, MIGRATION) == "Completed")
    assert health(kind, MIGRATION) == HEALTHY


@pytest.mark.parametrize(
    ("report", "silent_seconds", "expected"),
    [
        (None, 0, PROGRESSING),
        (None, 600, DEGRADED),
        (MonitorReport(facts=FACTS), 0, HEALTHY),
        (MonitorReport(facts=replace(FACTS, alarms=("NOSPACE",))), 0, ("Degraded", "Current")),
        (MonitorReport(reason=UnmanagedReason.UNREACHABLE, message="No response."), 0, DEGRADED),
    ],
    ids=["starting", "not monitored", "ready", "alarm", "unreachable"],
)
def test_unmanaged_etcd(
    report: MonitorReport | None, silent_seconds: float, expected: tuple[str, str], tmp_path: Path
) -> None:
    manifest: Manifest = {
        "apiVersion": API_VERSION,
        "kind": "UnmanagedEtcd",
        "metadata": {"name": "a", "generation": 1},
        "spec": {"endpoints": ["https://a:2379"]},
    }
    observed = Observation(
        etcd=UnmanagedEtcd.model_validate(manifest),
        at=datetime(2026, 1, 1, tzinfo=UTC),
        agent=HelpersStatus(image="i"),
        report=report,
        silent_seconds=silent_seconds,
    )
    manifest["status"] = as_json(build_status(observed))
    assert (argo_cd_health(manifest, tmp_path), flux_health(manifest)) == expected
