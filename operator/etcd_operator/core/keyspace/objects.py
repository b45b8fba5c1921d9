"""Reads a few fields of the Kubernetes objects that an API server has stored.

A custom resource is JSON. A built-in object is JSON or a protobuf envelope (runtime.Unknown in k8s.io/apimachinery).
A value that is encrypted at rest, or has another format, is unreadable. Unlike `decoding`, this module parses only the
fields that it needs.
"""

import base64
import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from itertools import chain
from typing import Any, Final

from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.keyspace.disks import DISK_FIELDS, Disk
from etcd_operator.core.keyspace.layout import (
    CLAIMS,
    CRDS,
    IP_ADDRESSES,
    SERVICES,
    VOLUMES,
    Identity,
    KeyLayout,
    printable,
)
from etcd_operator.core.keyspace.schema import find_field, messages_by_kind
from etcd_operator.core.protobuf import (
    DamagedError,
    decode_fields,
    decode_first_fields,
    decode_repeated,
    encode_fields,
    without_field,
)

PROTOBUF_MAGIC: Final = b"k8s\0"
ENCRYPTION_MAGIC: Final = b"k8s:enc:"
CBOR_MAGIC: Final = b"\xd9\xd9\xf7"
#: Any client can write a value that only looks like an object. An impossible time can raise `OSError`.
_PARSE_ERRORS: Final = (
    DamagedError,
    ValueError,
    TypeError,
    LookupError,
    AttributeError,
    OverflowError,
    OSError,
    RecursionError,
)
_BINARY_MAGICS: Final = (PROTOBUF_MAGIC, ENCRYPTION_MAGIC, CBOR_MAGIC)
#: The start of `metadata.deletionTimestamp` in protobuf: field 9, a short length, and the field of the seconds.
_DELETION_TIMESTAMP: Final = re.compile(rb"\x4a[\x02-\x16]\x08")
#: The numbers of Unknown.raw, of `metadata` in each kind, and of `uid` and `deletionTimestamp` in ObjectMeta.
_RAW_FIELD, _METADATA_FIELD, _UID_FIELD, _DELETION_FIELD = 2, 1, 5, 9
#: A Lease has less than a kilobyte. The operator itself parses those of its tenants.
_MAX_LEASE_BYTES: Final = 16 * 1024
#: The resources whose `spec.selector` is a LabelSelector.
_WORKLOADS: Final = ("daemonsets", "deployments", "jobs", "replicasets", "statefulsets")
#: Stands in for an unknown protobuf kind. All kinds have `metadata` in the same field, and this one has no `spec`.
_ANY_KIND: Final = "core.v1.ConfigMap"
#: The provider, its version, and the name of the key, which can contain colons. Random bytes follow.
_ENCRYPTION_HEADER: Final = re.compile(rb"k8s:enc:([^:]*:){3}(?:[ -9;-~]+:)*")
_AES_BLOCK_BYTES: Final = 16
_KMS_V2_START: Final = re.compile(rb"k8s:enc:(kms:v2:[^:]*):")
#: The number of keyID in EncryptedObject (k8s.io/apiserver, pkg/storage/value/encrypt/envelope/kmsv2/v2/api.proto).
_KMS_KEY_ID_FIELD: Final = 2
#: kube-apiserver accepts no longer key ID.
_MAX_KEY_BYTES: Final = 1024
#: An API server's bitmap covers only the start of a larger IPv6 network.
_MAX_IPV6_BITS: Final = 2**16 - 1

Labels = frozenset[tuple[str, str]]
#: A node port or a cluster IP.
Address = int | IPv4Address | IPv6Address


@dataclass(frozen=True, kw_only=True, slots=True)
class Volume:
    """The spec of a PersistentVolume.

    Attributes:
        disks: The descriptions of its disk. There is at least one.
        claim: "NAMESPACE/NAME" of its PVC, or "".
        is_retained: Kubernetes keeps the disk when the PVC is deleted.
    """

    disks: tuple[Disk, ...]
    claim: str
    claim_uid: str
    is_retained: bool

    def may_share_disk(self, other: "Volume") -> bool:
        return any(disk.may_be(other_disk) for disk in self.disks for other_disk in other.disks)


