"""The manifests in deploy/ grant exactly the required RBAC permissions and work under restricted Pod Security."""

import re
from collections.abc import Iterator

import pytest

from devtools import environment, kube
from devtools.helm import Helm
from devtools.project import OPERATOR
from e2e.framework.cluster import OPERATOR_PODS, Etcd, fresh_namespace, suspend_operator

pytestmark = pytest.mark.slow


def rbac_denials(cluster: kube.Cluster, namespace: str = OPERATOR) -> list[str]:
    """Return the operator log lines that report a missing RBAC permission.

    This matches RBAC's wording, because a write to a terminating namespace is also Forbidden but is harmless. It also
    matches the user, because a status can quote a request that the node authorizer denied to a kubelet.
    """
    logs = cluster.kubectl("logs", "-n", namespace, "-l", OPERATOR_PODS, "--tail=-1", "--prefix")
    return [line for line in logs.splitlines() if re.search(r"system:serviceaccount:\S+ cannot [a-z]+ resource", line)]


def test_create_and_delete_cause_no_rbac_denials(etcd: Etcd) -> None:
    etcd.create()
    etcd.put("greeting", "hello")
    assert etcd.read("greeting") == "hello"
    etcd.delete()
    assert not rbac_denials(etcd.cluster)


def test_operator_replicas_run_on_different_nodes(cluster: kube.Cluster) -> None:
    """Recreates both pods first, because an earlier node failure may have put them on the same node."""
    with suspend_operator(cluster):
        pass
    pods = cluster.list("pods", OPERATOR, labels=OPERATOR_PODS)
    assert len({pod["spec"]["nodeName"] for pod in pods if kube.is_ready_pod(pod)}) == 2


@pytest.fixture
def operator_in_namespace(installed: kube.Cluster, operator_image: str, namespace: str) -> Iterator[str]:
    """A namespaced installation in the test's namespace. The cluster-wide operator is scaled to zero meanwhile."""
    with suspend_operator(installed):
        try:
            environment.install(installed, operator_image, manifest_name="install-namespaced.yaml", namespace=namespace)
            yield namespace
        finally:
            installed.kubectl("delete", "deployment", "-n", namespace, OPERATOR, "--wait=false")
            installed.wait_until_gone("pods", namespace, labels=OPERATOR_PODS)


def test_namespaced_install_needs_only_namespace_permissions(
    installed: kube.Cluster, operator_in_namespace: str
) -> None:
    etcd = Etcd(cluster=installed, namespace=operator_in_namespace, name="own")
    etcd.create(members=1)
    etcd.put("greeting", "hello")
    assert etcd.read("greeting") == "hello"
    assert not rbac_denials(installed, operator_in_namespace)
    account = f"system:serviceaccount:{operator_in_namespace}:{OPERATOR}"
    result = installed.try_kubectl("auth", "can-i", "list", "secrets", "--as", account, "-n", "default")
    assert result.stdout.strip() == "no"


def test_operator_serves_each_namespace_that_grants_access(installed: kube.Cluster, operator_in_namespace: str) -> None:
    """A namespace without RBAC permissions does not block reconciling in the other namespaces."""
    operator_namespace = operator_in_namespace
    with fresh_namespace(installed) as open_, fresh_namespace(installed) as closed:
        idle_cluster = Etcd(cluster=installed, namespace=operator_namespace, name="resting")
        idle_cluster.create(members=1)
        grant_access(installed, operator_namespace, open_)
        installed.kubectl("scale", "-n", operator_namespace, f"deployment/{OPERATOR}", "--replicas=0")
        installed.wait_until_gone("pods", operator_namespace, labels=OPERATOR_PODS)
        installed.kubectl("delete", "service", "-n", operator_namespace, "resting")
        watched = f"WATCH_NAMESPACES={operator_namespace},{open_},{closed}"
        installed.kubectl("set", "env", "-n", operator_namespace, f"deployment/{OPERATOR}", watched)
        installed.kubectl("scale", "-n", operator_namespace, f"deployment/{OPERATOR}", "--replicas=1")

        installed.wait_for_one(
            bool, "services", operator_namespace, "resting", timeout=60, what="the deleted Service is recreated"
        )
        Etcd(cluster=installed, namespace=open_, name="further").create(members=1)
        denials = rbac_denials(installed, operator_namespace)
        assert denials
        assert all(f'in the namespace \\"{closed}\\"' in line for line in denials)
        late = Etcd(cluster=installed, namespace=closed, name="late")
        late.apply(members=1)
        grant_access(installed, operator_namespace, closed)
        late.wait_available()


def grant_access(cluster: kube.Cluster, operators: str, namespace: str) -> None:
    """Apply the chart's Role and RoleBinding that give the operator in `operators` access to `namespace`."""
    objects = Helm().template({"watchNamespaces": [namespace]}, namespace=operators)
    cluster.apply(*(item for item in objects if item["metadata"].get("namespace") == namespace))
