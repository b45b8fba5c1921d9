"""Tests for the moves between shards, including orders of events that real processes rarely produce."""

import asyncio
import copy
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from etcd_operator.api.base import API_VERSION
from etcd_operator.clients.kube.cache import Entry, WatchCache
from etcd_operator.clients.kube.errors import Forbidden, Unavailable
from etcd_operator.clients.kube.resources import OWN_KINDS, Resource
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.shards import ShardAssignment
from etcd_operator.runtime.clock import Clock
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Result
from etcd_operator.runtime.settings import Settings
from etcd_operator.runtime.shards import with_shard_gate
from support.fakes.api import Api
from support.fakes.context import make_context

CLUSTER = Key("EtcdCluster", "ns", "c")
BACKUP = Key("EtcdBackup", "ns", "b")
BINDING = Key("ApiServerBinding", "guest", "b")
SHARDS = [{"name": name, "selector": {"matchLabels": {"shard": name}}} for name in ("a", "b")]
TAKEOVER_SECONDS = 2 * Settings().lease_duration_seconds


class World(Api):
    """An API server with one cluster, its backup, a binding in another namespace, and a Lease for each shard."""

    def __init__(self, *, holder: str = "default", label: str = "") -> None:
        super().__init__()
        self.seconds = 0.0
        self.before_patch: Callable[[], None] = lambda: None
        self.after_patch: Callable[[], None] = lambda: None
        self.create_object(CLUSTER, {}, holder)
        self.create_object(BACKUP, {"clusterRef": {"name": "c"}}, holder)
        self.create_object(BINDING, {"clusterRef": {"namespace": "ns", "name": "c"}}, "default")
        self.label(label)
        for shard in ("default", "a", "b"):
            self.renew(shard)

    def create_object(self, key: Key, spec: Manifest, holder: str, uid: str = "first") -> None:
        metadata = {"namespace": key.namespace, "name": key.name, "uid": uid}
        status = {"shard": assignment} if (assignment := ShardAssignment(holder).as_json()) else {}
        self.put({"apiVersion": API_VERSION, "kind": key.kind, "metadata": metadata, "spec": spec, "status": status})

    def label(self, shard: str) -> None:
        self.change("EtcdCluster", "c", {"metadata": {"labels": {"shard": shard}}})

    def renew(self, shard: str, holder: str = "pod", duration: int = 10) -> None:
        spec = {"holderIdentity": holder, "leaseDurationSeconds": duration}
        self.put({"kind": "Lease", "metadata": {"name": Settings().lease_name_of(shard)}, "spec": spec})

    def assignment(self, key: Key = CLUSTER) -> ShardAssignment:
        return ShardAssignment.of(self.objects[key.kind, key.namespace, key.name])

    async def patch(self, resource: Resource, namespace: str, name: str, patch: Manifest, **options: Any) -> Manifest:
        self.before_patch()
        updated = await super().patch(resource, namespace, name, patch)
        self.after_patch()
        return updated


class Recorder(BaseController[Memory]):
    memory_type = Memory

    def __init__(self, context: Context, kind: str, process: "Process") -> None:
        self.kind = kind
        super().__init__(context)
        self._process = process

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        self._process.synced.append(memory.key)
        await self._process.during_sync()
        return Result()


