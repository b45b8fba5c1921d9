"""The steps of the demo in which the etcd stores the objects of a real kube-apiserver."""

import base64
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from devtools import environment, hosted, kube
from devtools.demo.context import NAMESPACE, READY_TIMEOUT_SECONDS, DemoContext, DemoError
from devtools.hosted import HostedApiServer
from devtools.project import SAMPLES

BINDING = SAMPLES / "apiserverbinding-hosted.yaml"
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "backups"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def bind_api_server(demo: DemoContext) -> HostedApiServer:
    """Start a kube-apiserver without etcd flags, and bind it. An earlier run may have done that already."""
    demo.screen.heading("6. Bind a kube-apiserver that has no etcd flags")
    server = HostedApiServer(cluster=demo.cluster, namespace=NAMESPACE)
    keys, deployment = server.manifests(replicas=1)
    if existing := demo.get("secret", keys["metadata"]["name"]):
        server.token = base64.b64decode(existing["data"]["tokens.csv"]).decode().partition(",")[0]
    else:
        demo.screen.output(demo.cluster.apply(deployment, keys))
    demo.cluster.apply(*server.controllers(("kube-controller-manager",)))  # It deletes the contents of a namespace.
    demo.screen.output(BINDING.read_text())
    demo.kubectl("apply", "-f", environment.relative_path(BINDING))
    _wait_until_bound(demo)
    demo.kubectl("get", "apiserverbinding", "hosted")
    return server


def _wait_until_bound(demo: DemoContext) -> None:
    """Print each new message of the binding until it is ready."""
    printed = ""
    for _ in demo.poll("the API server", hint=f"Run `kubectl logs -n {NAMESPACE} deployment/{hosted.NAME}`."):
        binding = demo.get("apiserverbinding", "hosted")
        if binding and kube.is_true(binding, "Ready"):
            return
        if rejection := kube.condition_of(demo.get("deployment", hosted.NAME), "ReplicaFailure"):
            raise DemoError(f"The cluster rejects the pod of the API server: {rejection['message']}")
        message = kube.condition_of(binding, "Ready").get("message", "")
        if message != printed:
            demo.screen.output(f"  {message}")
            printed = message


def undo_deletion(demo: DemoContext, server: HostedApiServer) -> None:
    """Create and back up a namespace in the bound API server, delete it, and bring it back."""
    backup = time.strftime("demo-%Y%m%d-%H%M%S")

    def try_kubectl(*arguments: str) -> subprocess.CompletedProcess[str]:
        # Each command gets its own port, because a reset connection can end `kubectl port-forward`.
        with _connect(demo, server) as guest:
            return guest.try_kubectl(*arguments, timeout=READY_TIMEOUT_SECONDS)

    def kubectl(*arguments: str, must_fail: bool = False) -> None:
        demo.screen.command(shlex.join(["kubectl", "--context=hosted", *arguments]))
        result = try_kubectl("--context=hosted", *arguments)
        demo.screen.output(result.stdout + result.stderr)
        if bool(result.returncode) != must_fail:
            raise DemoError(f"kubectl {arguments[0]} ended with the exit code {result.returncode}.")

    demo.screen.heading("7. Create a namespace in that API server, and take a backup")
    if try_kubectl("get", "namespace", "shop").returncode:
        kubectl("create", "namespace", "shop")
        kubectl("create", "configmap", "prices", "-n", "shop", "--from-literal=book=42 EUR")
    demo.cluster.apply(CLAIM, namespace=NAMESPACE)
    demo.plugin("backup", demo.etcd, f"--name={backup}", "--pvc=backups")
    demo.screen.heading("8. Delete the namespace, and bring it back while the API server keeps running")
    kubectl("delete", "namespace", "shop")
    kubectl("get", "namespace", "shop", must_fail=True)
    demo.plugin("undelete", demo.etcd, "namespace/shop", f"--from={backup}", "--yes")
    kubectl("get", "configmap", "prices", "-n", "shop", "--output=jsonpath={.data.book}")


@contextmanager
def _connect(demo: DemoContext, server: HostedApiServer) -> Iterator[kube.Cluster]:
    """Yield a client of the bound API server. It uses a forwarded port, because the pod's address may be private."""
    forward = ["port-forward", "-n", NAMESPACE, f"deployment/{hosted.NAME}", ":6443"]
    command = ["kubectl", "--kubeconfig", str(demo.cluster.kubeconfig), *forward]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as process,
    ):
        try:
            assert process.stdout is not None
            first_line = process.stdout.readline()
            address = re.search(r"127\.0\.0\.1:\d+", first_line)
            if address is None:
                raise DemoError(f"Cannot forward a port to the API server: {process.communicate(timeout=10)[1]}")
            kubeconfig = Path(folder) / "kubeconfig"
            kubeconfig.write_text(server.kubeconfig(f"https://{address[0]}"))
            yield kube.Cluster(kubeconfig)
        finally:
            process.terminate()
