"""A failure of an operator replica or of one cluster does not block other clusters."""

import time

import pytest

from devtools import environment
from e2e.framework.cluster import OPERATOR, TAKEOVER_TIMEOUT_SECONDS, Cluster, Etcd, find_condition_text
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def kill_leader(cluster: Cluster, local: LocalCluster) -> None:
    """SIGKILL the leading operator's process on its node, so that its Lease is not released."""
    manifest = cluster.get("pods", OPERATOR, environment.leader_pod(cluster))
    assert manifest is not None
    (container,) = manifest["status"]["containerStatuses"]
    identity = container["containerID"].removeprefix("containerd://")
    result = local.exec(
        manifest["spec"]["nodeName"], ["ctr", "-n", "k8s.io", "tasks", "kill", "--all", "-s", "SIGKILL", identity]
    )
    assert result.returncode == 0, result


@pytest.mark.parametrize(
    ("killed", "limit"), [(True, TAKEOVER_TIMEOUT_SECONDS), (False, 2.0)], ids=["kill", "orderly stop"]
)
def test_standby_creates_cluster_applied_during_failover(
    etcd: Etcd, local: LocalCluster, killed: bool, limit: float
) -> None:
    """The standby takes over within `limit` seconds and finishes the old leader's work."""
    cluster = etcd.cluster
    before = holder(cluster)
    if killed:
        kill_leader(cluster, local)
    else:
        cluster.delete("pods", OPERATOR, environment.leader_pod(cluster))
    gone = time.monotonic()
    etcd.apply(members=1)
    etcd.wait(
        lambda observed: bool(observed.get("status", {}).get("conditions")),
        timeout=limit + 10,
        what="the cluster is reconciled",
    )
    # The extra 2 s cover `kubectl apply` and, in a graceful shutdown, the delivery of the signal.
    assert time.monotonic() - gone <= (limit + 2.0) * cluster.timeout_factor()
    # The old leader may have written the status before it received the signal, so check the Lease too.
    cluster.wait_for_one(
        lambda lease: lease["spec"].get("holderIdentity") not in (None, "", before),
        "leases",
        OPERATOR,
        OPERATOR,
        timeout=limit + 10,
        what="the standby is the leader",
    )
    etcd.wait_available()


def holder(cluster: Cluster) -> str:
    """Return the holder of the operator's Lease, or "" if there is none."""
    lease = cluster.get("leases", OPERATOR, OPERATOR) or {"spec": {}}
    return str(lease["spec"].get("holderIdentity") or "")


def test_crashing_clusters_do_not_block_new_cluster(cluster: Cluster, namespace: str) -> None:
    """`hack/bench create --crashing` measures the creation time in this situation."""
    crashing = [Etcd(cluster=cluster, namespace=namespace, name=f"crashing-{number}") for number in range(4)]
    for etcd in crashing:
        etcd.apply(members=1, options={"extra": {"log-level": "loud"}})
    for etcd in crashing:
        etcd.wait_condition("InvalidOption", timeout=30)
    Etcd(cluster=cluster, namespace=namespace, name="beside").create(members=1)
    assert [find_condition_text(etcd.get(), "InvalidOption") != "" for etcd in crashing] == [True] * len(crashing)
