"""Neither a client that access control confines nor an alarm can hide a rollback of a real etcd's volume."""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import grpc.aio
import pytest
from aetcd import rpc

from etcd_operator.agent.backup.compare import find_mismatch
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.merging import MergeTarget
from etcd_operator.agent.continuous.recorder import Recorder
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.store.segments import read_recording
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.continuous.windows import Target
from etcd_operator.core.etcd.auth import Access, Action, AuthChange, Permission
from etcd_operator.core.etcd.marks import Marks, mark_names
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.snapshot.database import read_contents
from integration.continuous import SCHEDULE, Lab, continuous_lab
from integration.etcd_processes import NEWEST_ETCD_VERSION, VERSIONS, issue_test_certificate
from integration.support import until

pytestmark = pytest.mark.slow

HIGHEST_TTL = 9 * 10**9


@pytest.fixture
async def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> AsyncIterator[Lab]:
    async with continuous_lab(tmp_path, monkeypatch, getattr(request, "param", NEWEST_ETCD_VERSION)) as created:
        yield created


async def enable_access_control(lab: Lab) -> Endpoint:
    """Return the endpoint of a tenant that may read all keys, and write those under its own prefix."""
    permissions = Permission.for_prefix("", Access.READ), Permission.for_prefix("/tenant/", Access.READ_WRITE)
    for change in (
        AuthChange(Action.ADD_ROLE, "tenant", "tenant"),
        *(AuthChange(Action.GRANT_PERMISSION, "tenant", "tenant", permission) for permission in permissions),
        AuthChange(Action.ADD_USER, "tenant"),
        AuthChange(Action.GRANT_ROLE, "tenant", "tenant"),
    ):
        await lab.etcd.client.change_auth(lab.endpoint, change)
    await lab.etcd.enable_auth()
    leaf = issue_test_certificate(lab.etcd.client_ca, "tenant", server=False)
    assert lab.endpoint.tls is not None
    return replace(lab.endpoint, tls=replace(lab.endpoint.tls, cert=leaf.cert_pem, key=leaf.key_pem))


