"""Checks what backups and other schedules' recorders have stored while the recorder was not connected.

The recorder's own mark says nothing about those writes. If etcd has lost them, the next segments must not adjoin them,
because a replay would join two histories.
"""

from collections.abc import Mapping, Set
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from etcd_operator.agent.backup.marks import find_lost_recordings
from etcd_operator.agent.store.catalog import try_read_backups
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.restore_history import LostRevision, lost_revisions, site_ids
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.catalog.listing import Catalog
from etcd_operator.core.catalog.selection import find_last_before_losses
from etcd_operator.core.continuous.segments import Recording, cluster_id_of, namespace_of
from etcd_operator.core.etcd.marks import mark_names
from etcd_operator.core.kube.timestamps import parse_timestamp

#: Allows for the store's clock, and for a backup's data, which is written before its manifest.
_TIME_MARGIN: Final = timedelta(hours=1)


async def read_recent_backups(store: BackupStore, since: datetime) -> Catalog:
    """Return at least the backups that were completed after that time. Raises `StoreError`."""
    files = {name: time for name, time in (await store.list()).items() if time >= since - _TIME_MARGIN}
    return await try_read_backups(store, files)


async def find_lost_base(
    reader: HistoryReader, catalog: Catalog, timeline: str, first_revision: int, site: Set[str]
) -> LostRevision | None:
    """Return the highest revision of a backup that etcd has lost, if that is at least `first_revision`.

    Args:
        site: The IDs of this Kubernetes cluster. The backups of a copy in another one are ignored.

    Raises:
        EtcdError: etcd did not respond.
    """
    own = (
        backup
        for backup in catalog.of_timeline(timeline).backups
        if backup.manifest and (not site or site & site_ids(backup.manifest.history))
    )
    catalog = replace(catalog, backups=tuple(own))
    missed = [base for base in catalog.manifests if base.revision >= first_revision and not base.corrupt]
    if not missed:
        return None
    known = find_last_before_losses(catalog)
    _, revision = await reader.head()
    for base in sorted(missed, key=lambda base: base.revision, reverse=True):
        names = mark_names("backup", parse_schedule_name(base.name), base.cluster_id)
        expected = base.marks.newest if base.marks else 0
        mark = await reader.read_mark(names, expected, base.revision)
        if base.name in known or revision < base.revision or mark < expected:
            time = parse_timestamp(base.started_at)
            return LostRevision(cluster_id=base.cluster_id, revision=base.revision, time=time)
    return None


async def find_losses_of_other_recorders(
    reader: HistoryReader, recordings: Mapping[str, Recording], timeline: str, now: datetime
) -> list[LostRevision]:
    """Return the timeline's losses that these recorders have noticed, and those that their marks show.

    Raises:
        EtcdError: etcd did not respond.
    """
    markers = (marker for recording in recordings.values() for marker in recording.history)
    entries = (marker.entry for marker in markers if marker.namespace == namespace_of(timeline))
    noticed = [lost for lost in lost_revisions(entries) if lost.cluster_id == cluster_id_of(timeline)]
    return noticed + await find_lost_recordings(reader, recordings, timeline, now)
