"""Counting the writes of a period, and finding mass deletions."""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.core.history.activity import MAX_INTERVALS, ActivityCounter, CountedWrite
from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.history.protocol import Activity, Counts
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.store.segments import to_milliseconds
from kubectl_etcd import terminal
from kubectl_etcd.model.past.activity_view import activity_view
from support.past import stored_object

START = datetime(2030, 1, 1, tzinfo=UTC)
OBJECT = stored_object("Pod")
TERMINATING = stored_object("Pod", metadata={"deletionTimestamp": "2030-01-01T00:00:00Z"})

#: The seconds since `START`, the path below /registry, and the value. A put is an update.
Event = tuple[float, str, bytes | None]


def summarize(events: Iterable[Event], selection: Selection | None = None, seconds: int = 600) -> Activity:
    """The events get the revisions from 1 on, in the order of their times."""
    keys = KeyFilter(selection or Selection(), ["/registry/"])
    counter = ActivityCounter(keys, START, START + timedelta(seconds=seconds))
    for revision, (offset, path, value) in enumerate(sorted(events, key=lambda event: event[0]), 1):
        key, time = f"/registry/{path}".encode(), START + timedelta(seconds=offset)
        action: Any = "deleted" if value is None else "updated"
        write = CountedWrite(key, keys.locate(key), action, value == TERMINATING, revision, to_milliseconds(time), True)
        counter.add_all([write])
    return counter.summarize("ns/a", [])


def deletions(second: float, count: int, namespace: str = "shop") -> list[Event]:
    return [(second + number / 10, f"pods/{namespace}/{number}", None) for number in range(count)]


def test_heartbeats_are_counted_apart_unless_they_are_selected() -> None:
    events: list[Event] = [(1, "leases/kube-system/a", OBJECT), (2, "events/shop/a", None), (3, "pods/shop/a", OBJECT)]
    activity = summarize(events)
    assert (activity.heartbeats, activity.resources) == (2, {"pods": Counts(updated=1)})
    assert list(summarize(events, Selection(resources=("leases",))).resources) == ["leases"]


@pytest.mark.parametrize("selection", [Selection(), Selection(resources=("pods",))])
def test_deletion_of_a_namespace_begins_when_it_is_marked(selection: Selection) -> None:
    events: list[Event] = [(1, "pods/shop/0", OBJECT), (100.5, "namespaces/shop", TERMINATING), *deletions(160, 20)]
    (deletion,) = summarize(events, selection).mass_deletions
    assert (deletion.revision_before, deletion.time_before) == (1, START + timedelta(seconds=100))
    assert (deletion.resources, deletion.namespaces) == ({"pods": 20}, {"shop": 20})


def test_graceful_deletion_of_pods_begins_when_the_first_is_marked() -> None:
    marks = [(second - 30, path, TERMINATING) for second, path, _ in deletions(100.5, 20)]
    (deletion,) = summarize([*marks, *deletions(100.5, 20)]).mass_deletions
    assert (deletion.keys, deletion.revision_before) == (20, 0)


def test_mass_deletion_stands_out_from_constant_churn() -> None:
    churn: list[Event] = [(second + 0.5, f"pods/ci/{second}", None) for second in range(600)]
    (deletion,) = summarize([*churn, *deletions(300.95, 50)]).mass_deletions
    assert deletion.namespaces["shop"] == 50
    assert START + timedelta(seconds=298) <= (deletion.time_before or START) <= START + timedelta(seconds=300)


def test_mass_deletion_has_the_command_that_undoes_it() -> None:
    view = terminal.render(activity_view(summarize(deletions(10, 20)), "kubectl etcd undelete a", "", START))
    assert "kubectl etcd undelete a --kube-namespace=shop --at 0" in view


def test_only_the_largest_deletions_are_listed_in_their_order() -> None:
    events = [event for index, count in enumerate((9, 4, 6, 30, 8)) for event in deletions(10 + 100 * index, count)]
    assert [deletion.keys for deletion in summarize(events).mass_deletions] == [9, 30, 8]


def test_writes_before_the_period_are_not_counted() -> None:
    activity = summarize(deletions(-100, 20))
    assert (activity.resources, activity.mass_deletions) == ({}, [])


@pytest.mark.parametrize("seconds", [0, 59, 3600, 400 * 86400])
def test_chart_has_few_intervals_and_every_write(seconds: int) -> None:
    activity = summarize([(offset, "pods/shop/a", OBJECT) for offset in (0, seconds, seconds + 5)], seconds=seconds)
    assert len(activity.intervals) <= MAX_INTERVALS + 1
    assert sum(counts.updated for counts in activity.intervals.values()) == 3


def test_burst_of_updates_stands_out_from_the_work_of_controllers() -> None:
    steady: list[Event] = [(second, f"example.com/widgets/busy/{second % 9}", OBJECT) for second in range(-60, 600)]
    pods: list[Event] = [(100 + number / 10, f"pods/shop/{number}", OBJECT) for number in range(30)]
    applied: list[Event] = [(300.5 + number / 4, f"configmaps/shop/{number}", OBJECT) for number in range(12)]
    activity = summarize([*steady, *pods, *applied])
    (burst,) = activity.update_bursts
    assert (burst.keys, burst.namespaces, burst.time_before) == (12, {"shop": 12}, START + timedelta(seconds=300))
    view = terminal.render(activity_view(activity, "", "kubectl etcd diff a", START))
    assert f"kubectl etcd diff a --kube-namespace=shop --at {burst.revision_before}" in view
