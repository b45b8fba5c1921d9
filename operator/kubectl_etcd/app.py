"""The command line. Each command imports its implementation when it runs, so that help and completion start quickly."""

import re
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

from typer import Argument, BadParameter, Context, Exit, Option, Typer

from kubectl_etcd import past_app
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.flags import StrictCommand, refuse_global_flags, with_flag_groups
from kubectl_etcd.help import GroupedCommands
from kubectl_etcd.model.arguments import GLOBAL_FLAGS, ChangeOptions, Consumer, Side, SourceOptions, parse_timeout
from kubectl_etcd.options import (
    AllNamespaces,
    AllowMissingChecksum,
    At,
    DryRun,
    EitherName,
    ExpiresAfter,
    Format,
    FromBackup,
    IdentitySecret,
    KubeNamespaces,
    Latest,
    Local,
    Migration,
    Name,
    OptionalName,
    Overwrite,
    Prefix,
    Resources,
    Schedule,
    StoreFile,
    Timeout,
    Wait,
    Yes,
    data_options,
    path_from_environment,
    usage_errors,
)

app = Typer(
    name="kubectl etcd",
    cls=GroupedCommands,
    no_args_is_help=True,
    add_completion=False,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
)
migrate = Typer(no_args_is_help=True, rich_markup_mode=None)
_EPILOG = f"Global options: -n, {', '.join(GLOBAL_FLAGS)}."
command = app.command(cls=StrictCommand, epilog=_EPILOG)
migrate_command = partial(migrate.command, cls=StrictCommand, epilog=_EPILOG)

DEFAULT_TIMEOUT = "30m"
#: The highest spec.expiresAfter, so that the wait does not end while the request is valid.
RESTORE_TIMEOUT = "24h"


def _seconds(duration: str) -> float:
    with usage_errors():
        return parse_timeout(duration)


def _check_scope(name: str | None, all_namespaces: bool) -> None:
    if name and all_namespaces:
        raise BadParameter("Specify either NAME or --all-namespaces.")


def _split_urls(values: list[str]) -> list[str]:
    return [url.strip() for value in values for url in value.split(",") if url.strip()]


@app.callback()
def configure(
    ctx: Context,
    namespace: Annotated[
        str | None, Option("--namespace", "-n", help="Namespace of the cluster. Without one, of the objects.")
    ] = None,
    context: Annotated[str | None, Option(help="The kubeconfig context to use.")] = None,
    kubeconfig: Annotated[str | None, Option(metavar="FILE", help="The kubeconfig file to use.")] = None,
    user: Annotated[str | None, Option("--as", help="User to impersonate.")] = None,
    request_timeout: Annotated[str, Option(metavar="DURATION", help="Time limit for one API request.")] = "30s",
) -> None:
    """Inspect and operate the etcd clusters of external-etcd-operator."""
    ctx.obj = Kubectl(
        namespace=namespace, context=context, kubeconfig=kubeconfig, user=user, timeout=_seconds(request_timeout)
    )


