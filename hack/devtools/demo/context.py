"""What the steps of the demo share."""

import shlex
from dataclasses import dataclass

from devtools import kube
from devtools.demo.screen import Screen
from devtools.plugin import Plugin

NAMESPACE = "etcd-demo"
#: Time limit for pods to become ready. A user's cluster may have to pull images first.
READY_TIMEOUT_SECONDS = 300.0


@dataclass(frozen=True, kw_only=True, slots=True)
class DemoContext:
    """The demo's output, Kubernetes client and EtcdCluster name."""

    screen: Screen
    cluster: kube.Cluster
    etcd: str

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
        assert result.returncode == 0, f"kubectl etcd {arguments[0]} failed."
