"""Maintains the Secrets for password logins: the members' token key, the proxy's certificate, and the passwords.

`resources.haproxy` describes the endpoint, and how it stays closed without authentication. `control` sends the
passwords to etcd.
"""

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Plan, Step, StoreKeys
from etcd_operator.controllers.cluster.operations.tls.issuance import correct_secret_metadata, leaf_secret_steps
from etcd_operator.controllers.cluster.resources.haproxy import PUBLIC_KEY_FILE
from etcd_operator.controllers.cluster.resources.secrets import login_leaf, password_data, secret
from etcd_operator.controllers.cluster.state.access_control import access_control_problem
from etcd_operator.controllers.cluster.state.clients import clients_by_name, has_certificate, refused_clients
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.passwords import desired_password
from etcd_operator.controllers.cluster.state.proxies import (
    describe_outdated_login,
    has_outdated_login,
    is_login_open,
    proxy_problem,
)
from etcd_operator.controllers.cluster.state.records.cluster import is_owned
from etcd_operator.controllers.cluster.state.trust import trusted_bundle
from etcd_operator.core.etcd.config import TOKEN_KEY_FILE
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.pki.issuing import is_p256_key, public_key
from etcd_operator.core.problem import sentences


def create_token_key(state: ClusterState) -> Plan | None:
    """Create the key that signs tokens if a member needs it. It stays after password logins are disabled."""
    applied, name = state.applied, state.applied.names.token_key
    specs = (applied.spec, *applied.other_specs.values())
    if not state.initialized or not any(spec.signs_tokens for spec in specs):
        return None
    if token_key_digest(state):
        return Plan.if_any(correct_secret_metadata(state.observed, applied, name))
    reason = f"Creating the key for the tokens of password logins in Secret {name}."
    return Plan.of(StoreKeys(applied=applied, secret=name, keys={TOKEN_KEY_FILE: None}, reason=reason))


def token_key_digest(state: ClusterState) -> str:
    """Return a digest of the stored token key, or "" if etcd could not use it."""
    key = _token_key(state)
    return digest({"key": key.hex()}) if key else ""


def _token_key(state: ClusterState) -> bytes | None:
    key = state.observed.objects.secret_data(state.applied.names.token_key).get(TOKEN_KEY_FILE)
    return key if key and is_p256_key(key) else None


def sync_login_certificate(state: ClusterState) -> Plan | None:
    """Maintain the proxy's certificate and the public token key. Delete them once no proxy serves password logins."""
    observed, applied = state.observed, state.applied
    if applied.password_login.enabled:
        key = _token_key(state)
        extra = {PUBLIC_KEY_FILE: public_key(key)} if key else {}
        return Plan.if_any(leaf_secret_steps(observed, applied, login_leaf(applied), extra))
    live = observed.objects.secrets.get(applied.names.login)
    if live is None or not is_owned(observed, live) or has_outdated_login(state):
        return None
    return Plan.of(Delete.of(live, "Password logins are disabled."))


def sync_password_secrets(state: ClusterState) -> Plan | None:
    """Write the Secrets of the clients that have a password. `client_secrets` copies and deletes them."""
    clients = [client for client in clients_by_name(state).values() if client.password and _may_store(state, client)]
    if not clients:
        return None
    refused = refused_clients(state)
    ca_bundle = trusted_bundle(state.observed, state.applied, "client")
    accepted = (client for client in clients if client.name not in refused)
    return Plan.if_any(step for client in accepted for step in _password_steps(state, client, ca_bundle))


def _may_store(state: ClusterState, client: ClientAccess) -> bool:
    """A first Secret waits until the user name is known to be free. A certificate stays until logins are possible."""
    observed, name = state.observed, state.applied.names.client_secret(client.name)
    if name in observed.client_secrets.name_conflicts:
        return False
    if has_certificate(state, client.name):
        return is_login_open(state)
    return name in observed.objects.secrets or observed.auth is not None


def _password_steps(state: ClusterState, client: ClientAccess, ca_bundle: bytes) -> tuple[Step, ...]:
    observed, applied = state.observed, state.applied
    name = applied.names.client_secret(client.name)
    password = desired_password(observed, client)
    if password is None:
        return ()
    stored = observed.objects.secret_data(name)
    data = password_data(applied, client.name, password, ca_bundle or stored.get("ca.crt", b""))
    if data.items() <= stored.items():
        return correct_secret_metadata(observed, applied, name)
    manifest = secret(applied, name, data, issued_at=timestamp(observed.at))
    content = "connection details" if stored.get("password") == data["password"] else "new password"
    reason = f"Storing the {content} of client {client.name} in Secret {name}."
    return (Apply(manifest=manifest, absent=True, reason=reason),)


def wait_for_password_login(state: ClusterState) -> Plan | None:
    """Keep the cluster from becoming Ready until the endpoint is open or closed, as the spec says."""
    applied = state.applied
    if state.membership.fences:
        return None  # A fence makes every proxy unready.
    if outdated := describe_outdated_login(state):
        return Plan(waiting=outdated)
    if not applied.login_digest or is_login_open(state) or access_control_problem(state):
        return None
    return Plan(waiting=sentences("Waiting for a proxy that serves password logins.", proxy_problem(state)))
