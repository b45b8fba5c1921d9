"""A store with the history of some ConfigMaps, and the agent's reading commands in this process."""

import contextlib
import io
import os
import random
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch

from obstore.exceptions import GenericError
from pydantic import TypeAdapter

from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.continuous.packer import Packer
from etcd_operator.agent.history import read, remote_store
from etcd_operator.agent.store.errors import translate_store_errors
from etcd_operator.agent.store.folder import Folder
from etcd_operator.core.helper.protocol import TASK_VARIABLE
from etcd_operator.core.history.protocol import Message, ProgressUpdate, ReadTask, parse_message
from etcd_operator.core.keyrestore.deletions import DeletionQuery
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.store.segments import Segment, from_milliseconds
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.timelines import KnownCluster
from etcd_operator.core.store.windows import Target
from support.histories import History, arrival_ms
from support.past import SYSTEM_NAMESPACE, stored_object
from support.stored_backups import save_backup

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
_ARCHIVED = (
    "Server returned non-2xx status code: 403 Forbidden: <Error><Code>InvalidObjectState</Code>"
    "<Message>The operation is not valid for the object's storage class</Message></Error>"
)


def time_at(revision: int) -> datetime:
    return from_milliseconds(arrival_ms(revision))


def config_map(name: str) -> bytes:
    return f"/registry/configmaps/shop/{name}".encode()


def new_history() -> History:
    """Return revision 2 of an etcd with an API server, and with so many keys that no backup is held."""
    history = History()
    history.write({SYSTEM_NAMESPACE: stored_object("Namespace")} | {b"/app/%d" % number: b"" for number in range(20)})
    return history


def change(history: History, source: random.Random, count: int) -> int:
    """Put or delete some of the ConfigMaps a to d in each of `count` revisions."""
    for _ in range(count):
        keys = list(map(config_map, source.sample("abcd", source.randint(1, 2))))
        value = stored_object("ConfigMap", data={"number": str(source.random())})
        history.write({key: None if key in history.keys and source.random() < 0.3 else value for key in keys})
    return history.revision


class ArchivingFolder(Folder):
    """Answers as S3 does for the objects in an archive class. It logs the ranges that are read."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.archived: set[str] = set()
        self.ranges: list[tuple[str, int, int]] = []

    def _check(self, name: str) -> None:
        with translate_store_errors("read", name):
            if name in self.archived:
                raise GenericError(_ARCHIVED)

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        self._check(name)
        async for chunk in super().read(name):
            yield chunk

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        self._check(name)
        self.ranges.append((name, start, end))
        return await super().read_range(name, start, end)

    async def get(self, name: str) -> bytes | None:
        self._check(name)
        return await super().get(name)


@dataclass
class Stored:
    """An etcd and its store. The methods that read raise `AgentError`."""

    folder: Path
    history: History = field(default_factory=new_history)

    def __post_init__(self) -> None:
        self.root = self.folder / "store"
        self.store = ArchivingFolder(self.root)

    async def back_up(self, name: str, *, compaction: int = 0) -> None:
        revision = self.history.revision
        age = datetime.now(UTC) - time_at(revision)
        await save_backup(
            self.store,
            name,
            database=self.history.database(compaction),
            revision=revision,
            compacted_revision=compaction,
            keys=len(self.history.keys),
            age=age,
            oldest_revisions=(2, 2, 2),
        )
        for path in self.root.glob(f"{name}.*"):
            os.utime(path, (time_at(revision).timestamp(),) * 2)

    async def record(self, first: int, last: int, history: History | None = None, schedule: str = "auto") -> Path:
        return self.root / await (history or self.history).save_segment(self.store, first, last, schedule=schedule)

    async def pack(self, files: Sequence[Path], *, keep_loose: bool = False) -> Path:
        """Store consecutive segments of the history in a pack, as the recorder does."""
        packer, contents = Packer(()), {}
        for file in files:
            segment = Segment.parse(file.name)
            assert segment is not None
            contents[segment] = file.read_bytes()
            for revision in segment.span.revisions:
                packer.add_record(self.history.record(revision))
            assert packer.add_segment(segment, len(contents[segment])) is None
            if not keep_loose:
                file.unlink()
        finished = packer.finish()
        assert finished is not None
        path = files[0].with_name(finished.pack.name)
        path.write_bytes(b"".join(finished.chunks(contents.__getitem__)))
        return path

    def archive(self, pattern: str) -> None:
        self.store.archived.update(str(path.relative_to(self.root)) for path in self.root.glob(pattern))

    async def read(
        self,
        view: Any,
        query: Query | None = None,
        since: datetime = LONG_AGO,
        prefix: str = "",
        until: int | None = None,
    ) -> list[Message]:
        """Return what the plugin would receive."""
        task = ReadTask(
            view=view,
            query=query or Query(),
            since=since,
            selection=Selection(prefix=prefix),
            until=Target(revision=until),
        )
        with (
            patch.dict(os.environ, {TASK_VARIABLE: TypeAdapter(ReadTask).dump_json(task).decode()}),
            patch.object(remote_store, "open_store", lambda _: self.store),
            contextlib.redirect_stdout(io.StringIO()) as output,
        ):
            await read.main(self.folder)
        messages = [parse_message(line) for line in output.getvalue().encode().splitlines()]
        return [message for message in messages if message and not isinstance(message, ProgressUpdate | Selection)]

    async def select_before_deletion(self, name: str) -> dict[str, Any]:
        selection = Selection(objects=(f"configmap/{name}",), namespaces=("shop",))
        deletion = DeletionQuery(selection=selection, requested_at=time_at(self.history.revision))
        cluster = KnownCluster(key="ns/a", timeline_id="e1")
        return await select_point(Query(cluster=cluster, deletion=deletion), self.store)
