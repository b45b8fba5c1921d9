"""etcd of the model: what its processes do with a configuration file and a data directory, and when they have a quorum.

A miniature of the rules that the operator rests on, each seen on real etcd or read in its source: data on disk makes
the file's member list void; `new` on an empty directory founds, unless the peers know this member as bootstrapped;
`existing` with only itself on an empty directory exits, and with the exact member list joins. Elections and commits
follow Raft: a majority of the voters in the log votes, never for a log that is behind, and an entry that a majority
holds is committed. What members are told to change is in `calls`, what follows from the log in `membership` and
`applied`, and which version may start on which data in `versions`.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import yaml

from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Endpoint, MemberList, MemberReport
from etcd_operator.core.etcd.options import minor_number
from model.simulator.applied import Applied
from model.simulator.auth import require_certificate
from model.simulator.membership import Change, History, Roster, cluster_id, member_id
from model.simulator.tls import is_trusted
from model.simulator.versions import V2, refusal_to_join, refusal_to_start, speaks_v2

DISCOVERY = '{"level":"fatal","msg":"discovery failed","error":"%s"}'
FUSE = DISCOVERY % "cannot fetch cluster info from peer urls: no answer"
BOOTSTRAPPED = DISCOVERY % "member %s has already been bootstrapped"
MEMBER_LIST = DISCOVERY % "error validating peerURLs {ClusterID:%x Members:[%s] RemovedMemberIDs:[]}: %s"
CORRUPT = '{"level":"fatal","msg":"failed to open database","error":"invalid database"}'
NO_FILE = '{"level":"warn","msg":"failed to verify flags","error":"open /etc/etcd/%s.yaml: no such file or directory"}'


class EtcdExitedError(Exception):
    """etcd refused to start; the text is the end of its log."""


@dataclass
class Data:
    """A data directory: the log, how much of it is known to be committed, and the member list that this makes.

    `joined`: a directory of a member that did not found; it knows of no voters before it has entries.
    `hollow`: etcd was killed right after its first write, before the log had an entry.
    `unreadable`: etcd cannot open it any more. `differs`: it can, and has other keys than the log says.
    """

    cluster_id: int
    member_id: int
    roster: Roster
    joined: bool = False
    hollow: bool = False
    unreadable: bool = False
    differs: bool = False
    term: int = 0
    log: list[tuple[int, str]] = field(default_factory=list)
    commit: int = 0
    #: By how much its revision is above the length of its log, as it was restored so.
    raised: int = 0
    applied: Applied = field(default_factory=Applied)
    #: The length of the log at the last snapshot: what is older is not replayed.
    snapshot: int = 0
    #: The version that its storage was taken to, which etcd does some time after it raised the cluster version.
    storage: tuple[int, int] = (0, 0)
    #: Bytes that the database takes, in use or not.
    size: int = 0

    @property
    def revision(self) -> int:
        return self.commit + self.raised

    @property
    def entries(self) -> set[str]:
        return {entry for _, entry in self.log}

    @property
    def waiting(self) -> list[str]:
        """Entries that are not known to be committed."""
        return [entry for _, entry in self.log[self.commit :]]

    @property
    def age(self) -> tuple[int, int]:
        """What Raft compares to find the log that is further: the term of the last entry, then the length."""
        return (self.log[-1][0] if self.log else 0, len(self.log))

    def commit_all(self) -> None:
        """What `agent.commit` does to it, up to the member's own removal."""
        for _, entry in self.log[self.commit :]:
            if entry == f"remove {self.member_id}":
                return
            self.apply(entry)

    def apply(self, entry: str) -> None:
        """Take the next entry of the log for committed."""
        self.roster, self.applied = self.roster.after(entry), self.applied.after(entry)
        self.commit += 1

    @property
    def may_campaign(self) -> bool:
        return not self.hollow and self.member_id in self.roster.voters and bool(self.log or not self.joined)

    @property
    def is_learner(self) -> bool:
        return self.member_id in self.roster.learners

    @property
    def member_list(self) -> MemberList:
        return (Roster() if self.hollow else self.roster).as_list(self.cluster_id)


@dataclass
class Volume:
    """A disk: data directories by path."""

    directories: dict[str, Data] = field(default_factory=dict)


