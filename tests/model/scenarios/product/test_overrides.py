"""An API server that stores some resources in a second EtcdCluster, and API servers that share a prefix.

The tenant's objects are pods. The simulation fails if the API server loses sight of them without consent.
"""

from itertools import permutations
from typing import Any

import pytest

from etcd_operator.core.kube.names import ACCEPT_DATA, ROTATE_CLIENT
from etcd_operator.core.kube.views import KubeObject
from model.scenarios.product.test_promises import BINDING, CLUSTER, start_api_server, start_cluster
from model.simulator.issuer import Issuer
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION, ClientCA, overrides_for
from model.simulator.product.world import cluster_of
from support.fakes.issuers import hierarchy
from support.manifests import secret_data

EVENTS, PODS, LEASES = "events", "pods", "leases.coordination.k8s.io"
SECOND = "red-second"


def start_clusters(world: Simulation, client_ca: ClientCA = "Disabled", members: int = 1, **fields: Any) -> None:
    """Create the main cluster `a`, and `e` for the overrides."""
    start_cluster(world, client_ca, members=members, **fields)
    world.user.create_neighbor("a", members=members)
    world.settle()


def start_with(world: Simulation, *resources: str, **fields: Any) -> None:
    start_api_server(world, overrides=overrides_for("a", *resources), **fields)


def reason(world: Simulation, name: str = "red") -> str:
    return KubeObject(world.store.get(BINDING, name) or {}).condition("Ready").reason


def message(world: Simulation, name: str = "red", kind: str = BINDING) -> str:
    return str(world.status(kind, name)["message"])


def clusters_in_use(world: Simulation) -> dict[str, str]:
    (instance,) = world.api_servers["red"].instances.values()
    return {resource: cluster_of(member.name) for resource, member in instance.members.items()}


def move(world: Simulation, binding: str, *resources: str) -> None:
    world.user.override(binding, *resources)
    world.settle()
    world.user.accept_move(binding)
    world.settle()


def forbid_outage(world: Simulation) -> None:
    def check() -> None:
        instances = world.api_servers["red"].instances.values()
        assert all(instance.members for instance in instances), f"an API server lost an etcd:\n{world.describe()}"

    world.observers.append(check)


def trusted_cas(world: Simulation) -> set[bytes]:
    return {secret_data(world.store.get("Secret", f"{name}-client") or {})["ca.crt"] for name in "ae"}


def replace_flag(world: Simulation, value: str | None) -> None:
    """Edit --etcd-servers-overrides in the Deployment, as another tool would."""
    (container,) = (world.api_servers["red"].deployment or {})["spec"]["template"]["spec"]["containers"]
    arguments = [argument for argument in container["args"] if not argument.startswith("--etcd-servers-overrides")]
    arguments += [f"--etcd-servers-overrides={value}"] if value else []
    template = {"spec": {"containers": [{**container, "args": arguments}]}}
    world.store.patch("Deployment", "red", {"spec": {"template": template}})


# --- Moving resources


def test_events_move_there_and_back_without_consent(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    forbid_outage(world)
    world.user.override("red", EVENTS)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})
    world.user.override("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a"})
    assert "overrides" not in world.status(BINDING, "red")
    world.recreate_cluster("e")
    assert world.is_ready(CLUSTER, "e")


def test_api_server_is_verified_in_the_cluster_that_has_its_leases(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, LEASES)
    assert clusters_in_use(world) == {"": "a", "coordination.k8s.io/leases": "e"}


@pytest.mark.parametrize(("before", "after"), [((), (PODS,)), ((PODS,), ()), ((PODS, EVENTS), (EVENTS,))])
def test_resource_with_objects_moves_only_with_consent(
    world: Simulation, before: tuple[str, ...], after: tuple[str, ...]
) -> None:
    start_clusters(world)
    start_with(world, *before, acceptDifferentData=True)
    used = clusters_in_use(world)
    world.user.override("red", *after)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("MoveNotAccepted", used)
    world.user.accept_move("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", **{f"/{name}": "e" for name in after}})


