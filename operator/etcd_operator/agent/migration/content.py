"""Reads everything that a migration must preserve, and compares two clusters. Keys and values are only hashed."""

import hashlib
import struct
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from etcd_operator.agent.common.progress import Progress
from etcd_operator.clients.etcd.auth import read_each
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import read_pages
from etcd_operator.core.etcd.auth import OWNER_ROLE_PREFIX, ROLE_PREFIX, ROOT_ROLE, Permission
from etcd_operator.core.etcd.model import Endpoint, KeyValue, hex_id

#: As the start of a range, this is the lowest key. As the end of a range, it means that there is no upper limit.
UNBOUNDED = b"\0"
#: Larger pages need fewer requests, but a member holds all values of a page in memory.
MAX_KEYS_PER_PAGE = 2000

_KEY_HEADER = struct.Struct(">6q")


@dataclass(frozen=True, kw_only=True, slots=True)
class Keys:
    """All keys at one revision."""

    count: int
    digest: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Accounts:
    """The roles of each user, and the permissions of each role. etcd does not reveal passwords."""

    users: Mapping[str, frozenset[str]]
    roles: Mapping[str, frozenset[Permission]]


@dataclass(frozen=True, kw_only=True, slots=True)
class Content:
    """The content of a cluster. `leases` has the granted TTL in seconds by lease ID."""

    keys: Keys
    leases: Mapping[int, int]
    accounts: Accounts


def encode_keys(pairs: Iterable[KeyValue]) -> bytes:
    """Encode keys with all their fields, such that different sequences have different encodings."""
    parts: list[bytes] = []
    for pair in pairs:
        sizes = (len(pair.key), len(pair.value))
        header = _KEY_HEADER.pack(*sizes, pair.create_revision, pair.mod_revision, pair.version, pair.lease)
        parts += (header, pair.key, pair.value)
    return b"".join(parts)


async def read_keys(client: EtcdClient, endpoint: Endpoint, revision: int, progress: Progress) -> Keys:
    """Hash all keys at the revision. Raises `EtcdError`."""
    digest, count = hashlib.sha256(), 0
    async for page in read_pages(client, endpoint, UNBOUNDED, UNBOUNDED, revision=revision, max_keys=MAX_KEYS_PER_PAGE):
        digest.update(encode_keys(page.pairs))
        count += len(page.pairs)
        progress.done = count
    return Keys(count=count, digest=digest.hexdigest())


async def read_leases(client: EtcdClient, endpoint: Endpoint) -> dict[int, int]:
    """Return the granted TTL in seconds by lease ID. The member must be up to date. Raises `EtcdError`."""
    times = await read_each(partial(client.lease_time, endpoint), await client.lease_ids(endpoint))
    return {lease_id: time.granted_seconds for lease_id, time in times.items()}


async def read_accounts(client: EtcdClient, endpoint: Endpoint) -> Accounts:
    """Read the users and roles, except those that an EtcdCluster manages. Raises `EtcdError`.

    If the source is an EtcdCluster, the operator replaces its managed users and roles with those in the target's spec.
    """
    role_names = {role for role in await client.role_names(endpoint) if not role.startswith(OWNER_ROLE_PREFIX)}
    managed_roles = {role for role in role_names if role.startswith(ROLE_PREFIX)}
    managed_users = {role.removeprefix(ROLE_PREFIX) for role in managed_roles}
    user_names = await client.user_names(endpoint) - managed_users
    users = await read_each(partial(client.user_roles, endpoint), sorted(user_names))
    # The role root may do everything, and etcd versions differ in the permissions that they list for it.
    other_roles = sorted(role_names - managed_roles - {ROOT_ROLE})
    return Accounts(
        users={user: roles - managed_roles for user, roles in users.items()},
        roles=await read_each(partial(client.role_permissions, endpoint), other_roles),
    )


def find_difference(source: Content, target: Content) -> str:
    """Describe the first difference in a sentence, or return "". The target may have more users and roles."""
    if source.keys.count != target.keys.count:
        return f"The source has {source.keys.count} keys, but the target has {target.keys.count}."
    if source.keys.digest != target.keys.digest:
        return "At least one key has another name, value, revision, version or lease."
    return _lease_difference(source.leases, target.leases) or _account_difference(source.accounts, target.accounts)


def _lease_difference(source: Mapping[int, int], target: Mapping[int, int]) -> str:
    if missing := source.keys() - target.keys():
        return f"Lease {hex_id(min(missing))} exists only on the source."
    if additional := target.keys() - source.keys():
        return f"Lease {hex_id(min(additional))} exists only on the target."
    for lease_id, ttl in source.items():
        # etcd raises a short TTL to a minimum that depends on its election timeout (initAndRecover in server/lease).
        if target[lease_id] < ttl:
            return f"Lease {hex_id(lease_id)} has a TTL of {target[lease_id]} seconds on the target instead of {ttl}."
    return ""


def _account_difference(source: Accounts, target: Accounts) -> str:
    for user, roles in source.users.items():
        if user not in target.users or not roles <= target.users[user]:
            return f"User {user} is missing on the target, or lacks a role there."
    for role, permissions in source.roles.items():
        if target.roles.get(role) != permissions:
            return f"Role {role} is missing on the target, or has other permissions there."
    return ""
