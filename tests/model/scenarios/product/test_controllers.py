"""The controllers of a bound control plane restart before they can see data that went back in time."""

import re
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.kube.names import CLUSTER_LABEL, CONTROLLERS_STOPPED, Manifest
from etcd_operator.core.kube.views import KubeObject
from model.simulator.product.controller_manager import LABELS, SELECTOR
from model.simulator.product.simulation import Simulation
from support.leases import stored_lease
from support.manifests import is_terminating

FROM_BACKUP = {"backupRef": {"name": "a-old"}}
RESTORE, KEY_RESTORE, BINDING = ("EtcdRestore", "a-back"), ("EtcdKeyRestore", "a-keys"), ("ApiServerBinding", "red")
ADVICE = "Stop kube-controller-manager"
Finish = Callable[[Simulation], None]


def start(
    world: Simulation, selector: Manifest | None = SELECTOR, *, back_up_after: Callable[[], None] = lambda: None
) -> None:
    """Bind the tenant red, and take a backup."""
    world.user.create_cluster("a", members=1)
    world.user.sync_api_server("red")
    world.user.bind("red", "a", controllerSelector=selector)
    world.settle()
    put(world, "/red/namespaces/kube-system", "/red/namespaces/default", "/red/configmaps/default/settings")
    back_up_after()
    back_up(world)


def elect(world: Simulation, seconds: int, tenant: str = "red") -> None:
    """Run a tenant's controller manager with a Lease of this duration."""
    key = f"/{tenant}/leases/kube-system/kube-controller-manager"
    world.controller_managers[tenant].lease_seconds = seconds
    world.etcd.values[key.encode()] = stored_lease(world.now, seconds)
    put(world, f"/{tenant}/namespaces/kube-system", key)


def start_elected(world: Simulation, seconds: int, selector: Manifest | None = None) -> None:
    start(world, selector, back_up_after=lambda: elect(world, seconds))


def start_unelected(world: Simulation) -> None:
    start(world, None, back_up_after=lambda: put(world, "/red/serviceaccounts/kube-system/default"))


def put(world: Simulation, *keys: str) -> None:
    leader = world.leader("a")
    assert leader is not None
    assert all(world.etcd.put(leader, key) for key in keys)


def back_up(world: Simulation) -> None:
    world.user.back_up("a-old")
    world.settle()


def controller_pods(world: Simulation, tenant: str = "red") -> set[str]:
    return {pod["metadata"]["name"] for pod in world.controller_managers[tenant].pods()}


def stale_controllers(world: Simulation, tenant: str = "red") -> list[str]:
    return [pod for pod, cluster_ids in world.controller_managers[tenant].seen.items() if len(cluster_ids) > 1]


def warnings(world: Simulation) -> list[str]:
    return [event for event in world.operator.events if event.startswith("Warning") and "controller" in event]


def finish(world: Simulation) -> None:
    """Run in steps of a second while the operator replaces data, so that no outage is longer than it has to be."""
    world.run(10)
    for _ in range(400):
        if not world.status("EtcdCluster", "a").get("internal", {}).get("controlPlanes"):
            break
        world.step(1)
    world.settle()


def restore(world: Simulation, finish: Finish = finish) -> None:
    world.user.restore("a-back", FROM_BACKUP)
    finish(world)
    assert world.phase(*RESTORE) == "Completed"


def roll_back(world: Simulation) -> None:
    restore(world)
    rollback = world.user.roll_back("a-back")
    finish(world)
    assert world.phase("EtcdRestore", rollback) == "Completed"


def recover(world: Simulation, finish: Finish = finish, **options: bool) -> None:
    world.user.edit("EtcdCluster", "a", members=3, recovery=options)
    world.settle()
    world.faults.wipe("a-1")
    world.faults.wipe("a-2")
    world.run_until(lambda: world.phase("EtcdCluster", "a") == "QuorumLost")
    world.user.recover("a", "a-0", accept_data_loss=True)
    finish(world)
    assert world.status("EtcdCluster", "a")["recovery"]["phase"] == "Completed"


def rebuild(world: Simulation, finish: Finish = finish) -> None:
    """Delete the binding, the cluster and its volumes, and apply both again. The control plane keeps running."""
    world.user.delete(*BINDING)
    world.user.delete("EtcdCluster", "a")
    world.settle()
    world.user.delete_data("a")
    world.ledger.give_up(frozenset(world.ledger.of_tenant["red"]))
    world.run(5)
    world.user.rebuild("a", FROM_BACKUP)
    world.user.apply_again(*BINDING)
    finish(world)
    assert world.status("EtcdCluster", "a")["restore"]["phase"] == "Completed"


