"""The task of the agent's `read` command, and the messages that it prints for the kubectl plugin.

A message is one line: the name of its type, a space, and its fields in JSON. Messages contain the values of keys, so
the command must run through `kubectl exec` or as a local process, and never as a container's main process.
`core.helper.protocol.PLUGIN_PROTOCOL` is the version of this format.
"""

from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final, Literal, get_args

from pydantic import ConfigDict, TypeAdapter, with_config
from pydantic.alias_generators import to_camel

from etcd_operator.core.history.write import Difference
from etcd_operator.core.history.write import Write as Write
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.keyspace.usage import UsageTask
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target, UntimedPeriod


@dataclass(frozen=True, kw_only=True, slots=True)
class ReadTask:
    """What to read.

    Attributes:
        view: Determines the messages, apart from `ProgressUpdate`:
            snapshot: `FileBlock`s, then a `Position`.
            verify: A `Position` with the number of keys, once the snapshot has been built and read.
            keys: The resolved `Selection`, a `Write` for each selected key, then a `Position`.
            differences: The same, with a `Difference` for each key, a `Write` for each kube-system, and both
                `Position`s.
            writes: The same for a base backup, then a `Write` for each later change, then a `Position`. This
                sequence repeats after each gap in the segments, from as early as the next base backup allows.
                The resolved `Selection` is last.
            activity: One `Activity`.
        query: The recovery point. For writes and activity, it is the end of the period.
        since: The start of the period, or None for an hour before its end. Writes begin earlier, at a base backup,
            but one before the period is left out if another put before the period replaces it.
        until: The second point of the differences. The default is the last one.
        skips_heartbeats: Leases and Events are left out, unless the selection has a type.
        store_command: If set, the store is read through this command. See `agent.history.remote_store`.
        known_prefixes: Key prefixes that API servers are known to use, each with a final slash.
        shares_node_disk: The temporary files are on a node's disk, whose kubelet evicts pods if it fills up.
        members: If set, the snapshot is from one of these members instead of the store, and ends with a `MemberState`.
    """

    view: Literal["snapshot", "verify", "keys", "differences", "writes", "activity"]
    query: Query = field(default_factory=Query)
    selection: Selection = field(default_factory=Selection)
    since: datetime | None = None
    until: Target = field(default_factory=Target)
    skips_heartbeats: bool = False
    store_command: tuple[str, ...] = ()
    known_prefixes: tuple[str, ...] = ()
    shares_node_disk: bool = False
    members: UsageTask | None = None


