"""Configuration for all test layers."""

import gc
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import settings

from devtools.areas import AREAS, find_area

TESTS = Path(__file__).resolve().parent
#: The tests of these layers share no server or cluster, so any worker can run any of them.
PARALLEL_LAYERS = (TESTS / "unit", TESTS / "model")
SCENARIOS = TESTS / "model" / "scenarios"

# Property tests generate the same examples in every run.
settings.register_profile("deterministic", derandomize=True, database=None, deadline=None)
settings.load_profile("deterministic")


def _selected_paths(config: pytest.Config) -> list[Path]:
    return [Path(argument.partition("::")[0]).resolve() for argument in config.args]


def _names_files(config: pytest.Config) -> bool:
    return any(path.is_file() for path in _selected_paths(config))


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    """Use one worker for each core only for whole directories of the `PARALLEL_LAYERS`. Otherwise, use none."""
    is_independent = all(any(map(path.is_relative_to, PARALLEL_LAYERS)) for path in _selected_paths(config))
    shows_output = config.option.capture == "no"  # pytest-xdist drops the output of its workers.
    return None if is_independent and not shows_output and not _names_files(config) else 0


def pytest_configure(config: pytest.Config) -> None:
    """Register one marker for each area."""
    for area in AREAS:
        config.addinivalue_line("markers", f"{area}: an area (see hack/devtools/areas.py)")


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Show the selection, because pytest-xdist does not count the deselected tests."""
    markers = config.option.markexpr
    return [f'selected markers: {markers} (-m "" selects all tests)'] if markers else []


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning all imported modules and collected tests again and again."""
    gc.freeze()
    gc.set_threshold(100_000)  # Frequent collections would take a tenth of the simulator's time.


@pytest.hookimpl(tryfirst=True)  # The markers must exist before pytest evaluates `-m`.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark each test with its area and its tier.

    A test that the user requests by file, with `-k` or with `--last-failed` runs in either tier, unless it is slow.
    """
    is_requested = _names_files(config) or config.option.keyword or config.getoption("lf", default=False)
    _mark_unsampled_cases(items)
    _mark_further_scenarios(items)
    for item in items:
        if item.path.is_relative_to(TESTS) and (area := find_area(item.path.relative_to(TESTS))):
            item.add_marker(area)
        if is_requested and not item.get_closest_marker("slow"):
            item.add_marker("quick")
            item.add_marker("merge")
        elif _is_quick(item):
            item.add_marker("quick")


def _is_quick(item: pytest.Item) -> bool:
    return not (item.get_closest_marker("slow") or item.get_closest_marker("merge"))


def _mark_unsampled_cases(items: list[pytest.Item]) -> None:
    """Mark all but every Nth case of a `sampled` test as slow."""
    cases: Counter[str] = Counter()
    for item in items:
        if sampled := item.get_closest_marker("sampled"):
            function = item.nodeid.partition("[")[0]
            if cases[function] % sampled.kwargs["every"]:
                item.add_marker("slow")
            cases[function] += 1


def _mark_further_scenarios(items: list[pytest.Item]) -> None:
    """Keep the first unmarked scenario of each file in the quick tier, and move the others to the merge tier."""
    covered_files: set[Path] = set()
    for item in filter(_is_quick, items):
        if item.path in covered_files:
            item.add_marker("merge")
        elif item.path.is_relative_to(SCENARIOS):
            covered_files.add(item.path)
