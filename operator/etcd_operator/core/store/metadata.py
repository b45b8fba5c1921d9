"""The manifest that is stored next to a backup's data.

The manifest is a JSON file that is written after the data. A backup exists only once it has a manifest. If several
EtcdBackups use the same name in a store, the name belongs to the EtcdBackup whose UID is in the manifest.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from etcd_operator.core.helper.protocol import data_name
from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.store.key_ages import RANKS, KeyAges
from etcd_operator.core.store.raft_position import RaftPosition
from etcd_operator.core.store.restore_history import Acceptance, timeline_id_of
from etcd_operator.core.store.scheduled_names import parse_schedule_name

MANIFEST_FORMAT_VERSION: Final = 1
#: The version of a manifest with the field `upload`. All others keep version 1, which earlier releases can read.
NUMBERED_FORMAT_VERSION: Final = 2
#: Holds the SHA-256 of the other fields, which detects corruption in the store.
DIGEST_FIELD: Final = "digest"
#: The name of an EtcdKeyRestore's safety snapshot ends with this infix and an ID.
KEY_SNAPSHOT_INFIX: Final = "-old-keys-"
KEY_SNAPSHOT_ID_CHARS: Final = 6
#: The present names of the fields of 66a4591.
_RENAMED_FIELDS: Final = {"began_at": "started_at", "ended_at": "completed_at", "failed": "verification_error"}


class UnreadableManifestError(Exception):
    """The manifest is invalid or was written by a newer release."""


class UnknownFormatError(UnreadableManifestError):
    """The manifest was written by a newer release."""


@dataclass(frozen=True, kw_only=True, slots=True)
class KeysHash:
    """The source member's HashKV result. `value` covers the revisions from `compacted` to `revision`."""

    value: int
    revision: int
    compacted: int


