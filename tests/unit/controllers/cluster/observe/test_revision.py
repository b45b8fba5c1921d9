"""Only a quorum's answer to a new read shows that etcd is behind a backup."""

from dataclasses import replace
from typing import Any, cast

import pytest

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry
from etcd_operator.clients.kube.resources import ETCDBACKUPS
from etcd_operator.controllers.cluster.observe.revision import find_backup_ahead
from etcd_operator.controllers.cluster.state.observation import BackupRevision
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, Page, hex_id
from etcd_operator.core.kube.names import Manifest
from support.builders import observation

OBSERVED = observation()
REPORT = OBSERVED.answers["a-0"].status
assert REPORT is not None
CLUSTER_ID = hex_id(REPORT.cluster_id)


class Etcd:
    """Answers a linearizable read with `revision`, or times out if that is None."""

    def __init__(self, revision: int | None) -> None:
        self.revision = revision
        self.reads = 0

    async def range(self, *_: object, serializable: bool = False, **__: object) -> Page:
        assert not serializable
        self.reads += 1
        if self.revision is None:
            raise EtcdError(ErrorKind.TIMEOUT, "context deadline exceeded")
        return Page(pairs=(), more=False, revision=self.revision, count=0)


def backup(day: int, revision: int, cluster: str = "a", **status: Any) -> Manifest:
    facts = {"phase": "Completed", "clusterID": CLUSTER_ID, "startedAt": f"2026-01-0{day}T00:00:00Z"}
    return {
        "metadata": {"name": f"day-{day}", "namespace": "ns", "resourceVersion": "1"},
        "spec": {"clusterRef": {"name": cluster}},
        "status": {**facts, "revision": revision, **status},
    }


async def find(etcd: Etcd, *backups: Manifest, has_quorum: bool = True) -> BackupRevision | None:
    """All members have reported revision 100."""
    cache = WatchCache(cast("Any", None))
    cache.expect(ETCDBACKUPS, None)
    cache.begin_list(ETCDBACKUPS, None)
    cache.add_page(ETCDBACKUPS, None, [Entry.of(ETCDBACKUPS, raw) for raw in backups])
    cache.end_list(ETCDBACKUPS, None, 1)
    answers = {
        name: replace(answer, status=replace(answer.status, revision=100), linearizable=has_quorum)
        for name, answer in OBSERVED.answers.items()
        if answer.status
    }
    endpoints = dict.fromkeys(answers, Endpoint(address="127.0.0.1:2379"))
    return await find_backup_ahead(cast("Any", etcd), cache, OBSERVED.cluster, answers, endpoints)


async def test_backup_that_is_furthest_ahead_is_found() -> None:
    found = await find(Etcd(110), backup(1, 150), backup(2, 200, phase="Running"), backup(3, 105))
    assert found == BackupRevision(name="day-2", timeline_id=CLUSTER_ID, revision=200)


@pytest.mark.parametrize("revision", [200, None], ids=["outdated-report", "read-hangs"])
async def test_report_alone_proves_nothing(revision: int | None) -> None:
    assert await find(Etcd(revision), backup(1, 200)) is None


async def test_members_without_a_quorum_prove_nothing() -> None:
    assert await find(Etcd(100), backup(1, 200), has_quorum=False) is None


@pytest.mark.parametrize(
    "other",
    [
        backup(1, 100),
        backup(1, 200, cluster="b"),
        backup(1, 200, clusterID="e2"),
        backup(1, 200, timelineID="e2"),
        backup(1, 200, warning="Corrupt"),
        backup(1, 200, phase="Failed"),
    ],
)
async def test_backup_that_shows_no_loss_causes_no_read(other: Manifest) -> None:
    etcd = Etcd(100)
    assert (await find(etcd, other), etcd.reads) == (None, 0)
