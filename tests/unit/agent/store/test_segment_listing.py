"""How many pages a listing of a bucket takes, and that it misses nothing that a reader needs."""

import contextlib
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from devtools.bench.store import server as s3
from etcd_operator.agent.replay.unpacking import Unpacker
from etcd_operator.agent.store import segments as listing_module
from etcd_operator.agent.store.bucket import Bucket
from etcd_operator.agent.store.segments import SegmentListing, StoredPack, scan_files, stored_name
from etcd_operator.agent.store.settings import BucketSettings
from etcd_operator.core.store.damage_markers import damage_marker
from etcd_operator.core.store.segments import HistoryMarker, Pack, Recording, Segment, Span

TIMELINE = "ns.e1"
#: Each has 100 revisions.
SEGMENT_COUNT = 6000
PACK_SEGMENTS = 300


def span(start: int, stop: int, timeline: str = TIMELINE) -> Span:
    """Return the span of the segments with these numbers."""
    return Span(
        timeline=timeline,
        first_revision=start * 100 + 1,
        last_revision=stop * 100,
        since_ms=(start + 1) * 10_000,
        until_ms=(stop + 1) * 10_000,
    )


def segment_name(covered: Span) -> str:
    return Segment(span=covered, checksum="0" * 32, is_encrypted=False).name


def loose(timeline: str = TIMELINE) -> list[str]:
    return [segment_name(span(number, number + 1, timeline)) for number in range(SEGMENT_COUNT)]


def packs(*, without: int = -1) -> list[str]:
    starts = (start for start in range(0, SEGMENT_COUNT - PACK_SEGMENTS, PACK_SEGMENTS) if start != without)
    spans = (span(start, start + PACK_SEGMENTS) for start in starts)
    return [Pack(span=item, checksum="0" * 32, table_bytes=1, index_bytes=1, segments_bytes=1).name for item in spans]


@pytest.fixture(autouse=True)
def _credentials_and_no_latency(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    monkeypatch.setattr(s3, "LIST_SECONDS", 0)


@contextlib.contextmanager
def serving(names: Iterable[str]) -> Iterator[tuple[SegmentListing, s3.Server]]:
    """Each file has the size of the packs, and no content."""
    server = s3.Server({stored_name("auto", name): s3.Extent(Path(), 0, 4) for name in names})
    with server.run() as endpoint:
        settings = BucketSettings(kind="s3", bucket=s3.BUCKET, prefix="", url="s3://", config={"endpoint": endpoint})
        yield SegmentListing(Bucket(settings)), server


@pytest.mark.parametrize(("without", "pages"), [(-1, 2), (3000, 3)])
async def test_listing_skips_the_segments_that_packs_repeat(without: int, pages: int) -> None:
    markers = [span(2000, 2001).invalid_marker, HistoryMarker(namespace="ns", cluster="a", entry="e0/replaced").name]
    names = [*loose(), *packs(without=without), *markers]
    with serving(names) as (listing, server):
        assert await listing.read_recordings() == {"auto": Recording().with_files(names)}
        files = await listing.find_files(TIMELINE, 250_000)
    assert Recording().with_spans(file.span for file in files).reach(TIMELINE, 250_000) == SEGMENT_COUNT * 100
    assert server.counts["list"] == 1 + pages  # The first request finds the folders.


@pytest.mark.parametrize("is_marked", [False, True])
async def test_listing_does_not_skip_the_segments_of_a_suspect_pack(is_marked: bool) -> None:
    suspect = packs()[10] if is_marked else packs()[10].replace(".1-1-1.", ".1-1-9.")
    markers = [damage_marker(suspect)] if is_marked else []
    with serving([*loose(), *packs(without=3000), suspect, *markers]) as (listing, _):
        names = {name async for page in scan_files(listing.store, "auto") for name in page}
    assert names.issuperset(loose()[3000:3300])
    assert not names.issuperset(loose())


async def test_listing_for_a_revision_skips_earlier_segments_and_other_timelines() -> None:
    with serving([*loose("ns.e0"), *loose(), *loose("ns.e2")]) as (listing, server):
        files = await listing.find_files(TIMELINE, 590_050)
    assert [file.span for file in files] == [span(number, number + 1) for number in range(5900, SEGMENT_COUNT)]
    assert server.counts["list"] == 1 + 4


async def test_segment_that_starts_long_before_the_revision_is_found() -> None:
    long = replace(span(2000, 2001), last_revision=300_000)
    with serving([*loose()[:2000], segment_name(long), *loose()[3000:]]) as (listing, _):
        files = await listing.find_files(TIMELINE, 299_000)
    assert files[0].span == long


async def test_skipped_segments_replace_a_pack_that_is_gone() -> None:
    with serving(loose()) as (listing, server):
        pack = Pack.parse(packs()[10])
        assert pack is not None
        entries = [entry async for entry in Unpacker(listing.store, ()).read_entries([StoredPack("auto", pack)])]
    expected = [span(number, number + 1) for number in range(3000, 3300)]
    assert [entry.span for entry in entries if entry.problem is None] == expected
    assert server.counts["list"] == 3


async def test_folder_with_too_many_files_is_listed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listing_module, "MAX_REMEMBERED_FILES", 1500)
    with serving(loose()) as (listing, _):
        await listing.read_recordings()
        assert len(await listing.find_files(TIMELINE, 0)) == SEGMENT_COUNT
