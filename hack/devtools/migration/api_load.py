"""A writer and an open watch on a Kubernetes cluster whose API servers restart or reject writes."""

import itertools
import json
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Self

import requests

from devtools import kube

NAMESPACE = "default"
CONFIG_MAPS = kube.path_of("configmaps", NAMESPACE)
#: The pause between two writes, which is the resolution of the write gap.
WRITE_INTERVAL_SECONDS = 0.1
WRITE_TIMEOUT_SECONDS = 5.0
#: Time limit for writes to resume, or for the watch to catch up.
RECOVERY_TIMEOUT_SECONDS = 180.0
#: This many acknowledged writes show that the cluster works.
SAMPLE_WRITES = 20


@dataclass(kw_only=True, slots=True)
class ApiLoad:
    """A context manager that creates ConfigMaps and watches them. It waits for writes before and after the block.

    The watch behaves like an informer. It has no timeout, resumes at the last resource version, and lists the
    objects again only if that version has expired.
    """

    cluster: kube.Cluster
    #: The resource version of each acknowledged ConfigMap by name, in the order of the writes.
    acknowledged: dict[str, int] = field(default_factory=dict)
    #: The longest time in seconds between two acknowledged writes.
    longest_gap: float = 0.0
    last_error: str = ""
    #: How often the watch delivered each name. A name that a list delivered first counts once.
    deliveries: Counter[str] = field(default_factory=Counter)
    #: The names that the watch skipped although it delivered later events.
    skipped: list[str] = field(default_factory=list)
    #: Selects the ConfigMaps of this load.
    _label: str = field(default_factory=lambda: f"load-{secrets.token_hex(4)}")
    _version: int = 0
    _stop_writer: threading.Event = field(default_factory=threading.Event)
    _stop_watch: threading.Event = field(default_factory=threading.Event)
    _writer: threading.Thread = field(init=False)

    def __enter__(self) -> Self:
        self._relist(self.cluster)
        threading.Thread(target=self._watch, daemon=True, name="API watch").start()
        self._writer = threading.Thread(target=self._write, daemon=True, name="API writer")
        self._writer.start()
        self.wait_for_writes()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        try:
            if error_type is None:
                self.wait_for_writes()
                self._stop_writer.set()
                self._writer.join()
                self._wait(lambda: self.acknowledged.keys() <= set(self.deliveries), "the watch to deliver all writes")
        finally:
            self._stop_writer.set()
            self._stop_watch.set()

    def wait_for_writes(self) -> None:
        """Wait for `SAMPLE_WRITES` more acknowledged writes. Raises kube.Timeout."""
        expected = len(self.acknowledged) + SAMPLE_WRITES
        self._wait(lambda: len(self.acknowledged) >= expected, "writes to succeed")

    def find_lost(self) -> set[str]:
        """Return the acknowledged ConfigMaps that are missing or have another resource version."""
        stored = _versions(self.cluster.list("configmaps", NAMESPACE, labels=self._label))
        return {name for name, version in self.acknowledged.items() if stored.get(name) != version}

    def check(self) -> None:
        """Assert that no write is lost, that resource versions only grew, and that the watch saw each write once."""
        assert not (lost := self.find_lost()), f"Acknowledged writes were lost: {sorted(lost)}"
        versions = list(self.acknowledged.values())
        assert versions == sorted(set(versions)), "The resource version did not grow with each write."
        assert not self.skipped, f"The watch skipped {self.skipped}."
        repeated = [name for name, count in self.deliveries.items() if count > 1]
        assert not repeated, f"The watch repeated {repeated}."

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + RECOVERY_TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise kube.Timeout(f"Timed out waiting for {what}. The last failed write: {self.last_error}")
            time.sleep(WRITE_INTERVAL_SECONDS)

    def _write(self) -> None:
        cluster = self.cluster.clone()
        last_write_at: float | None = None
        for number in itertools.count():
            if self._stop_writer.wait(WRITE_INTERVAL_SECONDS):
                return
            name = f"{self._label}-{number:05}"
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {self._label: ""}}}
            try:
                response = cluster.request("POST", CONFIG_MAPS, json=body, timeout=WRITE_TIMEOUT_SECONDS)
            except requests.RequestException as error:
                self.last_error = str(error)
                continue
            if not response.ok:
                self.last_error = response.text
                continue
            now = time.monotonic()
            self.longest_gap = max(self.longest_gap, now - (last_write_at or now))
            last_write_at = now
            self.acknowledged[name] = _version(response.json())

    def _watch(self) -> None:
        cluster = self.cluster.clone()
        while not self._stop_watch.wait(WRITE_INTERVAL_SECONDS):
            with suppress(requests.RequestException):
                self._follow(cluster)

    def _follow(self, cluster: kube.Cluster) -> None:
        """Receive events until the API server ends the watch. Raises requests.RequestException."""
        query = {"watch": "true", "labelSelector": self._label, "resourceVersion": str(self._version)}
        timeout = (WRITE_TIMEOUT_SECONDS, None)
        with cluster.request("GET", CONFIG_MAPS, params=query, stream=True, timeout=timeout) as response:
            response.raise_for_status()
            for line in response.iter_lines():
                event = json.loads(line)
                if event["type"] == "ERROR":
                    if event["object"]["code"] == requests.codes.gone:
                        self._relist(cluster)
                    return
                self._version = _version(event["object"])
                self.deliveries[event["object"]["metadata"]["name"]] += 1

    def _relist(self, cluster: kube.Cluster) -> None:
        response = cluster.request("GET", CONFIG_MAPS, params={"labelSelector": self._label})
        response.raise_for_status()
        listing = response.json()
        for name, version in _versions(listing["items"]).items():
            if name not in self.deliveries:
                self.deliveries[name] = 1
                if version <= self._version:
                    self.skipped.append(name)
        self._version = _version(listing)


def _version(manifest: kube.Manifest) -> int:
    return int(manifest["metadata"]["resourceVersion"])


def _versions(items: list[kube.Manifest]) -> dict[str, int]:
    return {item["metadata"]["name"]: _version(item) for item in items}
