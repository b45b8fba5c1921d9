"""Checks that restored data fits on the member's volume and within etcd's quota."""

import math
import shutil
from pathlib import Path

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.etcd.model import FULL_QUOTA_FRACTION
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.snapshot.space import required_bytes

_MIB = 2**20


def check_volume_space(volume: Path, snapshot_bytes: int, *, downloaded_bytes: int = 0) -> None:
    """Raise `AgentError` unless the volume has space for the snapshot and the restored database.

    A download of `downloaded_bytes` counts as free space, because it is deleted before the database is restored.
    """
    free = shutil.disk_usage(volume).free + downloaded_bytes
    needed = required_bytes(snapshot_bytes)
    if free < needed:
        raise AgentError(
            ErrorCode.INSUFFICIENT_SPACE,
            f"The volume has {free // _MIB} MiB free, but at least {needed // _MIB} MiB are needed in addition to the"
            " current data. Increase spec.storage.size.",
        )


def check_merged_size(volume: Path, base_bytes: int, quota_bytes: int, merged_bytes: int) -> None:
    """Raise `AgentError` unless a merged snapshot fits beside its base backup, and beside the restored database."""
    check_quota(merged_bytes, merged_bytes, quota_bytes)
    check_volume_space(volume, merged_bytes, downloaded_bytes=min(base_bytes, merged_bytes))


def check_quota(size_bytes: int, current_bytes: int, quota_bytes: int) -> None:
    """Raise `AgentError` if the restored cluster would reject writes until its quota is raised.

    History and free pages do not count. A restore compacts the history, and the operator defragments a full database.
    See `Contents` for the two sizes.
    """
    if size_bytes <= quota_bytes or current_bytes <= FULL_QUOTA_FRACTION * quota_bytes:
        return
    needed_mib = math.ceil(current_bytes / FULL_QUOTA_FRACTION / _MIB)
    raise AgentError(
        ErrorCode.QUOTA_EXCEEDED,
        f"The keys take {math.ceil(current_bytes / _MIB)} MiB, which is too much for the quota of"
        f" {quota_bytes // _MIB} MiB. In the EtcdCluster, set spec.options.quotaBackendBytes to more than"
        f" {needed_mib}Mi.",
        retryable=False,
    )
