"""Turns the writes of some keys into the changes that `kubectl etcd history` lists."""

import difflib
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import islice
from typing import Final, Literal

from etcd_operator.core.history.protocol import Gap, Message, Position, Write
from etcd_operator.core.keyspace.layout import Location, printable
from etcd_operator.core.keyspace.selection import Selection
from kubectl_etcd.model.past.filters import Filters, LeftOut, find_managers
from kubectl_etcd.model.past.values import Value, hide_secret, is_same_state, without_bookkeeping
from kubectl_etcd.model.yaml_output import to_yaml

#: The time that difflib needs can grow with the square of this number.
MAX_DIFF_LINES: Final = 2000
_MAX_LINE_CHARS: Final = 2000
_CONTEXT_LINES: Final = 3


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """One revision of a key.

    Attributes:
        write: After a gap, only its result is known. A deletion then has the revision of the next base backup.
        action: Existing is the oldest revision that a snapshot file has of a key, if it is not the first.
        value: The value after the change, or before a deletion. A Secret is masked unless the user asked.
        has_new_uid: An earlier object had the same name.
        manager: The field manager that appears to have made the change, or "".
        diff: The lines of a unified diff, which are safe to print.
    """

    write: Write
    action: Literal["Created", "Updated", "Deleted", "Existing"]
    value: Value
    has_new_uid: bool = False
    manager: str = ""
    diff: tuple[str, ...] = ()


class ChangeTracker:
    """Takes the messages of the view `writes`, or the writes of a snapshot file. Memory holds one value per key.

    Attributes:
        has_diffs: Otherwise, a change is only one line.
        selection: It has the resolved types, after the last message.
        start, end: The first and the last position, or None for a snapshot file.
        seen: The selected keys that existed at some time.
        hidden_count: The number of updates in the period that changed only hidden fields.
        first_change, last_change: The first and the last one that were listed.
    """

    def __init__(
        self, *, show_secrets: bool, show_all: bool, has_diffs: bool = True, filters: Filters | None = None
    ) -> None:
        self.has_diffs = has_diffs
        self.filters = filters or Filters()
        self.left_out = LeftOut()
        self.selection = Selection()
        self.first_change: Change | None = None
        self.start: Position | None = None
        self.end: Position | None = None
        self.seen: dict[bytes, Location | None] = {}
        self.has_hidden_secret = False
        self.hidden_count = 0
        self.last_change: Change | None = None
        self._show_secrets = show_secrets
        self._show_all = show_all
        self._current: dict[bytes, Write] = {}
        self._deleted_uids: dict[bytes, object] = {}
        self._base_keys: dict[bytes, Write] = {}

    def add(self, message: Message) -> Iterator[Change | Gap]:
        if isinstance(message, Position):
            if message.is_base_backup:
                yield from self._continue_from_base(message)
            self.start = self.start or message
            self.end = message
        elif isinstance(message, Selection):
            self.selection = message
        elif isinstance(message, Write):
            self.seen[message.key] = message.location
            if message.is_base_backup:
                self._base_keys[message.key] = message
            else:
                yield from self._apply(message)

    def _continue_from_base(self, base: Position) -> Iterator[Change | Gap]:
        """After a gap, the differences between the base backup and the last known values are changes."""
        keys, self._base_keys = self._base_keys, {}
        if self.end is None:
            self._current = keys
            return
        if self._is_in_period(base.time) and (gap := Gap.between(self.end, base)):
            yield gap
        for key, known in list(self._current.items()):
            if key not in keys:
                yield from self._apply(
                    replace(known, value=None, revision=base.revision, time=base.time, is_time_exact=False)
                )
        for key, write in keys.items():
            if key not in self._current or self._current[key].value != write.value:
                yield from self._apply(replace(write, time=base.time))

    def _apply(self, write: Write) -> Iterator[Change]:
        previous = self._current.pop(write.key, None)
        if write.value is not None:
            self._current[write.key] = write
        before = Value.of(previous) if previous and (write.value is None or self._is_in_period(write.time)) else None
        if write.value is None and before and before.is_object:
            self._deleted_uids[write.key] = before.metadata.get("uid")
        if not self._is_in_period(write.time):
            return
        after = None if write.value is None else Value.of(write)
        if (before or after) and not self.filters.passes(before, after, self.left_out):
            return
        change = self._describe_put(before, after) if after else self._describe_deletion(write, before)
        if change is None:
            self.hidden_count += 1
            return
        self.first_change, self.last_change = self.first_change or change, change
        yield change

    def _is_in_period(self, time: datetime | None) -> bool:
        since = self.start.period_start if self.start else None
        return time is None or since is None or time >= since

    def _describe_deletion(self, write: Write, before: Value | None) -> Change:
        # A compaction can have removed the last put from a snapshot file.
        value = before or Value(write=write, is_object=write.location is not None)
        return Change(write=write, action="Deleted", value=self._hide(value))

    def _describe_put(self, before: Value | None, after: Value) -> Change | None:
        if before and not self._show_all and is_same_state(before, after):
            return None
        write, managers = after.write, find_managers(before, after, with_status=True)
        old, new = before and self._hide(before, after, "before"), self._hide(after, before, "after")
        uid = after.metadata.get("uid")
        earlier_uid = before.metadata.get("uid") if before else self._deleted_uids.pop(write.key, None)
        has_new_uid = bool(uid and earlier_uid and uid != earlier_uid)
        change = Change(
            write=write,
            action="Updated",
            value=new,
            has_new_uid=has_new_uid,
            manager=managers[-1] if managers and not write.is_base_backup else "",
            diff=diff_lines(old, new) if self.has_diffs else (),
        )
        if before and not has_new_uid:
            return change
        return replace(change, action="Existing" if write.time is None and write.version > 1 else "Created")

    def _hide(self, value: Value, other: Value | None = None, label: str = "") -> Value:
        if value.is_secret and not self._show_secrets:
            self.has_hidden_secret = True
            value = hide_secret(value, other, label)
        return value if self._show_all else without_bookkeeping(value)


