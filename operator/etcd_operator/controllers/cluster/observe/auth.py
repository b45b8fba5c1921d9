"""Reads etcd's users and roles for the clusters that use access control.

etcd sends every such read through Raft. Each observation therefore asks only for the auth revision, and reads the
users and roles again only if that revision has changed.
"""

from collections.abc import Mapping

from etcd_operator.clients.etcd.auth import read_auth_store
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import find_bootstrap_proof, find_cluster_record
from etcd_operator.core.apiserver.identity import is_binding_user
from etcd_operator.core.etcd.auth import AuthStore
from etcd_operator.core.etcd.model import Endpoint, hex_id


def uses_access_control(observed: Observation) -> bool:
    """Whether access control is enabled, or is not completely disabled yet."""
    record = find_cluster_record(observed)
    return observed.cluster.spec.access_control.enabled or (record is not None and record.access is not None)


class AuthObserver:
    """Reads the users and roles of all clusters."""

    def __init__(self, etcd: EtcdClient) -> None:
        self._etcd = etcd
        #: By cluster, the client names that the last read looked for, and its result.
        self._stores: dict[tuple[str, str], tuple[frozenset[str], AuthStore]] = {}

    async def read(self, observed: Observation, endpoints: Mapping[str, Endpoint]) -> AuthStore | None:
        """Return the users and roles, or None if no member of the cluster has a quorum. Raises `EtcdError`."""
        cluster_id = find_bootstrap_proof(observed).cluster_id
        members = [
            name
            for name, answer in observed.answers.items()
            if answer.linearizable and answer.status and hex_id(answer.status.cluster_id) == cluster_id
            if name in endpoints
        ]
        if not members:
            return None
        endpoint = endpoints[min(members, key=lambda name: (observed.objects.pods[name].is_terminating, name))]
        status = await self._etcd.auth_status(endpoint)
        if hex_id(status.cluster_id) != cluster_id:
            return None
        key, clients = (observed.names.namespace, observed.names.name), _client_names(observed)
        known_clients, store = self._stores.get(key, (None, None))
        if store is None or store.status != status or known_clients != clients:
            store = await read_auth_store(
                self._etcd, endpoint, status, lambda user: user in clients or is_binding_user(user)
            )
            self._stores[key] = (clients, store)
        return store

    def forget(self, namespace: str, name: str) -> None:
        self._stores.pop((namespace, name), None)


def _client_names(observed: Observation) -> frozenset[str]:
    record = find_cluster_record(observed)
    recorded = record.access.clients if record and record.access else ()
    return frozenset((*recorded, *(client.name for client in observed.cluster.spec.clients)))
