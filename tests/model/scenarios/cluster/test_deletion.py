"""The deletion of an EtcdCluster waits for its bindings, and follows the policy that the spec has at the end."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.controller.finalizer import REBIND_GRACE_SECONDS
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData, is_record
from etcd_operator.core.kube.names import CLUSTER_ID, GROUP
from etcd_operator.core.kube.views import KubeObject
from model.scenarios.builders import condition, fault_at_any_write, run, spec, steady_cluster
from model.scenarios.builders_access import bind
from model.simulator.operator import Fault
from model.simulator.store import Propagation
from model.simulator.world import CLAIM, World
from support.manifests import annotations, is_terminating

DELETE = {"deletionPolicy": "Delete"}
ARGUMENTS = ["--etcd-servers=https://a.ns.svc:2379"]
QUOTA_EXCEEDED = Forbidden(status=403, reason="Forbidden", message="exceeded quota")
NAMESPACE_TERMINATING = Forbidden(
    status=403, reason="Forbidden", message="terminating", details={"causes": [{"reason": "NamespaceTerminating"}]}
)


def bound_cluster(namespace: str = "ns", members: int = 1, **fields: Any) -> World:
    world = steady_cluster(members=members, storage=DELETE, **fields)
    bind(world, "api", "/registry", namespace, arguments=ARGUMENTS, clusterID=world.cluster_id)
    # The binding's controller would write this record. The Deployment does not exist, so the API server has stopped.
    stopped = ApiServer(
        namespace=namespace, cluster=("ns", "a"), kind="deployment", name="api", container="api", prefix="/registry"
    )
    world.store.create(ServedData(api_server=stopped, cluster_id=world.cluster_id).to_config_map())
    world.settle()
    return world


def set_policy(world: World, policy: str) -> None:
    world.edit("EtcdCluster", "a", {"spec": {"storage": {"deletionPolicy": policy}}})


def run_without_operator(world: World) -> None:
    for _ in range(8):
        world.tick()
    world.operator.restart()


def live_uids(world: World, *kinds: str) -> set[str]:
    return {item["metadata"]["uid"] for kind in kinds for item in world.store.all(kind) if not is_terminating(item)}


def remaining_kinds(world: World) -> set[str]:
    kinds = {item["kind"] for item in world.store.all() if not is_record(KubeObject(item))}
    return kinds - {"Node", "PersistentVolume", "ApiServerBinding"}


def run_past_grace_period(world: World) -> None:
    run(world, 2)
    world.tick(REBIND_GRACE_SECONDS)
    run(world, 8)


def finish_deletion(world: World) -> None:
    world.delete("ApiServerBinding", "api")
    run_past_grace_period(world)
    assert world.cluster is None


def hang_member(world: World) -> None:
    world.etcd.processes["a-0"].frozen = True


def pause(world: World) -> None:
    world.edit("EtcdCluster", "a", {"spec": {"paused": True}})


def hibernate(world: World) -> None:
    world.edit("EtcdCluster", "a", {"spec": {"hibernation": {"enabled": True}}})
    run(world, 15)


def make_unparsable(world: World) -> None:
    world.edit("EtcdCluster", "a", {"spec": {"members": "many"}})


STATES = [lambda world: None, hang_member, pause, hibernate, make_unparsable]
STATE_IDS = ["healthy", "hung", "paused", "hibernated", "unparsable"]


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
@pytest.mark.parametrize("prepare", STATES, ids=STATE_IDS)
def test_retain_applies_before_the_operator_has_seen_it(
    prepare: Callable[[World], None], propagation: Propagation
) -> None:
    world = steady_cluster(members=1, storage=DELETE)
    claims = live_uids(world, CLAIM)
    prepare(world)
    set_policy(world, "Retain")
    world.delete("EtcdCluster", "a", propagation)
    run_without_operator(world)
    run(world, 8)
    assert live_uids(world, CLAIM) == claims
    assert remaining_kinds(world) == {CLAIM}


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
@pytest.mark.parametrize("prepare", STATES, ids=STATE_IDS)
def test_delete_removes_the_claims(prepare: Callable[[World], None], propagation: Propagation) -> None:
    world = steady_cluster(members=1, storage=DELETE)
    prepare(world)
    world.delete("EtcdCluster", "a", propagation)
    run_without_operator(world)
    run(world, 8)
    assert not remaining_kinds(world)


@pytest.mark.parametrize("is_operator_down", [False, True])
def test_orphan_deletion_keeps_the_claims(is_operator_down: bool) -> None:
    world = steady_cluster(members=1, storage=DELETE)
    before = live_uids(world, CLAIM, "Pod", "StatefulSet")
    world.delete("EtcdCluster", "a", "Orphan")
    if is_operator_down:
        run_without_operator(world)
    run(world, 8)
    assert world.cluster is None
    assert live_uids(world, CLAIM, "Pod", "StatefulSet") == before


def test_retained_cluster_without_bindings_is_deleted_without_the_operator() -> None:
    world = bound_cluster()
    set_policy(world, "Retain")
    world.delete("ApiServerBinding", "api")
    world.settle()
    world.delete("EtcdCluster", "a")
    run_without_operator(world)
    assert remaining_kinds(world) == {CLAIM}


def test_claim_with_the_data_of_another_cluster_is_kept() -> None:
    world = steady_cluster(members=1, storage=DELETE)
    claim = world.store.get(CLAIM, "data-a-0")
    assert claim is not None
    metadata = {**claim["metadata"], "name": "data-a-4", "annotations": {**annotations(claim), CLUSTER_ID: "beef"}}
    other = world.store.create({**claim, "metadata": metadata, "status": {"phase": "Pending"}})
    world.store.delete("EtcdCluster", "a")
    world.operator.run()
    assert live_uids(world, CLAIM) == {other["metadata"]["uid"]}


def test_cluster_that_never_adopted_retained_claims_does_not_delete_them() -> None:
    world = steady_cluster()
    claims = live_uids(world, CLAIM)
    world.delete("EtcdCluster", "a")
    world.settle()
    bind(world, "api", "/registry", arguments=ARGUMENTS)
    world.apply(spec(storage=DELETE, paused=True))
    run(world, 4)
    world.delete("EtcdCluster", "a")
    finish_deletion(world)
    assert live_uids(world, CLAIM) == claims


@pytest.mark.parametrize("fault", ["crash before", "crash after", "fail after"])
def test_deletion_finishes_after_a_fault_at_any_write(fault: Fault) -> None:
    world = bound_cluster()
    world.delete("EtcdCluster", "a", "Foreground")
    run_without_operator(world)
    world.delete("ApiServerBinding", "api")
    with fault_at_any_write(world, fault):
        run_past_grace_period(world)
        assert not remaining_kinds(world)


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
def test_bound_cluster_serves_until_its_binding_is_deleted(propagation: Propagation) -> None:
    world = bound_cluster(members=3, tls=True)
    world.edit("EtcdCluster", "a", {"spec": {"proxy": {"enabled": True}}})
    run(world, 8)
    kinds = (CLAIM, "Pod", "StatefulSet", "Service", "Secret", "Deployment", "PodDisruptionBudget")
    before = live_uids(world, *kinds)
    assert world.store.all("Deployment")

    world.delete("EtcdCluster", "a", propagation)
    run_without_operator(world)
    assert live_uids(world, *kinds) == before
    assert world.store.get("ConfigMap", "a-config")
    run(world, 8)
    assert live_uids(world, *kinds) == before
    assert world.write()
    assert not run(world, 5)

    blocked = condition(world, "DeletionBlocked")
    assert "ApiServerBinding ns/api" in blocked["message"]
    assert blocked["message"] in condition(world, "Ready")["message"]
    assert world.operator.events.count(f"Warning InUse: {blocked['message']}") == 1
    finish_deletion(world)
    assert not remaining_kinds(world)


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
def test_cluster_heals_and_renews_certificates_while_its_deletion_waits(propagation: Propagation) -> None:
    world = bound_cluster(members=3, tls=True)
    world.delete("EtcdCluster", "a", propagation)
    voters, secrets = set(world.membership.voters), live_uids(world, "Secret")
    world.wipe("a-1")
    world.delete("Secret", "a-server")
    world.settle()
    assert len(world.membership.voters - voters) == 1
    assert len(live_uids(world, "Secret") - secrets) == 1
    assert is_terminating(world.cluster)


@pytest.mark.parametrize(("first", "last", "kinds"), [("Delete", "Retain", {CLAIM}), ("Retain", "Delete", set())])
def test_policy_can_change_while_the_deletion_waits(first: str, last: str, kinds: set[str]) -> None:
    world = bound_cluster()
    set_policy(world, first)
    world.settle()
    world.delete("EtcdCluster", "a")
    run(world, 4)
    set_policy(world, last)
    finish_deletion(world)
    assert remaining_kinds(world) == kinds


@pytest.mark.parametrize("earlier", [None, "Background", "Foreground"])
def test_orphan_deletion_is_remembered_while_it_waits(earlier: Propagation | None) -> None:
    world = bound_cluster()
    before = live_uids(world, CLAIM, "Pod", "StatefulSet")
    if earlier:
        world.delete("EtcdCluster", "a", earlier)
        run_without_operator(world)
        run(world, 6)
    world.delete("EtcdCluster", "a", "Orphan")
    run_without_operator(world)
    run(world, 6)
    finish_deletion(world)
    assert live_uids(world, CLAIM, "Pod", "StatefulSet") == before

    world.apply(spec(1, storage=DELETE))
    world.settle()
    assert live_uids(world, CLAIM, "Pod", "StatefulSet") == before
    world.delete("EtcdCluster", "a")
    run(world, 8)
    assert not remaining_kinds(world)


def test_orphan_deletion_keeps_the_claims_if_no_config_map_can_be_created() -> None:
    world = steady_cluster(members=1, storage=DELETE)
    claims = live_uids(world, CLAIM)
    world.operator.kube.denied["apply ConfigMap"] = QUOTA_EXCEEDED
    bind(world, "api", "/registry", arguments=ARGUMENTS)
    run(world, 4)
    world.delete("EtcdCluster", "a", "Orphan")
    run(world, 8)
    assert "exceeded quota" in condition(world, "Ready")["message"]
    world.operator.kube.denied.clear()
    run(world, 70)
    finish_deletion(world)
    assert live_uids(world, CLAIM) == claims


@pytest.mark.parametrize("writes_before_deletion", range(5))
def test_foreground_deletion_right_after_the_binding_leaves_nothing(writes_before_deletion: int) -> None:
    world = bound_cluster()
    world.delete("ApiServerBinding", "api")
    countdown = iter(range(writes_before_deletion, -100, -1))

    def delete_cluster() -> None:
        if next(countdown) == 0:
            world.store.delete("EtcdCluster", "a", propagation="Foreground")
            world.store.collect_garbage()

    world.operator.kube.before_write = delete_cluster
    run(world, 4)
    run_past_grace_period(world)
    assert not remaining_kinds(world)


@pytest.mark.parametrize(
    ("namespace", "status"),
    [
        pytest.param("ns", {"phase": "Degraded"}, id="no arguments"),
        pytest.param("ns", {"arguments": ARGUMENTS, "clusterID": "beef"}, id="other data"),
        pytest.param("other", {"arguments": ARGUMENTS}, id="namespace not allowed"),
    ],
)
def test_refused_binding_does_not_delay_the_deletion(namespace: str, status: dict[str, Any]) -> None:
    world = steady_cluster(members=1, storage=DELETE)
    bind(world, "api", "/registry", namespace, **status)
    world.settle()
    world.delete("EtcdCluster", "a")
    run(world, 8)
    assert not remaining_kinds(world)


@pytest.mark.parametrize(("finalizer", "waits"), [(f"{GROUP}/binding", True), ("example.com/other", False)])
def test_deleted_binding_delays_the_deletion_only_while_it_reverts(finalizer: str, waits: bool) -> None:
    world = bound_cluster()
    world.edit("ApiServerBinding", "api", {"metadata": {"finalizers": [finalizer]}})
    world.delete("ApiServerBinding", "api")
    world.delete("EtcdCluster", "a")
    run_past_grace_period(world)
    assert (world.cluster is not None) == waits


def terminate_namespace(world: World, *kinds: str) -> None:
    for operation in ("create ConfigMap", "apply ConfigMap"):
        world.operator.kube.denied[operation] = NAMESPACE_TERMINATING
    for kind in kinds:
        for item in world.store.all(kind):
            world.store.delete(kind, item["metadata"]["name"])


@pytest.mark.parametrize("prepare", STATES, ids=STATE_IDS)
def test_binding_in_another_namespace_does_not_block_the_namespace(prepare: Callable[[World], None]) -> None:
    world = bound_cluster("other", bindingNamespaces=["other"])
    prepare(world)
    world.delete("EtcdCluster", "a")
    assert world.cluster is not None
    terminate_namespace(world, "ConfigMap")
    world.operator.run()
    assert world.cluster is None


def test_finalizer_is_removed_before_the_namespace_loses_the_operators_role() -> None:
    """Kubernetes deletes the pods of a namespace first, and all other objects at once when the pods are gone."""
    world = bound_cluster()
    terminate_namespace(world, "Pod")
    run(world, 2)
    world.operator.restart()
    terminate_namespace(world, "Pod")
    run(world, 2)
    world.store.delete("EtcdCluster", "a")
    assert world.cluster is None


def test_finalizer_is_removed_when_a_write_reveals_the_terminating_namespace() -> None:
    world = bound_cluster()
    terminate_namespace(world, "ConfigMap")
    run(world, 2)
    world.store.delete("EtcdCluster", "a")
    assert world.cluster is None
