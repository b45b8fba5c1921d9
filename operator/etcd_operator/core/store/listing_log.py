"""The format in which a pod logs a catalog for the plugin. A catalog is too large for a termination message."""

import re
from dataclasses import dataclass

from pydantic import TypeAdapter

from etcd_operator.core.store.listing import Catalog, StoredBackup
from etcd_operator.core.store.segments import Recording

_BACKUP_LINE = re.compile(r"^\d+/\d+ (\{.*)$", re.MULTILINE)
_SUMMARY_LINE = re.compile(r"^summary (\{.*)$", re.MULTILINE)


@dataclass(frozen=True, kw_only=True, slots=True)
class _Summary:
    backups: int
    recordings: dict[str, Recording]
    has_unreadable_files: bool
    is_remembered: bool


def format_backup(backup: StoredBackup, position: int, count: int) -> str:
    """Return the line for one backup. It also shows the progress of a verification."""
    return f"{position}/{count} {backup.to_json()}"


def format_summary(catalog: Catalog, *, is_remembered: bool) -> str:
    """Return the line that follows the backups."""
    summary = _Summary(
        backups=len(catalog.backups),
        recordings=dict(catalog.recordings),
        has_unreadable_files=catalog.has_unreadable_files,
        is_remembered=is_remembered,
    )
    return f"summary {TypeAdapter(_Summary).dump_json(summary).decode()}"


def parse_log(log: str) -> tuple[Catalog, bool]:
    """Return the catalog, and whether all damage has a marker now. Raises ValueError if the log is incomplete."""
    if (match := _SUMMARY_LINE.search(log)) is None:
        raise ValueError("The pod's log has no summary. Check that its image has the version of this plugin.")
    summary = TypeAdapter(_Summary).validate_json(match[1])
    backups = tuple(map(StoredBackup.parse, _BACKUP_LINE.findall(log)))
    if len(backups) != summary.backups:
        raise ValueError(
            f"The pod's log has only {len(backups)} of {summary.backups} backups. The kubelet has rotated it."
        )
    catalog = Catalog(backups=backups, recordings=summary.recordings, has_unreadable_files=summary.has_unreadable_files)
    return catalog, summary.is_remembered
