"""Which keys a key restore selects, creates, skips or refuses, and in which order it writes them."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.keyspace.changes import (
    Changes,
    Comparison,
    KeyFacts,
    check_no_other_writer,
    check_one_tenant,
    plan_missing,
    plan_replace,
)
from etcd_operator.core.keyspace.selection import RefusedError, Selection, select_keys
from etcd_operator.core.keyspace.transactions import TransactionLimits, build_transactions

CRD = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
SHOP = Selection(namespaces=("shop",))


def stored(uid: str, owner: str = "", address: str = "", **metadata: Any) -> bytes:
    owners = [{"uid": owner}] if owner else []
    return json.dumps(
        {"metadata": {"uid": uid, "ownerReferences": owners, **metadata}, "spec": {"clusterIP": address}}
    ).encode()


SYSTEM = {"namespaces/kube-system": stored("system")}
BACKUP = {
    **SYSTEM,
    "namespaces/shop": stored("shop"),
    "namespaces/shopping": stored("shopping"),
    "pods/shopping/shop": stored("other"),
    "pods/shop/web": stored("pod", owner="set"),
    "replicasets/shop/web": stored("set", owner="deployment"),
    "deployments/shop/web": stored("deployment"),
    "secrets/shop/token": b"k8s:enc:aescbc:v1:key:\xff",
    "services/specs/shop/web": stored("service", address="10.0.0.5"),
    CRD: stored("crd"),
    "example.com/widgets/shop/a": stored("a"),
    "example.com/widgets/shopping/b": stored("b"),
}


def pairs(values: Mapping[str, bytes]) -> dict[bytes, KeyValue]:
    items = ((f"/registry/{path}".encode(), value) for path, value in values.items())
    return {
        key: KeyValue(key=key, value=value, lease=0, create_revision=1, mod_revision=1, version=1)
        for key, value in items
    }


def compare(selection: Selection, live: Mapping[str, bytes], backup: Mapping[str, bytes] = BACKUP) -> Comparison:
    source = pairs(backup)
    layout = selection.layout_of(source)
    return Comparison(
        layout=layout,
        backup=source,
        selected={key: KeyFacts.of(source[key], layout) for key in select_keys(source, selection, layout)},
        live={key: KeyFacts.of(pair, layout) for key, pair in pairs({**SYSTEM, **live}).items()},
        preview_revision=1,
    )


def created(changes: Changes) -> set[str]:
    return {change.key.decode().removeprefix("/registry/") for change in changes.writes}


def test_namespace_and_resource_select_their_union() -> None:
    live = {"namespaces/shopping": BACKUP["namespaces/shopping"]}
    changes = plan_missing(compare(Selection(namespaces=("shop",), resources=("widgets.example.com",)), live))
    assert created(changes) == BACKUP.keys() - {*SYSTEM, *live, "pods/shopping/shop"}


@pytest.mark.parametrize(
    "selection",
    [
        Selection(namespaces=("shop", "sho")),
        Selection(resources=("widgets",)),
        Selection(resources=("services.serving.example.com",)),
        Selection(prefix="/registry/pods/sho"),
    ],
)
def test_part_of_a_selection_that_matches_nothing_is_refused(selection: Selection) -> None:
    with pytest.raises(RefusedError, match="has no keys for"):
        compare(selection, {})


def test_shared_etcd_needs_the_prefix() -> None:
    keys = [b"/red/namespaces/kube-system", b"/blue/namespaces/kube-system", b"/red/pods/shop/a", b"/blue/pods/shop/a"]
    with pytest.raises(RefusedError, match="/blue/, /red/"):
        select_keys(keys, SHOP, SHOP.layout_of(keys))
    red = Selection(prefix="/red", namespaces=("shop",))
    assert select_keys(keys, red, red.layout_of(keys)) == [b"/red/pods/shop/a"]


@pytest.mark.parametrize(
    ("live", "skipped", "text"),
    [
        ({}, "example.com/widgets/shop/a", "widgets.example.com does not exist"),
        ({"services/specs/web/new": stored("new", address="10.0.0.5")}, "services/specs/shop/web", "address 10.0.0.5"),
        ({"deployments/shop/web": stored("new")}, "deployments/shop/web", "another UID"),
    ],
)
def test_conflicting_object_is_skipped(live: dict[str, bytes], skipped: str, text: str) -> None:
    changes = plan_missing(compare(SHOP, live))
    assert skipped not in created(changes)
    assert text in " ".join(changes.conflicts)


@pytest.mark.parametrize(
    ("live", "text"),
    [
        ({"namespaces/shop": stored("shop", deletionTimestamp="2026-01-01T00:00:00Z")}, "shop is still being deleted"),
        ({CRD: stored("crd", deletionTimestamp="2026-01-01T00:00:00Z")}, "example.com is still being deleted"),
        ({"namespaces/kube-system": stored("other")}, "another Kubernetes cluster"),
    ],
)
def test_unsuitable_cluster_is_refused(live: dict[str, bytes], text: str) -> None:
    with pytest.raises(RefusedError, match=text):
        plan_missing(compare(SHOP, live))


def test_backup_from_during_the_deletion_names_its_start() -> None:
    backup = BACKUP | {
        "namespaces/shop": stored("shop", deletionTimestamp="2026-01-01T00:00:10Z"),
        "pods/shop/web": stored("pod", deletionTimestamp="2026-01-01T00:00:35Z", deletionGracePeriodSeconds=30),
    }
    with pytest.raises(RefusedError, match="pods shop/web at 2026-01-01T00:00:05Z"):
        plan_missing(compare(SHOP, {}, backup))


def test_replace_counts_each_key_once_and_names_the_leased_keys_that_remain() -> None:
    selection = Selection(prefix="/registry/locks")
    comparison = compare(selection, {"locks/old": b"permanent", "locks/new": b"held"}, {"locks/old": b"held"})
    old, new = b"/registry/locks/old", b"/registry/locks/new"
    comparison = replace(
        comparison,
        selected={old: replace(comparison.selected[old], has_lease=True)},
        live={**comparison.live, new: replace(comparison.live[new], has_lease=True)},
    )
    changes = plan_replace(comparison, selection)
    assert ([(change.key, change.action) for change in changes.writes], changes.skipped) == ([(old, "delete")], [])
    assert changes.conflicts == ["These keys remain until their lease expires: /registry/locks/new."]


def transactions(max_operations: int) -> list[list[str]]:
    comparison = compare(SHOP, {})
    limits = TransactionLimits(max_operations=max_operations)
    result = build_transactions(plan_missing(comparison).writes, comparison.resource_of, limits)
    return [[comparison.resource_of(change.key) for change in transaction] for transaction in result]


def test_owner_shares_a_transaction_with_its_dependents() -> None:
    assert transactions(5) == [["namespaces", "services"], ["deployments", "replicasets", "pods", "secrets"]]


def test_owners_precede_dependents_and_encrypted_objects_that_do_not_fit() -> None:
    assert transactions(3) == [["namespaces", "services"], ["deployments", "replicasets"], ["pods", "secrets"]]


TENANT = Selection(prefix="/registry")
POD = b"/registry/pods/shop/web"


def with_live(key: bytes, **changes: Any) -> Comparison:
    """Compare the backup with an etcd that equals it, except for one key."""
    comparison = compare(TENANT, BACKUP)
    return replace(comparison, live={**comparison.live, key: replace(comparison.live[POD], **changes)})


def test_missing_key_that_had_a_lease_is_not_made_permanent() -> None:
    comparison = compare(SHOP, {})
    selected = {**comparison.selected, POD: replace(comparison.selected[POD], has_lease=True)}
    assert "pods/shop/web" in created(plan_missing(comparison))
    assert "pods/shop/web" not in created(plan_missing(replace(comparison, selected=selected)))


def test_service_whose_address_cannot_be_checked_is_reported() -> None:
    assert not plan_missing(compare(SHOP, {CRD: BACKUP[CRD]})).conflicts
    backup = BACKUP | {"services/specs/shop/web": BACKUP["secrets/shop/token"]}
    (conflict,) = plan_missing(compare(SHOP, {CRD: BACKUP[CRD]}, backup)).conflicts
    assert "is encrypted" in conflict


@pytest.mark.parametrize(
    ("spec", "is_restored"),
    [({"clusterIP": "None"}, True), ({"clusterIPs": ["fd00::5"]}, False), ({"ports": [{"nodePort": 30000}]}, False)],
)
def test_service_does_not_take_a_second_address_or_a_node_port(spec: dict[str, Any], is_restored: bool) -> None:
    service = json.dumps({"metadata": {"uid": "service"}, "spec": spec}).encode()
    comparison = compare(SHOP, {"services/specs/other/web": service}, BACKUP | {"services/specs/shop/web": service})
    assert ("services/specs/shop/web" in created(plan_missing(comparison))) == is_restored


@pytest.mark.parametrize(
    ("key", "changes", "actions"),
    [
        (POD, {}, []),
        (POD, {"digest": b"other"}, ["overwrite"]),
        (POD, {"has_lease": True}, ["overwrite"]),
        (b"/registry/new", {}, ["delete"]),
        (b"/registry-2/new", {}, []),
    ],
)
def test_replace_changes_only_keys_of_the_tenant_that_differ(
    key: bytes, changes: dict[str, Any], actions: list[str]
) -> None:
    assert [change.action for change in plan_replace(with_live(key, **changes), TENANT).writes] == actions


@pytest.mark.parametrize(
    ("key", "changes"), [(POD, {"digest": b"other"}), (POD, {"has_lease": True}), (b"/registry/new", {})]
)
def test_replace_is_refused_while_a_client_writes(key: bytes, changes: dict[str, Any]) -> None:
    check_no_other_writer(with_live(key, **changes), TENANT)
    check_no_other_writer(with_live(POD, mod_revision=2), TENANT)  # An earlier attempt restored this key.
    check_no_other_writer(with_live(b"/registry-2/new", mod_revision=2), TENANT)
    with pytest.raises(RefusedError, match="A client has written"):
        check_no_other_writer(with_live(key, mod_revision=2, **changes), TENANT)


@pytest.mark.parametrize(
    ("prefix", "comparison", "known"),
    [
        ("/registry/pods", replace(compare(TENANT, {}), live={}), []),
        ("/registry", compare(TENANT, {}), [b"/registry/inner/"]),
        ("/tenants", with_live(b"/tenants/new/namespaces/kube-system"), []),
        ("/", replace(compare(TENANT, {}, {"key": b""}), live={}), []),
    ],
)
def test_replace_is_refused_for_more_or_less_than_one_tenant(
    prefix: str, comparison: Comparison, known: list[bytes]
) -> None:
    check_one_tenant(comparison, TENANT, [b"/registry-2/"])
    with pytest.raises(RefusedError, match="is not the prefix of one"):
        check_one_tenant(comparison, Selection(prefix=prefix), known)


def test_oversized_key_is_refused_before_anything_is_written() -> None:
    comparison, limits = compare(SHOP, {}), TransactionLimits()
    *writes, last = plan_missing(comparison).writes
    assert build_transactions([*writes, last], comparison.resource_of, limits)
    with pytest.raises(RefusedError, match="max-request-bytes"):
        build_transactions(
            [*writes, replace(last, size_bytes=limits.max_request_bytes)], comparison.resource_of, limits
        )


def test_namespace_is_written_before_its_objects() -> None:
    comparison = compare(SHOP, {}, BACKUP | {"configmaps/shop/settings": stored("settings")})
    (transaction,) = build_transactions(plan_missing(comparison).writes, comparison.resource_of, TransactionLimits())
    assert transaction[0].key == b"/registry/namespaces/shop"


def test_object_named_like_the_system_namespace_is_not_another_tenant() -> None:
    assert compare(SHOP, {}, BACKUP | {"configmaps/namespaces/kube-system": stored("fake")}).layout.prefixes == {
        b"/registry/"
    }


def test_replace_warns_about_a_namespace_that_would_be_deleted_again() -> None:
    assert not plan_replace(compare(TENANT, {}), TENANT).conflicts
    backup = BACKUP | {"namespaces/shop": stored("shop", deletionTimestamp="2026-01-01T00:00:00Z")}
    (conflict,) = plan_replace(compare(TENANT, {}, backup), TENANT).conflicts
    assert "already being deleted" in conflict
