"""Limits the size of objects from the operator's own API server before they are parsed. Any tenant can write objects.

The API server stores up to 1.5 MiB for an object, nested up to 10,000 levels deep. An object that exceeds
`OBJECT_BUDGET` is never parsed. A placeholder with its identity takes its place, so that callers report the object
instead of treating it as absent. The other objects in the same list or watch are not affected.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

from etcd_operator.api.base import GROUP
from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.core.budget import MIB, Budget, BudgetError, blank_strings, check_structure, end_of_container
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, Manifest

#: A Secret has up to 1.4 MiB as JSON. An EtcdCluster with the longest restore history has about 4,000 values.
OBJECT_BUDGET = Budget(max_bytes=2 * MIB, max_values=20_000)

#: The API server limits the length of these metadata fields.
_IDENTITY_FIELDS = ("name", "namespace", "uid", "resourceVersion", "generation", "deletionTimestamp")

#: These patterns apply to a result of `blank_strings`.
_KEY = re.compile(rb'[\s,]*"(\0*)"\s*:\s*')
_SCALAR = re.compile(rb'"\0*"|[-+.\w]+')
_ITEM = re.compile(rb"[\s,]*\{")
#: One of the operator's labels, in the original text. Labels contain no characters that JSON escapes.
_OWN_LABEL = re.compile(rf'"({re.escape(GROUP)}/[-\w.]+|{re.escape(MANAGED_BY_LABEL)})":\s*"([-\w.]*)"')
_MAX_OWN_LABELS = 32


@dataclass(frozen=True, slots=True)
class CheckedObject:
    """The JSON text of an object that is safe to parse.

    Attributes:
        problem: How the object exceeds `OBJECT_BUDGET`, or "". With a problem, `content` is the placeholder. It has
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


def check_object(content: bytes) -> CheckedObject:
    """Check the text of one object. Raises ValueError if it is incomplete."""
    return _check(_Text(content, blank_strings(content)))


def check_page(content: bytes) -> tuple[Manifest, list[CheckedObject]]:
    """Return the metadata and the items of one page of a list. Raises ValueError if it is incomplete."""
    fields = _Text(content, blank_strings(content)).fields()
    if "items" not in fields:
        raise ValueError("the response is not a list")
    metadata = _check(fields["metadata"]).parse() if "metadata" in fields else {}
    return metadata, [_check(item) for item in fields["items"].items()]


def check_event(line: bytes) -> bytes:
    """Return a line of a watch, with a placeholder for an oversized object. Raises ValueError if it is incomplete."""
    event = _Text(line, blank_strings(line))
    with suppress(BudgetError):
        check_structure(event.structure, OBJECT_BUDGET)
        return line
    fields = event.fields()
    return b'{"type":%s,"object":%s}' % (fields["type"].content, _check(fields["object"]).content)


def _check(text: _Text) -> CheckedObject:
    try:
        return CheckedObject(text.content, check_structure(text.structure, OBJECT_BUDGET), len(text.content))
    except BudgetError as error:
        return CheckedObject(json.dumps(_placeholder(text)).encode(), 0, len(text.content), str(error))


def _placeholder(text: _Text) -> Manifest:
    fields = text.fields()
    metadata = fields["metadata"].fields() if "metadata" in fields else {}
    identity = {key: json.loads(metadata[key].content) for key in _IDENTITY_FIELDS if key in metadata}
    labels = _OWN_LABEL.finditer(metadata["labels"].content.decode()) if "labels" in metadata else ()
    identity["labels"] = {label[1]: label[2] for label in islice(labels, _MAX_OWN_LABELS)}
    return {"metadata": identity, TOO_LARGE: True}
