"""Tests for issuing and restoring CAs and certificates, including the operator's client certificate."""

from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.observe.identity import IDENTITY_LIFETIME, IdentityCache
from etcd_operator.controllers.cluster.operations.common.steps import Apply, IssueCA, IssueLeaf, Step
from etcd_operator.controllers.cluster.operations.tls.issuance import (
    client_access_steps,
    issuance_steps,
    lost_ca_secrets,
)
from etcd_operator.controllers.cluster.resources.secrets import client_leaf, peer_leaf, secret, server_leaf
from etcd_operator.controllers.cluster.state.ca import ca_key_pair_problem, parse_stored_ca
from etcd_operator.controllers.cluster.state.observation import MAX_CERTIFICATE_NODES, Node, Objects, Observation
from etcd_operator.core.kube.views import Secret
from etcd_operator.core.pki.inspection import inspect, signed_by
from etcd_operator.core.pki.issuing import generate_ca
from support.builders import (
    NAMES,
    NOW,
    TLS_OFF,
    leaf_secret,
    live,
    make_applied,
    make_ca,
    make_ca_secret,
    make_state,
    observation,
    uninitialized,
    with_object,
    with_spec,
    without,
)
from support.manifests import secret_data
from unit.controllers.cluster.operations.tls.builders import LONG_AFTER, with_cached_cas, with_corrupt_field

DESIRED = make_applied()


def steps(observed: Observation) -> tuple[Step, ...]:
    return issuance_steps(observed, make_state(observed).applied)


def step_summaries(observed: Observation) -> list[str]:
    """Summarize the steps, for example `authority peer`, `leaf a-server` or `restore a-peer-ca`."""
    result = []
    for step in steps(observed):
        match step:
            case IssueCA():
                result.append(f"authority {step.side}")
            case IssueLeaf():
                result.append(f"leaf {step.request.secret}")
            case Apply():
                result.append(f"restore {step.manifest['metadata']['name']}")
    return result


def test_nothing_is_issued_in_steady_state() -> None:
    assert step_summaries(observation()) == []
    assert lost_ca_secrets(observation(), DESIRED) == ()


def test_cas_are_issued_before_certificates() -> None:
    assert step_summaries(uninitialized()) == ["authority peer", "authority client"]
    observed = uninitialized()
    for side in ("peer", "client"):
        observed = with_object(observed, "secrets", make_ca_secret(DESIRED, side))
    assert step_summaries(observed) == ["leaf a-peer", "leaf a-server"]


def test_nothing_is_issued_without_tls() -> None:
    assert step_summaries(uninitialized(tls=TLS_OFF)) == []


@pytest.mark.parametrize(("name", "leaf"), [("a-peer", "leaf a-peer"), ("a-server", "leaf a-server")])
def test_missing_or_corrupt_certificate_is_reissued(name: str, leaf: str) -> None:
    assert step_summaries(without(observation(), "secrets", name)) == [leaf]
    for key in ("tls.crt", "tls.key"):
        assert step_summaries(with_corrupt_field(observation(), name, key)) == [leaf]


@pytest.mark.parametrize("name", ["a-peer", "a-server"])
def test_corrupt_ca_bundle_is_repaired_without_reissue(name: str) -> None:
    before = observation().objects.secrets[name].data
    (step,) = steps(with_corrupt_field(observation(), name, "ca.crt"))
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == before


def test_expiring_certificate_is_renewed() -> None:
    observed = observation()
    assert step_summaries(with_object(observed, "secrets", leaf_secret(DESIRED, peer_leaf(DESIRED), days=59))) == []
    assert step_summaries(with_object(observed, "secrets", leaf_secret(DESIRED, peer_leaf(DESIRED), days=61))) == [
        "leaf a-peer"
    ]


@pytest.mark.parametrize("ahead", [timedelta(0), timedelta(days=40)])
def test_one_slow_clock_does_not_delay_renewal(ahead: timedelta) -> None:
    """Members check expiry against their own clocks."""
    observed = with_object(observation(), "secrets", leaf_secret(DESIRED, peer_leaf(DESIRED), days=85))
    behind = NOW - timedelta(days=40)
    assert "leaf a-peer" in step_summaries(replace(observed, at=NOW - ahead, local_time=behind + ahead))


