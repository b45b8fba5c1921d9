"""Entries of a cluster's restore history, which prevents a finished restore from running again.

The history is a set that only grows. It is stored as a comma-separated annotation (`names.RESTORE_HISTORY`) on the
StatefulSet, the ConfigMap and each PersistentVolumeClaim. In these entries, ID identifies a restore request:

- `ID`: the members were switched to the data of this request.
- `ID/rollback`: the request was rolled back.
- `ID/abandoned`: the request failed or was canceled before it changed any data.
- `CLUSTER_ID/replaced`: the cluster had this etcd cluster ID earlier.
- `CLUSTER_ID.REVISION/source`: the members were switched to a backup of this etcd cluster at this revision. An imported
  snapshot names no cluster, and gets a unique placeholder.
"""

import re
from collections.abc import Iterable, Iterator

ABANDONED_SUFFIX = "/abandoned"
REPLACED_SUFFIX = "/replaced"
SOURCE_SUFFIX = "/source"
#: Entries are never evicted. This limit keeps them below the 256 KiB that Kubernetes allows for annotations.
MAX_HISTORY_ENTRIES = 2000

_ENTRY = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,62}(/(rollback|abandoned|replaced|source))?")


def split_history(text: str) -> frozenset[str]:
    """Return the valid entries of an annotation. Invalid entries are dropped, so that no other object copies them."""
    return frozenset(filter(_ENTRY.fullmatch, text.split(",")))


def format_history(history: Iterable[str]) -> str:
    """Return the annotation value for a history."""
    return ",".join(sorted(history))


def validate_history(text: str) -> None:
    """Check that this release understands every entry of an annotation.

    Raises:
        ValueError: An entry has an unknown format.
    """
    for entry in text.split(","):
        if not _ENTRY.fullmatch(entry):
            raise ValueError(f"unknown restore history entry {entry[:80]!r}")


def former_cluster_ids(history: Iterable[str]) -> frozenset[str]:
    """Return the etcd cluster IDs that the cluster had before its current one."""
    return frozenset(entry.removesuffix(REPLACED_SUFFIX) for entry in history if entry.endswith(REPLACED_SUFFIX))


def source_cluster_ids(history: Iterable[str]) -> frozenset[str]:
    """Return the IDs of the etcd clusters whose backups the cluster was created from or restored to."""
    return frozenset(cluster_id for cluster_id, _ in _sources(history))


def lineage(cluster_id: str, history: Iterable[str]) -> frozenset[str]:
    """Return the etcd cluster IDs that data descends from, given its current ID and its restore history.

    These are the current ID, the former ones, and those of the backups that were restored.
    """
    entries = tuple(history)
    return former_cluster_ids(entries) | source_cluster_ids(entries) | {cluster_id}


def restored_revision(history: Iterable[str], cluster_id: str) -> int | None:
    """Return the highest revision of an etcd cluster from which a backup was restored, or None if none is known."""
    revisions = (revision for source_id, revision in _sources(history) if source_id == cluster_id)
    return max((int(revision) for revision in revisions if revision.isdecimal()), default=None)


def source_entry(cluster_id: str, revision: int) -> str:
    """Return the history entry for the backup that is restored."""
    return f"{cluster_id}.{revision}{SOURCE_SUFFIX}"


def _sources(history: Iterable[str]) -> Iterator[tuple[str, str]]:
    for entry in history:
        if entry.endswith(SOURCE_SUFFIX):
            cluster_id, _, revision = entry.removesuffix(SOURCE_SUFFIX).partition(".")
            yield cluster_id, revision


def cluster_id_entries(history: Iterable[str]) -> frozenset[str]:
    """Return the entries that name an etcd cluster ID instead of a request."""
    return frozenset(entry for entry in history if entry.endswith((REPLACED_SUFFIX, SOURCE_SUFFIX)))


def request_key(request: str, *, rollback: bool) -> str:
    """Return the history entry for a restore or for its rollback."""
    return f"{request}/rollback" if rollback else request
