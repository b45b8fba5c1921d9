"""Clients of a hosted API server while its etcd, or its wiring, changes: one that writes, one that watches, and the
leader elections of its controllers.

They go on to another of its pods when one refuses them, as clients behind a Service do.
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

from e2e.framework.cluster import Manifest
from e2e.framework.elections import LEASES, Elections
from e2e.framework.hosted import Hosted

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
#: Seconds between two writes in which a lead may pass: two election timeouts of etcd, and one second.
GAP = 3.0
#: Seconds for the watch to tell the rest once nobody writes any more: as long as an API server may take to start.
TOLD_WITHIN = 60.0


class _ExpiredError(Exception):
    """The API server cannot tell what happened since that version."""


@dataclass(kw_only=True, slots=True)
class Use:
    """What the clients saw."""

    hosted: Hosted
    #: Of the ConfigMaps, from which on and up to which the watch has told everything.
    since: int
    version: str
    created: set[str] = field(default_factory=set)
    #: How often a watch told of each ConfigMap's creation.
    told: Counter[str] = field(default_factory=Counter)
    #: What it should have told before it told of later ones.
    missed: list[str] = field(default_factory=list)
    #: How often no API server knew the version any more from which the watch was to go on.
    listed_anew: int = 0
    #: When a write was refused, and why.
    refused: list[str] = field(default_factory=list)
    #: Seconds between two writes that were acknowledged, the longest.
    longest_gap: float = 0.0
    elections: Elections = field(default_factory=Elections)
    #: The cluster's patience when a write took long, the most.
    patience: float = 1.0
    #: What ended one of these clients before its time.
    broken: list[str] = field(default_factory=list)
    _stop: threading.Event = field(default_factory=threading.Event)
    _written: threading.Event = field(default_factory=threading.Event)

    def check(self) -> None:
        """Nothing that was acknowledged is lost, and the watch told of every object once."""
        assert not self.broken
        assert len(self.created) > 20
        assert self.created <= self.hosted.names()
        assert {name for name, times in self.told.items() if times != 1} == set()
        assert self.created <= set(self.told)
        assert not self.missed

    def check_gap(self) -> None:
        """Writes went on all the while; only where no API server restarted, as clients wait for the next one then."""
        assert self.longest_gap < GAP * self.patience, self.refused

    def write(self) -> None:
        """Create ConfigMaps, one after the other."""
        number, last = 0, time.monotonic()
        while not self._stop.is_set():
            number += 1
            name = f"use-{secrets.token_hex(4)}-{number:05}"
            try:
                self.hosted.put(name)
            except (requests.RequestException, IndexError) as error:
                self.refused.append(f"{datetime.now():%H:%M:%S} {error!r}")
                continue
            self.created.add(name)
            now = time.monotonic()
            if now - last > GAP / 2:
                self.patience = max(self.patience, self.hosted.cluster.patience())
            self.longest_gap, last = max(self.longest_gap, now - last), now
        self.longest_gap = max(self.longest_gap, time.monotonic() - last)  # whoever was refused to the end counts
        self._written.set()

    def watch(self) -> None:
        """Follow all ConfigMaps from `version` on, and go on where that ended, until all is told or it takes too long.

        An API server knows no version from before it started, or lost its own watch: then all are listed anew, as every
        informer does, and what the watch had not told is told by that.
        """
        until: float | None = None
        while not self._has_all():
            if self._written.is_set():
                until = until or time.monotonic() + TOLD_WITHIN * self.hosted.cluster.patience()
                if time.monotonic() > until:
                    return
            with suppress(requests.RequestException, IndexError):
                try:
                    self._follow()
                except _ExpiredError:
                    self._list_anew()
            time.sleep(0.05)

    def _has_all(self) -> bool:
        """Whether everything is written, and told."""
        return self._written.is_set() and self.created <= set(self.told)

    def _address(self) -> str:
        """Of any pod that is ready; raises IndexError where none is."""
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
                    self.told[event["object"]["metadata"]["name"]] += 1
                if self._has_all():
                    return

    def _list_anew(self) -> None:
        answer = self.hosted.request(self._address(), "GET", CONFIG_MAPS)
        answer.raise_for_status()
        found = answer.json()
        untold = {
            item["metadata"]["name"]: int(item["metadata"]["resourceVersion"])
            for item in found["items"]
            if item["metadata"]["name"] not in self.told
        }
        self.missed += [name for name, version in untold.items() if self.since < version <= int(self.version)]
        self.told.update(untold.keys())
        self.version = found["metadata"]["resourceVersion"]
        self.listed_anew += 1

    def watch_leases(self) -> None:
        """Follow the leader elections of its controllers."""
        self.elections.watch(self._leases, self.hosted.cluster.patience, self._stop)

    def _leases(self) -> list[Manifest]:
        items: list[Manifest] = self.hosted.request(self._address(), "GET", LEASES).json()["items"]
        return items

    def run(self, work: Callable[[], None]) -> None:
        """One of these clients, whose end by an error is told by `check`."""
        try:
            work()
        except Exception as error:
            self.broken.append(f"{work.__name__}: {error!r}")
            self._written.set()
            raise

    def stop(self) -> None:
        """Let all of them end."""
        self._stop.set()


@contextmanager
def using(hosted: Hosted) -> Iterator[Use]:
    """Use it until the end of the `with`."""
    own = Hosted(cluster=hosted.cluster.apart(), namespace=hosted.namespace, token=hosted.token)
    first = own.request(next(iter(own.pods().values())), "GET", CONFIG_MAPS).json()
    version = first["metadata"]["resourceVersion"]
    use = Use(hosted=own, since=int(version), version=version)
    threads = [
        threading.Thread(target=use.run, args=(work,), daemon=True, name="hosted API server's client")
        for work in (use.write, use.watch, use.watch_leases)
    ]
    for thread in threads:
        thread.start()
    try:
        yield use
    finally:
        use.stop()
        for thread in threads:
            thread.join()
        print(
            f"{len(use.created)} objects, {len(use.created - set(use.told))} not told by the watch, which began anew "
            f"{use.listed_anew} times; {len(use.refused)} requests refused, longest gap {use.longest_gap:.2f} s; "
            f"Leases renewed at least every {use.elections.gaps} s; patience {use.patience:.1f}",
            *use.refused,
            sep="\n",
        )
