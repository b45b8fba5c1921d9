"""Limits the size of objects from the operator's own API server before they are parsed. Any tenant can write objects.

The API server stores up to 1.5 MiB for an object, nested up to 10,000 levels deep. An object that exceeds
`OBJECT_BUDGET` is reduced while it is still text. It loses its managedFields, and each oversized free-form field, such
as `podTemplate`, is replaced by the `TOO_LARGE` marker. The rest of the object remains usable, so the operator can
still repair an EtcdCluster that has an oversized field.
"""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any

from etcd_operator.api.base import API_VERSION, GROUP
from etcd_operator.api.limits import (
    EXTRA_OPTIONS_LIMIT,
    NEW_CLUSTER_SPEC_LIMIT,
    POD_TEMPLATE_LIMIT,
    TOO_LARGE,
    FreeFormLimit,
)
from etcd_operator.core.budget import (
    MIB,
    Budget,
    BudgetError,
    blank_strings,
    check_json,
    check_structure,
    end_of_container,
)
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, Manifest

#: A Secret has up to 1.4 MiB as JSON. An EtcdCluster with the longest restore history has about 4,000 values.
OBJECT_BUDGET = Budget(max_bytes=2 * MIB, max_values=20_000)

#: The free-form fields in the specs of all kinds.
_FREE_FORM_FIELDS: Mapping[str, Any] = {
    "podTemplate": POD_TEMPLATE_LIMIT,
    "proxy": {"podTemplate": POD_TEMPLATE_LIMIT},
    "helpers": {"podTemplate": POD_TEMPLATE_LIMIT},
    "agent": {"podTemplate": POD_TEMPLATE_LIMIT},
    "kubeadm": {"agent": {"podTemplate": POD_TEMPLATE_LIMIT}},
    "options": {"extra": EXTRA_OPTIONS_LIMIT},
    "newCluster": {"spec": NEW_CLUSTER_SPEC_LIMIT},
}
_MARKER = json.dumps({TOO_LARGE: True}).encode()
#: The API server limits the length of these metadata fields.
_IDENTITY_FIELDS = ("name", "namespace", "uid", "resourceVersion", "generation", "deletionTimestamp")

#: These patterns apply to a result of `blank_strings`.
_KEY = re.compile(rb'[\s,]*"(\0*)"\s*:\s*')
_SCALAR = re.compile(rb'"\0*"|[-+.\w]+')
_ITEM = re.compile(rb"[\s,]*\{")
#: One of the operator's labels, in the original text. Labels contain no characters that JSON escapes.
_OWN_LABEL = re.compile(rf'"(?:{re.escape(GROUP)}/[-\w.]+|{re.escape(MANAGED_BY_LABEL)})":\s*"[-\w.]*"'.encode())
_MAX_OWN_LABELS = 32


@dataclass(frozen=True, slots=True)
class CheckedObject:
    """The JSON text of an object that is safe to parse.

    Attributes:
        problem: How the object exceeds `OBJECT_BUDGET` even after it was reduced, or "". With a problem, `content` has
            only the metadata that identifies the object, the operator's labels, and the key `TOO_LARGE`.
    """

    content: bytes
    values: int
    original_bytes: int
    problem: str = ""

    def parse(self) -> Manifest:
        """Raises ValueError if the text is not JSON."""
        manifest: Manifest = json.loads(self.content.decode())
        return manifest


