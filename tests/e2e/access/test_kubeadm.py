"""kubeadm's external etcd topology on an EtcdCluster, with static-pod API servers bound in Members and Proxy mode.

The tests use a second cluster (`tenant`), which is removed at the end. It lasts as long as the shared EtcdCluster.
"""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devtools.kube import is_ready_pod
from devtools.project import ROOT
from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, apply_s3_secrets, s3_store, wait_backup_state
from e2e.framework.cluster import Etcd, Manifest, fresh_namespace, kill_operator
from e2e.framework.shared_cluster import SharedCluster
from e2e.framework.tenant import Tenant
from localcluster import cluster as localcluster
from support.docs import code_blocks

pytestmark = pytest.mark.slow

NAME = "tenant"
HOW_TO = ROOT / "docs" / "content" / "how-to"
NODES = [f"{NAME}-{number}" for number in (1, 2, 3)]
SPEC: dict[str, Any] = {"proxy": {"service": {"type": "NodePort"}}, "network": {"memberExposure": "NodePort"}}
#: Seconds for three API servers to be restarted one after the other on a busy machine.
ROLLOUT_TIMEOUT_SECONDS = 400.0
#: Rate-limits connections, so that a reachability check passes but an API server cannot start.
FIREWALL = """
table inet fault {{
  chain out {{
    type filter hook output priority 0;
    tcp dport {port} tcp flags & (syn|ack) == syn limit rate over 4/minute burst 12 packets drop
  }}
}}
"""


@pytest.fixture(scope="module")
def shared_spec() -> Manifest:
    return SPEC


@pytest.fixture
def etcd(shared: Etcd) -> Etcd:
    """The shared cluster, whose proxy and members are exposed through NodePorts."""
    shared.wait(lambda observed: len(external_addresses(observed)) == 3, what="all members have an external address")
    return shared


@pytest.fixture(scope="module")
def tenants(shared_cluster: SharedCluster) -> Iterator[dict[str, Tenant]]:
    """The tenant of each shared cluster, by its namespace. Only the latest exists, and it is removed first."""
    yield {}
    localcluster.remove(NAME)


@pytest.fixture
def tenant(etcd: Etcd, tenants: dict[str, Tenant], tmp_path_factory: pytest.TempPathFactory) -> Tenant:
    """A cluster whose three API servers were set up on the EtcdCluster by following the documentation.

    The Secret `admin` has its kubeconfig. An earlier test may have bound it in either mode.
    """
    if etcd.namespace not in tenants:
        localcluster.remove(NAME)
        created = Tenant.up(NAME, etcd, tmp_path_factory.mktemp("tenant"))
        etcd.cluster.apply(
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": "admin", "namespace": etcd.namespace},
                "stringData": {"kubeconfig": created.local.kubeconfig.read_text()},
            }
        )
        tenants[etcd.namespace] = created
    return tenants[etcd.namespace]


def external_addresses(observed: Manifest) -> list[str]:
    """Return the external addresses of the voters."""
    members = observed.get("status", {}).get("members") or ()
    return [item["external"] for item in members if item.get("external") and item.get("role") == "Voter"]


def bind(etcd: Etcd, **spec: Any) -> None:
    target = {"kubeadm": {"kubeconfigRef": {"name": "admin"}, "readyTimeout": "90s"}}
    etcd.cluster.apply(
        {
            "apiVersion": "externaletcd.io/v1alpha1",
            "kind": "ApiServerBinding",
            "metadata": {"name": NAME, "namespace": etcd.namespace},
            "spec": {"clusterRef": {"name": etcd.name}, "target": target, **spec},
        }
    )


def bound_condition(observed: Manifest) -> dict[str, str]:
    conditions = observed.get("status", {}).get("conditions") or ()
    return next((dict(item) for item in conditions if item["type"] == "Bound"), {})


def wait_reason(etcd: Etcd, reason: str, servers: list[str] | None = None, *, name: str = NAME) -> dict[str, str]:
    """Wait until the Bound condition has this reason and, if `servers` is given, all instances use exactly those."""

    def matches(observed: Manifest) -> bool:
        used = [item.get("etcdServers") for item in observed.get("status", {}).get("instances") or ()]
        return bound_condition(observed).get("reason") == reason and (
            servers is None or used == [",".join(servers)] * 3
        )

    observed = etcd.cluster.wait_for_one(
        matches, "apiserverbindings", etcd.namespace, name, timeout=ROLLOUT_TIMEOUT_SECONDS
    )
    return bound_condition(observed)


def ensure_bound(etcd: Etcd, endpoints: str) -> None:
    """Bind the API servers in this mode, and wait until all of them use it."""
    observed = etcd.get()
    servers = external_addresses(observed) if endpoints == "Members" else observed["status"]["endpoints"]["external"]
    bind(etcd, endpoints=endpoints)
    wait_reason(etcd, "Bound", servers)


