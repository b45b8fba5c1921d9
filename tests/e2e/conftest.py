"""Fixtures for e2e tests: a local cluster with the operator installed from deploy/.

`E2E_CLUSTER` selects a local cluster other than `test`. The cluster is started if needed. Each parallel worker has
its own cluster. `hack/test e2e` removes the clusters; the fixtures keep them so that rerunning a test is fast.

Mark new tests `slow`. Use the `shared` cluster, unless the test creates a cluster in a special way or destroys it.
"""

import os
from collections.abc import Generator, Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from devtools import environment, kube, runner
from devtools.hosted import HostedApiServer
from devtools.migration.driver import Migration
from devtools.migration.stacked import Guest
from devtools.s3_server import BUCKET, S3Server
from devtools.timeouts import TimeoutFactor
from e2e.framework.cluster import Etcd, fresh_namespace
from e2e.framework.diagnostics import OperatorLogs
from e2e.framework.exclusive import hold_run_lock
from e2e.framework.shared_cluster import SharedCluster
from e2e.framework.unmanaged import Unmanaged
from e2e.framework.volumes import VolumeProvisioner
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.host.addresses import HOST
from localcluster.progress import Progress


def pytest_configure(config: pytest.Config) -> None:
    """Register the markers, because pytest rejects unknown ones."""
    config.addinivalue_line("markers", "e2e: requires a local cluster")
    config.addinivalue_line("markers", "alone: does not run concurrently with tests of other workers")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark every test in this directory as `e2e`."""
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.e2e)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the cluster state and the operator logs to the report of a failed test. Do not share its cluster further."""
    report = yield
    fixtures = getattr(item, "funcargs", {})
    namespaces = {value.namespace for value in fixtures.values() if isinstance(value, Etcd | HostedApiServer)}
    namespaces |= {fixtures["namespace"]} if "namespace" in fixtures else set()
    if report.failed and "operator_logs" in fixtures:
        for namespace in sorted(namespaces):
            report.sections.append((f"What happened in {namespace}", fixtures["operator_logs"].report(namespace)))
    if report.failed:
        for name, value in fixtures.items():
            if isinstance(value, Migration | Guest | Unmanaged):
                report.sections.append((f"What happened to the {name}", value.report()))
        if "shared_cluster" in fixtures:
            fixtures["shared_cluster"].discard()
    return report


@pytest.fixture(autouse=True)
def run_lock(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Ensure that a test marked `alone` does not overlap with tests of other workers."""
    with hold_run_lock(
        tmp_path_factory.getbasetemp().parent, alone=request.node.get_closest_marker("alone") is not None
    ):
        yield


@pytest.fixture(scope="session")
def local() -> LocalCluster:
    """The local cluster: nodes that can be stopped and partitioned."""
    is_parallel = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")) > 1
    name = runner.e2e_cluster(os.environ["PYTEST_XDIST_WORKER"] if is_parallel else None)
    return environment.local_cluster(name, environment.NODES, Progress())


@pytest.fixture(scope="session")
def bare_cluster(local: LocalCluster) -> kube.Cluster:
    """A Kubernetes client for the local cluster. The operator may not be installed."""
    return kube.Cluster(local.kubeconfig, timeout_factor=TimeoutFactor())


@pytest.fixture(scope="session")
def volumes(bare_cluster: kube.Cluster, local: LocalCluster) -> Iterator[None]:
    """Provision volumes for claims without a StorageClass, using no helper pods."""
    provisioner = VolumeProvisioner(bare_cluster, local)
    yield
    provisioner.close()


@pytest.fixture(scope="session")
def operator_image(local: LocalCluster) -> str:
    """Build the operator image from the checkout, and load it and the proxy image on every node."""
    return environment.load_images(local, Progress())


@pytest.fixture(scope="session")
def installed(bare_cluster: kube.Cluster, operator_image: str, volumes: None) -> kube.Cluster:
    """The cluster with deploy/install.yaml applied."""
    environment.install(bare_cluster, operator_image)
    return bare_cluster


@pytest.fixture
def cluster(installed: kube.Cluster) -> kube.Cluster:
    """The cluster with a ready operator, even if the previous test disrupted it."""
    environment.wait_for_operator(installed)
    return installed


@pytest.fixture(scope="session", autouse=True)
def operator_logs(bare_cluster: kube.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OperatorLogs]:
    """Collect operator logs for failure reports."""
    logs = OperatorLogs(bare_cluster, tmp_path_factory.mktemp("operator-logs"))
    yield logs
    logs.close()


@pytest.fixture(autouse=True)
def fail_on_operator_bugs(operator_logs: OperatorLogs) -> Iterator[None]:
    """Fail a test during which a reconcile raised a programming error, even if a retry hid the effect."""
    started_at = datetime.now(UTC)
    yield
    tracebacks = operator_logs.find_programming_errors(since=started_at)
    assert not tracebacks, "\n\n".join(tracebacks)


@pytest.fixture
def namespace(bare_cluster: kube.Cluster, operator_logs: OperatorLogs) -> Iterator[str]:
    """A new namespace for this test."""
    with fresh_namespace(bare_cluster) as name:
        yield name


@pytest.fixture
def etcd(cluster: kube.Cluster, namespace: str) -> Etcd:
    """An EtcdCluster named `a`, not yet applied."""
    return Etcd(cluster=cluster, namespace=namespace, name="a")


@pytest.fixture(scope="module")
def shared_spec() -> kube.Manifest:
    """The spec of the `shared` cluster, in addition to the defaults of `Etcd.apply`. A file can override it."""
    return {}


@pytest.fixture(scope="module")
def shared_cluster(installed: kube.Cluster, shared_spec: kube.Manifest) -> Iterator[SharedCluster]:
    holder = SharedCluster(installed, shared_spec)
    yield holder
    holder.delete()


@pytest.fixture
def shared(cluster: kube.Cluster, shared_cluster: SharedCluster) -> Etcd:
    """The EtcdCluster that the tests of this file share. See `e2e.framework.shared_cluster`."""
    return shared_cluster.acquire()


@pytest.fixture
def discard_shared(shared_cluster: SharedCluster) -> Iterator[None]:
    """Give the next test a new `shared` cluster, because it could not work with the changes of this test."""
    yield
    shared_cluster.discard()


@pytest.fixture(scope="module")
def s3(bare_cluster: kube.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    """A local S3 server that has one bucket and is reachable from pods."""
    server = S3Server(tmp_path_factory.mktemp("s3"), address=str(HOST))
    server.bucket(BUCKET)
    server.start()
    yield server
    server.stop()


@pytest.fixture(scope="session")
def old_etcd_images(local: LocalCluster) -> None:
    """Build the images of the older etcd versions and load them on every node."""
    for version in ("3.6.18", "3.5.37"):
        local.load(artifacts.ensure_etcd_image(version, Progress()))
