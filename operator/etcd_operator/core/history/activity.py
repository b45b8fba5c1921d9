"""Counts the writes of a period, and finds bursts of them. Memory grows with the period, not with the writes."""

import heapq
import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Final, Literal, NamedTuple

from etcd_operator.core.history.keys import KeyFilter, is_heartbeat
from etcd_operator.core.history.protocol import Activity, Burst, Counts, Gap
from etcd_operator.core.keyspace.layout import DEFAULT_KEY_PREFIX, Location, leading_segments, printable
from etcd_operator.core.store.segments import to_milliseconds
from etcd_operator.core.store.windows import UntimedPeriod

MAX_INTERVALS: Final = 24
MAX_LISTED: Final = 10
MAX_BURSTS: Final = 3
MIN_BURST_KEYS: Final = 5
#: Deletions with a longer pause between them are unrelated. kubectl and controllers send several requests per second.
_MAX_PAUSE_SECONDS: Final = 5
_INTERVAL_SECONDS: Final = (1, 5, 15, 30, 60, 120, 300, 600, 1800, 3600, 3 * 3600, 6 * 3600, 12 * 3600)
_DAY_SECONDS: Final = 24 * 3600
#: A key that was updated this recently does not start or extend a burst, because controllers update some constantly.
_QUIET_SECONDS: Final = 20
#: A longer run of updates is a namespace's ordinary activity.
_MAX_BURST_SECONDS: Final = 120
#: Mostly controllers update these.
_GENERATED_RESOURCES: Final = frozenset({"endpoints", "endpointslices", "nodes", "pods", "replicasets"})


class CountedWrite(NamedTuple):
    """A recorded write without its value. See `core.history.protocol.Write`.

    Attributes:
        is_terminating: It is an update of an object that has a `deletionTimestamp`.
    """

    key: bytes
    location: Location | None
    action: Literal["created", "updated", "deleted"]
    is_terminating: bool
    revision: int
    arrived_ms: int
    is_time_exact: bool


class _Start(NamedTuple):
    """The write with which a deletion began. `second` is the last whole second before it, in Unix time."""

    revision: int
    second: int
    is_time_exact: bool


@dataclass(slots=True)
class _Keys:
    """The keys whose deletion began in one second, or those of a burst."""

    start: _Start
    resources: Counter[str] = field(default_factory=Counter)
    namespaces: Counter[str] = field(default_factory=Counter)


@dataclass(slots=True)
class _Updates:
    """A run of updates in one namespace. `quiet_count` is the number of its keys that had no recent update before."""

    start: _Start
    last_second: int
    quiet_count: int = 0
    resources_by_key: dict[bytes, str] = field(default_factory=dict)


class _BurstFinder:
    """Finds many objects of a namespace that were updated together, as by `kubectl apply`."""

    def __init__(self) -> None:
        self._updated_at: dict[bytes, int] = {}
        self._runs: dict[str, _Updates] = {}
        self._bursts: list[Burst] = []

    def add(self, write: CountedWrite, now: _Start, *, is_counted: bool) -> None:
        """Take an update. One from before the period shows which keys are updated constantly."""
        key, (resource, namespace) = write.key, _group_names(write)
        is_quiet = now.second - self._updated_at.get(key, 0) > _QUIET_SECONDS
        self._updated_at[key] = now.second
        if not is_counted or resource in _GENERATED_RESOURCES:
            return
        if namespace in self._runs and now.second - self._runs[namespace].last_second > _MAX_PAUSE_SECONDS:
            self._end_run(namespace)
        if is_quiet:
            run = self._runs.setdefault(namespace, _Updates(now, now.second))
            run.last_second = now.second
            run.quiet_count += 1
        if namespace in self._runs:
            self._runs[namespace].resources_by_key[key] = resource

    def _end_run(self, namespace: str) -> None:
        run = self._runs.pop(namespace)
        if run.quiet_count >= MIN_BURST_KEYS and run.last_second - run.start.second <= _MAX_BURST_SECONDS:
            resources = Counter(run.resources_by_key.values())
            burst = _join([_Keys(run.start, resources, Counter({namespace: resources.total()}))])
            self._bursts = _largest([burst, *self._bursts])

    def finish(self) -> list[Burst]:
        for namespace in list(self._runs):
            self._end_run(namespace)
        return self._bursts


