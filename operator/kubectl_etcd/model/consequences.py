"""Describes the effects of destructive commands. Each function returns the lines that the user confirms."""

from collections.abc import Mapping
from datetime import datetime
from pathlib import PurePath

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import ClientCARotation
from etcd_operator.api.migration import EtcdMigration
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.api.units import Quantity
from etcd_operator.core.backup.lineage import cluster_lineage, cluster_timeline_id
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.catalog.selection import Point
from etcd_operator.core.continuous.branches import FIRST_BACKUP_WARNING
from etcd_operator.core.kube.names import OLD_DATA
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim
from etcd_operator.core.problem import sentences
from kubectl_etcd.model.arguments import Side
from kubectl_etcd.model.backups import taken_at
from kubectl_etcd.model.formats import moment
from kubectl_etcd.model.uploads import Upload

SINGLE_MEMBER_OUTAGE = "The cluster has one member, so it is unavailable during a restart."
_OUTAGE = "All members stop while the data is replaced. Clients cannot read or write during that time."
_BACKUP_WARNINGS = {
    "Corrupt": "Warning: The backup was taken during a CORRUPT alarm. Its data may be incorrect.",
    "WithoutQuorum": "Warning: The backup was taken without a quorum. It may lack writes that preceded it.",
    "RestoreNotTested": "Warning: The test restore of the backup could not run. Only its checksum was verified.",
}


def of_data(cluster: EtcdCluster, source: Source, data: EtcdBackup | Point | None, now: datetime) -> list[str]:
    """Describe what a restore brings back. `data` is what the source means now, or None if that is unknown."""
    if isinstance(data, EtcdBackup):
        lines = _of_backup(cluster, data, now)
    elif data:
        lines = _of_point(cluster, source, data, now)
    else:
        lines = _of_unknown_point(source, now)
    if source.is_latest and data and cluster.status.phase != "QuorumLost":
        lines.append("If the store receives later writes before the restore starts, they are restored too.")
    return lines


def of_acceptance(cluster: EtcdCluster, template: EtcdBackupSchedule | EtcdBackup) -> list[str]:
    """`template` has the store that receives the acceptance."""
    held = template.status.held_backups if isinstance(template, EtcdBackupSchedule) else None
    return [
        f"The present data (cluster ID {cluster_timeline_id(cluster.status)}) takes the place of all that "
        f"{store_url(template.spec.store)} has of this cluster.",
        *(f"This gives up {item.name} (cluster ID {item.cluster_id}, keys: {item.keys})." for item in held or ()),
        "A rebuild uses the present data without asking, and earlier backups can expire. This cannot be undone.",
        "If this cluster is a drill, do not continue.",
    ]


def of_replacing_data(*, safety_snapshot: bool) -> list[str]:
    return [_OUTAGE, _safety_snapshot(safety_snapshot), FIRST_BACKUP_WARNING]


def _of_backup(cluster: EtcdCluster, backup: EtcdBackup, now: datetime) -> list[str]:
    status = backup.status
    keys = "" if status.keys is None else f", keys: {status.keys}"
    origin = f"{backup.metadata.namespace}/{backup.spec.cluster_ref.name}"
    return [
        f"All data is replaced with backup {backup.metadata.name} (revision: {status.revision}{keys}).",
        f"All writes after {moment(taken_at(backup), now)} are lost.",
        *_origin_warning(cluster, origin, status.cluster_id),
        *([_BACKUP_WARNINGS[status.warning]] if status.warning else []),
    ]


def _of_point(cluster: EtcdCluster, source: Source, point: Point, now: datetime) -> list[str]:
    base = point.base
    data = f"backup {base.name} (revision: {base.revision}, keys: {base.keys})"
    if point.needs_replay:
        end = f"revision {point.revision}" if point.revision else timestamp(point.time)
        data += f" and the recorded writes up to {end}"
    # Only its segment shows the time of a revision in the middle of the recording.
    is_time_known = not (source.revision and point.needs_replay)
    lost = f"All writes after {moment(point.time, now)} are lost." if is_time_known else "All later writes are lost."
    lines = [f"All data is replaced with {data}.", lost]
    if point.note:
        lines.append(point.note)
    if point.needs_replay:
        lines.append("Users and roles that you manage yourself return to their state in that backup.")
    lines += _origin_warning(cluster, point.cluster_key, point.timeline_id)
    if base.corrupt or not base.confirmed:
        lines.append(_BACKUP_WARNINGS["Corrupt" if base.corrupt else "WithoutQuorum"])
    return lines


