"""Queries the members of an EtcdCluster for their status, the CAs they trust, and their key hashes.

Requests go to pod IPs, so that the results do not depend on DNS.
"""

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.clients.etcd.probe import fetch_key_hashes
from etcd_operator.controllers.cluster.observe.identity import IdentityCache, can_identify
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.resources.secrets import Side
from etcd_operator.controllers.cluster.state.ca import Phase, parse_stored_ca
from etcd_operator.controllers.cluster.state.diagnosis import is_running
from etcd_operator.controllers.cluster.state.records.members import read_member_records
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.etcd.model import ROOT_USER, AlarmKind, Endpoint, Handshake, KeyHash, MemberProbe, bracket_ipv6
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT, METRICS_PORT, PEER_PORT
from etcd_operator.core.kube.views import Pod
from etcd_operator.runtime.controller import Context

#: Timeouts for one request, and for querying all members including retries. Together with the shortest health check
#: interval, they must detect a hung member within ten seconds.
MEMBER_REQUEST_TIMEOUT_SECONDS, MEMBER_QUERY_BUDGET_SECONDS = 1.5, 3.5
#: How long responsive members can have no leader before quorum counts as lost. An election after a leader failure takes
#: one to two election timeouts, which default to one second.
ELECTION_GRACE_SECONDS = 2.2
#: How long DNS may take to publish the address of a new pod.
DNS_PUBLICATION_DELAY = timedelta(seconds=10)
#: A new member serves clients once it has applied the entry that publishes its name. If that entry arrives inside a
#: snapshot, the member waits out a timeout of 7 seconds (publishV3 in server/etcdserver/server.go).
LEARNER_SILENCE = timedelta(seconds=15)


@dataclass(frozen=True, slots=True)
class Responses:
    """The members' responses by name, and the monotonic time at which their query ended."""

    answers: Mapping[str, MemberProbe]
    answered_at: float


