"""The index of the watch cache. A *term* is a string under which a read finds objects without parsing any."""

from collections.abc import Mapping

from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.api.migration import MIGRATION_LABEL
from etcd_operator.api.schedule import SCHEDULE_LABEL
from etcd_operator.clients.kube.lists import is_left_out
from etcd_operator.clients.kube.resources import (
    APISERVERBINDINGS,
    ETCDBACKUPS,
    ETCDCLUSTERS,
    JOBS,
    PODS,
    SECRETS,
    STATEFULSETS,
    Resource,
)
from etcd_operator.core.apiserver.overrides import clusters_of_binding
from etcd_operator.core.kube.names import (
    CLIENT_CLUSTER,
    CLIENT_NAMESPACE,
    CLIENT_OF,
    CLIENT_UID,
    CLUSTER_LABEL,
    JOB_NAME_LABEL,
    PURPOSE_LABEL,
    STORE_POD_LABEL,
    Manifest,
)
from etcd_operator.core.kube.views import KubeObject

#: The label combinations that `WatchCache.list` can select by.
INDEXED_LABELS = (
    (CLUSTER_LABEL,),
    (SCHEDULE_LABEL,),
    (MIGRATION_LABEL,),
    (STORE_POD_LABEL,),
    (CLIENT_OF, PURPOSE_LABEL),
    (CLIENT_CLUSTER, CLIENT_NAMESPACE),
    (JOB_NAME_LABEL,),
)
#: The term for ApiServerBindings that are too large to parse, so that the cluster they reference is unknown.
OVERSIZED_TERM = "oversized"
#: The term for degraded EtcdClusters, and for StatefulSets that lack a ready pod.
UNHEALTHY_TERM = "unhealthy"
#: The term for helper pods and their Jobs.
HELPER_TERM = "helper"


def index_terms(resource: Resource, raw: Manifest) -> tuple[str, ...]:
    """Return all terms under which the object is found."""
    if is_left_out(resource, raw):
        return ()
    labels = raw["metadata"].get("labels") or {}
    terms = [
        label_term({key: labels[key] for key in keys}) for keys in INDEXED_LABELS if all(key in labels for key in keys)
    ]
    if resource == APISERVERBINDINGS:
        terms += _binding_terms(raw)
    if resource == ETCDBACKUPS:
        terms += _backup_terms(KubeObject(raw))
    uid = (raw["metadata"].get("annotations") or {}).get(CLIENT_UID)
    if resource == SECRETS and uid:
        terms.append(copy_term((labels.get(CLIENT_NAMESPACE, ""), labels.get(CLIENT_CLUSTER, "")), uid))
    if resource in (PODS, JOBS) and PURPOSE_LABEL in labels:
        terms.append(HELPER_TERM)
    if _is_unhealthy(resource, KubeObject(raw)):
        terms.append(UNHEALTHY_TERM)
    return tuple(terms)


def label_term(labels: Mapping[str, str]) -> str:
    """Return the term for a label selector. Its keys must be one of `INDEXED_LABELS`."""
    keys = tuple(sorted(labels))
    return f"{INDEXED_LABELS.index(keys)}:{'/'.join(labels[key] for key in keys)}"


def copy_term(cluster: tuple[str, str], uid: str) -> str:
    """Return the term of a Secret copy. The UID is truncated, because anyone can set a long annotation."""
    return f"copy:{'/'.join(cluster)}/{uid[:64]}"


def cluster_term(cluster: tuple[str, str]) -> str:
    """Return the term for the bindings and the stored backups of the EtcdCluster with this namespace and name."""
    return f"cluster:{'/'.join(cluster)}"


def target_terms(binding: Manifest) -> list[str]:
    """Return the terms for the API servers that a binding configures.

    All kubeadm targets share one key, because two kubeconfigs can point to one cluster.
    """
    target = (binding.get("spec") or {}).get("target") or {}
    if "kubeadm" in target:
        return ["kubeadm"]
    kinds = [kind for kind in ("deployment", "statefulSet") if kind in target]
    return [f"{kind}:{binding['metadata']['namespace']}/{target[kind].get('name')}" for kind in kinds]


def _binding_terms(binding: Manifest) -> list[str]:
    if TOO_LARGE in binding:
        return [OVERSIZED_TERM]
    return [*map(cluster_term, clusters_of_binding(binding)), *target_terms(binding)]


def _backup_terms(backup: KubeObject) -> list[str]:
    cluster = backup.spec.get("clusterRef", {}).get("name")
    return [cluster_term((backup.namespace, cluster))] if cluster and backup.status.get("revision") else []


def _is_unhealthy(resource: Resource, item: KubeObject) -> bool:
    if resource == STATEFULSETS:
        return bool(item.status.get("readyReplicas", 0) < item.spec.get("replicas", 0))
    conditions = item.status.get("conditions", ()) if resource == ETCDCLUSTERS else ()
    return any((condition["type"], condition["status"]) == ("Degraded", "True") for condition in conditions)
