"""The Deployment controller and the kubelet for helper pods that run until they are stopped."""

from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from model.simulator.kubernetes import RUN_BY, owner_reference
from model.simulator.store import Store
from support.manifests import is_terminating

Program = TypeVar("Program")


class HelperDeployments(Generic[Program]):
    """Runs one pod for each Deployment with a purpose. `start` creates the process of a pod's only container."""

    def __init__(self, store: Store, purpose: Purpose, subnet: str, start: Callable[[Manifest], Program]) -> None:
        self._store = store
        self._purpose = purpose
        self._subnet = subnet
        self._start = start
        self._pods_created = 0
        #: The processes by the IP address of their pod. One that is removed here starts again in the next pass.
        self.running: dict[str, Program] = {}
        #: Whether the processes are frozen.
        self.hang = False
        #: Whether a quota or a policy blocks rollouts, so that the old pods stay.
        self.are_new_pods_rejected = False

    def pods(self) -> list[Manifest]:
        return self._store.all("Pod", {PURPOSE_LABEL: self._purpose})

    def _sync_all(self) -> Iterator[tuple[Manifest, Program]]:
        """Create and remove pods, and yield each remaining one with its process."""
        for pod in filter(is_terminating, self.pods()):
            self.running.pop(pod["status"]["podIP"], None)
            self._store.remove(pod)
        for deployment in self._store.all("Deployment", {PURPOSE_LABEL: self._purpose}):
            if not is_terminating(deployment):
                self._sync(deployment)
        for pod in self.pods():
            if (address := pod["status"]["podIP"]) not in self.running:
                self.running[address] = self._start(pod["spec"]["containers"][0])
            yield pod, self.running[address]

    def _sync(self, deployment: Manifest) -> None:
        template, name = deployment["spec"]["template"], deployment["metadata"]["name"]
        labels = {**template["metadata"]["labels"], RUN_BY: "deployments", "pod-template-hash": digest(template)}
        if self._store.all("Pod", labels):
            for pod in self._store.all("Pod", deployment["spec"]["selector"]["matchLabels"]):
                if pod["metadata"]["labels"] != labels:
                    self._store.delete("Pod", pod["metadata"]["name"])
            return
        if self.are_new_pods_rejected:
            return
        self._pods_created += 1
        (container,) = template["spec"]["containers"]
        metadata = {**template["metadata"], "name": f"{name}-pod{self._pods_created}", "labels": labels}
        metadata |= {"namespace": deployment["metadata"]["namespace"], "ownerReferences": [owner_reference(deployment)]}
        states = [{"name": container["name"], "state": {"running": {}}}]
        status = {"phase": "Running", "podIP": f"{self._subnet}.{self._pods_created}", "containerStatuses": states}
        self._store.create({"kind": "Pod", "metadata": metadata, "spec": template["spec"], "status": status})
