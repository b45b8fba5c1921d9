"""Helpers that manage an EtcdCluster as a user would, and read and write keys as a client would.

All waits use watches (`devtools.kube.Cluster`), and timeouts are in seconds. etcdctl runs in a pod that mounts the
client Secret, so every call also tests the Secret and the Service.
"""

import asyncio
import base64
import json
import os
import threading
import uuid
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, TypeVar

import yaml

from devtools import environment, kube
from devtools.kube import Cluster, KubectlError, Manifest, Snapshot, Timeout, condition_of, is_ready_pod, is_true
from devtools.project import OPERATOR
from e2e.framework.volumes import discard_volumes
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity, bracket_ipv6
from etcd_operator.runtime.settings import Settings

__all__ = [
    "ETCDCTL",
    "OPERATOR",
    "OPERATOR_PODS",
    "TAKEOVER_TIMEOUT_SECONDS",
    "Cluster",
    "Etcd",
    "KubectlError",
    "Manifest",
    "Snapshot",
    "Timeout",
    "Writer",
    "condition_of",
    "fresh_namespace",
    "identity",
    "is_ready_pod",
    "is_true",
    "kill_operator",
    "reports_unhealthy",
    "suspend_operator",
    "transfer_leadership",
]

T = TypeVar("T")
#: Label selector for the operator's pods.
OPERATOR_PODS = f"app.kubernetes.io/name={OPERATOR}"
#: Time until a standby acts if the leading operator fails without releasing its Lease.
TAKEOVER_TIMEOUT_SECONDS = Settings.model_fields["lease_duration_seconds"].default + 5.0

#: Time for a three-member cluster to become available on a slow, busy machine.
AVAILABLE_TIMEOUT_SECONDS = 120.0
#: etcdctl's default timeout is 5 s. On a busy node, kube-proxy can take that long to pick up new endpoints. A later
#: flag overrides this one. With an environment variable instead, etcdctl would reject that flag.
ETCDCTL = ("etcdctl", "--command-timeout=40s")
#: Small enough for many clusters on one machine.
SMALL_RESOURCES = {"requests": {"cpu": "20m", "memory": "48Mi"}}


@contextmanager
def fresh_namespace(cluster: Cluster) -> Iterator[str]:
    """Create a namespace that enforces restricted Pod Security. Delete it on exit without waiting."""
    name = f"e2e-{uuid.uuid4().hex[:8]}"
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    yield name
    if not os.environ.get("E2E_KEEP"):
        cluster.kubectl("delete", "namespace", name, "--wait=false", "--ignore-not-found")
        discard_volumes(cluster, name)


