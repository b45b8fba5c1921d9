"""Creates and deletes the Secrets of `spec.clients`, including their copies in other namespaces.

These rules run after the rules for the members, so that a problem with a client Secret never delays work on etcd. The
EtcdCluster gets a finalizer before the first copy is created, and keeps the finalizer until the last copy is deleted.
"""

from collections.abc import Collection, Iterable

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.controllers.cluster.operations.common.steps import CopySecret, Delete, DeleteCopy, Plan, Step
from etcd_operator.controllers.cluster.operations.tls.issuance import leaf_secret_steps
from etcd_operator.controllers.cluster.resources.secrets import client_copy, endpoint_data, named_client_leaf
from etcd_operator.controllers.cluster.state.access_control import clients_with_certificates, may_get_first_copy
from etcd_operator.controllers.cluster.state.clients import (
    allowed_copies,
    clients_by_name,
    has_copies_finalizer,
    is_own_copy,
    obsolete_copies,
    refused_clients,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import NamespacedName, copy_write
from etcd_operator.controllers.cluster.state.records.cluster import is_owned
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import CLIENT_COPIES_FINALIZER
from etcd_operator.core.kube.secrets import with_secret_type
from etcd_operator.core.kube.views import KubeObject, Secret
from etcd_operator.core.steps import update_metadata

CERTIFICATE_KEYS = ("ca.crt", "tls.crt", "tls.key", "endpoints", "http-endpoints")
PASSWORD_KEYS = ("ca.crt", "username", "password", "endpoints", "http-endpoints")


def sync_client_secrets(state: ClusterState) -> Plan | None:
    """Issue and renew the client Secrets in the cluster's namespace, and delete those of removed or refused clients."""
    observed, applied = state.observed, state.applied
    if not applied.bootstrapped:
        return None
    clients, refused = clients_by_name(state), refused_clients(state)
    steps = [step for client in clients_with_certificates(state) for step in _client_secret_steps(state, client)]
    for name, live in observed.objects.secrets.items():
        client = applied.names.client_of_secret(name)
        if client is None or not is_owned(observed, live):
            continue
        if client not in clients:
            steps.append(Delete.of(live, f"Client {client} is no longer listed in spec.clients."))
        elif client in refused:
            steps.append(Delete.of(live, f"Client {client} is refused, because another etcd user has its name."))
    return Plan.if_any(steps)


def _client_secret_steps(state: ClusterState, client: ClientAccess) -> Iterable[Step]:
    observed, applied = state.observed, state.applied
    request = named_client_leaf(applied, client)
    if request.secret in observed.client_secrets.name_conflicts:
        return ()
    # A new client's Secret is created only after the default client Secret exists. Existing Secrets are still renewed.
    if not {request.secret, applied.names.client_access} & observed.objects.secrets.keys():
        return ()
    return leaf_secret_steps(observed, applied, request, endpoint_data(applied))


def add_copies_finalizer(state: ClusterState) -> Plan | None:
    """Add the finalizer before the first Secret is copied to another namespace."""
    cluster = state.observed.cluster
    if has_copies_finalizer(cluster) or not state.applied.bootstrapped or not allowed_copies(state):
        return None
    if cluster.metadata.deletion_timestamp:  # The API server accepts no new finalizers.
        return None
    reason = "Secrets will be copied to other namespaces."
    return Plan.of(*update_metadata(cluster, finalizers={CLIENT_COPIES_FINALIZER: True}, reason=reason))


def sync_secret_copies(state: ClusterState) -> Plan | None:
    """Write the Secret copies that are missing or outdated, and delete those that should not exist."""
    observed, applied = state.observed, state.applied
    if not applied.bootstrapped or not has_copies_finalizer(observed.cluster):
        return None
    steps: list[Step] = []
    for target, client in allowed_copies(state).items():
        data = observed.objects.secret_data(applied.names.client_secret(client))
        live = observed.client_secrets.copies.get(target)
        keys = CERTIFICATE_KEYS if data.get("tls.crt") else PASSWORD_KEYS
        if not set(keys) <= data.keys() or _must_skip_copy(state, target):
            continue
        if live is None and not may_get_first_copy(state, client):
            continue
        copy = client_copy(applied, client, target[0], {key: data[key] for key in keys})
        if live is not None and _has_other_credentials(live, keys):
            # A copy is created without server-side apply, so a later apply would not remove these keys.
            reason = f"Replacing Secret {target[1]} in namespace {target[0]}, which has previous credentials."
            steps.append(DeleteCopy(target=target, uid=live.uid, reason=reason))
        elif live is None or not is_satisfied(copy, live.raw):
            reason = f"Copying Secret {target[1]} to namespace {target[0]} for client {client}."
            copy = with_secret_type(copy, live.raw if live else None)
            steps.append(CopySecret(manifest=copy, uid=live.uid if live else "", reason=reason))
    for target, reason in obsolete_copies(state).items():
        if not _must_skip_copy(state, target):
            uid = observed.client_secrets.copies[target].uid
            steps.append(DeleteCopy(target=target, uid=uid, reason=reason))
    return Plan.if_any(steps)


def _has_other_credentials(copy: KubeObject, keys: Collection[str]) -> bool:
    """Whether the copy has a password although the client has a certificate now, or the reverse."""
    data = Secret(copy.raw).data
    return any(data.get(key) for key in ("password", "tls.key") if key not in keys)


def _must_skip_copy(state: ClusterState, target: NamespacedName) -> bool:
    """Whether the target Secret is unowned or terminating, or a write to it was recently rejected."""
    observed, live = state.observed, state.observed.client_secrets.copies.get(target)
    if live is not None and (not is_own_copy(observed, live) or live.is_terminating):
        return True
    rejection = observed.handled_rejections.get(copy_write(target))
    return rejection is not None and not rejection.retry_due


def remove_copies_finalizer(state: ClusterState) -> Plan | None:
    """Remove the finalizer once it is confirmed that no copies exist and none are desired."""
    observed = state.observed
    copies = [live for live in observed.client_secrets.copies.values() if is_own_copy(observed, live)]
    if (
        not has_copies_finalizer(observed.cluster)
        or copies
        or observed.client_secrets.list_error
        or allowed_copies(state)
    ):
        return None
    reason = "No Secret copies remain in other namespaces."
    return Plan.of(*update_metadata(observed.cluster, finalizers={CLIENT_COPIES_FINALIZER: False}, reason=reason))
