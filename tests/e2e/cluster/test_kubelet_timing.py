"""Scaling, healing and CA rotation work when kubelets update mounted files only once a minute, as by default."""

import json
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import pytest
import yaml

from devtools import environment
from e2e.framework.cluster import Cluster, Etcd, Manifest
from e2e.framework.faults import wipe_data
from e2e.framework.rollouts import Restarts
from e2e.framework.rotation import rotate, wait_rotated
from e2e.framework.writers import run_writers
from localcluster.cluster import Cluster as LocalCluster

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("default_kubelet_timing")]

#: The kubelet's defaults for the intervals at which it reads its inputs. The local cluster shortens them.
DEFAULT_TIMING = {"syncFrequency": "1m0s", "fileCheckFrequency": "20s"}


@pytest.fixture(scope="module")
def default_kubelet_timing(installed: Cluster, local: LocalCluster) -> Iterator[None]:
    """Restart the kubelets with their default timing, and with the previous one after the tests."""
    running = running_kubelet_config(installed, local.nodes[0].name)
    try:
        configure_kubelets(installed, local, DEFAULT_TIMING)
        yield
    finally:
        configure_kubelets(installed, local, {key: running[key] for key in DEFAULT_TIMING})


def configure_kubelets(cluster: Cluster, local: LocalCluster, fields: Mapping[str, str]) -> None:
    """Set configuration fields on all nodes, and wait until the kubelets report them."""
    for node in local.nodes:
        path = node.folder / "var/lib/kubelet/config.yaml"
        path.write_text(yaml.safe_dump({**yaml.safe_load(path.read_text()), **fields}))
        local.exec(node.name, ["rc-service", "kubelet", "restart"]).check_returncode()
    deadline = time.monotonic() + 90
    for node in local.nodes:
        while not fields.items() <= running_kubelet_config(cluster, node.name).items():
            assert time.monotonic() < deadline, f"the kubelet of {node.name} does not report {fields}"
            threading.Event().wait(0.5)
    environment.wait_for_operator(cluster)


def running_kubelet_config(cluster: Cluster, node: str) -> Manifest:
    """Return the configuration that a kubelet uses, or {} while it does not respond."""
    response = cluster.request("GET", f"/api/v1/nodes/{node}/proxy/configz")
    return dict(json.loads(response.text)["kubeletconfig"]) if response.ok else {}


@contextmanager
def timed(operation: str) -> Iterator[None]:
    started_at = time.monotonic()
    yield
    print(f"{operation}: {time.monotonic() - started_at:.0f} s", flush=True)


def wait_replaced(etcd: Etcd, member: str, old_id: str) -> None:
    def is_replaced(status: Manifest) -> bool:
        ids = {item["name"]: item.get("id") for item in status["members"]}
        return ids.get(member) not in (None, old_id) and status["phase"] == "Ready"

    etcd.wait_status(is_replaced, what=f"{member} replaced", timeout=120)


def test_scale_and_heal(etcd: Etcd, local: LocalCluster) -> None:
    with timed("create"):
        etcd.create(members=1)
    etcd.put("kept", "yes")
    cluster_id = etcd.status()["clusterID"]
    with timed("scale up"):
        etcd.scale(3)
        etcd.wait_reconciled()
    with timed("heal"):
        # This member has just joined. If its file lacked the bootstrap guard, it would return with its old ID.
        old_id = etcd.member_ids()["a-2"]
        wipe_data(etcd, local, "a-2")
        wait_replaced(etcd, "a-2", old_id)
    with timed("scale down"):
        etcd.scale(1)
        etcd.wait_reconciled()
    assert etcd.status()["clusterID"] == cluster_id
    assert etcd.read_from("a-0", "kept") == "yes"


@pytest.mark.parametrize("side", ["peer", "client"])
def test_ca_rotation(etcd: Etcd, side: str) -> None:
    etcd.create(tls={"client": {"rotationGracePeriod": "5s"}})
    old_ca = etcd.secret(f"{side}-ca")["tls.crt"]
    with run_writers(etcd) as writers, timed(f"rotate the {side} CA"), Restarts(etcd=etcd) as restarts:
        rotate(etcd, side, "now")
        wait_rotated(etcd, side, old_ca)
    # A member that started with outdated files would need a further restart.
    assert (len(restarts.order), restarts.most_down) == (6, 1), restarts.order
    writers.check()
