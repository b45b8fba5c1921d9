"""Sets up a local cluster with the operator for the tests, the demo and the benchmarks.

The operator is installed from the manifests in deploy/. Only the image name is replaced.
"""

import contextlib
import os
import shutil
import threading
import time
from pathlib import Path
from typing import Any

import yaml

from devtools import kube, manifests
from devtools.project import DEPLOY, OPERATOR, ROOT
from etcd_operator.api.base import GROUP
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.errors import ClusterError
from localcluster.progress import Progress

#: The address ranges of local API servers (localcluster.host.addresses). Requests to them bypass any HTTP proxy.
LOCAL_ADDRESSES = "198.18.0.0/15,fd65:7463:6400::/96"
#: One node for each of three members.
NODES = 3
#: Expected setup errors. Their messages are written for the user.
SETUP_ERRORS = (ClusterError, artifacts.BuildError, kube.KubectlError, kube.Timeout)
#: Time limit from `kubectl apply` until all operator replicas are ready.
INSTALL_TIMEOUT_SECONDS = 120.0


def local_cluster(name: str, nodes: int | None, progress: Progress, **options: Any) -> LocalCluster:
    """Start or reuse the named local cluster, and add kubectl to this process's PATH.

    If `nodes` is None, an existing cluster keeps its size and a new one has three nodes. `options` are passed to
    `LocalCluster.up`. Raises `SETUP_ERRORS`.
    """
    add_kubectl_to_path(progress)
    for variable in ("NO_PROXY", "no_proxy"):
        os.environ[variable] = ",".join(filter(None, (os.environ.get(variable), LOCAL_ADDRESSES)))
    if nodes is None and not exists(name):
        nodes = NODES
    return LocalCluster.up(name, nodes, progress, **options)


def add_kubectl_to_path(progress: Progress) -> None:
    """Install kubectl into the cache if PATH has no suitable one, and add it to this process's PATH."""
    kubectl = artifacts.ensure_kubectl(progress)
    if shutil.which("kubectl") != str(kubectl):
        os.environ["PATH"] = f"{kubectl.parent}{os.pathsep}{os.environ['PATH']}"


def exists(name: str) -> bool:
    """Whether the named local cluster exists, in any state."""
    try:
        LocalCluster.find(name)
    except ClusterError:
        return False
    return True


def start_image_builds(progress: Progress) -> None:
    """Build the images for `load_images` in a background thread, so that the cluster can start in parallel."""

    def build() -> None:
        with contextlib.suppress(artifacts.BuildError):  # `load_images` retries and reports the error.
            artifacts.ensure_operator_image(progress)
            artifacts.ensure_haproxy_image(progress)

    threading.Thread(target=build, daemon=True).start()


def load_images(local: LocalCluster, progress: Progress) -> str:
    """Load the proxy image and the locally built operator image onto all nodes. Return the operator image name."""
    image, archive = artifacts.ensure_operator_image(progress)
    local.load(archive)
    local.load(artifacts.ensure_haproxy_image(progress))
    return image


def install(
    cluster: kube.Cluster, image: str, *, manifest_name: str = "install.yaml", namespace: str = OPERATOR
) -> None:
    """Apply an install manifest with the given image and namespace, and wait until every replica is ready."""
    text = install_manifest(image, manifest_name)
    cluster.apply(text.replace(f"namespace: {OPERATOR}\n", f"namespace: {namespace}\n"))
    wait_for_operator(cluster, namespace=namespace)
    wait_for_discovery(cluster)


def install_manifest(image: str, name: str = "install.yaml") -> str:
    """Return a manifest of deploy/ with the given operator image."""
    documents = list(manifests.documents((DEPLOY / name).read_text()))
    return yaml.safe_dump_all(manifests.with_operator_image(documents, image))


def wait_for_discovery(cluster: kube.Cluster) -> None:
    """Poll until API discovery lists the operator's API group. Raises kube.Timeout.

    kubectl depends on discovery, which cannot be watched and can lag by seconds on a slow machine.
    """
    deadline = time.monotonic() + INSTALL_TIMEOUT_SECONDS
    while f'"{GROUP}"' not in cluster.request("GET", "/apis").text:
        if time.monotonic() > deadline:
            raise kube.Timeout(f"the API server does not list {GROUP}")
        time.sleep(0.2)


def wait_for_operator(
    cluster: kube.Cluster, *, namespace: str = OPERATOR, timeout: float = INSTALL_TIMEOUT_SECONDS
) -> None:
    """Wait until every operator replica is updated and ready, and no old replica remains."""
    cluster.wait_for_one(
        is_rollout_complete,
        "deployments",
        namespace,
        OPERATOR,
        timeout=timeout,
        what="the operator rollout to complete",
    )


def is_rollout_complete(deployment: kube.Manifest) -> bool:
    """Whether the Deployment has reached the state that `kubectl rollout status` waits for."""
    status, desired = deployment.get("status", {}), deployment["spec"]["replicas"]
    is_current = status.get("observedGeneration", 0) >= deployment["metadata"]["generation"]
    counts = (status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas"))
    return is_current and all(count == desired for count in counts)


def make_namespace(cluster: kube.Cluster, name: str, *, timeout: float = 120.0) -> None:
    """Create a namespace that enforces restricted Pod Security. If it is terminating, first wait for its deletion."""
    existing = cluster.get("namespaces", None, name)
    if existing and "deletionTimestamp" in existing["metadata"]:
        cluster.wait_until_gone("namespaces", None, name=name, timeout=timeout)
    cluster.apply(restricted_namespace(name))


def restricted_namespace(name: str) -> kube.Manifest:
    """Build a namespace that enforces restricted Pod Security."""
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def leader_pod(cluster: kube.Cluster, *, namespace: str = OPERATOR) -> str:
    """Return the name of the operator pod that holds the Lease, or "" if there is none."""
    lease = cluster.get("leases", namespace, OPERATOR)
    holder = str((lease or {}).get("spec", {}).get("holderIdentity") or "")
    pods = (
        pod["metadata"]["name"] for pod in cluster.list("pods", namespace, labels=f"app.kubernetes.io/name={OPERATOR}")
    )
    return next((pod for pod in pods if holder.startswith(pod)), "")


def operator_metrics(cluster: kube.Cluster, pod: str, *, namespace: str = OPERATOR) -> str:
    """Read an operator pod's /metrics through the API server proxy, which works on any cluster."""
    path = f"{kube.path_of('pods', namespace)}/{pod}:8080/proxy/metrics"
    response = cluster.request("GET", path)
    response.raise_for_status()
    return response.text


def is_available(etcd: kube.Manifest) -> bool:
    """Whether an EtcdCluster is Available at its current generation and all members are healthy."""
    status, desired = etcd.get("status", {}), etcd["spec"]["members"]
    healthy = sum(1 for member in status.get("members", []) if member.get("healthy"))
    return kube.is_true(etcd, "Available") and status.get("readyMembers") == desired == healthy


def etcdctl_pod(etcd: str) -> str:
    """Return the manifest of a client pod for the named EtcdCluster."""
    text = Path(__file__).with_name("etcdctl.yaml").read_text()
    return text.replace("sample-client", f"{etcd}-client").replace("name: etcdctl\nspec", f"name: {etcd}-etcdctl\nspec")


def relative_path(path: Path) -> str:
    """Return the path relative to the repository root, or unchanged if it is outside the repository."""
    return str(path.relative_to(ROOT)) if path.is_relative_to(ROOT) else str(path)
