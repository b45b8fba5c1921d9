"""Asking the members of one EtcdCluster: what they say, whom they trust, and what their keys hash to.

Reads only. etcd is asked through the pods' addresses, so that no name service stands between a member and the truth
about it.
"""

import asyncio
from collections.abc import Mapping
from datetime import UTC, datetime

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.handshake import shake_hands
from etcd_operator.clients.etcd.probe import ask, compare
from etcd_operator.controllers.cluster.observe.identity import Identities
from etcd_operator.controllers.cluster.observe.objects import ObservedObjects
from etcd_operator.controllers.cluster.resources.secrets import Side
from etcd_operator.controllers.cluster.state.ca import Phase, has_expired, held
from etcd_operator.controllers.cluster.state.diagnosis import etcd_container, is_running
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.controllers.cluster.state.records.members import seats_on
from etcd_operator.core.etcd.model import AlarmKind, Answer, Endpoint, Handshake, KeyHash, bracketed
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT, PEER_PORT, Manifest
from etcd_operator.core.kube.views import secret_data

#: Seconds for one question to a member, and for a whole round with its second tries: together with the pace of a
#: resting cluster they bound how long a member can hang unnoticed, which is to stay under ten seconds.
ANSWER_WITHIN, ROUND_WITHIN = 1.5, 3.5
#: Seconds for which members that answer may be without a leader before that is told as a lost quorum: an election
#: after a leader's death takes one to two election timeouts, a second each by default.
ELECTION_WITHIN = 2.2


class MemberObserver:
    """Asks the members of one operator's clusters."""

    def __init__(self, etcd: EtcdClient) -> None:
        self._etcd = etcd
        self._identities = Identities()
        #: By cluster: for which alarms and members the keys were compared, and what came of it.
        self._compared: dict[tuple[str, str], tuple[object, asyncio.Task[dict[str, KeyHash]]]] = {}

    def endpoints(self, live: ObservedObjects) -> dict[str, Endpoint]:
        """Where the members whose etcd runs are reached, by name."""
        names = live.names
        identity = self._identities.identity(names, live.objects.secrets, datetime.now(UTC))
        endpoints = {}
        for name, pod in live.objects.pods.items():
            ip, tls = pod.get("status", {}).get("podIP"), _speaks_tls(pod)
            if not is_running(pod) or not ip or (tls and identity is None):
                continue
            server_name, who = (names.host(name), identity) if tls else (None, None)
            endpoints[name] = Endpoint(address=_address(ip, CLIENT_PORT), server_name=server_name, tls=who)
        return endpoints

    async def answers(self, live: ObservedObjects) -> Mapping[str, Answer]:
        """What each member whose etcd runs says of itself and of the others."""
        starting = {name for name, pod in live.objects.pods.items() if not etcd_container(pod).get("started")}
        return await ask(
            self._etcd,
            self.endpoints(live),
            starting=starting,
            leaving=_removed(live),
            timeout=ANSWER_WITHIN,
            election=ELECTION_WITHIN,
            budget=ROUND_WITHIN,
        )

    async def handshakes(self, live: ObservedObjects, now: datetime) -> dict[tuple[Side, str], Handshake]:
        """Shake hands with every member while an authority is rotated, as one whom the newest one vouches for."""
        names = live.names
        sides: tuple[tuple[Side, str, int], ...] = (
            ("peer", names.peer_authority, PEER_PORT),
            ("client", names.client_authority, HTTP_PORT),
        )
        targets = {}
        for side, secret, port in sides:
            authority = held(side, secret_data(live.objects.secrets.get(secret)))
            if authority is None or authority.phase not in (Phase.TRUST, Phase.REISSUE):
                continue
            if has_expired(authority.newest.cert_pem, now):
                continue
            who = self._identities.signed(authority.newest, authority.trusted, now)
            for name, pod in live.objects.pods.items():
                if is_running(pod) and (ip := pod.get("status", {}).get("podIP")):
                    targets[side, name] = (_address(ip, port), who)
        return await shake_hands(targets, timeout=ANSWER_WITHIN) if targets else {}

    async def hashes(self, live: ObservedObjects, answers: Mapping[str, Answer]) -> Mapping[str, KeyHash] | None:
        """The hashes of the members' keys, while etcd's corruption alarm is raised; asked once for each such alarm.

        Nobody writes meanwhile. Hashing all keys may take longer than a look, and is not repeated before something
        changed. Raises `EtcdError` if etcd denies access; the next call then asks again.
        """
        key = (live.names.namespace, live.names.name)
        reports = {name: each.status for name, each in answers.items() if each.status and not each.status.is_learner}
        alarms = {alarm for each in reports.values() for alarm in each.alarms if alarm.kind is AlarmKind.CORRUPT}
        asked = (frozenset(alarms), frozenset(each.member_id for each in reports.values()))
        known = self._compared.get(key)
        if known is not None and known[0] != asked:
            known[1].cancel()
            del self._compared[key]
        if not alarms:
            return {}
        if key not in self._compared:
            revision = sorted(each.revision for each in reports.values())[(len(reports) - 1) // 2]
            endpoints = {name: each for name, each in self.endpoints(live).items() if name in reports}
            self._compared[key] = (asked, asyncio.create_task(compare(self._etcd, endpoints, revision)))
        task = self._compared[key][1]
        await asyncio.wait({task}, timeout=1.0)
        if task.done() and task.exception():
            del self._compared[key]
        return task.result() if task.done() else None


def _removed(live: ObservedObjects) -> set[str]:
    """Members whose pods are going after they were taken off the list; what the others say as they go still counts."""
    members = seats_on(live.objects.config_maps.get(live.names.config_map))
    return {name for name, pod in live.objects.pods.items() if members and name not in members and is_terminating(pod)}


def _address(ip: str, port: int) -> str:
    return f"{bracketed(ip)}:{port}"


def _speaks_tls(pod: Manifest) -> bool:
    """Whether the pod's etcd was started with a server certificate; what the spec says now may differ."""
    return any(volume["name"] == "server" for volume in pod["spec"].get("volumes") or [])
