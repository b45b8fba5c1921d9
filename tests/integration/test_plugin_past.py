"""`get`, `history`, `snapshot` and `backups` without Kubernetes. The real agent reads a store in a directory."""

import json
import os
import re
import shlex
import tempfile
from pathlib import Path

import pytest

from kubectl_etcd.errors import CommandError
from support.encryption import generate_key
from support.histories import read_buckets
from support.past import SINCE_START, Past, documents, stored_object, time_of
from support.snapshots import with_checksum, zipped

WEB = "deployments/shop/web"


def deployment(replicas: int, uid: str = "u1") -> bytes:
    return stored_object("Deployment", uid, spec={"replicas": replicas})


@pytest.fixture
def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    monkeypatch.setenv("KUBECONFIG", "/nonexistent")
    return Past(tmp_path, capsys, monkeypatch)


async def test_get_returns_the_object_of_each_point(past: Past) -> None:
    past.put(WEB, deployment(1))
    await past.back_up()
    past.put("deployments/shop/other", deployment(7))
    second = past.put(WEB, deployment(2))
    past.put(WEB, deployment(3))
    await past.record()
    for flags, replicas in (("--from=base-e1-3", 1), (f"--at={time_of(second)}", 2), ("--latest", 3)):
        output, _ = past.read("get", "deploy/web", flags, "-ojson")
        assert json.loads(output)["spec"] == {"replicas": replicas}


async def test_history_lists_creation_update_deletion_and_a_new_uid(past: Past) -> None:
    await past.back_up()
    revisions = [past.put(WEB, value) for value in (deployment(1), deployment(2), None, deployment(2, "u2"))]
    past.put("deployments/shop/web-2", deployment(7))
    await past.record()
    changes = past.changes("deployment/web")
    assert [change["type"] for change in changes] == ["Created", "Updated", "Deleted", "Created"]
    assert [(change["revision"], change["time"]) for change in changes] == [(n, time_of(n)) for n in revisions]
    assert [change["hasNewUID"] for change in changes] == [False, False, False, True]
    assert changes[1]["diff"][-2:] == ["-  replicas: 1", "+  replicas: 2"]


async def test_first_change_of_the_period_is_compared_with_an_earlier_write(past: Past) -> None:
    past.put(WEB, deployment(1))
    await past.back_up()
    past.put(WEB, deployment(2))
    last = past.put(WEB, deployment(3))
    await past.record()
    (change,) = past.changes("deployment/web", f"--since={time_of(last)}")
    assert change["diff"][-2:] == ["-  replicas: 2", "+  replicas: 3"]
    assert [change["revision"] for change in past.changes("deployment/web", f"--at={last - 1}")] == [last - 1]


async def test_default_period_is_the_hour_before_its_end(past: Past) -> None:
    await past.back_up()
    revision = past.put(WEB, deployment(1))
    await past.record()
    assert [change["revision"] for change in documents(past.read("history", "deploy/web", "-ojson")[0])] == [revision]


async def test_writes_during_the_start_of_a_base_backup_are_listed_once(past: Past) -> None:
    revision, *_ = (past.put(WEB, deployment(replicas)) for replicas in (1, 2, 3))
    await past.back_up(revision=revision)
    await past.record()
    assert [change["diff"][-1] for change in past.changes("deploy/web")] == ["+  replicas: 2", "+  replicas: 3"]
    assert past.changes("deploy/web")[0]["diff"][-2] == "-  replicas: 1"


async def test_deletion_that_was_undone_in_a_gap_is_not_the_start_of_a_later_one(past: Past) -> None:
    paths = [f"configmaps/shop/{number}" for number in range(10)]
    for path in ("namespaces/shop", *paths):
        past.put(path, stored_object("Object"))
    await past.back_up()
    past.put("namespaces/shop", stored_object("Namespace", metadata={"deletionTimestamp": time_of(1)}))
    await past.record()
    before = past.put("namespaces/shop", stored_object("Namespace"))
    await past.back_up()
    past.history.write({f"/registry/{path}".encode(): None for path in paths})
    await past.record()
    assert [item["revisionBefore"] for item in past.changes()[0]["massDeletions"]] == [before]


