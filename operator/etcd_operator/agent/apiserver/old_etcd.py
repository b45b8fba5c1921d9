"""Keeps a node's API server from returning to the etcd that it used before a migration, and stops that etcd.

A migration leaves the old etcd fenced when it succeeds. To retire a stacked etcd means to remove its static pod from
the node.
"""

from collections.abc import Collection
from dataclasses import dataclass

from pydantic import ConfigDict, TypeAdapter, with_config

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.preflight import RefusedError
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import KUBERNETES_DIR, SAVED_FOLDER

MIGRATION_RECORD_PATH = f"{SAVED_FOLDER}/migration.json"
STACKED_ETCD_PATH = f"{KUBERNETES_DIR}/manifests/etcd.yaml"
RETIRED_ETCD_PATH = f"{SAVED_FOLDER}/etcd.yaml"


@with_config(ConfigDict(extra="forbid", ser_json_bytes="base64", val_json_bytes="base64"))
@dataclass(frozen=True, kw_only=True, slots=True)
class MigrationRecord:
    """Records that the node passed its checks for one attempt of a migration.

    A restarted agent relies on this record, because it cannot repeat the checks while the target is fenced.

    Attributes:
        fence_id: The ID of the attempt's fence, in hex.
        manifest: The API server's manifest at the time of the checks. It names the client certificate for the source.
        servers: Client URLs of the source: the API server's endpoints first, then the other members' URLs.
        switched: The target has the copied data and accepts writes, so the source stays fenced permanently.
    """

    fence_id: str
    manifest: bytes
    servers: tuple[str, ...]
    switched: bool = False


_RECORD_JSON = TypeAdapter(MigrationRecord)


def read_migration(files: NodeFiles) -> MigrationRecord | None:
    """Return the record of the node's last migration attempt, if any. Raises `OSError` and `RefusedError`."""
    text = files.read(MIGRATION_RECORD_PATH)
    try:
        return None if text is None else _RECORD_JSON.validate_json(text)
    except ValueError:
        raise RefusedError(
            Reason.RECORD_UNREADABLE,
            f"Cannot read {MIGRATION_RECORD_PATH} on the node, so the API server is not changed. If a newer operator"
            " version wrote the file, upgrade the operator. Otherwise delete the file.",
        ) from None


def write_migration(files: NodeFiles, record: MigrationRecord) -> None:
    """Replace the record atomically. Raises `OSError`."""
    files.write(MIGRATION_RECORD_PATH, _RECORD_JSON.dump_json(record, indent=1))


def retire_stacked_etcd(files: NodeFiles) -> None:
    """Move etcd's manifest to where the kubelet does not run it. The data directory stays. Raises `OSError`."""
    manifest = files.read(STACKED_ETCD_PATH)
    if manifest is not None:
        files.write(RETIRED_ETCD_PATH, manifest)
        files.remove(STACKED_ETCD_PATH)


def check_not_abandoned(files: NodeFiles, servers: Collection[str]) -> None:
    """Raise `RefusedError` if the servers belong to an etcd that is permanently fenced or was retired.

    A readiness check would not reveal a fence, because an API server becomes ready without writing.
    """
    record = read_migration(files)
    if record is not None and record.switched and set(servers) & set(record.servers):
        cause = "A migration has moved its data to another etcd. It is read-only and lacks all later writes."
    elif _is_retired(files, servers):
        cause = f"It was retired: its static pod manifest was moved to {RETIRED_ETCD_PATH}."
    else:
        return
    raise RefusedError(Reason.ORIGINAL_ETCD_RETIRED, f"Cannot return to the etcd at {','.join(servers)}. {cause}")


def _is_retired(files: NodeFiles, servers: Collection[str]) -> bool:
    manifest = files.read(RETIRED_ETCD_PATH)
    if manifest is None or files.read(STACKED_ETCD_PATH) is not None:
        return False
    return any(server.encode() in manifest for server in servers)
