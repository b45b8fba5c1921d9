"""Reads the state of a binding: from Kubernetes on every reconcile, and from etcd only before a change."""

import asyncio
import base64
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.etcd import keyspace
from etcd_operator.clients.etcd.keyspace import StorageConfig
from etcd_operator.clients.kube.bindings import ListedBindings, find_bindings
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.controllers import list_controller_pods
from etcd_operator.clients.kube.errors import Forbidden, NotFound, TooLarge
from etcd_operator.clients.kube.lists import UNFINISHED_PODS, selector_query
from etcd_operator.clients.kube.resources import (
    BY_KIND,
    CONFIGMAPS,
    DEPLOYMENTS,
    ENDPOINTSLICES,
    ETCDCLUSTERS,
    PODS,
    SECRETS,
    STATEFULSETS,
    Resource,
)
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.observe.destinations import Destinations, desired_storage
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import BindingSummary, Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import split_servers
from etcd_operator.core.apiserver.files import FileSource, file_source
from etcd_operator.core.apiserver.identity import client_secret_of
from etcd_operator.core.apiserver.overrides import as_binding_of, clusters_of_binding, requested_events_cluster
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData
from etcd_operator.core.etcd.model import Comparison, TLSIdentity
from etcd_operator.core.kube.names import Manifest, allows_bindings_from, binding_namespaces
from etcd_operator.core.kube.views import KubeObject, Pod, Secret, Workload
from etcd_operator.core.problem import Problem
from etcd_operator.runtime.controller import Context, Key

#: Selects the host cluster's API server Service (k8s.io/kubernetes, pkg/controlplane/controller/kubernetesservice).
_HOST_SERVICE_LABELS = {"kubernetes.io/service-name": "kubernetes"}

#: Time limit for reading both etcd clusters. A reconcile times out after one minute.
COMPARISON_TIMEOUT_SECONDS = 40.0


