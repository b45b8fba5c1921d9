"""etcd's responses as plain values, so that only the etcd client depends on gRPC and protobuf types.

Cluster and member IDs are integers, as in etcd. `hex_id` formats them for display.
"""

import re
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from etcd_operator.core.etcd.errors import EtcdError

#: etcd's administrator. With authentication enabled, etcd takes the user from a client certificate's common name.
ROOT_USER = "root"
#: Above this fraction of the quota, a database counts as full, because the next writes can raise the NOSPACE alarm.
FULL_QUOTA_FRACTION = 0.9

#: The revision of an etcd to which no key has been written.
INITIAL_REVISION = 1


def hex_id(number: int) -> str:
    """A cluster or member ID as etcdctl prints it: lower-case hex without leading zeros."""
    return f"{number:x}"


def bracket_ipv6(host: str) -> str:
    """Format a host for `host:port`, with an IPv6 address in brackets."""
    return f"[{host}]" if ":" in host else host


@dataclass(frozen=True, kw_only=True, slots=True)
class TLSIdentity:
    """A CA bundle and client key pair in PEM. `cert` and `key` are None if etcd requires no client certificate.

    An empty `ca` selects gRPC's default roots.
    """

    ca: bytes
    cert: bytes | None = None
    key: bytes | None = None

    def __repr__(self) -> str:
        """Omit the private key, which must not be logged."""
        return f"TLSIdentity(ca={len(self.ca)} bytes, cert={'yes' if self.cert else 'no'})"


@dataclass(frozen=True, kw_only=True, slots=True)
class Login:
    """An etcd user and its password, which must not be logged."""

    user: str
    password: str = field(repr=False)


@dataclass(frozen=True, kw_only=True, slots=True)
class Endpoint:
    """The client endpoint of one member.

    Attributes:
        address: `host:port`. An IP address (IPv6 in brackets) is dialed without name resolution.
        server_name: Name to verify in the member's certificate, or None to use the host.
        tls: None for plain text.
        login: The user and password to log in with, if etcd first denies the request.
    """

    address: str
    server_name: str | None = None
    tls: TLSIdentity | None = None
    login: Login | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyValue:
    """A stored key. `lease` is 0 if the key has no lease."""

    key: bytes
    value: bytes
    lease: int
    create_revision: int
    mod_revision: int
    version: int


@dataclass(frozen=True, kw_only=True, slots=True)
class GuardedWrite:
    """A put, or a deletion if `value` is None. It applies only if the key has this `mod_revision`, or 0 if absent.

    If it `is_required` and does not apply, neither does any other write of its transaction.
    """

    key: bytes
    value: bytes | None
    mod_revision: int
    is_required: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class LeaseTime:
    """A lease's time to live. `remaining_seconds` is rounded toward zero, and is negative after the lease expired."""

    granted_seconds: int
    remaining_seconds: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Page:
    """One page of a range response. `revision` is the store's revision at the time of the read."""

    pairs: tuple[KeyValue, ...]
    more: bool
    revision: int
    #: The number of keys in the whole requested range.
    count: int


class AlarmKind(StrEnum):
    """Alarm types. OTHER stands for any type that a newer etcd adds."""

    NOSPACE = "NOSPACE"
    CORRUPT = "CORRUPT"
    OTHER = "OTHER"


@dataclass(frozen=True, kw_only=True, slots=True)
class Alarm:
    """An alarm that a member raised. It affects the whole cluster until it is disarmed."""

    member_id: int
    kind: AlarmKind


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberReport:
    """One member's Status response. A member responds even without a leader, so this does not prove quorum.

    `leader_id` is 0 if the member knows no leader. Sizes are in bytes. `storage_version` and
    `downgrade_target` are None before etcd 3.6, and `quota_bytes` is 0. `downgrade_target` is also None unless a
    downgrade is enabled.
    """

    cluster_id: int
    member_id: int
    version: str
    leader_id: int
    is_learner: bool
    raft_index: int
    raft_applied_index: int
    raft_term: int
    revision: int
    db_size: int
    db_size_in_use: int
    quota_bytes: int = 0
    storage_version: str | None = None
    downgrade_target: str | None = None
    errors: tuple[str, ...] = ()

    @property
    def is_leader(self) -> bool:
        """Whether the member considers itself the leader."""
        return self.leader_id == self.member_id

    @property
    def alarms(self) -> tuple[Alarm, ...]:
        """The alarms that this member knows, parsed from their protobuf text format in `errors`.

        That format has variable whitespace and omits a member ID of 0, which stands for no specific member.
        """
        alarms = []
        for error in self.errors:
            if kind := _ALARM.search(error):
                id_match = _ALARM_MEMBER_ID.search(error)
                kind_name = kind[1] if kind[1] in AlarmKind.__members__ else "OTHER"
                alarms.append(Alarm(member_id=int(id_match[1]) if id_match else 0, kind=AlarmKind(kind_name)))
        return tuple(alarms)


