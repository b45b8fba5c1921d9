"""Tests for issuing and restoring CAs and certificates, including the operator's client certificate."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.observe.identity import LIFETIME, Identities
from etcd_operator.controllers.cluster.plan.common.steps import Apply, IssueAuthority, IssueLeaf, Step
from etcd_operator.controllers.cluster.plan.tls.issuance import access_due, due, lost_authorities
from etcd_operator.controllers.cluster.resources.secrets import client_leaf, peer_leaf, secret, server_leaf
from etcd_operator.controllers.cluster.state.ca import authority_problem
from etcd_operator.controllers.cluster.state.observation import MOST_NAMED, Node, Observation
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import inspect, new_authority, signed_by
from support.builders import (
    NAMES,
    NOW,
    TLS_OFF,
    authority,
    authority_secret,
    blueprint,
    edited,
    judged,
    leaf_secret,
    live,
    observation,
    unfounded,
    with_object,
    with_spec,
    without,
)

PLAN = blueprint()


def steps(observed: Observation) -> tuple[Step, ...]:
    return due(observed, judged(observed).desired)


def what(observed: Observation) -> list[str]:
    """Summarize the steps, for example `authority peer`, `leaf a-server` or `restore a-peer-ca`."""
    result = []
    for step in steps(observed):
        match step:
            case IssueAuthority():
                result.append(f"authority {step.side}")
            case IssueLeaf():
                result.append(f"leaf {step.request.secret}")
            case Apply():
                result.append(f"restore {step.manifest['metadata']['name']}")
    return result


def garbled(observed: Observation, name: str, key: str) -> Observation:
    def edit(manifest: dict[str, Any]) -> None:
        manifest["data"][key] = "AAAA"

    return edited(observed, "secrets", name, edit)


def remembering(observed: Observation) -> Observation:
    return replace(observed, remembered={name: observed.objects.secrets[name] for name in ("a-peer-ca", "a-client-ca")})


def test_nothing_is_issued_in_steady_state() -> None:
    assert what(observation()) == []
    assert lost_authorities(observation(), PLAN) == ()


def test_cas_are_issued_before_certificates() -> None:
    assert what(unfounded()) == ["authority peer", "authority client"]
    observed = unfounded()
    for side in ("peer", "client"):
        observed = with_object(observed, "secrets", authority_secret(PLAN, side))
    assert what(observed) == ["leaf a-peer", "leaf a-server"]


def test_nothing_is_issued_without_tls() -> None:
    assert what(unfounded(tls=TLS_OFF)) == []


@pytest.mark.parametrize(("name", "leaf"), [("a-peer", "leaf a-peer"), ("a-server", "leaf a-server")])
def test_missing_or_corrupt_certificate_is_reissued(name: str, leaf: str) -> None:
    assert what(without(observation(), "secrets", name)) == [leaf]
    for key in ("tls.crt", "tls.key"):
        assert what(garbled(observation(), name, key)) == [leaf]


@pytest.mark.parametrize("name", ["a-peer", "a-server"])
def test_corrupt_ca_bundle_is_repaired_without_reissue(name: str) -> None:
    before = secret_data(observation().objects.secrets[name])
    (step,) = steps(garbled(observation(), name, "ca.crt"))
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == before


def test_expiring_certificate_is_renewed() -> None:
    observed = observation()
    assert what(with_object(observed, "secrets", leaf_secret(PLAN, peer_leaf(PLAN), days=59))) == []
    assert what(with_object(observed, "secrets", leaf_secret(PLAN, peer_leaf(PLAN), days=61))) == ["leaf a-peer"]


@pytest.mark.parametrize("ahead", [timedelta(0), timedelta(days=40)])
def test_one_slow_clock_does_not_delay_renewal(ahead: timedelta) -> None:
    """Members check expiry against their own clocks."""
    observed = with_object(observation(), "secrets", leaf_secret(PLAN, peer_leaf(PLAN), days=85))
    behind = NOW - timedelta(days=40)
    assert "leaf a-peer" in what(replace(observed, at=NOW - ahead, server_time=behind + ahead))


def test_fast_clock_does_not_cause_renewal_loop() -> None:
    observed = with_object(observation(), "secrets", leaf_secret(PLAN, peer_leaf(PLAN), days=1))
    assert what(replace(observed, at=LONG_AFTER, server_time=NOW)) == []


def test_extra_san_reissues_only_server_certificate() -> None:
    assert what(with_spec(observation(), tls={"client": {"extraSANs": ["x.example.com"]}})) == ["leaf a-server"]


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
    service = observed.objects.services["a"]
    fields = {
        **service,
        "spec": {**service["spec"], "clusterIPs": ["10.0.0.9"]},
        "status": INGRESS if kind == "LoadBalancer" else {"loadBalancer": {}},
    }
    observed = with_object(observed, "services", fields)
    assert what(observed) == ["leaf a-server"]
    plain, request = server_leaf(PLAN), server_leaf(judged(observed).desired)
    assert {*request.dns_names, *request.ip_addresses} == {*plain.dns_names, *plain.ip_addresses, *named}


def test_disabled_proxy_adds_no_external_sans() -> None:
    observed = replace(observation(proxy={"enabled": False, "service": {"type": "NodePort"}}), nodes=NODES)
    assert what(observed) == []


def test_member_node_ports_add_node_addresses_without_proxy() -> None:
    observed = replace(observation(proxy={"enabled": False}, access={"members": "NodePort"}), nodes=NODES)
    assert what(observed) == ["leaf a-server"]
    assert {"192.0.2.1", "192.0.2.2"} <= {*server_leaf(judged(observed).desired).ip_addresses}


@pytest.mark.parametrize("nodes", [None, tuple(replace(NODES[0], name=f"n{each}") for each in range(MOST_NAMED + 1))])
def test_node_sans_are_kept_while_nodes_are_unknown(nodes: tuple[Node, ...] | None) -> None:
    known = replace(observation(proxy={"enabled": False}, access={"members": "NodePort"}), nodes=NODES)
    issued = leaf_secret(PLAN, server_leaf(judged(known).desired))
    known = with_object(known, "secrets", issued)
    assert what(known) == []
    assert what(replace(known, nodes=nodes)) == []
    assert what(replace(known, nodes=NODES[:1])) == ["leaf a-server"], "a node that is gone is named no more"


def test_reissued_certificate_uses_status_addresses_while_nodes_are_unknown() -> None:
    fields = {"members": [{"name": "a-0", "external": "https://192.0.2.9:30000"}]}
    observed = replace(observation(access={"members": "NodePort"}, status=fields), nodes=None)
    assert "192.0.2.9" in server_leaf(judged(without(observed, "secrets", "a-server")).desired).ip_addresses


def test_foreign_certificate_is_not_reissued_while_ca_is_missing() -> None:
    observed = with_object(observation(), "secrets", leaf_secret(PLAN, server_leaf(PLAN), of="stranger"))
    observed = with_object(observed, "secrets", authority_secret(PLAN, "client"))
    assert "leaf a-server" not in what(without(observed, "secrets", "a-client-ca"))


# --- deleted or modified CAs ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("name", "side"), [("a-peer-ca", "peer"), ("a-client-ca", "client")])
def test_deleted_ca_is_restored_from_memory(name: str, side: str) -> None:
    before = observation()
    observed = without(remembering(before), "secrets", name)
    assert what(observed) == [f"restore {name}"]
    step = steps(observed)[0]
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == secret_data(before.objects.secrets[name])


@pytest.mark.parametrize("key", ["tls.crt", "tls.key"])
def test_corrupt_ca_is_restored_from_memory(key: str) -> None:
    assert what(garbled(remembering(observation()), "a-peer-ca", key)) == ["restore a-peer-ca"]


def test_overwritten_ca_secret_is_restored() -> None:
    observed = with_object(remembering(observation()), "secrets", authority_secret(PLAN, "peer", of="stranger"))
    assert what(observed) == ["restore a-peer-ca"]


@pytest.mark.parametrize("name", ["a-peer-ca", "a-client-ca"])
def test_lost_ca_is_not_replaced(name: str) -> None:
    """Members that trust the old CA would reject certificates from a new one."""
    observed = without(observation(), "secrets", name)
    assert what(observed) == []
    assert lost_authorities(observed, PLAN) == (name,)


def test_foreign_ca_signs_nothing() -> None:
    observed = with_object(observation(), "secrets", authority_secret(PLAN, "client", of="stranger"))
    assert what(observed) == []
    assert lost_authorities(observed, PLAN) == ("a-client-ca",)


def test_untrusted_cached_ca_is_not_restored() -> None:
    unowned = authority_secret(PLAN, "peer", of="stranger")
    observed = replace(without(observation(), "secrets", "a-peer-ca"), remembered={"a-peer-ca": unowned})
    assert what(observed) == []
    assert lost_authorities(observed, PLAN) == ("a-peer-ca",)


def test_new_ca_is_issued_if_its_certificates_are_also_gone() -> None:
    assert what(without(observation(), "secrets", "a-peer-ca", "a-peer")) == ["authority peer"]


LONG_AFTER = NOW + timedelta(days=3660)


def test_expired_ca_is_replaced_immediately() -> None:
    """Members with an expired CA cannot communicate, so a rotation would wait for them forever."""
    assert what(replace(observation(), at=LONG_AFTER)) == ["authority peer", "authority client"]
    assert what(replace(remembering(observation()), at=LONG_AFTER)) == ["authority peer", "authority client"]
    assert [step.reason for step in steps(replace(observation(), at=LONG_AFTER))] == [
        "the peer authority has expired: another one takes its place",
        "the client authority has expired: another one takes its place",
    ]


def test_expired_foreign_ca_is_treated_as_drift() -> None:
    old = new_authority("old", NOW - timedelta(days=9), timedelta(days=1))
    manifest = secret(PLAN, "a-peer-ca", {"tls.crt": old.cert_pem, "tls.key": old.key_pem}, issued_at="")
    assert what(with_object(remembering(observation()), "secrets", live(manifest))) == ["restore a-peer-ca"]
    nobody_knows = with_object(observation(), "secrets", live(manifest))
    assert what(nobody_knows) == []
    assert lost_authorities(nobody_knows, PLAN) == ("a-peer-ca",)


def test_ca_is_not_expired_until_api_server_clock_agrees() -> None:
    assert what(replace(observation(), at=LONG_AFTER, server_time=NOW)) == []


def test_expired_certificates_are_reissued_by_same_ca() -> None:
    """This happens when the operator has been down for months."""
    assert what(replace(observation(), at=NOW + timedelta(days=100))) == ["leaf a-peer", "leaf a-server"]


def test_lost_ca_is_recreated_before_bootstrap() -> None:
    assert what(without(observation(recorded=False), "secrets", "a-peer-ca")) == ["authority peer"]


def test_invalid_ca_is_diagnosed() -> None:
    peer, client = (secret_data(authority_secret(PLAN, side)) for side in ("peer", "client"))
    assert authority_problem(peer) == ""
    assert "key" in authority_problem({**peer, "tls.key": client["tls.key"]})
    assert "no authority" in authority_problem(secret_data(leaf_secret(PLAN, peer_leaf(PLAN))))
    assert authority_problem({})


def access(observed: Observation) -> tuple[Step, ...]:
    return access_due(observed, judged(observed).desired)


def test_applications_get_certificate_and_address_in_one_secret() -> None:
    assert access(observation()) == ()
    step = access(without(observation(), "secrets", "a-client"))[0]
    assert isinstance(step, IssueLeaf)
    assert step.beside == {"ca.crt": authority("client").cert_pem, "endpoints": b"https://a.ns.svc:2379"}
    assert step.request == client_leaf(PLAN)


def test_modified_endpoints_are_restored() -> None:
    assert len(access(garbled(observation(), "a-client", "endpoints"))) == 1


def test_without_tls_applications_get_the_address_alone() -> None:
    observed = without(observation(tls=TLS_OFF), "secrets", "a-client")
    step = access(observed)[0]
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == {"endpoints": b"http://a.ns.svc:2379"}
    assert access(observation(tls=TLS_OFF)) == ()


# --- the operator's own identity --------------------------------------------------------------------------------------


def test_operator_issues_its_own_client_certificate() -> None:
    identity = Identities().identity(NAMES, observation().objects.secrets, NOW)
    assert identity is not None
    assert identity.ca == authority("client").cert_pem
    assert identity.cert is not None
    assert signed_by(identity.cert, authority("client").cert_pem)
    info = inspect(identity.cert)
    assert (info.client, info.server) == (True, False)


def test_operator_certificate_tolerates_clock_skew() -> None:
    identity = Identities().identity(NAMES, observation().objects.secrets, NOW)
    assert identity is not None
    assert identity.cert is not None
    info = inspect(identity.cert)
    assert info.not_before <= NOW - LIFETIME / 2
    assert info.not_after == NOW + LIFETIME


def test_operator_certificate_is_cached_for_half_its_lifetime() -> None:
    identities, secrets = Identities(), observation().objects.secrets
    first = identities.identity(NAMES, secrets, NOW)
    assert identities.identity(NAMES, secrets, NOW + LIFETIME / 2) is first
    assert identities.identity(NAMES, secrets, NOW + LIFETIME / 2 + timedelta(seconds=1)) is not first


def test_operator_certificate_follows_new_ca() -> None:
    identities = Identities()
    identities.identity(NAMES, observation().objects.secrets, NOW)
    observed = with_object(observation(), "secrets", authority_secret(PLAN, "client", of="stranger"))
    identity = identities.identity(NAMES, observed.objects.secrets, NOW)
    assert identity is not None
    assert identity.ca == authority("stranger").cert_pem


@pytest.mark.parametrize(("gone", "used"), [(["a-client-ca"], "a-client"), (["a-client-ca", "a-client"], "a-server")])
def test_operator_uses_existing_certificate_without_ca(gone: list[str], used: str) -> None:
    observed = without(observation(), "secrets", *gone)
    identity = Identities().identity(NAMES, observed.objects.secrets, NOW)
    assert identity is not None
    assert identity.cert == secret_data(observed.objects.secrets[used])["tls.crt"]


def test_operator_has_no_identity_without_secrets() -> None:
    assert Identities().identity(NAMES, {}, NOW) is None
