"""State stored on the node so that a later run can finish or roll back an interrupted manifest replacement."""

import hashlib
import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import dataclass

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.processes import ProcessID
from etcd_operator.core.apiserver.task import SAVED_FOLDER

SAVED_MANIFEST_PATH = f"{SAVED_FOLDER}/kube-apiserver.yaml"
RECORD_PATH = f"{SAVED_FOLDER}/state.json"


def digest(manifest: bytes) -> str:
    """Return the SHA-256 of a manifest in hex."""
    return hashlib.sha256(manifest).hexdigest()


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacementRecord:
    """One replacement of the static pod manifest.

    Attributes:
        wanted: Digest of the new manifest.
        former: Digest of the manifest that is saved for rollback.
        present: Digest of the manifest being replaced. It differs from `former` if it never became ready.
        processes: kube-apiserver processes that ran before the replacement.
        files: Previous content of the certificate files by path, or None for a file that did not exist.
        failed: Reason for the rollback. Once it is set, the replacement can only be rolled back.
        done: The API server became ready with the new manifest. Once it is set, no rollback happens.
    """

    wanted: str
    former: str
    present: str
    processes: frozenset[ProcessID]
    files: Mapping[str, bytes | None]
    failed: str = ""
    done: bool = False

    def to_json(self) -> bytes:
        data = {
            "wanted": self.wanted,
            "former": self.former,
            "present": self.present,
            "processes": [[process.boot, process.pid, process.start] for process in sorted(self.processes)],
            "files": {
                path: None if content is None else b64encode(content).decode() for path, content in self.files.items()
            },
            "failed": self.failed,
            "done": self.done,
        }
        return json.dumps(data, indent=1).encode()

    @classmethod
    def parse(cls, text: bytes) -> "ReplacementRecord":
        """Parse the output of `to_json`. Raises ValueError for invalid input."""
        try:
            data = json.loads(text)
            return cls(
                wanted=str(data["wanted"]),
                former=str(data["former"]),
                present=str(data.get("present") or data["former"]),  # An earlier release omitted this key.
                processes=frozenset(
                    ProcessID(str(boot), int(pid), int(start)) for boot, pid, start in data["processes"]
                ),
                files={
                    str(path): None if content is None else b64decode(content)
                    for path, content in data["files"].items()
                },
                failed=str(data["failed"]),
                done=bool(data["done"]),
            )
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"no record: {error!r}") from None


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacementStore:
    """Stores the record and the rollback manifest on the node. Every method can raise `OSError`."""

    files: NodeFiles

    def read(self) -> ReplacementRecord | None:
        """The record, or `None` if there is none. Raises ValueError if it cannot be parsed."""
        text = self.files.read(RECORD_PATH)
        return ReplacementRecord.parse(text) if text is not None else None

    def former_manifest(self, record: ReplacementRecord) -> bytes | None:
        """Return the rollback manifest, or None if it is missing or does not match the record."""
        saved = self.files.read(SAVED_MANIFEST_PATH)
        return saved if saved is not None and digest(saved) == record.former else None

    def begin(self, record: ReplacementRecord, former: bytes) -> None:
        """Save the rollback manifest, then the record, which is useless without it."""
        self.files.write(SAVED_MANIFEST_PATH, former)
        self.files.write(RECORD_PATH, record.to_json())

    def write(self, record: ReplacementRecord) -> None:
        """Write only the record."""
        self.files.write(RECORD_PATH, record.to_json())

    def delete(self) -> None:
        """Delete the record. The saved manifest remains for administrators."""
        self.files.remove(RECORD_PATH)
