"""A fake `EtcdClient` for the simulated etcd.

Membership checks follow etcd's source (mayAddMember, mayRemoveMember, isLearnerReady in server/etcdserver/server.go,
ValidateConfigurationChange in api/membership/cluster.go):
- MemberAdd requires connections to a quorum of the enlarged cluster. With three voters, all must be connected.
  Before 3.5.30 and 3.6.11, that applies to any number of voters.
- A disconnected voter can always be removed. A connected voter can be removed only if enough others are connected.
- Promotion depends on the learner's last known progress, even if the learner has stopped.
"""

from collections.abc import Callable
from itertools import count
from typing import Protocol, TypeVar

from etcd_operator.core.etcd.auth import AuthChange, AuthStatus, Permission
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError, error_from
from etcd_operator.core.etcd.model import (
    Alarm,
    Endpoint,
    KeyHash,
    KeyValue,
    Login,
    Member,
    MemberList,
    MemberReport,
    Page,
)
from etcd_operator.core.etcd.version import version_number
from model.simulator.applied import live_puts
from model.simulator.auth import require_password, require_read_access, require_root
from model.simulator.etcd import Etcd, Process
from model.simulator.membership import Change, RaftMembership, is_change, member_id
from model.simulator.users import Users, log_entry

T = TypeVar("T")

#: The fraction of the leader's log that a learner needs for promotion (readyPercentThreshold).
LEARNER_READY_RATIO = 0.9


class FaultInjector(Protocol):
    """Intercepts etcd requests to inject faults."""

    def check(self) -> None: ...

    def write(self, what: str, write: Callable[[], T], failure: Callable[[], Exception]) -> T: ...


class NoFaults:
    """Passes every request through unchanged."""

    def check(self) -> None:
        pass

    def write(self, what: str, write: Callable[[], T], failure: Callable[[], Exception]) -> T:
        return write()


