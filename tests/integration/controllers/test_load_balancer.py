"""A real API server accepts each change of the client Service that the EtcdCluster's validation allows."""

from typing import Any

import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Invalid
from etcd_operator.clients.kube.resources import ETCDCLUSTERS
from etcd_operator.controllers.cluster.resources.services import client_service
from etcd_operator.core.etcd.version import version_number
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import Manifest
from integration.running_operator import etcd_cluster
from support.builders import make_applied


def service(namespace: str, **fields: Any) -> Manifest:
    manifest = client_service(make_applied(proxy={"enabled": True, "service": fields}))
    assert manifest is not None
    return {**manifest, "metadata": {"name": "a", "namespace": namespace}}


async def test_class_changes_together_with_the_type(kube: Kube, namespace: str) -> None:
    await kube.create(etcd_cluster(namespace, "a"))
    for type_, class_name in (
        ("LoadBalancer", "example.com/internal"),
        ("ClusterIP", None),
        ("LoadBalancer", "public"),
        ("NodePort", None),
        ("LoadBalancer", None),
    ):
        fields = {"type": type_, "loadBalancerClass": class_name}
        await kube.patch(ETCDCLUSTERS, namespace, "a", {"spec": {"proxy": {"service": fields}}})
        live = await kube.apply(service(namespace, **fields))
        assert (live["spec"]["type"], live["spec"].get("loadBalancerClass")) == (type_, class_name)
    with pytest.raises(Invalid, match="may not change once set"):
        await kube.apply(service(namespace, type="LoadBalancer", loadBalancerClass="late"))


async def test_class_that_another_manager_has_set_is_kept(kube: Kube, namespace: str) -> None:
    await kube.create(service(namespace, type="LoadBalancer", loadBalancerClass="service.k8s.aws/nlb"))
    fields = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]}
    live = await kube.apply(service(namespace, **fields))
    assert live["spec"]["loadBalancerClass"] == "service.k8s.aws/nlb"
    assert is_satisfied(service(namespace, **fields), live)


async def test_traffic_distribution_is_set_changed_and_removed(
    kube: Kube, namespace: str, kubernetes_version: str
) -> None:
    newer = ("PreferSameZone", "PreferSameNode") if version_number(kubernetes_version) >= (1, 34) else ()
    await kube.create(etcd_cluster(namespace, "a"))
    for value in ("PreferClose", *newer, None):
        patch = {"spec": {"proxy": {"service": {"trafficDistribution": value}}}}
        cluster = await kube.patch(ETCDCLUSTERS, namespace, "a", patch)
        desired = service(namespace, **cluster["spec"]["proxy"]["service"])
        live = await kube.apply(desired)
        assert live["spec"].get("trafficDistribution") == value
        assert is_satisfied(desired, live)
