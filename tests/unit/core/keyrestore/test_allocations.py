"""The reservations that accompany an undeleted Service. The integration tests compare them with a real API server."""

import base64
import json
from collections.abc import Set
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import Any

import pytest

from etcd_operator.core.etcd.model import GuardedWrite
from etcd_operator.core.keyrestore.allocations import Allocators
from etcd_operator.core.keyspace.objects import Address
from etcd_operator.core.keyspace.selection import Selection
from support.keyspace import ENCRYPTED, SYSTEM, Values, compare, pairs, stored, undelete

SHOP = {**SYSTEM, "namespaces/shop": stored("shop")}
WEB, PORTS, IPS = "services/specs/shop/web", "ranges/servicenodeports", "ranges/serviceips"
SPEC = {"clusterIP": "10.0.0.5", "ports": [{"nodePort": 30002}]}
NAMED = Selection(objects=("service/web",), namespaces=("shop",))


def bitmap(span: str, data: bytes = b"") -> bytes:
    return json.dumps({"kind": "RangeAllocation", "range": span, "data": base64.b64encode(data).decode()}).encode()


def allocation(name: str, resource: str = "services") -> bytes:
    parent = {"resource": resource, "namespace": "shop", "name": name}
    return stored(name, spec={"parentRef": parent}, version="networking.k8s.io/v1beta1")


def reserve(live: Values, *specs: dict[str, Any], leaked: Set[Address] = frozenset()) -> dict[str, GuardedWrite]:
    backup = SHOP | {WEB + "s" * number: stored(str(number), spec=spec) for number, spec in enumerate(specs)}
    selection, live = Selection(resources=("services",)), {**SHOP, **live}
    bitmaps = pairs({path: value for path, value in live.items() if path.startswith("ranges/")})
    allocators = Allocators(compare(selection, live, backup), b"/registry/", bitmaps.values())
    writes = allocators.reserve(undelete(selection, live, backup).writes, leaked, datetime.now(UTC))
    return {write.key.decode().removeprefix("/registry/"): write for write in writes}


def content(write: GuardedWrite) -> Any:
    return json.loads(write.value or b"")


@pytest.mark.parametrize(
    ("span", "spec", "data"),
    [
        ("30000-32767", {"ports": [{"nodePort": 30002}, {"nodePort": 30002}]}, b"\x05"),
        ("30000-32767", {"healthCheckNodePort": 30008}, b"\x01\x01"),
        ("10.0.0.0/24", {"clusterIP": "10.0.0.5"}, b"\x11"),
        ("10.0.0.0/24", {"clusterIP": "010.000.0.05"}, b"\x11"),
        ("fd00::/64", {"clusterIPs": ["10.0.0.3", "fd00::5"]}, b"\x11"),
        ("fd00::/64", {"clusterIP": "fd00::1:0:0"}, None),
        ("10.0.0.0/24", {"clusterIP": "10.0.1.5"}, None),
        ("30000-32767", {"ports": [{"nodePort": 8080}]}, None),
    ],
)
def test_address_in_the_range_gets_its_bit(span: str, spec: dict[str, Any], data: bytes | None) -> None:
    writes = reserve({"ranges/a": bitmap(span, b"\x01")}, spec)
    assert writes.keys() == ({WEB, "ranges/a"} if data else {WEB})
    assert all(write.is_required for write in writes.values())
    if data:
        assert (content(writes["ranges/a"]), writes["ranges/a"].mod_revision) == (json.loads(bitmap(span, data)), 1)


@pytest.mark.parametrize(
    ("live", "address"),
    [({PORTS: bitmap("30000-32767", b"\x04")}, 30002), ({IPS: bitmap("10.0.0.0/24", b"\x10")}, ip_address("10.0.0.5"))],
)
def test_allocated_address_is_taken_over_only_if_it_has_leaked(live: Values, address: Address) -> None:
    assert reserve(live, SPEC) == {}
    assert WEB in reserve(live, SPEC, leaked={address})


def test_stale_bitmap_beside_ip_address_objects_blocks_nothing() -> None:
    writes = reserve({IPS: bitmap("10.0.0.0/24", b"\x10"), "ipaddresses/10.0.0.1": allocation("kubernetes")}, SPEC)
    created = writes["ipaddresses/10.0.0.5"]
    assert (created.mod_revision, created.is_required) == (0, True)
    assert content(created)["apiVersion"] == "networking.k8s.io/v1beta1"


def test_only_one_of_two_services_with_the_same_port_returns() -> None:
    assert reserve({}, SPEC, SPEC | {"clusterIP": "10.0.0.6"}).keys() == {WEB}


@pytest.mark.parametrize(
    ("service", "live", "text"),
    [
        (None, {"ipaddresses/10.0.0.5": allocation("web")}, None),
        (None, {"ipaddresses/10.0.0.5": allocation("new")}, "allocated to services/shop/new"),
        (None, {"ipaddresses/10.0.0.5": allocation("web", "gateways")}, "allocated to gateways/shop/web"),
        (None, {PORTS: ENCRYPTED}, "cannot be reserved"),
        (None, {"services/specs/b/a": ENCRYPTED}, "cannot be reserved"),
        (ENCRYPTED, {"services/specs/b/a": ENCRYPTED}, "cannot be reserved"),
        (stored("web", spec={"clusterIP": "None"}), {PORTS: ENCRYPTED}, None),
    ],
)
def test_preview_skips_a_service_that_cannot_get_its_addresses(
    service: bytes | None, live: Values, text: str | None
) -> None:
    changes = undelete(NAMED, {**SHOP, **live}, SHOP | {WEB: service or stored("web", spec=SPEC)})
    assert len(changes.writes) == (0 if text else 1)
    assert (text or "") in changes.obstacles.get(f"/registry/{WEB}".encode(), "")
