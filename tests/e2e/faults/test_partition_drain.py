"""When nodes are partitioned or drained, no member is removed, no acknowledged write is lost, and status is accurate.

The first node runs the API server, so these tests never partition it.
"""

import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest

from devtools import environment, kube
from e2e.framework.cluster import (
    OPERATOR,
    OPERATOR_PODS,
    TAKEOVER_TIMEOUT_SECONDS,
    Cluster,
    Etcd,
    Manifest,
    condition_of,
    identity,
    reports_unhealthy,
    transfer_leadership,
)
from e2e.framework.members import member_on, resize
from e2e.framework.writers import MIN_WRITES, run_writers
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

#: Time for the status to report a partitioned member, and then its recovery.
MEMBER_REPORT_TIMEOUT_SECONDS, MEMBER_RETURN_TIMEOUT_SECONDS = 10.0, 30.0
#: Time for the status to reflect a failure.
STATUS_TIMEOUT_SECONDS = 15.0
#: Time for Kubernetes to detect that a node is unreachable or has returned, on a busy machine.
NODE_TIMEOUT_SECONDS = 60.0
#: Time to drain one node, including blocked evictions.
DRAIN_TIMEOUT_SECONDS = 180.0


@pytest.fixture
def reachable(cluster: Cluster, local: LocalCluster) -> Iterator[LocalCluster]:
    """The local cluster. All nodes are reconnected and uncordoned after the test."""
    yield local
    for node in local.nodes:
        local.heal(node.name)
    for node in local.nodes:
        cluster.kubectl("uncordon", node.name)
        cluster.wait_for_one(lambda observed: kube.is_true(observed, "Ready"), "nodes", None, node.name, timeout=90)
    cluster.wait_for(lambda pods: all(map(kube.is_ready_pod, pods.values())), "pods", OPERATOR, labels=OPERATOR_PODS)


def operator_nodes(cluster: Cluster) -> dict[str, str]:
    """Return the node of each ready operator pod, by pod name."""
    pods = cluster.list("pods", OPERATOR, labels=OPERATOR_PODS)
    return {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods if kube.is_ready_pod(pod)}


def standby(cluster: Cluster) -> str:
    """The operator's pod that does not lead."""
    leader = environment.leader_pod(cluster)
    return next(pod for pod in operator_nodes(cluster) if pod != leader)


@contextmanager
def cordoned(cluster: Cluster, nodes: Sequence[str]) -> Iterator[None]:
    """Cordon the nodes for the duration of the block."""
    if nodes:
        cluster.kubectl("cordon", *nodes)
    try:
        yield
    finally:
        if nodes:
            cluster.kubectl("uncordon", *nodes)


def move_operator_leader(cluster: Cluster, local: LocalCluster, node: str, *, standby_on: str = "") -> None:
    """Move the leading operator to `node`, and the standby to `standby_on` or any other node."""
    others = [item.name for item in local.nodes if item.name != node]
    leader = environment.leader_pod(cluster)
    if node not in operator_nodes(cluster).values():
        replace_operator(cluster, standby(cluster), without=others)
    if operator_nodes(cluster)[leader] != node:
        replace_operator(cluster, leader)
    if set(operator_nodes(cluster).values()) == {node}:  # An earlier test may have left only this node available.
        replace_operator(cluster, standby(cluster), without=[node])
    if standby_on and standby_on not in operator_nodes(cluster).values():
        replace_operator(cluster, standby(cluster), without=[item for item in others if item != standby_on] + [node])
    placement = operator_nodes(cluster)
    assert set(placement.values()) > {node}, f"no standby runs on another node: {placement}"
    here = tuple(pod for pod, on in placement.items() if on == node)
    cluster.wait_for_one(
        lambda lease: str(lease["spec"].get("holderIdentity")).startswith(here), "leases", OPERATOR, OPERATOR
    )


def replace_operator(cluster: Cluster, pod: str, *, without: Sequence[str] = ()) -> None:
    """Replace an operator pod, keeping the new pod off the nodes in `without`."""
    with cordoned(cluster, without):
        cluster.delete("pods", OPERATOR, pod)
        cluster.wait_for(
            lambda pods: pod not in pods and sum(map(kube.is_ready_pod, pods.values())) == len(pods) == 2,
            "pods",
            OPERATOR,
            labels=OPERATOR_PODS,
            what="two replicas of the operator",
        )


