"""The names of segments, packs and markers, and their revision ranges. `agent.replay` defines the content."""

import math
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Final, Self

from etcd_operator.core.kube.timestamps import timestamp

CHECKSUM_CHARS: Final = 32
TAG_CHARS: Final = 12
#: If no revision is missing, a window continues across an interruption of this length, such as a member's restart.
MAX_INTERRUPTION_MS: Final = 30_000
#: The times of two recorders may contradict each other by this much, through delays and ordinary clock skew.
MAX_SKEW_MS: Final = 10_000
#: A recording lists this many unrecognized files.
MAX_UNRECOGNIZED_FILES: Final = 100
_FOLDER_SUFFIX: Final = ".segments"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TIMELINE: Final = r"([a-z0-9-]{1,63}\.[0-9a-f]{1,16})"
_RANGE: Final = r"(\d{19})-(\d{19})"
#: Only a segment has a dot after its timeline. A hyphen sorts first, so a listing that skips segments misses no other
#: file. Each invalid marker also has a copy with a dot, the only form that releases before 0.2.0 know.
_REVISIONS: Final = rf"{_TIMELINE}[.-]{_RANGE}"
_TIMES_AND_CHECKSUM: Final = rf"(\d{{1,13}})-(\d{{1,13}})\.([0-9a-f]{{{CHECKSUM_CHARS}}})"
_TAG: Final = rf"-([0-9a-f]{{{TAG_CHARS}}})"
_SEGMENT_NAME: Final = re.compile(
    rf"{_TIMELINE}\.{_RANGE}\.{_TIMES_AND_CHECKSUM}(?:{_TAG}|-(\d{{1,11}}))?\.zst(\.age)?", re.ASCII
)
_SIZE: Final = r"(0|[1-9]\d{0,9})"
_PACK_NAME: Final = re.compile(
    rf"{_TIMELINE}-{_RANGE}\.{_TIMES_AND_CHECKSUM}(?:{_TAG})?\.{_SIZE}-{_SIZE}-{_SIZE}\.pack", re.ASCII
)
_INVALID_NAME: Final = re.compile(rf"{_REVISIONS}\.(\d{{1,13}})\.invalid", re.ASCII)
_HISTORY_NAME: Final = re.compile(r"([a-z0-9-]{1,63})_([a-z0-9.-]{1,63})_([a-z0-9.-]{1,80})_([a-z]{1,10})\.history")
#: Any name that a release could give a file. It excludes hidden files, notes, and what operating systems leave behind.
_POSSIBLE_DATA_NAME: Final = re.compile(
    rf"{_REVISIONS}.*|([a-z0-9][a-z0-9._-]*/?)++(?<!/)(?<!\.md)(?<!\.txt|\.ini)(?<!\.html)", re.ASCII | re.DOTALL
)


def segment_folder(schedule: str) -> str:
    """Return the name of the schedule's segment folder, which is next to its backups."""
    return f"{schedule}{_FOLDER_SUFFIX}"


def schedule_of_folder(folder: str) -> str:
    """Return the schedule whose segments are in the folder, or "" for any other folder."""
    return folder.removesuffix(_FOLDER_SUFFIX) if folder.endswith(_FOLDER_SUFFIX) else ""


def timeline_of(namespace: str, timeline_id: str) -> str:
    """Name a timeline. It includes the namespace, because a copy of the volumes elsewhere has the same cluster ID."""
    return f"{namespace}.{timeline_id}"


def timeline_id_in(timeline: str) -> str:
    return timeline.rpartition(".")[2]


def namespace_of(timeline: str) -> str:
    return timeline.rpartition(".")[0]


def to_milliseconds(time: datetime) -> int:
    """Return the Unix time in milliseconds, rounded down."""
    return (time - _EPOCH) // timedelta(milliseconds=1)


def from_milliseconds(milliseconds: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=milliseconds)


