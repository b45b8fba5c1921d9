"""What a command prints while an operation advances."""

import sys
from itertools import count
from types import SimpleNamespace

import pytest

from kubectl_etcd import terminal

MESSAGES = ("Downloading (10%).", "Downloading (10%).", "Downloading (20%).", "Starting.", "")


def show_messages(capsys: pytest.CaptureFixture[str]) -> str:
    with terminal.status_lines() as show:
        for message in MESSAGES:
            show(message)
    return capsys.readouterr().err


def test_log_gets_one_line_for_a_quick_step(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "time", SimpleNamespace(monotonic=count(step=1).__next__))
    assert show_messages(capsys) == "   1s  Downloading (10%).\n   4s  Starting.\n"


def test_log_gets_each_percentage_of_a_slow_step(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "time", SimpleNamespace(monotonic=count(step=10).__next__))
    assert show_messages(capsys) == "  10s  Downloading (10%).\n  30s  Downloading (20%).\n  40s  Starting.\n"


def test_terminal_gets_one_line_and_a_bar(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    output = show_messages(capsys)
    assert output.count("Downloading") == 1
    assert "━" in output
    assert " 20%" in output
