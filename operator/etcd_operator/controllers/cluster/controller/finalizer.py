"""Cleans up a deleted EtcdCluster's client Secrets in other namespaces.

A finalizer blocks the deletion until the Secrets are deleted. If the cleanup keeps failing for a minute, the operator
emits an event and removes the finalizer anyway. A Secret also counts as deleted if it or its namespace does not exist,
or if only another controller's finalizer keeps it.
"""

import asyncio
from contextlib import suppress

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import KubeError, LeadershipLost, NotFound
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.metadata import ensure_finalizer
from etcd_operator.clients.kube.resources import SECRETS
from etcd_operator.controllers.cluster.observe.clients import ClientObserver
from etcd_operator.controllers.cluster.state.observation import NamespacedName
from etcd_operator.core.kube.names import CLIENT_COPIES_FINALIZER, CLIENT_UID, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.clock import Clock

log = structlog.get_logger(__name__)

#: How long a failing cleanup blocks the deletion of an EtcdCluster.
CLEANUP_TIMEOUT_SECONDS = 60.0


class ClusterFinalizer:
    """Deletes an EtcdCluster's Secret copies in other namespaces, then removes its finalizer."""

    def __init__(self, kube: Kube, events: EventRecorder, clients: ClientObserver, clock: Clock) -> None:
        self._kube = kube
        self._clock = clock
        self._events = events
        self._clients = clients
        #: When the cleanup first failed, by EtcdCluster UID.
        self._failing_since: dict[str, float] = {}

    async def finalize(self, raw: Manifest) -> bool:
        """Clean up after a deleted EtcdCluster. Return False if the finalizer remains and the caller must retry."""
        metadata = raw["metadata"]
        if CLIENT_COPIES_FINALIZER not in metadata.get("finalizers", ()):
            return True
        uid = str(metadata["uid"])
        if failures := await self._delete_copies(metadata["namespace"], metadata["name"], uid):
            now = self._clock.monotonic()
            if now - self._failing_since.setdefault(uid, now) < CLEANUP_TIMEOUT_SECONDS:
                return False
            message = f"Some client Secrets could not be deleted. Delete them manually: {'; '.join(failures)}."
            self._events.emit(raw, "Warning", "ClientSecretCleanupFailed", message)
        self._failing_since.pop(uid, None)
        with suppress(NotFound):
            await ensure_finalizer(self._kube, raw, CLIENT_COPIES_FINALIZER, wanted=False)
        return True

    async def _delete_copies(self, namespace: str, name: str, uid: str) -> list[str]:
        """Delete the cluster's Secret copies, and return a description of each failure."""
        copies, list_error = await self._clients.list_copies(namespace, name, uid)
        outcomes = await asyncio.gather(*(self._delete(location, live) for location, live in copies.items()))
        list_failures = [f"Secrets with the annotation {CLIENT_UID}: {uid} ({list_error})"] if list_error else []
        return [*filter(None, outcomes), *list_failures]

    async def _delete(self, location: NamespacedName, live: KubeObject) -> str | None:
        try:
            await self._kube.delete(SECRETS, *location, uid=live.uid)
        except LeadershipLost:
            raise
        except KubeError as error:
            log.warning("client_secret.delete_failed", secret="/".join(location), error=str(error))
            return f"Secret {location[1]} in namespace {location[0]} ({error.message})"
        log.info("client_secret.deleted", secret="/".join(location))
        return None
