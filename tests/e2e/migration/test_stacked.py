"""Moves a kubeadm cluster with three stacked control planes to an EtcdCluster.

The commands are those of docs/content/how-to/migrate.md. The tests use a second cluster (`stacked`), and each
can run alone. The last one migrates it for good. With `E2E_KEEP_GUEST=1`, that cluster remains, and the next run
reuses it if it still runs on its stacked etcd.
"""

import os
import re
from collections.abc import Iterator

import pytest
import yaml

from devtools import environment
from devtools.kube import Cluster, condition_of, is_true
from devtools.migration.api_load import ApiLoad
from devtools.migration.driver import Migration, open_migration
from devtools.migration.stacked import STACKED_SERVERS, Guest, container_id, etcd_servers, open_guest, source_arguments
from e2e.framework.cluster import Etcd, fresh_namespace
from e2e.framework.hosted import Binding
from e2e.framework.operator_crashes import crash_operator_in_each_phase
from etcd_operator.api.binding import has_migration
from localcluster.cluster import Cluster as LocalCluster
from localcluster.versions import PAUSE_IMAGE

pytestmark = pytest.mark.slow

NAME = "stacked"
#: The node that loses power. The workload avoids it.
FAILING_NODE = f"{NAME}-3"
#: Time for the guest's controllers to elect a leader and act, after their API servers have restarted.
RECOVERY_TIMEOUT_SECONDS = 240.0

WORKLOAD = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: workload, namespace: default}}
spec:
  replicas: 2
  selector:
    matchLabels: {{app: workload}}
  template:
    metadata:
      labels: {{app: workload}}
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{{key: kubernetes.io/hostname, operator: NotIn, values: [{FAILING_NODE}]}}]
      containers:
      - {{name: main, image: "{PAUSE_IMAGE}", imagePullPolicy: Never}}
