"""Reads the Kubernetes objects of an EtcdCluster into `Inventory`.

Objects are selected by label, from the watch cache or, in a live read, from the API server. The operator draws
conclusions from the absence of some objects, such as a member's claim. A live read also looks those objects up by name,
in case someone has removed their label. The cache does not have unlabeled objects.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.cache_store import is_watched
from etcd_operator.clients.kube.domain import cluster_domain
from etcd_operator.clients.kube.errors import KubeError, NotFound
from etcd_operator.clients.kube.resources import (
    CERTIFICATEREQUESTS,
    CLUSTER_KINDS,
    CONFIGMAPS,
    DEPLOYMENTS,
    NETWORKPOLICIES,
    PDBS,
    PODS,
    PVCS,
    SECRETS,
    SERVICES,
    STATEFULSETS,
)
from etcd_operator.controllers.cluster.observe.events import ObjectWarnings, current_warnings, read_warning_events
from etcd_operator.controllers.cluster.observe.nodes import PlacementObserver
from etcd_operator.controllers.cluster.resources.secrets import Side, requested_tls
from etcd_operator.controllers.cluster.state.ca import has_expired, is_successor, parse_stored_ca
from etcd_operator.controllers.cluster.state.external_addresses import needs_nodes
from etcd_operator.controllers.cluster.state.observation import Node, Objects, ObservedRequests
from etcd_operator.controllers.cluster.state.ownership import CLAIM, belongs_to_cluster, derived_names, member_ordinal
from etcd_operator.controllers.cluster.state.records.cluster import owner_uids
from etcd_operator.controllers.cluster.state.records.members import read_member_records
from etcd_operator.controllers.cluster.state.trust import contains_foreign_ca
from etcd_operator.core.kube.names import CLUSTER_LABEL, MAX_MEMBERS, Manifest, Names
from etcd_operator.core.kube.views import Claim, KubeObject, Pod, Secret, Workload
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.runtime.controller import Context


@dataclass(frozen=True, kw_only=True, slots=True)
class PreviousRead:
    """The data that one read of a cluster's objects passes to the next. The parsed objects are too large to keep."""

    known_cas: Mapping[str, Secret] = field(default_factory=dict)
    warnings: Mapping[str, ObjectWarnings] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True, slots=True)
class Inventory:
    """A snapshot of one cluster's Kubernetes objects. It is valid until the next watch event."""

    raw: Manifest
    cluster: EtcdCluster
    names: Names
    objects: Objects
    warnings: Mapping[str, ObjectWarnings]
    known_cas: Mapping[str, Secret]
    provided_cas: Mapping[Side, Secret]
    certificate_requests: ObservedRequests
    nodes: tuple[Node, ...] | None

    @property
    def warning_events(self) -> tuple[WarningEvent, ...]:
        return current_warnings(self.warnings, self.objects.claims)

    @property
    def has_unwatched_objects(self) -> bool:
        """Whether the cluster depends on an object that the watch cache does not have."""
        objects = (*self.objects.all(), *self.objects.foreign)
        return not all(is_watched(CLUSTER_KINDS[live.kind], live.raw) for live in objects)