@dataclass(frozen=True, kw_only=True, slots=True)
class Span:
    """Consecutive revisions of a timeline, and the period in which the recorder received them without delay.

    Attributes:
        first_revision, last_revision: Both are included. A span without revisions has `last_revision` one below
            `first_revision`. It shows that etcd was idle.
        since_ms, until_ms: Unix times in milliseconds. Both are 0 if the recorder caught up on the revisions later, so
            that their times are unknown.
        tag: Lets a new recorder check that etcd still has the same last revision, or "". See `agent.continuous.cutter`.
    """

    timeline: str
    first_revision: int
    last_revision: int
    since_ms: int = 0
    until_ms: int = 0
    tag: str = field(default="", compare=False)

    @property
    def revisions(self) -> range:
        return range(self.first_revision, self.last_revision + 1)

    @property
    def is_timed(self) -> bool:
        return self.until_ms > 0

    @property
    def is_plausible(self) -> bool:
        """Whether a file name could describe the span."""
        return self.first_revision <= self.last_revision + 1 and all(
            0 <= ms < 10**13 for ms in (self.since_ms, self.until_ms)
        )

    @property
    def invalid_marker(self) -> str:
        """The name of the file that forbids a replay of these revisions, which were written after `since_ms`."""
        return f"{self.timeline}-{_revision_range(self)}.{self.since_ms}.invalid"

    @property
    def invalid_markers(self) -> tuple[str, str]:
        """The names to write. After a rollback, 0.1.0 knows only the second, which a listing can skip."""
        return self.invalid_marker, f"{self.timeline}.{_revision_range(self)}.{self.since_ms}.invalid"


@dataclass(frozen=True, kw_only=True, slots=True)
class Segment:
    """An immutable file with whole revisions.

    Attributes:
        checksum: The start of the file's SHA-256 digest in hexadecimal.
        serial: The number that the names of 778d29a7 have in place of a tag. It serves only to find the file.
    """

    span: Span
    checksum: str
    is_encrypted: bool
    serial: str = ""

    @property
    def name(self) -> str:
        suffix = ".age" if self.is_encrypted else ""
        return f"{self.span.timeline}.{_format_span(self.span, self.checksum, self.serial)}.zst{suffix}"

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return None if the file is not a segment."""
        if (match := _SEGMENT_NAME.fullmatch(name)) is None or (span := _parse_span(match)) is None:
            return None
        return cls(span=span, checksum=match[6], is_encrypted=bool(match[9]), serial=match[8] or "")


@dataclass(frozen=True, kw_only=True, slots=True)
class Pack:
    """An immutable file with a table, an index, consecutive segments, and a copy of the table.

    Attributes:
        span: The result of joining the spans of its segments, which leave out no revision and no time.
        checksum: That of the table, which has the checksums of the other parts.
    """

    span: Span
    checksum: str
    table_bytes: int
    index_bytes: int
    segments_bytes: int

    @property
    def name(self) -> str:
        sizes = f"{self.table_bytes}-{self.index_bytes}-{self.segments_bytes}"
        return f"{self.span.timeline}-{_format_span(self.span, self.checksum)}.{sizes}.pack"

    @property
    def head_bytes(self) -> int:
        """The size of the table and the index, with which the file starts."""
        return self.table_bytes + self.index_bytes

    @property
    def table_copy_offset(self) -> int:
        return self.head_bytes + self.segments_bytes

    @property
    def size_bytes(self) -> int:
        return self.table_copy_offset + self.table_bytes

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return None if the file is not a pack."""
        if (match := _PACK_NAME.fullmatch(name)) is None or (span := _parse_span(match)) is None:
            return None
        table, index, segments = map(int, match.group(8, 9, 10))
        return cls(span=span, checksum=match[6], table_bytes=table, index_bytes=index, segments_bytes=segments)


@dataclass(frozen=True, kw_only=True, slots=True, order=True)
class HistoryMarker:
    """An empty file whose name is a restore history entry. It records the entry before the next backup does."""

    namespace: str
    cluster: str
    entry: str

    @property
    def cluster_key(self) -> str:
        return f"{self.namespace}/{self.cluster}"

    @property
    def name(self) -> str:
        return f"{self.namespace}_{self.cluster}_{self.entry.replace('/', '_')}.history"

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return None if the file is not such a marker."""
        match = _HISTORY_NAME.fullmatch(name)
        return cls(namespace=match[1], cluster=match[2], entry=f"{match[3]}/{match[4]}") if match else None


def name_before_segments(timeline: str, revision: int) -> str:
    """Return a name that sorts just before the timeline's segments that start at the revision or later."""
    return f"{timeline}.{revision:019d}"


