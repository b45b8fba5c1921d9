"""The store benchmark runs to its end on a small store, and the plugin's output matches the workload."""

from pathlib import Path

import pytest

from devtools.bench.store.measure import measure
from devtools.bench.store.recording import RecordedStore
from devtools.bench.store.workload import HOUR_SECONDS, Workload


@pytest.mark.merge
def test_computed_keys_are_the_result_of_the_writes() -> None:
    workload = Workload(rate=1)
    end = workload.revision_at(HOUR_SECONDS + 500)
    pairs = {pair.key: pair for pair in workload.pairs_at(workload.start_revision)}
    for event in workload.events(workload.start_revision, end):
        previous = pairs.pop(event.kv.key, None)
        if event.type:
            assert previous is not None
        else:
            assert event.kv.version == (previous.version if previous else 0) + 1
            pairs[event.kv.key] = event.kv
    assert list(pairs.values()) == workload.pairs_at(end)


@pytest.mark.slow
def test_benchmark_finds_no_mismatch(tmp_path: Path) -> None:
    store = RecordedStore(cache_folder=tmp_path, hours=3, rate=1)
    report = measure(store, keeps_segments=True, has_baseline=True)
    assert report["mismatches"] == 0
    assert report["get_requests"] < 500 < report["floor_get_requests"]
    assert report.keys() >= {"get_s", "history_s", "week_s", "summary_s", "backups_s", "snapshot_ratio"}
