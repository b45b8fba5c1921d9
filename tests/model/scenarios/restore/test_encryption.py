"""Restoring an encrypted backup while the operator crashes after every write."""

import json

import pytest

from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from model.scenarios.builders_restore import (
    assert_restore_result,
    cluster_with_backup,
    run_with_faults,
    spec,
    writes_in_backup,
)
from model.simulator.world import World
from support.encryption import KEY_FILE, identity_secret

LOCATION = {"store": {"s3": {"bucket": "b"}}, "name": "old"}


def cluster_with_encrypted_backup() -> World:
    world = cluster_with_backup()
    world.kubernetes.backups.by_name["old"].identity_secret = "right"
    return world


def decryption(secret: str | None) -> dict[str, object]:
    return {"decryption": {"identityRef": {"name": secret}}} if secret else {}


def request_restore(world: World, name: str, secret: str | None) -> None:
    request = json.dumps({"id": name, "location": LOCATION, **decryption(secret)})
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTORE_ANNOTATION: request}}})


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("secret", ["wrong", None])
def test_restore_stops_no_member_until_it_has_the_key(secret: str | None) -> None:
    world = cluster_with_encrypted_backup()
    processes, writes = dict(world.etcd.processes), set(world.acknowledged)
    request_restore(world, "one", secret)
    run_with_faults(world, "crash after", 1, rounds=10)
    assert_restore_result(world, "Failed", has=writes)
    assert world.restore["reason"] == "DecryptionKeyMissing"
    assert all(world.etcd.processes.get(name) is process for name, process in processes.items())

    request_restore(world, "two", "right")
    run_with_faults(world, "crash after", 1, rounds=25)
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world), lacks=writes - writes_in_backup(world))
    world.close()


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("source", [{"backupRef": {"name": "old"}}, LOCATION])
def test_bootstrap_continues_after_the_key_is_corrected(source: dict[str, object]) -> None:
    original = cluster_with_encrypted_backup()
    original.close()
    world = World()
    world.kubernetes.backups.by_name = original.kubernetes.backups.by_name
    world.set_backup_status("old", phase="Completed")
    for name in ("wrong", "right"):
        world.store.create(identity_secret(KEY_FILE, name=name))
    world.apply(spec(bootstrap={"from": source, **decryption("wrong")}))
    run_with_faults(world, "crash after", 1, rounds=15)
    assert (world.restore["phase"], world.restore["reason"]) == ("Failed", "DecryptionKeyMissing")
    assert not world.etcd.processes

    world.apply(spec(bootstrap={"from": source, **decryption("right")}))
    run_with_faults(world, "crash after", 1, rounds=25)
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))

    processes = dict(world.etcd.processes)
    world.apply(spec(bootstrap={"from": source}))
    world.settle()
    assert all(world.etcd.processes.get(name) is process for name, process in processes.items())
    world.close()
