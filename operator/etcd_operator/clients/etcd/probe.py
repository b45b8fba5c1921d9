"""Probes all members of a cluster concurrently. A probe reads a member's status and its member list.

A probe retries a timeout once, so that a lost packet does not make a member appear down. It also retries a broken
connection once, because the connection may be left over from the previous reconcile.

If a member times out while the others have a quorum, the probe also appends an entry to the Raft log. The entry
changes no data. See `_append_log_entry`.
"""

# ruff: noqa: ASYNC109 - timeouts are gRPC deadlines, which also make etcd stop working on the call
import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from datetime import UTC, datetime
from typing import TypeVar

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.durations import time_for_data
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, KeyHash, MemberList, MemberProbe, MemberReport

T = TypeVar("T")

#: Time limit for probing all members, including retries.
PROBE_BUDGET_SECONDS = 4.5

#: The limit for hashing an empty database.
HASH_TIMEOUT_SECONDS = 60.0

#: An election can finish within this time, so an older status is refreshed before its leader ID is used.
_MAX_STATUS_AGE_SECONDS = 0.5

#: Timeout per attempt for a member that is starting or shutting down.
_SHORT_TIMEOUT_SECONDS = 0.3

#: etcd sends no notification when an election ends, so the probe polls.
_ELECTION_POLL_SECONDS = 0.1

#: Part of the probe's time limit that is reserved for reading the local member list if the linearizable read fails.
_RESERVE_SECONDS = 0.4


async def probe_members(
    client: EtcdClient,
    endpoints: Mapping[str, Endpoint],
    *,
    starting: Collection[str] = (),
    leaving: Collection[str] = (),
    keep_open: bool = False,
    timeout: float = 2.0,
    election: float = 2.0,
    budget: float = PROBE_BUDGET_SECONDS,
) -> dict[str, MemberProbe]:
    """Query each member's status and member list, and return the results by member name.

    Args:
        starting: Members that just started. They accept connections long before they respond, so the wait is short.
        leaving: Removed members that are shutting down. The waits for a response and for a leader are both short.
        keep_open: Whether to use the connections of the last such probe, and to keep them. Otherwise they are closed,
            because only a new handshake shows whether the certificates are still valid and trusted.
        timeout: Seconds per attempt.
        election: Seconds to wait for a member to have a leader.
        budget: Seconds for all queries. Appending the log entry can add a fraction of a second.
    """
    if not keep_open:
        client.close_kept(endpoints.values())
    transitioning = {*starting, *leaving}
    answers = await asyncio.gather(
        *(
            _probe_member(
                client,
                endpoint,
                _SHORT_TIMEOUT_SECONDS if name in transitioning else timeout,
                _SHORT_TIMEOUT_SECONDS if name in leaving else election,
                budget,
            )
            for name, endpoint in endpoints.items()
        )
    )
    probes = dict(zip(endpoints, answers, strict=True))
    confirmed = [name for name, probe in probes.items() if probe.linearizable]
    if confirmed and any(_has_timed_out(probe) for name, probe in probes.items() if name not in leaving):
        await _append_log_entry(client, endpoints[confirmed[0]])
    if keep_open:
        client.keep_open(endpoints.values())
    return probes


def _has_timed_out(probe: MemberProbe) -> bool:
    return probe.status is None and probe.error is not None and probe.error.kind == ErrorKind.TIMEOUT


async def _append_log_entry(client: EtcdClient, endpoint: Endpoint) -> None:
    """Request the alarm list, which etcd serves through the Raft log. A failure is left to the next probe.

    A starting member serves clients only after one of its own proposals has been applied. After it receives a snapshot,
    it updates its applied index only when the next entry arrives. While that index is more than 5,000 entries behind
    the commit index, the member rejects its own proposals with "too many requests" (processInternalRaftRequestOnce in
    server/etcdserver/v3_server.go). Without writes from clients, it would never start.

    Unlike `EtcdClient.write_nothing`, this request is a read. The probe has not verified the member's cluster ID.
    """
    with contextlib.suppress(EtcdError):
        await client.alarms(endpoint, timeout=_SHORT_TIMEOUT_SECONDS)


