"""The recorder copies a real etcd's revisions to a store, and a replay reproduces them."""

import asyncio
import json
import os
import random
import re
import signal
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pyrage
import pytest
from aetcd import rpc

from devtools.s3_server import S3Server
from etcd_operator.agent.catalog.listing import print_catalog
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous import buffer, recorder
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.prune import prune
from etcd_operator.agent.continuous.recorder import Recorder
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.segments import read_recording
from etcd_operator.agent.store.settings import MountedCredentials
from etcd_operator.api.store import Store
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.helper.protocol import STORE_VARIABLE, ErrorCode
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.continuous import PruneTask
from etcd_operator.core.store.listing_log import parse_log
from etcd_operator.core.store.restore_history import TimelineStart
from etcd_operator.core.store.segments import timeline_id_in
from etcd_operator.core.store.windows import Target
from integration.continuous import SCHEDULE, Lab, continuous_lab
from integration.etcd_processes import NEWEST_ETCD_VERSION, VERSIONS
from integration.support import until
from kubectl_etcd.model.recovery_windows import windows_of
from support.encryption import IDENTITY, RECIPIENT

pytestmark = pytest.mark.slow


@pytest.fixture
async def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> AsyncIterator[Lab]:
    async with continuous_lab(tmp_path, monkeypatch, getattr(request, "param", NEWEST_ETCD_VERSION)) as created:
        yield created


async def refusal(lab: Lab, target: Target, code: ErrorCode) -> str:
    with pytest.raises(AgentError) as raised:
        await lab.restore_to(target)
    assert (raised.value.code, raised.value.retryable) == (code, False)
    return str(raised.value)


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
async def test_replay_reproduces_keys_revisions_and_leases(lab: Lab) -> None:
    source = random.Random(1)
    async with lab.recording():
        await lab.write_randomly(source, 50)
        _, base = await asyncio.gather(lab.write_randomly(source, 100), lab.back_up())
        await lab.write_randomly(source, 200)
        last = await lab.wait_until_stored()
    for revision in (base.latest_revision, source.randrange(base.latest_revision, last), last):
        assert await lab.restore_to(Target(revision=revision)) == await lab.contents(revision)


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
async def test_replay_equals_the_next_base_across_a_compaction(lab: Lab) -> None:
    source = random.Random(2)
    async with lab.recording():
        first = await lab.back_up()
        await lab.write_randomly(source, 100)
        await lab.put(b"deleted")
        await lab.delete(b"deleted")
        await lab.compact(await lab.wait_until_stored())
        await lab.write_randomly(source, 100)
        second = await lab.back_up()
        await lab.wait_until_stored()
    assert second.hash is not None
    await lab.test_segments(first, second)
    await lab.store.put(f"{second.name}.json", replace(second, hash=replace(second.hash, value=1)).to_json().encode())
    with pytest.raises(AgentError, match="keys hash to"):
        await lab.test_segments(first, second)
    await refusal(lab, Target(revision=first.revision + 1), ErrorCode.POINT_NOT_RESTORABLE)
    assert await lab.restore_to(Target(revision=second.revision)) == await lab.contents(second.revision)


async def test_time_selects_the_last_revision_before_it(lab: Lab) -> None:
    async with lab.recording():
        await lab.back_up()
        await asyncio.sleep(1.1)
        before = await lab.put(b"before")
        await asyncio.sleep(0.3)
        time = datetime.now(UTC)
        await lab.put(b"after")
        await asyncio.sleep(1.1)
        await lab.put(b"last")
        await lab.wait_until_stored()
    assert await lab.restore_to(Target(time=time)) == await lab.contents(before)
    for outside in (time - timedelta(hours=1), time + timedelta(hours=1)):
        assert "The nearest recovery point is 20" in await refusal(
            lab, Target(time=outside), ErrorCode.POINT_NOT_RESTORABLE
        )