class ObjectObserver:
    """Reads the objects of all clusters."""

    def __init__(self, context: Context, placements: PlacementObserver) -> None:
        self._kube = context.kube
        self._cache = context.cache
        self._clock = context.clock
        self._placements = placements
        self._domain = context.settings.cluster_domain or cluster_domain()

    async def read_objects(self, raw: Manifest, previous: PreviousRead, *, refresh: bool) -> Inventory:
        """Parse the EtcdCluster and read its objects: from the API server if `refresh`, otherwise from the cache."""
        cluster = EtcdCluster.model_validate(raw)
        namespace, name = cluster.metadata.namespace, cluster.metadata.name
        names = Names(name=name, namespace=namespace, domain=self._domain)
        reader = self._kube if refresh else self._cache
        objects = await self._list_objects(reader, namespace, name)
        objects = await self._with_unlabeled(reader, cluster, names, objects)
        objects = await self._with_own_pods(reader, raw, names, objects)
        # No pod of a new cluster is running at first. Their warnings are read only if that lasts.
        read_all = refresh and cluster.status.bootstrap is not None
        warnings = await read_warning_events(
            self._kube, namespace, name, objects, previous.warnings, now=self._clock.monotonic(), refresh=read_all
        )
        return Inventory(
            raw=raw,
            cluster=cluster,
            names=names,
            objects=objects,
            warnings=warnings,
            known_cas=_known_cas(names, objects, previous.known_cas, self._clock.now()),
            provided_cas=await self._read_provided_cas(cluster),
            certificate_requests=await self._list_certificate_requests(names, objects),
            nodes=await self._placements.list_nodes() if needs_nodes(cluster.spec, names, objects.services) else (),
        )

    async def _read_provided_cas(self, cluster: EtcdCluster) -> dict[Side, Secret]:
        """Read the Secrets that contain user-provided CAs."""
        secrets: dict[Side, Secret] = {}
        sides: tuple[Side, ...] = ("peer", "client")
        for side in sides:
            tls = requested_tls(cluster, side)
            reference = tls.secret_ref or tls.ca_ref
            if reference and (secret := await self._kube.get(SECRETS, cluster.metadata.namespace, reference.name)):
                secrets[side] = Secret(secret)
        return secrets

    async def _list_certificate_requests(self, names: Names, objects: Objects) -> ObservedRequests:
        """List the CertificateRequests. An error is returned instead of raised, so that it does not stop healing."""
        if names.request_keys not in objects.secrets:
            return ObservedRequests()
        try:
            listed = await self._kube.list(CERTIFICATEREQUESTS, names.namespace, labels={CLUSTER_LABEL: names.name})
        except NotFound:
            return ObservedRequests(
                list_error="Cannot request certificates, because cert-manager is not installed. Install it, or choose "
                "another mode in spec.tls."
            )
        except KubeError as error:
            return ObservedRequests(list_error=f"Cannot list CertificateRequests: {error.stable_message}")
        return ObservedRequests(by_name=KubeObject.by_name(listed))

    async def _list_objects(self, reader: Reader, namespace: str, name: str) -> Objects:
        requests = (
            reader.list(resource, namespace, labels={CLUSTER_LABEL: name}) for resource in CLUSTER_KINDS.values()
        )
        lists = dict(zip(CLUSTER_KINDS, await asyncio.gather(*requests), strict=True))
        return Objects(
            stateful_sets=Workload.by_name(lists[STATEFULSETS.kind]),
            config_maps=KubeObject.by_name(lists[CONFIGMAPS.kind]),
            services=KubeObject.by_name(lists[SERVICES.kind]),
            secrets=Secret.by_name(lists[SECRETS.kind]),
            disruption_budgets=KubeObject.by_name(lists[PDBS.kind]),
            deployments=Workload.by_name(lists[DEPLOYMENTS.kind]),
            network_policies=KubeObject.by_name(lists[NETWORKPOLICIES.kind]),
            pods=Pod.by_name(lists[PODS.kind]),
            claims=Claim.by_name(lists[PVCS.kind]),
        )

    async def _with_own_pods(self, reader: Reader, raw: Manifest, names: Names, objects: Objects) -> Objects:
        """Separate this cluster's member pods from all other pods.

        The lists are read concurrently. While a StatefulSet is recreated, the pod list can be older and still name
        the previous owner. If a member's pod appears not to belong to the cluster, the pods are therefore listed again.
        """
        uid, stateful_set, pods = raw["metadata"]["uid"], objects.stateful_sets.get(names.name), objects.pods
        member_pods = _own_pods(names, pods, stateful_set, uid)
        if any(name not in member_pods and names.ordinal(name) is not None for name in pods):
            listed = await reader.list(PODS, names.namespace, labels={CLUSTER_LABEL: names.name})
            pods = {**pods, **Pod.by_name(listed)}
            member_pods = _own_pods(names, pods, stateful_set, uid)
        others = {name: pod for name, pod in pods.items() if name not in member_pods}
        return replace(objects, pods=member_pods, other_pods=others)

    async def _with_unlabeled(self, reader: Reader, cluster: EtcdCluster, names: Names, objects: Objects) -> Objects:
        """Look up by name what the label selector did not return, and separate our objects from foreign ones."""
        listed = {(manifest.kind, manifest.name) for manifest in objects.all()}
        missing = [key for key in _names_in_use(cluster, names, objects) if key not in listed]
        manifests = await asyncio.gather(
            *(reader.get(CLUSTER_KINDS[kind], names.namespace, name) for kind, name in missing)
        )
        labeled_claims = [claim for claim in objects.claims.values() if member_ordinal(claim, names) is not None]
        pods = dict(objects.pods)
        claims: dict[str, Claim] = {}
        foreign: list[KubeObject] = []
        for manifest in (*(KubeObject(raw) for raw in manifests if raw), *labeled_claims):
            if not belongs_to_cluster(manifest, names, cluster.metadata.uid):
                foreign.append(manifest)
            elif manifest.kind == CLAIM:
                claims[manifest.name] = Claim(manifest.raw)
            elif manifest.kind == "Pod" and _missing_pod_is_proof(cluster, names, objects):
                pods[manifest.name] = Pod(manifest.raw)
        if cluster.spec.storage.medium == "Memory":
            # No member mounts a claim. Claims with old data matter only for a new cluster, because they block its
            # bootstrap.
            foreign = [manifest for manifest in foreign if manifest.kind != CLAIM]
            claims = {} if _is_initialized(names, objects) else claims
        return replace(objects, pods=pods, claims=claims, foreign=tuple(foreign))


