"""A free-form field of a running cluster grows to its limit, and beyond it."""

from contextlib import closing

import pytest

from etcd_operator.api.limits import POD_TEMPLATE_LIMIT, TOO_LARGE
from etcd_operator.core.kube.names import CLUSTER_RECORD, Manifest
from model.scenarios.builders import condition, run_for, steady_cluster

TEMPLATE: Manifest = {"podTemplate": {"spec": {"tolerations": [{}] * POD_TEMPLATE_LIMIT.max_values}}}
OVERSIZED: dict[str, Manifest] = {
    "spec.podTemplate": TEMPLATE,
    "spec.proxy.podTemplate": {"proxy": TEMPLATE},
    "spec.helpers.podTemplate": {"helpers": TEMPLATE},
    "spec.options.extra": {"options": {"extra": {"cipher-suites": [""] * 500}}},
}


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(("path", "spec"), OVERSIZED.items(), ids=OVERSIZED)
def test_cluster_with_an_oversized_field_is_reported_and_healed(path: str, spec: Manifest) -> None:
    with closing(steady_cluster()) as world:
        world.edit("EtcdCluster", "a", {"spec": spec})
        run_for(world, 3)
        assert world.has_condition_reason("InvalidSpec")
        assert f"The field {path} is too large. Reduce it to" in condition(world, "Progressing")["message"]
        before = set(world.membership.members)
        world.lose_node("a-1")
        run_for(world, 20)
        assert len(before & set(world.membership.members)) == 2, "the member was replaced"
        assert not [item for item in world.store.all() if item["kind"] != "EtcdCluster" and TOO_LARGE in str(item)]


@pytest.mark.slow
def test_record_fits_in_an_annotation_during_a_rollout_of_the_largest_template() -> None:
    def template(letter: str) -> Manifest:
        return {"spec": {"priorityClassName": letter * (POD_TEMPLATE_LIMIT.max_bytes - 100)}}

    with closing(steady_cluster(podTemplate=template("a"))) as world:
        world.edit("EtcdCluster", "a", {"spec": {"podTemplate": template("b")}})
        run_for(world, 2)
        (record,) = (item["metadata"]["annotations"][CLUSTER_RECORD] for item in world.store.all("StatefulSet"))
        assert 4 * 32_000 < len(record) < 160 * 1024
