"""Tests for the end-to-end leader election checks, which use Lease renewal times."""

import threading
from datetime import UTC, datetime, timedelta

import pytest

from devtools.hosted import CONTROLLERS
from e2e.framework.cluster import Manifest
from e2e.framework.elections import LEASE_DURATION_SECONDS, Elections

pytestmark = pytest.mark.merge


def observe_renewals(*renewals: tuple[float, str]) -> Elections:
    """Observe renewals given as (seconds ago, holder). The first request fails, as if no API server responded."""
    over, left = threading.Event(), iter(renewals)
    now, fails = datetime.now(UTC), iter([KeyError("items")])

    def leases() -> list[Manifest]:
        for error in fails:
            raise error
        ago, holder = next(left)
        if ago == renewals[-1][0]:
            over.set()
        spec = {"renewTime": (now - timedelta(seconds=ago)).isoformat(), "holderIdentity": holder}
        return [{"metadata": {"name": name}, "spec": spec} for name in (*CONTROLLERS, "another")]

    elections = Elections()
    elections.watch(leases, lambda: 1.0, over)
    return elections


def test_renewing_holder_passes_both_checks() -> None:
    elections = observe_renewals((12, "a"), (1, "a"))
    elections.check_leaders_unchanged()
    elections.check_timely_failover()


def test_timely_takeover_is_leader_change_but_not_gap() -> None:
    elections = observe_renewals((LEASE_DURATION_SECONDS + 5, "a"), (1, "b"))
    elections.check_timely_failover()
    with pytest.raises(AssertionError):
        elections.check_leaders_unchanged()


@pytest.mark.parametrize(
    "renewals", [((2 * LEASE_DURATION_SECONDS + 2, "a"), (1, "b")), ((2 * LEASE_DURATION_SECONDS + 1, "a"),)]
)
def test_gap_longer_than_lease_fails_check(renewals: tuple[tuple[float, str], ...]) -> None:
    with pytest.raises(AssertionError):
        observe_renewals(*renewals).check_timely_failover()


def test_check_fails_without_observations() -> None:
    with pytest.raises(AssertionError):
        Elections().check_timely_failover()
