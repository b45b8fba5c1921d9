"""Argo CD evaluates the documented health check on statuses that the controllers wrote in the simulator."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from devtools.project import ROOT
from localcluster.build import programs
from localcluster.progress import Progress
from model.scenarios.product.test_promises import BACKUP, BINDING, CLUSTER, RESTORE, SCHEDULE, start_cluster
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION
from support.docs import code_blocks

pytestmark = pytest.mark.platform

#: Returns Argo CD's health status of an object, given its kind and name.
Health = Callable[[str, str], str]


@pytest.fixture
def world() -> Iterator[Simulation]:
    with closing(Simulation()) as simulation:
        yield simulation


@pytest.fixture
def health(world: Simulation, tmp_path: Path) -> Health:
    blocks = code_blocks((ROOT / "docs/content/how-to/gitops.md").read_text(), "yaml")
    (settings,) = (block for block in blocks if "name: argocd-cm" in block)
    (tmp_path / "settings.yaml").write_text(settings)
    arguments = "admin settings resource-overrides health object.json --argocd-cm-path=settings.yaml"
    command = [str(programs.argocd(Progress())), *arguments.split()]

    def evaluate(kind: str, name: str) -> str:
        (tmp_path / "object.json").write_text(json.dumps(world.store.get(kind, name)))
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=60)
        assert result.stdout.startswith("STATUS: "), result
        return result.stdout.split()[1]

    return evaluate


def test_cluster(world: Simulation, health: Health) -> None:
    world.user.create_cluster("a", members=3)
    assert health(CLUSTER, "a") == "Progressing"
    world.step()
    assert health(CLUSTER, "a") == "Progressing"
    world.settle()
    assert health(CLUSTER, "a") == "Healthy"
    world.user.edit(CLUSTER, "a", members=5)
    assert health(CLUSTER, "a") == "Progressing", "the status is from an earlier generation"
    world.run_until(lambda: world.phase(CLUSTER, "a") == "Scaling")
    assert health(CLUSTER, "a") == "Progressing"
    world.user.edit(CLUSTER, "a", members=3)
    world.settle()
    world.faults.hang_members(["a-1"])
    world.run_until(lambda: world.phase(CLUSTER, "a") == "Degraded")
    assert health(CLUSTER, "a") == "Degraded"


@pytest.mark.parametrize("fields", [{"paused": True}, {"hibernation": "Enabled"}], ids=str)
def test_stopped_cluster(world: Simulation, health: Health, fields: dict[str, object]) -> None:
    start_cluster(world)
    world.user.edit(CLUSTER, "a", **fields)
    world.settle()
    assert health(CLUSTER, "a") == "Suspended"


def test_backup(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.back_up("a-manual")
    world.run_until(lambda: world.phase(BACKUP, "a-manual") == "Running")
    assert health(BACKUP, "a-manual") == "Progressing"
    world.settle()
    assert health(BACKUP, "a-manual") == "Healthy"

    world.user.delete(BACKUP, "a-manual")
    world.user.apply_again(BACKUP, "a-manual")
    world.settle()
    assert not world.is_ready(BACKUP, "a-manual")
    assert health(BACKUP, "a-manual") == "Healthy"

    world.bucket.set_state("read-only")
    world.user.back_up("a-refused")
    world.run_until(lambda: world.phase(BACKUP, "a-refused") == "Failed")
    assert health(BACKUP, "a-refused") == "Degraded"


def test_schedule(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=1)
    world.wait_for_scheduled_backups(2)
    assert health(SCHEDULE, "a-auto") == "Healthy"
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(1)
    assert health(SCHEDULE, "a-auto") == "Degraded"


def test_restore(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.settle()
    source = {"backupRef": {"name": "a-old"}}
    world.user.restore("a-restore", source)
    world.run(2)
    assert health(RESTORE, "a-restore") == "Progressing"
    world.settle()
    assert health(RESTORE, "a-restore") == "Healthy"

    world.user.delete(RESTORE, "a-restore")
    world.settle()
    world.user.apply_again(RESTORE, "a-restore")
    world.run_until(lambda: world.phase(RESTORE, "a-restore") == "Skipped")
    assert health(RESTORE, "a-restore") == "Healthy"

    world.bucket.set_state("read-only")
    world.user.restore("a-refused", source)
    world.run_until(lambda: "Cannot take the safety snapshot" in world.status(RESTORE, "a-refused").get("message", ""))
    assert health(RESTORE, "a-refused") == "Degraded"


def test_binding(world: Simulation, health: Health) -> None:
    start_cluster(world)
    world.api_servers["blue"].git_config = "script"
    for tenant in ("red", "blue"):
        world.user.sync_api_server(tenant)
        world.user.bind(tenant, "a")
    world.run_until(lambda: world.phase(BINDING, "red") == "RollingOut")
    assert health(BINDING, "red") == "Progressing"
    world.run_until(lambda: world.is_ready(BINDING, "red"))
    assert health(BINDING, "red") == "Healthy"
    assert health(BINDING, "blue") == "Degraded"


def test_migration(world: Simulation, health: Health) -> None:
    kind = "EtcdMigration"
    world.user.create_cluster("b")
    world.settle()
    world.source.is_reachable = False
    world.user.create_migration()
    world.run_until(lambda: world.phase(kind, MIGRATION) == "Blocked")
    assert health(kind, MIGRATION) == "Degraded"
    world.source.is_reachable = True
    world.run_until(lambda: world.phase(kind, MIGRATION) == "ReadyForCutover")
    world.user.edit(kind, MIGRATION, cutover=True)
    world.run_until(lambda: world.source.fences)
    assert health(kind, MIGRATION) == "Progressing"
    world.run_until(lambda: world.phase(kind, MIGRATION) == "Completed")
    assert health(kind, MIGRATION) == "Healthy"
