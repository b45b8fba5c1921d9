"""Compares the selected keys of a backup with a running etcd, and decides what to write.

The preview and every later attempt to write run the same comparison. A key that was created after the preview counts
as missing. An interrupted restore therefore gets the same changes again, and the guard of each write skips what exists.
"""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, Self

from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.keyspace.layout import (
    CRDS,
    DIRECTORIES,
    NAMESPACES,
    SERVICES,
    SYSTEM_NAMESPACE_KEY,
    KeyLayout,
    name_of,
    printable,
)
from etcd_operator.core.keyspace.objects import ObjectMetadata, read_metadata, read_service_addresses
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import list_names

Action = Literal["create", "overwrite", "delete"]
#: The resource of keys that no API server uses.
OTHER_KEYS = "(other)"


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyFacts:
    """A key without its value, so that the memory does not grow with the size of the values.

    Attributes:
        metadata: None unless the key has a readable Kubernetes object.
        addresses: What a Service has allocated. None for an unreadable Service.
    """

    size_bytes: int
    digest: bytes
    has_lease: bool
    create_revision: int
    mod_revision: int
    metadata: ObjectMetadata | None
    addresses: frozenset[str] | None

    @classmethod
    def of(cls, pair: KeyValue, layout: KeyLayout) -> Self:
        location = layout.locate(pair.key)
        is_service = location is not None and location.resource == SERVICES
        return cls(
            size_bytes=len(pair.key) + len(pair.value),
            digest=hashlib.sha256(pair.value).digest(),
            has_lease=bool(pair.lease),
            create_revision=pair.create_revision,
            mod_revision=pair.mod_revision,
            metadata=read_metadata(pair.value) if location else None,
            addresses=read_service_addresses(pair.value) if is_service else _NO_ADDRESSES,
        )

    @property
    def is_terminating(self) -> bool:
        return self.metadata is not None and self.metadata.deleted_at is not None

    def has_other_uid(self, other: "KeyFacts") -> bool:
        """Return whether both keys are known to hold different objects."""
        return bool(self.metadata and other.metadata and self.metadata.uid != other.metadata.uid)


_NO_ADDRESSES = frozenset[str]()


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """One write. `mod_revision` is its guard, and `metadata` is that of the object to create."""

    key: bytes
    action: Action
    size_bytes: int
    mod_revision: int = 0
    metadata: ObjectMetadata | None = None


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The two sides of a key restore.

    Attributes:
        backup: All keys of the backup.
        selected: The selected ones.
        live: The keys of the running etcd in `selection.ranges_to_compare`.
        preview_revision: The revision of the running etcd at the preview.
    """

    layout: KeyLayout
    backup: Mapping[bytes, KeyValue]
    selected: Mapping[bytes, KeyFacts]
    live: Mapping[bytes, KeyFacts]
    preview_revision: int

    def describe(self, key: bytes) -> str:
        """Name a key as kubectl would, such as "pods shop/web"."""
        location = self.layout.locate(key)
        if location is None:
            return printable(key)
        path = "/".join(filter(None, (location.namespace, name_of(key))))
        return printable(f"{location.resource} {path}".encode())

    def resource_of(self, key: bytes) -> str:
        location = self.layout.locate(key)
        return location.resource if location else OTHER_KEYS

    def containers_of(self, key: bytes) -> Iterator[bytes]:
        """Yield the keys of an object's Namespace and CRD, if the backup has them. An aggregated API has no CRD."""
        if location := self.layout.locate(key):
            for resource, name in ((NAMESPACES, location.namespace), (CRDS, location.resource)):
                if (container := location.prefix + DIRECTORIES[resource] + name.encode()) in self.backup:
                    yield container


@dataclass(kw_only=True)
class Changes:
    """What to write. `conflicts` has a sentence for each object that does not return as it was."""

    writes: list[Change] = field(default_factory=list)
    skipped: list[bytes] = field(default_factory=list)
    conflicts: list[str] = field(default_factory=list)

    def count_by_resource(self, comparison: Comparison) -> dict[str, Counter[str]]:
        """Return the number of each action, and of "skip"."""
        counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for change in self.writes:
            counts[comparison.resource_of(change.key)][change.action] += 1
        for key in self.skipped:
            counts[comparison.resource_of(key)]["skip"] += 1
        return counts


def plan_missing(comparison: Comparison) -> Changes:
    """Plan to create the keys that did not exist at the preview. Raises `RefusedError`."""
    _check_same_kubernetes_cluster(comparison)
    _check_no_deletion_in_progress(comparison)
    existing = {key for key, live in comparison.live.items() if live.create_revision <= comparison.preview_revision}
    missing = {key: facts for key, facts in comparison.selected.items() if key not in existing and not facts.has_lease}
    obstacles = _find_obstacles(comparison, missing)
    wanted = {key: facts for key, facts in missing.items() if key not in obstacles}
    _check_none_terminating(comparison, wanted)
    conflicts = _describe_obstacles(comparison, obstacles)
    for key, facts in comparison.selected.items():
        if key in wanted and facts.addresses is None:
            conflicts.append(f"The address of {comparison.describe(key)} is encrypted. Check that it is not in use.")
    for key, facts in comparison.selected.items():
        if key in existing and facts.has_other_uid(comparison.live[key]):
            conflicts.append(f"Skipped {comparison.describe(key)}: it was created again, with another UID.")
    return Changes(
        writes=[
            Change(key=key, action="create", size_bytes=facts.size_bytes, metadata=facts.metadata)
            for key, facts in wanted.items()
        ],
        skipped=[key for key in comparison.selected if key not in wanted],
        conflicts=conflicts,
    )


