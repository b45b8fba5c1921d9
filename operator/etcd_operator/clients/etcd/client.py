"""gRPC client for etcd's unary calls.

Each method calls one member and converts gRPC failures to `EtcdError`. The client does not retry or fail over, because
callers target specific members. Idle connections are closed. All timeouts are in seconds.

The only retry is for an endpoint with a `login`. If etcd denies a request, the client gets a new token from that member
and repeats the request once. This covers both the first request and an expired token.
"""

# ruff: noqa: ASYNC109 - timeouts are gRPC deadlines, which also make etcd stop working on the call

import asyncio
import contextlib
import ipaddress
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import grpc
import grpc.aio
from aetcd import rpc

from etcd_operator.clients.etcd import limits, messages
from etcd_operator.core.etcd.auth import Access, Action, AuthChange, AuthStatus, Permission
from etcd_operator.core.etcd.errors import CONNECTION_ERROR_KINDS, MAX_DETAIL_CHARS, ErrorKind, EtcdError, error_from
from etcd_operator.core.etcd.model import (
    Alarm,
    AlarmKind,
    Endpoint,
    GuardedWrite,
    KeyHash,
    KeyValue,
    LeaseTime,
    Login,
    Member,
    MemberList,
    MemberReport,
    Page,
)

#: Long enough to reuse a connection for all calls of one reconcile.
IDLE_TIMEOUT_SECONDS = 3.0
#: The same for a connection that `EtcdClient.keep_open` has kept.
KEPT_IDLE_TIMEOUT_SECONDS = 60.0

#: A login needs a quorum and a bcrypt comparison.
_LOGIN_TIMEOUT_SECONDS = 5.0
_AUTHENTICATE = ("Auth", "Authenticate")

#: The methods that change nothing. Any other counts as a write, except for a request to list the alarms.
_READ_METHODS = frozenset(
    {"Status", "MemberList", "HashKV", "Range", "LeaseLeases", "LeaseTimeToLive"}
    | {"Authenticate", "AuthStatus", "UserList", "UserGet", "RoleList", "RoleGet"}
)

_CHANNEL_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.enable_http_proxy", 0),  # Proxy environment variables must not apply to pod addresses.
    ("grpc.use_local_subchannel_pool", 1),  # Channels must not share reconnect backoff.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.enable_retries", 0),
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.max_metadata_size", limits.MAX_METADATA_BYTES),
    ("grpc.absolute_max_metadata_size", limits.MAX_METADATA_BYTES),
)


def _no_count(_method: str, _outcome: str) -> None:
    """Default metrics callback, which does nothing."""


#: Identifies a connection by its member and its limit for a response in bytes.
_ConnectionKey = tuple[Endpoint, int]


@dataclass(slots=True)
class _Connection:
    channel: Any
    calls: int = 0
    broken: bool = False
    is_kept: bool = False
    idle_timer: asyncio.TimerHandle | None = None

    def cancel_idle_timer(self) -> None:
        if self.idle_timer is not None:
            self.idle_timer.cancel()
            self.idle_timer = None


