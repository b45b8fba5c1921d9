"""Fixtures for the tests that use Docker and kind as a new user does.

If the host's Docker can pull images, the tests use it with the published images. Otherwise they start a private engine
with stand-in images, which requires root.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from kind.workstation import USER_ID, Docker, Workstation
from localcluster import versions
from localcluster.docker import engine
from localcluster.host import prerequisites
from localcluster.progress import Progress

PULL_ATTEMPTS = 3
DIAGNOSTICS = """\
kubectl get pods,etcdclusters,apiserverbindings --all-namespaces --output=wide || true
kubectl events --all-namespaces | tail -n 40 || true
kubectl logs -n external-etcd-operator --selector=app.kubernetes.io/name=external-etcd-operator --tail=40
"""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the state of the user's current cluster to the report of a failed test."""
    report = yield
    if report.failed and report.when == "call":
        report.sections.append(("The cluster", getattr(item, "funcargs", {})["user"].try_run(DIAGNOSTICS)[1]))
    return report


def _can_pull_images() -> bool:
    command = ["docker", "pull", "--quiet", versions.PYTHON_IMAGE]
    attempts = (subprocess.run(command, check=False, timeout=600) for _ in range(PULL_ATTEMPTS))
    return shutil.which("docker") is not None and any(attempt.returncode == 0 for attempt in attempts)


@pytest.fixture(scope="session")
def docker() -> Iterator[Docker]:
    if _can_pull_images():
        print("Using the host's Docker and the published images.")
        socket = Path(os.environ.get("DOCKER_HOST", "/var/run/docker.sock").removeprefix("unix://"))
        yield Docker(group=socket.stat().st_gid if socket.exists() else USER_ID)
        return
    if problems := prerequisites.problems():
        pytest.fail(" ".join(["Docker cannot pull images, and the stand-ins need the local cluster.", *problems]))
    print("Using a private Docker engine and stand-in images.")
    with engine.running(USER_ID, Progress()) as variables:
        yield Docker(variables=variables, has_stand_ins=True)


@pytest.fixture(scope="module")
def user(docker: Docker, request: pytest.FixtureRequest) -> Iterator[Workstation]:
    """A new user. The kind clusters that the test module names in `CLUSTERS` are deleted afterward."""
    nodes = [f"{name}-control-plane" for name in request.module.CLUSTERS]
    with tempfile.TemporaryDirectory(prefix="etcd-user-") as home:
        workstation = Workstation(Path(home), docker)
        existing = set(nodes) & set(workstation.run("docker ps --all --format '{{.Names}}'").split())
        assert not existing, f"The tests need the names of these kind nodes: {existing}. Delete their clusters first."
        yield workstation
        workstation.try_run(f"docker rm --force --volumes {' '.join(nodes)}")
