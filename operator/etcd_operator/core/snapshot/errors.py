"""The exception for a file that cannot be restored."""

from etcd_operator.core.helper.protocol import ErrorCode


class InvalidSnapshotError(Exception):
    """The file cannot be restored. The message is for the user, and never quotes the file's content."""

    def __init__(self, code: ErrorCode, message: str) -> None:
        super().__init__(message)
        self.code = code


def damaged(cause: str) -> InvalidSnapshotError:
    """Return the error for a truncated or corrupt file. `cause` is a sentence."""
    return InvalidSnapshotError(ErrorCode.BACKUP_DAMAGED, f"{cause} Copy the file again, or save a new snapshot.")


def not_a_snapshot(message: str) -> InvalidSnapshotError:
    """Return the error for a file that is not an etcd snapshot in a supported format."""
    return InvalidSnapshotError(ErrorCode.NOT_A_SNAPSHOT, message)
