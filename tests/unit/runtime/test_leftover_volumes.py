"""The metric counts leftover volumes without an EtcdCluster or a namespace."""

import asyncio

from etcd_operator.core.kube.names import SUPERSEDED, client_labels
from etcd_operator.runtime.leftover_volumes import count_leftovers
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.settings import Settings


def volume(namespace, member, phase="Released", **annotations):
    return {
        "metadata": {
            "name": f"{namespace}-{member}",
            "creationTimestamp": "2026-01-01T00:00:00Z",
            "labels": client_labels(namespace, "a"),
            "annotations": annotations,
        },
        "spec": {
            "persistentVolumeReclaimPolicy": "Retain",
            "claimRef": {"namespace": namespace, "name": f"data-a-{member}"},
        },
        "status": {"phase": phase, "lastPhaseTransitionTime": "2026-01-02T00:00:00Z"},
    }


async def test_released_volumes_of_watched_namespaces_are_counted() -> None:
    stored = [volume("ci", 0), volume("ci", 1), volume("ci", 2, **{SUPERSEDED: "true"})]
    stored += [volume("ci", 3, "Bound"), volume("other", 0)]
    has_listed, metrics = asyncio.Event(), Metrics()

    class Kube:
        async def list(self, resource, namespace, *, selector, keep):
            has_listed.set()
            return [raw for raw in stored if selector in raw["metadata"]["labels"] and keep(raw)]

    settings = Settings(watch_namespaces=("ci",), cluster_resources=True, lease_namespace="operator")
    task = asyncio.create_task(count_leftovers(Kube(), settings, metrics))
    await has_listed.wait()
    task.cancel()
    assert [line for line in metrics.text().decode().splitlines() if "leftover_volumes{" in line] == [
        'external_etcd_operator_leftover_volumes{etcd_cluster="a",etcd_namespace="ci",state="Waiting"} 2.0',
        'external_etcd_operator_leftover_volumes{etcd_cluster="a",etcd_namespace="ci",state="Superseded"} 1.0',
    ]