def _check_same_kubernetes_cluster(comparison: Comparison) -> None:
    """One etcd cluster can serve another Kubernetes cluster under the same prefix after its keys were deleted."""
    for prefix in comparison.layout.prefixes:
        key = prefix + SYSTEM_NAMESPACE_KEY
        live = comparison.live.get(key)
        if (
            live
            and key in comparison.backup
            and live.has_other_uid(KeyFacts.of(comparison.backup[key], comparison.layout))
        ):
            raise RefusedError(
                f"The keys under {printable(prefix)} in the backup are from another Kubernetes cluster: the namespace "
                "kube-system has another UID. Choose a later backup, or use the mode Replace for the whole prefix."
            )


def _check_no_deletion_in_progress(comparison: Comparison) -> None:
    """The controllers that finalize a Namespace or a CRD would delete the restored objects again."""
    containers = {container for key in comparison.selected for container in comparison.containers_of(key)}
    containers |= {key for key in comparison.selected if comparison.resource_of(key) in (NAMESPACES, CRDS)}
    for key in sorted(containers):
        if key in comparison.live and comparison.live[key].is_terminating:
            raise RefusedError(
                f"The object {comparison.describe(key)} is still being deleted, which would delete the restored "
                "objects too. Wait until it is gone, and try again."
            )


def _check_none_terminating(comparison: Comparison, wanted: Mapping[bytes, KeyFacts]) -> None:
    """A namespace is deleted over many revisions. A backup from that period lacks some of its objects."""
    times = [
        (facts.metadata.deleted_at, key)
        for key, facts in wanted.items()
        if facts.metadata and facts.metadata.deleted_at
    ]
    if times:
        time, key = min(times)
        raise RefusedError(
            f"In the backup, {len(times)} of the missing objects were already being deleted. The first deletion was "
            f"that of {comparison.describe(key)} at {timestamp(time)}. Choose a backup or a time from before that."
        )


def _find_obstacles(comparison: Comparison, missing: Mapping[bytes, KeyFacts]) -> dict[bytes, str]:
    """Return why each of some missing keys must stay missing."""
    # The API server lets two Services keep the same address, and only reports that in an event.
    users: defaultdict[tuple[bytes, str], list[bytes]] = defaultdict(list)
    for key, live in comparison.live.items():
        for allocation in _allocations(comparison, key, live):
            users[allocation].append(key)
    obstacles = {}
    for key, facts in missing.items():
        for container in comparison.containers_of(key):
            if container not in comparison.live and container not in missing:
                obstacles[key] = f"{comparison.describe(container)} does not exist. Select it too."
        for prefix, address in _allocations(comparison, key, facts):
            for other in users[prefix, address]:
                if other != key:
                    obstacles[key] = (
                        f"{comparison.describe(other)} has taken its {address}. Create it from its manifest."
                    )
    return obstacles


def _describe_obstacles(comparison: Comparison, obstacles: Mapping[bytes, str]) -> list[str]:
    """Return one sentence for each obstacle, so that a missing namespace does not hide the other conflicts."""
    names: defaultdict[str, list[str]] = defaultdict(list)
    for key, obstacle in obstacles.items():
        names[obstacle].append(comparison.describe(key))
    ordered = sorted(names.items(), key=lambda item: len(item[1]))
    return [f"Skipped {list_names(skipped, limit=1)}: {obstacle}" for obstacle, skipped in ordered]


def _allocations(comparison: Comparison, key: bytes, facts: KeyFacts) -> Sequence[tuple[bytes, str]]:
    location = comparison.layout.locate(key)
    return [(location.prefix, printable(item.encode())) for item in sorted(facts.addresses or ())] if location else []


def plan_replace(comparison: Comparison, selection: Selection) -> Changes:
    """Plan to make a prefix equal to the backup. A key with a lease is left to expire, unless it is overwritten."""
    wanted = {key: facts for key, facts in comparison.selected.items() if not facts.has_lease}
    unwanted = {key: live for key, live in comparison.live.items() if selection.has_key(key) and key not in wanted}
    to_delete = {key: live for key, live in unwanted.items() if not live.has_lease}
    changes = Changes(skipped=[key for key in comparison.selected if key not in wanted and key not in to_delete])
    if leased := [comparison.describe(key) for key in unwanted if key not in to_delete]:
        changes.conflicts.append(f"These keys remain until their lease expires: {list_names(leased, limit=1)}.")
    for key, facts in wanted.items():
        live = comparison.live.get(key)
        if live is None:
            changes.writes.append(Change(key=key, action="create", size_bytes=facts.size_bytes))
        elif live.digest != facts.digest or live.has_lease:
            change = Change(key=key, action="overwrite", size_bytes=facts.size_bytes, mod_revision=live.mod_revision)
            changes.writes.append(change)
        else:
            changes.skipped.append(key)
        if facts.is_terminating and comparison.resource_of(key) in (NAMESPACES, CRDS):
            changes.conflicts.append(f"In the backup, {comparison.describe(key)} is already being deleted.")
    for key, live in to_delete.items():
        changes.writes.append(Change(key=key, action="delete", size_bytes=len(key), mod_revision=live.mod_revision))
    return changes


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
            if wanted is None or wanted.digest != live.digest or live.has_lease:
                raise other_writer_error(comparison, key)


def other_writer_error(comparison: Comparison, key: bytes) -> RefusedError:
    return RefusedError(
        f"A client has written {comparison.describe(key)} since the preview began. Stop all API servers and other "
        "clients of the prefix, and try again."
    )
