"""An API server that stores its Events in a second EtcdCluster, and API servers that share a prefix."""

from itertools import permutations
from typing import Any

import pytest

from etcd_operator.core.kube.names import ROTATE_CLIENT, Manifest
from etcd_operator.core.kube.views import KubeObject
from model.scenarios.product.builders import BINDING, CLUSTER, start_api_server, start_cluster
from model.simulator.issuer import Issuer
from model.simulator.product.api_servers import FOREIGN_ETCD
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION, ClientCA, overrides_for
from model.simulator.product.world import cluster_of
from support.fakes.issuers import hierarchy
from support.manifests import secret_data

SECOND = "red-second"


def start_clusters(world: Simulation, client_ca: ClientCA = "Disabled", members: int = 1, **fields: Any) -> None:
    """Create the main cluster `a`, and `e` for Events."""
    start_cluster(world, client_ca, members=members, **fields)
    world.user.create_neighbor("a", members=members)
    world.settle()


def start_with_events(world: Simulation, **fields: Any) -> None:
    start_api_server(world, overrides=overrides_for("a"), **fields)


def reason(world: Simulation, name: str = "red") -> str:
    return KubeObject(world.store.get(BINDING, name) or {}).condition("Ready").reason


def message(world: Simulation, name: str = "red", kind: str = BINDING) -> str:
    return str(world.status(kind, name)["message"])


def clusters_in_use(world: Simulation) -> dict[str, str]:
    (instance,) = world.api_servers["red"].instances.values()
    return {resource: cluster_of(member.name) for resource, member in instance.members.items()}


def forbid_outage(world: Simulation) -> None:
    def check() -> None:
        instances = world.api_servers["red"].instances.values()
        assert all(instance.members for instance in instances), f"an API server lost an etcd:\n{world.describe()}"

    world.observers.append(check)


def trusted_cas(world: Simulation) -> set[bytes]:
    return {secret_data(world.store.get("Secret", f"{name}-client") or {})["ca.crt"] for name in "ae"}


def template_flag(world: Simulation, name: str) -> str:
    (container,) = (world.api_servers["red"].deployment or {})["spec"]["template"]["spec"]["containers"]
    return str(dict(argument.split("=", 1) for argument in container["args"]).get(f"--{name}", ""))


def replace_flag(world: Simulation, value: str | None) -> None:
    """Edit --etcd-servers-overrides in the Deployment, as another tool would."""
    (container,) = (world.api_servers["red"].deployment or {})["spec"]["template"]["spec"]["containers"]
    arguments = [argument for argument in container["args"] if not argument.startswith("--etcd-servers-overrides")]
    arguments += [f"--etcd-servers-overrides={value}"] if value else []
    template = {"spec": {"containers": [{**container, "args": arguments}]}}
    world.store.patch("Deployment", "red", {"spec": {"template": template}})


# --- Adding and removing the override


