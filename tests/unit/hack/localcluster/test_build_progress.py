"""Tests of progress reporting in logs and terminals."""

from __future__ import annotations

import io
import re
import threading

import pytest

from localcluster import progress
from localcluster.progress import Progress, Step, duration


class LineCountingStream(io.StringIO):
    """A stream that sets an event once it has received `wanted` lines."""

    def __init__(self, wanted: int) -> None:
        super().__init__()
        self._wanted = wanted
        self.enough = threading.Event()

    def write(self, text: str) -> int:
        written = super().write(text)
        if self.getvalue().count("\n") >= self._wanted:
            self.enough.set()
        return written


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def without_times(text: str) -> list[str]:
    assert all(re.match(r"\d\d:\d\d:\d\d ", line) for line in text.splitlines())
    return [line[9:] for line in text.splitlines()]


def test_short_step_logs_one_line() -> None:
    log = io.StringIO()
    out = Progress(stream=log)
    with out.step("Packing"):
        pass
    out.note("Ready")
    assert without_times(log.getvalue()) == ["Packing", "Ready"]


def test_long_step_logs_progress_and_duration(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "PLAIN_INTERVAL", 0.01)
    monkeypatch.setattr(progress, "SHORT", 0.0)
    log = LineCountingStream(wanted=3)
    with Progress(total=2, stream=log).step("Building", estimate=300) as step:
        step.set_progress(30, 100)
        step.set_detail("k8s.io/api")
        assert log.enough.wait(10)
    lines = without_times(log.getvalue())
    assert lines[0] == "1/2 Building (about 5 min 0 s)"
    assert re.fullmatch(r"1/2 Building: 30 of 100, k8s.io/api, about .* left", lines[2])
    assert re.fullmatch(r"1/2 Building: done in \d\.\d s", lines[-1])
    assert "\r" not in log.getvalue()
    assert "\x1b" not in log.getvalue()


def test_failed_step_is_logged() -> None:
    log = io.StringIO()
    with pytest.raises(RuntimeError), Progress(stream=log).step("Building"):
        raise RuntimeError
    assert without_times(log.getvalue())[-1].startswith("Building: failed after 0.")


def test_terminal_shows_one_line_per_finished_step(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    screen = Terminal()
    out = Progress(total=2, stream=screen)
    with out.step("Build [all]", estimate=5) as step:
        step.set_progress(1, 2)
    with pytest.raises(RuntimeError), out.step("Load"):
        raise RuntimeError
    output = re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", screen.getvalue())
    assert "✓ 1/2 Build [all] 0." in output
    assert "✗ 2/2 Load 0." in output


@pytest.mark.parametrize(
    ("estimate", "done", "total", "elapsed", "left"),
    [
        (300, 0, None, 100, 200),  # only the estimate is known
        (300, 0, None, 400, 1),  # the estimate is exceeded
        (None, 0, None, 10, None),
        (None, 25, 100, 10, 30),  # a quarter took 10 s
        (100, 50, 100, 100, 50.5),  # halfway: the mean of 100 s (measured rate) and 1 s (estimate)
    ],
)
def test_time_left(estimate: float | None, done: int, total: int | None, elapsed: float, left: float | None) -> None:
    step = Step("x", estimate=estimate, started=0.0)
    if total:
        step.set_progress(done, total)
    assert step.remaining_seconds(elapsed) == left


def test_fraction_never_exceeds_one() -> None:
    step = Step("x", estimate=10, started=0.0)
    assert step.fraction(5) == 0.5
    assert step.fraction(500) == 0.99
    step.set_progress(7, 5)
    assert step.fraction(1) == 1.0
    assert Step("x", started=0.0).fraction(1) is None


@pytest.mark.parametrize(
    ("seconds", "text"), [(0.42, "0.4 s"), (9.96, "10 s"), (59.4, "59 s"), (59.6, "1 min 0 s"), (320, "5 min 20 s")]
)
def test_duration_format(seconds: float, text: str) -> None:
    assert duration(seconds) == text