def request_undelete(world: Simulation) -> None:
    leader = world.leader("a")
    assert leader is not None
    world.etcd.append(leader, "delete /red/configmaps/default/settings")
    keys = {"objects": ["configmap/settings"], "namespaces": ["default"]}
    world.user.restore("a-keys", FROM_BACKUP, "EtcdKeyRestore", keys=keys)
    world.run_until(lambda: world.phase(*KEY_RESTORE) == "AwaitingConfirmation")


def request_tenant_restore(world: Simulation) -> None:
    world.user.scale_api_server("red", 0)
    world.settle()
    world.user.restore_keys("a-keys", FROM_BACKUP, "/red", mode="Replace")
    world.run_until(lambda: world.phase(*KEY_RESTORE) == "AwaitingConfirmation")


def confirm(world: Simulation, old_pods: Callable[[], set[str]] = set) -> None:
    """Finish the key restore, and check that none of the old pods exists when a key is written."""
    check_promises = world.key_restores.on_write

    def check(*arguments: Any) -> None:
        assert not old_pods()
        check_promises(*arguments)

    world.key_restores.on_write = check
    world.user.confirm_key_restore("a-keys")
    world.settle()
    assert world.phase(*KEY_RESTORE) == "Completed", world.describe()


@pytest.mark.parametrize("operation", [restore, roll_back, recover, rebuild])
def test_no_old_controller_sees_the_new_data(world: Simulation, operation: Callable[[Simulation], None]) -> None:
    start(world)
    before = controller_pods(world)
    operation(world)
    assert not stale_controllers(world)
    assert before.isdisjoint(controller_pods(world))
    assert not warnings(world)
    assert world.is_ready(*BINDING)


@pytest.mark.parametrize("operation", [restore, roll_back, recover, rebuild])
@pytest.mark.parametrize(("seconds", "has_binding"), [(15, True), (40, False)])
def test_lease_restarts_controllers_without_a_selector(
    world: Simulation, operation: Callable[[Simulation], None], seconds: int, has_binding: bool
) -> None:
    start_elected(world, seconds)
    if not has_binding:
        world.user.delete(*BINDING)
        if operation is not rebuild:
            del world.user.specs[BINDING]
        world.settle()
    before = controller_pods(world)
    operation(world)
    assert not stale_controllers(world)
    assert controller_pods(world) == before
    assert not warnings(world)


def outage_seconds(world: Simulation, operation: Callable[[Simulation], None]) -> float:
    times = []
    world.observers.append(lambda: None if world.leader("a") else times.append(world.now))
    operation(world)
    return (times[-1] - times[0]).total_seconds()


def test_longest_current_lease_of_all_tenants_counts(world: Simulation) -> None:
    """The backup has neither the second tenant nor its duration."""
    start_elected(world, 15)
    world.user.sync_api_server("blue")
    world.user.bind("blue", "a")
    world.settle()
    elect(world, 40, "blue")
    assert 40 <= outage_seconds(world, restore) < 60
    assert not stale_controllers(world, "blue")


def test_selector_keeps_the_outage_short(world: Simulation) -> None:
    start_elected(world, 137, SELECTOR)
    assert outage_seconds(world, restore) < 15
    assert not stale_controllers(world)


@pytest.mark.parametrize("fault", ["node down", "wrong pods"])
def test_lease_restarts_what_the_selector_does_not(world: Simulation, fault: str) -> None:
    start_elected(world, 40, SELECTOR if fault == "node down" else {"matchLabels": {"app": "red"}})
    world.controller_managers["red"].is_node_down = fault == "node down"
    restore(world)
    assert not stale_controllers(world)
    assert not warnings(world)


@pytest.mark.parametrize("first_write", [0, 1, 2])
def test_lease_is_outlasted_despite_operator_crashes(world: Simulation, first_write: int) -> None:
    start_elected(world, 40)
    run, writes = world.operator.run, [first_write]

    def crash_regularly(*_: object, **options: Any) -> list[str]:
        sent = run({3 - writes[0] % 3: "crash after"}, **options)
        writes[0] += len(sent)
        return sent

    world.user.restore("a-back", FROM_BACKUP)
    world.operator.run = crash_regularly  # type: ignore[method-assign]
    world.run_until(lambda: world.phase(*RESTORE) == "Starting")
    finish(world)
    assert world.phase(*RESTORE) == "Completed"
    assert not stale_controllers(world)


