"""A migration does not depend on the clock of the operator's node."""

from datetime import timedelta

import pytest

from model.scenarios.builders_migration import checked_migration, migration_in

OFFSETS = [timedelta(minutes=1), timedelta(days=-3), timedelta(days=3), timedelta(minutes=-1)]


@pytest.mark.parametrize("offset", OFFSETS, ids=str)
def test_cancellation_lifts_the_fence_despite_a_wrong_operator_clock(offset: timedelta) -> None:
    world = migration_in("Restoring")
    world.operator.clock_offset = offset
    world.pods.failures["migration-lift"] = 1
    world.set_spec(confirm=None)
    world.run_until(lambda: world.status.phase == "Canceled", steps=30)
    assert world.pods.started.count("migration-lift") == 2
    world.assert_canceled("Canceled")


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("offset", OFFSETS, ids=str)
def test_cutover_completes_despite_a_wrong_operator_clock(offset: timedelta) -> None:
    world = checked_migration()
    world.operator.clock_offset = offset
    world.confirm()
    world.assert_completed()
    assert world.pods.started.count("migration-verify") == 1


def test_operator_clock_that_jumps_back_does_not_keep_an_old_proof_valid() -> None:
    world = migration_in("Switching")
    world.operator.clock_offset = timedelta(days=-3)
    world.stop_operator(40)
    world.source.fences.clear()
    world.assert_canceled("FenceLifted")
