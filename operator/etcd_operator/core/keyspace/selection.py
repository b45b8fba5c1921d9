"""Finds the keys of a backup that an EtcdKeyRestore selects."""

from collections.abc import Collection
from dataclasses import dataclass

from etcd_operator.core.keyspace.layout import (
    CRDS,
    DIRECTORIES,
    NAMESPACES,
    KeyLayout,
    Location,
    directory_of,
    is_resource,
    name_of,
    printable,
)
from etcd_operator.core.problem import list_names


class RefusedError(Exception):
    """The keys must not be written. The message is for the user."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Selection:
    """See `api.key_restore.KeySelection`."""

    prefix: str = ""
    namespaces: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()

    @property
    def selects_objects(self) -> bool:
        return bool(self.namespaces or self.resources)

    @property
    def directory(self) -> bytes:
        """The prefix with a final slash."""
        return self.prefix.removesuffix("/").encode() + b"/"

    def layout_of(self, keys: Collection[bytes]) -> KeyLayout:
        """Return the layout of a backup's keys."""
        return KeyLayout(keys, [self.directory] if self.selects_objects and self.prefix else [])

    def has_key(self, key: bytes) -> bool:
        """Return whether the key is the prefix itself, or is below it."""
        return key.startswith(self.directory) or key == self.prefix.encode()


def select_keys(keys: Collection[bytes], selection: Selection, layout: KeyLayout) -> list[bytes]:
    """Return the selected keys in sorted order. Raises `RefusedError` if any part of the selection matches nothing."""
    if not selection.selects_objects:
        if selected := sorted(filter(selection.has_key, keys)):
            return selected
        raise _no_match([f"the prefix {printable(selection.prefix.encode())}"])
    prefix = _api_server_prefix(selection, layout)
    selected = []
    unmatched = {f"namespace {name}" for name in selection.namespaces}
    unmatched |= {f"resource {name}" for name in selection.resources}
    for key in keys:
        location = layout.locate(key)
        if location and location.prefix == prefix and (matches := _matches(selection, location, key)):
            selected.append(key)
            unmatched -= matches
    if unmatched:
        raise _no_match(sorted(unmatched))
    return sorted(selected)


def _api_server_prefix(selection: Selection, layout: KeyLayout) -> bytes:
    candidates = [prefix for prefix in layout.prefixes if not selection.prefix or prefix == selection.directory]
    if len(candidates) == 1:
        return candidates[0]
    if not layout.prefixes:
        raise RefusedError("The backup has no namespace kube-system of any API server. Specify the key prefix.")
    names = list_names(sorted(map(printable, layout.prefixes)))
    raise RefusedError(f"Specify the key prefix of one API server. The backup has these: {names}.")


def _matches(selection: Selection, location: Location, key: bytes) -> set[str]:
    namespace = name_of(key) if location.resource == NAMESPACES else location.namespace
    matches = {f"namespace {namespace}"} if namespace in selection.namespaces else set()
    for resource in selection.resources:
        if is_resource(location.resource, resource) or (location.resource == CRDS and name_of(key) == resource):
            matches.add(f"resource {resource}")
    return matches


def _no_match(parts: list[str]) -> RefusedError:
    return RefusedError(
        f"The backup has no keys for {list_names(parts)}. Check the spelling, or choose a backup or a time from before "
        "the deletion. Name a resource by its plural, and a custom resource as PLURAL.GROUP."
    )


def ranges_to_compare(selection: Selection, selected: Collection[bytes], layout: KeyLayout) -> set[tuple[bytes, bytes]]:
    """Return the key ranges, without their ends, that have the selected keys and whatever they can conflict with."""
    locations = filter(None, map(layout.locate, selected))
    prefixes = {location.prefix for location in locations}
    directories = {prefix + directory for prefix in prefixes for directory in DIRECTORIES.values()}
    ranges = set()
    if selection.selects_objects:
        directories |= set(map(directory_of, selected))
    else:
        directories.add(selection.directory)
        ranges.add((selection.prefix.encode(), selection.prefix.encode() + b"\0"))
    # The character "0" follows the slash.
    return ranges | {(directory, directory[:-1] + b"0") for directory in directories}