async def fetch_key_hashes(
    client: EtcdClient, endpoints: Mapping[str, Endpoint], revision: int, size_bytes: int
) -> dict[str, KeyHash]:
    """Return each member's key hash at `revision`, by name. Members that fail or time out are omitted.

    Args:
        size_bytes: The size of the largest database, which determines the timeout.

    Raises:
        EtcdError: A member denied access. Waiting does not help in that case.
    """
    timeout = HASH_TIMEOUT_SECONDS + time_for_data(size_bytes).total_seconds()
    results = await asyncio.gather(
        *(client.hash_kv(endpoint, revision, timeout=timeout) for endpoint in endpoints.values()),
        return_exceptions=True,
    )
    for result in results:
        if isinstance(result, BaseException) and not isinstance(result, EtcdError):
            raise result
        if isinstance(result, EtcdError) and result.kind == ErrorKind.AUTH:
            raise result
    return {name: result for name, result in zip(endpoints, results, strict=True) if isinstance(result, KeyHash)}


async def _probe_member(
    client: EtcdClient, endpoint: Endpoint, timeout: float, election: float, budget: float
) -> MemberProbe:
    asked_at = datetime.now(UTC)
    started = asyncio.get_running_loop().time()
    deadline = started + budget

    def next_timeout(keep: float = 0.0) -> float:
        """Return the timeout for the next attempt, reserving `keep` seconds of the budget for later ones."""
        return min(timeout, max(deadline - keep - asyncio.get_running_loop().time(), 0.05))

    def build_result(status: MemberReport | None, members: MemberList | None, error: EtcdError | None) -> MemberProbe:
        confirmed = members is not None and error is None
        return MemberProbe(status=status, members=members, linearizable=confirmed, error=error, asked_at=asked_at)

    try:
        status = await _retry_once(lambda: client.status(endpoint, timeout=next_timeout()))
    except EtcdError as error:
        return build_result(None, None, error)
    if status.is_learner:
        return build_result(status, None, None)

    async def confirmed() -> MemberList:
        nonlocal status
        if deadline - asyncio.get_running_loop().time() < budget - _MAX_STATUS_AGE_SECONDS:
            status = await client.status(endpoint, timeout=next_timeout(keep=_RESERVE_SECONDS))
        while not status.leader_id:
            if asyncio.get_running_loop().time() > started + election:
                raise EtcdError(ErrorKind.NO_LEADER, "no leader")
            await asyncio.sleep(_ELECTION_POLL_SECONDS)
            status = await client.status(endpoint, timeout=next_timeout(keep=_RESERVE_SECONDS))
        try:
            return await client.members(endpoint, linearizable=True, timeout=next_timeout(keep=_RESERVE_SECONDS))
        except EtcdError as error:
            if error.kind == ErrorKind.LEADER_CHANGED:  # The retry needs the current leader ID.
                status = await client.status(endpoint, timeout=next_timeout(keep=_RESERVE_SECONDS))
            raise

    try:
        member_list = await _retry_once(confirmed)  # This may update `status`, so it must run first.
        return build_result(status, member_list, None)
    except EtcdError as error:
        quorum_error = error
    try:
        local_list = await client.members(endpoint, linearizable=False, timeout=next_timeout())
    except EtcdError:
        local_list = None
    return build_result(status, local_list, quorum_error)


async def _retry_once(attempt: Callable[[], Awaitable[T]]) -> T:
    """Retry once after a timeout, a broken connection or a leader change."""
    try:
        return await attempt()
    except EtcdError as error:
        if error.kind not in (ErrorKind.TIMEOUT, ErrorKind.UNAVAILABLE, ErrorKind.LEADER_CHANGED):
            raise
    return await attempt()
