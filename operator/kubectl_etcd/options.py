"""The arguments and flags that several commands have."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from typer import Argument, BadParameter, Option

from kubectl_etcd.model.arguments import DataOptions, Output

if TYPE_CHECKING:
    from etcd_operator.core.store.windows import Target

Name = Annotated[str, Argument(metavar="NAME", help="Name of the EtcdCluster.")]
EitherName = Annotated[str, Argument(metavar="NAME", help="Name of the EtcdCluster or UnmanagedEtcd.")]
OptionalName = Annotated[str | None, Argument(metavar="NAME", help="Name of the cluster. Default: all.")]
AllNamespaces = Annotated[bool, Option("--all-namespaces", "-A", help="List across all namespaces.")]
Format = Annotated[Output | None, Option("--output", "-o", help="Print the result in this format.")]
Wait = Annotated[bool, Option(help="Show the progress until the operation ends.")]
Timeout = Annotated[str, Option(metavar="DURATION", help="How long to wait. The operation continues afterward.")]
DryRun = Annotated[bool, Option("--dry-run", help="Validate and print the manifest without changing anything.")]
Yes = Annotated[bool, Option("--yes", "-y", help="Do not ask for confirmation.")]
Migration = Annotated[str, Argument(metavar="NAME", help="Name of the EtcdMigration.")]
StoreFile = Annotated[Path | None, Option(metavar="FILE", help="YAML file with a schedule, or with its spec.store.")]
Schedule = Annotated[
    str | None, Option(metavar="NAME", help="Read the store of this EtcdBackupSchedule. Default: the cluster's.")
]
Overwrite = Annotated[bool, Option("--overwrite", help="Overwrite existing files.")]
FromBackup = Annotated[
    str | None, Option("--from", metavar="BACKUP", help="Backup to read. With --at, the base backup.")
]
At = Annotated[
    str | None, Option(metavar="POINT", help='A time such as "15m ago", 14:05 or 2026-01-31T14:02:00Z, or a revision.')
]
Latest = Annotated[bool, Option("--latest", help="Read the latest point in the store, including continuous backup.")]
IdentitySecret = Annotated[
    str | None, Option(metavar="SECRET", help="Secret with the age private key of an encrypted backup.")
]
Local = Annotated[bool, Option("--local", help="Read --store from this computer, with your own credentials.")]
FromFile = Annotated[
    Path | None,
    Option("--from-file", metavar="FILE", help="Read this snapshot file: raw, gzip, zlib, LZW, zstd or zip."),
]
AllowMissingChecksum = Annotated[
    bool, Option("--allow-missing-checksum", help="Accept a copy of member/snap/db, which has no checksum.")
]
KubeNamespaces = Annotated[
    list[str] | None, Option(metavar="NAME", help="Only objects in this namespace. Can be repeated.")
]
Resources = Annotated[
    list[str] | None, Option(metavar="TYPE", help="Only objects of this type, such as secrets. Can be repeated.")
]
Prefix = Annotated[
    str | None,
    Option(metavar="KEY", help="An application's keys at and below this path. For objects, the API server's prefix."),
]
ExpiresAfter = Annotated[
    str | None,
    Option(metavar="DURATION", help="Time limit until the data starts to change. Default: 30m, plus about 9m per GiB."),
]


@contextmanager
def usage_errors() -> Iterator[None]:
    """Report a ValueError as invalid usage."""
    try:
        yield
    except ValueError as error:
        raise BadParameter(str(error)) from None


def data_options(
    *,
    schedule: str | None,
    store: Path | None,
    backup: str | None,
    at: str | None,
    latest: bool,
    identity_secret: str | None,
) -> DataOptions:
    """Check the flags that select data."""
    if schedule and store:
        raise BadParameter("Specify either --schedule or --store.")
    if latest and (backup or at):
        raise BadParameter("--latest cannot be combined with --from or --at.")
    options = partial(
        DataOptions, schedule=schedule, store=store, backup=backup, is_latest=latest, identity_secret=identity_secret
    )
    target = parse_point(at, "--at") if at else None
    return options(time=target.time, revision=target.revision) if target else options()


def parse_point(text: str, flag: str) -> "Target":
    """Parse a revision or a time, or for --since a duration or a time. Print how a local time was understood."""
    from etcd_operator.core.store.windows import Target
    from kubectl_etcd.model.times import is_clock_time, parse_since, parse_target

    now = datetime.now(UTC)
    with usage_errors():
        target = Target(time=parse_since(text, now)) if flag == "--since" else parse_target(text, now, flag)
    if target.time and is_clock_time(text):
        local = f"{target.time.astimezone():%Y-%m-%d %H:%M:%S %z}"
        print(f"{flag} {text} means {local}, which is {target.time:%Y-%m-%dT%H:%M:%SZ}.", file=sys.stderr)
    return target


def path_from_environment(name: str) -> Path | None:
    """Return the default of a flag from the variable KUBECTL_ETCD_NAME."""
    value = os.environ.get(f"KUBECTL_ETCD_{name}")
    return Path(value).expanduser() if value else None
