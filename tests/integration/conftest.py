"""Shared fixtures: a real API server, its administrator, restricted users, and namespaces."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDCLUSTERS
from integration.api_server import ApiServer
from integration.support import MakeUser, apply_crds, grant, open_kube
from localcluster import versions


@pytest.fixture(
    scope="session",
    params=[
        versions.KUBERNETES,
        pytest.param(versions.OLDEST_KUBERNETES, marks=pytest.mark.slow),
        pytest.param(versions.NEWEST_KUBERNETES, marks=pytest.mark.slow),
    ],
    ids="kubernetes-{}".format,
)
def kubernetes_version(request: pytest.FixtureRequest) -> str:
    """Run a test on the default version and, as slow tests, on both ends of the supported range."""
    return str(request.param)


@pytest.fixture(scope="session")
def api_server(tmp_path_factory: pytest.TempPathFactory, kubernetes_version: str) -> Iterator[ApiServer]:
    """Yield an API server that all tests of one Kubernetes version share."""
    server = ApiServer(tmp_path_factory.mktemp("api-server"), version=kubernetes_version)
    try:
        server.start()
        yield server
    finally:
        server.close()


@pytest.fixture(scope="session")
def crds(api_server: ApiServer) -> None:
    """Install the repository's CRDs."""
    asyncio.run(apply_crds(api_server.admin_kubeconfig))


@pytest.fixture(scope="session")
def admin_kubeconfig(api_server: ApiServer) -> Path:
    return api_server.admin_kubeconfig


@pytest.fixture
async def kube(admin_kubeconfig: Path, crds: None) -> AsyncIterator[Kube]:
    """Yield the operator's Kubernetes client with administrator permissions, after installing the CRDs."""
    client = await open_kube(admin_kubeconfig)
    yield client
    await client.close()


@pytest.fixture
async def namespace(kube: Kube) -> AsyncIterator[str]:
    """Yield a new namespace, then delete its EtcdClusters so that the next test's operator does not see them.

    The namespace remains, because no controller runs that could finish its deletion.
    """
    name = f"test-{uuid4().hex[:8]}"
    await kube.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    yield name
    for cluster in await kube.list(ETCDCLUSTERS, None):
        metadata = cluster["metadata"]
        if metadata["namespace"].startswith(name):
            await kube.delete(ETCDCLUSTERS, metadata["namespace"], metadata["name"])


@pytest.fixture
async def make_user(api_server: ApiServer, kube: Kube) -> MakeUser:
    """Return a function that grants RBAC rules to a new user and returns the user's kubeconfig."""

    async def make(rules: Sequence[dict[str, Any]], *, namespaces: Sequence[str] | None = None, name: str = "") -> Path:
        user = name or f"user-{uuid4().hex[:8]}"
        for namespace in [None] if namespaces is None else namespaces:
            await grant(kube, user, rules, namespace)
        return api_server.kubeconfig(user)

    return make
