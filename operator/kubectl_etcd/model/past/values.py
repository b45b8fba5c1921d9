"""Decodes the value of a key, and hides the parts that are not to be shown."""

import base64
import json
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, Self

from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.decoding import UndecodableError, decode_object
from etcd_operator.core.keyspace.layout import DEFAULT_KEY_PREFIX, kubectl_type, name_of, printable
from etcd_operator.core.keyspace.objects import ENCRYPTION_MAGIC, PROTOBUF_MAGIC
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import list_names, sentences

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
SECRETS_NOTE: Final = "The values and annotations of Secrets are hidden. To see them, pass --show-secrets."
#: Controllers count rollouts in these annotations.
CONTROLLER_ANNOTATIONS: Final = ("deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation")
#: As in `kubectl diff`. It is not Base64, so an API server rejects a Secret that has it.
_MASK: Final = "***"
#: A value with one of these starts can be a Secret, even if it is damaged and its API server is unknown.
_SECRET_STARTS: Final = (PROTOBUF_MAGIC, ENCRYPTION_MAGIC, b'{"kind":"Secret","apiVersion":')


@dataclass(frozen=True, kw_only=True, slots=True)
class Value:
    """The result of a put.

    Attributes:
        is_object: The key belongs to an API server. Otherwise, it is an application's, and is shown as it is.
        content: The object in its JSON form, or None if there is none.
        problem: Why the object cannot be decoded or is incomplete, or "".
    """

    write: Write
    is_object: bool
    content: Manifest | None = None
    problem: str = ""

    @classmethod
    def of(cls, write: Write) -> Self:
        assert write.value is not None, "a deletion has no value"
        if not (write.location or _may_be_secret(write.value)):
            return cls(write=write, is_object=False)
        try:
            decoded = decode_object(write.value)
        except UndecodableError as error:
            return cls(write=write, is_object=True, problem=sentences(str(error), _advise_on_encryption(write.value)))
        unknown = list_names([printable(path.encode()) for path in decoded.unknown_fields])
        problem = f"Fields that this plugin does not know are omitted: {unknown}." if unknown else ""
        return cls(write=write, is_object=True, content=decoded.content, problem=problem)

    @property
    def is_readable(self) -> bool:
        return self.content is not None or not self.is_object

    @property
    def is_incomplete(self) -> bool:
        """Whether `content` lacks fields, which a pipe to kubectl would erase."""
        return self.content is not None and bool(self.problem)

    @property
    def is_secret(self) -> bool:
        location = self.write.location
        has_secret_key = location is not None and location.resource == "secrets"
        if self.content is None:
            return False
        is_custom_resource = "/" in str(self.content.get("apiVersion"))
        return has_secret_key or (self.content.get("kind") == "Secret" and not is_custom_resource)

    @property
    def may_reveal_secret(self) -> bool:
        """Whether the stored bytes are a Secret that is not encrypted, or an unreadable value that could be one."""
        location = self.write.location
        is_unknown = not self.is_readable and (location is None or location.resource == "secrets")
        return self.is_secret or (is_unknown and not (self.write.value or b"").startswith(ENCRYPTION_MAGIC))

    @property
    def metadata(self) -> Manifest:
        return mapping(mapping(self.content).get("metadata"))

    @property
    def namespace(self) -> str:
        return self.write.location.namespace if self.write.location else ""

    @property
    def scope(self) -> str:
        """The namespace, with the API server's prefix if it is unusual."""
        return f"{self.namespace}{self._under_prefix}".lstrip()

    @property
    def _under_prefix(self) -> str:
        location = self.write.location
        return f" under {printable(location.prefix)}" if location and location.prefix != DEFAULT_KEY_PREFIX else ""

    @property
    def short_name(self) -> str:
        """TYPE/NAME as kubectl prints it, or the key."""
        key, location = self.write.key, self.write.location
        if location is None:
            return printable(key)
        kind = str(mapping(self.content).get("kind", ""))
        return printable(f"{kubectl_type(location.resource, kind)}/{name_of(key)}".encode())

    @property
    def name(self) -> str:
        """The `short_name` with the namespace, and with the API server's prefix if it is unusual."""
        in_namespace = f" in namespace {self.namespace}" if self.namespace else ""
        return f"{self.short_name}{in_namespace}{self._under_prefix}"

    def with_metadata(self, metadata: Manifest) -> Self:
        return replace(self, content={**self.content, "metadata": metadata}) if self.content and self.metadata else self


