"""Reserves the node ports and cluster IPs of a Service in the transaction that creates it.

An API server allocates them without looking at other Services, and repairs its records only every three minutes
(pkg/registry/core/service in k8s.io/kubernetes). Node ports are in a bitmap. A cluster IP is in a bitmap up to
Kubernetes 1.32, is an IPAddress object since 1.34, and is both in 1.33.
"""

import json
import uuid
from collections.abc import Iterable, Iterator, Set
from dataclasses import replace
from datetime import datetime
from ipaddress import IPv4Address, IPv6Address

from etcd_operator.core.etcd.model import GuardedWrite, KeyValue
from etcd_operator.core.keyrestore.changes import Comparison, PlannedWrite
from etcd_operator.core.keyspace.layout import IP_ADDRESSES, SERVICES, Location
from etcd_operator.core.keyspace.objects import Address, read_bitmap, with_bits
from etcd_operator.core.kube.timestamps import timestamp


class Allocators:
    """The live allocators of the API server with this prefix. `bitmaps` are its keys of the resource `BITMAPS`."""

    def __init__(self, comparison: Comparison, prefix: bytes, bitmaps: Iterable[KeyValue]) -> None:
        self._comparison = comparison
        self._ip_addresses = Location(prefix, IP_ADDRESSES)
        self._bitmaps = [(pair, bitmap) for pair in bitmaps if (bitmap := read_bitmap(pair.value))]
        directory = self._ip_addresses.directory
        objects = (facts.stored for key, facts in comparison.live.items() if key.startswith(directory))
        #: An API version that the API server can decode, or "" if it has no IPAddress objects.
        self._version = next((stored.version for stored in objects if stored), "")

    def find_allocated(self, addresses: Iterable[Address]) -> set[Address]:
        """Return the addresses that a bitmap has. Beside IPAddress objects, nothing keeps a bitmap of IPs current."""
        decisive = [address for address in addresses if isinstance(address, int) or not self._version]
        return {address for address in decisive for _, bitmap in self._bitmaps if bitmap.bits & bitmap.mask(address)}

    def reserve(self, changes: Iterable[PlannedWrite], leaked: Set[Address], now: datetime) -> list[GuardedWrite]:
        """Return the writes of a transaction, without the Services whose addresses are taken.

        Args:
            leaked: Addresses that are allocated, although no Service has them or is about to get them.
        """
        writes: list[GuardedWrite] = []
        reserved: set[Address] = set()
        for change in changes:
            if change.addresses & reserved or self.find_allocated(change.addresses) - leaked:
                continue
            reserved |= change.addresses
            writes.append(replace(change.guarded(self._comparison.backup), is_required=bool(change.addresses)))
            writes += self._create_ip_addresses(change, now)
        for pair, bitmap in self._bitmaps:
            if bits := sum(map(bitmap.mask, reserved)):
                value = with_bits(pair.value, bitmap.bits | bits)
                writes.append(GuardedWrite(key=pair.key, value=value, mod_revision=pair.mod_revision, is_required=True))
        return writes

    def _create_ip_addresses(self, service: PlannedWrite, now: datetime) -> Iterator[GuardedWrite]:
        """`rules` has checked that an existing IPAddress is left over from this Service."""
        for ip in service.addresses:
            if self._version and not isinstance(ip, int):
                key = self._ip_addresses.key(str(ip))
                live, value = self._comparison.live.get(key), _build_ip_address(ip, service.key, self._version, now)
                yield GuardedWrite(
                    key=key, value=value, mod_revision=live.mod_revision if live else 0, is_required=True
                )


def _build_ip_address(ip: IPv4Address | IPv6Address, service_key: bytes, version: str, now: datetime) -> bytes:
    """The backup's object is too old: the repair loop would delete it if it saw it before the Service."""
    *_, namespace, name = service_key.decode().split("/")
    labels = {
        "ipaddress.kubernetes.io/ip-family": f"IPv{ip.version}",
        "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
    }
    manifest = {
        "apiVersion": f"networking.k8s.io/{version}",
        "kind": "IPAddress",
        "metadata": {"name": str(ip), "uid": str(uuid.uuid4()), "creationTimestamp": timestamp(now), "labels": labels},
        "spec": {"parentRef": {"group": "", "resource": SERVICES, "namespace": namespace, "name": name}},
    }
    return json.dumps(manifest).encode()
