"""The operator works in a Kubernetes cluster whose nodes, pods and Services have only IPv6 addresses."""

from typing import Any
from urllib.parse import urlsplit

import pytest

from devtools.hosted import HostedApiServer
from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework import backups, proxies
from e2e.framework.cluster import Etcd, Manifest
from e2e.framework.hosted import Binding
from e2e.framework.node_ports import read_through_node_port
from localcluster.cluster import Cluster as LocalCluster
from localcluster.host.addresses import IPFamily

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Unverified HTTPS request")]


@pytest.fixture(scope="module")
def cluster_options() -> dict[str, Any]:
    return {"name": "test-ipv6", "ip_family": IPFamily.IPV6}


@pytest.fixture(scope="module")
def shared_spec() -> Manifest:
    return {"proxy": {**proxies.PROXY, "service": {"type": "NodePort"}}}


@pytest.fixture
def etcd(shared: Etcd) -> Etcd:
    proxies.wait_serving(shared)
    return shared


def test_members_have_only_ipv6_addresses(etcd: Etcd) -> None:
    addresses = [entry["ip"] for pod in etcd.pods().values() for entry in pod["status"]["podIPs"]]
    assert [":" in address for address in addresses] == [True] * 3
    assert etcd.voters() == {"a-0", "a-1", "a-2"}


def test_proxies_reach_all_members(etcd: Etcd) -> None:
    proxies.wait_members(etcd, 3)
    before = sum(proxies.sessions(etcd))
    assert etcd.read("kept") == "yes"
    assert sum(proxies.sessions(etcd)) > before


def test_published_node_ports_serve_clients(etcd: Etcd, local: LocalCluster) -> None:
    hosts = {urlsplit(url).hostname for url in etcd.status()["endpoints"]["external"]}
    assert hosts == {node.address for node in local.nodes}
    for node in local.nodes:
        assert read_through_node_port(etcd, "a", node.address, "kept") == "yes"


def test_plugin_reaches_a_member(etcd: Etcd) -> None:
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace, timeout=60)
    assert plugin.run("ctl", "a", "--", "get", "kept", "--print-value-only").strip() == "yes"


def test_backup_is_saved_to_an_ipv6_address_and_restored(etcd: Etcd, s3: S3Server) -> None:
    backups.apply_s3_secrets(etcd, s3)
    backups.apply_backup(etcd, "manual", backups.s3_store(s3))
    backups.wait_backup_state(etcd, "manual", "Completed")
    etcd.put("kept", "no")
    backups.restore(etcd, "revert", clusterRef={"name": "a"}, **{"from": {"backupRef": {"name": "manual"}}})
    backups.wait_restore_state(etcd, "revert", "Completed")
    assert etcd.read("kept") == "yes"


@pytest.mark.usefixtures("discard_shared")
def test_bound_api_server_stores_objects(etcd: Etcd) -> None:
    server = HostedApiServer(cluster=etcd.cluster, namespace=etcd.namespace)
    arguments = ("--bind-address=::", "--service-cluster-ip-range=fd00:111::/112")
    etcd.cluster.apply(*server.manifests(replicas=1, arguments=arguments))
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    binding.apply()
    binding.wait_reason("Bound", "1 of 1", timeout=120)
    server.put("stored")
    assert etcd.etcdctl("get", "/registry/configmaps/default/stored", "--keys-only")
