"""`kubectl etcd restore`. `upload` implements --from-file, and `key_restore` --prefix."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.restore import BOOTSTRAP_REQUEST_ID
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.restore import EtcdRestore, restore_name_of
from etcd_operator.core.backup.lineage import cluster_timeline_id
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.controllers import controller_warnings
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import request_manifest
from kubectl_etcd.commands.diff import Comparer
from kubectl_etcd.commands.sources import Choice, choose_source
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions, DataOptions, ReadOptions
from kubectl_etcd.model.backups import expiry_fields
from kubectl_etcd.model.past.differences import describe_restore
from kubectl_etcd.model.past.listing import describe_point
from kubectl_etcd.model.sources import waits_for_other_data
from kubectl_etcd.model.volumes import offers_volumes


def restore_data(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    data: DataOptions,
    restore_name: str | None,
    expires_after: str | None,
    safety_snapshot: bool,
) -> None:
    cluster = get_restorable_cluster(kubectl, name)
    check_no_unfinished_restore(kubectl, name)
    if waits_for_other_data(cluster) and (decryption := cluster.spec.bootstrap.decryption):
        data = replace(data, identity_secret=data.identity_secret or decryption.identity_ref.name)
    choice = choose_source(kubectl, ProtectedEtcd.of(cluster), data, preview=True)
    effects = [*consequences.of_data(cluster, choice.source, choice.data, datetime.now(UTC)), *choice.notes]
    if offers_volumes(cluster):
        effects.append(
            f"Retained volumes may have later writes. 'kubectl etcd adopt-volumes {name}' uses them instead."
        )
    if waits_for_other_data(cluster):
        _start_with(kubectl, cluster, choice, effects, options)
        return
    if choice.data and not choice.source.is_latest and (options.dry_run or not options.yes):
        effects.append(_count_changes(kubectl, ProtectedEtcd.of(cluster), data, choice))
    effects += consequences.of_replacing_data(safety_snapshot=safety_snapshot)
    changes.confirm(kubectl, cluster, [*effects, *controller_warnings(kubectl, cluster)], options)
    spec = {**choice.spec, "safetySnapshot": safety_snapshot, **expiry_fields(expires_after)}
    result = changes.create(
        kubectl, request_manifest("EtcdRestore", restore_name, cluster, spec), dry_run=options.dry_run
    )
    changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)


def _count_changes(kubectl: Kubectl, cluster: ProtectedEtcd, data: DataOptions, choice: Choice) -> str:
    """Compare the point with the latest one in the store. A failure must not prevent the restore."""
    if isinstance(choice.data, EtcdBackup):
        data = replace(data, backup=choice.data.location.stored_name)
    secret = (choice.decryption or {}).get("identityRef", {}).get("name")
    comparer = Comparer(kubectl, ReadOptions(cluster=cluster.metadata.name, data=replace(data, identity_secret=secret)))
    terminal.note("Counting the changes. To skip this, press Ctrl-C once.")
    try:
        changed = describe_restore(comparer.compare())
    except CommandError as error:
        return f"The changes could not be counted. {error}"
    except KeyboardInterrupt:
        return "The changes were not counted."
    assert comparer.end is not None
    if comparer.end.timeline_id != cluster_timeline_id(cluster):
        return "The changes could not be counted, because the store has no point of the current data."
    latest = describe_point(comparer.end, datetime.now(UTC))
    if not comparer.describe_lag():
        return sentences(f"Compared with the present, {latest}: {changed or 'nothing will change.'}", comparer.end.note)
    counted = f"Up to that point, {changed}" if changed else ""
    return sentences(f"The store ends at {latest}, so the changes after it could not be counted.", counted)


def _start_with(
    kubectl: Kubectl, cluster: EtcdCluster, choice: Choice, effects: list[str], options: ChangeOptions
) -> None:
    """Start a cluster that waits for its data. Then reset spec.bootstrap, so that it matches the manifest again."""
    before, source = cluster.spec.bootstrap, choice.source
    can_reset = before.from_ is None or before.from_.is_latest  # The CRD lets a running cluster name no other point.
    change = " until the cluster is Ready" if can_reset else ". Make the same change in your manifest"
    effects = [*effects, f"This sets spec.bootstrap.from{change}.", *controller_warnings(kubectl, cluster)]
    changes.confirm(kubectl, cluster, effects, options)
    requested = as_json(before) | choice.spec
    if not before.from_ or (before.from_.schedule_ref, before.from_.store) != (source.schedule_ref, source.store):
        requested["startEmptyIfNoBackup"] = False  # It was given for another place.
    result = changes.replace_spec_field(kubectl, cluster, "bootstrap", requested, dry_run=options.dry_run)
    check = partial(progress.bootstrap_progress, source)
    started = changes.finish(kubectl, EtcdCluster, result, options, verb="patched", check=check)
    if started and can_reset:
        changes.replace_spec_field(kubectl, cluster, "bootstrap", as_json(before), dry_run=False)


def get_restorable_cluster(kubectl: Kubectl, name: str) -> EtcdCluster:
    """Read a cluster. Raises `CommandError` if it cannot be restored in place."""
    cluster = changes.get_active_cluster(kubectl, name)
    if cluster.spec.storage.medium == "Memory":
        raise CommandError(
            f"EtcdCluster {name} stores its data in memory and cannot be restored in place. "
            "Create an EtcdCluster with spec.bootstrap.from instead."
        )
    return cluster


def check_no_unfinished_restore(kubectl: Kubectl, name: str, *, ignored: str | None = None) -> None:
    """Raise `CommandError` if the cluster has an unfinished EtcdRestore, other than the one named `ignored`.

    Otherwise, a user who repeats the command after a timeout would queue a second restore.
    """
    for other in objects.list_for(kubectl, EtcdRestore, name):
        if not other.is_finished and other.metadata.name != ignored:
            advice = "It is part of a migration." if other.is_for_migration else "Wait for it, or delete it first."
            raise CommandError(f"EtcdRestore {other.metadata.name} has not finished. {advice}")


def roll_back(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    undone: str | None,
    expires_after: str | None,
    safety_snapshot: bool,
) -> None:
    """Create the EtcdRestore that undoes the last one. `undone` is the name that the user has given for the latter."""
    cluster = changes.get_active_cluster(kubectl, name)
    last = cluster.status.restore
    last_name = restore_name_of(last.id) if last and last.cluster_id and last.id != BOOTSTRAP_REQUEST_ID else None
    check_no_unfinished_restore(kubectl, name, ignored=last_name)
    if last is None or last_name is None:
        raise CommandError(
            f"EtcdCluster {name} has no restore that can be rolled back. To undo an earlier restore, find its "
            f"safety snapshot with 'kubectl etcd backups {name}', and restore that."
        )
    if undone not in (None, last_name):
        raise CommandError(f"Only the latest restore, {last_name}, can be rolled back.")
    restore = next((item for item in objects.list_for(kubectl, EtcdRestore, name) if item.request_id == last.id), None)
    if restore and restore.is_for_migration:
        raise CommandError(
            f"The latest restore, {last_name}, belongs to an EtcdMigration. A rollback would leave the "
            "cluster empty. To cancel an unfinished migration, remove its spec.confirm."
        )
    if undone is None:
        if last.rollback:  # A user who repeats the command after a timeout must not undo its result.
            raise CommandError(f"The latest restore is already a rollback. To undo it, add --name {last_name}.")
        restored_at = restore.metadata.creation_timestamp if restore else None
        _check_no_later_prefix_restore(kubectl, name, last_name, restored_at)
    if restore and not restore.spec.safety_snapshot:
        safety_snapshot = False  # The cluster may have no store.
    completed_at = restore.status.completed_at if restore else None
    effects = consequences.of_rollback(last_name, completed_at, datetime.now(UTC), safety_snapshot=safety_snapshot)
    changes.confirm(kubectl, cluster, [*effects, *controller_warnings(kubectl, cluster)], options)
    spec = {"from": {"beforeRestore": last_name}, "safetySnapshot": safety_snapshot, **expiry_fields(expires_after)}
    result = changes.create(kubectl, request_manifest("EtcdRestore", None, cluster, spec), dry_run=options.dry_run)
    changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)


def _check_no_later_prefix_restore(kubectl: Kubectl, cluster: str, restore: str, restored_at: datetime | None) -> None:
    """Raise `CommandError` if the user probably wants to undo `restore --prefix`. A rollback would replace all keys."""
    for other in objects.list_for(kubectl, EtcdKeyRestore, cluster):
        created_at, snapshot = other.metadata.creation_timestamp, other.status.safety_snapshot
        is_earlier = created_at and restored_at and created_at < restored_at
        if snapshot and not is_earlier:
            prefix = other.spec.keys.prefix
            raise CommandError(
                f"A later restore has replaced only the prefix {prefix}. To undo that, pass --prefix {prefix} --from "
                f"{snapshot} instead of --rollback. To roll back all keys, add --name {restore}."
            )
