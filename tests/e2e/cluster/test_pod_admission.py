"""A rollout whose pods the API server rejects does not leave a single-member cluster down."""

import pytest

from e2e.framework.cluster import Etcd
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT


def request_memory(etcd: Etcd, amount: str) -> None:
    etcd.patch({"spec": {"resources": {"requests": {"memory": amount}}}})


@pytest.mark.slow
def test_rollout_respects_the_memory_quota(etcd: Etcd) -> None:
    spec = {"hard": {"requests.memory": "100Mi"}}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "memory"}, "spec": spec}
    etcd.create(members=1, proxy={"enabled": False})
    etcd.put("kept", "yes")  # This starts the client pod, which the quota would reject.
    etcd.cluster.apply(quota, namespace=etcd.namespace)
    etcd.cluster.kubectl(
        "wait", "-n", etcd.namespace, "resourcequota/memory", r"--for=jsonpath={.status.used.requests\.memory}"
    )
    original = etcd.pods()["a-0"]["metadata"]["uid"]

    request_memory(etcd, "200Mi")
    etcd.wait_condition("Pod a-0", "ResourceQuota memory leaves 100Mi")
    assert etcd.pods()["a-0"]["metadata"]["uid"] == original
    assert etcd.read("kept") == "yes"

    request_memory(etcd, "100Mi")  # This fits only after the old pod is deleted.
    resized = etcd.wait_replaced("a-0", original)["metadata"]["uid"]
    etcd.wait_reconciled()

    etcd.patch({"metadata": {"annotations": {ALLOW_UNCHECKED_REPLACEMENT: "true"}}})
    request_memory(etcd, "200Mi")
    etcd.wait_condition("RestartReverted", "exceeded quota", timeout=90)
    reverted = etcd.wait_replaced("a-0", resized)
    assert reverted["spec"]["containers"][0]["resources"]["requests"]["memory"] == "100Mi"
    etcd.wait_available()
    assert etcd.read("kept") == "yes"
