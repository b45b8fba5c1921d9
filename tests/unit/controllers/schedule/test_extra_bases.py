"""How many snapshots a schedule with continuous backup takes and keeps, over weeks of writes."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.controllers.schedule.plan.recorder import (
    MAX_REPLAY_REVISIONS,
    find_extra_base,
    find_recording_problem,
)
from etcd_operator.controllers.schedule.plan.rules import expire_backup, obsolete_backups, validated_timetable
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.controllers.schedule.state.recording import recovery_windows
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.kube.names import PRUNE_SEGMENTS
from etcd_operator.core.steps import MergePatch
from etcd_operator.core.store.continuous import RecorderReport
from etcd_operator.core.store.key_ages import KeyAges
from etcd_operator.core.store.segments import Recording, Span, to_milliseconds
from support.schedules import NOW, backup_series, make_backup
from unit.controllers.schedule.world import patched, recorded, recording_until, with_backup, with_recorder

START, DAY = NOW.replace(hour=0, minute=0), timedelta(days=1)


@dataclass
class Timelapse:
    """Applies the rules for extra bases and retention to a new cluster with a steady rate of writes."""

    writes_per_second: int
    retention: dict[str, Any]
    period: timedelta = DAY
    #: How often the recorder misses revisions.
    gap_every: timedelta | None = None
    backups: list[BackupRecord] = field(default_factory=list)
    taken: int = 0
    most_kept: int = 0

    def run(self, duration: timedelta, step: timedelta = timedelta(minutes=30)) -> Observation:
        schedule = "@daily" if self.period == DAY else "@weekly"
        self._template = recorded(0, schedule=schedule, retention=self.retention)
        timetable = validated_timetable(self._template.schedule)
        for now in (START + number * step for number in range(duration // step + 1)):
            is_scheduled = now > START and not (now - START) % self.period
            if is_scheduled or find_extra_base(self._observe(now)):
                self._take(now, is_extra=not is_scheduled)
                # The previous base stays until the next segment.
                obsolete = obsolete_backups(self._observe(now + timedelta(seconds=10)), timetable)
                self.backups = [backup for backup in self.backups if backup not in obsolete]
                self.most_kept = max(self.most_kept, len(self.backups))
        return self._observe(START + duration + timedelta(seconds=5))

    def _revision(self, time: datetime) -> int:
        return 1 + self.writes_per_second * int((time - START).total_seconds())

    def _take(self, now: datetime, *, is_extra: bool) -> None:
        store, revision = store_identity(self._template.schedule.spec.store), self._revision(now)
        backup = make_backup(now, revision=revision, is_extra=is_extra, store=store, etcd_version="3.6.0")
        contents = replace(backup.contents, key_ages=KeyAges.of([1]))
        self.backups.append(replace(backup, contents=contents))
        self.taken += 1

    def _span(self, since: datetime, until: datetime) -> Span:
        return Span(
            timeline="ns.e1",
            first_revision=self._revision(since) + 1,
            last_revision=self._revision(until),
            since_ms=to_milliseconds(since),
            until_ms=to_milliseconds(until),
        )

    def _observe(self, now: datetime) -> Observation:
        spans = [self._span(START, now)]
        if gap := self.gap_every:
            starts = sorted({now - (now - START) % gap, *(backup.created_at for backup in self.backups)})
            spans = [self._span(start, min(now, start + gap - (start - START) % gap - gap / 10)) for start in starts]
            spans[-1] = self._span(starts[-1], now)
        recording = Recording().with_spans(spans)
        report = RecorderReport(recording=recording, idle=self._span(now, now))
        observed = replace(self._template, at=now, backups=tuple(self.backups))
        return with_recorder(observed, report=report, recording=recording)


@pytest.mark.merge
@pytest.mark.parametrize(
    ("writes_per_second", "retention", "period", "most_kept", "covered"),
    [
        (100, {"keepLast": 7}, DAY, 8, 6 * DAY),
        (1000, {"keepLast": 7}, DAY, 8, 6 * DAY),
        (100, {"maxAge": "168h"}, DAY, 10, 7 * DAY),
        (1000, {"maxAge": "168h"}, DAY, 10, 7 * DAY),
        (100, {"keepLast": 2}, 7 * DAY, 3, 7 * DAY),
    ],
)
def test_extra_bases_add_little_to_the_retained_snapshots(
    writes_per_second: int, retention: dict[str, Any], period: timedelta, most_kept: int, covered: timedelta
) -> None:
    timelapse = Timelapse(writes_per_second, retention, period)
    observed = timelapse.run(15 * DAY if period > DAY else 10 * DAY)
    assert timelapse.most_kept <= most_kept
    (window,) = recovery_windows(observed)
    assert (window.end, observed.at - window.start >= covered) == (None, True)


def test_nightly_schedule_needs_extra_bases_only_while_the_cluster_is_new() -> None:
    timelapse = Timelapse(10, {"keepLast": 7})
    timelapse.run(9 * DAY)
    assert timelapse.taken <= 9 + 4


def test_bases_for_many_revisions_do_not_delay_the_base_after_a_gap() -> None:
    series = backup_series(12, every=timedelta(minutes=30), last=NOW - timedelta(minutes=2), is_extra=True)
    backups = [replace(backup, revision=MAX_REPLAY_REVISIONS * number) for number, backup in enumerate(series, 1)]
    observed = recording_until(backups[-1].revision + 10, *backups)
    assert find_extra_base(with_recorder(observed, recording=Recording()))


@pytest.mark.merge
@pytest.mark.parametrize(("retention", "most_kept"), [({"keepLast": 2}, 11), ({"maxAge": "24h"}, 36)], ids=str)
def test_recorder_that_keeps_losing_its_place_does_not_fill_the_store(
    retention: dict[str, Any], most_kept: int
) -> None:
    timelapse = Timelapse(100, retention, gap_every=timedelta(minutes=4))
    timelapse.run(1.2 * DAY, step=timedelta(minutes=4))
    assert timelapse.most_kept <= most_kept
    assert timelapse.taken <= 70


def test_delay_after_repeated_gaps_is_reported() -> None:
    timelapse = Timelapse(100, {"keepLast": 7}, gap_every=timedelta(minutes=1))
    problem = find_recording_problem(timelapse.run(timedelta(minutes=20), step=timedelta(minutes=1)))
    assert problem is not None
    assert (problem.transient, "The next base backup starts at" in problem.message) == (False, True)
    assert "`kubectl etcd backup " in problem.message


def test_gaps_of_one_maintenance_each_get_a_base_at_once() -> None:
    timelapse = Timelapse(100, {"keepLast": 7}, gap_every=timedelta(minutes=2))
    timelapse.run(timedelta(minutes=13), step=timedelta(minutes=1))
    assert timelapse.taken >= 7


def with_extra_base() -> Observation:
    return with_backup(recorded(3, retention={"keepLast": 5}), 1, is_extra=True)


def obsolete(observed: Observation) -> list[BackupRecord]:
    return obsolete_backups(observed, validated_timetable(observed.schedule))


@pytest.mark.parametrize(
    "changes", [{"good": False}, {"recipients": ("previous",)}, {"revision": 50}, {"confirmed": False}], ids=str
)
def test_extra_base_stays_unless_an_earlier_one_replaces_it(changes: dict[str, Any]) -> None:
    assert obsolete(with_extra_base()) == [with_extra_base().backups[1]]
    assert obsolete(with_backup(with_extra_base(), 0, **changes)) == []


def test_extra_base_stays_without_retention_a_current_report_or_a_later_backup() -> None:
    assert obsolete(patched(with_extra_base(), spec={"retention": None})) == []
    assert obsolete(with_recorder(with_extra_base(), report=None)) == []
    assert obsolete(with_backup(with_extra_base(), 2, confirmed=False)) == []


def test_extra_base_that_no_window_needs_releases_no_segments() -> None:
    observed = with_backup(recorded(4, retention={"keepLast": 5}), 2, is_extra=True)
    more_keys = KeyAges.of([1, 1], sampled=False)  # The largest backup is a reference.
    observed = with_backup(observed, 0, contents=replace(observed.backups[0].contents, key_ages=more_keys))
    (record,) = obsolete(observed)
    patches = [step for step in expire_backup(observed, record, [record]) if isinstance(step, MergePatch)]
    assert [step.name for step in patches] == [record.name]
    assert PRUNE_SEGMENTS not in str(patches[0].body)


@pytest.mark.parametrize(("base_revision", "is_needed"), [(150, True), (205, False)])
def test_base_is_taken_after_the_clock_of_the_recorder_went_back(base_revision: int, is_needed: bool) -> None:
    observed = recording_until(210, make_backup(NOW - timedelta(minutes=10), revision=base_revision))
    (span,) = observed.recorder.recording.spans
    ahead = replace(span, last_revision=200, until_ms=to_milliseconds(NOW + DAY))
    corrected = replace(span, first_revision=201, since_ms=to_milliseconds(NOW - timedelta(minutes=20)))
    recording = Recording().with_spans([ahead, corrected])
    observed = replace(observed, recorder=replace(observed.recorder, recording=recording))
    assert bool(find_extra_base(observed)) == is_needed
    assert [window.end for window in recovery_windows(observed)] == ([] if is_needed else [None])


@pytest.mark.parametrize(("seconds", "is_reported"), [(-7200, True), (-30, False), (30, False), (7200, True)])
def test_recorder_whose_clock_differs_from_the_operator_is_reported(seconds: int, is_reported: bool) -> None:
    observed = recording_until(210, make_backup(NOW - timedelta(hours=3), revision=150))
    problem = find_recording_problem(replace(observed, at=NOW - timedelta(seconds=seconds)))
    assert (problem is not None and f"differs from the operator's by {seconds:+} s" in problem.message) == is_reported
