"""Tests the exclusive creation of files in a backup store on a volume."""

import asyncio
import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.folder import Folder


def files_in(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


async def test_only_one_of_several_concurrent_creations_succeeds(tmp_path: Path) -> None:
    contents = [f"backup {number}".encode() for number in range(8)]

    results = await asyncio.gather(*(Folder(tmp_path).create("name.json", content) for content in contents))

    assert results.count(True) == 1
    assert files_in(tmp_path) == {"name.json": contents[results.index(True)]}


async def test_create_works_on_a_volume_without_hard_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EOPNOTSUPP, "Operation not supported")))

    results = [await Folder(tmp_path).create("name.json", content) for content in (b"first", b"second")]

    assert results == [True, False]
    assert files_in(tmp_path) == {"name.json": b"first"}


async def test_create_fails_after_an_io_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EIO, "Input/output error")))

    with pytest.raises(StoreError):
        await Folder(tmp_path).create("name.json", b"first")

    assert files_in(tmp_path) == {}
