"""Tests for passing keys to libraries by path."""

import os
import tempfile
from pathlib import Path

import pytest

from etcd_operator.clients import memory_file as module
from etcd_operator.clients.memory_file import memory_file


@pytest.mark.skipif(not Path("/dev/shm").is_dir(), reason="needs a file system in memory")
@pytest.mark.parametrize("lacks_memfd", [False, True])
def test_linux_needs_no_writable_disk(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, lacks_memfd: bool) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "absent"))
    if lacks_memfd:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    with memory_file(b"key") as path:
        assert Path(path).read_bytes() == b"key"
    assert not Path(path).exists()


def test_other_systems_use_a_private_temporary_file(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(module, "_SHARED_MEMORY", str(tmp_path / "absent"))
    with memory_file(b"key") as path:
        assert Path(path).read_bytes() == b"key"
        assert Path(path).stat().st_mode & 0o777 == 0o600
    assert not Path(path).exists()
