"""Holds the objects that `kubectl etcd status` has read, and derives warnings, alarms and next steps from them."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime, timedelta

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.base import Condition
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.migration import EtcdMigration
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.unmanaged import UnmanagedEtcd
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.kube.conditions import STALE_REASONS, as_json, find_condition
from etcd_operator.core.kube.names import APPROVE_ROLLOUT, CONFIRMED_AT, MANAGER, SKIP_ROLLOUT, Manifest
from etcd_operator.core.kube.timestamps import timestamp, timestamp_or
from etcd_operator.core.kube.views import KubeObject, Pod, Workload
from etcd_operator.core.problem import sentences
from kubectl_etcd.errors import UnreadableError
from kubectl_etcd.model.backups import latest_backup, prefer_recording, taken_at
from kubectl_etcd.model.members import CONTAINER, advised_recovery, is_hibernated
from kubectl_etcd.model.volumes import offers_volumes

#: This allows for a change of the leader, and for a clock that differs from the operator's.
MAX_CONFIRMATION_AGE = timedelta(seconds=90)
_NORMAL_REASONS = (Reason.QUORUM_HEALTHY, Reason.RECONCILED, Reason.ALL_HEALTHY, Reason.TEMPLATES_CURRENT)
_PHASES_IN_PROGRESS = ("Creating", "Scaling", "Updating", "Restoring", "Recovering", "Hibernating", "Resuming")
_SPEC_REASONS = (
    Reason.INVALID_SPEC,
    Reason.UPGRADE_REJECTED,
    Reason.IMAGE_UNAVAILABLE,
    Reason.VERSION_MISMATCH,
    Reason.RESTART_REVERTED,
    Reason.PERMISSIONS_NOT_ENFORCED,
)
_ALARMS = {Reason.CORRUPTION_ALARM: "CORRUPT", Reason.FENCED: "CORRUPT (fence)", Reason.NO_SPACE_ALARM: "NOSPACE"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Overview:
    """A cluster and its related objects. A field is None if it could not be read, and `unreadable` has the cause."""

    etcd: EtcdCluster | UnmanagedEtcd
    now: datetime
    #: The flags to append to suggested commands.
    scope: str
    pods: Sequence[Pod] | None = None
    #: The zone of each node.
    zones: Mapping[str, str | None] | None = None
    backups: Sequence[EtcdBackup] | None = None
    schedules: Sequence[EtcdBackupSchedule] | None = None
    restores: Sequence[EtcdRestore] | None = None
    migrations: Sequence[EtcdMigration] | None = None
    bindings: Sequence[ApiServerBinding] | None = None
    operators: Sequence[Workload] | None = None
    #: The Leases with the operator's name, in any namespace.
    leases: Sequence[KubeObject] | None = None
    #: All clusters in the namespace. An API server with overrides has its etcd user in several of them.
    neighbors: Sequence[EtcdCluster] | None = None
    unreadable: Mapping[str, str] = field(default_factory=dict)

    @property
    def unmanaged(self) -> UnmanagedEtcd | None:
        return self.etcd if isinstance(self.etcd, UnmanagedEtcd) else None

    @property
    def cluster(self) -> EtcdCluster:
        """Only for the parts of the status that an UnmanagedEtcd lacks."""
        assert isinstance(self.etcd, EtcdCluster)
        return self.etcd

    @property
    def confirmed_at(self) -> datetime | None:
        return last_confirmation(self.leases or (), self.operators or (), self.now)

    @property
    def is_unconfirmed(self) -> bool:
        return self.confirmed_at is not None and self.now - self.confirmed_at > MAX_CONFIRMATION_AGE


def last_confirmation(leases: Sequence[KubeObject], operators: Sequence[Workload], now: datetime) -> datetime | None:
    """Return the time up to which all installed operators have kept up with their checks, or None if it is unknown."""
    installed = (lease for lease in leases if any(lease.namespace == operator.namespace for operator in operators))
    texts = (lease.annotations.get(CONFIRMED_AT) for lease in installed)
    return min((timestamp_or(text, now) for text in texts if text), default=None)


@dataclass(frozen=True, slots=True)
class NextStep:
    purpose: str
    command: str


def stale_reasons(overview: Overview) -> list[str]:
    """Return the reasons to suspect that the cluster's status is out of date.

    The age of the status is not a reason, because the operator writes the status only when something changes.
    """
    status = overview.etcd.status
    reasons = []
    if overview.operators is not None and not any(item.status.get("readyReplicas") for item in overview.operators):
        reasons.append("No operator pod is ready.")
    if overview.is_unconfirmed:
        reasons.append(f"The operator last confirmed it at {timestamp(overview.confirmed_at)}.")
    if any(condition.reason in STALE_REASONS for condition in status.conditions):
        reasons.append("The operator cannot reconcile the cluster.")
    if status.observed_generation != overview.etcd.metadata.generation:
        reasons.append("The operator has not processed the current spec.")
    if overview.pods is not None and status.phase in ("Ready", "Terminating", "Degraded", "Paused", "Blocked"):
        ready = {pod.name for pod in overview.pods if pod.is_ready}
        members = overview.cluster.status.members
        if unready := [member.name for member in members if member.healthy and member.name not in ready]:
            reasons.append(f"These members are reported as healthy but have no ready pod: {', '.join(unready)}.")
    return reasons


def alarms(overview: Overview) -> list[str] | None:
    """Return the alarms that the conditions report, or None if they neither report nor rule out an alarm.

    The conditions do not report NOSPACE while CORRUPT is active.
    """
    if etcd := overview.unmanaged:
        return list(etcd.status.alarms) if etcd.status.members else None
    cluster = overview.cluster
    reasons = {condition.reason for condition in cluster.status.conditions}
    if active := [alarm for reason, alarm in _ALARMS.items() if reason in reasons]:
        return active
    if Reason.QUORUM_HEALTHY not in reasons or cluster.spec.paused or stale_reasons(overview):
        return None
    return []


def other_findings(cluster: EtcdCluster) -> list[Condition]:
    """Return the abnormal conditions whose messages are not already part of status.message or status.members."""
    shown = sentences(cluster.status.message, *(member.message for member in cluster.status.members))
    findings = []
    for condition in cluster.status.conditions:
        if condition.reason not in _NORMAL_REASONS and condition.message not in shown:
            findings.append(condition)
            shown += condition.message
    return findings


def unfinished_rollout_reason(cluster: EtcdCluster) -> str | None:
    """Return the reason of the UpToDate condition if an operator rollout is unfinished, and otherwise None."""
    condition = find_condition(cluster.status.conditions, "UpToDate")
    return condition.reason if condition and condition.status == "False" else None


def failed_backup(overview: Overview) -> EtcdBackup | None:
    """Return the newest backup if it has failed."""
    newest = max(overview.backups or (), key=taken_at, default=None)
    return newest if newest and newest.status.phase == "Failed" else None


def active_restores(overview: Overview) -> list[EtcdRestore]:
    """Return the EtcdRestores that can still replace the data. The cluster's status lacks those that wait."""
    return [item for item in overview.restores or () if not item.is_finished]