@dataclass(frozen=True, kw_only=True, slots=True)
class Definition:
    """What a CRD says about its objects. Kubernetes refuses to remove one of the `stored_versions`.

    `conversion_service` is the "NAMESPACE/NAME" of the webhook that converts between versions, or "".
    """

    kind: str
    scope: str
    stored_versions: frozenset[str]
    conversion_service: str


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredObject:
    """The fields that decide whether an object is restored. Fields after `deleted_at` apply only to some resources.

    Attributes:
        version: The version in its `apiVersion`.
        controller_uid: The owner that manages it, or "".
        deleted_at: When the deletion was requested. For a pod, that is before its `deletionTimestamp`.
        selector: The labels that a workload or a Service requires. Further expressions are ignored.
        is_idle: A pod or a Job has finished, or a CronJob is suspended.
        addresses: The node ports and cluster IPs of a Service.
        parent: The "RESOURCE/NAMESPACE/NAME" for which an IPAddress is allocated.
        hosts: The host names of an Ingress.
        volume_name: The PersistentVolume of a PVC, or "".
    """

    uid: str
    version: str
    owner_uids: tuple[str, ...]
    controller_uid: str
    deleted_at: datetime | None
    labels: Labels = frozenset()
    selector: Labels = frozenset()
    is_idle: bool = False
    addresses: frozenset[Address] = frozenset()
    parent: str = ""
    hosts: frozenset[str] = frozenset()
    volume_name: str = ""
    volume: Volume | None = None
    definition: Definition | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Lease:
    """The spec of a Lease of coordination.k8s.io. `holder` is "" after a release."""

    holder: str
    duration_seconds: int
    renewed_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Bitmap:
    """A RangeAllocation of `size` consecutive addresses. The lowest of its `bits` stands for `first`."""

    first: Address
    size: int
    bits: int

    def mask(self, address: Address) -> int:
        """Return the bit of an address, or 0 if it is outside the range."""
        offset = int(address) - int(self.first)
        return 1 << offset if type(address) is type(self.first) and 0 <= offset < self.size else 0


@dataclass(frozen=True, slots=True)
class _Message:
    """Part of an object in either encoding. Each method takes the JSON name of a field.

    Attributes:
        type: The name of the protobuf message, or "" for JSON. A field that the message lacks raises `KeyError`.
    """

    content: bytes | dict[str, Any]
    type: str = ""

    def number(self, name: str) -> int:
        return find_field(self.type, name).number

    def _values(self, name: str) -> list[Any]:
        if isinstance(self.content, bytes):
            return decode_repeated(self.content, self.number(name))
        value = self.content.get(name) or []
        return value if isinstance(value, list) else [value]

    def children(self, name: str) -> list["_Message"]:
        child_type = find_field(self.type, name).type if self.type else ""
        return [_Message(value, child_type) for value in self._values(name)]

    def child(self, name: str) -> "_Message":
        return next(iter(self.children(name)), _Message({}))

    def inlined(self) -> "_Message":
        """Return the nested protobuf message whose fields belong to this message in JSON."""
        return self.child("") if self.type else self

    def texts(self, name: str) -> list[str]:
        return [value.decode() if isinstance(value, bytes) else str(value) for value in self._values(name)]

    def text(self, name: str) -> str:
        return next(iter(self.texts(name)), "")

    def binary(self, name: str) -> bytes:
        return b"".join(self._values(name)) if self.type else base64.b64decode(self.text(name))

    def integer(self, name: str) -> int:
        return int(next(iter(self._values(name)), 0))

    def labels(self, name: str) -> Labels:
        if isinstance(self.content, bytes):
            return frozenset((entry.text("key"), entry.text("value")) for entry in self.children(name))
        return frozenset((self.content.get(name) or {}).items())

    def time(self, name: str) -> datetime | None:
        if self.type:
            seconds = self.child(name).integer("seconds")
            return datetime.fromtimestamp(seconds, UTC) if seconds else None
        text = self.text(name)
        return datetime.fromisoformat(text).astimezone(UTC) if text else None

    def encode_with(self, **values: int | bytes) -> bytes:
        """Return a protobuf message without repeated fields, with some fields replaced."""
        assert isinstance(self.content, bytes)
        return encode_fields(decode_fields(self.content) | {self.number(name): value for name, value in values.items()})


