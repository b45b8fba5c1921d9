"""A pytest plugin that records the result and duration of each test, so that `hack/test --resume` can continue a run.

The record has one JSON object per line. A line is written when its test ends, so the record survives a killed run.
"""

import json
import time
from collections import defaultdict
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """The result of one test.

    Attributes:
        test: pytest's node ID.
        outcome: "passed", "failed" or "skipped". A failed setup or teardown fails the test.
        seconds: The duration, including setup and teardown.
        code: Identifies the source code that the test ran on.
        failure: The traceback and diagnostics of a failed test. pytest prints them only when the whole layer ends.
    """

    test: str
    outcome: str
    seconds: float
    code: str
    failure: str = ""


def read_passed(record: Path) -> dict[str, Result]:
    """Return the tests whose latest result is "passed", by node ID. A missing record has none."""
    lines = record.read_text().splitlines() if record.exists() else []
    latest = {result.test: result for result in (Result(**json.loads(line)) for line in lines)}
    return {test: result for test, result in latest.items() if result.outcome == "passed"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record", type=Path, help="append each result to this file, and deselect what passed in it")
    parser.addoption("--code", default="", help="identifies the source code in the record")
    parser.addoption("--stop-at", type=float, help="skip the tests that would start after this Unix time")


def pytest_configure(config: pytest.Config) -> None:
    # pytest-xdist forwards the reports of its workers to the main process.
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(config.getoption("record"), config.getoption("code")))


@pytest.hookimpl(trylast=True)  # `sampled` tests are marked by their position among all cases.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests that have passed. The steps of a journey depend on each other, so all or none of them run."""
    passed = read_passed(config.getoption("record"))
    unfinished_files = {item.path for item in items if item.nodeid not in passed}

    def must_run(item: pytest.Item) -> bool:
        return item.path in unfinished_files if item.get_closest_marker("journey") else item.nodeid not in passed

    config.hook.pytest_deselected(items=[item for item in items if not must_run(item)])
    items[:] = filter(must_run, items)


#: The journey whose steps have started. The time limit does not interrupt it.
_JOURNEY = pytest.StashKey[Path]()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    stop_at, stash = item.config.getoption("stop_at"), item.config.stash
    if stop_at is not None and time.time() > stop_at and stash.get(_JOURNEY, None) != item.path:
        pytest.skip("The time limit has passed.")
    if item.get_closest_marker("journey"):
        stash[_JOURNEY] = item.path


def _describe_failure(report: pytest.TestReport) -> str:
    return "\n".join([report.longreprtext, *(f"--- {title}\n{text}" for title, text in report.sections)])


class _Recorder:
    def __init__(self, record: Path, code: str) -> None:
        self._record = record
        self._code = code
        self._reports: defaultdict[str, list[pytest.TestReport]] = defaultdict(list)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports[report.nodeid].append(report)
        if report.when != "teardown":
            return
        reports = self._reports.pop(report.nodeid)
        outcomes = {phase.outcome for phase in reports}
        outcome = next(outcome for outcome in ("failed", "skipped", "passed") if outcome in outcomes)
        seconds = round(sum(phase.duration for phase in reports), 3)
        failure = "\n".join(_describe_failure(phase) for phase in reports if phase.failed)
        result = Result(test=report.nodeid, outcome=outcome, seconds=seconds, code=self._code, failure=failure)
        with self._record.open("a") as file:
            file.write(json.dumps(asdict(result)) + "\n")
