"""Divides the revisions of one timeline into segments, and decides which time range each segment covers.

Watch events have no timestamp, so a revision is stamped on arrival. That is accurate only while the watch keeps up. The
recorder therefore *confirms* every second that it has all acknowledged writes. If confirmations pause while etcd
accepts writes, no segment covers that period. See `core.store.segments.MAX_INTERRUPTION_MS`.

etcd reuses revisions if it restarts on an older copy of its volumes. A new recorder must detect that without decrypting
a segment, so each segment's name has a *tag*: an HMAC of its last revision's fingerprint. A plain hash would let a
reader of the store guess values.
"""

import hmac
from collections.abc import Callable, Sequence
from typing import Final

from etcd_operator.agent.replay.codec import Record, SegmentEncoder
from etcd_operator.clients.etcd.history import WatchedRevision
from etcd_operator.core.etcd.fingerprint import can_be_same_revision, has_checksum
from etcd_operator.core.store.clocks import MAX_SEGMENT_MS
from etcd_operator.core.store.continuous import IDLE_SEGMENT_SECONDS
from etcd_operator.core.store.segments import TAG_CHARS, Segment, Span

MAX_SEGMENT_BYTES: Final = 8 * 2**20
#: The longest pause between confirmations that leaves no gap. It allows for an election. A restore to a time can
#: therefore lack the writes of the last seconds before it.
MAX_DELAY_MS: Final = 5000
#: A tag begins with this many characters that identify its key.
_KEY_ID_CHARS: Final = 4


class Cutter:
    """Builds consecutive segments. All times are Unix milliseconds, and may decrease only after `forget_time`.

    Args:
        last_revision: The revision that precedes the first segment.
        last_tag: The tag with which that revision was stored, or "". It is ignored if it has another `tag_key`.
        emit: Receives each finished segment and its content.
    """

    def __init__(
        self,
        timeline: str,
        last_revision: int,
        *,
        interval_ms: int,
        recipients: Sequence[str],
        emit: Callable[[Segment, bytes], None],
        tag_key: str = "",
        last_tag: str = "",
    ) -> None:
        self.timeline = timeline
        self.last_revision = last_revision
        self._last_fingerprint: int | None = None
        self._tag_key = tag_key
        self._key_id = self._hash("key")[:_KEY_ID_CHARS]
        self._stored_tag = last_tag if last_tag.startswith(self._key_id) else ""
        #: The last time at which the recorder had all acknowledged writes, or 0.
        self._confirmed_ms = 0
        self._confirmed_revision = last_revision
        self._interval_ms = interval_ms
        self._recipients = recipients
        self._emit = emit
        self._encoder = SegmentEncoder(recipients)
        self._first_revision = last_revision + 1
        #: The start of the period that the open segment covers, or 0 while the watch is late.
        self._since_ms = 0
        self._last_cut_ms = 0
        #: The last time at which the finished segments had all acknowledged writes, or 0.
        self._clean_ms = 0

    @property
    def has_unsaved_revisions(self) -> bool:
        return self.last_revision >= self._first_revision

    @property
    def idle_span(self) -> Span:
        """The time after the last segment in which etcd had no writes. It ends when the unsaved writes begin."""
        last = self._first_revision - 1
        since_ms = min(self._since_ms or self._clean_ms, self._clean_ms)
        return Span(
            timeline=self.timeline,
            first_revision=last + 1,
            last_revision=last,
            since_ms=since_ms,
            until_ms=self._clean_ms,
        )

    def is_next(self, change: WatchedRevision) -> bool:
        """Whether the change continues the history that has been added."""
        return change.revision == self.last_revision + 1 and self._can_end_with(change.previous_fingerprint)

    def _can_end_with(self, fingerprint: int) -> bool:
        if self._last_fingerprint is not None:
            return can_be_same_revision(self._last_fingerprint, fingerprint)
        return not has_checksum(fingerprint) or self._stored_tag in ("", self._tag_of(fingerprint))

    def add(self, record: Record) -> None:
        """Append the next revision."""
        assert self.is_next(record.change)
        self._encoder.add(record)
        self.last_revision += 1
        self._last_fingerprint = record.change.fingerprint
        now_ms = record.arrived_ms
        is_on_time = now_ms - self._confirmed_ms <= MAX_DELAY_MS
        is_full = self._encoder.size_bytes >= MAX_SEGMENT_BYTES
        if is_full and is_on_time and self._since_ms:
            self._cut(now_ms, now_ms)
            self._since_ms = self._clean_ms = now_ms
        elif is_full or (not is_on_time and now_ms - self._last_cut_ms >= self._interval_ms):
            self.flush(now_ms)

    def confirm(self, now_ms: int) -> None:
        """Note that no acknowledged write is missing, and finish the segment if it is due."""
        is_late = now_ms - self._confirmed_ms > MAX_DELAY_MS and self.last_revision != self._confirmed_revision
        if is_late or not self._since_ms:
            self.flush(now_ms)
            self._since_ms = now_ms
        if not self._confirmed_ms:
            self._cut(now_ms, now_ms)  # Without this, the store might have no time for the timeline.
        self._confirmed_ms, self._confirmed_revision = now_ms, self.last_revision
        due_ms = self._interval_ms if self.has_unsaved_revisions else IDLE_SEGMENT_SECONDS * 1000
        if now_ms - self._last_cut_ms >= due_ms:
            self.flush(now_ms)
        if not self.has_unsaved_revisions:
            self._clean_ms = now_ms

    def cover_idle_pause(self, now_ms: int) -> None:
        """Before a confirmation, divide a long pause without writes. Readers distrust the times of a long segment."""
        while self.last_revision == self._confirmed_revision and 0 < self._since_ms < now_ms - MAX_SEGMENT_MS:
            self._confirmed_ms = max(self._confirmed_ms, self._since_ms + IDLE_SEGMENT_SECONDS * 1000)
            self.flush(self._confirmed_ms)

    def forget_time(self, now_ms: int) -> None:
        """Finish the segment. No segment covers the time until the next confirmation."""
        self.flush(now_ms)
        self._since_ms = self._confirmed_ms = self._clean_ms = self._last_cut_ms = 0

    def flush(self, now_ms: int) -> None:
        """Finish the segment, which covers the time until the last confirmation."""
        if self.has_unsaved_revisions or 0 < self._since_ms < self._confirmed_ms:
            self._cut(self._confirmed_ms, now_ms)
            self._clean_ms = max(self._clean_ms, self._confirmed_ms)
        self._since_ms = self._confirmed_ms if self.last_revision == self._confirmed_revision else 0

    def _span(self, until_ms: int) -> Span:
        is_timed = 0 < self._since_ms <= until_ms
        return Span(
            timeline=self.timeline,
            first_revision=self._first_revision,
            last_revision=self.last_revision,
            since_ms=self._since_ms if is_timed else 0,
            until_ms=until_ms if is_timed else 0,
            tag=self._stored_tag if self._last_fingerprint is None else self._tag_of(self._last_fingerprint),
        )

    def _tag_of(self, fingerprint: int) -> str:
        return (self._key_id + self._hash(str(fingerprint)))[:TAG_CHARS]

    def _hash(self, text: str) -> str:
        return hmac.digest(self._tag_key.encode(), text.encode(), "sha256").hex()

    def _cut(self, until_ms: int, now_ms: int) -> None:
        self._emit(*self._encoder.finish(self._span(until_ms)))
        self._encoder = SegmentEncoder(self._recipients)
        self._first_revision = self.last_revision + 1
        self._last_cut_ms = now_ms
