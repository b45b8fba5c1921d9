"""Helm installs, upgrades and uninstalls the operator without disturbing a running EtcdCluster."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from devtools import environment, kube
from devtools.helm import Helm, HelmError
from devtools.project import CHART, OPERATOR, SAMPLES
from e2e.framework.cluster import OPERATOR_PODS, Etcd, Writer, identity

pytestmark = pytest.mark.slow

NAMESPACE = f"--namespace={OPERATOR}"
PULL_SECRETS = [{"name": "operator-registry"}]


@pytest.fixture
def helm(cluster: kube.Cluster, operator_image: str) -> Iterator[Helm]:
    """Helm for the test cluster. Afterward, the plain manifests are installed again for later tests."""
    helm = Helm(cluster.kubeconfig)
    yield helm
    try:
        helm.run("uninstall", OPERATOR, NAMESPACE, "--ignore-not-found", "--wait")
    finally:
        environment.install(cluster, operator_image)


def chart_with_new_column(folder: Path) -> Path:
    """Copy the chart, and add the printer column UPGRADED to its EtcdCluster CRD."""
    chart = folder / CHART.name
    shutil.copytree(CHART, chart)
    path = chart / "files" / "crds" / "etcdclusters.yaml"
    crd = yaml.safe_load(path.read_text())
    columns = crd["spec"]["versions"][0]["additionalPrinterColumns"]
    columns.append({"name": "Upgraded", "type": "string", "jsonPath": ".metadata.name"})
    path.write_text(yaml.safe_dump(crd))
    return chart


def chart_without_job_watch(folder: Path) -> Path:
    """Copy the chart, and remove the operator's permission to watch Jobs. The Lease and all other requests work."""
    chart = folder / CHART.name
    shutil.copytree(CHART, chart)
    path = chart / "files" / "rbac" / "watched-namespace.yaml"
    rules = yaml.safe_load(path.read_text())
    next(rule for rule in rules if rule["resources"] == ["jobs"])["verbs"].remove("watch")
    path.write_text(yaml.safe_dump(rules))
    return chart


def wait_for_repair(etcd: Etcd) -> None:
    """Prove that an operator manages the cluster: delete its NetworkPolicy, and wait until it is recreated."""
    name = f"{etcd.name}-members"
    etcd.cluster.kubectl("delete", "networkpolicy", "-n", etcd.namespace, name, "--wait=false")
    etcd.cluster.wait_for_one(bool, "networkpolicies", etcd.namespace, name, timeout=90)
    etcd.wait_reconciled()


def assert_helper_pods_get_pull_secrets(etcd: Etcd) -> None:
    """Take a backup, and start restoring it into a new cluster."""
    cluster = etcd.cluster
    cluster.kubectl("apply", "-n", etcd.namespace, "-f", str(SAMPLES / "etcdbackup-volume.yaml"))
    backup = "sample-on-a-volume"
    cluster.wait_for_one(lambda item: kube.is_true(item, "Ready"), "etcdbackups", etcd.namespace, backup, timeout=180)
    restored = Etcd(cluster=cluster, namespace=etcd.namespace, name="restored")
    restored.apply(members=1, bootstrap={"from": {"backupRef": {"name": backup}}})
    helpers = "app.kubernetes.io/name in (etcd-relay,etcd-restore)"
    pods = cluster.wait_for(bool, "pods", etcd.namespace, labels=helpers, timeout=90)
    assert all(pod["spec"]["imagePullSecrets"] == PULL_SECRETS for pod in pods.values())


def test_release_lifecycle_does_not_disturb_etcd(
    helm: Helm, cluster: kube.Cluster, namespace: str, operator_image: str, tmp_path: Path
) -> None:
    repository, _, tag = operator_image.rpartition(":")
    values = {"image": {"repository": repository, "tag": tag}, "replicas": 1}
    helm.run("install", OPERATOR, CHART, NAMESPACE, "--wait", "--take-ownership", "--force-conflicts", values=values)
    etcd = Etcd(cluster=cluster, namespace=namespace, name="sample")
    spec = etcd.create(members=1)["spec"]
    original_identity = identity(etcd)
    container = etcd.container("sample-0")

    with Writer(etcd=etcd) as writer:
        new_values = {**values, "logLevel": "debug", "defaultImages": {"etcdRepository": "mirror.example/etcd"}}
        new_chart = chart_with_new_column(tmp_path)
        # kubectl still shares the ownership of the fields that the plain manifests set.
        helm.run("upgrade", OPERATOR, new_chart, NAMESPACE, "--wait", "--force-conflicts", values=new_values)
        wait_for_repair(etcd)
        assert "UPGRADED" in cluster.kubectl("get", "etcdclusters", "-n", namespace)
        assert etcd.get()["spec"] == spec

        helm.run("uninstall", OPERATOR, NAMESPACE, "--wait")
        cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_PODS)
        etcd.put("written", "without an operator")

        # The new release adopts the kept CRDs. It has only Roles, and does not watch its own namespace.
        new_values = {**values, "watchNamespaces": [namespace], "imagePullSecrets": PULL_SECRETS}
        helm.run("install", OPERATOR, CHART, NAMESPACE, "--wait", values=new_values)
        wait_for_repair(etcd)
        assert "UPGRADED" not in cluster.kubectl("get", "etcdclusters", "-n", namespace)

    assert writer.acknowledged
    assert not writer.refused
    assert not writer.lost()
    assert etcd.read("written") == "without an operator"
    assert identity(etcd) == original_identity
    assert etcd.container("sample-0") == container
    assert_helper_pods_get_pull_secrets(etcd)


def test_only_an_operator_that_can_watch_is_rolled_out(
    helm: Helm, cluster: kube.Cluster, namespace: str, operator_image: str, tmp_path: Path
) -> None:
    """The operator also runs with a UID that has no account, as on OpenShift."""

    def pod_names(*, ready: bool) -> list[str]:
        pods = cluster.list("pods", OPERATOR, labels=OPERATOR_PODS)
        pods = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        return [pod["metadata"]["name"] for pod in pods if kube.is_ready_pod(pod) == ready]

    def assert_release_fails() -> None:
        with pytest.raises(HelmError, match=r"deadline exceeded|timed out"):
            helm.run(*release, broken_chart, "--timeout=40s", values={**values, "podLabels": {"broken": "yes"}})
        (pod,) = pod_names(ready=False)
        log = cluster.kubectl("logs", "-n", OPERATOR, pod)
        assert "HTTP 403" in log
        assert "election." not in log

    repository, _, tag = operator_image.rpartition(":")
    values = {
        "image": {"repository": repository, "tag": tag},
        "replicas": 1,
        "podSecurityContext": {"runAsUser": 1000680000},
    }
    release = ("upgrade", "--install", NAMESPACE, "--wait", "--take-ownership", "--force-conflicts", OPERATOR)
    broken_chart = chart_without_job_watch(tmp_path)
    cluster.kubectl("delete", "deployment", "-n", OPERATOR, OPERATOR, "--ignore-not-found")
    cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_PODS)
    assert_release_fails()

    helm.run(*release, CHART, values=values)
    etcd = Etcd(cluster=cluster, namespace=namespace, name="sample")
    etcd.create(members=1)
    (working_pod,) = pod_names(ready=True)

    assert_release_fails()
    assert pod_names(ready=True) == [working_pod]
    wait_for_repair(etcd)
