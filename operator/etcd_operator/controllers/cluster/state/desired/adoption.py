"""What an etcd ran with whose objects are gone: told by the volumes that were kept, or by the status alone.

Pure.
"""

from collections import Counter
from collections.abc import Mapping

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import VolumeRecord
from etcd_operator.core.kube.names import MOST_MEMBERS


def adopted_spec(observed: Observation, records: Mapping[str, VolumeRecord]) -> EtcdClusterSpec:
    """The user's spec, but the size, version and TLS modes that the kept volumes were last run with.

    Starting other data with another version, or other members, would be an upgrade or a scale without order; the TLS
    modes are part of the members' addresses.
    """
    wanted, first = observed.cluster.spec, records[observed.names.sorted(records)[0]]
    size = max(len(record.members) for record in records.values())
    tls = wanted.tls
    if first.tls_modes:
        peer, client = first.tls_modes
        modes = {
            "peer": tls.peer.model_copy(update={"mode": peer}),
            "client": tls.client.model_copy(update={"mode": client}),
        }
        tls = tls.model_copy(update=modes)
    return wanted.model_copy(update={"members": size, "version": first.version or wanted.version, "tls": tls})


def last_seen_spec(observed: Observation) -> EtcdClusterSpec:
    """The user's spec, but the size and version that the status tells: nothing else survived the first minute."""
    status, wanted = observed.cluster.status, observed.cluster.spec
    told = status.bootstrap
    size = (
        len(status.members) or (_founders(observed, told.incarnation, told.cluster_id) if told else 0) or wanted.members
    )
    return wanted.model_copy(update={"members": size, "version": status.version or wanted.version})


def founding_incarnation(
    observed: Observation, spec: EtcdClusterSpec, records: Mapping[str, VolumeRecord], cluster_id: str
) -> str:
    """The incarnation that founded this etcd, which members that were never replaced still have for their directory."""
    counted = Counter(records[member].directory_id for member in observed.names.sorted(records))
    for incarnation, _ in counted.most_common():
        if _founders(observed, incarnation, cluster_id, tls_as_in=spec):
            return incarnation
    return counted.most_common(1)[0][0]


def _founders(
    observed: Observation, incarnation: str, cluster_id: str, *, tls_as_in: EtcdClusterSpec | None = None
) -> int:
    """How many members founded the etcd of that cluster ID with that incarnation; 0 where none fits."""
    for size in range(1, MOST_MEMBERS + 1):
        founded = DesiredCluster(
            names=observed.names,
            uid=observed.cluster.metadata.uid,
            spec=tls_as_in or observed.cluster.spec,
            applied_spec="",
            members=observed.names.members(size),
            bootstrap_id=incarnation,
        )
        if founded.founding_id == cluster_id:
            return size
    return 0
