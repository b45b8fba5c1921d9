"""A drill in "west" runs on a copy of the volumes of production in "east". Both have the cluster ID "a1"."""

import re
from typing import Any

import pytest

from etcd_operator.core.backup.restore_history import LostRevision, with_site
from etcd_operator.core.catalog.listing import Catalog, StoredBackup
from etcd_operator.core.catalog.selection import Point, Query, select
from etcd_operator.core.catalog.summary import summarize
from etcd_operator.core.catalog.summary_status import held_backups, parse_summary
from etcd_operator.core.catalog.timelines import KnownCluster
from etcd_operator.core.continuous.segments import HistoryMarker, Span
from etcd_operator.core.continuous.windows import Target
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.timestamps import timestamp
from support.catalogs import accepted, at, backup, catalog, forked, markers, name_at, segments, started

DAY = 24 * 60
#: The IDs of the operator's namespace and of the cluster's.
EAST, WEST, NORTH = "east.ns1", "west.ns2", "north.ns3"


def lost_at(minute: int, revision: int) -> tuple[str, ...]:
    return (LostRevision(cluster_id="a1", revision=revision, time=at(minute)).entry,)


def backup_in(
    site: str, minute: int, revision: int, cluster_id: str = "a1", history: tuple[str, ...] = (), **fields: Any
) -> StoredBackup:
    return backup(cluster_id, minute, revision, history=tuple(with_site(history, site, cluster_id)), **fields)


PRODUCTION = (backup_in(EAST, 0, 100), backup_in(EAST, 60, 200))
COPY = backup_in(WEST, 90, 150)


def known(cluster_id: str = "", history: tuple[str, ...] = ()) -> KnownCluster:
    return KnownCluster(key="ns/a", cluster_id=cluster_id, history=history)


def choose(stored: Catalog, cluster: KnownCluster | None = None, **fields: Any) -> Point | Failed:
    return select(stored, Query(cluster=cluster or known(), **fields), at(10**6))


def chosen(stored: Catalog, cluster: KnownCluster | None = None, **fields: Any) -> str:
    result = choose(stored, cluster, **fields)
    assert isinstance(result, Point), result
    return result.base.name


def refusal(stored: Catalog, cluster: KnownCluster | None = None, **fields: Any) -> str:
    result = choose(stored, cluster, **fields)
    assert isinstance(result, Failed), result
    return result.message


def offered(stored: Catalog, cluster: KnownCluster | None = None) -> list[str]:
    """Return the backups that a refusal offers, after checking that each can be selected as it is printed."""
    offers = re.findall(r"from\.name (\S+) and from\.revision (\d+)", refusal(stored, cluster))
    return [chosen(stored, cluster, name=name, target=Target(revision=int(revision))) for name, revision in offers]


@pytest.mark.parametrize("cluster", [known(), known("a1")], ids=["rebuild", "in-place"])
@pytest.mark.parametrize("revision", [150, 900], ids=["behind", "ahead"])
def test_later_backup_of_a_copy_is_not_the_latest(cluster: KnownCluster, revision: int) -> None:
    stored = catalog(*PRODUCTION, backup_in(WEST, 90, revision))
    assert offered(stored, cluster) == [name_at(90), name_at(60)]
    assert f"2 backups since {timestamp(at(0))}: from.name {name_at(60)}" in refusal(stored, cluster)


def test_original_that_continues_does_not_end_its_copy() -> None:
    assert offered(catalog(*PRODUCTION, COPY, backup_in(EAST, 120, 300))) == [name_at(90), name_at(120)]


def test_each_of_two_copies_is_offered() -> None:
    assert offered(catalog(*PRODUCTION, COPY, backup_in(NORTH, 100, 160))) == [name_at(100), name_at(90), name_at(60)]


@pytest.mark.parametrize(
    "history",
    [
        forked("a1", 100, "d1", 80, replaced="a1"),
        forked("a1", None, "d1", 80, replaced="a1"),
        forked("a1", 100, "d1", 80, replaced="a1") + accepted("d1", 79),
    ],
    ids=["restore", "quorum-recovery", "chosen-restore"],
)
def test_copy_that_replaces_its_data_does_not_end_the_original(history: tuple[str, ...]) -> None:
    assert offered(catalog(*PRODUCTION, backup_in(WEST, 90, 9000, "d1", history))) == [name_at(90), name_at(60)]