def _advise_on_encryption(value: bytes) -> str:
    is_local = value.startswith(ENCRYPTION_MAGIC) and not value.startswith(ENCRYPTION_MAGIC + b"kms:")
    return "Pass --encryption-config with a file that has this key." if is_local else ""


def _may_be_secret(value: bytes) -> bool:
    if value.startswith(_SECRET_STARTS):
        return True
    with suppress(UndecodableError):
        return b'"Secret"' in value and decode_object(value).content["kind"] == "Secret"
    return False


def exact_field(name: str, data: bytes | None) -> dict[str, str]:
    """Return a key or a value for JSON: as text if it is UTF-8, or else in the field NAMEBase64."""
    try:
        return {name: (data or b"").decode()}
    except UnicodeDecodeError:
        return {f"{name}Base64": base64.b64encode(data or b"").decode()}


def mapping(part: object) -> dict[str, Any]:
    """Return a part of an object, or {} if it is missing or has another type."""
    return part if isinstance(part, dict) else {}


def without(fields: Manifest, *names: str) -> Manifest:
    return {name: field for name, field in fields.items() if name not in names}


def without_bookkeeping(value: Value) -> Value:
    """Remove the metadata with which the API server and kubectl track changes.

    `kubectl replace` would put the whole object into the last-applied annotation. The next `kubectl apply` would then
    remove the fields that controllers have set.
    """
    metadata = without(value.metadata, "managedFields", "resourceVersion", "annotations")
    annotations = without(mapping(value.metadata.get("annotations")), LAST_APPLIED)
    return value.with_metadata({**metadata, "annotations": annotations} if annotations else metadata)


def is_same_state(first: Value, second: Value) -> bool:
    """Whether at most the status, and the metadata that tracks changes, differ."""
    if first.content is None or second.content is None or first.problem or second.problem:
        return first.write.value == second.write.value and first.is_object
    return _format_state(first) == _format_state(second)


def _format_state(value: Value) -> str:
    """The result is text, because in Python, 0 equals False."""
    metadata = without(without_bookkeeping(value).metadata, "generation")
    metadata["annotations"] = without(mapping(metadata.get("annotations")), *CONTROLLER_ANNOTATIONS)
    return json.dumps(without(mapping(value.content), "status") | {"metadata": metadata}, sort_keys=True)


def hide_secret(value: Value, other: Value | None = None, label: str = "") -> Value:
    """Mask a Secret's data and annotations. A mask gets the `label` if the `other` revision has another value."""
    if not value.is_secret:
        return value
    assert value.content is not None
    content, other_content = dict(value.content), mapping(other and other.content)

    def mask(name: str, own: Manifest, others: Manifest) -> str:
        return f"{_MASK} ({label})" if others.get(name, own[name]) != own[name] else _MASK

    for field in content.keys() & {"data", "stringData"}:
        data = mapping(content[field])
        content[field] = {name: mask(name, data, mapping(other_content.get(field))) for name in data}
    # kubectl, Rancher and other tools keep a copy of the manifest in an annotation, some of them compressed.
    if annotations := mapping(value.metadata.get("annotations")):
        other_annotations = mapping(other.metadata.get("annotations") if other else None)
        masked = {name: mask(name, annotations, other_annotations) for name in annotations}
        content["metadata"] = {**value.metadata, "annotations": masked}
    if content != value.content and not content.get("data"):
        content["data"] = {_MASK: _MASK}  # An API server would accept the other masks.
    return replace(value, content=content)
