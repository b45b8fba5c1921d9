"""Observes the rolling restarts of a cluster with three members."""

import threading
from dataclasses import dataclass, field

from devtools.timeouts import OVERLOADED_TIMEOUT_FACTOR
from e2e.framework.cluster import Etcd, Manifest

MEMBERS = {"a-0", "a-1", "a-2"}
RESTART = "externaletcd.io/restart"


@dataclass(kw_only=True, slots=True)
class Restarts:
    """Records how member pods are replaced during a `with` block."""

    etcd: Etcd
    #: Member names in the order in which their pods were replaced.
    order: list[str] = field(default_factory=list)
    #: Highest number of members that were not running at the same time. Readiness is ignored, because a running
    #: member can miss a probe on a slow machine.
    most_down: int = 0
    _known_uids: set[str] = field(default_factory=set)
    #: Resource versions of the MovingLeader events from before the block.
    _old_moves: set[str] = field(default_factory=set)
    _changed: threading.Condition = field(default_factory=threading.Condition)

    def __enter__(self) -> "Restarts":
        self._known_uids |= {pod["metadata"]["uid"] for pod in self.etcd.pods().values()}
        self._old_moves |= self._moves().keys()
        threading.Thread(target=self._watch, daemon=True, name="restarts").start()
        return self

    def __exit__(self, *_: object) -> None:
        newest = {pod["metadata"]["uid"] for pod in self.etcd.pods().values()}
        with self._changed:
            assert self._changed.wait_for(lambda: newest <= self._known_uids, timeout=30), "the watch is behind"
        print(f"restarted {self.order}; at most {self.most_down} down")

    def _watch(self) -> None:
        cluster = self.etcd.cluster.clone()
        labels = f"{self.etcd.labels},app.kubernetes.io/name=etcd"
        for pods in cluster.snapshots("pods", self.etcd.namespace, labels=labels, timeout=600):
            down = MEMBERS - {name for name, pod in pods.items() if is_running(pod)}
            with self._changed:
                self.most_down = max(self.most_down, len(down))
                for name, pod in pods.items():
                    if pod["metadata"]["uid"] not in self._known_uids:
                        self._known_uids.add(pod["metadata"]["uid"])
                        self.order.append(name)
                self._changed.notify_all()

    def _moves(self) -> dict[str, str]:
        """Return the messages of the MovingLeader events, by resource version."""
        events = self.etcd.cluster.list("events", self.etcd.namespace)
        moves = (event for event in events if event["reason"] == "MovingLeader")
        return {event["metadata"]["resourceVersion"]: event["message"] for event in moves}

    def check(self) -> None:
        """Assert that each member restarted once, one at a time, with the leader last after one leadership transfer.

        On a CPU-starved machine, etcd may elect another leader by itself, possibly one that has already restarted.
        """
        assert sorted(self.order) == sorted(MEMBERS), self.order
        assert self.most_down == 1
        moves = [reason for version, reason in self._moves().items() if version not in self._old_moves]
        assert all(f"{self.order[-1]} restarts next" in reason for reason in moves), (self.order, moves)
        assert len(moves) == 1 or self.etcd.cluster.timeout_factor() >= OVERLOADED_TIMEOUT_FACTOR, moves


def is_running(pod: Manifest) -> bool:
    """Whether the pod has a running container and is not terminating."""
    statuses = pod["status"].get("containerStatuses", [])
    return "deletionTimestamp" not in pod["metadata"] and any("running" in status["state"] for status in statuses)


def uids(etcd: Etcd) -> set[str]:
    return {pod["metadata"]["uid"] for pod in etcd.pods().values()}


def images(etcd: Etcd) -> dict[str, str]:
    return {name: pod["spec"]["containers"][0]["image"] for name, pod in etcd.pods().items()}


def quotas(etcd: Etcd) -> set[float]:
    """Return the backend quotas from the members' metrics, in bytes."""
    return {etcd.metrics(name)["etcd_server_quota_backend_bytes"] for name in MEMBERS}
