"""Tests each guard that separates tenants and clients on its own."""

from dataclasses import replace
from typing import Any

from etcd_operator.api.cluster.access import PrefixOwner
from etcd_operator.controllers.cluster.operations.access.client_secrets import sync_client_secrets, sync_secret_copies
from etcd_operator.controllers.cluster.operations.access.control import (
    close_client_ports,
    sync_access_control,
    sync_binding_secrets,
    wait_for_access_control,
)
from etcd_operator.controllers.cluster.operations.access.proxy import remove_proxy, sync_proxy
from etcd_operator.controllers.cluster.operations.common.steps import ChangeAuth, Delete, IssueLeaf
from etcd_operator.controllers.cluster.resources.records import AccessRecord, Rendering
from etcd_operator.controllers.cluster.resources.secrets import secret
from etcd_operator.controllers.cluster.state.access_control import (
    MAX_BINDING_USERS,
    pending_owner_changes,
    requested_users,
)
from etcd_operator.controllers.cluster.state.clients import obsolete_copies
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import ObservedBinding
from etcd_operator.controllers.cluster.state.prefix_owners import MAX_PREFIX_OWNERS
from etcd_operator.controllers.cluster.state.restarts import members_to_restart
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.apiserver.prefixes import owner_role
from etcd_operator.core.etcd.auth import (
    OWNER_ROLE_PREFIX,
    Access,
    Action,
    AuthChange,
    AuthStatus,
    AuthStore,
    Permission,
    role_of,
)
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import ca_bundle_digest
from support import given
from support.builders import EARLIER, NAMES, TLS_OFF, live, make_applied, make_ca, with_object
from support.guards import HEALTHY, Change, assert_causes, assert_prevents, cases, state_with, steps_of, written
from support.proxies import proxied
from unit.controllers.cluster.operations.access.builders import (
    COPY_KEY,
    SHOP,
    current_copy,
    namespace,
    source,
    unowned_copy,
    with_clients,
)

TENANT = BindingIdentity(namespace="shop", name="api", prefix="/shop")
RIVAL = BindingIdentity(namespace="rival", name="api", prefix="/shop/inner")
AUTH_ON = AuthStatus(cluster_id=1, enabled=True, revision=1)


def auth(**fields: Any) -> Change:
    empty = AuthStore(status=AUTH_ON, users={"root": frozenset({"root"})})
    return Change(lambda observed: replace(observed, auth=replace(observed.auth or empty, **fields)))


def etcd_user(name: str, prefix: str = "/shop/") -> Change:
    return auth(
        users={"root": frozenset({"root"}), name: frozenset({role_of(name)})},
        roles={name: frozenset({Permission.for_prefix(prefix, Access.READ_WRITE)})},
    )


def owners(name: str, *prefixes: str) -> Change:
    return auth(owner_roles=frozenset(owner_role(PrefixOwner(namespace=name, prefix=item), "ns") for item in prefixes))


def bindings(*identities: BindingIdentity, has_reservation: bool = False) -> Change:
    return given.observed(
        bindings=tuple(ObservedBinding(identity=item, has_reservation=has_reservation) for item in identities)
    )


def issued(identity: BindingIdentity) -> Change:
    return given.edit(
        with_object,
        "secrets",
        live(secret(make_applied(), identity.secret_name(NAMES), identity.secret_data, issued_at=EARLIER)),
    )


def is_accepted(state: ClusterState) -> bool:
    return any(user.identity == TENANT and not user.refusal for user in requested_users(state))


def requests(state: ClusterState) -> set[Action]:
    return {change.action for step in steps_of(sync_access_control(state), ChangeAuth) for change in step.changes}


def next_record(state: ClusterState) -> Manifest:
    return written(sync_access_control(state), "access")