class EtcdClient:
    """Client for any number of etcd clusters. Use it on one event loop and close it with `aclose`.

    Args:
        count: Metrics callback. Receives the method, such as "Status", and "ok" or the error kind after each call.
        before_write: Called with the method just before each request that can change etcd. It raises to prevent it.
        idle: Seconds after which an unused connection is closed.
        max_value_bytes: The limit for a `range` response with a single key.
    """

    def __init__(
        self,
        *,
        count: Callable[[str, str], None] = _no_count,
        before_write: Callable[[str], None] = lambda method: None,
        idle: float = IDLE_TIMEOUT_SECONDS,
        max_value_bytes: int = limits.MAX_DATA_BYTES,
    ) -> None:
        self._count = count
        self._before_write = before_write
        self._idle = idle
        self._max_value_bytes = max_value_bytes
        # Tokens are kept per member, because a member forgets tokens when it restarts and expires those not sent to it.
        self._tokens: dict[Endpoint, str] = {}
        self._login_locks: defaultdict[Endpoint, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._connections: dict[_ConnectionKey, _Connection] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._closed = False

    async def __aenter__(self) -> "EtcdClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close all connections. In-flight and later calls raise `EtcdError`."""
        self._closed = True
        for key in list(self._connections):
            self._drop(key)
        while self._closing:
            await asyncio.gather(*self._closing, return_exceptions=True)

    @property
    def open_connections(self) -> int:
        return len(self._connections)

    def keep_open(self, endpoints: Iterable[Endpoint]) -> None:
        """Let the existing connections to these members stay idle for `KEPT_IDLE_TIMEOUT_SECONDS`."""
        for key, connection in self._find_connections(endpoints):
            connection.is_kept = True
            self._release(key, connection)

    def close_kept(self, endpoints: Iterable[Endpoint]) -> None:
        """Close the connections that `keep_open` has kept, once their running calls have finished."""
        for key, connection in self._find_connections(endpoints):
            if connection.is_kept:
                del self._connections[key]
                self._release(key, connection)

    # Queries

    async def status(self, endpoint: Endpoint, *, timeout: float = 2.0) -> MemberReport:
        """Return the member's own status. This works without a quorum or a leader."""
        key = (endpoint, limits.MAX_RESPONSE_BYTES)
        content = await self._exchange(key, "Maintenance", "Status", rpc.StatusRequest(), timeout)
        response = limits.parse_response(rpc.StatusResponse, content)
        additions = limits.parse_response(messages.StatusAdditions, content)
        limits.check_count(response.version, limits.MAX_VERSION_CHARS, "characters in the version")
        limits.check_count(response.errors, limits.MAX_ENTRIES, "errors")
        return MemberReport(
            cluster_id=response.header.cluster_id,
            member_id=response.header.member_id,
            version=response.version,
            leader_id=response.leader,
            is_learner=response.isLearner,
            raft_index=response.raftIndex,
            raft_applied_index=response.raftAppliedIndex,
            raft_term=response.raftTerm,
            revision=response.header.revision,
            db_size=response.dbSize,
            db_size_in_use=response.dbSizeInUse,
            quota_bytes=max(additions.db_size_quota, 0),
            storage_version=_version(additions.storage_version),
            downgrade_target=_version(additions.downgrade_info.target_version),
            errors=tuple(error[:MAX_DETAIL_CHARS] for error in response.errors),
        )

    async def members(self, endpoint: Endpoint, *, linearizable: bool, timeout: float = 2.0) -> MemberList:
        """Return the member list: confirmed by a quorum if `linearizable`, otherwise local. Learners reject this."""
        request = rpc.MemberListRequest(linearizable=linearizable)
        response = await self._call(endpoint, "Cluster", "MemberList", request, rpc.MemberListResponse, timeout)
        return _member_list(response)

    async def alarms(self, endpoint: Endpoint, *, timeout: float = 2.0) -> tuple[Alarm, ...]:
        """Return the cluster's active alarms. This requires a quorum."""
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.GET)
        response = await self._call(endpoint, "Maintenance", "Alarm", request, rpc.AlarmResponse, timeout)
        limits.check_count(response.alarms, limits.MAX_ENTRIES, "alarms")
        return tuple(Alarm(member_id=alarm.memberID, kind=_alarm_kind(alarm.alarm)) for alarm in response.alarms)

    async def hash_kv(self, endpoint: Endpoint, revision: int = 0, *, timeout: float = 30.0) -> KeyHash:
        """Hash the member's keys up to `revision` (0 for the latest). A mismatch between members means corruption."""
        request = rpc.HashKVRequest(revision=revision)
        response = await self._call(endpoint, "Maintenance", "HashKV", request, rpc.HashKVResponse, timeout)
        return KeyHash(
            revision=response.header.revision,
            hash=response.hash,
            compact_revision=response.compact_revision,
        )

    # Membership and maintenance

    async def member_add(
        self, endpoint: Endpoint, peer_urls: tuple[str, ...], *, learner: bool = True, timeout: float = 5.0
    ) -> tuple[Member, MemberList]:
        """Add a member, and return it with the updated member list."""
        request = rpc.MemberAddRequest(peerURLs=peer_urls, isLearner=learner)
        response = await self._call(endpoint, "Cluster", "MemberAdd", request, rpc.MemberAddResponse, timeout)
        return _member(response.member), _member_list(response)

    async def member_remove(self, endpoint: Endpoint, member_id: int, *, timeout: float = 5.0) -> MemberList:
        """Remove a member and return the updated member list. Its ID can never rejoin."""
        request = rpc.MemberRemoveRequest(ID=member_id)
        return _member_list(
            await self._call(endpoint, "Cluster", "MemberRemove", request, rpc.MemberRemoveResponse, timeout)
        )

    async def member_promote(self, endpoint: Endpoint, member_id: int, *, timeout: float = 5.0) -> MemberList:
        """Promote a learner to a voter and return the updated member list."""
        request = rpc.MemberPromoteRequest(ID=member_id)
        return _member_list(
            await self._call(endpoint, "Cluster", "MemberPromote", request, rpc.MemberPromoteResponse, timeout)
        )

    async def move_leader(self, endpoint: Endpoint, target_id: int, *, timeout: float = 5.0) -> None:
        """Transfer leadership to a voter. Fails with `not_leader` unless `endpoint` is the current leader."""
        request = rpc.MoveLeaderRequest(targetID=target_id)
        await self._call(endpoint, "Maintenance", "MoveLeader", request, rpc.MoveLeaderResponse, timeout)

    async def raise_alarm(self, endpoint: Endpoint, alarm: Alarm, *, timeout: float = 5.0) -> None:
        """Activate an alarm, unless it is active. Raises ValueError for AlarmKind.OTHER.

        The member has applied the alarm when it responds. After a timeout, it may still be applied.
        """
        request = _alarm_request(rpc.AlarmRequest.ACTIVATE, alarm)
        await self._call(endpoint, "Maintenance", "Alarm", request, rpc.AlarmResponse, timeout)

    async def disarm(self, endpoint: Endpoint, alarm: Alarm, *, timeout: float = 5.0) -> None:
        """Clear an alarm, which recurs if its cause remains. Raises ValueError for AlarmKind.OTHER."""
        request = _alarm_request(rpc.AlarmRequest.DEACTIVATE, alarm)
        await self._call(endpoint, "Maintenance", "Alarm", request, rpc.AlarmResponse, timeout)

    async def defragment(self, endpoint: Endpoint, *, timeout: float = 10.0) -> None:
        """Rewrite the member's database file to release unused space. The member serves no requests meanwhile.

        etcd continues after a timeout (Defrag in server/storage/backend). The member responds when it has finished.
        """
        await self._call(
            endpoint, "Maintenance", "Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse, timeout
        )

    async def enable_downgrade(self, endpoint: Endpoint, version: str, *, timeout: float = 5.0) -> None:
        """Validate and enable a downgrade to the previous minor `version`, such as `3.6`.

        etcd migrates the storage of all members a few seconds later. Repeating the request is an error.
        """
        request = rpc.DowngradeRequest(action=rpc.DowngradeRequest.ENABLE, version=version)
        await self._call(endpoint, "Maintenance", "Downgrade", request, rpc.DowngradeResponse, timeout)

    async def cancel_downgrade(self, endpoint: Endpoint, *, timeout: float = 2.0) -> None:
        """Disable the downgrade, if one is enabled.

        etcd 3.6 and 3.7 report success even if the request fails (downgradeCancel in server/etcdserver/v3_server.go).
        Read the result from `status`. etcd 3.5 disables the downgrade but never responds (DowngradeInfoSet in
        server/etcdserver/apply.go), so the call times out and succeeds when it is repeated.
        """
        request = rpc.DowngradeRequest(action=rpc.DowngradeRequest.CANCEL)
        try:
            await self._call(endpoint, "Maintenance", "Downgrade", request, rpc.DowngradeResponse, timeout)
        except EtcdError as error:
            if "no inflight downgrade job" not in error.detail:
                raise

    async def commit(self, endpoint: Endpoint) -> None:
        """Force a backend commit on every member, so that its status shows the space that a compaction freed.

        A commit needs a write, and during NOSPACE only alarms can be written. This method therefore raises and clears
        an alarm for a nonexistent member. Call it only during NOSPACE. Otherwise it briefly blocks writes.
        """
        for action in (rpc.AlarmRequest.ACTIVATE, rpc.AlarmRequest.DEACTIVATE):
            request = rpc.AlarmRequest(action=action, memberID=1, alarm=rpc.NOSPACE)
            await self._call(endpoint, "Maintenance", "Alarm", request, rpc.AlarmResponse, 5.0)

    async def write_nothing(self, endpoint: Endpoint, *, timeout: float = 5.0) -> None:
        """Append a no-op entry to the Raft log by disarming an alarm for member ID 0, which never exists.

        No key, revision or alarm changes. See AlarmStore.Deactivate in server/etcdserver/api/v3alarm (etcd 3.6).
        """
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=0, alarm=rpc.NOSPACE)
        await self._call(endpoint, "Maintenance", "Alarm", request, rpc.AlarmResponse, timeout)

    async def is_write_blocked(self, endpoint: Endpoint, *, timeout: float = 5.0) -> bool:
        """Return whether the member rejects writes because of a CORRUPT alarm. This requires a quorum.

        The test revokes lease 0, which never exists. In etcd 3.4 and 3.5, a listed CORRUPT alarm has no effect after
        a NOSPACE alarm was raised or disarmed (applierV3backend.Alarm in server/etcdserver/apply.go).
        """
        try:
            await self._call(
                endpoint, "Lease", "LeaseRevoke", rpc.LeaseRevokeRequest(ID=0), rpc.LeaseRevokeResponse, timeout
            )
        except EtcdError as error:
            if error.kind not in (ErrorKind.CORRUPT, ErrorKind.NOT_FOUND):
                raise
            return error.kind == ErrorKind.CORRUPT
        return False

    # Leases

    async def lease_ids(self, endpoint: Endpoint, *, timeout: float = 10.0) -> tuple[int, ...]:
        """Return the IDs of the leases that the member knows, in ascending order. The read is not linearizable."""
        key = (endpoint, limits.MAX_LEASE_LIST_BYTES)
        content = await self._exchange(key, "Lease", "LeaseLeases", rpc.LeaseLeasesRequest(), timeout)
        return tuple(sorted(lease.ID for lease in limits.parse_response(rpc.LeaseLeasesResponse, content).leases))

    async def lease_time(self, endpoint: Endpoint, lease_id: int, *, timeout: float = 5.0) -> LeaseTime:
        """Return a lease's time to live, as the leader sees it. An unknown lease is expired and was granted 0 s."""
        request = rpc.LeaseTimeToLiveRequest(ID=lease_id)
        response = await self._call(endpoint, "Lease", "LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse, timeout)
        return LeaseTime(granted_seconds=response.grantedTTL, remaining_seconds=response.TTL)

    async def count_lease_keys(self, endpoint: Endpoint, lease_id: int, *, timeout: float = 10.0) -> int:
        """Return how many keys are attached to a lease, as the leader sees it. An unknown lease has none."""
        request = rpc.LeaseTimeToLiveRequest(ID=lease_id, keys=True)
        content = await self._exchange((endpoint, limits.MAX_DATA_BYTES), "Lease", "LeaseTimeToLive", request, timeout)
        return len(limits.parse_response(rpc.LeaseTimeToLiveResponse, content).keys)

    async def renew_lease(self, endpoint: Endpoint, lease_id: int, *, timeout: float = 2.0) -> None:
        """Renew a lease if it exists. For an expired lease, etcd responds only after it has revoked the lease."""
        # The method is a stream. With one message in each direction, it is the same as a unary call on the wire.
        request = rpc.LeaseKeepAliveRequest(ID=lease_id)
        await self._call(endpoint, "Lease", "LeaseKeepAlive", request, rpc.LeaseKeepAliveResponse, timeout)

    # Users and roles. etcd sends all of these requests through Raft, so even the reads need a quorum.

    async def auth_status(self, endpoint: Endpoint, *, timeout: float = 2.0) -> AuthStatus:
        request = rpc.AuthStatusRequest()
        response = await self._call(endpoint, "Auth", "AuthStatus", request, rpc.AuthStatusResponse, timeout)
        cluster_id = response.header.cluster_id
        return AuthStatus(cluster_id=cluster_id, enabled=response.enabled, revision=response.authRevision)

    async def is_auth_enabled(self, endpoint: Endpoint, *, timeout: float = 5.0) -> bool:
        """Return whether authentication is enabled. Unlike `auth_status`, this also works with etcd 3.4."""
        try:
            return (await self.auth_status(endpoint, timeout=timeout)).enabled
        except EtcdError as error:
            if "unknown method" not in error.detail:
                raise
        try:
            await self._send((endpoint, limits.MAX_RESPONSE_BYTES), *_AUTHENTICATE, rpc.AuthenticateRequest(), timeout)
        except EtcdError as error:
            if "authentication is not enabled" in error.detail:
                return False
            if error.kind != ErrorKind.AUTH:
                raise
        return True

    async def log_in(self, endpoint: Endpoint) -> str:
        """Return the token for a stream, or "" if etcd requires none. This needs no quorum without a login."""
        if endpoint.login:
            await self.get(endpoint, b"\0", serializable=True)
        return self.token(endpoint)

    def token(self, endpoint: Endpoint) -> str:
        """Return the token of the last request to the endpoint, or "" if none was needed."""
        return self._tokens.get(endpoint, "")

    async def user_names(self, endpoint: Endpoint, *, timeout: float = 5.0) -> frozenset[str]:
        key = (endpoint, limits.MAX_NAME_LIST_BYTES)
        content = await self._exchange(key, "Auth", "UserList", rpc.AuthUserListRequest(), timeout)
        return frozenset(limits.parse_response(rpc.AuthUserListResponse, content).users)

    async def role_names(self, endpoint: Endpoint, *, timeout: float = 5.0) -> frozenset[str]:
        key = (endpoint, limits.MAX_NAME_LIST_BYTES)
        content = await self._exchange(key, "Auth", "RoleList", rpc.AuthRoleListRequest(), timeout)
        return frozenset(limits.parse_response(rpc.AuthRoleListResponse, content).roles)

    async def user_roles(self, endpoint: Endpoint, user: str, *, timeout: float = 5.0) -> frozenset[str]:
        request = rpc.AuthUserGetRequest(name=user)
        response = await self._call(endpoint, "Auth", "UserGet", request, rpc.AuthUserGetResponse, timeout)
        return frozenset(response.roles)

    async def role_permissions(self, endpoint: Endpoint, role: str, *, timeout: float = 5.0) -> frozenset[Permission]:
        request = rpc.AuthRoleGetRequest(role=role)
        response = await self._call(endpoint, "Auth", "RoleGet", request, rpc.AuthRoleGetResponse, timeout)
        try:
            return frozenset(Permission(item.key, item.range_end, Access(item.permType)) for item in response.perm)
        except ValueError:
            raise limits.invalid_response("has an unknown permission type") from None

    async def change_auth(self, endpoint: Endpoint, change: AuthChange, *, timeout: float = 5.0) -> None:
        """Send one auth change. Repeating a change fails. A change can also fail other clients' in-flight requests."""
        key = (endpoint, limits.MAX_RESPONSE_BYTES)
        await self._exchange(key, "Auth", change.action.value, _auth_request(change), timeout)

    # Key-value access for tests, helper pods and keyspace comparison. The operator never writes keys.

    async def put(self, endpoint: Endpoint, key: bytes, value: bytes, *, timeout: float = 5.0) -> int:
        """Write a key and return the new revision."""
        request = rpc.PutRequest(key=key, value=value)
        response = await self._call(endpoint, "KV", "Put", request, rpc.PutResponse, timeout)
        return int(response.header.revision)

    async def write_guarded(
        self, endpoint: Endpoint, writes: Sequence[GuardedWrite], *, timeout: float = 30.0
    ) -> list[bool]:
        """Apply the writes whose guards hold, all in one revision. Return for each write whether it was applied.

        Each write is a nested transaction, so etcd accepts one fewer than its `max-txn-ops`.
        """
        request = rpc.TxnRequest()
        for write in writes:
            nested = request.success.add().request_txn
            nested.compare.add(key=write.key, target=rpc.Compare.MOD, mod_revision=write.mod_revision)
            if write.is_required:
                request.compare.extend(nested.compare)
            if write.value is None:
                nested.success.add().request_delete_range.key = write.key
            else:
                nested.success.add(request_put=rpc.PutRequest(key=write.key, value=write.value))
        response = await self._call(endpoint, "KV", "Txn", request, rpc.TxnResponse, timeout)
        if not response.succeeded:
            return [False] * len(writes)
        return [item.response_txn.succeeded for item in response.responses]

    async def get(
        self, endpoint: Endpoint, key: bytes, *, revision: int = 0, serializable: bool = False, timeout: float = 5.0
    ) -> bytes | None:
        """Return the value of a key at `revision` (0 for the latest), or None if it does not exist.

        A `serializable` read uses the member's local data and needs no quorum. For a value of 32 KiB or more, use
        `range`.
        """
        request = rpc.RangeRequest(key=key, revision=revision, serializable=serializable)
        response = await self._call(endpoint, "KV", "Range", request, rpc.RangeResponse, timeout)
        return bytes(response.kvs[0].value) if response.kvs else None

    async def range(
        self,
        endpoint: Endpoint,
        start: bytes,
        end: bytes,
        *,
        limit: int,
        revision: int = 0,
        keys_only: bool = False,
        serializable: bool = False,
        timeout: float = 10.0,
    ) -> Page:
        """Read up to `limit` keys in [start, end) at `revision` (0 for the latest), by default linearizably."""
        request = rpc.RangeRequest(
            key=start, range_end=end, limit=limit, revision=revision, keys_only=keys_only, serializable=serializable
        )
        max_bytes = self._max_value_bytes if limit == 1 else limits.MAX_DATA_BYTES
        content = await self._exchange((endpoint, max_bytes), "KV", "Range", request, timeout)
        limits.check_key_count(content, limit)
        response = limits.parse_response(rpc.RangeResponse, content)
        limits.check_count(response.kvs, limit, "keys")
        pairs = tuple(_key_value(pair) for pair in response.kvs)
        return Page(pairs=pairs, more=bool(response.more), revision=int(response.header.revision), count=response.count)

    async def count(
        self,
        endpoint: Endpoint,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        timeout: float = 10.0,
    ) -> tuple[int, int]:
        """Return the number of keys under `prefix` at `revision` (0 for the latest), and the current revision."""
        keys = Permission.for_prefix(prefix, Access.READ)
        request = rpc.RangeRequest(
            key=keys.key, range_end=keys.range_end, count_only=True, revision=revision, serializable=serializable
        )
        response = await self._call(endpoint, "KV", "Range", request, rpc.RangeResponse, timeout)
        return int(response.count), int(response.header.revision)

    # Connections

    async def _call(
        self, endpoint: Endpoint, service: str, method: str, request: Any, response_type: Any, timeout: float
    ) -> Any:
        content = await self._exchange((endpoint, limits.MAX_RESPONSE_BYTES), service, method, request, timeout)
        return limits.parse_response(response_type, content)

    async def _exchange(self, key: _ConnectionKey, service: str, method: str, request: Any, timeout: float) -> bytes:
        """Make a call, log in if etcd requires it, and return the response without parsing it."""
        endpoint, _ = key
        if endpoint.login is None:
            return await self._send(key, service, method, request, timeout)
        token = self.token(endpoint)
        try:
            return await self._send(key, service, method, request, timeout, token)
        except EtcdError as error:
            # etcd holds a request until it has applied the Raft index in the token, and a restore resets that index.
            # Other requests also time out without a quorum, when no new token could be issued.
            needs_no_quorum = method == "Status" or getattr(request, "serializable", False)
            if error.kind == ErrorKind.TIMEOUT and needs_no_quorum:
                self._tokens.pop(endpoint, None)
            if not error.needs_token:
                raise
        # A password check is slow by design, so concurrent calls share one.
        async with self._login_locks[endpoint]:
            if self.token(endpoint) == token:
                self._tokens[endpoint] = await self.authenticate(endpoint, endpoint.login)
        return await self._send(key, service, method, request, timeout, self.token(endpoint))

    async def authenticate(self, endpoint: Endpoint, login: Login) -> str:
        """Log in and return a new token. Other requests log in by themselves."""
        request = rpc.AuthenticateRequest(name=login.user, password=login.password)
        key = (endpoint, limits.MAX_RESPONSE_BYTES)
        content = await self._send(key, *_AUTHENTICATE, request, _LOGIN_TIMEOUT_SECONDS)
        token: str = limits.parse_response(rpc.AuthenticateResponse, content).token
        if not (token.isascii() and token.isprintable()):
            raise limits.invalid_response("has an invalid token")
        return token

    async def _send(
        self, key: _ConnectionKey, service: str, method: str, request: Any, timeout: float, token: str = ""
    ) -> bytes:
        if not _is_read(method, request):
            self._before_write(method)
        connection = self._connect(key)
        connection.calls += 1
        result, error, outcome = b"", None, "cancelled"
        try:
            path = f"/etcdserverpb.{service}/{method}"
            result, error = await _call_unary(connection.channel, path, request, timeout, token)
            outcome = error.kind if error else "ok"
        finally:
            connection.calls -= 1
            # After a connection error, the next call opens a new connection to avoid the reconnect backoff.
            connection.broken |= outcome in CONNECTION_ERROR_KINDS
            self._release(key, connection)
            self._count(method, outcome)
        if error:
            raise error
        return result

    def _find_connections(self, endpoints: Iterable[Endpoint]) -> Iterator[tuple[_ConnectionKey, _Connection]]:
        keys = ((endpoint, limits.MAX_RESPONSE_BYTES) for endpoint in endpoints)
        return ((key, self._connections[key]) for key in keys if key in self._connections)

    def _connect(self, key: _ConnectionKey) -> _Connection:
        if self._closed:
            raise EtcdError(ErrorKind.UNAVAILABLE, "the client is closing")
        connection = self._connections.get(key)
        if connection is None:
            endpoint, max_bytes = key
            connection = self._connections[key] = _Connection(open_channel(endpoint, grpc.aio, max_bytes=max_bytes))
        connection.cancel_idle_timer()
        return connection

    def _release(self, key: _ConnectionKey, connection: _Connection) -> None:
        """Release a connection. After its last call, close it if it is broken, or else start its idle timer."""
        if connection.broken and self._connections.get(key) is connection:
            del self._connections[key]
        if self._connections.get(key) is not connection:
            if not connection.calls:
                self._close(connection)
        elif not connection.calls:
            connection.cancel_idle_timer()
            seconds = KEPT_IDLE_TIMEOUT_SECONDS if connection.is_kept else self._idle
            connection.idle_timer = asyncio.get_running_loop().call_later(seconds, self._drop, key)

    def _drop(self, key: _ConnectionKey) -> None:
        self._close(self._connections.pop(key))

    def _close(self, connection: _Connection) -> None:
        connection.cancel_idle_timer()
        task = asyncio.ensure_future(_close_channel(connection.channel))
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def _is_read(method: str, request: Any) -> bool:
    return method in _READ_METHODS or (method == "Alarm" and request.action == rpc.AlarmRequest.GET)


async def _call_unary(
    channel: Any, path: str, request: Any, timeout: float, token: str
) -> tuple[bytes, EtcdError | None]:
    """Make one call and return (response, None) or (b"", error).

    Raising the error here would keep the call and its channel referenced. A referenced channel keeps reconnecting even
    after it is closed (observed with grpcio 1.85).
    """
    try:
        call = channel.unary_unary(path, request_serializer=type(request).SerializeToString)
        return await call(request, timeout=timeout, metadata=token_metadata(token)), None
    except grpc.aio.AioRpcError as error:
        return b"", error_from(error.code().name, error.details() or "")
    except grpc.aio.UsageError as error:  # the channel was closed by `aclose` before the call
        return b"", EtcdError(ErrorKind.UNAVAILABLE, "the client is closing", detail=str(error))
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        # gRPC raises CancelledError when `aclose` closes the channel, although the caller was not canceled.
        return b"", EtcdError(ErrorKind.UNAVAILABLE, "the client is closing")


def token_metadata(token: str) -> tuple[tuple[str, str], ...] | None:
    """Return the gRPC metadata that presents a token to etcd, or None for ""."""
    return (("token", token),) if token else None


async def _close_channel(channel: Any) -> None:
    with contextlib.suppress(grpc.aio.UsageError):  # closed twice: by `aclose` and by its last call
        await channel.close()


def open_channel(endpoint: Endpoint, api: Any, extra_options: Sequence[tuple[str, int]] = (), *, max_bytes: int) -> Any:
    """Open a channel to one member. `api` is the module `grpc.aio`, or `grpc` for blocking calls.

    Raises:
        EtcdError: The TLS credentials are too large.
    """
    options = [*_CHANNEL_OPTIONS, ("grpc.max_receive_message_length", max_bytes), *extra_options]
    target = _target(endpoint.address)
    if endpoint.tls is None:
        return api.insecure_channel(target, options=options)
    if endpoint.server_name is not None:
        options.append(("grpc.ssl_target_name_override", endpoint.server_name))
    identity = endpoint.tls
    limits.check_identity(identity)
    credentials = grpc.ssl_channel_credentials(identity.ca or None, identity.key, identity.cert)
    return api.secure_channel(target, credentials, options=options)


def _target(address: str) -> str:
    """Convert host:port to a gRPC target whose scheme prevents a DNS lookup of an IP address."""
    host, _, _port = address.rpartition(":")
    try:
        version = ipaddress.ip_address(host.strip("[]")).version
    except ValueError:
        return f"dns:///{address}"
    return f"ipv{version}:{address}"


def _alarm_request(action: int, alarm: Alarm) -> Any:
    if alarm.kind is AlarmKind.OTHER:
        raise ValueError("only alarms of a known kind can be raised or disarmed")
    kind = rpc.NOSPACE if alarm.kind is AlarmKind.NOSPACE else rpc.CORRUPT
    return rpc.AlarmRequest(action=action, memberID=alarm.member_id, alarm=kind)


def _auth_request(change: AuthChange) -> Any:
    user, role, permission = change.user, change.role, change.permission
    keys = {"key": permission.key, "range_end": permission.range_end} if permission else {}
    access = {"permType": int(permission.access)} if permission else {}
    requests = {
        Action.ADD_USER: rpc.AuthUserAddRequest(
            name=user, password=change.password, options=rpc.UserAddOptions(no_password=not change.password)
        ),
        Action.CHANGE_PASSWORD: rpc.AuthUserChangePasswordRequest(name=user, password=change.password),
        Action.DELETE_USER: rpc.AuthUserDeleteRequest(name=user),
        Action.GRANT_ROLE: rpc.AuthUserGrantRoleRequest(user=user, role=role),
        Action.REVOKE_ROLE: rpc.AuthUserRevokeRoleRequest(name=user, role=role),
        Action.ADD_ROLE: rpc.AuthRoleAddRequest(name=role),
        Action.DELETE_ROLE: rpc.AuthRoleDeleteRequest(role=role),
        Action.GRANT_PERMISSION: rpc.AuthRoleGrantPermissionRequest(name=role, perm=rpc.Permission(**keys, **access)),
        Action.REVOKE_PERMISSION: rpc.AuthRoleRevokePermissionRequest(role=role, **keys),
        Action.ENABLE: rpc.AuthEnableRequest(),
        Action.DISABLE: rpc.AuthDisableRequest(),
    }
    return requests[change.action]


def _key_value(message: Any) -> KeyValue:
    return KeyValue(
        key=message.key,
        value=message.value,
        lease=message.lease,
        create_revision=message.create_revision,
        mod_revision=message.mod_revision,
        version=message.version,
    )


def _member(message: Any) -> Member:
    limits.check_count(message.peerURLs, limits.MAX_URLS_PER_MEMBER, "peer URLs for one member")
    limits.check_count(message.clientURLs, limits.MAX_URLS_PER_MEMBER, "client URLs for one member")
    return Member(
        id=message.ID,
        name=message.name,
        peer_urls=tuple(message.peerURLs),
        client_urls=tuple(message.clientURLs),
        is_learner=message.isLearner,
    )


def _member_list(response: Any) -> MemberList:
    limits.check_count(response.members, limits.MAX_ENTRIES, "members")
    members = sorted((_member(member) for member in response.members), key=lambda member: member.id)
    return MemberList(cluster_id=response.header.cluster_id, members=tuple(members))


def _alarm_kind(number: int) -> AlarmKind:
    known = {rpc.NOSPACE: AlarmKind.NOSPACE, rpc.CORRUPT: AlarmKind.CORRUPT}
    return known.get(number, AlarmKind.OTHER)


def _version(encoded: bytes) -> str | None:
    return encoded[: limits.MAX_VERSION_CHARS].decode(errors="replace") or None
