"""The operator's Kopf handlers.

Kopf watches the operator's custom resources and the objects that they own or configure. An event updates the watch
cache and adds keys to the work queue, from which the controllers reconcile. There are no change handlers or timers, so
Kopf writes nothing: no finalizers, progress annotations or Events. See "Reconciliation" in docs/design.md.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, cast

import kopf

from etcd_operator.clients.kube.cache_store import is_watched
from etcd_operator.clients.kube.connection import CredentialsError
from etcd_operator.clients.kube.resources import CLUSTER_KINDS, DEPLOYMENTS, JOBS, STATEFULSETS, Resource
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, MANAGER, Manifest
from etcd_operator.runtime.watches.feed import Feed

#: Events for these resources are mapped to a custom resource through the object's labels and annotations.
OWNED_RESOURCES = (*CLUSTER_KINDS.values(), JOBS)
#: An ApiServerBinding can configure any object of these kinds, so their watches have no label selector. The objects
#: without the operator's label are not cached.
WORKLOAD_RESOURCES = (DEPLOYMENTS, STATEFULSETS)

#: Interval between attempts to load credentials.
LOGIN_INTERVAL_SECONDS = 2.0


def register_handlers(
    resources: Sequence[Resource],
    feed: Feed,
    open_session: Callable[[], Awaitable[kopf.AiohttpSession]],
    field_selector: str = "",
) -> kopf.OperatorRegistry:
    """Return a new registry with the handlers for one run of Kopf. `field_selector` applies to all resources."""
    registry = kopf.OperatorRegistry()

    @kopf.on.startup(registry=registry)
    async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
        settings.posting.enabled = False
        settings.scanning.disabled = True
        settings.watching.connect_timeout = 5
        settings.networking.connect_timeout = 5
        settings.networking.request_timeout = 60
        settings.queueing.idle_timeout = 0.1  # An idle worker keeps its object in memory.
        settings.queueing.exit_timeout = 0.5
        for resource in resources:
            selector = (resource.group, resource.version, resource.plural)
            if resource in OWNED_RESOURCES and resource not in WORKLOAD_RESOURCES:
                settings.watching.label_selectors[selector] = f"{MANAGED_BY_LABEL}={MANAGER}"
            if field_selector:
                settings.watching.field_selectors[selector] = field_selector

    @kopf.on.login(registry=registry, id="login")
    async def login(**_: Any) -> kopf.AiohttpSession:
        try:
            return await open_session()
        except CredentialsError as error:
            raise kopf.TemporaryError(str(error), delay=LOGIN_INTERVAL_SECONDS) from error

    for resource in resources:
        _register_event_handler(registry, resource, feed)
    return registry


def _register_event_handler(registry: kopf.OperatorRegistry, watched: Resource, feed: Feed) -> None:
    @kopf.on.event(watched.group, watched.version, watched.plural, registry=registry, id=watched.plural)
    async def on_event(event: kopf.RawEvent, **_: Any) -> None:
        raw = cast(Manifest, event["object"])
        if event["type"] == "DELETED" or not is_watched(watched, raw):
            feed.delete(watched, raw)
        else:
            feed.put(watched, raw)
