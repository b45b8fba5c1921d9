"""The revision at which restored or recovered data starts."""

from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.core.backup.revision_bump import revision_bump

NOW = datetime(2027, 1, 1, tzinfo=UTC)


def start(source: int, highest: int = 0, now: datetime = NOW) -> int:
    return source + revision_bump(source=source, highest=highest, now=now)


@pytest.mark.parametrize("year", [1970, 2027, 2087])
def test_revision_fits_in_14_digits(year: int) -> None:
    assert 40 < start(40, now=NOW.replace(year=year)) < 10**14


def test_new_cluster_starts_above_an_earlier_copy_that_was_busy_and_restored_in_place() -> None:
    writes_per_minute = 60 * 20_000
    earlier = start(40) + writes_per_minute
    for minute in range(1, 10):
        earlier = start(40, earlier, NOW + timedelta(minutes=minute)) + writes_per_minute
    assert start(40, now=NOW + timedelta(minutes=10)) > earlier


def test_data_ahead_of_the_clock_still_advances() -> None:
    assert start(10**15) == start(40, 10**15) == 10**15 + 10**9