@dataclass(frozen=True, kw_only=True, slots=True)
class Etcd:
    """One EtcdCluster in one namespace."""

    cluster: Cluster
    namespace: str
    name: str

    @property
    def labels(self) -> str:
        """Label selector for all objects of this cluster."""
        return f"externaletcd.io/cluster={self.name}"

    # --- Changing the EtcdCluster

    def manifest(self, **spec: Any) -> Manifest:
        """Build the EtcdCluster manifest with exactly this spec."""
        head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster"}
        return {**head, "metadata": {"name": self.name, "namespace": self.namespace}, "spec": spec}

    def apply(self, **spec: Any) -> None:
        """Apply the EtcdCluster. The defaults are three members, small requests, 1Gi volumes and no proxy."""
        small = {"members": 3, "storage": {"size": "1Gi"}, "resources": SMALL_RESOURCES, "proxy": {"enabled": False}}
        self.cluster.apply(self.manifest(**{**small, **spec}))

    def create(self, **spec: Any) -> Manifest:
        """Apply, and wait until all members are healthy; returns the EtcdCluster."""
        self.apply(**spec)
        return self.wait_available()

    def patch(self, patch: Manifest, *, subresource: str | None = None) -> Manifest:
        """Merge-patch the EtcdCluster or a subresource. Raises requests.HTTPError if the patch is rejected."""
        path = kube.path_of("etcdclusters", self.namespace, self.name) + (f"/{subresource}" if subresource else "")
        response = self.cluster.request(
            "PATCH", path, data=json.dumps(patch), headers={"Content-Type": "application/merge-patch+json"}
        )
        response.raise_for_status()
        patched: Manifest = response.json()
        return patched

    def scale(self, members: int) -> None:
        """`kubectl scale` the EtcdCluster."""
        self.cluster.kubectl("-n", self.namespace, "scale", f"etcd/{self.name}", f"--replicas={members}")

    def delete(self, *, wait: bool = True) -> None:
        """Delete the EtcdCluster. With `wait`, block until it and its pods are gone."""
        self.cluster.delete("etcdclusters", self.namespace, self.name)
        if wait:
            self.cluster.wait_until_gone("etcdclusters", self.namespace, name=self.name)
            self.cluster.wait_until_gone("pods", self.namespace, labels=self.labels)

    # --- Status and events

    def get(self) -> Manifest:
        """Return the EtcdCluster. Raises AssertionError if it does not exist."""
        manifest = self.cluster.get("etcdclusters", self.namespace, self.name)
        assert manifest is not None, f"no EtcdCluster {self.name}"
        return manifest

    def status(self) -> Manifest:
        """Return the status, or {} if there is none yet."""
        status: Manifest = self.get().get("status", {})
        return status

    def wait(self, condition: Callable[[Manifest], bool], *, what: str = "", timeout: float = 60.0) -> Manifest:
        """Wait until the EtcdCluster satisfies `condition`, and return it. Raises Timeout."""
        return self.cluster.wait_for_one(
            condition, "etcdclusters", self.namespace, self.name, what=what, timeout=timeout
        )

    def wait_status(self, condition: Callable[[Manifest], bool], *, what: str = "", timeout: float = 60.0) -> Manifest:
        """Wait until the status satisfies `condition`, and return it. Raises Timeout."""
        manifest = self.wait(lambda etcd: condition(etcd.get("status", {})), what=what, timeout=timeout)
        status: Manifest = manifest["status"]
        return status

    def recovery_request(self, member: str, *, accept_data_loss: bool = False) -> Manifest:
        """Wait until the status reports a quorum loss, and return the `spec.recovery` that confirms it."""
        status = self.wait_status(lambda current: "quorumLost" in current, what="the quorum loss is reported")
        loss_id = status["quorumLost"]["id"]
        return {"forceFrom": member, "confirm": loss_id, "acceptDataLoss": loss_id if accept_data_loss else None}

    def wait_phase(self, plural: str, name: str, phase: str, *, timeout: float) -> Manifest:
        """Wait until an object in this namespace has the phase, and return its status. Raises Timeout."""
        manifest = self.cluster.wait_for_one(
            lambda observed: observed.get("status", {}).get("phase") == phase,
            plural,
            self.namespace,
            name,
            what=f"{plural}/{name} in the phase {phase}",
            timeout=timeout,
        )
        status: Manifest = manifest["status"]
        return status

    def wait_available(self, *, timeout: float = AVAILABLE_TIMEOUT_SECONDS) -> Manifest:
        """Return the EtcdCluster once all members are healthy and the client Secret is published."""
        manifest = self.wait(environment.is_available, what=f"{self.name} available", timeout=timeout)
        self.cluster.wait_for_one(bool, "secrets", self.namespace, f"{self.name}-client", timeout=30)
        return manifest

    def wait_three_ready(self, *, timeout: float = AVAILABLE_TIMEOUT_SECONDS) -> Manifest:
        """Return the EtcdCluster once three members are healthy and none of their pods is terminating.

        A terminating member still responds briefly, and the StatefulSet counts it as ready.
        """
        target = ("statefulsets", self.namespace, self.name)
        self.cluster.wait_for_one(_is_complete, *target, what=f"StatefulSet {self.name} complete", timeout=timeout)
        self.cluster.wait_for(
            lambda pods: sum(is_ready_pod(pod) for pod in pods.values()) == len(pods) == 3,
            "pods",
            self.namespace,
            labels=f"{self.labels},app.kubernetes.io/name=etcd",
            what=f"three stable pods of {self.name}",
            timeout=timeout,
        )
        return self.wait_available(timeout=timeout)

    def condition(self, type_: str) -> Manifest:
        """Return the condition of this type, or {} if it is not set."""
        return condition_of(self.get(), type_)

    def wait_condition(self, *words: str, timeout: float = 15.0) -> str:
        """Wait for a condition whose "reason: message" contains all `words`, and return that text. Raises Timeout."""
        manifest = self.wait(
            lambda observed: bool(find_condition_text(observed, *words)),
            what=f"a condition with {words}",
            timeout=timeout,
        )
        return find_condition_text(manifest, *words)

    def event_reasons(self) -> set[str]:
        """Return the reasons of all events recorded for the EtcdCluster."""
        return {
            event["reason"]
            for event in self.cluster.list("events", self.namespace)
            if event["involvedObject"].get("name") == self.name and event["involvedObject"]["kind"] == "EtcdCluster"
        }

    def delete_events(self) -> None:
        """Delete the namespace's events, so that later assertions see only new ones."""
        self.cluster.request("DELETE", kube.path_of("events", self.namespace)).raise_for_status()

    def wait_event(self, reason: str, *words: str, timeout: float = 60.0) -> None:
        """Wait for an EtcdCluster event with this reason whose message contains all `words`. Raises Timeout."""
        self.cluster.wait_for(
            lambda events: any(all(word in event["message"] for word in words) for event in events.values()),
            "events",
            self.namespace,
            fields=f"involvedObject.kind=EtcdCluster,involvedObject.name={self.name},reason={reason}",
            what=f"event {reason}: {words}",
            timeout=timeout,
        )

    def wait_reconciled(self, *, timeout: float = AVAILABLE_TIMEOUT_SECONDS) -> Manifest:
        """Return the EtcdCluster once it matches its spec and all members are healthy. Raises Timeout."""
        return self.wait(
            lambda observed: environment.is_available(observed) and bool(find_condition_text(observed, "Reconciled")),
            what=f"{self.name} matches its spec",
            timeout=timeout,
        )

    # --- Owned objects

    def stateful_set(self) -> Manifest:
        """Return the StatefulSet. Raises AssertionError if it does not exist."""
        stateful_set = self.cluster.get("statefulsets", self.namespace, self.name)
        assert stateful_set is not None, f"no StatefulSet {self.name}"
        return stateful_set

    def pods(self) -> dict[str, Manifest]:
        """Return the member pods by name."""
        labels = f"app.kubernetes.io/name=etcd,{self.labels}"
        return {pod["metadata"]["name"]: pod for pod in self.cluster.list("pods", self.namespace, labels=labels)}

    def claims(self) -> dict[str, Manifest]:
        """Return the PersistentVolumeClaims by name."""
        claims = self.cluster.list("persistentvolumeclaims", self.namespace, labels=self.labels)
        return {claim["metadata"]["name"]: claim for claim in claims}

    def kill(self, pod: str, *, grace: int | None = None) -> str:
        """Delete a pod without waiting, and return its UID. `grace` is in seconds; None uses the pod's default."""
        uid: str = self.pods()[pod]["metadata"]["uid"]
        options = {} if grace is None else {"gracePeriodSeconds": grace}
        self.cluster.delete("pods", self.namespace, pod, **options)
        return uid

    def wait_replaced(self, pod: str, uid: str, *, timeout: float = 90.0) -> Manifest:
        """Return the pod once it is ready and has a UID other than `uid`. Raises Timeout."""
        return self.cluster.wait_for_one(
            lambda observed: observed["metadata"]["uid"] != uid and is_ready_pod(observed),
            "pods",
            self.namespace,
            pod,
            what=f"{pod} replaced and ready",
            timeout=timeout,
        )

    def metrics(self, pod: str) -> dict[str, float]:
        """Return a member's metrics, keyed by metric name including labels."""
        response = self.cluster.request("GET", f"{kube.path_of('pods', self.namespace)}/{pod}:2381/proxy/metrics")
        response.raise_for_status()
        lines = (line.rsplit(" ", 1) for line in response.text.splitlines() if not line.startswith("#"))
        return {name: float(value) for name, value in lines}

    def container(self, pod: str) -> tuple[str, str]:
        """The node and the container ID of a member's etcd."""
        manifest = self.pods()[pod]
        status = next(status for status in manifest["status"]["containerStatuses"] if status["name"] == "etcd")
        return manifest["spec"]["nodeName"], status["containerID"].removeprefix("containerd://")

    def volume_folder(self, member: str) -> str:
        """The directory on the member's node that contains its data directories."""
        volume = self.cluster.get("persistentvolumes", None, self.claims()[f"data-{member}"]["spec"]["volumeName"])
        assert volume is not None, member
        source = volume["spec"].get("hostPath") or volume["spec"]["local"]
        return f"{source['path']}/{self.name}-peers.{self.namespace}.svc.cluster.local"

    def ready_addresses(self) -> set[str]:
        """Return the ready endpoint addresses of the client Service."""
        slices = self.cluster.list("endpointslices", self.namespace, labels=f"kubernetes.io/service-name={self.name}")
        return addresses_in({item["metadata"]["name"]: item for item in slices})

    def secret(self, suffix: str) -> dict[str, bytes]:
        """Return the decoded data of the Secret NAME-SUFFIX. Raises AssertionError if it does not exist."""
        secret = self.cluster.get("secrets", self.namespace, f"{self.name}-{suffix}")
        assert secret is not None, f"no Secret {self.name}-{suffix}"
        return {key: base64.b64decode(value) for key, value in secret["data"].items()}

    # --- etcd data

    def etcdctl(self, *arguments: str, timeout: float = 60.0, stdin: str | None = None) -> str:
        """Run etcdctl in a pod that mounts the client Secret. The first call creates the pod."""
        pod = f"{self.name}-etcdctl"
        if self.cluster.get("pods", self.namespace, pod) is None:
            self.cluster.apply(pinned_etcdctl_pod(self.name), namespace=self.namespace)
        self.cluster.wait_for_one(is_ready_pod, "pods", self.namespace, pod, timeout=60, what=f"{pod} ready")
        exec_ = ["-n", self.namespace, "exec", *([] if stdin is None else ["-i"]), pod, "--", *ETCDCTL]
        try:
            return self.cluster.kubectl(*exec_, *arguments, timeout=timeout, stdin=stdin).strip()
        except KubectlError as error:
            if "closed all streams" not in str(error):
                raise
            # kubectl lost its connection, which is not an etcd failure. The tests' commands are safe to repeat.
            return self.cluster.kubectl(*exec_, *arguments, timeout=timeout, stdin=stdin).strip()

    def delete_client_pod(self) -> None:
        """Delete the etcdctl pod. Its mounted client Secret is stale after the EtcdCluster is recreated."""
        pod = f"{self.name}-etcdctl"
        self.cluster.delete("pods", self.namespace, pod, gracePeriodSeconds=0)
        self.cluster.wait_until_gone("pods", self.namespace, name=pod)

    def endpoint(self, address: str) -> Endpoint:
        """Build an endpoint for the member at this pod IP, with credentials from the client Secret."""
        access = self.secret("client")
        tls = TLSIdentity(ca=access["ca.crt"], cert=access["tls.crt"], key=access["tls.key"])
        return Endpoint(
            address=f"{bracket_ipv6(address)}:2379", server_name=f"{self.name}.{self.namespace}.svc", tls=tls
        )

    def call_member(self, member: str, request: Callable[[EtcdClient, Endpoint], Awaitable[T]]) -> T:
        """Send a request directly to one member, bypassing the Service. Raises EtcdError."""
        endpoint = self.endpoint(self.pods()[member]["status"]["podIP"])

        async def send() -> T:
            async with EtcdClient() as client:
                return await request(client, endpoint)

        return asyncio.run(send())

    def put(self, key: str, value: str) -> None:
        """Write a key. Raises KubectlError when etcd did not acknowledge it."""
        assert self.etcdctl("put", key, value) == "OK"

    def read(self, key: str) -> str:
        """Read a key linearizably. Return "" if it does not exist."""
        return self.etcdctl("get", key, "--print-value-only")

    def revision(self) -> int:
        """Read the current revision linearizably."""
        return int(json.loads(self.etcdctl("get", "any", "--write-out=json"))["header"]["revision"])

    def read_from(self, member: str, key: str) -> str:
        """Read a key from one member's local data. Return "" if it does not exist."""
        value = self.call_member(member, lambda client, endpoint: client.get(endpoint, key.encode(), serializable=True))
        return (value or b"").decode()

    def member_ids(self) -> dict[str, str]:
        """Member IDs by name, as etcd itself lists them."""
        lines = (line.split(", ") for line in self.etcdctl("member", "list").splitlines())
        return {name: id_ for id_, _, name, *_ in lines}

    def voters(self) -> set[str]:
        """Return the names in etcd's member list. Raises AssertionError if a member is a learner or unstarted."""
        lines = self.etcdctl("member", "list").splitlines()
        assert all(", started, " in line and line.endswith(", false") for line in lines), lines
        return {line.split(", ")[2] for line in lines}