ENFORCED = (
    given.cluster(accessControl={"enabled": True})
    + auth()
    + given.applied(access=AccessRecord(cluster_id=make_applied().cluster_id, was_enabled=False))
)
BOUND = (
    ENFORCED
    + given.spec(bindingNamespaces=["shop", "rival"])
    + bindings(TENANT)
    + given.observed(key_counts={TENANT.key_prefix: 0, RIVAL.key_prefix: 0})
)
AUTH_OFF = auth(status=replace(AUTH_ON, enabled=False))
HAS_KEYS = given.observed(key_counts={TENANT.key_prefix: 1})
CLIENT = given.spec(clients=[{"name": "web", "permissions": [{"prefix": "/shop/", "access": "ReadWrite"}]}])
MANUAL_USER = auth(users={"root": frozenset({"root"}), "web": frozenset({"root"})}, roles={})
NO_COMPACTION = given.spec(options={"autoCompaction": {"mode": "Disabled"}})
NOT_COMPACTING = given.applied(
    renderings={make_applied().template_hash: Rendering(version="", pod_template={}, settings={})}
)
MAX_OWNERS = owners("rival", *(f"/{index}/" for index in range(MAX_PREFIX_OWNERS)))


@cases(
    overlaps_earlier_binding=bindings(RIVAL, TENANT),
    overlaps_retained_user=issued(RIVAL),
    overlaps_client=CLIENT,
    other_owner=owners("rival", "/shop/"),
    other_owner_in_status=given.observed(auth=None)
    + given.status(key_prefixes=[{"namespace": "rival", "prefix": "/shop/"}]),
    handed_over=issued(TENANT) + owners("rival", "/shop/"),
    has_keys=HAS_KEYS,
    keys_not_counted=given.observed(key_counts={}),
    too_many_owners=MAX_OWNERS,
    too_many_users=sum(
        (issued(BindingIdentity(namespace="ns", name="api", prefix=f"/{index}")) for index in range(MAX_BINDING_USERS)),
        HEALTHY,
    ),
    no_compaction=NO_COMPACTION,
    access_control_disabled=given.applied(wants_access_control=False),
)
def test_binding_gets_no_user(change: Change) -> None:
    assert_prevents(change, is_accepted, BOUND)


@cases(no_reservation=bindings(TENANT), enforced=auth(status=AUTH_ON), restored_data=given.CLOSED_TO_CLIENTS)
def test_binding_does_not_inherit_existing_keys(change: Change) -> None:
    base = BOUND + HAS_KEYS + AUTH_OFF + bindings(TENANT, has_reservation=True)
    assert_prevents(change, is_accepted, base)


@cases(owner=owners("shop", "/shop/"), has_user=etcd_user(TENANT.user))
def test_binding_keeps_access_to_its_keys(change: Change) -> None:
    base = BOUND + HAS_KEYS
    assert_causes(change, is_accepted, base)


def test_refused_binding_is_granted_nothing() -> None:
    assert_prevents(given.observed(key_counts={}), sync_access_control, BOUND)


@cases(
    users_unknown=given.observed(auth=None),
    authentication_disabled=AUTH_OFF,
    refused=owners("rival", "/shop/"),
    wider_permissions=etcd_user(TENANT.user, "/"),
    members_do_not_compact=NOT_COMPACTING,
)
def test_binding_gets_no_certificate(change: Change) -> None:
    base = BOUND + etcd_user(TENANT.user)
    assert_prevents(change, sync_binding_secrets, base)


@cases(
    allowed_namespace=given.spec(bindingNamespaces=["shop"]),
    unowned=given.unowned("secrets", TENANT.secret_name(NAMES)),
)
def test_binding_secret_is_kept(change: Change) -> None:
    base = ENFORCED + issued(TENANT)
    assert_prevents(change, lambda state: steps_of(sync_binding_secrets(state), Delete), base)


@cases(no_reservation=bindings(TENANT), other_owner=owners("rival", "/shop/"))
def test_binding_does_not_become_an_owner(change: Change) -> None:
    base = auth() + bindings(TENANT, has_reservation=True)
    assert_prevents(change, pending_owner_changes, base)


@cases(has_keys=HAS_KEYS, client=CLIENT)
def test_prefix_is_reserved_for_the_cluster(change: Change) -> None:
    base = BOUND + bindings()
    assert_causes(change, lambda state: pending_owner_changes(state), base)