@dataclass(eq=False)
class Process:
    """A running etcd. It trusts the authorities that it read when it started, and shows the certificates of now."""

    name: str
    address: str
    url: str
    version: str
    data: Data
    trusts_peers_of: bytes
    trusts_clients_of: bytes
    shows_peers: bytes
    shows_clients: bytes
    #: Of its file; etcd 3.5 has no such setting, and a limit of one.
    max_learners: int = 1
    #: Bytes from which on it raises an alarm, and entries after which it saves a snapshot.
    quota: int = 2**31
    snapshot_count: int = 10000
    #: Whether it has published itself since it started; only 3.5 and older do that at each start.
    published: bool = False
    #: It listens on the loopback only, to be made the only member.
    alone: bool = False
    frozen: bool = False
    #: Nobody but the kubelet's liveness probe hears of it while it is frozen: so it is not ended.
    passes_liveness: bool = False
    lagging: bool = False
    #: While it leads: how much of its log each member was last known to have, also after that member went away.
    matches: dict[int, int] = field(default_factory=dict)


class Etcd:
    """Every etcd process there is."""

    def __init__(self) -> None:
        self.processes: dict[str, Process] = {}
        self.leaders: dict[int, Process] = {}
        #: The next directory that is made belongs to a process that is killed right after its first write.
        self.kill_at_first_write = False
        #: So many calls more for a change of voters are refused, as etcd does for 5 s after voters connected.
        self.unsettled = 0
        #: By cluster ID, what was ever committed, and what should never have happened.
        self.history: dict[int, History] = {}
        self.problems: list[str] = []
        #: By cluster ID, what etcds that were restored from a backup began with; and which etcds ever ran.
        self.restored: dict[int, tuple[str, ...]] = {}
        self.ran: set[int] = set()
        #: Told every change of the voters that was accepted.
        self.on_change: Callable[[Change], None] = lambda change: None
        #: Told the directory of a member that was made the only one, and the entries that it had before.
        self.on_force: Callable[[Data, set[str]], None] = lambda data, had: None

    # --- starting and ending -----------------------------------------------------------------------------------------

    def start(
        self, pod: str, address: str, mounts: dict[str, Any], volume: Volume, name: str, version: str = "3.7.3"
    ) -> None:
        """Start the member of that pod with the file of that name; raises `EtcdExitedError`."""
        text = mounts["config"].get(name)
        if text is None:
            raise EtcdExitedError(NO_FILE % pod)
        try:
            file = yaml.load(text, Loader=yaml.CSafeLoader)
            path = file["data-dir"]
        except (yaml.YAMLError, KeyError, TypeError):
            raise EtcdExitedError('{"level":"fatal","msg":"failed to verify flags","error":"yaml"}') from None
        peer, server = mounts.get("peer", {}), mounts.get("server", {})
        if path not in volume.directories:
            volume.directories[path] = self._make(pod, file, peer, version)
            if self.kill_at_first_write:
                self.kill_at_first_write = False
                volume.directories[path].hollow = True
                raise EtcdExitedError("")
        data = volume.directories[path]
        if any(each.data is data for each in self.processes.values()):
            raise EtcdExitedError('{"level":"fatal","msg":"cannot lock the directory","error":"another etcd has it"}')
        if data.unreadable:
            raise EtcdExitedError(CORRUPT)
        replayed = (entry for _, entry in data.log[data.snapshot :])
        if refused := refusal_to_start(version, data.applied.version, data.storage, replayed):
            raise EtcdExitedError(refused)
        if file.get("force-new-cluster"):
            self._force(data)
        self.ran.add(data.cluster_id)
        self.processes[pod] = Process(
            name=pod,
            address=address,
            url=file["initial-advertise-peer-urls"],
            version=version,
            data=data,
            trusts_peers_of=peer.get("ca.crt", b""),
            trusts_clients_of=server.get("ca.crt", b""),
            shows_peers=peer.get("tls.crt", b""),
            shows_clients=server.get("tls.crt", b""),
            max_learners=file.get("max-learners", 1),
            quota=file.get("quota-backend-bytes", Process.quota),
            snapshot_count=file.get("snapshot-count", Process.snapshot_count),
            alone="127.0.0.1" in file.get("listen-peer-urls", ""),
        )

    def _force(self, data: Data) -> None:
        """Make a member the only one; whoever of the others runs could go on as if nothing had happened."""
        others = [each.name for each in self.processes.values() if each.data.cluster_id == data.cluster_id]
        if others and frozenset(data.roster.members) != {data.member_id}:
            self.problems.append(f"{data.member_id:x} was made the only member while {', '.join(others)} ran")
        had = data.entries
        data.log, data.roster = data.log[: data.commit], data.roster.alone(data.member_id)
        self.leaders.pop(data.cluster_id, None)
        self.history[data.cluster_id].force(data.log, data.roster)
        self.on_force(data, had)

    def _make(self, pod: str, file: dict[str, Any], tls: dict[str, bytes], version: str) -> Data:
        """A new data directory."""
        pairs = [pair.split("=", 1) for pair in file["initial-cluster"].split(",")]
        names, urls = [name for name, _ in pairs], sorted(url for _, url in pairs)
        peers = self._peers(file["initial-advertise-peer-urls"], urls, tls)
        if file["initial-cluster-state"] == "existing":
            data = self._join(file, urls, peers, version)
        else:
            data = self._found(file, dict(zip(names, (url for _, url in pairs), strict=True)), peers)
        history = self.history.setdefault(data.cluster_id, History(data.roster))
        if data.member_id in history.holders & history.roster.voters:
            self.problems.append(f"{pod} lost its data and came back as the voter {data.member_id:x} that it was")
        if data.member_id in history.roster.removed:
            self.problems.append(f"{pod} joined as the member {data.member_id:x} that was removed")
        return data

    def _peers(self, url: str, listed: list[str], tls: dict[str, bytes]) -> Iterator[Process]:
        """The other members of a file's list that a process can ask when it starts."""
        for peer in sorted(self.processes.values(), key=lambda each: each.url):
            shown, trusted = tls.get("tls.crt", b""), tls.get("ca.crt", b"")
            agree = is_trusted(shown, peer.trusts_peers_of) and is_trusted(peer.shows_peers, trusted)
            if not peer.frozen and peer.url in listed and peer.url != url and agree:
                yield peer

    def _found(self, file: dict[str, Any], listed: dict[str, str], peers: Iterator[Process]) -> Data:
        token, url = file["initial-cluster-token"], file["initial-advertise-peer-urls"]
        roster, own = Roster.founded(listed, token), member_id(url, token)
        for peer in peers:
            known = peer.data.roster.members.get(own)
            if known is not None and known.started:
                raise EtcdExitedError(BOOTSTRAPPED % file["name"])
        return Data(cluster_id=cluster_id(roster.members), member_id=own, roster=roster)

    def _join(self, file: dict[str, Any], listed: list[str], peers: Iterator[Process], version: str) -> Data:
        """The first peer that answers with a member list decides, however old its list is.

        etcd looks its own ID up by URL and does not ask whether that member has started before: one that lost its
        data comes back as itself, without what it had voted for and acknowledged.
        """
        for peer in peers:
            if peer.data.hollow:
                continue
            roster, of = peer.data.roster, peer.data.cluster_id
            own = roster.by_url(file["initial-advertise-peer-urls"])
            told = ", ".join(roster.urls)
            if len(roster.urls) != len(listed):
                raise EtcdExitedError(MEMBER_LIST % (of, told, "member count is unequal"))
            if own is None or roster.urls != listed:
                raise EtcdExitedError(MEMBER_LIST % (of, told, "PeerURLs: no match found for existing member"))
            if refused := refusal_to_join(version, peer.data.applied.version):
                raise EtcdExitedError(refused)
            return Data(cluster_id=of, member_id=own.id, roster=roster, joined=True)
        raise EtcdExitedError(FUSE)

    def stop(self, pod: str) -> None:
        self.processes.pop(pod, None)

    def _end_removed(self) -> list[str]:
        """A member ends, with exit code 0, once it or one that it hears knows that it was removed."""
        ended = [
            process.name
            for process in self.processes.values()
            if any(process.data.member_id in each.data.roster.removed for each in self.heard(process))
        ]
        for name in ended:
            self.stop(name)
        return ended

    # --- the log -----------------------------------------------------------------------------------------------------

    def step(self) -> list[str]:
        """Let every cluster elect a leader where it can, catch up, and publish its members.

        Returns the names of processes that ended by themselves.
        """
        ids = {process.data.cluster_id for process in self.processes.values()}
        for gone in self.leaders.keys() - ids:
            del self.leaders[gone]
        for cluster in ids:
            leader = self.leaders.get(cluster)
            if leader is None or not self._leads(leader):
                self.leaders.pop(cluster, None)
                self._elect(cluster)
            if leader := self.leaders.get(cluster):
                self.replicate(leader)
                for member in self.followers(leader):
                    self._publish(leader, member)
                    member.data.storage = member.data.applied.version
                self._agree_on_version(leader)
        return self._end_removed()

    def _publish(self, leader: Process, member: Process) -> None:
        """A member tells its name once it follows; up to 3.5 at each start, in words that 3.7 cannot read."""
        known = leader.data.roster.members.get(member.data.member_id)
        if known is None or (known.started and (member.published or not speaks_v2(member.version))):
            return
        member.published = self.append(leader, f"publish {known.id} {member.name}{V2 * speaks_v2(member.version)}")

    def _agree_on_version(self, leader: Process) -> None:
        """Raise the cluster version once all members run a newer one (decideClusterVersion)."""
        running, members = self.followers(leader), leader.data.roster.members
        if len(running) == len(members):
            oldest = min(minor_number(each.version) for each in running)
            if oldest > leader.data.applied.version:
                self.append(leader, "version {}.{}".format(*oldest))

    def _elect(self, cluster: int) -> None:
        members = [each for each in self.processes.values() if each.data.cluster_id == cluster]
        candidates = [each for each in members if each.data.may_campaign]
        for candidate in sorted(candidates, key=lambda each: (each.data.age, each.data.member_id), reverse=True):
            votes = [each for each in self.followers(candidate) if each.data.age <= candidate.data.age]
            if candidate.data.roster.has_quorum(_ids(each for each in votes if not each.data.hollow)):
                self._crown(candidate, votes)
                return

    def _crown(self, leader: Process, votes: list[Process]) -> None:
        if leader.data.member_id in self.history[leader.data.cluster_id].roster.removed:
            self.problems.append(f"{leader.name} leads members that were left behind")
        term = max(each.data.term for each in votes) + 1
        for each in votes:
            each.data.term = term
        self.leaders[leader.data.cluster_id] = leader
        leader.matches = {}
        leader.data.log.append((term, f"leader {leader.data.member_id} {term}"))

    def hand_over(self, leader: Process, to: Process) -> bool:
        """Move the lead to a voter; `False` when it does not catch up."""
        self.replicate(leader)
        if to not in self.followers(leader) or to.lagging or not to.data.may_campaign:
            return False
        self._crown(to, [each for each in self.followers(to) if each.data.age <= to.data.age])
        self.replicate(to)
        return True

    def heard(self, process: Process) -> list[Process]:
        """The processes of its cluster that hear this one and are heard, itself included; none where it is not up."""
        if self.processes.get(process.name) is not process or process.frozen:
            return []
        return [
            each
            for each in self.processes.values()
            if not each.frozen
            and (each is process or not (each.alone or process.alone))
            and each.data.cluster_id == process.data.cluster_id
            and is_trusted(process.shows_peers, each.trusts_peers_of)
            and is_trusted(each.shows_peers, process.trusts_peers_of)
        ]

    def followers(self, leader: Process) -> list[Process]:
        """Those of its member list that a leader, or a candidate, hears, itself included."""
        if leader.data.hollow:
            return []
        return [each for each in self.heard(leader) if each.data.member_id in leader.data.roster.members]

    def _leads(self, leader: Process) -> bool:
        roster, present = leader.data.roster, _ids(self.followers(leader))
        return leader.data.member_id in roster.voters & present and roster.has_quorum(present)

    def replicate(self, leader: Process) -> None:
        """Bring the followers that keep up to the leader's log, and commit what a majority of the voters holds."""
        synced = [each for each in self.followers(leader) if each is leader or not each.lagging]
        for each in synced:
            each.data.log, each.data.raised = list(leader.data.log), leader.data.raised
            each.data.term = leader.data.term
            each.data.hollow = False
            leader.matches[each.data.member_id] = len(leader.data.log)
        self._commit(leader.data, _ids(synced))
        history = self.history[leader.data.cluster_id]
        for each in synced:
            self._follow(each, leader.data)
            if history.acknowledged:
                history.holders.add(each.data.member_id)

    def _follow(self, process: Process, leader: Data) -> None:
        """Apply what is committed."""
        data = process.data
        data.commit, data.roster, data.applied = leader.commit, leader.roster, leader.applied
        data.size = max(data.size, data.applied.in_use)
        if data.commit - data.snapshot > process.snapshot_count:
            data.snapshot = data.commit

    def _commit(self, data: Data, holding: set[int]) -> None:
        """One entry after the other, as each change of members applies to those that come after it."""
        history = self.history[data.cluster_id]
        while data.commit < len(data.log) and data.roster.has_quorum(holding):
            position = data.commit
            data.apply(data.log[position][1])
            if problem := history.commit(data.log, position, data.roster):
                self.problems.append(problem)

    def append(self, leader: Process, entry: str) -> bool:
        """Commit an entry; `False` when no majority holds it yet, though it may be committed later."""
        if entry not in leader.data.waiting:
            leader.data.log.append((leader.data.term, entry))
        self.replicate(leader)
        return not leader.data.waiting

    # --- what clients and the operator get ---------------------------------------------------------------------------

    def leader_of(self, process: Process) -> Process | None:
        """The leader that this process follows, if it has a majority."""
        leader = self.leaders.get(process.data.cluster_id)
        return leader if leader is not None and process in self.followers(leader) and self._leads(leader) else None

    def is_ready(self, process: Process) -> bool:
        """Whether it answers a linearizable read: it must hold all that was committed."""
        leader = self.leader_of(process)
        if leader is None or process.data.is_learner:
            return False
        settled = leader.data.commit > 0 and leader.data.log[leader.data.commit - 1][0] == leader.data.term
        return settled and process.data.commit == leader.data.commit

    def put(self, process: Process, value: str) -> bool:
        """Write through this process; whether the write was acknowledged."""
        leader = self.leader_of(process)
        if leader is None or process.data.is_learner or self._refuses_writes(leader):
            return False
        if not self.append(leader, f"put {value}"):
            return False
        self.history[leader.data.cluster_id].acknowledged = True
        self.replicate(leader)
        return True

    def _refuses_writes(self, leader: Process) -> bool:
        """While an alarm stands, which each member raises whose database has reached its quota."""
        if not leader.data.applied.alarms:
            for each in self.followers(leader):
                if each.data.size > each.quota:
                    self.append(leader, f"alarm NOSPACE {each.data.member_id}")
        return bool(leader.data.applied.alarms)

    def reach(self, endpoint: Endpoint) -> Process:
        """The process at that address; raises `EtcdError` where there is none that would answer."""
        process = next((each for each in self.processes.values() if f"{each.address}:2379" == endpoint.address), None)
        if process is None or process.alone:
            raise EtcdError("refused", "connection refused")
        if process.frozen:
            raise EtcdError("timeout", "no answer")
        if (who := endpoint.tls) is not None and not (
            is_trusted(who.cert or b"", process.trusts_clients_of) and is_trusted(process.shows_clients, who.ca)
        ):
            raise EtcdError("tls", "the TLS handshake failed")
        if process.data.member_id in process.data.roster.removed:
            raise EtcdError("unavailable", "the connection broke")  # it ends within a second
        require_certificate(process.data.applied, endpoint)
        return process

    def answer(self, endpoint: Endpoint, now: datetime) -> Answer:
        """What the process at that address answers the operator."""
        try:
            process = self.reach(endpoint)
        except EtcdError as problem:
            return Answer(status=None, members=None, linearizable=False, error=problem, asked_at=now)
        report = self.report(process)
        if report.is_learner:
            return Answer(status=report, members=None, linearizable=False, error=None, asked_at=now)
        ready = self.is_ready(process)
        error = None if ready else EtcdError("no_leader", "no leader")
        return Answer(status=report, members=process.data.member_list, linearizable=ready, error=error, asked_at=now)

    def report(self, process: Process) -> MemberReport:
        leader, data = self.leader_of(process), process.data
        return MemberReport(
            cluster_id=data.cluster_id,
            member_id=data.member_id,
            version=process.version,
            leader_id=leader.data.member_id if leader else 0,
            is_learner=data.is_learner,
            raft_index=data.commit,
            raft_applied_index=data.commit,
            raft_term=data.term,
            revision=data.revision,
            db_size=20480 + 4096 * data.commit + data.size,
            db_size_in_use=4096 * data.commit + data.applied.told,
            storage_version=None if speaks_v2(process.version) else "{}.{}.0".format(*data.storage),
            errors=tuple(f"memberID:{each.member_id} alarm:{each.kind} " for each in data.applied.alarms),
        )


def _ids(processes: "Iterator[Process] | list[Process]") -> set[int]:
    return {each.data.member_id for each in processes}
