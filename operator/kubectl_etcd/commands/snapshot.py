"""`kubectl etcd snapshot`."""

import asyncio
import hashlib
import secrets
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.units import Quantity
from etcd_operator.clients.etcd.snapshot import Block, snapshot
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.revision_bump import revision_bump
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.history.protocol import FileBlock, MemberState, Position, ReadTask
from etcd_operator.core.problem import sentences
from etcd_operator.core.snapshot.bbolt import Database
from etcd_operator.core.snapshot.database import read_contents, read_settings
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.inventory import read_inventory
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.cluster.members import connect, member_reports
from kubectl_etcd.commands.reading import read_member, read_messages
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import open_database, private_file
from kubectl_etcd.model.arguments import ReadOptions
from kubectl_etcd.model.members import corrupt_member_ids, newest_member, with_only_endpoint
from kubectl_etcd.model.past.listing import describe_position
from kubectl_etcd.model.restore_commands import ManualRestore, StoredMember, describe_restore, parse_members
from kubectl_etcd.model.sources import describe_outdated_users

_COPY_BYTES = 2**20
_NO_QUORUM_HINT = (
    "A member that restarted without a quorum cannot send a snapshot. Use kubectl etcd status to see how to continue."
)


def save_from_store(kubectl: Kubectl, options: ReadOptions, path: Path) -> None:
    """Write a recovery point. The agent has verified the backup and the segments."""
    with private_file(path) as file, closing(read_messages(kubectl, options, ReadTask(view="snapshot"))) as messages:
        for message in messages:
            if isinstance(message, FileBlock):
                file.write(message.data)
        size = Quantity.from_bytes(file.tell())
    assert isinstance(message, Position)
    print(f"Saved {path} ({size}). {describe_position(message, datetime.now(UTC))}")
    if options.cluster:
        for warning in describe_outdated_users(read_inventory(kubectl), message.base):
            terminal.note(warning)
    _print_restore_command(path, message.revision, message.highest_revision, "the base backup")


def save_from_file(source: Path, path: Path, *, allow_missing_checksum: bool) -> None:
    """Write an uncompressed copy with the SHA-256 digest that etcdutl expects at the end."""
    with private_file(path) as file, open_database(source, allow_missing_checksum=allow_missing_checksum) as database:
        contents = read_contents(database)
        database.seek(0)
        digest = hashlib.sha256()
        while data := database.read(min(_COPY_BYTES, contents.size_bytes - file.tell())):
            digest.update(data)
            file.write(data)
        file.write(digest.digest())
        size = Quantity.from_bytes(file.tell())
    print(f"Saved {path} ({size}) from {source} at revision {contents.stored_revision}.")
    _print_restore_command(path, contents.stored_revision)


def _print_restore_command(
    path: Path, revision: int, highest_revision: int = 0, members_source: str = "the snapshot"
) -> None:
    """Clients must never see the revision decrease, and the old members must not accept the new ones."""
    version, members = _read_cluster(path)
    restore = ManualRestore(
        path=path,
        revision_bump=revision_bump(source=revision, highest=highest_revision, now=datetime.now(UTC)),
        token=secrets.token_hex(8),
        version=version,
        members=members,
        members_source=members_source,
    )
    print(describe_restore(restore))


def _read_cluster(path: Path) -> tuple[str, list[StoredMember]]:
    """Return the etcd version and the members. The snapshot of a corrupt member is kept even if they are unreadable."""
    with path.open("rb") as file:
        try:
            entries = next((entries for name, entries in Database(file).buckets() if name == b"members"), ())
            values, version = [entry.value for entry in entries], read_settings(file).version
            return version, parse_members(values, version)
        except InvalidSnapshotError:
            return "", []


