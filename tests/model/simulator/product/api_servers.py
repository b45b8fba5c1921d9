"""A tenant's hosted kube-apiserver: its Deployment, its pods, and the etcd that it used before it was bound.

Like the real program, a pod reads its flags and its CA bundle once, reloads its client certificate, and reconnects to
whichever etcd answers at its address. It is ready while it can read its prefix in each of its etcd clusters.
"""

from dataclasses import dataclass, field
from typing import Literal
from urllib.parse import urlsplit

import yaml

from etcd_operator.core.apiserver.leases import identity_lease_key
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from model.simulator.auth import common_name
from model.simulator.etcd import Process, Volume
from model.simulator.kubernetes import RUN_BY, Controllers, owner_reference
from support.manifests import annotations, is_ready, is_terminating, secret_data

#: Where Git tells the API server to store its data. With "script", an entry point script names the old etcd and
#: ignores the container's arguments.
GitConfig = Literal["no etcd", "old etcd", "script"]
CONTAINER = "kube-apiserver"
#: An etcd outside the simulation, which always responds.
FOREIGN_ETCD = "https://foreign:2379"
_SCRIPT = "/entrypoint.sh"
_TEMPLATE_HASH = "pod-template-hash"
_REVISION = "deployment.kubernetes.io/revision"


@dataclass
class Instance:
    """A running kube-apiserver.

    Attributes:
        members: The members that it was connected to in the last pass, by the resource as --etcd-servers-overrides
            writes it, and "" for --etcd-servers. Empty unless all its etcd clusters responded.
    """

    flags: dict[str, str]
    trusted: bytes
    certificate: bytes = b""
    members: dict[str, Process] = field(default_factory=dict)

    @property
    def etcd(self) -> Process | None:
        """The member that has the tenant's objects, which are all pods."""
        return self.members.get("")

    @property
    def servers(self) -> dict[str, list[str]]:
        """The URLs, with the same keys as `members`."""
        entries = filter(None, self.flags.get("etcd-servers-overrides", "").split(","))
        overrides = {entry.partition("#")[0]: entry.partition("#")[2].split(";") for entry in entries}
        return {"": list(filter(None, self.flags.get("etcd-servers", "").split(","))), **overrides}

    @property
    def prefix(self) -> str:
        return self.flags.get("etcd-prefix", "/registry")