def _largest(bursts: Iterable[Burst]) -> list[Burst]:
    largest = heapq.nlargest(MAX_BURSTS, bursts, key=lambda burst: burst.keys)
    return sorted(largest, key=lambda burst: burst.revision_before)


class ActivityCounter:
    """Takes all recorded writes in their order, and counts the selected ones from `start` to `end`."""

    def __init__(self, keys: KeyFilter, start: datetime, end: datetime) -> None:
        self._keys = keys
        self.start = start
        self._end = end
        self._start_ms = to_milliseconds(start)
        self._end_ms = to_milliseconds(end)
        self._step_seconds = _choose_interval_seconds((end - start).total_seconds())
        self._intervals: defaultdict[int, Counts] = defaultdict(Counts)
        self._resources: defaultdict[str, Counts] = defaultdict(Counts)
        self._namespaces: defaultdict[str, Counts] = defaultdict(Counts)
        self._heartbeats = 0
        self._updates = _BurstFinder()
        #: By whether their times are exact, because an estimate must not join a deletion to a recorded one.
        self._deletions: dict[bool, dict[int, _Keys]] = {True: {}, False: {}}
        #: The objects that have a `deletionTimestamp`. If one was restored with it, Kubernetes would delete it again.
        self._terminating: dict[bytes, _Start] = {}

    def forget_terminating(self) -> None:
        """Call this after a gap or a restore, in which a deletion can have ended or been undone."""
        self._terminating.clear()

    def add_all(self, writes: Iterable[CountedWrite]) -> None:
        for write in writes:
            self._add(write)

    def _add(self, write: CountedWrite) -> None:
        is_counted = write.arrived_ms >= self._start_ms and self._keys.selects(write.key)
        if is_heartbeat(write.key, write.location) and not (is_counted and self._keys.selection.resources):
            self._heartbeats += is_counted
            return
        now = _Start(write.revision, (write.arrived_ms - 1) // 1000, write.is_time_exact)
        if is_counted:
            self._count(write, now)
        if write.action == "updated" and write.is_time_exact and not write.is_terminating:
            self._updates.add(write, now, is_counted=is_counted)
        if write.location and write.is_terminating:
            self._terminating.setdefault(write.key, now)
        else:
            self._terminating.pop(write.key, None)

    def _count(self, write: CountedWrite, now: _Start) -> None:
        resource, namespace = _group_names(write)
        # Clock skew between recorders must not put a write outside the chart.
        interval = min(write.arrived_ms, self._end_ms) // 1000 // self._step_seconds
        for counts in (self._intervals[interval], self._resources[resource], self._namespaces[namespace]):
            if write.action == "deleted":
                counts.deleted += 1
            elif write.action == "created":
                counts.created += 1
            else:
                counts.updated += 1
        if write.action == "deleted":
            start = self._find_start(write, now)
            deletions = self._deletions[start.is_time_exact].setdefault(start.second, _Keys(start))
            deletions.start = min(deletions.start, start)
            deletions.resources[resource] += 1
            deletions.namespaces[namespace] += 1

    def _find_start(self, deletion: CountedWrite, now: _Start) -> _Start:
        """A deletion began when the object, its Namespace or its CRD was marked for deletion."""
        keys = (deletion.key, *(deletion.location.containers if deletion.location else ()))
        return min(self._terminating.get(key, now) for key in keys)

    def summarize(self, cluster: str, gaps: Sequence[Gap], untimed: Sequence[UntimedPeriod] = ()) -> Activity:
        step = self._step_seconds
        indexes = range(int(self.start.timestamp()) // step, int(self._end.timestamp()) // step + 1)
        seconds = int((self._end - self.start).total_seconds())
        deletions = (item for part in self._deletions.values() for item in _find_mass_deletions(part, seconds))
        return Activity(
            cluster=cluster,
            start=self.start,
            end=self._end,
            interval_seconds=step,
            intervals={datetime.fromtimestamp(index * step, UTC): self._intervals[index] for index in indexes},
            resources=_busiest(self._resources),
            namespaces=_busiest(self._namespaces),
            mass_deletions=[_without_time_in(deletion, (*gaps, *untimed)) for deletion in _largest(deletions)],
            update_bursts=[_without_time_in(burst, (*gaps, *untimed)) for burst in self._updates.finish()],
            gaps=list(gaps),
            heartbeats=self._heartbeats,
            untimed_periods=tuple(untimed),
        )


def _choose_interval_seconds(period_seconds: float) -> int:
    least = period_seconds / MAX_INTERVALS
    whole_days = math.ceil(least / _DAY_SECONDS) * _DAY_SECONDS
    return next((seconds for seconds in _INTERVAL_SECONDS if seconds >= least), whole_days)


def _group_names(write: CountedWrite) -> tuple[str, str]:
    """Return the resource and the namespace, which can be "". A namespace names an unusual API server prefix."""
    if write.location is None:
        return printable(leading_segments(write.key, 2)) or "other keys", ""
    prefix, resource, namespace, *_ = write.location
    if namespace and prefix != DEFAULT_KEY_PREFIX:
        return resource, f"{namespace} under {printable(prefix)}"
    return resource, namespace


def _busiest(groups: Mapping[str, Counts]) -> dict[str, Counts]:
    named = (group for group in groups.items() if group[0])
    return dict(heapq.nlargest(MAX_LISTED, named, key=lambda group: group[1].total))


def _find_mass_deletions(deletions: Mapping[int, _Keys], period_seconds: int) -> list[Burst]:
    """Return the runs of seconds with more deletions than usual."""
    threshold = 2 * _median_per_second(deletions, period_seconds)
    runs: list[list[int]] = []
    for second in sorted(second for second, item in deletions.items() if item.resources.total() > threshold):
        if runs and second - runs[-1][-1] <= _MAX_PAUSE_SECONDS:
            runs[-1].append(second)
        else:
            runs.append([second])
    # A run can begin at the very end of a second, which then has too few deletions to stand out.
    joined = (
        _join([deletions[second] for second in range(run[0] - 1, run[-1] + 1) if second in deletions]) for run in runs
    )
    return [deletion for deletion in joined if deletion.keys >= MIN_BURST_KEYS]


def _without_time_in(deletion: Burst, periods: Iterable[Gap | UntimedPeriod]) -> Burst:
    """The last whole second before a recorded write can be one that cannot be restored."""
    time = deletion.time_before
    is_unusable = time is not None and any(period.start < time < period.end for period in periods)
    return replace(deletion, time_before=None) if is_unusable else deletion


def _median_per_second(deletions: Mapping[int, _Keys], period_seconds: int) -> int:
    counts = sorted((item.resources.total() for item in deletions.values()), reverse=True)
    middle = period_seconds // 2 + 1
    return counts[middle] if middle < len(counts) else 0


def _join(seconds: Sequence[_Keys]) -> Burst:
    start = min(item.start for item in seconds)
    resources: Counter[str] = Counter()
    namespaces: Counter[str] = Counter()
    for item in seconds:
        resources.update(item.resources)
        namespaces.update(item.namespaces)
    del namespaces[""]
    return Burst(
        keys=resources.total(),
        revision_before=start.revision - 1,
        time_before=datetime.fromtimestamp(start.second, UTC) if start.is_time_exact else None,
        resources=dict(resources.most_common(MAX_LISTED)),
        namespaces=dict(namespaces.most_common(MAX_LISTED)),
    )
