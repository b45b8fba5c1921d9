"""Tests for evaluating member health and quorum. A member in an unknown state does not count as down."""

from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.state.members import Membership, MemberState, Quorum
from etcd_operator.controllers.cluster.state.observation import NodeAvailability, Observation, Placement
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import MemberProbe
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    NOW,
    answer,
    down,
    edited,
    leaderless,
    make_applied,
    make_state,
    member_list,
    no_response,
    observation,
    pod,
    terminated,
    with_answer,
    with_object,
    with_pod,
    without,
)

DESIRED = make_applied()


def members(observed: Observation) -> Membership:
    return make_state(observed).membership


def member(observed: Observation, name: str = "a-1") -> MemberState:
    return next(member for member in members(observed).members if member.name == name)


def test_member_with_linearizable_read_is_healthy() -> None:
    assert all(
        member.healthy and not member.down and not member.unhealthy_reason for member in members(observation()).members
    )


@pytest.mark.parametrize(
    ("observed", "is_down", "why"),
    [
        pytest.param(down(observation(), "a-1"), True, "Pod a-1 is missing", id="no pod"),
        pytest.param(
            with_answer(with_pod(observation(), "a-1", deletionTimestamp="2026-11-21T12:00:00Z"), "a-1", None),
            True,
            "Pod a-1 is terminating",
            id="terminating",
        ),
        pytest.param(
            with_answer(with_pod(observation(), "a-1", state={"waiting": {}}, ready=False), "a-1", None),
            True,
            "Pod a-1 is starting",
            id="not running",
        ),
        pytest.param(
            with_answer(observation(), "a-1", no_response(ErrorKind.REFUSED, "connection refused")),
            True,
            "connection refused",
            id="connection refused",
        ),
        pytest.param(
            with_answer(observation(), "a-1", no_response()), False, "the request timed out", id="unreachable"
        ),
        pytest.param(
            with_answer(with_pod(observation(), "a-1", ready=False), "a-1", no_response()),
            True,
            "the request timed out",
            id="unreachable and not ready",
        ),
        pytest.param(
            with_answer(observation(), "a-1", no_response(ErrorKind.TLS, "the TLS handshake failed")),
            False,
            "the TLS handshake failed",
            id="client is not trusted",
        ),
        pytest.param(with_answer(observation(), "a-1", None), False, "could not query member a-1", id="not probed"),
        pytest.param(
            with_answer(observation(), "a-1", leaderless(answer(DESIRED, "a-1"))),
            False,
            "Member a-1 has no leader",
            id="an election",
        ),
        pytest.param(
            with_answer(with_pod(observation(), "a-1", ready=False), "a-1", leaderless(answer(DESIRED, "a-1"))),
            True,
            "Member a-1 has no leader",
            id="no leader and not ready",
        ),
    ],
)
def test_member_is_down_only_with_evidence(observed: Observation, is_down: bool, why: str) -> None:
    member_state = member(observed)
    assert not member_state.healthy
    assert member_state.down is is_down
    assert member_state.unhealthy_message.endswith(f"{why}.")


