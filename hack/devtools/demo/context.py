"""What the steps of the demo share.

Every request goes through kubectl, so that the demo supports all of its ways to connect and to authenticate.
"""

import json
import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass

from devtools import kube
from devtools.demo.screen import Screen
from devtools.plugin import Plugin

NAMESPACE = "etcd-demo"
#: Time limit for pods to become ready. A user's cluster may have to pull images first.
READY_TIMEOUT_SECONDS = 300.0
POLL_SECONDS = 0.5


class DemoError(Exception):
    """A step failed. The message is for the user."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DemoContext:
    """The demo's output, Kubernetes client and EtcdCluster name."""

    screen: Screen
    cluster: kube.Cluster
    etcd: str
    #: The command that deletes the Kubernetes cluster, or "" if the cluster is the user's.
    delete_command: str = ""

    def get(self, *arguments: str) -> kube.Manifest:
        """Return the result of `kubectl get`, by default in the demo's namespace. Return {} if it finds nothing."""
        output = self.cluster.kubectl("get", "-n", NAMESPACE, *arguments, "--ignore-not-found", "--output=json")
        result: kube.Manifest = json.loads(output or "{}")
        return result

    def list(self, *arguments: str) -> list[kube.Manifest]:
        """Return the objects that `kubectl get` lists."""
        return list(self.get(*arguments).get("items", []))

    def poll(self, subject: str, *, hint: str = "") -> Iterator[None]:
        """Yield every `POLL_SECONDS`. Raises `DemoError` unless the caller stops within `READY_TIMEOUT_SECONDS`."""
        deadline = time.monotonic() + READY_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            yield
            time.sleep(POLL_SECONDS)
        raise DemoError(f"Waited {READY_TIMEOUT_SECONDS:g} s for {subject}. {hint}".rstrip())

    def kubectl(self, *arguments: str) -> None:
        """Run kubectl in the demo's namespace. Print the command and its output."""
        self.screen.command(shlex.join(["kubectl", "-n", NAMESPACE, *arguments]))
        self.screen.output(self.cluster.kubectl("-n", NAMESPACE, *arguments, timeout=READY_TIMEOUT_SECONDS))

    def plugin(self, *arguments: str) -> None:
        """Run `kubectl etcd` in the demo's namespace. Print the command and its output."""
        plugin = Plugin(self.cluster.kubeconfig, NAMESPACE)
        self.screen.command(shlex.join(plugin.command(*arguments)))
        result = plugin.try_run(*arguments)
        self.screen.output(result.stderr + result.stdout)  # The progress and the questions come first.
        if result.returncode:
            raise DemoError(f"kubectl etcd {arguments[0]} failed. Its output is above.")
