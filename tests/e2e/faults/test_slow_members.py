"""A leader that is slow, stalled or partly cut off loses the leadership, and no member is replaced for it.

The simulator covers the decisions. These tests show that real etcd and a real kubelet provide the evidence.
"""

import pytest

from devtools.disk_faults import etcd_process_id, slow_disk, stalled_database
from devtools.endpoints import Endpoints
from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd, identity
from e2e.framework.faults import FaultContext, block_peer_traffic
from e2e.framework.proxies import PROXY, wait_members, wait_serving
from e2e.framework.writers import run_writers
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

REACTION_TIMEOUT_SECONDS = 90.0


def wait_for_other_leader(etcd: Etcd, leader: str) -> str:
    current = etcd.wait_status(
        lambda status: status.get("leader") not in (None, leader),
        what=f"another leader than {leader}",
        timeout=REACTION_TIMEOUT_SECONDS,
    )
    return str(current["leader"])


def test_slow_leader_loses_its_role_and_its_clients_until_it_gets_a_new_volume(etcd: Etcd) -> None:
    etcd.create(proxy=PROXY)
    wait_serving(etcd)
    plugin, slow, before = Plugin(etcd.cluster.kubeconfig, etcd.namespace), etcd.status()["leader"], etcd.member_ids()
    with run_writers(etcd, application="etcd-proxy") as writers, slow_disk(etcd_process_id(etcd.pods()[slow])):
        wait_for_other_leader(etcd, slow)
        etcd.wait_condition("SlowDisk", f"kubectl etcd replace {slow}")
        etcd.wait_event("MovingLeader", "an fsync takes", timeout=10)
        wait_members(etcd, 2)
        assert "per fsync" in plugin.run("status", "a")
        assert etcd.member_ids() == before

        plugin.run("replace", slow, "--yes")
        wait_members(etcd, 3)
        plugin.run("move-leader", "a", "--member", slow)
        etcd.wait_status(lambda status: status.get("leader") == slow, what=f"{slow} leads")
    writers.check()
    assert {name for name, member_id in etcd.member_ids().items() if member_id != before[name]} == {slow}


@pytest.mark.parametrize("has_access_control", [False, True])
def test_stalled_leader_loses_its_role_and_restarts_on_its_data(etcd: Etcd, has_access_control: bool) -> None:
    etcd.create(healing={"replaceAfter": "1m"}, accessControl={"enabled": has_access_control})
    etcd.wait_reconciled()
    stalled, before = etcd.status()["leader"], etcd.member_ids()
    pod = etcd.pods()[stalled]
    with run_writers(etcd) as writers, stalled_database(etcd_process_id(pod)):
        wait_for_other_leader(etcd, stalled)
        if not has_access_control:  # Otherwise, only the restart helps.
            etcd.wait_event("MovingLeader", "may be stalled", timeout=10)
        etcd.wait_replaced(stalled, pod["metadata"]["uid"], timeout=180)
        etcd.wait_reconciled()
    assert not writers.find_lost_keys()
    assert etcd.member_ids() == before


def test_cut_link_moves_the_leadership_to_the_member_that_reaches_both_ends(etcd: Etcd, local: LocalCluster) -> None:
    etcd.create(healing={"replaceAfter": "30s"})
    leader, pods, before = etcd.status()["leader"], etcd.pods(), identity(etcd)
    follower, third = sorted(pods.keys() - {leader})
    endpoints = Endpoints(cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name)
    context = FaultContext(etcd=etcd, local=local, endpoints=endpoints)
    with run_writers(etcd) as writers, block_peer_traffic(context, pods[follower], peer=pods[leader]):
        assert wait_for_other_leader(etcd, leader) == third
        etcd.wait_reconciled()
    writers.check()
    assert identity(etcd) == before
