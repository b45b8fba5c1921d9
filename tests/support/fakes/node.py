"""A fake control-plane node with /etc/kubernetes, /proc, and a clock that advances on sleep."""

import errno
import functools
import re
import signal
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from etcd_operator.agent.apiserver.node_files import Disk, NodeFiles
from etcd_operator.agent.apiserver.readiness import ApiServerMonitor
from etcd_operator.core.apiserver import arguments, static_pod
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.static_pod import Probe
from etcd_operator.core.apiserver.task import PKI_FOLDER, SAVED_FOLDER, STATIC_POD_PATH, Task
from etcd_operator.core.problem import Problem

OLD_SERVERS, NEW_SERVERS = "https://127.0.0.1:2379", "https://new:2379"
OLD_FLAGS = {
    "etcd-cafile": "/etc/kubernetes/pki/etcd/ca.crt",
    "etcd-certfile": "/etc/kubernetes/pki/apiserver-etcd-client.crt",
    "etcd-keyfile": "/etc/kubernetes/pki/apiserver-etcd-client.key",
    "etcd-servers": OLD_SERVERS,
}
NEW_FLAGS: dict[str, str | None] = {
    "etcd-servers": NEW_SERVERS,
    "etcd-cafile": f"{PKI_FOLDER}/ca.crt",
    "etcd-certfile": f"{PKI_FOLDER}/tls.crt",
    "etcd-keyfile": f"{PKI_FOLDER}/tls.key",
    "etcd-prefix": "/registry",
}
CERTIFICATE = {"ca.crt": b"new CA", "tls.key": b"new key", "tls.crt": b"new certificate"}


def plan(**overrides: Any) -> Task:
    defaults: dict[str, Any] = {
        "flags": NEW_FLAGS,
        "annotations": {"externaletcd.io/bound-by": "ns/name"},
        "observed_flags": OLD_FLAGS,
        "ready_timeout_seconds": 10,
    }
    return Task(**(defaults | overrides))


