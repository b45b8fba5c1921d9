"""Tests for choosing the pre-restore data to roll back to, and for reporting possible loss of writes."""

import json
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.backup.revision_bump import revision_bump
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Pod
from support.builders import annotated, live, with_object
from support.helpers import agent_result
from support.plans import plan_for
from support.records import record_fields
from unit.controllers.cluster.operations.restore.builders import apply_record, progress, rolling_back

LogEnd = tuple[int, int]


def with_log_results(observed: Observation, **ends: LogEnd | None) -> Observation:
    """Add the planned log inspection pods, with the term and index that each reported."""
    pods = {}
    for step in plan_for(observed).steps:
        assert isinstance(step, Apply)
        name = step.manifest["metadata"]["name"]
        (container,) = step.manifest["spec"]["containers"]
        assert container["command"][-2:] == [
            "read-log",
            "/var/lib/etcd/a-peers.ns.svc.cluster.local/before",
        ]
        pods[name] = live(step.manifest)
        if end := ends.get(name.removesuffix("-restore").replace("-", "")):
            message = json.dumps(agent_result({"term": end[0], "index": end[1]}))
            state = {"terminated": {"exitCode": 0, "message": message}}
            pods[name]["status"] = {"phase": "Succeeded", "containerStatuses": [{"name": "read-log", "state": state}]}
    return replace(observed, objects=replace(observed.objects, other_pods=Pod.by_name(pods.values())))


def planned_record(observed: Observation) -> dict[str, Any]:
    """Return the rollback record that the plan writes."""
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    result: dict[str, Any] = record_fields(step.manifest)["restore"]
    return result


@pytest.mark.parametrize(
    ("ends", "source"),
    [
        ({"a0": (3, 90), "a1": (4, 80), "a2": (4, 81)}, "a-2"),
        ({"a0": (4, 81), "a1": (4, 81), "a2": (4, 80)}, "a-0"),
        ({"a1": (4, 81), "a2": (4, 80)}, "a-1"),
    ],
    ids=["a later term", "the same", "a majority is enough"],
)
def test_rollback_uses_member_with_newest_log(ends: dict[str, LogEnd], source: str) -> None:
    record = planned_record(with_log_results(rolling_back(), **ends))
    assert (record["members"], record["source"], record.get("problem", "")) == ([source], "before", "")


def test_a_rollback_waits_until_a_majority_is_compared() -> None:
    observed = with_log_results(rolling_back(), a0=(4, 81), a1=(0, 0))
    assert plan_for(observed).steps == ()
    assert "looking for the member with the latest data" in progress(observed).message


@pytest.mark.parametrize(("lost", "ends"), [(("a-0", "a-2"), {"a1": (4, 80)}), ((), {"a0": (0, 0), "a2": (0, 0)})])
def test_incomplete_log_comparison_is_reported(lost: tuple[str, ...], ends: dict[str, LogEnd]) -> None:
    record = planned_record(with_log_results(rolling_back(*lost), **{"a1": (4, 80), **ends}))
    assert (record["members"], record["problem"]) == (["a-1"], "Only 1 of 3 members' logs could be compared.")


def test_rollback_stages_one_volume_with_revision_bump() -> None:
    observed = apply_record(with_log_results(rolling_back(), a0=(4, 80), a1=(4, 81)))
    assert progress(observed).phase == "Staging"
    assert plan_for(observed).rule == "clean_up_staging_pods"
    observed = replace(observed, objects=replace(observed.objects, other_pods={}))
    (follows,) = plan_for(observed).steps
    assert isinstance(follows, Apply)
    observed = with_object(observed, "stateful_sets", live(follows.manifest))
    (reserve,) = plan_for(observed).steps
    assert isinstance(reserve, Annotate)
    observed = annotated(observed, "claims", "data-a-1", old_data=dict(reserve.annotations)[n.OLD_DATA])
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    containers = {item["name"]: item for item in step.manifest["spec"]["initContainers"]}
    assert list(containers) == ["prepare", "source", "save", "restore"]
    assert "--data-dir=/var/lib/etcd/a-peers.ns.svc.cluster.local/before" in containers["source"]["command"]
    assert "--client-cert-auth" in containers["source"]["command"]
    assert containers["source"]["image"].endswith(":v3.7.2")
    assert containers["source"]["startupProbe"]["httpGet"]["path"] == "/readyz?exclude=data_corruption"
    assert (
        f"--bump-revision={revision_bump(source=30, highest=50, now=observed.at)}" in containers["restore"]["command"]
    )