async def test_revision_with_more_events_than_etcd_allows_is_not_split(lab: Lab) -> None:
    async with lab.recording():
        await lab.back_up()
        for batch in range(30):  # The deletion exceeds max-txn-ops and max-request-bytes.
            await lab.put(*(b"many/%d/%d/" % (batch, index) + bytes(1000) for index in range(100)))
        await lab.delete(b"many/")
        last = await lab.put(b"after")
        await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_leases_that_expire_before_the_comparison_do_not_fail_the_test(lab: Lab) -> None:
    async with lab.recording():
        lease = await lab.grant(3)
        await lab.put(b"in-base", lease=lease)
        first = await lab.back_up()
        await lab.put(b"in-segment", lease=await lab.grant(3))
        second = await lab.back_up()
        await lab.wait_until_stored()
    assert second.keys == 2
    await lab.test_segments(first, second, until_empty=True)


async def test_overlapping_recorders_and_a_restart_leave_no_gap(lab: Lab) -> None:
    source = random.Random(3)
    async with lab.recording():
        await lab.back_up()
        await lab.write_randomly(source, 30)
        async with lab.recording():
            await lab.write_randomly(source, 60)
    await lab.write_randomly(source, 30)
    async with lab.recording():
        last = await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


@pytest.mark.parametrize("seconds", [0, 60], ids=["short", "long"])
async def test_time_while_no_recorder_ran_is_restorable_only_in_a_short_interruption(lab: Lab, seconds: int) -> None:
    async with lab.recording():
        await lab.back_up()
        await asyncio.sleep(2.1)
        before = await lab.wait_until_stored(await lab.put(b"before"))
    missed = await lab.put(b"missed")
    await asyncio.sleep(1.1)
    target = Target(time=datetime.now(UTC))
    await lab.put(b"after the target")
    async with lab.recording(clock=lambda: time.time() + seconds):
        await asyncio.sleep(2.1)
    if seconds:
        assert "nearest recovery points are" in await refusal(lab, target, ErrorCode.POINT_NOT_RESTORABLE)
    else:
        assert await lab.restore_to(target) == await lab.contents(before)
        assert (await lab.select(target))["time"] < timestamp(target.time)
    assert await lab.restore_to(Target(revision=missed)) == await lab.contents(missed)


async def test_compaction_leaves_a_gap_until_the_next_base(lab: Lab) -> None:
    async with lab.recording():
        await lab.back_up()
        before = await lab.put(b"before")
        await lab.wait_until_stored()
    for key in (b"lost", b"also lost"):
        await lab.compact(await lab.put(key))
    async with lab.recording():
        await lab.put(b"after")
        await lab.wait_until_stored()
        assert f"from.revision {before}." in await refusal(lab, Target(), ErrorCode.POINT_NOT_RESTORABLE)
        await lab.back_up()
        last = await lab.put(b"last")
        await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


@pytest.mark.parametrize("fault", ["deleted", "damaged"])
async def test_unusable_segment_is_never_skipped(lab: Lab, fault: str) -> None:
    async with lab.recording():
        await lab.back_up()
        revisions = [(await lab.put(b"key"), await lab.wait_until_stored())[0] for _ in range(3)]
    path = next(lab.segment_folder.glob(f"*.{revisions[1]:019d}-{revisions[1]:019d}.*"))
    path.unlink() if fault == "deleted" else path.write_bytes(path.read_bytes()[:-1])
    code = ErrorCode.POINT_NOT_RESTORABLE if fault == "deleted" else ErrorCode.SEGMENT_DAMAGED
    # The first replay marks a damaged segment, so that it becomes a known gap.
    for target, error in ((Target(), code), (Target(revision=revisions[2]), ErrorCode.POINT_NOT_RESTORABLE)):
        assert re.search(rf"nearest recovery point.*revision {revisions[0]}\.", await refusal(lab, target, error))
    assert await lab.restore_to(Target(revision=revisions[0])) == await lab.contents(revisions[0])


