"""Lists the backups that a pod has found in a store."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from rich.console import RenderableType

from etcd_operator.api.units import Quantity
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.problem import list_names, sentences
from etcd_operator.core.store.expiry import KeptReason, find_kept
from etcd_operator.core.store.listing import Catalog, StoredBackup, timeline_of_backup
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.selection import Point, Query, select
from etcd_operator.core.store.timelines import KnownCluster
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import duration, moment, table

_HEADERS = ("NAME", "CLUSTER", "VERSION", "SIZE", "KEYS", "REVISION", "ENCRYPTED", "TAKEN", "AGE", "NOTE")


@dataclass(frozen=True, kw_only=True, slots=True)
class Review:
    """What a restore and retention make of a catalog.

    Attributes:
        latest: The latest point by "NAMESPACE/NAME" of each cluster. If there is only one cluster, its key is "".
        kept: See `find_kept`. It omits the clusters whose latest point is refused, because nothing of them expires.
    """

    latest: Mapping[str, Point | Failed]
    kept: Mapping[str, KeptReason]


def review_catalog(catalog: Catalog, query: Query, now: datetime) -> Review:
    latest, kept = {}, dict[str, KeptReason]()
    for key, part in _split_by_cluster(catalog).items():
        own_query = query if key in ("", query.cluster.key) else replace(query, cluster=KnownCluster(key=key))
        latest[key] = point = select(part, own_query, now)
        if isinstance(point, Point):
            kept |= find_kept(part, own_query, point)
    return Review(latest=latest, kept=kept)


def _split_by_cluster(catalog: Catalog) -> dict[str, Catalog]:
    """The recorder of a new cluster stores its fork before that cluster has a backup."""
    keys = {manifest.cluster_key for manifest in catalog.manifests}
    if not keys or len(keys.union(marker.cluster_key for marker in catalog.recording.history)) == 1:
        return {"": catalog}
    return {key: catalog.of_schedule("", key) for key in sorted(keys)}


def describe_latest(review: Review, now: datetime) -> str:
    """Say what a restore of each cluster's latest point would return."""
    if len(review.latest) == 1:
        return _describe_point(next(iter(review.latest.values())), now)
    lines = ["Several clusters use this store. To restore one, use its schedule, or name its backup and revision."]
    lines += (f"  {key}: {_describe_point(latest, now)}" for key, latest in review.latest.items())
    return "\n".join(lines)


def _describe_point(latest: Point | Failed, now: datetime) -> str:
    if isinstance(latest, Failed):
        return f"A restore to the latest point would be refused. {latest.message}"
    return sentences(f"The latest point is revision {latest.revision} at {moment(latest.time, now)}.", latest.note)


def describe_kept(catalog: Catalog, review: Review) -> str:
    """Sum up the backups that retention does not delete, or return "" if there are none."""
    if not review.kept:
        return ""
    size = Quantity.from_bytes(sum(item.stored_bytes for item in catalog.manifests if item.name in review.kept))
    return (
        f"Backups that never expire: {len(review.kept)} ({size}B stored, plus their segments). "
        "To delete one, add --delete BACKUP."
    )


def check_deletion(catalog: Catalog, names: Collection[str], now: datetime) -> None:
    """Raise `CommandError` if a backup does not exist, or if its deletion changes the latest point.

    All backups of a cluster can be deleted together, as after a drill.
    """
    if unknown := sorted(set(names) - {backup.name for backup in catalog.backups}):
        raise CommandError(f"The store has no backup {list_names(unknown)}. To list the backups, omit --delete.")
    for part in _split_by_cluster(catalog).values():
        rest = replace(part, backups=tuple(backup for backup in part.backups if backup.name not in names))
        emptied = set(map(timeline_of_backup, part.manifests)) - set(map(timeline_of_backup, rest.bases))
        rest = rest.without_segments_of(emptied)
        before, after = select(part, Query(), now), select(rest, Query(), now)
        if not rest.manifests or isinstance(before, Failed):
            continue
        if isinstance(after, Failed):
            raise CommandError(
                "Nothing was deleted, because a restore to the latest point would then be refused. Delete the earlier "
                "backups too, starting with the oldest."
            )
        if (after.timeline_id, after.revision) != (before.timeline_id, before.revision):
            raise CommandError(
                f"Nothing was deleted, because the latest point needs {before.base.name}. Take a backup first."
            )


def stored_backup_table(
    backups: Sequence[StoredBackup], review: Review, now: datetime, *, is_verified: bool
) -> RenderableType:
    """Build the table. `is_verified` says whether each backup without a problem was just read in full."""
    rows = []
    for backup in backups:
        manifest = backup.manifest
        notes = [backup.problem] if backup.problem else _notes(backup, review, is_verified=is_verified)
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


def _notes(backup: StoredBackup, review: Review, *, is_verified: bool) -> list[str]:
    manifest = backup.manifest
    assert manifest is not None, "a backup without a manifest has a problem"
    applies = {
        "Latest": any(isinstance(point, Point) and manifest is point.base for point in review.latest.values()),
        "ChecksumOK": is_verified,
        "SafetySnapshot": manifest.safety_snapshot,
        "Corrupt": manifest.corrupt,
        "WithoutQuorum": not manifest.confirmed,
    }
    notes = [note for note, is_true in applies.items() if is_true]
    reason = review.kept.get(backup.name)
    return [reason, *notes] if reason and reason not in notes else notes
