"""Decides which keys differ between two points, and formats them. `diff`, `revert` and `restore` all use this."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, Self

from rich.console import Group, RenderableType
from rich.text import Text

from etcd_operator.core.history.write import Difference, Write
from etcd_operator.core.keyspace.layout import printable
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import count_of, list_names
from kubectl_etcd.model.formats import table
from kubectl_etcd.model.past.changes import diff_lines
from kubectl_etcd.model.past.changes_view import ACTION_STYLES, diff_view
from kubectl_etcd.model.past.filters import find_managers
from kubectl_etcd.model.past.values import Value, exact_field, hide_secret, is_same_state, mapping, without_bookkeeping


@dataclass(frozen=True, slots=True)
class Comparison:
    """The values of one key at two points. At least one exists."""

    before: Value | None
    after: Value | None

    @classmethod
    def of(cls, difference: Difference, decrypt: Callable[[Write], Write]) -> Self:
        return cls(*(Value.of(decrypt(write)) if write else None for write in (difference.before, difference.after)))

    @property
    def value(self) -> Value:
        """The later value, if there is one."""
        value = self.after or self.before
        assert value is not None
        return value

    @property
    def action(self) -> Literal["Created", "Updated", "Deleted"]:
        if self.before is None:
            return "Created"
        return "Updated" if self.after else "Deleted"

    @property
    def is_bookkeeping(self) -> bool:
        """Whether only the status, or the metadata that tracks changes, differs."""
        return self.before is not None and self.after is not None and is_same_state(self.before, self.after)

    @property
    def has_new_uid(self) -> bool:
        uids = [value.metadata.get("uid") for value in (self.before, self.after) if value]
        return all(uids) and uids[0] != uids[-1]

    @property
    def managers(self) -> list[str]:
        return find_managers(self.before, self.after) if self.after else []

    @property
    def _owners(self) -> list[Manifest]:
        owners = self.value.metadata.get("ownerReferences")
        return list(map(mapping, owners)) if isinstance(owners, list) else []

    @property
    def owner_uids(self) -> list[str]:
        return [str(owner.get("uid")) for owner in self._owners]

    @property
    def controller(self) -> str:
        """KIND/NAME of the owner that manages the object, or ""."""
        names = (f"{owner.get('kind')}/{owner.get('name')}" for owner in self._owners if owner.get("controller"))
        return printable(next(names, "").encode())

    @property
    def problem(self) -> str:
        return next((value.problem for value in (self.before, self.after) if value and value.problem), "")

    def diff(self, *, show_secrets: bool, show_all: bool = False) -> tuple[str, ...]:
        """Return the lines of a unified diff, which are safe to print."""
        before, after = self.before, self.after
        if not show_secrets:
            before = before and hide_secret(before, self.after, "before")
            after = after and hide_secret(after, self.before, "after")
        if not show_all:
            before, after = before and without_bookkeeping(before), after and without_bookkeeping(after)
        return diff_lines(before, after)


def summary_row(comparison: Comparison) -> Sequence[object]:
    value = comparison.value
    notes = {
        "It has a new UID.": comparison.has_new_uid,
        f"{comparison.controller} owns it.": comparison.controller,
        comparison.problem: comparison.problem,
    }
    return (
        Text(comparison.action, ACTION_STYLES[comparison.action]),
        value.scope or None,
        value.short_name,
        ", ".join(comparison.managers) or None,
        " ".join(note for note, applies in notes.items() if applies),
    )


def summary_view(rows: Sequence[Sequence[object]]) -> RenderableType:
    return table(("CHANGE", "NAMESPACE", "NAME", "FIELD MANAGER", "NOTE" if any(row[-1] for row in rows) else ""), rows)


def comparison_view(comparison: Comparison, title: str, lines: Sequence[str]) -> Group:
    heading = Text.assemble((title, ACTION_STYLES[comparison.action]), " ", (comparison.value.name, "bold"))
    problem = [Text(comparison.problem, "yellow")] if comparison.problem else []
    return Group(heading, *problem, diff_view(lines))


def comparison_document(comparison: Comparison, lines: Sequence[str]) -> Manifest:
    """Return the document for scripts. Fields can be added, but must not change."""
    value = comparison.value
    return {
        "type": comparison.action,
        **exact_field("key", value.write.key),
        "namespace": value.namespace,
        "name": value.short_name,
        "hasNewUID": comparison.has_new_uid,
        "fieldManagers": comparison.managers,
        "problem": comparison.problem,
        "diff": list(lines),
    }


def describe_restore(comparisons: Iterable[Comparison]) -> str:
    """Say what returning to the first point does, or return "" if it does nothing."""
    actions, scopes, noun = Counter[str](), Counter[str](), "object"
    for comparison in comparisons:
        actions[comparison.action] += 1
        scopes[comparison.value.scope] += 1
        noun = noun if comparison.value.is_object else "key"
    if not actions:
        return ""
    names = [f"{scope} ({count})" for scope, count in scopes.most_common() if scope]
    namespaces = f" Namespaces: {list_names(names)}." if names else ""
    return (
        f"{count_of(actions['Created'], noun)} will be deleted, {actions['Deleted']} will return, and "
        f"{actions['Updated']} will go back to an earlier version.{namespaces}"
    )