def test_copy_that_is_rebuilt_from_its_own_backup_does_not_end_the_original() -> None:
    rebuilt = backup_in("west.ns9", 120, 9000, "d1", forked("a1", 150, "d1", 100) + accepted("d1", 99))
    assert offered(catalog(*PRODUCTION, COPY, rebuilt)) == [name_at(120), name_at(60)]


def test_only_the_site_that_has_recorded_is_offered_with_the_later_writes() -> None:
    stored = catalog(*PRODUCTION, COPY, segments("a1", 101, 260, 0, 95), *markers(with_site((), EAST, "a1")))
    offers = re.findall(r"from\.name (\S+) and from\.revision (\d+)", refusal(stored))
    assert offers == [(name_at(90), "150"), (name_at(60), "260")]


def test_acceptance_ends_the_earlier_backups_of_the_other_site() -> None:
    kept = (backup_in(EAST, 120, 300), backup_in(EAST, 130, 310, history=accepted("a1", 120)))
    assert chosen(catalog(*PRODUCTION, COPY, *kept)) == name_at(130)
    assert offered(catalog(*PRODUCTION, COPY, *kept, backup_in(WEST, 140, 170))) == [name_at(140), name_at(130)]


def test_accepted_backup_does_not_give_way_to_a_later_copy() -> None:
    assert offered(catalog(*PRODUCTION, COPY), known("a1", accepted("a1", 60))) == [name_at(90), name_at(60)]


def test_restored_cluster_keeps_the_data_that_the_user_has_chosen() -> None:
    history = forked("a1", 200, "c1", 100, replaced="a1") + accepted("c1", 99)
    stored = catalog(*PRODUCTION, COPY, backup_in(EAST, 120, 9000, "c1", history))
    assert chosen(stored, known("c1", history)) == name_at(120)


@pytest.mark.parametrize(("days", "has_taken_over"), [(31, False), (33, True)])
def test_moved_volumes_take_over_after_a_month(days: int, has_taken_over: bool) -> None:
    result = choose(catalog(*PRODUCTION, backup_in(WEST, 90, 300), backup_in(WEST, days * DAY, 900)))
    assert isinstance(result, Point) == has_taken_over


@pytest.mark.parametrize(
    "sites",
    [["reinstalled.ns1"], ["east.ns2"], ["ns1"], ["reinstalled.ns1", "reinstalled.ns2"]],
    ids=["operator", "namespace", "forbidden", "one-after-the-other"],
)
def test_recreated_namespaces_in_the_same_site_are_no_copy(sites: list[str]) -> None:
    later = [backup_in(site, 90 + index, 300 + index) for index, site in enumerate(sites)]
    assert chosen(catalog(*PRODUCTION, *later)) == later[-1].name


def test_copy_of_another_etcdcluster_does_not_matter() -> None:
    others = (backup_in(EAST, 1, 100, "b1", cluster="b"), backup_in(WEST, 91, 150, "b1", cluster="b"))
    assert chosen(catalog(*PRODUCTION, *others), schedule="s") == name_at(60)


def test_drill_is_recognized_if_no_operator_can_identify_its_own_namespace() -> None:
    drill = backup_in("ns2", 90, 9000, "d1", forked("a1", 100, "d1", 80))
    assert offered(catalog(backup_in("ns1", 0, 100), drill)) == [name_at(90), name_at(0)]


RECORDED = (*PRODUCTION, COPY, segments("a1", 101, 300, 0, 130))
KEPT = backup_in(EAST, 130, 300, history=accepted("a1", 120))


def test_time_needs_a_base_until_the_user_has_decided() -> None:
    target = Target(time=at(100))
    assert all(name in refusal(catalog(*RECORDED), target=target) for name in (name_at(60), name_at(90)))
    assert chosen(catalog(*RECORDED), target=target, name=name_at(60)) == name_at(60)
    assert chosen(catalog(*RECORDED, KEPT), target=target) == name_at(60)


