"""After a point-in-time recovery, each tenant has its own keys again, and no others."""

import pytest

from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.etcd.auth import OWNER_ROLE_PREFIX
from etcd_operator.core.kube.timestamps import timestamp
from model.scenarios.product.builders import BINDING, CLUSTER, start_api_server
from model.scenarios.product.continuous_backup import FROM_STORE, LATEST, keys, record, restore
from model.simulator.product.simulation import Simulation

PREFIX = "/shared"


def start_recording(world: Simulation, *, has_access_control: bool = True) -> None:
    world.user.create_cluster("a", "Managed", accessControl={"enabled": has_access_control})
    world.settle()
    world.user.fill("a", 500)  # A cluster with few revisions would soon get an extra base.
    record(world)


def recover(world: Simulation, target: dict[str, str] = LATEST) -> None:
    world.run(10)
    assert len(world.bucket.backups) == 1
    assert restore(world, target) == "Completed", world.describe()


def owners(world: Simulation, cluster: str = "a") -> list[str]:
    return [owner["namespace"] for owner in world.status(CLUSTER, cluster).get("keyPrefixes", ())]


def tenants_with_access(world: Simulation) -> list[str]:
    leader = world.leader("a")
    assert leader is not None
    assert leader.data.applied.auth_enabled
    identities = map(BindingIdentity.of, world.store.all(BINDING))
    return [item.namespace for item in identities if leader.data.applied.users.allows(item.user, f"{PREFIX}/a")]


def bind_rival(world: Simulation) -> None:
    world.user.bind("blue", "a", prefix=PREFIX, target={"manual": {}})
    world.settle()


def hand_over_to_blue(world: Simulation) -> None:
    world.user.edit(CLUSTER, "a", bindingNamespaces=["blue"])
    world.settle()
    world.user.add_role("a", f"{OWNER_ROLE_PREFIX}blue:{PREFIX}/")
    world.run_until(lambda: tenants_with_access(world) == ["blue"])
    world.settle()


@pytest.mark.parametrize("situation", ["usual", "recorder was down", "access control was enabled later"])
def test_tenant_that_bound_after_the_base_keeps_its_prefix(world: Simulation, situation: str) -> None:
    start_recording(world, has_access_control=situation != "access control was enabled later")
    world.recorders.hang = situation == "recorder was down"
    world.user.edit(CLUSTER, "a", accessControl={"enabled": True})
    world.settle()
    start_api_server(world, "red", prefix=PREFIX)
    bind_rival(world)
    world.recorders.hang = False
    written = keys(world)
    recover(world)
    assert any(key.startswith(PREFIX) for key in written)
    assert keys(world) >= written
    assert (owners(world), tenants_with_access(world)) == (["red"], ["red"])
    assert world.is_ready(BINDING, "red")


def test_tenant_that_used_its_prefix_without_access_control_stays_its_owner(world: Simulation) -> None:
    start_recording(world, has_access_control=False)
    start_api_server(world, "red", prefix=PREFIX)
    world.user.delete(BINDING, "red")
    recover(world)
    assert owners(world) == ["red"]


def test_tenant_gets_its_prefix_again_after_a_return_to_the_time_before_it_bound(world: Simulation) -> None:
    start_recording(world)
    world.user.fill("a", 1)
    world.run(3)
    before = timestamp(world.now)
    world.run(3)
    start_api_server(world, "red", prefix=PREFIX)
    bind_rival(world)
    recover(world, {"time": before})
    assert (owners(world), tenants_with_access(world)) == (["red"], ["red"])


@pytest.mark.parametrize("is_undone", [False, True])
def test_handover_after_the_base_is_recovered_with_its_point(world: Simulation, is_undone: bool) -> None:
    start_recording(world)
    world.user.bind("red", "a", prefix=PREFIX, target={"manual": {}})
    bind_rival(world)
    world.user.fill("a", 1)
    world.run(3)
    before = timestamp(world.now)
    world.run(3)
    hand_over_to_blue(world)
    recover(world, {"time": before} if is_undone else LATEST)
    assert (owners(world), tenants_with_access(world)) == ((["red"], []) if is_undone else (["blue"], ["blue"]))


def test_new_cluster_in_another_namespace_has_the_owners(world: Simulation) -> None:
    start_recording(world)
    start_api_server(world, "red", prefix=PREFIX)
    world.run(10)
    assert len(world.bucket.backups) == 1
    world.user.create_cluster("b", "Managed", accessControl={"enabled": True}, bootstrap={"from": FROM_STORE})
    world.settle()
    assert owners(world, "b") == ["red"], world.describe()