def name_after_segments(timeline: str) -> str:
    """Return a name that sorts just after all of the timeline's segments."""
    return f"{timeline}.:"


def _revision_range(span: Span) -> str:
    """The revisions are padded, so that a store lists the files of a timeline in order."""
    return f"{span.first_revision:019d}-{span.last_revision:019d}"


def _format_span(span: Span, checksum: str, serial: str = "") -> str:
    hashes = "-".join(filter(None, (checksum, span.tag, serial)))
    return f"{_revision_range(span)}.{span.since_ms}-{span.until_ms}.{hashes}"


def _parse_span(match: re.Match[str]) -> Span | None:
    """Return the span in the name of a segment or a pack, or None if it is impossible."""
    span = replace(_matched_span(match), until_ms=int(match[5]), tag=match[7] or "")
    return span if span.is_plausible and span.since_ms <= span.until_ms else None


def _matched_span(match: re.Match[str]) -> Span:
    return Span(timeline=match[1], first_revision=int(match[2]), last_revision=int(match[3]), since_ms=int(match[4]))


def named_end(file: str) -> tuple[str, float]:
    """Return the timeline and the last revision with which any file's name starts. Without them, it could have all."""
    match = re.match(_REVISIONS, file, re.ASCII)
    return (match[1], int(match[3])) if match else ("", math.inf)


def _latest_files(files: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(files), key=lambda file: (named_end(file)[1], file))[-MAX_UNRECOGNIZED_FILES:])


@dataclass(frozen=True, kw_only=True, slots=True)
class Recording:
    """The revision ranges that a schedule's segments cover. Its size grows with the gaps, not with the segments.

    Attributes:
        spans: Sorted by timeline and revision. They can overlap.
        damaged: The files that are known to be damaged. `spans` has only their intact segments.
        invalid: The revisions that failed a test, and must not be replayed.
        history: Sorted.
        unrecognized: The names of other files that could hold data, as those of a newer release. They are escaped.
    """

    spans: tuple[Span, ...] = ()
    invalid: tuple[Span, ...] = ()
    history: tuple[HistoryMarker, ...] = ()
    unrecognized: tuple[str, ...] = ()
    damaged: tuple[Segment | Pack, ...] = ()

    @classmethod
    def join(cls, recordings: Collection["Recording"]) -> Self:
        invalid = tuple(span for recording in recordings for span in recording.invalid)
        history = tuple(sorted({marker for recording in recordings for marker in recording.history}))
        spans = (span for recording in recordings for span in recording.spans)
        damaged = tuple(file for recording in recordings for file in recording.damaged)
        return cls(invalid=invalid, history=history, damaged=damaged).with_spans(spans)

    def with_files(self, names: Iterable[str]) -> Self:
        """Add files of the segment folder, in any order."""
        spans, invalid, history, unrecognized = [], list(self.invalid), set(self.history), []
        for name in names:
            if file := Segment.parse(name) or Pack.parse(name):
                spans.append(file.span)
            elif match := _INVALID_NAME.fullmatch(name):
                invalid.append(_matched_span(match))
            elif marker := HistoryMarker.parse(name):
                history.add(marker)
            elif _POSSIBLE_DATA_NAME.fullmatch(name):
                unrecognized.append(name)
        recording = replace(self, invalid=tuple(dict.fromkeys(invalid)), history=tuple(sorted(history)))
        return recording.with_spans(spans).with_unrecognized(unrecognized)

    def with_unrecognized(self, names: Iterable[str]) -> Self:
        escaped = (name.encode("unicode_escape").decode() for name in names)
        return replace(self, unrecognized=_latest_files((*self.unrecognized, *escaped)))

    def with_damaged(self, files: Iterable[Segment | Pack]) -> Self:
        return replace(self, damaged=(*self.damaged, *files))

    def only_timelines(self, is_wanted: Callable[[str], bool]) -> Self:
        """Drop the segments of all other timelines."""
        spans = tuple(span for span in self.spans if is_wanted(span.timeline))
        return replace(self, spans=spans, damaged=tuple(file for file in self.damaged if is_wanted(file.span.timeline)))

    def with_spans(self, added: Iterable[Span]) -> Self:
        spans = sorted((*self.spans, *added), key=_position)
        timed = _join(span for span in spans if span.is_timed)
        late = _join(span for span in spans if not span.is_timed)
        return replace(self, spans=tuple(sorted((*timed, *late), key=_position)))

    def of_timeline(self, timeline: str) -> list[Span]:
        return [span for span in self.spans if span.timeline == timeline]

    def written_spans(self, timeline: str) -> list[Span]:
        """Include the spans of damaged files, which still prove that etcd had these writes."""
        return self.of_timeline(timeline) + [file.span for file in self.damaged if file.span.timeline == timeline]

    def last_revision(self, timeline: str) -> int:
        """Return the highest recorded revision, whether or not it can be replayed, or 0 if there is none."""
        return max((span.last_revision for span in self.written_spans(timeline)), default=0)

    def last_tag(self, timeline: str) -> str:
        """Return the tag of `last_revision`, or "" if it has none."""
        return _last_tag(self.written_spans(timeline))

    def reach(self, timeline: str, revision: int) -> int:
        """Return the highest revision to which a replay can advance from `revision`."""
        reached = revision
        for span in self.of_timeline(timeline):
            if span.first_revision <= reached + 1:
                reached = max(reached, span.last_revision)
        limits = (span.first_revision - 1 for span in self.invalid_after(timeline, revision))
        return max(revision, min((reached, *limits)))

    def invalid_after(self, timeline: str, revision: int) -> list[Span]:
        return [span for span in self.invalid if span.timeline == timeline and span.last_revision > revision]


