"""The target of `restore --at`, and the timeline in `backups`."""

from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.api.continuous import RecoveryWindow
from kubectl_etcd import terminal
from kubectl_etcd.model.recovery_windows import close_windows, windows_view

NOW = datetime(2026, 1, 31, 14, 0, tzinfo=UTC)
WINDOWS = (
    RecoveryWindow(cluster_id="e1", start=NOW - timedelta(hours=5), end=NOW - timedelta(minutes=62, seconds=20)),
    RecoveryWindow(cluster_id="e1", start=NOW - timedelta(minutes=62)),
)


def test_window_that_is_not_confirmed_ends_at_its_confirmation() -> None:
    confirmed_at = NOW - timedelta(minutes=10)
    assert [window.end for window in close_windows({"a": WINDOWS}, confirmed_at)["a"]] == [WINDOWS[0].end, confirmed_at]


def test_short_gap_is_visible_in_the_timeline() -> None:
    _, bar, _, first, gap, second = terminal.render(windows_view("a", WINDOWS, NOW)).splitlines()
    assert bar == f"5h ago {'█' * 47}░{'█' * 12} now"
    assert gap.split()[:4] == ["Gap", "2026-01-31T12:57:40Z", "2026-01-31T12:58:00Z", "20s"]
    assert (first.split()[0], second.split()[2]) == ("Restorable", "now")


@pytest.mark.parametrize(("seconds", "period"), [(6, "Not stored yet"), (3600, "Gap")])
def test_time_until_the_next_segment_is_no_gap(seconds: int, period: str) -> None:
    window = WINDOWS[0].model_copy(update={"end": NOW - timedelta(seconds=seconds)})
    assert terminal.render(windows_view("a", [window], NOW)).splitlines()[-1].startswith(period)


def test_time_between_timelines_is_no_gap() -> None:
    """The last backup of an earlier timeline keeps its segments, long after the later ones have expired."""
    windows = [WINDOWS[0].model_copy(update={"cluster_id": "e0"}), WINDOWS[1]]
    assert terminal.render(windows_view("a", windows, NOW)).splitlines()[-2].startswith("No window")