_ALARM, _ALARM_MEMBER_ID = re.compile(r"\balarm:\s*(\w+)"), re.compile(r"\bmemberID:\s*(\d+)")


@dataclass(frozen=True, kw_only=True, slots=True)
class Member:
    """An entry of etcd's member list.

    An added member has no name until it first starts, but an initial member always has one. Only the client URLs show
    that a member has started, which is also etcd's test (`isMemberBootstrapped` in server/etcdserver/cluster_util.go).
    """

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False

    @property
    def started(self) -> bool:
        """Whether the member has ever published its client URLs. It may not be running now."""
        return bool(self.client_urls)


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberList:
    """A MemberList response."""

    cluster_id: int
    members: tuple[Member, ...]

    @property
    def voters(self) -> tuple[Member, ...]:
        """The members that count for a quorum."""
        return tuple(member for member in self.members if not member.is_learner)

    @property
    def learners(self) -> tuple[Member, ...]:
        """The non-voting members."""
        return tuple(member for member in self.members if member.is_learner)


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyHash:
    """A HashKV response. It covers the revisions from `compact_revision` to the requested one."""

    revision: int
    hash: int
    compact_revision: int


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberProbe:
    """The result of asking one member for its status and its member list.

    Attributes:
        status: The Status response, or None if the request failed.
        members: The member list from this member. It is None for a learner, which rejects the request.
        linearizable: A quorum confirmed the list, so the member can commit writes.
        error: Why there is no status or no quorum confirmation, or None on success.
        asked_at: Start time of the probe (UTC).
    """

    status: MemberReport | None
    members: MemberList | None
    linearizable: bool
    error: EtcdError | None
    asked_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Timings:
    """How often a process has done something since it started, and how long that took in total."""

    count: float = 0.0
    seconds: float = 0.0


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberMetrics:
    """Values from a member's /metrics. It serves them even while its database is stalled, or before it has a leader."""

    member_id: int
    has_leader: bool
    log_syncs: Timings
    database_commits: Timings
    applied_index: int = 0
    is_receiving_snapshot: bool = False
    is_applying_snapshot: bool = False
    #: All bytes that the pod has received. None for etcd builds that do not report them.
    network_received_bytes: int | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Handshake:
    """The result of a TLS handshake with a member.

    Attributes:
        certificate: The member's certificate in PEM.
        accepted: The member accepted the client certificate, so it trusts the issuing CA.
    """

    certificate: bytes
    accepted: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyspaceSummary:
    """Summary of the keys under a prefix at one revision, excluding keys with a lease.

    `digest` covers the keys, without the prefix, and their values in order.
    """

    keys: int
    revision: int
    digest: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Comparison:
    """Compares the keys in a kube-apiserver's current etcd with those in the etcd that it will switch to.

    Attributes:
        servers: The comma-separated URLs of the current etcd.
        before: The keys in the current etcd, or None if they were not read.
        target: The keys in the new etcd, or None if they were not read.
        same_etcd: Both are the same cluster with the same key prefix, so no keys were read.
        problem: Why the keys could not be read, or "".
    """

    servers: str
    before: KeyspaceSummary | None = None
    target: KeyspaceSummary | None = None
    same_etcd: bool = False
    #: Whether the current etcd received writes while it was read.
    has_concurrent_writes: bool = False
    problem: str = ""
