"""Runs kubectl against a real kube-apiserver whose objects a test deletes and restores."""

import json
import subprocess
from dataclasses import dataclass
from typing import Any

from etcd_operator.core.kube.names import Manifest
from integration.api_server import ApiServer
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress

NO_FINALIZERS = ("--type=merge", "-p", '{"metadata":{"finalizers":null}}')


@dataclass
class Guest:
    """An API server on the etcd of the lab. Commands use its namespace shop."""

    server: ApiServer

    def command(self, *arguments: str) -> list[str]:
        kubeconfig = f"--kubeconfig={self.server.admin_kubeconfig}"
        return [str(ensure_kubectl(Progress())), kubeconfig, "-n", "shop", *arguments]

    def kubectl(self, *arguments: str, stdin: Manifest | None = None) -> str:
        return subprocess.check_output(self.command(*arguments), input=json.dumps(stdin), text=True, timeout=60)

    def apply(self, kind: str, name: str, spec: Any = None, version: str = "v1", **metadata: Any) -> str:
        """Return the object's UID."""
        manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}}
        manifest |= {"spec": spec} if spec else {}
        return self.kubectl("apply", "--validate=false", "-f", "-", "-o", "jsonpath={.metadata.uid}", stdin=manifest)

    def remove(self, *objects: str) -> None:
        self.kubectl("patch", *objects, *NO_FINALIZERS)
        self.kubectl("delete", *objects)

    def names(self, resources: str) -> list[str]:
        return self.kubectl("get", resources, "--all-namespaces", "-o", "name").split()

    def bind(self, name: str, **source: Any) -> None:
        """Create a claim and a volume that is erased without it."""
        size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
        uid = self.apply("PersistentVolumeClaim", name, {"volumeName": name, "resources": {"requests": size}, **modes})
        spec = {"capacity": size, "persistentVolumeReclaimPolicy": "Delete", **modes}
        source = source or {"hostPath": {"path": "/tmp/disk"}}
        self.apply(
            "PersistentVolume", name, {**spec, **source, "claimRef": {"namespace": "shop", "name": name, "uid": uid}}
        )

    def define_widgets(self, *names: str) -> None:
        """Serve these versions, and declare that all objects are stored in the last one."""
        schema = {"openAPIV3Schema": {"type": "object"}}
        served = [{"name": name, "served": True, "storage": name == names[-1], "schema": schema} for name in names]
        spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}}
        self.apply(
            "CustomResourceDefinition", "widgets.example.com", spec | {"versions": served}, "apiextensions.k8s.io/v1"
        )
        status = json.dumps({"status": {"storedVersions": names[-1:]}})
        self.kubectl("patch", "crd/widgets.example.com", "--subresource=status", "--type=merge", "-p", status)
        self.kubectl("wait", "crd/widgets.example.com", "--for=condition=Established")
