"""`kubectl etcd undelete`. The EtcdKeyRestore is deleted again unless the user confirms its preview."""

from contextlib import ExitStack
from datetime import UTC, datetime

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.encryption import Encryption
from etcd_operator.api.key_restore import EtcdKeyRestore, KeyRestoreMode
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import get_completed_backup, request_manifest
from kubectl_etcd.commands.point_in_time import find_schedule
from kubectl_etcd.commands.temporary import delete_temporary
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.backups import identity_reference, restore_timeout
from kubectl_etcd.model.key_restores import (
    key_restore_consequences,
    key_restore_progress,
    preview_progress,
    preview_view,
)
from kubectl_etcd.model.recovery_windows import check_target


def undelete_keys(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    keys: Manifest,
    mode: KeyRestoreMode,
    source: str | None,
    target: Source | None,
    restore_name: str | None,
    identity_secret: str | None,
) -> None:
    """Preview the restore of `keys`, which is the value of spec.keys, and run it if the user agrees."""
    cluster = changes.get_active_cluster(kubectl, name)
    spec, encryption = _find_source(kubectl, name, source, target)
    if encryption or identity_secret:
        spec["decryption"] = {"identityRef": identity_reference(encryption, identity_secret)}
    spec |= {"keys": keys, "mode": mode, **restore_timeout(options.timeout_seconds)}
    created = changes.create(kubectl, request_manifest("EtcdKeyRestore", restore_name, name, spec), dry_run=False)
    with ExitStack() as cleanup:
        cleanup.callback(delete_temporary, kubectl, "EtcdKeyRestore", created["metadata"]["name"])
        manifest = changes.wait(
            kubectl,
            EtcdKeyRestore,
            created,
            preview_progress,
            options.timeout_seconds,
            after_timeout="No key was written.",
        )
        restore = objects.parse(EtcdKeyRestore, manifest)
        preview = restore.status.preview
        if preview:
            view = terminal.render(preview_view(restore, datetime.now(UTC)))
            (terminal.note if options.output else print)(f"\n{view}\n")
        if target and restore.status.source:
            location = restore.status.source.location
            terminal.note(
                f"The replay's result stays in the store until you delete {store_url(location.store)}{location.name}.*"
            )
        if preview is None or restore.status.phase == "Failed":
            raise CommandError(restore.status.message)
        changes.confirm(kubectl, cluster, key_restore_consequences(restore), options)
        if options.dry_run:
            if options.output:
                print(terminal.serialize(manifest, options.output))
            return
        # Keep the object from here on. Even a request that times out may have confirmed it.
        cleanup.pop_all()
    confirmed = changes.patch(kubectl, restore, {"spec": {"confirm": preview.id}})
    finished = changes.finish(kubectl, EtcdKeyRestore, confirmed, options, verb="confirmed", check=key_restore_progress)
    if finished and (result := finished.status.result):
        for title, names in (
            ("Created by another client first:", result.recreated),
            ("Deleted again:", result.deleted),
        ):
            if names:
                terminal.note("\n  ".join((title, *names)))


def _find_source(
    kubectl: Kubectl, cluster: str, source: str | None, target: Source | None
) -> tuple[Manifest, Encryption | None]:
    """Return the spec fields that select the data, and its encryption. `source` names a backup or a schedule."""
    if target:
        schedule = find_schedule(kubectl, cluster, source, "--from")
        check_target(target, schedule.status.recovery_windows or (), datetime.now(UTC), may_be_longer=True)
        reference = {"scheduleRef": {"name": schedule.metadata.name}}
        return {"from": reference | as_json(target)}, schedule.spec.encryption
    assert source is not None
    if kubectl.items(f"{objects.resource_name(EtcdBackup)}/{source}"):
        return {"from": {"backupRef": {"name": source}}}, get_completed_backup(kubectl, source).spec.encryption
    if found := kubectl.items(f"{objects.resource_name(EtcdBackupSchedule)}/{source}"):
        return {"from": {"scheduleRef": {"name": source}}}, objects.parse(EtcdBackupSchedule, found[0]).spec.encryption
    raise CommandError(f"No EtcdBackup or EtcdBackupSchedule is named {source}. Run kubectl etcd backups {cluster}.")
