"""An operator with other templates restarts existing clusters in order, and only when it may."""

import json
from collections.abc import Iterator

import pytest

from devtools import environment
from e2e.framework.cluster import OPERATOR, Cluster, Etcd, Manifest, condition_of
from etcd_operator.core.kube.names import APPROVE_ROLLOUT

pytestmark = pytest.mark.slow

#: Runs the operator as a later version would, with a different member configuration and a different proxy pod.
NEXT_VERSION = """
from etcd_operator.controllers.cluster.resources import proxy
from etcd_operator.core.etcd import config
from etcd_operator.main import main

config.WATCH_PROGRESS_INTERVAL = "6s"
proxy.PRE_STOP_SECONDS = 1
main()
"""


def deploy_operator(cluster: Cluster, command: list[str] | None, mode: str) -> None:
    container = {"name": "operator", "command": command, "env": [{"name": "ROLLOUT_MODE", "value": mode}]}
    patch = json.dumps({"spec": {"template": {"spec": {"containers": [container]}}}})
    cluster.kubectl("-n", OPERATOR, "patch", "deployment", OPERATOR, "--patch", patch)
    environment.wait_for_operator(cluster)


@pytest.fixture
def restored_operator(cluster: Cluster) -> Iterator[None]:
    yield
    deploy_operator(cluster, None, "Automatic")


def pod_uids(etcd: Etcd) -> set[str]:
    pods = etcd.cluster.list("pods", etcd.namespace, labels=etcd.labels)
    return {pod["metadata"]["uid"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}


def wait_rollout(etcd: Etcd, reason: str) -> Manifest:
    return etcd.wait(lambda live: condition_of(live, "UpToDate").get("reason") == reason, what=reason, timeout=120)


def rollout_events(cluster: Cluster, namespace: str) -> list[tuple[str, str]]:
    """Return the starts and ends of rollouts as cluster name and reason, in the order of their creation.

    A rollout starts a second time if a member missed a health check on a busy machine. That start is omitted.
    """
    events = sorted(cluster.list("events", namespace), key=lambda event: int(event["metadata"]["resourceVersion"]))
    reasons = ("RolloutInProgress", "TemplatesCurrent")
    steps = ((event["involvedObject"]["name"], event["reason"]) for event in events if event["reason"] in reasons)
    return list(dict.fromkeys(steps))


@pytest.mark.usefixtures("restored_operator")
def test_changed_templates_are_rolled_out_in_order(cluster: Cluster, namespace: str) -> None:
    first, second, approved = fleet = [Etcd(cluster=cluster, namespace=namespace, name=name) for name in "abc"]
    first.apply(proxy={"enabled": True, "replicas": 1})
    second.apply(members=1)
    approved.apply(members=1)
    for etcd in fleet:
        etcd.wait_status(lambda status: status.get("phase") == "Ready", what="Ready", timeout=120)
    first.put("kept", "yes")
    before = {etcd.name: pod_uids(etcd) for etcd in fleet}

    deploy_operator(cluster, ["python3", "-c", NEXT_VERSION], "Manual")
    for etcd in fleet:
        wait_rollout(etcd, "RolloutAwaitingApproval")
    assert first.status()["operatorRollout"]["changes"] == ["config.watch-progress-notify-interval", "proxy"]
    approved.patch({"metadata": {"annotations": {APPROVE_ROLLOUT: approved.status()["operatorRollout"]["id"]}}})
    wait_rollout(approved, "TemplatesCurrent")
    assert (pod_uids(first), pod_uids(second)) == (before["a"], before["b"])
    updated = pod_uids(approved)

    deploy_operator(cluster, ["python3", "-c", NEXT_VERSION], "Automatic")
    first.wait_event("Deleting", "operator was upgraded")
    wait_rollout(second, "TemplatesCurrent")
    second.wait_event("TemplatesCurrent")
    steps = ("RolloutInProgress", "TemplatesCurrent")
    assert rollout_events(cluster, namespace) == [(name, reason) for name in "cab" for reason in steps]
    assert all(pod_uids(etcd).isdisjoint(before[etcd.name]) for etcd in fleet)
    assert pod_uids(approved) == updated
    assert first.read("kept") == "yes"
