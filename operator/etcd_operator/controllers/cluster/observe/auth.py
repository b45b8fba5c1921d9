"""Reads etcd's users and roles for the clusters that have permissions to enforce, or that other namespaces may use.

etcd sends every such read through Raft. Each observation therefore asks only for the auth revision, and reads the
users and roles again only if that revision has changed.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial

import structlog

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.etcd.auth import READ_TIMEOUT_SECONDS, check_password, read_auth_store, read_each
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.controllers.cluster.state.access_control import MAX_BINDING_USERS
from etcd_operator.controllers.cluster.state.applied.access import is_operator_user
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.passwords import stored_password
from etcd_operator.controllers.cluster.state.prefix_owners import unrecorded_prefixes
from etcd_operator.controllers.cluster.state.records.cluster import find_bootstrap_proof, find_cluster_record
from etcd_operator.core.apiserver.identity import is_binding_user
from etcd_operator.core.etcd.auth import AuthStore, PasswordCheck
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import ROOT_USER, Endpoint, Login, hex_id

log = structlog.get_logger(__name__)


def tracks_bindings(cluster: EtcdCluster) -> bool:
    """Whether the cluster's bindings need etcd users, or their prefixes need owners."""
    spec = cluster.spec
    return spec.access_control.enabled or bool(spec.binding_namespaces or cluster.status.key_prefixes)


def needs_auth_store(observed: Observation) -> bool:
    """Whether the operator manages any roles or may do so later, or access control is not completely disabled yet."""
    if tracks_bindings(observed.cluster) or any(client.permissions for client in observed.cluster.spec.clients):
        return True
    record = find_cluster_record(observed)
    return record is not None and record.access is not None


@dataclass(frozen=True, slots=True)
class _LastRead:
    """One auth revision's users and roles, the client names that the read looked for, and the logins tried since."""

    store: AuthStore
    clients: frozenset[str]
    logins: dict[Login, PasswordCheck] = field(default_factory=dict)


class AuthObserver:
    """Reads the users and roles of all clusters."""

    def __init__(self, etcd: EtcdClient) -> None:
        self._etcd = etcd
        self._reads: dict[tuple[str, str], _LastRead] = {}

    async def read(self, observed: Observation, endpoints: Mapping[str, Endpoint]) -> AuthStore | None:
        """Return the users and roles, or None if no member of the cluster has a quorum. Raises `EtcdError`."""
        endpoint = _endpoint_with_quorum(observed, endpoints)
        if endpoint is None:
            return None
        status = await self._etcd.auth_status(endpoint)
        if hex_id(status.cluster_id) != find_bootstrap_proof(observed).cluster_id:
            return None
        key, clients = (observed.names.namespace, observed.names.name), _client_names(observed)
        last = self._reads.get(key)
        if last is None or last.store.status != status or last.clients != clients:
            store = await read_auth_store(
                self._etcd, endpoint, status, lambda user: user in clients or is_binding_user(user)
            )
            last = self._reads[key] = _LastRead(store, clients)
        await self._try_logins(endpoint, _expected_logins(observed, last.store), last.logins)
        return replace(last.store, passwords={login.user: result for login, result in last.logins.items()})

    async def _try_logins(self, endpoint: Endpoint, logins: list[Login], results: dict[Login, PasswordCheck]) -> None:
        """Make `results` cover exactly these logins. Each is slow by design, so a timeout keeps the finished ones."""
        for outdated in results.keys() - set(logins):
            del results[outdated]
        try:
            async with asyncio.timeout(READ_TIMEOUT_SECONDS):
                for login in logins:
                    if login not in results:
                        results[login] = await check_password(self._etcd, endpoint, login)
        except TimeoutError:
            raise EtcdError(ErrorKind.TIMEOUT, "checking the passwords timed out") from None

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
        self._reads.pop((namespace, name), None)


def _expected_logins(observed: Observation, store: AuthStore) -> list[Login]:
    """Return a login for each client's user. A client with a certificate may have had a password earlier."""
    spec = observed.cluster.spec
    if not (spec.access_control.enabled and store.status.enabled):
        return []
    record = find_cluster_record(observed)
    logins = [
        Login(user=client.name, password=stored_password(observed, client) or "")
        for client in spec.clients
        if client.name in store.users and is_operator_user(record.access if record else None, store, client.name)
    ]
    if spec.access_control.password_login.enabled:
        logins.append(Login(user=ROOT_USER, password=""))
    return logins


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