def next_steps(overview: Overview) -> list[NextStep]:
    """Return the commands to run next. Commands that only read come before commands that can lose data."""
    steps = []
    if stale_reasons(overview):
        steps.append(("Check the operator", f"get pods -A -l app.kubernetes.io/name={MANAGER}"))
    steps += _unmanaged_steps(overview, overview.unmanaged) if overview.unmanaged else _managed_steps(overview)
    if backup := failed_backup(overview):
        steps.append(("Inspect the failed backup", f"describe etcdbackup {backup.metadata.name}"))
    return [NextStep(purpose, _scoped(command, overview.scope)) for purpose, command in steps]


def _unmanaged_steps(overview: Overview, etcd: UnmanagedEtcd) -> Iterator[tuple[str, str]]:
    name, status = etcd.metadata.name, etcd.status
    if status.phase != "Ready":
        yield "Read the conditions and events", f"describe unmanagedetcd {name}"
    if "NOSPACE" in status.alarms:
        yield "Find what takes the space", f"etcd usage {name}"
    if overview.schedules == [] and ProtectedEtcd.of(etcd).is_available:
        yield "Until an EtcdBackupSchedule exists, save a snapshot", f"etcd snapshot {name} {name}.db"
    if overview.schedules and status.phase == "Unavailable":
        yield "Only if the data is lost, save the latest point for etcdutl", f"etcd snapshot {name} {name}.db --latest"


