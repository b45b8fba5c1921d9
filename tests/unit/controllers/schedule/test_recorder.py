"""The recorder's pod, and the extra bases that a schedule takes for it."""

import asyncio
import socket
import subprocess
import sys
from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.agent.common.progress import serve_reports
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.schedule.plan.recorder import find_extra_base
from etcd_operator.controllers.schedule.resources import liveness_probe
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, RecorderState
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.continuous.protocol import RecorderReport
from etcd_operator.core.continuous.segments import Recording, Span, to_milliseconds
from support.schedules import NOW, backup_series, make_backup, schedule_observation


def recording_until(revision: int, *backups: BackupRecord) -> Observation:
    """Observe a recorder that is current, and has every revision from 101 on."""
    observed = schedule_observation(continuous={"enabled": True})
    now_ms = to_milliseconds(NOW)
    span = Span(timeline="ns.e1", first_revision=101, last_revision=revision, since_ms=1, until_ms=now_ms)
    recording = Recording(spans=(span,))
    report = RecorderReport(recording=recording, idle=replace(span, first_revision=revision + 1, since_ms=now_ms))
    status = {"clusterID": "e1", "bootstrap": {"clusterID": "e1", "id": "d1"}, "endpoints": {"client": "http://a:2379"}}
    return replace(
        observed,
        backups=tuple(replace(backup, store=store_identity(observed.schedule.spec.store)) for backup in backups),
        cluster=EtcdClusterStatus.model_validate(status),
        recorder=RecorderState(report=report, recording=recording),
    )


@pytest.mark.parametrize(
    ("base_revision", "revision", "is_due"),
    [(400_000, 699_999, False), (400_000, 700_000, True), (100, 199, False), (100, 200, True), (99, 101, True)],
)
def test_extra_base_follows_a_gap_or_many_revisions(base_revision: int, revision: int, is_due: bool) -> None:
    assert bool(find_extra_base(recording_until(revision, make_backup(revision=base_revision)))) == is_due


@pytest.mark.parametrize(
    ("is_stored", "attempts", "minutes"), [(False, 3, 5), (True, 1, 10), (True, 3, 40), (True, 20, 1280)]
)
def test_delay_doubles_with_each_unusable_base_that_stays_in_the_store(
    is_stored: bool, attempts: int, minutes: int
) -> None:
    for age, is_due in ((timedelta(minutes=minutes, seconds=-1), False), (timedelta(minutes=minutes), True)):
        failed = backup_series(attempts, last=NOW - age, state="failed", completed=is_stored)
        assert bool(find_extra_base(recording_until(200, *failed))) == is_due


async def passes_liveness_probe(port: int) -> bool:
    _, *arguments = liveness_probe(port)["exec"]["command"]
    try:
        process = await asyncio.to_thread(subprocess.run, [sys.executable, *arguments], timeout=1, check=False)
    except subprocess.TimeoutExpired:
        return False
    return process.returncode == 0


async def test_liveness_probe_fails_if_only_the_kernel_accepts_the_connection() -> None:
    async with await serve_reports(RecorderReport, 0) as server:
        port = next(item.getsockname()[1] for item in server.sockets if item.family == socket.AF_INET)
        assert await passes_liveness_probe(port)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        assert not await passes_liveness_probe(frozen.getsockname()[1])