def _of_unknown_point(source: Source, now: datetime) -> list[str]:
    if source.time or source.revision:
        end = moment(source.time, now) if source.time else f"revision {source.revision}"
        return [f"All data is replaced with its state at {end}.", "All later writes are lost."]
    data = f"backup {source.name}" if source.name else "the latest data in the store"
    return [f"All data is replaced with {data}.", "All later writes are lost."]


def _origin_warning(cluster: EtcdCluster, origin: str, cluster_id: str | None) -> list[str]:
    if origin != f"{cluster.metadata.namespace}/{cluster.metadata.name}":
        return [f"Warning: The backup is from another EtcdCluster, {origin}."]
    if cluster.status.bootstrap and cluster_id not in cluster_lineage(cluster.status):
        return [
            "Warning: The backup is from an EtcdCluster with this name, but unrelated to the current data. "
            "That is expected if the cluster was created again."
        ]
    return []


def of_file_restore(
    path: PurePath, upload: Upload, *, safety_snapshot: bool, allow_missing_checksum: bool
) -> list[str]:
    lines = [
        f"All data is replaced with {path} (size: {Quantity.from_bytes(upload.size)}, SHA-256: {upload.sha256}).",
        "All writes that the file does not contain are lost. Users and roles are also replaced.",
        *of_replacing_data(safety_snapshot=safety_snapshot),
    ]
    if safety_snapshot:
        lines.append("A new PersistentVolumeClaim holds the file and that backup until you delete the claim.")
    if allow_missing_checksum:
        lines.append("Warning: A copy of member/snap/db can lack the latest writes. Damage to it may go undetected.")
    return lines


def _safety_snapshot(is_enabled: bool) -> str:
    if is_enabled:
        return "The current data is backed up first. If that fails, the restore starts only if no member has any data."
    return "The current data is not backed up first."


def of_rollback(restore: str, completed_at: datetime | None, now: datetime, *, safety_snapshot: bool) -> list[str]:
    # A quorum serves clients before all members have started, which is when the restore completes.
    start = f"Clients could use it from shortly before {moment(completed_at, now)}." if completed_at else None
    return [
        f"The cluster returns to the data that it had before EtcdRestore {restore}.",
        sentences("All writes to the restored data are lost.", start),
        "A safety snapshot saves that data first, unless it has never started."
        if safety_snapshot
        else "No safety snapshot is taken. If you may need those writes, take a backup first.",
        _OUTAGE,
        FIRST_BACKUP_WARNING,
    ]


def of_cutover(migration: EtcdMigration) -> list[str]:
    spec, status = migration.spec, migration.status
    downtime = f"about {status.estimated_downtime}" if status.estimated_downtime else "unknown"
    lines = [
        f"The etcd at {', '.join(spec.source.endpoints)} stops accepting writes. Its health checks fail.",
        "Its data is copied to this cluster. This cluster accepts writes once the copy is verified to match.",
        f"The estimated downtime is {downtime}.",
        f"If the cutover fails or takes more than {spec.fence_timeout}, the source accepts writes again without loss.",
        "Once this cluster accepts writes, the cutover cannot be undone. The source keeps its data and rejects writes.",
    ]
    if spec.kubeadm:
        lines.append("The kubeadm cluster cannot change objects or start pods meanwhile. Its running pods continue.")
        lines.append("All of its API servers restart at the same time to use this cluster.")
    else:
        lines.append("You must then move all clients to this cluster. The source still serves reads of outdated data.")
    return [*lines, FIRST_BACKUP_WARNING, *(f"Warning: {finding.message}" for finding in status.warnings)]


