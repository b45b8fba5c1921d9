"""Draws the writes of a period."""

import math
import shlex
from collections.abc import Mapping
from datetime import datetime, timedelta

from rich.console import Group, RenderableType
from rich.text import Text

from etcd_operator.core.history.protocol import Activity, Burst, Counts
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import count_of, list_names
from kubectl_etcd.model.formats import relative, table
from kubectl_etcd.model.past.changes_view import describe_gap

_BAR_COLUMNS = 12
_MAX_NAMESPACES = 3
_STYLES = {"created": "green", "updated": "yellow", "deleted": "red"}
_HEADERS = tuple(map(str.upper, _STYLES))


def activity_view(activity: Activity, undelete_command: str, diff_command: str, now: datetime) -> Group:
    """The commands lack the selection and the point. The first is "" if no undelete is possible."""
    period = f"from {timestamp(activity.start)} to {timestamp(activity.end)} ({relative(activity.end, now)})"
    parts: list[RenderableType] = [Text(f"Cluster {activity.cluster} {period}", "bold"), _chart(activity)]
    parts += (Text(describe_gap(gap), "magenta") for gap in activity.gaps)
    parts += (Text(str(untimed), "magenta") for untimed in activity.untimed_periods)
    if activity.note:
        parts.append(Text(activity.note, "magenta"))
    if activity.heartbeats:
        parts.append(Text(f"Not counted: {count_of(activity.heartbeats, 'write')} to Leases and Events.", "dim"))
    for title, groups in (("RESOURCE", activity.resources), ("NAMESPACE", activity.namespaces)):
        if groups:
            parts += ["", _counts_table(title, groups)]
    if not activity.resources:
        parts.append(Text("No writes match. Check the spelling of the selection, or pass an earlier --since."))
    for deletion in activity.mass_deletions:
        parts += ["", _burst_view(deletion, "deleted", _advise_on_undoing(deletion, undelete_command))]
    for burst in activity.update_bursts:
        words = filter(None, (diff_command, _select_namespaces(burst), f"--at {burst.revision_before}"))
        parts += ["", _burst_view(burst, "updated", f"To see what differs since then, run: {' '.join(words)}")]
    return Group(*parts)


def _chart(activity: Activity) -> RenderableType:
    """Each column has its own scale, so that frequent updates do not hide a deletion."""
    highest = {name: max(getattr(counts, name) for counts in activity.intervals.values()) for name in _STYLES}
    length = timedelta(seconds=activity.interval_seconds)
    time_format = "%H:%M:%S" if activity.end - activity.start <= timedelta(days=1) else "%Y-%m-%d %H:%M"
    rows = []
    for start, counts in activity.intervals.items():
        gaps = (gap for gap in activity.gaps if gap.start < start + length and start < gap.end)
        note = min(("unknown" if gap.is_outside_window else "gap" for gap in gaps), default="")
        bars = (_bar(getattr(counts, name), highest[name], style) for name, style in _STYLES.items())
        rows.append((f"{start:{time_format}}", *bars, Text(note, "magenta")))
    return table(("TIME (UTC)", *_HEADERS, ""), rows)


def _bar(count: int, highest: int, style: str) -> Text:
    if not count:
        return Text("0".rjust(len(str(highest))), "dim")
    return Text.assemble(f"{count:>{len(str(highest))}} ", ("█" * math.ceil(_BAR_COLUMNS * count / highest), style))


def _counts_table(title: str, groups: Mapping[str, Counts]) -> RenderableType:
    rows = ((name, counts.created, counts.updated, counts.deleted) for name, counts in groups.items())
    return table((title, *_HEADERS), rows)


def _burst_view(burst: Burst, verb: str, advice: str) -> Group:
    resources = list_names([f"{count} {name}" for name, count in burst.resources.items()])
    namespaces = (
        f" in namespace {list_names(list(burst.namespaces), limit=_MAX_NAMESPACES)}" if burst.namespaces else ""
    )
    time = f", or --at {timestamp(burst.time_before)}" if burst.time_before else ""
    return Group(
        Text(f"{burst.keys} keys were {verb}{namespaces}", f"bold {_STYLES[verb]}"),
        Text(f"  {resources}"),
        Text(f"  Just before: --at {burst.revision_before}{time}"),
        Text(f"  {advice}"),
    )


def _select_namespaces(burst: Burst) -> str:
    """Return flags, or "". A name with a space has the prefix of an API server, which needs a flag of its own."""
    names = list(burst.namespaces)
    is_simple = len(names) <= _MAX_NAMESPACES and not any(" " in name for name in names)
    return shlex.join(f"--kube-namespace={name}" for name in names) if is_simple else ""


def _advise_on_undoing(deletion: Burst, undelete_command: str) -> str:
    if undelete_command and (flags := _select_namespaces(deletion)):
        return f"To preview an undelete, run: {undelete_command} {flags} --at {deletion.revision_before}"
    return "To undo it, run kubectl etcd undelete with that point and the objects or the prefix, or restore that point."