def _managed_steps(overview: Overview) -> list[tuple[str, str]]:
    cluster = overview.cluster
    name = cluster.metadata.name
    reasons = {condition.reason for condition in cluster.status.conditions}
    steps = []
    if cluster.spec.paused:
        steps.append(("Let the operator make changes again", f"etcd resume {name}"))
    if is_hibernated(cluster):
        steps.append(("Start the cluster again", f"etcd resume {name}"))
    elif Reason.HIBERNATION_BLOCKED in reasons:
        steps.append(("Withdraw the request to hibernate", f"etcd resume {name}"))
    unfinished = [entry.metadata.name for entry in overview.migrations or () if entry.status.phase != "Completed"]
    steps += [("Inspect the migration", f"etcd migrate status {migration}") for migration in unfinished]
    restores = [entry.metadata.name for entry in active_restores(overview)]
    steps += [("Inspect the restore", f"describe etcdrestore {restore}") for restore in restores]
    steps += _availability_steps(overview, reasons)
    if alarms(overview):
        steps.append(("List all active alarms", f"etcd ctl {name} -- alarm list"))
    if reasons & {Reason.NO_SPACE_ALARM, Reason.QUOTA_NEARLY_FULL}:
        steps.append(("Find what takes the space", f"etcd usage {name}"))
        steps.append(("Increase spec.options.quotaBackendBytes", f"edit etcdcluster {name}"))
    if reasons.intersection(_SPEC_REASONS):
        steps.append(("Correct the spec", f"edit etcdcluster {name}"))
    if Reason.IN_USE in reasons:
        steps.append(("List the bindings that the deletion waits for", "get apiserverbindings -A"))
    if Reason.DOWNGRADE_REJECTED in reasons:
        steps.append(("Keep the running version", f"etcd downgrade {name} --cancel"))
    if not (steps or stale_reasons(overview)) and cluster.status.phase != "Ready":
        steps.append(("Read the conditions and events", f"describe etcdcluster {name}"))
    steps += _rollout_steps(cluster, reasons)
    if Reason.ROOT_CERTIFICATE_SHARED in reasons and cluster.spec.access_control.enabled:
        steps.append(("Replace the client CA", _client_rotation_command(cluster)))
    elif Reason.ROOT_CERTIFICATE_SHARED in reasons:
        steps.append(("Enable access control", f"edit etcdcluster {name}"))
    if find_condition(cluster.status.conditions, "SpecWarning"):
        steps.append(("Review the settings in the warning", f"edit etcdcluster {name}"))
    return steps


def _blocked_bootstrap_steps(cluster: EtcdCluster) -> list[tuple[str, str]]:
    """Return a restore for each candidate that the status offers. Without candidates, the source is wrong."""
    name = cluster.metadata.name
    offers = re.findall(rf"kubectl etcd restore -n \S+ {re.escape(name)} ([\w .-]+)", cluster.status.message or "")
    steps = [("Start the cluster with this data", f"etcd restore {name} {flags}") for flags in dict.fromkeys(offers)]
    return steps or [("Correct spec.bootstrap, unless the message names another cause", f"edit etcdcluster {name}")]


def _availability_steps(overview: Overview, reasons: set[str]) -> Iterator[tuple[str, str]]:
    name, status = overview.cluster.metadata.name, overview.cluster.status
    if has_volumes := offers_volumes(overview.cluster):
        yield "As an administrator, give the cluster its retained volumes", f"etcd adopt-volumes {name}"
    if status.phase in _PHASES_IN_PROGRESS:
        yield "Follow the progress", f"etcd status {name} --watch"
    elif Reason.UNEXPECTED_DATA in reasons and has_volumes:
        return
    elif Reason.UNEXPECTED_DATA in reasons and status.bootstrap is None:
        yield from _initial_data_steps(overview)
    elif Reason.BACKUP_UNAVAILABLE in reasons and status.bootstrap is None:
        yield from _blocked_bootstrap_steps(overview.cluster)
    else:
        yield from _member_steps(overview)
    if Reason.FENCED in reasons and not overview.migrations:
        yield "Find the migration that copies from this cluster", "get etcdmigrations -A"
    if status.phase == "QuorumLost":
        yield from _quorum_loss_steps(overview)


def _initial_data_steps(overview: Overview) -> Iterator[tuple[str, str]]:
    """Yield the steps for a cluster that does not start, because an earlier one of its name had data."""
    name = overview.cluster.metadata.name
    schedules = prefer_recording(overview.schedules or ())
    if not schedules or overview.cluster.spec.bootstrap.from_:
        yield "Choose a backup of the API servers' data", f"etcd backups {name}"
        yield "Set spec.bootstrap.from to that backup", f"edit etcdcluster {name}"
        return
    for schedule in schedules:
        own_name = schedule.metadata.name
        yield f"List the backups of schedule {own_name}", f"etcd backups {name} --schedule {own_name}"
        yield (
            "Start the cluster from its latest point",
            f"etcd restore {name} --schedule {own_name} --latest",
        )


def _client_rotation_command(cluster: EtcdCluster) -> str:
    if secret := cluster.spec.tls.client.secret_ref:
        return f"edit secret {secret.name}"
    return f"etcd rotate-ca {cluster.metadata.name} --ca client"


def _scoped(command: str, scope: str) -> str:
    kubectl_arguments, separator, etcdctl_arguments = command.partition(" -- ")
    return f"kubectl {kubectl_arguments} {scope}{separator}{etcdctl_arguments}"


def _rollout_steps(cluster: EtcdCluster, reasons: set[str]) -> Iterator[tuple[str, str]]:
    rollout = cluster.status.operator_rollout
    if rollout is None:
        return
    annotate = f"annotate etcdcluster {cluster.metadata.name} --overwrite"
    if Reason.ROLLOUT_AWAITING_APPROVAL in reasons:
        yield "Restart the pods to apply the operator upgrade", f"{annotate} {APPROVE_ROLLOUT}={rollout.id}"
    if Reason.ROLLOUT_FAILED in reasons:
        yield (
            "Skip this cluster, so that the operator upgrade continues with other clusters",
            f"{annotate} {SKIP_ROLLOUT}={rollout.id}",
        )