"""


@pytest.fixture(scope="module")
def etcd(installed: Cluster) -> Iterator[Etcd]:
    """The target, which is exposed through a node port."""
    with fresh_namespace(installed) as namespace:
        target = Etcd(cluster=installed, namespace=namespace, name="a")
        target.apply(proxy={"replicas": 1, "service": {"type": "NodePort"}})
        wait_until_exposed(target)
        yield target


@pytest.fixture(scope="module")
def guest(etcd: Etcd) -> Iterator[Guest]:
    with open_guest(NAME, control_planes=3, keep=bool(os.environ.get("E2E_KEEP_GUEST"))) as opened:
        opened.cluster.apply(WORKLOAD)
        wait_for_workload(opened)
        yield opened


@pytest.fixture
def attempt(etcd: Etcd, local: LocalCluster) -> Iterator[Migration]:
    """A migration that does not complete, and is deleted after the test."""
    with open_migration(etcd.cluster, local, namespace=etcd.namespace, name="attempt", target=etcd.name) as opened:
        yield opened
    etcd.cluster.wait_until_gone("apiserverbindings", etcd.namespace, name=opened.name)


@pytest.fixture
def migration(etcd: Etcd, guest: Guest, local: LocalCluster) -> Iterator[Migration]:
    with open_migration(etcd.cluster, local, namespace=etcd.namespace, name="move", target=etcd.name) as opened:
        yield opened


def wait_until_exposed(etcd: Etcd) -> None:
    etcd.wait(
        lambda observed: is_true(observed, "Ready") and "external" in observed["status"].get("endpoints", {}),
        what="the target is ready and has an external address",
        timeout=RECOVERY_TIMEOUT_SECONDS,
    )


def external_servers(etcd: Etcd) -> str:
    return ",".join(etcd.status()["endpoints"]["external"])


def servers_in_manifests(guest: Guest) -> set[str]:
    return {etcd_servers(node) for node in guest.local.nodes}


def wait_for_workload(guest: Guest) -> None:
    guest.cluster.wait_for_one(
        environment.is_rollout_complete, "deployments", "default", "workload", timeout=RECOVERY_TIMEOUT_SECONDS
    )


def workload_containers(guest: Guest) -> set[str]:
    """Return the IDs of the workload's containers that really run. A pod's status can be stale after an outage."""
    running = set()
    for pod in guest.cluster.list("pods", "default", labels="app=workload"):
        container = container_id(pod)
        tasks = guest.run(guest.local.node(pod["spec"]["nodeName"]), "ctr -n k8s.io tasks list")
        if re.search(rf"^{container}\s.*RUNNING", tasks, re.MULTILINE):
            running.add(container)
    return running


def cluster_configuration(guest: Guest) -> str:
    config_map = guest.cluster.get("configmaps", "kube-system", "kubeadm-config")
    assert config_map is not None
    return str(config_map["data"]["ClusterConfiguration"])


def agent_pods(guest: Guest) -> set[str]:
    """Return the UIDs of the node agents."""
    pods = guest.cluster.list("pods", "kube-system", labels="app.kubernetes.io/name=etcd-node-agent")
    return {pod["metadata"]["uid"] for pod in pods}


def test_host_cluster_is_refused(attempt: Migration, etcd: Etcd, local: LocalCluster) -> None:
    status = attempt.start(*source_arguments(local), exit_code=1)
    assert status["phase"] == "Blocked"
    # The binding recognizes the kubeconfig, and the check pod recognizes the data.
    attempt.wait(
        lambda status: (
            {"HostCluster", "SourceIsHostCluster"} <= {item["reason"] for item in status.get("blockers", ())}
        ),
        what="both checks to refuse the host cluster",
    )


def test_plain_binding_is_refused_and_points_to_the_migration(etcd: Etcd, guest: Guest) -> None:
    kubeconfig = f"--from-file=kubeconfig={guest.local.kubeconfig}"
    etcd.cluster.kubectl("-n", etcd.namespace, "create", "secret", "generic", "admin", kubeconfig)
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace, name="plain")
    binding.apply(target={"kubeadm": {"kubeconfigRef": {"name": "admin"}}})
    try:
        binding.wait_reason("DifferentData", "EtcdMigration", timeout=120)
        assert servers_in_manifests(guest) == {STACKED_SERVERS}
    finally:
        etcd.cluster.kubectl("-n", etcd.namespace, "delete", "apiserverbinding", binding.name)


def test_preflight_changes_nothing(attempt: Migration, etcd: Etcd, guest: Guest) -> None:
    agents, configuration = agent_pods(guest), cluster_configuration(guest)
    status = attempt.start(*source_arguments(guest.local))
    assert status["phase"] == "ReadyForCutover"
    assert status["source"]["members"] == 3
    assert status["source"]["keys"] > 100
    assert status["estimatedDowntime"]
    assert not guest.is_fenced()
    assert servers_in_manifests(guest) == {STACKED_SERVERS}
    assert (agent_pods(guest), cluster_configuration(guest)) == (agents, configuration)


def test_node_failure_before_the_target_opens_cancels(attempt: Migration, etcd: Etcd, guest: Guest) -> None:
    containers = workload_containers(guest)
    old_api_server = guest.wait_for_static_pods("kube-apiserver")[FAILING_NODE]
    attempt.start(*source_arguments(guest.local))
    try:
        with ApiLoad(cluster=guest.cluster) as load, attempt.cutover(exit_code=1):
            attempt.wait_phase("Restoring")
            guest.local.stop_node(FAILING_NODE)
            status = attempt.wait_phase("Canceled")
        load.check()
        assert not guest.is_fenced()
    finally:
        guest.local.start_node(FAILING_NODE)
    guest.wait_for_static_pods("kube-apiserver", replacing=[old_api_server])
    assert servers_in_manifests(guest) == {STACKED_SERVERS}
    assert workload_containers(guest) == containers
    wait_until_exposed(etcd)
    assert etcd.call_member("a-0", lambda client, endpoint: client.count(endpoint))[0] == 0
    assert etcd.call_member("a-0", lambda client, endpoint: client.alarms(endpoint)) == ()
    assert FAILING_NODE in status["attempt"]["cancellation"]["message"]


def test_migration_survives_operator_crashes_and_retires_the_source(
    migration: Migration, etcd: Etcd, guest: Guest, local: LocalCluster
) -> None:
    wait_until_exposed(etcd)
    for component in ("etcd", "kube-apiserver"):
        guest.wait_for_static_pods(component)
    containers = workload_containers(guest)
    assert len(containers) == 2
    migration.start(*source_arguments(guest.local))

    with ApiLoad(cluster=guest.cluster) as load, migration.cutover():
        crashed_in = crash_operator_in_each_phase(migration, local)
    print(f"{migration.timeline()}\n{len(load.acknowledged)} writes, longest gap {load.longest_gap:.1f} s")
    load.check()
    # Verifying can be too short to hit. The simulator crashes the operator after each of its writes.
    assert {"Preparing", "Copying", "Restoring", "Switching"} <= set(crashed_in)

    assert servers_in_manifests(guest) == {external_servers(etcd)}
    assert guest.is_fenced()
    assert guest.stacked_revision() == migration.status()["verification"]["revision"]
    binding = etcd.cluster.get("apiserverbindings", etcd.namespace, migration.name)
    assert binding is not None
    assert not has_migration(binding)
    assert condition_of(binding, "Bound")["reason"] == "Bound"

    # A new pod shows that the controllers, the scheduler and the kubelets follow the new etcd.
    guest.cluster.kubectl("-n", "default", "scale", "deployment/workload", "--replicas=3")
    wait_for_workload(guest)
    assert workload_containers(guest) > containers
    check_retiring_stops_the_stacked_etcd_and_keeps_its_data(migration, etcd, guest)
    check_manifests_from_kubeadm_keep_the_external_etcd(migration, etcd, guest)


def check_retiring_stops_the_stacked_etcd_and_keeps_its_data(migration: Migration, etcd: Etcd, guest: Guest) -> None:
    assert migration.status()["phase"] == "Completed"
    assert all((node.kubernetes / "manifests" / "etcd.yaml").exists() for node in guest.local.nodes)
    with ApiLoad(cluster=guest.cluster) as load:
        migration.run("retire", "--yes")
        guest.cluster.wait_until_gone("pods", "kube-system", labels="component=etcd", timeout=RECOVERY_TIMEOUT_SECONDS)
    load.check()
    for node in guest.local.nodes:
        assert not (node.kubernetes / "manifests" / "etcd.yaml").exists()
        assert (node.kubernetes / "external-etcd" / "etcd.yaml").exists()
        guest.run(node, "test -s /var/lib/etcd/member/snap/db")

    migration.delete()
    Binding(cluster=etcd.cluster, namespace=etcd.namespace, name=migration.name).wait_reason("Bound")


def check_manifests_from_kubeadm_keep_the_external_etcd(migration: Migration, etcd: Etcd, guest: Guest) -> None:
    """`kubeadm upgrade` and `kubeadm join` generate the same manifests from the same ConfigMap."""
    configuration = yaml.safe_load(cluster_configuration(guest))
    assert configuration["etcd"].keys() == {"external"}
    node = guest.local.nodes[0]
    node_configuration = next(yaml.safe_load_all((node.kubernetes / "kubeadm.yaml").read_text()))
    (node.kubernetes / "regenerate.yaml").write_text(yaml.safe_dump_all([node_configuration, configuration]))
    old_api_server = guest.wait_for_static_pods("kube-apiserver")[node.name]
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace, name=migration.name)

    with ApiLoad(cluster=guest.cluster) as load:
        for phase in ("etcd local", "control-plane apiserver"):
            guest.run(node, f"kubeadm init phase {phase} --config /etc/kubernetes/regenerate.yaml")
        assert etcd_servers(node) == external_servers(etcd)
        assert not (node.kubernetes / "manifests" / "etcd.yaml").exists()
        # The API server restarts twice: for kubeadm's manifest, and when the binding adds its annotations again.
        binding.wait_reason("Updating", timeout=RECOVERY_TIMEOUT_SECONDS)
        binding.wait_reason("Bound", timeout=2 * RECOVERY_TIMEOUT_SECONDS)
        guest.wait_for_static_pods("kube-apiserver", replacing=[old_api_server])
    load.check()
    assert etcd_servers(node) == external_servers(etcd)
