"""The command line of the commands that read past data. As in `app`, each imports its implementation when it runs."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from typer import Argument, BadParameter, Context, Exit, Option

from kubectl_etcd.flags import object_namespaces, refuse_global_flags
from kubectl_etcd.model.arguments import GLOBAL_FLAGS, DataOptions, NameOutput, ReadOptions, ValueOutput
from kubectl_etcd.options import (
    AllowMissingChecksum,
    At,
    FromBackup,
    FromFile,
    IdentitySecret,
    KubeNamespaces,
    Latest,
    Local,
    Prefix,
    Resources,
    Schedule,
    StoreFile,
    Yes,
    data_options,
    parse_point,
    path_from_environment,
    usage_errors,
)

if TYPE_CHECKING:
    from etcd_operator.core.keyspace.selection import Selection
    from kubectl_etcd.model.past.filters import Filters

OptionalCluster = Annotated[
    str | None, Argument(metavar="NAME", help="Name of the cluster. With --local or --from-file, omit it.")
]
FieldManager = Annotated[
    str | None, Option(metavar="NAME", help="Only changes by this field manager, such as kubectl-client-side-apply.")
]
ShowSecrets = Annotated[bool, Option("--show-secrets", help="Print the values of Secrets.")]
ShowAll = Annotated[bool, Option("--show-all", help="Include the status, managedFields, Leases and Events.")]
Format = Annotated[NameOutput | None, Option("--output", "-o", help="Print the result in this format.")]


@dataclass(frozen=True)
class SourceFlags:
    """The flags that name a store and a point in it."""

    backup: FromBackup = None
    at: At = None
    latest: Latest = False
    schedule: Schedule = None
    store: StoreFile = None
    local: Local = False
    identity_file: Annotated[
        Path | None,
        Option(
            metavar="FILE",
            help="File or pipe with the age private key, which stays on this computer. "
            "Default: $KUBECTL_ETCD_IDENTITY_FILE.",
        ),
    ] = None
    identity_secret: IdentitySecret = None

    def read_options(self, cluster: str | None, file: Path | None = None) -> ReadOptions:
        store = self.store or (path_from_environment("STORE") if self.local else None)
        default_identity = None if file or self.identity_secret else path_from_environment("IDENTITY_FILE")
        data = data_options(
            schedule=self.schedule,
            store=store,
            backup=self.backup,
            at=self.at,
            latest=self.latest,
            identity_secret=self.identity_secret,
        )
        identity_file = self.identity_file or default_identity
        with usage_errors():
            return ReadOptions(cluster=cluster, data=data, is_local=self.local, identity_file=identity_file, file=file)


@dataclass(frozen=True)
class ObjectFlags:
    """The arguments that select objects or keys, and the keys that decrypt them."""

    words: Annotated[
        list[str] | None,
        Argument(
            metavar="NAME [TYPE [NAME]... | TYPE/NAME...]",
            help="Name of the cluster, then objects or types. With --local or --from-file, omit the cluster.",
            show_default=False,
        ),
    ] = None
    kube_namespace: KubeNamespaces = None
    all_namespaces: Annotated[bool, Option("--all-namespaces", "-A", help="The objects in all namespaces.")] = False
    resource: Resources = None
    selector: Annotated[str | None, Option("--selector", "-l", metavar="LABELS", help="Label selector.")] = None
    prefix: Prefix = None
    encryption_config: Annotated[
        Path | None,
        Option(
            metavar="FILE",
            help="The API server's EncryptionConfiguration, for values that are encrypted at rest. "
            "Default: $KUBECTL_ETCD_ENCRYPTION_CONFIG.",
        ),
    ] = None

    def resolve(
        self, ctx: Context, source: SourceFlags, file: Path | None, manager: str | None = None, *, writes: bool = False
    ) -> "tuple[ReadOptions, Selection, Filters]":
        """`writes` says whether the command uses an API server even without the name of a cluster."""
        from etcd_operator.core.history.types import ANY_TYPE
        from kubectl_etcd.model.past.filters import Filters, parse_label_selector
        from kubectl_etcd.model.past.selection import parse_selection, split_cluster_name

        name, objects = split_cluster_name(self.words or (), uses_kubernetes=not (source.local or file))
        options = source.read_options(name, file)
        if name is None:
            refuse_global_flags(ctx, allowed=GLOBAL_FLAGS if writes else ("--namespace",))
        namespaces = object_namespaces(ctx, self.kube_namespace or (), has_cluster=bool(name))
        if namespaces and self.all_namespaces:
            raise BadParameter("Specify either a namespace of the objects or --all-namespaces.")
        with usage_errors():
            selection = parse_selection(objects, namespaces, self.resource or (), self.prefix)
            labels = parse_label_selector(self.selector) if self.selector else ()
        if not selection.selects_objects and (self.all_namespaces or labels or manager):
            selection = replace(selection, resources=(ANY_TYPE,))
        config = self.encryption_config or path_from_environment("ENCRYPTION_CONFIG")
        return (
            replace(options, encryption_config=config),
            selection,
            Filters(labels=labels, field_manager=manager or ""),
        )


def snapshot(
    ctx: Context,
    *,
    name: OptionalCluster = None,
    file: Annotated[Path | None, Argument(metavar="FILE", help="File to write. It must not exist.")] = None,
    member: Annotated[str | None, Option(help="Member to read. Default: the one with the newest data.")] = None,
    source: SourceFlags,
    source_file: FromFile = None,
    allow_missing_checksum: AllowMissingChecksum = False,
) -> None:
    """Save a snapshot of a member, a backup or a point in time.

    The file has the format of etcdctl snapshot save, and the command prints how to restore it with etcdutl.

    By default, the snapshot is of a running member, and no quorum is required. With --from, --at, --latest, --schedule
    or --store, it is built from the store.

    A temporary pod reads the member of an UnmanagedEtcd, and --member takes a client URL.
    """
    from kubectl_etcd.commands.snapshot import save_from_file, save_from_member, save_from_store

    if name and file is None and (source.local or source_file):
        file = Path(name)
        name = None
    if file is None:
        raise BadParameter("Specify the name of the cluster, and the file to write.")
    options = source.read_options(name, source_file)
    if name is None:
        refuse_global_flags(ctx)
    if allow_missing_checksum and not source_file:
        raise BadParameter("--allow-missing-checksum requires --from-file.")
    reads_store = options.data != DataOptions()
    if source_file and reads_store:
        raise BadParameter("--from-file cannot be combined with a point.")
    if source.identity_file and not reads_store:
        raise BadParameter("--identity-file requires --from, --at or --latest.")
    if member and (reads_store or source_file):
        raise BadParameter("--member cannot be combined with a store, a backup, a point or a file.")
    if source_file:
        save_from_file(source_file, file, allow_missing_checksum=allow_missing_checksum)
    elif reads_store or name is None:
        save_from_store(ctx.obj, options, file)
    else:
        save_from_member(ctx.obj, name, file, member=member)


def verify(
    ctx: Context,
    *,
    name: Annotated[str | None, Argument(metavar="NAME", help="Name of the cluster. With --local, omit it.")] = None,
    source: SourceFlags,
) -> None:
    """Prove that the latest point can be restored with your private key.

    The command decrypts the base backup, replays the segments and checks the database, as a restore does. It writes
    only to temporary files that have no name, so no decrypted data stays behind.
    """
    from kubectl_etcd.commands.verify import verify_point

    options = source.read_options(name)
    if name is None:
        refuse_global_flags(ctx)
    verify_point(ctx.obj, options)


def history(
    ctx: Context,
    *,
    objects: ObjectFlags,
    field_manager: FieldManager = None,
    since: Annotated[
        str | None,
        Option(metavar="TIME", help="Start of the period, such as 2h, 1w or 14:05. Default: an hour before its end."),
    ] = None,
    until: Annotated[str | None, Option(metavar="POINT", help="End of the period. The same as --at.")] = None,
    summary: Annotated[bool, Option("--summary", help="Draw the writes of the selection over time.")] = False,
    source: SourceFlags,
    source_file: FromFile = None,
    show_secrets: ShowSecrets = False,
    show_all: ShowAll = False,
    output: Format = None,
) -> None:
    """Show when writes happened, which objects changed, and how.

    Without a selection, the command draws the writes over time, and points out bursts of deletions and updates. For a
    namespace, a type or a label, it prints one line for each change. For TYPE/NAME, or for only --prefix, it prints
    each change with a diff.

    The data is from the store, so it lacks the last seconds. A snapshot file has no times, and only the revisions since
    its last compaction.
    """
    from etcd_operator.core.history.protocol import ReadTask
    from kubectl_etcd.commands.history import list_changes, show_activity, show_changes
    from kubectl_etcd.model.past.changes import ChangeTracker

    if until and source.at:
        raise BadParameter("Specify either --until or --at. The start of the period is --since.")
    if source_file and since:
        raise BadParameter("--since does not apply to a snapshot file, which has no times.")
    options, selection, filters = objects.resolve(ctx, source, source_file, field_manager)
    if until:
        end = parse_point(until, "--until")
        with usage_errors():
            options = replace(options, data=replace(options.data, time=end.time, revision=end.revision))
    start = parse_point(since, "--since").time if since else None
    has_diffs = bool(selection.objects or (selection.prefix and not selection.selects_objects))
    if show_secrets and (summary or not has_diffs):
        raise BadParameter("Diffs, and so --show-secrets, require an object or --prefix.")
    if summary or not (has_diffs or selection.selects_objects):
        if source_file:
            raise BadParameter("A snapshot file has no times to draw. Select objects, or pass --prefix.")
        if show_all or output == "name" or objects.selector or field_manager:
            raise BadParameter("The summary only counts writes. To list them, select objects, and omit --summary.")
        show_activity(ctx.obj, options, selection, since=start, output=output)
        return
    task = ReadTask(view="writes", selection=selection, since=start, skips_heartbeats=not (has_diffs or show_all))
    tracker = ChangeTracker(show_secrets=show_secrets, show_all=show_all, has_diffs=has_diffs, filters=filters)
    if has_diffs or output == "name":
        show_changes(ctx.obj, options, task, tracker, output)
    else:
        list_changes(ctx.obj, options, task, tracker, output)


def get(
    ctx: Context,
    *,
    objects: ObjectFlags,
    source: SourceFlags,
    source_file: FromFile = None,
    show_secrets: ShowSecrets = False,
    show_managed_fields: Annotated[
        bool, Option("--show-managed-fields", help="Print managedFields and the last-applied annotation.")
    ] = False,
    output: Annotated[
        ValueOutput | None, Option("--output", "-o", help="Print the result in this format. raw is one value's bytes.")
    ] = None,
) -> None:
    """Print objects or keys as they were at a point in time.

    The data is from the store or from a snapshot file, never from the running etcd. The default is the latest point.
    Objects have no resourceVersion, so that you can pipe them to kubectl replace.
    """
    from kubectl_etcd.commands.get import show_values

    options, selection, filters = objects.resolve(ctx, source, source_file)
    if not (selection.selects_objects or selection.prefix):
        raise BadParameter("Name objects, such as deployment/web, or pass --kube-namespace, --resource or --prefix.")
    if (show_secrets or show_managed_fields) and not output:
        raise BadParameter("--show-secrets and --show-managed-fields require --output.")
    show_values(
        ctx.obj,
        options,
        selection,
        filters,
        show_secrets=show_secrets,
        show_managed_fields=show_managed_fields,
        output=output,
    )


def diff(
    ctx: Context,
    *,
    objects: ObjectFlags,
    field_manager: FieldManager = None,
    until: Annotated[str | None, Option(metavar="POINT", help="The second point. Default: the latest.")] = None,
    source: SourceFlags,
    source_file: FromFile = None,
    later_file: Annotated[
        Path | None, Option("--to-file", metavar="FILE", help="Compare --from-file with this snapshot file.")
    ] = None,
    full: Annotated[
        bool, Option("--full", help="Print the changed fields. This is the default for TYPE/NAME.")
    ] = False,
    show_secrets: ShowSecrets = False,
    show_all: ShowAll = False,
    output: Format = None,
) -> None:
    """Show what differs between a point in time and the latest one.

    The first point is --at or --from. The command waits for the store to have the last seconds. Changes of only the
    status do not count, and neither do Leases and Events.

    As for kubectl diff, the exit code is 0 without differences, 1 with differences, and 2 after an error.
    """
    from etcd_operator.core.store.windows import Target
    from kubectl_etcd.commands.diff import Comparer, show_differences

    if later_file and not source_file:
        raise BadParameter("--to-file requires --from-file.")
    if not (source.at or source.backup or later_file):
        raise BadParameter('Specify the first point with --at, such as --at "20m ago", or with --from.')
    options, selection, filters = objects.resolve(ctx, source, source_file, field_manager)
    end = parse_point(until, "--until") if until else Target()
    if source_file and end.time:
        raise BadParameter("A snapshot file has no times. Pass a revision as --until.")
    comparer = Comparer(ctx.obj, options, selection, filters, until=end, later_file=later_file, show_all=show_all)
    is_full = full or bool(selection.objects) or show_secrets
    raise Exit(int(show_differences(comparer, is_full=is_full, show_secrets=show_secrets, output=output)))


def revert(
    ctx: Context,
    *,
    objects: ObjectFlags,
    field_manager: FieldManager = None,
    exclude: Annotated[
        list[str] | None, Option(metavar="TYPE[/NAME]", help="Leave this object or type as it is. Can be repeated.")
    ] = None,
    delete_created: Annotated[
        bool, Option("--delete-created", help="Also delete the objects that were created since then.")
    ] = False,
    until: Annotated[str | None, Option(metavar="POINT", help="Only objects that have not changed since then.")] = None,
    source: SourceFlags,
    target_context: Annotated[
        str | None, Option(metavar="NAME", help="Context of the API server that uses this etcd. Default: --context.")
    ] = None,
    target_kubeconfig: Annotated[
        str | None, Option(metavar="FILE", help="The kubeconfig of that API server. Default: --kubeconfig.")
    ] = None,
    show_secrets: ShowSecrets = False,
    yes: Yes = False,
    dry_run: Annotated[bool, Option("--dry-run", help="End after the preview.")] = False,
) -> None:
    """Return objects to a point in time, through the API server.

    The command checks that the API server uses this etcd, tries each change as a dry run, shows a preview, and asks for
    confirmation. Your own permissions and all admission webhooks apply. After a failure, run it again to finish.

    It skips objects that a controller owns, and never deletes a Namespace, a CRD or a volume. For objects that were
    deleted, it prints the undelete command.
    """
    from etcd_operator.core.store.windows import Target
    from kubectl_etcd.commands.revert import revert_objects
    from kubectl_etcd.model.past.revert import Rules

    if not (source.at or source.backup):
        raise BadParameter('Specify the point with --at, such as --at "20m ago", or with --from.')
    options, selection, filters = objects.resolve(ctx, source, None, field_manager, writes=True)
    if not selection.selects_objects:
        raise BadParameter(
            "Select objects with --kube-namespace or -A. The flag -n is for the cluster. For other keys, use "
            "restore --prefix."
        )
    target = replace(ctx.obj, kubeconfig=target_kubeconfig, context=None) if target_kubeconfig else ctx.obj
    target = replace(target, context=target_context or target.context)
    excluded = [reference for listed in exclude or () for reference in listed.split(",")]
    rules = Rules(
        excluded=excluded,
        field_manager=field_manager or "",
        deletes_created=delete_created,
        has_scope=bool(selection.namespaces) or objects.all_namespaces,
    )
    end = parse_point(until, "--until") if until else Target()
    revert_objects(
        ctx.obj,
        target,
        options,
        selection,
        filters,
        rules,
        until=end,
        show_secrets=show_secrets,
        dry_run=dry_run,
        yes=yes,
    )


COMMANDS: tuple[Callable[..., None], ...] = (snapshot, verify, history, get, diff, revert)
