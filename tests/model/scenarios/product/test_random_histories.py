"""Random histories of all seven kinds keep the promises. `hack/simulate` runs many more, and reports their coverage."""

import pytest

from model.profiles import PROFILE
from model.simulator.product.history import run_history

#: `hack/test all` has no time for the histories from this one on.
FIRST_PLATFORM_SEED = 24
SEEDS = [
    pytest.param(seed, marks=pytest.mark.platform if seed >= FIRST_PLATFORM_SEED else ())
    for seed in range(PROFILE.product_histories)
]


@pytest.mark.parametrize("seed", SEEDS)
def test_history_keeps_the_promises(seed: int) -> None:
    run_history(seed)
