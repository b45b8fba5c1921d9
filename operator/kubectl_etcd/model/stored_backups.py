"""Lists the backups that a pod has found in a store."""

from collections.abc import Sequence
from datetime import datetime

from rich.table import Table

from etcd_operator.api.units import Quantity
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.catalog.listing import StoredBackup
from etcd_operator.core.catalog.selection import Point
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.problem import sentences
from kubectl_etcd.model.formats import duration, moment, table

_HEADERS = ("NAME", "CLUSTER", "VERSION", "SIZE", "KEYS", "REVISION", "ENCRYPTED", "TAKEN", "AGE", "NOTE")


def describe_latest(latest: Point | Failed, now: datetime) -> str:
    """Say what --latest would restore."""
    if isinstance(latest, Failed):
        return f"A restore to the latest point would be refused. {latest.message}"
    return sentences(f"The latest point is revision {latest.revision} at {moment(latest.time, now)}.", latest.note)


def stored_backup_table(
    backups: Sequence[StoredBackup], latest: Point | Failed, now: datetime, *, is_verified: bool
) -> Table:
    """Build the table. `is_verified` says whether each backup without a problem was just read in full."""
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


def _notes(backup: StoredBackup, latest: Point | Failed, *, is_verified: bool) -> list[str]:
    manifest = backup.manifest
    assert manifest is not None, "a backup without a manifest has a problem"
    applies = {
        "Latest": isinstance(latest, Point) and manifest is latest.base,
        "Verified": is_verified,
        "SafetySnapshot": manifest.safety_snapshot,
        "Corrupt": manifest.corrupt,
        "WithoutQuorum": not manifest.confirmed,
    }
    return [note for note, is_true in applies.items() if is_true]
