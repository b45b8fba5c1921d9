"""Tests for deriving the desired state from the spec and the stored records."""

from etcd_operator.controllers.cluster.state.desired.cluster import refounded
from support.builders import blueprint, judged, observation, unfounded, with_spec


def test_only_immediate_changes_reach_desired_spec() -> None:
    observed = with_spec(
        observation(), storage={"deletionPolicy": "Delete", "size": "20Gi"}, tls={"client": {"extraSANs": ["x.y"]}}
    )
    desired = judged(observed).desired
    assert desired.spec.storage.deletion_policy == "Delete"
    assert desired.spec.tls.client.extra_sans == ("x.y",)
    assert str(desired.spec.storage.size) == "8Gi"
    assert desired.applied_spec == blueprint().applied_spec


def test_new_cluster_uses_spec_and_fresh_bootstrap_id() -> None:
    state = judged(unfounded(members=5))
    assert state.desired.members == tuple(f"a-{i}" for i in range(5))
    assert state.desired.bootstrap_id == "fresh"
    assert not state.desired.bootstrapped
    assert not state.initialized


def test_initialized_cluster_keeps_bootstrap_id() -> None:
    state = judged(observation(recorded=False))
    assert state.desired.bootstrap_id == "first"
    assert state.initialized


def test_restarted_bootstrap_uses_current_spec_and_fresh_id() -> None:
    plan = refounded(with_spec(observation(recorded=False), members=5))
    assert (len(plan.members), plan.bootstrap_id, plan.bootstrapped) == (5, "fresh", False)
