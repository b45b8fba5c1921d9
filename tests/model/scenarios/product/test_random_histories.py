"""Random histories of all eight kinds keep the promises. `hack/simulate` runs many more, and reports their coverage."""

import pytest

from model.profiles import PROFILE
from model.simulator.product.history import run_history


@pytest.mark.merge
@pytest.mark.parametrize("seed", range(PROFILE.product_histories))
def test_history_keeps_the_promises(seed: int) -> None:
    run_history(seed)
