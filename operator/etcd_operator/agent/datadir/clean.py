"""Delete retained data directories: `python3 -m etcd_operator.agent.datadir.clean VOLUME DIRECTORY_ID...`.

The program shares the volume with a running member and deletes only the listed directories. It never deletes one that
is in use, which it detects by the lock that etcd holds on its database.
"""

import fcntl
import os
import re
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

#: Matches the IDs that the operator generates, and never a path.
DIRECTORY_ID_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]*")
#: Marks the working directory of a restore. See `agent.restore.stage`.
STAGING_SUFFIX = ".filling"
#: A directory is renamed before deletion, so that etcd cannot start from partially deleted data.
_DELETING_SUFFIX = ".going"


class RefusedError(Exception):
    """A directory is not safe to delete."""


def clean(volume: Path, directory_ids: Sequence[str]) -> list[str]:
    """Delete the data directories and return a log message for each. A missing directory counts as deleted.

    Raises:
        RefusedError: An ID is invalid or a directory is in use. Nothing was deleted.
        OSError: A file operation failed.
    """
    for directory_id in directory_ids:
        if not DIRECTORY_ID_PATTERN.fullmatch(directory_id):
            raise RefusedError(f"{directory_id!r} is no directory of a member")
        if problem := data_in_use_problem(volume / directory_id):
            raise RefusedError(problem)
    return [_delete(volume, directory_id) for directory_id in directory_ids]


def data_in_use_problem(directory: Path) -> str:
    """Return an error message if etcd is running on the directory, otherwise ""."""
    database = directory / "member" / "snap" / "db"
    try:
        descriptor = os.open(database, os.O_RDWR)
    except FileNotFoundError:
        return ""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)  # The same lock that bbolt takes.
    except BlockingIOError:
        return f"{directory} is in use: an etcd runs on it"
    finally:
        os.close(descriptor)
    return ""


def _delete(volume: Path, directory_id: str) -> str:
    directory, trash = volume / directory_id, volume / f"{directory_id}{_DELETING_SUFFIX}"
    shutil.rmtree(volume / f"{directory_id}{STAGING_SUFFIX}", ignore_errors=True)
    if directory.exists() and not trash.exists():
        directory.rename(trash)
    if not trash.exists():
        return f"{directory_id} is not there"
    size = sum(path.lstat().st_size for path in trash.rglob("*"))
    shutil.rmtree(trash)
    return f"deleted {directory_id}, {size} bytes"


def main(arguments: Sequence[str]) -> int:
    """Return exit code 0 if all listed directories are gone."""
    if len(arguments) < 2:
        print("usage: clean VOLUME INCARNATION...", file=sys.stderr)
        return 2
    try:
        for message in clean(Path(arguments[0]), arguments[1:]):
            print(message)
    except (RefusedError, OSError) as error:
        print(f"nothing more is deleted: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
