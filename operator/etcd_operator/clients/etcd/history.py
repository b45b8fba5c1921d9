"""Reads etcd's revisions from a watch, and reads and leaves marks. All methods can raise `EtcdError`."""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple, Self

import grpc.aio
from aetcd import rpc

from etcd_operator.clients.etcd.client import open_channel
from etcd_operator.clients.etcd.limits import parse_response
from etcd_operator.clients.etcd.messages import RoleList
from etcd_operator.core.continuous.owners import OwnerRoles
from etcd_operator.core.etcd.auth import Access, Permission, decode_owner_role
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError, error_from
from etcd_operator.core.etcd.fingerprint import fingerprint_of
from etcd_operator.core.etcd.marks import (
    KEY_PREFIX,
    MAX_LEASE_MARK,
    MarkNames,
    Marks,
    is_key_mark,
    is_recorder_mark_key,
    next_mark,
    parse_key_mark,
)
from etcd_operator.core.etcd.model import Endpoint, hex_id

#: etcd splits a watch response at its `max-request-bytes`, which users can raise.
_MAX_MESSAGE_BYTES: Final = 256 * 2**20
#: A fixed flow control window limits the data that gRPC buffers.
_STREAM_OPTIONS: Final = (("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", 4 * 2**20))
#: A member without a leader ends the watch, instead of staying silent (api/v3rpc/rpctypes/md.go).
_REQUIRE_LEADER: Final = (("hasleader", "true"),)
_TIMEOUT_SECONDS: Final = 5.0
#: etcd visits each key of its index to count them.
_COUNT_TIMEOUT_SECONDS: Final = 25.0
#: A mark follows its revision within one batch, so these limit only the search for one that a rollback has removed.
_MAX_SEARCHED_REVISIONS: Final = 100_000
_SEARCH_TIMEOUT_SECONDS: Final = 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """All events of one revision.

    Attributes:
        events: The events in their order, as a serialized WatchResponse.
        lease_ids: The leases that its puts attach keys to.
        fingerprint, previous_fingerprint: Those of this revision and the one before it. See `core.etcd.fingerprint`.
        is_recorder_mark: It only puts the mark of a recorder.
    """

    revision: int
    events: bytes
    lease_ids: tuple[int, ...]
    fingerprint: int = 0
    previous_fingerprint: int = 0
    is_recorder_mark: bool = field(default=False, compare=False)


class _KeyMark(NamedTuple):
    mark: int = 0
    mod_revision: int = 0


@contextmanager
def _etcd_errors() -> Iterator[None]:
    try:
        yield
    except grpc.aio.AioRpcError as error:
        raise error_from(error.code().name, error.details() or "") from None


