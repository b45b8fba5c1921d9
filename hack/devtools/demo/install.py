"""The demo's first step: choose a Kubernetes cluster, and install the operator in it."""

import argparse
import shlex
import time

import yaml

from devtools import environment, kube
from devtools.demo.context import NAMESPACE, DemoContext, DemoError
from devtools.demo.kind import KindCluster
from devtools.demo.screen import Screen
from devtools.project import OPERATOR, SAMPLES
from etcd_operator.core.kube.views import Pod
from localcluster.host import host_changes
from localcluster.progress import Progress

SAMPLE = SAMPLES / "etcdcluster-minimal.yaml"
#: How long the pods of a Deployment may keep failing. The kubelet tries twice more in that time.
FAILURE_TIMEOUT_SECONDS = 45.0
#: Annotation on the operator's Deployment with the image that the demo installed.
INSTALLED_IMAGE = "demo.externaletcd.io/image"
OPERATOR_LABELS = f"app.kubernetes.io/name={OPERATOR}"

CLUSTER_CHANGES = f"""\
The demo adds the following to the cluster:
- An etcd cluster, an object store for its backups and a kube-apiserver in the namespace {NAMESPACE}
    undo: {{kubectl}} delete namespace {NAMESPACE}"""
OPERATOR_CHANGES = """\
- The operator, its CRDs and its RBAC objects
    undo (also deletes every other EtcdCluster): {kubectl} delete -f deploy/install.yaml"""


def set_up_demo(options: argparse.Namespace, screen: Screen) -> DemoContext:
    """Return the context for the user's cluster, a kind cluster or the local cluster, once its operator is ready."""
    if options.kubeconfig:
        return _use_existing_cluster(options, screen)
    if options.use_kind:
        return _start_kind_cluster(options, screen)
    return _start_local_cluster(options, screen)


def _context(screen: Screen, cluster: kube.Cluster, delete_command: str = "") -> DemoContext:
    etcd = yaml.safe_load(SAMPLE.read_text())["metadata"]["name"]
    return DemoContext(screen=screen, cluster=cluster, etcd=etcd, delete_command=delete_command)


def _use_existing_cluster(options: argparse.Namespace, screen: Screen) -> DemoContext:
    screen.heading("1. Install the operator in your cluster")
    demo = _context(screen, kube.Cluster(options.kubeconfig))
    kubectl = shlex.join(["kubectl", "--kubeconfig", str(options.kubeconfig)])
    screen.output(f"Context: {demo.cluster.kubectl('config', 'current-context')}")
    installed = demo.list("deployments", "--all-namespaces", f"--selector={OPERATOR_LABELS}")
    screen.output(CLUSTER_CHANGES.format(kubectl=kubectl))
    # The user's operator may manage real data. Another image would restart its clusters, and a second operator would
    # change the same members.
    if not all(map(_is_from_demo, installed)) or _has_other_etcd_clusters(demo):
        namespace = find_ready_operator(installed)["metadata"]["namespace"]
        screen.remark(f"The demo uses the operator in the namespace {namespace}, and installs none.")
        return demo
    if not options.image:
        raise DemoError("To install the operator, the demo needs --image, an operator image that the cluster can pull.")
    screen.output(OPERATOR_CHANGES.format(kubectl=kubectl))
    _install_operator(demo, options.image)
    return demo


def find_ready_operator(deployments: list[kube.Manifest]) -> kube.Manifest:
    """Return the first of the user's operators that has a ready replica. Raises `DemoError` if there is none."""
    if not deployments:
        raise DemoError(
            "The cluster has EtcdClusters but no operator, and the demo's operator could restart their members. "
            "Install the operator yourself, or use another cluster."
        )
    for deployment in deployments:
        if deployment["status"].get("readyReplicas"):
            return deployment
    raise DemoError(
        "The installed operator has no ready pod, and the demo does not replace it. "
        f"To find the cause, run `kubectl describe pods --all-namespaces -l {OPERATOR_LABELS}`."
    )


def _is_from_demo(deployment: kube.Manifest) -> bool:
    image: str = deployment["spec"]["template"]["spec"]["containers"][0]["image"]
    return image == str(deployment["metadata"].get("annotations", {}).get(INSTALLED_IMAGE))


def _has_other_etcd_clusters(demo: DemoContext) -> bool:
    if not demo.get("crd", "etcdclusters.externaletcd.io"):
        return False
    clusters = demo.list("etcdclusters.externaletcd.io", "--all-namespaces")
    return any(cluster["metadata"]["namespace"] != NAMESPACE for cluster in clusters)


