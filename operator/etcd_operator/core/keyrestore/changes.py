"""Compares the selected keys of a backup with a running etcd, and decides what to write.

The preview and every later attempt to write run the same comparison. The guard of each write skips what exists, so an
interrupted restore can continue. This module plans for plain keys and whole tenants, and `rules` for objects.
"""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, Self

from etcd_operator.core.etcd.model import GuardedWrite, KeyValue
from etcd_operator.core.keyspace.layout import CRDS, NAMESPACES, KeyLayout, Location, kubectl_type, name_of, printable
from etcd_operator.core.keyspace.objects import Address, StoredObject, read_encryption_key, read_object, without_owners
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.problem import list_names

Action = Literal["create", "overwrite", "delete"]
#: The resource of keys that no API server uses.
OTHER_KEYS = "(other)"
IN_NAMESPACE = " in namespace "


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyFacts:
    """A key without its value, so that the memory does not grow with the size of the values.

    Attributes:
        stored: None unless the key has a readable Kubernetes object.
        encryption_key: See `read_encryption_key`.
    """

    size_bytes: int
    digest: bytes
    has_lease: bool
    create_revision: int
    mod_revision: int
    stored: StoredObject | None
    encryption_key: str

    @classmethod
    def of(cls, pair: KeyValue, layout: KeyLayout) -> Self:
        location = layout.locate(pair.key)
        return cls(
            size_bytes=len(pair.key) + len(pair.value),
            digest=hashlib.sha256(pair.value).digest(),
            has_lease=bool(pair.lease),
            create_revision=pair.create_revision,
            mod_revision=pair.mod_revision,
            stored=read_object(pair.value, location.resource) if location else None,
            encryption_key=read_encryption_key(pair.value),
        )

    @property
    def is_terminating(self) -> bool:
        return self.stored is not None and self.stored.deleted_at is not None

    def has_other_uid(self, other: "KeyFacts") -> bool:
        """Return whether both keys are known to hold different objects."""
        return bool(self.stored and other.stored and self.stored.uid != other.stored.uid)

    def is_copy_of(self, other: "KeyFacts") -> bool:
        """Return whether both keys are known to hold the same object or value."""
        return self.stored.uid == other.stored.uid if self.stored and other.stored else self.digest == other.digest

    def has_value_of(self, backed_up: "KeyFacts") -> bool:
        """Return whether this live key already has the backup's value, and no lease that would delete it."""
        return self.digest == backed_up.digest and not self.has_lease


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedWrite:
    """One write. `mod_revision` is its guard, and `stored` is the object to create."""

    key: bytes
    action: Action
    size_bytes: int
    mod_revision: int = 0
    stored: StoredObject | None = None
    drops_owners: bool = False

    @classmethod
    def creation(cls, key: bytes, facts: KeyFacts) -> Self:
        return cls(key=key, action="create", size_bytes=facts.size_bytes, stored=facts.stored)

    @property
    def addresses(self) -> frozenset[Address]:
        """What an undelete must reserve with this write."""
        return self.stored.addresses if self.stored else frozenset()

    def guarded(self, backup: Mapping[bytes, KeyValue]) -> GuardedWrite:
        return GuardedWrite(key=self.key, value=self.value_from(backup), mod_revision=self.mod_revision)

    def value_from(self, backup: Mapping[bytes, KeyValue]) -> bytes | None:
        """Return the value to write, or None for a deletion."""
        if self.action == "delete":
            return None
        value = backup[self.key].value
        return without_owners(value) if self.drops_owners else value


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The two sides of a key restore.

    Attributes:
        backup: All keys of the backup.
        selected: The selected keys of the backup.
        live: The keys of the running etcd that are selected, or can conflict with selected keys.
        preview_revision: The revision of the running etcd at the preview.
    """

    layout: KeyLayout
    backup: Mapping[bytes, KeyValue]
    selected: Mapping[bytes, KeyFacts]
    live: Mapping[bytes, KeyFacts]
    preview_revision: int
    _further_facts: dict[bytes, KeyFacts] = field(default_factory=dict)

    def describe(self, key: bytes) -> str:
        """Name a key as kubectl would, such as "job.batch/charge in namespace shop"."""
        location = self.layout.locate(key)
        if location is None:
            return printable(key)
        name = f"{kubectl_type(location.resource, self._custom_kind(location))}/{name_of(key)}"
        return printable((name + IN_NAMESPACE + location.namespace if location.namespace else name).encode())

    def _custom_kind(self, location: Location) -> str:
        """Return the kind in the backup's CRD for this location, or "" if there is no readable one."""
        crd = self.facts_in_backup(Location(location.prefix, CRDS).key(location.resource))
        return crd.stored.definition.kind if crd and crd.stored and crd.stored.definition else ""

    def resource_of(self, key: bytes) -> str:
        location = self.layout.locate(key)
        return location.resource if location else OTHER_KEYS

    def facts_in_backup(self, key: bytes) -> KeyFacts | None:
        """Return any key of the backup. It is parsed once, because many objects can share a large owner or CRD."""
        if key not in self.selected and key not in self._further_facts and key in self.backup:
            self._further_facts[key] = KeyFacts.of(self.backup[key], self.layout)
        return self.selected.get(key) or self._further_facts.get(key)

    def find_possible_orphans(self, keys: Iterable[bytes]) -> set[bytes]:
        """Of some selected keys, return the live ones whose owners are unreadable or missing."""
        live_uids = {facts.stored.uid for facts in self.live.values() if facts.stored}
        objects = ((key, self.selected[key].stored) for key in keys if key in self.live)
        return {key for key, item in objects if not item or (item.owner_uids and live_uids.isdisjoint(item.owner_uids))}

    def without_later_keys(self) -> Self:
        """Omit the live keys that were created after the preview."""
        earlier = {key: live for key, live in self.live.items() if live.create_revision <= self.preview_revision}
        return replace(self, live=earlier)

    def without_restored_keys(self) -> Self:
        """Omit the live keys that this restore has created, unless they are being deleted again."""

        def is_restored(key: bytes, live: KeyFacts) -> bool:
            is_new = live.create_revision > self.preview_revision and not live.is_terminating
            return is_new and key in self.selected and live.is_copy_of(self.selected[key])

        return replace(self, live={key: live for key, live in self.live.items() if not is_restored(key, live)})


