"""Tests for the end-to-end client that checks that a hosted API server delivers each watch event exactly once."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from devtools.hosted import HostedApiServer
from e2e.framework.hosted_workload import Workload

pytestmark = pytest.mark.merge

#: The API server's response to a resource version from before it started.
EXPIRED = {"type": "ERROR", "object": {"code": 410}}


def created(name: str, version: int) -> dict[str, Any]:
    return {"type": "ADDED", "object": {"metadata": {"name": name, "resourceVersion": str(version)}}}


class Server:
    """A fake API server that serves the given watch streams in order and lists all objects."""

    def __init__(self, *watches: list[dict[str, Any]], objects: dict[str, int]) -> None:
        self._watches, self._objects = iter(watches), objects
        self.cluster = SimpleNamespace(timeout_factor=lambda: 0.03)  # two seconds
        self.asked_from: list[str] = []

    def pods(self) -> dict[str, str]:
        return {"p": "192.0.2.1"}

    def names(self) -> set[str]:
        return set(self._objects)

    @contextmanager
    def stream(self, address: str, path: str, query: dict[str, str]) -> Iterator[Iterator[bytes]]:
        self.asked_from.append(query["resourceVersion"])
        yield iter([json.dumps(event).encode() for event in next(self._watches, [])])

    def request(self, address: str, method: str, path: str) -> Any:
        items = [created(*item)["object"] for item in self._objects.items()]
        found = {"items": items, "metadata": {"resourceVersion": str(max(self._objects.values()))}}
        return SimpleNamespace(raise_for_status=lambda: None, json=lambda: found)


def use(server: Server) -> Workload:
    """Run the client's watch to completion, with all writes already finished."""
    workload = Workload(
        hosted=cast(HostedApiServer, server), since=10, version="10", created=server.names() - {"before"}
    )
    workload._written.set()
    workload.watch()
    return workload


OBJECTS = {"before": 9} | {f"n{number}": number for number in range(11, 40)}
ALL = [created(name, version) for name, version in OBJECTS.items() if version > 10]


def test_watch_resumes_from_last_version() -> None:
    server = Server(ALL[:5], ALL[5:], objects=OBJECTS)
    use(server).check()
    assert server.asked_from == ["10", "15"]


def test_expired_watch_relists_without_duplicates() -> None:
    workload = use(Server(ALL[:5], [EXPIRED], objects=OBJECTS))
    workload.check()
    assert workload.relists == 1


@pytest.mark.parametrize(
    "watches",
    [
        pytest.param([[*ALL[:5], *ALL[6:]]], id="missing event"),
        pytest.param([[*ALL[:5], *ALL[6:9]], [EXPIRED]], id="skipped event found by a relist"),
        pytest.param([[*ALL[:5], *ALL[4:]]], id="duplicate event"),
    ],
)
def test_missing_or_duplicate_event_is_detected(watches: list[list[dict[str, Any]]]) -> None:
    workload = use(Server(*watches, objects=OBJECTS))
    with pytest.raises(AssertionError):
        workload.check()
