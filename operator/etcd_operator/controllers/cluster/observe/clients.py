"""Reads the password Secrets and other namespaces that `spec.clients` names, and the copies of client Secrets.

Watches cover the copies, but not namespace labels or Secrets that the operator does not own. Those are polled, also in
steady state, through a cache that all clusters share. Other namespaces are read only for clusters that use them.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from secrets import token_hex

import structlog

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.errors import Forbidden, KubeError, TooLarge
from etcd_operator.clients.kube.resources import NAMESPACES, SECRETS, Resource
from etcd_operator.controllers.cluster.state.clients import accepts_copies, copies_in_spec, has_copies_finalizer
from etcd_operator.controllers.cluster.state.observation import NamespacedName, ObservedClientSecrets
from etcd_operator.controllers.cluster.state.records.cluster import owner_uids
from etcd_operator.core.kube.names import CLIENT_UID, Manifest, Names, client_labels
from etcd_operator.core.kube.views import KubeObject, Secret
from etcd_operator.core.problem import sentences
from etcd_operator.runtime.controller import Context

log = structlog.get_logger(__name__)

#: Cache lifetime for reconciles that change nothing.
CLIENT_CACHE_TTL_SECONDS = 30.0

_NOT_WATCHED_MESSAGE = (
    "It does not watch that namespace. Add it to the chart's watchNamespaces value, or remove it from spec.clients."
)

Key = tuple[str, str]


class ClientObserver:
    """Observes the clients of all clusters."""

    def __init__(self, context: Context) -> None:
        self._kube = context.kube
        self._watch_cache = context.cache
        self._clock = context.clock
        self._watch_namespaces: tuple[str | None, ...] = context.settings.watch_namespaces or (None,)
        #: The time and result of the last read, by kind, namespace and name.
        self._cache: dict[tuple[str, str | None, str], tuple[float, KubeObject | KubeError | None]] = {}

    async def observe(
        self, cluster: EtcdCluster, secrets: Mapping[str, Secret], *, refresh: bool
    ) -> ObservedClientSecrets:
        """Observe the cluster's cross-namespace objects. `secrets` are its own Secrets; `refresh` skips the cache."""
        names = Names(name=cluster.metadata.name, namespace=cluster.metadata.namespace, domain="")
        key = (names.namespace, names.name)
        applied = copies_in_spec(cluster, names)
        observed = ObservedClientSecrets()
        if applied or has_copies_finalizer(cluster):
            copies, list_error = await self.list_copies(*key, cluster.metadata.uid, refresh=refresh)
            observed = replace(observed, copies=copies, list_error=list_error)
        if applied:
            observed = await self._with_namespaces(observed, applied, names, refresh=refresh)
        name_conflicts = await self._find_name_conflicts(cluster, names, secrets, refresh=refresh)
        observed = await self._with_passwords(observed, cluster, refresh=refresh)
        return replace(observed, name_conflicts=name_conflicts)

    async def _with_passwords(
        self, observed: ObservedClientSecrets, cluster: EtcdCluster, *, refresh: bool
    ) -> ObservedClientSecrets:
        references = {client.name: client.password.secret_ref for client in cluster.spec.clients if client.password}
        names = sorted({reference.name for reference in references.values() if reference})
        requests = (self._get_cached(SECRETS, cluster.metadata.namespace, name, refresh=refresh) for name in names)
        sources = dict(zip(names, await asyncio.gather(*requests), strict=True))
        passwords, errors = {}, {}
        for client, reference in references.items():
            if reference is None:
                passwords[client] = token_hex(16).encode()
            elif isinstance(source := sources[reference.name], KubeObject):
                passwords[client] = Secret(source.raw).data.get(reference.key, b"")
            elif source is None:
                errors[client] = f"Secret {reference.name} does not exist. Create it with the key {reference.key}."
            else:
                errors[client] = f"Secret {reference.name} cannot be read: {source.stable_message}"
        return replace(observed, passwords=passwords, password_errors=errors)

    async def list_copies(
        self, namespace: str, name: str, uid: str, *, refresh: bool = True
    ) -> tuple[dict[NamespacedName, KubeObject], str]:
        """Return the cluster's Secret copies, and the error message if a list failed (otherwise "").

        A returned copy may lack its data. Any tenant can put the copies' labels on its own Secrets, so a list request
        asks only for metadata.
        """
        copies: dict[NamespacedName, KubeObject] = {}
        list_error = ""
        for watched_namespace in self._watch_namespaces:
            if watched_namespace == namespace:
                continue  # Copies exist only in other namespaces.
            try:
                secrets = await self._list_copies_in(watched_namespace, (namespace, name), uid, refresh=refresh)
            except (Forbidden, TooLarge) as error:
                list_error = error.message
            else:
                copies |= {(secret.namespace, secret.name): secret for secret in map(Secret, secrets)}
        return copies, list_error

    async def _list_copies_in(
        self, namespace: str | None, cluster: Key, uid: str, *, refresh: bool
    ) -> Sequence[Manifest]:
        def is_own(raw: Manifest) -> bool:
            return KubeObject(raw).annotations.get(CLIENT_UID) == uid

        cached, is_complete = self._watch_cache.find_copies(namespace, cluster, uid)
        if is_complete and not refresh:
            return cached
        labels = client_labels(*cluster)
        try:
            return await self._kube.list(SECRETS, namespace, labels=labels, metadata_only=True, keep=is_own)
        except TooLarge:
            if not self._watch_cache.is_synced(SECRETS, namespace):
                raise
            return cached

    async def _with_namespaces(
        self, observed: ObservedClientSecrets, applied: Iterable[NamespacedName], names: Names, *, refresh: bool
    ) -> ObservedClientSecrets:
        """Add the target namespaces, and the whole Secret for each name of a desired copy."""
        targets = {namespace for namespace, _ in applied}
        watched = sorted(targets if self._watch_namespaces == (None,) else targets.intersection(self._watch_namespaces))
        results = await asyncio.gather(*(self._get_cached(NAMESPACES, None, name, refresh=refresh) for name in watched))
        by_name = dict(zip(watched, results, strict=True))
        unreadable = {name: _describe_error(item) for name, item in by_name.items() if isinstance(item, KubeError)}
        namespaces = {name: item for name, item in by_name.items() if not isinstance(item, KubeError)}
        # RBAC may allow a copy in an unwatched namespace, but the operator would never find it again to delete it.
        unreadable |= dict.fromkeys(targets.difference(watched), _NOT_WATCHED_MESSAGE)
        # Watches cover only labeled copies, so conflicting Secrets must be read by name.
        copies = dict(observed.copies)
        complete = {location for location, live in copies.items() if "data" in live.raw}
        unknown = [
            location
            for location in applied
            if location not in complete and accepts_copies(namespaces.get(location[0]), names.namespace)
        ]
        secrets = await asyncio.gather(*(self._get_cached(SECRETS, *location, refresh=refresh) for location in unknown))
        for location, live in zip(unknown, secrets, strict=True):
            if isinstance(live, KubeError):
                unreadable[location[0]] = _describe_error(live)
            elif live is None:
                copies.pop(location, None)
            else:
                copies[location] = live
        return replace(observed, copies=copies, namespaces=namespaces, read_errors=unreadable)

    async def _find_name_conflicts(
        self, cluster: EtcdCluster, names: Names, secrets: Mapping[str, Secret], *, refresh: bool
    ) -> frozenset[str]:
        """Return the names of client Secrets that are taken by Secrets that this EtcdCluster does not own.

        A Secret for a certificate is created, and therefore checked, only once the default client Secret exists.
        """
        clients = [item for item in cluster.spec.clients if item.password or names.client_access in secrets]
        missing = [name for item in clients if (name := names.client_secret(item.name)) not in secrets]
        requests = (self._get_cached(SECRETS, names.namespace, name, refresh=refresh) for name in missing)
        live = zip(missing, await asyncio.gather(*requests), strict=True)
        existing = [(name, item) for name, item in live if isinstance(item, KubeObject)]
        return frozenset(name for name, item in existing if cluster.metadata.uid not in owner_uids(item))

    async def _get_cached(
        self, resource: Resource, namespace: str | None, name: str, *, refresh: bool
    ) -> KubeObject | KubeError | None:
        """Return the object, None if it does not exist, or the error. A transient error returns the cached result."""
        key = (resource.kind, namespace, name)
        cached_at, previous = self._cache.get(key, (float("-inf"), None))
        now = self._clock.monotonic()
        if not refresh and now - cached_at < CLIENT_CACHE_TTL_SECONDS:
            return previous
        self._cache = {
            cache_key: cached
            for cache_key, cached in self._cache.items()
            if now - cached[0] < 10 * CLIENT_CACHE_TTL_SECONDS
        }
        try:
            result: KubeObject | KubeError | None = KubeObject.optional(await self._kube.get(resource, namespace, name))
        except KubeError as error:
            log.info("client_secret.read_failed", object=resource.path(namespace, name), error=str(error))
            result = previous if key in self._cache and error.retryable else error
        self._cache[key] = (now, result)
        return result


def _describe_error(error: KubeError) -> str:
    if error.retryable:
        return "The API server is unavailable. The operator retries."
    return sentences(error.message, "Grant the operator access there, or remove the namespace from spec.clients.")
