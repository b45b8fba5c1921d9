"""Starts a snapshot on one member and collects its metadata."""

import asyncio
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Any

from etcd_operator.agent.backup.member_choice import choose, is_another, is_corrupt, why_none
from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.probe import ask
from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.backup.metadata import KeysHash
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Endpoint

#: After this time, the snapshot is taken without quorum, because it may be the last chance to save the data.
PATIENCE = 20.0
PACE = 1.0
#: The snapshot fails if etcd sends no data for this long.
SILENCE = 60.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Source:
    """An open snapshot stream. `first` is the first chunk, `chunks` yields the rest, and `total` is the size in bytes.

    See `BackupManifest` for the other fields.
    """

    member: str
    members: tuple[str, ...]
    etcd_version: str
    revision: int
    latest_revision: int
    compacted_revision: int
    keys: int
    confirmed: bool
    hash: KeysHash | None
    first: bytes
    total: int
    pieces: AsyncGenerator[tuple[bytes, int], None]
    corrupt: bool = False

    def facts(self) -> dict[str, Any]:
        """Return the fields to copy into the manifest."""
        return {name: getattr(self, name) for name in _FACTS}


_FACTS = (
    "member",
    "members",
    "etcd_version",
    "revision",
    "latest_revision",
    "compacted_revision",
    "keys",
    "confirmed",
    "corrupt",
    "hash",
)


async def find_source(
    client: EtcdClient, members: Mapping[str, Endpoint], *, cluster_id: str, with_hash: bool
) -> Source:
    """Start a snapshot on the best member. Raises `FailedError`."""
    answers = await _answers(client, members, cluster_id)
    name = choose(answers, cluster_id=cluster_id)
    if name is None:
        reasons, replaced = why_none(answers, cluster_id=cluster_id), is_another(answers, cluster_id=cluster_id)
        raise FailedError(f"no member can be asked for a snapshot: {reasons}", final=replaced)
    try:
        return await _begin(client, name, members[name], answers, with_hash=with_hash)
    except EtcdError as error:
        raise FailedError(f"{name}: {error}") from error


async def _answers(client: EtcdClient, members: Mapping[str, Endpoint], cluster_id: str) -> dict[str, Answer]:
    """Probe the members until the best one serves linearizable reads or time runs out. Return the last responses."""
    deadline = asyncio.get_running_loop().time() + PATIENCE
    while True:
        answers = await ask(client, members)
        name = choose(answers, cluster_id=cluster_id)
        if (name and answers[name].linearizable) or asyncio.get_running_loop().time() > deadline:
            return answers
        await asyncio.sleep(PACE)


async def _begin(
    client: EtcdClient, name: str, endpoint: Endpoint, answers: Mapping[str, Answer], *, with_hash: bool
) -> Source:
    """Start a snapshot. Retry if a concurrent compaction invalidated the hash."""
    answer = answers[name]
    while True:
        # After a linearizable read, the member has applied every previously acknowledged write.
        keys, revision = await client.count(endpoint, serializable=not answer.linearizable)
        compacted = await compacted_revision(client, endpoint, revision)
        keys_hash = await _hash(client, endpoint, revision, compacted) if with_hash else None
        chunks = snapshot(endpoint)
        try:
            async with asyncio.timeout(SILENCE):  # etcd first writes to its disk, which can hang.
                first, remaining = await anext(chunks)
            report = await client.status(endpoint)
            if keys_hash is None or compacted == await compacted_revision(client, endpoint, revision):
                return Source(
                    member=name,
                    members=_names(answers),
                    etcd_version=report.version,
                    revision=revision,
                    latest_revision=report.revision,
                    compacted_revision=compacted,
                    keys=keys,
                    confirmed=answer.linearizable,
                    corrupt=is_corrupt(answers, name),
                    hash=keys_hash,
                    first=first,
                    total=len(first) + remaining,
                    pieces=chunks,
                )
        except StopAsyncIteration:
            raise EtcdError("other", "etcd sent an empty snapshot") from None
        except TimeoutError:
            raise EtcdError("timeout", f"etcd sent nothing for {SILENCE:.0f} s") from None
        except BaseException:
            await chunks.aclose()
            raise
        await chunks.aclose()


async def _hash(client: EtcdClient, endpoint: Endpoint, revision: int, compacted: int) -> KeysHash | None:
    """Return the hash of all keys at the revision, or None if etcd was compacted up to it.

    For such a revision, etcd returns a cached hash that starts at the previous compaction. A restored etcd cannot
    reproduce it (HashByRev in server/storage/mvcc/hash.go).
    """
    if compacted >= revision:
        return None
    response = await client.hash_kv(endpoint, revision, timeout=120)
    return KeysHash(value=response.hash, revision=revision, compacted=response.compact_revision)


async def compacted_revision(client: EtcdClient, endpoint: Endpoint, newest: int) -> int:
    """Return the revision of the last compaction, or 0 if there was none.

    Only expensive etcd calls report it, so this does a binary search for the oldest readable revision.
    """
    oldest, newest = 1, max(newest, 1)
    while oldest < newest:
        middle = (oldest + newest) // 2
        if await _readable(client, endpoint, middle):
            newest = middle
        else:
            oldest = middle + 1
    return newest if newest > 1 else 0


async def _readable(client: EtcdClient, endpoint: Endpoint, revision: int) -> bool:
    try:
        await client.get(endpoint, b"\0", revision=revision, serializable=True)
    except EtcdError as error:
        if error.kind != "compacted":
            raise
        return False
    return True


def _names(answers: Mapping[str, Answer]) -> tuple[str, ...]:
    """Return the names in etcd's member list, or those of the probed members if none returned a list."""
    lists = [answer.members for answer in answers.values() if answer.members]
    return tuple(sorted(member.name for member in lists[0].members if member.name)) if lists else tuple(sorted(answers))
