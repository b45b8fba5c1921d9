"""Switch a node's kube-apiserver to another etcd.

The program runs as root with the node's PID namespace, network and /etc/kubernetes. It normally exits successfully,
even if it refused or rolled back the change, and reports the outcome in its termination message.

In two cases it exits with an error, so that the kubelet restarts it. The operator may be unable to start a new pod in
these cases, because the API server may be down or unable to write:

- An error interrupted the replacement of the static pod manifest, which must still be verified or rolled back.
- A check failed, but a migration already relies on this agent to switch the API server later (see `standby`).
"""

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from etcd_operator.agent.apiserver.etcd_reader import open_etcd_reader
from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.old_etcd import read_migration
from etcd_operator.agent.apiserver.preflight import RefusedError
from etcd_operator.agent.apiserver.readiness import ApiServerMonitor
from etcd_operator.agent.apiserver.record import ReplacementStore
from etcd_operator.agent.apiserver.standby import StandbySwitch
from etcd_operator.agent.apiserver.switch import Switch
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import SAVED_FOLDER, TASK_FILE, TLS_FILES_BY_FLAG, Result, Task, TaskInvalidError
from etcd_operator.core.helper.protocol import ErrorCode


def read_certificate_files(folder: Path) -> dict[str, bytes]:
    """Return the contents of the certificate files that exist in the folder, by name. Raises `OSError`."""
    return {name: (folder / name).read_bytes() for name in TLS_FILES_BY_FLAG.values() if (folder / name).exists()}


def run(folder: Path, files: NodeFiles, watch: ApiServerMonitor, *, digest: str = "") -> Result:
    """Execute the task in the folder, which must match `digest` if that is set. Errors are returned, not raised."""
    try:
        task, cert_files = Task.parse((folder / TASK_FILE).read_bytes()), read_certificate_files(folder)
        if digest and task.digest(cert_files) != digest:
            raise TaskInvalidError("The task in the Secret was replaced after the agent pod was created.")
        with _node_lock(files):
            if task.cutover is None:
                return Switch(task=task, certificate=cert_files, files=files, watch=watch).run()
            with open_etcd_reader() as etcd:
                return StandbySwitch(
                    task=task, cutover=task.cutover, certificate=cert_files, files=files, watch=watch, etcd=etcd
                ).run()
    except TaskInvalidError as error:
        return Result(result="Refused", reason=Reason.TASK_INVALID, message=str(error))
    except Exception as error:  # noqa: BLE001 - every failure must reach the termination message
        cause = str(error) if isinstance(error, OSError) else f"{type(error).__name__}: {error}"
        message = f"The agent failed ({cause}). Its next run completes or rolls back the change."
        return Result(result="Refused", reason=Reason.AGENT_FAILED, message=message)


@contextlib.contextmanager
def _node_lock(files: NodeFiles) -> Iterator[None]:
    """Hold the node-wide lock. Raises BlockingIOError if another agent has it, as in a force-deleted pod."""
    path = files.path(f"{SAVED_FOLDER}/lock")
    path.parent.mkdir(mode=0o700, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    with os.fdopen(descriptor):
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise BlockingIOError("another agent is running on this node") from None
        yield


def main(folder: Path, digest: str) -> dict[str, Any]:
    """Return the `Result` of the task. Raises `AgentError` if another run must finish or roll back the change."""
    files = NodeFiles()
    result = run(folder, files, ApiServerMonitor(), digest=digest)
    is_interrupted = result.reason == Reason.AGENT_FAILED and _is_replacement_pending(files)
    may_be_transient = result.result == "Refused" and result.reason != Reason.TASK_INVALID
    if is_interrupted or (may_be_transient and _has_entered_standby(folder, files)):
        raise AgentError(ErrorCode.INTERRUPTED, result.message)
    return dict(json.loads(result.to_json()))


def _has_entered_standby(folder: Path, files: NodeFiles) -> bool:
    """Return whether an agent with this task may have reported to a migration that it can switch the API server.

    The migration may then have blocked writes to the cluster's etcd, so the operator could not create another pod.
    """
    cutover = None
    try:
        cutover = Task.parse((folder / TASK_FILE).read_bytes()).cutover
        record = read_migration(files)
    except (OSError, RefusedError, TaskInvalidError):
        return cutover is not None
    return cutover is not None and record is not None and record.fence_id == cutover.fence_id


def _is_replacement_pending(files: NodeFiles) -> bool:
    """Return whether a manifest replacement may have started and is neither verified nor rolled back."""
    try:
        record = ReplacementStore(files=files).read()
    except (OSError, ValueError):
        return True
    return record is not None and not record.done