async def test_encrypted_segments_need_the_key(lab: Lab) -> None:
    await lab.etcd.enable_auth()
    async with lab.recording(recipients=(RECIPIENT,)):
        await lab.back_up()
        last = await lab.wait_until_stored(await lab.put(b"secret"))
    assert all(path.read_bytes().startswith(b"age-") for path in lab.segment_folder.iterdir())
    await refusal(lab, Target(), ErrorCode.DECRYPTION_KEY_MISSING)
    lab.mount_identity(IDENTITY)
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_store_outage_bounds_memory_and_loses_nothing(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(buffer, "MAX_MEMORY_BYTES", 100_000)
    memory_only = SegmentBuffer()
    async with lab.recording(buffer=memory_only) as running:
        await lab.back_up()
        hidden = lab.segment_folder.rename(lab.segment_folder.with_name("hidden"))
        lab.segment_folder.touch()
        for _ in range(30):
            last = await lab.put(b"key", value=os.urandom(50_000))
            await asyncio.sleep(0.05)
        assert "Cannot write" in running.report().problem
        assert running.report().lag_seconds > 1
        assert memory_only.memory_bytes < 500_000
        lab.segment_folder.unlink()
        hidden.rename(lab.segment_folder)
        await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_store_that_hangs_is_named_as_the_cause(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recorder, "SLOW_UPLOAD_SECONDS", 0.2)
    monkeypatch.setattr(recorder, "SHUTDOWN_SECONDS", 0.1)

    async def hang(*_: object) -> None:
        await asyncio.Event().wait()

    async with lab.recording() as running:
        await lab.wait_until_stored()
        monkeypatch.setattr(Folder, "put", hang)
        await lab.put(b"key")

        async def has_problem() -> bool:
            return "The store has not accepted" in running.report().problem

        await until(has_problem)


async def test_rotated_credentials_are_used_without_a_restart(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server, secret = S3Server(tmp_path / "s3"), tmp_path / "secret"
    (tmp_path / "store").symlink_to(server.bucket("store"))
    (tmp_path / "ca.crt").write_bytes(server.ca.cert_pem)
    secret.mkdir()
    for name, value in server.keys.items():
        monkeypatch.setenv(name, value)
        (secret / name).write_text(value)
    server.start()
    try:
        store = Store.model_validate({"s3": {"bucket": "store", "endpoint": server.url}})
        settings = json.loads(store_access(store, SCHEDULE).env[0]["value"])
        monkeypatch.setenv(STORE_VARIABLE, json.dumps({**settings, "ca": str(tmp_path / "ca.crt")}))
        connect = partial(recorder.open_with_current_credentials, MountedCredentials(secret))
        async with lab.recording(connect=connect) as running:
            await lab.wait_until_stored()
            server.stop()
            server.secret_key = "rotated"
            server.start()
            revision = await lab.put(b"key")

            async def is_refused() -> bool:
                return "SignatureDoesNotMatch" in running.report().problem

            await until(is_refused)
            (secret / "AWS_SECRET_ACCESS_KEY").write_text("rotated\n")
            await lab.wait_until_stored(revision)
    finally:
        server.stop()
    assert len([span for span in (await read_recording(lab.store, SCHEDULE)).spans if span.is_timed]) == 1


async def test_verification_ends_the_window_at_a_damaged_segment(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    async with lab.recording():
        await lab.back_up()
        revisions = []
        for _ in range(2):
            await asyncio.sleep(2.1)
            revisions.append(await lab.wait_until_stored(await lab.put(b"key")))
    path = next(lab.segment_folder.glob(f"*.{revisions[0]:019d}-{revisions[0]:019d}.*"))
    path.write_bytes(path.read_bytes()[:-1])
    logs = []
    for verify in (False, True):
        await print_catalog(lab.store, verify=verify)
        logs.append(parse_log(capsys.readouterr().out))
    assert [catalog.damaged_files for catalog, _ in logs] == [[], [f"{lab.segment_folder.name}/{path.name}"]]
    unverified, verified = (windows_of(catalog).get(SCHEDULE, ()) for catalog, _ in logs)
    assert unverified[-1].end is not None
    assert all(window.end and window.end < unverified[-1].end for window in verified)


async def test_recording_continues_after_etcd_restarts(lab: Lab) -> None:
    async with lab.recording() as running:
        await lab.back_up()
        before = await lab.put(b"before")
        await asyncio.sleep(0.05)
        await lab.etcd.members["m0"].stop(signal.SIGKILL)
        assert await lab.wait_until_stored(before) == before

        async def has_problem() -> bool:
            return "Cannot watch etcd" in running.report().problem

        await until(has_problem)
        await lab.etcd.members["m0"].start()
        await lab.etcd.wait_until_healthy()
        last = await lab.put(b"after")
        await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_pruning_keeps_what_the_remaining_base_needs(lab: Lab) -> None:
    async with lab.recording():
        for _ in range(2):
            base = await lab.back_up()
            for _ in range(3):
                last = await lab.put(b"key")
                await lab.wait_until_stored()
    (span,) = [span for span in (await read_recording(lab.store, SCHEDULE)).spans if span.is_timed]
    await prune(PruneTask(schedule=SCHEDULE, timeline=span.timeline, revision=base.revision), lab.store)
    (remaining,) = (await read_recording(lab.store, SCHEDULE)).spans
    assert (remaining.first_revision, remaining.last_revision) == (base.revision, last)
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_schedule_of_another_namespace_with_the_same_name_is_no_source(lab: Lab) -> None:
    async with lab.recording():
        await lab.back_up()
        last = await lab.wait_until_stored(await lab.put(b"key"))
    assert await lab.restore_to(Target(revision=last), cluster="ns/a") == await lab.contents(last)
    with pytest.raises(AgentError, match="no backup of other/a, only of ns/a"):
        await lab.restore_to(Target(revision=last), cluster="other/a")


@pytest.mark.parametrize("is_readable", [True, False])
async def test_latest_point_never_omits_a_more_recent_backup(lab: Lab, is_readable: bool) -> None:
    async with lab.recording():
        await lab.back_up()
        await lab.wait_until_stored(await lab.put(b"recorded"))
    await lab.put(b"not recorded")
    await asyncio.sleep(1.1)
    newer = await lab.back_up("successor" if is_readable else SCHEDULE)
    if is_readable:
        assert await lab.restore_to(Target()) == await lab.contents()
        return
    await lab.store.put(f"{newer.name}.json", b"{")
    with pytest.raises(AgentError, match=newer.name) as raised:
        await lab.restore_to(Target())
    assert raised.value.code is ErrorCode.BACKUP_AMBIGUOUS


@pytest.mark.parametrize("jump_seconds", [-3600, 7200])
async def test_clock_that_jumps_is_reported_and_leaves_no_wrong_time(lab: Lab, jump_seconds: int) -> None:
    offset_seconds = 0
    async with lab.recording(clock=lambda: datetime.now(UTC).timestamp() + offset_seconds) as running:
        await lab.back_up()
        offset_seconds = jump_seconds
        await asyncio.sleep(1.1)
        await lab.wait_until_stored(await lab.put(b"during the jump"))
        assert "clock" in running.report().problem
        assert running.report().idle is None
        offset_seconds = 0
        await asyncio.sleep(1.1)
        expected = await lab.put(b"after the jump")
        await asyncio.sleep(0.5)
        target = Target(time=datetime.now(UTC))
        await asyncio.sleep(1.5)
        await lab.wait_until_stored(await lab.put(b"after the target"))
        assert not running.report().problem
    assert await lab.restore_to(target) == await lab.contents(expected)


async def test_base_with_writes_after_the_target_is_refused(lab: Lab) -> None:
    async with lab.recording():
        await asyncio.sleep(1.1)
        time = datetime.now(UTC)
        await asyncio.sleep(0.1)
        await lab.put(b"mistake")
        base = await lab.back_up()
        await asyncio.sleep(2.1)
    skewed = replace(base, completed_at=timestamp(time - timedelta(minutes=1)))
    await lab.store.put(f"{base.name}.json", skewed.to_json().encode())
    assert "clocks" in await refusal(lab, Target(time=time), ErrorCode.POINT_NOT_RESTORABLE)


async def test_compaction_at_the_first_revision_passes_the_test(lab: Lab) -> None:
    async with lab.recording():
        first = await lab.back_up()
        await lab.put(b"key")
        await lab.compact(1)
        second = await lab.back_up()
        await lab.wait_until_stored()
    await lab.test_segments(first, second)


async def record_abandoned_history(lab: Lab) -> None:
    """Record three revisions that a rollback of the volume will discard."""
    await lab.put(b"common")
    await lab.back_up()
    await lab.save_volume()
    for number in range(3):
        await lab.wait_until_stored(await lab.put(b"abandoned-%d" % number))


@pytest.mark.parametrize("has_new_base", [False, True])
async def test_replay_never_joins_the_histories_of_a_rolled_back_volume(lab: Lab, has_new_base: bool) -> None:
    async with lab.recording():
        await record_abandoned_history(lab)
    await lab.roll_back_volume()
    for number in range(5):
        await lab.put(b"new-%d" % number)
        if has_new_base and number == 0:
            await asyncio.sleep(1.1)
            await lab.back_up()
    async with lab.recording(tag_key="d2"):  # It cannot check the tags of its predecessor.
        await lab.wait_until_stored()
    assert "another timeline" in await refusal(lab, Target(), ErrorCode.SEGMENT_DAMAGED)


async def wait_for_divergence(recorder: Recorder) -> str:
    async def has_noticed() -> bool:
        return bool(recorder.report().diverged_timeline)

    await until(has_noticed)
    return recorder.report().diverged_timeline


async def last_stored_revision(lab: Lab) -> int:
    return max(span.last_revision for span in (await read_recording(lab.store, SCHEDULE)).spans)


async def test_recording_of_a_rolled_back_volume_continues_only_in_a_new_timeline(lab: Lab) -> None:
    async with lab.recording(diverges=True) as recorder:
        await record_abandoned_history(lab)
        recorded = await lab.wait_until_stored()
        assert not recorder.report().diverged_timeline
        await lab.roll_back_volume()
        cluster_id = timeline_id_in(await wait_for_divergence(recorder))
        for number in range(5):
            await lab.put(b"new-%d" % number)
        await asyncio.sleep(2.1)  # The recorder connects again twice.
    assert await last_stored_revision(lab) == recorded

    start = TimelineStart(timeline_id="b2", cluster_id=cluster_id, time=datetime.now(UTC))
    async with lab.recording(history=(start.entry,)):
        last = await lab.wait_until_stored(await lab.put(b"after"))
    recording = await read_recording(lab.store, SCHEDULE)
    assert (recording.last_revision(f"ns.{cluster_id}"), recording.last_revision("ns.b2")) == (recorded, last)


async def test_new_recorder_notices_a_rollback_although_etcd_has_caught_up(lab: Lab) -> None:
    async with lab.recording():
        await record_abandoned_history(lab)
        recorded = await lab.wait_until_stored()
    await lab.roll_back_volume()
    for number in range(5):
        await lab.put(b"new-%d" % number)
    async with lab.recording(diverges=True) as recorder:
        await wait_for_divergence(recorder)
    assert await last_stored_revision(lab) == recorded


async def test_new_recorder_notices_a_rollback_after_which_another_key_was_deleted(lab: Lab) -> None:
    await lab.put(b"first", b"second")
    await lab.save_volume()
    async with lab.recording():
        await lab.delete(b"first")
        recorded = await lab.wait_until_stored()
    await lab.roll_back_volume()
    await lab.delete(b"second")
    await lab.put(b"new")
    async with lab.recording(diverges=True) as recorder:
        await wait_for_divergence(recorder)
    assert await last_stored_revision(lab) == recorded


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
@pytest.mark.parametrize("ending", ["range", "lease", "transaction"])
async def test_recording_continues_after_a_compaction_at_a_deletion(lab: Lab, ending: str) -> None:
    async with lab.recording():
        lease = await lab.grant(600)
        await lab.put(b"deleted/2", b"deleted/1", b"deleted/3", lease=lease)
        if ending == "range":
            await lab.delete(b"deleted/")
        elif ending == "lease":
            await lab.call(rpc.LeaseStub, "LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))
        else:
            deletion = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"deleted/1"))
            await lab.transact(rpc.RequestOp(request_put=rpc.PutRequest(key=b"put")), deletion)
        await lab.compact(await lab.wait_until_stored())
    await lab.back_up()
    await lab.save_volume()  # This restarts etcd, which then reads the deletions from its disk.
    last = await lab.put(b"after")
    async with lab.recording():
        await lab.wait_until_stored()
    assert await lab.restore_to(Target()) == await lab.contents(last)


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
async def test_new_recorder_takes_no_compaction_for_a_rollback(lab: Lab) -> None:
    source = random.Random(2)
    for _ in range(8):
        async with lab.recording():
            await lab.write_randomly(source, 5)
            recorded = await lab.wait_until_stored()
        await lab.compact(recorded)
        await lab.write_randomly(source, 5)


async def test_recorder_that_missed_a_rollback_notices_it(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    async def is_unreachable(_: object) -> tuple[int, int]:
        raise EtcdError(ErrorKind.UNAVAILABLE, "no route")

    async with lab.recording(diverges=True) as recorder:
        await record_abandoned_history(lab)
        recorded = await lab.wait_until_stored()
        with monkeypatch.context() as patches:
            patches.setattr(HistoryReader, "head", is_unreachable)
            await lab.roll_back_volume()
            for number in range(5):
                await lab.put(b"new-%d" % number)
        await wait_for_divergence(recorder)
    assert await last_stored_revision(lab) == recorded


def nested(operation: rpc.RequestOp) -> rpc.RequestOp:
    return rpc.RequestOp(request_txn=rpc.TxnRequest(success=[operation]))


async def test_revision_that_changes_a_key_twice_is_a_gap(lab: Lab) -> None:
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"key"))
    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"key"))
    async with lab.recording():
        await lab.back_up()
        before = await lab.wait_until_stored(await lab.put(b"before"))
        await lab.transact(nested(put), nested(delete))
        await lab.wait_until_stored()
        assert f"from.revision {before}." in await refusal(lab, Target(), ErrorCode.POINT_NOT_RESTORABLE)
        await asyncio.sleep(1.1)
        await lab.back_up()
        last = await lab.wait_until_stored(await lab.put(b"after"))
    assert await lab.restore_to(Target()) == await lab.contents(last)


