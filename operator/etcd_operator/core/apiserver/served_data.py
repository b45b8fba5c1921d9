"""The record of which data an API server uses in an EtcdCluster.

An EtcdCluster that is deleted and applied again has the same address, and can have the same CA, so its API servers may
reconnect by themselves. The record lets both controllers recognize that it has other data: the ApiServerBinding does
not configure the API server, and the EtcdCluster does not start.

The record is a ConfigMap without an owner, because the API server outlives both objects. It is in the binding's
namespace, so it survives the EtcdCluster's namespace. A tenant can forge it, so it counts only if the EtcdCluster
allows that namespace, or did so earlier. A *tenant marker* shows the latter. It is in the operator's namespace, which
outlives the EtcdCluster's.

An API server has another record for the EtcdCluster of its Events. The main record names that cluster, so that a later
binding can release it.

A backup of the recorded data is accepted, because the user chose it. But `spec.bootstrap.from` often stays
in Git, where it would reset the data at every later recreation. A *bootstrap marker* in the operator's namespace
therefore names the EtcdCluster that had this `spec.bootstrap.from` first. It needs no binding. A source that
selects the latest data has no marker.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping, Set
from dataclasses import astuple, dataclass
from typing import Self

from etcd_operator.api.binding import MAX_EVENTS_CLUSTERS
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.apiserver.arguments import DEFAULT_PREFIX, PROGRAM
from etcd_operator.core.apiserver.overrides import override_statuses, published_events_cluster
from etcd_operator.core.kube.names import (
    CLIENT_CLUSTER,
    CLIENT_NAMESPACE,
    GIVE_UP_PREVIOUS_DATA,
    MANAGED_BY_LABEL,
    MANAGER,
    Manifest,
    client_labels,
    cluster_of_binding,
)
from etcd_operator.core.kube.views import KubeObject

#: Limits a value from the ConfigMap, which users can edit, before it appears in a message or a status.
_MAX_VALUE_CHARS = 256
_RECORD_PREFIX = "etcd-data-"
_CLUSTER_NAME = re.compile("[a-z0-9][a-z0-9-]{0,62}")
_TENANT_KEY, _SOURCE_KEY, _UID_KEY = "tenantNamespace", "bootstrapSource", "etcdClusterUID"


@dataclass(frozen=True, kw_only=True, slots=True)
class ApiServer:
    """Identifies the API server of a binding, whatever the binding's name and UID.

    Attributes:
        cluster: Namespace and name of the EtcdCluster.
        kind: The field of the binding's `spec.target`, such as "statefulSet".
        name: Name of the workload or the kubeconfig Secret, or "" for a manual target.
    """

    namespace: str
    cluster: tuple[str, str]
    kind: str
    name: str
    container: str
    prefix: str

    @classmethod
    def of(cls, binding: Manifest) -> Self:
        """Return the API server of a raw ApiServerBinding."""
        spec = binding.get("spec") or {}
        kind, target = next(iter((spec.get("target") or {"manual": {}}).items()))
        return cls(
            namespace=binding["metadata"]["namespace"],
            cluster=cluster_of_binding(binding),
            kind=kind,
            name=(target.get("kubeconfigRef") or target).get("name", ""),
            container=target.get("container", PROGRAM),
            prefix=spec.get("prefix") or DEFAULT_PREFIX,
        )

    @property
    def record_name(self) -> str:
        """The name of the ConfigMap with its `ServedData`."""
        return f"{_RECORD_PREFIX}{hashlib.sha256(repr(astuple(self)).encode()).hexdigest()[:16]}"


@dataclass(frozen=True, kw_only=True, slots=True)
class ServedData:
    """The data that an API server uses.

    Attributes:
        cluster_id: The etcd cluster ID when the binding last looked. A damaged record matches no cluster.
        former_cluster_ids: The IDs that this EtcdCluster had before. They do not include the source of the backup that
            it was created from, or else a `spec.bootstrap.from` that stays in Git would reset the data unnoticed.
        stale_pods: UIDs of the pods that ran before the user accepted other data. They still cache the old objects.
        events_clusters: The names of the other EtcdClusters in which an instance may store Events. A name is added
            before the arguments change, and removed after the rollout.
        settled_events_cluster: The one that all instances used at the end of the last rollout, if any.
    """

    api_server: ApiServer
    cluster_id: str
    former_cluster_ids: frozenset[str] = frozenset()
    stale_pods: frozenset[str] = frozenset()
    events_clusters: frozenset[str] = frozenset()
    settled_events_cluster: str | None = None

    @classmethod
    def from_config_map(cls, config_map: KubeObject) -> Self:
        data = config_map.raw.get("data") or {}

        def value(key: str) -> str:
            return str(data.get(key, ""))[:_MAX_VALUE_CHARS]

        api_server = ApiServer(
            namespace=config_map.namespace,
            cluster=(config_map.labels.get(CLIENT_NAMESPACE, ""), config_map.labels.get(CLIENT_CLUSTER, "")),
            kind=value("targetKind"),
            name=value("targetName"),
            container=value("container"),
            prefix=value("prefix"),
        )
        return cls(
            api_server=api_server,
            cluster_id=value("clusterID") or "unknown",
            former_cluster_ids=frozenset(str(data.get("formerClusterIDs", "")).split()),
            stale_pods=frozenset(str(data.get("stalePods", "")).split()),
            events_clusters=frozenset(_CLUSTER_NAME.findall(str(data.get("eventsClusters", "")))[:MAX_EVENTS_CLUSTERS]),
            settled_events_cluster=value("settledEventsCluster") or None,
        )

    @classmethod
    def from_status(cls, binding: Manifest) -> Self | None:
        """Return the copy in the status of a raw ApiServerBinding, which counts if the ConfigMap was deleted."""
        cluster_id = (binding.get("status") or {}).get("clusterID")
        if not cluster_id:
            return None
        return cls(
            api_server=ApiServer.of(binding),
            cluster_id=cluster_id,
            events_clusters=frozenset(override_statuses(binding)),
            settled_events_cluster=published_events_cluster(binding),
        )

    def to_config_map(self) -> Manifest:
        api_server = self.api_server
        data = {
            "targetKind": api_server.kind,
            "targetName": api_server.name,
            "container": api_server.container,
            "prefix": api_server.prefix,
            "clusterID": self.cluster_id,
            "formerClusterIDs": " ".join(sorted(self.former_cluster_ids)),
            "stalePods": " ".join(sorted(self.stale_pods)),
            "eventsClusters": " ".join(sorted(self.events_clusters)),
            "settledEventsCluster": self.settled_events_cluster or "",
        }
        return _config_map(api_server.namespace, api_server.record_name, api_server.cluster, data)

    def to_tenant_marker(self, operator_namespace: str) -> Manifest | None:
        """Return the marker for the API server's namespace, or None if that is the EtcdCluster's own namespace."""
        tenant, (namespace, cluster) = self.api_server.namespace, self.api_server.cluster
        if tenant == namespace:
            return None
        name = f"etcd-tenant.{namespace}.{cluster}.{tenant}"
        return _config_map(operator_namespace, name, self.api_server.cluster, {_TENANT_KEY: tenant})

    def is_ancestor_of(self, lineage: Set[str]) -> bool:
        """Whether data with this lineage (see `core.backup.lineage`) descends from the served data."""
        return self.cluster_id in lineage or not self.former_cluster_ids.isdisjoint(lineage)


def is_record(config_map: KubeObject) -> bool:
    """Whether a ConfigMap with the `client_labels` has `ServedData`, and is not a marker."""
    return config_map.name.startswith(_RECORD_PREFIX)


def bootstrap_marker(cluster: EtcdCluster, source_hash: str, operator_namespace: str) -> Manifest:
    """Return the marker that says that this EtcdCluster has the `spec.bootstrap.from` with this hash."""
    metadata = cluster.metadata
    name = f"etcd-bootstrap.{metadata.namespace}.{metadata.name}.{source_hash}"
    data = {_SOURCE_KEY: source_hash, _UID_KEY: metadata.uid}
    return _config_map(operator_namespace, name, (metadata.namespace, metadata.name), data)


def marked_bootstraps(config_maps: Iterable[KubeObject]) -> dict[str, str]:
    """Return the UID of the EtcdCluster that each bootstrap marker names, by the hash of `spec.bootstrap.from`."""
    contents = (config_map.raw.get("data") or {} for config_map in config_maps)
    return {data[_SOURCE_KEY]: data.get(_UID_KEY, "") for data in contents if _SOURCE_KEY in data}


def marked_tenant(config_map: KubeObject) -> str | None:
    """Return the namespace that a tenant marker names, or None for any other ConfigMap."""
    tenant: str | None = (config_map.raw.get("data") or {}).get(_TENANT_KEY)
    return tenant


def _config_map(namespace: str, name: str, cluster: tuple[str, str], data: Mapping[str, str]) -> Manifest:
    labels = {MANAGED_BY_LABEL: MANAGER, **client_labels(*cluster)}
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": dict(data)}


def is_other_data_accepted(cluster: EtcdCluster) -> bool:
    """Whether the user allows this EtcdCluster to serve other data than its predecessor of the same name did.

    The consent names the UID, so a copy of it in Git does not cover the next recreation.
    """
    return cluster.metadata.annotations.get(GIVE_UP_PREVIOUS_DATA) == cluster.metadata.uid


def describe_consent(cluster: EtcdCluster) -> str:
    """Tell the user how to satisfy `is_other_data_accepted`."""
    metadata = cluster.metadata
    return (
        f"To give up that data, run 'kubectl annotate etcdcluster {metadata.name} -n {metadata.namespace} --overwrite "
        f"{GIVE_UP_PREVIOUS_DATA}={metadata.uid}', and then restart the API servers of any kubeadm or manual binding."
    )
