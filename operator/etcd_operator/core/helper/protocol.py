"""Environment variables, exit codes and ports that the operator shares with the backup and restore programs.

This module must not import libraries that only the agent needs.
"""

from typing import Final

#: The store as JSON (`kind`, `prefix` and kind-specific settings), and the name of the backup in it.
STORE_VARIABLE: Final = "BACKUP_STORE"
NAME_VARIABLE: Final = "BACKUP_NAME"
#: An `agent.backup.save.Task` as JSON.
TASK_VARIABLE: Final = "BACKUP_TASK"
#: The UID of the EtcdBackup whose data to delete.
UID_VARIABLE: Final = "BACKUP_UID"
#: An `agent.restore.relay.Relay` as JSON.
RELAY_VARIABLE: Final = "BACKUP_RELAY"

#: A Job retries only after the first of these exit codes.
EXIT_RETRYABLE: Final = 1
EXIT_PERMANENT: Final = 3

#: See `agent.common.progress`.
PROGRESS_PORT: Final = 8082
RELAY_PORT: Final = 8083


def damaged_message_prefix(backup: str) -> str:
    """Return the start of the error message for corrupt backup data.

    The operator matches this text to distinguish permanent damage from an unavailable store.
    """
    return f"backup {backup} is damaged"


def data_name(backup: str, uid: str) -> str:
    """Return the object name of the compressed snapshot.

    It includes the UID, because backups with the same name can run concurrently in other namespaces or clusters.
    """
    return f"{backup}.{uid[:8]}.db.zst"
