"""`kubectl etcd ctl`.

etcdctl normally runs in a member's container, which works even if no pod can be created. That container has only the
server certificate, which has no permissions once etcd authentication is enabled. In that case, etcdctl runs in a
temporary pod that mounts the root user's certificate.
"""

import secrets
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import pairwise

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands.temporary import create_temporary
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.members import CONTAINER, candidate_pods, client_pod, etcdctl_command, has_client_tls

#: Tests whether a member responds and accepts the certificate. Unlike `auth status`, this read needs no quorum.
_PROBE = ("get", "health", "--consistency=s", "--keys-only", "--command-timeout=3s")
_POD_START_TIMEOUT_SECONDS = 90
_POD_POLL_SECONDS = 0.5


def run_etcdctl(
    kubectl: Kubectl, name: str, arguments: Sequence[str], *, member: str | None, separate_pod: bool
) -> int:
    """Run etcdctl once and return its exit code."""
    if ("snapshot", "save") in pairwise(arguments):
        raise CommandError(f"etcdctl would write the file inside the pod. Use: kubectl etcd snapshot {name} FILE")
    cluster = objects.get(kubectl, EtcdCluster, name)
    candidates = candidate_pods(cluster, objects.member_pods(kubectl, name), member)
    pod, needs_root = _find_responding(kubectl, cluster, candidates)
    if not pod.is_ready:
        terminal.note(f"Warning: Member {pod.name} is not ready. Without a quorum, reads need --consistency=s.")
    command = etcdctl_command(cluster, arguments)
    if not needs_root and not separate_pod:
        return _execute(kubectl, pod.name, command)
    client = f"{name}-etcdctl-{secrets.token_hex(3)}"
    with ExitStack() as cleanup:
        create_temporary(cleanup, kubectl, client_pod(cluster, pod, client))
        _wait_until_running(kubectl, client)
        return _execute(kubectl, client, command)


def _find_responding(kubectl: Kubectl, cluster: EtcdCluster, pods: Sequence[Pod]) -> tuple[Pod, bool]:
    """Return the first member that responds, and whether it requires the root user's certificate."""
    errors = []
    for pod in pods:
        try:
            kubectl.run("exec", pod.name, f"--container={CONTAINER}", "--", *etcdctl_command(cluster, _PROBE))
        except KubectlError as error:
            if error.reason == "Forbidden":
                raise
            # Only etcd's own errors have this prefix. The member responded, and refused a client without a user.
            if "etcdserver:" in str(error):
                return pod, has_client_tls(cluster)
            errors.append(f"{pod.name}: {error}")
        else:
            return pod, False
    raise CommandError(sentences("No member responds.", *errors))


def _execute(kubectl: Kubectl, pod: str, command: Sequence[str]) -> int:
    # A remote terminal hides passwords, and lets Ctrl-C end etcdctl instead of only the connection.
    tty = sys.stdin.isatty() and sys.stdout.isatty()
    flags = [f"--container={CONTAINER}", "--stdin", f"--tty={tty}"]
    return subprocess.run(kubectl.command("exec", pod, *flags, "--", *command), check=False).returncode


def _wait_until_running(kubectl: Kubectl, name: str) -> None:
    deadline = time.monotonic() + _POD_START_TIMEOUT_SECONDS
    while True:
        pod = Pod(kubectl.manifest("get", "pod", name))
        container = pod.container(CONTAINER)
        if container.running:
            return
        if pod.is_finished or time.monotonic() > deadline:
            state = container.waiting or container.terminated
            cause = pod.status.get("message") or (state and state.reason) or pod.phase
            raise CommandError(f"The temporary pod {name} did not start on node {pod.node}: {cause}")
        time.sleep(_POD_POLL_SECONDS)
