"""What the operator and the programs that work on backups agree on: variables, exit codes, ports.

Pure, and without anything that the operator would not load for itself.
"""

from typing import Final

#: Environment variables: the store, as JSON (`kind`, `prefix` and what else the kind needs); the backup's name in it.
STORE_VARIABLE: Final = "BACKUP_STORE"
NAME_VARIABLE: Final = "BACKUP_NAME"
#: What is to be saved, as JSON, see `save.Task`; the UID of the EtcdBackup whose backup is to be deleted.
TASK_VARIABLE: Final = "BACKUP_TASK"
UID_VARIABLE: Final = "BACKUP_UID"
#: The pod that passes a backup on a volume on, as JSON, see `relay.Relay`.
RELAY_VARIABLE: Final = "BACKUP_RELAY"

#: Exit codes: a Job tries again after the first, and not after the second.
AGAIN: Final = 1
FINAL: Final = 3

#: Where a program tells how far it is, see `progress`.
PROGRESS_PORT: Final = 8082
#: Where a relay listens.
RELAY_PORT: Final = 8083


def damaged(backup: str) -> str:
    """How a program begins to tell that what a store gives for a backup is not what was written there.

    That never passes, unlike a store that does not answer; by these words the operator knows it.
    """
    return f"backup {backup} is damaged"


def data_name(backup: str, uid: str) -> str:
    """The object with the compressed snapshot: of this very EtcdBackup alone.

    Others of the name can be at work at once, in other namespaces and Kubernetes clusters that share the store.
    """
    return f"{backup}.{uid[:8]}.db.zst"