@pytest.mark.parametrize("operation", [restore, recover, partial(recover, allowRevisionDecrease=True), rebuild])
def test_controllers_without_a_lease_need_a_confirmation(
    world: Simulation, operation: Callable[[Simulation, Finish], None]
) -> None:
    start_unelected(world)

    def confirm_when_asked(world: Simulation) -> None:
        cluster_ids = list(world.controller_managers["red"].seen.values())[-1].copy()
        world.store.patch("EtcdCluster", "a", {"metadata": {"annotations": {CONTROLLERS_STOPPED: "an-earlier-id"}}})
        world.run(40)
        assert list(world.controller_managers["red"].seen.values())[-1] == cluster_ids
        status = world.status(*RESTORE) if operation is restore else world.status("EtcdCluster", "a")
        assert KubeObject({"status": status}).condition("Degraded").status == "True"
        request = re.search(rf"{ADVICE}.* {CONTROLLERS_STOPPED}=([-\w]+)", status["message"])
        assert request, status["message"]
        world.store.patch("EtcdCluster", "a", {"metadata": {"annotations": {CONTROLLERS_STOPPED: request[1]}}})
        world.run(60)

    operation(world, confirm_when_asked)


def test_recovery_without_a_revision_bump_restarts_the_controllers(world: Simulation) -> None:
    start(world)
    before = controller_pods(world)
    recover(world, allowRevisionDecrease=True)
    assert before.isdisjoint(controller_pods(world))


@pytest.mark.parametrize("first_write", [0, 1, 2])
@pytest.mark.parametrize("kind", ["EtcdRestore", "EtcdKeyRestore"])
def test_restart_survives_operator_crashes(world: Simulation, first_write: int, kind: str) -> None:
    """The operator crashes after every third write. It stays down for longer than it would wait for a pod."""
    start(world)
    before, run, writes = controller_pods(world), world.operator.run, [first_write]

    def crash_regularly(*_: object, **options: Any) -> list[str]:
        kube = world.operator.kube
        sent = run({3 - writes[0] % 3: "crash after"}, **options)
        writes[0] += len(sent)
        if world.operator.kube is not kube and "delete Pod" in sent:
            world.is_operator_down = True
        return sent

    if kind == "EtcdRestore":
        world.user.restore("a-back", FROM_BACKUP)
    else:
        request_undelete(world)
        world.key_restores.on_write = lambda *_: pytest.fail("too early") if before & controller_pods(world) else None
        world.user.confirm_key_restore("a-keys")
    world.operator.run = crash_regularly  # type: ignore[method-assign]
    for _ in range(200):
        world.step(40 if world.is_operator_down else 1)
        world.is_operator_down = False
    assert world.phase(*(RESTORE if kind == "EtcdRestore" else KEY_RESTORE)) == "Completed"
    assert not stale_controllers(world)
    assert before.isdisjoint(controller_pods(world))


@pytest.mark.parametrize("request_restore", [request_undelete, request_tenant_restore])
def test_key_restore_restarts_only_its_tenant(world: Simulation, request_restore: Callable[[Simulation], None]) -> None:
    start(world)
    world.user.sync_api_server("blue")
    world.user.bind("blue", "a", controllerSelector=SELECTOR)
    world.settle()
    red, blue = controller_pods(world), controller_pods(world, "blue")
    request_restore(world)
    assert controller_pods(world) == red
    confirm(world, lambda: red & controller_pods(world))
    assert controller_pods(world, "blue") == blue
    assert not warnings(world)
    assert "garbage" not in str(world.status(*KEY_RESTORE))


def test_undelete_keeps_a_selected_api_server_available(world: Simulation) -> None:
    start(world, {"matchLabels": {"app": "red"}})
    api_server = world.api_servers["red"]
    before, outages = set(api_server.instances), []

    def note_outage() -> None:
        if not any(instance.etcd for instance in api_server.instances.values()):
            outages.append(world.now)

    world.observers.append(note_outage)
    request_undelete(world)
    confirm(world, lambda: before & set(api_server.instances))
    assert not outages
    assert not warnings(world)