def of_retirement(binding: ApiServerBinding) -> list[str]:
    nodes = ", ".join(instance.node or instance.name for instance in binding.status.instances)
    return [
        f"The stacked etcd stops on the control plane nodes: {nodes}.",
        "Its manifest moves to /etc/kubernetes/external-etcd, and its data directory remains.",
        f"The API servers continue to use EtcdCluster {binding.spec.cluster_ref.name}.",
    ]


def of_recovery(
    cluster: EtcdCluster, source: str, revisions: Mapping[str, int], *, accept_data_loss: bool
) -> list[str]:
    """Describe a quorum recovery from the member `source`. `revisions` covers the members that respond."""
    lines = []
    for member in cluster.status.members:
        if member.name in revisions:
            lines.append(f"Member {member.name} is at revision {revisions[member.name]}.")
        else:
            lines.append(f"The revision of member {member.name} is unknown ({member.reason or 'no response'}).")
    lines.append(f"All members stop, and the cluster starts again from the data of {source}.")
    if source in revisions:
        lines.append(f"Writes after revision {revisions[source]} may be lost permanently.")
    else:
        lines.append("An unknown number of writes may be lost permanently.")
    if accept_data_loss:
        lines.append("Newer data on other members is discarded, because you passed --accept-data-loss.")
    lines.append(FIRST_BACKUP_WARNING)
    lines.append("If the failed members can return with their data, wait for them instead. No writes are lost then.")
    return lines


def of_hibernation(*, force: bool) -> list[str]:
    lines = [
        "All members and proxies stop. Clients cannot read or write until you resume the cluster.",
        "The volumes keep the data. No backups are taken.",
    ]
    if force:
        lines.append(
            "API servers that use this cluster stop working, and running backups fail, because of --allow-disruption."
        )
    return lines


def of_forced_rotation(rotation: ClientCARotation) -> list[str]:
    return [
        "The client CA rotation stops waiting for bound API servers.",
        "API servers that have not loaded the new CA lose access to etcd until they restart.",
        *(f"ApiServerBinding {binding} is not up to date." for binding in rotation.outdated_bindings),
    ]


def of_downgrade(cluster: EtcdCluster, version: str) -> list[str]:
    lines = [
        f"The members restart one at a time with etcd {version}.",
        f"Backups from a newer minor version cannot be restored into {version}. Take a new backup afterward.",
    ]
    if cluster.spec.members == 1:
        lines.append(SINGLE_MEMBER_OUTAGE)
    return lines


def of_rotation(cluster: EtcdCluster, side: Side) -> list[str]:
    lines = [f"The {side} CA and all certificates that it issued are replaced.", "Each member restarts twice."]
    if issuer := (cluster.spec.tls.client if side == "client" else cluster.spec.tls.peer).issuer_ref:
        lines = [
            f"All {side} certificates are requested again from {issuer.description}.",
            "The old certificates stay valid, unless you have replaced the issuer's root CA.",
            "If you have replaced the root CA, the CA is rotated and each member restarts twice.",
        ]
    if cluster.spec.members == 1:
        lines.append(SINGLE_MEMBER_OUTAGE)
    if side == "client":
        grace_period = cluster.spec.tls.client.rotation_grace_period
        lines.append(f"Clients lose access unless they reload their Secret within {grace_period} of each change to it.")
        lines.append("Exported certificates stop working when their CA is replaced.")
    return lines


def of_replacement(cluster: EtcdCluster, member: str, claim: Claim) -> list[str]:
    volume = f"PersistentVolume {claim.volume_name}"
    fate = f"{volume} is kept." if cluster.spec.storage.deletion_policy == "Retain" else f"{volume} may be deleted too."
    return [
        f"Member {member} is removed from etcd. It rejoins on a new volume, and copies the data from the leader.",
        f"PersistentVolumeClaim {claim.name} is deleted. {fate if claim.volume_name else ''}".strip(),
        *(["Its old data is then no longer available for a rollback."] if claim.annotations.get(OLD_DATA) else []),
        "The cluster tolerates one failure fewer until the member has rejoined.",
        "The new volume can be on the same node. To prevent that, cordon the node first.",
    ]
