"""Times each command on the packed store and on the same data as loose segments, and checks what it prints."""

import contextlib
import json
import os
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from devtools.bench.generated_data import DEPLOYMENT_KEY, START_MS
from devtools.bench.local_plugin import run_plugin
from devtools.bench.store.recording import DAY_HOURS, RecordedStore
from devtools.bench.store.server import BUCKET, Extent, Server
from devtools.bench.store.workload import HOUR_SECONDS
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.snapshot.database import CurrentKeys
from etcd_operator.core.store.segments import from_milliseconds

_DEPLOYMENT = ("deployment/web", "--kube-namespace=shop")
_NAMESPACE = "tenant-7"
_WEEK_HOURS = 7 * DAY_HOURS
_CREDENTIALS = {"AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "bench"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """One command. `rss_mib` is the peak of the larger process. `is_correct` compares with the workload."""

    seconds: float
    requests: int
    downloaded_mib: int
    rss_mib: int
    is_correct: bool


def measure(store: RecordedStore, *, keeps_segments: bool, has_baseline: bool) -> dict[str, Any]:
    """Return the results by their JSON keys. `floor` marks the baseline.

    Args:
        keeps_segments: Leave the packed segments in the store, as Object Lock does.
    """
    store.build()
    objects = store.objects(has_packs=True, keeps_segments=keeps_segments)
    with _serving(store, objects) as commands:
        results = commands.run_all() | {"week": commands.history(hours=_WEEK_HOURS)}
        results["directory_snapshot"] = commands.in_directory(objects).snapshot()
        results["snapshot"] = commands.snapshot()
    rss_mib = max(result.rss_mib for result in results.values())
    if has_baseline:
        with _serving(store, store.objects(has_packs=False, keeps_segments=True)) as commands:
            results |= {f"floor_{name}": result for name, result in commands.run_all().items()}
    report: dict[str, Any] = {"days": store.hours // DAY_HOURS, "rate": store.rate, "files": len(objects)}
    for name, result in results.items():
        report |= {
            f"{name}_s": result.seconds,
            f"{name}_requests": result.requests,
            f"{name}_mib": result.downloaded_mib,
        }
    return report | {
        "snapshot_ratio": round(results["snapshot"].seconds / results["directory_snapshot"].seconds, 2),
        "rss_mib": rss_mib,
        "mismatches": sum(not result.is_correct for result in results.values()),
    }


@contextlib.contextmanager
def _serving(store: RecordedStore, objects: Mapping[str, Extent]) -> Iterator["_Commands"]:
    server = Server(objects)
    with server.run() as endpoint, tempfile.TemporaryDirectory(dir=store.cache_folder) as folder:
        location = Path(folder, "store.json")
        location.write_text(json.dumps({"s3": {"bucket": BUCKET, "endpoint": endpoint}}))
        yield _Commands(store, server.counts, location)


@dataclass(frozen=True)
class _Commands:
    """`location` is the value of --store. Its parent directory is for temporary files."""

    store: RecordedStore
    counts: Counter[str]
    location: Path

    def in_directory(self, objects: Mapping[str, Extent]) -> "_Commands":
        folder = self.location.with_name("directory")
        for name, extent in objects.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            if extent.offset:
                (folder / name).write_bytes(extent.read())
            else:
                (folder / name).hardlink_to(extent.path)
        return _Commands(self.store, self.counts, folder)

    def run_all(self) -> dict[str, Result]:
        return {
            "get": self.get_at_several_times(),
            "history": self.history(hours=2),
            "namespace": self.list_namespace(),
            "diff": self.diff_namespace(),
            "summary": self.summary(hours=2),
            "backups": self.backups(),
        }

    def get_at_several_times(self) -> Result:
        """Return the worst values. The last second is the furthest from a base backup, and needs the loose hour."""
        end = self._end_second
        results = [self._get(second) for second in (end - 1, max(end - HOUR_SECONDS, 5), end // 3 + 1234)]
        return Result(
            seconds=max(result.seconds for result in results),
            requests=max(result.requests for result in results),
            downloaded_mib=max(result.downloaded_mib for result in results),
            rss_mib=max(result.rss_mib for result in results),
            is_correct=all(result.is_correct for result in results),
        )

    def _get(self, second: int) -> Result:
        workload = self.store.workload
        pairs = workload.pairs_at(workload.revision_at(second))
        (pair,) = (pair for pair in pairs if pair.key == DEPLOYMENT_KEY)

        def is_correct(output: str) -> bool:
            return bool(json.loads(output)["spec"]["replicas"] == pair.version - 1)

        return self._read(is_correct, "get", *_DEPLOYMENT, f"--at={_time_of(second)}", "--output=json")

    def history(self, *, hours: int) -> Result:
        workload, since = self.store.workload, self._second_before_end(hours)
        revisions = workload.deployment_revisions(workload.revision_at(since), workload.revision_at(self._end_second))

        def is_correct(output: str) -> bool:
            changes = json.loads("[" + output.replace("}\n{", "},{") + "]")
            return [change["revision"] for change in changes] == revisions

        return self._read(is_correct, "history", *_DEPLOYMENT, f"--since={_time_of(since)}", "--output=json")

    def list_namespace(self) -> Result:
        """List an hour of one of 50 namespaces."""
        since = self._second_before_end(1)
        events = self._read_namespace_events(since)

        def is_correct(output: str) -> bool:
            return [int(line.split()[1]) for line in output.splitlines()[1:]] == [kv.mod_revision for kv in events]

        return self._read(is_correct, "history", f"--kube-namespace={_NAMESPACE}", f"--since={_time_of(since)}")

    def diff_namespace(self) -> Result:
        since = max(self._second_before_end(1), 5)
        keys = sorted({pair.key.decode() for pair in self._read_namespace_events(since)})

        def is_correct(output: str) -> bool:
            return [line.split()[2].partition("/")[2] for line in output.splitlines()[1:]] == [
                key.rpartition("/")[2] for key in keys
            ]

        return self._read(is_correct, "diff", f"--kube-namespace={_NAMESPACE}", f"--at={_time_of(since)}")

    def _read_namespace_events(self, since: int) -> list[Any]:
        """Return the KeyValue messages of the writes that are no heartbeats."""
        workload = self.store.workload
        events = workload.events(workload.revision_at(since), workload.revision_at(self._end_second))
        directories = tuple(f"/registry/{resource}/{_NAMESPACE}/".encode() for resource in ("pods", "configmaps"))
        return [event.kv for event in events if event.kv.key.startswith(directories)]

    def summary(self, *, hours: int) -> Result:
        since = self._second_before_end(hours)

        def is_correct(output: str) -> bool:
            activity = json.loads(output)
            counted = sum(sum(counts.values()) for counts in activity["intervals"].values())
            return bool(counted + activity["heartbeats"] == (self._end_second - since) * self.store.rate)

        return self._read(is_correct, "history", f"--since={_time_of(since)}", "--output=json")

    def backups(self) -> Result:
        days = range(0, self._end_second, DAY_HOURS * HOUR_SECONDS)
        times = [*map(_time_of, days), _time_of(self._end_second)]
        return self._run(lambda output: all(time in output for time in times), "backups", "--output=json")

    def snapshot(self) -> Result:
        workload, path = self.store.workload, self.location.with_suffix(".db")
        pairs = workload.pairs_at(workload.revision_at(self._end_second))

        def is_correct(_: str) -> bool:
            with path.open("rb") as file:
                actual = [
                    (pair.key, pair.value, pair.mod_revision, pair.version) for pair in CurrentKeys(file).values()
                ]
            return actual == [(pair.key, pair.value, pair.mod_revision, pair.version) for pair in pairs]

        return self._read(is_correct, "snapshot", str(path), "--latest")

    @property
    def _end_second(self) -> int:
        return self.store.hours * HOUR_SECONDS

    def _second_before_end(self, hours: int) -> int:
        return max(self._end_second - hours * HOUR_SECONDS, 0)

    def _read(self, is_correct: Callable[[str], bool], *arguments: str) -> Result:
        return self._run(is_correct, *arguments, f"--identity-file={self.store.identity_file}")

    def _run(self, is_correct: Callable[[str], bool], *arguments: str) -> Result:
        self.counts.clear()
        run, output = run_plugin(
            *arguments, "--local", f"--store={self.location}", environment=os.environ | _CREDENTIALS
        )
        result = Result(
            seconds=run.seconds,
            requests=self.counts["get"] + self.counts["list"],
            downloaded_mib=self.counts["bytes"] >> 20,
            rss_mib=max(run.agent_rss_mib, run.plugin_rss_mib),
            is_correct=is_correct(output),
        )
        print(f"{' '.join(arguments[:2])}: {result}", flush=True)
        return result


def _time_of(second: int) -> str:
    return str(timestamp(from_milliseconds(START_MS + second * 1000)))
