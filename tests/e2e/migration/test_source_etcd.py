"""Migrates an etcd that was installed like a Helm chart, with the commands of docs/content/how-to/migrate.md.

The steps share one source and one target, because a retry after a cancellation is part of what they test.
"""

import base64
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devtools.migration.driver import Migration, open_migration
from e2e.framework import chart_etcd
from e2e.framework.applications import cluster_network_prefix
from e2e.framework.chart_etcd import Application, Etcdctl
from e2e.framework.cluster import Etcd, fresh_namespace, is_true
from e2e.framework.operator_crashes import crash_operator_in_each_phase
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

ROOT_PASSWORD, APP_PASSWORD = "root-password", "app-password"
#: The time to live of the application's lock. It is shorter than the cutover.
LOCK_SECONDS = 20
#: etcd's error for a write behind the fence.
FENCED = "corrupt cluster"


@pytest.fixture
def migration(etcd: Etcd, local: LocalCluster) -> Iterator[Migration]:
    with open_migration(etcd.cluster, local, namespace=etcd.namespace, name="move", target=etcd.name) as opened:
        yield opened


def fill(source: Etcdctl) -> None:
    """Write keys with a history and a lease, add users, and enable authentication."""
    source.run("put", "config/changed", "first")
    source.run("put", "config/changed", "second")
    source.run("put", "config/deleted", "x")
    source.run("del", "config/deleted")
    source.run("put", "config/leased", "x", f"--lease={source.grant_lease(3600)}")
    source.run("role", "add", "app")
    source.run("role", "grant-permission", "app", "--prefix", "readwrite", "app/")
    for user, password in (("root", ROOT_PASSWORD), ("app", APP_PASSWORD)):
        source.run("user", "add", f"{user}:{password}")
    source.run("user", "grant-role", "app", "app")
    source.run("auth", "enable")  # etcdctl creates and grants the root role.


def contents(etcdctl: Etcdctl) -> dict[str, Any]:
    """Return everything that a migration must preserve. Each key has its value, revisions, version and lease."""
    keys = etcdctl.json("get", "", "--prefix")
    leases = etcdctl.run("lease", "list").splitlines()[1:]
    return {
        "revision": keys["header"]["revision"],
        "keys": keys.get("kvs", []),
        "leases": {lease: etcdctl.json("lease", "timetolive", lease)["granted-ttl"] for lease in leases},
        "users": {user: etcdctl.run("user", "get", user) for user in etcdctl.run("user", "list").split()},
        "roles": {role: etcdctl.run("role", "get", role) for role in etcdctl.run("role", "list").split()},
        "authentication": etcdctl.json("auth", "status").get("enabled", False),
    }


def check_preflight_changes_nothing(migration: Migration, source: Etcdctl) -> None:
    before = contents(source)
    service = f"http://{chart_etcd.NAME}.{migration.namespace}.svc.cluster.local:2379"
    status = migration.start("--endpoints", service, "--user", "root", stdin=f"{ROOT_PASSWORD}\n")
    assert status["phase"] == "ReadyForCutover"
    facts = status["source"]
    assert (facts["keys"], facts["leases"], facts["authenticationEnabled"]) == (2, 1, True)
    assert facts["revision"] == before["revision"]
    assert status["estimatedDowntime"] in migration.run("status")
    assert contents(source) == before
    assert source.run("alarm", "list") == ""


def check_cancel_loses_nothing(migration: Migration, etcd: Etcd, application: Application, folder: Path) -> None:
    with migration.cutover(exit_code=1):
        status = migration.wait_phase("Restoring")
        assert FENCED in application.etcdctl.try_run("put", "app/fenced", "x").stderr
        assert status["liftFenceCommand"]
        migration.run("cancel")
    assert migration.status()["attempt"]["liftedAt"]
    application.wait_for_write()
    assert not application.find_lost(application.etcdctl)

    etcd.wait(lambda observed: is_true(observed, "Ready"), what="the target is ready again", timeout=120)
    target = chart_etcd.client_of(etcd, folder)
    assert target.run("get", "", "--prefix", "--keys-only") == ""
    assert target.run("alarm", "list") == ""


