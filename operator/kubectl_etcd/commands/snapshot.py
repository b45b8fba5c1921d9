"""`kubectl etcd snapshot`."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator
from contextlib import aclosing
from pathlib import Path
from typing import BinaryIO

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.units import Quantity
from etcd_operator.clients.etcd.snapshot import Block, snapshot
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.cluster.members import connect, member_reports
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import private_file
from kubectl_etcd.model.members import corrupt_member_ids, newest_member

_NO_QUORUM_HINT = (
    "A member that restarted without a quorum cannot send a snapshot. Use kubectl etcd status to see how to continue."
)


def save_snapshot(kubectl: Kubectl, name: str, path: Path, *, member: str | None, overwrite: bool) -> None:
    with private_file(path, overwrite=overwrite) as file:
        cluster = objects.get(kubectl, EtcdCluster, name)
        try:
            reports = member_reports(kubectl, cluster, member)
        except CommandError as error:
            raise CommandError(sentences(str(error), _NO_QUORUM_HINT if cluster.status.quorum_lost else "")) from None
        source = newest_member(reports)
        if not reports[source].leader_id:
            terminal.note(f"Warning: Member {source} has no leader. The snapshot may lack the latest writes.")
        if corrupt_member_ids(reports):
            terminal.note("Warning: The cluster has a CORRUPT alarm. The snapshot may contain incorrect data.")
        if any(map(is_fence, reports[source].alarms)):
            terminal.note(
                "Warning: A migration has raised a CORRUPT alarm to block writes, and the snapshot includes it. "
                "If you restore the file with etcdutl, run etcdctl alarm disarm on the restored cluster."
            )
        with connect(kubectl, source, objects.client_identity(kubectl, cluster)) as endpoint:
            asyncio.run(download(snapshot(endpoint), file, stall_seconds=kubectl.timeout))
        size = Quantity.from_bytes(file.tell())
    print(f"Saved {path} ({size}) from member {source} at revision {reports[source].revision}. The checksum is valid.")


async def download(blocks: AsyncGenerator[Block, None], file: BinaryIO, *, stall_seconds: float) -> None:
    """Write a snapshot, and verify the SHA-256 digest that etcd appends to it. Raises `CommandError`."""
    digest = hashlib.sha256()
    trailer = b""
    with terminal.progress_bar() as update:
        async with aclosing(blocks):
            while block := await _next_block(blocks, stall_seconds):
                data, remaining_bytes = block
                file.write(data)
                unhashed = trailer + data
                digest.update(unhashed[: -digest.digest_size])
                trailer = unhashed[-digest.digest_size :]
                update(file.tell(), file.tell() + remaining_bytes)
    if digest.digest() != trailer:
        raise CommandError("The snapshot does not match its checksum and was discarded. Run the command again.")


async def _next_block(blocks: AsyncGenerator[Block, None], stall_seconds: float) -> Block | None:
    try:
        async with asyncio.timeout(stall_seconds):
            return await anext(blocks, None)
    except TimeoutError:
        raise CommandError(
            f"The download stalled for {stall_seconds:g}s. Try another --member, or increase --request-timeout."
        ) from None