@pytest.mark.parametrize("later", [(), (KEPT,)], ids=["undecided", "superseded"])
def test_time_that_only_the_copy_has_recorded_needs_a_base(later: tuple[StoredBackup, ...]) -> None:
    recorded = (segments("a1", 101, 220, 0, 70), segments("a1", 501, 600, 90, 110))
    message = refusal(catalog(*PRODUCTION, backup_in(WEST, 90, 500), *recorded, *later), target=Target(time=at(100)))
    assert f"{name_at(90)} (from the Kubernetes cluster with 1 backup since" in message


def test_acceptance_of_a_backup_in_another_store_chooses_no_copy() -> None:
    stored = catalog(*PRODUCTION, COPY, backup_in(WEST, 140, 900))
    assert offered(stored, known("a1", accepted("a1", 130))) == [name_at(140), name_at(60)]


def test_accepted_manual_backup_wins_over_the_scheduled_one_of_a_copy() -> None:
    stored = catalog(*RECORDED, backup_in(EAST, 120, 280, name="manual"))
    assert chosen(stored, known("a1", accepted("a1", 120))) == name_at(60)


def test_restore_without_a_backup_does_not_guess_its_side() -> None:
    history = forked("a1", 200, "c1", 100, replaced="a1") + accepted("c1", 99)
    assert offered(catalog(*PRODUCTION, backup_in(WEST, 90, 200)), known("c1", history)) == [name_at(90), name_at(60)]


def test_original_outlasts_a_copy_that_had_higher_revisions() -> None:
    later = (backup_in(WEST, 90, 900), backup_in(EAST, 120, 300), backup_in(EAST, 33 * DAY, 400))
    assert chosen(catalog(*PRODUCTION, *later)) == name_at(33 * DAY)


def test_superseded_copy_does_not_disturb_a_later_failover() -> None:
    history = forked("a1", 300, "c1", 200)
    stored = catalog(*PRODUCTION, COPY, KEPT, backup_in(NORTH, 210, 9000, "c1", history))
    assert chosen(stored, known("c1", history)) == name_at(210)


def test_drill_from_the_store_does_not_hide_the_original_behind_a_copy() -> None:
    drill = backup_in(NORTH, 40, 9000, "d1", forked("a1", 100, "d1", 30))
    assert offered(catalog(*PRODUCTION, drill, COPY)) == [name_at(90), name_at(60), name_at(40)]


def test_acceptance_that_a_copy_has_inherited_does_not_choose_it() -> None:
    copy = backup_in(WEST, 90, 250, history=accepted("a1", 70))
    assert offered(catalog(*PRODUCTION, copy)) == [name_at(90), name_at(60)]


def test_damaged_backup_still_links_the_ids_of_a_site() -> None:
    link = backup_in("reinstalled.ns1", 90, 300, problem="Its data is missing.")
    assert chosen(catalog(*PRODUCTION, link, backup_in("reinstalled.ns2", 120, 400))) == name_at(120)


REPLACED = forked("a1", 100, "d1", 80, replaced="a1")


def test_restore_in_a_copy_that_has_no_backup_does_not_end_the_original() -> None:
    assert chosen(catalog(*PRODUCTION, *markers(with_site(REPLACED, WEST)))) == name_at(60)


def test_accepted_original_is_the_latest_although_its_copy_was_restored() -> None:
    copy = backup_in(WEST, 90, 9000, "d1", REPLACED)
    assert chosen(catalog(*PRODUCTION, copy, *markers(with_site(REPLACED, WEST)), KEPT)) == name_at(130)


@pytest.mark.parametrize("cluster", [known(), known("a1")], ids=["rebuild", "in-place"])
def test_safety_snapshot_of_a_copy_is_not_offered_as_the_original(cluster: KnownCluster) -> None:
    copy = (backup_in(WEST, 70, 250, safety_snapshot=True), backup_in(WEST, 90, 9000, "d1", REPLACED))
    assert offered(catalog(*PRODUCTION, *copy), cluster) == [name_at(90), name_at(60)]


@pytest.mark.parametrize(("last", "held"), [(COPY, 60), (backup_in(EAST, 120, 300), 90)], ids=["copy", "original"])
def test_schedule_holds_the_last_backup_of_the_other_site(last: StoredBackup, held: int) -> None:
    summary = parse_summary(summarize(catalog(*{*PRODUCTION, COPY, last}), "s", known("a1")), at(200))
    assert summary
    assert [(point.backup, point.may_be_drill) for point in held_backups(summary, known("a1"))] == [
        (name_at(held), True)
    ]