def _member_steps(overview: Overview) -> Iterator[tuple[str, str]]:
    cluster = overview.cluster
    pods = {pod.name: pod for pod in overview.pods or ()}
    for member in cluster.status.members:
        if member.healthy or member.reason in (Reason.NO_LEADER, Reason.HIBERNATED, Reason.FENCED):
            continue
        pod = pods.get(member.name)
        if member.reason in (Reason.POD_MISSING, Reason.POD_CREATION_FAILED):
            yield f"Find out why {member.name} has no pod", f"describe statefulset {cluster.metadata.name}"
        elif pod and pod.container(CONTAINER).last_exit and not pod.container(CONTAINER).running:
            yield f"Read the log of {member.name}", f"logs {member.name} -c {CONTAINER} --tail=20"
        else:
            yield f"Inspect {member.name}", f"describe pod {member.name}"


def _quorum_loss_steps(overview: Overview) -> Iterator[tuple[str, str]]:
    cluster = overview.cluster
    name = cluster.metadata.name
    reasons = {member.reason for member in cluster.status.members}
    if reasons & {Reason.POD_STARTING, Reason.POD_TERMINATING}:
        yield "Check whether the quorum returns after the pods restart", f"etcd status {name} --watch"
    if Reason.NO_LEADER in reasons:
        yield "Save the surviving data", f"etcd snapshot {name} {name}.db"
    if cluster.spec.storage.medium == "Memory":
        # A cluster that stores its data in memory supports neither a quorum recovery nor an in-place restore.
        if Reason.NO_LEADER in reasons:
            yield "Take a backup that the operator can restore", f"etcd backup {name}"
        yield "Choose a backup to restore to a new cluster", f"etcd backups {name}"
        return
    if Reason.VOLUME_FAILED in reasons:
        return  # The data may be intact, and the status says how to repair the volume.
    if command := advised_recovery(cluster) or (Reason.NO_LEADER in reasons and f"etcd recover-quorum {name}"):
        yield "Only if the failed members cannot return, recover the quorum from a survivor", command
    if active_restores(overview):
        return  # Its message says how to proceed. If both restores ran, one would supersede the other.
    # A schedule's store can have backups even if all EtcdBackups were lost.
    if overview.schedules or latest_backup(overview.backups or ()):
        # A restore waits for its safety snapshot unless a member responds, or all volumes are empty.
        flag = "" if Reason.NO_LEADER in reasons or reasons == {Reason.DATA_MISSING} else " --no-safety-snapshot"
        yield "Only if the data of all members is lost, restore a backup", f"etcd restore {name} --latest{flag}"


def as_document(overview: Overview) -> Manifest:
    """Return the overview for `--output`."""
    quota = overview.unmanaged.status.quota if overview.unmanaged else overview.cluster.spec.options.quota_backend_bytes
    backup = latest_backup(overview.backups or ())
    return {
        **_summary(overview.etcd),
        "stale": stale_reasons(overview),
        "alarms": alarms(overview),
        "quotaBytes": quota.bytes if quota else None,
        "zones": dict(overview.zones or {}),
        "lastBackup": _summary(backup) if backup else None,
        "schedules": [_summary(schedule) for schedule in overview.schedules or ()],
        "restores": [_summary(restore) for restore in active_restores(overview)],
        "migrations": [_summary(migration) for migration in overview.migrations or ()],
        "bindings": [_summary(binding) for binding in overview.bindings or ()],
        "nextSteps": [asdict(step) for step in next_steps(overview)],
        "unreadable": dict(overview.unreadable),
    }


def as_list_item(overview: Overview) -> Manifest:
    return {**_summary(overview.etcd), "stale": stale_reasons(overview), "unreadable": dict(overview.unreadable)}


def as_unreadable_item(error: UnreadableError) -> Manifest:
    """Like `as_list_item`. The stored status is omitted: it can say Ready for a cluster that nobody manages."""
    identity = {"kind": error.subject.kind, "name": error.subject.name, "namespace": error.subject.namespace}
    return {**identity, "status": {}, "stale": [str(error)], "unreadable": {"cluster": str(error)}}


def _summary(
    resource: EtcdCluster
    | UnmanagedEtcd
    | EtcdBackup
    | EtcdBackupSchedule
    | EtcdRestore
    | EtcdMigration
    | ApiServerBinding,
) -> Manifest:
    metadata = resource.metadata
    return {
        "kind": resource.kind,
        "name": metadata.name,
        "namespace": metadata.namespace,
        "status": as_json(resource.status),
    }