def save_from_member(kubectl: Kubectl, name: str, path: Path, *, member: str | None) -> None:
    with private_file(path) as file:
        cluster = objects.get_cluster(kubectl, name)
        if cluster.managed:
            source, revision = _save_through_port_forward(kubectl, cluster.managed, member, file)
        else:
            source, revision = _save_through_pod(kubectl, cluster, member, file)
        size = Quantity.from_bytes(file.tell())
    print(f"Saved {path} ({size}) from member {source} at revision {revision}. The checksum is valid.")
    _print_restore_command(path, revision)


def _save_through_port_forward(
    kubectl: Kubectl, cluster: EtcdCluster, member: str | None, file: BinaryIO
) -> tuple[str, int]:
    """Return the member that was read, and its revision."""
    try:
        reports = member_reports(kubectl, cluster, member)
    except CommandError as error:
        raise CommandError(sentences(str(error), _NO_QUORUM_HINT if cluster.status.quorum_lost else "")) from None
    source = newest_member(reports)
    _warn_about_member(source, has_leader=bool(reports[source].leader_id), is_corrupt=bool(corrupt_member_ids(reports)))
    if any(map(is_fence, reports[source].alarms)):
        terminal.note(
            "Warning: A migration has raised a CORRUPT alarm to block writes, and the snapshot includes it. "
            "If you restore the file with etcdutl, run etcdctl alarm disarm on the restored cluster."
        )
    with connect(kubectl, source, objects.client_identity(kubectl, cluster)) as endpoint:
        asyncio.run(download(snapshot(endpoint), file, stall_seconds=kubectl.timeout))
    return source, reports[source].revision


def _save_through_pod(kubectl: Kubectl, cluster: ProtectedEtcd, url: str | None, file: BinaryIO) -> tuple[str, int]:
    """The members of an UnmanagedEtcd have no pods whose ports could be forwarded."""
    checksum = _Checksum()
    with closing(read_member(kubectl, with_only_endpoint(cluster, url) if url else cluster)) as messages:
        for message in messages:
            if isinstance(message, FileBlock):
                file.write(message.data)
                checksum.add(message.data)
    checksum.verify()
    assert isinstance(message, MemberState)
    _warn_about_member(message.name, has_leader=message.has_leader, is_corrupt=message.is_corrupt)
    return message.name, message.revision


def _warn_about_member(name: str, *, has_leader: bool, is_corrupt: bool) -> None:
    if not has_leader:
        terminal.note(f"Warning: Member {name} has no leader. The snapshot may lack the latest writes.")
    if is_corrupt:
        terminal.note("Warning: The cluster has a CORRUPT alarm. The snapshot may contain incorrect data.")


class _Checksum:
    """Verifies the SHA-256 digest that etcd appends to a snapshot."""

    def __init__(self) -> None:
        self._digest = hashlib.sha256()
        self._trailer = b""

    def add(self, data: bytes) -> None:
        unhashed = self._trailer + data
        self._digest.update(unhashed[: -self._digest.digest_size])
        self._trailer = unhashed[-self._digest.digest_size :]

    def verify(self) -> None:
        if self._digest.digest() != self._trailer:
            raise CommandError("The snapshot does not match its checksum and was discarded. Run the command again.")


async def download(blocks: AsyncGenerator[Block, None], file: BinaryIO, *, stall_seconds: float) -> None:
    """Write a snapshot, and verify its checksum. Raises `CommandError`."""
    checksum = _Checksum()
    with terminal.progress_bar() as update:
        async with aclosing(blocks):
            while block := await _next_block(blocks, stall_seconds):
                data, remaining_bytes = block
                file.write(data)
                checksum.add(data)
                update(file.tell(), file.tell() + remaining_bytes)
    checksum.verify()


async def _next_block(blocks: AsyncGenerator[Block, None], stall_seconds: float) -> Block | None:
    try:
        async with asyncio.timeout(stall_seconds):
            return await anext(blocks, None)
    except TimeoutError:
        raise CommandError(
            f"The download stalled for {stall_seconds:g}s. Try another --member, or increase --request-timeout."
        ) from None
