"""A workload that runs against a hosted API server while its etcd or its etcd client configuration changes.

It consists of a writer, a watcher and a leader election monitor. After a failed request, each picks a pod again,
like a client behind a Service.
"""

import json
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime

import requests

from devtools.hosted import HostedApiServer
from e2e.framework.cluster import Manifest
from e2e.framework.elections import LEASES, Elections

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
#: A write that is forwarded to a killed leader is lost, and etcd reports that only after 7 seconds. The writer does not
#: wait for that error, so that the gap shows how long etcd accepted no new writes.
WRITE_TIMEOUT_SECONDS = 1.0
#: Without a pause, the writer saturates two cores and slows the operation under test.
WRITE_INTERVAL_SECONDS = 0.1
#: Longest allowed interval between writes. It covers two etcd election timeouts, one lost write, and one more second.
MAX_WRITE_GAP_SECONDS = 3.0 + WRITE_TIMEOUT_SECONDS
#: Time for the watch to catch up after the last write. It covers the startup of an API server.
WATCH_CATCH_UP_SECONDS = 60.0


class _ExpiredError(Exception):
    """The watch's resource version is too old (HTTP 410)."""


@dataclass(kw_only=True, slots=True)
class Workload:
    """The workload's clients and their results."""

    hosted: HostedApiServer
    #: The watch has delivered all events between the resource versions `since` and `version`.
    since: int
    version: str
    created: set[str] = field(default_factory=set)
    #: Number of times that each ConfigMap's creation was delivered.
    deliveries: Counter[str] = field(default_factory=Counter)
    #: ConfigMaps that the watch skipped although it delivered later events.
    missed: list[str] = field(default_factory=list)
    #: Number of relists caused by an expired resource version.
    relists: int = 0
    #: Time and error of each failed write.
    refused: list[str] = field(default_factory=list)
    #: Longest interval between two acknowledged writes, in seconds.
    longest_gap: float = 0.0
    elections: Elections = field(default_factory=Elections)
    #: Highest timeout factor of the cluster at the time of a slow write.
    timeout_factor: float = 1.0
    #: Exceptions that terminated a client.
    client_errors: list[str] = field(default_factory=list)
    _stop: threading.Event = field(default_factory=threading.Event)
    _written: threading.Event = field(default_factory=threading.Event)

    def check(self) -> None:
        """Assert that no acknowledged write is lost, and that the watch delivered every object exactly once."""
        assert not self.client_errors
        assert len(self.created) > 20
        assert self.created <= self.hosted.names()
        assert {name for name, times in self.deliveries.items() if times != 1} == set()
        assert self.created <= set(self.deliveries)
        assert not self.missed

    def check_gap(self) -> None:
        """Assert that writes never stalled. Use this only if no API server restarted, because restarts delay writes."""
        assert self.longest_gap < MAX_WRITE_GAP_SECONDS * self.timeout_factor, self.refused

    def write(self) -> None:
        """Create ConfigMaps, one after the other."""
        number, last = 0, time.monotonic()
        while not self._stop.wait(WRITE_INTERVAL_SECONDS):
            number += 1
            name = f"use-{secrets.token_hex(4)}-{number:05}"
            try:
                self.hosted.put(name, timeout=WRITE_TIMEOUT_SECONDS)
            except (requests.RequestException, IndexError) as error:
                self.refused.append(f"{datetime.now():%H:%M:%S} {error!r}")
                continue
            self.created.add(name)
            now = time.monotonic()
            if now - last > MAX_WRITE_GAP_SECONDS / 2:
                self.timeout_factor = max(self.timeout_factor, self.hosted.cluster.timeout_factor())
            self.longest_gap, last = max(self.longest_gap, now - last), now
        self.longest_gap = max(self.longest_gap, time.monotonic() - last)  # Include failures that lasted to the end.
        self._written.set()

    def watch(self) -> None:
        """Watch ConfigMaps from `version`, reconnecting until all writes are delivered or the timeout expires.

        An API server cannot serve versions from before it started or lost its own watch. In that case, relist like
        an informer, and count the newly listed objects as delivered.
        """
        deadline: float | None = None
        while not self._has_all():
            if self._written.is_set():
                deadline = deadline or time.monotonic() + WATCH_CATCH_UP_SECONDS * self.hosted.cluster.timeout_factor()
                if time.monotonic() > deadline:
                    return
            with suppress(requests.RequestException, IndexError):
                try:
                    self._follow()
                except _ExpiredError:
                    self._relist()
            time.sleep(0.05)

    def _has_all(self) -> bool:
        """Whether the writer has finished and all its writes were delivered."""
        return self._written.is_set() and self.created <= set(self.deliveries)

    def _address(self) -> str:
        """Return the IP of a random ready pod. Raises IndexError if there is none."""
        return secrets.choice(sorted(self.hosted.pods().values()))

    def _follow(self) -> None:
        query = {"watch": "1", "resourceVersion": self.version, "allowWatchBookmarks": "true", "timeoutSeconds": "20"}
        with self.hosted.stream(self._address(), CONFIG_MAPS, query) as lines:
            for line in lines:
                event = json.loads(line)
                if event["type"] == "ERROR":
                    if event["object"]["code"] == requests.codes.gone:
                        raise _ExpiredError
                    return
                self.version = event["object"]["metadata"]["resourceVersion"]
                if event["type"] == "ADDED":
                    self.deliveries[event["object"]["metadata"]["name"]] += 1
                if self._has_all():
                    return

    def _relist(self) -> None:
        response = self.hosted.request(self._address(), "GET", CONFIG_MAPS)
        response.raise_for_status()
        body = response.json()
        undelivered = {
            item["metadata"]["name"]: int(item["metadata"]["resourceVersion"])
            for item in body["items"]
            if item["metadata"]["name"] not in self.deliveries
        }
        self.missed += [name for name, version in undelivered.items() if self.since < version <= int(self.version)]
        self.deliveries.update(undelivered.keys())
        self.version = body["metadata"]["resourceVersion"]
        self.relists += 1

    def watch_leases(self) -> None:
        """Monitor the controllers' leader elections."""
        self.elections.watch(self._leases, self.hosted.cluster.timeout_factor, self._stop)

    def _leases(self) -> list[Manifest]:
        items: list[Manifest] = self.hosted.request(self._address(), "GET", LEASES).json()["items"]
        return items

    def run(self, work: Callable[[], None]) -> None:
        """Run one client, and record any exception for `check`."""
        try:
            work()
        except Exception as error:
            self.client_errors.append(f"{work.__name__}: {error!r}")
            self._written.set()
            raise

    def stop(self) -> None:
        """Signal all clients to stop."""
        self._stop.set()


@contextmanager
def run_workload(hosted: HostedApiServer) -> Iterator[Workload]:
    """Run the workload for the duration of the `with` block."""
    server = HostedApiServer(cluster=hosted.cluster.clone(), namespace=hosted.namespace, token=hosted.token)
    first = server.request(next(iter(server.pods().values())), "GET", CONFIG_MAPS).json()
    version = first["metadata"]["resourceVersion"]
    workload = Workload(hosted=server, since=int(version), version=version)
    threads = [
        threading.Thread(target=workload.run, args=(work,), daemon=True, name="hosted API server's client")
        for work in (workload.write, workload.watch, workload.watch_leases)
    ]
    for thread in threads:
        thread.start()
    try:
        yield workload
    finally:
        workload.stop()
        for thread in threads:
            thread.join()
        print(
            f"{len(workload.created)} objects, {len(workload.created - set(workload.deliveries))} "
            f"not delivered by the watch, which relisted "
            f"{workload.relists} times; {len(workload.refused)} requests refused, "
            f"longest gap {workload.longest_gap:.2f} s; "
            f"Leases renewed at least every {workload.elections.gaps} s; "
            f"timeout factor {workload.timeout_factor:.1f}",
            *workload.refused,
            sep="\n",
        )
