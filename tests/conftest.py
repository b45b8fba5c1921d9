"""Configuration for all test layers."""

import gc
from collections import Counter

import pytest
from hypothesis import settings

from devtools.areas import AREAS, areas_of

# Property tests generate the same examples in every run.
settings.register_profile("deterministic", derandomize=True, database=None, deadline=None)
settings.load_profile("deterministic")


def pytest_configure(config: pytest.Config) -> None:
    """Register one marker for each feature area."""
    for area in AREAS:
        config.addinivalue_line("markers", f"{area}: a feature area (see hack/devtools/areas.py)")


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning all imported modules and collected tests again and again."""
    gc.freeze()
    gc.set_threshold(100_000)  # Frequent collections would take a tenth of the simulator's time.


@pytest.hookimpl(tryfirst=True)  # The markers must exist before pytest evaluates `-m`.
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Add the area markers. Mark platform tests as slow, and all but every Nth case of a `sampled` test."""
    cases: Counter[str] = Counter()
    for item in items:
        for area in areas_of(item.path):
            item.add_marker(area)
        if item.get_closest_marker("platform"):
            item.add_marker("slow")
        if sampled := item.get_closest_marker("sampled"):
            function = item.nodeid.partition("[")[0]
            if cases[function] % sampled.kwargs["every"]:
                item.add_marker("slow")
            cases[function] += 1
