"""Where a backup comes from: the member that is asked for its snapshot, and what it said of its data then."""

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

#: Seconds that a quorum is waited for; after that the snapshot is taken without one, as it may be the last.
PATIENCE = 20.0
PACE = 1.0
#: Seconds without a block from etcd until the member is given up.
SILENCE = 60.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Source:
    """A snapshot that has begun: its first bytes, all that follow, and how many there are. For the rest see
    `BackupManifest`.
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
        """Of the manifest."""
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
    """Begin a snapshot at the best member. Raises `FailedError`."""
    answers = await _answers(client, members, cluster_id)
    name = choose(answers, cluster_id=cluster_id)
    if name is None:
        why, replaced = why_none(answers, cluster_id=cluster_id), is_another(answers, cluster_id=cluster_id)
        raise FailedError(f"no member can be asked for a snapshot: {why}", final=replaced)
    try:
        return await _begin(client, name, members[name], answers, with_hash=with_hash)
    except EtcdError as error:
        raise FailedError(f"{name}: {error}") from error


async def _answers(client: EtcdClient, members: Mapping[str, Endpoint], cluster_id: str) -> dict[str, Answer]:
    """What the members say, once a quorum vouches for one that can be chosen, or in the end without."""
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
    """A snapshot whose facts belong together: begun anew where etcd was compacted in between."""
    answer = answers[name]
    while True:
        # Linearizable: once it is answered, this member has applied all that was acknowledged before.
        keys, revision = await client.count(endpoint, serializable=not answer.linearizable)
        compacted = await compacted_revision(client, endpoint, revision)
        hashed = await _hash(client, endpoint, revision, compacted) if with_hash else None
        pieces = snapshot(endpoint)
        try:
            async with asyncio.timeout(SILENCE):  # etcd writes to its disk first, which may hang
                first, remaining = await anext(pieces)
            report = await client.status(endpoint)
            if hashed is None or compacted == await compacted_revision(client, endpoint, revision):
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
                    hash=hashed,
                    first=first,
                    total=len(first) + remaining,
                    pieces=pieces,
                )
        except StopAsyncIteration:
            raise EtcdError("other", "etcd sent an empty snapshot") from None
        except TimeoutError:
            raise EtcdError("timeout", f"etcd sent nothing for {SILENCE:.0f} s") from None
        except BaseException:
            await pieces.aclose()
            raise
        await pieces.aclose()


async def _hash(client: EtcdClient, endpoint: Endpoint, revision: int, compacted: int) -> KeysHash | None:
    """The hash of all keys at that revision; `None` where etcd was compacted up to it.

    Of such a revision etcd has kept the hash that it made while it compacted, from the compaction before on, which an
    etcd that is restored cannot know (HashByRev in server/storage/mvcc/hash.go).
    """
    if compacted >= revision:
        return None
    told = await client.hash_kv(endpoint, revision, timeout=120)
    return KeysHash(value=told.hash, revision=revision, compacted=told.compact_revision)


async def compacted_revision(client: EtcdClient, endpoint: Endpoint, newest: int) -> int:
    """The revision that etcd was compacted at last; 0: never.

    No answer of etcd holds it but those that cost much, so it is searched: what is older cannot be read.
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
    """Of all members that a member list has, or of those that were asked."""
    lists = [answer.members for answer in answers.values() if answer.members]
    return tuple(sorted(member.name for member in lists[0].members if member.name)) if lists else tuple(sorted(answers))
