"""Draws the recovery windows."""

from collections.abc import Mapping, Sequence
from datetime import datetime

from rich.console import Group
from rich.text import Text

from etcd_operator.api.continuous import RecoveryWindow
from etcd_operator.api.schedule import MAX_RECOVERY_WINDOWS
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.listing import Catalog
from etcd_operator.core.store.segments import timeline_id_in
from etcd_operator.core.store.selection import NEXT_SEGMENT_TIMEOUT
from etcd_operator.core.store.windows import Base, describe_untimed_periods, find_windows
from kubectl_etcd.model.formats import duration, relative, table

TIMELINE_COLUMNS = 60

#: The windows by the name of their schedule, oldest first.
Windows = Mapping[str, Sequence[RecoveryWindow]]


def windows_of(catalog: Catalog) -> Windows:
    """Return the windows of each schedule that has any."""
    bases = [Base.of(manifest) for manifest in catalog.bases]
    return {
        schedule: [
            RecoveryWindow(cluster_id=timeline_id_in(window.timeline), start=window.start, end=window.end)
            for window in windows
        ]
        for schedule, recording in catalog.recordings.items()
        if (windows := find_windows(bases, recording))
    }


def close_windows(windows: Windows, end: datetime) -> Windows:
    """Let each open window end at this time."""
    return {
        schedule: [window.model_copy(update={"end": window.end or max(window.start, end)}) for window in own]
        for schedule, own in windows.items()
    }


def windows_view(schedule: str, windows: Sequence[RecoveryWindow], now: datetime) -> Group:
    """Draw the windows from the first one until now, and list them with the gaps between them."""
    rows: list[list[object]] = []
    for window, following in zip(windows, (*windows[1:], None), strict=True):
        end = timestamp(window.end) or "now"
        rows.append(
            [
                "Restorable",
                timestamp(window.start),
                end,
                duration((window.end or now) - window.start),
                window.cluster_id,
            ]
        )
        gap_end = following.start if following else now
        if window.end and window.end < gap_end:
            until = timestamp(gap_end) if following else "now"
            period = _name_of_period(window, following, now)
            rows.append([period, end, until, duration(gap_end - window.end), None])
    chart = Text.assemble(f"{relative(windows[0].start, now)} ", _bar(windows, now), " now")
    title = Text(f"Recovery windows of schedule {schedule}:", "bold")
    return Group(title, chart, table(("PERIOD", "FROM", "TO", "LENGTH", "TIMELINE ID"), rows))


def describe_interruptions(catalog: Catalog) -> str:
    """Name the revisions of the latest periods that no recovery window includes, one on each line."""
    windows = find_windows(list(map(Base.of, catalog.bases)), catalog.recording)
    periods = sorted(describe_untimed_periods(catalog.bases, catalog.recording), key=lambda item: item[0].start)
    outside = [
        text
        for period, text in periods
        if not any(window.start <= period.start and period.end <= window.end for window in windows)
    ]
    return "\n".join(outside[-MAX_RECOVERY_WINDOWS:])


def _name_of_period(window: RecoveryWindow, following: RecoveryWindow | None, now: datetime) -> Text:
    """Name the period after a window. An earlier timeline keeps its last window when later segments expire."""
    if following is None and window.end and now < window.end + NEXT_SEGMENT_TIMEOUT:
        return Text("Not stored yet")
    if following and following.cluster_id != window.cluster_id:
        return Text("No window")
    return Text("Gap", "yellow")


def _bar(windows: Sequence[RecoveryWindow], now: datetime) -> Text:
    """A column is solid only if all its time can be restored, so that even a short gap is visible."""
    start = windows[0].start
    bar = Text()
    for column in range(TIMELINE_COLUMNS):
        left, right = (start + (now - start) * edge / TIMELINE_COLUMNS for edge in (column, column + 1))
        if any(window.start <= left and right <= (window.end or now) for window in windows):
            bar.append("█", "green")
        else:
            bar.append("░", "yellow")
    return bar
