"""Runs one operator process against several worlds, each with an EtcdCluster in its own namespace."""

from collections.abc import Callable, Mapping
from copy import deepcopy
from dataclasses import replace
from typing import Any

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.cluster.controller.reconciler import EtcdClusterController
from etcd_operator.core.kube.names import Manifest
from model.simulator.operator import Fault
from model.simulator.world import World


class _Forwarder:
    """Forwards every attribute to the object that `target` returns at that moment."""

    def __init__(self, target: Callable[[], object]) -> None:
        self._target = target

    def __getattr__(self, name: str) -> Any:
        return getattr(self._target(), name)


class Fleet:
    """The controller reconciles one cluster at a time, and its clients reach the world of that cluster."""

    def __init__(self, specs: Mapping[str, EtcdClusterSpec]) -> None:
        """Create a cluster in steady state for each namespace."""
        self.worlds = {namespace: World(namespace) for namespace in specs}
        for namespace, world in self.worlds.items():
            world.apply(specs[namespace])
            world.settle()
        now = max(world.now for world in self.worlds.values())
        for world in self.worlds.values():
            world.now = now
        #: The fields of `Settings` for the next operator process.
        self.settings: dict[str, object] = {}
        #: How often the operator listed the EtcdClusters, and the error for these requests.
        self.lists = 0
        self.list_error: KubeError | None = None
        self._current = next(iter(self.worlds.values()))
        self.restart_operator()

    def close(self) -> None:
        for world in self.worlds.values():
            world.close()

    def restart_operator(self) -> None:
        """Start a process with no in-memory state, as after a crash or a leader change."""
        for world in self.worlds.values():
            world.operator.restart()
        context = self._current.operator.context
        clients = {name: self._forward(name) for name in ("kube", "cache", "etcd", "events", "prober", "clock")}
        clients["cache"].list = self._list
        settings = context.settings.model_copy(update=self.settings)
        controller = EtcdClusterController(replace(context, settings=settings, **clients))
        for world in self.worlds.values():
            world.operator.controller = controller

    def reconcile(self, namespace: str, faults: Mapping[int, Fault] | None = None) -> list[str]:
        """Reconcile one cluster, and return the attempted writes. A crash restarts the operator for all clusters."""
        world = self.worlds[namespace]
        self._current = world
        controller = world.operator.controller
        writes = world.reconcile(faults)
        if world.operator.controller is not controller:
            self.restart_operator()
        return writes

    def tick(self, seconds: float = 1.0) -> None:
        for world in self.worlds.values():
            world.tick(seconds)

    def _forward(self, client: str) -> Any:
        return _Forwarder(lambda: getattr(self._current.operator.context, client))

    async def _list(self, resource: Resource, namespace: str | None, **options: Any) -> list[Manifest]:
        if resource.kind != "EtcdCluster":
            return await self._current.operator.kube.cache.list(resource, namespace, **options)
        self.lists += 1
        if self.list_error:
            raise self.list_error
        return [deepcopy(world.cluster) for world in self.worlds.values() if world.cluster]
