"""The leases that backups and recorders leave as marks. In the simulated log, they would count as revisions."""

from collections import defaultdict
from dataclasses import dataclass, replace
from typing import Self

from etcd_operator.core.etcd.marks import MarkNames, Marks, next_mark
from model.simulator.etcd import Data


@dataclass(frozen=True)
class MarkReader:
    """The part of `HistoryReader` that concerns marks."""

    marks: dict[int, int]
    data: Data

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def head(self) -> tuple[int, int]:
        return self.data.cluster_id, self.data.revision

    async def has_alarm(self) -> bool:
        return bool(self.data.applied.alarms)

    async def read_mark(self, names: MarkNames, *_: int) -> int:
        return self.marks.get(names.lease_ids[0], 0)

    async def advance_mark(self, names: MarkNames, expected: int, now_seconds: float, **_: int) -> Marks:
        marks = Marks(expected=expected, found=await self.read_mark(names))
        if self.data.applied.alarms or marks.is_missing:
            return marks
        left = self.marks[names.lease_ids[0]] = next_mark(marks.found, now_seconds)
        return replace(marks, left=left)


class MarkLeases:
    """The newest mark of each owner, by etcd cluster ID and then by the owner's first lease ID."""

    def __init__(self) -> None:
        self.by_cluster_id: dict[int, dict[int, int]] = defaultdict(dict)

    def reader(self, data: Data) -> MarkReader:
        return MarkReader(self.by_cluster_id[data.cluster_id], data)
