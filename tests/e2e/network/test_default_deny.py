"""The life cycle of an EtcdCluster while its namespace and the operator's deny all ingress and egress by default.

Each test has its own EtcdCluster. The local cluster is dual-stack, so they also cover Services of both IP families. Its
enforcer filters only IPv4.
"""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework import backups, proxies, rotation
from e2e.framework.cluster import OPERATOR, OPERATOR_PODS, Cluster, Etcd, Manifest, fresh_namespace, is_ready_pod
from e2e.framework.members import delete_claim_and_pod
from e2e.framework.node_ports import read_through_node_port
from etcd_operator.core.kube.pod_security import restricted_container
from localcluster.cluster import Cluster as LocalCluster
from localcluster.host.addresses import IPFamily

pytestmark = pytest.mark.slow

CLIENT, PEER, METRICS, STATS, OPERATOR_METRICS = 2379, 2380, 2381, 9000, 8080
#: Time for the enforcer to apply a new pod or policy.
ENFORCEMENT_TIMEOUT_SECONDS = 20.0
#: Prints the [address, port] pairs of its argument that accept a connection.
PROBE = """
import json, socket, sys
reachable = []
for address, port in json.loads(sys.argv[1]):
    try:
        socket.create_connection((address, port), timeout=1).close()
    except OSError:
        continue
    reachable.append((address, port))
print(json.dumps(reachable))
"""


def policy(name: str, **spec: Any) -> Manifest:
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec}


DEFAULT_DENY = policy("default-deny", podSelector={}, policyTypes=["Ingress", "Egress"])
#: Selects only the tests' own pods, so that nothing but the destination's policy can block their connections.
TEST_POD_EGRESS = policy(
    "test-pods",
    podSelector={"matchExpressions": [{"key": "app.kubernetes.io/name", "operator": "DoesNotExist"}]},
    policyTypes=["Egress"],
    egress=[{}],
)


@pytest.fixture(scope="module")
def cluster_options() -> dict[str, Any]:
    return {"name": "test-policies", "ip_family": IPFamily.DUAL, "network_policies": True}


@pytest.fixture
def etcd(installed: Cluster, operator_image: str) -> Iterator[Etcd]:
    with fresh_namespace(installed) as namespace:
        for target in (namespace, OPERATOR):
            installed.apply(DEFAULT_DENY, TEST_POD_EGRESS, probe_pod("unrelated", operator_image), namespace=target)
        installed.apply(probe_pod("prometheus", operator_image), namespace=namespace)
        etcd = Etcd(cluster=installed, namespace=namespace, name="a")
        etcd.create(
            members=1,
            proxy={**proxies.PROXY, "service": {"type": "NodePort"}},
            network={
                "memberExposure": "NodePort",
                "metricsFrom": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}],
            },
        )
        proxies.wait_service_selects(etcd, "etcd-proxy")
        proxies.wait_proxies(etcd, ready=2)
        etcd.put("kept", "yes")
        yield etcd


def probe_pod(name: str, image: str) -> Manifest:
    container = {
        "name": "probe",
        "image": image,
        "command": ["python3", "-c", "import signal; signal.pause()"],
        "securityContext": {**restricted_container(), "runAsNonRoot": True, "runAsUser": 65532},
    }
    spec = {
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def expect_access(
    etcd: Etcd, source: tuple[str, str], pods: list[Manifest], *, allowed: list[int], denied: list[int]
) -> None:
    """Poll until the probe pod `source` (namespace, name) reaches exactly the allowed ports of all `pods`."""
    namespace, name = source
    etcd.cluster.wait_for_one(is_ready_pod, "pods", namespace, name)
    addresses = [pod["status"]["podIP"] for pod in pods]
    assert addresses
    targets = [[address, port] for address in addresses for port in (*allowed, *denied)]
    expected = [[address, port] for address in addresses for port in allowed]
    command = ("-n", namespace, "exec", name, "--", "python3", "-c", PROBE, json.dumps(targets))
    deadline = time.monotonic() + ENFORCEMENT_TIMEOUT_SECONDS
    while (reachable := json.loads(etcd.cluster.kubectl(*command))) != expected and time.monotonic() < deadline:
        time.sleep(0.5)
    assert reachable == expected


def members(etcd: Etcd) -> list[Manifest]:
    return list(etcd.pods().values())


def restore_and_check(etcd: Etcd, backup: str) -> None:
    etcd.put("kept", "no")
    backups.restore(etcd, backup, clusterRef={"name": "a"}, **{"from": {"backupRef": {"name": backup}}})
    backups.wait_restore_state(etcd, backup, "Completed")
    assert etcd.read("kept") == "yes"


def wait_until_temporary_policies_are_deleted(etcd: Etcd) -> None:
    lasting = {"default-deny", "test-pods", "a-members", "a-proxy", "a-etcdctl"}
    etcd.cluster.wait_for(lambda policies: set(policies) == lasting, "networkpolicies", etcd.namespace, timeout=30)


def test_node_ports_serve_both_ip_families(etcd: Etcd, local: LocalCluster) -> None:
    for service in ("a", "a-0-node-port"):
        for address in local.nodes[0].addresses:
            assert read_through_node_port(etcd, service, address, "kept") == "yes"


def test_plugin_reaches_a_member(etcd: Etcd) -> None:
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace, timeout=60)
    assert plugin.run("ctl", "a", "--", "get", "kept", "--print-value-only").strip() == "yes"