def test_canceled_migration_is_retried_and_survives_operator_crashes(
    migration: Migration, etcd: Etcd, local: LocalCluster, tmp_path: Path
) -> None:
    etcd.apply(members=1)
    anonymous = chart_etcd.deploy(etcd.cluster, etcd.namespace)
    fill(anonymous)
    source, app = anonymous.as_user("root", ROOT_PASSWORD), anonymous.as_user("app", APP_PASSWORD)
    etcd.wait(lambda observed: is_true(observed, "Ready"), what="the target is ready", timeout=120)

    check_preflight_changes_nothing(migration, source)

    application = Application(etcdctl=app, prefix="app/writes/", lease=app.grant_lease(LOCK_SECONDS))
    app.run("put", "app/lock", "held", f"--lease={application.lease}")
    with application.running():
        check_cancel_loses_nothing(migration, etcd, application, tmp_path)
        with migration.cutover():
            crashed_in = crash_operator_in_each_phase(migration, local)
        # The later phases can be too short to hit. The simulator crashes the operator after each of their writes.
        assert {"Preparing", "Copying", "Restoring"} <= set(crashed_in)

        # The application has not moved yet. Its renewals on the source must keep the lock on the target.
        time.sleep(LOCK_SECONDS + 5)
        target = chart_etcd.client_of(etcd, tmp_path)
        copied = contents(target)
        assert copied == contents(source)
        assert len(copied["leases"]) == 2
    assert not application.find_lost(target)
    assert migration.status()["verification"]["revision"] == copied["revision"]

    moved_app = target.as_user("app", APP_PASSWORD)
    moved_app.run("put", "app/moved", "x")
    assert "permission denied" in moved_app.try_run("get", "config/changed").stderr
    assert "corrupt" not in str(etcd.event_reasons()).lower()

    migration.delete()
    assert FENCED in app.try_run("put", "app/fenced", "x").stderr
    assert not application.find_lost(source)
    assert moved_app.run("get", "app/moved", "--print-value-only") == "x"


def test_password_clients_change_only_their_address(
    migration: Migration, etcd: Etcd, local: LocalCluster, tmp_path: Path
) -> None:
    login = {"enabled": True, "transport": "PlainText", "from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}
    added = {"name": "added", "password": {}, "permissions": [{"prefix": "config/", "access": "Read"}]}
    etcd.apply(members=1, proxy={}, accessControl={"enabled": True, "passwordLogin": login}, clients=[added])
    source = chart_etcd.deploy(etcd.cluster, etcd.namespace)
    fill(source)
    keys = source.as_user("root", ROOT_PASSWORD).json("get", "", "--prefix")["kvs"]
    etcd.wait_reconciled()
    service = f"http://{chart_etcd.NAME}.{etcd.namespace}.svc.cluster.local:2379"
    migration.start("--endpoints", service, "--user", "root", stdin=f"{ROOT_PASSWORD}\n")
    with migration.cutover():
        pass

    etcd.wait_status(lambda status: "passwordLogin" in status["endpoints"])
    url = etcd.status()["endpoints"]["passwordLogin"]
    target = Etcdctl((f"--endpoints={url}", "--dial-timeout=20s"), tuple(cluster_network_prefix(local, tmp_path)))
    assert target.as_user("root", ROOT_PASSWORD).json("get", "", "--prefix")["kvs"] == keys
    target.as_user("app", APP_PASSWORD).run("put", "app/moved", "x")
    target.as_user("added", etcd.secret("client-added")["password"].decode()).run("get", "config/changed")
    assert "user name is empty" in target.try_run("get", "app/moved").stderr


def test_way_to_lift_the_fence_outlives_the_namespace(etcd: Etcd, local: LocalCluster) -> None:
    """The operator may not connect to a source without TLS, so the deletion finishes and the record remains."""
    cluster = etcd.cluster
    anonymous = chart_etcd.deploy(cluster, etcd.namespace)
    fill(anonymous)
    source = anonymous.as_user("root", ROOT_PASSWORD)
    service = f"http://{chart_etcd.NAME}.{etcd.namespace}.svc.cluster.local:2379"
    with fresh_namespace(cluster) as namespace:
        Etcd(cluster=cluster, namespace=namespace, name="a").create(members=1)
        with open_migration(cluster, local, namespace=namespace, name="doomed", target="a") as migration:
            migration.start("--endpoints", service, "--user", "root", stdin=f"{ROOT_PASSWORD}\n")
            patch = ("--type=merge", "-p", json.dumps({"spec": {"confirm": migration.status()["cutoverID"]}}))
            cluster.kubectl("patch", "etcdmigration", "doomed", "-n", namespace, *patch)
            migration.wait_phase("Restoring")
            cluster.kubectl("delete", "namespace", namespace, timeout=400)

    (record,) = cluster.list("secrets", labels="externaletcd.io/migration=doomed")
    cluster.delete("secrets", record["metadata"]["namespace"], record["metadata"]["name"])
    data = {key: base64.b64decode(value).decode() for key, value in record["data"].items()}
    assert data["command"].endswith("alarm disarm")
    assert FENCED in source.try_run("put", "app/fenced", "x").stderr
    anonymous.as_user(data["username"], data["password"]).run("alarm", "disarm")
    source.run("put", "app/lifted", "x")
