"""Tests for staging restored data on a member's volume."""

import fcntl
import json
from pathlib import Path

import pytest

from etcd_operator.agent.__main__ import main
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.restore import space, stage


def run(volume: Path, command: str, name: str = "restored") -> int:
    return main([command, str(volume), name, f"--result={volume / 'result'}"])


def write_staged_database(volume: Path) -> Path:
    """Create the database file that etcdutl would write."""
    database = volume / "restored.staging" / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"keys")
    return database


def test_finish_renames_staged_directory(tmp_path: Path) -> None:
    stage.prepare(tmp_path, "restored")
    write_staged_database(tmp_path)
    (tmp_path / "restored.staging" / "snapshot.db").write_bytes(b"snapshot")
    assert run(tmp_path, "stage-finish") == 0
    assert (tmp_path / "restored" / "member" / "snap" / "db").read_bytes() == b"keys"
    assert not (tmp_path / "restored.staging").exists()


def test_prepare_removes_earlier_attempt(tmp_path: Path) -> None:
    write_staged_database(tmp_path)
    (tmp_path / "restored").mkdir()
    stage.prepare(tmp_path, "restored")
    assert not any((tmp_path / "restored.staging").iterdir())
    assert not (tmp_path / "restored").exists()


def test_directory_in_use_is_preserved(tmp_path: Path) -> None:
    database = tmp_path / "restored" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"served")
    with database.open("rb+") as locked_file:
        fcntl.flock(locked_file, fcntl.LOCK_EX)
        assert run(tmp_path, "stage-fetch") != 0
    result = json.loads((tmp_path / "result").read_text())
    assert not result["error"]["retryable"]
    assert result["error"]["code"] == "DataInUse"
    assert database.exists()


@pytest.mark.parametrize("name", ["..", "a/b", "", "x.staging"])
def test_invalid_directory_name_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(AgentError, match="is invalid"):
        stage.prepare(tmp_path, name)


def test_insufficient_space_is_reported(tmp_path: Path) -> None:
    with pytest.raises(AgentError, match=r"Increase spec\.storage\.size"):
        space.check_volume_space(tmp_path, 2**60)
