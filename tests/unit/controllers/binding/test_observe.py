"""Tests for parsing a binding's addresses, certificates, and selectors."""

import pytest

from etcd_operator.clients.etcd.keyspace import parse_endpoint
from etcd_operator.clients.kube.lists import selector_query
from etcd_operator.core.apiserver.task import tls_identity
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError

ACCESS = {"ca.crt": b"ca", "tls.crt": b"cert", "tls.key": b"key"}


def test_plaintext_etcd_has_no_tls_identity() -> None:
    assert tls_identity({"endpoints": b"http://a.ns.svc:2379"}) is None
    assert tls_identity({}) is None
    assert tls_identity(ACCESS)


@pytest.mark.parametrize(
    ("server", "address", "encrypted"),
    [
        ("https://a.ns.svc:2379", "a.ns.svc:2379", True),
        ("http://a.ns.svc", "a.ns.svc:2379", False),
        ("10.0.0.1:2379", "10.0.0.1:2379", False),
        ("https://[fd00::1]:2379", "[fd00::1]:2379", True),
    ],
)
def test_address_parsing_matches_etcd_clients(server: str, address: str, encrypted: bool) -> None:
    endpoint = parse_endpoint(server, tls_identity(ACCESS))
    assert (endpoint.address, bool(endpoint.tls)) == (address, encrypted)


@pytest.mark.parametrize("server", ["https://[::1", "https://h:port", "https://h:99999", "https://"])
def test_invalid_address_is_rejected(server: str) -> None:
    with pytest.raises(EtcdError, match="is not a valid address") as refused:
        parse_endpoint(server, None)
    assert refused.value.kind == ErrorKind.UNREACHABLE


def test_selector_is_serialized_as_query_string() -> None:
    expressions = [
        {"key": "a", "operator": "In", "values": ["1", "2"]},
        {"key": "b", "operator": "NotIn", "values": ["3"]},
        {"key": "c", "operator": "Exists"},
        {"key": "d", "operator": "DoesNotExist"},
    ]
    assert selector_query({"matchLabels": {"x": "y"}, "matchExpressions": expressions}) == (
        "x=y,a in (1,2),b notin (3),c,!d"
    )
