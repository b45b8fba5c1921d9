"""Resolves a selection to the objects in a backup, and to the dependents that are garbage-collected with them."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from typing import Final

from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.keyrestore.changes import Comparison
from etcd_operator.core.keyrestore.resources import Returns, decision_for, is_resource
from etcd_operator.core.keyspace.layout import (
    BITMAPS,
    CLAIMS,
    CRDS,
    IP_ADDRESSES,
    NAMESPACES,
    SERVICES,
    VOLUMES,
    KeyLayout,
    KeyRange,
    Location,
    directory_of,
    name_of,
    printable,
    range_of_directory,
    range_of_key,
)
from etcd_operator.core.keyspace.objects import read_object
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.problem import list_names

#: The resource that each kind of workload adopts, if an object matches its selector and has no controller.
ADOPTED_RESOURCES: Final = {
    "daemonsets": "pods",
    "deployments": "replicasets",
    "jobs": "pods",
    "replicasets": "pods",
    "replicationcontrollers": "pods",
    "statefulsets": "pods",
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Scope:
    """The keys of a backup that are candidates for an undelete.

    Attributes:
        prefix: The API server's key prefix. The other fields can also have objects of aggregated APIs.
        named: The objects that the user named.
        containers: The named Namespaces and CRDs, if all their contents are selected too.
        requested: The named objects, and all others that match the selection.
        keys: The requested objects, their dependents, and the PersistentVolumes of their PVCs. Sorted.
        key_by_uid: The readable objects that may be owners of these objects.
    """

    prefix: bytes
    named: Set[bytes]
    containers: Set[bytes]
    requested: Set[bytes]
    keys: list[bytes]
    key_by_uid: Mapping[str, bytes]


def named_objects(selection: Selection) -> tuple[str, ...]:
    """Return each named object as TYPE/NAME. A selection of only namespaces names the Namespace objects."""
    if selection.objects or selection.resources:
        return selection.objects
    return tuple(f"namespace/{name}" for name in selection.namespaces)


def is_object(reference: str, selection: Selection, location: Location, key: bytes) -> bool:
    """Whether TYPE/NAME refers to the object at this key, in any namespace that is selected or named."""
    resource, _, name = reference.partition("/")
    if name_of(key) != name or not is_resource(location.resource, resource):
        return False
    others = (other.partition("/") for other in selection.objects)
    named_namespaces = [other_name for other, _, other_name in others if is_resource(NAMESPACES, other)]
    return location.namespace in ("", *selection.namespaces, *named_namespaces)


def find_scope(backup: Mapping[bytes, KeyValue], selection: Selection, layout: KeyLayout) -> Scope:
    """Resolve a selection of objects. Raises `RefusedError` if any part of it matches nothing, or is ambiguous."""
    located = {key: location for key in backup if (location := layout.locate(key))}
    prefix = _api_server_prefix(selection, layout, set(located.values()))
    # Keys do not show which Kubernetes cluster an aggregated API belongs to. `rules` skips and lists its objects.
    has_aggregated_apis = prefix in layout.prefixes
    locations = {
        key: location
        for key, location in located.items()
        if location.prefix == prefix or (has_aggregated_apis and location.is_aggregated)
    }
    _check_not_elsewhere(selection, prefix, set(locations.values()), set(located.values()))
    named = {key for reference in named_objects(selection) for key in _find_object(reference, selection, locations)}
    containers = {key for key in named if locations[key].resource in (NAMESPACES, CRDS)}
    places = set(locations.values())
    if named:
        places = {place for place in places if not containers.isdisjoint(place._replace(prefix=prefix).containers)}
    places &= _narrow(places | {locations[key] for key in named}, selection)
    requested = named | {key for key, location in locations.items() if location in places}
    key_by_uid, followers = _read_relations(backup, _possible_relatives(requested, locations))
    keys, pending = set(requested), list(requested)
    while pending:
        added = set(followers.get(pending.pop(), ())) - keys
        keys |= added
        pending += added
    return Scope(
        prefix=prefix,
        named=named,
        containers=set() if selection.resources else containers,
        requested=requested,
        keys=sorted(keys),
        key_by_uid=key_by_uid,
    )


def _api_server_prefix(selection: Selection, layout: KeyLayout, places: Set[Location]) -> bytes:
    prefixes = {place.prefix for place in places}
    candidates = prefixes & {selection.directory} if selection.prefix else layout.prefixes or prefixes
    if len(candidates) == 1:
        return next(iter(candidates))
    if not prefixes:
        raise RefusedError("The backup has no Kubernetes objects. Use another etcd, or select keys only by a prefix.")
    names = list_names(sorted(map(printable, prefixes)))
    raise RefusedError(f"Specify the key prefix of one API server. The backup has these: {names}.")


def _check_not_elsewhere(selection: Selection, prefix: bytes, places: Set[Location], everywhere: Set[Location]) -> None:
    """Refuse a type that is not missing from the backup, but is stored under another prefix or in another etcd."""
    for reference in (*named_objects(selection), *selection.resources):
        resource = reference.partition("/")[0]
        if any(is_resource(place.resource, resource) for place in places):
            continue
        if is_resource(NAMESPACES, resource):
            raise RefusedError(
                f"Namespaces are not stored under {printable(prefix)}. Select the objects there with "
                "--kube-namespace and --resource, or by name."
            )
        if others := {printable(place.prefix) for place in everywhere if is_resource(place.resource, resource)}:
            raise RefusedError(
                f"The backup has no keys for {reference} under {printable(prefix)}. If another API server had it, "
                f"pass --prefix with one of {list_names(sorted(others))}."
            )


def _find_object(reference: str, selection: Selection, locations: Mapping[bytes, Location]) -> list[bytes]:
    resource, _, name = reference.partition("/")
    suffix = f"/{name}".encode()
    namesakes = [key for key in locations if key.endswith(suffix) and is_resource(locations[key].resource, resource)]
    keys = [key for key in namesakes if is_object(reference, selection, locations[key], key)]
    if namesakes and not keys:
        namespaces = list_names(sorted({locations[key].namespace for key in namesakes}))
        raise RefusedError(
            f"The backup has {reference} in namespace {namespaces}. Select it with --kube-namespace, or in "
            "spec.keys.namespaces."
        )
    _check_one_resource(reference, {locations[key] for key in keys})
    return keys


def _narrow(places: set[Location], selection: Selection) -> set[Location]:
    if selection.namespaces:
        places = {place for place in places if place.namespace in selection.namespaces}
    if not selection.resources:
        return places
    matching: set[Location] = set()
    for resource in selection.resources:
        of_resource = {place for place in places if is_resource(place.resource, resource)}
        where = f" in namespace {list_names(selection.namespaces)}" if selection.namespaces else ""
        _check_one_resource(resource + where, of_resource)
        matching |= of_resource
    if unmatched := set(selection.namespaces) - {place.namespace for place in matching}:
        raise _no_match(f"{list_names(selection.resources)} in namespace {list_names(sorted(unmatched))}")
    return matching


def _check_one_resource(description: str, places: Set[Location]) -> None:
    resources = sorted({place.resource for place in places})
    if not resources:
        raise _no_match(description)
    if len(resources) > 1:
        raise RefusedError(f"The type of {description} is ambiguous. Use one of {list_names(resources)}.")


def _no_match(description: str) -> RefusedError:
    return RefusedError(
        f"The backup has no keys for {description}. Check the spelling, or choose a backup or a time from before the "
        "deletion. The type of a custom resource needs its group, as in widget.example.com."
    )


def _possible_relatives(requested: Set[bytes], locations: Mapping[bytes, Location]) -> dict[bytes, Location]:
    """Return the possible owners and dependents. Only a cluster-scoped owner has dependents in other namespaces."""
    namespaces = {locations[key].namespace for key in requested if locations[key].resource != NAMESPACES}
    return {
        key: location
        for key, location in locations.items()
        if location.resource != "events"
        and (not location.namespace or not namespaces.isdisjoint(("", location.namespace)))
    }


def _read_relations(
    backup: Mapping[bytes, KeyValue], locations: Mapping[bytes, Location]
) -> tuple[dict[str, bytes], dict[bytes, list[bytes]]]:
    """Return the key of each UID, and the keys of each object's dependents. A PVC's volume counts as a dependent."""
    key_by_uid: dict[str, bytes] = {}
    followers: defaultdict[str, list[bytes]] = defaultdict(list)
    for key, location in locations.items():
        if stored := read_object(backup[key].value, location.resource):
            key_by_uid[stored.uid] = key
            for uid in (*stored.owner_uids, *([stored.volume.claim_uid] if stored.volume else [])):
                followers[uid].append(key)
    return key_by_uid, {key_by_uid[uid]: keys for uid, keys in followers.items() if uid in key_by_uid}


def ranges_to_compare(comparison: Comparison, scope: Scope) -> set[KeyRange]:
    """Return the ranges of the running etcd that `rules` reads."""
    places = set(filter(None, map(comparison.layout.locate, scope.keys)))
    directories = {*map(directory_of, scope.keys), Location(scope.prefix, NAMESPACES).directory}
    directories |= {related.directory for place in places for related in _related_places(place)}
    keys = {container for place in places for container in place.containers} | set(_related_keys(comparison, scope))
    further_keys = (key for key in keys if directory_of(key) not in directories)
    return {*map(range_of_directory, directories), *map(range_of_key, further_keys)}


def _related_places(place: Location) -> Iterable[Location]:
    if place.resource == SERVICES:
        return [Location(place.prefix, resource) for resource in (SERVICES, BITMAPS, IP_ADDRESSES)]
    if place.resource == CRDS:
        return [Location(place.prefix, SERVICES)]
    if decision_for(place.resource).returns is Returns.IF_EXACT_OR_ALONE:
        pods = place._replace(resource="pods")
        return [pods, Location(place.prefix, "ingresses")] if place.resource == "ingresses" else [pods]
    if place.resource == CLAIMS:
        return [Location(place.prefix, VOLUMES)]
    pairs = (pair for pair in ADOPTED_RESOURCES.items() if place.resource in pair)
    return [place._replace(resource=resource) for pair in pairs for resource in pair]


def _related_keys(comparison: Comparison, scope: Scope) -> Iterator[bytes]:
    for stored in filter(None, (facts.stored for facts in comparison.selected.values())):
        yield from filter(None, map(scope.key_by_uid.get, stored.owner_uids))
        if stored.volume:
            yield Location(scope.prefix, CLAIMS).key(stored.volume.claim)