# --- A copy that has the same site: the volumes were rolled back, or the whole Kubernetes cluster was cloned.

ROLLED_BACK = (*PRODUCTION, backup_in(EAST, 90, 150))


@pytest.mark.parametrize("later", [(), (backup_in(EAST, 120, 900),)], ids=["behind", "caught-up"])
def test_backup_with_a_higher_revision_than_a_later_one_is_held(later: tuple[StoredBackup, ...]) -> None:
    assert offered(catalog(*ROLLED_BACK, *later)) == [name_at(60), name_at(120 if later else 90)]


LOST = lost_at(60, 200)
OVERTAKEN = (*PRODUCTION, backup_in(EAST, 90, 900, history=LOST))


def test_backup_before_a_lost_revision_is_held() -> None:
    assert offered(catalog(*OVERTAKEN)) == [name_at(60), name_at(90)]


def test_lost_revision_is_known_after_a_quorum_recovery() -> None:
    history = LOST + forked("a1", None, "c1", 80, replaced="a1")
    assert offered(catalog(*PRODUCTION, backup_in(EAST, 90, 9000, "c1", history))) == [name_at(60), name_at(90)]


def test_backup_that_stores_a_lost_revision_is_later_whatever_its_clock_says() -> None:
    history = (LostRevision(cluster_id="a1", revision=200, time=at(9000)).entry,)
    assert chosen(
        catalog(backup_in(EAST, 90, 900, history=history), backup_in(EAST, 95, 950, history=history))
    ) == name_at(95)


@pytest.mark.parametrize("earlier", [OVERTAKEN, (*ROLLED_BACK, backup_in(EAST, 95, 900))], ids=["overtaken", "behind"])
def test_restore_of_a_higher_revision_does_not_bring_the_lost_writes_back(earlier: tuple[StoredBackup, ...]) -> None:
    restored = backup_in(EAST, 120, 9000, "c1", forked("a1", 900, "c1", 100, replaced="a1"))
    assert offered(catalog(*earlier, restored)) == [name_at(60), name_at(120)]


def test_restore_between_two_backups_after_the_rollback_does_not_bring_the_lost_writes_back() -> None:
    restored = backup_in(EAST, 120, 9000, "c1", forked("a1", 300, "c1", 100, replaced="a1"))
    assert offered(catalog(*ROLLED_BACK, backup_in(EAST, 95, 900), restored)) == [name_at(60), name_at(120)]


def test_restore_of_the_held_backup_counts_after_one_of_a_higher_revision() -> None:
    history = forked("a1", 900, "c1", 100, replaced="a1") + forked("a1", 200, "c2", 110, replaced="c1")
    stored = catalog(*ROLLED_BACK, backup_in(EAST, 95, 900), backup_in(EAST, 120, 9000, "c2", history))
    assert chosen(stored) == name_at(120)


def test_backups_that_ran_at_the_same_time_may_have_any_order() -> None:
    slow = backup_in(EAST, 60, 200, completed_at=timestamp(at(62)))
    assert chosen(catalog(slow, backup_in(EAST, 61, 199))) == name_at(61)


def test_manual_backup_that_overlaps_a_scheduled_one_is_not_the_base() -> None:
    slow = backup_in(EAST, 60, 200, completed_at=timestamp(at(62)))
    stored = catalog(slow, backup_in(EAST, 61, 199, name="manual"), segments("a1", 101, 300, 0, 90))
    assert chosen(stored) == name_at(60)


def test_rejected_side_of_a_rollback_is_not_held_against_the_restored_one() -> None:
    history = forked("a1", 200, "c1", 100, replaced="a1") + accepted("c1", 99)
    later = (backup_in(EAST, 90, 150, keys=300), backup_in(EAST, 120, 9000, "c1", history))
    assert chosen(catalog(*PRODUCTION, *later)) == name_at(120)


def test_accepted_backup_of_rolled_back_volumes_is_the_latest() -> None:
    assert chosen(catalog(*ROLLED_BACK), known("a1", accepted("a1", 90))) == name_at(90)