@dataclass(frozen=True, kw_only=True, slots=True)
class BackupManifest:
    """Metadata of one backup. Checksums and the cluster ID are in hex.

    Attributes:
        backup: UID of the EtcdBackup that wrote it.
        revision, keys: Revision and key count when the snapshot was requested.
        latest_revision: Revision when the first bytes arrived. The snapshot's revision lies between the two, inclusive.
        namespace: That of the cluster, or "" in a manifest of 66a4591. See `Catalog.with_namespaces`.
        has_marks: 778d29a7 wrote the manifest. `keys` then omits its *marks*, a few keys that it wrote to etcd.
        key_ages: Measured just after the snapshot. None if they are unknown.
        confirmed: A quorum confirmed that no acknowledged write is missing.
        corrupt: etcd reported that the members' data is inconsistent.
        history: Entries of the cluster's restore history. See `restore_history`.
        safety_snapshot: The backup has the data that a restore was about to replace.
        schedule: The name of the EtcdBackupSchedule that took it, or "". A manual backup can have a similar name.
        is_schedule_guessed: The manifest predates that field, so `schedule` is taken from the name. It is not stored.
        recipients: The age public keys that the data is encrypted for. Empty if it is not encrypted.
        verification_error: Why verification failed, or "". If it is set, the backup must not be restored.
        upload: The number in the name of the data file. See `data_name`.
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
    started_at: str
    completed_at: str
    namespace: str = ""
    has_marks: bool = False
    key_ages: KeyAges | None = None
    hash: KeysHash | None = None
    corrupt: bool = False
    history: tuple[str, ...] = ()
    safety_snapshot: bool = False
    schedule: str = ""
    is_schedule_guessed: bool = False
    recipients: tuple[str, ...] = ()
    verified: str = "None"
    verification_error: str = ""
    upload: int = 1
    format: int = MANIFEST_FORMAT_VERSION

    @property
    def data_name(self) -> str:
        """The object name of the backup's data."""
        return data_name(self.name, self.backup, encrypted=bool(self.recipients), upload=self.upload)

    @property
    def cluster_key(self) -> str:
        """The EtcdCluster as "NAMESPACE/NAME"."""
        return f"{self.namespace}/{self.cluster}"

    @property
    def timeline_id(self) -> str:
        return timeline_id_of(self.cluster_id, self.history)

    @property
    def raft_position(self) -> RaftPosition | None:
        return RaftPosition.find_in(self.history)

    @property
    def precedes_fork(self) -> bool:
        """Whether it is the safety snapshot of an EtcdRestore. After an EtcdKeyRestore, the timeline continues."""
        return self.safety_snapshot and not self.name[:-KEY_SNAPSHOT_ID_CHARS].endswith(KEY_SNAPSHOT_INFIX)

    @property
    def acceptance(self) -> Acceptance:
        """The acceptance of this backup's data. It is in `history` only if the user has requested it."""
        return Acceptance(timeline_id=self.timeline_id, time=parse_timestamp(self.started_at))

    def to_result(self) -> dict[str, Any]:
        """Return the fields for the agent's termination message, without the long fields that may not fit."""
        omitted = ("recipients", "history", "schedule", "has_marks", "is_schedule_guessed")
        result = {name: value for name, value in asdict(self).items() if name not in omitted}
        if self.upload == 1:
            del result["upload"]
        if self.timeline_id != self.cluster_id:
            result["timeline_id"] = self.timeline_id
        if position := self.raft_position:
            result["raft_position"] = position.entry
        if self.acceptance.entry in self.history:
            result["accepted"] = True
        return result

    def to_json(self) -> str:
        """Serialize the manifest with a digest of its fields."""
        data = asdict(self)
        del data["is_schedule_guessed"]
        if self.upload == 1:
            del data["upload"]
        else:
            data["format"] = NUMBERED_FORMAT_VERSION
        if data.pop("has_marks"):
            data["marks"] = None
        return json.dumps({**data, DIGEST_FIELD: _digest(data)}, indent=1)

    @classmethod
    def parse(cls, text: bytes | str) -> "BackupManifest":
        """Parse a stored manifest, ignoring unknown fields. Raises `UnreadableManifestError`."""
        try:
            data: dict[str, Any] = json.loads(text)
            if (version := int(data["format"])) not in (MANIFEST_FORMAT_VERSION, NUMBERED_FORMAT_VERSION):
                raise UnknownFormatError(
                    f"The backup has format {version}, which this release cannot read. Use a newer release."
                )
            if data.pop(DIGEST_FIELD, None) != _digest(data):
                raise UnreadableManifestError("The backup manifest is damaged: its digest does not match.")
            data = _with_present_fields(data)
            values = {item.name: data[item.name] for item in fields(cls) if item.name in data}
            values["members"] = tuple(map(str, data["members"]))
            values["recipients"] = tuple(map(str, data.get("recipients", ())))
            values["history"] = tuple(map(str, data.get("history", ())))
            if ages := data.get("key_ages"):
                revisions = tuple(map(int, ages["oldest_revisions"]))
                total = None if ages.get("total") is None else int(ages["total"])
                values["key_ages"] = KeyAges(
                    keys=int(ages["keys"]), oldest_revisions=revisions, sampled=bool(ages["sampled"]), total=total
                )
            values["hash"] = KeysHash(**data["hash"]) if data.get("hash") else None
            manifest = cls(**values)
            parse_timestamp(manifest.started_at)
            parse_timestamp(manifest.completed_at)
        except (KeyError, TypeError, ValueError, OverflowError) as error:
            raise UnreadableManifestError(f"The backup manifest cannot be read: {error}.") from None
        sizes = (manifest.snapshot_bytes, manifest.stored_bytes)
        for item in (*sizes, manifest.revision, manifest.latest_revision, manifest.keys, manifest.upload):
            if not isinstance(item, int) or not 0 <= item < 2**63:
                raise UnreadableManifestError(f"The backup manifest contains an invalid number: {item!r}.")
        # These fields are shown in terminals, and anyone who can write to the store can set them.
        names = (manifest.name, manifest.backup, manifest.namespace, manifest.cluster, manifest.schedule)
        texts = (*names, manifest.cluster_id, manifest.etcd_version, manifest.verification_error)
        if not all(isinstance(text, str) and text.isprintable() for text in texts):
            raise UnreadableManifestError("The backup manifest contains invalid text.")
        if not re.fullmatch("[0-9a-f]{1,16}", manifest.cluster_id):
            raise UnreadableManifestError("The backup manifest contains an invalid cluster ID.")
        return manifest


def _with_present_fields(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the fields of any release."""
    data = {_RENAMED_FIELDS.get(name, name): value for name, value in stored.items()}
    data.setdefault("schedule", parse_schedule_name(data["name"]))
    # None would mean that reading the ages failed, which holds all earlier backups. This sample only rules nothing out.
    data.setdefault("key_ages", {"keys": 2 * RANKS[-1], "oldest_revisions": (), "sampled": True})
    return data | {"has_marks": "marks" in stored, "is_schedule_guessed": "schedule" not in stored}


def _digest(data: Mapping[str, Any]) -> str:
    return hashlib.sha256(json.dumps(data, sort_keys=True).encode()).hexdigest()


def manifest_name(backup: str) -> str:
    """Return the object name of a backup's manifest."""
    return f"{backup}.json"
