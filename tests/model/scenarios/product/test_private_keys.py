"""A schedule reports a private key that cannot decrypt its backups, long before a restore needs it."""

import json
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.core.kube.views import KubeObject
from model.scenarios.builders_schedule import CLUSTER, FROM_SCHEDULE, SCHEDULE, message, run_schedule, start
from model.simulator.operator import StoreKube
from model.simulator.product.simulation import Simulation
from support.encryption import IDENTITY, KEY_FILE, OTHER_IDENTITY, OTHER_RECIPIENT, RECIPIENT, identity_secret

BOOTSTRAP = {"from": FROM_SCHEDULE, "decryption": {"identityRef": {"name": "age-keys"}}}


def store_keys(world: Simulation, content: str) -> None:
    world.store.apply(identity_secret(content))


def is_reported(world: Simulation) -> bool:
    world.run(8, seconds=10)
    degraded = KubeObject(world.store.get(*SCHEDULE) or {}).condition("Degraded")
    assert degraded.reason in ("IdentityInvalid", "AsExpected"), world.describe()
    assert (world.phase(*SCHEDULE) == "Degraded") == (degraded.status == "True")
    return degraded.status == "True"


def test_key_of_another_pair_is_reported_and_stops_no_backup(world: Simulation) -> None:
    start(world, encrypted=True)
    store_keys(world, OTHER_IDENTITY)
    world.user.edit(*CLUSTER, bootstrap=BOOTSTRAP)
    assert is_reported(world)
    assert RECIPIENT in message(world)
    assert OTHER_IDENTITY not in json.dumps([world.store.get(*SCHEDULE), world.store.all("Event")])

    last = world.status(*SCHEDULE)["lastBackup"]["name"]
    run_schedule(world)
    assert world.status(*SCHEDULE)["lastBackup"]["name"] != last
    assert (is_reported(world), world.is_ready(*SCHEDULE)) == (True, True)

    store_keys(world, KEY_FILE)
    assert not is_reported(world)
    world.store.delete("Secret", "age-keys")
    run_schedule(world)
    assert is_reported(world)


def test_rotation_needs_the_old_key_until_the_next_backup(world: Simulation) -> None:
    start(world, encrypted=True)
    store_keys(world, OTHER_IDENTITY)
    world.user.edit(*CLUSTER, bootstrap=BOOTSTRAP)
    world.user.edit(*SCHEDULE, encryption={"recipients": [OTHER_RECIPIENT]})
    assert is_reported(world)
    assert world.status(*SCHEDULE)["lastBackup"]["name"] in message(world)
    run_schedule(world)
    assert not is_reported(world)


@pytest.mark.slow
def test_rebuild_from_another_schedule_of_the_same_store_needs_the_key(world: Simulation) -> None:
    start(world, encrypted=True)
    other = {**world.user.specs[SCHEDULE], "suspend": True}
    world.user.create("EtcdBackupSchedule", "a-other", other)
    world.user.edit(*CLUSTER, bootstrap={"from": {"scheduleRef": {"name": "a-other"}}})
    assert is_reported(world)


def test_unreadable_secret_stops_no_backup(world: Simulation, monkeypatch: pytest.MonkeyPatch) -> None:
    start(world, encrypted=True)
    store_keys(world, IDENTITY)
    world.user.edit(*CLUSTER, bootstrap=BOOTSTRAP)
    assert not is_reported(world)
    get, failures = StoreKube.get, []

    async def fail_for_keys(kube: StoreKube, resource: Resource, namespace: str, name: str, **options: Any) -> Any:
        if name == "age-keys":
            failures.append(name)
            raise Unavailable(status=500, reason="InternalError", message="the KMS plugin is down")
        return await get(kube, resource, namespace, name, **options)

    monkeypatch.setattr(StoreKube, "get", fail_for_keys)
    last = world.status(*SCHEDULE)["lastBackup"]["name"]
    run_schedule(world)
    assert failures
    assert world.status(*SCHEDULE)["lastBackup"]["name"] != last
    assert not is_reported(world)
