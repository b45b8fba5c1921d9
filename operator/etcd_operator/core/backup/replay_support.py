"""Whether this release can replay the writes that continuous backup records from an etcd."""

from etcd_operator.core.etcd.version import minor, version_number
from etcd_operator.core.snapshot.merge import NEWEST_STORAGE_VERSION


def describe_unsupported_replay(version: str | None) -> str:
    """Return the message for an etcd whose snapshots a merge refuses, or "" for any other."""
    if version is None or version_number(version)[:2] <= NEWEST_STORAGE_VERSION:
        return ""
    return (
        f"This release cannot replay the writes of etcd {minor(version)}, so it restores only whole backups. "
        "Backups and recording continue. Upgrade the operator and the kubectl plugin."
    )