def read_encryption_key(value: bytes) -> str:
    """Return the provider and the key of an encrypted value, such as "aescbc:v1:key1", or "" for any other value.

    Only aescbc, which writes whole blocks, shows where a name ends. For about 1 in 500 values of aesgcm or secretbox,
    the result continues with a colon and a few characters of ciphertext.
    """
    if not value.startswith(ENCRYPTION_MAGIC):
        return ""
    if start := _KMS_V2_START.match(value):
        key_id = b"unknown"
        with suppress(*_PARSE_ERRORS):
            key_id = decode_fields(value[start.end() :])[_KMS_KEY_ID_FIELD][:_MAX_KEY_BYTES]
        return printable(b"%s (key ID %s)" % (start[1][:_MAX_KEY_BYTES], key_id), limit=None)
    header = _ENCRYPTION_HEADER.match(value, endpos=_MAX_KEY_BYTES)
    if header is None:
        return "unknown"
    ends = [colon.end() for colon in re.finditer(b":", value[: header.end()]) if colon.end() >= header.end(1)]
    if value.startswith(b"k8s:enc:aescbc:"):
        ends = [end for end in ends if (len(value) - end) % _AES_BLOCK_BYTES == 0] or ends
    return printable(value[len(ENCRYPTION_MAGIC) : ends[-1] - 1], limit=None)


def may_be_object(value: bytes) -> bool:
    """Whether `read_identity` needs to parse the value."""
    return value.startswith(_BINARY_MAGICS) or b'"apiVersion"' in value


def is_terminating(value: bytes) -> bool:
    """Whether the value has a UID and a `deletionTimestamp`. It is fast for any value, so a recorder can call it."""
    with suppress(*_PARSE_ERRORS):
        if value.startswith(PROTOBUF_MAGIC):
            return _DELETION_TIMESTAMP.search(value) is not None and _is_terminating_protobuf(value)
        if b'"deletionTimestamp"' in value:
            metadata = json.loads(value)["metadata"]
            return bool(metadata["uid"] and metadata["deletionTimestamp"])
    return False


def _is_terminating_protobuf(value: bytes) -> bool:
    """An API server writes fields in the order of their numbers, and repeats none before these."""
    body = decode_first_fields(value.removeprefix(PROTOBUF_MAGIC), _RAW_FIELD)[_RAW_FIELD]
    metadata = decode_first_fields(decode_first_fields(body, _METADATA_FIELD)[_METADATA_FIELD], _DELETION_FIELD)
    return bool(metadata[_UID_FIELD] and metadata[_DELETION_FIELD])


def read_identity(value: bytes) -> Identity | None:
    """Return None unless an API server has written the value. A manifest in JSON has no UID."""
    if not may_be_object(value):
        return None
    is_binary = value.startswith(_BINARY_MAGICS)
    with suppress(*_PARSE_ERRORS):
        type_meta, body = _read_parts(value)
        metadata = body.child("metadata")
        if type_meta.text("kind") and (is_binary or metadata.text("uid")):
            group = type_meta.text("apiVersion").rpartition("/")[0]
            texts = group, type_meta.text("kind"), metadata.text("namespace"), metadata.text("name")
            return Identity(*(printable(text.encode(), limit=None) for text in texts))
    return Identity() if is_binary else None


def learn_layout(layout: KeyLayout, pairs: Mapping[bytes, KeyValue]) -> KeyLayout:
    """Show all keys to `layout`, and return it. Only a few values of an API server are read."""
    for key in filter(layout.can_learn_from, pairs):
        layout.learn(key, read_identity(pairs[key].value))
    return layout


def read_object(value: bytes, resource: str = "") -> StoredObject | None:
    """Return a stored object, or None if it is unreadable. Without `resource`, only its metadata is read."""
    try:
        type_meta, body = _read_parts(value)
        stored = _read_metadata(body.child("metadata"), type_meta.text("apiVersion"))
        return _with_details(stored, body, resource) if stored.uid else None
    except _PARSE_ERRORS:
        return None


def _read_envelope(value: bytes) -> _Message:
    return _Message(value.removeprefix(PROTOBUF_MAGIC), "Envelope")


def _read_parts(value: bytes) -> tuple[_Message, _Message]:
    """Return the message with `apiVersion` and `kind`, and the message with all other fields."""
    if not value.startswith(PROTOBUF_MAGIC):
        body = _Message(json.loads(value))
        return body, body
    envelope = _read_envelope(value)
    type_meta = envelope.child("typeMeta")
    message = messages_by_kind().get(f"{type_meta.text('apiVersion')} {type_meta.text('kind')}", _ANY_KIND)
    return type_meta, _Message(envelope.child("raw").content or b"", message)


