"""Chooses and lists the backups that a pod has found in a store."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime

from rich.table import Table

from etcd_operator.api.units import Quantity
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.catalog.listing import Catalog, StoredBackup
from etcd_operator.core.catalog.selection import Query, select
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.timestamps import parse_timestamp
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import duration, table

_HEADERS = ("NAME", "CLUSTER", "VERSION", "SIZE", "KEYS", "REVISION", "ENCRYPTED", "TAKEN", "AGE", "NOTE")
_LINE = re.compile(r"^\d+/\d+ (\{.*)$", re.MULTILINE)


def parse_listing(log: str) -> list[StoredBackup]:
    """Return the backups in the output of the agent's `list`."""
    return [StoredBackup.parse(line) for line in _LINE.findall(log)]


def select_latest(backups: Sequence[StoredBackup]) -> BackupManifest | Failed:
    point = select(Catalog(backups=tuple(backups)), Query(), datetime.now(UTC))
    return point if isinstance(point, Failed) else point.base


def choose_stored_backup(backups: Sequence[StoredBackup], name: str | None) -> BackupManifest:
    """Return the named backup, or the latest one if `name` is None. Raises `CommandError`."""
    if name is None:
        latest = select_latest(backups)
        if isinstance(latest, Failed):
            raise CommandError(f"{latest.message} To restore a backup by name, pass --from.")
        return latest
    backup = next((backup for backup in backups if backup.name == name), None)
    if backup is None:
        raise CommandError(f"The store has no backup {name}. To list its backups, run kubectl etcd backups --store.")
    if backup.problem or backup.manifest is None:
        raise CommandError(f"Backup {name} cannot be restored. {backup.problem}")
    return backup.manifest


def stored_backup_table(backups: Sequence[StoredBackup], now: datetime, *, is_verified: bool) -> Table:
    """Build the table. `is_verified` says whether each backup without a problem was just read in full."""
    latest = select_latest(backups)
    rows = []
    for backup in backups:
        manifest = backup.manifest
        notes = [backup.problem] if backup.problem else _notes(backup, latest, is_verified=is_verified)
        rows.append(
            [
                backup.name,
                *_details(manifest),
                backup.time,
                duration(now - parse_timestamp(backup.time)),
                ", ".join(notes) or None,
            ]
        )
    return table(_HEADERS, rows)


def _details(manifest: BackupManifest | None) -> list[object]:
    if manifest is None:
        return [None] * len(_HEADERS[1:-3])
    return [
        f"{manifest.namespace}/{manifest.cluster}",
        manifest.etcd_version,
        Quantity.from_bytes(manifest.snapshot_bytes),
        manifest.keys,
        manifest.revision,
        "yes" if manifest.recipients else "no",
    ]


def _notes(backup: StoredBackup, latest: BackupManifest | Failed, *, is_verified: bool) -> list[str]:
    manifest = backup.manifest
    assert manifest is not None, "a backup without a manifest has a problem"
    applies = {
        "Latest": manifest is latest,
        "Verified": is_verified,
        "SafetySnapshot": manifest.safety_snapshot,
        "Replayed": bool(manifest.replayed_from),
        "Corrupt": manifest.corrupt,
        "WithoutQuorum": not manifest.confirmed,
    }
    return [note for note, is_true in applies.items() if is_true]