def scale_and_get_addresses(etcd: Etcd, members: int) -> list[str]:
    """Scale the cluster, and return the members' external addresses."""
    etcd.apply(members=members, **SPEC)
    etcd.wait_reconciled()
    etcd.wait(
        lambda observed: len(external_addresses(observed)) == members,
        what=f"{members} members have an external address",
    )
    return external_addresses(etcd.get())


def test_kubeadm_cluster_tolerates_member_failures(etcd: Etcd, tenant: Tenant) -> None:
    other = tenant.cluster()
    assert sorted(item["metadata"]["name"] for item in other.list("nodes", None)) == [*NODES, f"{NAME}-4"]
    assert len(etcd.etcdctl("get", "/registry/", "--prefix", "--keys-only", "--limit=101").split()) == 101
    with tenant.under_write_load():
        for member in ("a-0", "a-1", "a-2"):
            etcd.kill(member, grace=0)
            etcd.wait_three_ready()
        other.wait_for_one(
            lambda observed: observed.get("status", {}).get("readyReplicas") == observed["spec"]["replicas"],
            "deployments",
            "kube-system",
            "coredns",
        )


def test_api_servers_use_every_member(etcd: Etcd, tenant: Tenant) -> None:
    if etcd.cluster.get("apiserverbindings", etcd.namespace, NAME):
        ensure_bound(etcd, "Proxy")  # Without a binding, the API servers use the proxy too.
    before = tenant.arguments()
    with tenant.under_write_load(), tenant.expect_timely_failover():
        bind(etcd, endpoints="Members")
        wait_reason(etcd, "Bound", external_addresses(etcd.get()))
    after = tenant.arguments()
    assert sorted(after) == NODES
    assert all(len(words) == 5 for words in after.values())
    assert before != after
    external = tenant.configuration()["etcd"]["external"]
    assert (external["endpoints"], external["caFile"]) == (
        external_addresses(etcd.get()),
        "/etc/kubernetes/pki/external-etcd/ca.crt",
    )
    left = etcd.cluster.kubectl("--kubeconfig", str(tenant.local.kubeconfig), "-n", "kube-system", "get", "secrets")
    assert "external-etcd" not in left


def test_api_servers_follow_scaling(etcd: Etcd, tenant: Tenant) -> None:
    ensure_bound(etcd, "Members")
    with tenant.under_write_load():
        for count in (5, 3):
            wait_reason(etcd, "Bound", scale_and_get_addresses(etcd, count))
    assert tenant.configuration()["etcd"]["external"]["endpoints"] == external_addresses(etcd.get())


def test_unready_api_server_is_rolled_back_while_others_serve(etcd: Etcd, tenant: Tenant) -> None:
    ensure_bound(etcd, "Members")
    servers, original = etcd.get()["status"]["endpoints"]["external"], tenant.arguments()
    port = servers[0].rpartition(":")[2]
    fault = FIREWALL.format(port=port)
    assert tenant.local.exec(NODES[1], ["sh", "-c", f"nft -f - <<'E'\n{fault}\nE"]).returncode == 0
    try:
        with tenant.under_write_load(), tenant.expect_two_ready_servers():
            bind(etcd, endpoints="Proxy")
            condition = wait_reason(etcd, "ApiServerNotReady")
        assert f"node {NODES[1]}" in condition["message"]
        assert tenant.arguments()[NODES[1]] == original[NODES[1]]
        tenant.cluster().wait_for(
            lambda pods: sorted(item["spec"]["nodeName"] for item in pods.values() if is_ready_pod(item)) == NODES,
            "pods",
            "kube-system",
            labels="component=kube-apiserver",
            what="all API servers are ready",  # The kubelet reports this some time after /readyz succeeds.
        )
        listed = tenant.local.exec(NODES[1], ["ls", "-A", "/etc/kubernetes/manifests"]).stdout.split()
        assert listed == ["kube-apiserver.yaml", "kube-controller-manager.yaml", "kube-scheduler.yaml"]
    finally:
        tenant.local.exec(NODES[1], ["nft", "delete", "table", "inet", "fault"])
    kubeconfig = str(tenant.local.kubeconfig)
    etcd.cluster.kubectl("--kubeconfig", kubeconfig, "-n", "kube-system", "delete", "pod", f"external-etcd-{NODES[1]}")
    kill_operator(etcd.cluster)  # It would remember a failed agent that is deleted this soon, and delay the retry.
    wait_reason(etcd, "Bound", servers)


