"""The inputs and the result format that the operator shares with the agent, the program that runs in helper pods.

An agent's termination message is `{"version": 1, "result": {...}}` or
`{"version": 1, "error": {"code": ..., "message": ..., "retryable": ...}}`.
"""

import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, Literal

from etcd_operator.core.budget import SMALL_DOCUMENT, parse_json

RESULT_VERSION: Final = 1
#: The version of the tasks and the output of the subcommands that the kubectl plugin runs. The two programs are
#: installed separately. Raise it with each change that the previous release would reject or misread.
PLUGIN_PROTOCOL: Final = 3
PLUGIN_PROTOCOL_FLAG: Final = f"--protocol={PLUGIN_PROTOCOL}"
PLUGIN_MISMATCH: Final = (
    "The kubectl plugin and the operator's image are from different releases. Install the plugin of the operator's "
    "release, or upgrade the operator."
)
#: The kubelet truncates a termination message at 4 KiB, and divides 12 KiB among all containers of a pod.
MAX_ERROR_BYTES: Final = 1500

#: The name of a data directory has this suffix until the restore into it is complete. See `agent.restore.stage`.
STAGING_SUFFIX: Final = ".staging"

#: The agent's environment variables start here. The first two hold the backup store as JSON (`kind`, `prefix` and
#: kind-specific settings), and the name of the backup in that store.
STORE_VARIABLE: Final = "BACKUP_STORE"
NAME_VARIABLE: Final = "BACKUP_NAME"
#: If it is set, the recorded revisions up to this one are merged into the backup.
REVISION_VARIABLE: Final = "BACKUP_REVISION"
#: Where a pod has the files of the store's `credentialsRef`, if it needs them.
CREDENTIALS_PATH: Final = "/store/credentials"
#: The login for the store's proxy, as USER:PASSWORD. It has the name of its key in the user's Secret.
PROXY_CREDENTIALS_VARIABLE: Final = "PROXY_CREDENTIALS"
#: `ImportOptions` as JSON. If it is set, `NAME_VARIABLE` is the path of a snapshot file.
IMPORT_VARIABLE: Final = "BACKUP_IMPORT"
#: An `agent.backup.save.Task`, or a task from `core.store.continuous` or `core.keyrestore`, as JSON.
TASK_VARIABLE: Final = "BACKUP_TASK"
#: The UID of the EtcdBackup whose data to delete.
UID_VARIABLE: Final = "BACKUP_UID"
#: A `core.store.continuous.PruneTask` as JSON, if segments are deleted with the backup.
PRUNE_VARIABLE: Final = "BACKUP_PRUNE"
#: An `agent.restore.relay.Relay` as JSON.
RELAY_VARIABLE: Final = "BACKUP_RELAY"
#: The mounted Secret with age identities as JSON: its name in `secret`, and its directory in `folder`.
IDENTITY_VARIABLE: Final = "BACKUP_IDENTITY"
#: In place of a directory with certificates: use TLS, and trust the CAs of the system.
SYSTEM_ROOTS: Final = "system"
#: The seconds for which the agent keeps running after it has printed its result, so that its log can still be read.
LINGER_VARIABLE: Final = "LINGER_SECONDS"

#: The agent's exit codes after a failure. A Job retries only after `EXIT_RETRYABLE`.
EXIT_RETRYABLE: Final = 1
EXIT_PERMANENT: Final = 3

#: The temporary etcd of a test restore, and the names of its snapshot and certificates in their folder.
SCRATCH_ADDRESS: Final = "127.0.0.1:2379"
SCRATCH_SNAPSHOT: Final = "snapshot.db"
SCRATCH_TLS: Final = "tls"

#: The port on which an agent reports its progress. See `agent.common.progress`.
PROGRESS_PORT: Final = 8082
#: The port on which a pod serves a backup from a volume to other nodes. See `agent.restore.relay`.
RELAY_PORT: Final = 8083

#: What an agent is doing. Opening checks the store, and Connecting probes the members.
Phase = Literal[
    "Opening", "Connecting", "Saving", "Verifying", "Downloading", "Reading", "Indexing", "Collecting", "Merging",
    "Comparing", "Stopping", "Writing",
]  # fmt: skip


