"""How end-to-end tests judge leader elections: by when Leases say that they were renewed."""

import threading
from datetime import UTC, datetime, timedelta

import pytest

from e2e.framework.cluster import Manifest
from e2e.framework.elections import LEASE, Elections
from e2e.framework.hosted import CONTROLLERS


def seen(*renewals: tuple[float, str]) -> Elections:
    """What is seen of Leases that were renewed so many seconds ago, by whom; at first no API server answers."""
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

    made = Elections()
    made.watch(leases, lambda: 1.0, over)
    return made


def test_a_holder_that_renews_keeps_it() -> None:
    elections = seen((12, "a"), (1, "a"))
    elections.check_kept()
    elections.check_led()


def test_a_leader_that_another_one_follows_in_time_is_no_gap_but_a_lost_election() -> None:
    elections = seen((LEASE + 5, "a"), (1, "b"))
    elections.check_led()
    with pytest.raises(AssertionError):
        elections.check_kept()


@pytest.mark.parametrize("renewals", [((2 * LEASE + 2, "a"), (1, "b")), ((2 * LEASE + 1, "a"),)])
def test_nobody_for_longer_than_a_lease_lasts_is_told(renewals: tuple[tuple[float, str], ...]) -> None:
    with pytest.raises(AssertionError):
        seen(*renewals).check_led()


def test_leases_that_nobody_saw_prove_nothing() -> None:
    with pytest.raises(AssertionError):
        Elections().check_led()