def _is_initialized(names: Names, objects: Objects) -> bool:
    return names.config_map in objects.config_maps or names.stateful_set in objects.stateful_sets


def _missing_pod_is_proof(cluster: EtcdCluster, names: Names, objects: Objects) -> bool:
    """Whether the planning takes a missing pod to mean that its in-memory data is lost or its member has stopped."""
    return cluster.spec.storage.medium == "Memory" or objects.replicas(names) == 0


def _names_in_use(cluster: EtcdCluster, names: Names, objects: Objects) -> list[tuple[str, str]]:
    """The kind and name of each object that matters even if it does not have the cluster's label."""
    initialized = _is_initialized(names, objects)
    # Before the first write, retained claims can call for more members than the spec does.
    count = max(cluster.spec.members, objects.replicas(names) or 0) if initialized else MAX_MEMBERS
    recorded = read_member_records(objects.config_maps.get(names.config_map)) or read_member_records(
        objects.stateful_sets.get(names.name)
    )
    members = sorted({*names.members(min(count, MAX_MEMBERS)), *recorded})
    in_use = []
    if not initialized and cluster.status.bootstrap is None:
        in_use += derived_names(names, cluster.spec)
    if not initialized or cluster.spec.storage.medium != "Memory":
        in_use += [(CLAIM, names.claim(member)) for member in members]
    return [*in_use, *(("Pod", member) for member in members)]


def _own_pods(names: Names, pods: Mapping[str, Pod], stateful_set: Workload | None, uid: str) -> dict[str, Pod]:
    """Return the member pods of this StatefulSet or without a controller. Excludes an earlier EtcdCluster's pods."""
    is_owned = stateful_set is not None and (not (owners := owner_uids(stateful_set)) or uid in owners)
    controller = stateful_set.uid if stateful_set is not None and is_owned else None
    member_pods = {}
    for name, pod in pods.items():
        controllers = [owner["uid"] for owner in pod.owners if owner.get("controller")]
        if names.ordinal(name) is not None and (not controllers or controllers == [controller]):
            member_pods[name] = pod
    return member_pods


def _known_cas(names: Names, objects: Objects, known: Mapping[str, Secret], now: datetime) -> dict[str, Secret]:
    """Return the cluster's CA Secrets as first observed, updated only by CA rotations.

    The operator uses them to revert external changes. An expired CA can be replaced by any other.
    """
    known = {name: ca_secret for name, ca_secret in known.items() if not has_expired(ca_secret.data["tls.crt"], now)}
    sides: dict[Side, str] = {"peer": names.peer_ca, "client": names.client_ca}
    valid = {
        name: secret
        for side, name in sides.items()
        if (secret := objects.secrets.get(name)) is not None
        and (ca := parse_stored_ca(side, secret.data))
        and not contains_foreign_ca(names, ca)
    }
    rotated = {
        name: secret for name, secret in valid.items() if name in known and is_successor(known[name].data, secret.data)
    }
    return {**valid, **known, **rotated}
