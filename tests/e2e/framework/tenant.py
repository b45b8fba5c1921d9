"""A second local cluster whose API servers use an EtcdCluster in the first one, and a write workload for it."""

import base64
import secrets
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import requests
import yaml

from devtools.timeouts import TimeoutFactor
from e2e.framework.cluster import Cluster, Etcd, Manifest
from e2e.framework.elections import LEASES, Elections
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.kubernetes import external_etcd
from localcluster.progress import Progress

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
#: Time for twenty writes to succeed on a busy machine after an etcd disruption.
WRITE_RECOVERY_SECONDS = 120.0
FLAGS = ("--etcd-servers", "--etcd-cafile", "--etcd-certfile", "--etcd-keyfile", "--etcd-prefix")


@dataclass(kw_only=True, slots=True)
class Tenant:
    """A kubeadm cluster, by default with three control plane nodes and a worker."""

    local: LocalCluster
    folder: Path
    created: set[str] = field(default_factory=set)
    refused: int = 0
    longest_gap: float = 0.0
    last_error: str = ""
    _session: requests.Session = field(default_factory=requests.Session)
    _server: str = ""
    _stop: threading.Event = field(default_factory=threading.Event)

    @classmethod
    def up(cls, name: str, etcd: Etcd, folder: Path, *, nodes: int = 4, control_planes: int = 3) -> "Tenant":
        """Create the cluster with an external etcd, using the status endpoints and the client Secret."""
        certificates = folder / "etcd-client"
        certificates.mkdir()
        for file, content in etcd.secret("client").items():
            (certificates / file).write_bytes(content)
        servers = ",".join(etcd.get()["status"]["endpoints"]["external"])
        etcd_config = external_etcd.read(servers, certificates)
        tenant = cls(
            local=LocalCluster.up(name, nodes, Progress(), control_planes=control_planes, etcd=etcd_config),
            folder=folder,
        )
        tenant.local.load(artifacts.ensure_operator_image(Progress())[1])
        tenant.sign_in()
        return tenant

    def sign_in(self) -> None:
        """Configure the HTTP session with the admin credentials from the kubeconfig."""
        config = yaml.safe_load(self.local.kubeconfig.read_text())
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        paths = {}
        for name, holder, key in (
            ("ca", cluster, "certificate-authority-data"),
            ("cert", user, "client-certificate-data"),
            ("key", user, "client-key-data"),
        ):
            paths[name] = self.folder / name
            paths[name].write_bytes(base64.b64decode(holder[key]))
        self._session.trust_env = False
        self._session.verify, self._session.cert = str(paths["ca"]), (str(paths["cert"]), str(paths["key"]))
        self._server = cluster["server"]

    def cluster(self) -> Cluster:
        """Return a Kubernetes client for the tenant cluster."""
        return Cluster(self.local.kubeconfig, timeout_factor=TimeoutFactor())

    def put(self, name: str) -> None:
        """Create a ConfigMap; raises `requests.RequestException` unless it was acknowledged."""
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        self._session.post(f"{self._server}{CONFIG_MAPS}", json=body, timeout=10).raise_for_status()

    def names(self) -> set[str]:
        """Return the names of all ConfigMaps in the default namespace."""
        response = self._session.get(f"{self._server}{CONFIG_MAPS}", timeout=60)
        response.raise_for_status()
        return {item["metadata"]["name"] for item in response.json()["items"]}

    def arguments(self) -> dict[str, list[str]]:
        """Return the etcd flags of each API server pod, by node name."""
        flags: dict[str, list[str]] = {}
        for pod in self.cluster().list("pods", "kube-system", labels="component=kube-apiserver"):
            command = pod["spec"]["containers"][0]["command"]
            flags[pod["spec"]["nodeName"]] = [word for word in command if word.startswith(FLAGS)]
        return flags

    def configuration(self) -> dict[str, Any]:
        """Return kubeadm's ClusterConfiguration."""
        config_map = self.cluster().get("configmaps", "kube-system", "kubeadm-config")
        assert config_map is not None
        config: dict[str, Any] = yaml.safe_load(config_map["data"]["ClusterConfiguration"])
        return config

    def _write(self) -> None:
        last = time.monotonic()
        while not self._stop.wait(0.05):
            name = f"use-{secrets.token_hex(6)}"
            try:
                self.put(name)
            except requests.RequestException as error:
                self.refused, self.last_error = self.refused + 1, str(error)
                continue
            self.created.add(name)
            now = time.monotonic()
            self.longest_gap, last = max(self.longest_gap, now - last), now

    @contextmanager
    def under_write_load(self) -> Iterator[None]:
        """Write before, during and after the block, then assert that no acknowledged write is lost."""
        self._stop.clear()
        writer = threading.Thread(target=self._write)
        writer.start()
        try:
            self._await_writes()
            yield
            self._await_writes()
        finally:
            self._stop.set()
            writer.join()
        print(f"{len(self.created)} objects, {self.refused} refused, longest gap {self.longest_gap:.1f} s")
        assert self.created - self.names() == set()

    @contextmanager
    def expect_two_ready_servers(self) -> Iterator[None]:
        """Probe the three API servers during the block, and assert that the lowest ready count is exactly two."""
        nodes = self.cluster().list("nodes", None, labels="node-role.kubernetes.io/control-plane")
        servers = [f"https://{node['status']['addresses'][0]['address']}:6443" for node in nodes]
        counts: list[int] = []
        stop = threading.Event()

        def probe(pool: ThreadPoolExecutor) -> None:
            while not stop.wait(0.2):
                counts.append(sum(pool.map(self._is_ready, servers)))

        with ThreadPoolExecutor(len(servers) + 1) as pool:
            future = pool.submit(probe, pool)
            try:
                yield
            finally:
                stop.set()
            future.result()
        assert min(counts) == len(servers) - 1 == 2, counts

    @contextmanager
    def expect_timely_failover(self) -> Iterator[None]:
        """Assert that the controllers have a leader during the block, except for the duration of a failover."""
        elections, stop, other = Elections(), threading.Event(), self.cluster()

        def leases() -> list[Manifest]:
            """List the Leases with a short timeout. Renewals missed during a slow request would look like a gap."""
            items: list[Manifest] = other.request("GET", LEASES, timeout=2).json()["items"]
            return items

        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(elections.watch, leases, other.timeout_factor, stop)
            try:
                yield
            finally:
                stop.set()
            future.result()
        print(f"Leases renewed at least every {elections.gaps} s by {elections.holders}")
        elections.check_timely_failover()

    def _is_ready(self, server: str) -> bool:
        with requests.Session() as session, suppress(requests.RequestException):
            session.trust_env, session.verify = False, self._session.verify
            return session.get(f"{server}/readyz", timeout=10).ok
        return False

    def _await_writes(self) -> None:
        """Wait for twenty more acknowledged writes."""
        before, deadline = len(self.created), time.monotonic() + WRITE_RECOVERY_SECONDS
        while len(self.created) < before + 20:
            assert time.monotonic() < deadline, f"no write succeeded: {self.last_error}"
            time.sleep(0.1)
