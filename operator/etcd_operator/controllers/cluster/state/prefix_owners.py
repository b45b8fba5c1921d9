"""Keeps each key prefix with the namespace that used it first, also after its bindings and users are gone.

An owner is recorded as the name of an etcd role without permissions. The record therefore stays with the keys that it
describes: in backups and their segments, on retained volumes, and while access control is disabled. It does not expire
when the keys are deleted, because a user can read them at earlier revisions.

The owner of the cluster hands a prefix over by adding that role for another namespace, which requires etcd's root user.
The previous owner's role is deleted when a binding or a client uses the prefix.
"""

from collections.abc import Iterable

from etcd_operator.api.cluster.access import PrefixOwner
from etcd_operator.controllers.cluster.state.applied.access import stored_identities
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.apiserver.prefixes import (
    belongs_to_others,
    is_owner,
    other_owners,
    owner_role,
    parse_owner_role,
)
from etcd_operator.core.etcd.auth import Action, AuthChange

#: With this many owners, other namespaces get no new prefix. etcd's list of roles must stay small enough to be read.
MAX_PREFIX_OWNERS = 400


def _owners_by_role(observed: Observation) -> dict[str, PrefixOwner]:
    roles = sorted(observed.auth.owner_roles if observed.auth else ())
    return {role: owner for role in roles if (owner := parse_owner_role(role, observed.names.namespace))}


def prefix_owners(observed: Observation) -> tuple[PrefixOwner, ...]:
    """Return the owners that etcd has, or those in the status if etcd cannot be read."""
    if observed.auth is None:
        return observed.cluster.status.key_prefixes or ()
    return tuple(_owners_by_role(observed).values())


def unrecorded_prefixes(observed: Observation) -> list[str]:
    """Return the prefixes that other namespaces request, and for which no recorded owner decides the request."""
    owners = prefix_owners(observed)
    identities = (*stored_identities(observed), *(binding.identity for binding in observed.bindings or ()))
    prefixes = (
        identity.key_prefix
        for identity in identities
        if identity.namespace != observed.names.namespace
        and not is_owner(owners, identity.namespace, identity.key_prefix)
        and not belongs_to_others(owners, identity.namespace, identity.key_prefix)
    )
    return list(dict.fromkeys(prefixes))


def owner_changes(observed: Observation, users: Iterable[BindingIdentity], reserved: Iterable[str]) -> list[AuthChange]:
    """Return the requests that record the owners of prefixes.

    Args:
        users: The bindings that use their prefix, in their order of precedence.
        reserved: The prefixes that belong to the cluster's namespace, unless another one owns a part of them.
    """
    recorded = _owners_by_role(observed)
    owners = dict(recorded)

    def claim(namespace: str, prefix: str, *, has_room: bool = True) -> None:
        nonlocal owners
        others = other_owners(owners.values(), namespace, prefix)
        if is_owner(owners.values(), namespace, prefix):
            owners = {role: owner for role, owner in owners.items() if owner not in others}
        elif has_room and not others:
            owner = PrefixOwner(prefix=prefix, namespace=namespace)
            owners[owner_role(owner, observed.names.namespace)] = owner

    for identity in users:
        claim(identity.namespace, identity.key_prefix)
    for prefix in reserved:
        claim(observed.names.namespace, prefix, has_room=len(owners) < MAX_PREFIX_OWNERS)
    return [
        *(AuthChange(Action.ADD_ROLE, role=role) for role in owners if role not in recorded),
        *(AuthChange(Action.DELETE_ROLE, role=role) for role in recorded if role not in owners),
    ]
