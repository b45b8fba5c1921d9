"""The parts of hibernation that the simulator does not have: proxies, and consumers that cannot be listed."""

from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.steps import Delete
from etcd_operator.controllers.cluster.state.observation import ClusterConsumers, Observation
from support.builders import make_state, observation, with_spec, without
from support.plans import apply_plans, only_step, plan_for
from support.proxies import proxied, with_proxy_config
from support.status import progressing_condition, status_for


def without_members() -> Observation:
    """Build a hibernated cluster whose members have stopped, and whose proxies still run."""
    requested = apply_plans(with_spec(proxied(), hibernation={"enabled": True, "allowDisruption": True}))
    return with_proxy_config(replace(without(requested, "pods"), answers={}))


def test_proxy_deployment_is_deleted_without_an_operator_rollout() -> None:
    step = only_step(without_members())
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Deployment", "a-proxy")
    assert status_for(make_state(without_members())).operator_rollout is None


def test_cluster_is_hibernated_only_after_the_proxy_pods_are_gone() -> None:
    stopping = without(without_members(), "deployments")
    assert status_for(make_state(stopping)).phase == "Hibernating"
    stopped = without(stopping, "other_pods")
    assert status_for(make_state(stopped)).phase == "Hibernated"
    assert plan_for(stopped).rule == "steady_state"


def test_unknown_consumers_block_hibernation() -> None:
    unknown = with_spec(observation(), hibernation={"enabled": True})
    assert not plan_for(unknown).steps
    assert progressing_condition(make_state(unknown)).reason == "HibernationBlocked"
    assert plan_for(replace(unknown, consumers=ClusterConsumers())).rule == "hibernate"
