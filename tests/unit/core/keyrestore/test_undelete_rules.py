"""Which objects an undelete selects, creates, skips or refuses, and in which order it writes them."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.keyrestore.changes import WritePlan
from etcd_operator.core.keyrestore.report import limit_refusal, parse_preview_log, preview_fields, preview_log
from etcd_operator.core.keyrestore.scope import find_scope
from etcd_operator.core.keyrestore.transactions import TransactionLimits, build_rounds, build_transactions
from etcd_operator.core.keyspace.layout import KeyLayout
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from support.keyspace import BACKUP, CRD, ENCRYPTED, WEB, Values, compare, pairs, stored, undelete

SHOP = Selection(objects=("namespace/shop",))
IN_SHOP = {path for path in BACKUP if "/shop/" in path} | {"namespaces/shop"}
DEPLOYMENT = {"deployments/shop/web", "replicasets/shop/web"}
TIME = "2026-01-01T00:00:10Z"


def named(*objects: str) -> Selection:
    return Selection(objects=objects, namespaces=("shop",))


def without(*paths: str) -> dict[str, bytes]:
    return {path: value for path, value in BACKUP.items() if path not in paths}


NO_SHOP = without(*IN_SHOP)
NEW_SHOP = NO_SHOP | {"namespaces/shop": stored("new"), "pods/shop/running": stored("running", owner="new")}


def created(changes: WritePlan) -> set[str]:
    return {change.key.decode().removeprefix("/registry/") for change in changes.writes}


def obstacle(changes: WritePlan, path: str) -> str:
    assert path not in created(changes)
    return changes.obstacles[f"/registry/{path}".encode()]


# --- The selection


@pytest.mark.parametrize("selection", [SHOP, Selection(namespaces=("shop",)), named("ns/shop")])
def test_namespace_returns_without_its_pods_and_events(selection: Selection) -> None:
    changes = undelete(selection, NO_SHOP, BACKUP | {"events/shop/a": stored("event")})
    assert (created(changes), changes.refusal) == (IN_SHOP - {"pods/shop/web"}, "")
    assert changes.writes[0].key == b"/registry/secrets/shop/token"


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        (Selection(namespaces=("shop",), resources=("secrets",)), {"secrets/shop/token"}),
        (Selection(objects=("ns/shop",), resources=("secret",)), {"secrets/shop/token"}),
        (Selection(resources=("secrets",)), {"secrets/shop/token", "secrets/shopping/token"}),
        (replace(named("cm/settings"), resources=("cm",)), {"configmaps/shop/settings"}),
        (named("cm/settings"), {"configmaps/shop/settings"}),
        (named("deployment.apps/web"), DEPLOYMENT),
        (named("crd/widgets.example.com"), {CRD, "example.com/widgets/shop/a"}),
        (Selection(objects=("crd/widgets.example.com",)), {path for path in BACKUP if "widgets" in path}),
    ],
)
def test_selections_narrow_each_other(selection: Selection, expected: set[str]) -> None:
    live = {path: value for path, value in BACKUP.items() if path.startswith("namespaces/") or "kube-system" in path}
    changes = undelete(selection, live)
    assert (created(changes), changes.refusal) == (expected, "")


@pytest.mark.parametrize(
    ("selection", "text"),
    [
        (Selection(namespaces=("shop", "sho")), "no keys for namespace/sho"),
        (Selection(namespaces=("shop", "sho"), resources=("secrets",)), "no keys for secrets in namespace sho"),
        (Selection(resources=("services.serving.example.com",)), "no keys for"),
        (Selection(namespaces=("shop",), resources=("crds",)), "no keys for"),
        (Selection(objects=("secret/token",)), "in namespace kube-system, shop, shopping"),
        (named("widget/a"), "Use one of widgets.example.com, widgets.example.org"),
    ],
)
def test_selection_that_is_unclear_or_matches_nothing_is_refused(selection: Selection, text: str) -> None:
    with pytest.raises(RefusedError, match=text):
        undelete(selection, {}, BACKUP | {"example.org/widgets/shop/a": stored("namesake")})


def test_built_in_type_takes_precedence() -> None:
    backup = BACKUP | {"serving.example.com/services/shop/web": stored("namesake")}
    assert created(undelete(named("service/web"), NEW_SHOP, backup)) == {"services/specs/shop/web"}


def test_shared_etcd_needs_the_prefix() -> None:
    keys = pairs({f"{tenant}/{path}": value for tenant in ("red", "blue") for path, value in BACKUP.items()})
    with pytest.raises(RefusedError, match="/registry/blue/, /registry/red/"):
        find_scope(keys, SHOP, KeyLayout(keys))
    scope = find_scope(keys, replace(SHOP, prefix="/registry/red"), KeyLayout(keys))
    assert set(scope.keys) == {f"/registry/red/{path}".encode() for path in IN_SHOP}


@pytest.mark.parametrize("selection", [SHOP, Selection(namespaces=("shop",)), named("crd/widgets.example.com")])
def test_container_that_was_never_deleted_only_lists_what_it_lacks(selection: Selection) -> None:
    refusal = undelete(selection, without("example.com/widgets/shop/a")).refusal
    assert "has not been deleted since the backup." in refusal
    assert "These objects are missing: widgets.example.com/a in namespace shop." in refusal


def test_owner_waits_until_its_deleted_pod_is_gone() -> None:
    live = without(*DEPLOYMENT) | {"pods/shop/web": stored("pod", owner="set", deletionTimestamp=TIME)}
    changes = undelete(named("deployment/web"), live)
    assert "pod/web in namespace shop is still being deleted" in obstacle(changes, "replicasets/shop/web")


def test_namespace_that_was_created_again_counts_as_deleted() -> None:
    changes = undelete(SHOP, NEW_SHOP)
    assert (created(changes), changes.refusal) == (IN_SHOP - {"pods/shop/web", "namespaces/shop"}, "")


def test_only_the_moment_before_a_deletion_rules_out_deliberate_ones() -> None:
    def warns(selection: Selection, live: Values, *, is_exact: bool) -> bool:
        return "on purpose" in " ".join(undelete(selection, live, is_exact=is_exact).warnings)

    assert warns(SHOP, NO_SHOP, is_exact=False)
    assert not warns(SHOP, NO_SHOP, is_exact=True)
    assert not warns(named("cm/settings"), NEW_SHOP, is_exact=False)
    assert warns(SHOP, NEW_SHOP, is_exact=True)


@pytest.mark.parametrize(
    ("live", "backup", "text"),
    [
        ({"namespaces/shop": stored("shop", deletionTimestamp=TIME)}, {}, "shop is still being deleted"),
        ({}, {"namespaces/shop": stored("shop", deletionTimestamp=TIME)}, f"from before {TIME}"),
        ({"namespaces/kube-system": stored("other")}, {}, "another Kubernetes cluster"),
    ],
)
def test_unsuitable_cluster_or_backup_is_refused(live: Values, backup: Values, text: str) -> None:
    with pytest.raises(RefusedError, match=text):
        undelete(SHOP, {**NO_SHOP, **live}, {**BACKUP, **backup})


# --- Single objects

WIDGET, SERVICE, JOB = "example.com/widgets/shop/a", "services/specs/shop/web", "jobs/shop/x"
LABELED = stored("bare", labels={"app": "web"})


@pytest.mark.parametrize(
    ("path", "value", "live", "text"),
    [
        (WIDGET, None, {CRD: None}, "does not exist. Name it too"),
        (WIDGET, None, {CRD: stored("crd", status={"storedVersions": ["v2"]})}, "no longer has v1"),
        (WIDGET, ENCRYPTED, {CRD: stored("crd", status={"storedVersions": ["v2"]})}, "no longer has v1"),
        (WIDGET, None, {CRD: stored("new", spec={"scope": "Cluster"})}, "its CRD has changed"),
        (WIDGET, None, {CRD: ENCRYPTED}, "its CRD has changed"),
        (WIDGET, None, {CRD: stored("crd", status={"storedVersions": ["v1"]}, deletionTimestamp=TIME)}, "still being"),
        (WIDGET, stored("a", deletionTimestamp=TIME, deletionGracePeriodSeconds=5), {}, "since 2026-01-01T00:00:05Z"),
        (SERVICE, None, {"services/specs/b/new": stored("new", spec={"clusterIP": "10.0.0.5"})}, "address 10.0.0.5"),
        ("secrets/shop/token", b"k8s:enc:aescbc:v1:retired:\xff", {}, "key aescbc:v1:retired"),
        ("secrets/shop/token", stored("plain"), {}, "stored without encryption"),
        ("secrets/shop/token", None, {"secrets/shopping/token": None, "secrets/kube-system/token": None}, "key"),
        ("roles/shop/x", stored("x", version="rbac.authorization.k8s.io/v1beta1"), {}, "stored as v1beta1"),
        ("deployments/shop/web", None, {"deployments/shop/web": stored("new")}, "another UID"),
        ("replicasets/shop/web", None, {"deployments/shop/web": stored("new")}, "its owner is not restored"),
        ("deployments/shop/web", None, {"replicasets/shop/new": LABELED}, "take over replicaset.apps/new"),
        ("replicasets/shop/web", None, {"pods/shop/new": LABELED}, "take over pod/new"),
        ("pods/shop/x", LABELED, {"replicasets/shop/new": stored("new", "other", WEB)}, "would adopt it"),
        ("pods/shop/web", None, {}, "controllers recreate"),
        ("pods/shop/web", ENCRYPTED, {"pods/b/x": ENCRYPTED}, "controllers recreate"),
        ("endpointslices/shop/x", stored("x", owner="service"), {}, "controllers recreate"),
        ("services/endpoints/shop/web", stored("x"), {}, "controllers recreate"),
        ("leases/shop/x", stored("x"), {}, "out of date"),
        ("minions/x", stored("x"), {}, "Restart its kubelet"),
        ("volumeattachments/x", stored("x"), {}, "another node"),
    ],
)
def test_harmful_object_is_left_out_even_if_named(path: str, value: bytes | None, live: Any, text: str) -> None:
    backup = BACKUP | {path: value or BACKUP[path]}
    resource = compare(SHOP, {}, backup).resource_of(f"/registry/{path}".encode())
    selection = named("namespace/shop", f"{resource}/{path.rpartition('/')[2]}")
    changes = undelete(selection, {key: item for key, item in (NEW_SHOP | live).items() if item}, backup)
    assert text in obstacle(changes, path)
    assert "configmaps/shop/settings" in created(changes)


def test_plain_object_needs_proof_if_even_namespaces_are_encrypted() -> None:
    changes = undelete(named("cm/settings"), NEW_SHOP | {"namespaces/kube-system": ENCRYPTED})
    assert "without encryption" in obstacle(changes, "configmaps/shop/settings")


@pytest.mark.parametrize(
    ("path", "value", "text"),
    [
        (JOB, stored("x"), "would run again"),
        ("pods/shop/x", stored("x"), "would run again"),
        ("cronjobs/shop/x", stored("x"), "repeat a run"),
        ("horizontalpodautoscalers/shop/x", stored("x"), "scale a running workload down"),
        ("networkpolicies/shop/x", stored("x"), "cut off"),
        ("novelties/shop/x", stored("x"), "does not know"),
        ("persistentvolumeclaims/shop/x", ENCRYPTED, "cannot be checked"),
        ("configmaps/shop/x", stored("x", owner="crd"), "its owner exists"),
        ("configmaps/shop/x", stored("x", owner="hidden"), "its owner is unknown"),
    ],
)
def test_object_with_an_unknown_effect_returns_only_if_named(path: str, value: bytes, text: str) -> None:
    backup, live = BACKUP | {path: value}, NEW_SHOP | {path.replace("/shop/", "/b/"): value}
    resource = path.partition("/")[0]
    for selection in (SHOP, Selection(resources=(resource,))):
        assert text in obstacle(undelete(selection, live, backup), path)
    assert path in created(undelete(Selection(objects=("namespace/shop", f"{resource}/x")), live, backup))


@pytest.mark.parametrize(
    ("objects", "live", "is_exact"),
    [
        ({JOB: stored("x", status={"conditions": [{"type": "Failed", "status": "True"}]})}, NEW_SHOP, False),
        ({"cronjobs/shop/x": stored("x", spec={"suspend": True})}, NEW_SHOP, False),
        ({"cronjobs/shop/x": stored("x"), "networkpolicies/shop/x": stored("y")}, NO_SHOP, True),
        ({"networkpolicies/shop/x": stored("x")}, NO_SHOP | {"namespaces/shop": stored("new")}, False),
        ({"services/specs/shop/x": stored("x"), "services/endpoints/shop/x": stored("y")}, NO_SHOP, False),
    ],
)
def test_object_that_is_known_to_be_harmless_returns(objects: Values, live: Values, is_exact: bool) -> None:
    assert objects.keys() <= created(undelete(SHOP, live, {**BACKUP, **objects}, is_exact=is_exact))


@pytest.mark.parametrize("is_exact", [True, False])
def test_workload_takes_its_orphans_back_only_with_its_last_spec(is_exact: bool) -> None:
    live = without(*DEPLOYMENT) | {"replicasets/shop/web": stored("set", labels={"app": "web"})}
    assert bool(created(undelete(named("deploy/web"), live, is_exact=is_exact))) == is_exact


def test_dependent_of_a_living_owner_was_not_taken_along() -> None:
    backup = BACKUP | {"configmaps/shop/x": stored("x", ownerReferences=[{"uid": "deployment"}, {"uid": "a"}])}
    assert created(undelete(named("deploy/web"), without(*DEPLOYMENT), backup)) == DEPLOYMENT


@pytest.mark.parametrize(
    ("spec", "is_restored"),
    [({"clusterIP": "None"}, True), ({"clusterIPs": ["fd00::5"]}, False), ({"ports": [{"nodePort": 30000}]}, False)],
)
def test_service_does_not_take_a_second_address_or_a_node_port(spec: dict[str, Any], is_restored: bool) -> None:
    service = stored("service", spec=spec)
    changes = undelete(SHOP, {"services/specs/other/web": service}, BACKUP | {SERVICE: service})
    assert (SERVICE in created(changes)) == is_restored


@pytest.mark.parametrize("is_new", [True, False])
def test_ingress_does_not_take_the_host_of_its_successor(is_new: bool) -> None:
    old, other = ({f"ingress/{name}/x": stored(name, spec={"rules": [{"host": "a"}]})} for name in ("shop", "b"))
    changes = undelete(SHOP, NO_SHOP | other, BACKUP | old | ({} if is_new else other))
    assert ("ingress/shop/x" in created(changes)) != is_new


def test_crd_returns_only_if_its_conversion_webhook_exists() -> None:
    conversion = {"webhookClientConfig": {"service": {"namespace": "shop", "name": "web"}}}
    backup, selection = BACKUP | {CRD: stored("crd", spec={"conversion": conversion})}, named("crd/widgets.example.com")
    assert created(undelete(selection, without(CRD, WIDGET), backup)) == {CRD, WIDGET}
    assert created(undelete(selection, without(CRD, WIDGET, SERVICE), backup)) == set()


def test_preview_warns_of_workloads_without_their_network_policy() -> None:
    assert "NetworkPolicy" in undelete(SHOP, NEW_SHOP, BACKUP | {"networkpolicies/shop/x": stored("x")}).warnings[0]


def test_preview_of_a_named_object_has_no_warning() -> None:
    assert not undelete(named("cm/settings"), without("configmaps/shop/settings")).warnings


# --- Volumes

CLAIM, VOLUME, OTHER = "persistentvolumeclaims/shop/data", "persistentvolumes/disk", "persistentvolumes/other"


def volume(uid: str = "volume", policy: str = "Retain", claim: str = "claim", **source: Any) -> bytes:
    reference = {"namespace": "shop", "name": "data", "uid": claim} if claim else None
    source = source or {"csi": {"volumeHandle": "vol-1"}}
    return stored(uid, spec={"persistentVolumeReclaimPolicy": policy, "claimRef": reference, **source})


def local(uid: str, host: str, path: str = "/mnt/a") -> bytes:
    expression = {"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}}
    return volume(uid, local={"path": path}, nodeAffinity=affinity)


BOUND = {CLAIM: stored("claim", spec={"volumeName": "disk"}), VOLUME: volume()}
ERASED = {VOLUME: volume(policy="Delete")}
BOTH = named("pvc/data", "pv/disk")


@pytest.mark.parametrize(
    ("selection", "backup", "live", "expected"),
    [
        (SHOP, {}, {VOLUME: volume()}, {CLAIM}),
        (SHOP, {}, {VOLUME: volume(claim="")}, {CLAIM}),
        (SHOP, {}, {VOLUME: volume(claim="new")}, set()),
        (SHOP, {}, {VOLUME: volume("new", claim="")}, set()),
        (SHOP, {}, {VOLUME: volume(), OTHER: volume("new")}, set()),
        (SHOP, {OTHER: volume("nfs", claim="")}, {VOLUME: volume(), OTHER: volume("nfs", claim="")}, {CLAIM}),
        (SHOP, {}, {}, {CLAIM, VOLUME}),
        (SHOP, ERASED, {}, set()),
        (SHOP, ERASED, ERASED, set()),
        (BOTH, ERASED, {}, {CLAIM, VOLUME}),
        (BOTH, ERASED, {OTHER: volume("new")}, set()),
        (BOTH, {}, {OTHER: volume("new", awsElasticBlockStore={"volumeID": "aws://zone/vol-1"})}, set()),
        (BOTH, {}, {OTHER: volume("new", csi={"volumeHandle": "vol-2"})}, {CLAIM, VOLUME}),
        (BOTH, {VOLUME: local("volume", "a")}, {OTHER: local("new", "a", "/mnt/a/")}, set()),
        (BOTH, {VOLUME: local("volume", "a")}, {OTHER: local("new", "b")}, {CLAIM, VOLUME}),
        (BOTH, {VOLUME: ENCRYPTED}, {OTHER: ENCRYPTED}, set()),
        (BOTH, ERASED, {CLAIM: stored("new")}, set()),
        (BOTH, {**ERASED, CLAIM: stored("claim", "hidden", {"volumeName": "disk"})}, {}, set()),
        (named("pv/disk"), ERASED, {}, set()),
        (named("pv/disk"), ERASED, {CLAIM: BOUND[CLAIM]}, {VOLUME}),
        (Selection(resources=("pv",)), {}, {}, set()),
    ],
)
def test_claim_and_volume_return_only_as_the_pair_that_has_the_disk(
    selection: Selection, backup: Values, live: Values, expected: set[str]
) -> None:
    changes = undelete(selection, {**NEW_SHOP, **live}, {**BACKUP, **BOUND, **backup})
    assert created(changes) & BOUND.keys() == expected


@pytest.mark.parametrize(("live", "returns"), [(ERASED, False), ({VOLUME: volume()}, True), ({}, True)])
def test_stateful_set_waits_for_a_claim_whose_disk_still_exists(live: Values, returns: bool) -> None:
    backup = BACKUP | ERASED | {f"{CLAIM}-db-0": BOUND[CLAIM], "statefulsets/shop/db": stored("db")}
    assert ("statefulsets/shop/db" in created(undelete(SHOP, {**NO_SHOP, **live}, backup))) == returns


@pytest.mark.parametrize(
    ("selection", "live", "is_warned"),
    [(SHOP, {}, True), (BOTH, {}, True), (SHOP, {VOLUME: volume()}, False), (named("cm/settings"), {}, False)],
)
def test_preview_warns_of_lost_files_only_if_a_selected_volume_was_deleted(
    selection: Selection, live: Values, is_warned: bool
) -> None:
    changes = undelete(selection, {**NEW_SHOP, **live}, BACKUP | BOUND | ERASED)
    assert ("files on a deleted PersistentVolume" in " ".join(changes.warnings)) == is_warned


def test_advice_to_wait_for_a_deletion_saves_the_disks_first() -> None:
    backup, advice = BACKUP | BOUND | ERASED, "reclaim policy of persistentvolume/disk to Retain"
    live = backup | {CLAIM: stored("claim", spec={"volumeName": "disk"}, deletionTimestamp=TIME)}
    assert advice in undelete(named("pvc/data"), live, backup).obstacles[f"/registry/{CLAIM}".encode()]
    assert "Retain" not in str(undelete(named("pvc/data"), live | {VOLUME: volume()}, backup).obstacles)
    with pytest.raises(RefusedError, match=advice):
        undelete(SHOP, live | {"namespaces/shop": stored("shop", deletionTimestamp=TIME)}, backup)


def test_namespace_that_has_returned_before_gets_only_the_selected_credentials() -> None:
    live = NO_SHOP | {"namespaces/shop": stored("shop", labels={"a": "b"})}
    assert set(created(undelete(SHOP, NEW_SHOP))) - set(created(undelete(SHOP, live))) == {"secrets/shop/token"}
    assert "secrets/shop/token" in created(undelete(Selection(namespaces=("shop",), resources=("secrets",)), live))


# --- The writes and the report


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("jobs/shop/charge", "job.batch/charge in namespace shop"),
        ("namespaces/shop", "namespace/shop"),
        ("ingress/shop/web", "ingress.networking.k8s.io/web in namespace shop"),
        ("networkpolicies/shop/web", "networkpolicy.networking.k8s.io/web in namespace shop"),
        ("services/endpoints/shop/web", "endpoints/web in namespace shop"),
        (CRD, "customresourcedefinition.apiextensions.k8s.io/widgets.example.com"),
        (WIDGET, "widget.example.com/a in namespace shop"),
        ("example.org/gadgets/a", "gadgets.example.org/a"),
    ],
)
def test_object_is_named_as_kubectl_does_and_can_be_selected_by_that_name(path: str, expected: str) -> None:
    backup = BACKUP | {path: stored("x"), CRD: stored("crd", spec={"names": {"kind": "Widget"}})}
    key = f"/registry/{path}".encode()
    assert compare(SHOP, {}, backup).describe(key) == expected
    assert key in compare(named(expected.split(maxsplit=1)[0]), {}, backup).selected


def test_skipped_objects_name_their_common_namespace_once() -> None:
    backup = BACKUP | {"pods/shop/web-2": stored("pod-2", owner="set")}
    conflicts = preview_fields(compare(SHOP, NO_SHOP, backup), undelete(SHOP, NO_SHOP, backup))["conflicts"]
    assert conflicts == ["Skipped pod/web, pod/web-2 in namespace shop: controllers recreate such objects as needed."]


def test_third_generation_and_volumes_have_later_rounds() -> None:
    backup = BACKUP | BOUND | {"deployments/shop/web": stored("deployment", owner="a")}
    _, *later = build_rounds(undelete(SHOP, NO_SHOP, backup).writes, compare(SHOP, {}).resource_of)
    assert later == [{b"/registry/replicasets/shop/web"}, {b"/registry/persistentvolumes/disk"}]


def test_claim_precedes_the_stateful_set_that_owns_it() -> None:
    claim = stored("claim", owner="db", spec={"volumeName": "disk"})
    backup = BACKUP | BOUND | {CLAIM: claim, "statefulsets/shop/db": stored("db", owner="a")}
    writes, resource_of = undelete(SHOP, NO_SHOP | {VOLUME: volume()}, backup).writes, compare(SHOP, {}).resource_of
    assert len(build_rounds(writes, resource_of)) == 1
    ordered = [
        resource_of(item.key)
        for group in build_transactions(writes, resource_of, TransactionLimits())
        for item in group
    ]
    assert ordered.index("persistentvolumeclaims") < ordered.index("statefulsets")
    assert [resource_of(change.key) for change in writes if change.drops_owners] == ["persistentvolumeclaims"]


def test_claim_that_was_created_again_names_the_volume_with_the_data() -> None:
    changes = undelete(SHOP, NO_SHOP | {VOLUME: volume(), CLAIM: stored("other")}, BACKUP | BOUND)
    assert "persistentvolume/disk" in changes.obstacles[f"/registry/{CLAIM}".encode()]


def transactions(max_operations: int) -> list[list[str]]:
    resource_of, limits = compare(SHOP, {}).resource_of, TransactionLimits(max_operations=max_operations)
    headless = {SERVICE: stored("service", spec={"clusterIP": "None"})}
    writes = undelete(SHOP, NO_SHOP | {VOLUME: volume()}, without(WIDGET) | BOUND | headless).writes
    return [[resource_of(change.key) for change in group] for group in build_transactions(writes, resource_of, limits)]


def test_owner_shares_a_transaction_with_its_dependents_and_precedes_encrypted_objects() -> None:
    first, second = (
        ["namespaces", "persistentvolumeclaims", "configmaps", "services"],
        ["deployments", "replicasets", "secrets"],
    )
    assert transactions(6) == [first, second]
    assert transactions(2) == [[resource] for resource in first + second]


def test_service_leaves_room_for_its_ip_address_and_three_bitmaps() -> None:
    writes = undelete(named("service/web"), without(SERVICE)).writes
    assert [TransactionLimits(max_operations=limit).allow(writes) for limit in (5, 6)] == [False, True]
    assert not TransactionLimits(max_request_bytes=128 * 1024).allow(writes)


def test_oversized_key_is_refused_before_anything_is_written() -> None:
    *writes, last = undelete(SHOP, NO_SHOP).writes
    with pytest.raises(RefusedError, match="max-request-bytes"):
        build_transactions(
            [*writes, replace(last, size_bytes=2**21)], compare(SHOP, {}).resource_of, TransactionLimits()
        )


def test_large_preview_fits_into_the_status_and_is_complete_in_the_log() -> None:
    backup = BACKUP | {f"example.com/kinds{number}/shop/x": stored(f"k{number}") for number in range(300)}
    backup |= {f"novelties{number}/shop/x": stored(f"n{number}") for number in range(300)}
    backup |= {"networkpolicies/shop/x": stored("x"), CLAIM: BOUND[CLAIM]}
    comparison, changes = compare(SHOP, NEW_SHOP, backup), undelete(SHOP, NEW_SHOP, backup)
    assert len(changes.warnings) == 4
    preview = {"id": "0" * 12, "revision": 10**14, **preview_fields(comparison, changes)}
    assert len(Succeeded({"preview": preview, "refusal": limit_refusal("ä" * 900)}).to_json().encode()) < 4096
    objects, conflicts = parse_preview_log("\n".join(preview_log(comparison, changes)))
    assert (len(objects), len(conflicts)) == (len(changes.writes), 304)