async def test_changes_during_a_compacted_gap_are_found_in_the_next_backup(past: Past) -> None:
    past.put(WEB, deployment(1))
    past.put("deployments/shop/api", deployment(1))
    await past.back_up()
    past.put(WEB, deployment(2))
    await past.back_up(compaction=past.put("deployments/shop/api", None))
    past.put(WEB, deployment(3))
    await past.record()
    changes = past.changes("deployment/web", "deployment/api")
    assert [(change["type"], change.get("isTimeExact")) for change in changes] == [
        ("Gap", None),
        ("Deleted", False),
        ("Updated", False),
        ("Updated", True),
    ]


async def test_history_works_after_a_mass_deletion_for_which_latest_is_refused(past: Past) -> None:
    paths = [f"configmaps/shop/{number}" for number in range(100)]
    for path in paths:
        past.put(path, stored_object("ConfigMap"))
    await past.back_up()
    before = past.put("configmaps/other/a", stored_object("ConfigMap"))
    past.history.write({f"/registry/{path}".encode(): None for path in paths})
    await past.record()
    await past.back_up()
    with pytest.raises(CommandError, match="may lack the data of earlier ones"):
        past.read("get", "configmaps")
    (activity,) = past.changes()
    assert [(item["keys"], item["revisionBefore"]) for item in activity["massDeletions"]] == [(100, before)]
    assert f"--at {before}" in past.read("history", SINCE_START)[0]


async def test_api_server_that_started_after_the_base_backup_is_recognized(past: Past) -> None:
    await past.back_up()
    past.put("/tenant/namespaces/kube-system", stored_object("Namespace"))
    past.put("/tenant/secrets/shop/token", stored_object("Secret", data={"key": "c2VjcmV0"}))
    await past.record()
    for selection in ("secret/token", "--prefix=/tenant/secrets"):
        (change,) = past.changes(selection)
        assert change["object"]["data"] == {"key": "***"}


@pytest.mark.parametrize("command", [("get", "deploy/web"), ("history", SINCE_START, "deploy/web")])
async def test_each_command_of_a_refusal_chooses_a_timeline(past: Past, command: tuple[str, ...]) -> None:
    past.put(WEB, deployment(1))
    await past.back_up()
    past.timeline_id = "e2"
    past.put(WEB, deployment(2))
    await past.back_up()
    with pytest.raises(CommandError, match="The store has 2 timelines") as refusal:
        past.read(*command, "--latest")
    offers = re.findall("`kubectl etcd (.*?)`", str(refusal.value))
    assert len({past.run(*shlex.split(offer))[1] for offer in offers}) == 2


@pytest.mark.parametrize("command", [("get", "deploy/web"), ("history", SINCE_START, "deploy/web")])
async def test_damaged_segment_is_refused_and_the_store_is_unchanged(past: Past, command: tuple[str, ...]) -> None:
    await past.back_up()
    past.put(WEB, deployment(1))
    (await past.record()).write_bytes(b"damaged")
    past.put(WEB, deployment(2))
    await past.record()
    files = set(past.folder.rglob("*"))
    with pytest.raises(CommandError, match=r"is damaged.* nearest recovery point is revision 2"):
        past.read(*command)
    assert set(past.folder.rglob("*")) == files


async def test_time_in_a_gap_names_the_nearest_points(past: Past) -> None:
    await past.back_up()
    for replicas in range(100):
        past.put(WEB, deployment(replicas))
        if replicas == 5:
            await past.record()
    await past.back_up()
    with pytest.raises(CommandError, match=f"outside the recovery window.*{time_of(8)}"):
        past.read("get", "deploy/web", f"--at={time_of(60)}")


