"""Reads the etcd users and roles that the operator manages. Its roles have the name prefix `ROLE_PREFIX`."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from etcd_operator.clients.etcd import limits
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.auth import (
    OWNER_ROLE_PREFIX,
    ROLE_PREFIX,
    AuthStatus,
    AuthStore,
    PasswordCheck,
    Permission,
    role_of,
)
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import ROOT_USER, Endpoint, Login

K = TypeVar("K")
T = TypeVar("T")

#: Each request is a Raft entry. Concurrent ones share a disk write.
_CONCURRENT_REQUESTS = 32
READ_TIMEOUT_SECONDS = 10.0


async def read_auth_store(
    client: EtcdClient, endpoint: Endpoint, status: AuthStatus, is_relevant: Callable[[str], bool]
) -> AuthStore:
    """Read root, the operator's roles with their users, and the users whose names `is_relevant` accepts.

    Read `status` before this call. If users or roles change during the call, the result then has an outdated auth
    revision, so it cannot be mistaken for the current state.

    Raises:
        EtcdError: A request failed, or the result exceeds a limit.
    """
    remaining_bytes = limits.MAX_AUTH_STORE_BYTES

    def count_bytes(size: int) -> None:
        nonlocal remaining_bytes
        remaining_bytes -= size
        if remaining_bytes < 0:
            raise limits.invalid_response("has too much data in the operator's users and roles")

    async def read_roles(user: str) -> frozenset[str]:
        roles = await client.user_roles(endpoint, user)
        count_bytes(sum(len(role) + limits.AUTH_ENTRY_OVERHEAD_BYTES for role in roles))
        return roles

    async def read_permissions(user: str) -> frozenset[Permission]:
        permissions = await client.role_permissions(endpoint, role_of(user))
        count_bytes(sum(len(item.key + item.range_end) + limits.AUTH_ENTRY_OVERHEAD_BYTES for item in permissions))
        return permissions

    try:
        async with asyncio.timeout(READ_TIMEOUT_SECONDS):
            roles = await client.role_names(endpoint)
            marked = {role.removeprefix(ROLE_PREFIX) for role in roles if role.startswith(ROLE_PREFIX)} - {ROOT_USER}
            names = await client.user_names(endpoint)
            users = {user for user in names if user == ROOT_USER or user in marked or is_relevant(user)}
            limits.check_count(marked | users, limits.MAX_MANAGED_USERS, "users and roles of the operator")
            return AuthStore(
                status=status,
                users=await read_each(read_roles, sorted(users)),
                roles=await read_each(read_permissions, sorted(marked)),
                owner_roles=frozenset(role for role in roles if role.startswith(OWNER_ROLE_PREFIX)),
            )
    except TimeoutError:
        raise EtcdError(ErrorKind.TIMEOUT, "reading the users and roles timed out") from None


async def check_password(client: EtcdClient, endpoint: Endpoint, login: Login) -> PasswordCheck:
    """Try to log in as an existing user. Raises `EtcdError` if the result is unknown, as without authentication."""
    try:
        await client.authenticate(endpoint, login)
    except EtcdError as error:
        if "no password user" in error.detail:
            return PasswordCheck.NO_PASSWORD
        if "invalid user ID or password" in error.detail:
            return PasswordCheck.REJECTED
        raise
    return PasswordCheck.ACCEPTED


async def read_each(read: Callable[[K], Awaitable[T]], names: Sequence[K]) -> dict[K, T]:
    """Call `read` for each name, with a limited number of concurrent requests. Raises the first error."""
    results: dict[K, T] = {}
    for start in range(0, len(names), _CONCURRENT_REQUESTS):
        batch = names[start : start + _CONCURRENT_REQUESTS]
        for name, result in zip(batch, await asyncio.gather(*map(read, batch), return_exceptions=True), strict=True):
            if isinstance(result, BaseException):
                raise result
            results[name] = result
    return results