@command
def status(
    ctx: Context,
    name: OptionalName = None,
    all_namespaces: AllNamespaces = False,
    watch: Annotated[bool, Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    output: Format = None,
) -> None:
    """Show the health of a cluster and what to do next.

    Without NAME, list the clusters. The exit code is 0 if the status could be read, even if the cluster is unhealthy.
    """
    from kubectl_etcd.cluster.prefetch import prefetch_status

    _check_scope(name, all_namespaces)
    prefetch_status(ctx.obj, name, all_namespaces=all_namespaces)
    from kubectl_etcd.commands.status import show_status

    show_status(ctx.obj, name, all_namespaces=all_namespaces, watch=watch, output=output)


@command
def usage(
    ctx: Context,
    name: Annotated[str | None, Argument(metavar="NAME", help="Name of the cluster.")] = None,
    backup: Annotated[str | None, Option("--from", metavar="BACKUP", help="Measure this EtcdBackup.")] = None,
    file: Annotated[Path | None, Option("--from-file", metavar="FILE", help="Measure this snapshot file.")] = None,
    identity_secret: IdentitySecret = None,
    output: Format = None,
) -> None:
    """Show what fills the database, and how to free space.

    A temporary pod analyzes a snapshot of one member, which works even if the quota is exhausted. No values are
    printed. With --from or --from-file, NAME is optional and provides only the quota.
    """
    from kubectl_etcd.commands.usage import show_usage

    if (backup and file) or not (name or backup or file):
        raise BadParameter("Specify NAME, and at most one of --from and --from-file.")
    if identity_secret and not backup:
        raise BadParameter("--identity-secret requires --from.")
    if file and not name:
        refuse_global_flags(ctx)
    show_usage(ctx.obj, name, backup_name=backup, file=file, identity_secret=identity_secret, output=output)


@command
def ctl(
    ctx: Context,
    name: Name,
    arguments: Annotated[list[str], Argument(metavar="ARGS", help="Arguments for etcdctl. Put -- before them.")],
    member: Annotated[str | None, Option(help="Member to connect to. Default: the leader, if it responds.")] = None,
    separate_pod: Annotated[
        bool, Option("--separate-pod", help="Use a temporary pod, so that etcdctl does not use the member's memory.")
    ] = False,
) -> None:
    """Run etcdctl with the endpoint and certificates set.

    Standard input and the exit code are passed through. Example: kubectl etcd ctl sample -- member list -w table
    """
    from kubectl_etcd.commands.ctl import run_etcdctl

    raise Exit(run_etcdctl(ctx.obj, name, arguments, member=member, separate_pod=separate_pod))


for past_command in past_app.COMMANDS:
    command(with_flag_groups(past_command))


@command
def backup(
    ctx: Context,
    name: EitherName,
    backup_name: Annotated[str | None, Option("--name", help="Name of the EtcdBackup. Default: generated.")] = None,
    schedule: Annotated[
        str | None, Option(metavar="NAME", help="Use the store and encryption keys of this EtcdBackupSchedule.")
    ] = None,
    claim: Annotated[str | None, Option("--pvc", help="Store the backup on this PVC.")] = None,
    store: StoreFile = None,
    verify: Annotated[Literal["None", "Checksum", "Restore"], Option(help="How to verify the backup.")] = "Checksum",
    recipient: Annotated[
        list[str] | None, Option(metavar="KEY", help="Encrypt for this age public key. Can be repeated.")
    ] = None,
    identity_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Secret with an age private key, for --verify Restore.")
    ] = None,
    allow_unencrypted: Annotated[
        bool, Option("--allow-unencrypted", help="Store all keys, including Secrets, in plain text.")
    ] = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Take a backup now.

    By default, the backup uses the store and the encryption recipients of the cluster's schedule or, without a
    schedule, of its latest backup. With --pvc or --store, it also inherits the schedule's recipients. An object store
    requires recipients or --allow-unencrypted.
    """
    from kubectl_etcd.commands.backups import create_backup

    if sum(map(bool, (schedule, claim, store))) > 1:
        raise BadParameter("Specify only one of --schedule, --pvc and --store.")
    if recipient and allow_unencrypted:
        raise BadParameter("Specify only one of --recipient and --allow-unencrypted.")
    options = ChangeOptions(wait, _seconds(timeout), dry_run, output)
    create_backup(
        ctx.obj,
        name,
        options,
        backup_name=backup_name,
        schedule=schedule,
        claim=claim,
        file=store,
        verify=verify,
        recipients=recipient or (),
        allow_unencrypted=allow_unencrypted,
        identity_secret=identity_secret,
    )


@command
def accept(
    ctx: Context,
    name: EitherName,
    schedule: Annotated[
        str | None, Option(metavar="NAME", help="Use the store of this EtcdBackupSchedule. Default: the cluster's.")
    ] = None,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Choose the current data as the source for disaster recovery.

    Run this after a failover, or after you deleted most keys on purpose. A restore with --latest then uses this data
    without asking, and earlier backups can expire. Never run it in a drill that uses production's store prefix.

    The command records your choice in a new backup.
    """
    from kubectl_etcd.commands.backups import accept_data

    accept_data(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes), schedule=schedule)


