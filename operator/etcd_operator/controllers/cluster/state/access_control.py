"""Determines the etcd users that the spec and the ApiServerBindings call for, and how etcd differs from them.

With access control, each binding's API server gets an etcd user that can access only the binding's key prefix. A
`BindingIdentity` describes that user, and a Secret holds the user's certificate. The Secret outlives the binding,
because the API server keeps running and mounts it. The user exists for as long as the Secret exists and the binding's
namespace may use the cluster and the prefix (see `prefix_owners`).
"""

from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass, field

from etcd_operator.api.cluster.access import MIN_ACCESS_CONTROL_VERSIONS, ClientAccess, KeyPermission, PrefixOwner
from etcd_operator.controllers.cluster.state.applied.access import (
    is_compaction_disabled,
    is_operator_user,
    stored_identities,
)
from etcd_operator.controllers.cluster.state.clients import (
    clients_by_name,
    has_certificate,
    refused_clients,
    uses_certificate,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.passwords import password_problem, stored_password
from etcd_operator.controllers.cluster.state.prefix_owners import MAX_PREFIX_OWNERS, owner_changes, prefix_owners
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.apiserver.prefixes import (
    belongs_to_others,
    describe_handover,
    handover_command,
    is_owner,
    other_owners,
    overlaps,
)
from etcd_operator.core.etcd.auth import (
    OWNER_ROLE_PREFIX,
    Access,
    AuthChange,
    AuthStore,
    Permission,
    changes_to_disable,
    changes_to_enforce,
    user_changes,
)
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.version import minor_number, version_number
from etcd_operator.core.kube.names import SERVING_LABEL
from etcd_operator.core.problem import list_names, sentences

#: Tenants can create any number of bindings. Each identity costs a Secret and an entry in the status.
MAX_BINDING_USERS = 200

_ACCESS = {"Read": Access.READ, "ReadWrite": Access.READ_WRITE}
#: A client with one of these prefixes administers all keys, and does not own them.
_ADMINISTRATIVE_PREFIXES = ("", "/")
_COMPACTION_REFUSAL = (
    "With access control, an API server cannot compact etcd's history, and spec.options.autoCompaction.mode of the "
    "EtcdCluster is Disabled. Set it to Periodic or Revision."
)


@dataclass(frozen=True, kw_only=True, slots=True)
class User:
    """An etcd user for an entry of `spec.clients` or for an API server.

    Attributes:
        secret: Name of the Secret with the user's certificate or password.
        identity: Set for an API server.
        is_retained: The binding was deleted, but its Secret and user remain.
        refusal: Why the operator does not create the user, or "". Other tenants can read this message, so it must not
            name any namespace.
    """

    name: str
    secret: str
    permissions: frozenset[Permission]
    identity: BindingIdentity | None = None
    is_retained: bool = False
    refusal: str = ""
    #: The prefixes of a client's permissions that are left out. See `_withheld_prefixes`.
    withheld: tuple[str, ...] = ()
    #: "" for a user without a password, and None while the client's Secret lacks the requested one.
    password: str | None = field(default="", repr=False)
    password_problem: str | None = None


def requested_users(state: ClusterState) -> list[User]:
    """Return all users that are requested, including the refused ones."""
    if not state.applied.wants_access_control:
        return []
    return [*_client_users(state), *_binding_users(state)]


def _client_users(state: ClusterState) -> list[User]:
    refused, withheld = refused_clients(state), _withheld_prefixes(state)
    clients = (client for client in clients_by_name(state).values() if client.permissions)
    return [_client_user(state, client, withheld, is_refused=client.name in refused) for client in clients]


def _client_user(state: ClusterState, client: ClientAccess, withheld: Set[str], *, is_refused: bool) -> User:
    refusal = ""
    if is_refused and client.password:
        refusal = (
            f"Client {client.name} gets no password, because the etcd user {client.name} exists and the operator did "
            "not create it. Delete the user, or remove the client to keep managing the user yourself."
        )
    elif is_refused:
        refusal = (
            f"Client {client.name} gets no certificate, because the etcd user {client.name} exists and the operator "
            "did not create it. Any earlier certificate with that name has the access of this user. Delete the user, "
            "or set the client's permissions to [] to keep managing it yourself."
        )
    denied = [item for item in client.permissions or () if _claims_prefix(item) and item.prefix in withheld]
    granted = (item for item in client.permissions or () if item not in denied)
    permissions = (Permission.for_prefix(item.prefix, _ACCESS[item.access]) for item in granted)
    secret = state.applied.names.client_secret(client.name)
    return User(
        name=client.name,
        secret=secret,
        permissions=frozenset(permissions),
        refusal=refusal,
        withheld=tuple(item.prefix for item in denied),
        password="" if uses_certificate(state, client) else stored_password(state.observed, client),
        password_problem=password_problem(state.observed, client),
    )


def _withheld_prefixes(state: ClusterState) -> set[str]:
    """Return the clients' prefixes with keys that another namespace owns, or can still read despite a handover.

    Only these permissions are withheld, so that a client keeps working with its other prefixes.
    """
    if not (prefixes := _prefixes_of_clients(state)):
        return set()
    owners, namespace = prefix_owners(state.observed), state.applied.names.namespace
    in_use = [
        identity.key_prefix
        for identity in allowed_identities(state)
        if identity.namespace != namespace and not belongs_to_others(owners, identity.namespace, identity.key_prefix)
    ]
    return {
        prefix
        for prefix in prefixes
        if belongs_to_others(owners, namespace, prefix) or any(overlaps(other, prefix) for other in in_use)
    }


def _describe_withheld_prefixes(state: ClusterState) -> str | None:
    withheld, names = sorted(_withheld_prefixes(state)), state.applied.names
    if not withheld or not state.applied.wants_access_control:
        return None
    # A handover deletes the previous owner's entry, so it must cover all of that.
    others = other_owners(prefix_owners(state.observed), names.namespace, withheld[0])
    widest = min((withheld[0], *(owner.prefix for owner in others)), key=len)
    command = handover_command(PrefixOwner(prefix=widest, namespace=names.namespace), names.namespace, names.name)
    return (
        f"The ReadWrite permission for {list_names(withheld)} in spec.clients is not granted, because keys under it "
        f"belong to another namespace (see status.keyPrefixes). Change the client's prefix. To take over {widest} "
        f"instead, revoke that namespace's user, and then run '{command}'."
    )


def _binding_users(state: ClusterState) -> Iterator[User]:
    """Yield the bindings' users: first those that have a Secret, then the others in their order of precedence."""
    bindings = state.observed.bindings
    existing = {binding.identity for binding in bindings or ()}
    owners, stored = prefix_owners(state.observed), allowed_identities(state)
    accepted = []
    for identity in stored:
        refusal = _ownership_refusal(state, owners, identity, has_reservation=True)
        if not refusal:
            accepted.append(identity)
        is_retained = bindings is not None and identity not in existing
        yield _binding_user(state, identity, is_retained=is_retained, refusal=refusal)
    new = existing.difference(stored)
    candidates = [binding for binding in bindings or () if binding.identity in new]
    of_clients = _granted_prefixes(state) if candidates else []
    for binding in candidates[:MAX_BINDING_USERS]:
        refusal = _binding_refusal(
            state, binding.identity, accepted, of_clients, has_reservation=binding.has_reservation
        )
        refusal = refusal or _ownership_refusal(
            state, owners, binding.identity, has_reservation=binding.has_reservation
        )
        if not refusal:
            accepted.append(binding.identity)
        yield _binding_user(state, binding.identity, refusal=refusal)


def allowed_identities(state: ClusterState) -> list[BindingIdentity]:
    """Return the identities that have a Secret and whose namespace may use the cluster."""
    namespaces = {state.applied.names.namespace, *state.observed.cluster.spec.binding_namespaces}
    return [identity for identity in stored_identities(state.observed) if identity.namespace in namespaces]


def _binding_user(
    state: ClusterState, identity: BindingIdentity, *, is_retained: bool = False, refusal: str = ""
) -> User:
    return User(
        name=identity.user,
        secret=identity.secret_name(state.applied.names),
        permissions=frozenset({Permission.for_prefix(identity.key_prefix, Access.READ_WRITE)}),
        identity=identity,
        is_retained=is_retained,
        refusal=refusal,
    )


def _binding_refusal(
    state: ClusterState,
    identity: BindingIdentity,
    accepted: Sequence[BindingIdentity],
    of_clients: Sequence[str],
    *,
    has_reservation: bool,
) -> str:
    """Return why a binding gets no user, or "" if it gets one.

    A binding chooses its own prefix, so it could ask for the keys of another tenant. Overlaps within one namespace are
    left to the binding controller, because there a binding may take over the prefix of a deleted binding.
    """
    if is_compaction_disabled(state.observed.cluster.spec):
        return _COMPACTION_REFUSAL
    if len(accepted) >= MAX_BINDING_USERS:
        return (
            f"The EtcdCluster has the maximum of {MAX_BINDING_USERS} users for API servers. Its owner can delete the "
            "Secrets of the users that status.accessControl lists as Retained."
        )
    taken = [other.key_prefix for other in accepted if other.namespace != identity.namespace]
    if identity.namespace != state.applied.names.namespace and not has_reservation:
        taken += of_clients
    if any(overlaps(prefix, identity.key_prefix) for prefix in taken):
        return (
            f"Another etcd user has keys that overlap with the prefix {identity.prefix}. Recreate the binding with "
            "another spec.prefix."
        )
    return ""


def _ownership_refusal(
    state: ClusterState, owners: Sequence[PrefixOwner], identity: BindingIdentity, *, has_reservation: bool
) -> str:
    """Return why the binding's namespace cannot own its prefix, or "" if it does or can.

    Keys without a recorded owner belong to the cluster's namespace, unless the binding can already use them.
    """
    observed, namespace, prefix = state.observed, identity.namespace, identity.key_prefix
    handover = describe_handover(identity, observed.names.namespace, observed.names.name)
    if belongs_to_others(owners, namespace, prefix):
        return handover
    is_entitled = namespace == observed.names.namespace or is_owner(owners, namespace, prefix)
    if is_entitled or _has_access(state, identity, has_reservation=has_reservation):
        return ""
    if len(owners) >= MAX_PREFIX_OWNERS:
        return (
            f"The EtcdCluster has the maximum of {MAX_PREFIX_OWNERS} key prefixes. Its owner can delete the etcd roles "
            f"{OWNER_ROLE_PREFIX}* of unused ones."
        )
    if prefix not in observed.key_counts:
        return f"The operator has not been able to check yet whether the prefix {identity.prefix} is unused."
    return handover if observed.key_counts[prefix] else ""


def _has_access(state: ClusterState, identity: BindingIdentity, *, has_reservation: bool) -> bool:
    """Whether the binding's API server may already use its prefix: as its own user, or still as root."""
    store = state.observed.auth
    if store is None:
        return True  # No user is created or deleted until etcd can be read.
    is_enforced = state.applied.is_closed_to_clients or (state.applied.access is not None and store.status.enabled)
    return identity.user in store.users or (has_reservation and not is_enforced)


def pending_owner_changes(state: ClusterState) -> list[AuthChange]:
    """Return the requests that record the owners of prefixes. Without access control, nothing waits for them."""
    observed = state.observed
    is_shared = observed.cluster.spec.binding_namespaces or any(
        owner.namespace != observed.names.namespace for owner in prefix_owners(observed)
    )
    of_clients = _granted_prefixes(state) if is_shared else []
    if not state.applied.wants_access_control:
        reserving = [binding.identity for binding in observed.bindings or () if binding.has_reservation]
        return owner_changes(observed, reserving[:MAX_BINDING_USERS], of_clients)
    users = [user.identity for user in _binding_users(state) if user.identity and not user.refusal]
    # Recording the refused prefixes keeps them refused if their keys are deleted or access control is disabled.
    reserved = [prefix for prefix, count in observed.key_counts.items() if count]
    return owner_changes(observed, users, [*reserved, *of_clients])


def _granted_prefixes(state: ClusterState) -> list[str]:
    withheld = _withheld_prefixes(state)
    return [prefix for prefix in _prefixes_of_clients(state) if prefix not in withheld]


def _prefixes_of_clients(state: ClusterState) -> list[str]:
    return [
        permission.prefix
        for client in state.observed.cluster.spec.clients
        for permission in client.permissions or ()
        if _claims_prefix(permission)
    ]


def _claims_prefix(permission: KeyPermission) -> bool:
    return permission.access == "ReadWrite" and permission.prefix not in _ADMINISTRATIVE_PREFIXES


def owned_users(state: ClusterState, store: AuthStore) -> set[str]:
    """Return the names of the operator's users for which etcd has the user or its role."""
    return {user for user in (*store.users, *store.roles) if is_operator_user(state.applied.access, store, user)}


def pending_auth_changes(state: ClusterState, store: AuthStore) -> list[AuthChange]:
    """Return the requests that make etcd match the spec, in the order in which they must be sent."""
    record = state.applied.access
    if state.applied.wants_access_control:
        users = wanted_users(state, store)
        permissions = {user.name: user.permissions for user in users}
        passwords = {user.name: user.password for user in users}
        return changes_to_enforce(store, permissions, owned_users(state, store), passwords)
    if record is None or record.was_enabled is not False:
        return []
    return changes_to_disable(store, owned_users(state, store))


def wanted_users(state: ClusterState, store: AuthStore) -> list[User]:
    """Return the requested users that etcd should have now."""
    return [user for user in requested_users(state) if _must_exist(state, store, user)]


def _must_exist(state: ClusterState, store: AuthStore, user: User) -> bool:
    """A user whose password is unknown is not created. It is kept, unless restored data may have a revoked password."""
    if user.refusal:
        return False
    is_restored = state.applied.is_closed_to_clients and state.applied.restored is not None
    return user.password is not None or (user.name in store.users and not is_restored)


def is_applied(store: AuthStore | None, user: User) -> bool:
    """Whether etcd is known to have the user with exactly its permissions and its password."""
    return store is not None and not any(user_changes(store, user.name, user.permissions, user.password))


def identities_with_certificates(state: ClusterState) -> list[BindingIdentity]:
    """Return the identities whose Secrets must exist.

    A binding starts to use its Secret at once, so a new Secret waits until the etcd user exists. Existing Secrets are
    also renewed after access control is disabled, because API servers may still mount them.
    """
    new = [user.identity for user in requested_users(state) if user.identity and _is_usable(state, user)]
    return sorted({*allowed_identities(state), *new})


def _is_usable(state: ClusterState, user: User) -> bool:
    return _is_compacting(state) and _is_confined(state, user)


def _is_confined(state: ClusterState, user: User) -> bool:
    """Whether etcd is known to limit a certificate with the user's name to the user's permissions."""
    store = state.observed.auth
    return store is not None and store.status.enabled and not user.refusal and is_applied(store, user)


def clients_with_certificates(state: ClusterState) -> list[ClientAccess]:
    """Return the clients whose certificates may be issued or renewed now.

    A certificate cannot be revoked, so the first one for a name waits until etcd confines that name. Without access
    control, it waits until the name is known to be free. A renewal does not depend on etcd, unless the client is known
    to be refused.
    """
    withheld = {user.name for user in _client_users(state) if not _may_have_certificate(state, user)}
    clients = clients_by_name(state).values()
    return [client for client in clients if client.name not in withheld and uses_certificate(state, client)]


def may_get_first_copy(state: ClusterState, client: str) -> bool:
    """Whether another namespace may get the client's Secret. Access control in the spec must have reached etcd."""
    settings, store = state.observed.cluster.spec.access_control, state.observed.auth
    if not settings.enabled or settings.allow_root_for_bindings:
        return True
    is_enforced = store is not None and store.status.enabled
    return is_enforced and all(_is_confined(state, user) for user in _client_users(state) if user.name == client)


def depends_on_users(state: ClusterState) -> bool:
    """Whether the operator manages etcd's users, or withholds a client's certificate because of them."""
    if state.applied.wants_access_control or state.applied.access:
        return True
    return not all(_may_have_certificate(state, user) for user in _client_users(state))


def _may_have_certificate(state: ClusterState, user: User) -> bool:
    if user.refusal:
        return False
    if has_certificate(state, user.name):
        return True
    return _is_confined(state, user) if state.applied.wants_access_control else state.observed.auth is not None


def _is_compacting(state: ClusterState) -> bool:
    """Whether the etcd settings of the applied revision enable automatic compaction.

    This reads the stored settings instead of the spec, because operator versions can generate different settings from
    the same spec.
    """
    rendering = state.applied.renderings.get(state.applied.template_hash)
    return rendering is not None and bool(rendering.settings.get("auto-compaction-retention"))


def start_blocker(state: ClusterState) -> str | None:
    """Return why the operator must not begin to manage users, or `None` if it may."""
    if not state.applied.client_tls:
        return "The members run without client TLS. Move the data to an EtcdCluster with client TLS."
    reported = (member.report.version for member in state.membership.members if member.report)
    for version in (state.applied.oldest_version, *reported):
        if minimum := required_upgrade(version):
            return f"A member runs etcd {version}, which has permission bypasses. All must run {minimum} or later."
    return _compaction_blocker(state)


def required_upgrade(version: str) -> str | None:
    """Return the patch release that fixes the permission bypasses of `version`, or `None` if it has none."""
    minimum = MIN_ACCESS_CONTROL_VERSIONS.get(minor_number(version), version)
    return minimum if version_number(version) < version_number(minimum) else None


def _compaction_blocker(state: ClusterState) -> str | None:
    applied = state.applied
    if not applied.wants_access_control or not state.observed.bindings:
        return None
    if is_compaction_disabled(state.observed.cluster.spec):
        return _COMPACTION_REFUSAL
    is_restarting = applied.target_hash != applied.template_hash
    if _is_compacting(state) or is_restarting:
        return None
    return (
        "With access control, an API server cannot compact etcd's history, and the members still run without automatic "
        "compaction. Restart them with 'kubectl etcd restart' to enable automatic compaction."
    )


def access_control_problem(state: ClusterState) -> str | None:
    """Describe what the owner of the cluster must change. A tenant's binding with a bad prefix is not included."""
    applied, error = state.applied, state.observed.auth_error
    if not applied.bootstrapped or not depends_on_users(state):
        return None
    if applied.wants_access_control and applied.access is None and (blocker := start_blocker(state)):
        return sentences("Access control is not enabled.", blocker)
    if error is not None and error.kind in (ErrorKind.AUTH, ErrorKind.OTHER):
        return f"Cannot read etcd's users and roles: {error.message}. Check them with 'etcdctl role list'."
    refusals = (user.refusal for user in _client_users(state))
    return sentences(*refusals, _describe_withheld_prefixes(state), _compaction_blocker(state)) or None


def are_clients_kept_out(state: ClusterState) -> bool:
    """Whether no member is an endpoint for clients, because the users and roles are not applied yet."""
    pods = state.observed.objects.pods.values()
    return state.applied.is_closed_to_clients and all(pod.labels.get(SERVING_LABEL) != "true" for pod in pods)
