"""Tests for staging restored data on a member's volume."""

import fcntl
import json
from pathlib import Path

import pytest

from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.agent.restore import stage


def run(volume: Path, command: str, name: str = "restored") -> int:
    return stage.main([command, str(volume), name, f"--result={volume / 'told'}"])


def write_staged_database(volume: Path) -> Path:
    """Create the database file that etcdutl would write."""
    database = volume / "restored.filling" / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"keys")
    return database


def test_finish_renames_staged_directory(tmp_path: Path) -> None:
    assert run(tmp_path, "prepare") == 0
    write_staged_database(tmp_path)
    (tmp_path / "restored.filling" / "snapshot.db").write_bytes(b"snapshot")
    assert run(tmp_path, "finish") == 0
    assert (tmp_path / "restored" / "member" / "snap" / "db").read_bytes() == b"keys"
    assert not (tmp_path / "restored.filling").exists()


def test_prepare_removes_earlier_attempt(tmp_path: Path) -> None:
    write_staged_database(tmp_path)
    (tmp_path / "restored").mkdir()
    assert run(tmp_path, "prepare") == 0
    assert not any((tmp_path / "restored.filling").iterdir())
    assert not (tmp_path / "restored").exists()


def test_directory_in_use_is_preserved(tmp_path: Path) -> None:
    database = tmp_path / "restored" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"served")
    with database.open("rb+") as locked_file:
        fcntl.flock(locked_file, fcntl.LOCK_EX)
        assert run(tmp_path, "prepare") != 0
    result = json.loads((tmp_path / "told").read_text())
    assert result["final"]
    assert "in use" in result["error"]
    assert database.exists()


@pytest.mark.parametrize("name", ["..", "a/b", "", "x.filling"])
def test_invalid_directory_name_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(FailedError, match="no directory"):
        stage.prepare(tmp_path, name)


def test_insufficient_space_is_reported(tmp_path: Path) -> None:
    with pytest.raises(FailedError, match=r"set a larger spec\.storage\.size"):
        stage.check_volume_space(tmp_path, 2**60)
