"""Narrows a selection by what is in the objects: their labels and their field managers."""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from etcd_operator.core.keyspace.layout import printable
from etcd_operator.core.problem import list_names
from kubectl_etcd.model.past.values import Value, mapping

_REQUIREMENT: Final = re.compile(
    r"\s*(?:!\s*(?P<absent>[\w./-]+)|(?P<label>[\w./-]+)"
    r"(?:\s*(?P<sign>==?|!=)\s*(?P<value>[\w.-]*)|\s+(?P<word>in|notin)\s*\((?P<values>[\w.,\s-]*)\))?)\s*",
    re.ASCII,
)


class Requirement(NamedTuple):
    """Part of a label selector. Without `values`, the label must exist."""

    label: str
    values: frozenset[str] | None
    is_negated: bool


def parse_label_selector(text: str) -> tuple[Requirement, ...]:
    """Parse the syntax of `kubectl get --selector`. Raises ValueError."""
    requirements = []
    for part in re.split(r",(?![^(]*\))", text):
        if (match := _REQUIREMENT.fullmatch(part)) is None:
            raise ValueError(f"{part!r} is not a label selector such as app=web, tier!=db or 'env in (a,b)'.")
        listed = match["value"] if match["sign"] else match["values"]
        values = None if listed is None else frozenset(map(str.strip, listed.split(",")))
        is_negated = bool(match["absent"]) or match["sign"] == "!=" or match["word"] == "notin"
        requirements.append(Requirement(match["absent"] or match["label"], values, is_negated))
    return tuple(requirements)


@dataclass(frozen=True, slots=True)
class LeftOut:
    """The numbers of changes by other field managers. A deletion has none, and neither has the removal of a field."""

    counts: Counter[str] = field(default_factory=Counter)

    def describe(self) -> str:
        names = list_names([f"{count} by {name}" for name, count in self.counts.most_common()])
        return f"Left out the changes of other field managers: {names}." if self.counts else ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Filters:
    """The values of --selector and --field-manager. An unreadable object passes, so that its problem is shown."""

    labels: tuple[Requirement, ...] = ()
    field_manager: str = ""

    def has_labels(self, *values: Value | None) -> bool:
        """Whether any of these revisions of an object matches the label selector."""
        return any(value and (value.content is None or self._matches(value)) for value in values)

    def _matches(self, value: Value) -> bool:
        labels = mapping(value.metadata.get("labels"))
        return all(
            (label in labels and (values is None or str(labels[label]) in values)) != is_negated
            for label, values, is_negated in self.labels
        )

    def passes(self, before: Value | None, after: Value | None, left_out: LeftOut) -> bool:
        """Whether a change passes both filters. If only its field manager does not, it is added to `left_out`."""
        if not self.has_labels(before, after):
            return False
        if not self.field_manager or (after and not after.is_readable):
            return True
        managers = find_managers(before, after, with_status=True) if after else []
        if self.field_manager not in managers:
            left_out.counts[managers[-1] if managers else "an unknown one"] += 1
        return self.field_manager in managers


def find_managers(before: Value | None, after: Value, *, with_status: bool = False) -> list[str]:
    """Return the managers whose entry in `managedFields` is new or has a new time, the latest last.

    Other entries only lose fields, except that the entry for a change of the scale has no time.
    """
    known = set(_list_entries(before)) if before else set()
    replicas = {
        str(mapping(mapping(value.content if value else None).get("spec")).get("replicas")) for value in (before, after)
    }
    is_scaled = len(replicas) > 1
    changed = sorted(
        entry for entry in _list_entries(after) if entry not in known or (is_scaled and entry[3] == "scale")
    )
    names = (manager for _, manager, _, subresource in changed if with_status or subresource != "status")
    return [printable(name.encode()) for name in dict.fromkeys(reversed(list(names)))][::-1]


def _list_entries(value: Value) -> list[tuple[str, ...]]:
    entries = value.metadata.get("managedFields")
    names = ("time", "manager", "operation", "subresource")
    return [
        tuple(str(mapping(entry).get(name, "")) for name in names)
        for entry in (entries if isinstance(entries, list) else ())
    ]
