"""What `kubectl etcd replace` refuses, and which member `move-leader` chooses."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from etcd_operator.core.etcd.model import MemberReport, hex_id
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.members import check_replaceable, choose_leader, cluster_of_member, find_leader
from support.builders import observation
from support.plugin import cluster

REPORTS: dict[str, MemberReport] = {
    f"a-{name[-1]}": answer.status for name, answer in observation().answers.items() if answer.status
}


def member_statuses(**changes: Mapping[str, object]) -> list[dict[str, object]]:
    """Build three healthy members. `changes` has the differing fields, by "m" and the ordinal."""
    return [
        {"name": name, "id": hex_id(report.member_id), "healthy": True, **changes.get(f"m{name[-1]}", {})}
        for name, report in REPORTS.items()
    ]


def test_name_of_a_cluster_is_not_taken_for_a_member() -> None:
    assert cluster_of_member("my-etcd-12") == "my-etcd"
    with pytest.raises(CommandError, match="such as my-etcd-0"):
        cluster_of_member("my-etcd")


def test_only_the_unhealthy_member_can_be_replaced() -> None:
    degraded = cluster(members=member_statuses(m1={"healthy": False}))
    check_replaceable(degraded, "a-1")
    with pytest.raises(CommandError, match="others are unhealthy: a-1"):
        check_replaceable(degraded, "a-2")
    with pytest.raises(CommandError, match="has no member a-3"):
        check_replaceable(degraded, "a-3")


def test_leader_is_found_although_it_does_not_respond() -> None:
    followers = {name: report for name, report in REPORTS.items() if name != "a-0"}
    assert find_leader(cluster(members=member_statuses()), followers) == "a-0"


@pytest.mark.parametrize(("slow", "chosen"), [("m1", "a-2"), ("m2", "a-1")])
def test_new_leader_has_a_fast_disk(slow: str, chosen: str) -> None:
    current = cluster(members=member_statuses(**{slow: {"fsyncLatency": "160ms"}}))
    assert choose_leader(current, REPORTS, "a-0", None) == chosen


def test_learner_cannot_become_the_leader() -> None:
    reports = REPORTS | {"a-2": replace(REPORTS["a-2"], is_learner=True)}
    with pytest.raises(CommandError, match="Choose one of a-1"):
        choose_leader(cluster(members=member_statuses()), reports, "a-0", "a-2")
