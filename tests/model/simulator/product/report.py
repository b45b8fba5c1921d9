"""Runs many random histories, and reports the failures and how often each feature and each pair occurred."""

import argparse
import gc
import logging
import os
import sys
import traceback
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from itertools import combinations

import structlog

from model.simulator.product.history import (
    ADVISED_RECOVERY,
    CHOICE,
    CONSENT,
    FEATURES,
    LASTING_FAULTS,
    LATEST,
    Coverage,
    run_history,
)
from model.simulator.product.mishaps import MISHAPS
from model.simulator.product.operations import OPERATIONS
from model.simulator.product.unmanaged import EVENTS, FOREIGN_EVENTS

#: A feature or a pair is rare if it occurs in a smaller fraction of the histories. Each history chooses about two of
#: the 153 pairs, so one in 75 is the most that all pairs can reach.
MIN_FEATURE_FRACTION, MIN_PAIR_FRACTION = 0.02, 0.005
#: Fewer histories are too few to call anything rare.
MIN_HISTORIES_FOR_RARITY = 1000


def _try_history(seed: int) -> Coverage | str:
    """Return the history's coverage, or the description of its failure."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    gc.set_threshold(100_000)  # Frequent collections would take a tenth of the time.
    try:
        return run_history(seed)
    except Exception as error:  # noqa: BLE001 - the report lists every failure
        return "".join(traceback.format_exception(error, limit=-3))


def _print_coverage(covered: Sequence[Coverage]) -> list[str]:
    """Print in how many histories each feature and each pair occurred. Return the rare ones."""
    features = Counter(name for coverage in covered for name in coverage.features)
    pairs = Counter(pair for coverage in covered for pair in coverage.pairs)
    mishaps = MISHAPS | EVENTS | FOREIGN_EVENTS
    names = [*OPERATIONS, *FEATURES, *mishaps, CONSENT, LASTING_FAULTS, LATEST, CHOICE, ADVISED_RECOVERY]
    for name in names:
        print(f"{features[name]:6} {name}")
    print(f"\n{'':19}" + "".join(f"{number:4}" for number in range(1, len(OPERATIONS))))
    for number, name in enumerate(OPERATIONS, 1):
        earlier = list(OPERATIONS)[: number - 1]
        print(f"{number:2} {name:16}" + "".join(f"{pairs[frozenset((name, other))]:4}" for other in earlier))
    rare = [name for name in names if features[name] < MIN_FEATURE_FRACTION * len(covered)]
    rare_pairs = (
        pair for pair in combinations(OPERATIONS, 2) if pairs[frozenset(pair)] < MIN_PAIR_FRACTION * len(covered)
    )
    return [*rare, *map(" with ".join, rare_pairs)]


def main() -> int:
    parser = argparse.ArgumentParser(prog="hack/simulate", description=__doc__)
    parser.add_argument("--histories", type=int, default=MIN_HISTORIES_FOR_RARITY, help="How many to run.")
    parser.add_argument("--seed", type=int, default=0, help="The seed of the first history.")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="How many to run at a time.")
    options = parser.parse_args()
    covered: list[Coverage] = []
    with ProcessPoolExecutor(options.jobs) as pool:
        seeds = range(options.seed, options.seed + options.histories)
        for done, outcome in enumerate(pool.map(_try_history, seeds), 1):
            if isinstance(outcome, str):
                print(outcome, flush=True)
            else:
                covered.append(outcome)
            if done % 50 == 0:
                print(f"{done} of {options.histories} histories have run.", file=sys.stderr, flush=True)
    rare = _print_coverage(covered)
    is_too_rare = bool(rare) and options.histories >= MIN_HISTORIES_FOR_RARITY
    if is_too_rare:
        print(f"\nToo rare: {', '.join(rare)}")
    print(f"\n{len(covered)} passed, {options.histories - len(covered)} failed")
    return int(is_too_rare or len(covered) < options.histories)


if __name__ == "__main__":
    sys.exit(main())