def test_undoing_the_change_needs_no_consent(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    world.user.override("red", PODS)
    world.settle()
    world.user.override("red")
    world.settle()
    assert reason(world) == "Bound"


def test_consent_does_not_cover_the_same_move_again(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    world.user.override("red", PODS)
    world.settle()
    first_id = world.status(BINDING, "red")["moveID"]
    for resources in ((PODS,), ()):
        world.user.override("red", *resources)
        world.settle()
        world.user.accept_move("red")
        world.settle()
    world.user.annotate(BINDING, "red", ACCEPT_DATA, first_id)
    world.user.override("red", PODS)
    world.settle()
    assert reason(world) == "MoveNotAccepted"


@pytest.mark.parametrize("obstacle", ["hibernation", "outage"])
def test_accepted_move_that_cannot_run_does_not_run_later(world: Simulation, obstacle: str) -> None:
    start_clusters(world)
    start_with(world)
    world.user.override("red", PODS)
    world.settle()
    move_id = world.status(BINDING, "red")["moveID"]
    if obstacle == "outage":
        world.faults.outage("e")
    else:
        world.user.edit(CLUSTER, "e", hibernation="Enabled")
        world.settle()
    world.user.annotate(BINDING, "red", ACCEPT_DATA, move_id)
    world.run(10, seconds=10)
    assert reason(world) == ("EndpointUnreachable" if obstacle == "outage" else "ClusterHibernated")
    world.faults.end_all()
    world.user.edit(CLUSTER, "e", hibernation="Disabled")
    world.settle()
    world.run(3, seconds=120)
    assert reason(world) == "MoveNotAccepted"


def test_replaced_binding_and_workload_do_not_forget_an_override(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, PODS)
    world.user.delete(BINDING, "red")
    world.user.delete("Deployment", "red")
    world.settle()
    world.user.sync_api_server("red")
    world.user.bind("red", "a")
    world.settle()
    assert reason(world) == "MoveNotAccepted"
    world.user.delete(CLUSTER, "e")
    world.settle()
    assert world.leader("e")


@pytest.mark.parametrize("resource", [EVENTS, PODS])
def test_revert_moves_only_events(world: Simulation, resource: str) -> None:
    start_clusters(world)
    start_with(world)
    world.user.delete(BINDING, "red")
    world.user.bind("red", "a", deletionPolicy="Revert")
    world.settle()
    world.user.override("red", resource)
    world.settle()
    world.user.accept_move("red")
    world.settle()
    world.user.delete(BINDING, "red")
    world.settle()
    assert world.store.get(BINDING, "red") is None
    assert clusters_in_use(world) == ({"": "a"} if resource == EVENTS else {"": "a", "/pods": "e"})


def test_new_api_server_does_not_hide_objects_in_the_main_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    record = next(raw for raw in world.store.contents("red") if raw["kind"] == "ConfigMap")
    world.user.delete(BINDING, "red")
    world.user.delete("Deployment", "red")
    world.store.delete("ConfigMap", record["metadata"]["name"])
    world.settle()
    world.user.sync_api_server("red")
    world.user.bind("red", "a", overrides=overrides_for("a", PODS))
    world.settle()
    assert reason(world) == "MoveNotAccepted"


def test_binding_without_a_record_adopts_the_overrides_that_the_api_server_has(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, PODS)
    world.user.delete(BINDING, "red")
    for raw in world.store.contents("red"):
        if raw["kind"] == "ConfigMap":
            world.store.delete("ConfigMap", raw["metadata"]["name"])
    world.run(2)
    world.user.apply_again(BINDING, "red")
    world.settle()
    assert reason(world) == "Bound"
    assert world.status(BINDING, "red")["overrides"][0]["etcdClusterID"]


@pytest.mark.parametrize(("resource", "expected"), [(EVENTS, "Bound"), (LEASES, "StrayWrites")])
def test_override_that_another_tool_removes_is_restored(world: Simulation, resource: str, expected: str) -> None:
    start_clusters(world)
    start_with(world, resource)
    used = clusters_in_use(world)
    world.faults.stop_operator()
    replace_flag(world, None)
    world.run(5)
    world.faults.end_all()
    world.settle()
    assert reason(world) == expected
    world.user.acknowledge_stray_writes("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", used)


def test_foreign_override_is_taken_over_only_when_the_spec_lists_it(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    world.user.toggle_unsupported_flag("red")
    world.settle()
    assert reason(world) == "OverridesSet"
    world.user.override("red", EVENTS)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})


# --- The second cluster has the same protections as the main one


@pytest.mark.parametrize("binding", ["kept", "deleted", "applied again"])
@pytest.mark.parametrize("resource", [PODS, EVENTS])
def test_recreated_override_cluster_does_not_start_empty(world: Simulation, resource: str, binding: str) -> None:
    start_clusters(world)
    start_with(world, resource)
    if binding != "kept":
        world.user.delete(BINDING, "red")
    world.recreate_cluster("e")
    if binding == "applied again":
        world.user.apply_again(BINDING, "red")
        world.settle()
    assert world.phase(CLUSTER, "e") == "Blocked"
    assert not world.is_ready(BINDING, "red")


def test_api_server_restarts_after_the_user_accepts_an_empty_override_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, PODS)
    pods = set(world.api_servers["red"].instances)
    world.recreate_cluster("e")
    world.user.accept_other_data("e")
    world.settle()
    assert reason(world) == "Bound"
    assert pods.isdisjoint(world.api_servers["red"].instances)