class Observer:
    """Reads ApiServerBindings. Safe for concurrent use."""

    def __init__(self, context: Context, planes: ControlPlanes, destinations: Destinations) -> None:
        self._context = context
        self._planes = planes
        self._destinations = destinations

    async def observe(self, raw: Manifest, now: datetime, *, refresh: bool = True) -> Observation:
        """Parse the binding and read the objects that it references.

        Without `refresh`, the EtcdCluster, the Secrets and other bindings come from the watch cache. The host cluster's
        API server addresses are then skipped, because they matter only before a change.
        """
        reader = self._context.kube if refresh else self._context.cache
        binding = ApiServerBinding.model_validate(raw)
        workload, pods = await self._read_workload(binding)
        controllers = await list_controller_pods(self._context.kube, KubeObject(raw))
        base = Observation(binding=binding, raw=raw, at=now, workload=workload, pods=pods, controller_pods=controllers)
        if binding.spec.target.kubeadm:
            base = await self._with_control_plane(base)
        if binding.metadata.deletion_timestamp and binding.migration is None:
            return base  # Finalization needs nothing else.
        observed = await self._with_cluster(reader, base, refresh=refresh)
        if observed.cluster is None:
            return base
        observed = await _with_record(reader, observed)
        secret_copy = None
        if client_config.is_cross_namespace(base):
            secret_copy = await reader.get(SECRETS, binding.metadata.namespace, client_config.secret_name(base))
        events_clusters = {
            events.cluster_name: await _with_record(reader, await self._with_cluster(reader, events, refresh=refresh))
            for events in _find_events_clusters(base, observed.served_data)
        }
        requested = events_clusters.pop(requested_events_cluster(raw) or "", None)
        observed = replace(
            observed,
            secret_copy=Secret.optional(secret_copy),
            events=requested,
            former_events=tuple(events_clusters.values()),
            host_addresses=await self._host_addresses() if refresh else frozenset(),
        )
        return _without_released_clusters(observed)

    async def _with_cluster(self, reader: Reader, base: Observation, *, refresh: bool) -> Observation:
        """Add one EtcdCluster with its client Secret and its other bindings, if it allows this binding."""
        cluster = await self._read_allowed_cluster(reader, base.binding_summary)
        if cluster is None:
            return base
        access = await reader.get(SECRETS, cluster["metadata"]["namespace"], client_secret_of(cluster, base.raw))
        related = await self._list_related_bindings(base, cluster, refresh=refresh)
        return replace(
            base,
            cluster=EtcdCluster.model_validate(cluster),
            client_secret_data=Secret(access).data if access else {},
            other_bindings=await self._find_competing_bindings(reader, base, cluster, related.items),
            unreadable_namespaces=frozenset(binding_namespaces(cluster)) & (related.oversized | related.forbidden),
        )

    async def probe_endpoints(self, observed: Observation, desired: EtcdClientConfig) -> dict[str, str]:
        """Read from each endpoint with the client certificate. Return the error per endpoint, or "" on success."""
        errors: dict[str, str] = {}
        for servers in filter(None, (desired.servers, desired.events_servers)):
            resolved = await self._destinations.resolve(servers, observed.binding.metadata.namespace)
            errors |= await keyspace.check_read_access(self._context.etcd, desired_storage(observed, resolved))
            errors |= resolved.unavailable | resolved.refused
        return errors

    async def compare_data(self, observed: Observation, desired: EtcdClientConfig) -> Comparison:
        """Compare the data in the API server's current etcd with the data in the desired etcd."""
        assert observed.container is not None
        servers, prefix = arguments.servers_and_prefix(observed.container)
        if "$(" in servers + prefix:
            return Comparison(servers=servers, problem="--etcd-servers or --etcd-prefix refers to a variable")
        urls, namespace = split_servers(servers), observed.binding.metadata.namespace
        old = await self._destinations.resolve(urls, namespace)
        new = await self._destinations.resolve(desired.servers, namespace)
        # A server that is down can be skipped. A server that the operator may not connect to cannot, because it may be
        # the one that has the data.
        if errors := old.refused or (old.unavailable if not old.addresses else {}):
            return Comparison(servers=servers, problem=next(iter(errors.values())))
        try:
            identity = await self._read_current_identity(observed) if any("https://" in url for url in urls) else None
        except _UnreadableFileError as error:
            return Comparison(servers=servers, problem=str(error))
        current = StorageConfig(servers=tuple(old.addresses), addresses=old.addresses, tls=identity, prefix=prefix)
        result = await keyspace.compare_keyspaces(
            self._context.etcd,
            current=current,
            desired=desired_storage(observed, new),
            timeout_seconds=COMPARISON_TIMEOUT_SECONDS,
        )
        return replace(result, servers=servers)

    async def _read_current_identity(self, observed: Observation) -> TLSIdentity:
        """Load the API server's current etcd client certificate by following its arguments to its volumes."""
        assert observed.workload is not None
        assert observed.container is not None
        flags, pod = arguments.flags(observed.container), observed.workload.template.spec
        files = {}
        for flag in ("etcd-cafile", "etcd-certfile", "etcd-keyfile"):
            path = flags.get(flag, "")
            source = file_source(pod, observed.container, path) if path else None
            if source is None:
                raise _UnreadableFileError(f"--{flag}={path} is not a file from a Secret or ConfigMap")
            files[flag] = await self._read_file(observed.binding.metadata.namespace, source)
        return TLSIdentity(ca=files["etcd-cafile"], cert=files["etcd-certfile"], key=files["etcd-keyfile"])

    async def _read_file(self, namespace: str, source: FileSource) -> bytes:
        resource: Resource = SECRETS if source.kind == "Secret" else CONFIGMAPS
        manifest = await self._context.kube.get(resource, namespace, source.name) or {}
        value = (manifest.get("data") or {}).get(source.key)
        if value is None:
            raise _UnreadableFileError(f"{source.kind} {source.name} has no key {source.key}")
        return str(value).encode() if source.kind == "ConfigMap" else base64.b64decode(value)

    async def _with_control_plane(self, base: Observation) -> Observation:
        """Add the kubeadm control plane, or the reason it is unreachable, to the observation."""
        image, control_plane = await asyncio.gather(
            self._context.agent_image.name(), self._planes.observe(base.binding)
        )
        if isinstance(control_plane, Problem):
            return replace(base, unreachable=control_plane, agent_image=image)
        pods = tuple(node.api_server for node in control_plane.nodes if node.api_server)
        return replace(base, control_plane=control_plane, pods=pods, agent_image=image)

    async def _read_allowed_cluster(self, reader: Reader, binding: BindingSummary) -> Manifest | None:
        """Return the binding's EtcdCluster, or None if it is missing, is unreadable or does not allow the binding.

        The result is the same in all three cases, so that nothing in the binding's status or events can reveal
        whether a cluster exists in another namespace.
        """
        try:
            cluster = await reader.get(ETCDCLUSTERS, *binding.cluster)
        except (Forbidden, TooLarge):
            return None
        return cluster if cluster and allows_bindings_from(cluster, binding.namespace) else None

    async def _find_competing_bindings(
        self, reader: Reader, observed: Observation, cluster: Manifest, related: Sequence[Manifest]
    ) -> tuple[BindingSummary, ...]:
        """Find the other bindings that use the same EtcdCluster or API servers, except those that are not allowed."""
        binding = observed.binding_summary
        competing = []
        for other in (BindingSummary.from_manifest(raw, binding.cluster) for raw in related):
            if (other.namespace, other.name) == (binding.namespace, binding.name):
                continue
            if other.cluster == binding.cluster:
                is_competing = allows_bindings_from(cluster, other.namespace)
            elif other.workload == binding.workload or any(other.identity in node.owners for node in observed.nodes):
                is_local = other.cluster[0] == other.namespace
                is_competing = is_local or await self._read_allowed_cluster(reader, other) is not None
            else:
                is_competing = False
            if is_competing:
                competing.append(other)
        return tuple(competing)

    async def _read_workload(self, binding: ApiServerBinding) -> tuple[Workload | None, tuple[Pod, ...]]:
        key = workload_key(binding)
        workload = await self._context.kube.get(BY_KIND[key.kind], key.namespace, key.name) if key else None
        if key is None or workload is None:
            return None, ()
        selector = selector_query(workload["spec"]["selector"])
        pods = await self._context.kube.list(PODS, key.namespace, selector=selector, fields=UNFINISHED_PODS)
        return Workload(workload), tuple(map(Pod, pods))

    async def _list_related_bindings(
        self, observed: Observation, cluster: Manifest, *, refresh: bool
    ) -> ListedBindings:
        """List the bindings that reference the same EtcdCluster or workload.

        They are in the namespaces that the cluster allows, which include this binding's. For a kubeadm target, include
        the kubeadm bindings of all namespaces, because two kubeconfigs can point to one cluster.
        """
        binding = observed.binding_summary
        watched = self._context.settings.watch_namespaces  # Empty means all.
        namespaces: Sequence[str] | None = binding_namespaces(cluster, watched)
        if "kubeadm" in binding.target:
            namespaces = watched or None
        return await find_bindings(
            self._context.cache, namespaces, binding.cluster, same_target_as=observed.raw, refresh=refresh
        )

    async def _host_addresses(self) -> frozenset[str] | None:
        """Return the host cluster's API server addresses, or None if the operator cannot read them."""
        try:
            slices = await self._context.kube.list(ENDPOINTSLICES, "default", labels=_HOST_SERVICE_LABELS)
        except (Forbidden, NotFound):
            return None
        return frozenset(
            address
            for endpoint_slice in slices
            for endpoint in endpoint_slice.get("endpoints") or ()
            for address in endpoint.get("addresses") or ()
        )


