"""Tests for deriving the desired state from the spec and the stored records."""

from etcd_operator.controllers.cluster.state.applied.cluster import applied_for_new_bootstrap
from support.builders import make_applied, make_state, observation, uninitialized, with_spec


def test_only_immediate_changes_reach_desired_spec() -> None:
    observed = with_spec(
        observation(), storage={"deletionPolicy": "Delete", "size": "20Gi"}, tls={"client": {"extraSANs": ["x.y"]}}
    )
    applied = make_state(observed).applied
    assert applied.spec.storage.deletion_policy == "Delete"
    assert applied.spec.tls.client.extra_sans == ("x.y",)
    assert str(applied.spec.storage.size) == "8Gi"
    assert applied.applied_spec == make_applied().applied_spec


def test_new_cluster_uses_spec_and_fresh_bootstrap_id() -> None:
    state = make_state(uninitialized(members=5))
    assert state.applied.members == tuple(f"a-{i}" for i in range(5))
    assert state.applied.bootstrap_id == "fresh"
    assert not state.applied.bootstrapped
    assert not state.initialized


def test_initialized_cluster_keeps_bootstrap_id() -> None:
    state = make_state(observation(recorded=False))
    assert state.applied.bootstrap_id == "first"
    assert state.initialized


def test_restarted_bootstrap_uses_current_spec_and_fresh_id() -> None:
    plan = applied_for_new_bootstrap(with_spec(observation(recorded=False), members=5))
    assert (len(plan.members), plan.bootstrap_id, plan.bootstrapped) == (5, "fresh", False)