def test_deletion_waits_until_the_last_pod_has_left_the_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, EVENTS)
    forbid_outage(world)
    world.user.delete(CLUSTER, "e")
    world.settle()
    world.api_servers["red"].is_rollout_stuck = True
    world.user.override("red")
    world.settle()
    assert world.store.get(CLUSTER, "e")
    world.faults.end_all()
    world.settle()
    assert world.store.get(CLUSTER, "e") is None


@pytest.mark.parametrize("cluster", ["a", "e"])
def test_binding_names_the_cluster_whose_outage_stops_the_api_server(world: Simulation, cluster: str) -> None:
    start_clusters(world)
    start_with(world, EVENTS)
    world.faults.outage(cluster)
    world.run(10, seconds=30)
    assert (world.phase(BINDING, "red"), reason(world)) == ("Degraded", "ClusterNotReady")
    assert f"kubectl etcd status -n ns {cluster}" in message(world)
    assert ("remove its entries from spec.overrides" in message(world)) == (cluster == "e")
    world.faults.end_all()
    world.settle()
    assert reason(world) == "Bound"


def test_override_cluster_is_followed_through_a_restore(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, PODS)
    (before,) = world.status(BINDING, "red")["overrides"]
    world.user.back_up("e-old")
    world.settle()
    world.user.restore("e-restore", {"backupRef": {"name": "e-old"}})
    world.settle()
    (after,) = world.status(BINDING, "red")["overrides"]
    assert reason(world) == "Bound"
    assert before["etcdClusterID"] != after["etcdClusterID"] == world.status(CLUSTER, "e")["clusterID"]


def test_migration_does_not_overwrite_an_override_cluster(world: Simulation) -> None:
    for name in "fb":
        world.user.create_cluster(name)
    world.user.sync_api_server("red")
    world.user.bind("red", "f", overrides=overrides_for("f", EVENTS))
    world.settle()
    world.user.create_migration()
    world.settle()
    assert "ApiServerBinding red/red" in message(world, MIGRATION, "EtcdMigration")


def test_hibernation_waits_for_the_api_server(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, EVENTS)
    world.user.edit(CLUSTER, "e", hibernation="Enabled")
    world.settle()
    assert world.leader("e")
    world.user.scale_api_server("red", 0)
    world.settle()
    assert world.phase(CLUSTER, "e") == "Hibernated"


