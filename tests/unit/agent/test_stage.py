"""Filling a volume: whole directories or none, and never over data that an etcd has open."""

import fcntl
import json
from pathlib import Path

import pytest

from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.agent.restore import stage


def run(volume: Path, command: str, name: str = "restored") -> int:
    return stage.main([command, str(volume), name, f"--result={volume / 'told'}"])


def made(volume: Path) -> Path:
    """What etcdutl has made in the folder."""
    database = volume / "restored.filling" / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"keys")
    return database


def test_a_directory_gets_its_name_when_it_is_whole(tmp_path: Path) -> None:
    assert run(tmp_path, "prepare") == 0
    made(tmp_path)
    (tmp_path / "restored.filling" / "snapshot.db").write_bytes(b"snapshot")
    assert run(tmp_path, "finish") == 0
    assert (tmp_path / "restored" / "member" / "snap" / "db").read_bytes() == b"keys"
    assert not (tmp_path / "restored.filling").exists()


def test_what_an_earlier_try_left_goes_first(tmp_path: Path) -> None:
    made(tmp_path)
    (tmp_path / "restored").mkdir()
    assert run(tmp_path, "prepare") == 0
    assert not any((tmp_path / "restored.filling").iterdir())
    assert not (tmp_path / "restored").exists()


def test_a_directory_that_an_etcd_has_open_stays(tmp_path: Path) -> None:
    database = tmp_path / "restored" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"served")
    with database.open("rb+") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert run(tmp_path, "prepare") != 0
    told = json.loads((tmp_path / "told").read_text())
    assert told["final"]
    assert "in use" in told["error"]
    assert database.exists()


@pytest.mark.parametrize("name", ["..", "a/b", "", "x.filling"])
def test_a_name_that_is_no_directorys_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(FailedError, match="no directory"):
        stage.prepare(tmp_path, name)


def test_a_volume_without_room_is_told_before_anything_is_written(tmp_path: Path) -> None:
    with pytest.raises(FailedError, match=r"set a larger spec\.storage\.size"):
        stage.check_room(tmp_path, 2**60)