def test_renewed_certificate_reaches_nodes_without_restart(etcd: Etcd, tenant: Tenant) -> None:
    ensure_bound(etcd, "Proxy")
    path = "/etc/kubernetes/pki/external-etcd/tls.crt"
    before = {name: tenant.local.exec(name, ["cat", path]).stdout for name in NODES}
    started = tenant.local.exec(NODES[0], ["pgrep", "-o", "kube-apiserver"]).stdout
    etcd.cluster.kubectl("-n", etcd.namespace, "delete", "secret", "a-client")
    etcd.cluster.wait_for_one(lambda observed: bool(observed), "secrets", etcd.namespace, "a-client")
    renewed = etcd.secret("client")["tls.crt"].decode()
    assert renewed not in before.values()
    tenant.cluster().wait_for(
        lambda observed: all(tenant.local.exec(name, ["cat", path]).stdout == renewed for name in NODES),
        "pods",
        "kube-system",
        what="all nodes have the renewed certificate",
        timeout=ROLLOUT_TIMEOUT_SECONDS,
    )
    assert tenant.local.exec(NODES[0], ["pgrep", "-o", "kube-apiserver"]).stdout == started


def test_node_rollout_survives_operator_crashes(etcd: Etcd, tenant: Tenant) -> None:
    ensure_bound(etcd, "Proxy")
    earlier_pods = {pod["metadata"]["uid"] for pod in tenant.cluster().list("pods", "kube-system")}
    with tenant.under_write_load():
        bind(etcd, endpoints="Members")
        for node in NODES[:2]:
            # The phase Running may never be visible, because the agent restarts the API server that its kubelet uses.
            tenant.cluster().wait_for_one(
                lambda observed: observed["metadata"]["uid"] not in earlier_pods,
                "pods",
                "kube-system",
                f"external-etcd-{node}",
                what=f"a new agent for {node} is created",
                timeout=ROLLOUT_TIMEOUT_SECONDS,
            )
            kill_operator(etcd.cluster)
        wait_reason(etcd, "Bound", external_addresses(etcd.get()))
    assert sorted(tenant.arguments()) == NODES
    assert tenant.configuration()["etcd"]["external"]["endpoints"] == external_addresses(etcd.get())


@pytest.mark.usefixtures("discard_shared")
def test_api_servers_recover_from_backup_in_new_cluster(
    etcd: Etcd, tenant: Tenant, s3: S3Server, tmp_path: Path
) -> None:
    """Runs the exact commands from docs/content/how-to/recover-kubeadm.md."""
    ensure_bound(etcd, "Members")
    apply_s3_secrets(etcd, s3)
    tenant.put("of-the-backup")
    apply_backup(etcd, "of-kubeadm", s3_store(s3))
    wait_backup_state(etcd, "of-kubeadm", "Completed")
    tenant.put("too-late")
    etcd.cluster.kubectl("-n", etcd.namespace, "delete", f"apibind/{NAME}", "etcd/a", "--ignore-not-found")
    with fresh_namespace(etcd.cluster) as namespace:
        other = Etcd(cluster=etcd.cluster, namespace=namespace, name="sample")
        apply_s3_secrets(other, s3)
        source = {"store": s3_store(s3), "name": "of-kubeadm"}
        other.create(members=3, bootstrap={"from": source})
        get_addresses, stop, reconfigure, create_binding = code_blocks(
            (HOW_TO / "recover-kubeadm.md").read_text(), "sh"
        )
        (tmp_path / "admin.conf").write_bytes(tenant.local.kubeconfig.read_bytes())
        run_as_written(get_addresses, other, tmp_path)
        for node in NODES:
            tenant.local.exec(node, ["sh", "-c", stop])
        for node in NODES:
            for file in ("servers", "ca.crt", "tls.crt", "tls.key"):
                written = f"cat > /root/{file} <<'END'\n{(tmp_path / file).read_text()}\nEND"
                assert tenant.local.exec(node, ["sh", "-c", written]).returncode == 0
            result = tenant.local.exec(node, ["sh", "-ec", f"cd /root\n{reconfigure}"])
            assert result.returncode == 0, result
        with tenant.under_write_load():
            run_as_written(create_binding, other, tmp_path)
            wait_reason(other, "Bound", other.get()["status"]["endpoints"]["external"], name=other.name)
        assert "of-the-backup" in tenant.names()
        assert "too-late" not in tenant.names()


def run_as_written(block: str, etcd: Etcd, folder: Path) -> None:
    """Run a code block in `folder`, with kubectl set to the EtcdCluster's namespace. Skip `kubectl get -w` lines."""
    config = folder / "config"
    config.write_bytes(etcd.cluster.kubeconfig.read_bytes())
    here = ["kubectl", "--kubeconfig", str(config), "config", "set-context", "--current", "--namespace", etcd.namespace]
    subprocess.run(here, check=True, timeout=60)
    script = re.sub(r"^kubectl get .* -w\n", "", block, flags=re.MULTILINE)
    environment = {**os.environ, "KUBECONFIG": str(config)}
    subprocess.run(["sh", "-ec", script], cwd=folder, env=environment, check=True, timeout=700)