@dataclass(kw_only=True)
class WritePlan:
    """What to write.

    Attributes:
        obstacles: The reason for skipping an object, if the preview shows it.
        conflicts: Sentences about the differences from the backup that remain after a Replace.
        warnings: Sentences about risks that the preview cannot rule out.
        refusal: Why the writes are only shown, or "" if they can be confirmed.
    """

    writes: list[PlannedWrite] = field(default_factory=list)
    skipped: list[bytes] = field(default_factory=list)
    obstacles: dict[bytes, str] = field(default_factory=dict)
    conflicts: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    refusal: str = ""

    def count_by_resource(self, comparison: Comparison) -> dict[str, Counter[str]]:
        """Return the number of each action, and of "skip"."""
        counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for change in self.writes:
            counts[comparison.resource_of(change.key)][change.action] += 1
        for key in self.skipped:
            counts[comparison.resource_of(key)]["skip"] += 1
        return counts


def plan_missing(comparison: Comparison) -> WritePlan:
    """Plan to create the missing keys of a plain prefix. Raises `RefusedError` if they need an undelete's checks."""
    for key, facts in comparison.selected.items():
        location = comparison.layout.locate(key)
        # Some applications, such as Calico, store their own kinds as an aggregated API server does.
        if location and (facts.encryption_key or not location.is_aggregated):
            raise RefusedError(
                f"The keys under {printable(location.prefix)} are Kubernetes objects, on which controllers would act. "
                "Name the deleted objects instead, such as namespace/shop."
            )
    changes = WritePlan()
    for key, facts in comparison.selected.items():
        if key in comparison.live or facts.has_lease:
            changes.skipped.append(key)
        else:
            changes.writes.append(PlannedWrite.creation(key, facts))
    return changes