def test_list_of_members_follows_the_scaling_of_the_override_cluster(world: Simulation) -> None:
    start_clusters(world, members=3)
    start_with(world, PODS, endpoints="Members")
    forbid_outage(world)
    for members in (5, 3):
        world.user.edit(CLUSTER, "e", members=members)
        world.settle()
        (instance,) = world.api_servers["red"].instances.values()
        assert (reason(world), len(instance.servers["/pods"]), len(instance.servers[""])) == ("Bound", members, 3)


def test_api_server_is_confined_to_its_prefix_in_both_clusters(world: Simulation) -> None:
    start_clusters(world, "Provided", accessControl={"enabled": True})
    start_with(world, PODS)
    assert world.status(CLUSTER, "e")["keyPrefixes"] == [{"namespace": "red", "prefix": "/red/"}]
    assert [user["binding"] for user in world.status(CLUSTER, "e")["accessControl"]["users"]] == ["red/red"]


@pytest.mark.parametrize("order", ["ae", "ea"])
def test_access_control_is_enabled_and_disabled_in_either_order(world: Simulation, order: str) -> None:
    start_clusters(world, "Provided", members=3)
    start_with(world, PODS)
    forbid_outage(world)
    for is_enabled in (True, False):
        for cluster, expected in zip(order, ("InvalidSpec", "Bound"), strict=True):
            world.user.edit(CLUSTER, cluster, accessControl={"enabled": is_enabled})
            world.settle()
            assert reason(world) == expected


@pytest.mark.parametrize("is_first", [False, True])
def test_prefix_in_the_override_cluster_belongs_to_the_first_binding(world: Simulation, is_first: bool) -> None:
    start_clusters(world)
    for tenant in ("red", "blue") if is_first else ("blue", "red"):
        world.user.sync_api_server(tenant)
        cluster, overrides = ("a", overrides_for("a", PODS)) if tenant == "red" else ("e", [])
        world.user.bind(tenant, cluster, prefix="/shared", overrides=overrides, sharePrefix=True)
        world.settle()
    expected = ("Bound", "PrefixConflict") if is_first else ("PrefixConflict", "Bound")
    assert (reason(world), reason(world, "blue")) == expected


def test_override_cluster_that_does_not_allow_the_namespace_is_not_used_or_held(world: Simulation) -> None:
    start_clusters(world)
    world.user.edit(CLUSTER, "e", access={"bindingNamespaces": []})
    start_with(world)
    world.user.override("red", EVENTS)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("NamespaceNotAllowed", {"": "a"})
    assert "overrides" not in world.status(BINDING, "red")


# --- One CA for both clusters


def test_cluster_with_another_ca_is_refused_and_delays_no_rotation(world: Simulation) -> None:
    start_clusters(world, "Managed")
    start_with(world)
    world.user.override("red", EVENTS)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("InvalidSpec", {"": "a"})
    assert "same provided CA or the same issuer" in message(world)
    world.user.annotate(CLUSTER, "e", ROTATE_CLIENT)
    world.settle()
    assert "clientCARotation" not in world.status(CLUSTER, "e")


def test_advice_for_different_cas_leads_to_a_bound_api_server(world: Simulation) -> None:
    start_clusters(world, "Managed")
    start_with(world)
    world.user.override("red", EVENTS)
    for cluster in "ae":
        world.user.edit(CLUSTER, cluster, tls={"client": world.user.client_tls("a", "Provided")})
    world.settle()
    assert "remove the override until that rotation has finished" in message(world)
    for resources in ((), (EVENTS,)):
        world.user.override("red", *resources)
        world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})


@pytest.mark.parametrize("late", ["a", "e"])
@pytest.mark.parametrize("client_ca", ["Provided", "Issuer"])
def test_ca_rotation_waits_for_the_other_cluster(world: Simulation, client_ca: ClientCA, late: str) -> None:
    start_clusters(world, client_ca, members=3)
    start_with(world, PODS)
    (old_ca,) = trusted_cas(world)
    forbid_outage(world)
    world.user.edit(CLUSTER, late, paused=True)
    world.run(2)
    world.user.replace_provided_ca("a")
    if client_ca == "Issuer":
        world.issuers["a"] = Issuer(hierarchy(world.now))
        for cluster in "ae":
            world.user.annotate(CLUSTER, cluster, ROTATE_CLIENT)
    world.run(3, seconds=120)
    world.settle()
    world.run(3, seconds=300)
    assert f"Waiting for EtcdCluster {late}," in message(world, "ae".replace(late, ""), CLUSTER)
    world.user.edit(CLUSTER, late, paused=False)
    world.settle()
    (new_ca,) = trusted_cas(world)
    assert old_ca not in new_ca
    assert reason(world) == "Bound"