async def test_snapshot_needs_the_key_and_leaves_no_other_file(past: Past, monkeypatch: pytest.MonkeyPatch) -> None:
    (identity, recipient), (other_identity, _) = generate_key(), generate_key()
    past.recipients = (recipient,)
    await past.back_up()
    revision = past.put(WEB, deployment(1))
    await past.record()
    work = past.folder / "work"
    work.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(work))
    key, target = past.folder / "key.txt", work / "latest.db"
    key.write_text(other_identity)
    with pytest.raises(CommandError, match=f"{recipient}.*--identity-file"):
        past.read("snapshot", target, f"--identity-file={key}")
    assert list(work.iterdir()) == []
    key.write_text(identity)
    past.read("snapshot", target, f"--identity-file={key}")
    assert (list(work.iterdir()), target.stat().st_mode & 0o777) == ([target], 0o600)
    assert read_buckets(target.read_bytes())[b"key"] == past.history.entries(revision)
    with pytest.raises(CommandError, match="already exists"):
        past.read("snapshot", target, f"--identity-file={key}")


async def test_backups_are_listed(past: Past) -> None:
    await past.back_up()
    assert "base-e1-2" in past.read("backups", "--verify=Checksum")[0]


def test_compressed_snapshot_file_is_a_source_for_each_command(past: Past) -> None:
    for value in (deployment(1), deployment(2)):
        past.put(WEB, value)
    past.put("/app/large", b"x" * 300_000)
    archive = past.folder / "k3s.zip"
    archive.write_bytes(zipped({"etcd-snapshot": with_checksum(past.database)}))
    source = f"--from-file={archive}"
    assert json.loads(past.run("get", source, "deploy/web", "-ojson")[0])["spec"] == {"replicas": 2}
    changes = documents(past.run("history", source, "deploy/web", "-ojson")[0])
    assert [change["type"] for change in changes] == ["Created", "Updated"]
    assert len(documents(past.run("history", source, "--prefix=/app", "-ojson")[0])[0]["value"]) == 300_000
    past.run("snapshot", source, past.folder / "plain.db")
    assert (past.folder / "plain.db").read_bytes() == with_checksum(past.database)


async def test_verify_needs_the_key_and_leaves_nothing_behind(past: Past, monkeypatch: pytest.MonkeyPatch) -> None:
    identity, recipient = generate_key()
    past.recipients = (recipient,)
    await past.back_up()
    revision = past.put(WEB, deployment(1))
    segment = await past.record()
    (work := past.folder / "work").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(work))
    with pytest.raises(CommandError, match="Pass --identity-file"):
        past.read("verify")
    pipe, writer = os.pipe()
    os.write(writer, f"# created by age-keygen\r\n{identity}\r\n".encode("utf-16"))
    os.close(writer)
    monkeypatch.setenv("KUBECTL_ETCD_IDENTITY_FILE", f"/dev/fd/{pipe}")
    assert re.match(rf"Restorable .*keys: 2\).* revision {revision},", past.read("verify")[0])
    segment.write_bytes(segment.read_bytes()[:-1])
    with pytest.raises(CommandError, match="damaged"):
        past.read("verify")
    assert list(work.iterdir()) == []


async def test_summary_of_a_namespace_also_lists_its_changes(past: Past) -> None:
    await past.back_up()
    revisions = [past.put(WEB, deployment(replicas)) for replicas in (1, 2)]
    await past.record()
    summary = json.loads(past.read("history", SINCE_START, "--kube-namespace=shop", "-ojson")[0])
    assert summary["resources"] == {"deployments": {"created": 1, "updated": 1, "deleted": 0}}
    assert [change["revision"] for change in summary["changes"]] == revisions
    lines = past.read("history", SINCE_START, "deployments", f"--until={revisions[0]}")[0].splitlines()
    assert lines[-1].split()[:3] == [time_of(revisions[0]), str(revisions[0]), "Created"]


async def test_diff_does_not_take_an_outdated_store_for_no_changes(past: Past) -> None:
    revision = past.put(WEB, deployment(1))
    await past.back_up()
    past.put("leases/shop/a", stored_object("Lease"))
    await past.record()
    with pytest.raises(CommandError, match=f"lacks the writes after.*--until {revision + 1}"):
        past.read("diff", f"--at={revision}")
    assert "No differences" in past.read("diff", f"--at={revision}", f"--until={revision + 1}")[1]


def test_private_key_in_place_of_its_file_is_not_printed(past: Past) -> None:
    with pytest.raises(CommandError, match="not the key itself") as refusal:
        past.read("verify", f"--identity-file={generate_key()[0]}")
    assert "AGE-SECRET" not in str(refusal.value)
