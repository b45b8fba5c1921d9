"""Decides whether the operator may connect to an address that a tenant chose."""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address

Network = IPv4Network | IPv6Network

ALL_NETWORKS: tuple[Network, ...] = (IPv4Network("0.0.0.0/0"), IPv6Network("::/0"))


def is_allowed_address(address: str, networks: Iterable[Network]) -> bool:
    """Return whether an IP address is in one of the networks. Return False if it is not an IP address.

    Loopback and link-local addresses lead to the operator's own pod and to cloud metadata services. Only a
    loopback or link-local network allows these addresses: 127.0.0.0/8 allows 127.0.0.1, but 0.0.0.0/0 does not.
    """
    try:
        parsed = ip_address(address)
    except ValueError:
        return False
    if isinstance(parsed, IPv6Address) and parsed.ipv4_mapped:
        parsed = parsed.ipv4_mapped
    if _is_local(parsed):
        networks = [network for network in networks if network.is_loopback or network.is_link_local]
    return any(parsed in network for network in networks)


def _is_local(address: IPv4Address | IPv6Address) -> bool:
    # Linux connects the unspecified address to the loopback interface.
    return address.is_loopback or address.is_link_local or address.is_unspecified
