"""A file that could hold later data is never skipped silently, and an unknown format is never called damage."""

import hashlib
import json
import shutil
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.codec import SegmentEncoder
from etcd_operator.agent.replay.fetch import fetch
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.core.compression import zstd
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.segments import CHECKSUM_CHARS, MAX_UNRECOGNIZED_FILES, Recording, Segment
from etcd_operator.core.store.selection import Query
from etcd_operator.core.store.windows import Target
from kubectl_etcd.errors import CommandError
from support.past import SINCE_START, Past
from support.stored_backups import save_backup


@pytest.fixture
def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    return Past(tmp_path, capsys, monkeypatch)


@pytest.fixture
async def segment(past: Past) -> Path:
    """The last of two segments after a backup. It has revision 4."""
    await past.back_up()
    past.history.write({b"/app/a": b"1"})
    await past.record()
    past.history.write({b"/app/a": b"2"})
    return await past.record()


async def refusal(past: Past, query: Query | None = None) -> AgentError:
    with pytest.raises(AgentError) as raised:
        await select_point(query or Query(), past.store)
    assert "damaged" not in f"{raised.value.code} {raised.value}".lower()
    return raised.value


@pytest.mark.parametrize("name", ["{}.lz4", "{}2", "0001.pack", "v2_{}"])
async def test_latest_point_is_refused(past: Past, segment: Path, name: str) -> None:
    renamed = segment.with_name(name.format(segment.name))
    shutil.move(segment, renamed)
    message = str(await refusal(past))
    assert renamed.name in message
    assert "from.revision 3" in message
    assert renamed.name in str(await refusal(past, Query(target=Target(revision=4))))
    assert (await select_point(Query(target=Target(revision=3)), past.store))["replayed_revision"] == 3


@pytest.mark.merge
def test_plugin_lists_the_file_and_reads_no_older_data_instead(past: Past, segment: Path) -> None:
    renamed = segment.rename(segment.with_suffix(".lz4"))
    path = f"{renamed.parent.name}/{renamed.name}"
    assert f"\n  {path}\n" in past.read("backups")[1]
    assert json.loads(past.read("backups", "-ojson")[0])["unrecognizedFiles"] == [path]
    for command in (("get", "--prefix=/app"), ("history", "--prefix=/app", SINCE_START)):
        with pytest.raises(CommandError, match=renamed.name):
            past.read(*command)


@pytest.mark.parametrize(
    "name",
    [
        *(".DS_Store", "._{}", ".{}.partial", "Thumbs.db", "desktop.ini", "Icon\r", "@eaDir", "lost+found"),
        *("README", "notes.txt", "index.html", "SHA256SUMS", "{}.bak", "{} (1)"),
    ],
)
async def test_harmless_file_changes_nothing(past: Past, segment: Path, name: str) -> None:
    for folder in (segment.parent, segment.parent.parent):
        (folder / name.format(segment.name)).write_bytes(b"x")
    assert (await select_point(Query(), past.store))["replayed_revision"] == 4


@pytest.mark.parametrize(("name", "is_listed"), [("", False), ("packs/", False), ("packs/1.pack", True)])
def test_bucket_has_directory_markers_and_subfolders(name: str, is_listed: bool) -> None:
    assert bool(Recording().with_files([name]).unrecognized) == is_listed


def test_names_are_escaped_and_limited() -> None:
    ranges = [f"ns.e1.{revision:019d}-{revision:019d}.x" for revision in range(3 * MAX_UNRECOGNIZED_FILES)]
    listed = (
        Recording()
        .with_files([ranges[-1], "ns.e1.{0}-{0}\x1b\udcff".format("9" * 19)])
        .with_files(ranges[:-1])
        .unrecognized
    )
    assert (len(listed), listed[-2], listed[-1][45:]) == (MAX_UNRECOGNIZED_FILES, ranges[-1], "\\x1b\\udcff")


@pytest.mark.merge
@pytest.mark.parametrize("content", [zstd.compress(b"etcd-segment-2\nrecords"), b"another compression"])
async def test_segment_of_another_version_is_not_damaged(past: Past, segment: Path, content: bytes) -> None:
    parsed = Segment.parse(segment.name)
    assert parsed is not None
    name = replace(parsed, checksum=hashlib.sha256(content).hexdigest()[:CHECKSUM_CHARS]).name
    shutil.move(segment, segment.with_name(name))
    segment.with_name(name).write_bytes(content)
    assert f"{name} has a format that this release cannot read" in str(await refusal(past))
    (base,) = (await read_catalog(past.store)).bases
    with pytest.raises(AgentError, match="has a format") as raised:
        await fetch(past.store, base.name, past.folder / "snapshot.db", target=MergeTarget(revision=4))
    assert raised.value.code is ErrorCode.POINT_NOT_RESTORABLE
    assert (await read_catalog(past.store)).recording.invalid == ()
    idle = replace(parsed.span, first_revision=5, last_revision=4)
    later, idle_content = SegmentEncoder(()).finish(idle)
    segment.with_name(later.name).write_bytes(idle_content)
    assert "Use the release that wrote them" in " ".join(past.read("backups", "--verify=Checksum")[1].split())
    listing = json.loads(past.read("backups", "--verify=Checksum", "-ojson")[0])
    assert listing["unrecognizedFiles"] == [f"{segment.parent.name}/{name}"]


@pytest.mark.parametrize("operation", [shutil.move, shutil.copy])
async def test_renamed_backup_is_not_skipped(past: Past, operation: Callable[[Path, Path], object]) -> None:
    await save_backup(past.store, "first", age=timedelta(hours=1))
    await save_backup(past.store, "second", revision=2000)
    for path in list((past.folder / "store").glob("second.*")):
        operation(path, path.with_name(path.name.replace("second", "kept")))
    if operation is shutil.copy:
        assert (await select_point(Query(), past.store))["name"] == "second"
    else:
        assert "files of backup second" in str(await refusal(past))


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        ({"new.json": '{"format": 3}'}, "has format 3"),
        ({"new.json": '{"format": 3}', "new.1a2b3c4d.db.zst": ""}, "has format 3"),
        ({"new.manifest": "", "new.1a2b3c4d.db.lz4": ""}, "new.1a2b3c4d.db.lz4 has a format"),
    ],
)
async def test_backup_of_another_version_is_not_skipped(
    past: Past, segment: Path, files: dict[str, str], cause: str
) -> None:
    for name, content in files.items():
        (past.folder / "store" / name).write_text(content)
    for query in (Query(), Query(name="new")):
        assert cause in str(await refusal(past, query))
