"""Collects logs and the final cluster state for debugging failed tests.

Logs are streamed during the test, because deleting a pod also deletes its logs. This module must not assert anything.
"""

import json
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path

import requests

from devtools import kube
from devtools.kube import Cluster, KubectlError
from e2e.framework.cluster import OPERATOR, OPERATOR_PODS, Etcd, is_ready_pod
from localcluster.build.cache import cache_dir

#: Number of operator log lines in a failure report.
OPERATOR_LOG_LINES = 100
#: Number of lines in each excerpt of a member's log.
MEMBER_LOG_LINES = 20
#: Log fields that reports omit.
LOG_METADATA_FIELDS = ("kind", "level", "logger", "timestamp")
#: Exceptions that no input and no outage may cause.
PROGRAMMING_ERRORS = ("AssertionError", "AttributeError", "IndexError", "KeyError", "TypeError", "ValueError")


@contextmanager
def collect_diagnostics(etcd: Etcd, name: str, *, keep: bool) -> Iterator[Path]:
    """Yield a directory that collects operator and member logs. Delete it on success unless `keep` is set."""
    folder = cache_dir() / "evidence" / f"{time.strftime('%Y%m%d-%H%M%S')}-{name}"
    (folder / "log").mkdir(parents=True)
    stop = threading.Event()
    for namespace, labels in ((OPERATOR, OPERATOR_PODS), (etcd.namespace, etcd.labels)):
        threading.Thread(
            target=_follow, args=(etcd.cluster.clone(), namespace, labels, folder / "log", stop), daemon=True
        ).start()
    try:
        yield folder
    except BaseException:
        _save_final_state(etcd, folder)
        print(f"The logs and diagnostics of this run are in {folder}", flush=True)
        raise
    finally:
        stop.set()
    if keep:
        print(f"The logs and diagnostics of this run are in {folder}", flush=True)
    else:
        shutil.rmtree(folder, ignore_errors=True)


class OperatorLogs:
    """Streams the logs of all operator pods to files until `close` is called."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster, self._folder, self._stop = cluster, folder, threading.Event()
        threading.Thread(
            target=_follow, args=(cluster.clone(), OPERATOR, OPERATOR_PODS, folder, self._stop), daemon=True
        ).start()

    def find_programming_errors(self, since: datetime) -> set[str]:
        """Return the tracebacks of reconciles that failed because of a bug. The operator only logs and retries them."""
        tracebacks = set()
        for path in self._folder.glob("*.log"):
            for line in path.read_text(errors="replace").splitlines():
                if '"reconcile.failed"' not in line or not line.endswith("}"):
                    continue
                entry = json.loads(line.partition(" ")[2])  # The kubelet's timestamp comes first.
                traceback = entry.get("exception", "")
                is_bug = traceback.rpartition("\n")[2].startswith(PROGRAMMING_ERRORS)
                if is_bug and datetime.fromisoformat(entry["timestamp"]) >= since:
                    tracebacks.add(traceback)
        return tracebacks

    def close(self) -> None:
        """Stop following new containers."""
        self._stop.set()

    def report(self, namespace: str) -> str:
        """Summarize a namespace's objects, events and logs, including operator log lines that name no cluster."""
        get_command = ("-n", namespace, "get")
        columns = "AT:.lastTimestamp,ABOUT:.involvedObject.name,REASON:.reason,MESSAGE:.message"
        parts = [
            _kubectl_output(self._cluster, *get_command, "etcd,pods,persistentvolumeclaims", "-o", "wide"),
            _kubectl_output(
                self._cluster, *get_command, "etcd", "-o", "jsonpath={range .items[*]}{.status}{'\\n'}{end}"
            ),
            _kubectl_output(
                self._cluster, *get_command, "events", "--sort-by=.lastTimestamp", "-o", f"custom-columns={columns}"
            ),
            self._log_tail(namespace),
            *_member_log_excerpts(self._cluster, namespace),
        ]
        return "\n\n".join(parts)

    def _log_tail(self, namespace: str) -> str:
        lines = []
        for path in self._folder.glob("*.log"):
            for line in path.read_text(errors="replace").splitlines():
                time_, _, text = line.partition(" ")
                if f'"{namespace}"' in text or '"name":' not in text:
                    lines.append(f"{time_[11:23]} {path.stem[-18:-13]} {_shorten_log_line(text)}")
        return "\n".join(sorted(lines)[-OPERATOR_LOG_LINES:])


