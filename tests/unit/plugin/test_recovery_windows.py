"""The target of `restore --to`, and the timeline in `backups`."""

from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.api.continuous import RecoveryWindow
from etcd_operator.api.source import Source
from kubectl_etcd import terminal
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.consequences import of_point_in_time
from kubectl_etcd.model.recovery_windows import check_target, parse_target, windows_view

NOW = datetime(2026, 1, 31, 14, 0, tzinfo=UTC)
WINDOWS = (
    RecoveryWindow(cluster_id="e1", start=NOW - timedelta(hours=5), end=NOW - timedelta(minutes=62, seconds=20)),
    RecoveryWindow(cluster_id="e1", start=NOW - timedelta(minutes=62)),
)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("15m ago", Source(time=NOW - timedelta(minutes=15))),
        ("1d2h ago", Source(time=NOW - timedelta(hours=26))),
        ("2026-01-31T15:00:00+01:00", Source(time=NOW)),
        ("2026-01-31 14:00:00 UTC", Source(time=NOW)),
        ("1234", Source(revision=1234)),
        ("latest", Source()),
    ],
)
def test_target_is_parsed(text: str, expected: Source) -> None:
    assert parse_target(text, NOW) == expected


@pytest.mark.parametrize("text", ["15m", " ago", "15 ago", "0", "2026-01-31T14:00:00", "yesterday"])
def test_ambiguous_target_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="--to"):
        parse_target(text, NOW)


def test_time_in_a_gap_names_both_neighbors() -> None:
    check_target(parse_target("15m ago", NOW), WINDOWS, NOW)
    with pytest.raises(CommandError, match=r"--to 2026-01-31T12:57:40Z or --to 2026-01-31T12:58:00Z"):
        check_target(parse_target("62m10s ago", NOW), WINDOWS, NOW)


def test_time_after_the_last_reported_window_is_left_to_the_replay() -> None:
    check_target(parse_target("15m ago", NOW), WINDOWS[:1], NOW, may_be_longer=True)
    with pytest.raises(CommandError, match="cannot be recovered"):
        check_target(parse_target("15m ago", NOW), WINDOWS[:1], NOW)


def test_short_gap_is_visible_in_the_timeline() -> None:
    _, bar, _, first, gap, second = terminal.render(windows_view("a", WINDOWS, NOW)).splitlines()
    assert bar == f"5h ago {'█' * 47}░{'█' * 12} now"
    assert gap.split()[:4] == ["Gap", "2026-01-31T12:57:40Z", "2026-01-31T12:58:00Z", "20s"]
    assert (first.split()[0], second.split()[2]) == ("Recoverable", "now")


@pytest.mark.parametrize(
    ("count", "words"), [(0, "end of the recording"), (1, "ends at 2026-01-31 12:57:40"), (2, "has not stored")]
)
def test_prompt_for_the_latest_point_says_where_the_recording_ends(count: int, words: str) -> None:
    assert words in of_point_in_time(Source(), WINDOWS[:count], NOW, safety_snapshot=True)[1]
