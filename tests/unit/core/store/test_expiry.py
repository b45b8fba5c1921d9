"""Which backups without an EtcdBackup expire. The cluster "a1" was rebuilt as "b1" at minute 70."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.store.expiry import ExpiryTask, count_orphaned, find_expired, find_released_segments
from etcd_operator.core.store.listing import StoredBackup
from etcd_operator.core.store.presence import fingerprint
from etcd_operator.core.store.restore_history import with_site
from etcd_operator.core.store.retention import Limits
from etcd_operator.core.store.selection import Query, select
from support.catalogs import accepted, at, backup, catalog, forked, name_at, segments

REBUILT = forked("a1", 160, "b1", 70)
TASK = ExpiryTask(
    schedule="s", cluster="ns/a", timeline_id="b1", limits=Limits(keep_last=1), cron="*/30 * * * *", time_zone="UTC"
)


def scheduled(cluster_id: str, minute: int, site: str = "east", **fields: Any) -> StoredBackup:
    history = with_site(fields.pop("history", REBUILT if cluster_id == "b1" else ()), site, cluster_id)
    defaults = {"schedule": "s", "verified": "Checksum", "history": tuple(history)}
    return backup(cluster_id, minute, (100 if cluster_id == "a1" else 9000) + minute, **(defaults | fields))


EARLIER = tuple(scheduled("a1", minute) for minute in (0, 30, 60))
LATEST = scheduled("b1", 90)


def expired(*backups: StoredBackup, **task_fields: Any) -> list[int]:
    """Return the minutes of the expired backups."""
    names = find_expired(catalog(*backups), replace(TASK, **task_fields), at(1000)).backups
    return [minute for minute in range(1000) if name_at(minute) in names]


@pytest.mark.parametrize(
    ("limits", "minutes"),
    [
        (Limits(keep_last=1), [0, 30]),
        (Limits(keep_last=3), [0]),
        (Limits(keep_last=4), []),
        (Limits(max_age_seconds=3600), [0]),
        (Limits(max_age_seconds=60, is_continuous=True), [0]),
    ],
)
def test_limits_count_the_backups_of_all_timelines(limits: Limits, minutes: list[int]) -> None:
    assert expired(*EARLIER, LATEST, limits=limits) == minutes


@pytest.mark.parametrize(
    "fields", [{"schedule": ""}, {"schedule": "other"}, {"namespace": "drill"}, {"cluster": "other"}], ids=str
)
def test_backup_with_a_similar_name_does_not_expire(fields: dict[str, Any]) -> None:
    assert expired(scheduled("a1", 0, **fields), *EARLIER[1:], LATEST) == [30]


@pytest.mark.parametrize(
    "evidence",
    [{"history": (f"b1.9150.{int(at(130).timestamp())}/lost",)}, {"site": "west", "has_marks": True}],
    ids=["reverted volumes", "drill"],
)
def test_copy_of_the_volumes_on_the_same_timeline_holds_the_original(evidence: dict[str, Any]) -> None:
    """778d29a7 gave such a copy no timeline of its own."""
    original = [scheduled("b1", minute, history=(), has_marks=True) for minute in (90, 120)]
    copied = scheduled("b1", 150, **{"history": ()} | evidence)
    assert expired(*original, copied) == []
    refusal = select(catalog(*original, copied), Query(), at(1000))
    assert isinstance(refusal, Failed)
    assert f"from.name {name_at(120)} " in refusal.message
    assert expired(*original, copied, scheduled("b1", 180, history=accepted("b1", 180))) == [90, 120, 150]


def test_backups_without_a_site_expire_only_once_their_cluster_is_known_to_be_gone() -> None:
    """A drill cannot tell from the backups of an early build that their cluster runs elsewhere."""
    earlier = [scheduled("a1", minute, site="") for minute in (0, 30, 60)]
    assert expired(*earlier, LATEST) == []
    assert expired(*earlier, scheduled("b1", 90, history=(*REBUILT, "a1/replaced"))) == [0, 30]
    assert expired(*earlier, scheduled("b1", 90, history=(*REBUILT, *accepted("b1", 90)))) == [0, 30]


def test_earlier_backup_that_is_named_like_no_run_of_the_schedule_stays() -> None:
    guessed = [scheduled("a1", minute, is_schedule_guessed=True) for minute in (0, 7, 30, 60)]
    assert expired(*guessed, LATEST) == [0, 30]


def test_backups_of_an_unmanaged_etcd_from_a_new_site_hold_nothing() -> None:
    assert expired(scheduled("b1", 90, history=()), scheduled("b1", 120, "west", history=())) == [90]


def test_year_end_does_not_expire_after_a_change_of_the_time_zone() -> None:
    def on(day: str) -> StoredBackup:
        time = datetime.fromisoformat(f"{day}T23:00Z")
        return scheduled("b1", (time - at(0)) // timedelta(minutes=1), history=())

    backups = [on(day) for day in ("2027-12-31", "2028-12-31", "2029-03-08", "2029-03-09")]
    task = replace(TASK, limits=Limits(tiers={"yearly": 5}), cron="0 23 * * *", time_zone="Europe/Berlin")
    assert find_expired(catalog(*backups), task, datetime(2029, 3, 10, tzinfo=UTC)).backups == [backups[2].name]


def test_backup_with_an_etcdbackup_is_left_to_the_operator() -> None:
    assert expired(*EARLIER, LATEST, existing=(fingerprint(name_at(0)),)) == [30]


def test_unconfirmed_backup_expires_no_other() -> None:
    assert expired(*EARLIER, LATEST, limits=Limits(keep_last=3), unconfirmed=(fingerprint(name_at(90)),)) == []


def test_nothing_expires_if_the_latest_point_is_not_that_of_the_cluster() -> None:
    assert expired(*EARLIER, LATEST, timeline_id="c1") == []


@pytest.mark.parametrize(
    "latest",
    [scheduled("b1", 90, history=()), scheduled("b1", 90, keys=10), scheduled("b1", 90, "west")],
    ids=["unrelated", "wiped", "drill or failover"],
)
def test_nothing_expires_while_a_rebuild_would_ask(latest: StoredBackup) -> None:
    assert expired(*EARLIER, latest) == []


def test_backups_from_before_a_failover_expire_once_it_is_accepted() -> None:
    latest = scheduled("b1", 120, "west", history=REBUILT + accepted("b1", 90))
    assert expired(*EARLIER, scheduled("b1", 90, "west"), latest) == [0, 30, 90]


def test_backups_of_an_old_drill_in_another_kubernetes_cluster_do_not_expire() -> None:
    drill = (scheduled("d1", minute, "west", history=forked("a1", 100, "d1", 5)) for minute in (10, 40))
    assert expired(*EARLIER, *drill, scheduled("b1", 90, history=REBUILT + accepted("b1", 90))) == [0, 30]


def test_last_copy_of_an_acceptance_does_not_expire() -> None:
    unrelated, accepting = scheduled("c1", 10), scheduled("a1", 30, history=accepted("a1", 20))
    assert expired(EARLIER[0], unrelated, accepting, EARLIER[2], LATEST) == [0]


def test_last_backup_of_a_timeline_causes_no_search_for_expired_ones() -> None:
    assert count_orphaned(catalog(*EARLIER, LATEST), "s", "ns/a", ()) == 2
    assert count_orphaned(catalog(EARLIER[2], LATEST), "s", "ns/a", ()) == 0


@pytest.mark.parametrize(("minutes", "revision"), [((0,), 130), ((0, 30), 160), ((30,), 100), ((0, 30, 60), 2**63)])
def test_segments_stay_from_the_first_remaining_base(minutes: tuple[int, ...], revision: int) -> None:
    stored = catalog(*EARLIER, LATEST, segments("a1", 101, 170, 0, 70))
    (task,) = find_released_segments(stored, set(map(name_at, minutes)))
    assert (task.timeline, task.revision) == ("ns.a1", revision)


def test_manual_backup_releases_no_segments_while_another_base_remains() -> None:
    stored = catalog(scheduled("a1", 0, schedule=""), *EARLIER[1:], segments("a1", 101, 170, 0, 70))
    assert find_released_segments(stored, {name_at(0)}) == []


@pytest.mark.parametrize(
    ("fields", "revisions"),
    [
        ({}, [130]),
        ({"limits": Limits(keep_last=9)}, []),
        ({"timeline_id": "c1"}, []),
        ({"existing": (fingerprint(name_at(0)),)}, []),
        ({"existing": (fingerprint(name_at(0)),), "released": (fingerprint(name_at(0)),)}, [130]),
        ({"existing": (fingerprint(name_at(0)),), "unconfirmed": (fingerprint(name_at(0)),)}, [130]),
        ({"released": (fingerprint(name_at(60)), fingerprint(name_at(150)))}, [130]),
    ],
    ids=["orphaned", "no window", "ambiguous", "not released", "released", "damaged", "last of its timeline"],
)
def test_segments_before_the_window_expire_without_their_backups(fields: dict[str, Any], revisions: list[int]) -> None:
    store = catalog(*EARLIER, LATEST, scheduled("b1", 120), scheduled("b1", 150), segments("a1", 101, 160, 0, 60))
    task = replace(TASK, **{"limits": Limits(keep_last=9, is_continuous=True, window_seconds=3600)} | fields)
    expiry = find_expired(store, task, at(1000))
    assert not expiry.backups
    assert [item.revision for item in expiry.segments] == revisions


@pytest.mark.parametrize("field", ["existing", "unconfirmed", "released", "released_unconfirmed"])
def test_backup_with_an_object_stays_whichever_field_lists_it(field: str) -> None:
    backups = (*EARLIER, LATEST, scheduled("b1", 120), scheduled("b1", 150))
    assert 0 in expired(*backups)
    assert 0 not in expired(*backups, **{field: (fingerprint(name_at(0)),)})
