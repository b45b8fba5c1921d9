"""Keys that an application replaces over weeks are no loss, however far apart the retained backups are."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.core.store.key_ages import KeyAges
from etcd_operator.core.store.retention import AgingBackup, Limits, expired_backups
from etcd_operator.core.store.succession import Contents, Loss, compare_backups
from etcd_operator.core.timetable import Timetable

START, DAILY = datetime(2026, 1, 1, tzinfo=UTC), Timetable("@daily", "UTC")
KEYS, REVISIONS_PER_DAY = 600, 1000
MONTHLY = Limits(tiers={"daily": 14, "weekly": 8, "monthly": 12})


def contents(day: int, lifetime_days: int, *, refilled_on: int = 0, permanent: int = 0) -> Contents:
    """Describe the backup of a day. The keys were created evenly over their lifetime, or since a refill."""
    revision = (100 + day) * REVISIONS_PER_DAY
    created = [revision - key * lifetime_days * REVISIONS_PER_DAY // KEYS for key in range(KEYS)]
    if 0 < refilled_on <= day:
        created = [max(item, (100 + refilled_on) * REVISIONS_PER_DAY - 1) for item in created]
    ages, time = KeyAges.of([1] * permanent + created), START + timedelta(days=day)
    return Contents(name=str(day), timeline_id="a", keys=ages.keys, revision=revision, key_ages=ages, started_at=time)


def retain(series: Iterable[Contents], limits: Limits) -> list[Contents]:
    """Apply retention after each backup, and return those that remain."""
    stored = list[Contents]()
    for latest in series:
        stored.append(latest)
        expired = expired_backups(list(map(aging, stored)), limits, DAILY, compare_backups(stored))
        names = {item.name for item in expired}
        stored = [item for item in stored if item.name not in names]
    return stored


def aging(item: Contents) -> AgingBackup:
    time = START + timedelta(days=int(item.name))
    return AgingBackup(name=item.name, scheduled_at=time, created_at=time, good=True, revision=item.revision or 0)


def losses(series: Sequence[Contents]) -> dict[str, Loss]:
    return dict(compare_backups(series).losses)


@pytest.mark.merge
@pytest.mark.parametrize(
    ("lifetime_days", "permanent", "limits", "max_backups"),
    [
        (60, 0, MONTHLY, 30),
        (60, 10, MONTHLY, 30),
        (14, 0, MONTHLY, 60),
        (60, 0, Limits(tiers={"yearly": 3}), 12),
        (60, 0, Limits(max_age_seconds=90 * 86400), 91),
    ],
)
def test_ordinary_turnover_holds_no_backup(
    lifetime_days: int, permanent: int, limits: Limits, max_backups: int
) -> None:
    stored = retain((contents(day, lifetime_days, permanent=permanent) for day in range(400)), limits)
    succession = compare_backups(stored, are_related=True)
    assert (succession.held, succession.deficient) == ((), frozenset())
    assert len(stored) <= max_backups


@pytest.mark.parametrize("last_day", [100, 101, 200])
def test_sudden_replacement_stays_held_despite_turnover(last_day: int) -> None:
    stored = retain((contents(day, 60, refilled_on=100) for day in range(last_day + 1)), MONTHLY)
    assert losses(stored)["99"] is Loss.KEYS_REPLACED


def test_replacement_between_two_distant_backups_stays_held() -> None:
    series = [contents(day, 60, refilled_on=29) for day in (0, 30, 31, 60)]
    assert losses(series) == {"0": Loss.KEYS_REPLACED}
    unchecked = replace(contents(1, 60), key_ages=None)
    assert losses([series[0], unchecked, *series[1:]])["0"] is Loss.KEYS_REPLACED


def test_replacement_over_a_few_days_is_held() -> None:
    assert Loss.KEYS_REPLACED in losses([contents(day, 5) for day in range(7)]).values()


def test_replacement_at_an_unknown_pace_is_held() -> None:
    series = [replace(contents(day, 60), started_at=None) for day in range(70)]
    assert Loss.KEYS_REPLACED in losses(series).values()
