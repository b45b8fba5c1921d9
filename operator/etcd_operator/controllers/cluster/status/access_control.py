"""Builds `status.accessControl`, and reports clients that have too much access."""

from etcd_operator.api.cluster.access import (
    KUBERNETES_PREFIX,
    AccessControlPhase,
    AccessControlStatus,
    ClientAccess,
    UserState,
    UserStatus,
)
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.tls.ca_rotation import ca_rotation_reason
from etcd_operator.controllers.cluster.state.access_control import (
    User,
    is_applied,
    pending_auth_changes,
    requested_users,
    required_upgrade,
)
from etcd_operator.controllers.cluster.state.applied.access import stored_identities
from etcd_operator.controllers.cluster.state.clients import copies_in_spec
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.proxies import describe_outdated_login
from etcd_operator.controllers.cluster.state.shared_root import trusted_shared_ca
from etcd_operator.controllers.cluster.state.trust import signing_ca
from etcd_operator.core.etcd.auth import Action
from etcd_operator.core.kube.names import ACCEPT_SHARED_ROOT
from etcd_operator.core.pki.inspection import ca_bundle_digest
from etcd_operator.core.problem import Problem, list_names, sentences


def access_control_status(state: ClusterState) -> AccessControlStatus | None:
    """Return the status, or `None` if the operator does not manage etcd's users."""
    if not state.applied.wants_access_control and state.applied.access is None:
        return None
    store = state.observed.auth
    requested = {user.name: _user_status(state, user) for user in requested_users(state)}
    removed = sorted(_users_to_delete(state) - requested.keys())
    return AccessControlStatus(
        phase=_phase(state),
        authentication_enabled=store.status.enabled if store else None,
        users=(*requested.values(), *(_removed_user_status(state, name) for name in removed)),
    )


def _phase(state: ClusterState) -> AccessControlPhase:
    applied, store, record = state.applied, state.observed.auth, state.applied.access
    if not applied.wants_access_control:
        return "Disabling"
    if record is None or applied.is_closed_to_clients:
        return "Pending"
    if store is None:
        return "Unknown"
    if pending_auth_changes(state, store):
        return "Pending"
    return "Revoking" if record.is_restart_due or record.outdated_pods or trusted_shared_ca(state) else "Enforced"


def excess_access_problem(state: ClusterState) -> Problem | None:
    """Report clients that have more access than the spec suggests, until the user changes something."""
    if not state.applied.bootstrapped:
        return None
    return _enforcement_problem(state) or _copied_client_problem(state) or _cluster_issuer_problem(state)


def _enforcement_problem(state: ClusterState) -> Problem | None:
    spec = state.observed.cluster.spec
    if not spec.access_control.enabled:
        return _open_access_problem(state)
    if minimum := required_upgrade(spec.version):
        message = f"Clients can bypass their permissions in etcd {spec.version}. Set spec.version to {minimum}."
        return Problem(reason=Reason.PERMISSIONS_NOT_ENFORCED, message=message)
    return _shared_root_problem(state)


def _open_access_problem(state: ClusterState) -> Problem | None:
    spec = state.observed.cluster.spec
    if clients := [client.name for client in spec.clients if client.permissions]:
        message = (
            f"Client {list_names(clients)} can use all keys despite its permissions. "
            "Set spec.accessControl.enabled to true."
        )
        return Problem(reason=Reason.PERMISSIONS_NOT_ENFORCED, message=message)
    has_tenants = any(namespace != state.applied.names.namespace for namespace in spec.binding_namespaces)
    if has_tenants and not spec.access_control.allow_root_for_bindings:
        message = (
            "The namespaces in spec.bindingNamespaces can use all keys. Set spec.accessControl.enabled to true, or "
            "consent with spec.accessControl.allowRootForBindings."
        )
        return Problem(reason=Reason.ROOT_CERTIFICATE_SHARED, message=message)
    return None


