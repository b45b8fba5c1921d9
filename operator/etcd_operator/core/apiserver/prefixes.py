"""Decides whether a namespace may use a key prefix, from the owners that an EtcdCluster has recorded.

All prefixes here are the literal start of the keys, so that of an API server ends with a slash.
"""

from collections.abc import Collection

from etcd_operator.api.cluster.access import PrefixOwner
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.etcd.auth import OWNER_ROLE_PREFIX, split_owner_role


def overlaps(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def is_owner(owners: Collection[PrefixOwner], namespace: str, prefix: str) -> bool:
    """Whether the namespace owns all keys under the prefix."""
    return any(owner.namespace == namespace and prefix.startswith(owner.prefix) for owner in owners)


def other_owners(owners: Collection[PrefixOwner], namespace: str, prefix: str) -> list[PrefixOwner]:
    """Return the entries of other namespaces that overlap with the prefix."""
    return [owner for owner in owners if owner.namespace != namespace and overlaps(owner.prefix, prefix)]


def belongs_to_others(owners: Collection[PrefixOwner], namespace: str, prefix: str) -> bool:
    """Whether another namespace owns keys under the prefix, and they were not handed over to this one.

    The operator never records overlapping entries for two namespaces. Such an entry is therefore a handover.
    """
    return bool(other_owners(owners, namespace, prefix)) and not is_owner(owners, namespace, prefix)


def owner_role(owner: PrefixOwner, cluster_namespace: str) -> str:
    """Return the etcd role that records an owner.

    The role omits the cluster's own namespace, because a backup can be restored in another one.
    """
    tenant = "" if owner.namespace == cluster_namespace else owner.namespace
    return f"{OWNER_ROLE_PREFIX}{tenant}:{owner.prefix}"


def parse_owner_role(role: str, cluster_namespace: str) -> PrefixOwner | None:
    """The inverse of `owner_role`. Return None for a role without a prefix."""
    tenant, prefix = split_owner_role(role)
    return PrefixOwner(prefix=prefix, namespace=tenant or cluster_namespace) if prefix else None


def describe_handover(identity: BindingIdentity, cluster_namespace: str, cluster: str) -> str:
    """Explain that a binding's prefix has another owner. Tenants read this, so it does not name that owner."""
    owner = PrefixOwner(prefix=identity.key_prefix, namespace=identity.namespace)
    return (
        f"Keys under the prefix {identity.prefix} belong to another namespace. Recreate the binding with another "
        "spec.prefix. To hand over those keys instead, the owner of the EtcdCluster can revoke their current "
        f"user or client, and then run '{handover_command(owner, cluster_namespace, cluster)}'."
    )


def handover_command(owner: PrefixOwner, cluster_namespace: str, cluster: str) -> str:
    return f"kubectl etcd ctl {cluster} -n {cluster_namespace} -- role add {owner_role(owner, cluster_namespace)}"
