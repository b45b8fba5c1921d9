"""Determines where the Secrets of `spec.clients` belong, and what prevents their delivery.

A client's Secret is in the cluster's namespace. Another namespace gets a copy only if its owner opts in with a label.
If a namespace cannot be read, the operator does not create a requested copy there, and does not delete it.
"""

from collections.abc import Iterator

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.state.applied.access import is_operator_user
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import NamespacedName, Observation, copy_write
from etcd_operator.controllers.cluster.state.passwords import stored_password
from etcd_operator.core.kube.names import ACCEPTS_CLIENTS, ACCEPTS_SEPARATOR, CLIENT_COPIES_FINALIZER, CLIENT_UID, Names
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import PKIError, inspect
from etcd_operator.core.problem import sentences


def clients_by_name(state: ClusterState) -> dict[str, ClientAccess]:
    """Return the clients that get Secrets. An adopted cluster without client TLS has none."""
    return {client.name: client for client in state.observed.cluster.spec.clients} if state.applied.client_tls else {}


def refused_clients(state: ClusterState) -> set[str]:
    """Return the clients whose certificates would have the access of an etcd user that the operator did not create.

    Without access control, only a first certificate is refused. It would keep that access when the permissions apply.
    """
    store, applied = state.observed.auth, state.applied
    if store is None:
        return set()
    return {
        name
        for name, client in clients_by_name(state).items()
        if client.permissions and name in store.users and not is_operator_user(applied.access, store, name)
        if applied.wants_access_control or not (has_certificate(state, name) or stored_password(state.observed, client))
    }


def has_certificate(state: ClusterState, client: str) -> bool:
    """Whether the client's Secret has a certificate with the client's name."""
    data = state.observed.objects.secret_data(state.applied.names.client_secret(client))
    try:
        return inspect(data.get("tls.crt", b"")).common_name == client
    except PKIError:
        return False


def uses_certificate(state: ClusterState, client: ClientAccess) -> bool:
    """Whether the client's Secret is for a certificate. It stays so until a requested password replaces it."""
    return client.password is None or has_certificate(state, client.name)


def copies_in_spec(cluster: EtcdCluster, names: Names) -> dict[NamespacedName, str]:
    """Return the client name for each copy that the spec lists."""
    return {
        (namespace, names.client_copy(client.name)): client.name
        for client in cluster.spec.clients
        for namespace in client.namespaces
        if namespace != names.namespace
    }


def requested_copies(state: ClusterState) -> dict[NamespacedName, str]:
    clients = clients_by_name(state).keys() - refused_clients(state)
    copies = copies_in_spec(state.observed.cluster, state.observed.names)
    return {key: client for key, client in copies.items() if client in clients}


def allowed_copies(state: ClusterState) -> dict[NamespacedName, str]:
    """Return the requested copies whose namespaces exist and have opted in."""
    copies = requested_copies(state)
    return {key: client for key, client in copies.items() if not namespace_problem(state.observed, key[0])}


def is_own_copy(observed: Observation, live: KubeObject) -> bool:
    """Whether a Secret is a copy that was written for this EtcdCluster's UID."""
    return live.annotations.get(CLIENT_UID) == observed.cluster.metadata.uid


def has_copies_finalizer(cluster: EtcdCluster) -> bool:
    """Whether the EtcdCluster has the finalizer that waits for the deletion of its copies."""
    return CLIENT_COPIES_FINALIZER in cluster.metadata.finalizers


def obsolete_copies(state: ClusterState) -> dict[NamespacedName, str]:
    """Return the copies to delete, each with the reason."""
    observed, requested, allowed = state.observed, requested_copies(state), allowed_copies(state)
    obsolete = {}
    for key, live in observed.client_secrets.copies.items():
        if not is_own_copy(observed, live) or live.is_terminating or key in allowed:
            continue
        if key not in requested:
            obsolete[key] = "It is no longer listed in spec.clients, or its client is refused."
        elif _rejects_copies(observed, key[0]):
            obsolete[key] = f"The namespace's label {ACCEPTS_CLIENTS} no longer allows the copy."
    return obsolete


def namespace_problem(observed: Observation, namespace: str) -> str | None:
    """Return why a namespace gets no copies and how to fix that, or `None` if it gets them."""
    if error := observed.client_secrets.read_errors.get(namespace):
        return f"The operator cannot access namespace {namespace}. {error}"
    live = observed.client_secrets.namespaces.get(namespace)
    source = observed.names.namespace
    # One message covers both cases, so that a tenant cannot find out whether another namespace exists.
    if live is None or not accepts_copies(live, source):
        return (
            f"Namespace {namespace} does not exist or does not accept client Secrets from this namespace. To allow "
            f"them, run 'kubectl label namespace {namespace} {ACCEPTS_CLIENTS}={source}'. If the label exists, append "
            f"{ACCEPTS_SEPARATOR}{source} to its value."
        )
    if live.is_terminating:
        return f"Namespace {namespace} is being deleted."
    return None


def _rejects_copies(observed: Observation, namespace: str) -> bool:
    """Whether the namespace is known not to have opted in."""
    live = observed.client_secrets.namespaces.get(namespace)
    if live is None or live.is_terminating or namespace in observed.client_secrets.read_errors:
        return False
    return not accepts_copies(live, observed.names.namespace)


def accepts_copies(namespace: KubeObject | None, source_namespace: str) -> bool:
    """Whether the namespace exists and accepts client Secrets from EtcdClusters in `source_namespace`."""
    return namespace is not None and source_namespace in namespace.labels.get(ACCEPTS_CLIENTS, "").split(
        ACCEPTS_SEPARATOR
    )


def client_problems(state: ClusterState) -> str | None:
    """Describe what prevents writing or deleting client Secrets, with remedies. Return `None` if nothing does."""
    return (sentences(*_problems(state)) or None) if state.applied.bootstrapped else None


def _problems(state: ClusterState) -> Iterator[str]:
    observed, copies = state.observed, requested_copies(state)
    if observed.cluster.spec.clients and not state.applied.client_tls:
        yield "No certificates are issued for spec.clients because client TLS is disabled."
    for client in clients_by_name(state):
        if (name := observed.names.client_secret(client)) in observed.client_secrets.name_conflicts:
            yield (
                f"Secret {name} exists and does not belong to this EtcdCluster. Delete it, or give client "
                f"{client} another name."
            )
    if error := observed.client_secrets.list_error:
        yield f"Secrets in other namespaces cannot be listed, so obsolete copies are not deleted: {error}"
    yield from dict.fromkeys(filter(None, (namespace_problem(observed, namespace) for namespace, _ in copies)))
    secrets = observed.client_secrets
    allowed = allowed_copies(state)
    for key in (*allowed, *obsolete_copies(state)):
        namespace, name = key
        live, rejection = secrets.copies.get(key), observed.handled_rejections.get(copy_write(key))
        if live is not None and not is_own_copy(state.observed, live):
            yield (
                f"Secret {name} in namespace {namespace} exists and does not belong to this EtcdCluster. Delete it if "
                "nothing uses it, or give the client another name."
            )
        elif rejection:
            action = "written to" if key in allowed else "removed from"
            yield f"Secret {name} cannot be {action} namespace {namespace}: {rejection.problem.message}"
