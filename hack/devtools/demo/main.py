"""`hack/demo`: installs the operator, disrupts a new cluster, binds an API server to it, and undoes a deletion there.

The demo runs the commands that it prints, and leaves everything running.
"""

import argparse
import shlex
import sys
import time

import yaml

from devtools import environment, feed, kube
from devtools.demo import options as demo_options
from devtools.demo.context import NAMESPACE, READY_TIMEOUT_SECONDS, DemoContext
from devtools.demo.control_plane import bind_api_server, undo_deletion
from devtools.demo.screen import MemberLine, Screen
from devtools.plugin import PLUGIN_PATH
from devtools.project import OPERATOR, SAMPLES
from localcluster.build import artifacts
from localcluster.host import host_changes
from localcluster.progress import Progress

SAMPLE = SAMPLES / "etcdcluster-minimal.yaml"

CLUSTER_CHANGES = f"""\
The demo adds the following to the cluster:
- An etcd cluster, a backup and a kube-apiserver in the namespace {NAMESPACE}
    undo: {{kubectl}} delete namespace {NAMESPACE}
- The operator, its CRDs and its RBAC objects. An installed operator is replaced.
    undo (also deletes every other EtcdCluster): {{kubectl}} delete -f deploy/install.yaml"""


def set_up_demo(options: argparse.Namespace, screen: Screen) -> DemoContext:
    """Install the operator in the local cluster or in the user's cluster."""
    etcd = str(yaml.safe_load(SAMPLE.read_text())["metadata"]["name"])
    if options.kubeconfig:
        screen.heading("1. Install the operator in your cluster")
        kubectl = shlex.join(["kubectl", "--kubeconfig", str(options.kubeconfig)])
        screen.output(CLUSTER_CHANGES.format(kubectl=kubectl))
        cluster = kube.Cluster(options.kubeconfig)
        image = options.image
    else:
        screen.heading("1. Start a local Kubernetes cluster and install the operator")
        progress = Progress()
        if not environment.exists(options.name):
            screen.output(host_changes.describe(options.name))
        version = f" --kubernetes {options.kubernetes}" if options.kubernetes else ""
        screen.command(f"hack/cluster up --name {options.name} --nodes {options.nodes or environment.NODES}{version}")
        environment.start_image_builds(progress)
        local = environment.local_cluster(options.name, options.nodes, progress, kubernetes=options.kubernetes)
        cluster = kube.Cluster(local.kubeconfig)
        image = environment.load_images(local, progress)
        screen.output(cluster.kubectl("get", "nodes"))
    screen.command(f"kubectl apply -f deploy/install.yaml   # with image {image}")
    environment.install(cluster, image)
    screen.output(cluster.kubectl("get", "pods", "-n", OPERATOR))
    return DemoContext(screen=screen, cluster=cluster, etcd=etcd)


def create(demo: DemoContext) -> None:
    """Apply the sample manifest, and display the members as they start."""
    demo.screen.heading("2. Create a three-member etcd cluster with TLS and persistent volumes")
    demo.screen.output(SAMPLE.read_text())
    environment.make_namespace(demo.cluster, NAMESPACE)
    started = time.monotonic()
    demo.kubectl("apply", "-f", environment.relative_path(SAMPLE))
    watch_members(demo)
    demo.cluster.wait_for_one(bool, "secrets", NAMESPACE, f"{demo.etcd}-client", timeout=60)
    demo.screen.remark(
        f"All members are healthy and the client Secret exists {time.monotonic() - started:.1f} s after apply."
    )
    demo.plugin("status", demo.etcd)


def watch_members(demo: DemoContext, *, deleted_uid: str = "") -> None:
    """Display the members until all are healthy and the pod with `deleted_uid` is replaced.

    Raises kube.Timeout, whose message includes the last status.
    """
    status = ""
    with demo.screen.members() as board:
        for snapshots in feed.watch_resources(
            demo.cluster.kubeconfig, ["pods", "etcdclusters"], NAMESPACE, timeout=READY_TIMEOUT_SECONDS
        ):
            etcd = snapshots.get("etcdclusters", {}).get(demo.etcd)
            if etcd is None or "pods" not in snapshots:
                continue
            pods = members_of(snapshots["pods"], demo.etcd)
            status = str(etcd.get("status", {}).get("message", ""))
            phase = str(etcd.get("status", {}).get("phase", ""))
            board.show({name: member_line(pod, etcd) for name, pod in pods.items()}, phase)
            replaced = all(pod["metadata"]["uid"] != deleted_uid for pod in pods.values())
            ready = len(pods) == etcd["spec"]["members"] and all(map(kube.is_ready_pod, pods.values()))
            if replaced and ready and kube.is_true(etcd, "Ready"):
                return
    raise kube.Timeout(f"The cluster is not healthy after {READY_TIMEOUT_SECONDS:g} s. Status: {status or 'none yet'}")


