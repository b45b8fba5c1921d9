"""Tests for the dry run that validates a pod template before a rolling restart."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.kube import Kube, KubeError
from etcd_operator.clients.kube.errors import Forbidden, Invalid, Unavailable
from etcd_operator.controllers.cluster.observe.template_check import TemplateCheck
from etcd_operator.controllers.cluster.plan.common.steps import Delete, Outcome
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.core.kube import names as n
from support.builders import edited, judged, live, observation, with_object, with_spec
from support.plans import carried_out, planned, the_step

TOO_MUCH = {"requests": {"memory": "2Gi"}, "limits": {"memory": "1Gi"}}
SAID = "requests: must be less than or equal to memory limit of 1Gi"


def changed() -> Observation:
    return with_spec(observation(), resources=TOO_MUCH)


def refused(observed: Observation) -> Observation:
    return replace(observed, refused_pods={judged(observed).desired.target_revision: SAID})


def error(kind: type[KubeError], message: str = SAID) -> KubeError:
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


async def test_template_change_is_dry_run_once() -> None:
    api = Api()
    check = TemplateCheck(cast(Kube, api))
    assert await check.refusals(judged(observation())) == {}
    assert api.asked == []
    for _ in range(2):
        assert await check.refusals(judged(changed())) == {}
    (asked,) = api.asked
    assert asked["spec"]["template"]["spec"]["containers"][0]["resources"] == TOO_MUCH


async def test_running_revision_is_not_dry_run() -> None:
    observed = changed()
    revision = judged(observed).desired.target_revision
    observed = edited(
        observed, "pods", "a-1", lambda pod: pod["metadata"]["annotations"].update({n.REVISION: revision})
    )
    api = Api(error(Invalid))
    assert await TemplateCheck(cast(Kube, api)).refusals(judged(observed)) == {}
    assert api.asked == []


async def test_rejected_dry_run_is_retried_after_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr("etcd_operator.controllers.cluster.observe.template_check.monotonic", lambda: clock.now)
    api = Api(error(Invalid))
    check, observed = TemplateCheck(cast(Kube, api)), changed()
    for clock.now in (1.0, 2.0):
        assert await check.refusals(judged(observed)) == {judged(observed).desired.target_revision: SAID}
    assert len(api.asked) == 1
    api.answer, clock.now = None, 100.0
    assert await check.refusals(judged(observed)) == {}


async def test_dry_run_is_retried_after_api_server_outage() -> None:
    api = Api(error(Unavailable))
    check = TemplateCheck(cast(Kube, api))
    assert await check.refusals(judged(changed())) == {}
    api.answer = error(Invalid)
    assert await check.refusals(judged(changed()))


@pytest.mark.parametrize(
    ("answer", "counts"),
    [
        (error(Forbidden), True),
        (error(Unavailable), False),
        (error(Invalid, 'admission webhook "a" does not support dry run'), False),
    ],
)
async def test_only_template_errors_count_as_rejections(answer: KubeError, counts: bool) -> None:
    assert bool(await TemplateCheck(cast(Kube, Api(answer))).refusals(judged(changed()))) is counts


def test_rejected_template_is_reported_and_restarts_no_member() -> None:
    observed = refused(changed())
    assert planned(observed).steps == ()
    condition = progressing(judged(observed), Outcome(plan=planned(observed)))
    assert condition.reason == "InvalidSpec"
    assert SAID in condition.message


def test_config_file_is_reverted_after_template_rejection() -> None:
    step = the_step(changed())
    assert "a-1 is next" in step.reason
    observed = carried_out(refused(with_object(changed(), "config_maps", live(step.manifest))))
    assert judged(observed).desired.revision_of("a-1") == judged(observed).desired.revision
    step = the_step(observed)
    assert isinstance(step, Delete), "it may have read the changed file"
    observed = edited(observed, "pods", "a-1", lambda pod: pod["metadata"].update(uid="new"))
    assert planned(observed).steps == ()