class ApiServer:
    """The API server of one tenant. The tenant's name is also that of its namespace, Deployment and binding."""

    def __init__(self, tenant: str, kubernetes: Controllers, address: str) -> None:
        self.tenant = tenant
        self._kubernetes = kubernetes
        self._store = kubernetes.store
        self._address = address
        self.git_config: GitConfig = "no etcd"
        #: The running processes by pod name.
        self.instances: dict[str, Instance] = {}
        #: Whether new pods never start, as with an image that cannot be pulled.
        self.is_rollout_stuck = False
        self._pods_created = 0

    @property
    def old_etcd(self) -> Process | None:
        return self._kubernetes.etcd.processes.get(f"{self.tenant}-old")

    @property
    def deployment(self) -> Manifest | None:
        return self._store.get("Deployment", self.tenant)

    def sync_from_git(self) -> None:
        """Apply the Deployment from Git with `--server-side --force-conflicts`, which replaces the arguments."""
        if self.git_config != "no etcd":
            self._start_old_etcd()
        arguments = ["--secure-port=6443"]
        if self.git_config == "old etcd":
            arguments.append(f"--etcd-servers={self._old_url}")
        command = [_SCRIPT if self.git_config == "script" else "kube-apiserver"]
        container: Manifest = {
            "name": CONTAINER,
            "image": "kube-apiserver:v1.34.0",
            "command": command,
            "args": arguments,
        }
        container["readinessProbe"] = {"httpGet": {"path": "/readyz", "port": 6443}}
        labels = {"app": self.tenant}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
        manifest = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": self._metadata(self.tenant)}
        self._store.apply(
            {**manifest, "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}}
        )

    @property
    def _old_url(self) -> str:
        return f"http://{self.tenant}-old.{self.tenant}.svc:2379"

    def _metadata(self, name: str, **labels: str) -> Manifest:
        return {"name": name, "namespace": self.tenant, "labels": labels}

    def _start_old_etcd(self) -> None:
        name = f"{self.tenant}-old"
        if self.old_etcd is None:
            url = f"http://{name}:2380"
            file = {"name": name, "data-dir": "/data", "initial-advertise-peer-urls": url}
            file |= {"initial-cluster": f"{name}={url}", "initial-cluster-state": "new", "initial-cluster-token": name}
            self._kubernetes.etcd.start(name, self._address, {"config": {name: yaml.safe_dump(file)}}, Volume(), name)
        if self._store.get("Pod", name) is None:
            metadata = self._metadata(name, app=name, **{RUN_BY: "nothing"})
            status = {"phase": "Running", "podIP": self._address, "conditions": [{"type": "Ready", "status": "True"}]}
            self._store.create({"kind": "Pod", "metadata": metadata, "spec": {"containers": []}, "status": status})
            spec = {"selector": {"app": name}, "ports": [{"port": 2379}]}
            self._store.create({"kind": "Service", "metadata": self._metadata(name), "spec": spec})

    # --- The Deployment controller and the kubelet

    def pods(self) -> list[Manifest]:
        return self._store.all("Pod", {"app": self.tenant})

    def run(self) -> None:
        """Run the pods, then take one step of a rolling update with a surge of one pod."""
        for pod in self.pods():
            self._sync_pod(pod)
        self.instances = {name: item for name, item in self.instances.items() if self._store.get("Pod", name)}
        deployment = self.deployment
        if deployment is None or is_terminating(deployment):
            return
        template_hash = digest(deployment["spec"]["template"])
        self._record_revision(deployment, template_hash)
        pods = [pod for pod in self.pods() if not is_terminating(pod)]
        current = next((pod for pod in pods if pod["metadata"]["labels"][_TEMPLATE_HASH] == template_hash), None)
        is_stopped = deployment["spec"]["replicas"] == 0
        for pod in pods:
            if is_stopped or (pod is not current and (is_ready(current) or not is_ready(pod))):
                self._store.delete("Pod", pod["metadata"]["name"])
        if current is None and not is_stopped:
            self._create_pod(deployment, template_hash)

    def _record_revision(self, deployment: Manifest, template_hash: str) -> None:
        """Give the ReplicaSet of the current template the highest revision."""
        generation, template = deployment["metadata"]["generation"], deployment["spec"]["template"]
        if deployment.get("status", {}).get("observedGeneration") == generation:
            return
        deployment["status"] = {"observedGeneration": generation}
        self._store.touch(deployment)
        name = f"{self.tenant}-{template_hash}"
        revisions = {
            item["metadata"]["name"]: int(annotations(item)[_REVISION])
            for item in self._store.all("ReplicaSet", {"app": self.tenant})
        }
        newest = max(revisions.values(), default=0)
        if revisions.get(name) != newest:
            metadata = self._metadata(name, app=self.tenant)
            metadata |= {"annotations": {_REVISION: str(newest + 1)}, "ownerReferences": [owner_reference(deployment)]}
            self._store.apply({"kind": "ReplicaSet", "metadata": metadata, "spec": {"template": template}})

    def _create_pod(self, deployment: Manifest, template_hash: str) -> None:
        self._pods_created += 1
        template = deployment["spec"]["template"]
        labels = {**template["metadata"]["labels"], _TEMPLATE_HASH: template_hash, RUN_BY: "api-server"}
        metadata = self._metadata(f"{self.tenant}-pod{self._pods_created}", **labels)
        metadata["annotations"] = template["metadata"].get("annotations") or {}
        metadata["ownerReferences"] = [owner_reference(deployment)]
        spec = {**template["spec"], "nodeName": "n7"}
        status = {"phase": "Pending", "startTime": timestamp(self._store.now)}
        self._store.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status})

    def _sync_pod(self, pod: Manifest) -> None:
        name = pod["metadata"]["name"]
        if is_terminating(pod):
            self._store.remove(pod)
            return
        files = self._mounted_files(pod)
        if name not in self.instances:
            if self.is_rollout_stuck:
                self._report_pull_error(pod)
            if files is None or self.is_rollout_stuck:
                return
            self.instances[name] = Instance(flags=self._flags(pod), trusted=files.get("ca.crt", b""))
        instance = self.instances[name]
        instance.certificate = (files or {}).get("tls.crt", instance.certificate)
        instance.members = self._connect_all(instance)
        self._report(pod, instance)

    def renew_leases(self) -> None:
        etcd = self._kubernetes.etcd
        for name, instance in self.instances.items():
            member = instance.etcd
            leader = etcd.leader_of(member) if member else None
            if leader and not leader.data.applied.alarms:
                etcd.append(leader, f"renew {identity_lease_key(instance.prefix, name).decode()}")

    def _report(self, pod: Manifest, instance: Instance) -> None:
        """Update the pod's status. Without --etcd-servers, the program exits at once."""
        ready = instance.etcd is not None
        if pod["status"]["phase"] == "Running" and is_ready(pod) == ready:
            return
        now = timestamp(self._store.now)
        started = {"startedAt": pod["status"]["startTime"]}
        exited = {**started, "finishedAt": started["startedAt"], "exitCode": 1}
        state = {"running": started} if "etcd-servers" in instance.flags else {"terminated": exited}
        container = {"name": CONTAINER, "ready": ready, "state": state}
        changed_at = now if ready or is_ready(pod) else started["startedAt"]
        pod["status"] |= {
            "phase": "Running",
            "podIP": f"{self._address}{pod['metadata']['name'].rpartition('pod')[2]}",
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": changed_at}],
            "containerStatuses": [container],
        }
        self._store.touch(pod)

    def _report_pull_error(self, pod: Manifest) -> None:
        if "containerStatuses" not in pod["status"]:
            state = {"waiting": {"reason": "ImagePullBackOff"}}
            pod["status"]["containerStatuses"] = [{"name": CONTAINER, "ready": False, "state": state}]
            self._store.touch(pod)

    def _mounted_files(self, pod: Manifest) -> dict[str, bytes] | None:
        """Return the files of the pod's Secret, or None if that Secret does not exist."""
        for volume in pod["spec"].get("volumes") or ():
            secret = self._store.get("Secret", volume["secret"]["secretName"])
            return secret_data(secret) if secret else None
        return {}

    def _flags(self, pod: Manifest) -> dict[str, str]:
        (container,) = pod["spec"]["containers"]
        if container["command"][0] == _SCRIPT:
            return {"etcd-servers": self._old_url}
        words = (*container["command"][1:], *container.get("args", ()))
        flags: dict[str, str] = {}
        for name, _, value in (word.removeprefix("--").partition("=") for word in words):
            flags[name] = f"{flags[name]},{value}" if name in flags and name.startswith("etcd-servers") else value
        return flags

    def _connect_all(self, instance: Instance) -> dict[str, Process]:
        members = {}
        for resource, urls in instance.servers.items():
            if member := self._connect(instance, urls):
                members[resource] = member
            elif urls != [FOREIGN_ETCD]:
                return {}
        return members

    def _connect(self, instance: Instance, urls: list[str]) -> Process | None:
        """Return a member that lets the instance read its prefix."""
        for url in urls:
            tls = TLSIdentity(ca=instance.trusted, cert=instance.certificate, key=b"")
            for process in self._resolve(url):
                if self._accepts(process, tls, instance.prefix):
                    return process
        return None

    def _resolve(self, url: str) -> list[Process]:
        name = str(urlsplit(url).hostname).partition(".")[0]
        member = self._kubernetes.etcd.processes.get(name)
        return [member] if member else self._kubernetes.service_backends(name)

    def _accepts(self, process: Process, tls: TLSIdentity, prefix: str) -> bool:
        etcd, applied = self._kubernetes.etcd, process.data.applied
        try:
            etcd.reach(Endpoint(address=f"{process.address}:2379", tls=tls))
        except EtcdError:
            return False
        is_allowed = not applied.auth_enabled or applied.users.allows(common_name(tls.cert), f"{prefix}/", write=True)
        return is_allowed and etcd.passes_readiness(process)