def test_undelete_asks_instead_of_stopping_the_only_api_server(world: Simulation) -> None:
    start(world, {"matchLabels": {"app": "red"}})
    world.store.patch("Deployment", "red", {"spec": {"strategy": {"type": "Recreate"}}})
    before = set(world.api_servers["red"].instances)
    request_undelete(world)
    assert ADVICE in world.status(*KEY_RESTORE)["warning"]
    world.user.confirm_key_restore("a-keys")
    world.run(40)
    status = world.status(*KEY_RESTORE)
    assert status["phase"] == "AwaitingConfirmation"
    assert KubeObject({"status": status}).condition("Degraded").status == "True"
    request = re.search(rf"{ADVICE}.* {CONTROLLERS_STOPPED}=(\w+)", status["message"])
    assert request, status["message"]
    world.store.patch(*KEY_RESTORE, {"metadata": {"annotations": {CONTROLLERS_STOPPED: request[1]}}})
    confirm(world)
    assert set(world.api_servers["red"].instances) == before


def test_canceled_restore_restarts_nothing(world: Simulation) -> None:
    start(world)
    before = controller_pods(world)
    world.user.restore("a-back", FROM_BACKUP)
    world.run_until(lambda: world.phase(*RESTORE) == "Staging")
    world.user.delete(*RESTORE)
    world.settle()
    assert controller_pods(world) == before


def test_restore_of_the_events_cluster_restarts_nothing(world: Simulation) -> None:
    start(world)
    world.user.create_neighbor("a")
    world.user.separate_events("red")
    world.settle()
    before = controller_pods(world)
    world.user.back_up("e-old")
    world.user.restore("e-back", {"backupRef": {"name": "e-old"}})
    world.settle()
    assert world.phase("EtcdRestore", "e-back") == "Completed"
    assert controller_pods(world) == before
    assert not warnings(world)


@pytest.mark.parametrize("obstacle", ["node", "policy"])
def test_pod_that_does_not_stop_only_causes_a_warning(world: Simulation, obstacle: str) -> None:
    start(world)
    (pod,) = controller_pods(world)
    world.controller_managers["red"].is_node_down = True

    def deny(manifest: Manifest) -> None:
        if manifest["metadata"]["name"] == pod:
            raise Forbidden(status=403, reason="Forbidden", message="denied by a policy")

    if obstacle == "policy":
        world.store.on_delete = deny
    restore(world)
    assert f"red/{pod} has not stopped" in world.status(*RESTORE)["message"]
    assert any(pod in warning and "ControllersNotRestarted" in warning for warning in warnings(world))


@pytest.mark.parametrize("operation", [restore, recover, rebuild, request_undelete, request_tenant_restore])
@pytest.mark.parametrize("has_binding", [True, False])
def test_advice_if_the_operator_cannot_restart(
    world: Simulation, operation: Callable[[Simulation], None], has_binding: bool
) -> None:
    start(world, selector=None)
    if not has_binding:
        world.user.delete(*BINDING)
        del world.user.specs[BINDING]
        world.settle()
    operation(world)
    (warning,) = warnings(world)
    assert ADVICE in warning
    assert ("ApiServerBinding red/red" if has_binding else "the prefix /red") in warning
    if operation is restore:
        assert ADVICE in world.status(*RESTORE)["message"]
        assert "AsExpected" not in str(world.status(*RESTORE))


@pytest.mark.parametrize("operation", [restore, recover])
def test_no_advice_for_an_application(world: Simulation, operation: Callable[[Simulation], None]) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 5)
    back_up(world)
    operation(world)
    assert not warnings(world)


def test_selector_that_matches_nothing_is_reported(world: Simulation) -> None:
    start(world, {"matchLabels": {"component": "typo"}})
    assert KubeObject(world.store.get(*BINDING) or {}).condition("Degraded").reason == "ControllersNotFound"
    assert world.is_ready(*BINDING)
    assert len(warnings(world)) == 1
    restore(world)
    assert ADVICE in world.status(*RESTORE)["message"]
    world.user.edit(*BINDING, controllerSelector=SELECTOR)
    world.settle()
    assert KubeObject(world.store.get(*BINDING) or {}).condition("Degraded").status == "False"
    assert set(world.status(*BINDING)["controllerPods"]) == controller_pods(world)


def test_selector_reaches_no_other_namespace_and_no_etcd_pod(world: Simulation) -> None:
    start(world)
    world.user.sync_api_server("blue")
    world.run(2)
    (model,) = world.controller_managers["red"].pods()
    labels = {**LABELS, CLUSTER_LABEL: "other", "simulator/run-by": "nothing"}
    member = world.store.create({**model, "metadata": {**model["metadata"], "name": "other-0", "labels": labels}})
    blue = controller_pods(world, "blue")
    restore(world)
    assert controller_pods(world, "blue") == blue
    assert not is_terminating(member)