class HistoryReader:
    """A connection to the etcd that is recorded or backed up."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._channel = open_channel(endpoint, grpc.aio, _STREAM_OPTIONS, max_bytes=_MAX_MESSAGE_BYTES)
        self._keys = rpc.KVStub(self._channel)
        self._leases = rpc.LeaseStub(self._channel)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._channel.close()

    async def head(self) -> tuple[int, int]:
        """Return the cluster ID and the revision. A quorum confirms that no acknowledged write has a higher one."""
        with _etcd_errors():
            request = rpc.RangeRequest(key=b"\0", count_only=True)
            header = (await self._keys.Range(request, timeout=_TIMEOUT_SECONDS)).header
        return header.cluster_id, header.revision

    async def oldest_revision(self, present_revision: int) -> int:
        """Return the revision of the last compaction, or 1 if there was none. A watch can start there.

        Only a watch and `HashKV` report that revision, and both can read the whole history. This bisects instead.
        """
        lowest, highest = 1, present_revision
        while lowest < highest:
            middle = (lowest + highest) // 2
            if await self._is_compacted(middle):
                lowest = middle + 1
            else:
                highest = middle
        return lowest

    async def _is_compacted(self, revision: int) -> bool:
        try:
            with _etcd_errors():
                request = rpc.RangeRequest(key=b"\0", count_only=True, revision=revision)
                await self._keys.Range(request, timeout=_TIMEOUT_SECONDS)
        except EtcdError as error:
            if error.kind != ErrorKind.COMPACTED:
                raise
            return True
        return False

    async def granted_ttl(self, lease_id: int) -> int:
        """Return the seconds for which a lease was granted, or 0 if it has ended."""
        with _etcd_errors():
            request = rpc.LeaseTimeToLiveRequest(ID=lease_id)
            return int((await self._leases.LeaseTimeToLive(request, timeout=_TIMEOUT_SECONDS)).grantedTTL)

    async def has_alarm(self) -> bool:
        with _etcd_errors():
            request = rpc.AlarmRequest(action=rpc.AlarmRequest.GET)
            return bool((await rpc.MaintenanceStub(self._channel).Alarm(request, timeout=_TIMEOUT_SECONDS)).alarms)

    async def read_mark(self, names: MarkNames, expected: int = 0, since_revision: int = 0) -> int:
        """Return the owner's newest mark, or 0. This needs a leader. See `core.etcd.marks`.

        Args:
            since_revision: The revision for which the `expected` mark was left, or 0. If a client has deleted the key
                since, for example with all others, the mark still counts while etcd's history has it.
        """
        if mark := await self._find_key_mark(names.key, await self._read_key(names.key), expected, since_revision):
            return mark
        # The leases cannot be read at one moment, and a busy recorder rotates them. One pass could miss all.
        passes = [await asyncio.gather(*map(self.granted_ttl, names.lease_ids)) for _ in range(2)]
        return max(map(max, passes))

    async def advance_mark(
        self,
        names: MarkNames,
        expected: int,
        now_seconds: float,
        *,
        since_revision: int = 0,
        has_seen_keys: bool = False,
    ) -> Marks:
        """Leave a mark that stands for all writes so far, unless etcd has an alarm or has lost the `expected` one.

        A new mark would hide that loss from the next caller, if this one then failed.

        Args:
            since_revision: See `read_mark`.
            has_seen_keys: The caller saves some keys. Otherwise, no key is put into an etcd that has only marks, and
                an existing one counts as left. Two empty backups with different revisions would pause retention.
        """
        stored = await self._read_key(names.key)
        key_mark = await self._find_key_mark(names.key, stored, expected, since_revision)
        ttls = [0] if key_mark else await asyncio.gather(*map(self.granted_ttl, names.lease_ids))
        marks = Marks(expected=expected, found=max(key_mark, *ttls))
        if marks.is_missing:
            return marks
        can_use_lease = marks.found < MAX_LEASE_MARK
        needs_key = not can_use_lease or await self._has_authentication()
        if needs_key and (has_seen_keys or await self._has_other_keys()):
            mark = next_mark(marks.found, now_seconds, is_key=True)
            return replace(marks, left=await self._put_mark(names.key, mark, stored.mod_revision))
        if can_use_lease:
            return replace(marks, left=await self._rotate(names.lease_ids, ttls, next_mark(marks.found, now_seconds)))
        return replace(marks, left=marks.found)

    async def _has_authentication(self) -> bool:
        with _etcd_errors():
            status = await rpc.AuthStub(self._channel).AuthStatus(rpc.AuthStatusRequest(), timeout=_TIMEOUT_SECONDS)
        return bool(status.enabled)

    async def _has_other_keys(self) -> bool:
        _, revision = await self.head()
        return await self._count_keys(revision) > await self._count_keys(revision, KEY_PREFIX)

    async def _read_key(self, key: bytes, revision: int = 0) -> _KeyMark:
        with _etcd_errors():
            response = await self._keys.Range(rpc.RangeRequest(key=key, revision=revision), timeout=_TIMEOUT_SECONDS)
        return next((_KeyMark(parse_key_mark(pair.value), pair.mod_revision) for pair in response.kvs), _KeyMark())

    async def _find_key_mark(self, key: bytes, stored: _KeyMark, expected: int, since_revision: int) -> int:
        """Return the stored mark. If that is lower than expected, look for a higher one in etcd's history."""
        if stored.mark >= expected or not is_key_mark(expected) or not since_revision:
            return stored.mark
        cluster_id, revision = await self.head()
        if revision <= since_revision:
            return stored.mark
        start = max(since_revision, await self.oldest_revision(revision))
        mark = max(stored.mark, (await self._read_key(key, start)).mark)
        last_revision = min(revision, since_revision + _MAX_SEARCHED_REVISIONS)
        if mark >= expected or start >= last_revision:
            return mark
        # The key can have been written and deleted after `start`. A mark that is not found in time counts as lost.
        with suppress(TimeoutError):
            revisions = self._watch_revisions(cluster_id, start + 1)
            async with asyncio.timeout(_SEARCH_TIMEOUT_SECONDS), aclosing(revisions):
                async for events in revisions:
                    mark = max((mark, *(parse_key_mark(item.kv.value) for item in events if item.kv.key == key)))
                    if mark >= expected or events[0].kv.mod_revision >= last_revision:
                        break
        return mark

    async def _put_mark(self, key: bytes, mark: int, mod_revision: int) -> int:
        """Return the mark that the key has afterward, even if another pod was faster, or 0 during an alarm."""
        is_unchanged = rpc.Compare(key=key, target=rpc.Compare.MOD, result=rpc.Compare.EQUAL, mod_revision=mod_revision)
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=str(mark).encode()))
        try:
            with _etcd_errors():
                request = rpc.TxnRequest(compare=[is_unchanged], success=[put])
                response = await self._keys.Txn(request, timeout=_TIMEOUT_SECONDS)
        except EtcdError as error:
            if error.kind not in (ErrorKind.NO_SPACE, ErrorKind.CORRUPT):
                raise
            return 0
        if response.succeeded:
            return mark
        stored = await self._read_key(key)
        return stored.mark or await self._put_mark(key, mark, stored.mod_revision)  # A client can have deleted the key.

    async def _rotate(self, lease_ids: Sequence[int], ttls: Sequence[int], mark: int) -> int:
        """Of two pods that do this at once, neither revokes the newest mark, unless it stalls for two of them."""
        newest = ttls.index(max(ttls))
        for index, lease_id in enumerate(lease_ids):
            if ttls[index] and index != newest:
                await self._revoke(lease_id)
        return await self._grant(lease_ids[(newest + 1) % len(lease_ids)], mark)

    async def _revoke(self, lease_id: int) -> None:
        try:
            with _etcd_errors():
                await self._leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease_id), timeout=_TIMEOUT_SECONDS)
        except EtcdError as error:
            if error.kind not in (ErrorKind.NOT_FOUND, ErrorKind.CORRUPT):
                raise

    async def _grant(self, lease_id: int, ttl: int) -> int:
        """Return the TTL that the lease has afterward, even if another pod was faster, or 0 during an alarm."""
        try:
            with _etcd_errors():
                await self._leases.LeaseGrant(rpc.LeaseGrantRequest(ID=lease_id, TTL=ttl), timeout=_TIMEOUT_SECONDS)
        except EtcdError as error:
            if error.kind not in (ErrorKind.ALREADY_EXISTS, ErrorKind.NO_SPACE, ErrorKind.CORRUPT):
                raise
            return await self.granted_ttl(lease_id)
        return ttl

    async def owners(self, cluster_id: int) -> OwnerRoles:
        """List the owner roles. The request is a Raft entry, so the result is exact for the revision in its header."""
        with _etcd_errors():
            list_roles = self._channel.unary_unary("/etcdserverpb.Auth/RoleList")
            content = await list_roles(rpc.AuthRoleListRequest().SerializeToString(), timeout=_TIMEOUT_SECONDS)
        response = parse_response(RoleList, content)
        if response.header.cluster_id != cluster_id:
            raise EtcdError(ErrorKind.UNAVAILABLE, "another etcd cluster responded")
        names = map(decode_owner_role, response.roles)
        return OwnerRoles(response.header.revision, frozenset(filter(None, names)))

    async def watch(self, cluster_id: int, after_revision: int) -> AsyncGenerator[Change, None]:
        """Yield every later revision, without end. The error has the kind COMPACTED if one cannot be recorded."""
        key_count = await self._count_keys(after_revision)
        previous_fingerprint = _fingerprint((), key_count)
        # Some releases omit deletions if a watch starts at the compacted revision (etcd-io/etcd#18089 and #19179).
        async with aclosing(self._watch_revisions(cluster_id, after_revision)) as revisions:
            async for events in revisions:
                if events[0].kv.mod_revision <= after_revision:
                    previous_fingerprint = _fingerprint(events, key_count)
                    continue
                key_count += _count_added_keys(events)
                fingerprint = _fingerprint(events, key_count)
                yield _change_of(events, fingerprint, previous_fingerprint, hex_id(cluster_id))
                previous_fingerprint = fingerprint

    async def _count_keys(self, revision: int, prefix: str = "") -> int:
        keys = Permission.for_prefix(prefix, Access.READ)
        with _etcd_errors():
            request = rpc.RangeRequest(key=keys.key, range_end=keys.range_end, count_only=True, revision=revision)
            return int((await self._keys.Range(request, timeout=_COUNT_TIMEOUT_SECONDS)).count)

    async def _watch_revisions(self, cluster_id: int, first_revision: int) -> AsyncGenerator[Sequence[Any], None]:
        """Yield the events of each revision."""
        create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=first_revision, fragment=True)
        call = rpc.WatchStub(self._channel).Watch(metadata=_REQUIRE_LEADER)
        events: list[Any] = []
        try:
            with _etcd_errors():
                await call.write(rpc.WatchRequest(create_request=create))
                while (response := await call.read()) is not grpc.aio.EOF:
                    _check_response(response, cluster_id)
                    for event in response.events:
                        if events and event.kv.mod_revision != events[0].kv.mod_revision:
                            yield events
                            events = []
                        events.append(event)
                    if events and not response.fragment:  # Only a fragment can end within a revision.
                        yield events
                        events = []
        except asyncio.InvalidStateError:  # gRPC raises this for a write to a call that has already failed.
            raise error_from((await call.code()).name, await call.details() or "") from None
        finally:
            call.cancel()
        raise EtcdError(ErrorKind.UNAVAILABLE, "etcd ended the watch")