@pytest.mark.parametrize(("minute", "revision"), [(60, 200), (90, 150)])
def test_restore_without_a_backup_inherits_the_side_that_was_chosen(minute: int, revision: int) -> None:
    history = forked("a1", revision, "c1", 100, replaced="a1") + accepted("c1", 99)
    assert chosen(catalog(*ROLLED_BACK, *markers(history))) == name_at(minute)


def test_replay_does_not_start_before_an_accepted_rollback() -> None:
    stored = catalog(*PRODUCTION, segments("a1", 101, 260, 0, 80), backup_in(EAST, 90, 150, name="manual"))
    assert chosen(stored, known("a1", accepted("a1", 90))) == "manual"


# --- A rollback to revision 220, after the last backup. Only the segments have the lost writes.

DISCARDED: tuple[StoredBackup | Span | HistoryMarker, ...] = (
    *PRODUCTION,
    segments("a1", 101, 260, 0, 80),
    *markers(lost_at(80, 260)),
)


def offered_points(stored: Catalog) -> list[tuple[str, int]]:
    offers = re.findall(r"from\.name (\S+) and from\.revision (\d+)", refusal(stored))
    return [(chosen(stored, name=name, target=Target(revision=int(text))), int(text)) for name, text in offers]


def latest(stored: Catalog, cluster: KnownCluster | None = None) -> tuple[str, int | None]:
    point = choose(stored, cluster)
    assert isinstance(point, Point), point
    return point.base.name, point.revision


def test_lost_recorded_writes_are_the_latest_until_the_next_backup() -> None:
    assert latest(catalog(*DISCARDED)) == (name_at(60), 260)


@pytest.mark.parametrize("revision", [221, 260, 900])
def test_lost_recorded_writes_are_offered_beside_the_next_backup(revision: int) -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 90, revision))
    assert offered_points(stored) == [(name_at(60), 260), (name_at(90), revision)]


def test_accepted_backup_is_restored_without_the_discarded_segments() -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 221))
    assert latest(stored, known("a1", accepted("a1", 90))) == (name_at(90), 221)


@pytest.mark.parametrize(("minute", "revision"), [(60, 260), (90, 221)])
def test_restore_without_a_backup_inherits_the_recorded_side_that_was_chosen(minute: int, revision: int) -> None:
    history = forked("a1", revision, "c1", 100, replaced="a1") + accepted("c1", 99)
    assert latest(catalog(*DISCARDED, backup_in(EAST, 90, 221), *markers(history))) == (name_at(minute), revision)


def test_lost_recorded_writes_are_offered_after_a_quorum_recovery() -> None:
    recovered = backup_in(EAST, 90, 9000, "c1", forked("a1", None, "c1", 85, replaced="a1"))
    assert offered_points(catalog(*DISCARDED, recovered)) == [(name_at(60), 260), (name_at(90), 9000)]


def test_gap_after_a_rollback_does_not_hide_the_lost_writes() -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 221), segments("a1", 264, 300, 95, 100))
    assert offered_points(stored) == [(name_at(60), 260), (name_at(90), 221)]


def test_writes_that_another_recorder_has_stored_after_the_rollback_are_not_skipped() -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 221), segments("a1", 222, 250, 90, 100))
    assert "Cannot restore the latest revision" in refusal(stored, known("a1", accepted("a1", 90)))


def test_discarded_revision_is_replayed_from_the_base_before_the_rollback() -> None:
    assert chosen(catalog(*DISCARDED, backup_in(EAST, 90, 221)), target=Target(revision=250)) == name_at(60)


def test_recorder_that_came_furthest_decides_what_is_offered() -> None:
    lagging = markers(lost_at(70, 210))
    assert offered_points(catalog(*DISCARDED, *lagging, backup_in(EAST, 90, 900)))[0] == (name_at(60), 260)


def test_backup_long_before_a_rollback_is_not_blamed_for_it() -> None:
    restored = backup_in(EAST, 120, 9000, "c1", LOST + forked("a1", 150, "c1", 100, replaced="a1"))
    assert chosen(catalog(*PRODUCTION, backup_in(EAST, 90, 150, history=LOST), restored)) == name_at(120)


def test_restored_history_without_a_backup_is_replayed_from_the_base_before_the_rollback() -> None:
    history = forked("a1", 260, "c1", 100, replaced="a1") + accepted("c1", 99) + started("c1", 260, 9000)
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 221), *markers(history), segments("c1", 9001, 9010, 100, 110))
    assert latest(stored) == (name_at(60), 9010)