def workload_key(binding: ApiServerBinding) -> Key | None:
    """Return the Deployment or StatefulSet that the binding configures, or None for a kubeadm cluster."""
    target = binding.spec.target
    resource = DEPLOYMENTS if target.deployment else STATEFULSETS
    reference = target.deployment or target.stateful_set
    return Key(resource.kind, binding.metadata.namespace, reference.name) if reference else None


async def _with_record(reader: Reader, observed: Observation) -> Observation:
    """Add the record of the data that the API server uses in one EtcdCluster."""
    record = await reader.get(CONFIGMAPS, observed.binding.metadata.namespace, ApiServer.of(observed.raw).record_name)
    if record is None:
        return observed
    config_map = KubeObject(record)
    return replace(observed, data_record=ServedData.from_config_map(config_map), record_config_map=config_map)


def _find_events_clusters(base: Observation, served: ServedData | None) -> Iterator[Observation]:
    """Yield an observation without its EtcdCluster for each one that the spec, the status or the record names."""
    if base.binding.migration is not None:
        return
    names = {name for _, name in clusters_of_binding(base.raw)}.union(served.events_clusters if served else ())
    for name in sorted(names - {base.cluster_name}):
        raw = as_binding_of(base.raw, name)
        binding = ApiServerBinding.model_validate(raw)
        is_settled = served is not None and served.settled_events_cluster == name
        yield replace(base, raw=raw, binding=binding, is_override=True, is_settled=is_settled)


def _without_released_clusters(observed: Observation) -> Observation:
    """Drop the former EtcdClusters for Events that no instance uses, once their records have been deleted."""
    in_use = client_config.events_clusters_in_use(observed)
    remaining = []
    for former in observed.former_events:
        has_record = former.record_config_map is not None and not former.record_config_map.is_terminating
        if has_record or former.cluster_name in in_use:
            remaining.append(former)
    return replace(observed, former_events=tuple(remaining))


class _UnreadableFileError(Exception):
    """A file of the API server's current etcd client certificate cannot be read."""