def wait_not_ready(cluster: Cluster, node: str) -> None:
    """Wait until Kubernetes reports the node as not ready."""
    cluster.wait_for_one(
        lambda observed: not kube.is_true(observed, "Ready"), "nodes", None, node, timeout=NODE_TIMEOUT_SECONDS
    )


def check_recovered(etcd: Etcd, before: object) -> None:
    """Assert that all members recover with their original IDs and data."""
    etcd.wait(environment.is_available, what="all healthy again", timeout=NODE_TIMEOUT_SECONDS)
    assert identity(etcd) == before
    assert not {"AddingMember", "RemovingMember"} & etcd.event_reasons()
    assert etcd.read("kept") == "yes"


def is_status_current(observed: Manifest) -> bool:
    """Whether the status describes the current generation."""
    return bool(observed["metadata"]["generation"] == observed["status"].get("observedGeneration"))


def test_cluster_stays_available_when_leader_is_partitioned(
    shared: Etcd, cluster: Cluster, reachable: LocalCluster
) -> None:
    before = identity(shared)
    control_plane, node, _ = (item.name for item in reachable.nodes)
    move_operator_leader(cluster, reachable, control_plane)
    victim = member_on(shared, node)
    transfer_leadership(shared, victim)
    with run_writers(shared) as writers:
        reachable.partition(node)
        observed = shared.wait(
            lambda current: reports_unhealthy(current, victim),
            what=f"{victim} is reported as unreachable",
            timeout=MEMBER_REPORT_TIMEOUT_SECONDS,
        )
        assert next(member for member in observed["status"]["members"] if member["name"] == victim)["reason"]
        observed = shared.wait(
            lambda current: (
                reports_unhealthy(current, victim) and current["status"].get("leader") not in (None, victim)
            ),
            what=f"{victim} is unreachable and another member is the leader",
            timeout=STATUS_TIMEOUT_SECONDS,
        )
        assert (observed["status"]["quorum"], observed["status"]["toleratedFailures"]) == ("2/3", 0)
        assert kube.is_true(observed, "Available")
        wait_not_ready(cluster, node)
        shared.patch({"spec": {"healing": {"oldDataRetention": "1h"}}})
        observed = shared.wait(is_status_current, what="a status from after the node became not ready")
        assert reports_unhealthy(observed, victim)
        assert observed["status"]["quorum"] == "2/3"
        reachable.heal(node)
        shared.wait(environment.is_available, what="healthy again", timeout=MEMBER_RETURN_TIMEOUT_SECONDS)
        check_recovered(shared, before)
    writers.check()


def test_standby_takes_over_when_operator_is_partitioned(
    shared: Etcd, cluster: Cluster, reachable: LocalCluster
) -> None:
    """The standby takes over when the Lease expires. The old leader changes nothing after it reconnects."""
    before = identity(shared)
    _, node, _ = (item.name for item in reachable.nodes)
    move_operator_leader(cluster, reachable, node)
    victim, old_leader = member_on(shared, node), environment.leader_pod(cluster)
    with run_writers(shared) as writers:
        reachable.partition(node)
        observed = shared.wait(
            lambda current: reports_unhealthy(current, victim),
            what=f"{victim} is reported as unreachable",
            timeout=TAKEOVER_TIMEOUT_SECONDS,
        )
        assert observed["status"]["quorum"] == "2/3"
        assert kube.is_true(observed, "Available")
        assert environment.leader_pod(cluster) != old_leader
        wait_not_ready(cluster, node)
        reachable.heal(node)
        check_recovered(shared, before)
    writers.check()