@pytest.mark.parametrize(
    ("recorded", "revision"),
    [(segments("a1", 101, 260, 0, 80), 150), (segments("a1", 151, 260, 90, 100), 260)],
    ids=["before-the-rollback", "in-a-new-prefix"],
)
def test_rollback_that_no_recorder_has_marked_discards_only_earlier_segments(recorded: Span, revision: int) -> None:
    stored = catalog(recorded, backup_in(EAST, 90, 150, history=LOST))
    assert latest(stored, known("a1", accepted("a1", 90))) == (name_at(90), revision)


def test_restore_of_the_recorded_writes_also_returns_those_of_their_base() -> None:
    history = LOST + forked("a1", 260, "c1", 100, replaced="a1")
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 150, history=LOST), backup_in(EAST, 120, 9000, "c1", history))
    assert chosen(stored) == name_at(120)


# --- Several losses


def test_keys_that_were_deleted_just_before_a_rollback_are_offered_too() -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 90, 900, keys=5))
    assert offered_points(stored) == [(name_at(60), 200), (name_at(60), 260), (name_at(90), 900)]


def test_revision_of_a_lost_backup_in_another_store_is_not_replayed_from_later_writes() -> None:
    recorded = (segments("a1", 101, 210, 0, 65), segments("a1", 211, 900, 85, 95))
    stored = catalog(*PRODUCTION, *recorded, backup_in(EAST, 90, 900, history=lost_at(70, 220)))
    assert offered_points(stored) == [(name_at(60), 200), (name_at(90), 900)]


def test_backup_of_a_member_that_was_behind_does_not_hide_a_rollback() -> None:
    stored = catalog(*DISCARDED, backup_in(EAST, 70, 190, confirmed=False), backup_in(EAST, 90, 900))
    assert offered_points(stored) == [(name_at(60), 260), (name_at(90), 900)]


def test_keys_that_were_deleted_after_a_rollback_are_offered_too() -> None:
    stored = catalog(*PRODUCTION, backup_in(EAST, 90, 150, keys=80), backup_in(EAST, 120, 160, keys=0))
    assert offered_points(stored) == [(name_at(60), 200), (name_at(90), 150), (name_at(120), 160)]


def test_held_backups_that_do_not_fit_are_counted() -> None:
    later = [backup_in(EAST, minute, 290 - minute) for minute in (100, 110, 120)]
    stored = catalog(*PRODUCTION, *later)
    assert offered_points(stored) == [(name_at(60), 200), (name_at(100), 190), (name_at(120), 170)]
    assert "To see 1 more" in refusal(stored)


def test_writes_of_a_restarted_recorder_are_offered_although_it_missed_the_rollback() -> None:
    recorded = (segments("a1", 101, 210, 0, 65), segments("a1", 211, 260, 70, 80))
    stored = catalog(*PRODUCTION, *recorded, backup_in(EAST, 90, 900, history=LOST))
    assert offered_points(stored) == [(name_at(60), 260), (name_at(90), 900)]


def test_recorded_writes_of_unknown_history_are_offered_beside_the_lost_backup() -> None:
    recorded = (segments("a1", 101, 120, 0, 50), segments("a1", 121, 260, 70, 80))
    stored = catalog(*PRODUCTION, *recorded, backup_in(EAST, 90, 900, history=LOST))
    assert offered_points(stored) == [(name_at(60), 200), (name_at(60), 260), (name_at(90), 900)]


def test_recording_that_continues_after_the_rollback_is_not_offered_with_the_lost_backup() -> None:
    recorded = (segments("a1", 101, 120, 0, 50), segments("a1", 121, 900, 70, 95))
    stored = catalog(*PRODUCTION, *recorded, backup_in(EAST, 90, 800, history=LOST))
    assert offered_points(stored) == [(name_at(60), 200), (name_at(90), 900)]


@pytest.mark.parametrize("site", [EAST, WEST])
def test_writes_that_one_copy_has_rolled_back_are_offered_too(site: str) -> None:
    rolled_back = (backup_in(site, 100, 300), backup_in(site, 110, 250))
    assert name_at(100) in offered(catalog(*PRODUCTION, COPY, *rolled_back))
