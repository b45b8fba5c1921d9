"""What a command prints while an operation advances."""

import sys

import pytest

from kubectl_etcd import terminal

MESSAGES = ("Downloading (10%).", "Downloading (10%).", "Downloading (20%).", "Starting.")


def show_messages(capsys: pytest.CaptureFixture[str]) -> str:
    with terminal.status_lines() as show:
        for message in MESSAGES:
            show(0.0, message)
    return capsys.readouterr().err


def test_log_gets_a_line_for_each_percentage(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_messages(capsys) == "   0s  Downloading (10%).\n   0s  Downloading (20%).\n   0s  Starting.\n"


def test_terminal_gets_one_line_and_a_bar(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    output = show_messages(capsys)
    assert output.count("Downloading") == 1
    assert "━" in output
    assert " 20%" in output