async def test_replay_reads_the_segments_of_a_retired_key(lab: Lab) -> None:
    retired = pyrage.x25519.Identity.generate()
    await lab.back_up()
    for recipient in (str(retired.to_public()), RECIPIENT):
        async with lab.recording(recipients=(recipient,)):
            last = await lab.wait_until_stored(await lab.put(b"key"))
    lab.mount_identity(f"{retired}\n{IDENTITY}")
    stored = sorted(lab.segment_folder.parent.rglob("*"))
    assert await lab.restore_to(Target()) == await lab.contents(last)
    assert sorted(lab.segment_folder.parent.rglob("*")) == stored


async def test_time_of_a_result_never_follows_a_write_that_it_lacks(lab: Lab) -> None:
    async with lab.recording():
        await lab.back_up()
    revision = await lab.put(b"early")
    await lab.put(b"later")
    written_at = timestamp(datetime.now(UTC))
    await asyncio.sleep(1.1)
    async with lab.recording():
        await lab.wait_until_stored()
    assert (await lab.select(Target(revision=revision)))["time"] <= written_at


async def test_latest_point_ignores_the_backup_of_a_stale_member(lab: Lab) -> None:
    stale = await lab.back_up()
    await lab.put(b"not recorded")
    async with lab.recording():
        await lab.back_up()
        last = await lab.wait_until_stored(await lab.put(b"last"))
    later = timestamp(datetime.now(UTC) + timedelta(seconds=2))
    without_quorum = replace(stale, started_at=later, completed_at=later, confirmed=False)
    await lab.store.put(f"{stale.name}.json", without_quorum.to_json().encode())
    assert await lab.restore_to(Target()) == await lab.contents(last)
