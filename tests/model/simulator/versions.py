"""Which version of etcd starts on which data, and joins which members.

An older one than the cluster version ends (MustDetectDowngrade, server/etcdserver/version/downgrade.go), and so does
one that would join members of a newer cluster version (isCompatibleWithCluster, server/etcdserver/cluster_util.go).
3.7 panics where it has to replay a request of the v2 store, which 3.5 writes at each start (seen).
"""

from collections.abc import Iterable

from etcd_operator.controllers.cluster.state.desired.upgrade import LOG_UNREADABLE, LOG_WRITER
from etcd_operator.core.etcd.options import minor_number

#: How the entry ends with which 3.5 publishes itself.
V2 = " v2"
DOWNGRADE = '{"level":"panic","msg":"invalid downgrade; server version is lower than determined cluster version"}'
UNREADABLE = "panic: failed to unmarshal a v2 request"
INCOMPATIBLE = '{"level":"fatal","msg":"discovery failed","error":"incompatible with current running cluster"}'


def speaks_v2(version: str) -> bool:
    return minor_number(version) <= LOG_WRITER


def refusal_to_start(version: str, cluster: tuple[int, int], storage: tuple[int, int], replayed: Iterable[str]) -> str:
    """etcd's last words on data of that cluster version, with that end of its log to replay; empty where it runs."""
    if minor_number(version) < max(cluster, storage):
        return DOWNGRADE
    if minor_number(version) >= LOG_UNREADABLE and any(entry.endswith(V2) for entry in replayed):
        return UNREADABLE
    return ""


def refusal_to_join(version: str, cluster: tuple[int, int]) -> str:
    """The last words of one that has no data yet; empty where the members take it."""
    return INCOMPATIBLE if minor_number(version) < cluster else ""