def pod(flags: Mapping[str, str | None], annotations: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Build a kube-apiserver static pod as kubeadm writes it."""
    args = [f"--{name}={value}" for name, value in sorted(flags.items()) if value is not None]
    host = {"path": "/etc/kubernetes/pki", "type": "DirectoryOrCreate"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "annotations": {"kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint": "10.0.0.1:6443"}
            | dict(annotations or {}),
            "creationTimestamp": None,
            "labels": {"component": "kube-apiserver", "tier": "control-plane"},
            "name": "kube-apiserver",
            "namespace": "kube-system",
        },
        "spec": {
            "containers": [
                {
                    "name": "kube-apiserver",
                    "command": ["kube-apiserver", "--advertise-address=10.0.0.1", *args, "--secure-port=6443"],
                    "readinessProbe": {
                        "httpGet": {"host": "10.0.0.1", "path": "/readyz", "port": "probe-port", "scheme": "HTTPS"}
                    },
                    "ports": [{"containerPort": 6443, "name": "probe-port", "protocol": "TCP"}],
                    "volumeMounts": [{"mountPath": "/etc/kubernetes/pki", "name": "k8s-certs", "readOnly": True}],
                }
            ],
            "hostNetwork": True,
            "volumes": [{"hostPath": host, "name": "k8s-certs"}],
        },
        "status": {},
    }


def short_pod(flags: Mapping[str, str | None], annotations: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Build a pod with only the fields that the agent reads. Tests parse it thousands of times, and PyYAML is slow."""
    new_pod = pod(flags)
    container = new_pod["spec"]["containers"][0]
    http_get = container["readinessProbe"]["httpGet"] | {"port": 6443}
    fields = {name: container[name] for name in ("name", "command", "volumeMounts")}
    containers = [{**fields, "readinessProbe": {"httpGet": http_get}}]
    return {
        "metadata": {"annotations": {"a": "b"} | dict(annotations or {})},
        "spec": {"containers": containers, "volumes": new_pod["spec"]["volumes"]},
    }


#: Decides whether an API server becomes ready, given its etcd flags and the CA that it read at startup.
Accepts = Callable[[Mapping[str, str], bytes | None], bool]


#: Cached because tests parse the same few manifests thousands of times.
read_manifest = functools.cache(static_pod.read)


class Killed(BaseException):
    """Simulates SIGKILL. The agent's exception handlers must not catch it."""


class ReadOnlyMount(Disk):
    """A disk on which `folder` is mounted read-only."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder

    def is_writable(self, folder: Path) -> bool:
        return not folder.is_relative_to(self.folder)

    def write(self, path: Path, data: bytes, mode: int, owner: tuple[int, int] | None) -> None:
        if not self.is_writable(path.parent):
            raise OSError(errno.EROFS, "Read-only file system")
        super().write(path, data, mode, owner)


class CrashingDisk(Disk):
    """Raises Killed after `crash_points` crash points, which lie before, during, and after disk operations.

    Calls `check` at every crash point. Never syncs to the real disk.
    """

    def __init__(self, crash_points: int, check: Callable[[], None]) -> None:
        self.left, self.check = crash_points, check

    def write(self, path: Path, data: bytes, mode: int, owner: tuple[int, int] | None) -> None:
        self._crash_point()
        path.write_bytes(data[: len(data) // 2])
        self._crash_point()
        path.write_bytes(data)
        path.chmod(mode)
        self._crash_point()

    def rename(self, old: Path, new: Path) -> None:
        self._crash_point()
        super().rename(old, new)
        self._crash_point()

    def unlink(self, path: Path) -> None:
        self._crash_point()
        super().unlink(path)
        self._crash_point()

    def make_folder(self, path: Path, mode: int) -> None:
        self._crash_point()
        super().make_folder(path, mode)
        self._crash_point()

    def sync(self, folder: Path) -> None:
        assert folder.is_dir()

    def _crash_point(self) -> None:
        self.check()
        if self.left == 0:
            raise Killed
        self.left -= 1


@dataclass(slots=True)
class Node:
    """A node with a simulated kubelet.

    Attributes:
        crashes: The API server exits instead of staying unready.
        kubelet_stalled: The kubelet does nothing.
        kill_at: Clock time in seconds from which `sleep` raises Killed. None means never.
    """

    folder: Path
    accepts: Accepts = lambda flags, ca: True
    crashes: bool = False
    kubelet_stalled: bool = False
    disk: Disk = field(default_factory=Disk)
    time: float = 0.0
    kill_at: float | None = None
    #: The API server's manifest, flags, CA as read at startup, and PID (None while it is stopped).
    text: bytes = b""
    flags: Mapping[str, str] = field(default_factory=dict)
    ca: bytes | None = None
    pid: int | None = None
    started: int = 100

    def __post_init__(self) -> None:
        for part in ("proc/sys/kernel/random", "kubernetes/manifests", "kubernetes/pki/etcd"):
            (self.folder / part).mkdir(parents=True)
        (self.folder / "proc/sys/kernel/random/boot_id").write_text("boot-1\n")
        for path in list(OLD_FLAGS.values())[:3]:
            self.files.path(path).write_bytes(f"old {path}".encode())

    @property
    def files(self) -> NodeFiles:
        return NodeFiles(root=self.folder / "kubernetes", disk=self.disk)

    @property
    def watch(self) -> ApiServerMonitor:
        return ApiServerMonitor(
            proc=self.folder / "proc", prober=self.ask, now=lambda: self.time, sleep=self.sleep, send_signal=self.signal
        )

    @property
    def manifest(self) -> bytes:
        return self.files.path(STATIC_POD_PATH).read_bytes()

    def run_with(self, desired: dict[str, Any]) -> bytes:
        """Write a manifest directly and start its API server."""
        text = yaml.safe_dump(desired).encode()
        self.files.path(STATIC_POD_PATH).write_bytes(text)
        self.kubelet()
        return text

    def file_contents(self) -> dict[str, bytes]:
        """Return the files under /etc/kubernetes by path, except those that the agent saves for later runs."""
        root = self.folder / "kubernetes"
        fields = {str(Path("/etc/kubernetes") / item.relative_to(root)): item for item in root.rglob("*")}
        return {
            path: item.read_bytes()
            for path, item in fields.items()
            if item.is_file() and not path.startswith(f"{SAVED_FOLDER}/")
        }

    def kubelet(self) -> None:
        """Sync the static pod. Fail on extra manifest files, because a real kubelet would run them too."""
        listed = [item for item in (self.folder / "kubernetes/manifests").iterdir() if item.name[0] != "."]
        listed = [item for item in listed if item.name != "etcd.yaml"]
        assert [item.name for item in listed] == ["kube-apiserver.yaml"]
        text = listed[0].read_bytes()
        if self.kubelet_stalled or (text == self.text and self.pid):
            return
        self.end()
        container = read_manifest(text)["spec"]["containers"][0]
        self.text, self.flags = text, arguments.flags(container)
        self.ca = self.files.read(self.flags["etcd-cafile"]) if "etcd-cafile" in self.flags else None
        self.start_process(container["command"])

    def start_process(self, args: list[str]) -> None:
        self.started += 1
        self.pid = self.started
        folder = self.folder / "proc" / str(self.pid)
        folder.mkdir()
        (folder / "cmdline").write_text("".join(f"{word}\0" for word in args))
        (folder / "stat").write_text(f"{self.pid} (kube apiserver)) S {' '.join(['0'] * 18)} {self.started} 0\n")

    def end(self) -> None:
        """Stop the API server."""
        if self.pid is not None:
            folder = self.folder / "proc" / str(self.pid)
            for entry in folder.iterdir():
                entry.unlink()
            folder.rmdir()
            self.pid = None

    def signal(self, pid: int, number: int) -> None:
        assert (pid, number) == (self.pid, signal.SIGKILL), "another process was signaled"
        self.end()

    def restart(self) -> None:
        """Reboot the node. The API server stays down until the next kubelet sync."""
        self.end()
        path = self.folder / "proc/sys/kernel/random/boot_id"
        path.write_text(f"{path.read_text().strip()}+1\n")
        self.started = 100

    def sleep(self, seconds: float) -> None:
        self.time += seconds
        if self.kill_at is not None and self.time >= self.kill_at:
            raise Killed
        if self.crashes and self.pid is not None and not self.accepts(self.flags, self.ca):
            self.end()
        else:
            self.kubelet()

    def ask(self, probe: Probe) -> Problem | None:
        assert (probe.host, probe.port) == ("10.0.0.1", 6443)
        if self.pid is None:
            return Problem(reason=Reason.API_SERVER_NOT_READY, message="GET /readyz failed (connection refused).")
        if self.accepts(self.flags, self.ca):
            return None
        return Problem(reason=Reason.API_SERVER_NOT_READY, message="GET /readyz returned 500 ([-]etcd failed).")


def key_counts(message: str) -> list[int]:
    """Return the key counts that a message reports for the current and the target etcd."""
    return [int(count) for count in re.findall(r"has (\d+) keys", message)]