def pinned_etcdctl_pod(etcd: str) -> Manifest:
    """Build the etcdctl pod, pinned to the control plane node, which stays up in node failure tests."""
    pod: Manifest = yaml.safe_load(environment.etcdctl_pod(etcd))
    pod["spec"]["nodeSelector"] = {"node-role.kubernetes.io/control-plane": ""}
    return pod


def _is_complete(stateful_set: Manifest) -> bool:
    """Whether the StatefulSet is up to date, has exactly three ready pods, and is not being deleted."""
    status, replicas = stateful_set.get("status", {}), stateful_set["spec"]["replicas"]
    return (
        "deletionTimestamp" not in stateful_set["metadata"]
        and status.get("observedGeneration") == stateful_set["metadata"]["generation"]
        and status.get("replicas") == status.get("readyReplicas") == replicas == 3
    )


def find_condition_text(observed: Manifest, *words: str) -> str:
    """Return "reason: message" of the first current-generation condition that contains all `words`, or ""."""
    for condition in observed.get("status", {}).get("conditions", []):
        text = f"{condition.get('reason')}: {condition.get('message')}"
        is_current = condition.get("observedGeneration") == observed["metadata"]["generation"]
        if is_current and all(word in text for word in words):
            return text
    return ""


def reports_unhealthy(observed: Manifest, *names: str) -> bool:
    """Whether the status reports exactly these members as unhealthy."""
    members = observed.get("status", {}).get("members", [])
    return {member["name"] for member in members if not member.get("healthy")} == set(names)


