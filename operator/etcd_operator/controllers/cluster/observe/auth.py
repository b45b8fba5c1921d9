"""Reads etcd's users and roles for the clusters that have permissions to enforce, or that other namespaces may use.

etcd sends every such read through Raft. Each observation therefore asks only for the auth revision, and reads the
users and roles again only if that revision has changed.
"""

from collections.abc import Mapping
from functools import partial

import structlog

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.etcd.auth import read_auth_store, read_each
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.controllers.cluster.state.access_control import MAX_BINDING_USERS
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.prefix_owners import unrecorded_prefixes
from etcd_operator.controllers.cluster.state.records.cluster import find_bootstrap_proof, find_cluster_record
from etcd_operator.core.apiserver.identity import is_binding_user
from etcd_operator.core.etcd.auth import AuthStore
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id

log = structlog.get_logger(__name__)


def tracks_bindings(cluster: EtcdCluster) -> bool:
    """Whether the cluster's bindings need etcd users, or their prefixes need owners."""
    spec = cluster.spec
    return spec.access_control.enabled or bool(spec.access.binding_namespaces or cluster.status.key_prefixes)


def needs_auth_store(observed: Observation) -> bool:
    """Whether the operator manages any roles or may do so later, or access control is not completely disabled yet."""
    if tracks_bindings(observed.cluster) or any(client.permissions for client in observed.cluster.spec.clients):
        return True
    record = find_cluster_record(observed)
    return record is not None and record.access is not None


class AuthObserver:
    """Reads the users and roles of all clusters."""

    def __init__(self, etcd: EtcdClient) -> None:
        self._etcd = etcd
        #: By cluster, the client names that the last read looked for, and its result.
        self._stores: dict[tuple[str, str], tuple[frozenset[str], AuthStore]] = {}

    async def read(self, observed: Observation, endpoints: Mapping[str, Endpoint]) -> AuthStore | None:
        """Return the users and roles, or None if no member of the cluster has a quorum. Raises `EtcdError`."""
        endpoint = _endpoint_with_quorum(observed, endpoints)
        if endpoint is None:
            return None
        status = await self._etcd.auth_status(endpoint)
        if hex_id(status.cluster_id) != find_bootstrap_proof(observed).cluster_id:
            return None
        key, clients = (observed.names.namespace, observed.names.name), _client_names(observed)
        known_clients, store = self._stores.get(key, (None, None))
        if store is None or store.status != status or known_clients != clients:
            store = await read_auth_store(
                self._etcd, endpoint, status, lambda user: user in clients or is_binding_user(user)
            )
            self._stores[key] = (clients, store)
        return store

    async def count_keys(self, observed: Observation, endpoints: Mapping[str, Endpoint]) -> dict[str, int]:
        """Return `Observation.key_counts`. An error delays only the bindings that request these prefixes."""
        endpoint = _endpoint_with_quorum(observed, endpoints)
        if endpoint is None or observed.auth is None or not observed.cluster.spec.access_control.enabled:
            return {}
        prefixes = unrecorded_prefixes(observed)[:MAX_BINDING_USERS]
        try:
            counts = await read_each(partial(self._etcd.count, endpoint), prefixes)
        except EtcdError as error:
            log.info("cluster.key_count_failed", error=error.message)
            return {}
        return {prefix: count for prefix, (count, _) in counts.items()}

    def forget(self, namespace: str, name: str) -> None:
        self._stores.pop((namespace, name), None)


def _endpoint_with_quorum(observed: Observation, endpoints: Mapping[str, Endpoint]) -> Endpoint | None:
    cluster_id = find_bootstrap_proof(observed).cluster_id
    members = [
        name
        for name, answer in observed.answers.items()
        if answer.linearizable and answer.status and hex_id(answer.status.cluster_id) == cluster_id
        if name in endpoints
    ]
    if not members:
        return None
    return endpoints[min(members, key=lambda name: (observed.objects.pods[name].is_terminating, name))]


def _client_names(observed: Observation) -> frozenset[str]:
    record = find_cluster_record(observed)
    recorded = record.access.clients if record and record.access else ()
    return frozenset((*recorded, *(client.name for client in observed.cluster.spec.clients)))
