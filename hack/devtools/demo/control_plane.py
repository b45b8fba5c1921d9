"""The steps of the demo in which the etcd stores the objects of a real kube-apiserver."""

import base64
import json
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from devtools import environment, hosted, kube
from devtools.demo.context import NAMESPACE, READY_TIMEOUT_SECONDS, DemoContext, DemoError
from devtools.demo.store import KEY_SECRET, enable_continuous_backup
from devtools.hosted import HostedApiServer
from devtools.plugin import Plugin
from devtools.project import SAMPLES

BINDING = SAMPLES / "apiserverbinding-hosted.yaml"
HOSTED_KUBECTL = ("kubectl", "--context=hosted")
PRICES = ("configmap", "prices", "-n", "shop")
BANNER = ("configmap", "banner", "-n", "shop")
IDENTITY_FLAG = f"--identity-secret={KEY_SECRET}"
SHOP_FLAGS = ("--kube-namespace=shop", IDENTITY_FLAG)


@dataclass(frozen=True, slots=True)
class HostedKubectl:
    """Runs kubectl against the bound API server."""

    demo: DemoContext
    server: HostedApiServer

    def try_run(self, *arguments: str, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        """Return the result, and print nothing."""
        # Each command gets its own port, because a reset connection can end `kubectl port-forward`.
        with _connect(self.demo, self.server) as guest:
            return guest.try_kubectl("--context=hosted", *arguments, stdin=stdin, timeout=READY_TIMEOUT_SECONDS)

    def run(self, *arguments: str, must_fail: bool = False) -> None:
        """Print the command and its output."""
        self.demo.screen.command(shlex.join([*HOSTED_KUBECTL, *arguments]))
        self._show(self.try_run(*arguments), must_fail=must_fail)

    def run_plugin(self, *arguments: str, exit_code: int = 0) -> None:
        """Run `kubectl etcd` with a kubeconfig that also has the context `hosted`. Print the command and its output."""
        with _connect(self.demo, self.server) as guest:
            plugin = Plugin(f"{self.demo.cluster.kubeconfig}{os.pathsep}{guest.kubeconfig}", NAMESPACE)
            self.demo.screen.command(shlex.join(plugin.command(*arguments)))
            result = plugin.try_run(*arguments)
        self.demo.screen.output(result.stdout + result.stderr)
        if result.returncode != exit_code:
            raise DemoError(f"kubectl etcd {arguments[0]} failed. Its output is above.")

    def _show(self, result: subprocess.CompletedProcess[str], *, must_fail: bool = False) -> None:
        self.demo.screen.output(result.stdout + result.stderr)
        if bool(result.returncode) != must_fail:
            raise DemoError(f"kubectl ended with the exit code {result.returncode}.")


def bind_api_server(demo: DemoContext) -> HostedKubectl:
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
    return HostedKubectl(demo, server)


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


def create_shop(demo: DemoContext, kubectl: HostedKubectl) -> None:
    """Enable continuous backup, and create the objects that the next steps damage."""
    demo.screen.heading("7. Enable continuous backup, and create two ConfigMaps in that API server")
    enable_continuous_backup(demo)
    if kubectl.try_run("get", "namespace", "shop").returncode:
        kubectl.run("create", "namespace", "shop")
    for config_map, key, value in ((PRICES, "book", "42 EUR"), (BANNER, "text", "Welcome")):
        if kubectl.try_run("get", *config_map).returncode:
            kubectl.run("create", *config_map, f"--from-literal={key}={value}")
        else:  # An earlier run may have ended after its bad change.
            kubectl.run("patch", *config_map, f"--patch={json.dumps({'data': {key: value}})}")


def undo_change(demo: DemoContext, kubectl: HostedKubectl) -> None:
    """Change the ConfigMaps, find the changes in the store, and revert them."""
    demo.screen.heading("8. Make two bad changes, and undo them with three commands")
    kubectl.run("patch", *PRICES, '--patch={"data": {"book": "0 EUR"}}')
    kubectl.run("patch", *BANNER, '--patch={"data": {"text": "Everything is free"}}')
    # A resourceVersion is the etcd revision of the object's last change.
    first, last = (
        int(kubectl.try_run("get", *config_map, "--output=jsonpath={.metadata.resourceVersion}").stdout)
        for config_map in (PRICES, BANNER)
    )
    _show_history(demo, last)
    selection = (demo.etcd, *SHOP_FLAGS, f"--at={first - 1}")
    kubectl.run_plugin("diff", *selection, exit_code=1)
    kubectl.run_plugin("revert", *selection, "--target-context=hosted", "--yes")
    kubectl.run("get", *PRICES, "--output=jsonpath={.data.book}")


def _show_history(demo: DemoContext, revision: int) -> None:
    """Print the history of the namespace once the store has this revision."""
    plugin, arguments = Plugin(demo.cluster.kubeconfig, NAMESPACE), ("history", demo.etcd, *SHOP_FLAGS)
    demo.screen.command(shlex.join(plugin.command(*arguments)))
    hint = f"Run `kubectl describe -n {NAMESPACE} etcdbackupschedule {demo.etcd}`."
    for _ in demo.poll("the change to reach the store", hint=hint):
        result = plugin.try_run(*arguments)
        if result.returncode and "No key matches" not in result.stderr:
            raise DemoError(f"kubectl etcd history failed: {result.stderr.strip()}")
        if re.search(rf" {revision} +Updated", result.stdout):
            demo.screen.output(result.stdout + result.stderr)
            return


def undo_deletion(demo: DemoContext, kubectl: HostedKubectl) -> None:
    """Delete the namespace, and bring it back from just before the deletion."""
    demo.screen.heading("9. Delete the namespace, and bring it back while the API server keeps running")
    kubectl.run("delete", "namespace", "shop")
    kubectl.run("get", "namespace", "shop", must_fail=True)
    demo.plugin("undelete", demo.etcd, "namespace/shop", IDENTITY_FLAG, "--yes")
    kubectl.run("get", *PRICES, "--output=jsonpath={.data.book}")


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
