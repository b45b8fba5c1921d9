"""Combines an EtcdCluster's Kubernetes objects and its members' responses into an `Observation`.

Placements, nodes, bindings and restore data are read only when the cluster's state requires them.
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

#: How often an idle cluster checks whether bindings still list a removed member.
LISTED_ANEW = 30.0


class Observer:
    """Observes all EtcdClusters that this operator watches."""

    def __init__(
        self, *, kube: Kube, etcd: EtcdClient, domain: str, served: Sequence[str], images: AgentImage, namespace: str
    ) -> None:
        """`namespace` is the operator's own. Empty `watch_namespaces` means all, and enables cluster-scoped reads."""
        self._kube = kube
        self._namespace = namespace
        self._images = images
        self._served = tuple(served)
        self._places = Places(kube, allowed=not self._served)
        self._objects = ObjectObserver(kube, self._places, domain=domain)
        self._members = MemberObserver(etcd)
        self._restores = RestoreObserver(kube, etcd)
        #: When the etcd URLs of the bindings were last read, and the result.
        self._listed: tuple[float, frozenset[str] | None] = (float("-inf"), None)

    async def picture(self, namespace: str, name: str, previous: ObservedObjects | None) -> ObservedObjects | None:
        """Read the cluster's objects. Return None if the EtcdCluster does not exist or is being deleted."""
        return await self._objects.picture(namespace, name, previous)

    def endpoints(self, live: ObservedObjects) -> dict[str, Endpoint]:
        """Return the client endpoints of the running members, by name."""
        return self._members.endpoints(live)

    async def observation(
        self, picture: ObservedObjects, answers: Mapping[str, Answer] | None = None, *, anew: bool = True
    ) -> Observation:
        """Combine the objects with the members' responses.

        Args:
            answers: Recent responses to reuse. None queries the members.
            refresh: Whether further Kubernetes reads skip their caches. Set it if the objects were just read.
        """
        now = datetime.now(UTC)
        placements, responses, handshakes, outdated_bindings, nodes, server_urls = await asyncio.gather(
            self._look_up(picture, anew=anew),
            self._told(picture, answers),
            self._members.handshakes(picture, now),
            self._api_servers_behind(picture),
            self._nodes(picture),
            self._listed_servers(picture, anew=anew),
        )
        backup, backup_problem = await self._restores.backup(picture.cluster)
        observed = Observation(
            at=now,
            server_time=self._kube.server_time,
            cluster=picture.cluster,
            names=picture.names,
            objects=picture.objects,
            answers=responses,
            handshakes=handshakes,
            api_servers_behind=outdated_bindings,
            complaints=picture.complaints,
            places=placements,
            remembered=picture.remembered,
            provided=picture.provided,
            nodes=nodes,
            listed_servers=server_urls,
            operator_namespace=self._namespace,
            agent_image=await self._images.name() if _needs_agent(picture) else "",
            backup=backup,
            no_backup=backup_problem,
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
        """Read the placements of unhealthy members.

        During bootstrap this is needed only if a pod is unschedulable, because its volume may be on a lost node.
        """
        pods = live.objects.pods.items()
        if live.cluster.status.bootstrap is None and not any(unschedulable(name, pod) for name, pod in pods):
            return {}
        return await self._places.of(live.names, live.objects, anew=anew)

    async def _told(self, live: ObservedObjects, answers: Mapping[str, Answer] | None) -> Mapping[str, Answer]:
        return await self._members.answers(live) if answers is None else answers

    async def _api_servers_behind(self, live: ObservedObjects) -> tuple[str, ...]:
        ca = held("client", secret_data(live.objects.secrets.get(live.names.client_authority)))
        if ca is None or ca.phase not in (Phase.TRUST, Phase.REISSUE):
            return ()
        access = secret_data(live.objects.secrets.get(live.names.client_access))
        return await bindings.behind(self._kube, self._served, live.raw, trusted=ca.trusted, access=access)

    async def _nodes(self, live: ObservedObjects) -> tuple[Node, ...] | None:
        """Return the nodes that were read with the objects, or retry if that read failed."""
        return await self._places.nodes() if live.nodes is None else live.nodes

    async def _listed_servers(self, live: ObservedObjects, *, anew: bool) -> frozenset[str] | None:
        """Return the bindings' etcd URLs if a member Service may be obsolete. None means not needed or unknown."""
        access, objects = live.cluster.spec.access, live.objects
        members = {member for service in objects.services if (member := live.names.member_of_service(service))}
        if not members or (access.members == "NodePort" and members <= objects.pods.keys()):
            return None
        if anew or monotonic() - self._listed[0] >= LISTED_ANEW:
            self._listed = monotonic(), await bindings.listed(self._kube, self._served)
        return self._listed[1]


def _needs_agent(live: ObservedObjects) -> bool:
    """Whether the agent image may be needed to delete old data, recover quorum, or restore."""
    old_data = any(annotations(claim).get(OLD_DATA) for claim in live.objects.claims.values())
    quorum_lost = live.cluster.status.quorum_lost is not None
    return old_data or quorum_lost or concerns_restore(live.cluster, live.objects)
