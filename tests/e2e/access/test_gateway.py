"""Patroni, a client of the JSON gateway that discovers members, keeps its leader key while the members restart."""

from pathlib import Path

import pytest

from e2e.framework.applications import cluster_network_prefix, restart_with, wait_for_cluster_version
from e2e.framework.cluster import AVAILABLE_TIMEOUT_SECONDS, Etcd, is_true
from e2e.framework.rollouts import RESTART
from e2e.framework.writers import run_writers
from localcluster.cluster import Cluster as LocalCluster
from support.clients.patroni_leader import hold_leader_key

pytestmark = pytest.mark.slow


def test_patroni_keeps_its_leader_key_through_rolling_restarts(etcd: Etcd, local: LocalCluster, tmp_path: Path) -> None:
    etcd.create(proxy={"replicas": 1}, clients=[{"name": "patroni"}])
    etcd.wait(lambda observed: is_true(observed, "Ready"), what="a ready proxy", timeout=AVAILABLE_TIMEOUT_SECONDS)
    etcd.put("kept", "yes")  # Patroni exits if its first connection fails. etcdctl waits for the Service's endpoints.
    wait_for_cluster_version(etcd)
    secret = etcd.secret("client-patroni")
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
