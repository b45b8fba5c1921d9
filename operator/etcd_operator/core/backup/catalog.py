"""Describes the backups in a store, and selects the latest one, without any EtcdBackup object."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.succession import (
    HOLD_EXPLANATION,
    Contents,
    compare_backups,
    describe_backups,
    restorable_series,
)
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.problem import list_names


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredBackup:
    """A backup in a store.

    Attributes:
        time: The start of the snapshot in RFC 3339 format. Without a manifest, the time when its file was written.
        manifest: None if it cannot be read.
        problem: Why the backup cannot be restored, or "" if no reason is known.
    """

    name: str
    time: str
    manifest: BackupManifest | None
    problem: str = ""

    def to_json(self) -> str:
        """Serialize the backup on one line."""
        manifest = json.loads(self.manifest.to_json()) if self.manifest else None
        return json.dumps({"name": self.name, "time": self.time, "problem": self.problem, "manifest": manifest})

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the result of `to_json`."""
        fields = json.loads(text)
        manifest = BackupManifest.parse(json.dumps(fields["manifest"])) if fields["manifest"] else None
        return cls(name=fields["name"], time=fields["time"], problem=fields["problem"], manifest=manifest)


def select_latest(backups: Sequence[StoredBackup]) -> BackupManifest | Failed:
    """Return the latest backup, or why the user must choose. `backups` is sorted oldest first.

    Like a schedule, this skips safety snapshots, results of a replay, and backups that failed their test restore. It
    never skips a backup that is unreadable or damaged, because the user would lose its writes without being told.
    """
    candidates = [backup for backup in backups if not _is_skipped(backup.manifest)]
    manifests = {backup.name: backup.manifest for backup in candidates if backup.manifest}
    last_by_cluster = {f"{manifest.namespace}/{manifest.cluster}": name for name, manifest in manifests.items()}
    if len(last_by_cluster) > 1:
        choices = list_names([f"{name} of {cluster}" for cluster, name in last_by_cluster.items()])
        return _ambiguous(f"The store has backups of several clusters. The latest ones are {choices}.")
    series = restorable_series(map(_contents, manifests.values()))
    latest_time = manifests[series[-1].name].started_at if series else ""
    if unusable := [backup for backup in candidates if backup.problem and backup.time >= latest_time]:
        return _ambiguous(f"Backup {unusable[-1].name} may be the latest, but cannot be used. {unusable[-1].problem}")
    if not series:
        message = "The store has no usable backup. Check its prefix or path."
        return Failed(ErrorCode.BACKUP_NOT_FOUND, message, retryable=False)
    if held := compare_backups(series).held:
        return _ambiguous(
            f"The latest backup may lack the data of earlier ones. {HOLD_EXPLANATION} "
            f"The candidates, oldest first, are {describe_backups((*held, series[-1]))}."
        )
    return manifests[series[-1].name]


def _is_skipped(manifest: BackupManifest | None) -> bool:
    return manifest is not None and bool(
        manifest.safety_snapshot or manifest.replayed_from or manifest.verification_error
    )


def _ambiguous(message: str) -> Failed:
    return Failed(ErrorCode.BACKUP_AMBIGUOUS, message, retryable=False)


def _contents(manifest: BackupManifest) -> Contents:
    return Contents(
        name=manifest.name,
        cluster_id=manifest.cluster_id,
        keys=manifest.keys,
        revision=manifest.revision,
        key_ages=manifest.key_ages,
        is_corrupt=manifest.corrupt,
        is_confirmed=manifest.confirmed,
        history=frozenset(manifest.history),
    )
