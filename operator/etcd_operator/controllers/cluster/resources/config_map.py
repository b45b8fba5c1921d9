"""One etcd configuration file per member, the fuse among them.

Pure. While a cluster bootstraps, each file carries the whole initial cluster and `new`. Once bootstrap was
recorded, a member's file lists only itself with `existing`: on its data a restart ignores the list, on an
emptied directory etcd exits and refuses again (seen on 3.5, 3.6 and 3.7). Only the file of a member that was added
and has not started yet carries the whole member list with `existing`, which is how etcd joins; it must be exactly
etcd's own list, learners that have not started included ("member count is unequal" otherwise). An etcd that is to begin
with a backup's data has the fuse from the start: its members refuse until their volumes are filled.
"""

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, foundation_annotations, owned_metadata
from etcd_operator.core.etcd.config import Options, member_file, recovery_file
from etcd_operator.core.kube.names import Manifest

#: The key of the file that makes a member the only one; no member has such a name.
RECOVERY_FILE = "recovery.yaml"


def config_map(desired: DesiredCluster) -> Manifest:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": owned_metadata(desired, desired.names.config_map, foundation_annotations(desired, "ConfigMap")),
        "data": {f"{member}.yaml": _file(desired, member) for member in desired.members} | _recovery(desired),
    }


def _recovery(desired: DesiredCluster) -> dict[str, str]:
    """The file that makes a member the only one, for just as long as that is done; no member's pod reads it."""
    recovery = desired.recovery
    if recovery is None or recovery.state != "Forcing":
        return {}
    member = recovery.member
    text = recovery_file(
        name=member,
        data_dir=desired.names.data_directory(desired.member_record(member).directory_id),
        version=desired.as_of(desired.revision_of(member)).spec.version,
        peer_url=desired.peer_url(member),
        client_url=desired.client_url(member),
        token=desired.token,
        options=options(desired.as_of(desired.revision_of(member)).spec),
    )
    return {RECOVERY_FILE: text}


def _file(desired: DesiredCluster, member: str) -> str:
    seat, desired = desired.member_record(member), desired.as_of(desired.revision_of(member))
    fused = desired.awaits_backup or (desired.bootstrapped and not seat.joining)
    listed = (member,) if fused else desired.members
    return member_file(
        name=member,
        data_dir=desired.names.data_directory(seat.directory_id),
        version=desired.spec.version,
        peer_url=desired.peer_url(member),
        client_url=desired.client_url(member),
        initial_cluster={name: desired.peer_url(name) for name in listed},
        state="existing" if desired.bootstrapped or desired.awaits_backup else "new",
        token=desired.token,
        tls_peer=desired.peer_tls,
        tls_client=desired.client_tls,
        options=options(desired.spec),
    )


def options(spec: EtcdClusterSpec) -> Options:
    """The user's options in etcd's own units: bytes and milliseconds."""
    wanted = spec.options
    compaction = wanted.auto_compaction
    return Options(
        quota_bytes=wanted.quota_backend_bytes.bytes,
        heartbeat_ms=wanted.heartbeat_interval.milliseconds(),
        election_ms=wanted.election_timeout.milliseconds(),
        snapshot_count=wanted.snapshot_count,
        auto_compaction_mode=compaction.mode.lower() if compaction else None,
        auto_compaction_retention=str(compaction.retention) if compaction else None,
        extra=wanted.extra,
    )