@command
def backups(
    ctx: Context,
    name: OptionalName = None,
    schedule: Annotated[str | None, Option(metavar="NAME", help="List the store of this EtcdBackupSchedule.")] = None,
    store: StoreFile = None,
    local: Local = False,
    verify: Annotated[
        Literal["None", "Checksum"], Option(help="How to verify the store. Checksum downloads all its files.")
    ] = "None",
    operator_image: Annotated[
        str | None, Option(metavar="IMAGE", help="The operator's image, which reads the store. Default: detected.")
    ] = None,
    delete: Annotated[
        list[str] | None, Option(metavar="BACKUP", help="Delete this backup from the store instead. Repeatable.")
    ] = None,
    yes: Yes = False,
    all_namespaces: AllNamespaces = False,
    output: Format = None,
) -> None:
    """List backups, and the recovery windows of continuous backup.

    By default, the command lists the EtcdBackups, including those of a deleted cluster. The newest is last.

    With --schedule or --store, a temporary pod lists the backups in the store, and shows what restore --latest would
    restore. No EtcdBackup or EtcdCluster needs to exist. The pod uses spec.helpers of cluster NAME, or of the
    schedule's cluster. With --local, no Kubernetes cluster is needed.
    """
    from kubectl_etcd.commands.backups import list_backups
    from kubectl_etcd.commands.store import delete_stored_backups, list_local_backups, list_stored_backups, read_place

    _check_scope(name, all_namespaces)
    if sum(map(bool, (schedule, store, all_namespaces))) > 1:
        raise BadParameter("Specify only one of --schedule, --store and --all-namespaces.")
    if delete and (output or verify == "Checksum"):
        raise BadParameter("--delete cannot be combined with --output or --verify.")
    if yes and not delete:
        raise BadParameter("--yes requires --delete.")
    if local:
        refuse_global_flags(ctx)
        store = store or path_from_environment("STORE")
        if store is None or name or delete or operator_image:
            raise BadParameter("--local requires --store, and excludes NAME, --delete and --operator-image.")
        list_local_backups(store, verify=verify == "Checksum", output=output)
        return
    place = read_place(ctx.obj, schedule, store)
    if place and delete:
        delete_stored_backups(ctx.obj, name, place, delete, image=operator_image, yes=yes)
    elif place:
        list_stored_backups(ctx.obj, name, place, verify=verify == "Checksum", image=operator_image, output=output)
    elif verify == "Checksum" or operator_image or delete:
        raise BadParameter("--delete, --verify and --operator-image require --schedule or --store.")
    else:
        list_backups(ctx.obj, name, all_namespaces=all_namespaces, output=output)


