"""Tests for deriving the desired state from the spec and the stored records."""

from etcd_operator.controllers.cluster.state.desired.cluster import desired_for_new_bootstrap
from support.builders import make_desired, make_state, observation, uninitialized, with_spec


def test_only_immediate_changes_reach_desired_spec() -> None:
    observed = with_spec(
        observation(), storage={"deletionPolicy": "Delete", "size": "20Gi"}, tls={"client": {"extraSANs": ["x.y"]}}
    )
    desired = make_state(observed).desired
    assert desired.spec.storage.deletion_policy == "Delete"
    assert desired.spec.tls.client.extra_sans == ("x.y",)
    assert str(desired.spec.storage.size) == "8Gi"
    assert desired.applied_spec == make_desired().applied_spec


def test_new_cluster_uses_spec_and_fresh_bootstrap_id() -> None:
    state = make_state(uninitialized(members=5))
    assert state.desired.members == tuple(f"a-{i}" for i in range(5))
    assert state.desired.bootstrap_id == "fresh"
    assert not state.desired.bootstrapped
    assert not state.initialized


def test_initialized_cluster_keeps_bootstrap_id() -> None:
    state = make_state(observation(recorded=False))
    assert state.desired.bootstrap_id == "first"
    assert state.initialized


def test_restarted_bootstrap_uses_current_spec_and_fresh_id() -> None:
    plan = desired_for_new_bootstrap(with_spec(observation(recorded=False), members=5))
    assert (len(plan.members), plan.bootstrap_id, plan.bootstrapped) == (5, "fresh", False)