@dataclass(frozen=True, slots=True)
class _Text:
    """A JSON value, and the same text after `blank_strings`."""

    content: bytes
    structure: bytes

    def part(self, start: int, end: int) -> "_Text":
        return _Text(self.content[start:end], self.structure[start:end])

    def fields(self) -> dict[str, "_Text"]:
        """Split an object into its fields. Use it only on levels whose keys the schema defines."""
        fields = {}
        position = self.structure.find(b"{") + 1
        while position and (key := _KEY.match(self.structure, position)):
            scalar = _SCALAR.match(self.structure, key.end())
            position = scalar.end() if scalar else end_of_container(self.structure, key.end())
            fields[self.content[key.start(1) : key.end(1)].decode()] = self.part(key.end(), position)
        if self.structure[position:].strip() != b"}":
            raise ValueError("the text is not a complete JSON object")
        return fields

    def items(self) -> Iterator["_Text"]:
        """Split a list of objects."""
        position = 1
        while item := _ITEM.match(self.structure, position):
            position = end_of_container(self.structure, item.end() - 1)
            yield self.part(item.end() - 1, position)

    def fits(self, budget: Budget) -> bool:
        with suppress(BudgetError):
            check_structure(self.structure, budget)
            return True
        return False


def check_object(content: bytes) -> CheckedObject:
    """Check the text of one object, and reduce it if necessary. Raises ValueError if it is incomplete."""
    return _check(_Text(content, blank_strings(content)))


def check_page(content: bytes) -> tuple[Manifest, list[CheckedObject]]:
    """Return the metadata and the items of one page of a list. Raises ValueError if it is incomplete."""
    fields = _Text(content, blank_strings(content)).fields()
    if "items" not in fields:
        raise ValueError("the response is not a list")
    metadata = _check(fields["metadata"]).parse() if "metadata" in fields else {}
    return metadata, [_check(item) for item in fields["items"].items()]


def check_event(line: bytes) -> bytes:
    """Return a line of a watch with its object checked. Raises ValueError if it is incomplete."""
    event = _Text(line, blank_strings(line))
    if event.fits(OBJECT_BUDGET):
        return line
    fields = event.fields()
    return _join({"type": fields["type"].content, "object": _check(fields["object"]).content})


def _check(text: _Text) -> CheckedObject:
    with suppress(BudgetError):
        return CheckedObject(text.content, check_structure(text.structure, OBJECT_BUDGET), len(text.content))
    fields = text.fields()
    metadata = (
        {key: value.content for key, value in fields["metadata"].fields().items()} if "metadata" in fields else {}
    )
    metadata.pop("managedFields", None)
    reduced = {key: value.content for key, value in fields.items()}
    reduced["metadata"] = _join(metadata)
    if "spec" in fields and reduced.get("apiVersion") == f'"{API_VERSION}"'.encode():
        reduced["spec"] = _replace_oversized(fields["spec"], _FREE_FORM_FIELDS)
    content = _join(reduced)
    try:
        return CheckedObject(content, check_json(content, OBJECT_BUDGET), len(text.content))
    except BudgetError as error:
        return CheckedObject(_identity(metadata), 0, len(text.content), str(error))


def _identity(metadata: Mapping[str, bytes]) -> bytes:
    fields = {key: metadata[key] for key in _IDENTITY_FIELDS if key in metadata}
    labels = islice(_OWN_LABEL.finditer(metadata.get("labels", b"")), _MAX_OWN_LABELS)
    fields["labels"] = b"{%s}" % b",".join(label[0] for label in labels)
    return _join({"metadata": _join(fields), TOO_LARGE: b"true"})


def _replace_oversized(text: _Text, limits: Mapping[str, Any] | FreeFormLimit | None) -> bytes:
    if limits is None:
        return text.content
    if isinstance(limits, FreeFormLimit):
        # These limits are loose, because the text counts escapes, and counts empty lists and objects twice. The field's
        # Pydantic model applies the exact limits.
        budget = Budget(max_bytes=6 * limits.max_bytes, max_values=2 * limits.max_values, max_depth=limits.max_depth)
        return text.content if text.fits(budget) else _MARKER
    return _join({key: _replace_oversized(value, limits.get(key)) for key, value in text.fields().items()})


def _join(fields: Mapping[str, bytes]) -> bytes:
    return b"{%s}" % b",".join(b'"%s":%s' % (key.encode(), value) for key, value in fields.items())
