"""Whatever the timing of writes, confirmations and outages, a segment never misstates the revision at a time."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.agent.continuous.cutter import MAX_DELAY_MS, MAX_SEGMENT_BYTES, Cutter
from etcd_operator.agent.replay.codec import Record, read_records
from etcd_operator.clients.etcd.history import WatchedRevision
from etcd_operator.core.etcd.fingerprint import fingerprint_of
from etcd_operator.core.store.clocks import MAX_SEGMENT_MS
from etcd_operator.core.store.continuous import IDLE_SEGMENT_SECONDS
from etcd_operator.core.store.segments import Recording, Segment, find_step_back

START_MS = 1_700_000_000_000


class History:
    """An etcd at revision 1, and a cutter that receives its writes."""

    def __init__(self) -> None:
        self.now_ms = START_MS
        self.written_ms: list[int] = []
        self.segments: list[tuple[Segment, bytes]] = []
        self.cutter = Cutter(
            "ns.1", 1, interval_ms=10_000, recipients=(), emit=lambda *item: self.segments.append(item)
        )

    def write(self) -> None:
        self.written_ms.append(self.now_ms)

    def receive(self, size_bytes: int = 1) -> None:
        if (revision := self.cutter.last_revision + 1) <= len(self.written_ms) + 1:
            change = WatchedRevision(revision=revision, events=bytes(size_bytes), lease_ids=())
            self.cutter.add(Record(change=change, arrived_ms=self.now_ms, lease_ttls={}))

    def confirm(self) -> None:
        while self.cutter.last_revision <= len(self.written_ms):
            self.receive()
        self.cutter.confirm(self.now_ms)

    def revision_at(self, time_ms: int) -> int:
        return 1 + sum(written <= time_ms for written in self.written_ms)

    @property
    def recording(self) -> Recording:
        return Recording().with_files(segment.name for segment, _ in self.segments)


ACTIONS = st.sampled_from(["write", "write", "receive", "receive large", "confirm", "confirm", "flush"])
DELAYS_MS = st.sampled_from([1, 500, 1000, 4000, 6000, 20_000, 400_000])


@pytest.mark.merge
@given(st.lists(st.tuples(ACTIONS, DELAYS_MS), max_size=40))
def test_segments_are_consecutive_and_their_times_are_never_late(steps: list[tuple[str, int]]) -> None:
    history = History()
    for action, delay_ms in steps:
        history.now_ms += delay_ms
        if action == "flush":
            history.cutter.flush(history.now_ms)
        elif action == "receive large":
            history.receive(MAX_SEGMENT_BYTES)
        else:
            getattr(history, action)()
    history.cutter.flush(history.now_ms)
    assert history.recording.reach("ns.1", 1) == history.cutter.last_revision
    for segment, content in history.segments:
        span = segment.span
        arrivals = [record.arrived_ms for record in read_records(span, content)]
        for time_ms in (span.since_ms, (span.since_ms + span.until_ms) // 2, span.until_ms) if span.is_timed else ():
            revision = span.first_revision - 1 + sum(arrival <= time_ms for arrival in arrivals)
            assert history.revision_at(time_ms - MAX_DELAY_MS - 1) <= revision <= history.revision_at(time_ms)


def test_steady_writes_give_one_segment_for_each_interval_and_no_gap() -> None:
    history = History()
    history.confirm()
    for _ in range(100):
        history.now_ms += 1000
        history.write()
        history.confirm()
    assert (len(history.segments), len(history.recording.spans)) == (11, 1)


def test_idle_etcd_gives_only_rare_segments_and_no_gap_after_an_outage() -> None:
    history = History()
    for second in range(3 * IDLE_SEGMENT_SECONDS + 1):
        if not 100 < second < 200:
            history.confirm()
        history.now_ms += 1000
    assert (len(history.segments), len(history.recording.spans)) == (4, 1)


def test_first_confirmation_is_stored_at_once_after_catching_up() -> None:
    history = History()
    history.write()
    history.write()
    history.confirm()
    assert [(span.last_revision, span.until_ms) for span in history.recording.spans] == [(3, 0), (3, START_MS)]


@pytest.mark.parametrize("is_new_recorder", [False, True])
@pytest.mark.parametrize(("puts", "is_next"), [([b"recorded"], True), ([], True), ([b"other"], False)])
def test_last_revision_must_have_the_recorded_writes_unless_they_are_unknown(
    is_new_recorder: bool, puts: list[bytes], is_next: bool
) -> None:
    history = History()
    cutter = history.cutter
    change = WatchedRevision(revision=2, events=b"", lease_ids=(), fingerprint=fingerprint_of([b"recorded"], [], 5))
    cutter.add(Record(change=change, arrived_ms=START_MS, lease_ttls={}))
    cutter.flush(START_MS)
    if is_new_recorder:
        tag = history.recording.last_tag("ns.1")
        cutter = Cutter("ns.1", 2, interval_ms=10_000, recipients=(), emit=print, last_tag=tag)
    following = WatchedRevision(revision=3, events=b"", lease_ids=(), previous_fingerprint=fingerprint_of(puts, [], 5))
    assert cutter.is_next(following) is is_next


@pytest.mark.parametrize("has_write", [False, True])
def test_long_pause_is_covered_by_short_segments_only_if_it_has_no_write(has_write: bool) -> None:
    history = History()
    history.confirm()
    history.now_ms += 3_600_000
    if has_write:
        history.write()
        history.receive()
    history.cutter.cover_idle_pause(history.now_ms)
    history.confirm()
    history.cutter.flush(history.now_ms)
    assert all(segment.span.until_ms - segment.span.since_ms <= MAX_SEGMENT_MS for segment, _ in history.segments)
    assert max(span.until_ms for span in history.recording.spans) == (START_MS if has_write else history.now_ms)


@pytest.mark.parametrize("jump_ms", [-3_600_000, 3_600_000])
def test_no_segment_covers_an_adopted_jump_of_the_clock(jump_ms: int) -> None:
    history = History()
    history.confirm()
    history.cutter.forget_time(history.now_ms)
    history.now_ms += jump_ms
    for _ in range(11):
        history.cutter.cover_idle_pause(history.now_ms)
        history.confirm()
        history.now_ms += 1000
        history.write()
    spans = history.recording.spans
    assert {(span.since_ms - START_MS, span.until_ms - START_MS) for span in spans} == {
        (0, 0),
        (jump_ms, jump_ms + 10_000),
    }
    assert bool(find_step_back(spans)) == (jump_ms < 0)