class _Message:
    __slots__ = ()
    __pydantic_config__ = ConfigDict(
        alias_generator=to_camel, serialize_by_alias=True, ser_json_bytes="base64", val_json_bytes="base64"
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class ProgressUpdate(_Message):
    """See `agent.common.progress`. It is sent every second, so silence means that the connection is lost."""

    phase: str
    done: int
    total: int


@dataclass(frozen=True, kw_only=True, slots=True)
class FileBlock(_Message):
    """The next bytes of a snapshot file."""

    data: bytes


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberState(_Message):
    """The member that sent a snapshot, just before it did."""

    name: str
    revision: int
    has_leader: bool
    is_corrupt: bool


with_config(_Message.__pydantic_config__)(Write)
with_config(_Message.__pydantic_config__)(Difference)


@dataclass(frozen=True, kw_only=True, slots=True)
class Position(_Message):
    """The point in a timeline that the preceding messages have reached.

    Attributes:
        cluster: "NAMESPACE/NAME" of the timeline's EtcdCluster.
        is_base_backup: It is the position of a base backup, and recorded writes can follow.
        period_start: With `is_base_backup`, the time before which writes only provide the earlier values.
        is_time_known: Otherwise, `time` only orders the positions.
        highest_revision: The highest revision of the cluster that the store knows of.
        note: See `Point.note`.
        base: The name of the point's base backup.
        keys: The number of keys, if a gap follows or precedes the point and it is known.
        is_current: For differences, the point has all writes from before the command.
        is_before_window: The store has no segment of the timeline up to this point, as after they have expired.
    """

    cluster: str
    timeline_id: str
    revision: int
    time: datetime
    is_base_backup: bool = False
    period_start: datetime | None = None
    is_time_known: bool = True
    highest_revision: int = 0
    note: str = ""
    base: str = ""
    keys: int | None = None
    is_current: bool = False
    is_before_window: bool = False


@dataclass(kw_only=True, slots=True)
class Counts(_Message):
    """Numbers of writes."""

    created: int = 0
    updated: int = 0
    deleted: int = 0

    @property
    def total(self) -> int:
        return self.created + self.updated + self.deleted


@dataclass(frozen=True, kw_only=True, slots=True)
class Gap(_Message):
    """A period whose writes the store lacks.

    Attributes:
        new_timeline: The ID of another timeline that follows, or "".
        first_revision, last_revision: The missing revisions, unless another timeline follows.
        key_change: By how much the number of keys has grown, if that is known.
        is_outside_window: The period precedes the recovery window, so its writes are not expected in the store.
    """

    start: datetime
    end: datetime
    new_timeline: str = ""
    first_revision: int | None = None
    last_revision: int | None = None
    key_change: int | None = None
    is_outside_window: bool = False

    @classmethod
    def between(cls, earlier: Position, later: Position) -> "Gap | None":
        """Return None if no revision is missing."""
        is_outside = earlier.is_before_window or later.is_before_window
        key_change = None if earlier.keys is None or later.keys is None else later.keys - earlier.keys
        gap = cls(start=earlier.time, end=later.time, key_change=key_change, is_outside_window=is_outside)
        if later.timeline_id != earlier.timeline_id:
            return replace(gap, new_timeline=later.timeline_id)
        if later.revision > earlier.revision:
            return replace(gap, first_revision=earlier.revision + 1, last_revision=later.revision)
        return None


@dataclass(frozen=True, kw_only=True, slots=True)
class Burst(_Message):
    """Many deletions or updates in quick succession.

    Attributes:
        revision_before: The last revision before any of the objects was updated, or marked for deletion.
        time_before: The last whole second before that, or None if the recorder was catching up.
        resources, namespaces: The numbers of keys by name, largest first.
    """

    keys: int
    revision_before: int
    time_before: datetime | None
    resources: dict[str, int]
    namespaces: dict[str, int]


@dataclass(frozen=True, kw_only=True, slots=True)
class Activity(_Message):
    """The writes of a period, without their values. It is the output of `kubectl etcd history -o json`.

    Attributes:
        intervals: By their start. Each is `interval_seconds` long.
        resources, namespaces: Those with the most writes, largest first. For an application's keys, a resource is the
            start of their path.
        heartbeats: The number of writes to Leases, Events and the like, which no other field counts.
        untimed_periods: The times of their writes in `intervals` are estimates.
        note: See `Point.note`.
    """

    cluster: str
    start: datetime
    end: datetime
    interval_seconds: int
    intervals: dict[datetime, Counts]
    resources: dict[str, Counts]
    namespaces: dict[str, Counts]
    mass_deletions: list[Burst]
    update_bursts: list[Burst]
    gaps: list[Gap]
    heartbeats: int
    untimed_periods: tuple[UntimedPeriod, ...] = ()
    note: str = ""


Message = ProgressUpdate | FileBlock | MemberState | Selection | Write | Difference | Position | Activity
_ADAPTERS: Final[dict[str, TypeAdapter[Any]]] = {kind.__name__: TypeAdapter(kind) for kind in get_args(Message)}


def as_document(part: Activity | Gap) -> dict[str, Any]:
    """Return the fields as JSON values, with names in camel case."""
    return dict(TypeAdapter[Any](type(part)).dump_python(part, mode="json"))


def format_message(message: Message) -> str:
    """Return the message's line, without the line break."""
    name = type(message).__name__
    return f"{name} {_ADAPTERS[name].dump_json(message).decode()}"


def parse_message(line: bytes) -> Message | None:
    """Return None for any other output of the agent. Raises ValueError if the agent has another format."""
    name, _, fields = line.partition(b" ")
    adapter = _ADAPTERS.get(name.decode(errors="replace"))
    return adapter.validate_json(fields) if adapter else None