def plan_replace(comparison: Comparison, selection: Selection) -> WritePlan:
    """Plan to make a prefix equal to the backup. A key with a lease is left to expire, unless it is overwritten."""
    wanted = {key: facts for key, facts in comparison.selected.items() if not facts.has_lease}
    unwanted = {key: live for key, live in comparison.live.items() if selection.has_key(key) and key not in wanted}
    to_delete = {key: live for key, live in unwanted.items() if not live.has_lease}
    changes = WritePlan(
        skipped=[key for key in comparison.selected if key not in wanted and key not in to_delete],
        conflicts=list(_describe_conflicts(comparison, wanted, unwanted)),
    )
    for key, facts in wanted.items():
        live = comparison.live.get(key)
        if live is None:
            changes.writes.append(PlannedWrite(key=key, action="create", size_bytes=facts.size_bytes))
        elif not live.has_value_of(facts):
            change = PlannedWrite(
                key=key, action="overwrite", size_bytes=facts.size_bytes, mod_revision=live.mod_revision
            )
            changes.writes.append(change)
        else:
            changes.skipped.append(key)
    for key, live in to_delete.items():
        changes.writes.append(
            PlannedWrite(key=key, action="delete", size_bytes=len(key), mod_revision=live.mod_revision)
        )
    return changes


def _describe_conflicts(
    comparison: Comparison, wanted: Mapping[bytes, KeyFacts], unwanted: Mapping[bytes, KeyFacts]
) -> Iterator[str]:
    if leased := [comparison.describe(key) for key, live in unwanted.items() if live.has_lease]:
        yield f"These keys remain until their lease expires: {list_names(leased, limit=1)}."
    for key, facts in wanted.items():
        if facts.is_terminating and comparison.resource_of(key) in (NAMESPACES, CRDS):
            yield f"In the backup, {comparison.describe(key)} is already being deleted."


def check_one_tenant(comparison: Comparison, selection: Selection, known_prefixes: Sequence[bytes]) -> None:
    """Raise `RefusedError` unless the prefix of a Replace is exactly that of an API server, or overlaps with none.

    A shorter prefix has other tenants. Under a longer one, a running API server may happen to write nothing.
    """
    directory = selection.directory
    prefixes = {*comparison.layout.prefixes, *KeyLayout(comparison.live).prefixes, *known_prefixes} - {directory}
    overlapping = sorted(prefix for prefix in prefixes if prefix.startswith(directory) or directory.startswith(prefix))
    if overlapping or directory == b"/":
        choice = f"one of {list_names(list(map(printable, overlapping)))}" if overlapping else "a longer prefix"
        raise RefusedError(
            f"Replace restores all keys of one tenant, and {printable(directory)} is not the prefix of one. "
            f"Choose {choice}. To restore all tenants, use an EtcdRestore."
        )


def check_no_other_writer(comparison: Comparison, selection: Selection) -> None:
    """Raise `RefusedError` if a key under the prefix was written after the preview, except with the backup's value.

    The safety snapshot of a Replace is later than the preview, so it then has every value that is discarded.
    """
    for key, live in comparison.live.items():
        if selection.has_key(key) and live.mod_revision > comparison.preview_revision:
            wanted = comparison.selected.get(key)
            if wanted is None or not live.has_value_of(wanted):
                raise other_writer_error(comparison, key)


def other_writer_error(comparison: Comparison, key: bytes) -> RefusedError:
    return RefusedError(
        f"A client has written {comparison.describe(key)} since the preview began. Stop all API servers and other "
        "clients of the prefix, and try again."
    )