@pytest.mark.parametrize("cluster", ["a", "e"])
@pytest.mark.parametrize(
    ("client_ca", "mistake"), [("Provided", "Managed"), ("Provided", "Issuer"), ("Issuer", "Managed")]
)
def test_new_ca_for_only_one_cluster_can_be_taken_back(
    world: Simulation, cluster: str, client_ca: ClientCA, mistake: ClientCA
) -> None:
    start_clusters(world, client_ca, members=3)
    start_with(world, EVENTS)
    before = trusted_cas(world)
    forbid_outage(world)
    for source in (mistake, client_ca):
        world.user.edit(CLUSTER, cluster, tls={"client": world.user.client_tls("a", source)})
        world.settle()
        assert ("clientCARotation" in world.status(CLUSTER, cluster)) == (source == mistake)
    assert (reason(world), trusted_cas(world)) == ("Bound", before)
    assert world.phase(CLUSTER, cluster) == "Ready"


def test_certificate_is_renewed_while_an_override_names_a_missing_cluster(world: Simulation) -> None:
    start_cluster(world, "Provided")
    start_with(world)
    world.user.override("red", EVENTS)
    before = secret_data(world.store.get("Secret", "red-etcd-client") or {})["tls.crt"]
    world.run(7, seconds=10 * 86400)
    world.settle()
    assert "EtcdCluster e in namespace ns (spec.overrides)" in message(world)
    assert secret_data(world.store.get("Secret", "red-etcd-client") or {})["tls.crt"] != before


# --- Sharing a prefix


def bind_manually(world: Simulation, name: str, *, shares: bool, **fields: Any) -> None:
    reference = {"name": "a", "namespace": "ns"}
    spec = {"clusterRef": reference, "prefix": "/red", "target": {"manual": {}}, "sharePrefix": shares, **fields}
    world.user.create(BINDING, name, spec)


@pytest.mark.parametrize("is_simultaneous", [False, True])
@pytest.mark.parametrize("order", list(permutations(("red-one", "red-two", "red-alone"))), ids=" ".join)
def test_prefix_is_shared_only_by_bindings_that_all_opt_in(
    world: Simulation, order: tuple[str, ...], is_simultaneous: bool
) -> None:
    start_cluster(world)
    if is_simultaneous:
        world.faults.stop_operator()
    for name in order:
        bind_manually(world, name, shares=name != "red-alone")
        world.run(3)
    world.faults.end_all()
    world.settle()
    accepted = {name for name in order if world.status(BINDING, name).get("arguments")}
    assert accepted == ({"red-alone"} if order[0] == "red-alone" else {"red-one", "red-two"})
    assert all(world.is_ready(BINDING, name) for name in accepted)


@pytest.mark.parametrize(("name", "prefix"), [("blue-other", "/red"), ("red-nested", "/red/nested")])
@pytest.mark.parametrize("has_access_control", [False, True])
def test_opt_in_covers_only_the_same_namespace_and_prefix(
    world: Simulation, name: str, prefix: str, has_access_control: bool
) -> None:
    start_cluster(world, "Managed", accessControl={"enabled": has_access_control})
    start_api_server(world, sharePrefix=True)
    bind_manually(world, name, shares=True, prefix=prefix)
    world.user.bind_second_api_server("red", sharePrefix=True)
    world.settle()
    assert [reason(world, binding) for binding in ("red", SECOND, name)] == ["Bound", "Manual", "PrefixConflict"]
    assert world.store.get("Secret", f"{name}-etcd-client") is None