@cases(other_owner=owners("shop", "/shop/"), too_many_owners=MAX_OWNERS)
def test_prefix_is_not_reserved_for_the_cluster(change: Change) -> None:
    base = ENFORCED + HAS_KEYS
    assert_prevents(change, pending_owner_changes, base)


@cases(
    authentication_disabled=AUTH_OFF,
    name_of_manual_user=MANUAL_USER + given.applied(wants_access_control=False),
    users_unknown=given.observed(auth=None) + given.applied(wants_access_control=False),
    not_bootstrapped=given.NOT_BOOTSTRAPPED,
    not_published=given.missing("secrets", NAMES.client_access),
)
def test_client_gets_no_certificate(change: Change) -> None:
    base = ENFORCED + CLIENT + etcd_user("web")
    assert_prevents(change, lambda state: steps_of(sync_client_secrets(state), IssueLeaf), base)


def test_secret_of_refused_client_is_deleted() -> None:
    base = ENFORCED + CLIENT + given.edit(with_object, "secrets", source())
    assert_causes(MANUAL_USER, lambda state: steps_of(sync_client_secrets(state), Delete), base)


def test_manual_user_is_not_taken_over() -> None:
    base = ENFORCED + CLIENT
    assert_prevents(MANUAL_USER, sync_access_control, base)


@cases(
    has_role=etcd_user("web"),
    recorded=given.record("access", clients=("web",)),
    binding=auth(users={TENANT.user: frozenset()}),
)
def test_only_users_of_the_operator_are_deleted(change: Change) -> None:
    base = ENFORCED + MANUAL_USER + given.record("access", is_restart_due=True)
    assert_causes(change, lambda state: Action.DELETE_USER in requests(state), base)


@cases(
    enabled_by_the_user=given.record("access", was_enabled=True),
    unknown_origin=given.record("access", was_enabled=None),
    shared_ca_not_recorded=given.record("access", shared_root_ca=""),
    unconfirmed=given.UNCONFIRMED,
)
def test_authentication_stays_enabled(change: Change) -> None:
    base = (
        ENFORCED
        + given.applied(wants_access_control=False)
        + given.record("access", shared_root_ca=ca_bundle_digest(make_ca("client").cert_pem))
    )
    assert_prevents(change, lambda state: Action.DISABLE in requests(state), base)


@cases(
    not_requested=given.applied(wants_access_control=False),
    users_unknown=given.observed(auth=None),
    bindings_unknown=given.observed(bindings=None),
    no_client_tls=given.applied(spec=make_applied(tls=TLS_OFF).spec),
    permission_bypass=given.reports("a-1", version="3.6.0"),
    no_compaction=NO_COMPACTION,
    members_do_not_compact=NOT_COMPACTING,
)
def test_access_control_does_not_start(change: Change) -> None:
    base = BOUND + owners("shop", "/shop/") + given.applied(access=None)
    assert_prevents(change, sync_access_control, base)


@cases(
    deleted_user=etcd_user("web"),
    removed_client=given.record("access", clients=("web",)),
    after_restore=etcd_user("web") + given.CLOSED_TO_CLIENTS,
    no_default_secret=etcd_user("web") + given.missing("secrets", NAMES.client_access),
)
def test_revocation_records_a_restart_first(change: Change) -> None:
    assert_causes(change, lambda state: next_record(state).get("isRestartDue"), ENFORCED)


def test_restart_for_a_revocation_waits_for_the_restore() -> None:
    base = ENFORCED + given.RESTORED + given.record("access", is_restart_due=True)
    assert_prevents(
        given.record("restored", phase="Starting"), lambda state: next_record(state).get("outdatedPods"), base
    )


@cases(
    old_pod_runs=given.record("access", outdated_pods=("uid-Pod-a-1",)),
    unhealthy=given.silent("a-1"),
    unready=given.unready("a-1"),
)
def test_restart_for_a_revocation_is_not_finished(change: Change) -> None:
    base = ENFORCED + given.record("access", outdated_pods=("deleted",))
    assert_prevents(change, next_record, base)