def _copied_client_problem(state: ClusterState) -> Problem | None:
    spec = state.observed.cluster.spec
    if spec.access_control.allow_root_for_bindings:
        return None
    copied = copies_in_spec(state.observed.cluster, state.applied.names).values()
    clients = [client for client in spec.clients if client.name in copied]
    remedy = "Set spec.accessControl.enabled to true and give each client permissions"
    if spec.access_control.enabled:
        clients = [client for client in clients if _may_read_kubernetes_keys(client)]
        remedy = "Limit its permissions to its own prefix"
    if not clients:
        return None
    message = (
        f"Client {list_names([client.name for client in clients])} gives other namespaces access to all keys, including"
        f" Kubernetes Secrets. {remedy}, or consent with spec.accessControl.allowRootForBindings."
    )
    return Problem(reason=Reason.ROOT_CERTIFICATE_SHARED, message=message)


def _may_read_kubernetes_keys(client: ClientAccess) -> bool:
    return any(KUBERNETES_PREFIX.startswith(permission.prefix) for permission in client.permissions or ())


def _cluster_issuer_problem(state: ClusterState) -> Problem | None:
    tls = state.observed.cluster.spec.tls
    fields = [
        f"spec.tls.{side}.allowClusterIssuer"
        for side, source in (("client", tls.client), ("peer", tls.peer))
        if source.issuer_ref and source.issuer_ref.is_cluster_scoped and not source.allow_cluster_issuer
    ]
    if not fields:
        return None
    message = (
        "The issuer is cluster-scoped, so anyone who may create a Certificate in any namespace can get access to all "
        f"keys. Use an Issuer with its own root CA in this namespace, or consent with {' and '.join(fields)}."
    )
    return Problem(reason=Reason.ROOT_CERTIFICATE_SHARED, message=message)


def _shared_root_problem(state: ClusterState) -> Problem | None:
    """Report a shared CA that no active or pending rotation replaces."""
    shared_ca, ca = trusted_shared_ca(state), signing_ca(state.observed, state.applied, "client")
    if ca is None or ca_bundle_digest(ca.newest.cert_pem) != shared_ca or ca_rotation_reason(state, "client"):
        return None
    names = state.applied.names
    remedy = "Replace the client CA with one that has a new key."
    if state.observed.cluster.spec.tls.client.mode == "Managed":
        remedy = f"Run 'kubectl etcd rotate-ca {names.name} -n {names.namespace} --ca client'."
    message = (
        f"API servers from before access control may still have a root certificate, which can use all keys. {remedy} "
        f"If none ever had one, set the annotation {ACCEPT_SHARED_ROOT}={shared_ca} instead."
    )
    return Problem(reason=Reason.ROOT_CERTIFICATE_SHARED, message=message)


def _users_to_delete(state: ClusterState) -> set[str]:
    """Return the users that the operator has yet to delete. If etcd cannot be read, return all that may exist."""
    if store := state.observed.auth:
        return {change.user for change in pending_auth_changes(state, store) if change.action is Action.DELETE_USER}
    reported = state.observed.cluster.status.access_control
    return {user.name for user in (reported.users if reported else ()) if user.state != "Refused"}


def _removed_user_status(state: ClusterState, name: str) -> UserStatus:
    """Describe a user that is no longer requested."""
    bindings = {identity.user: identity.binding for identity in stored_identities(state.observed)}
    return UserStatus(
        name=name,
        binding=bindings.get(name),
        state="Deleting" if state.observed.auth else "Unknown",
        message=_describe_delayed_deletion(state),
    )


def _describe_delayed_deletion(state: ClusterState) -> str | None:
    if state.observed.cluster.spec.paused:
        return "The user keeps its access while spec.paused is true."
    return None if state.applied.wants_access_control else describe_outdated_login(state)


def _user_status(state: ClusterState, user: User) -> UserStatus:
    withheld = f"Its ReadWrite permission for {list_names(user.withheld)} is refused." if user.withheld else None
    return UserStatus(
        name=user.name,
        binding=user.identity.binding if user.identity else None,
        secret_name=None if user.refusal and user.secret not in state.observed.objects.secrets else user.secret,
        state=_user_state(state, user),
        message=user.refusal or sentences(withheld, user.password_problem) or None,
    )


def _user_state(state: ClusterState, user: User) -> UserState:
    if user.refusal:
        return "Refused"
    if state.observed.auth is None:
        return "Unknown"
    has_credentials = user.password or state.observed.objects.secret_data(user.secret).get("tls.crt")
    if not has_credentials or user.password_problem or not is_applied(state.observed.auth, user):
        return "Pending"
    return "Retained" if user.is_retained else "Applied"
