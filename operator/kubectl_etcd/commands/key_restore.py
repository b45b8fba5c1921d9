"""`kubectl etcd undelete` and `restore --prefix`. The EtcdKeyRestore is deleted unless its preview is confirmed."""

import shlex
from contextlib import ExitStack
from datetime import UTC, datetime

from etcd_operator.api.key_restore import EtcdKeyRestore, KeyRestoreMode
from etcd_operator.core.backup.key_restore_request import preview_pod_name
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.store_pod import STORE_CONTAINER
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import request_manifest
from kubectl_etcd.commands.sources import choose_source
from kubectl_etcd.commands.temporary import delete_temporary
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import ChangeOptions, DataOptions
from kubectl_etcd.model.backups import expiry_fields
from kubectl_etcd.model.key_restores import (
    key_restore_consequences,
    key_restore_progress,
    preview_progress,
    preview_view,
)

_ALLOW_UNDELETE_PATCH = shlex.quote('{"spec":{"allowUndelete":true}}')


def restore_keys(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    keys: Manifest,
    mode: KeyRestoreMode,
    data: DataOptions,
    restore_name: str | None,
    expires_after: str | None,
) -> None:
    """Preview the restore of `keys`, which is the value of spec.keys, and run it if the user agrees."""
    cluster = _get_writable_cluster(kubectl, name, mode, is_dry_run=options.dry_run)
    replaced_prefix = keys["prefix"] if mode == "Replace" else None
    # The EtcdKeyRestore has a preview of its own, which shows the point.
    choice = choose_source(kubectl, cluster, data, preview=False, replaced_prefix=replaced_prefix)
    spec = choice.spec | {"keys": keys, "mode": mode, **expiry_fields(expires_after)}
    created = changes.create(kubectl, request_manifest("EtcdKeyRestore", restore_name, cluster, spec), dry_run=False)
    with ExitStack() as cleanup:
        cleanup.callback(delete_temporary, kubectl, "EtcdKeyRestore", created["metadata"]["name"])
        manifest = changes.wait(
            kubectl,
            EtcdKeyRestore,
            created,
            preview_progress,
            options.timeout_seconds,
            outcome="No key was written.",
        )
        restore = objects.parse(EtcdKeyRestore, manifest)
        preview = restore.status.preview
        if preview:
            view = terminal.render(preview_view(restore, _read_log(kubectl, restore), datetime.now(UTC)))
            (terminal.note if options.output else print)(f"\n{view}\n")
        if preview is None or restore.status.phase == "Failed":
            raise CommandError(restore.status.message)
        changes.confirm(kubectl, cluster, [*key_restore_consequences(restore), *choice.notes], options)
        if options.dry_run:
            if options.output:
                print(terminal.serialize(manifest, options.output))
            return
        # Keep the object from here on. Even a request that times out may have confirmed it.
        cleanup.pop_all()
    confirmed = changes.patch(kubectl, restore, {"spec": {"confirm": preview.id}})
    finished = changes.finish(kubectl, EtcdKeyRestore, confirmed, options, verb="confirmed", check=key_restore_progress)
    if finished and (result := finished.status.result) and result.skipped:
        terminal.note("\n  ".join(("Skipped because of new conflicts since the preview:", *result.skipped)))
        raise CommandError("Not all objects of the preview were restored.")


def _get_writable_cluster(kubectl: Kubectl, name: str, mode: KeyRestoreMode, *, is_dry_run: bool) -> ProtectedEtcd:
    if mode == "Replace":
        return ProtectedEtcd.of(changes.get_active_cluster(kubectl, name))
    cluster = objects.get_cluster(kubectl, name)
    changes.check_active(kubectl, cluster.managed)
    if not cluster.allows_writes and not is_dry_run:
        raise CommandError(
            f"UnmanagedEtcd {name} does not allow writes. To allow undelete, run: kubectl patch unmanagedetcd {name} "
            f"{kubectl.scope(cluster.metadata.namespace)} --type=merge --patch={_ALLOW_UNDELETE_PATCH}"
        )
    return cluster


def _read_log(kubectl: Kubectl, restore: EtcdKeyRestore) -> str:
    try:
        return kubectl.run("logs", preview_pod_name(restore), f"--container={STORE_CONTAINER}")
    except KubectlError as error:
        terminal.note(f"Warning: The preview may omit objects, because the pod's log is unavailable: {error}")
        return ""
