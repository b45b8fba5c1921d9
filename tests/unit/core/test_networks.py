"""Tests for the addresses that the operator may connect to."""

from ipaddress import ip_network

import pytest

from etcd_operator.core.networks import ALL_NETWORKS, is_allowed_address


@pytest.mark.parametrize(
    "address",
    ["127.0.0.1", "127.1.2.3", "0.0.0.0", "::", "::1", "::ffff:127.0.0.1", "169.254.169.254", "fe80::1%eth0", "name"],
)
def test_local_address_is_not_allowed_by_default(address: str) -> None:
    assert not is_allowed_address(address, ALL_NETWORKS)


@pytest.mark.parametrize(
    ("address", "network", "expected"),
    [
        ("192.0.2.1", "0.0.0.0/0", True),
        ("192.0.2.1", "198.51.100.0/24", False),
        ("2001:db8::1", "::/0", True),
        ("::ffff:192.0.2.1", "::/0", False),
        ("127.0.0.1", "127.0.0.0/8", True),
        ("169.254.169.254", "128.0.0.0/1", False),
    ],
)
def test_address_must_be_in_a_network(address: str, network: str, expected: bool) -> None:
    assert is_allowed_address(address, [ip_network(network)]) is expected