@command
def restore(
    ctx: Context,
    name: Name,
    backup: FromBackup = None,
    at: At = None,
    latest: Latest = False,
    schedule: Schedule = None,
    store: StoreFile = None,
    file: Annotated[
        Path | None,
        Option(
            "--from-file", metavar="FILE", help="Upload and restore this snapshot: raw, gzip, zlib, LZW, zstd or zip."
        ),
    ] = None,
    sha256: Annotated[
        str | None, Option(metavar="DIGEST", help="Expected SHA-256 digest of --from-file, as sha256sum prints it.")
    ] = None,
    allow_missing_checksum: AllowMissingChecksum = False,
    storage_class: Annotated[
        str | None, Option(metavar="CLASS", help="StorageClass of the PVC for --from-file. Default: the members'.")
    ] = None,
    storage_size: Annotated[
        str | None,
        Option(metavar="SIZE", help="Size of the PVC for --from-file. Default: enough for the file and the quota."),
    ] = None,
    prefix: Annotated[
        str | None, Option(metavar="KEY", help="Replace only the keys at and below this path, such as a tenant's.")
    ] = None,
    rollback: Annotated[bool, Option("--rollback", help="Return to the data from before the last restore.")] = False,
    restore_name: Annotated[
        str | None, Option("--name", help="Name of the object to create, or of the EtcdRestore to roll back.")
    ] = None,
    safety_snapshot: Annotated[bool, Option(help="Back up the current data before the restore or rollback.")] = True,
    identity_secret: IdentitySecret = None,
    expires_after: ExpiresAfter = None,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = RESTORE_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Replace the data with a backup, a point in time or a file.

    The command shows the recovery point, and asks for confirmation. It then takes a safety snapshot of the current
    data, and restarts the members with the restored data. Later writes are lost. Use --rollback to undo a restore.

    The data is read from --schedule or --store. The default is the store of the cluster's schedule, or else of its
    EtcdBackups. If the store has several timelines, the command prints how to restore each of them.

    --from-file uploads the file to a new PVC, which also receives the safety snapshot.

    With --prefix, etcd keeps running, and other keys do not change. Stop the clients of the prefix first. A safety
    snapshot is always taken, and --dry-run ends after the preview.

    For a new cluster that waits for its initial data, the command sets spec.bootstrap.from instead.
    """
    from etcd_operator.api.units import Quantity
    from kubectl_etcd.commands.key_restore import restore_keys
    from kubectl_etcd.commands.restore import restore_data, roll_back
    from kubectl_etcd.commands.upload import restore_file

    if sum(map(bool, (backup or at, latest, file, rollback))) != 1:
        raise BadParameter("Specify exactly one of --from, --at, --latest, --from-file and --rollback.")
    if (schedule or store or prefix) and (file or rollback):
        raise BadParameter("--schedule, --store and --prefix require --from, --at or --latest.")
    if prefix and not safety_snapshot:
        raise BadParameter("--prefix always takes a safety snapshot. Omit --no-safety-snapshot.")
    if rollback and identity_secret:
        raise BadParameter("--identity-secret does not apply to --rollback.")
    data = data_options(
        schedule=schedule, store=store, backup=backup, at=at, latest=latest, identity_secret=identity_secret
    )
    if not file and (sha256 is not None or allow_missing_checksum):
        raise BadParameter("--sha256 and --allow-missing-checksum require --from-file.")
    if not file and (storage_class is not None or storage_size is not None):
        raise BadParameter("--storage-class and --storage-size require --from-file.")
    try:
        claim_size = None if storage_size is None else Quantity(storage_size)
    except ValueError:
        raise BadParameter("--storage-size must be a quantity, such as 20Gi.") from None
    if sha256 is not None and not re.fullmatch("[0-9a-fA-F]{64}", sha256):
        raise BadParameter("--sha256 must have 64 hexadecimal digits, as sha256sum prints them.")
    options = ChangeOptions(wait, _seconds(timeout), dry_run, output, yes)
    if rollback:
        roll_back(
            ctx.obj, name, options, undone=restore_name, expires_after=expires_after, safety_snapshot=safety_snapshot
        )
    elif prefix:
        restore_keys(
            ctx.obj,
            name,
            options,
            keys={"prefix": prefix},
            mode="Replace",
            data=data,
            restore_name=restore_name,
            expires_after=expires_after,
        )
    elif file:
        restore_file(
            ctx.obj,
            name,
            options,
            path=file,
            sha256=sha256,
            allow_missing_checksum=allow_missing_checksum,
            restore_name=restore_name,
            expires_after=expires_after,
            safety_snapshot=safety_snapshot,
            identity_secret=identity_secret,
            storage_class=storage_class,
            storage_size=claim_size,
        )
    else:
        restore_data(
            ctx.obj,
            name,
            options,
            data=data,
            restore_name=restore_name,
            expires_after=expires_after,
            safety_snapshot=safety_snapshot,
        )


@command
def undelete(
    ctx: Context,
    name: EitherName,
    objects: Annotated[
        list[str] | None,
        Argument(metavar="[TYPE/NAME]...", help="The deleted objects, such as namespace/shop.", show_default=False),
    ] = None,
    kube_namespace: KubeNamespaces = None,
    resource: Resources = None,
    prefix: Prefix = None,
    backup: FromBackup = None,
    at: At = None,
    latest: Latest = False,
    schedule: Schedule = None,
    store: StoreFile = None,
    restore_name: Annotated[str | None, Option("--name", help="Name of the EtcdKeyRestore.")] = None,
    identity_secret: IdentitySecret = None,
    expires_after: ExpiresAfter = None,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = RESTORE_TIMEOUT,
    dry_run: Annotated[bool, Option("--dry-run", help="End after the preview.")] = False,
    output: Format = None,
) -> None:
    """Restore deleted objects or keys, and keep all other writes.

    Restores each object and the dependents that were garbage-collected with it. Skips objects that controllers
    recreate, such as Pods, and objects that could do harm, such as unfinished Jobs. The command shows a preview and
    asks for confirmation. etcd and its API servers keep running.

    By default, the objects are read from just before their deletion. Without continuous backup, they are read from the
    latest backup. If you select only by --resource or --prefix, also pass --from, --at or --latest.

    An UnmanagedEtcd needs spec.allowUndelete.
    """
    from kubectl_etcd.commands.key_restore import restore_keys
    from kubectl_etcd.model.past.selection import key_selection

    with usage_errors():
        keys = key_selection(objects or (), kube_namespace or (), resource or (), prefix)
    names_objects = objects or (kube_namespace and not resource)
    if not (names_objects or backup or at or latest):
        raise BadParameter("Name the deleted objects, or specify --from, --at or --latest.")
    data = data_options(
        schedule=schedule, store=store, backup=backup, at=at, latest=latest, identity_secret=identity_secret
    )
    if latest and names_objects:
        raise BadParameter("Omit --latest. Named objects are read from the latest point before their deletion.")
    restore_keys(
        ctx.obj,
        name,
        ChangeOptions(wait, _seconds(timeout), dry_run, output, yes),
        keys=keys,
        mode="Missing",
        data=data,
        restore_name=restore_name,
        expires_after=expires_after,
    )


@command
def recover_quorum(
    ctx: Context,
    name: Name,
    member: Annotated[
        str | None, Option(help="Member whose data to keep. Default: the one with the newest data.")
    ] = None,
    accept_data_loss: Annotated[
        bool, Option("--accept-data-loss", help="Continue even if another member may have newer data.")
    ] = False,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Recover from a permanent loss of quorum.

    The cluster restarts from the data of one member. Writes that did not reach that member are lost. The command sets
    spec.recovery and, unless you pass --no-wait, resets it afterward.
    """
    from kubectl_etcd.commands import recover

    options = ChangeOptions(wait, _seconds(timeout), dry_run, output, yes)
    recover.recover_quorum(ctx.obj, name, options, member=member, accept_data_loss=accept_data_loss)


@command
def restart(
    ctx: Context,
    name: Name,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Restart the members one at a time."""
    from kubectl_etcd.commands.maintenance import restart_members

    restart_members(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output))


@command
def replace(
    ctx: Context,
    member: Annotated[str, Argument(metavar="MEMBER", help="Name of the member, such as sample-1.")],
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Replace a member, and give it a new volume.

    The member can be unhealthy. All other members must be healthy.
    """
    from kubectl_etcd.commands.members import replace_member

    replace_member(ctx.obj, member, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes))


@command
def volumes(
    ctx: Context,
    name: OptionalName = None,
    all_namespaces: AllNamespaces = False,
    volume: Annotated[str | None, Option(metavar="PV", help="Only this PersistentVolume.")] = None,
    free: Annotated[bool, Option("--free", help="Delete the superseded volumes and their data.")] = False,
    accept_data_loss: Annotated[
        bool, Option("--accept-data-loss", help="With --free, also delete the waiting volumes.")
    ] = False,
    yes: Yes = False,
    dry_run: Annotated[bool, Option("--dry-run", help="Only list the volumes that --free would delete.")] = False,
    output: Format = None,
) -> None:
    """List or free the volumes that outlived their PVCs.

    A Waiting volume may have the newest data of its cluster. A Superseded one does not, because a cluster of that name
    has run without it. AGE is the time since it lost its PVC. The namespace and the cluster need not exist. You need
    the permission to list PersistentVolumes, and for --free to patch them.
    """
    from kubectl_etcd.commands.volumes import free_leftovers, read_leftovers, show_leftovers

    _check_scope(name, all_namespaces)
    if free and output:
        raise BadParameter("--free cannot be combined with --output.")
    if (accept_data_loss or yes or dry_run) and not free:
        raise BadParameter("--accept-data-loss, --yes and --dry-run require --free.")
    leftovers = read_leftovers(ctx.obj, name, volume, all_namespaces=all_namespaces)
    if free:
        free_leftovers(ctx.obj, name, leftovers, accept_data_loss=accept_data_loss, yes=yes, dry_run=dry_run)
    else:
        show_leftovers(leftovers, output)


@command
def adopt_volumes(
    ctx: Context,
    name: Name,
    volume: Annotated[
        str | None,
        Option(metavar="PV", help="Adopt this PersistentVolume and the others with its data, even if superseded."),
    ] = None,
    yes: Yes = False,
    dry_run: Annotated[bool, Option("--dry-run", help="Only list the volumes.")] = False,
) -> None:
    """Give a cluster the volumes that outlived its PVCs or namespace.

    Creates the PVCs, and binds the waiting PersistentVolumes to them. You need the permission to list and patch
    PersistentVolumes.
    """
    from kubectl_etcd.commands.volumes import adopt_volumes

    adopt_volumes(ctx.obj, name, volume, yes=yes, dry_run=dry_run)


@command
def move_leader(
    ctx: Context,
    name: Name,
    member: Annotated[str | None, Option(help="The new leader. Default: a follower with a fast disk.")] = None,
) -> None:
    """Move the leadership to another member."""
    from kubectl_etcd.commands.members import move_leadership

    move_leadership(ctx.obj, name, member)


@command
def downgrade(
    ctx: Context,
    name: Name,
    version: Annotated[str | None, Option(help="A release of the previous minor version, such as 3.6.18.")] = None,
    cancel: Annotated[bool, Option("--cancel", help="Return to the version from before the downgrade.")] = False,
    image: Annotated[
        str | None, Option(help="New spec.image.repository. Required if the current one has a tag or digest.")
    ] = None,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Downgrade etcd by one minor version.

    Take a backup first. If the command waits until the downgrade is complete, it removes spec.allowDowngradeTo.
    """
    from kubectl_etcd.commands.downgrade import cancel_downgrade, start_downgrade

    if bool(version) == cancel:
        raise BadParameter("Specify exactly one of --version and --cancel.")
    options = ChangeOptions(wait, _seconds(timeout), dry_run, output, yes)
    if version:
        start_downgrade(ctx.obj, name, options, version=version, image=image)
    else:
        cancel_downgrade(ctx.obj, name, options, image=image)


@command
def defrag(
    ctx: Context,
    name: Name,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Defragment the members one at a time.

    The request does not wait for the maintenance window.
    """
    from kubectl_etcd.commands.maintenance import request_defragmentation

    request_defragmentation(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output))


@command
def rotate_ca(
    ctx: Context,
    name: Name,
    ca: Annotated[Side, Option(help="The CA to replace.")],
    force: Annotated[
        bool, Option("--force", help="Continue the current client CA rotation without waiting for ApiServerBindings.")
    ] = False,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Replace a CA and all certificates that it issued.

    If a cert-manager issuer provides the certificates, they are requested again from that issuer's current CA.
    """
    from kubectl_etcd.commands.maintenance import force_rotation, request_rotation

    run = force_rotation if force else request_rotation
    run(ctx.obj, name, ca, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes))


@command
def pause(
    ctx: Context,
    name: Name,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Stop the operator from changing a cluster.

    The members keep running. Failed members are not replaced, and certificates are not renewed.
    """
    from kubectl_etcd.commands.maintenance import pause_cluster

    pause_cluster(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output))


@command
def hibernate(
    ctx: Context,
    name: Name,
    force: Annotated[
        bool,
        Option("--allow-disruption", help="Hibernate despite API servers, running backups and unhealthy members."),
    ] = False,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Stop all pods of a cluster and keep its volumes.

    An operation in progress, such as a restore, finishes first. Use resume to start the cluster again.
    """
    from kubectl_etcd.commands.maintenance import hibernate_cluster

    hibernate_cluster(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes), force=force)


@command
def resume(
    ctx: Context,
    name: Name,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Resume a hibernated or paused cluster.

    The members start, and the operator makes changes again. The command waits until the cluster is ready
    or needs a repair.
    """
    from kubectl_etcd.commands.maintenance import resume_cluster

    resume_cluster(ctx.obj, name, ChangeOptions(wait, _seconds(timeout), dry_run, output))


@command
def export(
    ctx: Context,
    name: Name,
    consumer: Annotated[Consumer, Option("--for", help="The tool that uses the files.")],
    directory: Annotated[Path | None, Option("--dir", help="Directory to write to. Default: NAME-etcd.")] = None,
    secret: Annotated[str | None, Option(help="Client Secret to export. Default: NAME-client.")] = None,
    endpoints: Annotated[
        list[str] | None,
        Option(metavar="URLS", help="Comma-separated client URLs. Can be repeated. Default: the external addresses."),
    ] = None,
    cluster_name: Annotated[str | None, Option(help="Name of the kind or Cluster API cluster. Default: NAME.")] = None,
    overwrite: Overwrite = False,
) -> None:
    """Write certificates and configuration for a client.

    The files have mode 0600. The operator does not renew exported certificates.
    """
    from kubectl_etcd.commands.export import export_access

    export_access(
        ctx.obj,
        name,
        consumer,
        directory=directory or Path(f"{name}-etcd"),
        secret=secret,
        endpoints=_split_urls(endpoints or []),
        cluster_name=cluster_name or name,
        overwrite=overwrite,
    )


@command
def report(
    ctx: Context,
    name: Name,
    file: Annotated[Path | None, Option(help="Archive to write. Default: NAME-report-TIME.tar.gz.")] = None,
    operator_namespace: Annotated[str | None, Option(help="Namespace of the operator. Default: search all.")] = None,
    overwrite: Overwrite = False,
) -> None:
    """Collect objects, events and logs in a support archive.

    Secrets are not read. Environment values, container arguments and third-party annotations are redacted.
    """
    from kubectl_etcd.commands.report import write_report

    write_report(ctx.obj, name, file=file, operator_namespace=operator_namespace, overwrite=overwrite)


app.add_typer(migrate, name="migrate", help="Move a running etcd into an EtcdCluster.")


@migrate_command("start")
def migrate_start(
    ctx: Context,
    migration: Annotated[str, Argument(metavar="NAME", help="Name of the EtcdMigration to create.")],
    target: Annotated[str, Option(metavar="CLUSTER", help="The empty EtcdCluster that receives the data.")],
    unmanaged_etcd: Annotated[
        str | None, Option("--source", metavar="NAME", help="The UnmanagedEtcd to migrate, instead of --endpoints.")
    ] = None,
    endpoints: Annotated[
        list[str] | None,
        Option(metavar="URLS", help="Comma-separated client URLs of the source's members. Can be repeated."),
    ] = None,
    cacert: Annotated[Path | None, Option(metavar="FILE", help="CA certificate of the source.")] = None,
    cert: Annotated[Path | None, Option(metavar="FILE", help="Client certificate for the source.")] = None,
    key: Annotated[Path | None, Option(metavar="FILE", help="Private key of the client certificate.")] = None,
    tls_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Existing Secret with ca.crt, and optionally tls.crt and tls.key.")
    ] = None,
    user: Annotated[
        str | None,
        Option(metavar="NAME", help="etcd user with the root role. The password is read from a prompt or stdin."),
    ] = None,
    password_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Existing Secret with the keys username and password.")
    ] = None,
    kubeadm_kubeconfig: Annotated[
        Path | None,
        Option(metavar="FILE", help="Administrator kubeconfig of a kubeadm cluster to switch to the new etcd."),
    ] = None,
    fence_timeout: Annotated[
        str | None, Option(metavar="DURATION", help="Cancel a cutover that takes longer than this. Default: 10m.")
    ] = None,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Create a migration and show the result of its preflight check.

    Nothing changes on the source, which is the etcd that you migrate from. The files and the password that you pass are
    stored in Secrets. The exit code is 1 if the migration is blocked.
    """
    from kubectl_etcd.commands.migrate import start_migration

    with usage_errors():
        source = SourceOptions(
            endpoints=_split_urls(endpoints or []),
            unmanaged_etcd=unmanaged_etcd,
            cacert=cacert,
            cert=cert,
            key=key,
            tls_secret=tls_secret,
            user=user,
            password_secret=password_secret,
            kubeadm_kubeconfig=kubeadm_kubeconfig,
        )
    options = ChangeOptions(wait, _seconds(timeout), dry_run, output)
    start_migration(ctx.obj, migration, options, target=target, source=source, fence_timeout=fence_timeout)


@migrate_command("status")
def migrate_status(ctx: Context, migration: Migration, output: Format = None) -> None:
    """Show the state of a migration and what to do next.

    The exit code is 0 if the status could be read, even if the migration is blocked or canceled.
    """
    from kubectl_etcd.commands.migrate import show_migration

    show_migration(ctx.obj, migration, output=output)


@migrate_command("cutover")
def migrate_cutover(
    ctx: Context,
    migration: Migration,
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Stop writes to the source, copy its data, and let the target accept writes.

    The command shows the consequences and asks for confirmation. Run it again to follow a cutover that is in progress,
    or to retry one that was canceled. Ctrl-C does not cancel the cutover.
    """
    from kubectl_etcd.commands.migrate import cut_over

    cut_over(ctx.obj, migration, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes))


@migrate_command("cancel")
def migrate_cancel(
    ctx: Context,
    migration: Migration,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Cancel a cutover, so that the source accepts writes again.

    No data is lost. A cutover cannot be canceled after it has reached the phase Switching.
    """
    from kubectl_etcd.commands.migrate import cancel_cutover

    cancel_cutover(ctx.obj, migration, ChangeOptions(wait, _seconds(timeout), dry_run, output))


@migrate_command("retire")
def migrate_retire(
    ctx: Context,
    binding: Annotated[str, Argument(metavar="NAME", help="Name of the EtcdMigration and its ApiServerBinding.")],
    yes: Yes = False,
    wait: Wait = True,
    timeout: Timeout = DEFAULT_TIMEOUT,
    dry_run: DryRun = False,
    output: Format = None,
) -> None:
    """Stop the stacked etcd of a migrated kubeadm cluster.

    Its data directory stays on each node. The command also works after the EtcdMigration was deleted.
    """
    from kubectl_etcd.commands.migrate import retire_stacked_etcd

    retire_stacked_etcd(ctx.obj, binding, ChangeOptions(wait, _seconds(timeout), dry_run, output, yes))
