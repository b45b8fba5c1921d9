"""Tests each guard of the defragmentation on its own."""

from etcd_operator.controllers.cluster.operations.defragmentation.nospace import resolve_nospace_alarm
from etcd_operator.controllers.cluster.operations.defragmentation.runs import (
    defragment_next_member,
    defragmentation_status,
    running_defragmentation,
)
from etcd_operator.controllers.cluster.state.members import defragmenting_member
from etcd_operator.controllers.cluster.state.observation import NodeAvailability, RequestResult
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.records.cluster import BootstrapProof
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.kube.timestamps import timestamp
from support import given
from support.builders import NOW, make_state, with_pod
from support.guards import Change, assert_causes, assert_prevents, cases, state_with
from unit.controllers.cluster.operations.defragmentation.builders import cluster

RUNNING = given.cluster(cluster) + given.status(defragmentation=defragmentation_status(make_state(cluster())))


@cases(
    preflight_problem=given.blocked(Scope.EVERYTHING),
    conflicting_records=given.derived(proof=BootstrapProof(conflicts=("The IDs differ.",))),
    requests_paused=given.REQUESTS_PAUSED,
    small_volume=given.patch("claims", "data-a-1", status={"capacity": {"storage": "2Gi"}}),
)
def test_member_is_not_defragmented(change: Change) -> None:
    assert_prevents(change, defragment_next_member, RUNNING)


@cases(
    terminating=given.terminating("pods", "a-1"),
    restarted=given.edit(with_pod, "a-1", created=timestamp(NOW)),
    node_failed=given.placement("a-1", pod_node_state=NodeAvailability.NOT_READY),
    volume_node_failed=given.placement("a-1", volume_node_state=NodeAvailability.NOT_READY),
)
def test_failure_of_the_member_ends_its_defragmentation(change: Change) -> None:
    assert_prevents(change, running_defragmentation, RUNNING + given.silent("a-1"))
    assert_prevents(change, lambda state: state.membership.members[1].is_defragmenting, RUNNING + given.silent("a-1"))


def test_defragmenting_member_is_down_only_with_proof() -> None:
    base = RUNNING + given.silent("a-1") + given.unready("a-1")
    assert_causes(given.silent("a-1", ErrorKind.REFUSED), lambda state: state.membership.members[1].down, base)


def test_nospace_alarm_stays() -> None:
    base = given.reports(errors=("memberID:17 alarm:NOSPACE ",))
    assert_prevents(given.REQUESTS_PAUSED, resolve_nospace_alarm, base)


def test_unknown_alarm_is_not_disarmed_as_nospace() -> None:
    base = given.reports(errors=("memberID:17 alarm:NOSPACE ",))
    assert_prevents(given.reports(errors=("memberID:17 alarm:FUTURE ",)), resolve_nospace_alarm, base)


def succeeded(**attempt: str) -> Change:
    current = defragmenting_member(state_with(RUNNING).observed)
    assert current is not None
    return given.observed(last_result=RequestResult(attempt=current.model_copy(update=attempt), error=None))


def test_result_of_another_attempt_does_not_end_the_defragmentation() -> None:
    base = RUNNING + given.silent("a-1") + succeeded()
    assert_prevents(succeeded(name="a-2"), lambda state: not state.membership.members[1].is_defragmenting, base)