def members_of(pods: kube.Snapshot, etcd: str) -> kube.Snapshot:
    """Select an EtcdCluster's member pods by their labels."""
    labels = {"app.kubernetes.io/name": "etcd", "externaletcd.io/cluster": etcd}.items()
    return {name: pod for name, pod in pods.items() if labels <= pod["metadata"].get("labels", {}).items()}


def member_line(pod: kube.Manifest, etcd: kube.Manifest) -> MemberLine:
    """Describe a member from the EtcdCluster status if its pod is ready, otherwise from the pod status."""
    name, node = pod["metadata"]["name"], pod["spec"].get("nodeName", "")
    if "deletionTimestamp" in pod["metadata"]:
        return MemberLine(node=node, state="stopping")
    status: kube.Manifest = next(
        (member for member in etcd.get("status", {}).get("members", []) if member.get("name") == name), {}
    )
    if kube.is_ready_pod(pod) and status.get("healthy"):
        leader_suffix = ", leader" if etcd["status"].get("leader") == name else ""
        return MemberLine(node=node, state=f"{status.get('role', 'Voter')}, healthy{leader_suffix}", healthy=True)
    if kube.is_ready_pod(pod):
        return MemberLine(node=node, state=f"not healthy: {status.get('reason') or 'joining'}")
    return MemberLine(node=node, state=waiting_reason(pod) or pod["status"].get("phase", "Pending").lower())


def waiting_reason(pod: kube.Manifest) -> str:
    """Return the container's waiting reason, "starting" if it is running, or "" if its state is unknown."""
    for container in pod["status"].get("containerStatuses", []):
        if waiting := container["state"].get("waiting"):
            return str(waiting.get("reason", ""))
        if "running" in container["state"]:
            return "starting"
    return ""


def write_and_read(demo: DemoContext) -> None:
    """Put and get a key with the kubectl plugin."""
    demo.screen.heading("3. Write and read a key over TLS with the kubectl plugin")
    demo.plugin("ctl", demo.etcd, "--", "put", "greeting", "hello")
    demo.plugin("ctl", demo.etcd, "--", "get", "greeting")


def show_even_size_rejection(demo: DemoContext) -> None:
    """Show that the API server rejects scaling to four members."""
    demo.screen.heading("4. Request four members, which the API server rejects")
    arguments = ["-n", NAMESPACE, "scale", f"etcd/{demo.etcd}", "--replicas=4"]
    demo.screen.command(shlex.join(["kubectl", *arguments]))
    result = demo.cluster.try_kubectl(*arguments)
    if not result.returncode:
        raise AssertionError("The API server accepted four members. It should have rejected them.")
    demo.screen.output(result.stderr)


def delete_leader_pod(demo: DemoContext) -> None:
    """Delete the leader's pod, and show that it recovers without data loss."""
    etcd = demo.cluster.get("etcdclusters", NAMESPACE, demo.etcd) or {}
    leader = etcd["status"].get("leader") or f"{demo.etcd}-0"
    demo.screen.heading(f"5. Kill {leader}, the leader")
    pod = demo.cluster.get("pods", NAMESPACE, leader) or {}
    started = time.monotonic()
    demo.kubectl("delete", "pod", leader, "--wait=false")
    watch_members(demo, deleted_uid=pod["metadata"]["uid"])
    demo.screen.remark(f"All members are healthy again {time.monotonic() - started:.1f} s after the kill.")
    demo.plugin("ctl", demo.etcd, "--", "get", "greeting")


def print_next_steps(demo: DemoContext, options: argparse.Namespace) -> None:
    demo.screen.heading("The cluster is still running. Try next:")
    kubeconfig = options.kubeconfig or f"$(hack/cluster kubeconfig --name {options.name})"
    folders = [PLUGIN_PATH]
    if not options.kubeconfig:
        folders.append(artifacts.ensure_kubectl(Progress()).parent)
    demo.screen.output(
        f'export PATH="$PATH:{":".join(map(str, folders))}"\n'
        f"export KUBECONFIG={kubeconfig}\n"
        f"kubectl etcd -n {NAMESPACE} status {demo.etcd}\n"
        f"kubectl etcd -n {NAMESPACE} ctl {demo.etcd} -- member list -w table\n"
        "kubectl etcd --help"
    )
    if not options.kubeconfig:
        demo.screen.remark(f"To clean up: hack/cluster down --name {options.name}")


def main(argv: list[str] | None = None) -> int:
    """Run the demo. Return 0 if every step succeeds."""
    options = demo_options.parse(argv)
    screen = Screen()
    try:
        demo = set_up_demo(options, screen)
        for step in (create, write_and_read, show_even_size_rejection, delete_leader_pod):
            step(demo)
        undo_deletion(demo, bind_api_server(demo))
        print_next_steps(demo, options)
    except (AssertionError, *environment.SETUP_ERRORS) as error:
        print(f"hack/demo: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
