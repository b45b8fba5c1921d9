"""Decides which objects belong to an EtcdCluster.

A matching name proves nothing: every StatefulSet `db` has a pod `db-0`, and many have a claim `data-db-0`. The observer
puts an object that does not provably belong to the cluster in `Objects.foreign`, where planning never changes it.
"""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.state.records.cluster import owner_uids
from etcd_operator.core.kube.names import CLUSTER_ID, CLUSTER_LABEL, ORIGIN, TEMPLATE_HASH, Names
from etcd_operator.core.kube.views import KubeObject

CLAIM = "PersistentVolumeClaim"
#: By kind, an annotation that only the operator writes. It identifies the object if someone has removed the labels.
_PROOF_ANNOTATIONS = {CLAIM: CLUSTER_ID, "Pod": TEMPLATE_HASH}


def belongs_to_cluster(manifest: KubeObject, names: Names, cluster_uid: str) -> bool:
    """Whether an object has the cluster's label, its owner reference, or an annotation that the operator wrote."""
    if cluster_uid in owner_uids(manifest):
        return True
    if manifest.kind == CLAIM and is_copy(manifest, names):
        return False
    labels = manifest.labels
    if CLUSTER_LABEL in labels:
        return bool(labels[CLUSTER_LABEL] == names.name)
    return _PROOF_ANNOTATIONS.get(manifest.kind) in manifest.annotations


def is_copy(manifest: KubeObject, names: Names) -> bool:
    """Whether an object was written for a cluster with another namespace, name or cluster domain."""
    return manifest.annotations.get(ORIGIN, names.origin) != names.origin


def member_ordinal(manifest: KubeObject, names: Names) -> int | None:
    """The ordinal of the member whose pod or claim has this object's name, or `None` for any other object."""
    name = manifest.name
    if manifest.kind == CLAIM:
        return names.ordinal(names.member_of_claim(name) or "")
    return names.ordinal(name) if manifest.kind == "Pod" else None


def derived_names(names: Names, spec: EtcdClusterSpec) -> list[tuple[str, str]]:
    """The kind and name of each object that the operator creates for a new cluster, without pods and claims."""
    derived = [
        ("StatefulSet", names.stateful_set),
        ("ConfigMap", names.config_map),
        ("Service", names.peer_service),
        ("Service", names.client_service),
        ("Secret", names.client_access),
    ]
    if spec.members > 1:
        derived.append(("PodDisruptionBudget", names.disruption_budget))
    if spec.tls.peer.mode != "Disabled":
        derived += [("Secret", names.peer_ca), ("Secret", names.peer_certificate)]
    if spec.tls.client.mode != "Disabled":
        derived += [("Secret", names.client_ca), ("Secret", names.server_certificate)]
    if spec.tls.peer.issuer_ref or spec.tls.client.issuer_ref:
        derived.append(("Secret", names.request_keys))
    if spec.access_control.password_login.enabled:
        derived += [("Service", names.login), ("Secret", names.login), ("Secret", names.token_key)]
    if spec.network.member_exposure == "NodePort":
        derived += [("Service", names.member_service(member)) for member in names.members(spec.members)]
    if spec.network.policy.enabled:
        derived += [("NetworkPolicy", names.members_policy), ("NetworkPolicy", names.etcdctl_policy)]
    if spec.proxy.enabled:
        derived += [(kind, names.proxy) for kind in ("Deployment", "ConfigMap", "Secret")]
        derived.append(("Service", names.members_service))
        if spec.proxy.replicas > 1:
            derived.append(("PodDisruptionBudget", names.proxy))
        if spec.network.policy.enabled:
            derived.append(("NetworkPolicy", names.proxy))
    return derived