def _check_response(response: Any, cluster_id: int) -> None:
    if response.header.cluster_id != cluster_id:
        raise EtcdError(ErrorKind.UNAVAILABLE, "another etcd cluster responded")
    if response.compact_revision:
        raise EtcdError(ErrorKind.COMPACTED, f"the history before revision {response.compact_revision} is compacted")
    if response.canceled:
        raise error_from("UNKNOWN", response.cancel_reason or "the watch was canceled")


def _count_added_keys(events: Sequence[Any]) -> int:
    """Return the number of created keys minus that of deleted ones."""
    created: int = sum(event.kv.version == 1 for event in events)
    deleted: int = sum(event.type == rpc.Event.DELETE for event in events)
    return created - deleted


def _fingerprint(events: Sequence[Any], key_count: int) -> int:
    puts = [event.kv.SerializeToString() for event in events if event.type == rpc.Event.PUT]
    return fingerprint_of(puts, [event.kv.key for event in events if event.type == rpc.Event.DELETE], key_count)


def _change_of(events: Sequence[Any], fingerprint: int, previous_fingerprint: int, cluster_id: str) -> Change:
    revision = events[0].kv.mod_revision
    # etcd rejects such a transaction, but overlooks some that are nested or that delete all keys from a given one.
    if len({event.kv.key for event in events}) < len(events):
        raise EtcdError(ErrorKind.COMPACTED, f"revision {revision} changes one key twice, so it cannot be replayed")
    return Change(
        revision=revision,
        events=rpc.WatchResponse(events=events).SerializeToString(),
        lease_ids=tuple({event.kv.lease for event in events} - {0}),
        fingerprint=fingerprint,
        previous_fingerprint=previous_fingerprint,
        is_recorder_mark=all(
            item.type == rpc.Event.PUT and is_recorder_mark_key(item.kv.key, cluster_id) for item in events
        ),
    )