def addresses_in(slices: Snapshot) -> set[str]:
    """The ready addresses of EndpointSlices."""
    return {
        address
        for item in slices.values()
        for endpoint in item.get("endpoints") or []
        if endpoint["conditions"].get("ready")
        for address in endpoint["addresses"]
    }


def identity(etcd: Etcd) -> tuple[str, dict[str, str], dict[str, str]]:
    """Return the cluster ID, member IDs and volume names, which must not change after bootstrap is recorded."""
    ids, claims = etcd.member_ids(), etcd.claims()
    volumes = {name: claims[f"data-{name}"]["spec"]["volumeName"] for name in ids}
    return etcd.status()["clusterID"], ids, volumes


def kill_operator(cluster: Cluster) -> None:
    """Delete all operator pods without a grace period."""
    for pod in cluster.list("pods", OPERATOR, labels=OPERATOR_PODS):
        cluster.delete("pods", OPERATOR, pod["metadata"]["name"], gracePeriodSeconds=0)


@contextmanager
def suspend_operator(cluster: Cluster) -> Iterator[None]:
    """Scale the operator to zero for the duration of the block."""
    cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", "--replicas=0")
    try:
        cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_PODS)
        yield
    finally:
        cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", "--replicas=2")
        environment.wait_for_operator(cluster)


