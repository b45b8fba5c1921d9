"""`kubectl etcd backup`, `backups` and `restore`."""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.api.backup import EtcdBackup, Verification
from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import read_store
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions, Output
from kubectl_etcd.model.backups import (
    backup_table,
    choose_decryption,
    choose_encryption,
    choose_latest,
    default_template,
    generated_name,
    restore_timeout,
    taken_at,
)
from kubectl_etcd.model.members import is_hibernated
from kubectl_etcd.model.recovery_windows import Windows, windows_view


def list_backups(kubectl: Kubectl, name: str | None, *, all_namespaces: bool, output: Output | None) -> None:
    if name:
        manifests = objects.manifests_for(kubectl, EtcdBackup, name)
    else:
        manifests = kubectl.items(objects.resource_name(EtcdBackup), all_namespaces=all_namespaces)
    if name and not manifests:
        # Fail if the cluster does not exist, so that a misspelled name is not reported as having no backups.
        objects.get_manifest(kubectl, EtcdCluster, name)
    manifests.sort(key=lambda raw: taken_at(objects.parse(EtcdBackup, raw)))
    if output:
        print(terminal.serialize({"apiVersion": "v1", "kind": "List", "items": manifests}, output))
    elif manifests:
        backups = [objects.parse(EtcdBackup, raw) for raw in manifests]
        print(terminal.render(backup_table(backups, datetime.now(UTC), all_namespaces=all_namespaces)))
    else:
        terminal.note("No backups were found.")
    if not output and not all_namespaces:
        print_windows(_recovery_windows(kubectl, name))


def _recovery_windows(kubectl: Kubectl, cluster: str | None) -> Windows:
    try:
        schedules = objects.list_all(kubectl, EtcdBackupSchedule)
    except KubectlError as error:
        terminal.note(f"The recovery windows are unknown: {error}")
        return {}
    related = (schedule for schedule in schedules if cluster in (None, schedule.spec.cluster_ref.name))
    return {item.metadata.name: windows for item in related if (windows := item.status.recovery_windows)}


def print_windows(windows: Windows) -> None:
    for schedule, own_windows in windows.items():
        print(f"\n{terminal.render(windows_view(schedule, own_windows, datetime.now(UTC)))}")


def create_backup(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    backup_name: str | None,
    schedule: str | None,
    claim: str | None,
    file: Path | None,
    verify: Verification,
    recipients: Sequence[str],
    identity_secret: str | None,
) -> None:
    cluster = objects.get(kubectl, EtcdCluster, name)
    if is_hibernated(cluster):  # Reject only a hibernated cluster. A paused cluster can be backed up.
        changes.check_active(kubectl, cluster)
    inherited = None
    if file:
        store = as_json(read_store(file))
    elif claim:
        store = {"volume": {"claimName": claim}}
    else:
        template = _find_template(kubectl, name, schedule)
        store = as_json(template.spec.store)
        inherited = template.spec.encryption
    spec: Manifest = {"store": store, "verify": verify}
    if encryption := choose_encryption(inherited, recipients, identity_secret, verify):
        spec["encryption"] = encryption
    manifest = request_manifest("EtcdBackup", backup_name, name, spec)
    result = changes.create(kubectl, manifest, dry_run=options.dry_run)
    changes.finish(kubectl, EtcdBackup, result, options, verb="created", check=progress.backup_progress)


def _find_template(kubectl: Kubectl, cluster: str, schedule: str | None) -> EtcdBackupSchedule | EtcdBackup:
    if schedule:
        return objects.get(kubectl, EtcdBackupSchedule, schedule)
    schedules = objects.list_for(kubectl, EtcdBackupSchedule, cluster)
    return default_template(schedules, objects.list_for(kubectl, EtcdBackup, cluster))


def restore_backup(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    source: str | None,
    restore_name: str | None,
    safety_snapshot: bool,
    identity_secret: str | None,
) -> None:
    """Restore the EtcdBackup named `source`, or the latest one if `source` is None."""
    cluster = get_restorable_cluster(kubectl, name)
    backup = _choose_backup(kubectl, cluster, source)
    decryption = choose_decryption(backup, identity_secret)
    check_no_unfinished_restore(kubectl, name)
    effects = consequences.of_restore(cluster, backup, datetime.now(UTC), safety_snapshot=safety_snapshot)
    changes.confirm(kubectl, cluster, effects, options)
    spec: Manifest = {"from": {"backupRef": {"name": backup.metadata.name}}, "safetySnapshot": safety_snapshot}
    spec |= restore_timeout(options.timeout_seconds)
    if decryption:
        spec["decryption"] = decryption
    result = changes.create(kubectl, request_manifest("EtcdRestore", restore_name, name, spec), dry_run=options.dry_run)
    changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)