def test_events_move_there_and_back_without_consent(world: Simulation) -> None:
    start_clusters(world)
    start_api_server(world)
    forbid_outage(world)
    world.user.separate_events("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})
    world.user.separate_events("red", enabled=False)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a"})
    assert "overrides" not in world.status(BINDING, "red")
    world.recreate_cluster("e")
    assert world.is_ready(CLUSTER, "e")


def test_later_binding_releases_the_cluster_of_an_earlier_one(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    world.user.delete(BINDING, "red")
    world.user.bind("red", "a")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a"})
    world.recreate_cluster("e")
    assert world.is_ready(CLUSTER, "e")


def test_revert_removes_the_override(world: Simulation) -> None:
    start_clusters(world)
    start_api_server(world)
    world.user.delete(BINDING, "red")
    world.user.bind("red", "a", deletionPolicy="Revert", overrides=overrides_for("a"))
    world.settle()
    assert clusters_in_use(world) == {"": "a", "/events": "e"}
    world.user.delete(BINDING, "red")
    world.settle()
    assert (world.store.get(BINDING, "red"), clusters_in_use(world)) == (None, {"": "a"})


@pytest.mark.parametrize("is_released", [False, True])
def test_revert_does_not_return_to_a_released_events_cluster(world: Simulation, is_released: bool) -> None:
    start_clusters(world)
    start_with_events(world)
    world.user.delete(BINDING, "red")
    world.user.bind("red", "a", deletionPolicy="Revert", overrides=[] if is_released else overrides_for("a"))
    world.settle()
    if is_released:
        world.user.delete(CLUSTER, "e")
    forbid_outage(world)
    world.user.delete(BINDING, "red")
    world.settle()
    assert clusters_in_use(world) == ({"": "a"} if is_released else {"": "a", "/events": "e"})


def test_binding_without_a_record_adopts_the_overrides_that_the_api_server_has(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    world.user.delete(BINDING, "red")
    for raw in world.store.contents("red"):
        if raw["kind"] == "ConfigMap":
            world.store.delete("ConfigMap", raw["metadata"]["name"])
    world.run(2)
    world.user.apply_again(BINDING, "red")
    world.settle()
    assert reason(world) == "Bound"
    assert world.status(BINDING, "red")["overrides"][0]["clusterID"]


def test_override_that_another_tool_removes_is_restored(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    world.faults.stop_operator()
    replace_flag(world, None)
    world.run(5)
    world.faults.end_all()
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})


def test_other_override_is_left_alone_and_its_writes_are_reported(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    events = template_flag(world, "etcd-servers-overrides")
    mixed = f"{events},/secrets#{FOREIGN_ETCD}"
    replace_flag(world, mixed)
    world.settle()
    world.user.acknowledge_stray_writes("red")
    world.settle()
    assert (reason(world), template_flag(world, "etcd-servers-overrides")) == ("OverridesSet", mixed)
    replace_flag(world, events)
    world.settle()
    assert reason(world) == "StrayWrites"
    assert f"{FOREIGN_ETCD} for /secrets" in message(world)
    world.user.acknowledge_stray_writes("red")
    world.settle()
    assert reason(world) == "Bound"


def test_stale_api_server_with_another_override_is_reported_instead_of_restarted(world: Simulation) -> None:
    start_cluster(world)
    start_api_server(world)
    replace_flag(world, f"/secrets#{FOREIGN_ETCD}")
    world.settle()
    pods = set(world.api_servers["red"].instances)
    world.recreate_cluster("a")
    world.user.accept_other_data("a")
    world.settle()
    assert set(world.api_servers["red"].instances) == pods
    assert "Delete those pods" in message(world)


def test_foreign_override_is_taken_over_only_when_the_spec_lists_it(world: Simulation) -> None:
    start_clusters(world)
    start_api_server(world)
    world.user.toggle_unsupported_flag("red")
    world.settle()
    assert reason(world) == "OverridesSet"
    world.user.separate_events("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})


def test_removed_override_that_git_adds_again_is_reported(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    in_git = template_flag(world, "etcd-servers-overrides")
    world.user.separate_events("red", enabled=False)
    world.settle()
    replace_flag(world, in_git)
    world.settle()
    assert (reason(world), "also from the manifest in Git" in message(world)) == ("OverridesSet", True)
    replace_flag(world, None)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a"})


# --- The second cluster has the same protections as the main one


@pytest.mark.parametrize("binding", ["kept", "deleted", "applied again"])
def test_recreated_override_cluster_does_not_start_empty(world: Simulation, binding: str) -> None:
    start_clusters(world)
    start_with_events(world)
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
    start_with_events(world)
    pods = set(world.api_servers["red"].instances)
    world.recreate_cluster("e")
    world.user.accept_other_data("e")
    world.settle()
    assert reason(world) == "Bound"
    assert pods.isdisjoint(world.api_servers["red"].instances)


def test_deletion_waits_until_the_last_pod_has_left_the_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    forbid_outage(world)
    world.user.delete(CLUSTER, "e")
    world.settle()
    world.api_servers["red"].is_rollout_stuck = True
    world.user.separate_events("red", enabled=False)
    world.settle()
    assert world.store.get(CLUSTER, "e")
    world.faults.end_all()
    world.settle()
    assert world.store.get(CLUSTER, "e") is None


@pytest.mark.parametrize("cluster", ["a", "e"])
def test_binding_names_the_cluster_whose_outage_stops_the_api_server(world: Simulation, cluster: str) -> None:
    start_clusters(world)
    start_with_events(world)
    world.faults.outage(cluster)
    world.run(10, seconds=30)
    assert (world.phase(BINDING, "red"), reason(world)) == ("Degraded", "ClusterNotReady")
    assert f"kubectl etcd status -n ns {cluster}" in message(world)
    assert ("remove spec.overrides" in message(world)) == (cluster == "e")
    world.faults.end_all()
    world.settle()
    assert reason(world) == "Bound"


def test_override_cluster_is_followed_through_a_restore(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    (before,) = world.status(BINDING, "red")["overrides"]
    world.user.back_up("e-old")
    world.settle()
    world.user.restore("e-restore", {"backupRef": {"name": "e-old"}})
    world.settle()
    (after,) = world.status(BINDING, "red")["overrides"]
    assert reason(world) == "Bound"
    assert before["clusterID"] != after["clusterID"] == world.status(CLUSTER, "e")["clusterID"]


def test_migration_does_not_overwrite_an_override_cluster(world: Simulation) -> None:
    for name in "fb":
        world.user.create_cluster(name)
    world.user.sync_api_server("red")
    world.user.bind("red", "f", overrides=overrides_for("f"))
    world.settle()
    world.user.create_migration()
    world.settle()
    assert "ApiServerBinding red/red" in message(world, MIGRATION, "EtcdMigration")


def test_hibernation_waits_for_the_api_server(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    world.user.edit(CLUSTER, "e", hibernation={"enabled": True})
    world.settle()
    assert world.leader("e")
    world.user.scale_api_server("red", 0)
    world.settle()
    assert world.phase(CLUSTER, "e") == "Hibernated"


def test_list_of_members_follows_the_scaling_of_the_override_cluster(world: Simulation) -> None:
    start_clusters(world, members=3)
    start_with_events(world, endpoints="Members")
    forbid_outage(world)
    for members in (5, 3):
        world.user.edit(CLUSTER, "e", members=members)
        world.settle()
        (instance,) = world.api_servers["red"].instances.values()
        assert (reason(world), len(instance.servers["/events"]), len(instance.servers[""])) == ("Bound", members, 3)


def test_api_server_is_confined_to_its_prefix_in_both_clusters(world: Simulation) -> None:
    start_clusters(world, "Provided", accessControl={"enabled": True})
    start_with_events(world)
    assert world.status(CLUSTER, "e")["keyPrefixes"] == [{"namespace": "red", "prefix": "/red/"}]
    assert [user["binding"] for user in world.status(CLUSTER, "e")["accessControl"]["users"]] == ["red/red"]


@pytest.mark.parametrize("order", ["ae", "ea"])
def test_access_control_is_enabled_and_disabled_in_either_order(world: Simulation, order: str) -> None:
    start_clusters(world, "Provided", members=3)
    start_with_events(world)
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
        cluster, overrides = ("a", overrides_for("a")) if tenant == "red" else ("e", [])
        world.user.bind(tenant, cluster, prefix="/shared", overrides=overrides, allowSharedPrefix=True)
        world.settle()
    expected = ("Bound", "PrefixConflict") if is_first else ("PrefixConflict", "Bound")
    assert (reason(world), reason(world, "blue")) == expected


def test_override_cluster_that_does_not_allow_the_namespace_is_not_used_or_held(world: Simulation) -> None:
    start_clusters(world)
    world.user.edit(CLUSTER, "e", bindingNamespaces=[])
    start_api_server(world)
    world.user.separate_events("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("NamespaceNotAllowed", {"": "a"})
    assert "overrides" not in world.status(BINDING, "red")


@pytest.mark.parametrize(
    ("strategy", "expected_servers"),
    [({}, 5), ({"type": "Recreate"}, 3), ({"rollingUpdate": {"maxUnavailable": 1}}, 3)],
)
def test_main_cluster_is_followed_during_an_outage_of_events_unless_that_stops_the_last_pod(
    world: Simulation, strategy: Manifest, expected_servers: int
) -> None:
    start_clusters(world, members=3)
    start_with_events(world, endpoints="Members")
    world.store.patch("Deployment", "red", {"spec": {"strategy": strategy}})
    world.faults.outage("e")
    world.run(5)
    world.user.edit(CLUSTER, "a", members=5)
    world.run(60, seconds=5)
    assert len(template_flag(world, "etcd-servers").split(",")) == expected_servers
    assert not world.is_ready(BINDING, "red")


def test_drift_is_corrected_during_an_outage_of_events(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world)
    flag = template_flag(world, "etcd-servers-overrides")
    world.faults.outage("e")
    world.run(5)
    replace_flag(world, None)
    world.run(20, seconds=10)
    assert template_flag(world, "etcd-servers-overrides") == flag
    assert not world.is_ready(BINDING, "red")


# --- One CA for both clusters


def test_cluster_with_another_ca_is_refused_and_delays_no_rotation(world: Simulation) -> None:
    start_clusters(world, "Managed")
    start_api_server(world)
    world.user.separate_events("red")
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("InvalidSpec", {"": "a"})
    assert "same provided CA or the same issuer" in message(world)
    world.user.annotate(CLUSTER, "e", ROTATE_CLIENT)
    world.settle()
    assert "clientCARotation" not in world.status(CLUSTER, "e")


def test_advice_for_different_cas_leads_to_a_bound_api_server(world: Simulation) -> None:
    start_clusters(world, "Managed")
    start_api_server(world)
    world.user.separate_events("red")
    for cluster in "ae":
        world.user.edit(CLUSTER, cluster, tls={"client": world.user.client_tls("a", "Provided")})
    world.settle()
    assert "Remove the override until the rotation has finished" in message(world)
    for enabled in (False, True):
        world.user.separate_events("red", enabled=enabled)
        world.settle()
    assert (reason(world), clusters_in_use(world)) == ("Bound", {"": "a", "/events": "e"})


@pytest.mark.parametrize("late", ["a", "e"])
@pytest.mark.parametrize("client_ca", ["Provided", "Issuer"])
def test_ca_rotation_waits_for_the_other_cluster(world: Simulation, client_ca: ClientCA, late: str) -> None:
    start_clusters(world, client_ca, members=3)
    start_with_events(world)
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
    start_with_events(world)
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
    start_api_server(world)
    world.user.separate_events("red")
    before = secret_data(world.store.get("Secret", "red-etcd-client") or {})["tls.crt"]
    world.run(7, seconds=10 * 86400)
    world.settle()
    assert "EtcdCluster e in namespace ns (spec.overrides)" in message(world)
    assert secret_data(world.store.get("Secret", "red-etcd-client") or {})["tls.crt"] != before


# --- Sharing a prefix


def bind_manually(world: Simulation, name: str, *, shares: bool, **fields: Any) -> None:
    reference = {"name": "a", "namespace": "ns"}
    spec = {"clusterRef": reference, "prefix": "/red", "target": {"manual": {}}, "allowSharedPrefix": shares, **fields}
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
    start_api_server(world, allowSharedPrefix=True)
    bind_manually(world, name, shares=True, prefix=prefix)
    world.user.bind_second_api_server("red", allowSharedPrefix=True)
    world.settle()
    assert [reason(world, binding) for binding in ("red", SECOND, name)] == ["Bound", "Manual", "PrefixConflict"]
    assert world.store.get("Secret", f"{name}-etcd-client") is None


def test_binding_that_withdraws_its_opt_in_is_not_ready(world: Simulation) -> None:
    start_cluster(world)
    start_api_server(world, allowSharedPrefix=True)
    world.user.bind_second_api_server("red", allowSharedPrefix=True)
    world.settle()
    world.user.edit(BINDING, "red", allowSharedPrefix=False)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "Manual")
    world.user.edit(BINDING, SECOND, allowSharedPrefix=False)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "PrefixConflict")
    world.user.delete(BINDING, SECOND)
    world.settle()
    assert reason(world) == "Bound"


def test_api_servers_on_one_prefix_store_events_in_one_cluster(world: Simulation) -> None:
    start_clusters(world)
    start_with_events(world, allowSharedPrefix=True)
    world.user.bind_second_api_server("red", allowSharedPrefix=True, overrides=[])
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("Bound", "PrefixConflict")
    world.user.separate_events(SECOND)
    world.settle()
    world.user.separate_events("red", enabled=False)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "Manual")
    world.user.separate_events(SECOND, enabled=False)
    world.settle()
    assert (reason(world), reason(world, SECOND), clusters_in_use(world)) == ("Bound", "Manual", {"": "a"})


def block_api_server_before_it_separates_events(world: Simulation) -> None:
    replace_flag(world, f"/secrets#{FOREIGN_ETCD}")
    world.user.separate_events("red")
    world.settle()


def test_binding_is_not_ready_while_another_on_its_prefix_stores_events_elsewhere(world: Simulation) -> None:
    start_clusters(world)
    start_api_server(world, allowSharedPrefix=True)
    world.user.bind_second_api_server("red", allowSharedPrefix=True)
    world.settle()
    block_api_server_before_it_separates_events(world)
    world.user.separate_events(SECOND)
    world.settle()
    assert (reason(world, SECOND), "overrides" in world.status(BINDING, SECOND)) == ("PrefixConflict", True)


def test_new_binding_does_not_join_a_prefix_ahead_of_a_change_of_overrides(world: Simulation) -> None:
    start_clusters(world)
    start_api_server(world, allowSharedPrefix=True)
    block_api_server_before_it_separates_events(world)
    bind_manually(world, SECOND, shares=True, overrides=overrides_for("a"))
    world.settle()
    assert (reason(world, SECOND), "arguments" in world.status(BINDING, SECOND)) == ("PrefixConflict", False)


def test_manual_bindings_on_one_prefix_change_their_common_record_together(world: Simulation) -> None:
    start_clusters(world)
    names = ("red-one", "red-two")
    for name in names:
        bind_manually(world, name, shares=True)
    world.settle()
    for enabled in (True, False):
        for name in names:
            world.user.separate_events(name, enabled=enabled)
            world.settle()
        for name in names:
            assert (reason(world, name), "overrides" in world.status(BINDING, name)) == ("Manual", enabled)
