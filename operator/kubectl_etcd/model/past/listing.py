"""Checks and formats the result of `kubectl etcd get`."""

from collections.abc import Iterable, Sequence, Set
from datetime import datetime
from typing import TYPE_CHECKING

from rich.console import Group
from rich.text import Text

from etcd_operator.core.history.keys import NO_MATCH_ADVICE, describe_unknown_types, describe_unmatched, is_match
from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.layout import Location, printable
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import count_of, list_names, sentences
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import moment, table
from kubectl_etcd.model.past.values import Value, exact_field

if TYPE_CHECKING:
    from etcd_operator.core.history.protocol import Position

_MAX_VALUE_CHARS = 2000


def describe_point(position: "Position", now: datetime) -> str:
    return f"revision {position.revision}{f', as of {moment(position.time, now)}' if position.is_time_known else ''}"


def describe_position(position: "Position", now: datetime) -> str:
    return sentences(f"Cluster {position.cluster} at {describe_point(position, now)}.", position.note)


def _check_one_cluster(locations: Set[Location]) -> None:
    """A Kubernetes cluster has one prefix for its kube-apiserver, and one for each aggregated resource."""
    resources = sorted({place.resource for place in locations})
    groups = [{place.prefix for place in locations if not place.is_aggregated}]
    groups += ({place.prefix for place in locations if place.resource == resource} for resource in resources)
    if prefixes := next((group for group in groups if len(group) > 1), None):
        names = list_names(sorted(map(printable, prefixes)))
        raise CommandError(f"Several API servers have such objects. Pass --prefix with one of {names}.")


def is_left_out(selection: Selection, place: Location | None) -> bool:
    """Whether another tenant may have written an object there, and --prefix does not name its API server."""
    if place is None or not selection.selects_objects:
        return False
    return place.is_foreign and not selection.directory.startswith(place.prefix)


def without_foreign_objects(selection: Selection, writes: Sequence[Write]) -> tuple[list[Write], str]:
    """Return the writes for which `is_left_out` is false, and a note about the others, or ""."""
    kept, prefixes = [], []
    for write in writes:
        if write.location and is_left_out(selection, write.location):
            prefixes.append(printable(write.location.prefix))
        else:
            kept.append(write)
    note = (
        f"Left out {count_of(len(prefixes), 'object')} under {list_names(sorted(set(prefixes)))}, which is not the "
        "prefix of the kube-apiserver. To read such objects, pass their prefix with --prefix."
    )
    return kept, note if prefixes else ""


def check_matches(selection: Selection, writes: Sequence[Write], left_out: str = "") -> None:
    """Raise `CommandError` if an object is missing, or if a pipe to kubectl would change more than the user meant.

    Args:
        left_out: The note of `without_foreign_objects`.
    """
    located = [(write.location, write.key) for write in writes if write.location]
    if selection.selects_objects:
        _check_one_cluster({location for location, _ in located})
    for reference in selection.objects:
        places = {location for location, key in located if is_match(reference, location, key)}
        if not places:
            raise CommandError(
                left_out
                or describe_unknown_types([reference])
                or f"There is no {reference} at this point. Check the spelling, or use kubectl etcd history."
            )
        if len(places) > 1 and not selection.namespaces:
            namespaces = list_names(sorted({place.namespace for place in places}))
            raise CommandError(f"The namespaces {namespaces} each have {reference}. Choose with --kube-namespace.")
    if not writes:
        unmatched = describe_unmatched(selection, {})
        scope = f" in namespace {list_names(selection.namespaces)}" if selection.namespaces else ""
        raise CommandError(left_out or sentences(f"No key matches at this point{scope}.", unmatched, NO_MATCH_ADVICE))


def value_document(value: Value) -> Manifest:
    """Return a readable value for --output. Raises `CommandError` if an object would lack fields."""
    if value.is_incomplete:
        raise CommandError(
            f"Nothing is printed, because {value.name} would be incomplete. {value.problem} Upgrade the plugin, or "
            "select other objects."
        )
    if value.content is not None:
        return value.content
    write = value.write
    return {**exact_field("key", write.key), "revision": write.revision, **exact_field("value", write.value)}


def values_view(values: Iterable[Value]) -> Group:
    """Return a table of the objects, and one of the application's keys. REVISION is that of the last put."""
    objects: list[Sequence[object]] = []
    keys: list[Sequence[object]] = []
    note = ""
    for value in values:
        write = value.write
        if value.is_object:
            problem = Text(value.problem, "yellow") if value.problem else ""
            objects.append((value.namespace or None, value.short_name, write.revision, problem))
        else:
            keys.append((value.short_name, write.revision, printable(write.value or b"", _MAX_VALUE_CHARS)))
        if value.problem:
            note = "NOTE"
    tables = [table(("NAMESPACE", "NAME", "REVISION", note), objects)] if objects else []
    return Group(*tables, *([table(("KEY", "REVISION", "VALUE"), keys)] if keys else []))
