"""The place and the point that the flags of `restore` mean, and what the user is told about them."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.schedule import EtcdBackupSchedule, EtcdBackupScheduleStatus, ScheduleInternal
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.store.listing import Catalog, StoredBackup
from etcd_operator.core.store.listing_log import format_backup, format_summary, parse_log
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import Recording, Span, to_milliseconds
from etcd_operator.core.store.selection import Point
from etcd_operator.core.store.timelines import KnownCluster
from etcd_operator.core.store.windows import Target
from kubectl_etcd.errors import CommandError, break_after_commands
from kubectl_etcd.model import consequences
from kubectl_etcd.model.sources import (
    Inventory,
    Place,
    choose_point_decryption,
    default_place,
    describe_later_data,
    describe_outdated_users,
    describe_unread_stores,
    likely_base,
    preview_point,
)
from support.encryption import RECIPIENT
from support.plugin import NOW, backup, cluster, days

COMMAND = "kubectl etcd restore -n team a"
KNOWN = KnownCluster(key="team/a", timeline_id="e1")


def schedule(
    name: str = "s", *, claim: str = "", records: bool = False, until: str = "", **spec: Any
) -> EtcdBackupSchedule:
    """Build a schedule whose claim has its name. `until` is the end of its recovery window."""
    spec |= {"clusterRef": {"name": "a"}, "schedule": "@daily", "continuous": {"enabled": records}}
    spec["store"] = {"volume": {"claimName": claim or name}}
    status = {"recoveryWindows": [{"clusterID": "e1", "start": days(-9), "end": until}]} if until else {}
    return EtcdBackupSchedule.model_validate({"metadata": {"name": name}, "spec": spec, "status": status})


PLACE = Place.of_schedule(schedule())


def inventory(*resources: EtcdBackup | EtcdBackupSchedule) -> Inventory:
    schedules = [item for item in resources if isinstance(item, EtcdBackupSchedule)]
    backups = [item for item in resources if isinstance(item, EtcdBackup)]
    return Inventory(namespace="team", clusters=[ProtectedEtcd.of(cluster())], schedules=schedules, backups=backups)


def stored(name: str = "s-20291231-1200", *, age: float = 1, **changes: Any) -> StoredBackup:
    fields: dict[str, Any] = {"namespace": "team", "cluster": "a", "cluster_id": "e1", "keys": 900, "confirmed": True}
    fields |= {"revision": 100, "latest_revision": 100, "started_at": days(-age), "completed_at": days(-age)}
    fields |= dict.fromkeys(("backup", "member", "etcd_version", "snapshot_sha256", "stored_sha256"), "x")
    fields |= dict.fromkeys(("compacted_revision", "snapshot_bytes", "stored_bytes"), 1)
    return StoredBackup(name=name, time=days(-age), manifest=BackupManifest(name=name, members=(), **fields | changes))


def catalog(*others: StoredBackup) -> Catalog:
    """A backup from yesterday, and 40 writes that were recorded until a minute ago."""
    since_ms, until_ms = (to_milliseconds(NOW - age) for age in (timedelta(days=1), timedelta(minutes=1)))
    span = Span(timeline="team.e1", first_revision=101, last_revision=140, since_ms=since_ms, until_ms=until_ms)
    return Catalog(backups=(stored(), *others), recordings={"s": Recording(spans=(span,))})


def preview(found: Catalog, *, place: Place = PLACE, objects: Inventory | None = None, **query: Any) -> Point | str:
    latest = (objects or inventory()).query(place, "a", COMMAND)
    return preview_point(found, replace(latest, **query), place, ProtectedEtcd.of(cluster()), NOW)


def latest_point() -> Point:
    point = preview(catalog())
    assert isinstance(point, Point)
    return point


def test_catalog_survives_the_log() -> None:
    found = replace(catalog(), has_unreadable_files=True)
    summary = format_summary(found, is_remembered=False)
    assert parse_log(f"{format_backup(found.backups[0], 1, 1)}\n{summary}\n") == (found, False)
    with pytest.raises(ValueError, match="only 0 of 1 backups"):
        parse_log(summary)


@pytest.mark.parametrize(
    ("resources", "name", "claim", "flags"),
    [
        ([schedule(), backup("b")], None, "s", "--schedule s"),
        ([schedule("x"), schedule(records=True)], None, "s", "--schedule s"),
        ([schedule(), schedule("x", claim="s")], None, "s", "--schedule s"),
        ([schedule("x"), schedule(records=True)], "x-20291231-1200", "x", "--schedule x"),
        ([schedule(), backup("b")], "b", "b", ""),
        ([schedule(claim="b"), backup("b")], "b", "b", "--schedule s"),
        ([backup("new"), backup("old", age=2), backup("foreign", age=0, of="z")], None, "new", ""),
    ],
)
def test_default_place(resources: list[Any], name: str | None, claim: str, flags: str) -> None:
    place = default_place(inventory(*resources), "a", name)
    assert place.store.volume is not None
    assert (place.store.volume.claim_name, " ".join(place.flags)) == (claim, flags)


@pytest.mark.parametrize(("resources", "flag"), [([], "--store"), ([schedule(), schedule("x")], "--schedule")])
def test_place_is_not_guessed(resources: list[Any], flag: str) -> None:
    with pytest.raises(CommandError, match=flag):
        default_place(inventory(*resources), "a", None)


def test_confirmation_shows_the_exact_point() -> None:
    source = PLACE.source(None, Target())
    assert consequences.of_data(cluster(), source, latest_point(), NOW)[:2] == [
        "All data will be replaced with backup s-20291231-1200 (revision: 100, keys: 900), replayed up to "
        "revision 140.",
        "All writes after 2030-01-01 11:59:00 UTC (60s ago) will be lost.",
    ]


def test_confirmation_gives_no_time_for_a_revision_in_the_middle_of_the_recording() -> None:
    target = Target(revision=120)
    point = preview(catalog(), target=target)
    assert isinstance(point, Point)
    lines = consequences.of_data(cluster(), PLACE.source(None, target), point, NOW)
    assert lines[1] == "All later writes will be lost."


def test_empty_backup_of_a_recreated_cluster_is_not_the_latest() -> None:
    assert preview(catalog(stored("s-20300101-1200", age=0, cluster_id="e2", keys=0))) == latest_point()


def test_refusal_has_a_line_for_each_history_until_one_is_accepted() -> None:
    found = catalog(stored("new", age=0, cluster_id="e2"))
    with pytest.raises(CommandError) as raised:
        preview(found)
    _, old, new = break_after_commands(str(raised.value)).splitlines()
    assert old.endswith(f"`{COMMAND} --schedule s --from s-20291231-1200 --at 140`.")
    assert new.endswith(f"`{COMMAND} --schedule s --from new --at 100`.")
    point = preview(found, objects=inventory(backup("new", age=0, clusterID="e2", accepted=True)))
    assert isinstance(point, Point)
    assert point.base.name == "new"


def test_data_of_another_cluster_must_be_named() -> None:
    found, place = Catalog(backups=(stored("b", cluster="z"),)), Place(store=PLACE.store, flags=("--store", "my file"))
    with pytest.raises(CommandError, match="--store 'my file' --from b --at 100`"):
        preview(found, place=place)
    assert isinstance(preview(found, place=place, name="b", target=Target(revision=100)), Point)


def test_empty_cluster_accepts_the_data_of_another_cluster() -> None:
    found, place = Catalog(backups=(stored("b", cluster="z"),)), Place(store=PLACE.store)
    query = inventory().query(place, "a", COMMAND)
    assert isinstance(preview_point(found, query, place, ProtectedEtcd.of(cluster(empty=True)), NOW), Point)


def test_time_that_is_not_stored_yet_is_left_to_the_operator() -> None:
    assert "has not stored that time yet" in str(preview(catalog(), target=Target(time=NOW - timedelta(seconds=5))))


@pytest.mark.parametrize("offset", [timedelta(days=-2), timedelta(minutes=1)])
def test_time_outside_the_recording_is_refused(offset: timedelta) -> None:
    with pytest.raises(CommandError, match="The nearest recovery point is"):
        preview(catalog(), target=Target(time=NOW + offset))


def test_running_backup_is_left_to_the_operator() -> None:
    running = StoredBackup(name="running", time=days(0), manifest=None, problem="It is still running.")
    assert "The restore waits" in str(preview(catalog(running)))


def test_key_is_required_only_for_encrypted_data() -> None:
    plain = Point(base=latest_point().base, revision=100, time=NOW)
    encrypted = replace(plain, base=replace(plain.base, recipients=(RECIPIENT,)))
    place = Place.of_schedule(schedule(encryption={"recipients": [RECIPIENT]}))
    assert choose_point_decryption(place, plain, None) is None
    assert choose_point_decryption(PLACE, encrypted, "keys") == {"identityRef": {"name": "keys"}}
    for source, point in ((PLACE, encrypted), (place, latest_point()), (place, None)):
        with pytest.raises(CommandError, match="--identity-secret"):
            choose_point_decryption(source, point, None)


def test_encrypted_base_of_another_schedule_can_be_avoided() -> None:
    point = latest_point()
    base = replace(point.base, name="other-20291231-1300", recipients=(RECIPIENT,))
    with pytest.raises(CommandError, match="another backup with --from"):
        choose_point_decryption(PLACE, replace(point, base=base), None)


@pytest.mark.parametrize(
    ("other", "flags"),
    [
        (backup("b", age=0, clusterID="e1", revision=141), "--from b"),
        (backup("b", age=0, clusterID="e2"), "--from b"),
        (schedule("x", until=days(0)), "--schedule x --latest"),
        (backup("idle", age=0, clusterID="e1", revision=140), None),
        (backup("empty", age=0, clusterID="e2", keys=0), None),
        (backup("s", age=0, clusterID="e1", revision=141), None),
        (schedule("x", until=days(-1)), None),
    ],
)
def test_later_data_in_another_store_is_named(other: Any, flags: str | None) -> None:
    lines = describe_later_data(inventory(other), PLACE, KNOWN, latest_point(), COMMAND, NOW)
    assert [line.split("`")[1] for line in lines] == ([f"{COMMAND} {flags}"] if flags else [])


@pytest.mark.parametrize(("fork", "is_named"), [("140", False), ("end", True)], ids=["restore", "quorum recovery"])
def test_writes_that_a_restore_has_undone_are_not_later_data(fork: str, is_named: bool) -> None:
    known = KnownCluster(key="team/a", timeline_id="e2", history=("e1/replaced", f"e1.{fork}.e2.1/source"))
    objects = inventory(backup("b", age=0, clusterID="e1", revision=141))
    assert bool(describe_later_data(objects, PLACE, known, latest_point(), COMMAND, NOW)) == is_named


@pytest.mark.parametrize(("age", "is_named"), [(0, True), (2, False)])
def test_other_stores_are_compared_without_a_preview(age: int, is_named: bool) -> None:
    objects = inventory(schedule(until=days(-1)), backup("b", age=age))
    assert bool(describe_later_data(objects, PLACE, KNOWN, None, COMMAND, NOW)) == is_named


def test_store_whose_etcdbackups_may_be_lost_is_mentioned() -> None:
    (line,) = describe_unread_stores(inventory(schedule(), schedule("x")), PLACE, KNOWN, "-n team")
    assert "kubectl etcd backups -n team --schedule x" in line


def test_time_that_is_not_stored_yet_starts_from_the_backup_before_it() -> None:
    backups = inventory(backup("old", age=3), backup("base", age=2), backup("next", age=1))
    assert [likely_base(backups, "a", None, NOW - timedelta(days=age)) for age in (0.5, 1.5, 4)] == ["next", "base", ""]


def test_preview_warns_until_a_base_has_the_changed_users() -> None:
    base = backup("base", age=2, clusterID="e1", internal={"authVersion": "4/enabled"})
    status = EtcdBackupScheduleStatus(internal=ScheduleInternal(outdated_base="base"))
    waiting = schedule().model_copy(update={"status": status})
    (warning,) = describe_outdated_users(inventory(base, waiting), "base")
    assert "Deleted users and old passwords can return. No base backup has the changes yet." in warning
    assert describe_outdated_users(inventory(base, schedule()), "base") == []

    following = backup("next", clusterID="e1", internal={"authVersion": "5/enabled"})
    (warning,) = describe_outdated_users(inventory(base, following, schedule()), "base")
    assert "Backup next has the changes." in warning
    assert describe_outdated_users(inventory(base, following, schedule()), "next") == []
