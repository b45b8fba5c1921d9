"""What the deletion of an EtcdCluster relies on in a real API server."""

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import CONFIGMAPS, ETCDCLUSTERS, NAMESPACES
from etcd_operator.controllers.cluster.resources.applied import owner_reference
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import CLUSTER_FINALIZER, Names
from integration.api_server import ApiServer
from integration.running_operator import Run, etcd_cluster, has_members, run
from integration.support import until

__all__ = ["run"]  # a fixture


async def test_apply_keeps_the_second_owner(kube: Kube, namespace: str) -> None:
    first = owner_reference(Names(name="a", namespace=namespace, domain=""), "uid-of-cluster")
    second = {"apiVersion": "v1", "kind": "ConfigMap", "name": "a-in-use", "uid": "uid-of-config-map"}
    metadata = {"name": "a-config", "namespace": namespace, "ownerReferences": [first]}
    applied = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": "value"}}
    await kube.apply(applied)
    patch = {"metadata": {"ownerReferences": [first, second]}}
    await kube.patch(CONFIGMAPS, namespace, "a-config", patch)
    live = await kube.apply(applied)
    assert live["metadata"]["ownerReferences"] == [first, second]
    assert is_satisfied(applied, live)


async def test_operator_releases_its_clusters_only_if_it_stops_with_their_namespace(
    kube: Kube, namespace: str, api_server: ApiServer, run: Run
) -> None:
    cluster = etcd_cluster(namespace, "a")
    cluster["metadata"]["finalizers"] = [CLUSTER_FINALIZER]
    await kube.create(cluster)

    async def finalizers() -> list[str]:
        live = await kube.get(ETCDCLUSTERS, namespace, "a")
        assert live is not None
        return list(live["metadata"].get("finalizers", ()))

    async with run(api_server.admin_kubeconfig, pod_namespace=namespace):
        await until(lambda: has_members(kube, namespace, "a", 3))
    assert await finalizers() == [CLUSTER_FINALIZER]

    await kube.patch(ETCDCLUSTERS, namespace, "a", {"spec": {"members": 5}})
    async with run(api_server.admin_kubeconfig, pod_namespace=namespace):
        await until(lambda: has_members(kube, namespace, "a", 5))
        await kube.delete(NAMESPACES, None, namespace)
    assert await finalizers() == []