@pytest.mark.parametrize(("seconds", "is_down"), [(-300, True), (0, False), (4, False), (5, True), (60, True)])
def test_unresponsive_running_member_is_down_after_delay(seconds: int, is_down: bool) -> None:
    """On a machine that is short of CPU, all members may miss one probe together without losing quorum.

    A node whose clock is ahead reports a future timestamp, from which no duration can be derived.
    """

    def unready(manifest: Manifest) -> None:
        changed = (NOW - timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%SZ")
        manifest["status"]["conditions"] = [{"type": "Ready", "status": "False", "lastTransitionTime": changed}]

    observed = edited(with_answer(observation(), "a-1", no_response()), "pods", "a-1", unready)
    assert member(observed).down is is_down


@pytest.mark.parametrize(
    ("containers", "etcd", "is_down"), [(False, True, False), (False, False, True), (True, True, True)]
)
def test_unready_sidecar_does_not_mark_member_down(containers: bool, etcd: bool, is_down: bool) -> None:
    """The cases are an unready sidecar, an unready etcd container, and a lost node, where only Ready changes."""

    def unready(manifest: Manifest) -> None:
        long_ago = "2026-11-21T10:00:00Z"
        manifest["status"]["conditions"] = [
            {"type": "Ready", "status": "False", "lastTransitionTime": long_ago},
            {"type": "ContainersReady", "status": str(containers), "lastTransitionTime": long_ago},
        ]
        manifest["status"]["containerStatuses"][0]["ready"] = etcd

    observed = edited(with_answer(observation(), "a-1", no_response()), "pods", "a-1", unready)
    assert member(observed).down is is_down
    away = Placement(volume_node_state=NodeAvailability.NOT_READY, pod_node_state=NodeAvailability.NOT_READY)
    assert member(replace(observed, placements={"a-1": away})).down, "the pod status from a failed node is stale"


def cluster_with(healthy: int, gone: int, unknown: int) -> Observation:
    """Build a cluster with this many members in each state."""
    observed = observation(members=healthy + gone + unknown)
    names = list(observed.answers)
    quorum = healthy > len(names) // 2
    for name in names[:healthy]:
        answered: MemberProbe = observed.answers[name]
        observed = with_answer(observed, name, answered if quorum else leaderless(answered))
    for name in names[healthy : healthy + gone]:
        observed = with_answer(without(observed, "pods", name), name, None)
    for name in names[healthy + gone :]:
        observed = with_answer(observed, name, no_response())
    return observed


@pytest.mark.parametrize(
    ("healthy", "gone", "unknown", "quorum", "tolerated"),
    [
        (1, 0, 0, Quorum.HEALTHY, 0),
        (0, 1, 0, Quorum.LOST, 0),
        (0, 0, 1, Quorum.UNKNOWN, 0),
        (3, 0, 0, Quorum.HEALTHY, 1),
        (2, 1, 0, Quorum.HEALTHY, 0),
        (2, 0, 1, Quorum.HEALTHY, 0),
        (0, 3, 0, Quorum.LOST, 0),
        (0, 2, 1, Quorum.LOST, 0),
        (0, 1, 2, Quorum.UNKNOWN, 0),
        (0, 0, 3, Quorum.UNKNOWN, 0),
        (5, 0, 0, Quorum.HEALTHY, 2),
        (4, 1, 0, Quorum.HEALTHY, 1),
        (3, 1, 1, Quorum.HEALTHY, 0),
        (3, 2, 0, Quorum.HEALTHY, 0),
        (0, 3, 2, Quorum.LOST, 0),
        (0, 2, 3, Quorum.UNKNOWN, 0),
        (1, 4, 0, Quorum.LOST, 0),
    ],
)
def test_quorum(healthy: int, gone: int, unknown: int, quorum: Quorum, tolerated: int) -> None:
    membership = members(cluster_with(healthy, gone, unknown))
    assert membership.quorum is quorum
    assert membership.tolerated_failures == tolerated


@pytest.mark.parametrize(("ready", "quorum"), [(True, Quorum.UNKNOWN), (False, Quorum.LOST)])
def test_leaderless_members_are_not_a_quorum(ready: bool, quorum: Quorum) -> None:
    """A slow election on a busy machine counts as quorum loss only once the pods are unready too."""
    observed = observation()
    for name, answered in observed.answers.items():
        observed = with_pod(with_answer(observed, name, leaderless(answered)), name, ready=ready)
    membership = members(observed)
    assert membership.quorum is quorum
    assert membership.responding_count == 3
    assert membership.leader is None


def test_voters_are_counted_from_etcd_member_list() -> None:
    """A voter counts toward the quorum size even if it has no pod."""
    five = make_applied(members=5, cluster_id=DESIRED.cluster_id)
    observed = observation()
    for name in list(observed.answers):
        observed = with_answer(observed, name, answer(DESIRED, name, listed=member_list(five)))
    membership = members(observed)
    assert (membership.voter_count, membership.quorum_size) == (5, 3)
    assert len(membership.members) == 5


def test_a_confirmed_member_list_is_preferred() -> None:
    old = replace(answer(DESIRED, "a-0", listed=member_list(DESIRED, unpublished=["a-2"])), linearizable=False)
    membership = members(with_answer(observation(), "a-0", old))
    assert membership.confirmed
    assert membership.list == member_list(DESIRED)


def test_unconfirmed_member_list_is_used_without_quorum() -> None:
    observed = down(observation(), "a-1", "a-2")
    membership = members(observed)
    assert not membership.confirmed
    assert membership.list == member_list(DESIRED)


def test_leader_comes_from_newest_term() -> None:
    observed = with_answer(observation(), "a-2", answer(DESIRED, "a-2", leader_id=0x12, raft_term=9))
    leader = members(observed).leader
    assert leader is not None
    assert leader.name == "a-2"


def test_member_list_of_foreign_member_is_ignored() -> None:
    other = make_applied(bootstrap_id="other")
    theirs = answer(other, "a-1")
    membership = members(with_answer(observation(), "a-1", theirs))
    assert [member.foreign for member in membership.members] == [False, True, False]
    assert "another etcd cluster" in membership.members[1].unhealthy_message
    assert membership.list == member_list(DESIRED)
    only_theirs = without(with_answer(down(observation(), "a-0", "a-2"), "a-1", theirs), "services")
    assert members(only_theirs).list is None


def test_no_member_is_foreign_before_bootstrap() -> None:
    observed = with_answer(observation(recorded=False), "a-1", answer(make_applied(bootstrap_id="other"), "a-1"))
    assert not member(observed).foreign


def test_learner_is_not_counted_as_voter() -> None:
    listed = member_list(DESIRED, learners=["a-2"])
    observed = observation()
    for name in list(observed.answers):
        observed = with_answer(observed, name, answer(DESIRED, name, listed=listed))
    learner = replace(answer(DESIRED, "a-2", is_learner=True), members=None, linearizable=False)
    observed = with_answer(observed, "a-2", learner)
    membership = members(observed)
    assert (membership.voter_count, len(membership.healthy), membership.tolerated_failures) == (2, 2, 0)
    assert [member.role for member in membership.members] == ["Voter", "Voter", "Learner"]
    assert membership.unhealthy == ()


def test_member_is_unhealthy_only_for_its_own_corruption_alarm() -> None:
    own, nobody = f"memberID:{0x11}  alarm:CORRUPT", "alarm:CORRUPT "
    assert member(with_answer(observation(), "a-1", answer(DESIRED, "a-1", errors=(own,)))).unhealthy_reason
    for name, error in (("a-1", nobody), ("a-0", own)):
        observed = with_answer(observation(), name, answer(DESIRED, name, errors=(error,)))
        assert all(entry.healthy for entry in make_state(observed).membership.members)
        assert make_state(observed).membership.has_corruption_alarm


def test_crash_is_reported_by_cause() -> None:
    guard_error = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: x"}'
    crashed = pod("a-1", state=terminated(guard_error), ready=False)
    member_state = member(with_answer(with_object(observation(), "pods", crashed), "a-1", None))
    assert member_state.unhealthy_reason == "DataMissing"
    assert member_state.down
