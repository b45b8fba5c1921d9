"""Formats times, phases, tables and YAML."""

import re
import sys
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

import yaml
from rich.table import Table
from rich.text import Text

_UNIT_SECONDS = {"y": 365 * 86400, "d": 86400, "h": 3600, "m": 60}
#: kubectl reads these as booleans or numbers. PyYAML does not, and would leave some without quotes.
_BOOLEAN_OR_NUMBER = re.compile(r"[yYnN]|[-+]?(0[bBoOxX][0-9a-fA-F_]+|[0-9_.]++([eE][-+]?[0-9_]++)?)")
_GOOD_PHASES = ("Ready", "Completed", "Active", "Bound", "ReadyForCutover")
_BAD_PHASES = ("QuorumLost", "Unavailable", "Unknown", "Blocked", "Failed", "Invalid", "Canceled")


def duration(span: timedelta) -> str:
    """Format a span in the largest unit that fits twice, such as 90m or 3h."""
    seconds = max(0, int(span.total_seconds()))
    for unit, size in _UNIT_SECONDS.items():
        if seconds >= 2 * size:
            return f"{seconds // size}{unit}"
    return f"{seconds}s"


def relative(time: datetime, now: datetime) -> str:
    return f"in {duration(time - now)}" if time > now else f"{duration(now - time)} ago"


def moment(time: datetime, now: datetime) -> str:
    return f"{time:%Y-%m-%d %H:%M:%S} UTC ({relative(time, now)})"


def phase_text(phase: str | None) -> Text:
    if phase in _GOOD_PHASES:
        return Text(phase, "bold green")
    return Text(phase or "Pending", "bold red" if phase in _BAD_PHASES else "bold yellow")


def table(headers: Sequence[str], rows: Iterable[Sequence[object]]) -> Table:
    """Return a table in the style of kubectl. None is shown as a dash. Cells wrap and are never truncated."""
    result = Table(box=None, pad_edge=False, show_header=any(headers))
    for header in headers:
        result.add_column(header, overflow="fold")
    for row in rows:
        result.add_row(*map(_cell, row))
    return result


def _cell(value: object) -> Text:
    if isinstance(value, Text):
        return value
    return Text("-" if value is None else str(value))


class _Dumper(yaml.SafeDumper):
    """Writes YAML that kubectl reads back unchanged, with a block for each text of several lines."""

    def represent_str(self, data: str) -> yaml.ScalarNode:
        if _BOOLEAN_OR_NUMBER.fullmatch(data):
            return self.represent_scalar("tag:yaml.org,2002:str", data, style='"')
        return self.represent_scalar("tag:yaml.org,2002:str", data, style="|" if "\n" in data else None)


_Dumper.add_representer(str, _Dumper.represent_str)


def to_yaml(document: object, *, sort_keys: bool = False, allow_unicode: bool = False) -> str:
    """Return the document without its last line break. By default, it is printable ASCII, and safe for a terminal."""
    text = yaml.dump(document, Dumper=_Dumper, sort_keys=sort_keys, allow_unicode=allow_unicode, width=sys.maxsize)
    return text.removesuffix("\n")
