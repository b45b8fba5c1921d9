"""The agent stores an uploaded file only if it is complete."""

import errno
import hashlib
import io
import os
import sys
from pathlib import Path

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.restore import receive
from etcd_operator.core.helper.protocol import ErrorCode

CONTENT = bytes(range(256)) * 100


def send(monkeypatch: pytest.MonkeyPatch, volume: Path, content: bytes) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(content)))
    monkeypatch.setattr(receive, "_BLOCK_BYTES", 10_000)
    receive.main(volume / "file", len(CONTENT), hashlib.sha256(CONTENT).hexdigest())


def test_file_is_stored_without_reading_to_the_end_of_the_input(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    send(monkeypatch, tmp_path, CONTENT + b"more")
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"file": CONTENT}


@pytest.mark.parametrize(
    ("content", "code"),
    [(CONTENT[:-1], ErrorCode.INTERRUPTED), (CONTENT[::-1], ErrorCode.BACKUP_DAMAGED)],
    ids=["truncated", "modified"],
)
def test_bad_upload_leaves_no_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, content: bytes, code: ErrorCode
) -> None:
    with pytest.raises(AgentError) as raised:
        send(monkeypatch, tmp_path, content)
    assert (raised.value.code, list(tmp_path.iterdir())) == (code, [])


def test_full_volume_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def fail(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(AgentError, match="No space left"):
        send(monkeypatch, tmp_path, CONTENT)
    assert list(tmp_path.iterdir()) == []
