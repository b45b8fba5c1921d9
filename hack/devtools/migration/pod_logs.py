"""Keeps the container logs of a local cluster for a failure report.

The logs are read from the nodes' disks. This works without an API server, which a failed migration may have stopped.
"""

import threading
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Self

from localcluster.cluster import Cluster as LocalCluster

#: A pod that exists for a shorter time can be missed.
POLL_SECONDS = 0.5
MAX_LINE_CHARS = 500


class PodLogs:
    """A context manager that opens each new log of the matching pods. An open log remains after its pod is deleted.

    `pattern` is a glob for `NAMESPACE_POD`, such as `kube-system_etcd-*`.
    """

    def __init__(self, local: LocalCluster, pattern: str) -> None:
        self._local = local
        self._pattern = pattern
        self._files: dict[Path, BinaryIO] = {}
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True, name="pod logs")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        for file in self._files.values():
            file.close()

    def report(self, *, lines: int) -> str:
        """Return the last lines of each log, in the order in which the containers started."""
        parts = []
        for path, file in list(self._files.items()):
            file.seek(0)
            tail = file.read().decode(errors="replace").splitlines()[-lines:]
            pod = path.parents[1].name.split("_")[1]
            parts.append(f"--- Log of {pod}, container {path.parent.name}, after {path.stem} restarts")
            parts += map(_shorten, tail)
        return "\n".join(parts)

    def _follow(self) -> None:
        while not self._stop.is_set():
            for node in self._local.nodes:
                with suppress(FileNotFoundError):  # The kubelet has just deleted a pod's directory.
                    for path in (node.folder / "var" / "log" / "pods").glob(f"{self._pattern}_*/*/*.log"):
                        if path not in self._files:
                            self._files[path] = path.open("rb")
            self._stop.wait(POLL_SECONDS)


def _shorten(line: str) -> str:
    """Convert a line in the CRI format `TIMESTAMP STREAM TAG TEXT` to the time of day and the text."""
    text = line.split(" ", 3)[-1]
    return f"{line[11:23]} {text[:MAX_LINE_CHARS]}"
