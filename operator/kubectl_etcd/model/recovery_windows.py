"""Parses and checks the target of `restore --to`, and draws the recovery windows."""

import json
import re
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from rich.console import Group
from rich.text import Text

from etcd_operator.api.continuous import RecoveryWindow
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.core.continuous.protocol import DAMAGED_LINE_PREFIX, WINDOW_LINE_PREFIX
from etcd_operator.core.kube.timestamps import timestamp
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import duration, relative, table

TIMELINE_COLUMNS = 60
_AGO = re.compile(r"(?:(\d{1,4})d)?(?:(\d{1,5})h)?(?:(\d{1,7})m)?(?:(\d{1,9})s)? ago")

#: The windows by the name of their schedule, oldest first.
Windows = Mapping[str, Sequence[RecoveryWindow]]


def parse_target(text: str, now: datetime, flag: str = "--to") -> Source:
    """Parse the value of the flag. Raises ValueError."""
    if text == "latest":
        return Source()
    if re.fullmatch("[1-9][0-9]{0,14}", text):
        return Source(revision=int(text))
    if (match := _AGO.fullmatch(text)) and any(match.groups()):
        days, hours, minutes, seconds = (int(part or 0) for part in match.groups())
        age = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        return Source(time=(now - age).replace(microsecond=0))
    try:
        time = datetime.fromisoformat(text.replace(" UTC", "Z"))
    except ValueError:
        raise ValueError(
            f'{flag} must be a time such as 2026-01-31T14:02:00Z or "15m ago", a revision, or latest.'
        ) from None
    if time.tzinfo is None:
        raise ValueError(f"The time in {flag} has no time zone. Append Z for UTC, or an offset such as +01:00.")
    return Source(time=time.astimezone(now.tzinfo).replace(microsecond=0))


def choose_schedule(schedules: Sequence[EtcdBackupSchedule], cluster: str, flag: str) -> EtcdBackupSchedule:
    """Return the only schedule that has recorded something. Raises `CommandError`. `flag` selects a schedule."""
    recorded = [schedule for schedule in schedules if schedule.status.recovery_windows]
    if not recorded:
        raise CommandError(
            f"No schedule of EtcdCluster {cluster} has a recovery window. Recording requires spec.continuous.enabled. "
            "To restore a backup instead, pass --from and no time. "
            "If the schedule was deleted, run kubectl etcd restore with --store."
        )
    if len(recorded) > 1:
        names = ", ".join(schedule.metadata.name for schedule in recorded)
        raise CommandError(f"The schedules {names} have recovery windows. Choose one with {flag}.")
    return recorded[0]


def check_target(
    target: Source, windows: Sequence[RecoveryWindow], now: datetime, *, may_be_longer: bool = False
) -> None:
    """Raise `CommandError` if the target is a time outside the windows. Only the replay can check a revision.

    Args:
        may_be_longer: The windows are from a status. Without a recorder, it understates the end of the last one.
    """
    time = target.time
    if time is None or any(window.start <= time <= (window.end or now) for window in windows):
        return
    if time > now:
        raise CommandError(f"{timestamp(time)} is in the future.")
    earlier = max((window.end for window in windows if window.end and window.end < time), default=None)
    later = min((window.start for window in windows if window.start > time), default=None)
    if may_be_longer and earlier and not later:
        return
    nearest = " or ".join(f"--to {timestamp(point)}" for point in (earlier, later) if point)
    advice = f"The nearest recoverable time is {nearest}." if nearest else "There is no recovery window."
    if may_be_longer and not earlier:
        advice += " If the store has earlier backups without an EtcdBackup, run kubectl etcd restore with --store."
    raise CommandError(f"{timestamp(time)} cannot be recovered. {advice}")


def parse_windows(log: str) -> Windows:
    """Return the windows in the output of the agent's `list`."""
    windows: dict[str, list[RecoveryWindow]] = {}
    for line in log.splitlines():
        if line.startswith(WINDOW_LINE_PREFIX):
            fields = json.loads(line.removeprefix(WINDOW_LINE_PREFIX))
            windows.setdefault(fields.pop("schedule"), []).append(RecoveryWindow.model_validate(fields))
    return windows


def parse_damaged_segments(log: str) -> list[str]:
    """Return the names of the damaged segments in the output of the agent's `list --verify`."""
    return [line.removeprefix(DAMAGED_LINE_PREFIX) for line in log.splitlines() if line.startswith(DAMAGED_LINE_PREFIX)]


def windows_view(schedule: str, windows: Sequence[RecoveryWindow], now: datetime) -> Group:
    """Draw the windows from the first one until now, and list them with the gaps between them."""
    rows: list[list[object]] = []
    for window, following in zip(windows, (*windows[1:], None), strict=True):
        end = timestamp(window.end) or "now"
        rows.append(
            [
                "Recoverable",
                timestamp(window.start),
                end,
                duration((window.end or now) - window.start),
                window.cluster_id,
            ]
        )
        gap_end = following.start if following else now
        if window.end and window.end < gap_end:
            until = timestamp(gap_end) if following else "now"
            rows.append([Text("Gap", "yellow"), end, until, duration(gap_end - window.end), None])
    timeline = Text.assemble(f"{relative(windows[0].start, now)} ", _bar(windows, now), " now")
    title = Text(f"Point-in-time recovery with schedule {schedule}:", "bold")
    return Group(title, timeline, table(("PERIOD", "FROM", "TO", "LENGTH", "CLUSTER ID"), rows))


def _bar(windows: Sequence[RecoveryWindow], now: datetime) -> Text:
    """A column is solid only if all its time can be recovered, so that even a short gap is visible."""
    start = windows[0].start
    bar = Text()
    for column in range(TIMELINE_COLUMNS):
        left, right = (start + (now - start) * edge / TIMELINE_COLUMNS for edge in (column, column + 1))
        if any(window.start <= left and right <= (window.end or now) for window in windows):
            bar.append("█", "green")
        else:
            bar.append("░", "yellow")
    return bar
