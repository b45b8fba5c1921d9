"""Reconstructs the spec that the members ran, when the ConfigMap and the StatefulSet that stored it are gone.

The sources are the annotations on retained PersistentVolumeClaims, or the status. Adoption means that an EtcdCluster
starts on the data of such claims.
"""

from collections import Counter
from collections.abc import Mapping

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.volumes import VolumeRecord
from etcd_operator.core.kube.names import MAX_MEMBERS


def adopted_spec(observed: Observation, records: Mapping[str, VolumeRecord]) -> EtcdClusterSpec:
    """Return the user's spec with the member count, version and TLS modes that the retained claims record.

    Starting with another version or member count would upgrade or resize the cluster without the usual safety checks.
    The TLS modes cannot change, because they determine the URLs in etcd's member list.
    """
    user_spec, first = observed.cluster.spec, records[observed.names.sorted(records)[0]]
    size = max(len(record.members) for record in records.values())
    tls = user_spec.tls
    if first.tls_modes:
        peer, client = first.tls_modes
        modes = {
            "peer": tls.peer.model_copy(update={"mode": peer}),
            "client": tls.client.model_copy(update={"mode": client}),
        }
        tls = tls.model_copy(update=modes)
    return user_spec.model_copy(update={"members": size, "version": first.version or user_spec.version, "tls": tls})


def spec_from_status(observed: Observation) -> EtcdClusterSpec:
    """Return the user's spec with the member count and version from the status, when no other record exists."""
    status, user_spec = observed.cluster.status, observed.cluster.spec
    bootstrap = status.bootstrap
    size = (
        len(status.members)
        or (_initial_member_count(observed, bootstrap.id, bootstrap.cluster_id) if bootstrap else 0)
        or user_spec.members
    )
    return user_spec.model_copy(update={"members": size, "version": status.version or user_spec.version})


def infer_bootstrap_id(
    observed: Observation, spec: EtcdClusterSpec, records: Mapping[str, VolumeRecord], cluster_id: str
) -> str:
    """Find the bootstrap ID among the claims' directory IDs. Each initial member uses it as its directory ID."""
    counts = Counter(records[member].directory_id for member in observed.names.sorted(records))
    for bootstrap_id, _ in counts.most_common():
        if _initial_member_count(observed, bootstrap_id, cluster_id, spec=spec):
            return bootstrap_id
    return counts.most_common(1)[0][0]


def _initial_member_count(
    observed: Observation, bootstrap_id: str, cluster_id: str, *, spec: EtcdClusterSpec | None = None
) -> int:
    """Return the number of initial members for which `bootstrap_id` yields `cluster_id`, or 0 if there is none."""
    for size in range(1, MAX_MEMBERS + 1):
        candidate = AppliedCluster(
            names=observed.names,
            uid=observed.cluster.metadata.uid,
            spec=spec or observed.cluster.spec,
            applied_spec="",
            members=observed.names.members(size),
            bootstrap_id=bootstrap_id,
        )
        if candidate.initial_cluster_id == cluster_id:
            return size
    return 0
