"""The catalog: an index of the backups and segments in a store."""

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Self

from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.problem import list_names
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.scheduled_names import parse_schedule_name, parse_scheduled_time
from etcd_operator.core.store.segments import (
    Recording,
    from_milliseconds,
    named_end,
    namespace_of,
    segment_folder,
    timeline_of,
)
from etcd_operator.core.store.windows import Base


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredBackup:
    """A backup in a store.

    Attributes:
        time: The start of the snapshot in RFC 3339 format. Without a manifest, the time when its file was written.
        manifest: None if it cannot be read.
        problem: Why the backup cannot be restored, or "" if no reason is known.
        is_damaged: The problem is the content of its files. This is not serialized.
    """

    name: str
    time: str
    manifest: BackupManifest | None
    problem: str = ""
    is_damaged: bool = False

    @property
    def is_lost(self) -> bool:
        """Whether it is unusable, but may have been usable once. A backup that failed its test restore never was."""
        return bool(self.problem) and not (self.manifest and self.manifest.verification_error)

    @property
    def started_at(self) -> datetime | None:
        """None if neither a manifest nor the name shows it. `time` can be much later, if the store was copied."""
        return parse_timestamp(self.time) if self.manifest else parse_scheduled_time(self.name)

    def may_precede(self, time: datetime) -> bool:
        return self.started_at is None or self.started_at < time

    def describe_problem(self) -> str:
        return f"Backup {self.name} cannot be used. {self.problem}"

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


@dataclass(frozen=True, kw_only=True)
class Catalog:
    """The contents of a store under one prefix.

    Attributes:
        backups: Sorted oldest first.
        recordings: The revision ranges in each schedule's segment folder, by schedule name.
        has_unreadable_files: The store has other files, which may be the remains of a backup.
    """

    backups: tuple[StoredBackup, ...] = ()
    recordings: Mapping[str, Recording] = field(default_factory=dict)
    has_unreadable_files: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether the store has no backup or segment, not even a damaged one."""
        return not (self.backups or self.recordings or self.has_unreadable_files)

    @property
    def manifests(self) -> list[BackupManifest]:
        """The readable manifests, oldest first."""
        return [backup.manifest for backup in self.backups if backup.manifest]

    @property
    def bases(self) -> list[BackupManifest]:
        """The backups that are not known to be missing, damaged or corrupt, oldest first."""
        intact = (backup.manifest for backup in self.backups if not backup.problem)
        return [manifest for manifest in intact if manifest and not manifest.corrupt]

    @cached_property
    def recording(self) -> Recording:
        """The combined revision ranges of all schedules. A replay can use any schedule's segments."""
        return Recording.join(self.recordings.values())

    @property
    def recorded_until(self) -> datetime:
        """The end of the last segment, or the Unix epoch if there is none."""
        return from_milliseconds(max((span.until_ms for span in self.recording.spans), default=0))

    @property
    def unrecognized_files(self) -> list[str]:
        """The paths of the files in the segment folders that this release cannot read."""
        return [
            f"{segment_folder(schedule)}/{file}"
            for schedule, recording in self.recordings.items()
            for file in recording.unrecognized
        ]

    @property
    def damaged_files(self) -> list[str]:
        """The paths of the damaged segments and packs."""
        folders = self.recordings.items()
        return sorted(f"{segment_folder(schedule)}/{file.name}" for schedule, own in folders for file in own.damaged)

    @property
    def damaged_backups(self) -> set[str]:
        return {backup.name for backup in self.backups if backup.is_damaged}

    def describe_damaged_files(self) -> str:
        return f"These files are damaged: {list_names(self.damaged_files, limit=1)}." if self.recording.damaged else ""

    def find_files_with_later_data(self) -> list[str]:
        """Return the unrecognized files, except those whose names show only revisions that readable files reach."""

        def may_be_later(path: str) -> bool:
            timeline, revision = named_end(path.partition("/")[2])
            spans = self.recording.of_timeline(timeline)
            is_recorded = any(span.first_revision <= revision <= span.last_revision for span in spans)
            return not is_recorded and all(base.revision < revision for base in self.of_timeline(timeline).bases)

        return list(filter(may_be_later, self.unrecognized_files))

    def with_namespaces(self, *known_clusters: str) -> Self:
        """Assign each backup without a namespace to the only "NAMESPACE/NAME" that has the name of its cluster."""
        clusters = {*known_clusters, *(manifest.cluster_key for manifest in self.manifests if manifest.namespace)}

        def complete(backup: StoredBackup) -> StoredBackup:
            manifest = backup.manifest
            if manifest is None or manifest.namespace:
                return backup
            namespaces = [key.partition("/")[0] for key in clusters if key.partition("/")[2] == manifest.cluster]
            if len(namespaces) != 1:
                return backup
            return replace(backup, manifest=replace(manifest, namespace=namespaces[0]))

        return replace(self, backups=tuple(map(complete, self.backups)))

    def reach(self, base: BackupManifest) -> int:
        """Return the highest revision to which a replay can advance from the backup."""
        return Base.of(base).reach(self.recording)

    def schedules_of(self, cluster: str) -> set[str]:
        """Return the names of the schedules that have backups of the EtcdCluster "NAMESPACE/NAME"."""
        return {parse_schedule_name(item.name) for item in self.manifests if item.cluster_key == cluster} - {""}

    def of_timeline(self, timeline: str) -> Self:
        """Return the readable backups and the segments of one timeline."""
        backups = (item for item in self.backups if item.manifest and timeline_of_backup(item.manifest) == timeline)
        recordings = {
            name: replace(recording.only_timelines(lambda other: other == timeline), history=())
            for name, recording in self.recordings.items()
        }
        return replace(self, backups=tuple(backups), recordings=recordings)

    def without_segments_of(self, timelines: Collection[str]) -> Self:
        recordings = {
            name: recording.only_timelines(lambda timeline: timeline not in timelines)
            for name, recording in self.recordings.items()
        }
        return replace(self, recordings=recordings)

    def of_schedule(self, schedule: str, cluster: str) -> Self:
        """Return the subset of the catalog for a schedule of the EtcdCluster "NAMESPACE/NAME".

        It includes the cluster's manual backups and the backups of its other schedules. A backup without a manifest is
        included unless it is named after an unrelated schedule.
        """
        catalog = self.with_namespaces(cluster)
        schedules = {"", schedule, *catalog.schedules_of(cluster)}
        foreign_timelines = {
            timeline_of_backup(manifest) for manifest in catalog.manifests if manifest.cluster_key != cluster
        }

        def is_own_backup(backup: StoredBackup) -> bool:
            if backup.manifest:
                return backup.manifest.cluster_key == cluster
            return parse_schedule_name(backup.name) in schedules

        def is_own_timeline(timeline: str) -> bool:
            return namespace_of(timeline) == cluster.partition("/")[0] and timeline not in foreign_timelines

        def may_be_own_file(file: str) -> bool:
            timeline, _ = named_end(file)
            return not timeline or is_own_timeline(timeline)

        recordings = {
            name: replace(
                recording.only_timelines(is_own_timeline),
                history=tuple(marker for marker in recording.history if marker.cluster_key == cluster),
                unrecognized=tuple(filter(may_be_own_file, recording.unrecognized)),
            )
            for name, recording in self.recordings.items()
            if name in schedules
        }
        return replace(self, backups=tuple(filter(is_own_backup, catalog.backups)), recordings=recordings)


def timeline_of_backup(manifest: BackupManifest) -> str:
    return timeline_of(manifest.namespace, manifest.timeline_id)
