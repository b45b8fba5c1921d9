"""What is known of a backup, as it stands beside it in the store, and its name there.

Pure. The manifest is written last: a backup without one does not exist, and whose it is has the name.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from typing import Any, Final

FORMAT: Final = 1
#: The field with the SHA-256 of the others: what is flipped in the store must not pass for the truth.
DIGEST: Final = "digest"


class UnreadableManifestError(Exception):
    """The manifest is none, or of a newer release; the message says which."""


@dataclass(frozen=True, kw_only=True, slots=True)
class KeysHash:
    """etcd's HashKV of the member that sent the snapshot: `value` of all between two revisions."""

    value: int
    revision: int
    compacted: int


@dataclass(frozen=True, kw_only=True, slots=True)
class BackupManifest:
    """All facts about one backup. Sizes are bytes, digests SHA-256 in hex, IDs as etcdctl prints them.

    backup: the UID of the EtcdBackup that made it. revision, keys: etcd's revision and its number of keys when it was
    asked for the snapshot; latest_revision: when the first bytes came. The snapshot's own revision is one of these or
    between them. confirmed: whether a quorum vouched that no acknowledged write is missing. corrupt: whether
    etcd said that its members' data differs. failed: why it must not be restored, where its verification failed.
    """

    name: str
    backup: str
    cluster: str
    cluster_id: str
    member: str
    members: tuple[str, ...]
    etcd_version: str
    revision: int
    latest_revision: int
    compacted_revision: int
    keys: int
    confirmed: bool
    snapshot_bytes: int
    snapshot_sha256: str
    stored_bytes: int
    stored_sha256: str
    began_at: str
    ended_at: str
    namespace: str = ""
    hash: KeysHash | None = None
    corrupt: bool = False
    verified: str = "None"
    failed: str = ""
    format: int = field(default=FORMAT)

    def to_json(self) -> str:
        """As it is stored, with a digest of all that it says."""
        facts = asdict(self)
        return json.dumps({**facts, DIGEST: _digest(facts)}, indent=1)

    @classmethod
    def parse(cls, text: bytes | str) -> "BackupManifest":
        """Raises `UnreadableManifestError`; what only a newer release knows is ignored."""
        try:
            told: dict[str, Any] = json.loads(text)
            if told["format"] != FORMAT:
                raise UnreadableManifestError(f"the backup has format {told['format']}; this release reads {FORMAT}")
            if told.pop(DIGEST, None) not in (None, _digest(told)):  # the first releases wrote none
                raise UnreadableManifestError("the backup's manifest is damaged: its digest does not fit")
            known = {each.name: told[each.name] for each in fields(cls) if each.name in told}
            known["members"] = tuple(map(str, told["members"]))
            known["hash"] = KeysHash(**told["hash"]) if told.get("hash") else None
            manifest = cls(**known)
        except (KeyError, TypeError, ValueError) as error:
            raise UnreadableManifestError(f"the backup's manifest cannot be read: {error}") from None
        for each in (manifest.snapshot_bytes, manifest.stored_bytes, manifest.revision, manifest.keys):
            if not isinstance(each, int) or each < 0:
                raise UnreadableManifestError(f"the backup's manifest cannot be read: {each!r} is no number")
        return manifest


def _digest(facts: Mapping[str, Any]) -> str:
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()


def manifest_name(backup: str) -> str:
    """The object with the manifest."""
    return f"{backup}.json"