def transfer_leadership(etcd: Etcd, member: str) -> None:
    """Transfer leadership to a member, and wait until the status reports it."""
    leader, target = etcd.status()["leader"], int(etcd.member_ids()[member], 16)
    if leader != member:
        etcd.call_member(leader, lambda client, endpoint: client.move_leader(endpoint, target))
    etcd.wait_status(lambda status: status.get("leader") == member, what=f"{member} leads")


@dataclass(kw_only=True, slots=True)
class Writer:
    """Writes one key after another until it is stopped, and remembers which writes were acknowledged."""

    etcd: Etcd
    acknowledged: list[str] = field(default_factory=list)
    refused: int = 0
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread = field(init=False)

    def __enter__(self) -> "Writer":
        self.etcd.put("writer/begin", "")
        self._thread = threading.Thread(target=self._write, daemon=True, name="writer")
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _write(self) -> None:
        number = 0
        while not self._stop.is_set():
            number += 1
            key = f"writer/{number:06}"
            try:
                self.etcd.put(key, "x")
                self.acknowledged.append(key)
            except (KubectlError, AssertionError):
                self.refused += 1

    def lost(self) -> set[str]:
        """Keys whose write was acknowledged and that are not there."""
        return set(self.acknowledged) - set(self._keys())

    def _keys(self) -> list[str]:
        return self.etcd.etcdctl("get", "writer/", "--prefix", "--keys-only").split()
