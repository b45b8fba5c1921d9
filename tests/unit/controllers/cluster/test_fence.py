"""Tests how a fence affects the status of the proxies, and the polling of a cluster."""

from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.controller.polling import MIN_HEALTH_CHECK_SECONDS, schedule_polls
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.fence import fence_id
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.runtime.controller import Priority
from support.builders import NOW, answer, edited, make_state, observation
from support.plans import plan_for
from support.proxies import proxied
from support.status import degraded_condition, status_for, with_reported_status


def with_readiness(observed: Observation, *, ready: bool, seconds: int) -> Observation:
    """Let all member pods have this readiness for the last `seconds`."""
    since = timestamp(NOW - timedelta(seconds=seconds))
    conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}]
    for name in observed.objects.pods:
        observed = edited(observed, "pods", name, lambda pod: pod["status"].update(conditions=conditions))
    return observed


def fenced(observed: Observation) -> Observation:
    applied, errors = make_state(observed).applied, (f"memberID:{fence_id('attempt')} alarm:CORRUPT ",)
    answers = {name: answer(applied, name, errors=errors) for name in applied.members}
    return with_readiness(replace(observed, answers=answers), ready=False, seconds=600)


def test_unready_proxies_of_a_fenced_cluster_are_no_problem_and_stay_selected() -> None:
    observed = fenced(proxied(ready=0))
    assert plan_for(observed).steps == ()
    assert degraded_condition(make_state(observed)).status == "False"


@pytest.mark.parametrize(("seconds", "degraded"), [(1, "False"), (60, "True")])
def test_proxies_get_time_to_notice_that_the_members_are_ready_again(seconds: int, degraded: str) -> None:
    observed = with_readiness(proxied(ready=0), ready=True, seconds=seconds)
    assert degraded_condition(make_state(observed)).status == degraded


def test_fenced_cluster_is_polled_like_a_ready_one() -> None:
    observed = with_reported_status(fenced(observation()))
    state = make_state(observed)
    schedule = schedule_polls(
        state, plan_for(observed), status_for(state), has_rejections=False, idle_seconds=0, cluster_count=1
    )
    assert schedule.priority is Priority.BACKGROUND
    assert schedule.evaluation_delay > MIN_HEALTH_CHECK_SECONDS
