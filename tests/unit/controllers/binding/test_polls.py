"""A steady binding relies on the watch of its workload, for as long as that works."""

import pytest

from etcd_operator.clients.kube.resources import BY_KIND
from etcd_operator.controllers.binding import controller
from etcd_operator.runtime.controller import Key
from unit.controllers.binding.fakes import KEY
from unit.controllers.binding.hosted_world import OLD_ETCD, HostedWorld


@pytest.fixture(params=["Deployment", "StatefulSet"])
def world(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> HostedWorld:
    """One binding with the intervals of a thousand."""
    monkeypatch.setattr(controller, "MIN_WATCHED_SECONDS", 2000)
    created = HostedWorld(monkeypatch, request.param)
    created.bind()
    return created


def test_edit_is_undone_on_its_event_long_after_the_last_read(world: HostedWorld) -> None:
    world.run(10, seconds=100, changed=False)
    world.container["args"] = [OLD_ETCD]
    assert list(world._controller.dependents(Key(world.kind, "ns", "api"))) == [KEY]
    world.run(1)
    assert world.is_configured


def test_change_without_an_event_is_found_only_by_the_next_read(world: HostedWorld) -> None:
    world.delete_pod("first")
    world.run(19, seconds=100, changed=False)
    assert world.status["instances"]
    world.run(1, seconds=100, changed=False)
    assert not world.status.get("instances")


async def test_workload_is_read_while_its_watch_fails(world: HostedWorld) -> None:
    world.container["args"] = [OLD_ETCD]
    world._controller._cache.set_watching(BY_KIND[world.kind], None, False)
    await world._controller.reconcile(KEY, changed=False)
    assert world.is_configured
