"""Merges the watches of several resources into one stream."""

import queue
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from devtools.kube import Cluster, Snapshot

#: The latest snapshot of each watched resource, by plural name. A resource is absent until it is first listed.
ResourceSnapshots = dict[str, Snapshot]


def watch_resources(
    kubeconfig: Path, plurals: Sequence[str], namespace: str, *, labels: str = "", timeout: float
) -> Iterator[ResourceSnapshots]:
    """Yield the snapshots of all resources whenever one changes, for `timeout` seconds.

    Each watch has its own thread and connection. The `labels` selector applies to all resources.
    """
    events: queue.Queue[tuple[str, Snapshot]] = queue.Queue()
    deadline = time.monotonic() + timeout
    stop = threading.Event()

    def watch(plural: str) -> None:
        for snapshot in Cluster(kubeconfig).snapshots(plural, namespace, labels=labels, timeout=timeout):
            if stop.is_set():
                return
            events.put((plural, snapshot))

    for plural in plurals:
        threading.Thread(target=watch, args=(plural,), daemon=True, name=f"watch {plural}").start()
    snapshots: ResourceSnapshots = {}
    try:
        while (remaining := deadline - time.monotonic()) > 0:
            try:
                plural, snapshot = events.get(timeout=remaining)
            except queue.Empty:
                return
            snapshots[plural] = snapshot
            yield dict(snapshots)
    finally:
        stop.set()
