"""The client of a hosted API server by which end-to-end tests judge that a watch tells everything exactly once."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from e2e.framework.hosted import Hosted
from e2e.framework.hosted_workload import Use

#: What an API server says of a version from before its start.
EXPIRED = {"type": "ERROR", "object": {"code": 410}}


def created(name: str, version: int) -> dict[str, Any]:
    return {"type": "ADDED", "object": {"metadata": {"name": name, "resourceVersion": str(version)}}}


class Server:
    """Answers each watch with the next of those that are given, and a list with all objects."""

    def __init__(self, *watches: list[dict[str, Any]], objects: dict[str, int]) -> None:
        self._watches, self._objects = iter(watches), objects
        self.cluster = SimpleNamespace(patience=lambda: 0.03)  # two seconds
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
        items = [created(*each)["object"] for each in self._objects.items()]
        found = {"items": items, "metadata": {"resourceVersion": str(max(self._objects.values()))}}
        return SimpleNamespace(raise_for_status=lambda: None, json=lambda: found)


def use(server: Server) -> Use:
    """As it is once nobody writes any more."""
    made = Use(hosted=cast(Hosted, server), since=10, version="10", created=server.names() - {"before"})
    made._written.set()
    made.watch()
    return made


OBJECTS = {"before": 9} | {f"n{number}": number for number in range(11, 40)}
ALL = [created(name, version) for name, version in OBJECTS.items() if version > 10]


def test_a_watch_that_ends_goes_on_where_it_ended() -> None:
    server = Server(ALL[:5], ALL[5:], objects=OBJECTS)
    use(server).check()
    assert server.asked_from == ["10", "15"]


def test_after_an_api_server_forgot_the_version_all_is_listed_and_nothing_told_twice() -> None:
    seen = use(Server(ALL[:5], [EXPIRED], objects=OBJECTS))
    seen.check()
    assert seen.listed_anew == 1


@pytest.mark.parametrize(
    "watches",
    [
        pytest.param([[*ALL[:5], *ALL[6:]]], id="one is never told"),
        pytest.param([[*ALL[:5], *ALL[6:9]], [EXPIRED]], id="one is told by a list alone, and later ones before it"),
        pytest.param([[*ALL[:5], *ALL[4:]]], id="one is told twice"),
    ],
)
def test_a_watch_that_is_not_whole_is_found(watches: list[list[dict[str, Any]]]) -> None:
    seen = use(Server(*watches, objects=OBJECTS))
    with pytest.raises(AssertionError):
        seen.check()