@dataclass(frozen=True, kw_only=True, slots=True)
class StepBack:
    """The writes after `revision` have earlier times than that revision. Times after `since_ms` are unreliable."""

    revision: int
    since_ms: int

    def __str__(self) -> str:
        time = timestamp(from_milliseconds(self.since_ms))
        return f"The recorder's clock went back to {time} after revision {self.revision}, so some times are wrong."


def find_step_back(spans: Iterable[Span]) -> StepBack | None:
    """Return the step that goes back furthest among the spans of one timeline, or None if their times agree."""
    timed = [span for span in spans if span.is_timed]
    points = [(span.first_revision - 1, span.since_ms, span.since_ms) for span in timed]
    # A span without a duration has writes that followed a pause of any length.
    points += [(span.last_revision, span.until_ms, span.since_ms) for span in timed if span.since_ms < span.until_ms]
    steps, latest_ms, latest_revision = [], 0, 0
    for revision, time_ms, since_ms in sorted(points):
        if time_ms < latest_ms - MAX_SKEW_MS:
            steps.append(StepBack(revision=latest_revision, since_ms=since_ms))
        if time_ms >= latest_ms:
            latest_ms, latest_revision = time_ms, revision
    return min(steps, key=lambda step: step.since_ms, default=None)


def _position(span: Span) -> tuple[str, int, int]:
    return span.timeline, span.first_revision, span.since_ms


def _join(spans: Iterable[Span]) -> list[Span]:
    """Join sorted spans that touch or overlap both in their revisions and in their times.

    The span after a step back stays apart from both neighbors, so that the result still shows the step.
    """
    joined: list[Span] = []
    for span in spans:
        if joined and _continues(joined[-1], span) and not _has_step_back([*joined[-2:], span]):
            joined[-1] = replace(
                joined[-1],
                last_revision=max(joined[-1].last_revision, span.last_revision),
                since_ms=min(joined[-1].since_ms, span.since_ms),
                until_ms=max(joined[-1].until_ms, span.until_ms),
                tag=_last_tag((joined[-1], span)),
            )
        else:
            joined.append(span)
    return joined


def _has_step_back(spans: Sequence[Span]) -> bool:
    has_overlap = any(later.since_ms < earlier.until_ms - MAX_SKEW_MS for earlier, later in pairwise(spans))
    return has_overlap and find_step_back(spans) is not None


def _last_tag(spans: Iterable[Span]) -> str:
    return max(((span.last_revision, span.tag) for span in spans), default=(0, ""))[1]


def _continues(earlier: Span, later: Span) -> bool:
    has_no_gap = later.first_revision <= earlier.last_revision + 1
    has_no_pause = later.since_ms <= earlier.until_ms and earlier.since_ms <= later.until_ms
    return earlier.timeline == later.timeline and has_no_gap and has_no_pause
