"""What the cluster is to be now, from what its objects record."""

from etcd_operator.controllers.cluster.state.desired.cluster import refounded
from support.builders import blueprint, judged, observation, unfounded, with_spec


def test_changes_that_apply_at_once_reach_the_blueprint_and_others_do_not() -> None:
    observed = with_spec(
        observation(), storage={"deletionPolicy": "Delete", "size": "20Gi"}, tls={"client": {"extraSANs": ["x.y"]}}
    )
    desired = judged(observed).desired
    assert desired.spec.storage.deletion_policy == "Delete"
    assert desired.spec.tls.client.extra_sans == ("x.y",)
    assert str(desired.spec.storage.size) == "8Gi"
    assert desired.applied_spec == blueprint().applied_spec


def test_a_new_cluster_is_founded_from_the_users_spec_in_a_fresh_incarnation() -> None:
    found = judged(unfounded(members=5))
    assert found.desired.members == tuple(f"a-{i}" for i in range(5))
    assert found.desired.bootstrap_id == "fresh"
    assert not found.desired.bootstrapped
    assert not found.initialized


def test_a_founded_cluster_keeps_its_incarnation() -> None:
    found = judged(observation(recorded=False))
    assert found.desired.bootstrap_id == "first"
    assert found.initialized


def test_starting_over_takes_the_spec_of_now_and_a_fresh_incarnation() -> None:
    plan = refounded(with_spec(observation(recorded=False), members=5))
    assert (len(plan.members), plan.bootstrap_id, plan.bootstrapped) == (5, "fresh", False)