def read_lease(value: bytes) -> Lease | None:
    """Return a stored Lease, or None if the value is unreadable, is another object, or was never renewed."""
    if len(value) > _MAX_LEASE_BYTES:
        return None
    try:
        type_meta, body = _read_parts(value)
        spec = body.child("spec")
        if type_meta.text("kind") != "Lease" or not (renewed_at := spec.time("renewTime")):
            return None
        holder, seconds = spec.text("holderIdentity"), spec.integer("leaseDurationSeconds")
        return Lease(holder=holder, duration_seconds=seconds, renewed_at=renewed_at)
    except _PARSE_ERRORS:
        return None


def with_lease(value: bytes, lease: Lease) -> bytes:
    """Put `lease` into the spec of a value that `read_lease` can read. The encoding and all other fields stay."""
    if not value.startswith(PROTOBUF_MAGIC):
        manifest = json.loads(value)
        manifest["spec"]["holderIdentity"] = lease.holder
        manifest["spec"]["leaseDurationSeconds"] = lease.duration_seconds
        manifest["spec"]["renewTime"] = lease.renewed_at.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        return json.dumps(manifest, separators=(",", ":")).encode()
    _, body = _read_parts(value)
    seconds, nanos = int(lease.renewed_at.timestamp()), 1000 * lease.renewed_at.microsecond
    spec = body.child("spec").encode_with(
        holderIdentity=lease.holder.encode(),
        leaseDurationSeconds=lease.duration_seconds,
        renewTime=_Message(b"", "MicroTime").encode_with(seconds=seconds, nanos=nanos),
    )
    return PROTOBUF_MAGIC + _read_envelope(value).encode_with(raw=body.encode_with(spec=spec))


def read_bitmap(value: bytes) -> Bitmap | None:
    """Return a stored RangeAllocation, whose range is "30000-32767" or a CIDR, or None if it is unreadable."""
    try:
        _, body = _read_parts(value)
        bits, (first, _, last) = int.from_bytes(body.binary("data")), body.text("range").partition("-")
        if last:
            return Bitmap(first=int(first), size=int(last) - int(first) + 1, bits=bits)
        network = ip_network(first)
        size = network.num_addresses - 2 if network.version == 4 else min(network.num_addresses - 1, _MAX_IPV6_BITS)
        return Bitmap(first=network[1], size=size, bits=bits)
    except _PARSE_ERRORS:
        return None