class ErrorCode(StrEnum):
    """Why a helper failed. Controllers act on the code, and never on the message."""

    BACKUP_AMBIGUOUS = "BackupAmbiguous"
    BACKUP_DAMAGED = "BackupDamaged"
    BACKUP_EXISTS = "BackupExists"
    BACKUP_LOCKED = "BackupLocked"
    BACKUP_NOT_FOUND = "BackupNotFound"
    CHECKSUM_MISSING = "ChecksumMissing"
    DATA_IN_USE = "DataInUse"
    DATA_NOT_FOUND = "DataNotFound"
    DECRYPTION_KEY_MISSING = "DecryptionKeyMissing"
    DIGEST_MISMATCH = "DigestMismatch"
    ETCD_ERROR = "EtcdError"
    FENCE_LIFTED = "FenceLifted"
    INSUFFICIENT_SPACE = "InsufficientSpace"
    INTERRUPTED = "Interrupted"
    INVALID_ARGUMENT = "InvalidArgument"
    MANIFEST_UNREADABLE = "ManifestUnreadable"
    NOT_A_SNAPSHOT = "NotASnapshot"
    QUOTA_EXCEEDED = "QuotaExceeded"
    SEGMENT_DAMAGED = "SegmentDamaged"
    SOURCE_ALARM = "SourceAlarm"
    SOURCE_CHANGED = "SourceChanged"
    STORE_EMPTY = "StoreEmpty"
    STORE_ERROR = "StoreError"
    TARGET_NOT_FENCED = "TargetNotFenced"
    POINT_NOT_RESTORABLE = "PointNotRestorable"
    VERIFICATION_FAILED = "VerificationFailed"
    WRONG_CLUSTER = "WrongCluster"
    UNKNOWN = "Unknown"


@dataclass(frozen=True, kw_only=True, slots=True)
class ImportOptions:
    """How to verify a snapshot file that the user provides. See `api.store.SnapshotFile`."""

    sha256: str | None = None
    allow_missing_checksum: bool = False


@dataclass(frozen=True, slots=True)
class Succeeded:
    """The helper finished. `result` is empty if it reported none, or if its report is unreadable."""

    result: dict[str, Any]

    def to_json(self) -> str:
        """Encode the termination message."""
        return _encode(result=self.result)


@dataclass(frozen=True, slots=True)
class Failed:
    """The helper failed. `code` is an `ErrorCode`, unless the agent is from a newer release."""

    code: str
    message: str
    retryable: bool = True

    @property
    def exit_code(self) -> int:
        return EXIT_RETRYABLE if self.retryable else EXIT_PERMANENT

    def to_json(self) -> str:
        """Encode the termination message. A long error is truncated."""
        message = self.message.encode(errors="replace")[:MAX_ERROR_BYTES].decode(errors="ignore")
        return _encode(error={"code": self.code, "message": message, "retryable": self.retryable})


def _encode(**fields: Any) -> str:
    return json.dumps({"version": RESULT_VERSION, **fields}, ensure_ascii=False, separators=(",", ":"))


def encoded_bytes(value: object) -> int:
    """Return the most space that a value takes in a termination message."""
    return len(json.dumps(value, separators=(",", ":")))


def parse_result(termination_message: str) -> Succeeded | Failed | None:
    """Decode an agent's termination message. Return None if it has another format or version."""
    try:
        report = parse_json(termination_message, SMALL_DOCUMENT)
    except ValueError:
        return None
    if not isinstance(report, dict) or report.get("version") != RESULT_VERSION:
        return None
    match report:
        case {"error": {"code": str(code), "message": str(message), "retryable": bool(retryable)}}:
            return Failed(code, message, retryable)
        case {"result": dict(result)}:
            return Succeeded(result)
    return None


def data_name(backup: str, uid: str, *, encrypted: bool, upload: int = 1) -> str:
    """Return the object name of the compressed snapshot.

    It includes the UID, because backups with the same name can run concurrently in other namespaces or clusters.

    Args:
        upload: Greater than 1 if the store has locked the files of earlier attempts.
    """
    number = f"-{upload}" if upload > 1 else ""
    return f"{backup}.{uid[:8]}{number}.db.zst{'.age' if encrypted else ''}"