def diff_lines(old: Value | None, new: Value | None) -> tuple[str, ...]:
    """Return the lines of a unified diff, which are safe to print."""
    if new and not new.is_readable:
        return ()
    old_lines, new_lines = (_lines(value) if value and value.is_readable else [] for value in (old, new))
    # Most changes are small. Without the lines that both ends have in common, even a large CRD can be compared.
    for _ in range(2):
        common = next((index for index, (a, b) in enumerate(zip(old_lines, new_lines, strict=False)) if a != b), None)
        skipped = max((min(len(old_lines), len(new_lines)) if common is None else common) - _CONTEXT_LINES, 0)
        old_lines, new_lines = old_lines[skipped:][::-1], new_lines[skipped:][::-1]
    if max(len(old_lines), len(new_lines)) > MAX_DIFF_LINES:
        return (f"More than {MAX_DIFF_LINES} lines would have to be compared. Use kubectl etcd get.",)
    lines = islice(difflib.unified_diff(old_lines, new_lines, n=_CONTEXT_LINES, lineterm=""), 3, None)
    return tuple(" ..." if line.startswith("@@") else printable(line.encode(), limit=None) for line in lines)


def _lines(value: Value) -> list[str]:
    """Long lines are wrapped. If they were cut, a diff could show two equal lines."""
    if value.content is None:
        lines = (value.write.value or b"").decode(errors="backslashreplace").split("\n")
    else:
        # A text with tabs or other special characters has escaped line breaks.
        lines = re.split(r"\n|(?<=\\n)", to_yaml(value.content, sort_keys=True, allow_unicode=True))
    return [
        line[start : start + _MAX_LINE_CHARS] for line in lines for start in range(0, len(line) or 1, _MAX_LINE_CHARS)
    ]
