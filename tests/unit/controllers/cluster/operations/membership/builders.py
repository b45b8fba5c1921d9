"""Builders for clusters whose membership changes."""

from dataclasses import replace
from typing import Any

from etcd_operator.controllers.cluster.operations.common.steps import Apply
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import MemberProbe, hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    NAMES,
    annotated,
    answer,
    claim,
    live,
    make_applied,
    make_state,
    observation,
    pod,
    terminated,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.lists import ADDED_MEMBER_ID_BASE, with_learners, without_member
from support.plans import apply_plans, plan_for

GUARD_ERROR = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'
MEMORY = {"medium": "Memory", "size": "512Mi"}


def learner(name: str, *, applied: int = 100) -> MemberProbe:
    result = answer(
        make_applied(),
        "a-0",
        member_id=ADDED_MEMBER_ID_BASE + NAMES.members(7).index(name),
        is_learner=True,
        raft_applied_index=applied,
    )
    return replace(result, members=None, linearizable=False)


def with_running_learners(*, applied: int = 100, refreshed: bool = True) -> Observation:
    """Build a cluster in which a-3 and a-4 are running learners with the bootstrap guard in their config files."""
    observed = with_learners(with_spec(observation(), members=5), "a-3", "a-4", started=True)
    for name in ("a-3", "a-4"):
        observed = with_answer(observed, name, learner(name, applied=applied))
        fields = {**observed.objects.pods["a-0"].annotations, n.BOOTSTRAP_GUARD: ""}
        observed = with_object(observed, "pods", pod(name, annotations=fields))
        observed = with_object(observed, "claims", learner_claim(name))
    observed = apply_plans(observed)
    if refreshed:
        for name in ("a-3", "a-4"):
            observed = annotated(
                observed, "pods", name, bootstrap_guard=make_state(observed).applied.bootstrap_guard_marker(name)
            )
    for name in NAMES.members(5):
        observed = annotated(observed, "claims", f"data-{name}", members=",".join(NAMES.members(5)))
    return observed


def learner_claim(name: str) -> Manifest:
    own = hex_id(ADDED_MEMBER_ID_BASE + NAMES.members(7).index(name))
    marks = {n.MEMBER_ID: own, n.DIRECTORY_ID_ANNOTATION: own}
    manifest = claim(replace(make_applied(), members=NAMES.members(5)), name)
    return {
        **manifest,
        "metadata": {**manifest["metadata"], "annotations": {**manifest["metadata"]["annotations"], **marks}},
    }


def scaled_to_one(policy: str, **spec: Any) -> Observation:
    """Build a cluster that was scaled from three members to one."""
    observed = without_member(with_spec(observation(storage={"deletionPolicy": policy}, **spec), members=1), "a-2")
    observed = without_member(observed, "a-1")
    observed = replace(observed, answers={"a-0": observed.answers["a-0"]})
    observed = without(apply_plans(observed), "pods", "a-1", "a-2")
    return annotated(observed, "claims", "data-a-0", members="a-0")


def without_data(message: str = GUARD_ERROR) -> Observation:
    """Make a-1 exit with a message that indicates missing or unusable data."""
    observed = with_pod(observation(), "a-1", state=terminated(message), ready=False)
    return with_answer(observed, "a-1", None)


def in_memory(**spec: Any) -> Observation:
    """Build a cluster in steady state whose member records hold the pod UIDs."""
    observed = without(observation(storage=MEMORY, **spec), "claims")
    for step in plan_for(observed).steps:
        assert isinstance(step, Apply)
        observed = with_object(observed, "config_maps", live(step.manifest))
    for step in plan_for(observed).steps:
        assert isinstance(step, Apply)
        observed = with_object(observed, "stateful_sets", live(step.manifest))
    assert plan_for(observed).rule == "steady_state"
    return observed
