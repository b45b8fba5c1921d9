"""Finds the keys of a selection in a snapshot or in recorded writes. Unlike an undelete, it adds no dependents."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import BinaryIO, Final

from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.history.types import ANY_TYPE, TypeResolver, is_built_in_type
from etcd_operator.core.history.write import Difference, Write
from etcd_operator.core.keyrestore.resources import is_resource
from etcd_operator.core.keyspace.layout import (
    COMPACTION_KEY,
    CRDS,
    NAMESPACES,
    SYSTEM_NAMESPACE_KEY,
    KeyLayout,
    Location,
    name_of,
)
from etcd_operator.core.keyspace.objects import learn_layout, read_identity
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.problem import list_names, sentences
from etcd_operator.core.snapshot.bbolt import Database
from etcd_operator.core.snapshot.database import decode_key_value, main_revision, read_writes

NO_MATCH_ADVICE: Final = "Check the spelling, and that --prefix has only whole path segments."
_API_SERVER_SUFFIX: Final = b"/" + SYSTEM_NAMESPACE_KEY
_CRD_DIRECTORY: Final = Location(b"/", CRDS).directory
#: Kubernetes writes these all the time. The last two are the leases of kube-apiserver's endpoint reconcilers.
_HEARTBEAT_RESOURCES: Final = frozenset({"events", "leases", "masterleases", "peerserverleases"})


def is_heartbeat(key: bytes, location: Location | None) -> bool:
    return location.resource in _HEARTBEAT_RESOURCES if location else key == COMPACTION_KEY


def is_match(reference: str, location: Location, key: bytes) -> bool:
    """Whether a resolved TYPE or TYPE/NAME refers to the object at this key, in any namespace."""
    resource, _, name = reference.partition("/")
    return (not name or name_of(key) == name) and (resource == ANY_TYPE or is_resource(location.resource, resource))


def describe_unmatched(selection: Selection, locations: Mapping[bytes, Location | None]) -> str:
    """Name the parts of the selection that match none of these keys, or return "". They may be misspelled."""
    located = [(location, key) for key, location in locations.items() if location]
    references = (*selection.objects, *selection.resources)
    unmatched = [name for name in references if not any(is_match(name, *item) for item in located)]
    unknown = describe_unknown_types(unmatched)
    if namespaces := {location.namespace for location, _ in located} - {""}:
        unmatched += (f"namespace {name}" for name in selection.namespaces if name not in namespaces)
    return sentences(f"Nothing matches {list_names(unmatched)}.", unknown) if unmatched else ""


def describe_unknown_types(references: Iterable[str]) -> str:
    """Name the types of these resolved references that are neither built in nor have a CRD, or return ""."""
    types = sorted({reference.partition("/")[0] for reference in references})
    unknown = [name for name in types if "." not in name and not is_built_in_type(name)]
    return f"The data has no type {list_names(unknown)}." if unknown else ""


class KeyFilter:
    """Decides which keys are selected. It learns where API servers store objects from the writes that it is shown.

    Args:
        known_prefixes, skips_heartbeats: See `ReadTask`.
    """

    def __init__(
        self, selection: Selection, known_prefixes: Iterable[str] = (), *, skips_heartbeats: bool = False
    ) -> None:
        self.selection = selection
        self._references = [reference.partition("/")[::2] for reference in (*selection.objects, *selection.resources)]
        types = {resource for resource, _ in self._references}
        self._types = TypeResolver(types)
        self._skips_heartbeats = skips_heartbeats and types <= {ANY_TYPE}
        self._layout = KeyLayout((), map(str.encode, known_prefixes))
        if selection.objects and not selection.resources:
            parts = [f"/{reference.partition('/')[2]}" for reference in selection.objects]
        else:
            parts = [selection.prefix.removesuffix("/")]
        if selection.namespaces and not self._references:
            parts = [f"/{namespace}" for namespace in selection.namespaces]
        definitions = [_CRD_DIRECTORY] if self._types.needs_crds else []
        self._key_parts = (_API_SERVER_SUFFIX, *definitions, *map(str.encode, parts))
        #: For short input, a regular expression is faster than `may_occur_in`.
        self._find_key_part = re.compile(b"|".join(map(re.escape, self._key_parts))).search

    def may_occur_in(self, encoded_events: bytes) -> bool:
        """Whether serialized events can have a key that matters. This is much faster than parsing them."""
        return any(map(encoded_events.__contains__, self._key_parts))

    def may_select(self, key: bytes) -> bool:
        """Whether the key is selected, or its value is needed to decide which keys are."""
        if not self._find_key_part(key):
            return False
        return self.can_learn_from(key) or self._selects(key, self._types.may_match)

    def can_learn_from(self, key: bytes) -> bool:
        return self._layout.can_learn_from(key) or self.is_needed_crd(key)

    def is_needed_crd(self, key: bytes) -> bool:
        """Whether the key has a CRD that may define a selected type. Another tenant's CRD does not count."""
        if not self._types.needs_crds or _CRD_DIRECTORY not in key or not (location := self.locate(key)):
            return False
        prefix = self.selection.directory if self.selection.prefix else location.prefix
        return location.resource == CRDS and not location.is_foreign and prefix.startswith(location.prefix)

    def learn_all(self, pairs: Mapping[bytes, KeyValue]) -> None:
        learn_layout(self._layout, pairs)
        for key in filter(self.is_needed_crd, pairs if self._types.needs_crds else ()):
            self._types.learn(name_of(key), pairs[key].value)

    def resolve_types(self) -> Selection:
        """Return the selection with the full names of custom resources. Raises `RefusedError` if one is ambiguous."""
        selection, resolve = self.selection, self._types.resolve
        return replace(
            selection,
            objects=tuple(map(resolve, selection.objects)),
            resources=tuple(map(resolve, selection.resources)),
        )

    def learn(self, key: bytes, value: bytes) -> None:
        """Take note of a write. `value` is empty for a deletion."""
        if self._layout.can_learn_from(key):
            self._layout.learn(key, read_identity(value))
        if value and self.is_needed_crd(key):
            self._types.learn(name_of(key), value)

    def locate(self, key: bytes, value: bytes = b"") -> Location | None:
        """With the `value`, return None for an application's own data that is stored next to an object."""
        if value and self.needs_value_to_locate(key) and not read_identity(value):
            return None
        return self._layout.locate(key)

    def needs_value_to_locate(self, key: bytes) -> bool:
        location = None if self._layout.has_api_server(key) else self._layout.locate(key)
        return location is not None and location.resource != "secrets"

    def selects(self, key: bytes) -> bool:
        """Without namespaces, objects and resources are selected in all namespaces."""
        return self._selects(key, self._types.matches)

    def _selects(self, key: bytes, matches: Callable[[str, str], bool]) -> bool:
        selection = self.selection
        if selection.prefix and not selection.has_key(key):
            return False
        if not selection.selects_objects:
            return not (self._skips_heartbeats and is_heartbeat(key, self.locate(key)))
        location = self.locate(key)
        if location is None or (self._skips_heartbeats and is_heartbeat(key, location)):
            return False
        if self._references:
            is_in_scope = not selection.namespaces or location.namespace in ("", *selection.namespaces)
            return is_in_scope and any(
                (not name or name_of(key) == name) and matches(location.resource, resource)
                for resource, name in self._references
            )
        namespace = name_of(key) if location.resource == NAMESPACES else location.namespace
        return namespace in selection.namespaces

    def select(self, current: Mapping[bytes, KeyValue]) -> Iterator[Write]:
        """Return the last put of each selected key, in the order of the keys."""
        self.learn_all(current)
        return (self._write_of(current[key]) for key in sorted(filter(self.selects, current)))

    def compare(
        self, before: Mapping[bytes, KeyValue], after: Mapping[bytes, KeyValue]
    ) -> tuple[Iterator[Difference], str]:
        """Return the selected keys whose values differ in their order, and the result of `describe_unmatched`.

        Raises:
            RefusedError: No key is selected. A misspelled selection must not look as if nothing had changed.
        """
        self.learn_all(before)
        self.learn_all(after)
        selected = sorted(filter(self.selects, {*before, *after}))
        unmatched = describe_unmatched(self.resolve_types(), {key: self.locate(key) for key in selected})
        if not selected and self.selection != Selection():
            raise RefusedError(sentences("No key matches at either point.", unmatched, NO_MATCH_ADVICE))
        pairs = ((before.get(key), after.get(key)) for key in selected)
        differences = (
            Difference(before=self._write_of(old) if old else None, after=self._write_of(new) if new else None)
            for old, new in pairs
            if not (old and new and old.value == new.value)
        )
        return differences, unmatched

    def find_system_namespaces(self, current: Mapping[bytes, KeyValue]) -> Iterator[Write]:
        """Yield the Namespace kube-system of each API server. Its UID identifies the Kubernetes cluster."""
        keys = (prefix + SYSTEM_NAMESPACE_KEY for prefix in sorted(self._layout.prefixes))
        return (self._write_of(current[key]) for key in keys if key in current)

    def read_uncompacted_writes(self, snapshot: BinaryIO) -> Iterator[Write]:
        """Return the selected writes that a snapshot still has, oldest first. Raises `InvalidSnapshotError`."""
        database = Database(snapshot)
        for key, _, entry in read_writes(database):
            if self.can_learn_from(key):
                self.learn(key, decode_key_value(database.read_value(entry)).value)
        return self._select_writes(Database(snapshot))

    def _select_writes(self, database: Database) -> Iterator[Write]:
        for key, is_deletion, entry in read_writes(database):
            if not self.selects(key):
                continue
            if is_deletion:
                yield Write(
                    key=key, value=None, revision=main_revision(entry.key), version=0, location=self.locate(key)
                )
            else:
                yield self._write_of(decode_key_value(database.read_value(entry)))

    def _write_of(self, pair: KeyValue) -> Write:
        location = self.locate(pair.key, pair.value)
        return Write(
            key=pair.key, value=pair.value, revision=pair.mod_revision, version=pair.version, location=location
        )