def test_binding_that_withdraws_its_opt_in_is_not_ready(world: Simulation) -> None:
    start_cluster(world)
    start_api_server(world, sharePrefix=True)
    world.user.bind_second_api_server("red", sharePrefix=True)
    world.settle()
    world.user.edit(BINDING, "red", sharePrefix=False)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "Manual")
    world.user.edit(BINDING, SECOND, sharePrefix=False)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "PrefixConflict")
    world.user.delete(BINDING, SECOND)
    world.settle()
    assert reason(world) == "Bound"


def test_api_servers_on_one_prefix_store_each_resource_in_one_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, EVENTS, sharePrefix=True)
    world.user.bind_second_api_server("red", sharePrefix=True, overrides=[])
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("Bound", "PrefixConflict")
    world.user.override(SECOND, EVENTS)
    world.settle()
    world.user.override("red")
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "Manual")
    world.user.override(SECOND)
    world.settle()
    assert (reason(world), reason(world, SECOND), clusters_in_use(world)) == ("Bound", "Manual", {"": "a"})


# --- Another API server takes over a prefix


def retire_first_api_server(world: Simulation) -> None:
    world.user.scale_api_server("red", 0)
    world.settle()
    world.user.delete(BINDING, "red")
    world.settle()


@pytest.mark.parametrize(("resources", "expected"), [((), "MoveNotAccepted"), ((PODS,), "Manual")])
@pytest.mark.parametrize("has_old_keys", [False, True])
def test_successor_inherits_where_the_prefix_stores_its_resources(
    world: Simulation, resources: tuple[str, ...], expected: str, has_old_keys: bool
) -> None:
    start_clusters(world)
    start_with(world, *(() if has_old_keys else (PODS,)))
    move(world, "red", PODS)
    retire_first_api_server(world)
    bind_manually(world, SECOND, shares=False, overrides=overrides_for("a", *resources))
    world.settle()
    assert reason(world, SECOND) == expected
    assert resources or "pods from EtcdCluster e to EtcdCluster a" in message(world, SECOND)


def test_binding_joins_a_shared_prefix_after_a_move_without_consent(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, sharePrefix=True)
    move(world, "red", PODS)
    world.user.bind_second_api_server("red", sharePrefix=True)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("Bound", "Manual")


def test_only_the_latest_move_on_a_prefix_counts(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    retire_first_api_server(world)
    bind_manually(world, SECOND, shares=False)
    world.settle()
    move(world, SECOND, PODS)
    world.user.delete(BINDING, SECOND)
    world.user.apply_again(BINDING, SECOND)
    world.settle()
    assert reason(world, SECOND) == "Manual"
    world.user.delete(BINDING, SECOND)
    world.user.apply_again(BINDING, "red")
    world.settle()
    assert reason(world) == "MoveNotAccepted"


def test_moves_of_bindings_on_a_shared_prefix_are_ordered(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, sharePrefix=True)
    world.user.bind_second_api_server("red", sharePrefix=True)
    world.settle()
    for resources in ((PODS,), ()):
        world.user.override(SECOND, *resources)
        move(world, "red", *resources)
    retire_first_api_server(world)
    move(world, SECOND, PODS)
    world.user.delete(BINDING, SECOND)
    world.user.apply_again(BINDING, "red")
    world.settle()
    assert reason(world) == "MoveNotAccepted"


@pytest.mark.parametrize("resources", [(), (PODS,)])
def test_successor_asks_if_a_move_may_have_started(world: Simulation, resources: tuple[str, ...]) -> None:
    start_clusters(world)
    start_with(world)
    retire_first_api_server(world)
    record = next(raw for raw in world.store.contents("red") if raw["kind"] == "ConfigMap")
    world.store.patch("ConfigMap", record["metadata"]["name"], {"data": {"plannedMoves": "pods=e"}})
    bind_manually(world, SECOND, shares=False, overrides=overrides_for("a", *resources))
    world.settle()
    assert "Two EtcdClusters may have current pods" in message(world, SECOND)
    world.user.accept_move(SECOND)
    world.settle()
    assert reason(world, SECOND) == "Manual"
