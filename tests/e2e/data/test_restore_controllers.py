"""A hosted control plane keeps running during a restore. Its garbage collector leaves the restored objects alone."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from devtools.hosted import CONTROLLER_SELECTOR, NAME, HostedApiServer
from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, apply_s3_secrets, store_of, wait_backup_state
from e2e.framework.cluster import Cluster, Etcd, fresh_namespace
from e2e.framework.controllers import (
    CONTROLLER_MANAGER,
    call,
    controller_pods,
    deploy,
    eventually,
    wait_for_garbage_collector,
    workload_uids,
)
from e2e.framework.hosted import Binding

pytestmark = [pytest.mark.merge, pytest.mark.filterwarnings("ignore:Unverified HTTPS request")]

#: A restore is faster than this, so its outage does not restart the controller manager by luck.
PATIENT_ELECTION = ["--leader-elect-lease-duration=25s", "--leader-elect-renew-deadline=22s"]


@pytest.fixture(scope="module")
def etcd(installed: Cluster) -> Iterator[Etcd]:
    with fresh_namespace(installed) as namespace:
        yield Etcd(cluster=installed, namespace=namespace, name="a")


@pytest.fixture(scope="module")
def server(etcd: Etcd) -> HostedApiServer:
    etcd.apply(members=1, proxy={"enabled": False})
    server = HostedApiServer(cluster=etcd.cluster, namespace=etcd.namespace)
    *access, controller_manager = server.controllers((CONTROLLER_MANAGER,))
    controller_manager["spec"]["template"]["spec"]["containers"][0]["args"] += PATIENT_ELECTION
    etcd.cluster.apply(*server.manifests(replicas=1), *access, controller_manager)
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    binding.apply()
    binding.wait_reason("Bound", "1 of 1", timeout=240)
    return server


@pytest.fixture
def binding(etcd: Etcd, server: HostedApiServer) -> Iterator[Binding]:
    """The binding of `server`, for a test that sets its controllerSelector. The other tests need it unset."""
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    yield binding
    binding.apply()
    binding.wait_reason("Bound", "1 of 1", timeout=240)


def back_up_and_delete(etcd: Etcd, server: HostedApiServer, s3: S3Server, namespace: str) -> dict[str, str]:
    """Create five Deployments, take a backup with the namespace's name, and delete them. Return the UIDs."""
    uids = deploy(server, namespace, 5)
    apply_s3_secrets(etcd, s3)
    apply_backup(etcd, namespace, store_of(etcd, s3))
    wait_backup_state(etcd, namespace, "Completed", timeout=120)
    call(server, "DELETE", f"/apis/apps/v1/namespaces/{namespace}/deployments")
    eventually(server, lambda: not workload_uids(server, namespace), "the deletion of the pods")
    return uids


def controller_containers(server: HostedApiServer) -> set[str]:
    pods = server.cluster.list("pods", server.namespace, labels=f"app={CONTROLLER_MANAGER}")
    return {status["containerID"] for pod in pods for status in pod["status"]["containerStatuses"]}


@pytest.mark.slow
def test_undelete_takes_the_lease(etcd: Etcd, server: HostedApiServer, s3: S3Server) -> None:
    before = back_up_and_delete(etcd, server, s3, "mall")
    old_controllers, servers = controller_containers(server), server.pods()
    arguments = ("undelete", "a", "deployment/web-0", "--kube-namespace=mall", "--from=mall", "--yes")

    result = Plugin(etcd.cluster.kubeconfig, etcd.namespace).try_run(*arguments)

    assert result.returncode == 0, result
    assert "garbage collector" not in result.stderr
    wait_for_garbage_collector(server)
    restored = {item for item in before.items() if "/web-0" in item[0] and not item[0].startswith("pods/")}
    assert restored <= workload_uids(server, "mall").items()
    assert old_controllers.isdisjoint(controller_containers(server))
    assert server.pods() == servers


@pytest.mark.parametrize("name", ["lease", pytest.param("selector", marks=pytest.mark.slow)])
def test_restored_replica_sets_and_pods_remain(
    etcd: Etcd, server: HostedApiServer, s3: S3Server, name: str, request: pytest.FixtureRequest
) -> None:
    if name == "selector":
        request.getfixturevalue("binding").apply(controllerSelector=CONTROLLER_SELECTOR)
    before = back_up_and_delete(etcd, server, s3, name)
    deploy(server, f"{name}-later")
    old_controllers = controller_containers(server)

    result = Plugin(etcd.cluster.kubeconfig, etcd.namespace).try_run("restore", "a", f"--from={name}", "--yes")

    assert result.returncode == 0, result
    wait_for_garbage_collector(server)
    deploy(server, f"{name}-afterward")
    assert workload_uids(server, name) == before
    assert workload_uids(server, f"{name}-later") == {}
    assert old_controllers.isdisjoint(controller_containers(server))
    assert "garbage collector" not in result.stderr


@pytest.mark.slow
def test_undelete_keeps_a_selected_api_server_available(
    etcd: Etcd, server: HostedApiServer, s3: S3Server, binding: Binding
) -> None:
    apps = {"key": "app", "operator": "In", "values": [NAME, CONTROLLER_MANAGER]}
    binding.apply(controllerSelector={"matchExpressions": [apps]})
    before = back_up_and_delete(etcd, server, s3, "store")
    old_controllers, old_servers = controller_pods(server), set(server.pods())
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    arguments = ("undelete", "a", "deployment/web-0", "--kube-namespace=store", "--from=store", "--yes")

    with ThreadPoolExecutor(1) as thread:
        command = thread.submit(plugin.try_run, *arguments)
        while not wait([command], timeout=0.2).done:
            assert server.pods(), "no API server is ready"

    assert command.result().returncode == 0, command.result()
    assert "garbage collector" not in command.result().stderr
    assert old_controllers.isdisjoint(controller_pods(server))
    assert old_servers.isdisjoint(server.pods())
    wait_for_garbage_collector(server)
    restored = {item for item in before.items() if "/web-0" in item[0] and not item[0].startswith("pods/")}
    assert restored <= workload_uids(server, "store").items()
