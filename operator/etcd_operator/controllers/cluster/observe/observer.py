"""Reading one EtcdCluster: its objects from Kubernetes and its members from etcd, into one `Observation`.

Reads only, and beside those two only what the state of the cluster asks for: places, nodes, API servers, a restore.
"""

import asyncio
import secrets
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from time import monotonic

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube import Kube
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.controllers.cluster.observe import bindings
from etcd_operator.controllers.cluster.observe.members import MemberObserver
from etcd_operator.controllers.cluster.observe.nodes import Places
from etcd_operator.controllers.cluster.observe.objects import ObjectObserver, ObservedObjects
from etcd_operator.controllers.cluster.observe.restore import RestoreObserver, concerns_restore
from etcd_operator.controllers.cluster.resources.proxy import Login
from etcd_operator.controllers.cluster.state.ca import Phase, held
from etcd_operator.controllers.cluster.state.diagnosis import unschedulable
from etcd_operator.controllers.cluster.state.observation import Node, Observation, Placement
from etcd_operator.controllers.cluster.state.records.cluster import annotations
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Endpoint
from etcd_operator.core.kube.names import OLD_DATA
from etcd_operator.core.kube.views import secret_data

#: Seconds until bindings are asked again whether they still list a member that is gone, while nothing else happens.
LISTED_ANEW = 30.0


class Observer:
    """Reads clusters for one operator."""

    def __init__(
        self, *, kube: Kube, etcd: EtcdClient, domain: str, served: Sequence[str], images: AgentImage, namespace: str
    ) -> None:
        """`served`: the namespaces that the operator serves; empty: all, and then it may read what is in none.

        `namespace` is its own.
        """
        self._kube = kube
        self._namespace = namespace
        self._images = images
        self._served = tuple(served)
        self._places = Places(kube, allowed=not self._served)
        self._objects = ObjectObserver(kube, self._places, domain=domain)
        self._members = MemberObserver(etcd)
        self._restores = RestoreObserver(kube, etcd)
        #: When bindings were last asked for what they list, and what they said.
        self._listed: tuple[float, frozenset[str] | None] = (float("-inf"), None)

    async def picture(self, namespace: str, name: str, before: ObservedObjects | None) -> ObservedObjects | None:
        """Everything that Kubernetes has of the cluster; `None` when there is no such EtcdCluster, or it is going."""
        return await self._objects.picture(namespace, name, before)

    def endpoints(self, live: ObservedObjects) -> dict[str, Endpoint]:
        """Where the members whose etcd runs are reached, by name."""
        return self._members.endpoints(live)

    async def observation(
        self, picture: ObservedObjects, answers: Mapping[str, Answer] | None = None, *, anew: bool = True
    ) -> Observation:
        """The picture together with what the members answer now, or with `answers` that they gave a moment ago.

        `anew`: the picture is of this very moment, and what else is read of Kubernetes is to be.
        """
        now = datetime.now(UTC)
        places, told, handshakes, behind, nodes, listed = await asyncio.gather(
            self._look_up(picture, anew=anew),
            self._told(picture, answers),
            self._members.handshakes(picture, now),
            self._api_servers_behind(picture),
            self._nodes(picture),
            self._listed_servers(picture, anew=anew),
        )
        backup, no_backup = await self._restores.backup(picture.cluster)
        observed = Observation(
            at=now,
            server_time=self._kube.server_time,
            cluster=picture.cluster,
            names=picture.names,
            objects=picture.objects,
            answers=told,
            handshakes=handshakes,
            api_servers_behind=behind,
            complaints=picture.complaints,
            places=places,
            remembered=picture.remembered,
            provided=picture.provided,
            nodes=nodes,
            listed_servers=listed,
            operator_namespace=self._namespace,
            agent_image=await self._images.name() if _needs_agent(picture) else "",
            backup=backup,
            no_backup=no_backup,
            fresh_incarnation=uuid.uuid4().hex[:10],
            fresh_login=Login(f"stats-{secrets.token_hex(4)}", secrets.token_urlsafe(18)),
        )
        return await self._with_hashes(picture, observed)

    async def _with_hashes(self, live: ObservedObjects, observed: Observation) -> Observation:
        """Add the hashes that a corruption alarm or a restore needs, or etcd's refusal to compute them."""
        try:
            hashes = await self._members.hashes(live, observed.answers)
            restored_keys = await self._restores.restored_keys(
                live.cluster, live.objects, observed.answers, lambda: self.endpoints(live)
            )
        except EtcdError as error:
            return replace(observed, hashes=None, hash_denial=error)
        return replace(observed, hashes=hashes, restored_keys=restored_keys)

    async def _look_up(self, live: ObservedObjects, *, anew: bool) -> Mapping[str, Placement]:
        """Where the members that are not well could run.

        While the cluster is being made nobody asks, unless a pod finds no node: its volume may be tied to a lost one.
        """
        pods = live.objects.pods.items()
        if live.cluster.status.bootstrap is None and not any(unschedulable(name, pod) for name, pod in pods):
            return {}
        return await self._places.of(live.names, live.objects, anew=anew)

    async def _told(self, live: ObservedObjects, answers: Mapping[str, Answer] | None) -> Mapping[str, Answer]:
        return await self._members.answers(live) if answers is None else answers

    async def _api_servers_behind(self, live: ObservedObjects) -> tuple[str, ...]:
        authority = held("client", secret_data(live.objects.secrets.get(live.names.client_authority)))
        if authority is None or authority.phase not in (Phase.TRUST, Phase.REISSUE):
            return ()
        access = secret_data(live.objects.secrets.get(live.names.client_access))
        return await bindings.behind(self._kube, self._served, live.raw, trusted=authority.trusted, access=access)

    async def _nodes(self, live: ObservedObjects) -> tuple[Node, ...] | None:
        """As they were when the picture was taken; what was not known then may be now."""
        return await self._places.nodes() if live.nodes is None else live.nodes

    async def _listed_servers(self, live: ObservedObjects, *, anew: bool) -> frozenset[str] | None:
        """What bindings list, for a Service whose member may be gone; asked seldom where nothing is to be changed."""
        access, objects = live.cluster.spec.access, live.objects
        members = {member for service in objects.services if (member := live.names.member_of_service(service))}
        if not members or (access.members == "NodePort" and members <= objects.pods.keys()):
            return None
        if anew or monotonic() - self._listed[0] >= LISTED_ANEW:
            self._listed = monotonic(), await bindings.listed(self._kube, self._served)
        return self._listed[1]


def _needs_agent(live: ObservedObjects) -> bool:
    """Whether the agent's programs may have something to do: old data to delete, a rebuild, or a restore."""
    old_data = any(annotations(claim).get(OLD_DATA) for claim in live.objects.claims.values())
    lost = live.cluster.status.quorum_lost is not None
    return old_data or lost or concerns_restore(live.cluster, live.objects)
