"""Reads a few fields of the Kubernetes objects that an API server has stored, without tables of their types.

A custom resource is JSON. A built-in object is a protobuf envelope (runtime.Unknown in k8s.io/apimachinery), and has
its metadata in field 1. The other field numbers are from the files generated.proto of meta/v1 and core/v1. A value that
is encrypted at rest, or has another format, is unreadable.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from etcd_operator.core.protobuf import DamagedError, decode_fields, decode_repeated

_PROTOBUF_MAGIC: Final = b"k8s\0"
#: Any client can write a value that only looks like an object.
_PARSE_ERRORS: Final = (DamagedError, ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError)


@dataclass(frozen=True, kw_only=True, slots=True)
class ObjectMetadata:
    """`deleted_at` is when the deletion was requested. For a pod, that is before its `deletionTimestamp`."""

    uid: str
    owner_uids: tuple[str, ...] = ()
    deleted_at: datetime | None = None


def read_metadata(value: bytes) -> ObjectMetadata | None:
    """Return the metadata of a stored object, or None if it is unreadable."""
    try:
        return _protobuf_metadata(value) if value.startswith(_PROTOBUF_MAGIC) else _json_metadata(value)
    except _PARSE_ERRORS:
        return None


def _json_metadata(value: bytes) -> ObjectMetadata:
    metadata = json.loads(value)["metadata"]
    deleted_at = None
    if deadline := metadata.get("deletionTimestamp"):
        grace_period = timedelta(seconds=metadata.get("deletionGracePeriodSeconds") or 0)
        deleted_at = datetime.fromisoformat(deadline).astimezone(UTC) - grace_period
    owner_uids = tuple(str(owner["uid"]) for owner in metadata.get("ownerReferences") or ())
    return ObjectMetadata(uid=str(metadata["uid"]), owner_uids=owner_uids, deleted_at=deleted_at)


def _protobuf_metadata(value: bytes) -> ObjectMetadata:
    encoded = _object_fields(value)[1]
    fields = decode_fields(encoded)
    deleted_at = None
    if deadline := fields.get(9):
        deleted_at = datetime.fromtimestamp(decode_fields(deadline)[1] - fields.get(10, 0), UTC)
    owner_uids = tuple(decode_fields(owner)[4].decode() for owner in decode_repeated(encoded, 13))
    return ObjectMetadata(uid=fields[5].decode(), owner_uids=owner_uids, deleted_at=deleted_at)


def _object_fields(value: bytes) -> dict[int, bytes]:
    return decode_fields(decode_fields(value[len(_PROTOBUF_MAGIC) :])[2])


def read_service_addresses(value: bytes) -> frozenset[str] | None:
    """Return what a stored Service has allocated, such as "address 10.0.0.5" and "node port 30080".

    The result is None if the Service is unreadable.
    """
    try:
        if value.startswith(_PROTOBUF_MAGIC):
            encoded = _object_fields(value)[2]
            ips = [ip.decode() for number in (3, 18) for ip in decode_repeated(encoded, number)]
            ports = [decode_fields(port).get(5) for port in decode_repeated(encoded, 1)]
            ports.append(decode_fields(encoded).get(12))
        else:
            spec = json.loads(value)["spec"]
            ips = [spec.get("clusterIP"), *(spec.get("clusterIPs") or ())]
            ports = [*(port.get("nodePort") for port in spec.get("ports") or ()), spec.get("healthCheckNodePort")]
        addresses = {f"address {ip}" for ip in ips if ip and ip != "None"}
        return frozenset(addresses | {f"node port {port}" for port in ports if port})
    except _PARSE_ERRORS:
        return None