def test_s3_backup_is_restored_and_deleted(etcd: Etcd, s3: S3Server) -> None:
    backups.apply_s3_secrets(etcd, s3)
    backups.apply_backup(etcd, "bucket", backups.s3_store(s3), deletionPolicy="Delete")
    backups.wait_backup_state(etcd, "bucket", "Completed")
    restore_and_check(etcd, "bucket")
    etcd.cluster.delete("etcdbackups", etcd.namespace, "bucket")
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name="bucket", timeout=60)
    assert "bucket.json" not in backups.stored_files(s3)
    wait_until_temporary_policies_are_deleted(etcd)


def test_volume_backup_is_restored_through_the_relay(etcd: Etcd) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": spec}
    etcd.cluster.apply(claim, namespace=etcd.namespace)
    backups.apply_backup(etcd, "volume", {"volume": {"claimName": "backups"}})
    backups.wait_backup_state(etcd, "volume", "Completed")
    restore_and_check(etcd, "volume")
    wait_until_temporary_policies_are_deleted(etcd)


def test_recording_survives_access_control_and_a_ca_rotation(etcd: Etcd, s3: S3Server) -> None:
    backups.start_recording(etcd, s3)
    before = etcd.secret("client-ca")["tls.crt"]
    etcd.patch({"spec": {"accessControl": {"enabled": True}, "tls": {"client": {"rotationGracePeriod": "1s"}}}})
    rotation.wait_rotated(etcd, "client", before)
    etcd.wait_status(lambda status: status.get("accessControl", {}).get("phase") == "Enforced", what="access control")
    etcd.cluster.kubectl("wait", "-n", etcd.namespace, "etcdbackupschedule/a", "--for=condition=Ready", "--timeout=2m")
    etcd.put("recorded", "yes")
    moment = backups.pass_a_moment()
    etcd.put("recorded", "no")
    backups.recover_to(etcd, moment)
    assert etcd.read("recorded") == "yes"
    etcd.cluster.delete("etcdbackupschedules", etcd.namespace, "a")
    wait_until_temporary_policies_are_deleted(etcd)


def test_cluster_is_scaled_up_and_a_member_with_a_lost_volume_is_replaced(etcd: Etcd) -> None:
    etcd.scale(3)
    etcd.wait_reconciled()
    assert etcd.voters() == {"a-0", "a-1", "a-2"}
    before, cluster_id = etcd.member_ids(), etcd.status()["clusterID"]
    delete_claim_and_pod(etcd, "a-1")
    etcd.wait_status(
        lambda status: before["a-1"] not in [member.get("id") for member in status["members"]], what="a-1 removed"
    )
    etcd.wait_three_ready()
    assert etcd.member_ids()["a-1"] != before["a-1"]
    assert etcd.status()["clusterID"] == cluster_id
    assert etcd.read_from("a-1", "kept") == "yes"


def test_scraper_reaches_the_metrics_ports(etcd: Etcd) -> None:
    scraper = (etcd.namespace, "prometheus")
    expect_access(etcd, scraper, members(etcd), allowed=[METRICS], denied=[PEER])
    expect_access(etcd, scraper, list(proxies.proxies(etcd).values()), allowed=[STATS], denied=[])
    operators = etcd.cluster.list("pods", OPERATOR, labels=OPERATOR_PODS)
    expect_access(etcd, scraper, operators, allowed=[OPERATOR_METRICS], denied=[])


def test_unrelated_pods_cannot_reach_the_peer_port(etcd: Etcd) -> None:
    """The generated policies alone block the port: it opens when they are disabled."""
    etcd.cluster.delete("networkpolicies", etcd.namespace, "default-deny")
    for namespace in (etcd.namespace, OPERATOR):
        expect_access(etcd, (namespace, "unrelated"), members(etcd), allowed=[CLIENT], denied=[PEER, METRICS])

    unrelated = (etcd.namespace, "unrelated")
    etcd.patch({"spec": {"network": {"from": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]}}})
    expect_access(etcd, unrelated, members(etcd), allowed=[], denied=[CLIENT])
    expect_access(etcd, unrelated, list(proxies.proxies(etcd).values()), allowed=[], denied=[CLIENT, STATS])

    etcd.patch({"spec": {"network": {"policy": {"enabled": False}}}})
    expect_access(etcd, unrelated, members(etcd), allowed=[CLIENT, PEER, METRICS], denied=[])