class Process:
    """The leader of one shard. Its cache changes only in `refresh`."""

    def __init__(self, world: World, shard: str, shards: list[Manifest] = SHARDS, **settings: Any) -> None:
        self._world = world
        self.synced: list[Key] = []
        self.exported: dict[Key, Manifest | None] = {}
        self.during_sync: Callable[[], Awaitable[object]] = lambda: asyncio.sleep(0)
        api: Any = world
        self.cache = WatchCache(api)
        context = make_context(
            world,
            cache=self.cache,
            settings=Settings(shard_name=shard, shards=shards, lease_namespace="ns", **settings),
            clock=Clock(monotonic=lambda: world.seconds),
            on_object=self.exported.__setitem__,
        )
        recorders = [Recorder(context, key.kind, self) for key in (CLUSTER, BACKUP, BINDING)]
        self.controllers = {controller.kind: controller for controller in with_shard_gate(context, recorders)}
        self.refresh()

    def refresh(self) -> None:
        for kind in self.controllers:
            resource = OWN_KINDS[kind]
            self.cache.expect(resource, None)
            self.cache.begin_list(resource, None)
            stored = [raw for raw in self._world.objects.values() if raw["kind"] == kind]
            self.cache.add_page(resource, None, [Entry.of(resource, raw) for raw in stored])
            self.cache.set_watching(resource, None, True)

    async def acts_on(self, key: Key = CLUSTER, *, refresh: bool = True, changed: bool = True) -> bool:
        """Reconcile once, and return whether the controller ran."""
        if refresh:
            self.refresh()
        before = self.synced.count(key)
        await self.controllers[key.kind].reconcile(key, changed=changed)
        return self.synced.count(key) > before


async def test_operator_without_shards_sends_no_request_for_them() -> None:
    world = World(label="a")
    process = Process(world, "default", [])
    for key in (CLUSTER, BACKUP, BINDING):
        await process.controllers[key.kind].reconcile(key, changed=True)
    assert process.synced == [CLUSTER, BACKUP, BINDING]
    assert not world.writes
    assert world.reads == len(process.synced), "only the controllers read their objects"


async def test_cluster_and_backup_move_after_the_release() -> None:
    world = World(holder="a", label="a")
    a, b = Process(world, "a"), Process(world, "b")
    for key in (CLUSTER, BACKUP):
        assert await a.acts_on(key)
        assert not await b.acts_on(key)
    world.label("b")
    for key in (CLUSTER, BACKUP):
        assert not await b.acts_on(key)
        assert world.assignment(key) == ShardAssignment("a")
        assert not await a.acts_on(key)
        assert world.assignment(key) == ShardAssignment("a", "Released")
        assert a.exported[key] is None
        await b.acts_on(key)
        assert await b.acts_on(key)
        assert not await a.acts_on(key, changed=False)
    assert [event.partition(":")[0] for event in world.events] == ["ShardReleased", "ShardAcquired"]


async def test_only_a_move_of_the_cluster_wakes_its_dependents() -> None:
    world = World(holder="a", label="a")
    a = Process(world, "a")
    await a.acts_on(BACKUP)
    world.change("EtcdCluster", "c", {"status": {"phase": "Ready"}})
    a.refresh()
    assert not a.controllers["EtcdBackup"].dependents(CLUSTER)
    world.label("b")
    a.refresh()
    assert a.controllers["EtcdBackup"].dependents(CLUSTER) == (BACKUP,)


async def test_cluster_is_not_released_during_a_reconcile_of_its_backup() -> None:
    world = World(holder="a", label="a")
    a = Process(world, "a")

    async def relabel() -> None:
        world.label("b")
        assert not await a.acts_on(CLUSTER)

    a.during_sync = relabel
    assert await a.acts_on(BACKUP)
    assert world.assignment() == ShardAssignment("a")
    assert not await a.acts_on(BACKUP)
    await a.acts_on(CLUSTER)
    assert world.assignment() == ShardAssignment("a", "Released")


@pytest.mark.parametrize("took_effect", [True, False])
async def test_version_before_an_unconfirmed_release_is_not_trusted(took_effect: bool) -> None:
    world = World(holder="a", label="a")
    a = Process(world, "a")
    outdated = copy.deepcopy(world.objects)

    def fail() -> None:
        raise Unavailable(status=0, reason="Timeout", message="timed out")

    setattr(world, "after_patch" if took_effect else "before_patch", fail)
    world.label("b")
    with pytest.raises(Unavailable):
        await a.acts_on()
    world.before_patch = world.after_patch = lambda: None
    current, world.objects = world.objects, outdated
    a.refresh()
    world.objects = current
    assert not await a.acts_on(CLUSTER, refresh=False)
    assert not await a.acts_on(BACKUP, refresh=False)
    world.label("a")
    await a.acts_on()
    assert await a.acts_on()


