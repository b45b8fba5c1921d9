"""The etcdutl commands that `kubectl etcd snapshot` prints."""

import json
import shlex
from pathlib import Path
from typing import Any

import pytest

from kubectl_etcd.commands.snapshot import save_from_file
from support.snapshots import database, with_checksum


def member(number: int, **fields: Any) -> bytes:
    entry = {"id": number, "name": f"cp-{number}", "peerURLs": [f"https://192.0.2.{number}:2380"], **fields}
    return json.dumps(entry).encode()


def save(folder: Path, capsys: pytest.CaptureFixture[str], *members: bytes, version: str = "3.6.0") -> str:
    (folder / "source.db").write_bytes(with_checksum(database(members=members, version=version)))
    save_from_file(folder / "source.db", folder / "my backup.db", allow_missing_checksum=False)
    return capsys.readouterr().out


def values_of(flag: str, output: str) -> list[str]:
    commands = [shlex.split(line) for line in output.splitlines() if line.startswith("  etcdutl ")]
    return [words[words.index(flag) + 1] for words in commands if flag in words]


def test_each_member_has_a_command_for_one_cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    output = save(tmp_path, capsys, member(2), member(1), member(3))
    urls = [f"https://192.0.2.{number}:2380" for number in (1, 2, 3)]
    assert values_of("--name", output) == ["cp-1", "cp-2", "cp-3"]
    assert values_of("--initial-advertise-peer-urls", output) == urls
    assert values_of("--data-dir", output) == [*3 * ["my backup.etcd"], str(tmp_path / "my backup.single.etcd")]
    assert values_of("--initial-cluster", output) == 3 * [f"cp-1={urls[0]},cp-2={urls[1]},cp-3={urls[2]}"]
    assert len(set(values_of("--initial-cluster-token", output))) == len(set(values_of("--bump-revision", output))) == 1
    assert values_of("restore", output) == [*3 * ["my backup.db"], str(tmp_path / "my backup.db")]


def test_only_member_keeps_its_name_and_all_peer_urls(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    output = save(tmp_path, capsys, member(1, peerURLs=["https://[2001:db8::1]:2380", "https://a:2380"]))
    assert values_of("restore", output) == [str(tmp_path / "my backup.db")]
    assert values_of("--initial-cluster", output) == ["cp-1=https://[2001:db8::1]:2380,cp-1=https://a:2380"]
    assert values_of("--initial-advertise-peer-urls", output) == ["https://[2001:db8::1]:2380,https://a:2380"]


@pytest.mark.parametrize(("version", "names"), [("3.5.0", ["cp-1", "cp-2"]), ("3.6.0", ["cp-1"])])
def test_unstarted_member_and_certain_learner_are_not_restored(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], version: str, names: list[str]
) -> None:
    unstarted = json.dumps({"id": 3, "peerURLs": ["https://192.0.2.3:2380"]}).encode()
    output = save(tmp_path, capsys, member(1), member(2, isLearner=True), unstarted, version=version)
    assert values_of("--name", output) == names
    assert "192.0.2.3" not in output


@pytest.mark.parametrize(
    "other",
    [
        member(2, name="cp-1"),
        member(2, peerURLs=["https://192.0.2.1:2380"]),
        member(2, peerURLs=[]),
        member(2, name="a,b=c"),
        member(2, name="a\x1b[2J"),
        member(2, peerURLs=["https://a\nb"]),
        member(2, name=5),
        b"[]",
        b"\xff",
    ],
)
def test_unusable_member_list_yields_no_member_commands(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], other: bytes
) -> None:
    output = save(tmp_path, capsys, member(1), other)
    assert len(values_of("restore", output)) == 1
    assert values_of("--name", output) == []
    assert "no usable member list" in output


@pytest.mark.parametrize(("version", "is_named"), [("3.4.0", True), ("3.5.0", True), ("3.6.0", False)])
def test_oldest_etcdutl_is_named_if_the_source_can_have_an_older_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], version: str, is_named: bool
) -> None:
    assert ("etcdutl 3.5.10" in save(tmp_path, capsys, member(1), version=version)) is is_named
