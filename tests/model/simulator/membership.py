"""The simulated etcd's member list, and how log entries change it.

As in etcd, the list depends only on the initial members and the committed log. `History` exists only in the
simulator: it keeps every committed entry, even if all members have lost it.
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from etcd_operator.core.etcd.model import Member, MemberList

#: Log entries that change membership. `add <id> <url>` adds a learner. At most one may be uncommitted at a time.
CHANGES = ("add", "add-voter", "promote", "remove")


def _id(text: bytes) -> int:
    """Hash an ID as etcd does (membership.computeMemberID and RaftCluster.genID)."""
    return int.from_bytes(hashlib.sha1(text).digest()[:8], "big")


def member_id(url: str, salt: str) -> int:
    """Compute a member ID. `salt` is the cluster token, or a substitute for etcd's timestamp for an added member."""
    return _id((url + salt).encode())


def cluster_id(members: Iterable[int]) -> int:
    return _id(b"".join(member.to_bytes(8, "big") for member in sorted(members)))


def is_change(entry: str) -> bool:
    return entry.split(" ", 1)[0] in CHANGES


@dataclass(frozen=True)
class RaftMembership:
    """A member list, keyed by ID. IDs in `removed` are never reused."""

    members: Mapping[int, Member] = field(default_factory=dict)
    removed: frozenset[int] = frozenset()

    @classmethod
    def from_initial_cluster(cls, listed: Mapping[str, str], token: str) -> "RaftMembership":
        """Build the list of a new cluster. Initial members have names even before they start."""
        members = (Member(id=member_id(url, token), name=name, peer_urls=(url,)) for name, url in listed.items())
        return cls({member.id: member for member in members})

    @cached_property
    def voters(self) -> frozenset[int]:
        return frozenset(peer.id for peer in self.members.values() if not peer.is_learner)

    @cached_property
    def learners(self) -> frozenset[int]:
        return frozenset(self.members) - self.voters

    def with_only(self, member: int) -> "RaftMembership":
        """Return the list with all other members removed (force-new-cluster)."""
        return RaftMembership({member: self.members[member]}, self.removed | (frozenset(self.members) - {member}))

    @property
    def started_voters(self) -> int:
        """The number of voters that etcd counts as started: those with a name, including all initial members."""
        return sum(bool(self.members[voter].name) for voter in self.voters)

    @property
    def urls(self) -> list[str]:
        return sorted(url for member in self.members.values() for url in member.peer_urls)

    def has_quorum(self, present: Iterable[int]) -> bool:
        """Whether these are a majority of the voters."""
        return len(self.voters.intersection(present)) > len(self.voters) // 2

    def by_url(self, url: str) -> Member | None:
        return next((member for member in self.members.values() if url in member.peer_urls), None)

    def as_list(self, cluster: int) -> MemberList:
        return MemberList(cluster_id=cluster, members=tuple(self.members[peer] for peer in sorted(self.members)))

    def after(self, entry: str) -> "RaftMembership":
        """Return the list after this entry is committed. Entries about unknown members have no effect."""
        operation, *words = entry.split(" ")
        if operation in ("add", "add-voter"):
            added = Member(id=int(words[0]), name="", peer_urls=(words[1],), is_learner=operation == "add")
            return replace(self, members={**self.members, added.id: added})
        member = self.members.get(int(words[0])) if operation in ("promote", "remove", "publish") else None
        if member is None:
            return self
        if operation == "remove":
            left = {peer.id: peer for peer in self.members.values() if peer is not member}
            return RaftMembership(left, self.removed | {member.id})
        if operation == "promote":
            member = replace(member, is_learner=False)
        else:
            client_urls = tuple(url.replace(":2380", ":2379") for url in member.peer_urls)
            member = replace(member, name=words[1], client_urls=client_urls)
        return replace(self, members={**self.members, member.id: member})


@dataclass(frozen=True, kw_only=True)
class Change:
    """An accepted voter change, with the resulting list and the members that were connected to the leader."""

    entry: str
    membership: RaftMembership
    connected: frozenset[int]


@dataclass
class History:
    """Everything that one etcd cluster has committed.

    Attributes:
        voters: Every voter set, in order.
        holders: Members that have ever stored an acknowledged write. They must not rejoin as voters without data.
    """

    membership: RaftMembership
    log: list[tuple[int, str]] = field(default_factory=list)
    voters: list[frozenset[int]] = field(default_factory=list)
    holders: set[int] = field(default_factory=set)
    #: Voters from before a quorum recovery.
    former_voters: frozenset[int] = frozenset()
    acknowledged: bool = False

    def __post_init__(self) -> None:
        self.voters.append(self.membership.voters)

    @property
    def ever_voted(self) -> frozenset[int]:
        return self.former_voters.union(*self.voters)

    def force(self, log: Sequence[tuple[int, str]], membership: RaftMembership) -> None:
        """Record force-new-cluster, which drops the other members and all entries after the member's commit index."""
        self.former_voters, self.log, self.membership, self.voters = (
            self.ever_voted,
            list(log),
            membership,
            [membership.voters],
        )
        self.holders &= membership.voters

    def commit(self, log: Sequence[tuple[int, str]], position: int, membership: RaftMembership) -> str | None:
        """Record the commit of `log[position]`, and describe the problem if it overwrites committed entries.

        Overwriting is allowed until the first client write is acknowledged.
        """
        problem = None
        if position != len(self.log):
            if self.log[position : position + 1] == [log[position]]:
                return None
            if self.acknowledged:
                problem = f"committed {self.log[position:]} is lost, {log[position]} stands in its place"
            self.log, self.voters = list(log[:position]), [membership.voters]
        self.log.append(log[position])
        self.membership = membership
        if membership.voters != self.voters[-1]:
            self.voters.append(membership.voters)
        return problem
