"""A pytest plugin that records the result and duration of each test, so that `hack/test --resume` can continue a run.

The record has one JSON object per line. Lines are written when a test starts and ends, so the record survives a
killed run.
"""

import json
import os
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
        outcome: "passed", "failed" or "skipped". A failed setup or teardown fails the test. If "started" is a test's
            latest outcome, pytest ended during the test.
        seconds: The duration, including setup and teardown.
        code: Identifies the source code that the test ran on.
        failure: The traceback and diagnostics of a failed test. pytest prints them only when the whole layer ends.
        has_failed_teardown: Whether a fixture failed after the test. An earlier test of the file can be the cause.
    """

    test: str
    outcome: str
    seconds: float
    code: str
    failure: str = ""
    has_failed_teardown: bool = False

    @property
    def file(self) -> str:
        return _file_of(self.test)


def _file_of(node_id: str) -> str:
    return node_id.partition("::")[0]


def read_results(record: Path) -> list[Result]:
    """Return all results, oldest first. A missing record has none."""
    lines = record.read_text().splitlines() if record.exists() else []
    return [Result(**json.loads(line)) for line in lines]


def read_latest(record: Path, *, start: int) -> list[Result]:
    """Return the latest result of each test, ignoring the first `start` results."""
    return list({result.test: result for result in read_results(record)[start:]}.values())


def read_passed(record: Path) -> dict[str, Result]:
    """Return the results of the tests that need not run again, by node ID."""
    passed: dict[str, Result] = {}
    for result in read_results(record):
        if result.outcome == "passed":
            passed[result.test] = result
        elif result.has_failed_teardown:
            passed = {test: earlier for test, earlier in passed.items() if earlier.file != result.file}
        else:
            passed.pop(result.test, None)
    return passed


def drop_incomplete_line(record: Path) -> None:
    """Remove what a killed run wrote of its last result. Create the record if it is missing."""
    record.touch()
    os.truncate(record, record.read_bytes().rfind(b"\n") + 1)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record", type=Path, help="append each result to this file, and deselect what passed in it")
    parser.addoption("--code", default="", help="identifies the source code in the record")
    parser.addoption("--run-start", type=int, help="the number of results in the record from before this run")
    parser.addoption("--stop-at", type=float, help="skip the tests that would start after this Unix time")


def pytest_configure(config: pytest.Config) -> None:
    # pytest-xdist forwards the reports of its workers to the main process.
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(config.getoption("record"), config.getoption("code")))


@pytest.hookimpl(trylast=True)  # `sampled` tests are marked by their position among all cases.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests that have passed, and those that this run has already attempted.

    The steps of a journey depend on each other, so all or none of them run. A file in which pytest ended is not
    continued in the same run.
    """
    record, start = config.getoption("record"), config.getoption("run_start")
    attempted = [] if start is None else read_latest(record, start=start)
    finished = {*read_passed(record), *(result.test for result in attempted)}
    abandoned_files = {result.file for result in attempted if result.outcome == "started"}
    unfinished_files = {item.path for item in items if item.nodeid not in finished}

    def must_run(item: pytest.Item) -> bool:
        if _file_of(item.nodeid) in abandoned_files:
            return False
        return item.path in unfinished_files if item.get_closest_marker("journey") else item.nodeid not in finished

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

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._append(Result(test=nodeid, outcome="started", seconds=0.0, code=self._code))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports[report.nodeid].append(report)
        if report.when != "teardown":
            return
        reports = self._reports.pop(report.nodeid)
        outcomes = {phase.outcome for phase in reports}
        outcome = next(outcome for outcome in ("failed", "skipped", "passed") if outcome in outcomes)
        seconds = round(sum(phase.duration for phase in reports), 3)
        failure = "\n".join(_describe_failure(phase) for phase in reports if phase.failed)
        result = Result(
            test=report.nodeid,
            outcome=outcome,
            seconds=seconds,
            code=self._code,
            failure=failure,
            has_failed_teardown=report.failed,
        )
        self._append(result)

    def _append(self, result: Result) -> None:
        with self._record.open("a") as file:
            file.write(json.dumps(asdict(result)) + "\n")
