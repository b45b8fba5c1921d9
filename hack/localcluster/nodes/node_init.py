"""A node's init process: sets up the node's mounts, then supervises containerd and the kubelet.

This script uses only the standard library (`python -I -S node_init.py ...`). It outlives the command that started it,
so it must not depend on the checkout or on installed packages. It runs in two stages:

- `outside SPEC REPORT_FD` joins the node's cgroups, then starts the next stage through `nsenter` and `unshare`.
- `inside SPEC REPORT_FD` is PID 1 of the node. It writes `pid N` (the host PID) to the descriptor immediately, and
  `ready` once containerd is ready. Killing it kills the whole node, like a power failure.

kubeadm controls the kubelet through shims that imitate OpenRC. The `rc-service` shim writes commands to a pipe.
"""

from __future__ import annotations

import json
import os
import resource
import selectors
import shlex
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any

NODE = Path("/run/node")
RESTART_DELAY_SECONDS = 1.0
#: systemd's default soft limit, which containers inherit since containerd 2.0. Go programs raise only their own limit.
SOFT_OPEN_FILE_LIMIT = 1024
#: Host-wide sysctls that the kubelet overwrites unless it reads these values.
KUBELET_TUNABLES = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}
#: kubeadm finds an init system by these names; see its util/initsystem.
SHIMS = {
    "openrc": "exit 0",
    "rc-update": "echo kubelet",
    "rc-service": f'case "$2" in status) echo "* status: started" ;; *) echo "$2" > {NODE}/control ;; esac',
}


def enter_namespaces(spec_path: str, report: int) -> None:
    """Join the node's cgroups and exec the second stage in new namespaces. Never returns."""
    spec = json.loads(Path(spec_path).read_text())
    for procs_file in spec["cgroup_members"]:
        Path(procs_file).write_text("0")  # "0" means the writer
    argv = ["nsenter", f"--net={spec['netns']}", "unshare", "--mount", "--uts", "--ipc", "--pid", "--fork"]
    argv += [sys.executable, "-I", "-S", __file__, "inside", spec_path, str(report)]
    os.execvp(argv[0], argv)


def run_init(spec_path: str, report: int) -> None:
    """Run as PID 1 of the node. Never returns."""
    # /proc still belongs to the host, so this is the host PID.
    os.write(report, f"pid {Path('/proc/self').readlink()}\n".encode())
    spec = json.loads(Path(spec_path).read_text())
    socket.sethostname(spec["name"])
    mount_all(spec)
    write_identity(spec)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (SOFT_OPEN_FILE_LIMIT, hard_limit))
    Supervisor(report).run()


def mount_all(spec: dict[str, Any]) -> None:
    """Mount the node's file systems, so that it can read the host's files but writes to its own directory."""
    mount("--make-rprivate", "/")
    mount("-t", "proc", "proc", "/proc")
    if is_mounted("/run/netns"):  # These mounts would keep the network namespaces of other nodes alive.
        subprocess.run(["umount", "--recursive", "--lazy", "/run/netns"], check=True)
    mount("-t", "tmpfs", "-o", "mode=755", "node-run", "/run")
    for name in ("state", "programs"):
        (NODE / name).mkdir(parents=True)
        mount("--bind", spec[name], str(NODE / name))
    for top in ("etc", "usr", "opt"):
        if Path("/", top).is_dir():
            layers = NODE / "state" / "overlay" / top
            for layer in ("upper", "work"):
                (layers / layer).mkdir(parents=True, exist_ok=True)
            options = f"lowerdir=/{top},upperdir={layers}/upper,workdir={layers}/work"
            mount("-t", "overlay", "-o", options, "overlay", f"/{top}")
    for source, target in {"var": "/var", "tmp": "/tmp", "kubernetes": "/etc/kubernetes"}.items():
        for folder in (NODE / "state" / source, Path(target)):
            folder.mkdir(parents=True, exist_ok=True)
        mount("--bind", str(NODE / "state" / source), target)
    for name in ("lib/kubelet", "lib/containerd", "lib/etcd", "lib/local-pv", "log/pods", "log/containers", "tmp"):
        Path("/var", name).mkdir(parents=True, exist_ok=True)
    Path("/var/lib/etcd").chmod(0o700)
    mask_sysctls()
    mount("--make-rshared", "/")  # The kubelet's volume mounts must propagate to running containers.


def mask_sysctls() -> None:
    """Bind-mount files over `KUBELET_TUNABLES`, so that the kubelet does not change the host's sysctls."""
    (NODE / "tunables").mkdir()
    for name, value in KUBELET_TUNABLES.items():
        real = Path("/proc/sys", name)
        if real.exists():
            mask = NODE / "tunables" / name.replace("/", ".")
            mask.write_text(f"{value}\n")
            mount("--bind", str(mask), str(real))