def get_restorable_cluster(kubectl: Kubectl, name: str) -> EtcdCluster:
    """Read a cluster. Raises `CommandError` if it cannot be restored in place."""
    cluster = changes.get_active_cluster(kubectl, name)
    if cluster.spec.storage.medium == "Memory":
        raise CommandError(
            f"EtcdCluster {name} stores its data in memory and cannot be restored in place. "
            "Create an EtcdCluster with spec.bootstrap.from instead."
        )
    return cluster


def check_no_unfinished_restore(kubectl: Kubectl, name: str) -> None:
    """Raise `CommandError` if the cluster has an unfinished EtcdRestore.

    Otherwise, a user who repeats the command after a timeout would queue a second restore.
    """
    for other in objects.list_for(kubectl, EtcdRestore, name):
        if other.status.phase not in (*FINISHED_RESTORE_PHASES, "Canceled"):
            advice = "It is part of a migration." if other.is_for_migration else "Wait for it, or delete it first."
            raise CommandError(f"EtcdRestore {other.metadata.name} has not finished. {advice}")


def _choose_backup(kubectl: Kubectl, cluster: EtcdCluster, source: str | None) -> EtcdBackup:
    if source:
        return get_completed_backup(kubectl, source)
    return choose_latest(cluster, objects.list_for(kubectl, EtcdBackup, cluster.metadata.name))


def get_completed_backup(kubectl: Kubectl, name: str) -> EtcdBackup:
    """Read a backup. Raises `CommandError` unless it is Completed."""
    backup = objects.get(kubectl, EtcdBackup, name)
    if backup.status.phase != "Completed":
        phase = backup.status.phase or "Pending"
        raise CommandError(f"EtcdBackup {name} is {phase}. Only a Completed backup can be restored.")
    return backup


def roll_back(kubectl: Kubectl, name: str, options: ChangeOptions, *, restore_name: str | None) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    latest = cluster.status.restore
    restores = objects.list_for(kubectl, EtcdRestore, name)
    restore = next((entry for entry in restores if latest and entry.request_id == latest.id), None)
    if restore is None:
        raise CommandError(f"EtcdCluster {name} has no EtcdRestore that can be rolled back.")
    if restore_name not in (None, restore.metadata.name):
        raise CommandError(f"Only the latest restore, {restore.metadata.name}, can be rolled back.")
    if restore.status.phase == "RolledBack":
        raise CommandError(f"The latest restore, {restore.metadata.name}, has already been rolled back.")
    if restore.is_for_migration:
        raise CommandError(
            f"The latest restore, {restore.metadata.name}, belongs to an EtcdMigration. A rollback would leave the "
            "cluster empty. To cancel an unfinished migration, set its spec.cutover to false."
        )
    changes.confirm(kubectl, cluster, consequences.of_rollback(restore, datetime.now(UTC)), options)
    if restore.spec.rollback and restore.status.phase in FINISHED_RESTORE_PHASES and not options.dry_run:
        # The earlier request was rejected or has expired. A new one counts after the operator has seen it removed.
        cleared = changes.patch(kubectl, restore, {"spec": {"rollback": False}})
        removed = progress.Progress("The earlier request was removed.", done=True)
        changes.wait(kubectl, EtcdRestore, cleared, lambda _: removed, options.timeout_seconds)
    result = changes.patch(kubectl, restore, {"spec": {"rollback": True}}, dry_run=options.dry_run)
    changes.finish(kubectl, EtcdRestore, result, options, verb="rollback requested", check=progress.rollback_progress)


def request_manifest(kind: str, name: str | None, cluster: str, spec: Manifest) -> Manifest:
    """Return an object that refers to the cluster. Its name is generated if `name` is None."""
    return {
        "apiVersion": API_VERSION,
        "kind": kind,
        "metadata": {"name": name or generated_name(cluster, datetime.now(UTC))},
        "spec": {"clusterRef": {"name": cluster}, **spec},
    }