def _member_log_excerpts(cluster: Cluster, namespace: str) -> Iterator[str]:
    """If any member is not ready, yield each member's warnings and errors, and the log tail of unready members."""
    try:
        pods = cluster.list("pods", namespace, labels="app.kubernetes.io/name=etcd")
    except requests.RequestException as error:
        yield str(error)
        return
    if all(map(is_ready_pod, pods)):
        return
    for pod in pods:
        name = pod["metadata"]["name"]
        lines = _kubectl_output(cluster, "-n", namespace, "logs", name, "--tail=1000").splitlines()
        warnings = [line for line in lines if '"level":"info"' not in line]
        end = [] if is_ready_pod(pod) else ["...", *lines[-MEMBER_LOG_LINES:]]
        yield "\n".join([f"{name}:", *warnings[-MEMBER_LOG_LINES:], *end])


def _kubectl_output(cluster: Cluster, *arguments: str) -> str:
    """Return kubectl's output, or the error text if it fails."""
    try:
        return cluster.kubectl(*arguments)
    except (KubectlError, OSError, subprocess.TimeoutExpired) as error:
        return str(error)


def _shorten_log_line(line: str) -> str:
    """Strip the metadata fields from a JSON log line. Return other lines unchanged."""
    try:
        entry = json.loads(line)
    except ValueError:
        return line
    return f"{entry.pop('event', '')} " + json.dumps(
        {key: entry[key] for key in entry if key not in LOG_METADATA_FIELDS}
    )


def _follow(cluster: Cluster, namespace: str, labels: str, folder: Path, stop: threading.Event) -> None:
    """Follow the log of every container that runs in these pods."""
    followed_ids = set[str]()
    while not stop.is_set():
        for pods in cluster.snapshots("pods", namespace, labels=labels, timeout=600):
            for name, pod in pods.items():
                for status in pod["status"].get("containerStatuses", []):
                    container = status.get("containerID", "")
                    if "running" in status["state"] and container not in followed_ids:
                        followed_ids.add(container)
                        path = folder / f"{name}-{container[-12:]}.log"
                        threading.Thread(
                            target=_copy, args=(cluster.clone(), namespace, name, path), daemon=True
                        ).start()
            if stop.is_set():
                return


def _copy(cluster: Cluster, namespace: str, pod: str, path: Path) -> None:
    """Copy a container's log until it ends."""
    url = f"{kube.path_of('pods', namespace, pod)}/log?follow=true&timestamps=true"
    with (
        suppress(requests.RequestException, OSError),
        cluster.request("GET", url, stream=True, timeout=(10, None)) as log,
        path.open("wb") as file,
    ):
        for chunk in log.iter_content(None):
            file.write(chunk)
            file.flush()


def _save_final_state(etcd: Etcd, folder: Path) -> None:
    """Save the EtcdCluster and its related objects to files, on a best-effort basis."""
    commands = {
        "etcdcluster.yaml": ("get", f"etcd/{etcd.name}", "-o", "yaml"),
        "objects.yaml": ("get", "statefulsets,configmaps,pods,persistentvolumeclaims", "-o", "yaml"),
        "objects.txt": ("get", "etcd,pods,persistentvolumeclaims", "-o", "wide"),
        "events.txt": ("get", "events", "--sort-by=.lastTimestamp"),
    }
    for file, arguments in commands.items():
        (folder / file).write_text(_kubectl_output(etcd.cluster, "-n", etcd.namespace, *arguments))
