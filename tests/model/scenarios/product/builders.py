"""Starts a cluster and an API server in the whole-product simulator."""

from typing import Any

from model.simulator.product.simulation import Simulation
from model.simulator.product.user import ClientCA

CLUSTER, BINDING, BACKUP, RESTORE = "EtcdCluster", "ApiServerBinding", "EtcdBackup", "EtcdRestore"
SCHEDULE = "EtcdBackupSchedule"
DELETE_VOLUMES = {"deletionPolicy": "Delete"}


def start_cluster(world: Simulation, client_ca: ClientCA = "Disabled", **fields: Any) -> None:
    """Create the cluster `a` with an application that writes."""
    world.user.create_cluster("a", client_ca, **fields)
    world.applications.add("a")
    world.settle()
    assert world.ledger.of_cluster["a"]


def start_api_server(world: Simulation, tenant: str = "red", **fields: Any) -> None:
    world.user.sync_api_server(tenant)
    world.user.bind(tenant, "a", **fields)
    world.run_until(lambda: world.is_ready(BINDING, tenant))
    world.settle()
    assert world.phase(BINDING, tenant) == "Bound", world.describe()
    assert world.ledger.of_tenant[tenant]