def test_majority_partition_reports_quorum_loss_and_recovers(
    shared: Etcd, cluster: Cluster, reachable: LocalCluster
) -> None:
    """The leading operator is on a partitioned node, and the standby is on the remaining one."""
    before = identity(shared)
    control_plane, *others = (item.name for item in reachable.nodes)
    move_operator_leader(cluster, reachable, others[0], standby_on=control_plane)
    victims = [member_on(shared, node) for node in others]
    with run_writers(shared) as writers:
        for node in others:
            reachable.partition(node)
        shared.wait(
            lambda current: condition_of(current, "Available").get("status") in ("Unknown", "False"),
            what="the cluster is reported as unavailable",
            timeout=TAKEOVER_TIMEOUT_SECONDS,
        )
        for node in others:
            wait_not_ready(cluster, node)
        current = shared.wait_condition("QuorumLost", *victims, timeout=STATUS_TIMEOUT_SECONDS)
        assert "have an unavailable node" in current
        assert shared.status()["quorum"] == "0/3"
        for node in others:
            reachable.heal(node)
        check_recovered(shared, before)
    assert len(writers.acknowledged) > MIN_WRITES
    assert not writers.find_lost_keys()


def wait_unhealthy(etcd: Etcd, member: str) -> None:
    """Wait until the status reports only this member as unhealthy."""
    etcd.wait(
        lambda current: reports_unhealthy(current, member),
        what=f"only {member} is unavailable",
        timeout=NODE_TIMEOUT_SECONDS,
    )


class Drain:
    """Runs `kubectl drain` for one node in the background, with a timeout."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        command = [
            "kubectl",
            "--kubeconfig",
            str(cluster.kubeconfig),
            "drain",
            node,
            f"--timeout={DRAIN_TIMEOUT_SECONDS:g}s",
        ]
        command += ["--ignore-daemonsets", "--delete-emptydir-data", "--force"]
        self._output: list[str] = []
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def wait_for(self, words: str) -> None:
        """Read the output until a line contains `words`. Raises AssertionError if the process exits first."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self._output.append(line)
            if words in line:
                return
        raise AssertionError(f"drain did not print {words!r}: {''.join(self._output)}")

    def finish(self) -> None:
        """Wait for the process to exit, and assert that it succeeded."""
        output, _ = self._process.communicate(timeout=DRAIN_TIMEOUT_SECONDS + 10)
        assert self._process.returncode == 0, "".join([*self._output, output])


def test_draining_each_node_keeps_quorum(shared: Etcd, cluster: Cluster, reachable: LocalCluster) -> None:
    """Volumes are node-local, so an evicted member waits for its node. The next drain waits for that member."""
    before = identity(shared)
    with run_writers(shared) as writers:
        drained = ""
        for node in (item.name for item in reachable.nodes):
            member = member_on(shared, node)
            uid = shared.pods()[member]["metadata"]["uid"]
            drain = Drain(cluster, node)
            if drained:
                drain.wait_for("violate the pod's disruption budget")
                assert shared.pods()[member]["metadata"]["uid"] == uid, "a second member is down"
                cluster.kubectl("uncordon", drained)
            drain.finish()
            wait_unhealthy(shared, member)
            drained = node
        cluster.kubectl("uncordon", drained)
        check_recovered(shared, before)
    writers.check()
    assert "QuorumLost" not in shared.event_reasons()


@pytest.mark.usefixtures("discard_shared")
def test_draining_two_of_five_members_keeps_quorum(shared: Etcd, cluster: Cluster, reachable: LocalCluster) -> None:
    """Both evicted members wait for the node that has their volumes. The other three form a quorum."""
    resize(shared, 5)
    shared.delete_events()
    before = identity(shared)
    placement = Counter(pod["spec"]["nodeName"] for pod in shared.pods().values())
    (node, members_on_node), *_ = placement.most_common()
    assert members_on_node == 2
    cluster.wait_for_one(
        lambda budget: budget["spec"]["maxUnavailable"] == 2, "poddisruptionbudgets", shared.namespace, "a"
    )
    with run_writers(shared) as writers:
        Drain(cluster, node).finish()
        shared.wait_status(
            lambda current: current["quorum"] == "3/5", what="two members are unavailable", timeout=NODE_TIMEOUT_SECONDS
        )
        cluster.kubectl("uncordon", node)
        check_recovered(shared, before)
    writers.check()
    assert "QuorumLost" not in shared.event_reasons()