class ModelClient:
    """Implements the `EtcdClient` methods that the operator uses. Failures raise `EtcdError`."""

    def __init__(self, etcd: Etcd, gate: FaultInjector | None = None) -> None:
        self._etcd = etcd
        self._gate: FaultInjector = gate or NoFaults()
        self._nothing = 0

    async def aclose(self) -> None:
        """There is nothing to close."""

    async def status(self, endpoint: Endpoint, **_: float) -> MemberReport:
        self._gate.check()
        return self._etcd.report(self._etcd.reach(endpoint))

    async def members(self, endpoint: Endpoint, *, linearizable: bool, **_: float) -> MemberList:
        self._gate.check()
        process = self._reach(endpoint)
        if linearizable and not self._etcd.is_ready(process):
            raise EtcdError(ErrorKind.NO_LEADER, "no leader")
        return process.data.member_list

    async def hash_kv(self, endpoint: Endpoint, revision: int = 0, **_: float) -> KeyHash:
        self._gate.check()
        data = self._reach_as_root(endpoint).data
        if revision > data.revision:
            raise EtcdError(ErrorKind.OTHER, "required revision is a future revision")
        puts = live_puts(data.log[: revision - data.revision_offset])
        initial_revision = len(self._etcd.restored.get(data.cluster_id, ())) + data.revision_offset
        compacted = initial_revision if data.compacted else -1
        return KeyHash(revision=data.revision, hash=hash((data.diverged, *puts)), compact_revision=compacted)

    async def count(self, endpoint: Endpoint, prefix: str = "", *, revision: int = 0, **_: float) -> tuple[int, int]:
        self._gate.check()
        data = self._reach_as_root(endpoint).data
        log = data.log[: (revision or data.revision) - data.revision_offset]
        return sum(entry.startswith(f"put {prefix}") for entry in live_puts(log)), data.revision

    async def get(self, endpoint: Endpoint, key: bytes, **_: float) -> bytes | None:
        page = await self.range(endpoint, key, key + b"\0", limit=1)
        return page.pairs[0].value if page.pairs else None

    async def range(
        self, endpoint: Endpoint, start: bytes, end: bytes, *, limit: int, serializable: bool = False, **_: float
    ) -> Page:
        """Read the latest keys. A key is the text of its `put` or `renew` entry. See `Etcd.values`."""
        self._gate.check()
        process = self._reach(endpoint)
        if not serializable and not self._etcd.is_ready(process):
            raise EtcdError(ErrorKind.NO_LEADER, "no leader")
        data = process.data
        require_read_access(data.applied, endpoint, start.decode())
        renewals = (
            (entry.removeprefix("renew "), index + data.revision_offset)
            for index, (_, entry) in enumerate(data.log[: data.commit], 1)
            if entry.startswith("renew ")
        )
        leases = {key.encode(): revision for key, revision in renewals}
        keys = sorted(
            key for key in (*map(str.encode, data.keys), *leases) if start <= key and (end == b"\0" or key < end)
        )
        pairs = tuple(
            KeyValue(
                key=key,
                value=self._etcd.values.get(key, b""),
                lease=int(key in leases),
                create_revision=1,
                mod_revision=leases.get(key, 1),
                version=1,
            )
            for key in keys[:limit]
        )
        return Page(pairs=pairs, more=len(keys) > limit, revision=data.revision, count=len(keys))

    async def member_add(
        self, endpoint: Endpoint, peer_urls: tuple[str, ...], *, learner: bool = True, **_: float
    ) -> tuple[Member, MemberList]:
        return self._write("member_add", lambda: self._add(endpoint, peer_urls, learner=learner))

    async def member_remove(self, endpoint: Endpoint, member_id: int, **_: float) -> MemberList:
        return self._write("member_remove", lambda: self._remove(endpoint, member_id))

    async def member_promote(self, endpoint: Endpoint, member_id: int, **_: float) -> MemberList:
        return self._write("member_promote", lambda: self._promote(endpoint, member_id))

    async def move_leader(self, endpoint: Endpoint, target_id: int, **_: float) -> None:
        self._write("move_leader", lambda: self._move(endpoint, target_id))

    async def alarms(self, endpoint: Endpoint, **_: float) -> tuple[Alarm, ...]:
        self._gate.check()
        process = self._reach_as_root(endpoint)
        if not self._etcd.is_ready(process):
            raise EtcdError(ErrorKind.NO_LEADER, "no leader")
        return tuple(process.data.applied.alarms)

    async def raise_alarm(self, endpoint: Endpoint, alarm: Alarm, **_: float) -> None:
        self._write("raise_alarm", lambda: self._log(endpoint, f"alarm {alarm.kind} {alarm.member_id}"))

    async def disarm(self, endpoint: Endpoint, alarm: Alarm, **_: float) -> None:
        self._write("disarm", lambda: self._log(endpoint, f"disarm {alarm.kind} {alarm.member_id}"))

    async def defragment(self, endpoint: Endpoint, **_: float) -> None:
        self._write("defragment", lambda: self._defragment(endpoint))

    async def enable_downgrade(self, endpoint: Endpoint, version: str, **_: float) -> None:
        self._write("enable_downgrade", lambda: self._enable_downgrade(endpoint, version))

    async def cancel_downgrade(self, endpoint: Endpoint, **_: float) -> None:
        self._write("cancel_downgrade", lambda: self._cancel_downgrade(endpoint))

    async def commit(self, endpoint: Endpoint, **_: float) -> None:
        self._write("commit", lambda: self._log(endpoint, "nothing"))

    async def write_nothing(self, endpoint: Endpoint, **_: float) -> None:
        """Commit a no-op. The operator sends many, so only every 50th is a fault injection point."""
        self._nothing += 1
        if self._nothing % 50 == 0:
            self._write("nothing", lambda: self._log(endpoint, f"nothing {self._nothing}"))
        else:
            self._gate.check()
            self._log(endpoint, f"nothing {self._nothing}")

    async def auth_status(self, endpoint: Endpoint, **_: float) -> AuthStatus:
        revision, data = self._users(endpoint).revision, self._etcd.reach(endpoint).data
        return AuthStatus(cluster_id=data.cluster_id, enabled=data.applied.auth_enabled, revision=revision)

    async def user_names(self, endpoint: Endpoint, **_: float) -> frozenset[str]:
        return frozenset(self._users(endpoint).users)

    async def role_names(self, endpoint: Endpoint, **_: float) -> frozenset[str]:
        return frozenset(self._users(endpoint).roles)

    async def user_roles(self, endpoint: Endpoint, user: str, **_: float) -> frozenset[str]:
        return self._users(endpoint).users[user]

    async def role_permissions(self, endpoint: Endpoint, role: str, **_: float) -> frozenset[Permission]:
        return self._users(endpoint).roles[role]

    async def authenticate(self, endpoint: Endpoint, login: Login) -> str:
        self._gate.check()
        require_password(self._leader(self._reach_as_root(endpoint)).data.applied, login)
        return "token"

    async def change_auth(self, endpoint: Endpoint, change: AuthChange, **_: float) -> None:
        def commit() -> None:
            self._users(endpoint).check(change)
            self._log(endpoint, log_entry(change))

        self._write(change.action.value, commit)

    def _users(self, endpoint: Endpoint) -> Users:
        self._gate.check()
        return self._leader(self._reach_as_root(endpoint)).data.applied.users

    def _write(self, operation: str, write: Callable[[], T]) -> T:
        return self._gate.write(operation, write, lambda: EtcdError(ErrorKind.TIMEOUT, "injected"))

    # --- Server behavior

    def _add(self, endpoint: Endpoint, peer_urls: tuple[str, ...], *, learner: bool) -> tuple[Member, MemberList]:
        process = self._reach_as_root(endpoint)
        local_membership = process.data.membership
        new_quorum = (len(local_membership.voters) + 1) // 2 + 1
        if len(local_membership.voters) > 1:
            if not learner and local_membership.started_voters < new_quorum:
                raise EtcdError(ErrorKind.NOT_ENOUGH_STARTED, "too few voters have started")
            connected = self._connected(process) - process.inactive_peers
            number = version_number(process.version)
            needs_all = number < (3, 5, 30) or (3, 6) <= number < (3, 6, 11)
            required = len(local_membership.voters) if needs_all else new_quorum
            if self._is_unsettled() or len(connected & local_membership.voters) < required:
                raise EtcdError(ErrorKind.UNHEALTHY_CLUSTER, "unhealthy cluster")
        leader = self._leader(process)
        membership = leader.data.membership
        (url,) = peer_urls
        if membership.by_url(url) is not None:
            raise EtcdError(ErrorKind.ALREADY_EXISTS, "Peer URLs already exists")
        if learner and len(membership.learners) >= process.max_learners:
            raise EtcdError(ErrorKind.TOO_MANY_LEARNERS, "too many learner members in cluster")
        # etcd salts the ID with the time in seconds. The log length stands in for it, but can repeat after a restore.
        candidates = (member_id(url, str(salt)) for salt in count(len(leader.data.log)))
        added = next(candidate for candidate in candidates if candidate not in self._etcd.added_members)
        self._etcd.added_members.add(added)
        self._propose(process, leader, f"{'add' if learner else 'add-voter'} {added} {url}")
        return process.data.membership.members[added], process.data.member_list

    def _remove(self, endpoint: Endpoint, removed: int) -> MemberList:
        process = self._reach_as_root(endpoint)
        local_membership, connected = process.data.membership, self._connected(process) - process.inactive_peers
        if removed not in local_membership.learners:
            left = RaftMembership(
                {member: local_membership.members[member] for member in local_membership.voters - {removed}}
            )
            if left.started_voters < len(left.voters) // 2 + 1:
                raise EtcdError(ErrorKind.NOT_ENOUGH_STARTED, "not enough started members")
            active = 1 if removed in connected and self._is_unsettled() else len(connected & local_membership.voters)
            if removed in connected and active - 1 < (len(local_membership.voters) - 1) // 2 + 1:
                raise EtcdError(ErrorKind.UNHEALTHY_CLUSTER, "unhealthy cluster")
        leader = self._leader(process)
        if removed not in leader.data.membership.members:
            raise EtcdError(ErrorKind.NOT_FOUND, "member not found")
        self._propose(process, leader, f"remove {removed}")
        return process.data.member_list

    def _promote(self, endpoint: Endpoint, promoted: int) -> MemberList:
        process = self._reach_as_root(endpoint)
        leader = self._leader(process)
        membership = leader.data.membership
        if promoted not in membership.members:
            raise EtcdError(ErrorKind.NOT_FOUND, "member not found")
        if leader.matches.get(promoted, 0) < LEARNER_READY_RATIO * len(leader.data.log):
            raise EtcdError(ErrorKind.LEARNER_NOT_READY, "not in sync with leader")
        if membership.started_voters + 1 < (len(membership.voters) + 1) // 2 + 1:
            raise EtcdError(ErrorKind.NOT_ENOUGH_STARTED, "not enough started members")
        if promoted not in membership.learners:
            raise EtcdError(ErrorKind.NOT_A_LEARNER, "can only promote a learner member")
        self._propose(process, leader, f"promote {promoted}")
        return process.data.member_list

    def _move(self, endpoint: Endpoint, target: int) -> None:
        process = self._reach_as_root(endpoint)
        if self._etcd.leader_of(process) is not process:
            raise EtcdError(ErrorKind.NOT_LEADER, "not leader")
        if target not in process.data.membership.voters:
            raise EtcdError(ErrorKind.BAD_TRANSFEREE, "bad leader transferee")
        to = next((member for member in self._etcd.followers(process) if member.data.member_id == target), None)
        if to is process:
            return
        if to is None or not self._etcd.transfer_leadership(process, to):
            raise error_from("UNAVAILABLE", "etcdserver: request timed out, leader transfer took too long")

    def _enable_downgrade(self, endpoint: Endpoint, version: str) -> None:
        applied = self._leader(self._reach_as_root(endpoint)).data.applied
        major, minor = applied.version
        if version != f"{major}.{minor - 1}":
            raise error_from("INVALID_ARGUMENT", "etcdserver: invalid downgrade target version")
        if applied.downgrade:
            raise error_from("FAILED_PRECONDITION", "etcdserver: cluster has a downgrade job in progress")
        self._log(endpoint, f"downgrade {version}")

    def _cancel_downgrade(self, endpoint: Endpoint) -> None:
        process = self._reach_as_root(endpoint)
        if not self._leader(process).data.applied.downgrade:
            return
        self._log(endpoint, "downgrade off")
        if process.version.startswith("3.5."):
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")

    def _log(self, endpoint: Endpoint, entry: str) -> None:
        """Commit an entry that does not change membership."""
        if not self._etcd.append(self._leader(self._reach_as_root(endpoint)), entry):
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")

    def _defragment(self, endpoint: Endpoint) -> None:
        """Shrink the file. A slow member hangs until the test thaws it, and the request times out."""
        process = self._reach_as_root(endpoint)
        self._etcd.defragmented.append(process.name)
        if any(other.frozen and other.name in self._etcd.slow_disks for other in self._etcd.processes.values()):
            self._etcd.problems.append(f"{process.name} was defragmented while another member was")
        process.data.size = process.data.applied.in_use
        if process.name in self._etcd.slow_disks:
            process.frozen = process.passes_liveness = True
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")

    def _reach(self, endpoint: Endpoint) -> Process:
        """Connect to a voter. Learners serve only Status requests."""
        process = self._etcd.reach(endpoint)
        if process.data.is_learner:
            raise EtcdError(ErrorKind.IS_LEARNER, "rpc not supported for learner")
        return process

    def _reach_as_root(self, endpoint: Endpoint) -> Process:
        process = self._reach(endpoint)
        require_root(process.data.applied, endpoint)
        return process

    def _leader(self, process: Process) -> Process:
        leader = self._etcd.leader_of(process)
        if leader is None:
            raise EtcdError(ErrorKind.NO_LEADER, "no leader")
        return leader

    def _connected(self, process: Process) -> set[int]:
        return {member.data.member_id for member in self._etcd.heard(process)}

    def _is_unsettled(self) -> bool:
        self._etcd.changes_to_reject = max(0, (before := self._etcd.changes_to_reject) - 1)
        return before > 0

    def _propose(self, process: Process, leader: Process, entry: str) -> None:
        """Propose a membership change. After a timeout, it may already be committed or may commit later."""
        before = leader.data.membership.voters
        self._etcd.replicate(leader)
        dropped = any(is_change(waiting) for waiting in leader.data.uncommitted)
        committed = not dropped and self._etcd.append(leader, entry)
        if leader.data.membership.voters != before:
            connected = frozenset(self._connected(leader))
            self._etcd.on_change(Change(entry=entry, membership=leader.data.membership, connected=connected))
        if not committed or process.data.commit < leader.data.commit:
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")
