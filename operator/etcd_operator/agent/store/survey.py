"""Lists a store for a schedule's pods: the test of the store, each backup, and the recorder."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from etcd_operator.agent.store.catalog import ManifestCache, read_backups
from etcd_operator.agent.store.interface import FileInfo, ReadOnlyStore
from etcd_operator.agent.store.segments import read_recording, recording_schedules
from etcd_operator.core.store.listing import Catalog
from etcd_operator.core.store.segments import Recording

#: More manifests could exceed the pod's memory limit.
MAX_SURVEYED_FILES: Final = 20_000


class Survey:
    """Reads the catalog for one schedule of the EtcdCluster "NAMESPACE/NAME". It downloads each manifest only once."""

    def __init__(self, schedule: str, cluster: str) -> None:
        self._schedule = schedule
        self._cluster = cluster
        self._manifests: ManifestCache = {}

    async def read(
        self, store: ReadOnlyStore, files: Mapping[str, FileInfo], recording: Recording | None = None
    ) -> Catalog | None:
        """Return the catalog without other clusters' segments, or None if it is too large. Raises `StoreError`.

        Args:
            files: The result of `store.list`.
            recording: The schedule's own segments, if the caller has just listed them.
        """
        if len(files) > MAX_SURVEYED_FILES:
            print(f"The store has more than {MAX_SURVEYED_FILES} files. Give each cluster its own prefix.", flush=True)
            return None
        catalog = await read_backups(store, files, self._manifests)
        recordings = {} if recording is None else {self._schedule: recording}
        related = {self._schedule, *catalog.schedules_of(self._cluster)} - recordings.keys()
        for schedule in related.intersection(await recording_schedules(store)) if related else ():
            recordings[schedule] = await read_recording(store, schedule)
        return replace(catalog, recordings=recordings)
