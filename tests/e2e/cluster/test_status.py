"""The status reflects member failures and recoveries within seconds."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from devtools import environment, kube
from e2e.framework.cluster import Etcd, condition_of, reports_unhealthy
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

#: Time for the status to reflect a failure that Kubernetes or etcd reports, and to reflect a silent hang.
STATUS_TIMEOUT_SECONDS, HANG_TIMEOUT_SECONDS = 5.0, 10.0


def test_killed_pod_and_its_recovery_are_reported(etcd: Etcd) -> None:
    """The cluster is new, because the operator suppresses an event that repeats a recent one."""
    etcd.create()
    etcd.wait_reconciled()
    etcd.delete_events()
    uid = etcd.kill("a-1", grace=0)
    observed = etcd.wait(
        lambda current: reports_unhealthy(current, "a-1"),
        what="a-1 is reported as down",
        timeout=STATUS_TIMEOUT_SECONDS,
    )
    assert observed["status"]["quorum"] == "2/3"
    assert (observed["status"]["readyMembers"], observed["status"]["toleratedFailures"]) == (2, 0)
    assert kube.is_true(observed, "Available")
    assert condition_of(observed, "Degraded")["status"] == "True"
    assert observed["status"]["phase"] == "Degraded"
    etcd.wait_replaced("a-1", uid)
    etcd.wait(environment.is_available, what="the member is reported as healthy", timeout=STATUS_TIMEOUT_SECONDS)
    assert "MembersUnhealthy" in etcd.event_reasons()


def test_new_leader_is_reported_after_leader_is_killed(shared: Etcd) -> None:
    leader = shared.status()["leader"]
    shared.kill(leader, grace=0)
    shared.wait_status(
        lambda current: current.get("leader") not in (None, leader), what="another leader", timeout=HANG_TIMEOUT_SECONDS
    )
    shared.wait_available()


def test_killing_all_pods_is_reported_as_unavailable(shared: Etcd) -> None:
    # Kill the pods concurrently. Otherwise, on a busy machine, the first returns before the last is gone.
    with ThreadPoolExecutor() as executor:
        list(executor.map(lambda pod: shared.kill(pod, grace=0), shared.pods()))
    observed = shared.wait(
        lambda current: condition_of(current, "Available").get("status") != "True",
        what="not available",
        timeout=STATUS_TIMEOUT_SECONDS,
    )
    assert observed["status"]["toleratedFailures"] == 0
    shared.wait_available(timeout=60)


def signal(local: LocalCluster, etcd: Etcd, pods: list[str], name: str) -> None:
    """Send a signal to the etcd of each pod."""
    for pod in pods:
        node, container = etcd.container(pod)
        result = local.exec(node, ["ctr", "-n", "k8s.io", "tasks", "kill", "-s", name, container])
        # The kubelet's liveness probe may have replaced a stopped container by now; then there is nothing to wake.
        assert result.returncode == 0 or name == "SIGCONT", result


def test_hung_member_is_reported(shared: Etcd, local: LocalCluster) -> None:
    signal(local, shared, ["a-2"], "SIGSTOP")
    shared.wait(
        lambda current: reports_unhealthy(current, "a-2"),
        what="a-2 is reported as unreachable",
        timeout=HANG_TIMEOUT_SECONDS,
    )
    signal(local, shared, ["a-2"], "SIGCONT")
    shared.wait_available()


def test_cluster_with_all_members_hung_is_not_available(shared: Etcd, local: LocalCluster) -> None:
    pods = sorted(shared.pods())
    signal(local, shared, pods, "SIGSTOP")
    observed = shared.wait(
        lambda current: condition_of(current, "Available").get("status") in ("Unknown", "False"),
        what="the member is reported as unreachable",
        timeout=HANG_TIMEOUT_SECONDS,
    )
    assert condition_of(observed, "Available")["reason"] in ("QuorumUnknown", "QuorumLost")
    shared.wait_status(
        lambda current: current["readyMembers"] == 0,
        what="no member is reported as ready",
        timeout=HANG_TIMEOUT_SECONDS,
    )
    signal(local, shared, pods, "SIGCONT")
    shared.wait_available()