def _start_kind_cluster(options: argparse.Namespace, screen: Screen) -> DemoContext:
    screen.heading("1. Start a kind cluster and install the operator")
    kind = KindCluster(options.name, screen)
    kind.start()
    demo = _context(screen, kube.Cluster(kind.kubeconfig), kind.delete_command)
    _install_operator(demo, kind.load_operator_image())
    return demo


def _start_local_cluster(options: argparse.Namespace, screen: Screen) -> DemoContext:
    screen.heading("1. Start a local Kubernetes cluster and install the operator")
    progress = Progress()
    if not environment.exists(options.name):
        screen.output(host_changes.describe(options.name))
    version = f" --kubernetes {options.kubernetes}" if options.kubernetes else ""
    screen.command(f"hack/cluster up --name {options.name} --nodes {options.nodes or environment.NODES}{version}")
    environment.start_image_builds(progress)
    local = environment.local_cluster(options.name, options.nodes, progress, kubernetes=options.kubernetes)
    demo = _context(screen, kube.Cluster(local.kubeconfig), f"hack/cluster down --name {options.name}")
    image = environment.load_images(local, progress)
    screen.output(demo.cluster.kubectl("get", "nodes"))
    _install_operator(demo, image)
    return demo


def _install_operator(demo: DemoContext, image: str) -> None:
    demo.screen.command(f"kubectl apply -f deploy/install.yaml   # with image {image}")
    demo.cluster.apply(environment.install_manifest(image))
    demo.cluster.kubectl(
        "annotate", "-n", OPERATOR, "deployment", OPERATOR, "--overwrite", f"{INSTALLED_IMAGE}={image}"
    )
    _wait_for_operator(demo, image)
    for _ in demo.poll("the API server to list the operator's kinds"):
        if not demo.cluster.try_kubectl("get", "etcdclusters.externaletcd.io", "-n", NAMESPACE).returncode:
            break
    demo.screen.output(demo.cluster.kubectl("get", "pods", "-n", OPERATOR))


def _wait_for_operator(demo: DemoContext, image: str) -> None:
    """Print the state of the operator's pods until all are ready. Raises `DemoError` if they keep failing."""
    printed: set[str] = set()
    hint = f"Run `kubectl logs -n {OPERATOR} -l {OPERATOR_LABELS} --prefix`."
    last_healthy_at = time.monotonic()
    for _ in demo.poll("the operator", hint=hint):
        deployment = demo.get("deployment", OPERATOR, "-n", OPERATOR)
        if environment.is_rollout_complete(deployment):
            return
        pods = [Pod(pod) for pod in demo.list("pods", "-n", OPERATOR, f"--selector={OPERATOR_LABELS}")]
        pods = [pod for pod in pods if not pod.is_terminating]
        failures = find_failures(deployment, pods)
        for line in failures or [describe_startup(pod) for pod in pods]:
            if line not in printed:
                printed.add(line)
                demo.screen.output(f"  {line}")
        if not failures:
            last_healthy_at = time.monotonic()
        elif time.monotonic() - last_healthy_at > FAILURE_TIMEOUT_SECONDS:
            raise DemoError(
                f"The operator cannot start. {failures[0]}\n"
                f"Check that the cluster admits its pods, and that the nodes can pull and run {image}."
            )


def find_failures(deployment: kube.Manifest, pods: list[Pod]) -> list[str]:
    """Return why pods of the Deployment are rejected, or why their containers do not start or keep exiting."""
    if rejection := kube.condition_of(deployment, "ReplicaFailure"):
        return [rejection["message"]]
    failures = []
    for pod in pods:
        for container in pod.containers:
            if container.last_exit and not pod.is_ready:
                last_line = container.last_exit.message.strip().rpartition("\n")[2]
                cause = last_line or f"Run `kubectl logs -n {OPERATOR} {pod.name}`."
                failures.append(f"{pod.name} exited with code {container.last_exit.exit_code}. {cause}")
            elif container.waiting and container.is_stuck:
                failures.append(f"{pod.name}: {container.waiting.reason}: {container.waiting.message}")
    return failures


def describe_startup(pod: Pod) -> str:
    """Say what a pod waits for. An unschedulable pod has not failed, because an autoscaler may add a node."""
    if pod.is_ready:
        return f"{pod.name}: ready"
    if pod.phase == "Running":
        return f"{pod.name}: running, but not ready yet"
    return f"{pod.name}: {pod.condition('PodScheduled').message or 'pending'}"