def test_fast_clock_does_not_cause_renewal_loop() -> None:
    observed = with_object(observation(), "secrets", leaf_secret(DESIRED, peer_leaf(DESIRED), days=1))
    assert step_summaries(replace(observed, at=LONG_AFTER, local_time=NOW)) == []


def test_extra_san_reissues_only_server_certificate() -> None:
    assert step_summaries(with_spec(observation(), tls={"client": {"extraSANs": ["x.example.com"]}})) == [
        "leaf a-server"
    ]


NODES = tuple(Node(name=each, addresses=(each,), ready=True) for each in ("192.0.2.1", "192.0.2.2"))
INGRESS = {"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}, {"hostname": "lb.example.com", "ip": ""}]}}


@pytest.mark.parametrize(
    ("kind", "named"),
    [
        ("ClusterIP", {"10.0.0.9"}),
        ("NodePort", {"10.0.0.9", "192.0.2.1", "192.0.2.2"}),
        ("LoadBalancer", {"10.0.0.9", "203.0.113.7", "lb.example.com"}),
    ],
)
def test_server_certificate_covers_all_service_addresses(kind: str, named: set[str]) -> None:
    observed = replace(observation(proxy={"enabled": True, "service": {"type": kind}}), nodes=NODES)
    service = observed.objects.services["a"].raw
    fields = {
        **service,
        "spec": {**service["spec"], "clusterIPs": ["10.0.0.9"]},
        "status": INGRESS if kind == "LoadBalancer" else {"loadBalancer": {}},
    }
    observed = with_object(observed, "services", fields)
    assert step_summaries(observed) == ["leaf a-server"]
    plain, request = server_leaf(DESIRED), server_leaf(make_state(observed).applied)
    assert {*request.dns_names, *request.ip_addresses} == {*plain.dns_names, *plain.ip_addresses, *named}


def test_disabled_proxy_adds_no_external_sans() -> None:
    observed = replace(observation(proxy={"enabled": False, "service": {"type": "NodePort"}}), nodes=NODES)
    assert step_summaries(observed) == []


def test_member_node_ports_add_node_addresses_without_proxy() -> None:
    observed = replace(observation(proxy={"enabled": False}, network={"memberExposure": "NodePort"}), nodes=NODES)
    assert step_summaries(observed) == ["leaf a-server"]
    assert {"192.0.2.1", "192.0.2.2"} <= {*server_leaf(make_state(observed).applied).ip_addresses}


@pytest.mark.parametrize(
    "nodes", [None, tuple(replace(NODES[0], name=f"n{each}") for each in range(MAX_CERTIFICATE_NODES + 1))]
)
def test_node_sans_are_kept_while_nodes_are_unknown(nodes: tuple[Node, ...] | None) -> None:
    known = replace(observation(proxy={"enabled": False}, network={"memberExposure": "NodePort"}), nodes=NODES)
    issued = leaf_secret(DESIRED, server_leaf(make_state(known).applied))
    known = with_object(known, "secrets", issued)
    assert step_summaries(known) == []
    assert step_summaries(replace(known, nodes=nodes)) == []
    assert step_summaries(replace(known, nodes=NODES[:1])) == ["leaf a-server"], (
        "a deleted node must be removed from the certificate"
    )


def test_reissued_certificate_uses_status_addresses_while_nodes_are_unknown() -> None:
    fields = {"members": [{"name": "a-0", "external": "https://192.0.2.9:30000"}]}
    observed = replace(observation(network={"memberExposure": "NodePort"}, status=fields), nodes=None)
    assert "192.0.2.9" in server_leaf(make_state(without(observed, "secrets", "a-server")).applied).ip_addresses


def test_foreign_certificate_is_not_reissued_while_ca_is_missing() -> None:
    observed = with_object(observation(), "secrets", leaf_secret(DESIRED, server_leaf(DESIRED), of="untrusted"))
    observed = with_object(observed, "secrets", make_ca_secret(DESIRED, "client"))
    assert "leaf a-server" not in step_summaries(without(observed, "secrets", "a-client-ca"))


# --- deleted or modified CAs ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("name", "side"), [("a-peer-ca", "peer"), ("a-client-ca", "client")])
def test_deleted_ca_is_restored_from_memory(name: str, side: str) -> None:
    before = observation()
    observed = without(with_cached_cas(before), "secrets", name)
    assert step_summaries(observed) == [f"restore {name}"]
    step = steps(observed)[0]
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == before.objects.secrets[name].data


@pytest.mark.parametrize("key", ["tls.crt", "tls.key"])
def test_corrupt_ca_is_restored_from_memory(key: str) -> None:
    assert step_summaries(with_corrupt_field(with_cached_cas(observation()), "a-peer-ca", key)) == ["restore a-peer-ca"]


def test_overwritten_ca_secret_is_restored() -> None:
    observed = with_object(with_cached_cas(observation()), "secrets", make_ca_secret(DESIRED, "peer", of="untrusted"))
    assert step_summaries(observed) == ["restore a-peer-ca"]


@pytest.mark.parametrize("name", ["a-peer-ca", "a-client-ca"])
def test_lost_ca_is_not_replaced(name: str) -> None:
    """Members that trust the old CA would reject certificates from a new one."""
    observed = without(observation(), "secrets", name)
    assert step_summaries(observed) == []
    assert lost_ca_secrets(observed, DESIRED) == (name,)


def test_foreign_ca_signs_nothing() -> None:
    observed = with_object(observation(), "secrets", make_ca_secret(DESIRED, "client", of="untrusted"))
    assert step_summaries(observed) == []
    assert lost_ca_secrets(observed, DESIRED) == ("a-client-ca",)


def test_untrusted_cached_ca_is_not_restored() -> None:
    unowned = make_ca_secret(DESIRED, "peer", of="untrusted")
    observed = replace(without(observation(), "secrets", "a-peer-ca"), cached_secrets={"a-peer-ca": Secret(unowned)})
    assert step_summaries(observed) == []
    assert lost_ca_secrets(observed, DESIRED) == ("a-peer-ca",)


def test_new_ca_is_issued_if_its_certificates_are_also_gone() -> None:
    assert step_summaries(without(observation(), "secrets", "a-peer-ca", "a-peer")) == ["authority peer"]


def test_expired_ca_is_replaced_immediately() -> None:
    """Members with an expired CA cannot communicate, so a rotation would wait for them forever."""
    assert step_summaries(replace(observation(), at=LONG_AFTER)) == ["authority peer", "authority client"]
    assert step_summaries(replace(with_cached_cas(observation()), at=LONG_AFTER)) == [
        "authority peer",
        "authority client",
    ]
    assert [step.reason for step in steps(replace(observation(), at=LONG_AFTER))] == [
        "Replacing the peer CA because it has expired.",
        "Replacing the client CA because it has expired.",
    ]


def test_expired_foreign_ca_is_treated_as_drift() -> None:
    old = generate_ca("old", NOW - timedelta(days=9), timedelta(days=1))
    manifest = secret(DESIRED, "a-peer-ca", {"tls.crt": old.cert_pem, "tls.key": old.key_pem}, issued_at="")
    assert step_summaries(with_object(with_cached_cas(observation()), "secrets", live(manifest))) == [
        "restore a-peer-ca"
    ]
    without_cache = with_object(observation(), "secrets", live(manifest))
    assert step_summaries(without_cache) == []
    assert lost_ca_secrets(without_cache, DESIRED) == ("a-peer-ca",)


def test_ca_is_not_expired_until_api_server_clock_agrees() -> None:
    assert step_summaries(replace(observation(), at=LONG_AFTER, local_time=NOW)) == []


def test_expired_certificates_are_reissued_by_same_ca() -> None:
    """This happens when the operator has been down for months."""
    assert step_summaries(replace(observation(), at=NOW + timedelta(days=100))) == ["leaf a-peer", "leaf a-server"]


def test_lost_ca_is_recreated_before_bootstrap() -> None:
    assert step_summaries(without(observation(recorded=False), "secrets", "a-peer-ca")) == ["authority peer"]


def test_invalid_ca_is_diagnosed() -> None:
    peer, client = (secret_data(make_ca_secret(DESIRED, side)) for side in ("peer", "client"))
    leaf = secret_data(leaf_secret(DESIRED, peer_leaf(DESIRED)))
    assert ca_key_pair_problem(peer["tls.crt"], peer["tls.key"]) is None
    assert "key" in (ca_key_pair_problem(peer["tls.crt"], client["tls.key"]) or "")
    assert "not a CA certificate" in (ca_key_pair_problem(leaf["tls.crt"], leaf["tls.key"]) or "")
    assert parse_stored_ca("peer", {}) is None


def access(observed: Observation) -> tuple[Step, ...]:
    return client_access_steps(observed, make_state(observed).applied)


def test_applications_get_certificate_and_address_in_one_secret() -> None:
    assert access(observation()) == ()
    step = access(without(observation(), "secrets", "a-client"))[0]
    assert isinstance(step, IssueLeaf)
    assert step.extra_data == {
        "ca.crt": make_ca("client").cert_pem,
        "endpoints": b"https://a.ns.svc:2379",
        "http-endpoints": b"https://a.ns.svc:2382",
    }
    assert step.request == client_leaf(DESIRED)


@pytest.mark.parametrize("key", ["endpoints", "http-endpoints"])
def test_modified_endpoints_are_restored(key: str) -> None:
    assert len(access(with_corrupt_field(observation(), "a-client", key))) == 1


def test_without_tls_applications_get_the_address_alone() -> None:
    observed = without(observation(tls=TLS_OFF), "secrets", "a-client")
    step = access(observed)[0]
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == {
        "endpoints": b"http://a.ns.svc:2379",
        "http-endpoints": b"http://a.ns.svc:2382",
    }
    assert access(observation(tls=TLS_OFF)) == ()


# --- the operator's own identity --------------------------------------------------------------------------------------


def test_operator_issues_its_own_client_certificate() -> None:
    identity = IdentityCache().identity(NAMES, observation().objects, NOW)
    assert identity is not None
    assert identity.ca == make_ca("client").cert_pem
    assert identity.cert is not None
    assert signed_by(identity.cert, make_ca("client").cert_pem)
    info = inspect(identity.cert)
    assert (info.client, info.server) == (True, False)


def test_operator_certificate_tolerates_clock_skew() -> None:
    identity = IdentityCache().identity(NAMES, observation().objects, NOW)
    assert identity is not None
    assert identity.cert is not None
    info = inspect(identity.cert)
    assert info.not_before <= NOW - IDENTITY_LIFETIME / 2
    assert info.not_after == NOW + IDENTITY_LIFETIME


def test_operator_certificate_is_cached_for_half_its_lifetime() -> None:
    identities, objects = IdentityCache(), observation().objects
    first = identities.identity(NAMES, objects, NOW)
    assert identities.identity(NAMES, objects, NOW + IDENTITY_LIFETIME / 2) is first
    assert identities.identity(NAMES, objects, NOW + IDENTITY_LIFETIME / 2 + timedelta(seconds=1)) is not first


def test_operator_certificate_follows_new_ca() -> None:
    identities = IdentityCache()
    identities.identity(NAMES, observation().objects, NOW)
    observed = with_object(observation(), "secrets", make_ca_secret(DESIRED, "client", of="untrusted"))
    identity = identities.identity(NAMES, observed.objects, NOW)
    assert identity is not None
    assert identity.ca == make_ca("untrusted").cert_pem


@pytest.mark.parametrize(("gone", "used"), [(["a-client-ca"], "a-client"), (["a-client-ca", "a-client"], "a-server")])
def test_operator_uses_existing_certificate_without_ca(gone: list[str], used: str) -> None:
    observed = without(observation(), "secrets", *gone)
    identity = IdentityCache().identity(NAMES, observed.objects, NOW)
    assert identity is not None
    assert identity.cert == observed.objects.secrets[used].data["tls.crt"]


def test_operator_has_no_identity_without_secrets() -> None:
    assert IdentityCache().identity(NAMES, Objects(), NOW) is None
