"""Delete old data directories that a member's volume still holds, such as the data from before a restore.

The program shares the volume with a running member and deletes only the listed directories. It never deletes one that
is in use, which it detects by the lock that etcd holds on its database.
"""

import fcntl
import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.helper.protocol import STAGING_SUFFIX, ErrorCode

#: Matches the IDs that the operator generates, and never a path.
DIRECTORY_ID_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]*")
#: A directory is renamed before deletion, so that etcd cannot start from partially deleted data.
_DELETING_SUFFIX = ".deleting"


def clean(volume: Path, directory_ids: Sequence[str]) -> dict[str, int]:
    """Delete the data directories and return their total size. A missing directory counts as deleted.

    Raises:
        AgentError: An ID is invalid or a directory is in use. Nothing was deleted.
        OSError: A file operation failed.
    """
    for directory_id in directory_ids:
        check_directory_id(directory_id)
        check_not_in_use(volume / directory_id)
    return {"deleted_bytes": sum(_delete(volume, directory_id) for directory_id in directory_ids)}


def check_directory_id(name: str) -> None:
    """Raise `AgentError` unless the name can be the ID of a data directory."""
    if not DIRECTORY_ID_PATTERN.fullmatch(name):
        raise AgentError(ErrorCode.INVALID_ARGUMENT, f"The data directory ID {name!r} is invalid.", retryable=False)


def check_not_in_use(directory: Path, *, retryable: bool = True) -> None:
    """Raise `AgentError` if etcd is running on the directory."""
    database = directory / "member" / "snap" / "db"
    try:
        with database.open("r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # The same lock that bbolt takes.
    except FileNotFoundError:
        return
    except BlockingIOError:
        message = f"Data directory {directory} is in use by etcd."
        raise AgentError(ErrorCode.DATA_IN_USE, message, retryable=retryable) from None


def _delete(volume: Path, directory_id: str) -> int:
    directory, trash = volume / directory_id, volume / f"{directory_id}{_DELETING_SUFFIX}"
    shutil.rmtree(volume / f"{directory_id}{STAGING_SUFFIX}", ignore_errors=True)
    if directory.exists() and not trash.exists():
        directory.rename(trash)
    if not trash.exists():
        return 0
    size = sum(path.lstat().st_size for path in trash.rglob("*"))
    shutil.rmtree(trash)
    return size