def with_bits(value: bytes, bits: int) -> bytes:
    """Replace the bits of a value that `read_bitmap` can read."""
    data = bits.to_bytes((bits.bit_length() + 7) // 8)
    if not value.startswith(PROTOBUF_MAGIC):
        return json.dumps(json.loads(value) | {"data": base64.b64encode(data).decode()}).encode()
    _, body = _read_parts(value)
    return PROTOBUF_MAGIC + _read_envelope(value).encode_with(raw=body.encode_with(data=data))


def without_owners(value: bytes) -> bytes:
    """Remove `metadata.ownerReferences` from a value that `read_object` can read."""
    if value.startswith(PROTOBUF_MAGIC):
        envelope, (_, body) = _read_envelope(value), _read_parts(value)
        path = envelope.number("raw"), body.number("metadata"), body.child("metadata").number("ownerReferences")
        return PROTOBUF_MAGIC + without_field(value.removeprefix(PROTOBUF_MAGIC), *path)
    manifest = json.loads(value)
    manifest["metadata"].pop("ownerReferences", None)
    return json.dumps(manifest, separators=(",", ":"), ensure_ascii=False).encode()


def _read_metadata(metadata: _Message, api_version: str) -> StoredObject:
    owners = metadata.children("ownerReferences")
    deleted_at = metadata.time("deletionTimestamp")
    if deleted_at:
        deleted_at -= timedelta(seconds=metadata.integer("deletionGracePeriodSeconds"))
    return StoredObject(
        uid=metadata.text("uid"),
        version=printable(api_version.rpartition("/")[2].encode()),
        owner_uids=tuple(owner.text("uid") for owner in owners),
        controller_uid=next((owner.text("uid") for owner in owners if owner.integer("controller")), ""),
        deleted_at=deleted_at,
    )


def _with_details(stored: StoredObject, body: _Message, resource: str) -> StoredObject:
    if resource in _WORKLOADS:
        stored = replace(stored, selector=body.child("spec").child("selector").labels("matchLabels"))
    if resource in ("replicationcontrollers", SERVICES):
        stored = replace(stored, selector=body.child("spec").labels("selector"))
    if resource in ("pods", "replicasets") and not stored.controller_uid:
        stored = replace(stored, labels=body.child("metadata").labels("labels"))
    if resource == SERVICES:
        return replace(stored, addresses=_read_addresses(body.child("spec")))
    if resource == IP_ADDRESSES:
        parent = body.child("spec").child("parentRef")
        return replace(stored, parent="/".join(map(parent.text, ("resource", "namespace", "name"))))
    if resource == "ingresses":
        return replace(stored, hosts=frozenset(rule.text("host") for rule in body.child("spec").children("rules")))
    if resource == CLAIMS:
        return replace(stored, volume_name=body.child("spec").text("volumeName"))
    if resource == VOLUMES:
        return replace(stored, volume=_read_volume(body.child("spec")))
    if resource == CRDS:
        return replace(stored, definition=_read_definition(body.child("spec"), body.child("status")))
    return replace(stored, is_idle=True) if _is_idle(resource, body) else stored


def _is_idle(resource: str, body: _Message) -> bool:
    if resource == "pods":
        return body.child("status").text("phase") in ("Succeeded", "Failed")
    if resource == "jobs":
        conditions = {(item.text("type"), item.text("status")) for item in body.child("status").children("conditions")}
        return not conditions.isdisjoint({("Complete", "True"), ("Failed", "True")})
    return resource == "cronjobs" and bool(body.child("spec").integer("suspend"))


def _read_addresses(spec: _Message) -> frozenset[Address]:
    ips = {spec.text("clusterIP"), *spec.texts("clusterIPs")} - {"", "None"}
    ports = {port.integer("nodePort") for port in spec.children("ports")}
    ports.add(spec.integer("healthCheckNodePort"))
    # Kubernetes used to accept leading zeros.
    return frozenset({ip_address(re.sub(r"\b0+(?=\d)", "", ip)) for ip in ips} | ports - {0})


def _read_volume(spec: _Message) -> Volume:
    claim = spec.child("claimRef")
    return Volume(
        disks=tuple(_read_disks(spec)) or (Disk(),),
        claim=f"{claim.text('namespace')}/{claim.text('name')}" if claim.content else "",
        claim_uid=claim.text("uid"),
        is_retained=spec.text("persistentVolumeReclaimPolicy") == "Retain",
    )


def _read_disks(spec: _Message) -> Iterator[Disk]:
    for kind, fields in DISK_FIELDS.items():
        for source in spec.inlined().children(kind):
            names, servers, qualifiers = (tuple(filter(None, source.texts(name))) if name else () for name in fields)
            names = tuple(map(posixpath.normpath, names))
            disk = Disk(kind=kind, names=names, servers=servers, qualifier="".join(qualifiers))
            if kind in ("hostPath", "local"):
                disk = replace(disk, kind="local", servers=_read_nodes(spec))
            if kind == "iscsi" or (kind == "fc" and servers):
                disk = replace(disk, qualifier=str(source.integer("lun")))
            yield disk
    # The NFS driver accepts any volumeHandle, and mounts what these attributes name.
    attributes = {name.lower(): text for name, text in spec.inlined().child("csi").labels("volumeAttributes")}
    if {"server", "share"} <= attributes.keys():
        path = posixpath.normpath(posixpath.join("/", attributes["share"], attributes.get("subdir", "").lstrip("/")))
        yield Disk(kind="nfs", names=(path,), servers=(attributes["server"],))


def _read_nodes(spec: _Message) -> tuple[str, ...]:
    """Return the host names that the node affinity allows, or none if it also allows other nodes."""
    hosts_by_term = [
        [
            host
            for expression in term.children("matchExpressions")
            if (expression.text("key"), expression.text("operator")) == ("kubernetes.io/hostname", "In")
            for host in expression.texts("values")
        ]
        for term in spec.child("nodeAffinity").child("required").children("nodeSelectorTerms")
    ]
    return tuple(chain.from_iterable(hosts_by_term)) if all(hosts_by_term) else ()


def _read_definition(spec: _Message, status: _Message) -> Definition:
    conversion = spec.child("conversion")  # A CRD is stored as JSON, in the form of v1beta1 or of v1.
    configs = (conversion.child("webhookClientConfig"), conversion.child("webhook").child("clientConfig"))
    services = (service for config in configs for service in config.children("service"))
    return Definition(
        conversion_service=next((f"{item.text('namespace')}/{item.text('name')}" for item in services), ""),
        kind=spec.child("names").text("kind"),
        scope=spec.text("scope"),
        stored_versions=frozenset(status.texts("storedVersions")),
    )