def write_identity(spec: dict[str, Any]) -> None:
    """Write the node-specific files in /etc and the OpenRC shims."""
    files = {
        "/etc/hostname": f"{spec['name']}\n",
        "/etc/hosts": f"127.0.0.1 localhost\n{spec['address']} {spec['name']}\n",
        # The gateway runs no DNS server, so nodes cannot resolve external names.
        "/etc/resolv.conf": f"nameserver {spec['gateway']}\n",
        "/etc/machine-id": uuid.uuid5(uuid.NAMESPACE_DNS, spec["name"]).hex + "\n",
    }
    for name, content in files.items():
        Path(name).unlink(missing_ok=True)  # often a link to somewhere below /run
        Path(name).write_text(content)
    (NODE / "shims").mkdir()
    for name, script in SHIMS.items():
        shim = NODE / "shims" / name
        shim.write_text(f"#!/bin/sh\n{script}\n")
        shim.chmod(0o755)


def is_mounted(path: str) -> bool:
    """Return whether `path` is a mount point. os.path.ismount misses the bind mount that `ip netns` creates."""
    return any(line.split(" ")[4] == path for line in Path("/proc/self/mountinfo").read_text().splitlines())


def mount(*args: str) -> None:
    """Run mount(8). A failure stops the node and appears in its init log."""
    subprocess.run(["mount", *args], check=True)


class Program:
    """A supervised program. Its command line is recomputed at each start."""

    def __init__(self, name: str, *, wanted: bool) -> None:
        self.name = name
        self.wanted = wanted
        self.process: subprocess.Popen[bytes] | None = None
        #: Whether the supervisor terminated the program, so that its exit is not a failure.
        self.stop_requested = False
        #: The earliest time of the next start, in monotonic seconds.
        self.not_before = 0.0

    def argv(self) -> Sequence[str]:
        if self.name == "containerd":
            return ["containerd", "--config", f"{NODE}/state/containerd.toml"]
        return ["kubelet", *kubelet_arguments(Path("/etc/kubernetes"), Path("/var/lib/kubelet"))]

    def start(self) -> None:
        env = {"PATH": f"{NODE}/programs:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        if self.name == "containerd":
            env["NOTIFY_SOCKET"] = f"{NODE}/notify"
        with Path(NODE, "state", "log", f"{self.name}.log").open("ab") as log:
            self.process = subprocess.Popen(
                self.argv(), env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        log_message(f"{self.name} started")


def kubelet_arguments(kubernetes: Path, kubelet: Path) -> list[str]:
    """Return the arguments that kubeadm's systemd unit would pass to the kubelet."""
    arguments = [f"--config={kubelet}/config.yaml", f"--kubeconfig={kubernetes}/kubelet.conf"]
    if (kubernetes / "bootstrap-kubelet.conf").exists():
        arguments.append(f"--bootstrap-kubeconfig={kubernetes}/bootstrap-kubelet.conf")
    flags = kubelet / "kubeadm-flags.env"
    if flags.exists():
        name, _, value = flags.read_text().strip().partition("=")
        if name == "KUBELET_KUBEADM_ARGS":
            arguments += shlex.split(shlex.split(value)[0]) if value else []
    return arguments


class Supervisor:
    """Starts the node's programs, restarts them when they exit, and reaps orphaned processes."""

    def __init__(self, report: int) -> None:
        self.report: int | None = report
        self.containerd = Program("containerd", wanted=True)
        self.kubelet = Program("kubelet", wanted=Path("/var/lib/kubelet/config.yaml").exists())
        self.events = selectors.DefaultSelector()

    def run(self) -> None:
        wake, wake_writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wake_writer)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        os.mkfifo(NODE / "control")
        control = os.open(NODE / "control", os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        notify.bind(f"{NODE}/notify")
        self.events.register(wake, selectors.EVENT_READ, lambda: self.reap(wake))
        self.events.register(
            control, selectors.EVENT_READ, lambda: self.handle_commands(os.read(control, 4096).decode())
        )
        self.events.register(notify, selectors.EVENT_READ, lambda: self.handle_notification(notify.recv(4096).decode()))
        while True:
            for key, _ in self.events.select(self.start_due()):
                key.data()

    def start_due(self) -> float | None:
        """Start the programs that are due. Return the seconds until the next start, or None if none is pending."""
        now = time.monotonic()
        waiting = [p for p in (self.containerd, self.kubelet) if p.wanted and p.process is None]
        for program in [p for p in waiting if p.not_before <= now]:
            program.start()
            waiting.remove(program)
        return min((p.not_before - now for p in waiting), default=None)

    def reap(self, wake: int) -> None:
        os.read(wake, 4096)
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            for program in (self.containerd, self.kubelet):
                if program.process and program.process.pid == pid:
                    log_message(f"{program.name} ended with exit code {os.waitstatus_to_exitcode(status)}")
                    program.process = None
                    program.not_before = 0.0 if program.stop_requested else time.monotonic() + RESTART_DELAY_SECONDS
                    program.stop_requested = False

    def handle_commands(self, commands: str) -> None:
        for command in commands.split():
            self.kubelet.wanted = command != "stop"
            if command != "start" and self.kubelet.process:
                self.kubelet.stop_requested = True
                self.kubelet.process.terminate()

    def handle_notification(self, message: str) -> None:
        """Report the node as ready when containerd sends READY=1 (sd_notify)."""
        if "READY=1" in message.splitlines() and self.report is not None:
            os.write(self.report, b"ready\n")
            os.close(self.report)
            self.report = None


def log_message(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)


if __name__ == "__main__":
    {"outside": enter_namespaces, "inside": run_init}[sys.argv[1]](sys.argv[2], int(sys.argv[3]))
