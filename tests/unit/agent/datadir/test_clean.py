"""Tests for deleting old data directories."""

import fcntl
from pathlib import Path

import pytest

from etcd_operator.agent.__main__ import main
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.datadir.clean import clean


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    for directory_id in ("i1", "i2", "i3"):
        database = tmp_path / directory_id / "member" / "snap" / "db"
        database.parent.mkdir(parents=True)
        database.write_bytes(b"x" * 100)
    return tmp_path


def list_directories(volume: Path) -> list[str]:
    return sorted(item.name for item in volume.iterdir())


def test_only_named_directories_are_deleted(volume: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["clean", "--result=/dev/null", str(volume), "i1", "i3"]) == 0
    assert list_directories(volume) == ["i2"]
    assert "deleted_bytes" in capsys.readouterr().out


def test_program_succeeds_without_proc(volume: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcd_operator.agent.__main__._PROCESS_STATUS", volume / "absent")
    assert main(["clean", "--result=/dev/null", str(volume), "i1"]) == 0


def test_missing_directory_counts_as_deleted(volume: Path) -> None:
    assert clean(volume, ["i1", "gone"])["deleted_bytes"] >= 100
    assert clean(volume, ["i1"]) == {"deleted_bytes": 0}


def test_interrupted_deletion_is_completed(volume: Path) -> None:
    (volume / "i1").rename(volume / "i1.deleting")
    assert main(["clean", "--result=/dev/null", str(volume), "i1"]) == 0
    assert list_directories(volume) == ["i2", "i3"]


def test_directory_in_use_blocks_all_deletions(volume: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with (volume / "i2/member/snap/db").open("rb+") as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        assert main(["clean", "--result=/dev/null", str(volume), "i1", "i2"]) == 1
    assert list_directories(volume) == ["i1", "i2", "i3"]
    assert "i2 is in use" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["..", ".", "", "/etc", "i1/member", "i1.deleting", "lost+found", "-r"])
def test_invalid_directory_id_is_refused(volume: Path, name: str) -> None:
    with pytest.raises(AgentError):
        clean(volume, ["i1", name])
    assert list_directories(volume) == ["i1", "i2", "i3"]


def test_missing_argument_is_usage_error(volume: Path) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["clean", str(volume)])
