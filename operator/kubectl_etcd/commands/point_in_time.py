"""`kubectl etcd restore --to`."""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.api.continuous import RecoveryWindow
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.agent import find_agent
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import check_no_unfinished_restore, get_restorable_cluster, request_manifest
from kubectl_etcd.commands.store import read_catalog
from kubectl_etcd.files import read_store
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.backups import identity_reference, restore_timeout
from kubectl_etcd.model.recovery_windows import check_target, choose_schedule


def restore_to_target(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    target: Source,
    schedule_name: str | None,
    file: Path | None,
    base: str | None,
    restore_name: str | None,
    safety_snapshot: bool,
    identity_secret: str | None,
) -> None:
    """Recover a point in time from a schedule, or from the store in `file`. `base` names the backup to start from."""
    cluster = get_restorable_cluster(kubectl, name)
    check_no_unfinished_restore(kubectl, name)
    spec: Manifest = {"safetySnapshot": safety_snapshot}
    encryption, warnings = None, []
    windows: Sequence[RecoveryWindow] = ()
    if file:
        store = read_store(file)
        catalog = read_catalog(kubectl, store, cluster, cluster.status.agent or find_agent(kubectl), verify=False)
        windows = [window for own_windows in catalog.windows.values() for window in own_windows]
        check_target(target, windows, datetime.now(UTC))
        spec["from"] = {"store": as_json(store)}
    else:
        schedule = find_schedule(kubectl, name, schedule_name, "--schedule")
        windows = schedule.status.recovery_windows or ()
        check_target(target, windows, datetime.now(UTC), may_be_longer=True)
        spec["from"] = {"scheduleRef": {"name": schedule.metadata.name}}
        encryption = schedule.spec.encryption
        if schedule.spec.cluster_ref.name != name:
            warnings.append(f"Warning: The schedule is that of another EtcdCluster, {schedule.spec.cluster_ref.name}.")
    spec["from"] |= as_json(target) | ({"name": base} if base else {})
    if encryption or identity_secret:
        spec["decryption"] = {"identityRef": identity_reference(encryption, identity_secret)}
    effects = consequences.of_point_in_time(
        target, () if base else windows, datetime.now(UTC), safety_snapshot=safety_snapshot
    )
    changes.confirm(kubectl, cluster, [*effects, *warnings], options)
    manifest = request_manifest("EtcdRestore", restore_name, name, spec | restore_timeout(options.timeout_seconds))
    result = changes.create(kubectl, manifest, dry_run=options.dry_run)
    changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)


def find_schedule(kubectl: Kubectl, cluster: str, name: str | None, flag: str) -> EtcdBackupSchedule:
    """Return the named schedule, or else the only one that has recorded the cluster. Raises `CommandError`."""
    if name:
        return objects.get(kubectl, EtcdBackupSchedule, name)
    return choose_schedule(objects.list_for(kubectl, EtcdBackupSchedule, cluster), cluster, flag)
