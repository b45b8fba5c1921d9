"""An etcd that the operator does not manage, deployed like a Helm chart, and clients for it that run on the host."""

import json
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from e2e.framework.cluster import Cluster, Etcd, is_ready_pod
from etcd_operator.core.pki.issuing import generate_key
from integration.etcd_processes import NEWEST_ETCD_VERSION, etcd_program
from localcluster.host.shell import direct_environment
from localcluster.versions import etcd_image

#: The name of the StatefulSet and of its client Service.
NAME = "legacy"
WRITE_INTERVAL_SECONDS = 0.3

# Like those of common charts, the client Service has no endpoints while the member is not ready.
_MANIFESTS = """
apiVersion: v1
kind: Service
metadata: {name: legacy}
spec:
  selector: {app: legacy}
  ports: [{port: 2379}]
---
apiVersion: v1
kind: Service
metadata: {name: legacy-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: legacy}
  ports: [{port: 2379}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: legacy}
spec:
  serviceName: legacy-headless
  selector:
    matchLabels: {app: legacy}
  template:
    metadata:
      labels: {app: legacy}
    spec:
      terminationGracePeriodSeconds: 0
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: etcd
        image: @IMAGE@
        command:
        - etcd
        - --data-dir=/data/etcd
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://legacy-0.legacy-headless.@DOMAIN@:2379,http://legacy.@DOMAIN@:2379
        - --bcrypt-cost=4
        - --auth-token=jwt,sign-method=ES256,priv-key=/jwt/key.pem,ttl=10m
        readinessProbe:
          httpGet: {path: /readyz, port: 2379}
          periodSeconds: 1
          timeoutSeconds: 5
        livenessProbe:
          tcpSocket: {port: 2379}
          failureThreshold: 30
        resources:
          requests: {cpu: 10m, memory: 32Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts: [{name: data, mountPath: /data}, {name: jwt, mountPath: /jwt}]
      volumes: [{name: data, emptyDir: {}}, {name: jwt, secret: {secretName: legacy-jwt}}]
---
apiVersion: v1
kind: Secret
metadata: {name: legacy-jwt}
stringData: {key.pem: @KEY@}
"""


@dataclass(frozen=True, slots=True)
class Etcdctl:
    """etcdctl on the host, with the flags for one member."""

    flags: tuple[str, ...]
    #: A command that runs it in another network namespace.
    prefix: tuple[str, ...] = ()

    def as_user(self, name: str, password: str) -> "Etcdctl":
        return replace(self, flags=(*self.flags, f"--user={name}:{password}"))

    def command(self, *arguments: str) -> list[str]:
        return [*self.prefix, str(etcd_program(NEWEST_ETCD_VERSION, "etcdctl")), *self.flags, *arguments]

    def try_run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command(*arguments), env=direct_environment(), capture_output=True, text=True, timeout=60, check=False
        )

    def run(self, *arguments: str) -> str:
        """Return the output of a command. Raises AssertionError if it fails."""
        result = self.try_run(*arguments)
        assert result.returncode == 0, f"etcdctl {' '.join(arguments)}: {result.stderr}"
        return result.stdout.strip()

    def json(self, *arguments: str) -> dict[str, Any]:
        response: dict[str, Any] = json.loads(self.run(*arguments, "--write-out=json"))
        return response

    def grant_lease(self, seconds: int) -> str:
        """Return the ID of a new lease in hex."""
        return f"{self.json('lease', 'grant', str(seconds))['ID']:x}"


def deploy(cluster: Cluster, namespace: str) -> Etcdctl:
    """Start one member without TLS or authentication, and return a client once it is ready."""
    manifests = _MANIFESTS.replace("@IMAGE@", etcd_image(NEWEST_ETCD_VERSION))
    manifests = manifests.replace("@KEY@", json.dumps(generate_key().decode()))
    cluster.apply(manifests.replace("@DOMAIN@", f"{namespace}.svc.cluster.local"), namespace=namespace)
    pod = cluster.wait_for_one(is_ready_pod, "pods", namespace, f"{NAME}-0", timeout=120)
    return Etcdctl((f"--endpoints=http://{pod['status']['podIP']}:2379",))


def client_of(etcd: Etcd, folder: Path) -> Etcdctl:
    """Return a client for the current pod of an EtcdCluster's first member. Its certificate is saved in `folder`."""
    for name, content in etcd.secret("client").items():
        (folder / name).write_bytes(content)
    address = etcd.pods()[f"{etcd.name}-0"]["status"]["podIP"]
    # The server certificate does not contain the pod IP, and etcdctl cannot override the server name.
    tls = ("--insecure-skip-tls-verify", f"--cert={folder}/tls.crt", f"--key={folder}/tls.key")
    return Etcdctl((f"--endpoints=https://{address}:2379", *tls))


@dataclass(kw_only=True, slots=True)
class Application:
    """A client that keeps writing to the source and renewing its lease, even behind the fence."""

    etcdctl: Etcdctl
    prefix: str
    lease: str
    acknowledged: list[str] = field(default_factory=list)
    _written: threading.Event = field(default_factory=threading.Event)

    @contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()
        thread = threading.Thread(target=self._work, args=(stop,), daemon=True, name="application")
        thread.start()
        try:
            self.wait_for_write()
            yield
        finally:
            stop.set()
            thread.join()

    def wait_for_write(self) -> None:
        """Wait until the next write is acknowledged. Raises AssertionError after a minute."""
        self._written.clear()
        assert self._written.wait(60), "no write was acknowledged"

    def find_lost(self, etcdctl: Etcdctl) -> set[str]:
        """Return the acknowledged keys that a cluster does not have."""
        return set(self.acknowledged) - set(etcdctl.run("get", self.prefix, "--prefix", "--keys-only").split())

    def _work(self, stop: threading.Event) -> None:
        while not stop.wait(WRITE_INTERVAL_SECONDS):
            self.etcdctl.try_run("lease", "keep-alive", "--once", self.lease)
            key = f"{self.prefix}{len(self.acknowledged):05}"
            if self.etcdctl.try_run("put", key, "x").returncode == 0:
                self.acknowledged.append(key)
                self._written.set()
