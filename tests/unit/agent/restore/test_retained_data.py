"""Tests for staging a rollback from retained data on a volume that a running member also uses."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.restore import stage
from etcd_operator.core.pki.inspection import inspect
from etcd_operator.core.snapshot.space import RESERVE_BYTES


def write_retained_data(volume: Path, size: int) -> None:
    database = volume / "before" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(bytes(size))


def set_free_bytes(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))


def test_rollback_is_refused_without_enough_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_retained_data(tmp_path, 1000)
    set_free_bytes(monkeypatch, RESERVE_BYTES + 1999)
    with pytest.raises(AgentError, match=r"Increase spec\.storage\.size"):
        stage.prepare_copy(tmp_path, "new", "before")
    set_free_bytes(monkeypatch, RESERVE_BYTES + 2000)
    stage.prepare_copy(tmp_path, "new", "before")
    assert (tmp_path / "new.staging").is_dir()


def test_temporary_certificate_authenticates_as_root(tmp_path: Path) -> None:
    write_retained_data(tmp_path, 1)
    stage.prepare_copy(tmp_path, "new", "before")
    found = inspect((tmp_path / "new.staging" / "tls" / "tls.crt").read_bytes())
    assert (found.common_name, found.names) == ("root", frozenset({"127.0.0.1"}))


def test_rollback_without_retained_data_fails_permanently(tmp_path: Path) -> None:
    with pytest.raises(AgentError, match="no longer exists") as error:
        stage.prepare_copy(tmp_path, "new", "before")
    assert not error.value.retryable


def test_inaccessible_data_is_not_reported_as_missing(tmp_path: Path) -> None:
    (tmp_path / "before").symlink_to(tmp_path / "before")
    with pytest.raises(OSError, match="symbolic links"):
        stage.prepare_copy(tmp_path, "new", "before")
