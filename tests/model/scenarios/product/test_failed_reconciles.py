"""An object that waits for an EtcdCluster shows that the operator cannot reconcile that cluster."""

from model.scenarios.product.builders import CLUSTER, RESTORE, start_cluster
from model.simulator.product.simulation import Simulation


def test_restore_names_the_failure_of_its_cluster_and_continues_afterward(world: Simulation) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.settle()
    world.user.restore("a-restore", {"backupRef": {"name": "a-old"}})
    world.run_until(lambda: world.phase(RESTORE, "a-restore") == "Staging")

    world.operator.buggy_kinds = {CLUSTER}
    world.run_until(lambda: "cannot reconcile this EtcdCluster" in str(world.store.get(RESTORE, "a-restore")))

    world.operator.buggy_kinds.clear()
    world.run_until(lambda: world.phase(RESTORE, "a-restore") == "Completed")
