"""Random histories of all eight kinds keep the promises. `hack/simulate` runs many more, and reports their coverage."""

import pytest

from model.profiles import PROFILE
from model.simulator.product.history import run_history
from model.simulator.product.lifetimes import run_lifetimes


@pytest.mark.merge
@pytest.mark.parametrize("seed", range(PROFILE.product_histories))
def test_history_keeps_the_promises(seed: int) -> None:
    run_history(seed)


@pytest.mark.merge
@pytest.mark.parametrize("seed", range(PROFILE.product_histories * 3 // 8))
def test_repeated_loss_of_a_namespace_keeps_the_newest_data(seed: int) -> None:
    run_lifetimes(seed)
