"""The ApiServerBinding of a test, for the kube-apiserver of `devtools.hosted`."""

from dataclasses import dataclass
from typing import Any

from devtools.hosted import NAME
from e2e.framework.cluster import Cluster, Manifest, Snapshot, is_ready_pod


@dataclass(frozen=True, kw_only=True, slots=True)
class Binding:
    """An ApiServerBinding of a test."""

    cluster: Cluster
    namespace: str
    name: str = "hosted"

    def manifest(self, **spec: Any) -> Manifest:
        """Build the manifest. By default, it binds the Deployment to EtcdCluster `a`."""
        full_spec = {"clusterRef": {"name": "a"}, "target": {"deployment": {"name": NAME}}, **spec}
        head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "ApiServerBinding"}
        return {**head, "metadata": {"name": self.name, "namespace": self.namespace}, "spec": full_spec}

    def apply(self, **spec: Any) -> None:
        self.cluster.apply(self.manifest(**spec))

    def wait_reason(self, reason: str, *words: str, timeout: float = 60.0) -> Manifest:
        """Return the binding once its current-generation Bound condition has this reason and contains all `words`."""

        def matches(binding: Manifest) -> bool:
            conditions = binding.get("status", {}).get("conditions", ())
            bound: Manifest = next((condition for condition in conditions if condition["type"] == "Bound"), {})
            is_current = bound.get("observedGeneration") == binding["metadata"]["generation"]
            return is_current and bound["reason"] == reason and all(word in bound["message"] for word in words)

        return self.cluster.wait_for_one(
            matches,
            "apiserverbindings",
            self.namespace,
            self.name,
            what=f"binding {self.name}: {reason} {words}",
            timeout=timeout,
        )


def all_use_servers(pods: Snapshot, servers: str) -> bool:
    """Whether all pods are ready and run with that --etcd-servers."""
    return bool(pods) and all(
        is_ready_pod(pod) and f"--etcd-servers={servers}" in pod["spec"]["containers"][0]["args"]
        for pod in pods.values()
    )
