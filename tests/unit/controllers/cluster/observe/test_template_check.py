"""Tests for the dry run that validates a pod template before a rolling restart."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast

import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid, KubeError, Unavailable
from etcd_operator.controllers.cluster.observe.template_check import TemplateCheck
from etcd_operator.controllers.cluster.operations.common.steps import Delete, Outcome
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from support.builders import edited, live, make_state, observation, with_object, with_spec
from support.plans import apply_plans, only_step, plan_for
from support.status import progressing_condition

INVALID_RESOURCES = {"requests": {"memory": "2Gi"}, "limits": {"memory": "1Gi"}}
REJECTION_MESSAGE = "requests: must be less than or equal to memory limit of 1Gi"


def with_invalid_resources() -> Observation:
    return with_spec(observation(), resources=INVALID_RESOURCES)


def with_rejected_template(observed: Observation) -> Observation:
    return replace(observed, template_rejections={make_state(observed).applied.target_hash: REJECTION_MESSAGE})


def error(kind: type[KubeError], message: str = REJECTION_MESSAGE) -> KubeError:
    return kind(status=422, reason="Invalid", message=message)


class Api:
    """A fake API server that accepts only dry runs."""

    def __init__(self, answer: KubeError | None = None) -> None:
        self.answer = answer
        self.asked: list[Any] = []

    async def apply(self, manifest: Any, *, dry_run: bool) -> Any:
        assert dry_run
        self.asked.append(manifest)
        if self.answer:
            raise self.answer
        return manifest


async def find(check: TemplateCheck, api: Api, observed: Observation, now: float = 0.0) -> Mapping[str, str]:
    return await check.find_rejections(cast(Kube, api), make_state(observed), now)


async def test_template_change_is_dry_run_once() -> None:
    api = Api()
    check = TemplateCheck()
    assert await find(check, api, observation()) == {}
    assert api.asked == []
    for _ in range(2):
        assert await find(check, api, with_invalid_resources()) == {}
    (asked,) = api.asked
    assert asked["spec"]["template"]["spec"]["containers"][0]["resources"] == INVALID_RESOURCES


async def test_running_revision_is_not_dry_run() -> None:
    observed = with_invalid_resources()
    revision = make_state(observed).applied.target_hash
    observed = edited(
        observed, "pods", "a-1", lambda pod: pod["metadata"]["annotations"].update({n.TEMPLATE_HASH: revision})
    )
    api = Api(error(Invalid))
    assert await find(TemplateCheck(), api, observed) == {}
    assert api.asked == []


async def test_rejected_dry_run_is_retried_after_delay() -> None:
    api = Api(error(Invalid))
    check, observed = TemplateCheck(), with_invalid_resources()
    for now in (1.0, 2.0):
        assert await find(check, api, observed, now) == {make_state(observed).applied.target_hash: REJECTION_MESSAGE}
    assert len(api.asked) == 1
    api.answer = None
    assert await find(check, api, observed, now=100.0) == {}


async def test_dry_run_is_retried_after_api_server_outage() -> None:
    api = Api(error(Unavailable))
    check = TemplateCheck()
    assert await find(check, api, with_invalid_resources()) == {}
    api.answer = error(Invalid)
    assert await find(check, api, with_invalid_resources())


@pytest.mark.parametrize(
    ("answer", "counts"),
    [
        (error(Forbidden), True),
        (error(Unavailable), False),
        (error(Invalid, 'admission webhook "a" does not support dry run'), False),
    ],
)
async def test_only_template_errors_count_as_rejections(answer: KubeError, counts: bool) -> None:
    assert bool(await find(TemplateCheck(), Api(answer), with_invalid_resources())) is counts


def test_rejected_template_is_reported_and_restarts_no_member() -> None:
    observed = with_rejected_template(with_invalid_resources())
    assert plan_for(observed).steps == ()
    condition = progressing_condition(make_state(observed), Outcome(plan=plan_for(observed)))
    assert condition.reason == "InvalidSpec"
    assert REJECTION_MESSAGE in condition.message


def test_config_file_is_reverted_after_template_rejection() -> None:
    step = only_step(with_invalid_resources())
    assert "Member a-1 restarts next" in step.reason
    observed = apply_plans(
        with_rejected_template(with_object(with_invalid_resources(), "config_maps", live(step.manifest)))
    )
    assert make_state(observed).applied.hash_of("a-1") == make_state(observed).applied.template_hash
    step = only_step(observed)
    assert isinstance(step, Delete), "it may have read the changed file"
    observed = edited(observed, "pods", "a-1", lambda pod: pod["metadata"].update(uid="new"))
    assert plan_for(observed).steps == ()