async def revoke_marks(lab: Lab, tenant: Endpoint) -> None:
    """Remove whatever etcd lets the tenant remove."""
    for lease_id in await lab.etcd.client.lease_ids(tenant):
        await lab.call(rpc.LeaseStub, "LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease_id), tenant)
    for names in (await lab.mark_names("backup"), await lab.mark_names("recorder")):
        with pytest.raises(grpc.aio.AioRpcError, match="permission denied"):
            await lab.call(rpc.KVStub, "DeleteRange", rpc.DeleteRangeRequest(key=names.key), tenant)


async def forge_marks(lab: Lab, tenant: Endpoint) -> None:
    await revoke_marks(lab, tenant)
    for names in (await lab.mark_names("backup"), await lab.mark_names("recorder")):
        grant = rpc.LeaseGrantRequest(ID=names.lease_ids[0], TTL=HIGHEST_TTL - 100)
        await lab.call(rpc.LeaseStub, "LeaseGrant", grant, tenant)


async def set_alarm(lab: Lab, action: str, alarm: str = "NOSPACE") -> None:
    await lab.call(rpc.MaintenanceStub, "Alarm", rpc.AlarmRequest(action=action, memberID=1, alarm=alarm))


async def wait_for_problem(recorder: Recorder, text: str) -> None:
    async def has_problem() -> bool:
        return text in recorder.report().problem

    await until(has_problem)


def marks_of(backup: BackupManifest) -> Marks:
    assert backup.marks is not None
    return backup.marks


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
@pytest.mark.parametrize("rolled_back_to", ["no mark", "empty etcd", "earlier mark"])
async def test_tenant_cannot_hide_a_rollback_from_a_backup(lab: Lab, rolled_back_to: str) -> None:
    tenant = await enable_access_control(lab)
    if rolled_back_to != "empty etcd":
        await lab.put(b"common")
    last_mark = 0 if rolled_back_to == "no mark" else marks_of(await lab.back_up()).left
    await lab.save_volume()
    await lab.put(b"lost")
    last_mark = marks_of(await lab.back_up(last_mark=last_mark)).left
    await lab.roll_back_volume()
    await forge_marks(lab, tenant)
    for _ in range(5):
        await lab.put(b"/tenant/key")
    assert marks_of(await lab.back_up(last_mark=last_mark)).is_missing


@pytest.mark.parametrize("reader", ["recorder", "backup"])
@pytest.mark.parametrize("has_earlier_mark", [False, True])
async def test_tenant_cannot_hide_the_loss_of_recorded_writes(lab: Lab, reader: str, has_earlier_mark: bool) -> None:
    tenant = await enable_access_control(lab)
    await lab.put(b"common")
    async with lab.recording() if has_earlier_mark else contextlib.nullcontext():
        await lab.back_up()
    await lab.save_volume()
    async with lab.recording():
        await lab.wait_until_stored(await lab.put(b"lost"))
    await lab.roll_back_volume()
    await forge_marks(lab, tenant)
    await lab.compact([await lab.put(b"/tenant/key") for _ in range(10)][-1])
    if reader == "backup":
        assert (await lab.back_up()).lost_revision
    else:
        async with lab.recording():
            await lab.wait_until_stored()
        assert await lab.stored_lost_revisions()


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
async def test_tenant_cannot_feign_a_rollback(lab: Lab) -> None:
    tenant = await enable_access_control(lab)
    await lab.put(b"key")
    async with lab.recording():
        first = await lab.back_up()
        await revoke_marks(lab, tenant)
        last = await lab.wait_until_stored(await lab.put(b"later"))
        assert await lab.restore_to(Target(revision=last)) == await lab.contents(last)
        await lab.put(b"last")
        second = await lab.back_up(last_mark=marks_of(first).left)
        await lab.wait_until_stored()
    assert (marks_of(second).is_missing, second.lost_revision, await lab.stored_lost_revisions()) == (False, "", [])
    await lab.test_segments(first, second)


async def test_enabling_and_disabling_access_control_loses_no_mark(lab: Lab) -> None:
    marks = [0]

    async def write_and_back_up() -> None:
        async with lab.recording():
            await lab.wait_until_stored(await lab.put(b"key"))
            marks.append(marks_of(await lab.back_up(last_mark=marks[-1])).left)

    await write_and_back_up()
    await enable_access_control(lab)
    await write_and_back_up()
    await lab.etcd.client.change_auth(lab.endpoint, AuthChange(Action.DISABLE))
    await write_and_back_up()
    assert (marks, await lab.stored_lost_revisions()) == (sorted(set(marks)), [])


async def test_running_recorder_protects_its_marks_once_access_control_is_enabled(lab: Lab) -> None:
    async with lab.recording():
        await lab.wait_until_stored(await lab.put(b"before"))
        tenant = await enable_access_control(lab)
        await lab.wait_until_stored(await lab.put(b"after"))
        await revoke_marks(lab, tenant)
        await lab.wait_until_stored(await lab.put(b"last"))
    assert await lab.stored_lost_revisions() == []


async def test_marks_cause_no_further_marks(lab: Lab) -> None:
    await enable_access_control(lab)
    async with lab.recording():
        written = await lab.put(b"key")
        await lab.wait_until_stored(written + 1)
        await lab.back_up()
        await lab.wait_until_stored(written + 3)  # The recorder's mark follows both the write and the backup's mark.
        await asyncio.sleep(1)
        assert await lab.wait_until_stored() == written + 3


async def test_recorder_notices_a_rollback_that_has_lost_only_the_mark_of_a_backup(lab: Lab) -> None:
    await enable_access_control(lab)
    async with lab.recording():
        await lab.wait_until_stored(await lab.put(b"key") + 1)
        await asyncio.sleep(1)
        # A restart would make the recorder leave another mark.
        shutil.copytree(lab.etcd.members["m0"].folder / "i1", lab.folder / "volume-snapshot")
        await lab.back_up()
        await lab.wait_until_stored()
    await lab.roll_back_volume()
    for _ in range(5):
        await lab.put(b"new")
    async with lab.recording():
        await lab.wait_until_stored()
    assert await lab.stored_lost_revisions()


async def test_marks_do_not_count_as_keys(lab: Lab) -> None:
    await enable_access_control(lab)
    await lab.put(b"first")
    async with lab.recording():
        base = await lab.back_up()
        last = await lab.wait_until_stored(await lab.put(b"second"))
        backup = await lab.back_up()
    assert len((await lab.contents())[1]) == 4
    assert backup.key_ages is not None
    assert (backup.keys, backup.key_ages.keys) == (2, 2)
    assert await find_mismatch(backup, lab.etcd.client, lab.endpoint) == ""
    merged = lab.folder / "merged"
    assert (await fetch(lab.store, base.name, merged, target=MergeTarget(revision=last)))["keys"] == 2
    with merged.open("rb") as file:
        assert read_contents(file).keys == 2


@pytest.mark.parametrize("was_used", [False, True])
async def test_etcd_without_keys_keeps_its_revision(lab: Lab, was_used: bool) -> None:
    """Two empty backups with different revisions would pause retention, and a migration needs an empty target."""
    await enable_access_control(lab)
    if was_used:
        async with lab.recording():
            await lab.put(b"key")
            await lab.back_up()
            await lab.delete(b"key")
            await asyncio.sleep(1)
    first = await lab.back_up()
    async with lab.recording():
        second = await lab.back_up(last_mark=marks_of(first).left)
    assert (second.keys, second.revision) == (0, first.revision)
    assert marks_of(second).left >= marks_of(first).left > 0


@pytest.mark.parametrize("is_compacted", [False, True])
async def test_deletion_of_all_keys_is_recorded(lab: Lab, is_compacted: bool) -> None:
    await enable_access_control(lab)
    async with lab.recording():
        await lab.put(b"first")
        await lab.back_up()
        for _ in range(2):
            await asyncio.sleep(1)
            if is_compacted:
                await lab.compact(await lab.wait_until_stored())
            before = [await lab.put(b"key") for _ in range(3)][-1]
            await delete_all_keys(lab)
        last = await lab.wait_until_stored(await lab.put(b"after"))
    assert await lab.stored_lost_revisions() == []
    for revision in (before, last):
        assert await lab.restore_to(Target(revision=revision)) == await lab.contents(revision)


async def delete_all_keys(lab: Lab) -> None:
    await lab.call(rpc.KVStub, "DeleteRange", rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
@pytest.mark.parametrize("backup", ["none", "before the deletion", "after the deletion"])
async def test_recorder_catches_up_on_a_deletion_of_all_keys(lab: Lab, backup: str) -> None:
    await enable_access_control(lab)
    await lab.put(b"first")
    async with lab.recording():
        last_mark = marks_of(await lab.back_up()).left
        await lab.wait_until_stored(await lab.put(b"recorded"))
    before = [await lab.put(b"key-%d" % number) for number in range(5)][-1]
    if backup == "before the deletion":
        await lab.back_up(last_mark=last_mark)
    await delete_all_keys(lab)
    if backup == "after the deletion":
        await asyncio.sleep(2)
        assert not (await lab.back_up(last_mark=last_mark)).lost_revision
    async with lab.recording():
        await lab.wait_until_stored(await lab.put(b"after"))
    assert await lab.stored_lost_revisions() == []
    assert await lab.restore_to(Target(revision=before)) == await lab.contents(before)


async def test_recorder_catches_up_on_a_deletion_of_all_keys_during_an_alarm(lab: Lab) -> None:
    await enable_access_control(lab)
    await lab.put(b"first", b"second")
    async with lab.recording() as recorder:
        await lab.back_up()
        await lab.wait_until_stored()
        await set_alarm(lab, "ACTIVATE")
        await lab.delete(b"first")
        await wait_for_problem(recorder, "alarm")
        before = await lab.contents()
        await delete_all_keys(lab)
        await asyncio.sleep(1)
        await set_alarm(lab, "DEACTIVATE")
        await lab.wait_until_stored(await lab.put(b"after"))
    assert await lab.stored_lost_revisions() == []
    assert await lab.restore_to(Target(revision=before[0])) == before


async def test_mark_counts_as_lost_if_the_search_for_it_hangs(lab: Lab) -> None:
    async def hang(*_: object) -> AsyncIterator[None]:
        await asyncio.Event().wait()
        yield

    await enable_access_control(lab)
    await lab.put(b"key")
    backup = await lab.back_up()
    await delete_all_keys(lab)
    arguments = await lab.mark_names("backup"), marks_of(backup).left, backup.revision
    async with HistoryReader(lab.endpoint) as reader:
        assert await reader.read_mark(*arguments) == marks_of(backup).left
        lab.monkeypatch.setattr(reader, "_watch_revisions", hang)
        lab.monkeypatch.setattr("etcd_operator.clients.etcd.history._SEARCH_TIMEOUT_SECONDS", 0.1)
        assert await reader.read_mark(*arguments) == 0


async def test_mirror_of_another_cluster_changes_no_mark(lab: Lab) -> None:
    await enable_access_control(lab)
    await lab.put(b"key")
    async with lab.recording():
        last_mark = marks_of(await lab.back_up()).left
        for names in (mark_names("backup", SCHEDULE, "1f"), mark_names("recorder", SCHEDULE, "1f")):
            mirrored = await lab.put(names.key, value=b"10100000000")
            await lab.wait_until_stored(mirrored + 1)
        assert not marks_of(await lab.back_up(last_mark=last_mark)).is_missing
    assert await lab.stored_lost_revisions() == []


async def test_base_without_marks_is_replayed_with_access_control(lab: Lab) -> None:
    """The recorder's key in the base shows that the base has the writes of the deleted segments."""

    async def fail(*_: object, **__: object) -> None:
        return None

    await enable_access_control(lab)
    async with lab.recording():
        await lab.wait_until_stored(await lab.put(b"first") + 1)
        deleted = list(lab.segment_folder.glob("*.zst"))
        await lab.wait_until_stored(await lab.put(b"second") + 1)
    await asyncio.sleep(2)
    lab.monkeypatch.setattr("etcd_operator.agent.backup.save.advance_mark", fail)
    base = await lab.back_up()
    await asyncio.sleep(2)
    async with lab.recording():
        last = await lab.wait_until_stored(await lab.put(b"third"))
    for path in deleted:
        path.unlink()
    assert (await fetch(lab.store, base.name, lab.folder / "merged", target=MergeTarget(revision=last)))["keys"] == 3


@pytest.mark.parametrize("has_access_control", [False, True])
async def test_pods_with_different_clocks_never_lower_the_mark(lab: Lab, has_access_control: bool) -> None:
    names = await lab.mark_names("recorder")
    if has_access_control:
        await enable_access_control(lab)
    async with HistoryReader(lab.endpoint) as reader:

        async def advance(delay_seconds: float, now_seconds: float) -> int:
            await asyncio.sleep(delay_seconds)
            return (await reader.advance_mark(names, 0, now_seconds, has_seen_keys=True)).left

        for step in range(100):
            now_seconds = 1_800_000_000 + 10 * step
            left = await asyncio.gather(advance(0, now_seconds + 5), advance(step / 10_000, now_seconds))
            assert 0 < min(left) <= max(left) == await reader.read_mark(names)


async def test_backup_leaves_a_mark_after_a_client_has_granted_the_highest_lease(lab: Lab) -> None:
    forged = rpc.LeaseGrantRequest(ID=(await lab.mark_names("backup")).lease_ids[0], TTL=HIGHEST_TTL)
    await lab.call(rpc.LeaseStub, "LeaseGrant", forged)
    await lab.put(b"key")
    marks = marks_of(await lab.back_up())
    assert marks.left > marks.found == HIGHEST_TTL


@pytest.mark.parametrize("lab", VERSIONS, indirect=True)
@pytest.mark.parametrize("has_access_control", [False, True])
async def test_full_etcd_is_backed_up_and_recorded_after_the_alarm(lab: Lab, has_access_control: bool) -> None:
    if has_access_control:
        await enable_access_control(lab)
    async with lab.recording() as recorder:
        await lab.wait_until_stored(await lab.put(b"first", b"second"))
        last = marks_of(await lab.back_up()).left
        await set_alarm(lab, "ACTIVATE")
        await lab.delete(b"first")
        await wait_for_problem(recorder, "Recording resumes when the alarm has ended")
        for _ in range(2):
            assert (await lab.back_up(last_mark=last)).marks == Marks(expected=last, found=last, has_recording=True)
        await set_alarm(lab, "DEACTIVATE")
        revision = await lab.wait_until_stored(await lab.put(b"later"))
    assert await lab.stored_lost_revisions() == []
    assert await lab.restore_to(Target(revision=revision)) == await lab.contents(revision)


@pytest.mark.parametrize("has_access_control", [False, True])
@pytest.mark.parametrize("is_base_in_alarm", [False, True])
async def test_rollback_during_an_alarm_joins_no_histories(
    lab: Lab, has_access_control: bool, is_base_in_alarm: bool
) -> None:
    """Both histories delete one key and then the same one. A compaction leaves no trace of the difference."""

    async def delete(key: bytes) -> None:
        await lab.delete(key)
        await lab.delete(b"deleted in both")

    if has_access_control:
        await enable_access_control(lab)
    await lab.put(b"deleted before", b"deleted after", b"deleted in both")
    async with lab.recording():
        await lab.back_up()
        await lab.wait_until_stored(await lab.put(b"common"))
        await asyncio.sleep(1)
        await set_alarm(lab, "ACTIVATE")
    await lab.save_volume()
    async with lab.recording(waits=False):
        await delete(b"deleted before")
        await asyncio.sleep(2)
        if is_base_in_alarm:
            await lab.back_up()
            await asyncio.sleep(2)  # A backup's times are whole seconds, and this rollback takes less.
    await lab.roll_back_volume()
    await delete(b"deleted after")
    await lab.compact((await lab.contents())[0])
    await set_alarm(lab, "DEACTIVATE")
    async with lab.recording():
        last = await lab.wait_until_stored(await lab.put(b"later"))
    recording = await read_recording(lab.store, SCHEDULE)
    assert recording.reach(recording.spans[0].timeline, recording.spans[0].last_revision) < last
    with pytest.raises(AgentError):
        await lab.restore_to(Target(revision=last))