class MemberObserver:
    """Queries the members of all clusters."""

    def __init__(self, context: Context) -> None:
        self._etcd = context.etcd
        self._prober = context.prober
        self._clock = context.clock
        self._identities = IdentityCache()
        #: By cluster, the alarms and member IDs of the last hash comparison, and its task.
        self._comparisons: dict[tuple[str, str], tuple[object, asyncio.Task[dict[str, KeyHash]]]] = {}

    def endpoints(self, inventory: Inventory) -> dict[str, Endpoint]:
        """Return the client endpoints of the running members, by name."""
        names = inventory.names
        identity = self._identities.identity(names, inventory.objects, self._clock.now())
        endpoints = {}
        for name, pod in inventory.objects.pods.items():
            ip, tls = pod.ip, _uses_tls(pod)
            if not is_running(pod) or not ip or (tls and identity is None):
                continue
            server_name, client_identity = (names.host(name), identity) if tls else (None, None)
            endpoints[name] = Endpoint(address=_address(ip, CLIENT_PORT), server_name=server_name, tls=client_identity)
        return endpoints

    async def query(self, inventory: Inventory, recent: Responses | None = None) -> Responses:
        """Query each running member for its status and its view of the cluster, unless there are `recent` responses."""
        if recent is not None:
            return recent
        starting = {name for name, pod in inventory.objects.pods.items() if not pod.container("etcd").started}
        starting |= _new_learners(inventory, self._clock.now())
        return await self.probe(self.endpoints(inventory), starting=starting, leaving=_removed_members(inventory))

    async def probe(
        self,
        endpoints: Mapping[str, Endpoint],
        *,
        starting: Collection[str] = (),
        leaving: Collection[str] = (),
        keep_open: bool = False,
    ) -> Responses:
        """Query these members. See `probe_members` for the arguments."""
        answers = await self._prober.members(
            self._etcd,
            endpoints,
            starting=starting,
            leaving=leaving,
            keep_open=keep_open,
            timeout=MEMBER_REQUEST_TIMEOUT_SECONDS,
            election=ELECTION_GRACE_SECONDS,
            budget=MEMBER_QUERY_BUDGET_SECONDS,
        )
        return Responses(answers, self._clock.monotonic())

    async def read_learner_indexes(self, inventory: Inventory, answers: Mapping[str, MemberProbe]) -> dict[int, int]:
        """Return the applied indexes of the new learners that have not responded, by member ID."""
        silent = (
            name for name in _new_learners(inventory, self._clock.now()) if name in answers and not answers[name].status
        )
        addresses = {name: _address(inventory.objects.pods[name].ip, METRICS_PORT) for name in silent}
        samples = await self._prober.metrics(addresses) if addresses else {}
        return {sample.member_id: sample.applied_index for sample in samples.values()}

    async def is_dns_failing(self, inventory: Inventory, now: datetime) -> bool:
        """Whether the members' domain does not resolve. Only a member that should be ready by now causes a lookup."""
        pods = inventory.objects.pods.values()
        is_suspect = any(pod.ip and not pod.is_ready and pod.age(now) > DNS_PUBLICATION_DELAY for pod in pods)
        return is_suspect and await self._prober.is_dns_failing(inventory.names.peer_domain)

    async def probe_tls(self, inventory: Inventory, now: datetime) -> dict[tuple[Side, str], Handshake]:
        """During a CA rotation, try a TLS handshake with every member, using a certificate from the newest CA."""
        names = inventory.names
        sides: tuple[tuple[Side, str, int], ...] = (
            ("peer", names.peer_ca, PEER_PORT),
            ("client", names.client_ca, HTTP_PORT),
        )
        targets = {}
        for side, secret, port in sides:
            ca = parse_stored_ca(side, inventory.objects.secret_data(secret))
            if ca is None or ca.phase not in (Phase.TRUST, Phase.REISSUE):
                continue
            if not can_identify(ca.newest, now):
                continue
            common_name = names.peer_common_name if side == "peer" else ROOT_USER
            client_identity = self._identities.signed_by(ca.newest, ca.trust_bundle, now, common_name)
            for name, pod in inventory.objects.pods.items():
                if is_running(pod) and (ip := pod.ip):
                    targets[side, name] = (_address(ip, port), client_identity)
        return await self._prober.tls(targets, timeout=MEMBER_REQUEST_TIMEOUT_SECONDS) if targets else {}

    async def read_hashes(
        self, inventory: Inventory, answers: Mapping[str, MemberProbe]
    ) -> Mapping[str, KeyHash] | None:
        """Return the voters' key hashes: empty without a CORRUPT alarm, and None while hashing is in progress.

        Hashing can outlast a reconcile. The alarm blocks writes, so the result is reused until the alarms or members
        change. Raises `EtcdError` if etcd denies access; the next call then retries.
        """
        key = (inventory.names.namespace, inventory.names.name)
        reports = {name: item.status for name, item in answers.items() if item.status and not item.status.is_learner}
        alarms = {alarm for item in reports.values() for alarm in item.alarms if alarm.kind is AlarmKind.CORRUPT}
        alarms = {alarm for alarm in alarms if not is_fence(alarm)}
        inputs = (frozenset(alarms), frozenset(item.member_id for item in reports.values()))
        cached = self._comparisons.get(key)
        if cached is not None and cached[0] != inputs:
            self.forget(*key)
        if not alarms:
            return {}
        if key not in self._comparisons:
            revision = sorted(item.revision for item in reports.values())[(len(reports) - 1) // 2]
            endpoints = {name: item for name, item in self.endpoints(inventory).items() if name in reports}
            hashing = fetch_key_hashes(self._etcd, endpoints, revision, max(item.db_size for item in reports.values()))
            self._comparisons[key] = (inputs, asyncio.create_task(hashing))
        task = self._comparisons[key][1]
        await asyncio.wait({task}, timeout=1.0)
        if task.done() and task.exception():
            del self._comparisons[key]
        return task.result() if task.done() else None

    def forget(self, namespace: str, name: str) -> None:
        """Cancel and drop the cluster's hash comparison."""
        if cached := self._comparisons.pop((namespace, name), None):
            cached[1].cancel()


def _new_learners(inventory: Inventory, now: datetime) -> set[str]:
    """Return the learners that have just started, and have not responded yet."""
    names = set()
    for member in inventory.cluster.status.members:
        pod = inventory.objects.pods.get(member.name)
        if pod is None or member.role != "Learner" or member.healthy:
            continue
        running = pod.container("etcd").running
        if running and running.started_at and abs(now - running.started_at) < LEARNER_SILENCE:
            names.add(member.name)
    return names


def _removed_members(inventory: Inventory) -> set[str]:
    """Return the removed members whose pods are terminating. Responses from other terminating pods still count."""
    members = read_member_records(inventory.objects.config_maps.get(inventory.names.config_map))
    return {
        name for name, pod in inventory.objects.pods.items() if members and name not in members and pod.is_terminating
    }


def _address(ip: str, port: int) -> str:
    return f"{bracket_ipv6(ip)}:{port}"


def _uses_tls(pod: Pod) -> bool:
    """Whether the pod was started with a server certificate. The current spec may differ."""
    return any(volume["name"] == "server" for volume in pod.spec.get("volumes") or [])
