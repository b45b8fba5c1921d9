"""deploy/: what it grants is enough, no more, and works under restricted Pod Security; failover between replicas."""

import re
from collections.abc import Iterator

import pytest

from devtools import environment, kube
from devtools.project import OPERATOR
from e2e.framework.cluster import OPERATOR_PODS, Etcd, fresh_namespace

pytestmark = pytest.mark.slow

ACCOUNT = f"system:serviceaccount:{OPERATOR}:{OPERATOR}"


def refusals(cluster: kube.Cluster, namespace: str = OPERATOR) -> list[str]:
    """The lines of the operator's logs that tell of a missing right.

    In RBAC's own words: a write into a namespace that is going is forbidden too, and nobody's fault.
    """
    logs = cluster.kubectl("logs", "-n", namespace, "-l", OPERATOR_PODS, "--tail=-1", "--prefix")
    return [line for line in logs.splitlines() if re.search(r"cannot [a-z]+ resource", line)]


def test_an_etcd_is_created_and_deleted_without_one_refusal(etcd: Etcd) -> None:
    etcd.create()
    etcd.put("greeting", "hello")
    assert etcd.read("greeting") == "hello"
    etcd.delete()
    assert not refusals(etcd.cluster)


@pytest.mark.parametrize(
    "right",
    [
        ("create", "pods", "--subresource=exec"),
        ("create", "daemonsets"),
        ("create", "persistentvolumeclaims"),
        ("delete", "persistentvolumes"),
        ("delete", "etcdclusters"),
        ("update", "etcdclusters"),  # patch it may, for a finalizer alone: RBAC knows no right for that
        ("list", "namespaces"),
        ("patch", "nodes"),
        ("create", "clusterroles"),
        ("create", "serviceaccounts", "--subresource=token"),
        ("get", "leases"),
        ("delete", "namespaces"),
    ],
    ids=" ".join,
)
def test_what_it_does_not_need_it_may_not(cluster: kube.Cluster, right: tuple[str, ...]) -> None:
    done = cluster.try_kubectl("auth", "can-i", *right, "--as", ACCOUNT, "-n", "default")
    assert done.stdout.strip() == "no"


def test_the_two_replicas_stand_on_different_nodes(cluster: kube.Cluster) -> None:
    """Both placed anew: one that was killed while a node was away may stand beside the other."""
    cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", "--replicas=0")
    cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_PODS)
    cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", "--replicas=2")
    environment.wait_for_operator(cluster)
    pods = cluster.list("pods", OPERATOR, labels=OPERATOR_PODS)
    assert len({pod["spec"]["nodeName"] for pod in pods if kube.is_ready_pod(pod)}) == 2


@pytest.fixture
def operator_in_namespace(installed: kube.Cluster, operator_image: str, namespace: str) -> Iterator[str]:
    """A namespaced install in the test's namespace, the cluster-wide operator asleep meanwhile."""

    def scale(replicas: int) -> None:
        installed.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", f"--replicas={replicas}")

    scale(0)
    installed.wait_until_gone("pods", OPERATOR, labels=OPERATOR_PODS)
    try:
        environment.install(installed, operator_image, flavour="install-namespaced.yaml", namespace=namespace)
        yield namespace
    finally:
        installed.kubectl("delete", "deployment", "-n", namespace, OPERATOR, "--wait=false")
        installed.wait_until_gone("pods", namespace, labels=OPERATOR_PODS)
        scale(2)
        environment.wait_for_operator(installed)


def test_a_namespaced_install_serves_its_namespace_with_rights_in_it_alone(
    installed: kube.Cluster, operator_in_namespace: str
) -> None:
    etcd = Etcd(cluster=installed, namespace=operator_in_namespace, name="own")
    etcd.create(members=1)
    etcd.put("greeting", "hello")
    assert etcd.read("greeting") == "hello"
    assert not refusals(installed, operator_in_namespace)
    account = f"system:serviceaccount:{operator_in_namespace}:{OPERATOR}"
    done = installed.try_kubectl("auth", "can-i", "list", "secrets", "--as", account, "-n", "default")
    assert done.stdout.strip() == "no"


def test_an_operator_serves_each_further_namespace_that_lets_it_in(
    installed: kube.Cluster, operator_in_namespace: str
) -> None:
    """One that does not, yet or any more, keeps it from nothing: what was lost meanwhile elsewhere is made anew."""
    home = operator_in_namespace
    with fresh_namespace(installed) as open_, fresh_namespace(installed) as closed:
        resting = Etcd(cluster=installed, namespace=home, name="resting")
        resting.create(members=1)
        let_in(installed, home, open_)
        installed.kubectl("scale", "-n", home, f"deployment/{OPERATOR}", "--replicas=0")
        installed.wait_until_gone("pods", home, labels=OPERATOR_PODS)
        installed.kubectl("delete", "service", "-n", home, "resting")
        watched = f"WATCH_NAMESPACES={home},{open_},{closed}"
        installed.kubectl("set", "env", "-n", home, f"deployment/{OPERATOR}", watched)
        installed.kubectl("scale", "-n", home, f"deployment/{OPERATOR}", "--replicas=1")

        installed.wait_for_one(bool, "services", home, "resting", timeout=60, what="the lost Service made anew")
        Etcd(cluster=installed, namespace=open_, name="further").create(members=1)
        assert all(f'in the namespace \\"{closed}\\"' in line for line in refusals(installed, home))
        late = Etcd(cluster=installed, namespace=closed, name="late")
        late.apply(members=1)
        let_in(installed, home, closed)
        late.wait_available()


def let_in(cluster: kube.Cluster, operators: str, namespace: str) -> None:
    """Give the operator in the namespace `operators` its rights in another one, as docs/operations.md says."""
    roles = cluster.kubectl("kustomize", "deploy/watched-namespace")
    cluster.apply(roles.replace(f"namespace: {OPERATOR}\n", f"namespace: {operators}\n"), namespace=namespace)
