"""One local cluster and one operator, installed with exactly what deploy/ gives it, for all e2e tests.

`E2E_CLUSTER` names another local cluster than `test` (a developer's own, say); it is brought up where it is not. Tests
that run side by side have a cluster for each worker.
Mark new tests `slow`. The default tier is limited to a few journeys that share their etcd clusters.
Nothing is taken down here: `hack/test e2e` does that, and a developer who runs one test again is glad of it.
"""

import os
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from devtools import environment, kube, runner
from devtools.s3_server import BUCKET, S3Server
from devtools.timeouts import Patience
from e2e.framework.cluster import Etcd, fresh_namespace
from e2e.framework.diagnostics import OperatorLogs
from e2e.framework.exclusive import turn
from e2e.framework.hosted import Hosted
from e2e.framework.volumes import Volumes
from localcluster.addresses import HOST
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.progress import Progress

#: Files that take minutes begin first: begun last, one of them keeps a worker busy while the other has nothing to do.
LONG = (
    "test_lifecycle.py",
    "test_storm.py",
    "test_healing.py",
    "test_restart.py",
    "test_binding.py",
    "test_membership.py",
)


def pytest_configure(config: pytest.Config) -> None:
    """Declare the markers, as unknown ones are refused."""
    config.addinivalue_line("markers", "e2e: needs a local cluster (minutes)")
    config.addinivalue_line("markers", "alone: no test of another worker runs beside it")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Every test here is an e2e test: said once, so that `-m` can select by it."""
    items.sort(key=lambda item: LONG.index(item.path.name) if item.path.name in LONG else len(LONG))
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.e2e)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add what the cluster had and what the operators said to the report of a test that failed."""
    report = yield
    known = getattr(item, "funcargs", {})
    namespaces = {value.namespace for value in known.values() if isinstance(value, Etcd | Hosted)}
    namespaces |= {known["namespace"]} if "namespace" in known else set()
    if report.failed and "operator_logs" in known:
        for namespace in sorted(namespaces):
            report.sections.append((f"What happened in {namespace}", known["operator_logs"].report(namespace)))
    return report


@pytest.fixture(autouse=True)
def its_turn(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Runs beside tests of other workers, or alone."""
    with turn(tmp_path_factory.getbasetemp().parent, alone=request.node.get_closest_marker("alone") is not None):
        yield


@pytest.fixture(scope="session")
def local() -> LocalCluster:
    """The local cluster: nodes that can be stopped and partitioned."""
    name = runner.e2e_cluster(os.environ.get("PYTEST_XDIST_WORKER"))
    return environment.local_cluster(name, environment.NODES, Progress())


@pytest.fixture(scope="session")
def bare_cluster(local: LocalCluster) -> kube.Cluster:
    """The local cluster as Kubernetes, perhaps without an operator."""
    return kube.Cluster(local.kubeconfig, patience=Patience())


@pytest.fixture(scope="session")
def volumes(bare_cluster: kube.Cluster, local: LocalCluster) -> Iterator[None]:
    """Volumes that cost no pods, for all claims that name no class."""
    made = Volumes(bare_cluster, local)
    yield
    made.close()


@pytest.fixture(scope="session")
def operator_image(local: LocalCluster) -> str:
    """The operator's image, built from the checkout and loaded on every node, and beside it the proxy's."""
    return environment.load_images(local, Progress())


@pytest.fixture(scope="session")
def installed(bare_cluster: kube.Cluster, operator_image: str, volumes: None) -> kube.Cluster:
    """The cluster with deploy/install.yaml applied."""
    environment.install(bare_cluster, operator_image)
    return bare_cluster


@pytest.fixture
def cluster(installed: kube.Cluster) -> kube.Cluster:
    """The cluster with the operator ready, also after a test that hurt it."""
    environment.wait_for_operator(installed)
    return installed


@pytest.fixture(scope="session", autouse=True)
def operator_logs(bare_cluster: kube.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OperatorLogs]:
    """What operators say, for the reports of tests that fail."""
    logs = OperatorLogs(bare_cluster, tmp_path_factory.mktemp("operator-logs"))
    yield logs
    logs.close()


@pytest.fixture
def namespace(bare_cluster: kube.Cluster, operator_logs: OperatorLogs) -> Iterator[str]:
    """A namespace of the test's own."""
    with fresh_namespace(bare_cluster) as name:
        yield name


@pytest.fixture
def etcd(cluster: kube.Cluster, namespace: str) -> Etcd:
    """An EtcdCluster named `a`, not yet applied."""
    return Etcd(cluster=cluster, namespace=namespace, name="a")


@pytest.fixture(scope="module")
def s3(bare_cluster: kube.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    """A server on this machine, which pods reach, with a bucket."""
    server = S3Server(tmp_path_factory.mktemp("s3"), address=str(HOST))
    server.bucket(BUCKET)
    server.start()
    yield server
    server.stop()


@pytest.fixture(scope="session")
def old_etcd_images(local: LocalCluster) -> None:
    """The images of the older etcd versions on every node; they are built when a test asks for them."""
    for version in ("3.6.16", "3.5.35"):
        local.load(artifacts.ensure_etcd_image(version, Progress()))
