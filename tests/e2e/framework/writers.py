"""Adds test assertions to the open-loop writers of `devtools.writers`."""

from collections.abc import Iterator
from contextlib import contextmanager

from devtools import writers
from e2e.framework.cluster import Etcd

#: Longest time without an acknowledged write during a planned operation. It is scaled up on a CPU-starved machine:
#: with sixty runnable processes on two cores, even the leader's heartbeats arrive a second late.
MAX_WRITE_GAP_SECONDS = 10.0
#: Time between writes to one pod. More frequent writes would take CPU time from the operation under test.
WRITE_INTERVAL_SECONDS = 0.1
#: With fewer acknowledged writes, the load says nothing about the operation.
MIN_WRITES = 20


class Writers(writers.Writers):
    """Writers with assertions on their results."""

    def check(self) -> None:
        """Assert that no acknowledged write is lost, and that some endpoint always accepted writes."""
        assert len(self.acknowledged) > MIN_WRITES
        assert not self.find_lost_keys()
        assert self.longest_gap < MAX_WRITE_GAP_SECONDS * self.timeout_factor

    def check_each(self) -> None:
        """Apply `check` to every endpoint, and limit the error rate. Use it for endpoints that stay up, like proxies.

        Timeouts do not count as errors, because their number depends on the machine's speed.
        """
        self.check()
        assert max(self.longest_gaps.values()) < MAX_WRITE_GAP_SECONDS * self.timeout_factor, self.longest_gaps
        errors = sum(count for kind, count in self.error_counts.items() if kind != "timeout")
        assert errors < len(self.acknowledged) / 20, self.error_counts


@contextmanager
def run_writers(etcd: Etcd, *, application: str = "etcd") -> Iterator[Writers]:
    """Write to all members, or to the proxies (`etcd-proxy`), during the block. Print a summary afterward."""
    with Writers(
        cluster=etcd.cluster,
        namespace=etcd.namespace,
        name=etcd.name,
        application=application,
        interval_seconds=WRITE_INTERVAL_SECONDS,
    ) as load:
        yield load
    gaps = ", ".join(f"{member} {gap:.2f} s" for member, gap in sorted(load.longest_gaps.items()))
    print(
        f"{len(load.acknowledged)} writes, longest gap {load.longest_gap:.2f} s (of each: {gaps}), "
        f"refused: {load.error_counts}; timeout factor {load.timeout_factor:.1f}"
    )