def test_pod_with_revoked_watches_restarts() -> None:
    assert_causes(given.record("access", outdated_pods=("uid-Pod-a-1",)), members_to_restart, ENFORCED)


@cases(
    users_unknown=given.observed(auth=None), not_started=given.applied(access=None), authentication_disabled=AUTH_OFF
)
def test_cluster_waits_for_access_control(change: Change) -> None:
    assert_causes(change, lambda state: wait_for_access_control(state) is not None, ENFORCED)


def test_client_ports_are_closed_before_the_users_are_applied() -> None:
    base = given.missing("network_policies")
    assert_causes(given.CLOSED_TO_CLIENTS, close_client_ports, base)


def test_compaction_cannot_be_disabled_under_an_api_server() -> None:
    base = ENFORCED + NO_COMPACTION
    assert_causes(issued(TENANT), lambda state: state.problems and not state.applied.target_hash, base)


def copies(**fields: Any) -> Change:
    return Change(lambda observed: replace(observed, client_secrets=replace(observed.client_secrets, **fields)))


SHARED = given.cluster(with_clients, SHOP, has_finalizer=True)


@cases(
    no_finalizer=given.metadata(finalizers=()),
    not_bootstrapped=given.NOT_BOOTSTRAPPED,
    incomplete=given.patch("secrets", NAMES.client_secret("web"), data={"tls.key": None}),
    refused_client=given.spec(clients=[SHOP | {"permissions": [{"prefix": "/", "access": "Read"}]}])
    + MANUAL_USER
    + given.applied(wants_access_control=True),
)
def test_secret_is_not_copied(change: Change) -> None:
    assert_prevents(change, sync_secret_copies, SHARED)


@cases(
    unowned=copies(copies={COPY_KEY: KubeObject(unowned_copy())}),
    unknown_namespace=copies(namespaces={}),
    unreadable_namespace=copies(read_errors={"shop": "Forbidden."}),
)
def test_copy_is_not_obsolete(change: Change) -> None:
    base = SHARED + copies(
        copies={COPY_KEY: KubeObject(current_copy())}, namespaces={"shop": KubeObject(namespace("other"))}
    )
    assert_prevents(change, obsolete_copies, base)


def test_proxies_do_not_get_an_invalid_template() -> None:
    def with_volume(name: str) -> Change:
        return given.spec(proxy={"podTemplate": {"spec": {"volumes": [{"name": name, "emptyDir": {}}]}}})

    assert_prevents(with_volume("config"), sync_proxy, given.cluster(proxied) + with_volume("scratch"))


def test_proxy_stays_while_the_service_selects_it() -> None:
    base = (
        given.cluster(proxied)
        + given.spec(proxy={"enabled": False})
        + given.patch("services", "a", spec={"selector": None})
    )
    assert_prevents(given.patch("services", "a", spec={"selector": n.proxy_selector("a")}), remove_proxy, base)


def test_owner_is_recorded_before_the_user_is_created() -> None:
    base = BOUND + owners("shop", "/shop/")
    assert_prevents(auth(owner_roles=frozenset()), lambda state: Action.ADD_USER in requests(state), base)


def test_handover_deletes_only_the_previous_owner() -> None:
    previous, *others = (f"{OWNER_ROLE_PREFIX}{owner}" for owner in ("rival:/shop/", "shop:/shop/", "rival:/rival/"))
    state = state_with(BOUND + auth(owner_roles=frozenset({previous, *others})))
    assert pending_owner_changes(state) == [AuthChange(Action.DELETE_ROLE, role=previous)]


@cases(bindings_unknown=given.observed(bindings=None), bound=bindings(TENANT))
def test_user_is_not_reported_as_retained(change: Change) -> None:
    base = BOUND + issued(TENANT) + bindings()
    assert_prevents(change, lambda state: requested_users(state)[0].is_retained, base)


def test_refused_binding_does_not_block_a_later_one() -> None:
    base = BOUND + bindings(RIVAL, TENANT)
    assert_causes(given.observed(key_counts={TENANT.key_prefix: 0}), is_accepted, base)