async def test_shard_that_renews_its_lease_keeps_the_cluster() -> None:
    world = World(holder="a", label="b")
    b = Process(world, "b")
    for _ in range(20):
        await b.acts_on()
        world.seconds += 5
        world.renew("a")
    assert not world.writes


@pytest.mark.parametrize("has_lease", [True, False])
async def test_takeover_waits_for_twice_the_holders_lease_duration(has_lease: bool) -> None:
    world = World(holder="a", label="b")
    world.renew("a", duration=30)
    b = Process(world, "b")
    await b.acts_on()
    if not has_lease:
        del world.objects["Lease", "ns", "external-etcd-operator-a"]
    for world.seconds in (1, 59):
        await b.acts_on()
    assert not world.writes
    world.seconds = 61
    await b.acts_on()
    assert await b.acts_on()


async def test_released_lease_allows_a_takeover_at_once() -> None:
    world = World(holder="a", label="a")
    world.renew("a", holder="")
    unsharded = Process(world, "default", [])
    await unsharded.acts_on()
    assert world.named("EtcdCluster", "c")["status"] == {}


async def test_unreadable_lease_prevents_a_takeover(monkeypatch: pytest.MonkeyPatch) -> None:
    async def forbidden(*_: object) -> None:
        raise Forbidden(status=403, reason="Forbidden", message="no")

    world = World(holder="a", label="b")
    b = Process(world, "b")
    monkeypatch.setattr(world, "get", forbidden)
    for world.seconds in (0, TAKEOVER_SECONDS):
        with pytest.raises(Forbidden):
            await b.acts_on()
    assert not world.writes


async def test_leader_that_starts_just_before_the_revocation_stops_the_takeover() -> None:
    world = World(label="a")
    a, unsharded = Process(world, "a"), Process(world, "default", [])
    await a.acts_on()
    world.seconds = TAKEOVER_SECONDS
    world.before_patch = lambda: world.renew("default", holder="new-pod")
    await a.acts_on()
    assert world.assignment() == ShardAssignment("default", "Revoked")
    assert await unsharded.acts_on(refresh=False)
    assert not await a.acts_on()
    await unsharded.acts_on()
    assert await unsharded.acts_on()
    assert not await a.acts_on()


async def test_recreated_cluster_is_not_polled_by_the_previous_shard() -> None:
    world = World(holder="a", label="a")
    a = Process(world, "a")
    assert await a.acts_on()
    world.create_object(CLUSTER, {}, "default", uid="second")
    assert not await a.acts_on(changed=False)


async def test_backup_of_a_deleted_cluster_moves_to_the_default_shard() -> None:
    world = World(holder="a", label="a")
    default, a = Process(world, "default"), Process(world, "a")
    del world.objects["EtcdCluster", "ns", "c"]
    assert not await a.acts_on(BACKUP)
    await default.acts_on(BACKUP)
    assert await default.acts_on(BACKUP)


async def test_binding_follows_a_cluster_in_another_namespace_only_if_it_is_allowed() -> None:
    world = World(holder="a", label="a")
    default, a = Process(world, "default"), Process(world, "a")
    assert await default.acts_on(BINDING)
    assert not await a.acts_on(BINDING)
    world.change("EtcdCluster", "c", {"spec": {"access": {"bindingNamespaces": ["guest"]}}})
    assert not await default.acts_on(BINDING)
    await a.acts_on(BINDING)
    assert await a.acts_on(BINDING)


async def test_cluster_in_an_unwatched_namespace_counts_as_missing() -> None:
    world = World(holder="a", label="a")
    world.change("EtcdCluster", "c", {"spec": {"access": {"bindingNamespaces": ["guest"]}}})
    assert await Process(world, "default", watch_namespaces=("guest",)).acts_on(BINDING)
