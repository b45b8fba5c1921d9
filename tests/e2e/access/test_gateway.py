"""Patroni, a client of the JSON gateway that discovers members, keeps its leader key while the members restart."""

import time
from pathlib import Path

import pytest

from e2e.framework.cluster import AVAILABLE_TIMEOUT_SECONDS, Etcd, is_true
from e2e.framework.rollouts import RESTART
from e2e.framework.writers import run_writers
from etcd_operator.core.pki.inspection import inspect
from localcluster.cluster import Cluster as LocalCluster
from localcluster.host.addresses import DNS_SERVICE
from localcluster.host.network import NETNS_FOLDER
from support.clients.patroni_leader import hold_leader_key

pytestmark = pytest.mark.slow


def cluster_network_prefix(local: LocalCluster, folder: Path) -> list[str]:
    """Return a command prefix that reaches Services and resolves names like a pod, from the network of a node."""
    resolv_conf = folder / "resolv.conf"
    resolv_conf.write_text(f"nameserver {DNS_SERVICE}\nsearch cluster.local\noptions ndots:5\n")
    enter = ["nsenter", f"--net={NETNS_FOLDER / local.probe_node.netns}", "unshare", "--mount"]
    return [*enter, "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(resolv_conf)]


def wait_for_cluster_version(etcd: Etcd) -> None:
    """Wait until each member reports a storage version, which etcd derives from the cluster version.

    For a few seconds after its bootstrap, etcd reports cluster version 3.0. Patroni then selects an API path that no
    longer exists, and exits.
    """
    deadline = time.monotonic() + 60
    for member in etcd.pods():
        while not etcd.call_member(member, lambda client, endpoint: client.status(endpoint)).storage_version:
            assert time.monotonic() < deadline, f"{member} reports no storage version"
            time.sleep(0.2)


def restart_with(etcd: Etcd, patch: dict[str, object]) -> None:
    """Patch the EtcdCluster, and wait until every member has restarted and the cluster matches its spec."""
    uids = {name: pod["metadata"]["uid"] for name, pod in etcd.pods().items()}
    etcd.patch(patch)
    for name, uid in uids.items():
        etcd.wait_replaced(name, uid)
    etcd.wait_reconciled()


def test_patroni_keeps_its_leader_key_through_rolling_restarts(etcd: Etcd, local: LocalCluster, tmp_path: Path) -> None:
    etcd.create(proxy={"replicas": 1}, clients=[{"name": "patroni", "omitCommonName": True}])
    etcd.wait(lambda observed: is_true(observed, "Ready"), what="a ready proxy", timeout=AVAILABLE_TIMEOUT_SECONDS)
    etcd.put("kept", "yes")  # Patroni exits if its first connection fails. etcdctl waits for the Service's endpoints.
    wait_for_cluster_version(etcd)
    secret = etcd.secret("client-patroni")
    assert inspect(secret["tls.crt"]).common_name == ""
    grpc_url, http_url = secret["endpoints"].decode(), secret["http-endpoints"].decode()
    prefix = cluster_network_prefix(local, tmp_path)

    # With the setting `proxy`, Patroni discovers no members. It therefore works before and during the change.
    with (
        hold_leader_key(tmp_path / "proxied", secret, {"proxy": http_url}, prefix=prefix),
        run_writers(etcd, application="etcd-proxy") as grpc_writers,
    ):
        restart_with(etcd, {"spec": {"options": {"httpOnClientPort": True}}})
        with (
            hold_leader_key(tmp_path / "client-port", secret, {"url": grpc_url}, prefix=prefix),
            hold_leader_key(tmp_path / "http-port", secret, {"url": http_url}, prefix=prefix),
        ):
            restart_with(etcd, {"metadata": {"annotations": {RESTART: "1"}}})

    grpc_writers.check()
    assert etcd.secret("client-patroni") == secret
