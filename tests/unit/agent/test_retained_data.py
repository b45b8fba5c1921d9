"""Room for restored data on a member's volume: a member serves from the same one, and must not run out of it."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.agent.restore import stage
from etcd_operator.core.pki import inspect


def kept(volume: Path, size: int) -> None:
    database = volume / "before" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(bytes(size))


def with_free(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))


def test_a_rollback_is_refused_where_its_copies_do_not_fit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept(tmp_path, 1000)
    with_free(monkeypatch, stage.RESERVE + 1999)
    with pytest.raises(FailedError, match=r"set a larger spec\.storage\.size"):
        stage.prepare_copy(tmp_path, "new", "before")
    with_free(monkeypatch, stage.RESERVE + 2000)
    stage.prepare_copy(tmp_path, "new", "before")
    assert (tmp_path / "new.filling").is_dir()


def test_the_etcd_that_serves_it_takes_the_program_that_saves_it_for_root(tmp_path: Path) -> None:
    kept(tmp_path, 1)
    stage.prepare_copy(tmp_path, "new", "before")
    found = inspect((tmp_path / "new.filling" / "tls" / "tls.crt").read_bytes())
    assert (found.common_name, found.names) == ("root", frozenset({"127.0.0.1"}))


def test_a_rollback_to_data_that_is_gone_says_so_for_good(tmp_path: Path) -> None:
    with pytest.raises(FailedError, match="the data of before is gone") as error:
        stage.prepare_copy(tmp_path, "new", "before")
    assert error.value.final
