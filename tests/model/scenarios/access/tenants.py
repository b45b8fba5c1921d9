"""Builders and assertions for scenarios with several etcd users."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.core.etcd.auth import Access, Action, AuthChange, Permission
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.kube.names import SERVING_LABEL, Manifest
from model.scenarios.builders import condition
from model.scenarios.builders_access import client, controlled
from model.simulator.applied import Applied
from model.simulator.etcd import Process
from model.simulator.etcd_client import ModelClient
from model.simulator.users import log_entry
from model.simulator.world import World

WEB, BATCH = client("web"), client("batch")
TENANTS = ["red", "blue"]


def apply(world: World, *clients: Manifest, **fields: Any) -> None:
    world.apply(controlled(*clients, **fields))
    world.settle()


def applied(world: World) -> Applied:
    (leader,) = world.etcd.leaders.values()
    return leader.data.applied


def allows(world: World, user: str, key: str, *, write: bool = False) -> bool:
    return not applied(world).auth_enabled or applied(world).users.allows(user, key, write=write)


def status(world: World) -> Manifest:
    assert world.cluster is not None
    return dict(world.cluster["status"].get("accessControl") or {})


def states(world: World) -> dict[str, str]:
    return {user.get("binding", user["name"]): user["state"] for user in status(world).get("users", ())}


def processes(world: World) -> set[Process]:
    return set(world.etcd.processes.values())


def by_hand(world: World, *changes: AuthChange) -> None:
    for change in changes:
        commit(world, log_entry(change))


def add_foreign_user(world: World, name: str) -> None:
    by_hand(
        world,
        AuthChange(Action.ADD_ROLE, role=name),
        AuthChange(Action.GRANT_PERMISSION, role=name, permission=Permission.for_prefix("/own/", Access.READ)),
        AuthChange(Action.ADD_USER, name),
        AuthChange(Action.GRANT_ROLE, name, name),
    )


def crash_after_each_write(world: World, check: Callable[[], None] = lambda: None) -> None:
    idle = 0
    for _ in range(400):
        idle = 0 if world.reconcile({1: "crash after"}) else idle + 1
        check()
        world.tick()
        check()
        if idle == 4 and condition(world, "Ready")["status"] == "True":
            return
        idle %= 4
    raise AssertionError(condition(world, "Ready"))


def assert_closed_unless(world: World, is_correct: Callable[[Applied], bool]) -> None:
    """Assert that neither a Service nor the NetworkPolicy lets clients reach a member with the wrong users."""
    for name, process in world.etcd.processes.items():
        pod, policy = world.store.get("Pod", name), world.store.get("NetworkPolicy", "a-members")
        if pod is not None and not is_correct(process.data.applied):
            assert pod["metadata"]["labels"][SERVING_LABEL] == "false"
            assert policy is None or all(rule.get("from") for rule in policy["spec"]["ingress"])


def commit(world: World, entry: str) -> None:
    (leader,) = world.etcd.leaders.values()
    assert world.etcd.append(leader, entry)


def fail(monkeypatch: pytest.MonkeyPatch, method: str, error: EtcdError) -> None:
    async def raise_error(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(ModelClient, method, raise_error)
