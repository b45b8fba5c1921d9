"""State stored on the node so that a later run can finish or roll back an interrupted manifest replacement."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass

from pydantic import ConfigDict, TypeAdapter, with_config

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.processes import ProcessID
from etcd_operator.core.apiserver.task import SAVED_FOLDER

SAVED_MANIFEST_PATH = f"{SAVED_FOLDER}/kube-apiserver.yaml"
RECORD_PATH = f"{SAVED_FOLDER}/state.json"


def digest(manifest: bytes) -> str:
    """Return the SHA-256 of a manifest in hex."""
    return hashlib.sha256(manifest).hexdigest()


@with_config(ConfigDict(extra="forbid", ser_json_bytes="base64", val_json_bytes="base64"))
@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacementRecord:
    """One replacement of the static pod manifest.

    Attributes:
        desired_digest: Digest of the new manifest.
        rollback_digest: Digest of the manifest that is saved for rollback.
        replaced_digest: Digest of the old manifest. It differs from `rollback_digest` if the API server never became
            ready with the old manifest.
        processes: kube-apiserver processes that ran before the replacement.
        files: Previous content of the certificate files by path, or None for a file that did not exist.
        failure: Reason for the rollback. Once it is set, the replacement can only be rolled back.
        done: The API server became ready with the new manifest. Once it is set, no rollback happens.
    """

    desired_digest: str
    rollback_digest: str
    replaced_digest: str
    processes: frozenset[ProcessID]
    files: Mapping[str, bytes | None]
    failure: str = ""
    done: bool = False


_RECORD_JSON = TypeAdapter(ReplacementRecord)


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacementStore:
    """Stores the record and the rollback manifest on the node. Every method can raise `OSError`."""

    files: NodeFiles

    def read(self) -> ReplacementRecord | None:
        """The record, or `None` if there is none. Raises ValueError if it cannot be parsed."""
        text = self.files.read(RECORD_PATH)
        return _RECORD_JSON.validate_json(text) if text is not None else None

    def rollback_manifest(self, record: ReplacementRecord) -> bytes | None:
        """Return the rollback manifest, or None if it is missing or does not match the record."""
        saved = self.files.read(SAVED_MANIFEST_PATH)
        return saved if saved is not None and digest(saved) == record.rollback_digest else None

    def begin(self, record: ReplacementRecord, manifest: bytes) -> None:
        """Save the rollback manifest first, then the record that refers to it."""
        self.files.write(SAVED_MANIFEST_PATH, manifest)
        self.write(record)

    def write(self, record: ReplacementRecord) -> None:
        """Write only the record."""
        self.files.write(RECORD_PATH, _RECORD_JSON.dump_json(record, indent=1))

    def delete(self) -> None:
        """Delete the record. The saved manifest remains for administrators."""
        self.files.remove(RECORD_PATH)
